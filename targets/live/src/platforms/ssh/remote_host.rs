//! One host of the cluster with its agent, and the processes of its node.
//!
//! The *agent* is this program on the host. When its connection is lost, it kills the node and repairs all
//! faults. So this side records the faults that should be active, and installs them again after a reconnect.
//! Connections are numbered, so that a process can tell whether the connection on which it was started has
//! been lost.

use super::agent_connection::{AgentConnection, AgentEvent, PendingAnswer};
use super::deploy::AgentProgram;
use super::{HostLine, SshOptions};
use crate::platform::ChildProcess;
use agent::protocol::{Answer, Command as Line, DiskRequest, Request, SourceFaults};
use cluster::HarnessError;
use history::NodeId;
use linux::disk::{DiskFaults, DiskModel};
use nix::unistd::Pid;
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;

/// The first delay between two attempts to reconnect. It doubles up to the longest.
const FIRST_DELAY: Duration = Duration::from_millis(200);
const LONGEST_DELAY: Duration = Duration::from_secs(4);

/// One host that is reached over SSH, with the agent that runs there, starts the node and injects its faults.
pub struct RemoteHost {
    /// The node that runs on this host.
    pub node: NodeId,
    /// The host's line in the hosts file.
    pub line: HostLine,
    /// The address at which clients and other nodes reach this node.
    pub listen: IpAddr,
    /// The node's directory on the host.
    pub home: String,
    options: Arc<SshOptions>,
    deployment: Arc<AgentProgram>,
    agent: Mutex<Option<Arc<AgentConnection>>>,
    /// Locked while this program connects to the host again.
    reconnecting: Mutex<()>,
    /// Whether the run is ending, so that a lost connection need not be restored.
    is_ending: AtomicBool,
    events: Mutex<AgentEvents>,
    event_arrived: Condvar,
    active: Mutex<ActiveFaults>,
    /// How many bytes of the node's log were copied so far.
    log_offset: Mutex<u64>,
}

/// What was received from a host without a request.
#[derive(Default)]
struct AgentEvents {
    /// The number of attempts to connect so far. Each connection has the number of its attempt.
    attempts: u64,
    /// The number of the last connection on which an agent has started.
    connection: u64,
    /// The number of the last connection that was lost.
    lost_connection: u64,
    /// Why it was lost.
    loss: String,
    /// The raw wait statuses of exited processes by PID, until they are read; `None` if one is unknown.
    ended: BTreeMap<u32, Option<i32>>,
    /// Where lost connections are reported.
    sender: Option<UnboundedSender<NodeId>>,
}

impl AgentEvents {
    /// Returns whether this connection, or a later one, was lost.
    fn is_lost(&self, connection: u64) -> bool {
        self.lost_connection >= connection
    }
}

/// The faults that should be active on a host, so that they can be installed again after a reconnect.
#[derive(Debug, Default)]
struct ActiveFaults {
    /// The link faults for packets from each source address.
    paths: BTreeMap<IpAddr, SourceFaults>,
    seed: u64,
    /// The faults of the disk, if it is a lossy disk.
    disk: Option<DiskFaults>,
    disk_model: DiskModel,
}

fn lossy(word: &OsStr) -> String {
    word.to_string_lossy().into_owned()
}

impl RemoteHost {
    /// Creates a host that is not connected yet. `home` is the node's directory on the host, and `seed` the
    /// random seed for link faults.
    ///
    /// # Errors
    /// If the name of the host cannot be resolved, or `ssh_config` has an unsupported setting.
    pub fn new(
        node: NodeId,
        line: HostLine,
        options: Arc<SshOptions>,
        deployment: Arc<AgentProgram>,
        home: String,
        seed: u64,
    ) -> Result<RemoteHost, HarnessError> {
        let listen = line.data(&options)?;
        Ok(RemoteHost {
            node,
            line,
            listen,
            home,
            options,
            deployment,
            agent: Mutex::default(),
            reconnecting: Mutex::default(),
            is_ending: AtomicBool::new(false),
            events: Mutex::default(),
            event_arrived: Condvar::new(),
            active: Mutex::new(ActiveFaults { seed, ..ActiveFaults::default() }),
            log_offset: Mutex::default(),
        })
    }

