//! Divides the time of a sweep among its parts, by weighted fair queueing: the next run belongs to the part
//! that will have had the least for its weight when that run has ended. So cheap runs come first, and no part
//! starves the others.

use std::collections::BTreeMap;
use std::time::Duration;

/// A kind of runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The runs that the sweep needs in order to pass: each classic scenario until it has come about, and the
    /// plain tests of open guarantees.
    Promises,
    /// Random faults.
    Seeds,
    /// An interruption at a step of an operation.
    Interruptions,
    /// One failed request in a test suite.
    Requests,
    /// Faults at places in the code.
    Search,
    /// Variations of the classic scenarios, and these scenarios with further seeds.
    Variations,
}

impl Part {
    const ALL: [Part; 6] =
        [Part::Promises, Part::Seeds, Part::Interruptions, Part::Requests, Part::Search, Part::Variations];

    /// Returns its share of the time. The parts that come to an end get the most.
    fn weight(self) -> f64 {
        match self {
            Part::Promises => 36.0,
            Part::Requests => 9.0,
            Part::Interruptions => 6.0,
            Part::Seeds | Part::Search => 3.0,
            Part::Variations => 2.0,
        }
    }

    /// Returns the expected cost of a run as a multiple of that of a scenario, until one has ended.
    fn relative_cost(self) -> f64 {
        if matches!(self, Part::Seeds | Part::Search) { 4.0 } else { 1.0 }
    }
}

/// What the runs of one part have taken.
#[derive(Debug, Clone, Copy, Default)]
struct Account {
    begun: u32,
    ended: u32,
    /// The [work](crate::work) of simulated runs, so that their order does not depend on the machine, and the
    /// time of others.
    cost: Duration,
    time: Duration,
}

#[derive(Debug, Default)]
pub struct Shares(BTreeMap<Part, Account>);

impl Shares {
    /// Returns the parts in the order in which they are due. A part is left out if its runs usually take
    /// longer than the time that is `left`.
    pub fn due(&self, left: Option<Duration>) -> Vec<Part> {
        let mut parts = Part::ALL.to_vec();
        parts.retain(|part| {
            let Account { time, ended, .. } = self.account(*part);
            time.checked_div(ended).zip(left).is_none_or(|(usual, left)| usual <= left)
        });
        parts.sort_by(|one, other| self.end_of_next(*one).total_cmp(&self.end_of_next(*other)));
        parts
    }

    pub fn begin(&mut self, part: Part) {
        self.0.entry(part).or_default().begun += 1;
    }

    pub fn end(&mut self, part: Part, cost: Duration, time: Duration) {
        let account = self.0.entry(part).or_default();
        account.ended += 1;
        account.cost += cost;
        account.time += time;
    }

    /// Returns the number of runs of a part that are in progress.
    pub fn running(&self, part: Part) -> u32 {
        let Account { begun, ended, .. } = self.account(part);
        begun - ended
    }

    pub fn is_idle(&self) -> bool {
        Part::ALL.into_iter().all(|part| self.running(part) == 0)
    }

    fn account(&self, part: Part) -> Account {
        self.0.get(&part).copied().unwrap_or_default()
    }

    /// Returns the cost that a part will have had after its next run, divided by its weight.
    fn end_of_next(&self, part: Part) -> f64 {
        f64::from(self.account(part).begun + 1) * self.usual_cost(part) / part.weight()
    }

    /// Returns the mean cost of a run in seconds. Until one has ended, it is estimated from another part.
    fn usual_cost(&self, part: Part) -> f64 {
        let mean = |part: Part| {
            let Account { cost, ended, .. } = self.account(part);
            Some(cost.checked_div(ended)?.as_secs_f64())
        };
        let of_scenario = Part::ALL.into_iter().find_map(|other| Some(mean(other)? / other.relative_cost()));
        mean(part).unwrap_or(of_scenario.unwrap_or(1.0) * part.relative_cost())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the parts of the first runs, if only these parts have any, with these costs in seconds.
    fn order(costs: &[(Part, u64)], runs: usize) -> Vec<Part> {
        let costs = BTreeMap::from_iter(costs.iter().copied());
        let mut shares = Shares::default();
        let mut next = || {
            let part = shares.due(None).into_iter().find(|part| costs.contains_key(part)).unwrap();
            let cost = Duration::from_secs(costs[&part]);
            shares.begin(part);
            shares.end(part, cost, cost);
            part
        };
        (0..runs).map(|_| next()).collect()
    }

    #[test]
    fn parts_of_equal_weight_get_equal_time_however_long_their_runs_are() {
        let runs = order(&[(Part::Seeds, 20), (Part::Search, 1)], 420);
        assert_eq!(runs.iter().filter(|part| **part == Part::Seeds).count(), 20);
    }

    #[test]
    fn promises_come_first_and_do_not_starve_the_seeds() {
        let runs = order(&[(Part::Promises, 50), (Part::Seeds, 10)], 72);
        assert_eq!(runs.iter().position(|part| *part == Part::Seeds), Some(48));
        assert!(runs[48..].iter().filter(|part| **part == Part::Seeds).count() > 16, "{runs:?}");
    }

    #[test]
    fn no_run_begins_that_would_not_end_in_time() {
        let mut shares = Shares::default();
        shares.begin(Part::Seeds);
        shares.end(Part::Seeds, Duration::ZERO, Duration::from_secs(40));
        let is_due = |seconds| shares.due(Some(Duration::from_secs(seconds))).contains(&Part::Seeds);
        assert_eq!([39, 40].map(is_due), [false, true]);
    }
}
