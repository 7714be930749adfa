//! Surveys places, and connects the executor with the simulator of servers.
//!
//! A *place* is a point in a node's execution, such as a function, a sync, or the arrival of a kind of
//! message. A *strike* is a fault that waits for a place, and it *hits* when a node gets there. A *survey*
//! lists the places that a run has reached, so that a search can aim the strikes of later runs.
//!
//! The executor injects and repairs the faults of all strikes, and sees for itself when a message arrives.
//! But a thread must be stopped at the very instruction of its place, which only the simulator of servers can
//! do. So this part sends it the places that the plan waits for, and passes its hits to the executor. The
//! strikes of `--strike` reach that simulator from outside (`enclosed.rs`).

use crate::run::engine::{Notice, Part, State};
use crate::spec::faults::strikes;
use cluster::{Cluster, HarnessError};
use history::{Event, FaultKind, History, Injection, MessageKind, NodeId, Phase, SYNC_BEGINS, Time};
use linux::virtual_time::{Request, Survey, Visit, is_inside};
use nemesis::{Executor, Registry, Strike};
use serde::{Deserialize, Serialize};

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

/// The places that the simulator of servers waits for, and what a search learns from a run.
#[derive(Default)]
pub struct Places {
    registry: Registry,
    /// The strikes of the plan that were last sent to the simulator.
    sent: Vec<Strike>,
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
    pub fn new(registry: Registry) -> Places {
        Places { registry, ..Places::default() }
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
                self.surveyed.clear();
                send(&Request::MainPhase(false))?;
            }
            Notice::Observed { snapshot, elapsed } => {
                for (kind, node) in snapshot.received.iter().filter(|(kind, _)| self.surveyed.contains(kind))
                {
                    let visit = Visit { is_own: true, first: Some((elapsed.as_millis() as u64, node.0)) };
                    self.explored.survey.places.entry(snapshot.place_of(*kind, *node)).or_insert(visit);
                }
            }
            Notice::StepsTaken(executor) => {
                let new_hits = &executor.hit_at_messages()[self.explored.hits.len()..];
                self.explored.hits.extend_from_slice(new_hits);
                if !executor.awaited_places().eq(&self.sent) {
                    self.sent = executor.awaited_places().cloned().collect();
                    send(&Request::AwaitPlaces(self.sent.iter().map(strikes::ambush).collect()))?;
                }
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

    fn adjust_plan(&mut self, executor: &mut Executor, _: Time, _: &mut State<'_>) {
        for (strike, node) in self.hits.drain(..) {
            executor.hit(strike, node);
        }
    }

    fn watched(&self) -> &[MessageKind] {
        &self.surveyed
    }
}
