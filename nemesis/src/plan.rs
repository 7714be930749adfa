//! Plans: which intent is due when. A plan can be generated or written by hand.

use crate::typed_json::{normalized, without_comments};
use crate::{Intent, check::check, own};
use history::{AwaitedEvent, Time};
use serde::de::{Deserializer, Error as _};
use serde::ser::{SerializeTuple, Serializer};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use std::time::Duration;

/// The faults to inject and to repair during a run, and when: a list of steps, ascending by time. Times count from the
/// beginning of the main phase, in which clients operate and faults are injected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Plan(pub Vec<PlanStep>);

/// One step of a plan: a fault to inject or to repair, and the time or the event at which to do so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanStep {
    /// The time at which the step is due, or begins to wait for its event, since the beginning of the main phase.
    pub at: Time,
    /// The event for which the fault waits from the time `at` on; `None` if it is due at that time. A repair of the same
    /// kind of fault ends the waiting.
    pub when: Option<AwaitedEvent>,
    /// The fault to inject or to repair.
    pub intent: Intent,
}

impl PlanStep {
    /// Creates a step that injects or repairs a fault at a fixed time.
    pub fn at(at: Time, intent: Intent) -> PlanStep {
        PlanStep { at, when: None, intent }
    }

    /// Creates a step that injects a fault when this event first happens after the time `at`.
    pub fn when(at: Time, event: AwaitedEvent, intent: Intent) -> PlanStep {
        PlanStep { at, when: Some(event), intent }
    }

    fn of(parts: Vec<Value>) -> Result<PlanStep, String> {
        let (at, when, intent) = match <[Value; 2]>::try_from(parts) {
            Ok([at, intent]) => (at, None, intent),
            Err(parts) => match <[Value; 3]>::try_from(parts) {
                Ok([at, when, intent]) => (at, Some(when), intent),
                Err(parts) => {
                    return Err(format!(
                        "a step has 2 or 3 parts, [time, fault] or [time, event, fault], not {}",
                        parts.len()
                    ));
                }
            },
        };
        Ok(PlanStep {
            at: time(&at)?,
            when: when.map(normalized).map(awaited_event).transpose()?,
            intent: own::read_intent(normalized(intent)).map_err(|error| error.to_string())?,
        })
    }
}

/// Numbers below this are seconds, as people write them; others are nanoseconds, as in saved plans.
const SECONDS_BELOW: f64 = 1e6;

/// Reads a number of seconds or nanoseconds, or a duration such as "2.5s".
fn time(value: &Value) -> Result<Time, String> {
    let wrong =
        || format!("{value} is not a time: write a number of seconds, or a duration such as \"2.5s\"");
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
            _ => Err(wrong()),
        },
        Value::String(text) => crate::duration(text).map(|span| Time::ZERO + span),
        _ => Err(wrong()),
    }
}

fn awaited_event(value: Value) -> Result<AwaitedEvent, String> {
    let wrong = value.to_string();
    AwaitedEvent::deserialize(value).map_err(|_| {
        format!("unknown event {wrong}; known: \"new_leader\", \"started\", {{\"received\": \"MESSAGE\"}}")
    })
}

impl Plan {
    /// Parses the text of a `plan.json` and checks it for a cluster of `nodes` nodes.
    ///
    /// # Errors
    /// If the plan is invalid: with the number of the step, its line, and the reason.
    pub fn read(text: &str, nodes: u16) -> Result<Plan, String> {
        let text = &without_comments(text)?;
        let list: Vec<&RawValue> = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let mut steps: Vec<PlanStep> = Vec::new();
        for (index, raw) in list.iter().enumerate() {
            let parts = Vec::<Value>::deserialize(*raw)
                .map_err(|_| "a step must be a list: [time, fault]".to_owned());
            let step = parts.and_then(PlanStep::of).and_then(|step| check(&step, nodes).map(|()| step));
            let step = step.and_then(|step| match steps.last() {
                Some(last) if last.at > step.at => Err(format!(
                    "it is due at {}, earlier than the step before it, at {}: sort the steps by time",
                    step.at, last.at
                )),
                _ => Ok(step),
            });
            steps.push(
                step.map_err(|why| format!("step {} (line {}): {why}", index + 1, line_of(text, raw.get())))?,
            );
        }
        Ok(Plan(steps))
    }
}

