//! The main loop of a node: recovery, service and shutdown.

use crate::any_protocol::{AnyDriver, AnyProtocol, Boot, Step};
use crate::event::Event;
use crate::lease::Lease;
use crate::log_writer::{self, WriteResults};
use crate::message_log::{MessageLog, WallClock};
use crate::outbox::Outbox;
use crate::sockets::listeners::Listeners;
use crate::sockets::{clients, control, peers};
use crate::wal::{Wal, WalError};
use crate::{NodeArgs, NodeError};
use history::{NodeId, Rng, Time};
use protocols::rpc::StatusReport;
use protocols::{Bug, Role, Status};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

/// Time limit for a graceful stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for sending the last messages.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);
/// The maximum number of events that are applied before their effects are performed: the size of a group
/// commit.
const BATCH: usize = 256;
/// The maximum number of events that wait for the main loop.
const INBOX_CAPACITY: usize = 4096;
/// The name of the write-ahead log in the data directory.
const WAL_FILE: &str = "wal";

/// Runs a node with this protocol until it has stopped after SIGTERM, or fails. `clock` returns the time
/// since 1970 in nanoseconds for the log of messages.
///
/// # Errors
/// If the arguments are invalid, the write-ahead log is damaged, or the disk or the network fails.
pub fn run(protocol: AnyProtocol, args: &NodeArgs, clock: WallClock) -> Result<(), NodeError> {
    // A single thread is enough: there is one core, and a test usually runs five nodes on one machine.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(NodeError::system("start the asynchronous runtime of this program"))?;
    runtime.block_on(async {
        let mut node = Node::start(protocol, args, clock).await?;
        let result = node.serve().await;
        node.flush().await;
        result
    })
}

/// A running node.
struct Node {
    /// The start of the node, which is time zero for the protocol core.
    clock: Instant,
    driver: Box<dyn AnyDriver>,
    /// The tasks that send messages, one for each peer.
    senders: JoinSet<()>,
    events: mpsc::Receiver<Event>,
    results: WriteResults,
    terminate: Signal,
    /// The role, the term and the leader that were logged last.
    logged_status: Option<(Role, u64, Option<NodeId>)>,
}

/// Returns the wall clock's time in nanoseconds since 1970.
fn wall_clock() -> i64 {
    match SystemTime::now().duration_since(UNIX_EPOCH) {
        Ok(since) => nanoseconds(since),
        Err(before) => -nanoseconds(before.duration()),
    }
}

fn nanoseconds(span: Duration) -> i64 {
    i64::try_from(span.as_nanos()).unwrap_or(i64::MAX)
}

/// The reason why the main loop continues after it has waited.
enum WakeReason {
    /// Messages or requests have arrived.
    Events,
    /// A write to the write-ahead log is complete, or has failed.
    Durable(Result<(), WalError>),
    /// The process has received SIGTERM.
    Stop,
    /// The time has come that the protocol core set ([`AnyDriver::alarm`]), or the time limit for a graceful
    /// stop has expired.
    Alarm,
}

impl Node {
    /// Recovers the node's state from its log, then starts to listen.
    async fn start(protocol: AnyProtocol, args: &NodeArgs, wall_clock: WallClock) -> Result<Node, NodeError> {
        let nodes = args.nodes()?;
        let options = args.options()?;
        let clock = Instant::now();
        let terminate = signal(SignalKind::terminate());
        let terminate = terminate.map_err(NodeError::system("listen for SIGTERM"))?;
        let (wal, records) = recover(args, options.bug)?;
        let wal = if options.bug == Some(Bug::NoSync) { wal.without_syncs() } else { wal };
        // A restarted node must not repeat the random choices that preceded its crash.
        let rng = Rng::new(args.seed).split(&format!("boot with {} records", records.len()));
        let founders = args.initial_members()?;

        let (log_writer, results) = log_writer::spawn(wal)?;
        let mut senders = JoinSet::new();
        let mut queues = BTreeMap::new();
        for peer in &args.peers {
            let (queue, frames) = mpsc::channel(peers::MAX_QUEUED);
            queues.insert(peer.node, queue);
            senders.spawn(peers::deliver(args.listen, *peer, frames));
        }
        let mut outbox = Outbox::new(args.id, queues);
        if let Some(path) = &args.messages {
            let mut log = MessageLog::open(path, wall_clock)?;
            log.has_syncs = options.bug != Some(Bug::NoSync);
            outbox.log = Some(log);
        }
        let boot = Boot { me: args.id, founders, records, options, rng, outbox, log_writer };
        let driver = (protocol.boot)(boot).map_err(|(index, why)| WalError::Incompatible {
            path: args.data.join(WAL_FILE),
            index,
            why,
        })?;

        let (inbox, events) = mpsc::channel(INBOX_CAPACITY);
        let listeners = Listeners::open(args.listen, args.ports).await?;
        listeners.announce(&args.ready)?;
        tokio::spawn(peers::accept(listeners.peers, protocol.decode, nodes, inbox.clone()));
        tokio::spawn(clients::accept(listeners.clients, inbox.clone()));
        let lease = Lease::begin(args.lease_ms.map(Duration::from_millis))?;
        tokio::spawn(control::accept(listeners.control, inbox, lease));
        tracing::info!("{} serves clients", args.id);
        Ok(Node { clock, driver, senders, events, results, terminate, logged_status: None })
    }

