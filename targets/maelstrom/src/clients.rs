//! The clients. `c0` sends `init` and `topology`; process `p` of the history is the client `p + 1`.
//!
//! A client has at most one open call, which may need several requests in turn. Its `Session` returns the
//! next step: another request, or the outcome. Only a reply to the latest request counts. A call that is
//! still open at its timeout has an unknown outcome.

use crate::calls::{Session, Step};
use crate::message::{Address, Message, quote};
use crate::nodes::Stage;
use crate::programs::{Event, Programs};
use cluster::{Cluster, ClusterEvent};
use history::{Call, FailReason, NodeId, Outcome, ProcessId, UnknownReason};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// The client that prepares nodes.
pub const SETUP: u32 = 0;

#[derive(Default)]
pub struct Clients {
    all: BTreeMap<ProcessId, Client>,
    /// The number of calls so far, which also numbers them.
    calls: u64,
    stray: Option<StrayMessages>,
}

/// The messages to clients that answer no request.
struct StrayMessages {
    count: u64,
    /// A description of the first.
    first: String,
}

#[derive(Default)]
struct Client {
    session: Session,
    /// The `msg_id` of its last request.
    last_id: u64,
    open: Option<OpenCall>,
}

struct OpenCall {
    number: u64,
    node: NodeId,
    call: Call,
    /// Its last request.
    request: Value,
    /// Its outcome, if it needs no request.
    known: Option<Outcome>,
}

impl Clients {
    /// Returns a remark if messages to clients were ignored.
    pub fn remark(&self) -> Option<String> {
        let StrayMessages { count, first } = self.stray.as_ref()?;
        Some(format!(
            "{count} messages to clients were ignored, because they answer no request: `in_reply_to` must be the `msg_id` of one. The \
             first: {first}"
        ))
    }
}

impl Programs {
    pub(crate) fn begin_call(&mut self, process: ProcessId, node: NodeId, call: Call, timeout: Duration) {
        let is_serving = self.node(node).stage == Stage::Serving;
        let now = self.now();
        let client = self.clients.all.entry(process).or_default();
        let unreachable = Step::Done(Outcome::Fail(FailReason::Unreachable));
        let step = if is_serving { client.session.begin(&call, &self.config.workload) } else { unreachable };
        let known = if let Step::Done(outcome) = &step { Some(outcome.clone()) } else { None };
        // Even a call without a request takes a moment, or clients without a limit on their rate would let no
        // time pass.
        let number = self.clients.calls;
        let end = now + if known.is_some() { Duration::from_millis(1) } else { timeout };
        client.open = Some(OpenCall { number, node, call, request: Value::Null, known });
        self.clients.calls += 1;
        self.events.schedule(end, Event::Timeout(process, number));
        if let Step::Request(_) = step {
            self.take_step(process, step);
        }
    }

    fn take_step(&mut self, process: ProcessId, step: Step) {
        let Some(client) = self.clients.all.get_mut(&process) else { return };
        match (step, &mut client.open) {
            (Step::Request(mut request), Some(open)) => {
                client.last_id += 1;
                request["msg_id"] = client.last_id.into();
                let message =
                    Message::new(Address::Client(process.0 + 1), Address::Node(open.node), &request);
                open.request = request;
                self.send(message);
            }
            (Step::Done(outcome), open @ Some(_)) => {
                *open = None;
                self.reported.push_back(ClusterEvent::Completed { process, outcome });
            }
            (_, None) => {}
        }
    }

    pub(crate) fn time_out(&mut self, process: ProcessId, number: u64) {
        if let Some(client) = self.clients.all.get(&process)
            && let Some(open) = &client.open
            && open.number == number
        {
            let outcome = open.known.clone().unwrap_or(Outcome::Unknown(UnknownReason::Timeout));
            self.take_step(process, Step::Done(outcome));
        }
    }

    pub(crate) fn receive_reply(&mut self, client: u32, message: &Message) {
        let reply: Value = serde_json::from_str(&message.body).unwrap_or_default();
        let id = reply["in_reply_to"].as_u64();
        // For `SETUP` this wraps to a process that does not exist, so only `continue_setup` sees the reply.
        let process = ProcessId(client.wrapping_sub(1));
        let last_id = self.clients.all.get(&process).map_or(0, |client| client.last_id);
        let is_answer = match (client, message.from) {
            (SETUP, Address::Node(node)) => self.continue_setup(node, &reply, message),
            _ => id.is_some_and(|id| (1..=last_id).contains(&id)),
        };
        if !is_answer {
            match &mut self.clients.stray {
                Some(stray) => stray.count += 1,
                None => {
                    self.clients.stray =
                        Some(StrayMessages { count: 1, first: self.describe_reply(client, message) })
                }
            }
        }

        // Late and repeated replies are ignored.
        if id != Some(last_id) {
            return;
        }
        let Some(Client { session, open: Some(open), .. }) = self.clients.all.get_mut(&process) else {
            return;
        };
        if open.known.is_none() {
            match session.receive(&open.call, &open.request, &reply, &self.config.workload) {
                Ok(step) => self.take_step(process, step),
                Err(breach) => self.violate(&self.describe_reply(client, message), breach),
            }
        }
    }

    fn describe_reply(&self, client: u32, message: &Message) -> String {
        format!("{} sent c{client} {}", message.from.name(&self.names), quote(&message.body))
    }
}
