//! The services that nodes may use like other nodes: three key-value stores, and a source of timestamps.
//!
//! `lin-kv` is linearizable. `seq-kv` is sequentially consistent: a read may see an old state, but never one
//! older than the same sender has seen before. `lww-kv` has two copies that exchange values at random, and
//! the last write wins. `lin-tso` returns increasing timestamps. State `n` of a store is its content after
//! write number `n`.

use crate::message::Address;
use history::Rng;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const SERVICES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", "lin-tso"];

/// How many states `seq-kv` keeps, and so how many writes a read may miss.
const STATES: u64 = 32;

/// The codes of Maelstrom's errors.
const NOT_SUPPORTED: u32 = 10;
const MALFORMED_REQUEST: u32 = 12;
const KEY_DOES_NOT_EXIST: u32 = 20;
const PRECONDITION_FAILED: u32 = 22;

/// The values of each key, the oldest first. A key is the text of its JSON.
type Versions = BTreeMap<String, Vec<Version>>;

/// One value of a key.
#[derive(Debug, Clone)]
struct Version {
    /// The number of the write that has stored it.
    write: u64,
    value: Value,
}

#[derive(Debug, Default)]
pub struct Services {
    linearizable: Versions,
    sequential: Versions,
    /// The number of writes to `sequential`, and the latest state that each user of it has seen.
    writes: u64,
    seen: BTreeMap<Address, u64>,
    /// The two copies of `lww-kv`, and the number of writes to both.
    copies: [Versions; 2],
    clock: u64,
    /// The next timestamp of `lin-tso`.
    timestamp: u64,
}

fn error(code: u32, text: &str) -> Value {
    json!({"type": "error", "code": code, "text": text})
}

/// Returns the value of a key after the write with the number `state`.
fn value_at<'v>(store: &'v Versions, key: &str, state: u64) -> Option<&'v Value> {
    let version = store.get(key)?.iter().rev().find(|version| version.write <= state)?;
    Some(&version.value)
}

fn has_members(request: &Value, members: &[&str]) -> bool {
    members.iter().all(|member| request.get(member).is_some())
}

/// Returns the reply to a request for a key with this value, and the new value if it writes one.
fn execute(request: &Value, old: Option<&Value>) -> (Value, Option<Value>) {
    match (request["type"].as_str().unwrap_or_default(), old) {
        ("write", _) if has_members(request, &["key", "value"]) => {
            (json!({"type": "write_ok"}), Some(request["value"].clone()))
        }
        ("read", Some(value)) => (json!({"type": "read_ok", "value": value}), None),
        ("cas", _) if has_members(request, &["key", "to"]) => match old {
            None if request["create_if_not_exists"] != true => {
                (error(KEY_DOES_NOT_EXIST, "key does not exist"), None)
            }
            Some(value) if *value != request["from"] => {
                let text = format!("current value {value} is not {}", request["from"]);
                (error(PRECONDITION_FAILED, &text), None)
            }
            _ => (json!({"type": "cas_ok"}), Some(request["to"].clone())),
        },
        ("read", None) if has_members(request, &["key"]) => {
            (error(KEY_DOES_NOT_EXIST, "key does not exist"), None)
        }
        ("read" | "write" | "cas", _) => {
            (error(MALFORMED_REQUEST, "read needs key; write, key and value; cas, key, from and to"), None)
        }
        _ => (error(NOT_SUPPORTED, "this service has read, write and cas"), None),
    }
}

/// Executes a request on the newest state, and gives its write this number. Keeps the values of the last
/// states.
fn apply(store: &mut Versions, request: &Value, number: u64) -> Value {
    let key = request["key"].to_string();
    let (reply, new) = execute(request, value_at(store, &key, u64::MAX));
    if let Some(new) = new {
        let versions = store.entry(key).or_default();
        versions.drain(..versions.len().saturating_sub(STATES as usize));
        versions.push(Version { write: number, value: new });
    }
    reply
}

impl Services {
    /// Returns the body of the reply to a request.
    pub fn answer(&mut self, service: &str, user: Address, request: &Value, rng: &mut Rng) -> Value {
        let mut reply = match service {
            "lin-kv" => apply(&mut self.linearizable, request, 0),
            "seq-kv" => self.sequentially(user, request, rng),
            "lww-kv" => self.eventually(request, rng),
            _ if request["type"] == "ts" => {
                self.timestamp += 1;
                json!({"type": "ts_ok", "ts": self.timestamp - 1})
            }
            _ => error(NOT_SUPPORTED, "this service has only ts"),
        };
        reply["in_reply_to"] = request["msg_id"].clone();
        reply
    }

