//! The course of one run: its throughput and latency over time, its outages, and when faults were in force.

use super::measure::{Metric, is_answered, quantile};
use crate::check::fault_results::FaultAttempt;
use crate::check::statistics::main_phase;
use history::{History, Time};

/// The shortest time without a successful write that counts as an outage, in seconds.
const SHORTEST_OUTAGE: f64 = 0.25;

/// At a low rate, an outage must last as long as this many writes usually take to be sent. Shorter gaps occur
/// by chance.
const WRITES_IN_OUTAGE: f64 = 12.0;

/// The number of intervals that a plot has at most, and the length of the shortest in seconds.
const MAX_INTERVALS: f64 = 80.0;
const SHORTEST_INTERVAL: f64 = 0.25;

/// From and until a time, in seconds since the beginning of the main phase.
pub type Period = (f64, f64);

#[derive(Debug, Clone, PartialEq)]
pub struct Timeline {
    /// The length of an interval, in seconds.
    pub interval: f64,
    /// The successful operations per second that ended in each interval.
    pub throughput: Vec<f64>,
    /// Their median latency in milliseconds, if there are any.
    pub latency_ms: Vec<Option<f64>>,
    /// When at least one fault was in force.
    pub faults: Vec<Period>,
    /// When no write succeeded. Reads do not count, because some systems serve them without a quorum.
    pub outages: Vec<Period>,
    /// The time from each fault to the success of a write that began later.
    pub recoveries_ms: Vec<f64>,
    /// The share of successes among the operations that began under a fault; without faults, among all.
    served_percent: Option<f64>,
    end: f64,
}

struct Operation {
    begin: f64,
    success: Option<f64>,
    is_write: bool,
}

impl Timeline {
    pub fn of(history: &History, attempts: &[FaultAttempt], planned_rate: f64) -> Timeline {
        let (begin, end) = main_phase(history);
        let seconds = |time: Time| time.since(begin).as_secs_f64();
        let at = |event: usize| seconds(history.entries()[event].time);

        let operations = history.ops().map(|op| Operation {
            begin: at(op.invoked),
            success: op.completed.filter(|_| is_answered(op.outcome)).map(at),
            is_write: !op.call.is_read(),
        });
        let faults = attempts
            .iter()
            .filter(|it| it.result != "skipped")
            .map(|it| (seconds(it.at), seconds(it.until.unwrap_or(end).min(end))));
        Timeline::new(
            &Vec::from_iter(operations.filter(|op| op.begin < seconds(end))),
            faults.collect(),
            seconds(end),
            planned_rate,
        )
    }

    fn new(operations: &[Operation], mut faults: Vec<Period>, end: f64, planned_rate: f64) -> Timeline {
        let has_writes = operations.iter().any(|op| op.is_write);
        let writes: Vec<_> = operations.iter().filter(|op| op.is_write || !has_writes).collect();

        faults.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut beginnings: Vec<_> = faults.iter().map(|(from, _)| *from).collect();
        // Steps in quick succession make up one failure, which is complete with the last.
        beginnings.reverse();
        beginnings.dedup_by(|earlier, later| *later - *earlier < SHORTEST_OUTAGE);
        let outages = outages(&writes, end);
        let recovery = |fault: f64| {
            let success = writes
                .iter()
                .filter(|op| op.begin >= fault)
                .map(|op| op.success.unwrap_or(end))
                .reduce(f64::min)?;
            // A real fault takes a moment to come into force, so an outage that begins soon afterwards
            // belongs to it.
            let outage = outages.iter().find(|(from, to)| *from < fault + SHORTEST_OUTAGE && *to > success);
            Some(1e3 * (outage.map_or(success, |(_, to)| *to) - fault))
        };
        let recoveries_ms = beginnings.into_iter().rev().filter_map(recovery).collect();

        faults.dedup_by(|later, earlier| {
            let overlaps = later.0 <= earlier.1;
            if overlaps {
                earlier.1 = earlier.1.max(later.1);
            }
            overlaps
        });
        let exposed = operations.iter().filter(|op| {
            faults.is_empty() || faults.iter().any(|(from, to)| (*from..*to).contains(&op.begin))
        });
        let sent = exposed.clone().count();
        let served = exposed.filter(|op| op.success.is_some()).count();

        // Clients that hang send less than before. What they could not send has not succeeded either.
        let due = faults.first().filter(|(calm, _)| *calm >= 1.0).map_or(0.0, |(calm, _)| {
            let rate = operations.iter().filter(|op| op.begin < *calm).count() as f64 / calm;
            rate.min(planned_rate) * faults.iter().map(|(from, to)| to - from).sum::<f64>()
        });
        let sent = if (sent as f64) < due - 2.0 * due.sqrt() { due as usize } else { sent };

        let interval = SHORTEST_INTERVAL * (end / MAX_INTERVALS / SHORTEST_INTERVAL).ceil().max(1.0);
        let mut latencies = vec![Vec::new(); (end / interval + 0.01) as usize];
        for (begin, success) in operations.iter().filter_map(|op| Some((op.begin, op.success?))) {
            if let Some(of_interval) = latencies.get_mut((success / interval) as usize) {
                of_interval.push(1e3 * (success - begin));
            }
        }

        Timeline {
            interval,
            throughput: latencies.iter().map(|all| all.len() as f64 / interval).collect(),
            latency_ms: latencies.into_iter().map(|all| quantile(all, 0.5)).collect(),
            served_percent: (sent > 0).then(|| 100.0 * served as f64 / sent as f64),
            faults,
            outages,
            recoveries_ms,
            end,
        }
    }

