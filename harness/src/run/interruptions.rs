//! Turns the requests of a workload for any API into faults of its database.

use super::assembly::Assembly;
use crate::spec::{api, faults};
use checkers::own_model::Interruption;
use cluster::HarnessError;
use cluster::internal::FaultSupport;
use history::{Call, Rng, Time};
use nemesis::internal::{Intent, Registry, Step};

pub struct Interruptions {
    registry: Registry,
    /// The nodes, as faults name them.
    database: String,
}

impl Interruptions {
    /// Returns `None` if the workload of a test makes no such requests.
    pub fn of(assembly: &Assembly) -> Option<Interruptions> {
        let database = api::of_test(&assembly.test.spec, &assembly.system)?.database?;
        if assembly.concurrency > 1 {
            Some(Interruptions { registry: faults::registry(&assembly.system), database })
        } else {
            None
        }
    }

    /// # Errors
    /// If the definition has no such nodes, or the target no such faults.
    pub fn check(&self, support: &FaultSupport) -> Result<(), HarnessError> {
        let failed =
            |why| HarnessError::new(format!("fail the writes of the `database` {:?}", self.database), why);
        let intent = self.intent("lose", 1).map_err(failed)?;
        support.check(&intent.kind).map_err(failed)
    }

    fn intent(&self, variant: &str, nth: u32) -> Result<Intent, String> {
        let text = format!("request:{variant}:{}:writes=true:nth={nth}", self.database);
        match &self.registry.parse(&text).map_err(|error| error.to_string())?[..] {
            [request] => Ok(request.draw_once(&mut Rng::new(0))),
            _ => Err("name one role or node".to_owned()),
        }
    }

    /// Returns the step that a call requests, if it does.
    pub fn step(&self, call: &Call) -> Option<Step> {
        Some(match Interruption::of(call)? {
            Interruption::Lose(nth) => Step::inject(Time::ZERO, self.intent("lose", nth).ok()?),
            Interruption::LoseReply(nth) => Step::inject(Time::ZERO, self.intent("lose-reply", nth).ok()?),
            Interruption::Repair => Step::repair(Time::ZERO, &self.intent("lose", 1).ok()?.kind),
        })
    }
}
