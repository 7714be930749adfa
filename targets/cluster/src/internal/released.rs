//! An adapter for clusters that implement only the *released* (public) trait [`crate::Cluster`].
//!
//! The engine needs the internal trait. The adapter converts faults and events between the two forms, and
//! forwards all other methods unchanged.

use super::Reported;
use crate::{Abilities, ClockReading, Cluster, ClusterEvent, HarnessError, ResourceUsage, SentMessage};
use history::{Call, Fault, MessageKind, NodeId, ProcessId, Rng, Time, internal};
use std::net::IpAddr;
use std::time::Duration;

/// Converts faults and events between their internal and their released form.
pub struct Released<'c>(pub &'c mut dyn Cluster);

impl super::Cluster for Released<'_> {
    fn begin_fault(&mut self, fault: internal::Fault) -> Result<(), HarnessError> {
        self.0.inject(fault.into())
    }

    fn next_reported(&mut self, until: Time) -> Result<Option<Reported>, HarnessError> {
        Ok(self.0.next(until)?.map(Reported::from))
    }
}

impl Cluster for Released<'_> {
    fn nodes(&self) -> Vec<NodeId> {
        self.0.nodes()
    }

    fn client_nodes(&self) -> Vec<NodeId> {
        self.0.client_nodes()
    }

    fn addresses(&self) -> Vec<(NodeId, IpAddr)> {
        self.0.addresses()
    }

    fn spawn_beside_clients(&self, work: Box<dyn FnOnce() + Send>) {
        self.0.spawn_beside_clients(work);
    }

    fn spares(&self) -> Vec<NodeId> {
        self.0.spares()
    }

    fn abilities(&self) -> Abilities {
        self.0.abilities()
    }

    fn primaries(&self) -> Vec<NodeId> {
        self.0.primaries()
    }

    fn has_leader(&self) -> bool {
        self.0.has_leader()
    }

    fn serving(&self) -> Vec<NodeId> {
        self.0.serving()
    }

    fn recovering(&self) -> Vec<NodeId> {
        self.0.recovering()
    }

    fn now(&self) -> Time {
        self.0.now()
    }

    fn start(&mut self) -> Result<(), HarnessError> {
        self.0.start()
    }

    fn invoke(
        &mut self,
        process: ProcessId,
        node: NodeId,
        call: Call,
        timeout: Duration,
    ) -> Result<(), HarnessError> {
        self.0.invoke(process, node, call, timeout)
    }

    fn inject(&mut self, fault: Fault) -> Result<(), HarnessError> {
        self.0.inject(fault)
    }

    fn next(&mut self, until: Time) -> Result<Option<ClusterEvent>, HarnessError> {
        self.0.next(until)
    }

    fn clocks(&self) -> Vec<ClockReading> {
        self.0.clocks()
    }

    fn terms(&self) -> Vec<(NodeId, u64)> {
        self.0.terms()
    }

    fn take_messages(&mut self) -> Vec<SentMessage> {
        self.0.take_messages()
    }

    fn take_awaited_messages(&mut self) -> Vec<(MessageKind, NodeId)> {
        self.0.take_awaited_messages()
    }

    fn resource_usage(&self) -> ResourceUsage {
        self.0.resource_usage()
    }

    fn count_messages(&self) -> Option<u64> {
        self.0.count_messages()
    }

    fn log_epoch_ns(&self) -> Option<i64> {
        self.0.log_epoch_ns()
    }

    fn remarks(&self) -> Vec<String> {
        self.0.remarks()
    }

    fn stop(&mut self) -> Result<(), HarnessError> {
        self.0.stop()
    }

    fn retire(&mut self, process: ProcessId) {
        self.0.retire(process);
    }

    fn record_messages(&mut self) {
        self.0.record_messages();
    }

    fn await_messages(&mut self, kinds: Vec<MessageKind>) {
        self.0.await_messages(kinds);
    }

    fn reseed(&mut self, rng: &Rng) {
        self.0.reseed(rng);
    }

    fn require_empty(&mut self, read: Call) {
        self.0.require_empty(read);
    }

    fn expect_clients(&mut self, clients: u32) {
        self.0.expect_clients(clients);
    }

    fn measure_resources(&mut self) {
        self.0.measure_resources();
    }
}
