//! Faults that the user requests while a cluster runs: `tribunal up` listens on a socket in its run
//! directory, and `tribunal fault` sends it a list of faults. They are injected and recorded like those of a
//! plan.
//!
//! Tests send their faults as JSON, and these last as long as the connection
//! (docs/reference/scenarios.md).
//!
//! A *caller* is one connection to the socket. It sends one line, and receives one line of JSON for each
//! result, and then `done`. The faults of a plain list stay until a caller sends `heal`. Those of a JSON
//! request are *scoped*: they are repaired when the caller closes its end. The main loop polls the socket,
//! and handles one request at a time.

use crate::check::rules::environment;
use crate::run::engine::{Notice, Part, State};
use crate::spec::TestSpec;
use crate::spec::faults::FaultPlanner;
use crate::spec::rules::client_variables;
use cluster::{Abilities, Cluster, HarnessError};
use history::naming::with_nodes;
use history::{Event, Fault, FaultKind, Injection, Rng, Time};
use linux::lineage::{Lineage, Role};
use nemesis::{Effect, Executor, Intent, Plan, Step, describe};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};
use systems::{SystemSpec, Variables};

/// The variable with the run directory, for the command of `tribunal up`.
pub const RUN_VARIABLE: &str = "TRIBUNAL_RUN";
/// The variable with the address of the socket.
const SOCKET_VARIABLE: &str = "TRIBUNAL_SOCKET";
/// The longest path of a Unix socket: `sun_path` has 108 bytes, including the final NUL.
const LONGEST_ADDRESS: usize = 107;
/// The longest request, in bytes.
const LONGEST_REQUEST: u64 = 1 << 16;
const SOCKET: &str = "faults.socket";
/// The request that repairs all faults.
const HEAL: &str = "heal";
/// How long a caller waits for the evidence of a link fault. That needs traffic, which the caller may send
/// only later.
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
    /// Becomes true if the main phase has ended for another reason than the end of the command. Its status
    /// proves nothing then.
    pub is_cut_off: Arc<AtomicBool>,
    /// How many faults were reported to a caller as skipped or doubtful.
    pub reported_without_effect: Arc<AtomicUsize>,
}

impl Session {
    /// Starts the command, if there is one, where clients run. It stays in this process group, so that it can
    /// use the terminal.
    fn start(&self, variables: &Variables, run: &Path, socket: &Path, cluster: &dyn Cluster) {
        let Some((program, arguments)) = self.command.split_first() else { return };
        let mut command = Command::new(program);
        command
            .args(arguments)
            .env_remove(cluster::TASK_VARIABLE)
            .envs(environment(variables))
            .envs(cluster.facts().orchestration.unwrap_or_default().environment)
            .env(RUN_VARIABLE, run)
            .env(SOCKET_VARIABLE, socket);
        linux::process::kill_on_parent_exit(&mut command);
        if let Some(lineage) = Lineage::own(Role::Session) {
            lineage.add(&mut command);
        }

        let status = Arc::clone(&self.status);
        let (starting, started) = mpsc::channel::<()>();
        cluster.spawn_beside_clients(Box::new(move || {
            let child = command.spawn();
            drop(starting);
            let _first = status.set(child.and_then(|mut child| child.wait()));
        }));
        // Wait until the command was spawned, so that `end_processes` finds it from here on.
        let _closed = started.recv();
    }

    /// Ends the command and all processes that it has started.
    ///
    /// # Errors
    /// If one is left.
    pub fn end_processes(&self) -> Result<(), HarnessError> {
        if let Some(lineage) = Lineage::own(Role::Session)
            && !self.command.is_empty()
        {
            lineage.end().map_err(|why| HarnessError::new("clean up", why))?;
        }
        Ok(())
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

/// Calls `action` with a path of the socket of a run. The path of the directory itself may be too long for an
/// address.
fn with_socket<T>(run: &Path, action: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
    let directory = File::open(run)?;
    action(format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd()).into())
}

/// A request for faults that last until its connection ends.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Scoped {
    faults: Vec<String>,
}

