//! What remains after agents were killed. They run as on SSH hosts, but are started on this machine.

use crate::test_program::{install_script, send, wait_until};
use agent::protocol::{AgentMessage, Answer, Command as Line, Hello, NumberedRequest, Request};
use linux::cgroup::{self, Limit};
use linux::process::Process;
use nix::sys::signal::Signal;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use tempfile::TempDir;

/// An agent and its guard process, as sshd starts them.
struct TestAgent {
    guard: Child,
    requests: ChildStdin,
    messages: BufReader<ChildStdout>,
    agent: u32,
    home: PathBuf,
    last: u64,
}

fn start_agent(place: &Path) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    command.args(["agent", "--guard", "--lease", "60", "--home"]).arg(place.join("n1"));
    command.arg("--lock").arg(place.join("agent.lock"));
    // A test can put its own programs there.
    let programs = place.join("programs");
    let path = std::env::var("PATH").unwrap_or_default();
    command.env("PATH", format!("{}:{path}", programs.display()));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts")
}

impl TestAgent {
    fn begin(place: &Path) -> TestAgent {
        let mut guard = start_agent(place);
        let orders = guard.stdin.take().expect("it is piped");
        let words = BufReader::new(guard.stdout.take().expect("it is piped"));
        let mut test_agent =
            TestAgent { guard, requests: orders, messages: words, agent: 0, home: place.join("n1"), last: 0 };
        let AgentMessage::Hello(Hello { pid, .. }) = test_agent.read_message() else {
            panic!("its first message is not `Hello`")
        };
        test_agent.agent = pid;
        test_agent
    }

    fn read_message(&mut self) -> AgentMessage {
        let mut line = String::new();
        self.messages.read_line(&mut line).expect("it sends messages");
        serde_json::from_str(&line).unwrap_or_else(|why| panic!("{line:?}: {why}"))
    }

    fn request(&mut self, request: Request) -> Result<Answer, String> {
        self.last += 1;
        let order = NumberedRequest { id: self.last, request };
        let line = serde_json::to_string(&order).expect("a request is plain data");
        writeln!(self.requests, "{line}").expect("it reads requests");
        loop {
            match self.read_message() {
                AgentMessage::Answer { id, answer } if id == self.last => return answer,
                _ => {}
            }
        }
    }

    /// Starts a node and a child of it in its own session. Returns both.
    fn start(&mut self) -> [Process; 2] {
        let script =
            "setsid sh -c 'echo $$ > child.new; mv child.new child; exec sleep 600' & exec sleep 600";
        let args = vec!["-c".to_owned(), script.to_owned()];
        let line = Line { program: "/bin/sh".to_owned(), args, env: Vec::new() };
        let child = self.home.join("child");
        // A previous node may have left the file.
        let _absent = fs::remove_file(&child);
        let Ok(Answer::Started(node)) = self.request(Request::Start(line)) else {
            panic!("it does not start")
        };
        wait_until("its child has its own session", || child.exists());
        let child = fs::read_to_string(child).expect("it is there").trim().parse().expect("a number");
        [node, child].map(|pid| Process::of(pid).expect("it runs"))
    }

    /// Returns the control groups of this agent.
    fn groups(&self) -> Vec<PathBuf> {
        let ours = format!("-{}-", self.agent);
        let named = |group: &PathBuf| group.to_string_lossy().contains(&ours);
        cgroup::find("tribunal-agent-").into_iter().filter(named).collect()
    }

    fn is_mounted(&self) -> bool {
        let mounts = fs::read_to_string("/proc/self/mountinfo").expect("there is /proc");
        mounts.contains(self.home.to_str().expect("temporary paths are text"))
    }

    fn wait_until_clean(&mut self, processes: &[Process]) {
        wait_until("all processes are gone", || processes.iter().all(|process| process.is_gone()));
        wait_until("no group and no mount is left", || self.groups().is_empty() && !self.is_mounted());
        self.guard.wait().expect("it is our child");
    }
}

/// Kills a descendant of a node, which may have been killed with that node and reaped since.
fn kill_if_running(process: Process) {
    let _gone = process.signal(Signal::SIGKILL as i32);
}

