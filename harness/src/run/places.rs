//! Lets faults wait for places during the main phase.
//!
//! The world of servers watches their code by itself, and has the strikes of `--strike` from outside. A
//! simulated protocol reports its messages, and the strikes wait here.

use crate::spec::faults::strikes;
use cluster::{Cluster, HarnessError};
use history::internal::{HOLD, Kind, PLACES_OF_ROLES, SYNC_BEGINS};
use history::{Event, History, MessageKind, NodeId, Phase, Time};
use linux::virtual_time::internal::{Request, Survey, Visit, is_inside};
use nemesis::ClusterView;
use nemesis::internal::{Executor, Registry, Strike};
use serde::{Deserialize, Serialize};

/// What a run tells a search.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Explored {
    pub survey: Survey,
    /// The strikes that have hit.
    pub hits: Vec<String>,
    /// The millisecond of the main phase in which the first fault other than a hold came.
    pub first_fault: Option<u64>,
    /// How its suite behaves without faults.
    #[serde(default)]
    pub baseline: Option<crate::spec::suite::Baseline>,
}

#[derive(Default)]
pub struct Places {
    registry: Registry,
    /// The strikes that wait for messages, each with the number that has arrived.
    given: Vec<(Strike, u16)>,
    /// The strikes of the plan that wait, in the same way.
    planned: Vec<(Strike, u16)>,
    /// The hits in servers that the executor has not got yet.
    hits: Vec<(Strike, NodeId)>,
    /// The kinds of messages of which the first arrivals are noted.
    surveyed: Vec<MessageKind>,
    pub explored: Explored,
}

/// Returns [`Explored::first_fault`].
pub fn first_fault(history: &History) -> Option<u64> {
    let is_fault =
        |event: &Event| matches!(event, Event::Inject(fault) if Kind::of(fault) != Kind::built_in(HOLD));
    let first = history.entries().iter().find(|entry| is_fault(&entry.event))?;
    Some(first.time.since(history.began(Phase::Main)?).as_millis() as u64)
}

fn send(request: &Request) -> Result<(), HarnessError> {
    let sent = if is_inside() { request.send().map(drop) } else { Ok(()) };
    sent.map_err(|why| HarnessError::new("watch places", why))
}

impl Places {
    pub fn new(registry: Registry, strikes: Vec<Strike>) -> Places {
        Places {
            registry,
            given: strikes.into_iter().map(|strike| (strike, 0)).collect(),
            ..Places::default()
        }
    }

    pub fn survey_messages(&mut self, cluster: &dyn Cluster) {
        self.surveyed = cluster.abilities().messages.into_iter().chain(SYNC_BEGINS.parse()).collect();
    }

    pub fn begin(&self) -> Result<(), HarnessError> {
        send(&Request::MainPhase(true))
    }

    /// Ends the strikes of `--strike`, so that the system can recover in a main phase that is extended.
    pub fn end_given(&mut self) -> Result<(), HarnessError> {
        (self.given, self.surveyed) = Default::default();
        send(&Request::MainPhase(false))
    }

    /// Takes a hit in a server.
    pub fn add_hit(&mut self, strike: &str, node: NodeId) {
        self.hits.extend(Strike::parse(strike, &self.registry).map(|strike| (strike, node)));
    }

    /// Returns whether the executor must be asked although none of its steps is due.
    pub fn is_waiting(&self) -> bool {
        let awaits_message = self.planned.iter().any(|(strike, _)| strike.at.of_role().is_some());
        awaits_message || !self.hits.is_empty() || !self.given.is_empty() || !self.surveyed.is_empty()
    }

    /// Passes all hits to the executor.
    pub fn strike(&mut self, view: &ClusterView, executor: &mut Executor) {
        let elapsed = view.now.since(executor.start_time());
        for (kind, node) in &view.received {
            let place = format!("{}:{kind}", PLACES_OF_ROLES[usize::from(!view.primaries.contains(node))]);
            let is_hit = |(strike, arrived): &mut (Strike, u16)| {
                let is_there = strike.nodes().is_empty() || strike.nodes().contains(node);
                *arrived += u16::from(strike.from <= elapsed && strike.at.place == place && is_there);
                *arrived >= strike.at.nth.unwrap_or(1)
            };
            let hit = self
                .given
                .extract_if(.., is_hit)
                .next()
                .or_else(|| self.planned.extract_if(.., is_hit).next());
            self.explored.hits.extend(hit.iter().map(|(strike, _)| strike.to_string()));
            self.hits.extend(hit.map(|(strike, _)| (strike, *node)));

            if self.surveyed.contains(kind) {
                let visit = Visit { is_own: true, first: Some((elapsed.as_millis() as u64, node.0)) };
                self.explored.survey.places.entry(place).or_insert(visit);
            }
        }
        for (strike, node) in self.hits.drain(..) {
            executor.strike(&strike, node, view.now);
        }
    }

    /// Waits for the places of the executor's steps. Returns the kinds of messages that the cluster must
    /// report for all places.
    pub fn follow(&mut self, executor: &Executor, now: Time) -> Result<Vec<MessageKind>, HarnessError> {
        let awaited = executor.awaited_places();
        if !self.planned.iter().map(|(strike, _)| strike).eq(awaited) {
            let arrived =
                |strike| self.planned.iter().find(|(known, _)| known == strike).map_or(0, |it| it.1);
            self.planned = awaited.iter().map(|strike| (strike.clone(), arrived(strike))).collect();
            send(&Request::AwaitPlaces(awaited.iter().map(strikes::ambush).collect()))?;
        }

        let due =
            self.given.iter().chain(&self.planned).filter(|(it, _)| executor.start_time() + it.from <= now);
        Ok(due
            .filter_map(|(it, _)| it.at.of_role()?.1.parse().ok())
            .chain(self.surveyed.iter().copied())
            .collect())
    }
}
