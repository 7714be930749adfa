//! Readings of a node's wall clock, which its status contains.

use cluster::{ClockReading, NodeStatus};
use history::{NodeId, Time};
use std::future::Future;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// How far a node's wall clock was ahead of this machine's, and when.
#[derive(Debug, Clone, Copy)]
pub struct WallClockOffset {
    /// The midpoint between request and response.
    at: Instant,
    ahead_ns: i64,
    half_round_trip: Duration,
}

impl WallClockOffset {
    /// Waits for the response to `request`, a node's status, and compares the wall clock in it with this
    /// machine's. Returns the status, or `None` if the node did not answer, and the comparison, or `None` if
    /// the status has no clock.
    pub async fn measure(
        request: impl Future<Output = Option<NodeStatus>>,
    ) -> (Option<NodeStatus>, Option<WallClockOffset>) {
        let wall = SystemTime::now();
        let begin = Instant::now();
        let status = request.await;
        let half_round_trip = begin.elapsed() / 2;
        let offset = status.as_ref().and_then(|status| {
            let ahead_ns = ahead_ns(status, wall + half_round_trip)?;
            Some(WallClockOffset { at: begin + half_round_trip, ahead_ns, half_round_trip })
        });
        (status, offset)
    }

    /// Converts this to the form in which the harness records clocks. `node` is the node that the clock
    /// belongs to, and `began` is when the clock of the history was at zero.
    pub fn to_clock_reading(self, node: NodeId, began: Instant) -> ClockReading {
        let within_ns = u64::try_from(self.half_round_trip.as_nanos()).unwrap_or(u64::MAX);
        let time = Time::ZERO + self.at.saturating_duration_since(began);
        ClockReading { time, node, ahead_ns: self.ahead_ns, within_ns }
    }
}

/// Returns how far the wall clock in a status is ahead of this time; `None` if the status has no clock.
fn ahead_ns(status: &NodeStatus, wall: SystemTime) -> Option<i64> {
    let wall_ns = i64::try_from(wall.duration_since(UNIX_EPOCH).ok()?.as_nanos()).ok()?;
    Some(status.clock?.wall_ns - wall_ns)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::ClockTimes;

    #[tokio::test]
    async fn the_difference_between_clocks_is_measured_within_its_uncertainty() {
        let began = Instant::now();
        let answer = async {
            tokio::time::sleep(Duration::from_millis(10)).await;
            let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            let wall_ns = i64::try_from(wall.as_nanos()).unwrap() - 3_000_000_000;
            let clock = Some(ClockTimes { wall_ns, monotonic_ns: 0 });
            Some(NodeStatus { clock, ..NodeStatus::default() })
        };
        let (status, observation) = WallClockOffset::measure(answer).await;
        let reading = observation.unwrap().to_clock_reading(NodeId(2), began);
        assert!(status.is_some() && reading.node == NodeId(2));
        assert!(reading.within_ns >= 5_000_000 && reading.time.0 >= 5_000_000, "{reading:?}");
        assert!(
            (reading.ahead_ns + 3_000_000_000).unsigned_abs() <= reading.within_ns + 1_000_000,
            "{reading:?}"
        );
        let silent = WallClockOffset::measure(async { None }).await;
        assert!(silent.0.is_none() && silent.1.is_none());
    }
}
