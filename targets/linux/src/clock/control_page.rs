//! The control page: the memory that determines the clocks of a process. This process writes it, and the
//! stub, the code that replaces the clock functions of the other process, reads it.
//!
//! ```text
//! 0     a counter, incremented by every change; its lowest bit selects the valid table
//! 64    for each clock the time that it showed last; for monotonic clocks the latest
//! 256   table 0: for each clock a line of five words
//! 1024  table 1
//! ```
//!
//! A change is written to the table that is not valid, then the counter is incremented: a reader that sees
//! the same counter before and after has read one consistent table. The counter is written as eight bytes
//! that differ from the old ones by one, so that even if a reader saw it half-written, its lowest bit would
//! select a complete table.

use super::clock_offset::{ClockOffset, LinearOffset};
use super::error::ClockError;
use super::{ClockChange, ClockShifts, host, memory};
use std::sync::atomic::{Ordering, fence};
use std::thread;
use std::time::Duration;

/// The number of clocks that a process can read: their ids in `clock_gettime(2)` are below this.
pub const CLOCKS: usize = 12;
/// A bit mask of the ids of the clocks that show the time of day: `REALTIME`, `REALTIME_COARSE`, `TAI`.
pub const WALL: u32 = 1 << libc::CLOCK_REALTIME | 1 << libc::CLOCK_REALTIME_COARSE | 1 << libc::CLOCK_TAI;
/// A bit mask of the ids of the monotonic clocks: `MONOTONIC`, `MONOTONIC_RAW`, `MONOTONIC_COARSE`,
/// `BOOTTIME`.
pub const MONOTONIC: u32 = 1 << libc::CLOCK_MONOTONIC
    | 1 << libc::CLOCK_MONOTONIC_RAW
    | 1 << libc::CLOCK_MONOTONIC_COARSE
    | 1 << libc::CLOCK_BOOTTIME;
/// The offset in the control page of the times that the clocks showed last: for each clock eight bytes with a
/// number of nanoseconds.
pub const SHOWN: usize = 64;
/// The offset in the control page of the first of two tables, which say how far each clock is ahead. One
/// table is valid while the other is written.
pub const TABLES: usize = 256;
/// The distance in bytes between the two tables.
pub const TABLE: usize = 768;
/// The size in bytes of one clock's entry in a table.
pub const LINE: usize = 40;
/// The size in bytes of the control page.
pub const SIZE: usize = 4096;

const _: () = assert!(SHOWN + CLOCKS * 8 <= TABLES && CLOCKS * LINE <= TABLE && TABLES + 2 * TABLE <= SIZE);

/// How long after it was requested a change takes effect: it must have been written by then.
const CHANGE_DELAY: Duration = Duration::from_millis(1);

/// The control page of one process: the memory page that determines its clocks, which this process reads and
/// writes.
#[derive(Debug, Clone, Copy)]
pub struct ControlPage {
    /// The pid of the process.
    pub pid: i32,
    /// The address of the page in the memory of the process.
    pub address: u64,
}

type Table = [ClockOffset; CLOCKS];

