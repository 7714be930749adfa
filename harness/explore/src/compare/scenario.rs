//! The rows of a comparison: scenario files with `load`, or plans, which give each system the same failure.
//!
//! `quorum-loss`, `constrained-election` and `chained` come from the authors of Omni-Paxos. As they describe,
//! every variant of Raft stays down in `constrained-election`. In `quorum-loss`, Raft stays down only with
//! `pre_vote` and without `check_quorum`. In `chained`, it loses its leader only without `pre_vote`.
//!
//! Their Multi-Paxos stays down in `quorum-loss`, and keeps changing leaders in `chained`. Ours does neither,
//! because it has both settings. Without them it loses its leader in both rows, but does not stay down. Our
//! Zab and Viewstamped Replication keep their leader in `chained`, unlike theirs.

use super::load;
use checkers::Verdict;
use cluster::HarnessError;
use history::{Fault, FaultKind, NodeId, Rng, Time, suggest};
use nemesis::{Action, Plan, ResolveContext, Selection, Selector};
use runner::check::fault_results::FaultResult;
use runner::check::scenario::{NAME, NOT_TESTED};
use runner::run::RunResult;
use runner::spec::faults::{check_leader, registry};
use runner::spec::protocol_settings::ProtocolSettings;
use runner::spec::scenario::{EXTENSION, Source};
use runner::spec::{Faults, Input, TestSpec, environment};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use systems::SystemSpec;

/// The row whose faults come from the options, as those of `tribunal test` do.
pub const RANDOM: &str = "random";
pub const NO_FAULT: &str = "no-fault";
pub const ALL: &str = "all";
pub const LEADER_IN_MINORITY: &str = "leader-in-minority";
/// `all` has this scenario only if there are zones.
pub const REGION_LOSS: &str = "region-loss";

/// The short partition in this scenario does not count against the guarantees of a system. It only makes
/// sure, on any target, that the leader crashes before it receives the votes.
const CRASH_AFTER_VOTES: &str = "crash-after-votes";

/// How long clients go on after the last step of a plan.
const AFTER_LAST_STEP: Duration = Duration::from_secs(3);
/// The least duration of a plan, which is that of the built-in scenarios.
const SHORTEST: Duration = Duration::from_secs(13);

macro_rules! files {
    ($($name:literal),+ $(,)?) => { &[$(($name, include_str!(concat!("scenarios/", $name, ".scenario")))),+] };
}

const BUILT_IN: &[(&str, &str)] = files![
    "no-fault",
    "follower-crash",
    "leader-crash",
    "crash-after-votes",
    "leader-in-minority",
    "quorum-loss",
    "constrained-election",
    "chained",
    "slow-disk",
    "lossy-link",
    "clock-skew",
    "power-loss",
    "region-loss",
    "two-crashes",
    "three-crashes",
];

/// `all` leaves these scenarios out: their results follow from the sizes of the cluster and its quorums.
const SEVERAL_CRASHES: [&str; 2] = ["two-crashes", "three-crashes"];

/// The built-in scenarios whose failure needs more nodes than their faults name. Of three nodes, for example,
/// the leader and one follower are still a majority.
const FEWEST_NODES: [(&str, u16); 4] =
    [("leader-in-minority", 3), ("chained", 3), ("quorum-loss", 4), ("constrained-election", 4)];

pub struct Scenario {
    /// The name of a built-in scenario, or the path of a file.
    pub name: String,
    pub title: String,
    pub about: String,
    pub steps: Steps,
}

/// What gives a row its faults.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Steps {
    /// The options, as in [`RANDOM`].
    Random,
    /// The text of a scenario file.
    Scenario(String),
    /// The text of a plan.
    Plan(String),
}

impl Steps {
    /// Returns the lines of its text without those that are empty or comments.
    pub(super) fn lines(&self) -> Vec<&str> {
        let (Steps::Scenario(text) | Steps::Plan(text)) = self else { return Vec::new() };
        let lines = text.lines().map(str::trim);
        lines.filter(|line| !line.is_empty() && !line.starts_with('#') && !line.starts_with("//")).collect()
    }
}

/// Returns whether a name is that of a scenario which needs no file.
pub fn is_built_in(name: &str) -> bool {
    name == RANDOM || BUILT_IN.iter().any(|(known, _)| *known == name)
}

