//! Faults that the user requests while a cluster runs: `tribunal up` listens on a socket in its run
//! directory, and `tribunal fault` sends it a list of faults. They are injected and recorded like those of a
//! plan.
//!
//! Tests send their faults as JSON, and these last as long as the connection
//! (docs/reference/fault-socket.md).

use crate::check::rules::environment;
use crate::spec::TestSpec;
use crate::spec::faults::FaultPlanner;
use crate::spec::rules::client_variables;
use cluster::internal::FaultSupport;
use cluster::{Cluster, HarnessError};
use history::internal::{self, Kind};
use history::naming::with_nodes;
use history::{Event, Fault, Injection, Rng, Time};
use linux::lineage::{Lineage, Role};
use nemesis::internal::{Effect, Intent, Plan, Step, describe};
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
use systems::Variables;
use systems::internal::SystemSpec;

/// The variable with the run directory, for the command of `tribunal up`.
pub const RUN_VARIABLE: &str = "TRIBUNAL_RUN";
/// The variable with the address of the socket.
const SOCKET_VARIABLE: &str = "TRIBUNAL_SOCKET";
/// The longest path that the address of a socket can have.
const LONGEST_ADDRESS: usize = 107;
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
    fn start(&self, variables: &Variables, (run, socket): (&Path, &Path), cluster: &dyn Cluster) {
        let Some((program, arguments)) = self.command.split_first() else { return };
        let mut command = Command::new(program);
        command
            .args(arguments)
            .envs(environment(variables))
            .envs(cluster.orchestration().unwrap_or_default().environment)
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
    test: (TestSpec, SystemSpec, FaultSupport),
    rng: Rng,
    session: Session,
    caller: Option<Caller>,
    /// The earlier callers whose faults last until they close their connections.
    earlier: Vec<Caller>,
    /// The faults whose callers have left without a result, and the results since then that show no effect.
    /// `heal` gets both.
    waiting: Vec<Fault>,
    unreported: Vec<Response>,
    /// The kinds of the faults that last until `heal`.
    staying: BTreeSet<Kind>,
    /// Keeps the address in [`SOCKET_VARIABLE`] valid.
    _directory: File,
    /// Keeps the thread alive whose network namespace was announced.
    _beside_clients: mpsc::Sender<()>,
}

struct Caller {
    stream: UnixStream,
    since: Instant,
    /// Its faults that have no result yet.
    open: Vec<Fault>,
    /// All of its faults.
    injected: Vec<internal::Fault>,
    /// The kinds to repair when it closes its connection; `None` if its faults stay.
    scope: Option<BTreeSet<Kind>>,
    /// Whether it has requested a repair, which gives each fault a result.
    is_repairing: bool,
}

impl Caller {
    /// Returns whether it has its results, or lacks only those that need traffic.
    fn is_served(&self) -> bool {
        let needs_traffic = |fault: &Fault| {
            let fault = history::internal::Fault::from(fault.clone());
            !fault.is_repair()
                && matches!(describe(&fault.kind()).effect, Effect::Partition | Effect::Network)
        };
        let has_waited = !self.is_repairing && self.since.elapsed() > EVIDENCE_TIME;
        self.open.is_empty() || self.open.iter().all(needs_traffic) && has_waited
    }

    /// Returns whether its faults are to be repaired. Whatever else it sends is skipped.
    fn has_left(&self) -> bool {
        let is_idle = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
        self.scope.is_some()
            && (&self.stream).read(&mut [0; 256]).map_or_else(|error| !is_idle(error), |length| length == 0)
    }

