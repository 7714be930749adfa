//! What a search can do at a place, and the strike for each action within what a system promises.

use super::place_kind::PlaceKind;
use cluster::Roles;
use history::internal::{HOLD, Kind, PlaceTrigger};
use history::{NodeId, Rng};
use nemesis::Selector;
use nemesis::internal::{Intent, Strike, describe};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The lengths of holds, in milliseconds. A cluster that tolerates no pause gets only what any busy machine
/// does to a thread.
const HOLDS: [u64; 6] = [10, 30, 150, 150, 400, 400];
const SHORT_HOLDS: [u64; 2] = [10, 50];
/// The time for the longest hold, a restart and some requests.
const MILLISECONDS_PER_STOP: u64 = 800;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Hold,
    /// A kill or a power cut while the thread is held, or soon after it has gone on.
    StopDuringHold,
    StopAfterHold,
    Kill,
    PowerCut,
    /// The node is cut off, or its connections break.
    Isolate,
    Pause,
    /// The call fails.
    Fail,
    /// A fault of the definition comes while the thread is held.
    Administer,
}

/// What a system tolerates in one run.
#[derive(Debug, Default, Clone)]
pub struct Promise {
    faults: Vec<Intent>,
    pub roles: Roles,
    /// The roles that the user neither builds nor mounts, if there are others.
    pub stock_roles: Vec<String>,
    /// If a test runner is the load, the milliseconds that part its requests into equal shares. Nothing
    /// happens at other times.
    pub requests: Vec<u64>,
    pub nodes: u16,
    /// The length of the main phase.
    pub milliseconds: u64,
    /// Whether its nodes are programs, whose calls are places.
    pub has_servers: bool,
}

/// Lets a strike wait only at these nodes, unless there are none or its fault is promised only for others.
pub fn only_at(mut strike: Strike, nodes: &[NodeId]) -> Strike {
    if !nodes.is_empty() {
        strike.fault.intent.of.get_or_insert(Selector::These(nodes.to_vec()));
    }
    strike
}

impl Action {
    pub const ALL: [Action; 9] = {
        use Action::*;
        [Hold, StopDuringHold, StopAfterHold, Kill, PowerCut, Isolate, Pause, Fail, Administer]
    };

    /// Returns the actions that make sense at a place. Other machines and disks see only calls, so a fault at
    /// once needs no other place.
    pub fn at(place: &str) -> &'static [Action] {
        use Action::*;
        match PlaceKind::of(place) {
            PlaceKind::Function | PlaceKind::Line => &[Hold, StopDuringHold, StopAfterHold],
            PlaceKind::Write | PlaceKind::Sync => {
                &[Hold, StopDuringHold, StopAfterHold, Kill, PowerCut, Isolate, Administer, Fail]
            }
            PlaceKind::Message => &[Kill, PowerCut, Isolate, Pause],
            _ => &[Hold, StopDuringHold, StopAfterHold, Kill, PowerCut, Isolate, Administer],
        }
    }
}

impl Promise {
    pub fn new(
        faults: Vec<Intent>,
        roles: Roles,
        nodes: u16,
        milliseconds: u64,
        has_servers: bool,
    ) -> Promise {
        Promise { faults, roles, nodes, milliseconds, has_servers, ..Promise::default() }
    }

    pub fn nodes_of_stock(&self) -> Vec<NodeId> {
        let stock = self.roles.iter().filter(|(role, _)| self.stock_roles.iter().any(|stock| stock == role));
        stock.flat_map(|(_, nodes)| nodes.to_vec()).collect()
    }

    /// Returns the fault that sends SIGTERM, if that is promised.
    pub fn graceful_stop(&self) -> Option<Intent> {
        let stop = self.faults.iter().find(|fault| {
            // A kill without a variant stands for all variants.
            let is_any_kill =
                fault.description.name == "kill" && fault.variant.is_none() && fault.parameters.is_empty();
            fault.variant_name() == "terminate" || is_any_kill
        })?;
        Some(stop.clone().variant("terminate"))
    }

    pub fn tolerates_any_pause(&self) -> bool {
        self.faults
            .iter()
            .any(|fault| fault.description.name == "pause" && matches!(fault.of, None | Some(Selector::All)))
    }

    /// Keeps only a share of the faults of the definition. One of them may have a bug of its own, which would
    /// end each run before any other shows.
    pub fn keep_custom_faults(&mut self, share: f64, rng: &mut Rng) {
        self.faults.retain(|fault| fault.description.name != "own" || rng.coin(share));
    }

