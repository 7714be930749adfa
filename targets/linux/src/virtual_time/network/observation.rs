//! Records the requests of the clients' machines and their answers, while a test suite runs.

use super::{Network, Packet};
use crate::virtual_time::requests::CONTROLLER;
use requests::{Exchange, Observer};
use std::collections::VecDeque;
use std::time::Duration;

/// The number of exchanges in one answer, which must fit into the controller's buffer.
const EXCHANGES_PER_ANSWER: usize = 500;

#[derive(Debug)]
pub enum Observation {
    /// It has begun at this time.
    Running(u64, Observer),
    /// These exchanges are yet to be taken.
    Ended(VecDeque<Exchange>),
}

impl Network {
    /// Begins an observation, and returns its number.
    pub fn begin_observation(&mut self) -> usize {
        let number = self.observations.last_key_value().map_or(0, |(last, _)| last + 1);
        self.observations.insert(number, Observation::Running(self.now, Observer::default()));
        number
    }

    /// Ends an observation, and returns its next exchanges. There are none once all were taken.
    pub fn take_exchanges(&mut self, number: usize) -> Vec<Exchange> {
        let mut left = match self.observations.remove(&number) {
            Some(Observation::Running(begun, observer)) => {
                observer.finish(Duration::from_nanos(self.now - begun))
            }
            Some(Observation::Ended(left)) => left,
            None => VecDeque::new(),
        };
        let next: Vec<Exchange> = left.drain(..left.len().min(EXCHANGES_PER_ANSWER)).collect();
        if !next.is_empty() {
            self.observations.insert(number, Observation::Ended(left));
        }
        next
    }

    /// Follows a packet, if it leaves a client for a server, or arrives at a client from one.
    pub(super) fn observe(&mut self, packet: &Packet, is_arriving: bool) {
        if self.observations.is_empty() {
            return;
        }
        let Some(segment) = self.segment_of(packet) else { return };
        let (sender, receiver) = self.ends(packet.hosts);
        let (client, server) = if is_arriving { (receiver, sender) } else { (sender, receiver) };
        if client != CONTROLLER || server == CONTROLLER || segment.is_for_server == is_arriving {
            return;
        }
        for observation in self.observations.values_mut() {
            if let Observation::Running(begun, observer) = observation {
                observer.observe(segment, Duration::from_nanos(self.now - *begun));
            }
        }
    }
}
