//! Maps the numbers of keys and values to their original names, for the field `names` of
//! `tribunal check --json`.

use formats::Names;
use history::{Call, Event, Key, Mop, MopResult, Outcome, Reply, Value};
use std::collections::BTreeMap;

/// Adds the keys and values of an event to `into`, which maps their numbers, such as `k3`, to their original
/// names. `names` has the original names of the whole file.
pub fn collect(event: &Event, names: &Names, into: &mut BTreeMap<String, String>) {
    if names.is_empty() {
        return;
    }
    let (keys, values) = keys_and_values(event);
    for key in keys {
        if let Some(name) = names.key(key) {
            into.insert(format!("k{}", key.0), name.to_owned());
        }
    }
    for value in values {
        if let Some(name) = names.value(value) {
            into.insert(value.0.to_string(), name.to_owned());
        }
    }
}

/// Returns the keys and values in an event.
fn keys_and_values(event: &Event) -> (Vec<Key>, Vec<Value>) {
    let mut keys = Vec::new();
    let mut values = Vec::new();
    match event {
        Event::Invoke { call: Call::Txn { mops }, .. } => {
            for mop in mops {
                match mop {
                    Mop::Read { key } => keys.push(*key),
                    Mop::Write { key, value } | Mop::Append { key, value } | Mop::Send { key, value } => {
                        keys.push(*key);
                        values.push(*value);
                    }
                    Mop::Poll => {}
                }
            }
        }
        Event::Invoke { call, .. } => {
            if let Some(key) = call.key() {
                keys.push(key);
            }
            match call {
                Call::Write { value, .. }
                | Call::Add { value, .. }
                | Call::Remove { value, .. }
                | Call::Contains { value, .. }
                | Call::Append { value, .. }
                | Call::Enqueue { value, .. } => values.push(*value),
                Call::Cas { expected, new, .. } => values.extend(expected.iter().chain([new])),
                Call::Transfer { from, to, .. } => keys.extend([*from, *to]),
                _ => {}
            }
        }
        Event::Complete { outcome: Outcome::Ok(reply), .. } => match reply {
            Reply::Read(Some(value)) => values.push(*value),
            Reply::List(list) => values.extend(list),
            Reply::Balances(balances) => keys.extend(balances.iter().map(|(key, _)| *key)),
            Reply::Txn(results) => {
                for result in results.iter() {
                    match result {
                        MopResult::Value(Some(value)) => values.push(*value),
                        MopResult::List(list) => values.extend(list),
                        _ => {}
                    }
                }
            }
            _ => {}
        },
        _ => {}
    }
    (keys, values)
}