    /// Returns the names of the node and its host for messages, such as "n1 on db1.example".
    pub fn label(&self) -> String {
        format!("{} on {}", self.node, self.line.name)
    }

    /// From now on, sends the node's id to this channel when the connection to the agent is lost.
    pub fn watch(&self, sender: UnboundedSender<NodeId>) {
        self.events.lock().sender = Some(sender);
    }

    /// Connects to the host, copies the program there and starts an agent.
    ///
    /// # Errors
    /// If one of these steps fails.
    pub fn connect(self: &Arc<Self>) -> Result<(), HarnessError> {
        let connection = {
            let mut events = self.events.lock();
            events.attempts += 1;
            events.attempts
        };
        let host = Arc::downgrade(self);
        let remote =
            AgentConnection::open(&self.line, &self.options, &self.deployment, &self.home, move |event| {
                if let Some(host) = host.upgrade() {
                    host.handle_event(event, connection);
                }
            })?;
        self.events.lock().connection = connection;
        *self.agent.lock() = Some(Arc::new(remote));
        Ok(())
    }

    fn handle_event(&self, event: AgentEvent, connection: u64) {
        let mut events = self.events.lock();
        match event {
            AgentEvent::Ended(end) => {
                events.ended.insert(end.pid, end.status);
            }
            AgentEvent::Lost(why) => {
                tracing::warn!(
                    "{}: the connection to the host is lost, so its agent kills the node: {why}",
                    self.label()
                );
                events.lost_connection = connection;
                events.loss = why;
                if let Some(sender) = &events.sender {
                    // If there is no receiver any more, the run is over.
                    let _over = sender.send(self.node);
                }
            }
        }
        self.event_arrived.notify_all();
    }

    /// Whether the host is connected, as far as is known.
    pub fn is_connected(&self) -> bool {
        let has_agent = self.agent.lock().is_some();
        let events = self.events.lock();
        has_agent && !events.is_lost(events.connection)
    }

    /// Whether the host's agent still has to answer a request, for example because it copies the node's data.
    pub fn is_busy(&self) -> bool {
        self.agent.lock().as_ref().is_some_and(|remote| remote.is_busy())
    }

    /// Disconnects from the agent, which then repairs all faults, kills the node and exits.
    pub fn disconnect(&self) {
        let remote = self.agent.lock().take();
        drop(remote);
    }

    /// Reconnects after the connection was lost, and installs all faults again, because the agent has
    /// repaired them in the meantime. The node's process is not started.
    ///
    /// # Errors
    /// If the host cannot be reached within the time limit of the options, or a fault cannot be installed.
    pub fn reconnect(self: &Arc<Self>) -> Result<(), HarnessError> {
        let limit = self.options.reconnect_timeout;
        let reconnected = self.reconnect_and(
            || {
                self.install_faults()
                    .map_err(|why| HarnessError::new(format!("restore the faults of {}", self.label()), why))
            },
            |begin| begin.elapsed() > limit || self.is_ending.load(Ordering::Relaxed),
        );
        reconnected.map_err(|error| {
            HarnessError::new(format!("reconnect to {} within {} s", self.label(), limit.as_secs()), error)
        })
    }

