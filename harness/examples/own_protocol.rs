//! Puts a protocol of one's own into the simulator, searches 1,000 seeds for its bug, and shrinks the run
//! that shows it.
#![cfg(test)]
use std::{collections::BTreeMap, time::Duration};
use tribunal::history::{Call, CallKind, FailReason, Key, NodeId, Outcome, Reply, Rng, Time, Value};
use tribunal::protocols::{Effect, Input, Options, Protocol, Role, Status, catalog::ProtocolInfo};

/// Registers that acknowledge a write before the other nodes have it.
struct Eager(Vec<NodeId>, BTreeMap<Key, Value>);

impl Protocol for Eager {
    type Message = (Key, Value);
    type Record = ();
    type Invariants = ();
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "eager",
        about: "sends writes to all nodes",
        serves: &[CallKind::Read, CallKind::Write, CallKind::Cas],
        guarantees: &["linearizable"],
        tolerates: &[],
        detects_retries: false,
    };

    fn boot(me: NodeId, nodes: &[NodeId], _: Vec<()>, _: Options, _: Time, _: Rng) -> Eager {
        Eager(nodes.iter().copied().filter(|node| *node != me).collect(), BTreeMap::new())
    }
    fn handle(&mut self, _: Time, input: Input<(Key, Value)>, out: &mut Vec<Effect<(Key, Value), ()>>) {
        let Input::Request { id, call, .. } = input else {
            return self.1.extend(if let Input::Message { message, .. } = input {
                Some(message)
            } else {
                None
            });
        };
        let outcome = match call {
            Call::Read { key } => Outcome::Ok(Reply::Read(self.1.get(&key).copied())),
            Call::Write { key, value } => {
                self.1.insert(key, value);
                out.extend(self.0.iter().map(|to| Effect::Send { to: *to, message: (key, value) }));
                Outcome::Ok(Reply::Done)
            }
            _ => Outcome::Fail(FailReason::Unserved),
        };
        out.push(Effect::Reply { id, outcome });
    }
    fn alarm(&self) -> Option<Time> {
        None
    }
    fn status(&self) -> Status {
        Status { role: Role::Leader, term: 0, leader: None, committed: 0, stopped: false }
    }
}

#[test]
fn a_stale_read_is_found_and_shrunk() -> Result<(), tribunal::HarnessError> {
    let test =
        tribunal::Test::of_protocol::<Eager>().nemesis("partition").time_limit(Duration::from_millis(300));
    let smallest = test.sweep(1..=1000)?.expect("some seed shows the bug").shrink()?;
    assert!(smallest.history.ops().len() <= 4, "{smallest}");
    Ok(())
}
