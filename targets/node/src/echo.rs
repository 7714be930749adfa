//! The smallest possible protocol core, for testing drivers: a register that sends each write to its peers.

use history::{Call, CallId, CallKind, InvariantViolation, NodeId, ProcessId, Rng, Time, Value};
use protocols::catalog::ProtocolInfo;
use protocols::{ClusterInvariants, Effect, Input, Options, Protocol, Role, Status, Store};

/// The id of every call, because registers do not distinguish the calls of different clients.
const CALL_ID: CallId = CallId { process: ProcessId(0), number: 0 };

/// The protocol core ([`Protocol`]) with which drivers are tested: a register that sends each write to its
/// peers, which ignore it.
#[derive(Debug)]
pub struct Echo {
    me: NodeId,
    nodes: Vec<NodeId>,
    store: Store,
    /// The number of messages that this node has received from itself.
    pub messages_from_itself: u64,
    /// The number of messages that this node has received from peers.
    pub messages_from_peers: u64,
    stopped: bool,
}

/// The invariants of [`Echo`], which has none. Every protocol must name a type for them.
#[derive(Debug, Default)]
pub struct NoInvariants;

impl ClusterInvariants<Echo> for NoInvariants {
    fn observe(&mut self, _: NodeId, _: Option<&Echo>) -> Result<(), Box<InvariantViolation>> {
        Ok(())
    }
}

impl Protocol for Echo {
    type Message = Value;
    type Record = Call;
    type Invariants = NoInvariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "echo",
        about: "a register without agreement",
        serves: &[CallKind::Read, CallKind::Write, CallKind::Cas],
        guarantees: &[],
        tolerates: &[],
        detects_retries: false,
    };

    fn boot(me: NodeId, nodes: &[NodeId], disk: Vec<Call>, _: Options, _: Time, _: Rng) -> Echo {
        let mut store = Store::default();
        for call in &disk {
            store.execute(CALL_ID, call);
        }
        Echo {
            me,
            nodes: nodes.to_vec(),
            store,
            messages_from_itself: 0,
            messages_from_peers: 0,
            stopped: false,
        }
    }

    fn handle(&mut self, _: Time, input: Input<Value>, out: &mut Vec<Effect<Value, Call>>) {
        match input {
            Input::Message { from, .. } if from == self.me => self.messages_from_itself += 1,
            Input::Message { .. } => self.messages_from_peers += 1,
            Input::Request { id, call, .. } => {
                if let Call::Write { value, .. } = call {
                    out.push(Effect::Persist(call.clone()));
                    out.extend(self.nodes.iter().map(|to| Effect::Send { to: *to, message: value }));
                }
                out.push(Effect::Reply { id, outcome: self.store.execute(CALL_ID, &call) });
            }
            Input::Wake | Input::Change(_) => {}
            Input::Stop => self.stopped = true,
        }
    }

    fn alarm(&self) -> Option<Time> {
        None
    }

    fn status(&self) -> Status {
        let committed = self.messages_from_peers;
        Status { role: Role::Leader, term: 1, leader: Some(self.me), committed, stopped: self.stopped }
    }
}
