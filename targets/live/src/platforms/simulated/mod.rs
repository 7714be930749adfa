//! Runs the nodes in the simulator, in virtual time.
//!
//! A *world* ([`linux::virtual_time::World`]) is one simulation: a set of machines with their
//! processes, network, clocks and disks. This process runs inside the world as its controller, and each node
//! gets a machine with the number of the node. This module only translates the operations of a platform into
//! requests to the world.

mod control;
mod network;

use crate::control::node_control::NodeControl;
use crate::network::Network;
use crate::platform::{ChildProcess, Hosts, PORTS, Placement, Platform, Simulation};
use cluster::{Framing, HarnessError, NodeCommand, NodeConfig, SentMessage};
use control::SimulatedControl;
use history::steps::{Counted, Counting};
use history::{CrashPoint, End, FaultKind, NodeId, Rng, ServiceTraffic, Time};
use linux::net::{Hit, Rule};
use linux::virtual_time::{Answer, PausedThread, Reached, Request, TracedPacket, address_of};
use network::{SimulatedNetwork, host_of};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// The id of the process that starts the node on each machine.
const INIT_PID: u32 = 1;

/// Runs every node on a machine of the world in which this process is the controller.
#[derive(Debug, Clone, Copy, Default)]
pub struct SimulatedPlatform;

impl SimulatedPlatform {
    /// The port at which the controller must reach nodes despite all faults. It lies above the ports that
    /// Linux hands out, and far from those that services choose.
    pub const CONTROL_PORT: u16 = 64_817;
}