/// The calling side.
pub struct Connection(BufReader<UnixStream>);

impl Connection {
    /// Sends faults to the run in this directory. With `is_scoped`, they last until the connection ends.
    ///
    /// # Errors
    /// If it does not listen.
    pub fn open(run: &Path, faults: &[String], is_scoped: bool) -> io::Result<Connection> {
        let mut stream = with_socket(run, UnixStream::connect)?;
        let line = if is_scoped {
            serde_json::to_string(&Scoped { faults: faults.to_vec() })?
        } else {
            faults.join(",")
        };
        writeln!(stream, "{}", line.replace('\n', " "))?;
        Ok(Connection(BufReader::new(stream)))
    }

    /// Waits for the results of the faults, or of their repair.
    ///
    /// # Errors
    /// If the run ends before it has responded.
    pub fn responses(&mut self) -> io::Result<Vec<Response>> {
        let mut responses = Vec::new();
        for line in (&mut self.0).lines() {
            match serde_json::from_str(&line?)? {
                Response::Done => return Ok(responses),
                response => responses.push(response),
            }
        }
        Err(io::Error::other("the run has ended meanwhile"))
    }

    /// Ends scoped faults, and returns their late results and those of the repair.
    ///
    /// # Errors
    /// Those of [`Connection::responses`].
    pub fn repair(mut self) -> io::Result<Vec<Response>> {
        self.0.get_ref().shutdown(Shutdown::Write)?;
        self.responses()
    }
}

/// The listening side. It serves one caller at a time.
pub struct ByHand {
    listener: UnixListener,
    run: PathBuf,
    spec: TestSpec,
    system: SystemSpec,
    support: Abilities,
    rng: Rng,
    session: Session,
    caller: Option<Caller>,
    /// The earlier callers whose faults last until they close their connections.
    earlier: Vec<Caller>,
    /// The faults that had no result yet when their callers left. The next `heal` receives their results.
    waiting: Vec<Fault>,
    /// The results of such faults that have arrived since, if they were skipped or doubtful. The next `heal`
    /// receives them too.
    unreported: Vec<Response>,
    /// The kinds of the faults that last until `heal`.
    staying: BTreeSet<FaultKind>,
    /// Keeps the address in [`SOCKET_VARIABLE`] valid.
    _directory: File,
    /// Keeps the thread alive whose network namespace was announced.
    _beside_clients: mpsc::Sender<()>,
}

struct Caller {
    stream: UnixStream,
    since: Instant,
    /// The faults of this caller that have no result yet.
    open: Vec<Fault>,
    /// All of its faults.
    injected: Vec<Fault>,
    /// The kinds to repair when it closes its connection; `None` if its faults stay.
    scope: Option<BTreeSet<FaultKind>>,
    /// Whether it has requested a repair, which gives each fault a result.
    is_repairing: bool,
}

impl Caller {
    /// Returns whether it has its results, or lacks only those that need traffic.
    fn is_served(&self) -> bool {
        let has_waited = !self.is_repairing && self.since.elapsed() > EVIDENCE_TIME;
        self.open.is_empty() || self.open.iter().all(needs_traffic) && has_waited
    }

    /// Returns whether a scoped caller has closed its connection, so that its faults must be repaired.
    /// Anything else that it sends is discarded.
    fn has_left(&self) -> bool {
        if self.scope.is_none() {
            return false;
        }
        match (&self.stream).read(&mut [0; 256]) {
            Ok(length) => length == 0,
            Err(error) => error.kind() != io::ErrorKind::WouldBlock,
        }
    }

    fn send(&mut self, response: &Response) {
        if let Ok(line) = serde_json::to_string(response) {
            let _gone = writeln!(self.stream, "{line}");
        }
    }
}

