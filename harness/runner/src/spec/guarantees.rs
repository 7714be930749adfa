//! The section `[guarantees]` of a definition, read with the names of workloads and levels. `test` and
//! `doctor` both check it here.

use crate::spec::rules::Rules;
use cluster::HarnessError;
use history::{CallKind, Rng, suggest};
use std::path::Path;
use systems::Definition;
use systems::drivers::RunFacts;
use workloads::{SINGLE_LEVEL, Settings, WorkloadInfo};

/// A workload, and the consistency level that a system documents for it.
pub type Guarantee = (&'static WorkloadInfo, &'static str);

/// Returns the guarantees of a definition, in the order in which workloads are listed.
///
/// # Errors
/// If one names no workload or no level of it, or a workload is there twice.
pub fn of(definition: &Definition) -> Result<Vec<Guarantee>, String> {
    let mut guarantees: Vec<Guarantee> = Vec::new();
    for (name, level) in &definition.guarantees.workloads {
        let guarantee = parse(name, level, &guarantees)
            .map_err(|why| format!("{name} = {level:?} in [guarantees]: {why}"))?;
        guarantees.push(guarantee);
    }
    guarantees.sort_by_key(|(workload, _)| {
        workloads::WORKLOADS.iter().position(|listed| listed.name == workload.name)
    });
    Ok(guarantees)
}

/// Parses the entry `name = level`, whose workload must not be among the `earlier` ones.
fn parse(name: &str, level: &str, earlier: &[Guarantee]) -> Result<Guarantee, String> {
    let workload = workloads::lookup(name).map_err(|why| {
        let known = workloads::WORKLOADS.iter().map(|entry| entry.name).chain(["faults"]);
        format!("{why}{}", suggest::hint(name, known))
    })?;
    // The table of protocols has this word for workloads with only one level.
    let is_yes = history::typed::name(level) == "yes" && workload.levels()[0] == SINGLE_LEVEL;
    let level = if is_yes { SINGLE_LEVEL } else { workload.level(level)? };
    if earlier.iter().any(|(other, _)| other.name == workload.name) {
        return Err(format!("the workload {} is there twice: remove one", workload.name));
    }
    Ok((workload, level))
}

/// Checks what parsing a definition does not: its rules, the options of its client, and that the client can
/// execute each documented workload.
///
/// # Errors
/// If one of them is invalid.
pub fn check(definition: &Definition) -> Result<Vec<Guarantee>, HarnessError> {
    let doing = format!("test {}", definition.name);
    let guarantees = of(definition).map_err(|why| HarnessError::new(&doing, why))?;
    Rules::of(definition).map_err(|why| HarnessError::new(&doing, why))?;

    // No client is started.
    let driver = definition.driver(Path::new(""), &RunFacts::default());
    let served = driver.map_err(|why| HarnessError::new(&doing, why))?.serves();
    for (workload, level) in &guarantees {
        if let Some(call) = calls_at(workload, level).into_iter().find(|call| !served.contains(call)) {
            let name = workload.name;
            let why = format!("it does not support {call}, which the workload {name} needs");
            let advice = if call == CallKind::Ledger {
                "Give [client] this operation (docs/guides/own-system.md), or write commit = \"all-or-nothing\", \
                 which needs no records."
                    .to_owned()
            } else {
                format!("Remove {name} from [guarantees], or give [client] this operation.")
            };
            return Err(HarnessError::new(doing, why).advise(advice));
        }
    }
    Ok(guarantees)
}

/// Returns the kinds of calls that a workload makes if it checks this level.
pub fn calls_at(workload: &WorkloadInfo, level: &str) -> Vec<CallKind> {
    match workload.workload(&Settings::default(), Some(level), Rng::new(0)) {
        Ok(made) => made.calls,
        Err(_) => workload.calls.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_shipped_definitions_are_valid() {
        for definition in systems::shipped_definitions() {
            super::check(&definition).map(drop).unwrap();
        }
    }
}
