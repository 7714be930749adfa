//! Tests of the node as a process, with a cluster of one node. The program is `examples/node.rs`, which
//! `cargo test` builds.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on should say where")]

use history::{Call, CallId, Key, Outcome, ProcessId, Reply, Value};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocols::rpc::{self, NodeAddresses, Request, Response, StatusReport};
use protocols::wire;
use serde::de::DeserializeOwned;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Returns the example's executable.
fn program() -> PathBuf {
    tiers::example("node")
}

/// A directory with a node's data, ready file and log.
struct TestDir(TempDir);

/// A running node. Dropping it kills it.
struct Node {
    child: Child,
    addresses: NodeAddresses,
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

impl TestDir {
    fn new() -> TestDir {
        TestDir(TempDir::new().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns a command that runs a node in this directory, after the shell commands `before`.
    fn command(&self, before: &str, args: &[&str]) -> Command {
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("{before} exec \"$0\" \"$@\"")).arg(program()).arg("node");
        command.args(["--id", "n1", "--heartbeat-ms", "10", "--election-ms", "30"]).args(args);
        command.arg("--data").arg(self.path("data")).arg("--ready").arg(self.path("ready"));
        let log = File::options().create(true).append(true).open(self.path("log")).unwrap();
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        command
    }

    /// Starts a node, and waits until it has announced its addresses.
    fn spawn(&self, before: &str, args: &[&str]) -> Node {
        let _none = fs::remove_file(self.path("ready"));
        let child = self.command(before, args).spawn().unwrap();
        let addresses = wait_for(|| fs::read_to_string(self.path("ready")).ok()).parse().unwrap();
        Node { child, addresses }
    }

    fn start(&self, before: &str) -> Node {
        let node = self.spawn(before, &[]);
        wait_for(|| node.report().filter(|report| report.leads));
        node
    }

    /// Runs a node that should exit by itself; returns its exit status and its log.
    fn fail(&self, args: &[&str]) -> (i32, String) {
        let code = self.command("", args).status().unwrap().code().unwrap();
        (code, self.log())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }
}

/// Returns the call id of a new client's first call.
fn call_id() -> CallId {
    static CLIENTS: AtomicU32 = AtomicU32::new(0);
    CallId { process: ProcessId(CLIENTS.fetch_add(1, Ordering::Relaxed)), number: 1 }
}

impl Node {
    fn report(&self) -> Option<StatusReport> {
        read(&mut TcpStream::connect(self.addresses.control).ok()?).ok()
    }

    /// Makes a call on a new connection, as a new client.
    fn call(&self, call: Call) -> io::Result<Outcome> {
        let mut stream = TcpStream::connect(self.addresses.clients)?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        stream.write_all(&rpc::frame(&Request { id: 1, call_id: call_id(), call }).unwrap())?;
        read(&mut stream).map(|response: Response| response.outcome)
    }

    fn write(&self, value: i64) -> io::Result<Outcome> {
        self.call(Call::Write { key: Key(0), value: Value(value) })
    }

    fn read(&self) -> Outcome {
        self.call(Call::Read { key: Key(0) }).unwrap()
    }

    fn exit_code(mut self) -> Option<i32> {
        wait_for(|| self.child.try_wait().unwrap()).code()
    }
}

fn read<T: DeserializeOwned>(stream: &mut TcpStream) -> io::Result<T> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut payload = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut payload)?;
    wire::decode(&payload).map_err(io::Error::other)
}

fn wait_for<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(10);
    while Instant::now() < deadline {
        if let Some(seen) = poll() {
            return seen;
        }
        sleep(Duration::from_millis(2));
    }
    panic!("the condition was not met within 10 s");
}

fn holds(value: i64) -> Outcome {
    Outcome::Ok(Reply::Read(Some(Value(value))))
}

#[test]
fn acknowledged_writes_survive_sigkill() {
    let dir = TestDir::new();
    for run in 0..3 {
        let node = dir.start("");
        assert_eq!(node.read(), if run == 0 { Outcome::Ok(Reply::Read(None)) } else { holds(run * 10) });
        for value in run * 10 + 1..=(run + 1) * 10 {
            assert_eq!(node.write(value).unwrap(), Outcome::Ok(Reply::Done));
        }
        assert_eq!(node.read(), holds((run + 1) * 10));
    }
}

#[test]
fn sigterm_stops_the_node_gracefully() {
    let dir = TestDir::new();
    let node = dir.start("");
    kill(Pid::from_raw(node.child.id().cast_signed()), Signal::SIGTERM).unwrap();
    assert_eq!(node.exit_code(), Some(0));
    assert!(dir.log().contains("stopped; all messages were sent"), "{}", dir.log());
}

#[test]
fn a_full_disk_stops_the_node_and_acknowledged_writes_survive() {
    let dir = TestDir::new();
    // The file size is limited to eight blocks; SIGXFSZ is ignored, so that writing fails with an error.
    let node = dir.start("ulimit -f 8; trap '' XFSZ;");
    let acknowledged =
        (1..10_000).take_while(|value| matches!(node.write(*value), Ok(Outcome::Ok(_)))).count() as i64;
    assert!(
        (1..9_000).contains(&acknowledged),
        "{acknowledged} writes were acknowledged before the disk was full"
    );
    assert_eq!(node.exit_code(), Some(74));
    assert!(dir.log().contains("wal: cannot append to it"), "{}", dir.log());
    // The rejected write may or may not have reached the disk.
    let read = dir.start("").read();
    assert!([holds(acknowledged), holds(acknowledged + 1)].contains(&read), "{read:?} after {acknowledged}");
}