#[test]
#[ignore = "real: needs root, FUSE and control groups"]
fn a_killed_agent_is_cleaned_up() {
    let place = TempDir::new().expect("there is a temporary directory");
    let mut test_agent = TestAgent::begin(place.path());
    assert_eq!(test_agent.request(Request::Mount), Ok(Answer::Done));
    let processes = test_agent.start();
    let press = Request::LimitResources { pid: processes[0].pid, limit: Limit::Freeze };
    assert!(matches!(test_agent.request(press), Ok(Answer::Pressure(reading)) if reading.frozen));
    assert!(test_agent.is_mounted() && test_agent.groups().len() == 1);
    send(test_agent.agent, Signal::SIGKILL);
    test_agent.wait_until_clean(&processes);
    let mut errors = String::new();
    let log = fs::read_to_string(test_agent.home.join("node.log"));
    test_agent.guard.stderr.take().expect("it is piped").read_to_string(&mut errors).expect("it is text");
    for place in [errors, log.expect("the node has a log")] {
        assert!(place.contains("tribunal agent: the agent was killed by SIGKILL"), "{place:?}");
    }

    // If the guard is killed as well, the next agent cleans up.
    let mut test_agent = TestAgent::begin(place.path());
    assert_eq!(test_agent.request(Request::Mount), Ok(Answer::Done));
    let [node, child] = test_agent.start();
    let press = Request::LimitResources { pid: node.pid, limit: Limit::Freeze };
    assert!(test_agent.request(press).is_ok());
    // If one of the two could still run after the other was killed, it would clean up and exit.
    let guard = Process::of(test_agent.guard.id()).expect("it runs");
    guard.signal(Signal::SIGSTOP as i32).expect("it is our child");
    for pid in [test_agent.agent, guard.pid] {
        send(pid, Signal::SIGKILL);
    }
    test_agent.guard.wait().expect("it is our child");
    let mut next = TestAgent::begin(place.path());
    assert_eq!(next.request(Request::Wipe), Ok(Answer::Done));
    wait_until("the node is gone", || node.is_gone());
    assert!(test_agent.groups().is_empty() && !test_agent.is_mounted());
    kill_if_running(child);
    drop(next.requests);
    assert!(next.guard.wait().expect("it is our child").success(), "it exits with 0, and so does its guard");
}

#[test]
#[ignore = "real: needs root, FUSE and control groups"]
fn an_agent_without_its_guard_repairs_everything_and_ends() {
    let place = TempDir::new().expect("there is a temporary directory");
    let mut test_agent = TestAgent::begin(place.path());
    assert_eq!(test_agent.request(Request::Mount), Ok(Answer::Done));
    let [node, child] = test_agent.start();
    let agent = Process::of(test_agent.agent).expect("it runs");
    send(test_agent.guard.id(), Signal::SIGKILL);
    test_agent.wait_until_clean(&[node, agent]);
    kill_if_running(child);
}

#[test]
fn only_one_agent_runs_at_a_time() {
    let place = TempDir::new().expect("there is a temporary directory");
    let test_agent = TestAgent::begin(place.path());
    let second = start_agent(place.path()).wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&second.stderr).into_owned();
    assert!(!second.status.success() && text.contains("another agent holds"), "{text}");
    let TestAgent { mut guard, requests: orders, .. } = test_agent;
    drop(orders);
    assert!(guard.wait().expect("it is our child").success());
}

/// Replaces `systemctl`: records its calls, and waits forever when it is to start a service.
const SYSTEMCTL: &str = "#!/bin/sh\necho \"$*\" >>\"${0%/*}/calls\"\n[ \"$1\" != start ] || exec sleep 600\n";

#[test]
fn a_service_that_is_starting_is_stopped_with_its_node() {
    let place = TempDir::new().expect("there is a temporary directory");
    let programs = place.path().join("programs");
    fs::create_dir(&programs).expect("it can be created");
    install_script("#!/bin/sh\n", &programs.join("journalctl"));
    install_script(SYSTEMCTL, &programs.join("systemctl"));
    let calls = || fs::read_to_string(programs.join("calls")).unwrap_or_default();
    let mut test_agent = TestAgent::begin(place.path());
    for kills_agent in [false, true] {
        let args = ["unit", "kv.service"].map(str::to_owned).to_vec();
        let line = Line { program: env!("CARGO_BIN_EXE_tribunal").to_owned(), args, env: Vec::new() };
        assert!(matches!(test_agent.request(Request::Start(line)), Ok(Answer::Started(_))));
        wait_until("systemd is to start it", || calls().ends_with("\nstart kv.service\n"));
        if kills_agent {
            send(test_agent.agent, Signal::SIGKILL);
            test_agent.guard.wait().expect("it is our child");
        } else {
            assert!(test_agent.request(Request::Kill).is_ok());
        }
        assert!(calls().ends_with("\nstop --no-block -- kv.service\n"), "{}", calls());
    }
}