    pub fn metrics(&self) -> impl Iterator<Item = (Metric, f64)> {
        let unavailable = self.outages.iter().fold(0.0, |sum, (from, to)| sum + 1e3 * (to - from));
        self.served_percent
            .map(|share| (Metric::ServedPercent, share))
            .into_iter()
            .chain([(Metric::UnavailableMs, unavailable)])
    }

    /// Returns whether one outage covers most of the only fault, and lasts until its repair.
    pub fn is_down_until_repair(&self) -> bool {
        let [(from, to)] = self.faults[..] else { return false };
        self.outages.iter().any(|outage| outage.0 <= from.midpoint(to) && outage.1 >= to)
    }

    /// Returns whether the last outage had not ended with the main phase.
    pub fn ends_in_outage(&self) -> bool {
        self.outages.last().is_some_and(|(_, to)| *to >= self.end)
    }
}

fn outages(writes: &[&Operation], end: f64) -> Vec<Period> {
    // Clients that hang send nothing, so the mean would be too long. The median of random arrivals is 0.69 of
    // their mean.
    let usual = quantile(writes.windows(2).map(|pair| pair[1].begin - pair[0].begin).collect(), 0.5)
        .unwrap_or_default()
        / 0.69;
    let shortest = SHORTEST_OUTAGE.max(WRITES_IN_OUTAGE * usual).min(end);

    let mut times: Vec<_> =
        writes.iter().filter_map(|op| Some(op.success?.min(end))).chain([0.0, end]).collect();
    times.sort_by(f64::total_cmp);
    times
        .windows(2)
        .map(|pair| (pair[0], pair[1]))
        .filter(|(from, to)| !writes.is_empty() && to - from >= shortest)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns ten seconds of alternating reads and writes, of which the writes fail in a period.
    fn timeline(per_second: u32, (from, to): Period) -> Timeline {
        let operation = |number: u32| {
            let begin = f64::from(number) / f64::from(per_second);
            let is_write = number.is_multiple_of(2);
            Operation {
                begin,
                is_write,
                success: (!is_write || !(from..to).contains(&begin)).then_some(begin),
            }
        };
        Timeline::new(
            &(0..10 * per_second).map(operation).collect::<Vec<_>>(),
            vec![(2.0, 6.0), (1.875, 2.0)],
            10.0,
            per_second.into(),
        )
    }

    #[test]
    fn reads_do_not_hide_an_outage_of_writes() {
        let failover = timeline(200, (2.0, 3.0));
        assert_eq!((&failover.outages[..], &failover.faults[..]), (&[(1.99, 3.0)][..], &[(1.875, 6.0)][..]));
        assert_eq!(
            (&failover.recoveries_ms[..], failover.throughput[0], failover.throughput[9]),
            (&[1000.0][..], 200.0, 100.0)
        );

        let states = [3.0, 6.5, 10.0]
            .map(|to| timeline(200, (2.0, to)))
            .map(|it| (it.is_down_until_repair(), it.ends_in_outage()));
        assert_eq!(states, [(false, false), (true, false), (true, true)]);
    }

    #[test]
    fn operations_that_hanging_clients_could_not_send_count_as_failures() {
        let sent =
            (0..1000).filter(|number| !(200..500).contains(number)).map(|number| f64::from(number) / 100.0);
        let operations =
            Vec::from_iter(sent.map(|begin| Operation { begin, success: Some(begin), is_write: true }));
        assert_eq!(Timeline::new(&operations, vec![(2.0, 6.0)], 10.0, 100.0).served_percent, Some(25.0));
    }

    #[test]
    fn the_gaps_between_rare_operations_are_no_outages() {
        assert_eq!(timeline(4, (0.0, 0.0)).outages, []);
        assert_eq!(timeline(4, (0.0, 10.0)).outages, [(0.0, 10.0)]);
    }
}