impl Platform for SimulatedPlatform {
    fn set_up(
        &self,
        nodes: &[NodeId],
        _: Framing,
        _: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        // Only one thread runs at a time, so a second worker would only add changes between them.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime =
            runtime.map_err(|why| HarnessError::new("start this program's threads (Tokio runtime)", why))?;
        Ok((runtime, Arc::new(Machines { nodes: nodes.to_vec(), ..Machines::default() })))
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        match kind {
            FaultKind::Pressure => {
                Err("computing takes no time in the simulator: use --on netns or vm".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn is_local(&self) -> bool {
        false
    }

    fn is_simulated(&self) -> bool {
        true
    }
}

/// Returns the error for an answer of the wrong kind.
fn unexpected(answer: &Answer) -> String {
    format!("the simulator returned an unexpected answer; please report this bug: {answer:?}")
}

#[derive(Default)]
struct Machines {
    nodes: Vec<NodeId>,
    logs: Mutex<BTreeMap<NodeId, PathBuf>>,
    network: SimulatedNetwork,
}

impl Hosts for Machines {
    fn placement(&self, node: NodeId) -> Placement {
        let ports = cluster::Ports { control: SimulatedPlatform::CONTROL_PORT, ..PORTS };
        let placement = Placement::direct(node, &self.nodes, ports, |node| address_of(node.0).into());
        Placement { parent: INIT_PID, ..placement }
    }

    fn node_control(self: Arc<Self>) -> Arc<dyn NodeControl> {
        Arc::new(SimulatedControl::default())
    }

    fn command_on_host(&self, config: &NodeConfig, mut launch: NodeCommand) -> io::Result<NodeCommand> {
        let log = config.ready.with_file_name(crate::node::LOG);
        self.logs.lock().insert(config.node, log);

        launch.env.push(("HOSTNAME".to_owned(), config.node.to_string()));
        launch.env.push((cluster::OWN_HOSTS_FILE.to_owned(), "1".to_owned()));
        Ok(launch)
    }

    fn spawn(&self, node: NodeId, command: Command) -> io::Result<Box<dyn ChildProcess>> {
        let request = Request::Start {
            host: node.0,
            name: node.to_string(),
            command: [command.get_program()].into_iter().chain(command.get_args()).map(Into::into).collect(),
            environment: command
                .get_envs()
                .filter_map(|(name, value)| Some((name.into(), value?.into())))
                .collect(),
            log: self.logs.lock().remove(&node).unwrap_or_default(),
        };
        match request.send().map_err(io::Error::other)? {
            Answer::Started(pid) => Ok(Box::new(SimulatedProcess { node, pid })),
            other => Err(io::Error::other(unexpected(&other))),
        }
    }

    fn silence(&self, node: NodeId) -> Result<(), String> {
        Request::SetPower(node.0, false).send().map(drop)
    }

    fn network(&self) -> &dyn Network {
        &self.network
    }

    fn simulation(&self) -> Option<&dyn Simulation> {
        Some(self)
    }
}

impl Simulation for Machines {
    fn reset_connections(
        &self,
        node: NodeId,
        others: &[End],
        accepted_at: Option<Option<u16>>,
    ) -> Result<usize, String> {
        let others = others.iter().copied().map(host_of).collect();
        let accepted_only = accepted_at.is_some();
        let request =
            Request::ResetConnections { host: node.0, others, accepted_only, port: accepted_at.flatten() };
        match request.send()? {
            Answer::Count(count) => Ok(count),
            other => Err(unexpected(&other)),
        }
    }

    fn address(&self, end: End) -> Ipv4Addr {
        address_of(host_of(end))
    }

    fn packets_sent(&self, node: NodeId) -> Option<usize> {
        if let Ok(Answer::Count(count)) = Request::PacketsSent(node.0).send() { Some(count) } else { None }
    }

    fn tamper(&self, number: u64, rule: Rule) -> Result<(), String> {
        Request::Tamper(number, rule).send().map(drop)
    }

    fn take_hits(&self, number: u64, ends: bool) -> Vec<Hit> {
        if let Ok(Answer::Hits(hits)) = Request::TakeHits(number, ends).send() { hits } else { Vec::new() }
    }

    fn delay_threads(&self, time: Duration) -> Result<(), String> {
        Request::DelayThreads(time).send().map(drop)
    }

    fn pause_thread(&self, node: NodeId) {
        let _done = Request::PauseThread(node.0).send();
    }

    fn paused_thread(&self, node: NodeId) -> Option<PausedThread> {
        if let Ok(Answer::Thread(thread)) = Request::PausedThread(node.0).send() { thread } else { None }
    }

    fn resume_threads(&self) -> usize {
        if let Ok(Answer::Count(count)) = Request::ResumeThreads.send() { count } else { 0 }
    }

    fn traffic(&self) -> Vec<ServiceTraffic> {
        if let Ok(Answer::Services(traffic)) = Request::Services.send() { traffic } else { Vec::new() }
    }

    fn take_packets(&self, now: &dyn Fn() -> Time) -> Vec<SentMessage> {
        let mut messages = Vec::new();
        let mut clock_offset = None;
        loop {
            let asked_at = now();
            let Ok(Answer::Packets(world_time, packets)) = Request::TakePackets.send() else { break };
            if packets.is_empty() {
                break;
            }

            // The clock of the cluster began a little after that of the world.
            let clock_offset = *clock_offset.get_or_insert(world_time.saturating_sub(asked_at.0));
            for TracedPacket { sent, arrives, hosts: (from, to), kind } in packets {
                // Containers that get no faults have machines, but are no nodes.
                if self.nodes.contains(&NodeId(from.max(to)))
                    && let Ok(kind) = kind.parse()
                {
                    messages.push(SentMessage {
                        sent: Time(sent.saturating_sub(clock_offset)),
                        arrives: arrives.map(|arrives| Time(arrives.saturating_sub(clock_offset))),
                        from: NodeId(from),
                        to: NodeId(to),
                        kind,
                    });
                }
            }
        }
        messages
    }

    fn reseed(&self, mut rng: Rng) {
        // A world that does not answer has ended this process.
        let _done = Request::Reseed(rng.bits()).send();
    }

    fn await_calls(&self, points: Vec<CrashPoint>) {
        let _done = Request::Await(points).send();
    }

    fn count_steps(&self, counting: Counting) {
        let _done = Request::CountSteps(counting).send();
    }

    fn counted_steps(&self) -> Counted {
        if let Ok(Answer::Steps(counted)) = Request::CountedSteps.send() {
            counted
        } else {
            Counted::default()
        }
    }

    fn take_reached(&self) -> Vec<Reached> {
        if let Ok(Answer::Reached(reached)) = Request::TakeReached.send() { reached } else { Vec::new() }
    }
}

/// The program of a machine.
struct SimulatedProcess {
    node: NodeId,
    pid: i32,
}

impl SimulatedProcess {
    fn exit_status(&self) -> io::Result<ExitStatus> {
        match Request::Wait(self.node.0).send().map_err(io::Error::other)? {
            Answer::Exited(status) => Ok(ExitStatus::from_raw(status)),
            other => Err(io::Error::other(unexpected(&other))),
        }
    }
}

impl ChildProcess for SimulatedProcess {
    fn pid(&self) -> Pid {
        Pid::from_raw(self.pid)
    }

    fn await_exit(&self) -> io::Result<()> {
        self.exit_status().map(drop)
    }

    fn wait(&mut self) -> io::Result<ExitStatus> {
        self.exit_status()
    }
}
