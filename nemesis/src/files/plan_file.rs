//! Reads and writes `plan.json`: a list of steps such as `["3s", "partition:isolate@new-leader"]`.
//!
//! A step is a time and a fault or a repair (`repair:kill`). The fault is written either as text in the
//! notation of `--nemesis`, or as a JSON object. Exact faults from a history are objects, and `stored`
//! upgrades all other objects. An object may be preceded by the event for which it waits: `[time, event,
//! fault]`.

use crate::notation::Registry;
use crate::plan::{Action, Plan, Step};
use crate::request::Request;
use crate::stored::steps::{Object, awaited_event};
use crate::{NamedEnd, Selector};
use history::{Fault, FaultKind, Rng, Time, Trigger, typed};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::time::Duration;

/// What precedes the kind in a repair, with a colon.
const REPAIR: &str = "repair";

/// Numbers below this are seconds, as people write them; others are nanoseconds, as in saved plans.
const SECONDS_BELOW: f64 = 1e6;

/// Parses and checks the steps of a plan.
struct Reader<'r> {
    registry: &'r Registry,
    /// The number of nodes, if the steps are to be checked.
    nodes: Option<u16>,
    /// Chooses what a step leaves open.
    rng: Rng,
}

impl Plan {
    /// Parses the text of a plan and checks it for a cluster of `nodes` nodes. `rng` chooses the variants and
    /// parameters that steps leave open.
    ///
    /// # Errors
    /// If the plan is invalid: with the number of the step, its line, and the reason.
    pub fn read(text: &str, registry: &Registry, nodes: u16, rng: Rng) -> Result<Plan, String> {
        Reader { registry, nodes: Some(nodes), rng }.read(text)
    }

    /// Parses the plan that a run has saved. The system's definition is not needed: unknown names are taken
    /// for custom faults and triggers.
    ///
    /// # Errors
    /// Those of [`Plan::read`].
    pub fn read_stored(text: &str) -> Result<Plan, String> {
        Reader { registry: &Registry::of_any_definition(), nodes: None, rng: Rng::new(0) }.read(text)
    }

    /// Returns the text of the plan, with a line for each step.
    pub fn to_json(&self) -> String {
        let lines: Vec<String> =
            self.0.iter().map(|step| format!("\n  {}", serde_json::json!(step))).collect();
        format!("[{}\n]\n", lines.join(","))
    }
}

impl Reader<'_> {
    fn read(mut self, text: &str) -> Result<Plan, String> {
        let text = &without_comments(text)?;
        let list: Vec<&RawValue> = serde_json::from_str(text).map_err(|error| error.to_string())?;

        let mut steps = Vec::new();
        let mut last = Time::ZERO;
        for (index, raw) in list.into_iter().enumerate() {
            let step = self
                .next_step(raw, last)
                .map_err(|why| format!("step {} (line {}): {why}", index + 1, line_of(text, raw.get())))?;
            last = step.at;
            steps.push(step);
        }
        Ok(Plan(steps))
    }

    /// Reads a step that follows one at the time `last`.
    fn next_step(&mut self, raw: &RawValue, last: Time) -> Result<Step, String> {
        let parts =
            Vec::<Value>::deserialize(raw).map_err(|_| "a step must be a list: [time, fault]".to_owned())?;
        let step = self.step(parts)?;
        let at = step.at;
        if at < last {
            return Err(format!(
                "it is due at {at}, earlier than the step before it, at {last}: sort the steps by time"
            ));
        }
        Ok(step)
    }

    fn step(&mut self, parts: Vec<Value>) -> Result<Step, String> {
        let (at, event, fault) = match &parts[..] {
            [at, Value::String(text)] => return self.in_notation(time(at)?, text),
            [_, Value::String(event), Value::String(text)] => {
                return Err(format!(
                    "the event is part of the fault: write \"{text}@{}\"",
                    typed::name(event)
                ));
            }
            [at, fault] => (at, None, fault),
            [at, event, fault] => (at, Some(event), fault),
            _ => return Err(format!("a step has the 2 parts [time, fault], not {}", parts.len())),
        };

        let at = time(at)?;
        let when = event.cloned().map(awaited_event).transpose()?;
        let when = when.map(|event| self.registry.trigger(event));
        let object = Object::read(fault.clone())?;
        let Some(nodes) = self.nodes else { return Ok(Step { at, when, action: object.into_action() }) };

        object.check()?;
        let step = Step { at, when, action: object.into_action() };
        check(&step, nodes)?;
        Ok(step)
    }

    /// Parses a step that is written as text: `repair:KIND`, or a fault in the notation.
    fn in_notation(&mut self, at: Time, text: &str) -> Result<Step, String> {
        if let Some((word, kind)) = text.split_once(':')
            && typed::name(word) == REPAIR
        {
            match self.registry.kind(kind) {
                Ok(kind) => return Ok(Step::repair(at, kind)),
                // A definition may have a fault that is called `repair`.
                Err(_) if self.registry.kind(REPAIR).is_ok() => {}
                Err(error) => return Err(format!("a repair names only a kind, as in repair:kill: {error}")),
            }
        }

        let choices = self.registry.parse(text).map_err(|error| error.to_string())?;
        for request in &choices {
            if request.has_own_timing() {
                return Err(format!(
                    "{text}: in a plan, a fault comes once and lasts until its repair; remove weight and lasting"
                ));
            }
            if let Some(nodes) = self.nodes {
                request.intent.check_nodes(nodes)?;
            }
        }

        let request = self.rng.pick(&choices).ok_or("it selects no node")?;
        Ok(Step { at, when: request.when, action: Action::Inject(request.draw_once(&mut self.rng)) })
    }
}

