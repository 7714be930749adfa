//! The subcommands of `tribunal for-pods`, which a run on Kubernetes starts itself.
//!
//! `serve` is the main process of a helper pod or of the relay, and listens on a Unix socket. `connect` runs
//! in the same pod through `kubectl exec`, and joins that socket with its standard input and output. `node`
//! starts the reference node in a pod of a StatefulSet. `warden` runs on the machine of the controller, and
//! cleans up the cluster if the controller is killed.

use super::footprint::Footprint;
use crate::controller_pipe::await_controller;
use crate::platforms::containers::helper_link;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::signal::Signal;
use std::error::Error;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// The first argument with which the program runs as one of these.
pub const COMMAND: &str = "for-pods";
/// The directory of the reference node's volume.
pub const DATA: &str = "/data";

/// A helper ends its faults and exits if its controller sends nothing for this long.
pub const LEASE: Duration = Duration::from_secs(20);
/// How long a helper waits for its controller at first.
const FIRST_LEASE: Duration = Duration::from_secs(180);
/// The name of the helper's socket, which only processes in its pod can reach.
const SOCKET: &str = "tribunal-helper";

/// Runs as one of these programs, if the arguments of this process request it.
pub fn run_program(arguments: &[OsString]) -> Option<ExitCode> {
    let words: Vec<&str> = arguments.iter().skip(1).map(|word| word.to_str()).collect::<Option<_>>()?;
    let ended = match words[..] {
        [COMMAND, "serve"] => serve(),
        [COMMAND, "connect"] => connect(),
        [COMMAND, "node", pod, commands] => node(pod, commands),
        [COMMAND, "warden", controller, footprint] => warden(controller, footprint),
        _ => return None,
    };

    match ended {
        Ok(()) => Some(ExitCode::SUCCESS),
        Err(why) => {
            let _unread = writeln!(io::stderr(), "{why}");
            Some(ExitCode::FAILURE)
        }
    }
}

/// Serves one controller as the first process of a container. So the faults also end when the pod is deleted.
fn serve() -> Result<(), Box<dyn Error>> {
    let signals = Signal::SIGTERM | Signal::SIGINT;
    signals.thread_block()?;
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(SOCKET)?)?;

    // A connection of the controller, or none after a signal.
    let (sender, events) = mpsc::channel();
    let signalled = sender.clone();
    thread::spawn(move || sender.send(listener.accept().ok().map(|(stream, _)| stream)));
    thread::spawn(move || signals.wait().map(|_| signalled.send(None)));
    let Ok(Some(stream)) = events.recv_timeout(FIRST_LEASE) else { return Ok(()) };

    stream.set_read_timeout(Some(LEASE))?;
    stream.set_write_timeout(Some(LEASE))?;
    let closing = stream.try_clone()?;
    thread::spawn(move || events.recv().map(|_| closing.shutdown(Shutdown::Both)));
    helper_link::serve(BufReader::new(stream.try_clone()?), stream);
    Ok(())
}

/// Connects to the helper, which may need some seconds until it listens.
fn connect_to_helper() -> Result<UnixStream, Box<dyn Error>> {
    let address = SocketAddr::from_abstract_name(SOCKET)?;
    for _ in 0..50 {
        match UnixStream::connect_addr(&address) {
            Ok(stream) => return Ok(stream),
            Err(_) => thread::sleep(Duration::from_millis(100)),
        }
    }
    Err("the helper accepts no connection".into())
}

/// Joins the standard input and output of `kubectl exec` with the helper.
fn connect() -> Result<(), Box<dyn Error>> {
    let mut stream = connect_to_helper()?;

    let mut sending = stream.try_clone()?;
    thread::spawn(move || {
        let _ended = io::copy(&mut io::stdin().lock(), &mut sending);
        let _closed = sending.shutdown(Shutdown::Write);
    });

    // Standard output is line-buffered, so each chunk is flushed.
    let mut output = io::stdout().lock();
    let mut buffer = vec![0; 64 << 10];
    loop {
        match stream.read(&mut buffer)? {
            0 => return Ok(()),
            length => output.write_all(&buffer[..length]).and_then(|()| output.flush())?,
        }
    }
}

/// Runs the reference node. All pods of a StatefulSet have the same command, so `commands` has the arguments
/// of every node as JSON. The ordinal at the end of the pod's name selects one entry.
fn node(pod: &str, commands: &str) -> Result<(), Box<dyn Error>> {
    let commands: Vec<Vec<String>> = serde_json::from_str(commands)?;
    let number: usize = pod.rsplit('-').next().unwrap_or_default().parse()?;
    let arguments = commands.get(number).ok_or("the cluster has fewer nodes")?;

    // After a forced deletion, the previous pod may still run. Clearing `FD_CLOEXEC` lets the node keep this
    // lock after `exec`.
    let lock = File::create(format!("{DATA}/pod.lock"))?;
    lock.lock()?;
    fcntl(&lock, FcntlArg::F_SETFD(FdFlag::empty()))?;

    std::fs::create_dir_all(format!("{DATA}/node"))?;
    Err(Command::new(std::env::current_exe()?).args(arguments).exec().into())
}

/// Removes the footprint of a run if its controller is killed.
fn warden(controller: &str, footprint: &str) -> Result<(), Box<dyn Error>> {
    let footprint: Footprint = serde_json::from_str(footprint)?;
    if await_controller(controller.parse()?)?.is_none() {
        return Ok(());
    }

    // The cluster may still be executing the controller's last request, so the removal is repeated.
    let _repeated = footprint.remove();
    footprint.record();
    thread::sleep(Duration::from_secs(3));
    Ok(footprint.remove()?)
}