impl ControlPage {
    /// Returns how the clocks of the process differ from the true ones now.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn shifts(&self) -> Result<ClockShifts, ClockError> {
        let (_, table) = self.load()?;
        let [wall, monotonic] = [libc::CLOCK_REALTIME, libc::CLOCK_MONOTONIC]
            .map(|clock| table[clock as usize].shift(host::read(clock)));
        Ok(ClockShifts { wall, monotonic })
    }

    /// Changes the clocks of the process, those for the time of day by `wall` and the monotonic ones by
    /// `monotonic`, and waits until the change has taken effect. The process is not stopped.
    ///
    /// # Errors
    /// If the change is impossible or the process has ended; then nothing has changed.
    pub fn change(&self, wall: ClockChange, monotonic: ClockChange) -> Result<(), ClockError> {
        let (count, mut table) = self.load()?;
        let notice = i64::try_from(CHANGE_DELAY.as_nanos()).expect("a millisecond");
        for (clock, line) in (0..).zip(&mut table) {
            if WALL >> clock & 1 == 1 {
                *line = line.changed(host::read(clock) + notice, wall, false)?;
            } else if MONOTONIC >> clock & 1 == 1 {
                *line = line.changed(host::read(clock) + notice, monotonic, true)?;
            }
        }
        self.store(count, &table)?;
        thread::sleep(CHANGE_DELAY);
        // The coarse clocks advance at the kernel's ticks, a few milliseconds apart.
        while (0..).zip(&table).any(|(clock, line)| is_changed(clock) && host::read(clock) < line.at) {
            thread::sleep(CHANGE_DELAY);
        }
        Ok(())
    }

    /// Returns how often the clocks of the process were changed, and the time that each clock showed last:
    /// nanoseconds, as eight bytes in the byte order of the machine; zero for a clock that the process has
    /// not read yet.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn shown(&self) -> Result<(u64, [u8; CLOCKS * 8]), ClockError> {
        let failed = ClockError::system(self.pid, "read what its clocks showed");
        let mut shown = [0; CLOCKS * 8];
        let count = memory::word(self.pid, self.address).map_err(&failed)?;
        memory::read(self.pid, self.address + SHOWN as u64, &mut shown).map_err(&failed)?;
        Ok((count, shown))
    }

    /// Gives the process the clocks of another one. Returns how often those had been changed.
    ///
    /// # Errors
    /// If one of the processes has ended.
    pub fn copy_from(&self, source: &ControlPage) -> Result<u64, ClockError> {
        let (changes, table) = source.load()?;
        self.store(self.changes()?, &table)?;
        Ok(changes)
    }

    /// Returns how often the clocks of the process were changed.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn changes(&self) -> Result<u64, ClockError> {
        memory::word(self.pid, self.address)
            .map_err(ClockError::system(self.pid, "read the state of its clocks"))
    }

    /// Makes this table valid in place of the one for this value of the counter.
    fn store(&self, count: u64, table: &Table) -> Result<(), ClockError> {
        let next = count.wrapping_add(1);
        let failed = ClockError::system(self.pid, "change its clocks");
        let bytes: Vec<u8> = table.iter().flat_map(words).flat_map(i64::to_ne_bytes).collect();
        memory::write(self.pid, self.address + table_offset(next), &bytes).map_err(&failed)?;

        // ARM64 may otherwise make the new counter visible before the table.
        fence(Ordering::SeqCst);
        memory::write(self.pid, self.address, &next.to_ne_bytes()).map_err(&failed)
    }

    fn load(&self) -> Result<(u64, Table), ClockError> {
        let failed = ClockError::system(self.pid, "read the state of its clocks");
        let count = self.changes()?;
        let mut bytes = [0; CLOCKS * LINE];
        memory::read(self.pid, self.address + table_offset(count), &mut bytes).map_err(&failed)?;
        let mut table = [ClockOffset::default(); CLOCKS];
        for (line, bytes) in table.iter_mut().zip(bytes.as_chunks::<LINE>().0) {
            *line = parse_line(bytes);
        }
        Ok((count, table))
    }
}

/// Reads what [`words`] has written.
fn parse_line(bytes: &[u8]) -> ClockOffset {
    let words: [i64; 5] = std::array::from_fn(|index| i64::from_ne_bytes(bytes.as_chunks().0[index]));
    ClockOffset {
        at: words[0],
        before: LinearOffset { ahead: words[1], surplus: words[2] },
        after: LinearOffset { ahead: words[3], surplus: words[4] },
    }
}

fn words(line: &ClockOffset) -> [i64; 5] {
    [line.at, line.before.ahead, line.before.surplus, line.after.ahead, line.after.surplus]
}

fn is_changed(clock: libc::clockid_t) -> bool {
    (WALL | MONOTONIC) >> clock & 1 == 1
}

/// Returns the offset in the page of the table that is valid at this value of the counter.
fn table_offset(count: u64) -> u64 {
    (TABLES + TABLE * (count & 1) as usize) as u64
}
