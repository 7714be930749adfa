//! The protocol between the controller of a test and its world, the simulated cluster.
//!
//! The controller runs inside the world, on a simulated machine of its own, so it cannot start nodes or
//! inject faults directly. It sends a [`Request`] as JSON through an unused system call. The supervisor,
//! which traces all programs, intercepts that call, executes the request, and writes the [`Answer`] back.

use super::place_data::{Ambush, PlaceHit};
use crate::clock::{ClockChange, ClockShifts};
use crate::disk::{DiskCounters, DiskFaults, DiskModel, PowerCut};
use crate::net::FrameCounts;
use history::steps::{Counted, Counting};
use history::{Access, CrashPoint, LinkFault, ServiceTraffic};
use requests::{Exchange, Hit, Rule};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

/// The number of a machine. That of a node is its id.
pub type Host = u16;

/// The machine of the controller, on which the clients run.
pub const CONTROLLER: Host = 0;

/// The system call of requests: `tuxcall`, which Linux has never implemented. Its arguments are the address
/// and the length of the request, and those of the room for the answer. Both are JSON.
#[cfg(target_arch = "x86_64")]
pub(super) const SYSTEM_CALL: libc::c_long = 184;

/// The address of the controller. All addresses are the same as with `--on netns`.
const CONTROLLER_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 255, 254);

/// Returns the address of a machine.
pub fn address_of(host: Host) -> Ipv4Addr {
    let [high, low] = host.to_be_bytes();
    if host == CONTROLLER { CONTROLLER_ADDRESS } else { Ipv4Addr::new(10, 77, high, low) }
}

/// Returns the machine that would have an address.
#[cfg(target_arch = "x86_64")]
pub fn host_of(address: Ipv4Addr) -> Option<Host> {
    let [.., high, low] = address.octets();
    let host = if address == CONTROLLER_ADDRESS { CONTROLLER } else { Host::from_be_bytes([high, low]) };
    if address_of(host) == address { Some(host) } else { None }
}

/// The faults of one direction between two machines.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct LinkFaults {
    /// Whether it carries nothing.
    pub is_cut: bool,
    /// What it does to packets otherwise.
    pub impairment: LinkFault,
}

/// A call that a node was about to make.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reached {
    /// The name of the crash point.
    pub name: String,
    /// The node.
    pub host: Host,
    /// The kind of the call.
    pub access: Access,
    /// Its file, relative to the node's data directory, or the address of the receiver.
    pub subject: String,
}

/// A thread that a fault holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PausedThread {
    /// Its id on its machine.
    pub id: i32,
    /// Its name, which is that of its program unless it has set another.
    pub name: String,
    /// The system call before which it stands.
    pub call: String,
}

/// A packet between two nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TracedPacket {
    /// When it was sent, in nanoseconds since the world began.
    pub sent: u64,
    /// When it arrives; `None` if it is lost or held back.
    pub arrives: Option<u64>,
    /// Its sender and its receiver.
    pub hosts: (Host, Host),
    /// What it does and the port of its service, such as `connect-5432`.
    pub kind: String,
}

/// The command that prepares a node for its first start.
#[derive(Debug, Clone, Hash, Serialize, Deserialize)]
pub struct Setup {
    /// The program and its arguments.
    pub command: Vec<OsString>,
    /// Its variables. Of two with the same name, the later one counts.
    pub environment: Vec<(OsString, OsString)>,
    /// Its working directory.
    pub directory: PathBuf,
    /// The directory of the node. Its disk must still be empty.
    pub node_directory: PathBuf,
}