/// Returns the scenarios with these names or paths. Those in `recorded` need no file.
///
/// # Errors
/// If one is neither.
pub fn select(words: &[String], recorded: &BTreeMap<String, Steps>) -> Result<Vec<Scenario>, HarnessError> {
    let names: Vec<_> = BUILT_IN.iter().map(|(name, _)| *name).chain([RANDOM]).collect();
    let all: Vec<_> = names.iter().copied().filter(|name| !SEVERAL_CRASHES.contains(name)).collect();
    let expanded = words
        .iter()
        .flat_map(|word| if history::typed::name(word) == ALL { all.clone() } else { vec![word.trim()] });

    let mut selected: Vec<Scenario> = Vec::new();
    for word in expanded {
        let name = history::typed::name(word);
        let path = Path::new(word);
        let built_in = BUILT_IN.iter().find(|(known, _)| *known == name);
        let scenario = match (built_in, recorded.get(word)) {
            (Some((name, text)), _) => Scenario::of_text(name, text, Steps::Scenario),
            (_, Some(Steps::Scenario(text))) => Scenario::of_text(word, text, Steps::Scenario),
            (_, Some(Steps::Plan(text))) => Scenario::of_text(word, text, Steps::Plan),
            _ if name == RANDOM => Scenario {
                name,
                title: "A random mix of faults".to_owned(),
                about: String::new(),
                steps: Steps::Random,
            },
            _ if path.extension().is_some_and(|extension| extension == EXTENSION) => {
                Scenario::of_text(word, &Source::read(path)?.text, Steps::Scenario)
            }
            _ if path.exists() => Scenario::of_text(word, &runner::spec::read_faults(path)?, Steps::Plan),
            _ => {
                let why = format!(
                    "there is no such scenario or file{}",
                    suggest::hint(word, names.iter().copied())
                );
                let advice =
                    format!("Use {ALL}, the path of a scenario or a plan, or some of: {}.", names.join(", "));
                return Err(HarnessError::new(format!("run the scenario {word:?}"), why).advise(advice));
            }
        };
        if selected.iter().all(|other| other.name != scenario.name) {
            selected.push(scenario);
        }
    }
    Ok(selected)
}

impl Scenario {
    /// Takes the title from the first line of comments, and the description from the following ones.
    fn of_text(name: &str, text: &str, steps: fn(String) -> Steps) -> Scenario {
        let mut comments = text
            .trim()
            .lines()
            .map_while(|line| line.strip_prefix("//").or(line.strip_prefix('#')))
            .map(str::trim);
        let title = comments.next().unwrap_or(name).to_owned();
        Scenario {
            name: name.to_owned(),
            title,
            about: comments.collect::<Vec<_>>().join(" "),
            steps: steps(text.to_owned()),
        }
    }

    /// Returns a test with the faults and the duration of this scenario, and whether they are outside the
    /// guarantees of its system.
    ///
    /// # Errors
    /// If the steps are invalid for this cluster, or cannot cause their failure in it.
    pub fn apply(
        &self,
        spec: &TestSpec,
        system: &SystemSpec,
        nodes: u16,
    ) -> Result<(TestSpec, bool), HarnessError> {
        let mut applied = TestSpec { nemesis_interval: None, swarm: false, ..spec.clone() };
        let plan = match &self.steps {
            Steps::Random => return Ok((spec.clone(), false)),
            Steps::Scenario(text) => self.apply_scenario(text, &mut applied, system, nodes)?,
            Steps::Plan(text) => self.apply_plan(text, &mut applied, system, nodes)?,
        };

        let requests: Vec<_> =
            plan.0.iter().filter_map(|step| Some(step.action.intent()?.clone().into())).collect();
        check_leader(system, &requests)?;
        if let Some((_, fewest)) = FEWEST_NODES.iter().find(|(name, _)| *name == self.name)
            && nodes < *fewest
        {
            return Err(self
                .refuse(format!("its failure needs at least {fewest} nodes, and the cluster has {nodes}")));
        }

        let faults = plan.0.iter().map(|step| &step.action).filter(|action| !action.is_repair());
        let mut faults =
            faults.filter(|action| !self.awaits_votes(system) || action.kind() != FaultKind::Partition);
        let variant = ProtocolSettings::of(spec, system)?.variant;
        let trusts_clocks = variant.lease_reads;
        let drift = environment::Environment::of(spec)?.unwrap_or_default().drift();
        if trusts_clocks && drift > variant.lease_drift {
            return Ok((applied, true));
        }
        let is_outside = faults.any(|action| {
            !is_tolerated(action, system, nodes) || (trusts_clocks && action.kind() == FaultKind::Clock)
        });
        Ok((applied, is_outside))
    }

