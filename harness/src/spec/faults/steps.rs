//! The option `--step`: a command runs once while its requests are listed, and some of these fail.
//!
//! Only the world knows which. So all such runs of one seed are equal up to their first failure.

use super::registry;
use crate::spec::TestSpec;
use cluster::HarnessError;
use history::internal::{Fault, Kind};
use history::{Rng, Time};
use linux::net::internal::Failures;
use nemesis::Selector;
use nemesis::internal::{Intent, Plan, Step, describe};
use systems::internal::SystemSpec;

/// The value for a run in which no request fails.
pub const NONE: &str = "none";
/// The parameters of a fault that choose its requests.
const CHOICES: [&str; 10] =
    ["links", "port", "method", "path", "command", "writes", "bytes", "nth", "times", "share"];

pub(super) fn plan() -> Plan {
    Plan(vec![Step::inject(
        Time::ZERO,
        Intent::new(describe(&Kind::built_in("request"))).variant("list").of(Selector::All),
    )])
}

/// Returns what happens to which requests.
///
/// # Errors
/// If a step is invalid.
pub fn failures(spec: &TestSpec, system: &SystemSpec) -> Result<Failures, HarnessError> {
    let failure = |text: &str| {
        let usage =
            || "write the number of a request and how it fails, as in 7:request:lose-reply".to_owned();
        let (number, way) = text.split_once(':').ok_or_else(usage)?;
        let request = registry(system).parse(way).map_err(|why| why.to_string())?.pop();
        let request = request
            .filter(|it| it.intent.kind.name() == "request" && it.when.is_none() && !it.has_own_timing());

        let intent = request
            .map(|it| it.intent)
            .filter(|it| it.of.is_none() && it.parameters.iter().all(|(name, _)| !CHOICES.contains(&name)));
        let drawn = intent.map(|it| {
            Intent { parameters: it.parameters.clone().drawn(&mut Rng::new(0)), ..it }.record(Vec::new())
        });
        let failure =
            if let Some(Fault::Open(fault)) = drawn { live::internal::failure_of(&fault) } else { None };
        number.trim().parse().ok().filter(|number| *number > 0).zip(failure).ok_or_else(usage)
    };
    let given = spec.steps.iter().filter(|text| *text != NONE);
    given
        .map(|text| failure(text).map_err(|why| HarnessError::new(format!("use --step {text}"), why)))
        .collect()
}
