//! Failure scenarios: plans with a name, which give each system the same fault at the same moment.

use crate::spec::faults::registry;
use crate::spec::{Faults, Input, TestSpec, suggest};
use cluster::HarnessError;
use history::internal::Fault;
use history::{FaultKind, NodeId, Rng};
use nemesis::internal::{Action, Plan, Selection};
use nemesis::{ResolveContext, Selector};
use std::path::Path;
use std::time::Duration;
use systems::internal::SystemSpec;

/// The row whose faults come from the options, as those of `tribunal test` do.
pub const RANDOM: &str = "random";
pub const NO_FAULT: &str = "no-fault";
pub const ALL: &str = "all";

/// Its short partition only fixes the moment of the crash, on any target: a node that crashes loses the
/// messages that are under way.
const CRASH_AFTER_VOTES: &str = "crash-after-votes";

/// How long clients go on after the last step of a plan.
const AFTER_LAST_STEP: Duration = Duration::from_secs(3);
/// The duration of the built-in scenarios.
const SHORTEST: Duration = Duration::from_secs(13);

macro_rules! plans {
    ($($name:literal),+ $(,)?) => { &[$(($name, include_str!(concat!("scenarios/", $name, ".json")))),+] };
}

const BUILT_IN: &[(&str, &str)] = plans![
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
];

pub struct Scenario {
    /// The name of a built-in scenario, or the path of a plan.
    pub name: String,
    pub title: String,
    pub about: String,
    /// The text of the plan; `None` for [`RANDOM`].
    plan: Option<String>,
}

/// Returns whether a name is that of a scenario which needs no file.
pub fn is_built_in(name: &str) -> bool {
    name == RANDOM || BUILT_IN.iter().any(|(known, _)| *known == name)
}

/// Returns the scenarios with these names or paths.
///
/// # Errors
/// If one is neither.
pub fn select(words: &[String]) -> Result<Vec<Scenario>, HarnessError> {
    let names: Vec<_> = BUILT_IN.iter().map(|(name, _)| *name).chain([RANDOM]).collect();
    let expanded = words
        .iter()
        .flat_map(|word| if history::typed::name(word) == ALL { names.clone() } else { vec![word.trim()] });

    let mut selected: Vec<Scenario> = Vec::new();
    for word in expanded {
        let name = history::typed::name(word);
        let scenario = match BUILT_IN.iter().find(|(known, _)| *known == name) {
            Some((name, plan)) => Scenario::of_plan(name, plan),
            None if name == RANDOM => Scenario {
                name,
                title: "A random mix of faults".to_owned(),
                about: String::new(),
                plan: None,
            },
            None if Path::new(word).exists() => {
                Scenario::of_plan(word, &crate::spec::read_faults(Path::new(word))?)
            }
            None => {
                let why = format!(
                    "there is no such scenario or file{}",
                    suggest::hint(word, names.iter().copied())
                );
                let advice = format!("Use {ALL}, the path of a plan, or some of: {}.", names.join(", "));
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
    /// Returns whether its failure happens only if the leader handles a write during a short partition. That
    /// partition must end before any node begins an election.
    pub fn needs_timely_write(&self) -> bool {
        [CRASH_AFTER_VOTES, "constrained-election"].contains(&self.name.as_str())
    }

    /// Takes the title from the first line of comments, and the description from the following ones.
    fn of_plan(name: &str, plan: &str) -> Scenario {
        let mut comments = plan
            .trim()
            .lines()
            .map_while(|line| line.strip_prefix("//").or(line.strip_prefix('#')))
            .map(str::trim);
        let title = comments.next().unwrap_or(name).to_owned();
        Scenario {
            name: name.to_owned(),
            title,
            about: comments.collect::<Vec<_>>().join(" "),
            plan: Some(plan.to_owned()),
        }
    }

    /// Returns a test with the faults and the duration of this scenario, and whether they are outside the
    /// guarantees of its system.
    ///
    /// # Errors
    /// If the plan is invalid for this cluster.
    pub fn apply(
        &self,
        spec: &TestSpec,
        system: &SystemSpec,
        nodes: u16,
    ) -> Result<(TestSpec, bool), HarnessError> {
        let Some(text) = self.plan.clone() else { return Ok((spec.clone(), false)) };
        let plan = Plan::read(&text, &registry(system), nodes, Rng::new(0));
        let plan = plan.map_err(|why| HarnessError::new(format!("run the scenario {}", self.name), why))?;

        let requests: Vec<_> =
            plan.0.iter().filter_map(|step| Some(step.action.intent()?.clone().into())).collect();
        crate::spec::faults::check_leader(system, &requests)?;

        let faults = plan.0.iter().map(|step| &step.action).filter(|action| !action.is_repair());
        let mut faults =
            faults.filter(|action| self.name != CRASH_AFTER_VOTES || action.kind() != FaultKind::Partition);
        let is_outside = faults.any(|action| !is_tolerated(action, system, nodes));

        let last = plan.0.last().map_or(Duration::ZERO, |step| Duration::from_nanos(step.at.0));
        let faults = Faults::Plan(Input::Text { file: self.name.clone().into(), text });
        let time_limit = SHORTEST.max(last + AFTER_LAST_STEP);
        Ok((
            TestSpec { faults, time_limit, nemesis_interval: None, swarm: false, ..spec.clone() },
            is_outside,
        ))
    }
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
            let system = systems::internal::find(name).unwrap();
            let mut all = select(&[ALL.to_owned()]).unwrap();
            all.retain(|scenario| scenario.apply(&TestSpec::new(name), &system, 5).unwrap().1);
            all.into_iter().map(|scenario| scenario.name).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(outside("raft"), "");
        assert_eq!(outside("viewstamped"), "slow-disk power-loss");
        assert_eq!(
            outside("3pc"),
            "leader-in-minority quorum-loss constrained-election chained slow-disk lossy-link clock-skew"
        );

        let two = Scenario::of_plan(
            "two.json",
            "# Two nodes\r\n[[1, \"kill:leader+follower\"], [20, \"repair:kill\"]]",
        );
        let (spec, is_outside) =
            two.apply(&TestSpec::new("vr"), &systems::internal::find("vr").unwrap(), 5).unwrap();
        assert_eq!((&*two.title, spec.time_limit.as_secs(), is_outside), ("Two nodes", 23, true));
    }
}
