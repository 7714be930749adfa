//! The timeline of one run: its throughput and latency over time, its outages, and when faults were in force.

use super::measure::{Metric, answers_in, quantile, time_of};
use super::successes::Successes;
use history::{FailReason, History, Outcome};
use runner::check::fault_results::{FaultAttempt, FaultResult};
use runner::check::statistics::main_phase;
use std::time::Duration;

/// The shortest time without a successful write that counts as an outage, in seconds.
const SHORTEST_OUTAGE: f64 = 0.25;

/// At a low rate, an outage must last as long as this many writes usually take to be sent. Shorter gaps occur
/// by chance.
const WRITES_IN_OUTAGE: f64 = 12.0;

/// Chance has only one try for the gap with which the first fault begins, so fewer writes suffice there.
const WRITES_IN_FIRST_OUTAGE: f64 = 7.0;

/// Between distant zones, an outage must last as long as this many usual writes take. All clients may wait
/// for one write at the same time.
const LATENCIES_IN_OUTAGE: f64 = 2.0;

/// The number of intervals that a plot has at most, and the length of the shortest in seconds.
const MAX_INTERVALS: f64 = 80.0;
const SHORTEST_INTERVAL: f64 = 0.25;

/// The median gap between the arrivals of a Poisson process, divided by the mean gap: ln 2.
const MEDIAN_OF_ARRIVALS: f64 = 0.69;

/// A run that sends a smaller share of the planned operations without faults has not reached its rate.
const REACHED_SHARE: f64 = 0.95;

/// The rate of a run that sent fewer operations than planned, in operations per second.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Shortfall {
    pub reached: f64,
    pub planned: f64,
}

/// A part of a run. Its times are seconds since the beginning of the main phase.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Period {
    pub from: f64,
    pub to: f64,
}

impl Period {
    pub fn seconds(&self) -> f64 {
        self.to - self.from
    }
}

/// The shares of operations, in percent, once a system has had time to react to a fault.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Settled {
    pub served: f64,
    /// The transactions that were aborted no later than others succeeded. They met another transaction,
    /// whereas one that waits for a failed node is aborted only after a timeout.
    pub conflicts: f64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Timeline {
    /// The length of an interval, in seconds.
    pub interval: f64,
    /// The successful operations per second that ended in each interval.
    pub throughput: Vec<f64>,
    /// Their median latency in milliseconds, if there are any.
    pub latency_ms: Vec<Option<f64>>,
    /// The latency of successful operations at each percentile from 0 to 100, in milliseconds.
    pub percentiles_ms: Vec<f64>,
    /// When at least one fault was in force.
    pub faults: Vec<Period>,
    /// When no write succeeded. Reads do not count, because some systems serve them without a quorum.
    pub outages: Vec<Period>,
    /// The time from each fault to the success of a write that began later.
    pub recoveries_ms: Vec<f64>,
    /// The share of successes among the operations that began under a fault; without faults, among all.
    pub served_percent: Option<f64>,
    /// How the operations fared in the second half of the fault, if there was only one.
    pub settled: Option<Settled>,
    /// The shares of the reads and of the writes in that half that failed, in percent.
    pub late_failures: [f64; 2],
    /// The rate before the first fault, if it was below the planned one.
    pub shortfall: Option<Shortfall>,
    end: f64,
}

/// An operation with the times of its invocation and its success, in seconds of the main phase.
struct Operation {
    begin: f64,
    success: Option<f64>,
    /// How long it took, if it was aborted.
    aborted_after: Option<f64>,
    is_write: bool,
}