    /// Executes a request of `seq-kv`. It is first tried on a random state between the last one that its
    /// sender saw and the newest. If it changes nothing there, that reply counts. Otherwise it runs on the
    /// newest state.
    fn sequentially(&mut self, user: Address, request: &Value, rng: &mut Rng) -> Value {
        let seen = self.seen.entry(user).or_insert(0);
        *seen = rng.between((*seen).max(self.writes.saturating_sub(STATES - 1)), self.writes);
        let old = value_at(&self.sequential, &request["key"].to_string(), *seen);
        let (reply, new) = execute(request, old);
        if new.is_none() || new.as_ref() == old {
            return reply;
        }
        self.writes += 1;
        *seen = self.writes;
        apply(&mut self.sequential, request, self.writes)
    }

    /// A request goes to one of two copies. Half of the time, that copy first gets the key's value from the
    /// other copy, if that value is newer.
    fn eventually(&mut self, request: &Value, rng: &mut Rng) -> Value {
        let chosen = usize::from(rng.coin(0.5));
        let key = request["key"].to_string();
        let ours = self.copies[chosen].get(&key).and_then(|versions| versions.last());
        let theirs = self.copies[1 - chosen].get(&key).and_then(|versions| versions.last());
        if let Some(theirs) = theirs
            && rng.coin(0.5)
            && ours.is_none_or(|ours| ours.write < theirs.write)
        {
            let newer = theirs.clone();
            self.copies[chosen].insert(key, vec![newer]);
        }
        self.clock += 1;
        apply(&mut self.copies[chosen], request, self.clock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One client writes 1 to 300, and another reads after each write, and 60 times at the end. Returns what
    /// it has read.
    fn reads(service: &str) -> Vec<i64> {
        let mut services = Services::default();
        let rng = &mut Rng::new(1);
        let step = |number: i64| {
            if number <= 300 {
                services.answer(
                    service,
                    Address::Client(1),
                    &json!({"type": "write", "key": [1], "value": number}),
                    rng,
                );
            }
            services.answer(service, Address::Client(2), &json!({"type": "read", "key": [1]}), rng)["value"]
                .as_i64()
                .unwrap_or(0)
        };
        (1..=360).map(step).collect()
    }

    #[test]
    fn each_store_is_as_weak_as_its_model_allows_and_converges() {
        let [linearizable, sequential, eventual] = ["lin-kv", "seq-kv", "lww-kv"].map(reads);
        assert!(linearizable.iter().zip(1..).all(|(read, written)| *read == written.min(300)));
        assert!(sequential.is_sorted() && sequential != linearizable && sequential.ends_with(&[300; 20]));
        assert!(!eventual.is_sorted() && eventual.ends_with(&[300; 20]));
    }

    #[test]
    fn a_compare_and_set_never_succeeds_on_a_stale_state() {
        let mut services = Services::default();
        let rng = &mut Rng::new(1);
        let mut ask = |user, request: Value| services.answer("seq-kv", Address::Client(user), &request, rng);
        assert_eq!(ask(0, json!({"type": "cas", "key": "k", "from": 0, "to": 0}))["code"], 20);
        ask(0, json!({"type": "cas", "key": "k", "from": 9, "to": 0, "create_if_not_exists": true}));
        let mut successes = 0;
        for user in (0..4).cycle().take(400) {
            let old = ask(user, json!({"type": "read", "key": "k"}))["value"].as_i64().unwrap_or(0);
            let reply =
                ask(user, json!({"type": "cas", "key": "k", "from": old, "to": old + 1, "msg_id": 5}));
            successes += i64::from(reply["type"] == "cas_ok" && reply["in_reply_to"] == 5);
        }
        ask(0, json!({"type": "write", "key": "other", "value": 1}));
        assert_eq!(ask(0, json!({"type": "read", "key": "k"}))["value"], successes);
        assert!((50..400).contains(&successes), "{successes}");
        assert_eq!(ask(0, json!({"type": "write", "key": "k"}))["code"], 12);
        assert_eq!(ask(0, json!({"type": "delete"}))["code"], 10);
    }
}