/// Returns the line on which `part` begins in `text`, from 1.
fn line_of(text: &str, part: &str) -> usize {
    let offset = (part.as_ptr() as usize).saturating_sub(text.as_ptr() as usize).min(text.len());
    text.as_bytes()[..offset].iter().filter(|byte| **byte == b'\n').count() + 1
}

impl Serialize for PlanStep {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tuple = serializer.serialize_tuple(2 + usize::from(self.when.is_some()))?;
        match self.at.0 {
            // The number alone would be read as seconds.
            few if few > 0 && (few as f64) < SECONDS_BELOW => tuple.serialize_element(&format!("{few}ns"))?,
            _ => tuple.serialize_element(&self.at)?,
        }
        if let Some(event) = &self.when {
            tuple.serialize_element(event)?;
        }
        tuple.serialize_element(&own::Written(&self.intent))?;
        tuple.end()
    }
}

impl<'de> Deserialize<'de> for PlanStep {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PlanStep, D::Error> {
        PlanStep::of(Vec::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Selector, Shape};
    use history::NodeId;
    use std::collections::BTreeMap;

    #[test]
    fn a_plan_can_be_written_by_hand() {
        let plan = Plan::read(
            r#"[
                ["1.5s", {"partition": {"grudge": {"1": [2, 3], "3": [1]}}}],
                [2500000000, "new_leader", {"kill": "subject"}],
                ["1m", {"repair": "kill"}]
            ]"#,
            3,
        );
        let grudge = BTreeMap::from([(NodeId(1), vec![NodeId(2), NodeId(3)]), (NodeId(3), vec![NodeId(1)])]);
        let plan = plan.unwrap();
        assert_eq!(
            plan.0[0],
            PlanStep::at(Time::from_millis(1500), Intent::Partition(Shape::Grudge(grudge)))
        );
        let kill = Intent::Kill(Selector::Subject);
        assert_eq!(plan.0[1], PlanStep::when(Time::from_millis(2500), AwaitedEvent::NewLeader, kill));
        assert_eq!(plan.0[2].at, Time::from_secs(60));
        let json = serde_json::to_string(&plan).unwrap();
        assert_eq!(serde_json::from_str::<Plan>(&json).unwrap(), plan);
        assert_eq!(Plan::read(&json, 3), Ok(plan));
    }

    #[test]
    fn small_numbers_are_seconds_and_large_ones_nanoseconds() {
        let read =
            |at: &str| Plan::read(&format!("[[{at}, {{\"kill\": \"one\"}}]]"), 3).map(|plan| plan.0[0].at);
        for (at, time) in [
            ("0", Time::ZERO),
            ("3", Time::from_secs(3)),
            ("0.25", Time::from_millis(250)),
            ("999999", Time::from_secs(999_999)),
            ("1000000", Time::from_millis(1)),
            ("2500000000", Time::from_millis(2_500)),
            ("2.5e9", Time::from_millis(2_500)),
            ("\"7ns\"", Time(7)),
        ] {
            assert_eq!(read(at), Ok(time), "{at}");
        }
        for nanoseconds in [0, 1, 7, 999_999, 1_000_000, 1_000_001] {
            let plan = Plan(vec![PlanStep::at(Time(nanoseconds), Intent::Kill(Selector::One))]);
            assert_eq!(Plan::read(&serde_json::to_string(&plan).unwrap(), 3), Ok(plan), "as it was saved");
        }
    }

