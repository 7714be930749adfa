//! Tries other faults in place of those that cannot be left out of a run of servers.
//!
//! Each fault changes the schedule of all later threads. So a rare anomaly may disappear with any fault that
//! is left out, although it needs only a few. Two substitutes depend less on the schedule: ordinary faults in
//! place of strikes, and a classic scenario in place of the whole run. Either must show the same anomaly.

use super::Shrinker;
use super::candidate::Candidate;
use super::scenario::ScenarioShrinker;
use history::{Event, Fault, FaultKind, History, Phase, Time};
use nemesis::{Registry, Step, Strike};
use runner::backends::Cost;
use runner::check::signs::Signs;
use runner::recorded::run::RecordedRun;
use runner::spec::faults::{registry, strikes};
use runner::spec::scenario::Scenario;
use runner::spec::scenario::classics::{self, Classic};
use runner::spec::{TestSpec, setup};
use systems::SystemSpec;

/// The number of seeds with which ordinary faults are tried.
const SEEDS: u32 = 3;
/// The faults that only delay messages or lose them. Other nodes cannot tell them from any other fault, so a
/// scenario may use them even if the run had none.
const DELAYS: [FaultKind; 3] = [FaultKind::Partition, FaultKind::Packets, FaultKind::Pause];

/// A classic scenario that shows the anomaly of a run.
pub struct Substitute {
    pub name: &'static str,
    /// The search that has left out the steps which the anomaly does not need.
    pub scenario: ScenarioShrinker,
}

impl Shrinker {
    /// Like [`Shrinker::minimize`], but tries substitutes if a run of simulated servers stays large.
    /// `recorded` is the run that is shrunk, and has this `history`. Returns the scenario that replaces
    /// the best run, if there is one.
    pub fn minimize_or_substitute(
        &mut self,
        recorded: &RecordedRun,
        history: &History,
        status: fn(&str),
    ) -> Option<Substitute> {
        if self.trials.target.cost != Cost::Moderate {
            self.minimize(status);
            return None;
        }
        self.trials.status = status;
        self.repeat_test();

        // Half of the budget is kept for the scenarios. The passes get what these do not use.
        let kept = self.trials.budget.take_half();
        self.minimize_with_ordinary_faults(recorded, history);
        let is_unfinished = self.trials.is_over();
        self.trials.budget.extend(kept);

        if !self.is_small()
            && self.best.fault_count() > 0
            && let Some(substitute) = self.classic_scenario(recorded, history)
        {
            return Some(substitute);
        }
        if is_unfinished {
            self.minimize_with_ordinary_faults(recorded, history);
        }
        None
    }

    /// Returns whether a run that a reader can follow has shown the anomaly.
    fn is_small(&self) -> bool {
        self.found.is_some() && self.best.is_readable()
    }

    /// Shrinks the run. If it stays large and has strikes, goes on with ordinary faults in their place.
    fn minimize_with_ordinary_faults(&mut self, recorded: &RecordedRun, history: &History) {
        self.minimize(self.trials.status);
        let has_experiment = self.trials.wanted.checker == checkers::own_model::NAME;
        if self.is_small() || self.best.strikes.is_empty() || has_experiment {
            return;
        }
        let Ok(system) = setup::system(&recorded.spec) else { return };

        let history = self.trials.last_reproduction.as_ref().map_or(history, |run| &run.history);
        let faults = ordinary_faults(history, &registry(&system));
        let ordinary = Candidate { faults, strikes: Vec::new(), ..self.best.clone() };
        let strikes = self.best.strikes.len();
        let shown = self.trials.attempt_seeds(&ordinary, SEEDS);
        if self.keep(ordinary, shown) {
            self.replaced_strikes = strikes;
            self.minimize(self.trials.status);
        }
    }

    /// Returns the first classic scenario that shows the anomaly, shrunk.
    fn classic_scenario(&mut self, recorded: &RecordedRun, history: &History) -> Option<Substitute> {
        // A scenario would replace what such a run tests.
        if !recorded.spec.command.is_empty() || self.is_rule {
            return None;
        }
        let system = setup::system(&recorded.spec).ok()?;
        let spec = TestSpec { workload: Some(recorded.test.workload.clone()), ..recorded.spec.clone() };
        let signs = Signs::of(&self.reports, history);
        let mut classics = Vec::new();
        for classic in classics::ALL {
            if let Some(scenario) = as_substitute(classic, &spec, &system, recorded.test.nodes, &signs) {
                classics.push((classic.name, scenario));
            }
        }

        let mut search = ScenarioShrinker::of_trials(&self.trials, recorded);
        let name = search.begin_with_any(&classics, self.trials.status);
        self.trials.runs += std::mem::take(&mut search.runs);
        self.trials.budget = search.budget;
        let name = name?;
        (self.trials.status)(&format!("leaving out steps of {name}"));
        search.minimize();
        Some(Substitute { name, scenario: search })
    }
}

