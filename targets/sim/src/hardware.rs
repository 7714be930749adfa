//! Stated hardware, in place of the environment that a seed draws.
//!
//! Links then lose nothing and keep their messages in order, as TCP does, and times vary by only a tenth.
//! Each node has one CPU, which needs a fixed time for each message that it receives or sends.

use crate::machine::Event;
use crate::simulation::Simulation;
use crate::{Environment, TRUE_RATE};
use cluster::{Cluster, Zone, Zones};
use history::{Link, NodeId, Time};
use protocols::Protocol;
use std::sync::Arc;
use std::time::Duration;

/// The network, the disks and the processors of a simulated cluster.
#[derive(Debug, Clone)]
pub struct Hardware {
    /// The round trip within a zone.
    pub round_trip: Duration,
    /// The time of one sync.
    pub sync: Duration,
    /// The CPU time for receiving or sending one message, also of a client.
    pub cpu: Duration,
    /// By how many thousandths the clock of the first leader is slow.
    pub drift: u16,
    /// `None` if all nodes and clients are in one zone.
    pub zones: Option<Arc<Zones>>,
}

impl Hardware {
    /// Explains why no leader is elected, if this hardware is slow enough to be the cause.
    pub(crate) fn why_no_election(&self) -> Option<String> {
        const QUICK: Duration = Duration::from_millis(5);
        // The request and the reply are each sent and received.
        let vote = self.round_trip + self.sync + 4 * self.cpu;
        if vote <= QUICK {
            return None;
        }
        Some(format!(
            "a vote takes {vote:.1?} in this environment, which is too slow for the election timeout. Lower \
             sync, round_trip or cpu in --environment, or raise --set election_timeout"
        ))
    }

    /// Returns how much longer a message takes between a zone and a node than within a zone.
    fn detour(&self, zone: Zone, node: NodeId) -> Duration {
        let Some(zones) = &self.zones else { return Duration::ZERO };
        zones.round_trip(zone, node).saturating_sub(self.round_trip) / 2
    }
}

impl<P: Protocol> Simulation<P> {
    /// Replaces the environment that the seed has drawn.
    pub(crate) fn use_hardware(&mut self, hardware: Hardware) {
        let one_way = hardware.round_trip / 2;
        self.environment = Environment {
            delay_min: one_way * 9 / 10,
            delay_mean: one_way / 10,
            loss: 0,
            duplicate: 0,
            sync_mean: hardware.sync,
            drift: 0,
        };
        self.network.keep_order(self.environment);
        for machine in &mut self.machines {
            machine.clock.skew(Time::ZERO, 0, TRUE_RATE);
        }
        self.hardware = Some(hardware);
    }

    /// Moves the nodes to their zones and slows the clock of the leader, which has just been elected.
    pub(crate) fn place_nodes(&mut self) {
        let Some(hardware) = self.hardware.clone() else { return };
        let leaders = self.primaries();
        self.first_leader = leaders.first().copied();
        self.restore_drift();

        let Some(zones) = &hardware.zones else { return };
        zones.place_leader(&leaders, &self.initial_members);
        for from in &self.ids {
            for to in &self.ids {
                let detour = hardware.detour(zones.of_node(*from), *to);
                self.network.set_detour(Link { from: *from, to: *to }, detour);
            }
        }
    }

    /// Gives the first leader its slow clock, if the hardware has one.
    pub(crate) fn restore_drift(&mut self) {
        let drift = self.hardware.as_ref().map_or(0, |hardware| hardware.drift);
        if drift > 0
            && let Some(leader) = self.first_leader
        {
            let now = self.now;
            self.machine(leader).clock.skew(now, 0, TRUE_RATE - 1000 * u32::from(drift));
            self.reschedule_wake(leader);
        }
    }

    /// Lets a node use its CPU for one message, and returns how long it takes until that is done.
    pub(crate) fn use_cpu(&mut self, node: NodeId) -> Duration {
        let Some(cpu) = self.hardware.as_ref().map(|hardware| hardware.cpu) else { return Duration::ZERO };
        let now = self.now;
        let machine = self.machine(node);
        machine.busy_until = machine.busy_until.max(now) + cpu;
        machine.busy_until.since(now)
    }

    /// Handles an event that is due. A message must first get the CPU of its node.
    pub(crate) fn take_up(&mut self, event: Event<P>) {
        let receiver = match &event {
            _ if self.hardware.is_none() => return self.handle(event),
            Event::Deliver { to, from, .. } if to != from => *to,
            Event::Request { to, .. } => *to,
            _ => return self.handle(event),
        };
        let done = self.now + self.use_cpu(receiver);
        self.events.schedule(done, Event::Received(Box::new(event)));
    }

    /// Returns when a message between a node and a client in this zone arrives, if it is sent now.
    pub(crate) fn arrival_of_client_message(&mut self, zone: Zone, node: NodeId) -> Time {
        match &self.hardware {
            Some(hardware) => self.network.send_nearby(self.now) + hardware.detour(zone, node),
            None => self.network.send_client(self.now),
        }
    }

    /// Draws how long a sync takes without a fault.
    pub(crate) fn draw_sync_time(&mut self) -> Duration {
        match &self.hardware {
            Some(hardware) => self.disk_rng.span(hardware.sync * 9 / 10, hardware.sync * 11 / 10),
            None => self.disk_rng.exponential(self.environment.sync_mean) + Duration::from_micros(20),
        }
    }
}
