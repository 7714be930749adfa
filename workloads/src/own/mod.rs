//! Custom workloads ("own" in the code), which a definition describes in `[workloads.NAME]`. The user names
//! the operations, and their arguments are drawn at random from the seed.
//!
//! The main phase chooses operations by their weights. An argument may come from a recent success of another
//! operation, which is called its source. The final phase calls the operations listed in `final`.

mod argument;
mod generators;
mod recovery;

use crate::{Schedule, Settings, Workload};
use argument::Argument;
use checkers::coverage::EachSucceeds;
use checkers::progress::KeyedOperation;
use history::Rng;
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The name of the workload without operations, for runs in which a program of the user works with the
/// system.
pub const NONE: &str = "none";

/// A section `[workloads.NAME]` of a definition.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OwnWorkload {
    operations: BTreeMap<String, Operation>,
    /// The operations that read the state after all repairs.
    #[serde(default, rename = "final")]
    finale: Vec<String>,
    /// The default of `--keys`.
    keys: Option<u32>,
    /// The default of `--ops-per-key`.
    ops_per_key: Option<u32>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "BTreeMap<String, Json>")]
struct Operation {
    /// How often it is chosen in the main phase, relative to the others.
    weight: u32,
    arguments: BTreeMap<String, Argument>,
}

impl TryFrom<BTreeMap<String, Json>> for Operation {
    type Error = String;

    fn try_from(mut fields: BTreeMap<String, Json>) -> Result<Operation, String> {
        let weight = fields.remove("weight").unwrap_or(Json::from(1));
        let whole = argument::whole(&weight).and_then(|weight| u32::try_from(weight).ok());
        let weight = whole.ok_or_else(|| format!("weight = {weight}: use a whole number from 0"))?;

        let mut arguments = BTreeMap::new();
        for (name, written) in fields {
            let argument =
                Argument::new(&name, &written).map_err(|why| format!("{name} = {written}: {why}"))?;
            arguments.insert(name, argument);
        }
        Ok(Operation { weight, arguments })
    }
}

impl Operation {
    /// Returns the names of its arguments of this kind.
    fn names_of(&self, kind: &Argument) -> Vec<String> {
        self.arguments
            .iter()
            .filter(|(_, argument)| *argument == kind)
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Returns the operations from which it takes arguments.
    fn sources(&self) -> impl Iterator<Item = &String> {
        self.arguments.values().filter_map(|argument| match argument {
            Argument::From { operation, .. } => Some(operation),
            _ => None,
        })
    }
}

impl OwnWorkload {
    /// Returns whether it names operations that read the state after all repairs.
    pub fn has_final_operations(&self) -> bool {
        !self.finale.is_empty()
    }

    /// Returns the operations that are taken for reads: the final ones, unless the main phase has no others.
    pub fn reads(&self) -> Vec<String> {
        let has_others = self.operations.keys().any(|name| !self.finale.contains(name));
        if has_others { self.finale.clone() } else { Vec::new() }
    }

    /// Returns the operations that have a key. One with a random text is left out, because a check may rely
    /// on that text being new.
    pub fn keyed_operations(&self) -> BTreeMap<String, KeyedOperation> {
        let mut keyed = BTreeMap::new();
        for (name, operation) in &self.operations {
            let has_text =
                operation.arguments.values().any(|argument| matches!(argument, Argument::Bytes(_)));
            if !has_text && let Some(key) = operation.names_of(&Argument::Key).into_iter().next() {
                let unique = operation.names_of(&Argument::Unique);
                keyed.insert(name.clone(), KeyedOperation { key, unique });
            }
        }
        keyed
    }