/// Returns a classic scenario with its number of nodes, if it may replace a run with these `nodes` and
/// `signs`. It must not add nodes, or a fault such as a power cut, which could expose another bug.
fn as_substitute(
    classic: &Classic,
    spec: &TestSpec,
    system: &SystemSpec,
    nodes: u16,
    signs: &Signs,
) -> Option<Scenario> {
    let scenario = Scenario::parse(classic.text).ok()?;
    let needed = scenario.nodes.unwrap_or(nodes);
    classic.check_applies(&TestSpec { nodes: Some(needed), ..spec.clone() }, system).ok()?;

    let plan = scenario.sample_plan(system, needed).ok()?;
    let has_known_faults = plan.0.iter().all(|step| {
        let kind = step.action.kind();
        DELAYS.contains(&kind) || signs.had(kind.name())
    });
    if scenario.has_load || classic.has_operation() || needed > nodes || !has_known_faults {
        return None;
    }
    Some(Scenario { nodes: Some(needed), ..scenario })
}

/// Returns all faults of the main phase at their times, also those of strikes. A hold of a thread becomes a
/// pause of its node.
fn ordinary_faults(history: &History, registry: &Registry) -> Vec<Step> {
    let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
    let end = history.began(Phase::Heal).or(history.began(Phase::Final)).unwrap_or(Time::NEVER);
    let mut steps = Vec::new();
    for entry in history.entries().iter().filter(|entry| (begin..end).contains(&entry.time)) {
        let Event::Inject(fault) = &entry.event else { continue };
        let fault = (**fault).clone();
        let at = Time::ZERO + entry.time.since(begin);

        if fault.kind() != FaultKind::Hold {
            steps.push(Step::exact(at, fault));
        } else if let Some((strike, _, node)) = strikes::of_hold(&fault)
            && let Ok(strike) = Strike::parse(strike, registry)
            && strike.is_hold()
        {
            let end = at + strike.at.held.unwrap_or_default();
            steps.push(Step::exact(at, Fault::Pause { nodes: vec![node] }));
            steps.push(Step::exact(end, Fault::Resume { nodes: vec![node] }));
        }
    }
    steps.sort_by_key(|step| step.at);
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::NodeId;
    use runner::spec::Target;

    /// Returns whether a classic scenario may replace a run of Raft with these nodes and faults.
    fn may_replace(name: &str, nodes: u16, faults: &[&str]) -> bool {
        let spec = TestSpec { on: Target::sim(), ..TestSpec::new("raft") };
        let system = setup::system(&spec).unwrap();
        let signs = Signs { faults: faults.iter().map(ToString::to_string).collect(), ..Signs::default() };
        as_substitute(classics::find(name).unwrap(), &spec, &system, nodes, &signs).is_some()
    }

    /// Returns the record of a hit of this strike on n2.
    fn hit(strike: &str) -> Fault {
        let hit = history::StrikeHit { place: "log:saved".to_owned(), strike: strike.to_owned() };
        Fault::Hold { nodes: vec![NodeId(2)], hit: Some(hit) }
    }

    #[test]
    fn a_substitute_adds_no_node_and_no_fault_that_loses_state() {
        assert!(may_replace("answers-after-return", 5, &["kill"]));
        assert!(may_replace("longer-log", 5, &["kill"]));
        assert!(!may_replace("longer-log", 3, &["kill"]));
        assert!(may_replace("leader-loses-power", 5, &["crash", "disk"]));
        assert!(!may_replace("leader-loses-power", 5, &["kill", "disk"]));
    }

    #[test]
    fn a_hold_becomes_a_pause_and_the_fault_of_a_strike_keeps_its_time() {
        let nodes = vec![NodeId(2)];
        let kill = Fault::Kill { nodes: nodes.clone() };
        let mut history = History::new();
        history.push(Time::from_millis(1000), Event::Phase(Phase::Main)).unwrap();
        for (millis, fault) in [
            (1100, hit("0s:hold:for=150ms@log:saved")),
            (1250, Fault::Repair { kind: FaultKind::Hold }),
            (1300, hit("0s:kill:held=20ms:after=10ms@log:saved")),
            (1310, kill.clone()),
        ] {
            history.push(Time::from_millis(millis), Event::Inject(Box::new(fault))).unwrap();
        }

        let expected = [
            Step::exact(Time::from_millis(100), Fault::Pause { nodes: nodes.clone() }),
            Step::exact(Time::from_millis(250), Fault::Resume { nodes: nodes.clone() }),
            Step::exact(Time::from_millis(310), kill),
        ];
        assert_eq!(ordinary_faults(&history, &Registry::of_any_definition()), expected);
    }
}
