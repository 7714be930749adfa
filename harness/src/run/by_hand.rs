//! Faults that the user requests while a cluster runs: `tribunal up` listens on a socket in its run directory, and
//! `tribunal fault` sends it a list of faults. They are injected and recorded like those of a plan.

use crate::check::rules::environment;
use crate::spec::TestSpec;
use crate::spec::faults::FaultPlanner;
use crate::spec::rules::client_variables;
use cluster::internal::FaultSupport;
use cluster::{Cluster, HarnessError};
use history::internal::Kind;
use history::naming::with_nodes;
use history::{Event, Fault, Injection, Rng, Time};
use linux::lineage::{Lineage, Role};
use nemesis::internal::{Intent, Plan, Step};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};
use systems::Variables;
use systems::internal::SystemSpec;

/// The variable with the run directory, for the command of `tribunal up`.
pub const RUN_VARIABLE: &str = "TRIBUNAL_RUN";
const SOCKET: &str = "faults.socket";
/// The request that repairs all faults.
const HEAL: &str = "heal";
/// How long a caller waits for the evidence of a link fault. That needs traffic, which the caller may send only later.
const EVIDENCE_TIME: Duration = Duration::from_millis(700);

/// What the user does while the cluster runs.
#[derive(Debug, Clone, Default)]
pub struct Session {
    /// The command with whose end the main phase ends; empty if there is none.
    pub command: Vec<String>,
    /// How it has ended.
    pub status: Arc<OnceLock<io::Result<ExitStatus>>>,
    /// Becomes true at a signal.
    pub stop: Arc<AtomicBool>,
    /// Becomes true if the main phase has ended for another reason than the end of the command. Its status proves nothing then.
    pub is_cut_off: Arc<AtomicBool>,
}

impl Session {
    /// Starts the command, if there is one, where clients run. It stays in this process group, so that it can use the terminal.
    fn start(&self, variables: &Variables, run: &Path, cluster: &dyn Cluster) {
        let Some((program, arguments)) = self.command.split_first() else { return };
        let mut command = Command::new(program);
        command.args(arguments).envs(environment(variables)).env(RUN_VARIABLE, run);
        linux::process::kill_on_parent_exit(&mut command);
        if let Some(lineage) = Lineage::own(Role::Session) {
            lineage.add(&mut command);
        }

        let (status, (starting, started)) = (Arc::clone(&self.status), mpsc::channel::<()>());
        cluster.spawn_beside_clients(Box::new(move || {
            let child = command.spawn();
            drop(starting);
            let _first = status.set(child.and_then(|mut child| child.wait()));
        }));
        // From here on, `end_processes` finds it.
        let _closed = started.recv();
    }

    /// Ends the command and all processes that it has started.
    ///
    /// # Errors
    /// If one is left.
    pub fn end_processes(&self) -> Result<(), HarnessError> {
        let ended = Lineage::own(Role::Session).filter(|_| !self.command.is_empty()).map(Lineage::end);
        ended.transpose().map(drop).map_err(|why| HarnessError::new("clean up", why))
    }
}

/// A line of the response to a request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "result")]
pub enum Response {
    Installed {
        fault: String,
        evidence: String,
    },
    /// The links are changed, but nothing has used them yet.
    Waiting {
        fault: String,
    },
    Skipped {
        fault: String,
        evidence: String,
    },
    Doubtful {
        fault: String,
        evidence: String,
    },
    Refused {
        error: String,
    },
    Done,
}

/// Calls `action` with a path of the socket of a run. The path of the directory itself may be too long for an address.
fn with_socket<T>(run: &Path, action: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
    let directory = File::open(run)?;
    action(format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd()).into())
}

/// Sends a list of faults to the run in this directory, and waits for their results.
///
/// # Errors
/// If it does not listen, or ends before it has responded.
pub fn request(run: &Path, list: &str) -> io::Result<Vec<Response>> {
    let mut stream = with_socket(run, UnixStream::connect)?;
    writeln!(stream, "{}", list.replace('\n', " "))?;
    let lines = BufReader::new(stream).lines().map(|line| Ok(serde_json::from_str(&line?)?));
    let mut responses = lines.collect::<io::Result<Vec<Response>>>()?;
    let is_whole = responses.pop_if(|last| matches!(last, Response::Done)).is_some();
    if is_whole { Ok(responses) } else { Err(io::Error::other("the run has ended meanwhile")) }
}

/// The listening side. It serves one caller at a time.
pub struct ByHand {
    listener: UnixListener,
    run: PathBuf,
    test: (TestSpec, SystemSpec, FaultSupport),
    rng: Rng,
    session: Session,
    caller: Option<Caller>,
    /// Keeps the thread alive whose network namespace was announced.
    _beside_clients: mpsc::Sender<()>,
}

struct Caller {
    stream: UnixStream,
    since: Instant,
    /// Its faults that have no result yet.
    open: Vec<Fault>,
}

impl Caller {
    fn send(&mut self, response: &Response) {
        let _gone = serde_json::to_string(response).map(|line| writeln!(self.stream, "{line}"));
    }
}

