//! The option `--step`: a command runs once while its requests are listed, and some of these fail.
//!
//! Only the simulated world knows which requests fail; the plan does not. So all such runs of one seed are
//! equal up to their first failure.

use super::registry;
use crate::spec::TestSpec;
use cluster::HarnessError;
use history::{Fault, FaultKind, Rng, Time};
use linux::net::{Failures, Status, Tampering};
use nemesis::{Intent, Plan, Request, Selector, Step};
use systems::SystemSpec;

/// The value for a run in which no request fails.
pub const NONE: &str = "none";
/// The parameters of a fault that choose its requests.
const CHOICES: [&str; 10] =
    ["links", "port", "method", "path", "command", "writes", "bytes", "nth", "times", "share"];
/// The message for a step of another form.
const USAGE: &str = "write the number of a request and how it fails, as in 7:request:lose-reply";

/// What happens to a request, and the status with which it may be answered.
type Failure = (Tampering, Status);

/// Returns the plan of a run with `--step`. Its only fault lists the requests.
pub(super) fn plan() -> Plan {
    Plan(vec![Step::inject(Time::ZERO, Intent::new(FaultKind::Request).variant("list").of(Selector::All))])
}

/// Returns the failures that `--step` names, by the number of the request.
///
/// # Errors
/// If a step is invalid.
pub fn failures(spec: &TestSpec, system: &SystemSpec) -> Result<Failures, HarnessError> {
    let mut failures = Failures::new();
    for text in spec.steps.iter().filter(|text| *text != NONE) {
        let (number, failure) =
            parse(text, system).map_err(|why| HarnessError::new(format!("use --step {text}"), why))?;
        failures.insert(number, failure);
    }
    Ok(failures)
}

/// Parses a step such as `7:request:lose`. Returns the number of the request, and how it fails.
fn parse(text: &str, system: &SystemSpec) -> Result<(u32, Failure), String> {
    let (number, way) = text.split_once(':').ok_or(USAGE)?;
    let request = registry(system).parse(way).map_err(|why| why.to_string())?.pop().ok_or(USAGE)?;
    let failure = failure_of(request).ok_or(USAGE)?;
    match number.trim().parse() {
        Ok(number) if number > 0 => Ok((number, failure)),
        _ => Err(USAGE.to_owned()),
    }
}

/// Returns what a fault does to a request. Returns `None` for other kinds of faults, and for a fault that
/// has no variant, or chooses its time, its nodes or its requests itself.
fn failure_of(fault: Request) -> Option<Failure> {
    if fault.intent.variant.is_none() || fault.when.is_some() || fault.has_own_timing() {
        return None;
    }
    let intent = fault.intent;
    if intent.of.is_some() || intent.parameters.iter().any(|(name, _)| CHOICES.contains(&name)) {
        return None;
    }

    let parameters = intent.parameters.clone().drawn(&mut Rng::new(0));
    match (Intent { parameters, ..intent }).record(Vec::new()) {
        Fault::Request { variant, .. } => live::failure_of(&variant).ok(),
        _ => None,
    }
}
