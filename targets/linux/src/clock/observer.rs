//! Observing the clocks of another process without disturbing it.
//!
//! A process with changed clocks has a *control page*: memory with the offsets of its clocks, the number of
//! changes so far, and the last reading of each clock. The observer remembers these readings when it notices
//! a change. Once they differ, the process has read a changed clock, so the fault has reached it.

use super::host;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
use super::{control_page::ControlPage, skew};

/// What the clocks of a process show at one moment, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Times {
    /// The wall clock: time since 1970.
    pub wall_ns: i64,
    /// The monotonic clock: time since an arbitrary moment.
    pub monotonic_ns: i64,
}

/// Reads what the clocks of another process show, without disturbing it, as evidence that a clock fault has
/// an effect. Changed clocks are reported only after the process has read one: otherwise the change may not
/// affect it. A reading by a descendant counts too, because a launcher only waits for the server that it has
/// started.
#[derive(Debug)]
pub struct ClockObserver {
    pid: i32,
    /// The number of changes so far, and what the clocks had shown when the last one was noticed.
    #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
    noticed: Option<(u64, [u8; super::control_page::CLOCKS * 8])>,
    #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
    descendants: Vec<ClockObserver>,
    /// When the descendants were listed last.
    #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
    listed: Option<std::time::Instant>,
}

impl ClockObserver {
    /// Returns an observer of the clocks of the process with this pid.
    pub fn new(pid: i32) -> ClockObserver {
        ClockObserver {
            pid,
            #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
            noticed: None,
            #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
            descendants: Vec::new(),
            #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
            listed: None,
        }
    }

    /// Returns the pid of the observed process.
    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Returns what the clocks of the process show now. `None` if they were changed and neither the process
    /// nor a descendant has read one since, or if it has ended.
    pub fn times(&mut self) -> Option<Times> {
        // In a simulated world (machines in virtual time), all processes of a machine have the same clocks.
        let [wall, monotonic] = if crate::world_mark::is_inside() { [0, 0] } else { self.ahead()? };
        Some(Times {
            wall_ns: host::read(libc::CLOCK_REALTIME) + wall,
            monotonic_ns: host::read(libc::CLOCK_MONOTONIC) + monotonic,
        })
    }

    /// Returns how far its wall clock and its monotonic clock are ahead.
    #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
    fn ahead(&mut self) -> Option<[i64; 2]> {
        let Some(address) = skew::find_control(self.pid).ok()? else { return Some([0, 0]) };
        self.ahead_if_read(address).or_else(|| self.ahead_in_descendant())
    }

    /// Returns how far the clocks of a descendant are ahead, if one has read changed clocks.
    #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
    fn ahead_in_descendant(&mut self) -> Option<[i64; 2]> {
        /// Listing reads the state of every process of the machine.
        const LIST_INTERVAL: std::time::Duration = std::time::Duration::from_millis(200);

        let ahead = self.descendants.iter_mut().find_map(|descendant| {
            let address = skew::find_control(descendant.pid).ok()??;
            descendant.ahead_if_read(address)
        });

        // Refresh the list of descendants. Known ones keep their observers, and with them the remembered
        // readings.
        if ahead.is_none() && self.listed.is_none_or(|listed| listed.elapsed() > LIST_INTERVAL) {
            let tree = crate::process::tree(self.pid.cast_unsigned());
            let mut pids: Vec<i32> = tree.iter().skip(1).map(|process| process.pid.cast_signed()).collect();
            self.descendants.retain(|known| pids.contains(&known.pid));
            pids.retain(|pid| self.descendants.iter().all(|known| known.pid != *pid));
            self.descendants.extend(pids.into_iter().map(ClockObserver::new));
            self.listed = Some(std::time::Instant::now());
        }
        ahead
    }

    /// Returns how far the clocks with the control page at this address are ahead, if one was read since
    /// their last change.
    #[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
    fn ahead_if_read(&mut self, address: u64) -> Option<[i64; 2]> {
        let control = ControlPage { pid: self.pid, address };
        let (count, shown) = control.shown().ok()?;
        if self.noticed.is_none_or(|(noticed, _)| noticed != count) {
            self.noticed = Some((count, shown));
        }
        let has_read = self.noticed.is_some_and(|(_, before)| before != shown);
        let shifts = control.shifts().ok()?;
        if has_read { Some([shifts.wall.ahead_ns, shifts.monotonic.ahead_ns]) } else { None }
    }

    /// Returns how far its clocks are ahead: not at all, because they cannot be changed on this processor.
    #[cfg(not(any(target_arch = "aarch64", target_arch = "x86_64")))]
    fn ahead(&mut self) -> Option<[i64; 2]> {
        Some([0, 0])
    }
}
