//! What Tribunal's crates share about clusters. It may change in any version.

use crate::{Abilities, Cluster, ClusterEvent};
use history::internal::{Fact, FaultResult, Kind};
use history::{Fault, MessageKind, ProcessId, Time};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Returns a folder of Tribunal in the user's cache; `None` if the user has no home directory.
pub fn cache_folder(name: &str) -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")))?;
    Some(cache.join("tribunal").join(name))
}

/// Something that a node has done, with its content as text. A sequence diagram shows some of these.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Traced {
    pub time: Time,
    /// The name of the node, or of a service that nodes use.
    pub node: String,
    pub activity: Activity,
    pub text: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Activity {
    /// It has sent a message. `arrives` is `None` if no running node has received it.
    Sent { to: String, arrives: Option<Time> },
    /// It has written a record. `synced` is `None` if the node has not completed a sync since.
    Wrote { synced: Option<Time> },
    /// It has received the request of a client, perhaps after a redirect.
    Served(ProcessId),
}

/// Marks the records at these places of a trace as synced.
pub fn mark_synced(trace: &mut [Traced], places: impl IntoIterator<Item = usize>, time: Time) {
    for place in places {
        trace[place].activity = Activity::Wrote { synced: Some(time) };
    }
}

/// The faults of any kind that a cluster supports.
#[derive(Debug, Clone, Default)]
pub struct FaultSupport {
    /// For each kind that the cluster knows, `Ok` if it can be injected; otherwise the reason and what to do
    /// instead.
    pub kinds: BTreeMap<Kind, Result<(), String>>,
    /// The kinds of messages between nodes, if the cluster can distinguish them.
    pub messages: Vec<MessageKind>,
}

impl From<Abilities> for FaultSupport {
    fn from(Abilities { faults, messages, .. }: Abilities) -> FaultSupport {
        FaultSupport {
            kinds: faults.into_iter().map(|(kind, result)| (kind.into(), result)).collect(),
            messages,
        }
    }
}

impl FaultSupport {
    /// Returns what a cluster supports.
    pub fn of(cluster: &dyn Cluster) -> FaultSupport {
        FaultSupport::from(cluster.abilities()).with_named(cluster.named_faults())
    }

    /// Adds what [`Cluster::named_faults`] has returned.
    #[must_use]
    pub fn with_named(mut self, named: NamedFaults) -> FaultSupport {
        self.kinds.extend(named.into_iter().map(|(name, result)| (Kind::built_in(name), result)));
        self
    }

    /// Checks that faults of a kind can be injected. The definition of a system vouches for its own.
    ///
    /// # Errors
    /// If they cannot: why, and what to do about it.
    pub fn check(&self, kind: &Kind) -> Result<(), String> {
        match self.kinds.get(kind) {
            Some(result) => result.clone(),
            None if kind.is_own() => Ok(()),
            None => Err("this target does not support it".to_owned()),
        }
    }
}

/// For each kind of fault that [`Abilities`] cannot name, whether it can be injected.
pub type NamedFaults = Vec<(&'static str, Result<(), String>)>;

/// An event of a cluster, with what [`ClusterEvent`] has no place for.
#[derive(Debug)]
pub struct Reported {
    /// What has happened.
    pub event: ClusterEvent,
    /// The evidence as data, if a fault or a repair has taken effect.
    pub facts: Vec<Fact>,
}

impl Reported {
    /// Reports the result of a fault or a repair.
    pub fn injected(fault: Fault, mut result: FaultResult) -> Reported {
        let facts = match &mut result {
            FaultResult::Installed(evidence) => std::mem::take(&mut evidence.facts),
            FaultResult::Skipped(_) | FaultResult::Doubtful(_) => Vec::new(),
        };
        Reported { event: ClusterEvent::Injected { fault, result: result.into() }, facts }
    }
}

impl From<ClusterEvent> for Reported {
    fn from(event: ClusterEvent) -> Reported {
        Reported { event, facts: Vec::new() }
    }
}

/// What commands of the user need to know about nodes that an orchestrator runs.
#[derive(Debug, Clone, Default)]
pub struct Orchestration {
    /// The environment variables with the namespace and the addresses of Services.
    pub environment: Vec<(String, String)>,
    /// When a pod or a Service has last sent data to this machine.
    pub last_answer: std::sync::Arc<std::sync::Mutex<Option<std::time::Instant>>>,
}

/// Why a compare-and-set has failed, if its driver cannot vouch for the value that it has found.
pub const CAS_MISMATCH: &str = "the register has another value";

/// The lowest [stage](crate::System::start_stage) that begins only after the cluster was
/// [initialised](crate::System::initialize).
pub const AFTER_INIT: usize = 1 << 30;

/// Returns the output of a program without the escape sequences by which terminals show colours and links.
pub fn without_colours(output: &str) -> String {
    // Line by line, so that a sequence without an end does not take the following lines with it.
    output.split_inclusive('\n').flat_map(anstream::adapter::strip_str).collect()
}

/// The statuses by which gRPC reports a failure, from the code 1 on.
pub const GRPC_FAILURES: &str = "cancelled unknown invalid-argument deadline-exceeded not-found already-exists permission-denied \
    resource-exhausted failed-precondition aborted out-of-range unimplemented internal unavailable data-loss unauthenticated";

/// Returns the code of such a status, from its name or its number.
pub fn grpc_code(text: &str) -> Option<u8> {
    let text = history::typed::name(text);
    GRPC_FAILURES
        .split(' ')
        .zip(1..=16_u8)
        .find(|(name, code)| *name == text || code.to_string() == text)
        .map(|(_, code)| code)
}

/// Returns the names and values in a text such as `Retry-After=2&Server=gateway`; `None` unless HTTP allows
/// all of them.
pub fn http_headers(text: &str) -> Option<Vec<(String, String)>> {
    const OF_FRAMING: [&str; 5] =
        ["connection", "content-length", "keep-alive", "transfer-encoding", "upgrade"];
    let header = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let is_name =
            !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
        let is_allowed =
            is_name && !OF_FRAMING.contains(&&*name.to_lowercase()) && !value.contains(char::is_control);
        if is_allowed { Some((name.to_owned(), value.trim().to_owned())) } else { None }
    };
    text.split('&').map(header).collect()
}

/// The version of the program, as a literal. The crates keep their own numbers, so that programs which depend
/// on them keep building.
#[doc(hidden)]
#[macro_export]
macro_rules! version {
    () => {
        "0.2.0"
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_of_a_coloured_log_stays() {
        for (output, text) in [
            ("\x1b[31mERROR\x1b[0m \x1b[38;5;208mé\x1b[m\n", "ERROR é\n"),
            ("\x1b[1mbold\x1b(B\x1b[m\tcell\r\n", "bold\tcell\r\n"),
            ("\x1b]8;;file:///a.rs\x1b\\a.rs\x1b]8;;\x1b\\:3", "a.rs:3"),
            ("\x1b]0;no end\nnext [31m", "next [31m"),
        ] {
            assert_eq!(without_colours(output), text, "{output:?}");
        }
    }
}