    /// Returns whether it crashes a leader that waits for votes. An idle coordinator would block nothing.
    fn awaits_votes(&self, system: &SystemSpec) -> bool {
        self.name == CRASH_AFTER_VOTES || self.name == "leader-crash" && load::is_coordinated_by_key(system)
    }

    /// Returns the text with which a built-in scenario is the failure that its name says in this test.
    fn fitted_text(
        &self,
        text: &str,
        spec: &mut TestSpec,
        system: &SystemSpec,
        nodes: u16,
    ) -> Result<String, HarnessError> {
        if self.awaits_votes(system) {
            return Ok(include_str!("scenarios/crash-after-votes.scenario").to_owned());
        }
        let is_commit = load::is_coordinated_by_key(system);
        match self.name.as_str() {
            // The last node coordinates no transaction of another one.
            "follower-crash" if is_commit => Ok(text.replace("kill:follower", &format!("kill:n{nodes}"))),
            LEADER_IN_MINORITY if is_commit => {
                Ok(include_str!("scenarios/coordinator-in-minority.scenario").to_owned())
            }
            REGION_LOSS => {
                let layout = environment::Environment::of(spec)?.and_then(|stated| stated.layout);
                let layout = layout.ok_or_else(|| self.refuse("the environment has no zones"))?;
                let zone = &layout.names[layout.leader.unwrap_or(layout.nodes[0])];
                if layout.leader.is_none()
                    && let Some(items) = &mut spec.environment
                {
                    *items += &format!(",leader={zone}");
                }
                Ok(text.replace("kill:leader", &format!("kill:{zone}")))
            }
            _ => Ok(text.to_owned()),
        }
    }

    /// Lets a test follow a scenario file. Returns an example of each of its faults.
    fn apply_scenario(
        &self,
        text: &str,
        spec: &mut TestSpec,
        system: &SystemSpec,
        nodes: u16,
    ) -> Result<Plan, HarnessError> {
        let text = self.fitted_text(text, spec, system, nodes)?;
        let mut source = Source { file: self.name.clone().into(), text };
        // At a high rate, the usual time would take millions of operations.
        if self.name == NO_FAULT
            && let Some(time) = load::time_without_faults(spec).filter(|time| *time < SHORTEST)
        {
            source.text = format!("# {}\nload\nwait {}ms\n", self.title, time.as_millis());
        }
        let scenario = source.parse()?;
        if !scenario.has_load {
            let error = self.refuse("it has no line `load`, and a comparison measures the workload's calls");
            return Err(
                error.advise("Put `load` before all steps, or run it with `tribunal test --scenario`.")
            );
        }
        let zones = environment::zone_names(spec, nodes);
        let plan = scenario
            .sample_plan_with_zones(system, nodes, &zones)
            .map_err(|mistake| source.refuse(&mistake))?;

        // All rows have the nodes and the rate of their column.
        if scenario.nodes.is_some() {
            spec.nodes = Some(nodes);
        }
        spec.chosen_defaults.rate = true;
        spec.faults = Faults::Default;
        spec.time_limit = SHORTEST;
        spec.scenario = Some(source);
        Ok(plan)
    }

    /// Lets a test follow a plan, and returns that plan.
    fn apply_plan(
        &self,
        text: &str,
        spec: &mut TestSpec,
        system: &SystemSpec,
        nodes: u16,
    ) -> Result<Plan, HarnessError> {
        let plan = Plan::read(text, &registry(system), nodes, Rng::new(0)).map_err(|why| self.refuse(why))?;
        let last = plan.0.last().map_or(Duration::ZERO, |step| Duration::from_nanos(step.at.0));
        spec.faults = Faults::Plan(Input::Text { file: self.name.clone().into(), text: text.to_owned() });
        spec.time_limit = SHORTEST.max(last + AFTER_LAST_STEP);
        Ok(plan)
    }

