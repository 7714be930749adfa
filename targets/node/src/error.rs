//! The errors with which a node exits.

use crate::WalError;

/// An error because of which a reference node exits.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The command line arguments are invalid, for the reason in this text.
    #[error("{0}")]
    Usage(String),
    /// The process with this id, which started the node, had already exited, so the node exits as well.
    #[error("process {0}, which started this node, has exited")]
    ParentExited(i32),
    /// The node's write-ahead log cannot be used.
    #[error(transparent)]
    Log(#[from] WalError),
    /// The operating system refused something else that the node needs, such as a port.
    #[error("cannot {doing}: {source}")]
    System {
        /// What the node was doing, in words that complete "cannot …": "listen on 127.0.0.1:80".
        doing: String,
        /// The error of the operating system.
        source: std::io::Error,
    },
}

impl NodeError {
    /// Returns the exit status by which the process reports this error. As in sysexits.h, it is 65 for a log
    /// that is damaged or has another format, and 74 for a failing disk or a locked log. It is 254 for
    /// invalid arguments, and otherwise 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            NodeError::Usage(_) => 254,
            NodeError::Log(WalError::Corrupt { .. } | WalError::Incompatible { .. }) => 65,
            NodeError::Log(WalError::Disk { .. } | WalError::Locked { .. }) => 74,
            NodeError::ParentExited(_) | NodeError::System { .. } => 1,
        }
    }

    /// Returns a function that converts an error of the operating system. `doing` is what the node was doing,
    /// in words that complete "cannot …".
    pub(crate) fn system(doing: impl Into<String>) -> impl FnOnce(std::io::Error) -> NodeError {
        let doing = doing.into();
        |source| NodeError::System { doing, source }
    }
}
