//! Triggers faults when a node reaches a given place during the main phase.
//!
//! A *place* is a point in a node's execution, such as a function, a sync, or the arrival of a kind of
//! message. A *strike* is a fault that waits for a place, and it *hits* when a node gets there. Strikes come
//! from `--strike` and from the steps of the plan. A *survey* lists the places that a run has reached, so
//! that a search can aim the strikes of later runs.
//!
//! There are two sources of hits:
//!
//! * The simulator of servers watches their code itself, and gets the strikes of `--strike` directly. This
//!   module sends it the places that the plan waits for, and each hit arrives as the result of a hold.
//! * A simulated protocol reports the messages that its nodes receive, and this module matches them
//!   against the waiting strikes.

use crate::run::engine::{Notice, Part, State};
use crate::spec::faults::strikes;
use cluster::{Cluster, HarnessError};
use history::{
    Event, FaultKind, History, Injection, MessageKind, NodeId, PLACES_OF_ROLES, Phase, SYNC_BEGINS, Time,
};
use linux::virtual_time::{Request, Survey, Visit, is_inside};
use nemesis::{ClusterView, Executor, Registry, Strike};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What a run reports to the search that has started it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Explored {
    pub survey: Survey,
    /// The strikes that have hit.
    pub hits: Vec<String>,
    /// The millisecond of the main phase in which the first fault other than a hold came.
    pub first_fault: Option<u64>,
    /// How the test suite of the run behaves without faults.
    #[serde(default)]
    pub baseline: Option<crate::spec::suite::Baseline>,
}

impl Explored {
    /// Adds what the history of the run shows.
    #[must_use]
    pub fn with_history(mut self, history: &History) -> Explored {
        self.hits.extend(strikes::of_hits(history).map(|(_, strike, _)| strike));
        self.first_fault = first_fault(history);
        self
    }

    /// Returns a warning if some of these strikes have not hit, which is the only sign of a misspelt place.
    pub fn missed(&self, strikes: &[Strike]) -> Option<String> {
        let missed: Vec<_> =
            strikes.iter().filter(|strike| !self.hits.contains(&strike.to_string())).collect();
        let first = missed.first()?.at.place;
        let count = missed.len();
        Some(format!(
            "{count} of the strikes had no effect, because no node reached their places in time; the first: {first}"
        ))
    }
}

/// A strike that waits for its place.
struct Waiting {
    strike: Strike,
    /// How often a node has reached the place so far.
    arrivals: u16,
}

impl Waiting {
    /// Counts that a node has reached a place, at this time of the main phase. Returns whether the strike
    /// hits.
    fn is_hit(&mut self, place: &str, node: NodeId, elapsed: Duration) -> bool {
        let strike = &self.strike;
        let is_its_node = strike.nodes().is_empty() || strike.nodes().contains(&node);
        if strike.from <= elapsed && strike.at.place == place && is_its_node {
            self.arrivals += 1;
        }
        self.arrivals >= strike.at.nth.unwrap_or(1)
    }
}

/// Counts that `node` has reached `place`, and removes the first strike that hits as a result.
fn take_hit(strikes: &mut Vec<Waiting>, place: &str, node: NodeId, elapsed: Duration) -> Option<Strike> {
    let index = strikes.iter_mut().position(|waiting| waiting.is_hit(place, node, elapsed))?;
    Some(strikes.remove(index).strike)
}

/// The strikes of a run that wait for places, and what a search learns from them.
#[derive(Default)]
pub struct Places {
    registry: Registry,
    /// The strikes of `--strike` that wait for messages.
    given: Vec<Waiting>,
    /// The strikes of the plan that wait for their places.
    planned: Vec<Waiting>,
    /// The strikes that have hit, each with its node, until they are passed to the executor.
    hits: Vec<(Strike, NodeId)>,
    /// The kinds of messages whose first arrival at a leader and at a follower goes into the survey.
    surveyed: Vec<MessageKind>,
    pub explored: Explored,
}

/// Returns the millisecond of the main phase in which the first fault other than a hold was requested.
fn first_fault(history: &History) -> Option<u64> {
    let first = history
        .entries()
        .iter()
        .find(|entry| matches!(&entry.event, Event::Inject(fault) if fault.kind() != FaultKind::Hold))?;
    Some(first.time.since(history.began(Phase::Main)?).as_millis() as u64)
}

