//! Derives what a sweep has to test, before anything runs: each guarantee of a system under each of its
//! faults.
//!
//! The seeds of a swarm choose their workloads and faults, so they may miss a part of that list. Each
//! guarantee therefore has a *plain test*: one without `--swarm`, which has all its faults. The sweep adds
//! that test if its seeds have left the guarantee open.

use super::plan::{Specs, SweepPlan};
use history::{FaultKind, Rng};
use nemesis::{Effect, Selection, describe};
use runner::check::promises::LeftOut;
use runner::spec::command::{with_option, without_option};
use runner::spec::faults::{RequestedFaults, number_of_nodes, registry};
use runner::spec::rules::Rules;
use runner::spec::{Faults, TestSpec, preset, programs, setup};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use systems::SystemSpec;

/// A workload that a system must pass, as in `sweep.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guarantee {
    /// The arguments of its plain test, without the seed.
    pub test: Vec<String>,
    /// The indices of the combinations whose runs count as evidence, besides the plain test.
    pub combinations: Vec<usize>,
    /// The name of the workload; `None` if any counts that the runs choose.
    pub workload: Option<String>,
    /// The kinds of faults from which the seeds choose. There are none if each run has to test all its
    /// faults.
    pub faults: Vec<String>,
}

impl Guarantee {
    /// Returns the system as the user has named it.
    pub fn system(&self) -> &str {
        self.test.get(1).map_or("", String::as_str)
    }
}

impl SweepPlan {
    /// Lists the guarantees of the `requested` tests. These are the combinations of the plan, or the tests
    /// from which the sweep has derived one combination for each preset. `specs` has the combinations.
    pub fn list_guarantees(&mut self, requested: &Specs, specs: &Specs) {
        let combinations: Vec<Vec<String>> = self.combinations().collect();
        let mut documented = Vec::new();
        for (words, spec) in requested {
            // A planted bug promises nothing, and the first run reports a mistake in the options.
            let Ok(spec @ TestSpec { bug: None, .. }) = spec else { continue };
            let Ok(spec) = spec.clone().with_files_read() else { continue };
            let Ok(system) = setup::system(&spec) else { continue };

            let mut test = plain_test(words, &spec, &system);
            let sources = match combinations.iter().position(|combination| combination == words) {
                Some(index) => vec![index],
                None => {
                    let presets = presets_of(&spec, &combinations, specs);
                    // Such a definition may need the simulator for its faults.
                    if presets.iter().all(|(_, preset)| preset.on.name() == "sim") {
                        test = with_option(&without_option(&test, "--on"), "--on", "sim");
                    }
                    let usual = presets.iter().filter(|(_, preset)| !has_other_model(preset));
                    usual.map(|(index, _)| *index).collect()
                }
            };
            let whole =
                Guarantee { test, combinations: sources, workload: None, faults: faults(&spec, &system) };

            let workloads = workloads_of(&system);
            if workloads.is_empty() || !leaves_workload_open(&spec, &system) {
                let workload = spec.workload.as_ref().and_then(|name| accepted_name(name, &spec, &system));
                self.guarantees.push(Guarantee { workload, ..whole });
            } else {
                self.add_for_each_workload(&whole, &workloads, &spec, &system);
            }
            if workloads.len() > 1 && !documented.contains(&(spec.system.clone(), workloads.clone())) {
                documented.push((spec.system.clone(), workloads));
            }
        }

        for (system, workloads) in documented {
            self.leave_out_others(&system, workloads);
        }
    }

    /// Adds a copy of a guarantee for each of these workloads that accepts the options of the test.
    fn add_for_each_workload(
        &mut self,
        whole: &Guarantee,
        workloads: &[String],
        spec: &TestSpec,
        system: &SystemSpec,
    ) {
        let default = setup::default_workload(spec, system, &Rules::of_system(system).unwrap_or_default());
        for name in workloads {
            let Some(workload) = accepted_name(name, spec, system) else { continue };
            let test = if *name == default {
                whole.test.clone()
            } else {
                with_option(&whole.test, "--workload", name)
            };
            self.guarantees.push(Guarantee { test, workload: Some(workload), ..whole.clone() });
        }
    }

    /// Names those of the `workloads` of a system that no guarantee of the plan has.
    fn leave_out_others(&mut self, system: &str, mut workloads: Vec<String>) {
        let listed: Vec<_> = self.guarantees.iter().filter(|listed| listed.system() == system).collect();
        workloads.retain(|name| listed.iter().all(|listed| listed.workload.as_ref() != Some(name)));
        if workloads.is_empty() {
            return;
        }
        let what = if listed.iter().any(|listed| listed.workload.is_none()) {
            format!("other workloads of {system}")
        } else {
            format!("{} of {system}", workloads.join(", "))
        };
        self.left_out.push(LeftOut { what, why: "the options of the tests exclude them".to_owned() });
    }
}