    /// Connects again and calls `action`. If one of them fails, for example because the connection is lost
    /// again, tries both again, until `is_late` returns true for the time of the first attempt.
    fn reconnect_and(
        self: &Arc<Self>,
        action: impl Fn() -> Result<(), HarnessError>,
        is_late: impl Fn(Instant) -> bool,
    ) -> Result<(), HarnessError> {
        let _alone = self.reconnecting.lock();
        let begin = Instant::now();
        let mut delay = FIRST_DELAY;
        loop {
            self.disconnect();
            match self.connect().and_then(|()| action()) {
                Ok(()) => return Ok(()),
                Err(error) if is_late(begin) => return Err(error),
                Err(error) => tracing::debug!("{}: {error}", self.label()),
            }
            thread::sleep(delay);
            delay = LONGEST_DELAY.min(delay * 2);
        }
    }

    /// Installs the faults that should be active on a new agent.
    fn install_faults(&self) -> Result<(), String> {
        let active = self.active.lock();
        let paths = Request::Paths { conditions: active.paths.clone(), seed: active.seed };
        let disk = active.disk;
        drop(active);

        self.request(paths)?;
        if let Some(faults) = disk {
            self.request(Request::Mount)?;
            self.request(Request::SetDiskFaults(faults))?;
            let model = self.active.lock().disk_model;
            self.request(Request::LossyDisk(DiskRequest::SetModel(model)))?;
        }
        Ok(())
    }

    /// Sends the host's agent a request without waiting for the answer.
    ///
    /// # Errors
    /// If it is not connected.
    pub fn send_request(&self, request: Request) -> Result<PendingAnswer, String> {
        Ok(self.agent()?.send_request(request))
    }

    /// Sends the host's agent a request, and waits for the answer.
    ///
    /// # Errors
    /// Why the request failed.
    pub fn request(&self, request: Request) -> Result<Answer, String> {
        self.send_request(request)?.wait()
    }

    /// Returns the connection to the agent, or an error if there is none.
    pub(super) fn agent(&self) -> Result<Arc<AgentConnection>, String> {
        self.agent.lock().clone().ok_or_else(|| "the node's host is disconnected".to_owned())
    }

    /// Requests the agent to set the link faults for packets from these addresses, without waiting for the
    /// answer.
    ///
    /// # Errors
    /// If it is not connected; then they are installed after the next reconnect.
    pub fn set_link_faults(
        &self,
        conditions: BTreeMap<IpAddr, SourceFaults>,
    ) -> Result<PendingAnswer, String> {
        let seed = {
            let mut active = self.active.lock();
            active.paths.extend(&conditions);
            active.seed
        };
        self.send_request(Request::Paths { conditions, seed })
    }

    /// Mounts a lossy disk without faults over the node's data directory.
    ///
    /// # Errors
    /// If it cannot be mounted.
    pub fn mount(&self) -> Result<(), String> {
        self.request(Request::Mount)?;
        self.active.lock().disk = Some(DiskFaults::default());
        Ok(())
    }

    /// Lets the node's lossy disk follow this model, also after a reconnect.
    ///
    /// # Errors
    /// If the request fails.
    pub fn set_disk_model(&self, model: DiskModel) -> Result<Answer, String> {
        self.active.lock().disk_model = model;
        self.request(Request::LossyDisk(DiskRequest::SetModel(model)))
    }

    /// Sets the faults of the node's lossy disk. Returns the agent's answer, which contains the disk's
    /// counters from before.
    ///
    /// # Errors
    /// If the request fails. If the host is not connected, the faults are installed after the next reconnect.
    pub fn set_disk_faults(&self, faults: DiskFaults) -> Result<Answer, String> {
        if let Some(disk) = &mut self.active.lock().disk {
            *disk = faults;
        }
        self.request(Request::SetDiskFaults(faults))
    }

    /// Returns the PID of the agent, which starts the node; 0 if the host is not connected.
    pub fn agent_pid(&self) -> u32 {
        self.agent.lock().as_ref().map_or(0, |remote| remote.hello.pid)
    }