/// Sends a request to the simulator of servers, if the run is inside one.
fn send(request: &Request) -> Result<(), HarnessError> {
    if is_inside() {
        request.send().map_err(|why| HarnessError::new("watch places", why))?;
    }
    Ok(())
}

impl Places {
    pub fn new(registry: Registry, strikes: Vec<Strike>) -> Places {
        Places {
            registry,
            given: strikes.into_iter().map(|strike| Waiting { strike, arrivals: 0 }).collect(),
            ..Places::default()
        }
    }

    /// Makes the survey cover all kinds of messages of the cluster, and the beginnings of syncs.
    pub fn survey_messages(&mut self, cluster: &dyn Cluster) {
        self.surveyed = cluster.abilities().messages.into_iter().chain(SYNC_BEGINS.parse()).collect();
    }
}

impl Part for &mut Places {
    fn notice(&mut self, notice: &Notice<'_>, _: &State<'_>) -> Result<(), HarnessError> {
        match notice {
            Notice::PlanBegins => send(&Request::MainPhase(true))?,
            Notice::TimeIsUp => {
                // The strikes of `--strike` end, so that the system can recover in overtime.
                self.given.clear();
                self.surveyed.clear();
                send(&Request::MainPhase(false))?;
            }
            Notice::FaultResult { fault, result: Injection::Installed(_), .. } => {
                if let Some((strike, _, node)) = strikes::of_hold(fault)
                    && let Ok(strike) = Strike::parse(strike, &self.registry)
                {
                    self.hits.push((strike, node));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn is_watching(&self) -> bool {
        let awaits_message = self.planned.iter().any(|waiting| waiting.strike.at.of_role().is_some());
        awaits_message || !self.hits.is_empty() || !self.given.is_empty() || !self.surveyed.is_empty()
    }

    /// Matches the messages that nodes have received against the waiting strikes, and passes all hits to the
    /// executor.
    fn trigger_steps(&mut self, executor: &mut Executor, view: &ClusterView) {
        let elapsed = view.now.since(executor.start_time());
        for (kind, node) in &view.received {
            let [of_leader, of_follower] = PLACES_OF_ROLES;
            let role = if view.primaries.contains(node) { of_leader } else { of_follower };
            let place = format!("{role}:{kind}");

            let hit = take_hit(&mut self.given, &place, *node, elapsed)
                .or_else(|| take_hit(&mut self.planned, &place, *node, elapsed));
            if let Some(strike) = hit {
                self.explored.hits.push(strike.to_string());
                self.hits.push((strike, *node));
            }

            if self.surveyed.contains(kind) {
                let visit = Visit { is_own: true, first: Some((elapsed.as_millis() as u64, node.0)) };
                self.explored.survey.places.entry(place).or_insert(visit);
            }
        }
        for (strike, node) in self.hits.drain(..) {
            executor.strike(&strike, node, view.now);
        }
    }

    /// Updates the planned strikes to those that the executor now waits for. Returns the kinds of messages
    /// that the cluster must report for all waiting strikes and for the survey.
    fn watch(&mut self, executor: &Executor, now: Time) -> Result<Vec<MessageKind>, HarnessError> {
        let awaited = executor.awaited_places();
        if !self.planned.iter().map(|waiting| &waiting.strike).eq(awaited) {
            // A strike that still waits keeps its count of arrivals.
            let earlier = std::mem::take(&mut self.planned);
            for strike in awaited {
                let known = earlier.iter().find(|waiting| waiting.strike == *strike);
                let arrivals = known.map_or(0, |waiting| waiting.arrivals);
                self.planned.push(Waiting { strike: strike.clone(), arrivals });
            }
            send(&Request::AwaitPlaces(awaited.iter().map(strikes::ambush).collect()))?;
        }

        let mut kinds = Vec::new();
        for Waiting { strike, .. } in self.given.iter().chain(&self.planned) {
            if executor.start_time() + strike.from <= now
                && let Some((_, message)) = strike.at.of_role()
                && let Ok(kind) = message.parse()
            {
                kinds.push(kind);
            }
        }
        kinds.extend(&self.surveyed);
        Ok(kinds)
    }
}