    #[test]
    fn errors_name_the_step_and_its_line() {
        for (step, why) in [
            (r#"["soon", {"kill": "one"}]"#, "\"soon\" is not a duration"),
            (r#"[-5, {"kill": "one"}]"#, "-5 is not a time"),
            (r#"[5, {"kil": "one"}]"#, "unknown variant `kil`, expected one of `partition`, `kill`"),
            (r#"[5, {"kill": "leaders"}]"#, "unknown variant `leaders`, expected one of `one`"),
            (r#"[5, {"kill": "one", "pause": "one"}]"#, "expected map with a single key"),
            (r#"[5]"#, "[time, event, fault], not 1"),
            (r#"{"at": 5}"#, "a step must be a list"),
            (r#"[5, "eclipse", {"kill": "one"}]"#, "unknown event \"eclipse\""),
            (r#"[5, {"kill": "subject"}]"#, "needs an event to wait for"),
            (r#"[5, {"kill": {"these": [4]}}]"#, "n4 is not in a cluster of 3 nodes"),
            (r#"[5, {"kill": {"these": []}}]"#, "the list of nodes is empty"),
            (r#"[5, {"partition": {"grudge": {"1": [7]}}}]"#, "n7 is not in a cluster of 3 nodes"),
            (r#"[5, {"partition": {"grudge": {}}}]"#, "cuts no link"),
            (r#"[5, {"packets": {"of": "all", "trouble": {}}}]"#, "the packet fault has no effect"),
            (r#"[5, {"packets": {"of": "all", "trouble": {"los": 3}}}]"#, "unknown field `los`"),
            (r#"[5, {"packets": {"of": "all", "trouble": {"loss": 1001}}}]"#, "0 to 1000 thousandths"),
            (r#"[5, {"clock": {"of": "one", "jump_ms": 0, "rate_ppm": 1000000}}]"#, "does not change"),
            (r#"[5, {"clock": {"of": "one", "jump_ms": 1}}]"#, "missing field `rate_ppm`"),
            (r#"[5, {"clock": {"of": "one", "jump_ms": 1, "rate_ppm": 0}}]"#, "rate_ppm is 0"),
            (
                r#"[5, {"restart": {"of": "one", "times": 0, "down_ms": 1, "up_ms": 1}}]"#,
                "times must be 1 to 10000, not 0",
            ),
            (
                r#"[5, {"strobe": {"of": "one", "jump_ms": 0, "every_ms": 5, "times": 5}}]"#,
                "jump_ms must not be 0",
            ),
            (r#"[5, "started", {"repair": "kill"}]"#, "a repair cannot wait for an event"),
        ] {
            let text = format!("[\n  [1, {{\"repair\": \"kill\"}}],\n  {step}\n]");
            let error = Plan::read(&text, 3).unwrap_err();
            assert!(error.starts_with("step 2 (line 3): ") && error.contains(why), "{step}: {error}");
        }
        let order = "[[2, {\"kill\": \"one\"}], [1, {\"repair\": \"kill\"}]]";
        assert!(Plan::read(order, 3).unwrap_err().contains("earlier than the step before it"));
        assert!(Plan::read("[[1, {\"kill\": \"one\"}", 3).unwrap_err().contains("line 1 column"));
        assert!(Plan::read("{}", 3).unwrap_err().contains("expected a sequence"));
    }

    #[test]
    fn a_plan_may_have_comments_names_in_any_case_and_whole_floats() {
        let typed = r#"// lose a few packets
            [ /* the first — and only —
                 step */
              ["1S", "New-Leader", {"Packets": {"of": "Minority-Third", "trouble": {"loss": 50.0, "delay-ms": 1e2}}}],
              # the name of a file stays as it is
              [2.0, {"damage": {"of": {"these": [2.0,]}, "damage": {"flip-bit": {"file": "Log-A//1#"}}}}],
            ]"#;
        let exact = r#"[
              ["1s", "new_leader", {"packets": {"of": "minority_third", "trouble": {"loss": 50, "delay_ms": 100}}}],
              [2, {"damage": {"of": {"these": [2]}, "damage": {"flip_bit": {"file": "Log-A//1#"}}}}]]"#;
        let plan = Plan::read(typed, 3).unwrap();
        assert!(plan == Plan::read(exact, 3).unwrap() && format!("{plan:?}").contains("Log-A//1#"));
        let error = Plan::read(&typed.replace("50.0", "50.5"), 3).unwrap_err();
        assert!(error.starts_with("step 1 (line 4): ") && error.contains("50.5"), "{error}");
    }
}
