//! The services that nodes may use like other nodes: three key-value stores, and a source of timestamps.

use crate::message::Address;
use history::Rng;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const SERVICES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", "lin-tso"];

/// How many states `seq-kv` keeps, and so how many writes a read may miss.
const STATES: u64 = 32;

/// For the JSON of each key, its values with the numbers of their writes, ascending.
type Versions = BTreeMap<String, Vec<(u64, Value)>>;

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
    timestamp: u64,
}

fn error(code: u32, text: &str) -> Value {
    json!({"type": "error", "code": code, "text": text})
}

fn value_at<'v>(store: &'v Versions, key: &str, state: u64) -> Option<&'v Value> {
    store.get(key)?.iter().rev().find(|(written, _)| *written <= state).map(|(_, value)| value)
}

/// Returns the reply to a request for a key with this value, and the new value if it writes one.
fn execute(request: &Value, old: Option<&Value>) -> (Value, Option<Value>) {
    let has = |members: &[&str]| members.iter().all(|member| request.get(member).is_some());
    match (request["type"].as_str().unwrap_or_default(), old) {
        ("write", _) if has(&["key", "value"]) => {
            (json!({"type": "write_ok"}), Some(request["value"].clone()))
        }
        ("read", Some(value)) => (json!({"type": "read_ok", "value": value}), None),
        ("cas", _) if has(&["key", "to"]) => match old {
            None if request["create_if_not_exists"] != true => (error(20, "key does not exist"), None),
            Some(value) if *value != request["from"] => {
                (error(22, &format!("current value {value} is not {}", request["from"])), None)
            }
            _ => (json!({"type": "cas_ok"}), Some(request["to"].clone())),
        },
        ("read", None) if has(&["key"]) => (error(20, "key does not exist"), None),
        ("read" | "write" | "cas", _) => {
            (error(12, "read needs key; write, key and value; cas, key, from and to"), None)
        }
        _ => (error(10, "this service has read, write and cas"), None),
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
        versions.push((number, new));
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
            _ => error(10, "this service has only ts"),
        };
        reply["in_reply_to"] = request["msg_id"].clone();
        reply
    }

    /// A request that changes nothing sees any state from the last one that its sender saw.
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

    /// A request goes to one of two copies. Half of the time, that has just got the other's value of the key,
    /// if it is newer.
    fn eventually(&mut self, request: &Value, rng: &mut Rng) -> Value {
        let chosen = usize::from(rng.coin(0.5));
        let key = request["key"].to_string();
        let [own, other] =
            [chosen, 1 - chosen].map(|copy| self.copies[copy].get(&key).and_then(|it| it.last()).cloned());
        if let Some(newer) = other.filter(|other| rng.coin(0.5) && own.is_none_or(|own| own.0 < other.0)) {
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