    /// Requests the agent to start the node's process by this command.
    ///
    /// # Errors
    /// If its agent cannot start it.
    pub fn start(self: &Arc<Self>, command: &Command) -> io::Result<RemoteProcess> {
        let env = command.get_envs().filter_map(|(name, value)| Some((lossy(name), lossy(value?))));
        let line = Line {
            program: lossy(command.get_program()),
            args: command.get_args().map(lossy).collect(),
            env: env.collect(),
        };
        let connection = self.events.lock().connection;
        match self.request(Request::Start(line)).map_err(io::Error::other)? {
            Answer::Started(pid) => Ok(RemoteProcess { host: Arc::clone(self), pid, connection }),
            other => Err(io::Error::other(other.unexpected())),
        }
    }

    /// Returns the path of this program on the host if `program` is its path here; otherwise `None`.
    pub fn path_on_host(&self, program: &Path) -> Option<String> {
        if program != self.deployment.path() {
            return None;
        }
        Some(self.deployment.path_on_host(&self.options.remote_dir))
    }

    fn wipe(&self) -> Result<(), String> {
        self.request(Request::Wipe).map(drop)
    }

    /// Removes the node's directory on the host. If the connection was lost, connects again for that.
    ///
    /// # Errors
    /// What may be left there, and why.
    pub fn remove_directory(self: &Arc<Self>) -> Result<(), String> {
        // An attempt to reconnect that is still in progress ends soon.
        self.is_ending.store(true, Ordering::Relaxed);
        let mut removed = self.wipe();
        if removed.is_err() && !self.is_connected() {
            let retried = self.reconnect_and(
                || self.wipe().map_err(|why| HarnessError::new("remove the directory", why)),
                |begin| begin.elapsed() > self.options.silence_timeout,
            );
            removed = retried.map_err(|error| error.to_string());
        }
        // The agent repairs what is left.
        self.disconnect();
        removed.map_err(|why| {
            format!(
                "{} ({}): the directory {} may still exist: {why}",
                self.label(),
                self.line.control,
                self.home
            )
        })
    }
}

/// A process of a node, which the agent on its host has started.
pub struct RemoteProcess {
    host: Arc<RemoteHost>,
    pid: u32,
    connection: u64,
}

impl ChildProcess for RemoteProcess {
    fn pid(&self) -> Pid {
        Pid::from_raw(self.pid.cast_signed())
    }

    fn await_exit(&self) -> io::Result<()> {
        let mut events = self.host.events.lock();
        self.host.event_arrived.wait_while(&mut events, |events| {
            !events.ended.contains_key(&self.pid) && !events.is_lost(self.connection)
        });
        Ok(())
    }

    fn reported_exit_status(&self) -> Option<ExitStatus> {
        let status = self.host.events.lock().ended.get(&self.pid).copied().flatten();
        status.map(ExitStatus::from_raw)
    }

    fn fetch_log(&mut self, log: &Path, on_progress: &dyn Fn()) -> io::Result<()> {
        if self.connection_loss().is_some() {
            // The log is copied when the next process exits.
            return Ok(());
        }
        let mut file = File::options().append(true).open(log)?;
        let mut begin = self.host.log_offset.lock();
        loop {
            let piece = self.host.send_request(Request::Log(*begin));
            let piece = piece.and_then(|piece| piece.wait_with_progress(on_progress));
            match piece.map_err(io::Error::other)? {
                Answer::Log { text, next } if !text.is_empty() => {
                    file.write_all(text.as_bytes())?;
                    *begin = next;
                }
                _ => return Ok(()),
            }
        }
    }

    fn connection_loss(&self) -> Option<String> {
        let events = self.host.events.lock();
        if events.ended.contains_key(&self.pid) || !events.is_lost(self.connection) {
            return None;
        }
        Some(format!("the agent killed it because the connection to the host was lost: {}", events.loss))
    }

    fn wait(&mut self) -> io::Result<ExitStatus> {
        let ended = self.host.events.lock().ended.remove(&self.pid).flatten();
        ended.map(ExitStatus::from_raw).ok_or_else(|| io::Error::other("the exit status is unknown"))
    }
}