/// A request. Paths are those inside the world. Its answer is [`Answer::Done`] unless another one is named.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the documentation of each variant explains its fields")]
pub enum Request {
    /// Starts a program on a machine, with these further variables, and appends its output to `log`:
    /// [`Answer::Started`].
    Start {
        host: Host,
        name: String,
        command: Vec<OsString>,
        environment: Vec<(OsString, OsString)>,
        log: PathBuf,
    },
    /// Waits until the program of a machine has ended: [`Answer::Exited`].
    Wait(Host),
    /// Sends a signal to all processes of a machine.
    Signal(Host, i32),
    /// Returns whether a machine is paused: [`Answer::Paused`].
    IsPaused(Host),
    /// Switches a machine on (`true`) or off. Without power, its program stands still until it is killed, and
    /// its network is silent.
    SetPower(Host, bool),
    /// Sets the time of day of a machine, and the rate of all its clocks: [`Answer::Clocks`].
    ChangeClock(Host, ClockChange),
    /// Replaces the faults of links.
    SetFaults(Vec<((Host, Host), LinkFaults)>),
    /// Returns what links have carried: [`Answer::Traffic`].
    Traffic(Vec<(Host, Host)>),
    /// Returns how many packets with data a machine has sent to others, apart from the controller's own
    /// requests: [`Answer::Count`].
    PacketsSent(Host),
    /// Returns the oldest recorded packets that were not returned yet: [`Answer::Packets`].
    TakePackets,
    /// Returns how long ago a node's data last reached the clients: [`Answer::Ago`].
    LastData,
    /// Returns the times in this last period that part its requests into equal shares: [`Answer::Moments`].
    Requests(Duration),
    /// Begins to record the requests of clients, and returns the number of this observation:
    /// [`Answer::Count`].
    Observe,
    /// Ends an observation, and returns a batch of its requests: [`Answer::Exchanges`].
    TakeExchanges(usize),
    /// Resets the connections of a node with these machines: [`Answer::Count`]. With `accepted_only`, it
    /// resets only those that the node has accepted, at `port` if there is one.
    ResetConnections { host: Host, others: Vec<Host>, accepted_only: bool, port: Option<u16> },
    /// Begins a fault of requests or connections with this number.
    Tamper(u64, Rule),
    /// Returns what that fault has affected since the last such request, and with `true` ends it:
    /// [`Answer::Hits`].
    TakeHits(u64, bool),
    /// Lets a directory be a disk that can lose data.
    Mount(Host, PathBuf),
    /// Makes everything on that disk durable, and follows this model from now on.
    SetDiskModel(Host, DiskModel),
    /// Loses the unsynced data of a machine's disk or, with a seed, a part of that data: [`Answer::Cut`].
    CutPower(Host, Option<u64>),
    /// Replaces the faults of its disk, if some are given, and returns the counters from before:
    /// [`Answer::Disk`].
    Disk(Host, Option<DiskFaults>),
    /// Waits for these crash points in place of others. One that was already awaited keeps its count.
    Await(Vec<CrashPoint>),
    /// Returns the crash points that were reached since the last such request: [`Answer::Reached`].
    TakeReached,
    /// Begins (`true`) or ends the main phase. Only then do the layout's *ambushes* wait: faults that hit
    /// when a thread reaches a *place*, a point in a program such as a function or a line of its log.
    MainPhase(bool),
    /// Waits for these places, in place of those of the last such request.
    AwaitPlaces(Vec<Ambush>),
    /// Waits until an ambush has hit: [`Answer::PlaceHits`].
    AwaitHits,
    /// Changes what is done with the steps of the nodes.
    CountSteps(Counting),
    /// Returns what was counted: [`Answer::Steps`].
    CountedSteps,
    /// Waits until the nodes stop at a step.
    AwaitStep,
    /// Delays threads of nodes often and for long during this time.
    DelayThreads(Duration),
    /// Pauses one of the next threads of a machine that make a system call.
    PauseThread(Host),
    /// Returns the paused thread of a machine: [`Answer::Thread`].
    PausedThread(Host),
    /// Returns where the threads of a machine wait: [`Answer::Waits`].
    Waits(Host),
    /// Lets all paused threads go on: [`Answer::Count`].
    ResumeThreads,
    /// Returns what the connections have carried so far: [`Answer::Services`].
    Services,
    /// Makes all later random choices with another seed.
    Reseed(u64),
    /// Requests the files that a setup would create. This is the only request that a node sends. The duration
    /// is how long the node has waited for them. The answer may also be [`Answer::SetUpAfter`] or
    /// [`Answer::NotSetUp`].
    SetUp(Setup, Duration),
}

/// The result of a request that has succeeded.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Answer {
    /// There is nothing to return.
    Done,
    /// The process id of the program.
    Started(i32),
    /// Its status of wait(2).
    Exited(i32),
    /// Whether the machine is paused; `None` if no program runs there.
    Paused(Option<bool>),
    /// The clocks before and after.
    Clocks(ClockShifts, ClockShifts),
    /// The counts of each link.
    Traffic(Vec<FrameCounts>),
    /// The time since the world began, in nanoseconds, and a batch of packets. An empty batch means that no
    /// more packets are left.
    Packets(u64, Vec<TracedPacket>),
    /// How long ago it was, if ever.
    Ago(Option<Duration>),
    /// Times since the beginning of a period.
    Moments(Vec<Duration>),
    /// Requests with their answers. An empty batch means that none are left.
    Exchanges(Vec<Exchange>),
    /// A thread, if there is one.
    Thread(Option<PausedThread>),
    /// A line for each place at which threads wait.
    Waits(Vec<String>),
    /// The traffic of each caller with each port.
    Services(Vec<ServiceTraffic>),
    /// The requests or connections that a fault has affected.
    Hits(Vec<Hit>),
    /// A number.
    Count(usize),
    /// What the power cut has destroyed.
    Cut(PowerCut),
    /// The counters of the disk.
    Disk(DiskCounters),
    /// The calls at which nodes were stopped.
    Reached(Vec<Reached>),
    /// The steps of the nodes.
    Steps(Counted),
    /// The places at which faults strike.
    PlaceHits(Vec<PlaceHit>),
    /// The setup takes so long. The node must wait, and send its request again.
    SetUpAfter(Duration),
    /// The node must run the setup itself.
    NotSetUp,
}

impl Request {
    /// Sends the request to the world in which this process is the controller, and waits for the answer.
    ///
    /// # Errors
    /// Why it has failed.
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "a system call that only the supervisor knows")]
    pub fn send(&self) -> Result<Answer, String> {
        const LONGEST_ANSWER: usize = 1 << 20;
        let request = serde_json::to_vec(self).map_err(|error| error.to_string())?;
        let mut answer = Vec::<u8>::with_capacity(LONGEST_ANSWER);

        // SAFETY: both ranges are live. The supervisor fills as many bytes of the second as it returns, and
        // at most all.
        unsafe {
            let length = libc::syscall(
                SYSTEM_CALL,
                request.as_ptr(),
                request.len(),
                answer.as_mut_ptr(),
                LONGEST_ANSWER,
            );
            let Ok(length) = usize::try_from(length) else {
                return Err(format!("the simulator does not answer: {}", std::io::Error::last_os_error()));
            };
            answer.set_len(length);
        }
        serde_json::from_slice(&answer).map_err(|error| error.to_string())?
    }

    /// Fails, because this processor has no worlds.
    ///
    /// # Errors
    /// Always.
    #[cfg(not(target_arch = "x86_64"))]
    pub fn send(&self) -> Result<Answer, String> {
        Err("virtual time needs an x86-64 processor".to_owned())
    }
}
