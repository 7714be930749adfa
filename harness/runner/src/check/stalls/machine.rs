//! Decides whether the machine may be to blame for a stall on a real target.

use std::time::Duration;

/// An answer or a wake-up that takes longer is not prompt.
pub(super) const PROMPT: Duration = Duration::from_millis(250);

/// What was measured while a system was stuck.
#[derive(Debug, Clone, Copy)]
pub(super) struct Machine {
    /// How much too late Tribunal has woken up from a pause, at most.
    pub lateness: Duration,
    /// The load average of the last minute for each CPU. It includes the processes that wait for a disk.
    pub load: Option<f64>,
    /// Whether each read that was sent meanwhile was served promptly.
    pub has_prompt_reads: bool,
    /// Whether the nodes run on this machine.
    pub is_local: bool,
}

/// Returns the load average of the last minute for each CPU.
pub(super) fn load() -> Option<f64> {
    let text = std::fs::read_to_string("/proc/loadavg").ok()?;
    let load: f64 = text.split(' ').next()?.parse().ok()?;
    Some(load / std::thread::available_parallelism().ok()?.get() as f64)
}

impl Machine {
    /// Returns why the machine may be to blame; `None` if it is not.
    ///
    /// Tribunal itself must have been punctual. Besides, local nodes need a load average below the number of
    /// CPUs, or reads must have succeeded promptly at less than twice that load.
    pub fn doubt(self) -> Option<String> {
        let why = match self.load {
            _ if self.lateness > PROMPT => format!("Tribunal itself was late by {:.1?}", self.lateness),
            None => "the load of this machine is not known".to_owned(),
            Some(load) if self.has_prompt_reads && load < 2.0 || self.is_local && load < 1.0 => return None,
            Some(load) if load >= 1.0 => format!("this machine has a load of {load:.1} for each CPU"),
            Some(_) => "the load of the nodes' hosts is not known".to_owned(),
        };
        Some(format!("the system may only be slow: {why} (--on sim can decide that)"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_idle_machine_or_prompt_reads_clear_the_machine() {
        let idle =
            Machine { lateness: Duration::ZERO, load: Some(0.2), has_prompt_reads: false, is_local: true };
        let busy = Machine { load: Some(1.5), ..idle };
        let remote = Machine { is_local: false, ..idle };
        let with_reads = |machine| Machine { has_prompt_reads: true, ..machine };
        for cleared in [idle, with_reads(busy), with_reads(remote)] {
            assert_eq!(cleared.doubt(), None, "{cleared:?}");
        }

        let late = Machine { lateness: Duration::from_secs(1), ..idle };
        let overloaded = Machine { load: Some(4.0), ..idle };
        for suspected in [busy, remote, with_reads(late), with_reads(overloaded)] {
            assert!(suspected.doubt().is_some(), "{suspected:?}");
        }
    }
}