impl Timeline {
    /// `failover` is the time from the fault to a new leader, if there was one.
    pub fn of(
        history: &History,
        attempts: &[FaultAttempt],
        failover: Option<Duration>,
        planned_rate: f64,
    ) -> Timeline {
        let (begin, end) = main_phase(history);
        let main_seconds = end.since(begin).as_secs_f64();

        let is_answered = answers_in(history);
        let mut operations = Vec::new();
        for op in history.ops() {
            let invoked = time_of(history, op.invoked).since(begin).as_secs_f64();
            let ended = op.completed.map(|event| time_of(history, event).since(begin).as_secs_f64());
            let is_aborted = *op.outcome == Outcome::Fail(FailReason::Aborted);
            if invoked < main_seconds {
                operations.push(Operation {
                    begin: invoked,
                    success: ended.filter(|_| is_answered(op.outcome)),
                    aborted_after: ended.filter(|_| is_aborted).map(|ended| ended - invoked),
                    is_write: !op.call.is_read(),
                });
            }
        }

        let faults =
            attempts.iter().filter(|fault| fault.result != FaultResult::Skipped).map(|fault| Period {
                from: fault.at.since(begin).as_secs_f64(),
                to: fault.until.unwrap_or(end).min(end).since(begin).as_secs_f64(),
            });
        Timeline::new(&operations, faults.collect(), failover, main_seconds, planned_rate)
    }

    fn new(
        operations: &[Operation],
        mut faults: Vec<Period>,
        failover: Option<Duration>,
        end: f64,
        planned_rate: f64,
    ) -> Timeline {
        let has_writes = operations.iter().any(|op| op.is_write);
        let writes: Vec<_> = operations.iter().filter(|op| op.is_write || !has_writes).collect();

        faults.sort_by(|one, other| one.from.total_cmp(&other.from));
        let mut beginnings: Vec<_> = faults.iter().map(|fault| fault.from).collect();
        // Steps in quick succession make up one failure, which is complete with the last.
        beginnings.reverse();
        beginnings.dedup_by(|earlier, later| *later - *earlier < SHORTEST_OUTAGE);
        let outages = outages(&writes, faults.first().map_or(end, |fault| fault.from), failover, end);
        let successes = Successes::new(writes.iter().map(|op| (op.begin, op.success.unwrap_or(end))));
        let recoveries_ms = beginnings
            .into_iter()
            .rev()
            .filter_map(|fault| recovery_ms(fault, &successes, &outages))
            .collect();

        // Faults that overlap become one period.
        faults.dedup_by(|later, earlier| {
            let overlaps = later.from <= earlier.to;
            if overlaps {
                earlier.to = earlier.to.max(later.to);
            }
            overlaps
        });

        // The interval is the smallest multiple of `SHORTEST_INTERVAL` that gives at most `MAX_INTERVALS`
        // intervals.
        let interval = SHORTEST_INTERVAL * (end / MAX_INTERVALS / SHORTEST_INTERVAL).ceil().max(1.0);
        // Only whole intervals are plotted. The added 0.01 keeps one that is all but complete.
        let mut latencies = vec![Vec::new(); (end / interval + 0.01) as usize];
        for (begin, success) in operations.iter().filter_map(|op| Some((op.begin, op.success?))) {
            if let Some(of_interval) = latencies.get_mut((success / interval) as usize) {
                of_interval.push(1e3 * (success - begin));
            }
        }

        let mut all: Vec<f64> =
            operations.iter().filter_map(|op| Some(1e3 * (op.success? - op.begin))).collect();
        all.sort_unstable_by(f64::total_cmp);
        let percentiles = (0..=100).filter_map(|percent| history::quantile(&all, f64::from(percent) / 100.0));

        Timeline {
            percentiles_ms: percentiles.collect(),
            interval,
            throughput: latencies.iter().map(|all| all.len() as f64 / interval).collect(),
            latency_ms: latencies.into_iter().map(|all| quantile(all, 0.5)).collect(),
            served_percent: served_percent(operations, &faults, planned_rate),
            settled: settled(operations, &faults, planned_rate),
            late_failures: late_failures(operations, &faults),
            shortfall: shortfall(operations, faults.first().map_or(end, |fault| fault.from), planned_rate),
            faults,
            outages,
            recoveries_ms,
            end,
        }
    }

    pub fn metrics(&self) -> Vec<(Metric, f64)> {
        let served = self.served_percent.map(|share| (Metric::ServedPercent, share));
        let unavailable = self.outages.iter().fold(0.0, |sum, outage| sum + 1e3 * outage.seconds());
        served.into_iter().chain([(Metric::UnavailableMs, unavailable)]).collect()
    }