    fn send(&mut self, response: &Response) {
        let _gone = serde_json::to_string(response).map(|line| writeln!(self.stream, "{line}"));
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
        let (alive, ended) = mpsc::channel();
        let (report, thread) = mpsc::channel();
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

        let directory = File::open(&run).map_err(failed)?;
        let short = || format!("/proc/{}/fd/{}/{SOCKET}", std::process::id(), directory.as_raw_fd()).into();
        let socket = Some(run.join(SOCKET)).filter(|path| path.as_os_str().len() <= LONGEST_ADDRESS);
        session.start(&variables, (&run, &socket.unwrap_or_else(short)), cluster);

        let test = (spec.clone(), system.clone(), FaultSupport::of(cluster));
        let rng = Rng::new(spec.seed.unwrap_or(0));
        Ok(ByHand {
            listener,
            run,
            test,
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
    pub fn is_over(&self) -> bool {
        self.session.status.get().is_some()
    }

    /// Returns the steps that the next caller requests, due `at` once. `injected` has the kinds of all faults
    /// so far, and `is_applied` is whether all of them are in force.
    pub fn next_request(&mut self, at: Time, injected: &BTreeSet<Kind>, is_applied: bool) -> Plan {
        if let Some(mut caller) = self.caller.take_if(|caller| is_applied && caller.is_served()) {
            for fault in caller.open.clone() {
                caller.send(&Response::Waiting { fault: self.named(&fault) });
            }
            caller.send(&Response::Done);
            match caller.scope {
                Some(_) => self.earlier.push(caller),
                None => {
                    self.waiting.extend(caller.open);
                    self.staying.extend(
                        caller.injected.iter().filter(|it| !it.is_repair()).map(internal::Fault::kind),
                    );
                }
            }
        }
        if self.caller.is_some() {
            return Plan::default();
        }

        if let Some(place) = self.earlier.iter().position(Caller::has_left) {
            let mut caller = self.earlier.remove(place);
            let kinds = caller.scope.take().into_iter().flatten();
            let repairs = kinds
                .flat_map(|kind| self.repairs(&caller, kind))
                .map(|repair| Step::exact(at, repair))
                .collect();
            self.caller = Some(Caller { is_repairing: true, injected: Vec::new(), ..caller });
            return Plan(repairs);
        }
        self.listener.accept().map(|(stream, _)| self.begin_request(stream, at, injected)).unwrap_or_default()
    }

    /// Returns what ends the faults of one kind of a caller. Those of other callers stay, if the kind allows
    /// that.
    fn repairs(&self, caller: &Caller, kind: Kind) -> Vec<internal::Fault> {
        let has_others = self
            .earlier
            .iter()
            .flat_map(|it| &it.scope)
            .chain([&self.staying])
            .any(|kinds| kinds.contains(&kind));
        if !has_others || !live::internal::is_repaired_alone(&kind) {
            return vec![internal::Fault::Repair(kind)];
        }
        let repair = |fault: &internal::Fault| match fault {
            internal::Fault::Open(fault) if fault.kind == kind => {
                Some(internal::Fault::Open(fault.clone().own_repair()))
            }
            _ => None,
        };
        caller.injected.iter().filter_map(repair).collect()
    }

    /// Reads the request of a new caller, and returns its steps.
    fn begin_request(&mut self, stream: UnixStream, at: Time, injected: &BTreeSet<Kind>) -> Plan {
        let mut line = String::new();
        let read = stream.set_read_timeout(Some(EVIDENCE_TIME));
        let read = read.and_then(|()| BufReader::new(&stream).take(1 << 16).read_line(&mut line));
        // The run must not wait for a caller.
        let read = read.and_then(|_| stream.set_nonblocking(true)).map_err(|why| why.to_string());

        let is_scoped = line.trim_start().starts_with('{');
        let list = read.and_then(|()| match is_scoped {
            true => serde_json::from_str(&line)
                .map(|Scoped { faults }| faults.join(","))
                .map_err(|why| why.to_string()),
            false => Ok(line),
        });
        let is_repairing = list.as_ref().is_ok_and(|list| list.trim().eq_ignore_ascii_case(HEAL));
        let steps = list.and_then(|list| match is_repairing {
            true => Ok(injected.iter().map(|kind| Step::repair(at, kind)).collect()),
            false => list.trim().split(',').map(|item| Ok(Step::inject(at, self.intent(item)?))).collect(),
        });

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
        let steps: Vec<Step> =
            steps.map_err(|error| caller.send(&Response::Refused { error })).unwrap_or_default();
        caller.scope = is_scoped.then(|| steps.iter().map(|step| step.action.kind()).collect());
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
        let Event::Injected { result, .. } = event else {
            return self.caller.iter_mut().for_each(|caller| {
                caller.open.push((**requested).clone());
                caller.injected.push((**requested).clone().into());
            });
        };
        let response = match (**result).clone() {
            Injection::Installed(evidence) => Response::Installed { fault, evidence: evidence.0 },
            Injection::Skipped(evidence) => Response::Skipped { fault, evidence },
            Injection::Doubtful(evidence) => Response::Doubtful { fault, evidence },
        };

        let is_without_effect = !matches!(response, Response::Installed { .. });
        let remove = |open: &mut Vec<Fault>| {
            open.iter().position(|open| *open == **requested).map(|place| open.remove(place)).is_some()
        };
        if remove(&mut self.waiting) {
            return self.unreported.extend(is_without_effect.then_some(response));
        }

        let own = self.earlier.iter_mut().chain(&mut self.caller).position(|caller| remove(&mut caller.open));
        // A fault for which there are no nodes is skipped without being injected.
        let place = own.or(matches!(response, Response::Skipped { .. }).then_some(self.earlier.len()));
        if let Some(caller) =
            place.and_then(|place| self.earlier.iter_mut().chain(&mut self.caller).nth(place))
        {
            caller.send(&response);
            let is_repair = history::internal::Fault::from((**requested).clone()).is_repair();
            self.session
                .reported_without_effect
                .fetch_add(usize::from(is_without_effect && !is_repair), Ordering::Relaxed);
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
