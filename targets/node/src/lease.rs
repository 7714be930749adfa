//! Ends the process when the harness has not connected to it for too long.

use crate::NodeError;
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// A lease expires after this many rounds without contact. Rounds are counted instead of reading a clock,
/// because a paused process or a manipulated clock must not make the lease expire.
const ROUNDS: u32 = 20;
/// The first contact may take this many rounds. The harness connects when the node is ready, and some systems
/// take minutes to start.
const FIRST_ROUNDS: u32 = 100 * ROUNDS;
/// The exit status of a process whose lease has expired.
const EXPIRED: i32 = 1;

/// A time limit for the harness: if it does not connect to the control port of this process for the length of
/// the lease, the process exits. So even a node in a container, which cannot observe its parent process, does
/// not outlive the harness. The first connection may take a hundred times as long.
#[derive(Debug, Clone, Default)]
pub struct Lease {
    renewed: Arc<AtomicBool>,
}

impl Lease {
    /// Starts a lease of this length, and a thread that ends the process when the lease expires. With `None`,
    /// it never expires.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn begin(length: Option<Duration>) -> Result<Lease, NodeError> {
        let lease = Lease::default();
        if let Some(length) = length {
            let ours = lease.clone();
            let thread = thread::Builder::new().name("lease".to_owned());
            let started = thread.spawn(move || {
                let silence = ours.await_end(length / ROUNDS);
                tracing::error!("no status request for {silence:?}: the harness is gone, so this node exits");
                process::exit(EXPIRED);
            });
            started.map_err(NodeError::system("start the thread that watches the lease"))?;
        }
        Ok(lease)
    }

    /// Renews the lease, which begins again with its full length. Called whenever the harness connects.
    pub fn renew(&self) {
        self.renewed.store(true, Ordering::Relaxed);
    }

    /// Blocks until the lease has not been renewed for [`ROUNDS`] rounds of this length; for [`FIRST_ROUNDS`]
    /// if it never was. Returns that time.
    fn await_end(&self, round: Duration) -> Duration {
        let mut limit = FIRST_ROUNDS;
        let mut silent_rounds = 0;
        while silent_rounds < limit {
            thread::sleep(round);
            silent_rounds += 1;
            if self.renewed.swap(false, Ordering::Relaxed) {
                limit = ROUNDS;
                silent_rounds = 0;
            }
        }
        limit * round
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn a_node_may_take_longer_to_start_than_its_lease() {
        let lease = Lease::default();
        let round = Duration::from_micros(10);
        let begin = Instant::now();
        assert_eq!(lease.await_end(round), 100 * ROUNDS * round);
        assert!(begin.elapsed() >= 100 * ROUNDS * round);
    }

    #[test]
    fn a_lease_expires_only_without_renewals() {
        let lease = Lease::begin(None).unwrap();
        let renewing = lease.clone();
        // Returns the times before and after the renewal.
        let renew = move |_| {
            thread::sleep(Duration::from_millis(20));
            let before = Instant::now();
            renewing.renew();
            (before, Instant::now())
        };
        let renewals = thread::spawn(move || (0..10).map(renew).collect::<Vec<_>>());
        let length = Duration::from_millis(200);
        assert_eq!(lease.await_end(Duration::from_millis(10)), length);
        let end = Instant::now();
        let renewals = renewals.join().unwrap();
        let was_late = renewals.windows(2).any(|pair| pair[1].1 - pair[0].0 >= length);
        assert!(was_late || end >= renewals[9].0 + length, "it expired at {end:?}, despite {renewals:?}");
    }
}
