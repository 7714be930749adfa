//! A scenario as the situation of a bug.
//!
//! A scenario waits for what it needs, so its neighbours are just other seeds. It has come about if each of
//! its steps has happened.

use super::evidence::Passed;
use super::longer::{Longer, Positions, tolerates_late_packets};
use super::tally::Miss;
use checkers::Verdict;
use cluster::HarnessError;
use history::{FailReason, History, Op, Outcome};
use runner::backends::Cost;
use runner::check::promises;
use runner::check::scenario::Remark;
use runner::run::Test;
use runner::spec::rules::{Method, Rules};
use runner::spec::scenario::{Line, Scenario, Source, Step, Target};
use runner::spec::{TestSpec, setup};

/// The name of the scenario in a run with longer faults. The run stores its text.
const LONGER_FILE: &str = "longer.scenario";

pub struct Steps {
    spec: TestSpec,
    text: String,
    pub scenario: Scenario,
}

impl Steps {
    /// # Errors
    /// If this test has no scenario, or one with a mistake.
    pub fn of(spec: &TestSpec) -> Result<Steps, HarnessError> {
        let Some(source) = &spec.scenario else {
            return Err(HarnessError::new("follow the scenario of the test", "it has none"));
        };
        Ok(Steps { spec: spec.clone(), text: source.text.clone(), scenario: source.parse()? })
    }

    /// Returns the test with its seed and the following ones.
    pub fn tests(&self) -> Vec<Test> {
        let count = match self.spec.on.properties().cost {
            Cost::Low if !self.scenario.has_load => 300,
            Cost::Low | Cost::Moderate => 12,
            Cost::RealTime | Cost::High => 6,
        };
        let first = self.spec.seed.unwrap_or(1);
        (0..count).map(|number| Test::from(self.spec.clone()).seed(first.wrapping_add(number))).collect()
    }

    /// Returns whether a test suite must pass during the faults.
    pub fn has_strict_suite(&self) -> bool {
        let rules = setup::system(&self.spec).ok().and_then(|system| Rules::of_system(&system).ok());
        let checks = rules.unwrap_or_default().checks;
        let has_suite = !self.spec.command.is_empty()
            || checks.iter().any(|check| matches!(check.method, Method::Suite { .. }));
        has_suite && !self.spec.expects_recovery()
    }

    pub fn positions(&self) -> Positions {
        let pauses = self.scenario.steps_under_faults().into_iter();
        let delays = self
            .scenario
            .delays()
            .filter(|line| line.kind() != "packets" || tolerates_late_packets(&self.spec));
        Positions {
            pauses: pauses.map(|(line, length)| (line.number as u64, length)).collect(),
            delays: delays.map(|line| line.number as u64).collect(),
        }
    }

    pub fn lengthened(&self, longer: &Longer, seed: u64) -> Test {
        let mut text = String::new();
        for (written, number) in self.text.lines().zip(1..) {
            let is_longer = longer.pauses.contains(&number) || longer.delay == Some(number);
            match self.line(number as usize) {
                Some(line) if is_longer => {
                    text += &written[..written.len() - written.trim_start().len()];
                    text += &line.lengthened(longer.by);
                }
                _ => text += written,
            }
            text.push('\n');
        }
        let source = Source { file: LONGER_FILE.into(), text };
        Test::from(TestSpec { scenario: Some(source), ..self.spec.clone() }).seed(seed)
    }

    fn line(&self, number: usize) -> Option<&Line> {
        self.scenario.lines.iter().find(|line| line.number == number)
    }

    /// Returns why the scenario has not come about in a run.
    pub fn miss(&self, run: &Passed, is_longer: bool) -> Option<Miss> {
        if let Some(stuck) = &run.stuck {
            let why = format!("line {}, `{}`: {}", stuck.line, stuck.step, stuck.what);
            return Some(match self.is_answered(stuck, &run.history) {
                _ if run.stall().is_some() => Miss::Stall(why),
                Some(true) => Miss::Chance(why),
                // After a longer fault, another node may lead, or an event may be over already.
                None if is_longer => Miss::Chance(why),
                Some(false) if is_longer => Miss::Stall(format!("{why}; {}", super::IF_BRIEF)),
                _ => Miss::Stall(why),
            });
        }
        if let Some(why) = run.stall().or(promises::why_not_recovered(&run.reports)) {
            return Some(Miss::Stall(why.to_owned()));
        }
        let report = run.reports.iter().find(|report| report.verdict == Verdict::Unknown)?;
        let why = format!("{}: {}", report.checker, report.summary);
        Some(if run.has_read_back() { Miss::Chance(why) } else { Miss::Stall(why) })
    }

    /// Returns whether the call at which a run is `stuck` got a proper answer, although not the awaited one.
    /// Returns `None` if the step has sent no call.
    fn is_answered(&self, stuck: &Remark, history: &History) -> Option<bool> {
        // Nothing tells whether a command has failed by chance.
        if matches!(self.line(stuck.line)?.step, Step::Command { .. }) {
            return Some(false);
        }
        let op = history.invoked_by(*stuck.events.first()?)?;
        let Step::Call { to, expectation: Some(expectation), .. } = &self.line(stuck.line)?.step else {
            return None;
        };
        Some(match op.outcome {
            Outcome::Unknown(_) => false,
            _ if !expectation.needs_success() => true,
            // The seed has made another node the leader.
            Outcome::Fail(FailReason::NotLeader { hint: Some(_) }) => matches!(to, Target::Nodes(_)),
            Outcome::Fail(FailReason::Mismatch { .. }) => true,
            Outcome::Fail(_) => false,
            Outcome::Ok(_) => follows_uncertain_write(&op, history),
        })
    }
}

/// Returns whether the last write before a call was not acknowledged, which leaves its result open.
fn follows_uncertain_write(call: &Op<'_>, history: &History) -> bool {
    let earlier = history.ops().filter(|op| op.invoked < call.invoked && !op.call.is_read());
    let last = earlier.filter(|op| op.call.key() == call.call.key()).last();
    last.is_some_and(|write| !write.outcome.is_ok())
}