    /// Returns how many operations have succeeded.
    pub fn successes(&self) -> f64 {
        self.throughput.iter().sum::<f64>() * self.interval
    }

    /// Returns whether one outage covers most of the only fault, and lasts until its repair.
    pub fn is_down_until_repair(&self) -> bool {
        let [fault] = self.faults[..] else { return false };
        self.outages
            .iter()
            .any(|outage| outage.from <= fault.from.midpoint(fault.to) && outage.to >= fault.to)
    }

    /// Returns whether the last outage had not ended with the main phase.
    pub fn ends_in_outage(&self) -> bool {
        self.outages.last().is_some_and(|outage| outage.to >= self.end)
    }
}

/// Returns the time from a fault to the success of a write that began later; `None` if no write did.
fn recovery_ms(fault: f64, writes: &Successes<f64>, outages: &[Period]) -> Option<f64> {
    let success = writes.first_begun_from(fault)?;
    // A real fault takes a moment to come into force, so an outage that begins soon afterwards belongs to it.
    let outage = outages.iter().find(|outage| outage.from < fault + SHORTEST_OUTAGE && outage.to > success);
    let recovered = outage.map_or(success, |outage| outage.to);
    Some(1e3 * (recovered - fault))
}

/// Compares the rate of the first `seconds` of a run with the planned one.
fn shortfall(operations: &[Operation], seconds: f64, planned: f64) -> Option<Shortfall> {
    let sent = operations.partition_point(|op| op.begin < seconds) as f64;
    let due = planned * seconds;
    // Operations arrive at random, so a shortfall within four standard deviations may be chance.
    let is_short = sent < REACHED_SHARE * due && sent < due - 4.0 * due.sqrt();
    if is_short { Some(Shortfall { reached: sent / seconds, planned }) } else { None }
}

/// Returns the share of successes among the operations that began under these faults; without faults, among
/// all.
fn served_percent(operations: &[Operation], faults: &[Period], planned_rate: f64) -> Option<f64> {
    let exposed = operations.iter().filter(|op| {
        let begun = &faults[..faults.partition_point(|fault| fault.from <= op.begin)];
        faults.is_empty() || begun.last().is_some_and(|fault| op.begin < fault.to)
    });
    let mut sent = exposed.clone().count();
    let served = exposed.filter(|op| op.success.is_some()).count();

    // Clients that hang send less than before. What they could not send has not succeeded either. At least a
    // second without faults shows their rate, and a shortfall within two standard deviations is chance.
    if let Some(first) = faults.first()
        && first.from >= 1.0
    {
        let rate = operations.iter().filter(|op| op.begin < first.from).count() as f64 / first.from;
        let due = rate.min(planned_rate) * faults.iter().map(Period::seconds).sum::<f64>();
        if (sent as f64) < due - 2.0 * due.sqrt() {
            sent = due as usize;
        }
    }
    if sent == 0 { None } else { Some(100.0 * served as f64 / sent as f64) }
}

fn settled(operations: &[Operation], faults: &[Period], planned_rate: f64) -> Option<Settled> {
    let [fault] = faults else { return None };
    let half = Period { from: fault.from.midpoint(fault.to), to: fault.to };
    let late = || operations.iter().filter(|op| (half.from..half.to).contains(&op.begin));
    // An operation that has waited for the repair was not served during the fault.
    let latencies =
        || late().filter_map(|op| Some(op.success.filter(|success| *success < half.to)? - op.begin));
    let slowest = latencies().reduce(f64::max)?;
    let decided = late().filter(|op| op.begin + slowest < half.to);

    let (mut sent, mut served, mut conflicts) = (0.0, 0.0, 0.0);
    for op in decided {
        sent += 1.0;
        served += f64::from(op.success.is_some_and(|success| success < half.to));
        conflicts += f64::from(op.aborted_after.is_some_and(|after| after <= slowest));
    }
    // Clients that hang send less than before.
    let rate_before = operations.partition_point(|op| op.begin < fault.from) as f64 / fault.from;
    let due = rate_before.min(planned_rate) * (half.seconds() - slowest);
    let keeps_up = sent > 0.0 && sent >= due - 4.0 * due.sqrt();
    keeps_up.then(|| Settled { served: 100.0 * served / sent, conflicts: 100.0 * conflicts / sent })
}