    /// Checks that each operation can be generated.
    ///
    /// # Errors
    /// If one cannot: why, and what to change.
    pub fn check(&self) -> Result<(), String> {
        if self.keys.is_some_and(|keys| !(1..=10_000).contains(&keys)) || self.ops_per_key == Some(0) {
            return Err("`keys` must be 1 to 10000, and `ops_per_key` at least 1".to_owned());
        }
        let known = self.names().join(", ");
        let sources = self.operations.values().flat_map(Operation::sources);
        if let Some(name) = sources.chain(&self.finale).find(|name| !self.operations.contains_key(*name)) {
            return Err(format!("there is no operation {name:?}; operations: {known}"));
        }

        let possible = self.possible_operations();
        for (name, operation) in &self.operations {
            let is_final = self.finale.contains(name);
            if name.is_empty() || name == "setup" || name.contains(char::is_whitespace) {
                return Err(format!("an operation cannot have the name {name:?}: choose another word"));
            } else if is_final && !operation.arguments.values().all(Argument::fits_final_phase) {
                return Err(format!(
                    "{name} is in `final`, so each of its arguments must be \"key\" or a constant"
                ));
            } else if !is_final && !possible.contains(&name) {
                return Err(format!(
                    "{name} would never be called: give it, and what it takes arguments from, a weight"
                ));
            }
        }
        if possible.is_empty() { Err("no operation has a weight above 0".to_owned()) } else { Ok(()) }
    }

    /// Returns the operations that the main phase can call: they have a weight, and so do all their direct
    /// and indirect sources.
    fn possible_operations(&self) -> Vec<&String> {
        let mut possible: Vec<&String> = Vec::new();
        // Each round reaches one step further along the chains of sources.
        for _ in 0..self.operations.len() {
            let mut reached = Vec::new();
            for (name, operation) in &self.operations {
                if operation.weight > 0 && operation.sources().all(|source| possible.contains(&source)) {
                    reached.push(name);
                }
            }
            possible = reached;
        }
        possible
    }

    /// Returns the names of the operations.
    pub fn names(&self) -> Vec<String> {
        self.operations.keys().cloned().collect()
    }

