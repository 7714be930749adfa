//! Injects the faults that a workload for any API requests for the database behind that API.
//!
//! The workload makes a special call, an `Interruption`, which reaches no node. Just before that call, this
//! part injects a `request` fault that loses the nth next write to the database or its reply, or repairs it.

use crate::run::engine::Part;
use crate::spec::{TestSpec, api, faults};
use checkers::own_model::Interruption;
use cluster::{Abilities, HarnessError};
use history::{Call, Rng, Time};
use nemesis::{Intent, Registry, Step};
use systems::SystemSpec;

/// The part that turns each `Interruption` into a step of the plan.
pub struct Interruptions {
    registry: Registry,
    /// The nodes, as faults name them.
    database: String,
}

impl Interruptions {
    /// Returns `None` if the workload of a test makes no such requests.
    pub fn of(spec: &TestSpec, system: &SystemSpec, concurrency: u32) -> Option<Interruptions> {
        let database = api::of_test(spec, system)?.database?;
        (concurrency > 1).then(|| Interruptions { registry: faults::registry(system), database })
    }

    /// Checks that the definition has the nodes of the database, and that the target supports the faults.
    pub fn check(&self, support: &Abilities) -> Result<(), HarnessError> {
        let checked = self.intent("lose", 1).and_then(|intent| support.check(&intent.kind));
        checked.map_err(|why| {
            HarnessError::new(format!("fail the writes of the `database` {:?}", self.database), why)
        })
    }

    fn intent(&self, variant: &str, nth: u32) -> Result<Intent, String> {
        let text = format!("request:{variant}:{}:writes=true:nth={nth}", self.database);
        match &self.registry.parse(&text).map_err(|error| error.to_string())?[..] {
            [request] => Ok(request.draw_once(&mut Rng::new(0))),
            _ => Err("name one role or node".to_owned()),
        }
    }
}

impl Part for Interruptions {
    fn step_before(&self, call: &Call) -> Option<Step> {
        Some(match Interruption::of(call)? {
            Interruption::Lose(nth) => Step::inject(Time::ZERO, self.intent("lose", nth).ok()?),
            Interruption::LoseReply(nth) => Step::inject(Time::ZERO, self.intent("lose-reply", nth).ok()?),
            Interruption::Repair => Step::repair(Time::ZERO, self.intent("lose", 1).ok()?.kind),
        })
    }
}