    /// Serves until the node has stopped.
    async fn serve(&mut self) -> Result<(), NodeError> {
        let mut stop_by = None;
        let mut batch = Vec::new();
        while !self.has_stopped(stop_by) {
            let woken = self.wait(&mut batch, stop_by).await;
            if matches!(woken, WakeReason::Stop) && stop_by.is_none() {
                tracing::info!("received SIGTERM, stopping");
                stop_by = Some(Instant::now() + STOP_TIMEOUT);
            }
            self.apply(woken, &mut batch)?;
        }
        Ok(())
    }

    fn has_stopped(&self, stop_by: Option<Instant>) -> bool {
        let Some(limit) = stop_by else { return false };
        Instant::now() >= limit || self.driver.status().stopped && self.driver.is_idle()
    }

    /// Waits for the next events. This is the only function of the main loop that blocks.
    async fn wait(&mut self, batch: &mut Vec<Event>, stop_by: Option<Instant>) -> WakeReason {
        let alarm = self.driver.alarm().map(|at| self.clock + Duration::from_nanos(at.0));
        // The alarm is checked first: a flood of messages must not delay it.
        if alarm.is_some_and(|alarm| alarm <= Instant::now()) {
            tokio::task::yield_now().await;
            return WakeReason::Alarm;
        }
        let next_event = async {
            tokio::select! {
                biased;
                Some(result) = self.results.recv() => WakeReason::Durable(result),
                Some(()) = self.terminate.recv() => WakeReason::Stop,
                _ = self.events.recv_many(batch, BATCH) => WakeReason::Events,
            }
        };
        match [alarm, stop_by].into_iter().flatten().min() {
            Some(limit) => timeout_at(limit, next_event).await.unwrap_or(WakeReason::Alarm),
            None => next_event.await,
        }
    }

    /// Applies events to the core and performs the effects, without blocking.
    fn apply(&mut self, woken: WakeReason, batch: &mut Vec<Event>) -> Result<(), NodeError> {
        let now = Time(u64::try_from(self.clock.elapsed().as_nanos()).unwrap_or(u64::MAX));
        match woken {
            WakeReason::Events => {
                for event in batch.drain(..) {
                    self.handle(now, event);
                }
            }
            WakeReason::Durable(result) => {
                result?;
                self.driver.step(now, Step::CompleteWrite);
            }
            WakeReason::Stop => self.driver.step(now, Step::Stop),
            WakeReason::Alarm => self.driver.step(now, Step::Wake),
        }
        self.driver.step(now, Step::Perform);
        self.log_status();
        Ok(())
    }

    fn handle(&mut self, now: Time, event: Event) {
        match event {
            Event::Step(step) => self.driver.step(now, step),
            Event::ReportStatus(answer) => {
                let Status { role, term, leader, committed, .. } = self.driver.status();
                let members = self.driver.members();
                let leads = role == Role::Leader;
                let wall_ns = wall_clock();
                let monotonic_ns = now.0;
                let report = StatusReport { leads, term, leader, committed, members, wall_ns, monotonic_ns };
                let _hung_up = answer.send(report);
            }
        }
    }

    fn log_status(&mut self) {
        let Status { role, term, leader, committed, .. } = self.driver.status();
        if self.logged_status != Some((role, term, leader)) {
            self.logged_status = Some((role, term, leader));
            let leader = leader.map_or_else(|| "an unknown node".to_owned(), |leader| leader.to_string());
            tracing::info!("{role:?} in term {term}; leader: {leader}; committed up to {committed}");
        }
    }

    /// Waits until the last messages are sent.
    async fn flush(self) {
        let Node { driver, mut senders, .. } = self;
        // Dropping the driver closes the queues to the peers, so each sender ends when its queue is empty.
        drop(driver);
        let flushed = timeout(FLUSH_TIMEOUT, async { while senders.join_next().await.is_some() {} }).await;
        let how = if flushed.is_ok() { "all messages were sent" } else { "some messages could not be sent" };
        tracing::info!("stopped; {how}");
    }
}

/// Opens the write-ahead log, and returns it with the records that it contains.
fn recover(args: &NodeArgs, bug: Option<Bug>) -> Result<(Wal, Vec<Vec<u8>>), NodeError> {
    let doing = format!("use the data directory {}", args.data.display());
    std::fs::create_dir_all(&args.data).map_err(NodeError::system(doing))?;
    let path = args.data.join(WAL_FILE);
    let open = if bug == Some(Bug::RotTakenForTorn) { Wal::open_truncating } else { Wal::open };
    let (wal, recovered) = open(&path)?;
    if recovered.cut > 0 {
        tracing::warn!(
            "cut off a torn tail of {} bytes from {}: it is treated as a write that a crash interrupted",
            recovered.cut,
            path.display()
        );
    }
    tracing::info!("recovered {} records from {}", recovered.records.len(), path.display());
    Ok((wal, recovered.records))
}