/// Checks a step that was written as an object, for a cluster of `nodes` nodes.
fn check(step: &Step, nodes: u16) -> Result<(), String> {
    match (&step.action, step.when) {
        (Action::Exact(Fault::Repair { .. }), Some(_)) => Err("a repair cannot wait for an event".to_owned()),
        // A shrunk run has exact faults at its crash points and acknowledgements, but at no other events.
        (Action::Exact(_), Some(when)) if !matches!(when, Trigger::Call(_) | Trigger::Acknowledged) => {
            Err("the intent `fault` cannot wait for an event: remove the event".to_owned())
        }
        // Nodes may join before the step is due, so its nodes cannot be validated here.
        (action, _) if action.kind() == FaultKind::Members => Ok(()),
        (Action::Exact(fault), _) => {
            fault.victims().into_iter().try_for_each(|node| NamedEnd::Node(node).check(nodes))
        }
        (Action::Inject(intent), when) => match &intent.of {
            Some(Selector::Subject) if when.is_none() => {
                Err("the selector subject needs an event to wait for: [time, \"new_leader\", …]".to_owned())
            }
            Some(Selector::These(these)) if these.is_empty() => Err("the list of nodes is empty".to_owned()),
            _ => intent.check_nodes(nodes),
        },
    }
}

/// Replaces comments and trailing commas by blanks, so that all else keeps its line and column.
fn without_comments(text: &str) -> Result<String, String> {
    let mut blanked = text.to_owned();
    json_strip_comments::strip(&mut blanked)
        .map_err(|_| "a comment must begin with //, /* or #".to_owned())?;
    // The library also blanks the line ends within comments.
    let bytes = blanked.bytes().zip(text.bytes()).map(|(new, old)| if old == b'\n' { old } else { new });
    String::from_utf8(bytes.collect()).map_err(|error| error.to_string())
}

/// Reads a number of seconds or nanoseconds, or a duration such as "2.5s".
fn time(value: &Value) -> Result<Time, String> {
    match value {
        Value::Number(number) => match (number.as_u64(), number.as_f64()) {
            (_, Some(seconds)) if (0.0..SECONDS_BELOW).contains(&seconds) => {
                Ok(Time::ZERO + Duration::from_secs_f64(seconds))
            }
            (Some(nanoseconds), _) => Ok(Time(nanoseconds)),
            // Other programs write large integers as 2.5e9.
            (None, Some(nanoseconds)) if nanoseconds > 0.0 && nanoseconds < 1e18 => {
                Ok(Time(nanoseconds as u64))
            }
            _ => Err(no_time(value)),
        },
        Value::String(text) => crate::duration(text).map(|span| Time::ZERO + span),
        _ => Err(no_time(value)),
    }
}

fn no_time(value: &Value) -> String {
    format!("{value} is not a time: write a number of seconds, or a duration such as \"2.5s\"")
}

/// Returns the line on which `part` begins in `text`, from 1. `part` must be a slice of `text`, because their
/// addresses are compared.
fn line_of(text: &str, part: &str) -> usize {
    let offset = (part.as_ptr() as usize).saturating_sub(text.as_ptr() as usize).min(text.len());
    text.as_bytes()[..offset].iter().filter(|byte| **byte == b'\n').count() + 1
}

/// Returns a time as [`time`] reads it.
fn written_time(at: Time) -> Value {
    // The number alone would be read as seconds.
    let is_ambiguous = at.0 > 0 && (at.0 as f64) < SECONDS_BELOW;
    if is_ambiguous { format!("{}ns", at.0).into() } else { at.0.into() }
}

/// Nodes are written by number, so that the plan can be read without knowing the roles of the system.
impl Serialize for Step {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Recorded<'f> {
            fault: &'f Fault,
        }

        let at = written_time(self.at);
        match &self.action {
            Action::Inject(intent) => {
                (at, Registry::default().print(&Request { when: self.when, ..intent.clone().into() }))
                    .serialize(output)
            }
            Action::Exact(Fault::Repair { kind }) => (at, format!("{REPAIR}:{kind}")).serialize(output),
            Action::Exact(fault) => {
                let fault = Recorded { fault };
                match self.when {
                    Some(event) => (at, event, fault).serialize(output),
                    None => (at, fault).serialize(output),
                }
            }
        }
    }
}

/// Reads a plan as [`Plan::read_stored`] does.
impl<'de> Deserialize<'de> for Plan {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Plan, D::Error> {
        Plan::read_stored(&Value::deserialize(input)?.to_string()).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::Schedule;
    use cluster::Roles;

