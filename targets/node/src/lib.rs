//! # The reference node
//!
//! Runs a protocol core with real sockets, a log on disk and a real clock. To the harness it is a system
//! under test like any other, and it does not depend on the harness.
//!
//! One task owns the core. It waits for events in one function and applies them in another, which never
//! blocks. The disk has its own thread, so that the core continues to receive messages during a sync.

mod any_protocol;
mod args;
mod driver;
mod error;
mod event;
mod lease;
mod log_writer;
mod message_log;
mod node;
mod outbox;
mod parent;
mod sockets;
mod wal;

#[cfg(test)]
mod echo;

pub use args::{NodeArgs, Peer, Ports};
pub use error::NodeError;
pub use lease::Lease;
pub use message_log::WallClock;
pub use parent::exit_with_parent;
pub use wal::WalError;

use any_protocol::AnyProtocol;
use protocols::Protocol;
use protocols::catalog::{self, PROTOCOLS, Visitor};

/// Runs a reference node in this process, until it receives SIGTERM, its parent process exits or it fails.
///
/// `clock` returns the time since 1970 in nanoseconds for the log of messages. Clock faults should not affect
/// it.
///
/// A panic in any thread ends the process with status 101: a node must not continue without one of its parts.
///
/// # Errors
/// If the arguments are invalid, the parent has exited, the log is damaged, or the disk or the network fails.
pub fn run(args: NodeArgs, clock: WallClock) -> Result<(), NodeError> {
    parent::exit_with_parent(args.parent)?;
    end_on_panic();
    log_to_stderr();
    let protocol = catalog::visit(&args.protocol, EraseType).ok_or_else(|| {
        let names: Vec<&str> = PROTOCOLS.iter().map(|entry| entry.name).collect();
        let other = &args.protocol;
        let names = names.join(", ");
        NodeError::Usage(format!("there is no protocol {other:?}; available: {names}"))
    })?;
    node::run(protocol, &args, clock)
}

/// The catalogue visitor that turns the selected protocol into an [`AnyProtocol`].
struct EraseType;

impl Visitor for EraseType {
    type Out = AnyProtocol;

    fn visit<P: Protocol>(self) -> AnyProtocol {
        AnyProtocol::of::<P>()
    }
}

/// Makes a panic in any thread end the process with status 101.
fn end_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(101);
    }));
}

fn log_to_stderr() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("TRIBUNAL_NODE_LOG");
    let filter = filter.unwrap_or_else(|_| "info".into());
    let logger = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_target(false);
    // If the calling program has installed a logger already, that one is used.
    let _already = logger.with_writer(std::io::stderr).try_init();
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, exit};
    use std::thread;

    /// The environment variable that marks the copy of this program that the test below starts.
    const COPY: &str = "TRIBUNAL_TEST_PANIC";

    #[test]
    fn a_panic_in_any_thread_ends_the_process() {
        if std::env::var_os(COPY).is_some() {
            end_on_panic();
            let _panicked = thread::spawn(|| panic!("on purpose")).join();
            exit(0);
        }
        let mut copy = Command::new(std::env::current_exe().unwrap());
        copy.args(["--exact", "tests::a_panic_in_any_thread_ends_the_process", "--nocapture"]).env(COPY, "1");
        assert_eq!(copy.output().unwrap().status.code(), Some(101));
    }
}