    fn refuse(&self, why: impl ToString) -> HarnessError {
        HarnessError::new(format!("run the scenario {}", self.name), why.to_string())
    }
}

/// Returns why a run does not show the failure of the row with this name; `None` if it does.
pub fn missed(name: &str, result: &RunResult) -> Option<String> {
    if name == RANDOM {
        return None;
    }
    let faults = &result.analysis.faults;
    let steps = result.analysis.reports.iter().find(|report| report.checker == NAME);
    if let Some(report) = steps.filter(|report| report.verdict == Verdict::Unknown) {
        return Some(report.summary.trim_start_matches(&format!("{NOT_TESTED}: ")).to_owned());
    }
    // A protocol may never use one of several delayed links, such as that between two followers.
    let has_impaired_link =
        faults.iter().any(|fault| fault.kind == FaultKind::Packets && fault.result == FaultResult::Installed);
    let without_effect = faults.iter().find(|fault| {
        let is_idle_link =
            has_impaired_link && fault.kind == FaultKind::Packets && fault.result == FaultResult::Doubtful;
        fault.result != FaultResult::Installed && !is_idle_link
    });
    if let Some(fault) = without_effect {
        let result = if fault.result == FaultResult::Skipped { "skipped" } else { "doubtful" };
        return Some(format!("the fault {} was {result}: {}", fault.label(), fault.evidence));
    }

    // The faults of a built-in scenario name their nodes by the leader, and all mean the same one.
    if is_built_in(name)
        && leader_before(faults.first()?.at, result) != leader_before(faults.last()?.at, result)
    {
        return Some("the leader changed before the failure was complete".to_owned());
    }
    None
}

fn leader_before(time: Time, result: &RunResult) -> Option<&NodeId> {
    let (_, leaders) = result.observations.leaders.iter().rfind(|(since, _)| *since < time)?;
    leaders.iter().min()
}

/// Returns whether a system documents to tolerate faults of this kind and variant, on at least as many nodes.
fn is_tolerated(action: &Action, system: &SystemSpec, nodes: u16) -> bool {
    let Ok(documented) = registry(system).parse_selection(&system.survives()) else { return false };
    if documented == Selection::All {
        return true;
    }

    let nodes = &NodeId::all(nodes);
    let context = ResolveContext { nodes, spares: &[], primaries: &nodes[..1], subject: Some(nodes[0]) };

    let series = action.resolve(&context, &mut Rng::new(0)).unwrap_or_default();
    let victims = series.first().map(|(_, fault)| fault).map(Fault::victims).unwrap_or_default();
    let variant = action.intent().and_then(|intent| intent.variant);
    let intents = documented.or_all(&[]).iter().map(|request| &request.intent);
    let mut tolerated = intents.filter(|intent| {
        intent.kind == action.kind() && (intent.variant.is_none() || intent.variant == variant)
    });
    tolerated.any(|intent| match &intent.of {
        None => true,
        Some(Selector::These(these)) => victims.iter().all(|node| these.contains(node)),
        Some(Selector::Relative(_)) => false,
        Some(selector) => {
            selector.resolve(&context, &mut Rng::new(0)).is_ok_and(|most| victims.len() <= most.len())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scenario_is_marked_if_its_system_does_not_promise_to_survive_it() {
        let outside = |name: &str| {
            let system = systems::find(name).unwrap();
            let mut all = select(&[ALL.to_owned()], &BTreeMap::new()).unwrap();
            all.retain(|scenario| scenario.name != REGION_LOSS);
            all.retain(|scenario| scenario.apply(&TestSpec::new(name), &system, 5).unwrap().1);
            all.into_iter().map(|scenario| scenario.name).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(outside("raft"), "");
        assert_eq!(outside("viewstamped"), "slow-disk power-loss");
        assert_eq!(
            outside("3pc"),
            "leader-in-minority quorum-loss constrained-election chained slow-disk lossy-link clock-skew"
        );

        let two = Scenario::of_text(
            "two.json",
            "# Two nodes\r\n[[1, \"kill:leader+follower\"], [20, \"repair:kill\"]]",
            Steps::Plan,
        );
        let (spec, is_outside) = two.apply(&TestSpec::new("vr"), &systems::find("vr").unwrap(), 5).unwrap();
        assert_eq!((&*two.title, spec.time_limit.as_secs(), is_outside), ("Two nodes", 23, true));
    }
}