impl ByHand {
    /// Listens in the directory `run`, calls `announce` with the nodes and the network namespace of clients if that is another one,
    /// and starts the command of the session.
    ///
    /// # Errors
    /// If the socket cannot be created.
    pub fn start(
        session: Session,
        (spec, system): (&TestSpec, &SystemSpec),
        cluster: &dyn Cluster,
        run: &Path,
        announce: impl FnOnce(&Variables, Option<PathBuf>),
    ) -> Result<ByHand, HarnessError> {
        let failed = |why: io::Error| HarnessError::new("listen for `tribunal fault`", why);
        let run = run.canonicalize().map_err(failed)?;
        let variables = if let SystemSpec::Defined(it) = system {
            client_variables(it, &cluster.addresses(), &run)
        } else {
            None
        };
        let variables = variables.ok_or_else(|| failed(io::Error::other("no node is running")))?;
        let listener = with_socket(&run, UnixListener::bind).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        let ((alive, ended), (report, thread)) = (mpsc::channel(), mpsc::channel());
        cluster.spawn_beside_clients(Box::new(move || {
            let _ended = (report.send(fs::read_link("/proc/thread-self")), ended.recv());
        }));
        let namespace = thread
            .recv()
            .ok()
            .and_then(Result::ok)
            .map(|thread| Path::new("/proc").join(thread).join("ns/net"));
        announce(
            &variables,
            namespace.filter(|it| fs::read_link(it).ok() != fs::read_link("/proc/self/ns/net").ok()),
        );
        session.start(&variables, &run, cluster);
        let (test, rng) =
            ((spec.clone(), system.clone(), FaultSupport::of(cluster)), Rng::new(spec.seed.unwrap_or(0)));
        Ok(ByHand {
            listener,
            run,
            test,
            rng: rng.split("by hand"),
            session,
            caller: None,
            _beside_clients: alive,
        })
    }

    /// Returns whether the command has ended.
    pub fn is_over(&self) -> bool {
        self.session.status.get().is_some()
    }

    /// Returns the steps that the next caller requests, due `at` once. `injected` has the kinds of all faults so far.
    pub fn next_request(&mut self, at: Time, injected: &BTreeSet<Kind>) -> Plan {
        let is_link = |fault: &Fault| matches!(fault, Fault::Cut { .. } | Fault::Impair { .. });
        let is_served = |it: &mut Caller| {
            it.open.is_empty() || it.open.iter().all(is_link) && it.since.elapsed() > EVIDENCE_TIME
        };
        if let Some(mut caller) = self.caller.take_if(is_served) {
            for fault in std::mem::take(&mut caller.open) {
                caller.send(&Response::Waiting { fault: self.named(&fault) });
            }
            caller.send(&Response::Done);
        }

        let accepted = self.caller.is_none().then(|| self.listener.accept().ok()).flatten();
        let Some((stream, _)) = accepted else { return Plan::default() };
        let mut list = String::new();
        let read = stream.set_read_timeout(Some(EVIDENCE_TIME));
        let read = read.and_then(|()| BufReader::new(&stream).take(1 << 16).read_line(&mut list));
        let mut caller = Caller { stream, since: Instant::now(), open: Vec::new() };

        let steps: Result<Vec<Step>, String> = match (read, list.trim()) {
            (Err(why), _) => Err(why.to_string()),
            (_, HEAL) => Ok(injected.iter().map(|kind| Step::repair(at, kind)).collect()),
            (_, list) => list.split(',').map(|item| Ok(Step::inject(at, self.intent(item)?))).collect(),
        };
        let steps = steps.map_err(|error| caller.send(&Response::Refused { error })).unwrap_or_default();
        self.caller = Some(caller);
        Plan(steps)
    }

    /// Draws the intent for one item of a list.
    fn intent(&mut self, item: &str) -> Result<Intent, String> {
        let (spec, system, support) = &self.test;
        FaultPlanner { spec, system, nodes: spec.nodes.unwrap_or_default(), support }
            .intent(item, &mut self.rng)
    }

    fn named(&self, fault: &Fault) -> String {
        with_nodes(&self.test.1.application().roles.names(), || fault.to_string())
    }

    /// Passes the result of a fault on to its caller.
    pub fn observe(&mut self, event: &Event) {
        let (Event::Inject(requested) | Event::Injected { fault: requested, .. }) = event else { return };
        let fault = self.named(requested);
        let Some(caller) = &mut self.caller else { return };
        let Event::Injected { result, .. } = event else { return caller.open.push((**requested).clone()) };
        let is_its = caller
            .open
            .iter()
            .position(|open| *open == **requested)
            .map(|at| caller.open.remove(at))
            .is_some();
        match (**result).clone() {
            Injection::Skipped(evidence) => caller.send(&Response::Skipped { fault, evidence }),
            // The late evidence of an earlier request.
            _ if !is_its => {}
            Injection::Installed(evidence) => {
                caller.send(&Response::Installed { fault, evidence: evidence.0 })
            }
            Injection::Doubtful(evidence) => caller.send(&Response::Doubtful { fault, evidence }),
        }
    }
}

impl Drop for ByHand {
    fn drop(&mut self) {
        // Ctrl-C also reaches the command, which may have exited because of it, even with 0.
        let is_cut_off = !self.is_over() || self.session.stop.load(Ordering::Relaxed);
        self.session.is_cut_off.store(is_cut_off, Ordering::Relaxed);

        let _missing = fs::remove_file(self.run.join(SOCKET));
    }
}