fn late_failures(operations: &[Operation], faults: &[Period]) -> [f64; 2] {
    let [fault] = faults else { return [0.0; 2] };
    let half = fault.from.midpoint(fault.to)..fault.to;
    [false, true].map(|is_write| {
        let late = operations.iter().filter(|op| op.is_write == is_write && half.contains(&op.begin));
        let failed = late.clone().filter(|op| op.success.is_none()).count();
        100.0 * failed as f64 / late.count().max(1) as f64
    })
}

/// Returns the long periods in which no write succeeded.
fn outages(writes: &[&Operation], first_fault: f64, failover: Option<Duration>, end: f64) -> Vec<Period> {
    if writes.is_empty() {
        return Vec::new();
    }
    // Clients that hang send nothing, so the mean time between writes is estimated from the median.
    let gaps = writes.windows(2).map(|pair| pair[1].begin - pair[0].begin).collect();
    let usual = quantile(gaps, 0.5).unwrap_or_default() / MEDIAN_OF_ARRIVALS;
    // Only writes that no fault can have delayed show the distance.
    let mut latencies = Vec::new();
    for write in writes {
        if let Some(success) = write.success
            && success <= first_fault
        {
            latencies.push(success - write.begin);
        }
    }
    let quick = quantile(latencies, 0.5).unwrap_or_default();
    let shortest = SHORTEST_OUTAGE.max(LATENCIES_IN_OUTAGE * quick);

    let mut times: Vec<_> =
        writes.iter().filter_map(|op| Some(op.success?.min(end))).chain([0.0, end]).collect();
    times.sort_by(f64::total_cmp);
    times
        .windows(2)
        .map(|pair| Period { from: pair[0], to: pair[1] })
        .filter_map(|gap| {
            let is_first = gap.from <= first_fault && first_fault < gap.to;
            let writes = if is_first { WRITES_IN_FIRST_OUTAGE } else { WRITES_IN_OUTAGE };
            if gap.seconds() >= shortest.max(writes * usual).min(end) {
                return Some(gap);
            }
            // Chance may explain a shorter gap, except for the part in which the cluster had no leader.
            let elected = first_fault + failover?.as_secs_f64();
            let leaderless = Period { from: gap.from.max(first_fault), to: gap.to.min(elected) };
            (leaderless.seconds() >= shortest.max((elected - first_fault) / 2.0)).then_some(leaderless)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn period(from: f64, to: f64) -> Period {
        Period { from, to }
    }

    #[test]
    fn the_latency_of_a_distant_leader_is_no_outage() {
        let mut writes = Vec::new();
        for number in (0..400).chain(600..1000) {
            let begin = f64::from(number) / 100.0;
            writes.push(Operation { begin, success: Some(begin + 0.5), aborted_after: None, is_write: true });
        }
        let outages = Timeline::new(&writes, Vec::new(), None, 10.0, 100.0).outages;
        assert_eq!(outages, [period(3.99 + 0.5, 6.5)]);
    }

    #[test]
    fn a_failover_counts_at_a_rate_at_which_such_a_gap_elsewhere_is_chance() {
        let mut writes = Vec::new();
        for number in (0..16).chain(26..40).chain(50..80) {
            let begin = f64::from(number) / 8.0;
            writes.push(Operation { begin, success: Some(begin), aborted_after: None, is_write: true });
        }
        let outages = Timeline::new(&writes, vec![period(2.0, 9.0)], None, 10.0, 8.0).outages;
        assert_eq!(outages, [period(1.875, 3.25)]);
    }

    #[test]
    fn a_short_gap_counts_if_a_leader_was_elected_in_it() {
        let begins = (0..16).chain(20..80).map(|number| f64::from(number) / 8.0);
        let writes = Vec::from_iter(begins.map(|begin| Operation {
            begin,
            success: Some(begin),
            aborted_after: None,
            is_write: true,
        }));
        let outages = |failover| Timeline::new(&writes, vec![period(2.0, 9.0)], failover, 10.0, 8.0).outages;
        assert_eq!(outages(None), []);
        assert_eq!(outages(Some(Duration::from_millis(375))), [period(2.0, 2.375)]);
    }

    #[test]
    fn only_a_quick_abort_is_a_conflict() {
        for (after, conflicts) in [(0.001, 25.0), (0.6, 0.0)] {
            let operation = |number: u32| {
                let begin = f64::from(number) / 100.0;
                let aborted_after = number.is_multiple_of(4).then_some(after);
                let success = aborted_after.is_none().then_some(begin + 0.005);
                Operation { begin, success, aborted_after, is_write: true }
            };
            let operations: Vec<_> = (0..1200).map(operation).collect();
            let timeline = Timeline::new(&operations, vec![period(2.0, 10.0)], None, 12.0, 100.0);
            assert_eq!(timeline.settled, Some(Settled { served: 75.0, conflicts }));
        }
    }

    #[test]
    fn writes_that_wait_for_the_repair_do_not_hide_the_outage() {
        let mut writes = Vec::new();
        for number in 0..800 {
            let begin = f64::from(number) / 100.0;
            let success = if number < 50 { begin } else { 14.0 };
            writes.push(Operation { begin, success: Some(success), aborted_after: None, is_write: true });
        }
        let outages = Timeline::new(&writes, vec![period(0.5, 14.0)], None, 14.0, 100.0).outages;
        assert_eq!(outages, [period(0.49, 14.0)]);
    }

    /// Returns ten seconds of alternating reads and writes, of which the writes fail in a period.
    fn timeline(per_second: u32, (from, to): (f64, f64)) -> Timeline {
        let operation = |number: u32| {
            let begin = f64::from(number) / f64::from(per_second);
            let is_write = number.is_multiple_of(2);
            Operation {
                begin,
                is_write,
                aborted_after: None,
                success: (!is_write || !(from..to).contains(&begin)).then_some(begin),
            }
        };
        Timeline::new(
            &(0..10 * per_second).map(operation).collect::<Vec<_>>(),
            vec![period(2.0, 6.0), period(1.875, 2.0)],
            None,
            10.0,
            per_second.into(),
        )
    }

    #[test]
    fn reads_do_not_hide_an_outage_of_writes() {
        let failover = timeline(200, (2.0, 3.0));
        assert_eq!(
            (&failover.outages[..], &failover.faults[..]),
            (&[period(1.99, 3.0)][..], &[period(1.875, 6.0)][..])
        );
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
    fn failures_in_the_second_half_of_a_fault_are_counted_for_reads_and_for_writes() {
        assert_eq!(timeline(200, (2.0, 3.0)).late_failures, [0.0, 0.0]);
        assert_eq!(timeline(200, (2.0, 6.5)).late_failures, [0.0, 100.0]);
    }

    #[test]
    fn operations_that_hanging_clients_could_not_send_count_as_failures() {
        let sent =
            (0..1000).filter(|number| !(200..500).contains(number)).map(|number| f64::from(number) / 100.0);
        let operations = Vec::from_iter(sent.map(|begin| Operation {
            begin,
            success: Some(begin),
            aborted_after: None,
            is_write: true,
        }));
        assert_eq!(
            Timeline::new(&operations, vec![period(2.0, 6.0)], None, 10.0, 100.0).served_percent,
            Some(25.0)
        );
    }

    #[test]
    fn a_rate_is_not_reached_only_if_chance_does_not_explain_it() {
        for (sent, planned, reached) in
            [(500, 100.0, Some(50.0)), (950, 100.0, None), (15, 2.0, None), (5, 0.0, None)]
        {
            let operations: Vec<_> = (0..sent)
                .map(|_| Operation { begin: 1.0, success: None, aborted_after: None, is_write: true })
                .collect();
            assert_eq!(shortfall(&operations, 10.0, planned).map(|rate| rate.reached), reached, "{sent}");
        }
    }

    #[test]
    fn the_gaps_between_rare_operations_are_no_outages() {
        assert_eq!(timeline(4, (0.0, 0.0)).outages, []);
        assert_eq!(timeline(4, (0.0, 10.0)).outages, [period(0.0, 10.0)]);
    }
}
