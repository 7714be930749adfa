//! Lets virtual time pass for a thread that prints without a pause.
//!
//! Computing takes no time, so such a thread could write gigabytes in a virtual second, and the run would
//! never reach its end. Each write therefore has a cost in virtual time. A thread may owe some of it, which
//! only a flood exhausts.

use super::clock::SECOND;

/// The cost of a write and of each of its bytes, in nanoseconds: 20,000 writes or 33 MB take a second.
const WRITE: u64 = 50_000;
const BYTE: u64 = 30;
/// How much time a thread may owe before it has to wait.
const CREDIT: u64 = 2 * SECOND;

/// What the run says of a machine with a thread that had to wait.
pub const SLOWED: &str =
    "a thread has flooded its log or a pipe, and was slowed down to 20,000 writes or 33 MB in a second";

/// The cost of what a thread has printed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Printing {
    /// When all of it is paid, on the monotonic clock.
    paid_at: u64,
}

impl Printing {
    /// Adds the cost of a write of this many bytes.
    pub fn charge(&mut self, now: u64, bytes: usize) {
        self.paid_at = self.paid_at.max(now) + WRITE + BYTE * bytes as u64;
    }

    /// Returns how long the thread must wait; `None` if it may go on.
    pub fn wait(self, now: u64) -> Option<u64> {
        self.paid_at.checked_sub(now + CREDIT).filter(|time| *time > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_free_and_a_flood_waits() {
        let mut printing = Printing::default();
        printing.charge(SECOND, 60_000_000);
        assert_eq!(printing.wait(SECOND), None);
        printing.charge(SECOND, 40_000_000);
        assert_eq!(printing.wait(SECOND), Some(SECOND + 2 * WRITE));
        assert_eq!(printing.wait(3 * SECOND), None);
    }
}
