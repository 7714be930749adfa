//! Slows down a caller that repeats one request without a pause, as tests do while they wait for a job.
//!
//! Computing takes no virtual time, so such a loop would make thousands of requests for each second that it
//! waits.

use crate::virtual_time::requests::Host;
use std::collections::BTreeMap;

/// After so many equal requests, each further one is delayed by a millisecond more.
const REPETITIONS: u32 = 100;
/// The longest delay, in nanoseconds. It is below the shortest retransmission timeout of TCP.
const DELAY: u64 = 150_000_000;
/// A request that follows the previous one after more than this many nanoseconds ends the streak.
const PAUSE: u64 = 4_000_000;
/// Larger segments may be parts of an upload.
const LONGEST_REQUEST: usize = 1_000;

#[derive(Debug, Default)]
pub struct BusyPolls(BTreeMap<(Host, Host), Streak>);

#[derive(Debug, Default)]
struct Streak {
    request: Vec<u8>,
    repetitions: u32,
    /// When the last request has left.
    left: u64,
}

impl BusyPolls {
    /// Returns when a request from one machine to another leaves.
    pub fn departure(&mut self, hosts: (Host, Host), request: &[u8], now: u64) -> u64 {
        if !(1..=LONGEST_REQUEST).contains(&request.len()) {
            return now;
        }
        let streak = self.0.entry(hosts).or_default();
        if streak.request == request && now <= streak.left + PAUSE {
            streak.repetitions += 1;
        } else {
            streak.request = request.to_vec();
            streak.repetitions = 0;
        }
        streak.left = now + DELAY.min(u64::from(streak.repetitions.saturating_sub(REPETITIONS)) * 1_000_000);
        streak.left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_requests_without_a_pause_are_delayed() {
        let delayed = |kinds: u32, pause: u64| {
            let mut polls = BusyPolls::default();
            let mut now = 0;
            let is_delayed = |number: &u32| {
                let sent = now + pause;
                now = polls.departure((1, 2), &(number % kinds).to_be_bytes(), sent);
                now > sent
            };
            (0..150).filter(is_delayed).count()
        };
        assert_eq!([delayed(1, PAUSE), delayed(2, PAUSE), delayed(1, 2 * PAUSE)], [49, 0, 0]);
    }
}
