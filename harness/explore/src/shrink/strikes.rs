//! Finds the strike that has caused an anomaly. A *strike* is a fault that waits until a thread reaches a
//! given place in the code, and it *hits* when that happens.
//!
//! Without its later strikes, a run stays exactly the same up to the first strike that was left out. So a
//! bisection finds the shortest prefix of the strikes that still causes the anomaly. Only then are the
//! operations of the run turned into a fixed list, because that changes the order of threads.

use super::Shrinker;
use super::candidate::Candidate;
use history::{History, Phase, Time};
use runner::run::Test;
use runner::spec::faults::strikes::{self, NONE};
use std::time::Duration;

/// How long the operations go on before and after a strike, in the parts that are tried first.
const MARGINS: [Duration; 2] = [Duration::from_millis(700), Duration::from_secs(3)];

impl Shrinker {
    /// Repeats a test with ever fewer of the strikes that have hit, in their order. The last run with the
    /// anomaly becomes the best.
    pub(super) fn bisect_strikes(&mut self, test: &Test, hits: &[String]) {
        // `high` is the lowest number of strikes that has shown the anomaly, or one more than all strikes at
        // first. Numbers below `low` are ruled out.
        let mut low = 0;
        let mut high = hits.len() + 1;
        // A test suite ends its run when it fails, so the cause is among the last strikes. In that case the
        // search steps back from the end, with a growing stride, until the bisection takes over.
        let mut stride = if self.is_rule && self.best.operations.main.is_empty() { 2 } else { high };

        while low < high && !self.trials.is_over() {
            let count = low.midpoint(high).max(high.saturating_sub(stride));
            stride = stride.saturating_mul(4);

            let kept = if count == 0 { vec![NONE.to_owned()] } else { hits[..count].to_vec() };
            let what = format!("the first {count} of {} strikes", hits.len());
            match self.trials.execute(test.clone().with(|spec| spec.strikes = kept), &what) {
                Some(_) => high = count,
                None if self.trials.last_error.is_some() => break,
                None => low = count + 1,
            }
        }

        self.begin_with_last_reproduction(&test.spec);
    }
}

/// Returns parts of a run around its last strike before the time `end`, the smallest first.
pub fn around_last(whole: &Candidate, history: &History, end: Option<Time>) -> Vec<Candidate> {
    let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
    let hits = strikes::of_hits(history).map(|(time, ..)| time.since(begin)).zip(&whole.strikes);
    let Some((hit, last)) = hits.filter(|(time, _)| end.is_none_or(|end| Time::ZERO + *time <= end)).last()
    else {
        return vec![whole.clone()];
    };

    let alone = Candidate { strikes: vec![last.clone()], ..whole.clone() };
    let delay = last.at.after.max(last.at.held).unwrap_or_default();
    let without_faults = Candidate { faults: Vec::new(), ..alone.clone() };

    let mut parts = Vec::new();
    for margin in MARGINS {
        let from = hit.saturating_sub(margin);
        let to = hit + delay + margin;
        let mut window = without_faults.clone();
        window.operations.main.retain(|call| (Time::ZERO + from..Time::ZERO + to).contains(&call.time));
        window.strikes[0].from = last.from.max(from);
        window.time = to;
        let window = Candidate { skipped: from, ..window.move_earlier(Time::ZERO, from) };

        // In a shorter run, the n-th visit of the place is that of another thread. So also try the first
        // visit, whose thread the others can overtake.
        let mut at_first_visit = window.clone();
        at_first_visit.strikes[0].at.nth = None;
        parts.extend([at_first_visit, window]);
    }
    parts.extend([without_faults, alone, whole.clone()]);
    parts.dedup();
    parts
}