    fn registry() -> Registry {
        let roles = Roles::new([("db".to_owned(), 3), ("app".to_owned(), 2)]);
        Registry::new([("upgrade".to_owned(), "all".to_owned())].into(), vec!["saved".to_owned()], roles)
    }

    fn read(text: &str) -> Result<Plan, String> {
        Plan::read(text, &registry(), 5, Rng::new(1))
    }

    #[test]
    fn a_drawn_plan_is_read_back_unchanged() {
        let mut faults: Vec<Request> =
            FaultKind::built_in().filter(|kind| *kind != FaultKind::Hold).map(Request::any).collect();
        for fault in
            ["upgrade", "kill@saved", "partition:flap", "partition:clients/app", "pause@received:vote"]
        {
            faults.extend(registry().parse(fault).unwrap());
        }

        for seed in 0..20 {
            let schedule = Schedule::new(faults.clone(), Duration::from_secs(2));
            let plan = schedule.plan(Duration::from_secs(120), Rng::new(seed)).unwrap();
            assert_eq!(read(&plan.to_json()).as_ref(), Ok(&plan));
        }
    }

    #[test]
    fn a_stored_plan_keeps_its_places() {
        let plan = read(r#"[["1s", "hold"], ["2s", "upgrade:held=5ms@function:db::save"]]"#).unwrap();
        assert_eq!(Plan::read_stored(&plan.to_json()).as_ref(), Ok(&plan));
    }

    #[test]
    fn objects_mean_the_same_as_the_notation() {
        for (old, new) in [
            (r#"{"partition": "majorities_ring"}"#, "partition:ring"),
            (r#""new_leader", {"partition": {"isolate": "subject"}}"#, "partition@new-leader"),
            (
                r#"{"partition": {"grudge": {"1": [2, 3], "4": [65535]}}}"#,
                "partition:drop=n2+n3/n1:drop=clients/app1",
            ),
            (r#"{"flap": {"every_ms": 200, "times": 20}}"#, "partition:flap=200ms:times=20"),
            (
                r#"{"restart": {"of": {"these": [2]}, "times": 5, "down_ms": 50, "up_ms": 300}}"#,
                "kill:loop:n2:times=5:down=50ms:up=300ms",
            ),
            (r#"{"power_cut": {"of": "one", "unsynced": "torn"}}"#, "crash:torn"),
            (
                r#"{"packets": {"of": "all", "packets": {"delay_ms": 50, "hold": true}}}"#,
                "packets:delay=50ms:hold=true",
            ),
            (r#"{"clock": {"of": "one", "jump_ms": -4096, "rate_ppm": 1000000}}"#, "clock:jump=-4096ms"),
            (r#"{"clock": {"of": "one", "jump_ms": 5, "rate_ppm": 900000}}"#, "clock:skew:by=5ms:rate=0.9"),
            (
                r#"{"pressure": {"of": "one", "pressure": {"memory": {"spare_kib": 512}}}}"#,
                "pressure:memory=512KiB",
            ),
            (
                r#"{"damage": {"of": "one", "damage": {"flip_bit": {"file": "wal"}}}}"#,
                "damage:flip-bit:file=wal",
            ),
            (r#"{"members": {"replace": "primaries"}}"#, "members:replace:primaries"),
            (r#"{"own": {"name": "upgrade", "of": "all"}}"#, "upgrade"),
            (r#"{"received": "saved"}, {"pause": "subject"}"#, "pause@saved"),
            (r#"{"repair_own": "upgrade"}"#, "repair:upgrade"),
            (r#"{"fault": {"repair": {"kind": "kill"}}}"#, "Repair: Kill"),
        ] {
            assert_eq!(
                read(&format!("[[1, {old}]]")).unwrap(),
                read(&format!("[[1, {new:?}]]")).unwrap(),
                "{new}"
            );
        }
    }

    #[test]
    fn mistakes_name_the_step_and_a_remedy() {
        for (step, expected) in [
            (r#""kil:one""#, "unknown kind of fault \"kil\""),
            (r#""kill:n6""#, "n6 is not in a cluster of 5 nodes"),
            (r#""kill:lasting=1s""#, "remove weight and lasting"),
            (r#""repair:kill:n1""#, "a repair names only a kind"),
            (r#""new_leader", "kill""#, "write \"kill@new-leader\""),
        ] {
            let error = read(&format!("[\n[1, {step}]]")).unwrap_err();
            assert!(error.starts_with("step 1 (line 2): ") && error.contains(expected), "{step}: {error}");
        }
    }

    #[test]
    fn the_examples_of_the_manual_are_valid() {
        let page = include_str!("../../../docs/reference/scenarios.md");
        let examples: Vec<&str> = page
            .split("```json")
            .skip(1)
            .filter_map(|block| block.split_once('\n')?.1.split("```").next())
            .collect();

        assert!(examples.len() >= 3);
        for example in examples.iter() {
            assert!(!read(example).unwrap().0.is_empty());
        }
    }
}