impl ByHand {
    /// Listens in the directory `run`, calls `announce` with the nodes and the network namespace of clients
    /// if that is another one, and starts the command of the session.
    ///
    /// # Errors
    /// If the socket cannot be created.
    pub fn start(
        session: Session,
        spec: &TestSpec,
        system: &SystemSpec,
        cluster: &dyn Cluster,
        run: &Path,
        announce: impl FnOnce(&Variables, Option<PathBuf>),
    ) -> Result<ByHand, HarnessError> {
        let run = run.canonicalize().map_err(cannot_listen)?;
        let variables = match system {
            SystemSpec::Defined(definition) => client_variables(definition, &cluster.addresses(), &run),
            _ => None,
        };
        let variables = variables.ok_or_else(|| cannot_listen(io::Error::other("no node is running")))?;
        let listener = with_socket(&run, UnixListener::bind).map_err(cannot_listen)?;
        listener.set_nonblocking(true).map_err(cannot_listen)?;

        let (alive, ended) = mpsc::channel();
        announce(&variables, namespace_of_clients(cluster, ended));

        let directory = File::open(&run).map_err(cannot_listen)?;
        let mut socket = run.join(SOCKET);
        if socket.as_os_str().len() > LONGEST_ADDRESS {
            socket = format!("/proc/{}/fd/{}/{SOCKET}", std::process::id(), directory.as_raw_fd()).into();
        }
        session.start(&variables, &run, &socket, cluster);

        let support = cluster.abilities();
        let rng = Rng::new(spec.seed.unwrap_or(0));
        Ok(ByHand {
            listener,
            run,
            spec: spec.clone(),
            system: system.clone(),
            support,
            rng: rng.split("by hand"),
            session,
            caller: None,
            earlier: Vec::new(),
            waiting: Vec::new(),
            unreported: Vec::new(),
            staying: BTreeSet::new(),
            _directory: directory,
            _beside_clients: alive,
        })
    }

    /// Returns whether the command has ended.
    fn is_over(&self) -> bool {
        self.session.status.get().is_some()
    }

    /// Returns the steps of the next request, which are due at the time `at`. `injected` has the kinds of all
    /// faults so far, and `is_applied` is whether the cluster has applied all requested faults.
    fn next_request(&mut self, at: Time, injected: &BTreeSet<FaultKind>, is_applied: bool) -> Plan {
        // Finish the response to the current caller, once it has all results that it can get now.
        if let Some(mut caller) = self.caller.take_if(|caller| is_applied && caller.is_served()) {
            for fault in caller.open.clone() {
                caller.send(&Response::Waiting { fault: self.named(&fault) });
            }
            caller.send(&Response::Done);
            match caller.scope {
                Some(_) => self.earlier.push(caller),
                None => {
                    self.waiting.extend(caller.open);
                    self.staying
                        .extend(caller.injected.iter().filter(|fault| !fault.is_repair()).map(Fault::kind));
                }
            }
        }
        if self.caller.is_some() {
            return Plan::default();
        }

        // Repair the faults of a scoped caller that has left, before accepting a new caller.
        if let Some(index) = self.earlier.iter().position(Caller::has_left) {
            let mut caller = self.earlier.remove(index);
            let kinds = caller.scope.take().into_iter().flatten();
            let repairs = kinds
                .flat_map(|kind| self.repairs(&caller, kind))
                .map(|repair| Step::exact(at, repair))
                .collect();
            self.caller = Some(Caller { is_repairing: true, injected: Vec::new(), ..caller });
            return Plan(repairs);
        }
        match self.listener.accept() {
            Ok((stream, _)) => self.begin_request(stream, at, injected),
            Err(_) => Plan::default(),
        }
    }