#[test]
fn a_damaged_log_is_an_error_and_a_torn_tail_is_cut_off() {
    let dir = TestDir::new();
    let node = dir.start("");
    for value in 1..=10 {
        assert_eq!(node.write(value).unwrap(), Outcome::Ok(Reply::Done));
    }
    drop(node);
    let wal = dir.path("data/wal");
    let good = fs::read(&wal).unwrap();

    fs::write(&wal, &good[..good.len() - 1]).unwrap();
    let read = dir.start("").read();
    assert!(dir.log().contains("cut off a torn tail of"), "{}", dir.log());
    assert!([holds(9), holds(10)].contains(&read), "{read:?}");

    let mut damaged = good.clone();
    damaged[good.len() / 2] ^= 1;
    fs::write(&wal, &damaged).unwrap();
    let (code, log) = dir.fail(&[]);
    assert_eq!(code, 65);
    assert!(log.contains("data/wal: damaged at byte") && log.contains("an intact entry follows"), "{log}");
    assert_eq!(fs::read(&wal).unwrap(), damaged, "the damaged log must not be changed");
}

#[test]
fn invalid_data_on_a_connection_does_not_affect_others() {
    let dir = TestDir::new();
    let node = dir.start("");
    let send_bytes =
        |address: SocketAddr, bytes: &[u8]| TcpStream::connect(address).unwrap().write_all(bytes).unwrap();
    for address in [node.addresses.peers, node.addresses.clients, node.addresses.control] {
        send_bytes(address, b"GET / HTTP/1.1\r\n\r\n");
        send_bytes(address, &[0, 0, 0, 3, 255, 255, 255]);
        send_bytes(address, &[0, 0]);
        send_bytes(
            address,
            &rpc::frame(&Request { id: 1, call_id: call_id(), call: Call::Read { key: Key(0) } }).unwrap(),
        );
    }
    assert_eq!(node.write(1).unwrap(), Outcome::Ok(Reply::Done));
    assert_eq!(node.read(), holds(1));
}

#[test]
fn the_node_exits_with_the_thread_that_started_it() {
    let dir = TestDir::new();
    let parent = std::process::id().to_string();
    // Started without a shell: the parent must be this process.
    let mut command = Command::new(program());
    command.args(["node", "--id", "n1", "--parent", &parent]).stderr(Stdio::null());
    command.arg("--data").arg(dir.path("data")).arg("--ready").arg(dir.path("ready"));
    let (done, leave) = std::sync::mpsc::channel::<()>();
    let thread = std::thread::spawn(move || {
        let child = command.spawn().unwrap();
        let _leave = leave.recv();
        child
    });
    wait_for(|| dir.path("ready").exists().then_some(()));
    drop(done);
    let mut child = thread.join().unwrap();
    let end = wait_for(|| child.try_wait().unwrap());
    assert_eq!(std::os::unix::process::ExitStatusExt::signal(&end), Some(9));

    let (code, log) = dir.fail(&["--parent", "1"]);
    assert_eq!(code, 1);
    assert!(log.contains("process 1, which started this node, has exited"), "{log}");
}

#[test]
fn the_node_listens_at_the_given_address_or_reports_an_error() {
    let taken = std::net::TcpListener::bind("127.0.0.2:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let dir = TestDir::new();
    let (code, log) = dir.fail(&["--listen", "127.0.0.2", "--ports", &format!("0,{port},0")]);
    assert_eq!(code, 1);
    assert!(log.contains(&format!("cannot listen on 127.0.0.2:{port}")), "{log}");
    // Another address, because a child of another test may keep `taken` open after it is dropped.
    let dir = TestDir::new();
    let args = ["--listen", "127.0.0.3", "--ports", &format!("0,{port},0")];
    let node = dir.spawn("", &args);
    assert_eq!(node.addresses.clients, SocketAddr::from(([127, 0, 0, 3], port)));
    wait_for(|| node.report().filter(|report| report.leads));
    assert_eq!(node.write(1).unwrap(), Outcome::Ok(Reply::Done));
}

#[test]
fn invalid_arguments_are_errors() {
    for (args, why) in [
        (&["--protocol", "chat"][..], "there is no protocol \"chat\""),
        (&["--bug", "perfection"], "perfection"),
        (&["--peer", "n1=127.0.0.1:9"], "n1 is named twice"),
    ] {
        let (code, log) = TestDir::new().fail(args);
        assert!(code == 254 && log.contains(why), "{code}: {log}");
    }
}

#[test]
fn the_node_exits_when_its_lease_expires() {
    let dir = TestDir::new();
    let node = dir.spawn("", &["--lease-ms", "400"]);
    let mut renewed = Instant::now();
    for _ in 0..30 {
        let requested = Instant::now();
        if node.report().is_none() {
            // On a busy machine, a request may be too late.
            assert!(renewed.elapsed() >= Duration::from_millis(400), "status requests renew the lease");
            break;
        }
        renewed = requested;
        sleep(Duration::from_millis(30));
    }
    assert_eq!(node.exit_code(), Some(1));
    assert!(dir.log().contains("no status request for 400ms"), "{}", dir.log());
}
