//! Reads and changes the members of the cluster, and requests the operations of its life cycle: by commands
//! of the definition, or by the system's API. This code runs in the node's supervisor, because the commands
//! are installed where the node runs.

use crate::definition::life_cycle::{Action, LifeCycle, method_and_path};
use crate::definition::sections::{MembersDefinition, MembersDriver};
use crate::drivers::etcd::members::MembersConnection;
use crate::drivers::http_connection::{HttpConnection, Request};
use crate::variables::{NodeVariables, Variables};
use crate::{command, probe};
use cluster::AdminRequest;
use history::wording::shortened;
use history::{Membership, MembershipChange, NodeId};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// How long a command may take.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a driver may take. A node without connection to the others should not delay the requests to them.
const DRIVER_TIMEOUT: Duration = Duration::from_millis(1500);

/// How to read and change the members of the cluster, and which nodes can be members.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MembersSpec {
    /// The commands, or the interface of the system.
    pub definition: MembersDefinition,
    /// The other operations.
    pub life_cycle: LifeCycle,
    /// All nodes, including those that are not members.
    pub nodes: Vec<NodeVariables>,
}

/// Reads and changes members on behalf of the harness, on one node.
pub struct Administrator {
    /// How to read and change the members.
    pub spec: MembersSpec,
    /// The variables of the node.
    pub variables: Variables,
    /// The node's address for clients.
    pub clients: SocketAddr,
}

impl Administrator {
    pub async fn within_limit<T>(&self, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let (limit, what) = match self.spec.definition.driver {
            Some(_) => (DRIVER_TIMEOUT, "the system's interface for members"),
            None => (COMMAND_TIMEOUT, "the command in [members]"),
        };
        match timeout(limit, work).await {
            Ok(result) => result,
            Err(_) => Err(format!("{what} took longer than {limit:?}, which is a fixed limit")),
        }
    }

    pub async fn read(&self) -> Result<Membership, String> {
        let MembersSpec { definition, nodes, .. } = &self.spec;
        let mut members = Membership::default();
        match &definition.driver {
            Some(MembersDriver::Etcd) => {
                let reported = MembersConnection::open(self.clients).await?.list().await?;
                for node in nodes {
                    let url = self.peer_url(node)?;
                    match reported.iter().find(|member| member.has_url(&url)) {
                        Some(member) if member.is_voter => members.voters.push(NodeId(node.id)),
                        Some(_) => members.learners.push(NodeId(node.id)),
                        None => {}
                    }
                }
            }
            None => {
                let output = self.run(&definition.list, None).await?;
                let named = nodes.iter().filter(|node| is_named(node, &output));
                members.voters = named.map(|node| NodeId(node.id)).collect();
                if members.voters.is_empty() {
                    return Err(format!(
                        "`list` printed neither the name nor the address of a node: {output:?}"
                    ));
                }
            }
        }
        // A cluster without members could not have answered.
        if members.voters.is_empty() { Err("no node is among the members".to_owned()) } else { Ok(members) }
    }

    pub async fn change(&self, change: MembershipChange) -> Result<(), String> {
        let (MembershipChange::Add(node) | MembershipChange::Remove(node)) = change;
        let subject = self.node(node)?;
        let MembersDefinition { driver, add, remove, .. } = &self.spec.definition;
        match (driver, change) {
            (Some(MembersDriver::Etcd), MembershipChange::Add(_)) => {
                MembersConnection::open(self.clients).await?.add(&self.peer_url(subject)?, false).await
            }
            (Some(MembersDriver::Etcd), MembershipChange::Remove(_)) => {
                MembersConnection::open(self.clients).await?.remove(&self.peer_url(subject)?).await
            }
            // Nodes of such a system join by themselves.
            (None, MembershipChange::Add(_)) if add.is_empty() => Ok(()),
            (None, MembershipChange::Add(_)) => self.run(add, Some(subject)).await.map(drop),
            (None, MembershipChange::Remove(_)) => self.run(remove, Some(subject)).await.map(drop),
        }
    }

    /// Requests an operation from this node.
    pub async fn administer(&self, request: AdminRequest) -> Result<(), String> {
        let subject = request.subject().map(|node| self.node(node)).transpose()?;
        match (self.spec.life_cycle.action(request), self.spec.definition.driver, subject) {
            (Some(Action::Command(words)), ..) => self.run(words, subject).await.map(drop),
            (Some(Action::Request { http, body, port }), ..) => {
                let sent = timeout(COMMAND_TIMEOUT, self.send([http, body], port.as_deref(), subject)).await;
                sent.unwrap_or_else(|_| Err(format!("no response within {COMMAND_TIMEOUT:?}")))
            }
            (None, Some(MembersDriver::Etcd), Some(subject)) => {
                let url = self.peer_url(subject)?;
                self.within_limit(async {
                    MembersConnection::open(self.clients).await?.administer(request, &url).await
                })
                .await
            }
            _ => Err(format!("[lifecycle] has no command `{}`", request.name())),
        }
    }