    /// Returns the repairs for the faults of one kind that a caller has injected. The faults of other callers
    /// stay in force, if faults of this kind can be repaired one by one.
    fn repairs(&self, caller: &Caller, kind: FaultKind) -> Vec<Fault> {
        let mut scopes = self.earlier.iter().filter_map(|other| other.scope.as_ref());
        let has_others = self.staying.contains(&kind) || scopes.any(|kinds| kinds.contains(&kind));
        if !has_others || !live::is_repaired_alone(kind) {
            return vec![Fault::Repair { kind }];
        }

        let mut repairs = Vec::new();
        for fault in &caller.injected {
            if fault.kind() == kind && !fault.is_repair() {
                repairs.push(Fault::RepairOne { fault: Box::new(fault.clone()) });
            }
        }
        repairs
    }

    /// Reads the request of a new caller, and returns its steps.
    fn begin_request(&mut self, stream: UnixStream, at: Time, injected: &BTreeSet<FaultKind>) -> Plan {
        let mut line = String::new();
        let read = read_request(&stream, &mut line);
        let is_scoped = line.trim_start().starts_with('{');
        let list = match read {
            Err(error) => Err(error.to_string()),
            Ok(()) if is_scoped => scoped_faults(&line),
            Ok(()) => Ok(line),
        };
        let is_repairing = list.as_ref().is_ok_and(|list| list.trim().eq_ignore_ascii_case(HEAL));
        let steps = match list {
            Err(why) => Err(why),
            Ok(_) if is_repairing => Ok(injected.iter().map(|kind| Step::repair(at, *kind)).collect()),
            Ok(list) => list.trim().split(',').map(|item| Ok(Step::inject(at, self.intent(item)?))).collect(),
        };

        let mut caller = Caller {
            stream,
            since: Instant::now(),
            open: Vec::new(),
            injected: Vec::new(),
            scope: None,
            is_repairing,
        };
        if is_repairing {
            self.staying.clear();
            caller.open = std::mem::take(&mut self.waiting);
            self.session.reported_without_effect.fetch_add(self.unreported.len(), Ordering::Relaxed);
            for response in self.unreported.drain(..) {
                caller.send(&response);
            }
        }
        let steps: Vec<Step> = match steps {
            Ok(steps) => steps,
            Err(error) => {
                caller.send(&Response::Refused { error });
                Vec::new()
            }
        };
        if is_scoped {
            caller.scope = Some(steps.iter().map(|step| step.action.kind()).collect());
        }
        self.caller = Some(caller);
        Plan(steps)
    }

    /// Draws the intent for one item of a list.
    fn intent(&mut self, item: &str) -> Result<Intent, String> {
        if item.split([':', '@']).next().is_some_and(|name| name.trim().eq_ignore_ascii_case(HEAL)) {
            return Err(format!(
                "{item}: `{HEAL}` repairs all faults, so it takes no nodes and no further faults; use `tribunal fault {HEAL}`"
            ));
        }
        let ByHand { spec, system, support, rng, .. } = self;
        let planner = FaultPlanner { spec, system, nodes: spec.nodes.unwrap_or_default(), support };
        planner.intent(item, rng)
    }

    fn named(&self, fault: &Fault) -> String {
        with_nodes(&self.system.application().roles.names(), || fault.to_string())
    }

