//! Commands of the user, which a scenario sends beside the calls of clients: command lines, HTTP requests,
//! and statements for Redis, NATS or an SQL database. No checker reads their answers.

use crate::{BoxFuture, NodeConfig};
use history::NodeId;
use parking_lot::{Mutex, MutexGuard};
use std::any::Any;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The size of the longest output of a command, in bytes.
const MAX_OUTPUT: usize = 4 << 20;

/// A command without open values.
#[derive(Clone)]
pub enum Command {
    /// Runs a program with its arguments on a node.
    OnNode(NodeId, Vec<String>),
    /// Runs a program with its arguments where clients run.
    BesideClients(Vec<String>),
    /// Sends a request to a port of a node.
    Request(NodeId, Request),
    /// Reads the members of the cluster. The output has their numbers, with spaces between them.
    ReadMembers,
    /// Requests an operation of the life cycle from a node.
    Administer(NodeId, crate::AdminRequest),
}

/// A request to a port of a node.
#[derive(Clone)]
pub struct Request {
    /// The name or the number of the port; `None` for the port of clients.
    pub port: Option<String>,
    /// What is sent.
    pub content: Content,
}

/// The content of a [`Request`].
#[derive(Clone)]
pub enum Content {
    /// An HTTP request.
    Http {
        /// The method, such as `GET`.
        method: String,
        /// The path and the query.
        path: String,
        /// Each header with its value.
        headers: Vec<(String, String)>,
        /// The body.
        body: String,
    },
    /// A command of Redis with its arguments.
    Redis(Vec<String>, Session),
    /// A request to NATS: its subject and its payload.
    Nats(String, String, Session),
    /// SQL for PostgreSQL.
    Postgres(String, Session),
    /// SQL for MySQL.
    MySql(String, Session),
}

/// A connection that outlasts a statement. It is closed when the last clone is dropped.
#[derive(Clone, Default)]
pub struct Session {
    /// The connection of the driver, between two statements.
    pub connection: Arc<Mutex<Option<Box<dyn Any + Send>>>>,
    /// Whether the statement needs the connection of the last one, so that no new one may be opened.
    pub continues: bool,
}

/// What a command has returned so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Answer {
    /// `None` while it runs.
    pub ending: Option<Ending>,
    /// The standard output, the body, or the reply as text or JSON.
    pub output: String,
    /// The standard error, or the error of a statement.
    pub errors: String,
    /// The exit code of a program.
    pub exit: Option<i32>,
    /// The status of an HTTP response.
    pub status: Option<u16>,
}

/// How a command has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    /// With the exit code 0, a status from 200 to 299, or a reply that is no error.
    Success,
    /// With another exit code, status or reply.
    Failure,
    /// The node was not reached, for this reason, so the command has had no effect.
    Unreachable(String),
    /// There was no answer, for this reason. The command may have taken effect.
    Unknown(String),
    /// The test is wrong, for example because a program is missing. The text has cause and remedy.
    Impossible(String),
}

/// The answer to a command, which the task of the command completes while others read it.
#[derive(Debug, Clone, Default)]
pub struct SharedAnswer(Arc<Mutex<Answer>>);

impl SharedAnswer {
    /// Locks the answer.
    pub fn lock(&self) -> MutexGuard<'_, Answer> {
        self.0.lock()
    }

    /// Appends to the output and to the errors.
    ///
    /// # Errors
    /// If they become too long.
    pub fn append(&self, output: &str, errors: &str) -> Result<(), Ending> {
        let mut answer = self.lock();
        if answer.output.len() + answer.errors.len() + output.len() + errors.len() > MAX_OUTPUT {
            let limit = MAX_OUTPUT >> 20;
            let why = format!("its output has more than {limit} MiB, which is the limit; ask for less");
            return Err(Ending::Impossible(why));
        }
        answer.output.push_str(output);
        answer.errors.push_str(errors);
        Ok(())
    }
}

/// A command that was begun. Dropping this ends the command.
pub struct Execution {
    /// What the command has returned so far.
    pub answer: SharedAnswer,
    /// Ends the task of the command when it is dropped.
    pub task: Option<Box<dyn Send>>,
}

impl Execution {
    /// Returns a command that has ended at once.
    pub fn ended(ending: Ending, output: String) -> Execution {
        let answer = Answer { ending: Some(ending), output, ..Answer::default() };
        Execution { answer: SharedAnswer(Arc::new(Mutex::new(answer))), task: None }
    }
}

/// How a stopped node is started from now on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StartChange {
    /// Whether it begins with an empty data directory, as at its first start.
    pub wipes: bool,
    /// The settings that change, each with its value as the user has written it.
    pub settings: BTreeMap<String, String>,
}

/// What a [`System`](crate::System) offers for the commands of the user. Each future writes the output to the
/// answer, and returns how the command has ended. Dropping it ends the command.
pub trait Commands: Send + Sync {
    /// Fills in the variables of the node with this configuration.
    ///
    /// # Errors
    /// If the text has an unknown variable.
    fn render(&self, config: &NodeConfig, template: &str) -> Result<String, String>;

    /// Changes the next starts of a node.
    ///
    /// # Errors
    /// If a setting is unknown or invalid.
    fn change_start(&self, node: NodeId, change: &StartChange) -> Result<(), String>;

    /// Has the supervisor of a node run a program.
    fn run_on_node(&self, config: &NodeConfig, words: Vec<String>, answer: SharedAnswer)
    -> BoxFuture<Ending>;

    /// Runs a program as a child of this process.
    fn run_here(&self, words: Vec<String>, answer: SharedAnswer) -> BoxFuture<Ending>;

    /// Sends a request to a node. `ip` is its address for commands, if that differs from its own.
    fn send(
        &self,
        config: &NodeConfig,
        ip: Option<IpAddr>,
        request: Request,
        answer: SharedAnswer,
    ) -> BoxFuture<Ending>;
}