    /// Sends an HTTP request with this first line and body, which concerns the node `subject`.
    async fn send(
        &self,
        texts: [&str; 2],
        port: Option<&str>,
        subject: Option<&NodeVariables>,
    ) -> Result<(), String> {
        let [line, body] = texts.map(|text| self.variables.render_for(text, subject));
        let (line, body) = (line?, body?);
        let (method, path) = method_and_path(&line)?;
        let mut headers = http::HeaderMap::new();
        if body.starts_with(['{', '[']) {
            headers.insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static("application/json"));
        }
        let request = Request { method, path: path.to_owned(), headers, body: body.into() };

        let address = port.and_then(|port| self.variables.address(port)).unwrap_or(self.clients);
        let response = async { HttpConnection::open(address).await?.send(request).await };
        let response = response.await.map_err(|error| format!("{line}: {error}"))?;
        if (200..300).contains(&response.status) {
            return Ok(());
        }
        Err(format!("{line} has the status {}: {}", response.status, shortened(response.text.trim(), 200)))
    }

    fn node(&self, node: NodeId) -> Result<&NodeVariables, String> {
        let found = self.spec.nodes.iter().find(|known| known.id == node.0);
        found.ok_or_else(|| format!("there is no node {node}"))
    }

    fn peer_url(&self, node: &NodeVariables) -> Result<String, String> {
        let url = self.spec.definition.peer_url.as_deref().unwrap_or_default();
        self.variables.render_for(url, Some(node))
    }

    /// Runs a command, which concerns the node `subject`, and returns its output.
    async fn run(&self, texts: &[String], subject: Option<&NodeVariables>) -> Result<String, String> {
        let words = self.variables.render_command(texts, subject)?;
        let home = self.variables.home.clone();
        command::on_blocking_thread(move || probe::run(&words, &home, COMMAND_TIMEOUT)).await
    }
}

/// Returns whether a text contains the name or the address of a node as a whole word.
fn is_named(node: &NodeVariables, text: &str) -> bool {
    has_word(text, &node.name) || has_word(text, &node.ip.to_string())
}

fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        let before = &text[..at];
        let after = &text[at + word.len()..];
        !before.ends_with(is_part_of_word) && !after.starts_with(is_part_of_word)
    })
}

fn is_part_of_word(character: char) -> bool {
    character.is_alphanumeric() || "-_.".contains(character)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u16) -> NodeVariables {
        NodeVariables::at(id, [10, 0, 0, id as u8])
    }

    #[test]
    fn members_are_found_by_name_or_address_in_the_output_of_many_tools() {
        let members =
            |output: &str| -> Vec<u16> { (1..=12).filter(|id| is_named(&node(*id), output)).collect() };
        assert_eq!(members("n1\nn2\nn12\n"), [1, 2, 12]);
        assert_eq!(members("Node  Address        Voter\na     10.0.0.11:8300  true\n"), [11]);
        assert_eq!(members("[rabbit@n3,'kv-n4',n5.local]"), [3]);
    }

    fn administrator(commands: &str) -> Administrator {
        let variables = Variables { home: "/".into(), ..Variables::of_first(vec![node(1)]) };
        let spec = MembersSpec {
            definition: toml::from_str(commands).unwrap(),
            life_cycle: LifeCycle::default(),
            nodes: vec![node(1), node(4)],
        };
        Administrator { spec, variables, clients: "127.0.0.1:1".parse().unwrap() }
    }

    #[tokio::test]
    async fn commands_read_and_change_the_members() {
        let members = administrator(
            r#"
            list = ["sh", "-c", "echo {{ name }} and n4 in $PWD"]
            add = ["test", "{{ node.name }} of {{ name }}", "=", "n4 of n1"]
            remove = ["sh", "-c", "echo {{ node.ip }} stores data >&2; exit 3"]"#,
        );
        assert_eq!(members.read().await.unwrap().voters, [NodeId(1), NodeId(4)]);
        assert_eq!(members.change(MembershipChange::Add(NodeId(4))).await, Ok(()));
        let refused = members.change(MembershipChange::Remove(NodeId(4))).await.unwrap_err();
        assert!(refused.contains("10.0.0.4 stores data"), "{refused}");
        let silent = administrator("list = [\"true\"]\nremove = [\"true\"]").read().await.unwrap_err();
        assert!(silent.contains("neither the name nor the address"), "{silent}");
    }
}