/// Returns the arguments of the test that has all faults from which a swarm with these arguments chooses.
fn plain_test(words: &[String], spec: &TestSpec, system: &SystemSpec) -> Vec<String> {
    let mut plain = words.to_vec();
    let mut options = words.iter().take_while(|word| *word != "--");
    let Some(swarm) = options.position(|word| word == "--swarm") else { return plain };
    plain.remove(swarm);

    // A protocol has only some of its faults by default.
    if matches!(system, SystemSpec::Protocol(_)) && spec.faults == Faults::Default {
        return with_option(&plain, "--nemesis", "all");
    }
    plain
}

/// Returns the index and the test of each combination that has the system of `spec`.
fn presets_of<'s>(
    spec: &TestSpec,
    combinations: &[Vec<String>],
    specs: &'s Specs,
) -> Vec<(usize, &'s TestSpec)> {
    let mut presets = Vec::new();
    for (index, words) in combinations.iter().enumerate() {
        if let Some(Ok(preset)) = specs.get(words)
            && preset.system == spec.system
        {
            presets.push((index, preset));
        }
    }
    presets
}

/// Returns whether the preset of a test checks another consistency model than the documented one.
fn has_other_model(spec: &TestSpec) -> bool {
    setup::system(spec).is_ok_and(|system| preset_sets(&system, "expect"))
}

fn preset_sets(system: &SystemSpec, option: &str) -> bool {
    preset::of(system)
        .is_some_and(|preset| preset.options.keys().any(|name| history::typed::name(name) == option))
}

/// Returns the names of the workloads that a definition promises to pass. A protocol has one guarantee, which
/// each of its workloads checks.
fn workloads_of(system: &SystemSpec) -> Vec<String> {
    if matches!(system, SystemSpec::Protocol(_)) || programs::definition(system).is_some() {
        return Vec::new();
    }
    let rules = Rules::of_system(system).unwrap_or_default();
    let documented = workloads::WORKLOADS.iter().filter(|workload| setup::supports(system, workload));
    let mut names: Vec<String> = documented.map(|workload| workload.name.to_owned()).collect();
    names.extend(rules.names().map(str::to_owned));
    names
}

/// Returns whether nothing in a test chooses its operations.
fn leaves_workload_open(spec: &TestSpec, system: &SystemSpec) -> bool {
    let is_chosen = spec.workload.is_some()
        || spec.expect.is_some()
        || spec.operations.is_some()
        || spec.scenario.is_some()
        || !spec.command.is_empty()
        || preset_sets(system, "workload")
        || preset_sets(system, "expect");
    !is_chosen && system.application().has_client
}

/// Returns the name under which runs record a workload; `None` if it refuses the options of the test.
fn accepted_name(name: &str, spec: &TestSpec, system: &SystemSpec) -> Option<String> {
    let spec = TestSpec { workload: Some(name.to_owned()), ..spec.clone() };
    let (workload, _) = setup::workload(&spec, system, Rng::new(0)).ok()?;
    Some(workload.name.to_owned())
}

/// Returns the kinds of faults from which the seeds of a test choose, as far as its options or its system
/// list them.
fn faults(spec: &TestSpec, system: &SystemSpec) -> Vec<String> {
    if !spec.swarm || spec.scenario.is_some() {
        return Vec::new();
    }
    let rng = Rng::new(0);
    let Ok(requested) = RequestedFaults::parse(spec, system, number_of_nodes(spec, &rng), &rng) else {
        return Vec::new();
    };

    let mut kinds = requested.named_kinds(system);
    if matches!(requested, RequestedFaults::Tolerated) {
        match system {
            SystemSpec::Defined(definition) if !definition.has_guarantees() => kinds.clear(),
            // Even a correct protocol may not survive all damage, so `all` has none.
            SystemSpec::Protocol(_) => kinds.retain(|kind| describe(*kind).effect != Effect::Data),
            SystemSpec::Defined(_) if tolerates_all(system) => {
                kinds.extend(FaultKind::built_in().filter(|kind| describe(*kind).is_in_all));
            }
            SystemSpec::Defined(_) => {}
        }
    }
    let names: BTreeSet<String> = kinds.iter().map(|kind| kind.name().to_owned()).collect();
    names.into_iter().collect()
}

fn tolerates_all(system: &SystemSpec) -> bool {
    registry(system).parse_selection(&system.survives()).is_ok_and(|listed| listed == Selection::All)
}