    /// Passes the result of a fault on to its caller.
    fn pass_on_result(&mut self, requested: &Fault, result: &Injection) {
        let fault = self.named(requested);
        let response = match result.clone() {
            Injection::Installed(evidence) => Response::Installed { fault, evidence: evidence.text },
            Injection::Skipped(evidence) => Response::Skipped { fault, evidence },
            Injection::Doubtful(evidence) => Response::Doubtful { fault, evidence },
        };

        let is_without_effect = !matches!(response, Response::Installed { .. });
        if remove(&mut self.waiting, requested) {
            if is_without_effect {
                self.unreported.push(response);
            }
            return;
        }

        let mut callers = self.earlier.iter_mut().chain(&mut self.caller);
        let caller = match callers.find(|caller| caller.open.contains(requested)) {
            Some(caller) => {
                remove(&mut caller.open, requested);
                caller
            }
            // A fault for which there are no nodes is skipped without being injected.
            None => match (&response, &mut self.caller) {
                (Response::Skipped { .. }, Some(caller)) => caller,
                _ => return,
            },
        };
        caller.send(&response);
        if is_without_effect && !requested.is_repair() {
            self.session.reported_without_effect.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// The listener is dropped when the plan ends, which closes its socket.
impl Part for Option<ByHand> {
    fn notice(&mut self, notice: &Notice<'_>, state: &State<'_>) -> Result<(), HarnessError> {
        let Some(by_hand) = self else { return Ok(()) };
        match notice {
            Notice::Recorded { event: Event::Inject(fault), .. } => {
                if let Some(caller) = &mut by_hand.caller {
                    caller.open.push((**fault).clone());
                    caller.injected.push((**fault).clone());
                }
            }
            Notice::Recorded { event: Event::Injected { fault, result }, .. } => {
                by_hand.pass_on_result(fault, result)
            }
            Notice::PlanEnds => {
                *self = None;
                // Ctrl-C is how this phase ends, so it must not end the later ones.
                state.stop.store(false, Ordering::Relaxed);
            }
            _ => {}
        }
        Ok(())
    }

    fn adjust_plan(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) {
        let Some(by_hand) = self else { return };
        let at = Time::ZERO + now.since(executor.start_time());
        let is_applied = state.outbox.is_empty() && !state.cluster.has_pending_faults();
        executor.append(by_hand.next_request(at, &state.faults.injected, is_applied));
    }

    fn ends_main_phase(&self) -> bool {
        self.as_ref().is_some_and(ByHand::is_over)
    }
}

/// Returns whether only traffic can give the evidence of this fault.
fn needs_traffic(fault: &Fault) -> bool {
    !fault.is_repair() && matches!(describe(fault.kind()).effect, Effect::Partition | Effect::Network)
}

fn cannot_listen(why: io::Error) -> HarnessError {
    HarnessError::new("listen for `tribunal fault`", why)
}

/// Returns the path of the network namespace of the clients, unless this process is in it. The path belongs
/// to a thread that lives until the sender of `ended` is dropped.
fn namespace_of_clients(cluster: &dyn Cluster, ended: mpsc::Receiver<()>) -> Option<PathBuf> {
    let (report, thread) = mpsc::channel();
    cluster.spawn_beside_clients(Box::new(move || {
        let _gone = report.send(fs::read_link("/proc/thread-self"));
        let _closed = ended.recv();
    }));

    let thread = thread.recv().ok()?.ok()?;
    let namespace = Path::new("/proc").join(thread).join("ns/net");
    if fs::read_link(&namespace).ok() == fs::read_link("/proc/self/ns/net").ok() {
        return None;
    }
    Some(namespace)
}

/// Reads the first line of a new caller.
fn read_request(stream: &UnixStream, line: &mut String) -> io::Result<()> {
    stream.set_read_timeout(Some(EVIDENCE_TIME))?;
    BufReader::new(stream).take(LONGEST_REQUEST).read_line(line)?;
    // From here on, the run must not wait for the caller.
    stream.set_nonblocking(true)
}

/// Returns the faults of a scoped request as a list with commas.
fn scoped_faults(line: &str) -> Result<String, String> {
    let Scoped { faults } = serde_json::from_str(line).map_err(|why| why.to_string())?;
    Ok(faults.join(","))
}

/// Removes the first occurrence of a fault. Returns whether there was one.
fn remove(faults: &mut Vec<Fault>, fault: &Fault) -> bool {
    let Some(index) = faults.iter().position(|other| other == fault) else { return false };
    faults.remove(index);
    true
}

impl Drop for ByHand {
    fn drop(&mut self) {
        // Ctrl-C also reaches the command, which may have exited because of it, even with 0.
        let is_cut_off = !self.is_over() || self.session.stop.load(Ordering::Relaxed);
        self.session.is_cut_off.store(is_cut_off, Ordering::Relaxed);

        let _missing = fs::remove_file(self.run.join(SOCKET));
    }
}
