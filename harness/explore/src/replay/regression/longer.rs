//! Chooses the runs of a regression test in which faults last longer.
//!
//! Shrinking cuts each fault down to the timeout that it must outlast, and a wrong fix only raises that
//! timeout. A pause under a fault brings the bug back. But the bug may also need two other steps to follow
//! each other quickly, so most runs have only one pause.
//!
//! A *position* is the time of a step in a stored run, or the number of its line in a scenario.

use runner::backends::Cost;
use runner::spec::{TestSpec, setup};
use std::cmp::Reverse;
use std::time::Duration;

/// How many pauses a run may have at most, because two timeouts may follow each other.
const MOST_PAUSES: usize = 3;
/// With how many pauses a longer delay is tried, each in its own run.
const PAUSES_PER_DELAY: usize = 2;

/// The positions at which the faults of a bug can become longer.
#[derive(Debug, Default)]
pub struct Positions {
    /// Where a pause comes under a fault, each with the time that passes there anyway.
    pub pauses: Vec<(u64, Duration)>,
    /// The faults that have a time of their own, such as the delay of a reply.
    pub delays: Vec<u64>,
}

/// What takes longer in one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Longer {
    /// The time that each of them gains.
    pub by: Duration,
    /// The positions of the pauses, ascending.
    pub pauses: Vec<u64>,
    /// The position of the fault whose own time grows.
    pub delay: Option<u64>,
}

/// How much a regression test spends on longer faults.
pub struct Effort {
    /// The seconds by which faults become longer, ascending. A long pause can hide what a short one shows.
    pub seconds: &'static [u64],
    /// At how many positions a single pause is tried, and how many delays are.
    positions: usize,
    /// The fewest runs for each of the `seconds`. Further seeds fill them.
    pub fewest_runs: usize,
}

impl Effort {
    /// Returns the effort for runs of this cost. A pause is cheap only in virtual time and without load.
    pub fn of(cost: Cost, has_load: bool) -> Effort {
        match cost {
            Cost::Low if !has_load => Effort { seconds: &[4, 70], positions: 8, fewest_runs: 8 },
            Cost::Moderate if !has_load => Effort { seconds: &[4, 70], positions: 3, fewest_runs: 4 },
            _ => Effort { seconds: &[11], positions: 2, fewest_runs: 1 },
        }
    }

    /// Returns the ways to make faults longer `by` this much.
    pub fn variants(&self, positions: &Positions, by: Duration) -> Vec<Longer> {
        // The longest waits are the most likely to outlast a timeout.
        let mut ranked = positions.pauses.clone();
        ranked.sort_by_key(|(_, length)| Reverse(*length));
        let ranked: Vec<u64> = ranked.into_iter().map(|(position, _)| position).collect();

        let mut variants = Vec::new();
        for pause in ranked.iter().take(self.positions) {
            variants.push(Longer { by, pauses: vec![*pause], delay: None });
        }
        if ranked.len() > 1 {
            let mut pauses: Vec<u64> = ranked.iter().copied().take(MOST_PAUSES).collect();
            pauses.sort_unstable();
            variants.push(Longer { by, pauses, delay: None });
        }
        // A repair ends a delay, so a longer delay needs a pause after it.
        for &delay in positions.delays.iter().rev().take(self.positions) {
            let mut later = ranked.iter().filter(|pause| **pause > delay).peekable();
            if later.peek().is_none() {
                variants.push(Longer { by, pauses: Vec::new(), delay: Some(delay) });
            }
            for pause in later.take(PAUSES_PER_DELAY) {
                variants.push(Longer { by, pauses: vec![*pause], delay: Some(delay) });
            }
        }
        variants
    }
}

/// Returns whether the system of a test must tolerate any delay of packets. A long one is like a partition.
pub fn tolerates_late_packets(spec: &TestSpec) -> bool {
    let tolerated = setup::system(spec).map(|system| system.survives()).unwrap_or_default();
    tolerated.is_empty() || tolerated.split(',').any(|fault| fault == "all" || fault.starts_with("partition"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_waits_get_a_pause_alone_together_and_after_a_delay() {
        let pauses = [(2, 30), (4, 3_000), (5, 0), (7, 200)].map(|(at, ms)| (at, Duration::from_millis(ms)));
        let positions = Positions { pauses: pauses.into(), delays: vec![6, 8] };
        let variants = Effort::of(Cost::RealTime, false).variants(&positions, Duration::from_secs(11));
        let found: Vec<_> = variants.into_iter().map(|longer| (longer.pauses, longer.delay)).collect();
        let expected =
            [(vec![4], None), (vec![7], None), (vec![2, 4, 7], None), (vec![], Some(8)), (vec![7], Some(6))];
        assert_eq!(found, expected);
    }
}
