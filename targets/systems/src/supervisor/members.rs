//! Reads and changes the members of the cluster for the harness: by commands of the definition, or by the
//! system's membership API. This code runs in the node's supervisor, because the commands are installed where
//! the node runs.

use crate::definition::sections::{MembersDefinition, MembersDriver};
use crate::drivers::etcd::members::MembersConnection;
use crate::variables::{NodeVariables, Variables};
use crate::{command, probe};
use history::{Membership, MembershipChange, NodeId};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::timeout;

/// How long a command may take.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a driver may take. A node without connection to the others should not delay the requests to them.
const DRIVER_TIMEOUT: Duration = Duration::from_millis(1500);

/// A request to the supervisor of a node, as one line of JSON: to change the members or, without a change, to
/// read them. The response to a change is a `Result<(), String>`.
/// The response to a read is a `Result<Membership, String>`.
pub type MembersRequest = Option<MembershipChange>;

/// How to read and change the members of the cluster, and which nodes can be members.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MembersSpec {
    /// The commands, or the interface of the system.
    pub definition: MembersDefinition,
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
    /// Starts a thread that answers the requests on the connections that are sent to it.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub fn start(self) -> io::Result<UnboundedSender<TcpStream>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (sender, mut connections) = unbounded_channel();
        let administrator = Arc::new(self);
        let serve = async move {
            while let Some(stream) = connections.recv().await {
                let administrator = Arc::clone(&administrator);
                tokio::spawn(async move {
                    // The harness may have stopped waiting.
                    let _gone = administrator.respond(stream).await;
                });
            }
        };
        thread::Builder::new().name("members".to_owned()).spawn(move || runtime.block_on(serve))?;
        Ok(sender)
    }

    /// Answers the request on a connection, if there is one: most connections only receive the node's status.
    async fn respond(&self, stream: TcpStream) -> io::Result<()> {
        stream.set_nonblocking(true)?;
        let mut stream = BufReader::new(tokio::net::TcpStream::from_std(stream)?);
        let mut line = String::new();
        if stream.read_line(&mut line).await? == 0 {
            return Ok(());
        }
        let response = match serde_json::from_str::<MembersRequest>(&line)? {
            Some(change) => serde_json::to_string(&self.within_limit(self.change(change)).await),
            None => serde_json::to_string(&self.within_limit(self.read()).await),
        };
        stream.write_all((response? + "\n").as_bytes()).await
    }

    async fn within_limit<T>(&self, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let (limit, what) = match self.spec.definition.driver {
            Some(_) => (DRIVER_TIMEOUT, "the system's interface for members"),
            None => (COMMAND_TIMEOUT, "the command in [members]"),
        };
        match timeout(limit, work).await {
            Ok(result) => result,
            Err(_) => Err(format!("{what} took longer than {limit:?}, which is a fixed limit")),
        }
    }

    async fn read(&self) -> Result<Membership, String> {
        let MembersSpec { definition, nodes } = &self.spec;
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

    async fn change(&self, change: MembershipChange) -> Result<(), String> {
        let (MembershipChange::Add(node) | MembershipChange::Remove(node)) = change;
        let subject = self.spec.nodes.iter().find(|known| known.id == node.0);
        let subject = subject.ok_or_else(|| format!("there is no node {node}"))?;
        let MembersDefinition { driver, add, remove, .. } = &self.spec.definition;
        match (driver, change) {
            (Some(MembersDriver::Etcd), MembershipChange::Add(_)) => {
                MembersConnection::open(self.clients).await?.add(&self.peer_url(subject)?).await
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
    use std::io::{BufRead, Write};
    use std::net::TcpListener;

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

    /// Sends a request to an administrator with these commands, as the harness does, and returns the
    /// response.
    fn ask(commands: &str, request: &str) -> String {
        let variables = Variables { home: "/".into(), ..Variables::of_first(vec![node(1)]) };
        let spec =
            MembersSpec { definition: toml::from_str(commands).unwrap(), nodes: vec![node(1), node(4)] };
        let clients = "127.0.0.1:1".parse().unwrap();
        let connections = Administrator { spec, variables, clients }.start().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        connections.send(listener.accept().unwrap().0).unwrap();
        writeln!(stream, "{request}").unwrap();
        let mut response = String::new();
        std::io::BufReader::new(stream).read_line(&mut response).unwrap();
        response.trim_end().to_owned()
    }

    #[test]
    fn commands_read_and_change_the_members() {
        let commands = r#"
            list = ["sh", "-c", "echo {{ name }} and n4 in $PWD"]
            add = ["test", "{{ node.name }} of {{ name }}", "=", "n4 of n1"]
            remove = ["sh", "-c", "echo {{ node.ip }} stores data >&2; exit 3"]"#;
        assert_eq!(ask(commands, "null"), r#"{"Ok":{"version":0,"voters":[1,4],"learners":[]}}"#);
        assert_eq!(ask(commands, r#"{"Add":4}"#), r#"{"Ok":null}"#);
        let refused = ask(commands, r#"{"Remove":4}"#);
        assert!(refused.contains("10.0.0.4 stores data") && refused.starts_with(r#"{"Err""#), "{refused}");
        let silent = ask("list = [\"true\"]\nremove = [\"true\"]", "null");
        assert!(silent.contains("neither the name nor the address"), "{silent}");
    }
}
