//! The forms of plans and nemesis files that releases up to 4db06a49 wrote or documented. They are upgraded
//! to today's steps and requests here, and the rest of the crate knows only those.

pub mod steps;
pub mod tables;

use crate::faults::packets;
use crate::intent::Intent;
use crate::parameters::Links;
use history::{End, FaultKind, LinkFault, typed};
use serde_json::Value;
use std::collections::BTreeMap;

/// The links that a partition cuts: for each receiving node, the senders whose messages are dropped.
type Grudge = BTreeMap<End, Vec<End>>;

/// The fields whose values are not names of this crate: a file, a recorded fault, and kinds of messages.
const VERBATIM: [&str; 4] = ["file", "fault", "only", "received"];

fn links_of(grudge: &Grudge) -> Links {
    let mut links = Links::new();
    for (&to, senders) in grudge {
        for &from in senders {
            links.insert((from.into(), to.into()));
        }
    }
    links
}

fn check_grudge(grudge: &Grudge) -> Result<(), String> {
    if grudge.values().all(Vec::is_empty) {
        return Err("the grudge cuts no link: list senders to cut off for some node".to_owned());
    }
    Ok(())
}

/// Returns the intent that impairs links in exactly this way.
fn impairment(fault: LinkFault) -> Intent {
    Intent { parameters: packets::parameters_of(fault), ..Intent::new(FaultKind::Packets) }
}

/// Checks the parameters of a link fault.
///
/// # Errors
/// If the link fault has no effect, or is out of range.
fn check_link_fault(trouble: &LinkFault) -> Result<(), String> {
    if *trouble == (LinkFault { only: trouble.only, ..LinkFault::default() }) {
        return Err(
            "the packet fault has no effect: set delay_ms, loss, duplicate, reorder, corrupt, bytes_per_second or hold"
                .to_owned(),
        );
    }
    let shares = [
        ("loss", trouble.loss),
        ("duplicate", trouble.duplicate),
        ("reorder", trouble.reorder),
        ("corrupt", trouble.corrupt),
    ];
    match shares.iter().find(|(_, share)| *share > 1000) {
        Some((name, share)) => Err(format!("{name} must be 0 to 1000 thousandths of messages, not {share}")),
        None => Ok(()),
    }
}

fn snake_case(name: &str) -> String {
    typed::name(name).replace('-', "_")
}

fn normalized_field(key: &str, value: Value) -> (String, Value) {
    let key = snake_case(key);
    let value = if VERBATIM.contains(&key.as_str()) { value } else { normalized(value) };
    (key, value)
}

/// Returns a value with its names and numbers as Tribunal writes them. People type names in any case, and
/// numbers such as `50.0`.
fn normalized(value: Value) -> Value {
    match value {
        Value::String(text) => Value::String(snake_case(&text)),
        Value::Number(number) if number.is_f64() => {
            number.as_f64().and_then(typed::whole_float).map_or(Value::Number(number), Value::from)
        }
        Value::Array(items) => items.into_iter().map(normalized).collect(),
        Value::Object(fields) => {
            Value::Object(fields.into_iter().map(|(key, value)| normalized_field(&key, value)).collect())
        }
        other => other,
    }
}