    /// Creates the workload with this name. `rng` chooses its operations and their arguments.
    ///
    /// # Errors
    /// If a setting does not apply to it.
    pub fn workload(&self, name: &str, settings: &Settings, rng: &Rng) -> Result<Workload, String> {
        if settings.txn_length.is_some() || settings.lease.is_some() {
            return Err("it has neither transactions (--txn-length) nor locks (--lease)".to_owned());
        }
        let [main, finale] = generators::of(self, settings, rng);
        Ok(Workload { main, finale, ..for_checking(name, self.names()) })
    }
}

/// Returns a workload that makes no calls, and has the checkers of a custom workload with this name and these
/// operations.
pub fn for_checking(name: &str, operations: Vec<String>) -> Workload {
    let mut checkers: Vec<Box<dyn checkers::Checker>> = Vec::new();
    if !operations.is_empty() {
        checkers.push(Box::new(EachSucceeds(operations)));
    }
    Workload {
        // This leaks a few bytes for each run of real processes.
        name: String::leak(name.to_owned()),
        calls: Vec::new(),
        main: Box::new(Schedule::new(Vec::new())),
        finale: Box::new(Schedule::new(Vec::new())),
        checkers,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, Generator, GeneratorStep};
    use history::{CustomCall, Event, FailReason, NodeId, Outcome, ProcessId, Reply, Time};
    use serde_json::json;
    use std::collections::BTreeSet;

    fn parse(section: &Json) -> Result<OwnWorkload, String> {
        let workload = OwnWorkload::deserialize(section).map_err(|error| error.to_string())?;
        workload.check().map(|()| workload)
    }

    /// Returns the calls of both phases. Those of `buy` with an even order fail, and the others return a
    /// ticket.
    fn calls(section: &Json, seed: u64) -> [Vec<CustomCall>; 2] {
        let settings = Settings { ops: Some(300), ..Settings::default() };
        let workload = parse(section).unwrap().workload("seats", &settings, &Rng::new(seed)).unwrap();
        let mut generators: [Box<dyn Generator>; 2] = [workload.main, workload.finale];
        let process = ProcessId(0);
        let mut context =
            Context { now: Time::ZERO, free: &[process], workers: 1, nodes: &[NodeId(1)], homes: &[] };
        [0, 1].map(|phase| {
            let mut made = Vec::new();
            loop {
                let call = match generators[phase].next(&context) {
                    GeneratorStep::Call { call, .. } => call,
                    GeneratorStep::Done => return made,
                    GeneratorStep::Wait(time) => {
                        context.now = time;
                        continue;
                    }
                };
                let own = call.as_own().unwrap().clone();
                let outcome = match own.arguments.to_value()["order"].as_i64() {
                    Some(order) if own.name == "buy" && order % 2 == 0 => Outcome::Fail(FailReason::Aborted),
                    order => Outcome::Ok(Reply::own(&json!({"ticket": order.map(|order| -order)}))),
                };
                for event in
                    [Event::Invoke { process, node: NodeId(1), call }, Event::Complete { process, outcome }]
                {
                    for generator in generators.iter_mut() {
                        generator.observe(&event);
                    }
                }
                made.push(own);
            }
        })
    }

    fn values(calls: &[CustomCall], operation: &str, argument: &str) -> Vec<Json> {
        calls
            .iter()
            .filter(|call| call.name == operation)
            .map(|call| call.arguments.to_value()[argument].clone())
            .collect()
    }

    fn distinct(values: &[Json]) -> BTreeSet<String> {
        values.iter().map(Json::to_string).collect()
    }

    #[test]
    fn arguments_are_drawn_from_the_seed_as_they_are_described() {
        let section = json!({"keys": 2, "ops_per_key": 10, "operations": {
            "buy": {"weight": 5, "seat": "key", "order": "unique", "count": {"min": -1, "max": 1}, "class": ["a", "b"],
                    "note": {"bytes": 33}, "paid": true},
            "cancel": {"order": {"from": "buy"}, "code": {"from": "buy", "field": "ticket"}},
        }});
        let [main, finale] = calls(&section, 1);
        assert!(main == calls(&section, 1)[0] && main != calls(&section, 2)[0]);
        let bought = values(&main, "buy", "order").len();
        assert!((220..280).contains(&bought), "{bought}");
        assert!((bought / 10..bought / 10 + 3).contains(&distinct(&values(&main, "buy", "seat")).len()));
        for (argument, expected) in
            [("count", 3), ("class", 2), ("paid", 1), ("order", bought), ("note", bought)]
        {
            assert_eq!(distinct(&values(&main, "buy", argument)).len(), expected, "{argument}");
        }
        assert!(values(&main, "buy", "note").iter().all(|note| note.as_str().unwrap().len() == 33));
        for cancel in main.iter().filter(|call| call.name == "cancel") {
            let order = cancel.arguments.to_value()["order"].as_i64().unwrap();
            assert!(
                order % 2 == 1 && cancel.arguments.to_value()["code"] == -order,
                "of one success: {cancel:?}"
            );
        }
        // The final phase ends with its first success, and repeats no unique number.
        let orders = values(&finale, "buy", "order");
        assert!(orders.len() == 1 && !values(&main, "buy", "order").contains(&orders[0]), "{finale:?}");
    }

    #[test]
    fn final_operations_are_called_for_each_key() {
        let section = json!({"ops_per_key": 50, "final": ["show", "all"], "operations": {
            "put": {"seat": "key"}, "show": {"weight": 0, "seat": "key"}, "all": {"weight": 0},
        }});
        let [main, finale] = calls(&section, 1);
        assert_eq!(distinct(&values(&finale, "show", "seat")), distinct(&values(&main, "put", "seat")));
        assert_eq!((values(&finale, "all", "").len(), finale.len()), (1, 7));
    }

    #[test]
    fn mistakes_are_refused_with_the_remedy() {
        for (operations, expected) in [
            (json!({"buy": {"seat": "uniqe"}}), "{ value = "),
            (json!({"buy": {"seat": {"min": 2, "max": 1}}}), "`min` is above `max`"),
            (json!({"buy": {"seat": []}}), "empty"),
            (json!({"buy": {"note": {"bytes": 1u64 << 40}}}), "at most"),
            (json!({"buy": {"weight": -1}}), "a whole number from 0"),
            (json!({"buy": {}, "cancel": {"order": {"from": "by"}}}), "there is no operation \"by\""),
            (json!({"a": {"x": {"from": "b"}}, "b": {"x": {"from": "a"}}}), "would never be called"),
            (json!({"setup": {}}), "choose another word"),
            (json!({}), "no operation has a weight"),
        ] {
            let error = parse(&json!({"operations": operations})).unwrap_err();
            assert!(error.contains(expected), "{operations}: {error}");
        }
    }
}
