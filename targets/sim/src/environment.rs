//! The environment of a simulated cluster.

use history::Rng;
use std::time::Duration;

/// The environment of one simulated run before any fault is injected: the quality of its network, disks and
/// clocks. Every seed has its own, so that many seeds cover many environments.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Environment {
    /// The minimum latency of a message between nodes.
    pub delay_min: Duration,
    /// The mean of the additional latency, which is exponentially distributed: messages can overtake one
    /// another.
    pub delay_mean: Duration,
    /// How many messages are lost, out of a thousand.
    pub loss: u16,
    /// How many messages arrive twice, out of a thousand.
    pub duplicate: u16,
    /// The mean duration of a disk sync, exponentially distributed.
    pub sync_mean: Duration,
    /// The maximum deviation of each clock's rate, in parts per million.
    pub drift: u32,
}

/// What makes the network of a run harsher than the one that its seed draws.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Conditions {
    /// How many messages arrive up to eight seconds late, out of a thousand.
    pub stragglers: u16,
    /// How many messages arrive a second time up to eight seconds later, out of a thousand; also if their
    /// receiver has restarted.
    pub late_duplicates: u16,
}

impl Environment {
    /// Draws a random environment: anything from a quiet rack to a poor wide-area network with slow disks.
    pub fn draw(rng: &mut Rng) -> Environment {
        Environment {
            delay_min: micros(50, 500, rng),
            delay_mean: micros(100, 3_000, rng),
            loss: rng.below(10) as u16,
            duplicate: rng.below(10) as u16,
            sync_mean: micros(100, 8_000, rng),
            drift: rng.below(50_000) as u32,
        }
    }
}

/// Draws a duration between two numbers of microseconds.
fn micros(low: u64, high: u64, rng: &mut Rng) -> Duration {
    Duration::from_micros(rng.between(low, high))
}
