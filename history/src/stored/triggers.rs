//! Triggers as histories and the exact steps of plans have them: `"new_leader"`, `"started"`,
//! `"acknowledged"`, or `{"received": NAME}` for all others.
//!
//! Only the definition of a system tells its triggers from messages, so the last form is read as a message.

use crate::{MessageKind, Trigger};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Written {
    NewLeader,
    Started,
    Acknowledged,
    Received(MessageKind),
}

impl Serialize for Trigger {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        let written = match self.reported_as() {
            Some(name) => Written::Received(name),
            None if *self == Trigger::NewLeader => Written::NewLeader,
            None if *self == Trigger::Acknowledged => Written::Acknowledged,
            None => Written::Started,
        };
        written.serialize(output)
    }
}

impl<'de> Deserialize<'de> for Trigger {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Trigger, D::Error> {
        Ok(match Written::deserialize(input)? {
            Written::NewLeader => Trigger::NewLeader,
            Written::Started => Trigger::Started,
            Written::Acknowledged => Trigger::Acknowledged,
            Written::Received(name) => Trigger::Message(name),
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{CallTrigger, Event, NodeId, PlaceTrigger, Trigger};

    #[test]
    fn a_noticed_trigger_is_the_same_in_memory_and_in_its_file() {
        let place = |name| Trigger::Place(PlaceTrigger::named(name).unwrap());
        for (trigger, written) in [
            (Trigger::NewLeader, r#""new_leader""#),
            (Trigger::Started, r#""started""#),
            (Trigger::Acknowledged, r#""acknowledged""#),
            (Trigger::Message("vote".parse().unwrap()), r#"{"received":"vote"}"#),
            (Trigger::Log("saved".parse().unwrap()), r#"{"received":"saved"}"#),
            (Trigger::Call(CallTrigger::named("before-sync-2").unwrap()), r#"{"received":"before-sync-2"}"#),
            (place("leader:append"), r#"{"received":"append"}"#),
            (place("function:flush"), r#"{"received":"held"}"#),
        ] {
            assert_eq!(serde_json::to_string(&trigger).unwrap(), written);
            let event = Event::noticed(trigger, NodeId(2));
            let line = format!(r#"{{"noticed":{{"moment":{written},"node":2}}}}"#);
            assert_eq!(serde_json::to_string(&event).unwrap(), line);
            assert_eq!(serde_json::from_str::<Event>(&line).unwrap(), event);
        }
    }
}
