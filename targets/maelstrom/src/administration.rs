//! The optional requests that Maelstrom does not have: for the status of a node, a snapshot and a hand-over.
//! One client of its own sends them all.

use crate::message::{Address, Breach, Message, quote};
use crate::nodes::Stage;
use crate::programs::{Event, Programs};
use cluster::{AdminRequest, Cluster, ClusterEvent, Ending, Execution, Numbers, SharedAnswer, StatusRules};
use history::NodeId;
use serde_json::{Value, json};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of that client.
pub const ADMINISTRATOR: u32 = 1_000_000_000;
/// The time between two requests for the status, and the same while a scenario waits for a leader.
const INTERVAL: Duration = Duration::from_millis(100);
pub const CLOSE_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct Administration {
    rules: StatusRules,
    /// The last status of each node that runs.
    pub numbers: BTreeMap<NodeId, Numbers>,
    /// The nodes that have not answered their last request for it.
    asked: Vec<NodeId>,
    pub is_watching: Cell<bool>,
    /// The ticks of [`CLOSE_INTERVAL`] so far.
    ticks: u128,
    last_id: u64,
    /// The other requests without a reply, by their ids.
    open: BTreeMap<u64, SharedAnswer>,
}

impl Administration {
    /// Notes that the process of a node has ended.
    pub fn end_process(&mut self, node: NodeId) {
        self.rules.end_process(node);
        self.numbers.remove(&node);
        self.asked.retain(|asked| *asked != node);
    }
}

impl Programs {
    /// Requests the status of the nodes that serve, and schedules the next request.
    pub(crate) fn request_status(&mut self) {
        let administration = &mut self.administration;
        administration.ticks += 1;
        let is_due = administration.ticks.is_multiple_of(INTERVAL.as_nanos() / CLOSE_INTERVAL.as_nanos());
        if is_due || administration.is_watching.get() {
            for node in self.view().serving {
                if !self.administration.asked.contains(&node) {
                    self.administration.asked.push(node);
                    self.request(node, json!({"type": "status"}));
                }
            }
        }
        self.events.schedule(self.now() + CLOSE_INTERVAL, Event::RequestStatus);
    }

    pub(crate) fn administer(&mut self, node: NodeId, request: AdminRequest) -> Execution {
        if self.node(node).stage != Stage::Serving {
            return Execution::ended(Ending::Unreachable("the node does not run".to_owned()), String::new());
        }
        let mut body = json!({"type": request.name()});
        if let Some(subject) = request.subject() {
            body["node"] = self.name(subject).into();
        }
        let answer = SharedAnswer::default();
        let id = self.request(node, body);
        self.administration.open.insert(id, answer.clone());
        Execution { answer, task: None }
    }

    fn request(&mut self, node: NodeId, mut body: Value) -> u64 {
        self.administration.last_id += 1;
        let id = self.administration.last_id;
        body["msg_id"] = id.into();
        self.send(Message::new(Address::Client(ADMINISTRATOR), Address::Node(node), &body));
        id
    }

    /// Handles a message to the administrator. A node may send its status at any time.
    pub(crate) fn receive_as_administrator(&mut self, node: NodeId, message: &Message) {
        let reply: Value = serde_json::from_str(&message.body).unwrap_or_default();
        let id = reply["in_reply_to"].as_u64().unwrap_or_default();
        if let Some(answer) = self.administration.open.remove(&id) {
            let mut answer = answer.lock();
            answer.ending = Some(if reply["type"] == "error" { Ending::Failure } else { Ending::Success });
            answer.output = message.body.to_string();
            self.reported.push_back(ClusterEvent::Progress);
        } else if self.node(node).stage == Stage::Serving
            && let Err(why) = self.take_status(node, &reply)
        {
            let rule =
                "a node with \"status\" in `requests` answers it with `status_ok` and its numbers".to_owned();
            let sent = format!("{} sent {}", self.name(node), quote(&message.body));
            self.violate(&sent, Breach { name: "malformed message", why, rule });
        }
    }

    fn take_status(&mut self, node: NodeId, reply: &Value) -> Result<(), String> {
        let mut numbers = Numbers::default();
        for field in Numbers::FIELDS.into_iter().filter(|field| !reply[field].is_null()) {
            numbers.set(field, &reply[field])?;
        }
        if numbers.leader.is_none() || numbers.progress().is_none() {
            return Err("it lacks `leader`, or both `commit` and `applied`".to_owned());
        }

        let Administration { rules, numbers: all, asked, is_watching, .. } = &mut self.administration;
        asked.retain(|asked| *asked != node);
        if let Err(violation) =
            rules.check(node, &numbers, |node| self.names[usize::from(node.0 - 1)].clone())
        {
            self.is_violated = true;
            self.reported.push_back(ClusterEvent::Violated(violation));
        }
        if is_watching.get() && all.get(&node).and_then(|last| last.leader) != numbers.leader {
            self.reported.push_back(ClusterEvent::Progress);
        }
        all.insert(node, numbers);
        Ok(())
    }
}
