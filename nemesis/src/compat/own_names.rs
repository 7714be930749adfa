//! Faults and triggers of the user in the lists of [`FaultSpec::parse_list`](crate::FaultSpec::parse_list):
//! the fault `compact` is written `own=compact`, and the trigger `@snapshot` is the event
//! `@received:snapshot`.

use std::collections::BTreeMap;

/// What precedes the name of a fault of the user in the lists of
/// [`FaultSpec::parse_list`](crate::FaultSpec::parse_list).
pub(crate) const PREFIX: &str = "own=";
/// The same for a trigger.
const TRIGGER: &str = "@received:";

/// The faults and triggers of a definition.
#[derive(Debug, Clone, Default)]
pub struct OwnNames {
    /// The name of each fault, with the words that choose its nodes if the user adds none.
    pub faults: BTreeMap<String, String>,
    /// The names of the triggers.
    pub triggers: Vec<String>,
}

impl OwnNames {
    /// Returns a list for `--nemesis` as [`FaultSpec::parse_list`](crate::FaultSpec::parse_list) reads it.
    pub fn to_parsed(&self, list: &str) -> String {
        list.split(',').map(|item| self.item_to_parsed(item.trim())).collect::<Vec<_>>().join(",")
    }

    fn item_to_parsed(&self, item: &str) -> String {
        let (words, event) = match item.split_once('@') {
            Some((words, event)) if self.triggers.iter().any(|name| name == event) => {
                (words, format!("{TRIGGER}{event}"))
            }
            Some((words, event)) => (words, format!("@{event}")),
            None => (item, String::new()),
        };
        match self.faults.get(words.split(':').next().unwrap_or_default()) {
            Some(of) if !words.contains(':') && event.is_empty() => format!("{PREFIX}{words}:{of}"),
            Some(_) => format!("{PREFIX}{words}{event}"),
            None => format!("{words}{event}"),
        }
    }

    /// Returns a list of printed [`FaultSpec`](crate::FaultSpec)s as the user types it.
    pub fn to_typed(&self, list: &str) -> String {
        let list = list.replace(PREFIX, "");
        if self.triggers.is_empty() { list } else { list.replace(TRIGGER, "@") }
    }
}