    /// Returns the faults that an action may inject.
    fn faults_of(&self, action: Action) -> Vec<&Intent> {
        let kinds: &[&str] = match action {
            Action::Hold | Action::Pause => &["pause", HOLD],
            Action::StopDuringHold | Action::StopAfterHold => &["kill", "crash"],
            Action::Kill => &["kill"],
            Action::PowerCut => &["crash"],
            Action::Isolate => &["partition", "connection"],
            Action::Fail => &["disk"],
            Action::Administer => &["own"],
        };
        // A node that is stopped gracefully leaves the place first.
        self.faults
            .iter()
            .filter(|fault| kinds.contains(&fault.description.name))
            .filter(|fault| fault.variant_name() != "terminate")
            .collect()
    }

    pub fn allows(&self, action: Action) -> bool {
        action == Action::Hold || !self.faults_of(action).is_empty()
    }

    /// Returns how many stops leave the nodes time to serve. Further ones would meet the functions of
    /// requests only during recoveries.
    pub fn most_stops(&self) -> u64 {
        // The rest of an ordinary suite fails after the first.
        if !self.requests.is_empty() {
            return 1;
        }
        (self.milliseconds * u64::from(self.nodes) / MILLISECONDS_PER_STOP).max(1)
    }

    /// Returns the lengths of the holds that these nodes tolerate.
    fn holds(&self, of: Option<&Selector>) -> &'static [u64] {
        let tolerates_pause = self
            .faults_of(Action::Pause)
            .iter()
            .any(|pause| matches!(pause.of, None | Some(Selector::All)) || pause.of.as_ref() == of);
        if self.nodes == 1 || tolerates_pause { &HOLDS } else { &SHORT_HOLDS }
    }

    /// Draws the strike for an action from a millisecond on.
    pub fn strike(&self, place: &str, action: Action, from: u64, rng: &mut Rng) -> Option<Strike> {
        let mut intent = match action {
            Action::Hold => Intent::new(describe(&Kind::built_in(HOLD))),
            // What a call has not stored yet shows only in a power cut.
            Action::StopDuringHold
                if PlaceKind::of(place) == PlaceKind::Sync && self.allows(Action::PowerCut) =>
            {
                (*rng.pick(&self.faults_of(Action::PowerCut))?).clone()
            }
            _ => (*rng.pick(&self.faults_of(action))?).clone(),
        };
        let kind = intent.description.name;
        if intent.variant.is_none() && intent.parameters.is_empty() {
            intent = intent.variant(match action {
                Action::Isolate if kind == "partition" => "isolate",
                Action::Fail if PlaceKind::of(place) == PlaceKind::Sync => "sync-errors",
                Action::Fail => "write-errors",
                _ => "",
            });
        }
        // The other replicas would repair what one has lost.
        let is_stop = ["kill", "crash"].contains(&kind);
        if is_stop && intent.of.is_none() && self.nodes > 1 && rng.below(8) == 0 {
            intent = intent.of(Selector::All);
        }

        // Before a stop, the other threads need time to store what they have seen. At a call they need only
        // answer, and would otherwise store what it has not.
        let holds = match (action, self.holds(intent.of.as_ref())) {
            (Action::StopDuringHold, all) if !PlaceKind::of(place).is_code() => &all[..2],
            (Action::StopDuringHold | Action::StopAfterHold, all) => &all[1..],
            (_, all) => all,
        };
        let hold = *rng.pick(holds)?;
        let (held, after) = match action {
            Action::Hold | Action::Administer => (Some(hold), None),
            Action::StopDuringHold => (Some(hold), Some(hold * 9 / 10)),
            Action::StopAfterHold if rng.coin(0.5) => (Some(hold), Some(hold + rng.between(1, 6))),
            Action::StopAfterHold => (Some(hold), Some(hold + rng.pick(&[10, 50, 150, 350])?)),
            _ => (None, None),
        };
        let [held, after] = [held, after].map(|time| time.map(Duration::from_millis));
        let at = PlaceTrigger { held, after, ..PlaceTrigger::named(place)? };

        // A place of a service is mostly reached by only one test, and a pattern by all.
        let from = match rng.pick(&self.requests) {
            Some(request) if place.contains('*') => *request,
            Some(_) => 0,
            None => from,
        };

        // A node mostly comes back at once, which leaves time for more strikes, and sometimes when it has
        // fallen behind.
        let lasting = if is_stop && rng.below(8) > 0 {
            rng.between(1, 100)
        } else {
            rng.between(self.milliseconds / 40, self.milliseconds / 5)
        };
        Some(
            Strike { from: Duration::from_millis(from), fault: intent.into(), at }
                .lasting(Duration::from_millis(lasting)),
        )
    }
}
