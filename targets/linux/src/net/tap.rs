//! Passes some packets of a network namespace through a function of this process.
//!
//! A *tap* consists of nftables rules that put matching packets into an nfnetlink_queue, and a thread that
//! reads the queue. Each packet waits in the kernel until the function has decided to deliver, delay or drop
//! it.
//!
//! The kernel removes the table and the queue of a tap when this process ends, however it does.

use super::impaired::packet::wait;
use super::impaired::queue::{LONGEST, Packet, Queue};
use super::namespace::Namespace;
use super::netlink::{NetError, Socket};
use super::table::{Chain, Family, Hook, Rule, Table};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The nftables priority. It is after the chains of other faults, so a tap sees no packet that they drop.
const PRIORITY: i32 = 300;

/// A tap. It ends when this is dropped, and delivers the packets that it holds.
#[derive(Debug)]
pub(super) struct Tap {
    /// One end of a socket pair. Closing it makes the thread exit.
    alive: Option<UnixStream>,
    thread: Option<JoinHandle<()>>,
}

/// The packets that a tap gets at one hook: those that fulfil the conditions of one of the rules.
#[derive(Clone)]
pub(super) struct TapChain {
    pub name: &'static str,
    pub hook: Hook,
    pub rules: Vec<Rule>,
}

/// What becomes of a packet.
pub(super) enum Handled {
    /// The packet is delivered. If there are bytes, they are then sent as a further IP packet.
    Deliver(Option<Vec<u8>>),
    /// The packet is delivered after this delay.
    Hold(Duration),
    Drop,
}

/// The state of the tap's thread. Fields are dropped in order, so the rules are removed before the queue.
struct Worker<H> {
    _table: Table,
    queue: Arc<Queue>,
    handle: H,
    /// The packets that wait, each with the end of its delay.
    held: Vec<(Instant, Packet)>,
}

impl Tap {
    /// Passes the packets of these chains to `handle`, which may change them.
    pub fn install(
        network: &Namespace,
        chains: Vec<TapChain>,
        handle: impl FnMut(&mut Packet) -> Handled + Send + 'static,
    ) -> Result<Tap, NetError> {
        let queue = Arc::new(Queue::open(network)?);
        // Kernels support one of two expressions for a queue, or both.
        let table = table(network, chains.clone(), queue.number, Rule::queue)
            .or_else(|_| table(network, chains, queue.number, Rule::queue_as_iptables))?;

        let worker = Worker { _table: table, queue, handle, held: Vec::new() };
        Tap::start(worker).map_err(NetError::of("start a thread for a packet queue"))
    }

    fn start(worker: Worker<impl FnMut(&mut Packet) -> Handled + Send + 'static>) -> io::Result<Tap> {
        let (alive, ended) = UnixStream::pair()?;
        let thread = std::thread::Builder::new().name("tap".to_owned()).spawn(move || worker.run(&ended))?;
        Ok(Tap { alive: Some(alive), thread: Some(thread) })
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        self.alive = None;
        if let Some(thread) = self.thread.take() {
            let _panicked = thread.join();
        }
    }
}

/// Creates the nftables table of a tap. `send_to_queue` ends a rule with the expression that queues a packet.
fn table(
    network: &Namespace,
    chains: Vec<TapChain>,
    queue: u16,
    send_to_queue: fn(Rule, u16) -> Rule,
) -> Result<Table, NetError> {
    let chains = chains.into_iter().map(|TapChain { name, hook, rules }| Chain {
        name,
        hook,
        priority: PRIORITY,
        rules: rules.into_iter().map(|rule| send_to_queue(rule, queue)).collect(),
    });

    let socket = Socket::open_in(network, libc::NETLINK_NETFILTER);
    let socket = socket.map_err(NetError::of("open a netlink socket for nftables"))?;
    Table::create(socket, Family::Inet, &format!("tribunal-tap-{queue}"), &[], chains.collect())
}

impl<H: FnMut(&mut Packet) -> Handled> Worker<H> {
    /// Handles packets until the other end of `ended` is closed. Errors are ignored: to the programs, they
    /// look like packet loss.
    fn run(mut self, ended: &UnixStream) {
        let mut buffer = vec![0; LONGEST];
        loop {
            let limit = self.held.iter().map(|(due, _)| due.saturating_duration_since(Instant::now())).min();
            let is_over = wait(&[ended.as_fd(), self.queue.as_fd()], limit).is_ok_and(|ready| ready[0]);
            // The batch is limited, so that a busy server cannot keep the tap from ending.
            for _ in 0..1_000 {
                let Ok(Some(packet)) = self.queue.next(&mut buffer) else { break };
                let _lost = self.pass(packet);
            }

            let now = Instant::now();
            for (_, packet) in self.held.extract_if(.., |(due, _)| is_over || *due <= now) {
                let _lost = packet.deliver();
            }
            if is_over {
                return;
            }
        }
    }

    fn pass(&mut self, mut packet: Packet) -> io::Result<()> {
        match (self.handle)(&mut packet) {
            Handled::Deliver(further) => {
                packet.deliver()?;
                if let Some(further) = further {
                    self.queue.send(&further)?;
                }
            }
            Handled::Hold(time) => self.held.push((Instant::now() + time, packet)),
            Handled::Drop => {}
        }
        Ok(())
    }
}
