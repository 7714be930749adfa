//! What a search can do at a place, and the strike for each action within what a system promises.
//!
//! An [`Action`] is abstract, such as "stop the node while a thread is held here". A [`Promise`] lists the
//! faults that the system claims to tolerate. [`Promise::strike`] turns a place and an action into a concrete
//! strike: it draws one of the promised faults, the length of the hold, the delay of the fault, and how long
//! the fault lasts. The parent module defines the terms.

use super::place_kind::PlaceKind;
use cluster::Roles;
use history::{FaultKind, NodeId, PlaceTrigger, Rng};
use nemesis::{Intent, Selector, Strike};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The lengths of holds, in milliseconds. A length that is listed twice is drawn twice as often.
const HOLDS: [u64; 6] = [10, 30, 150, 150, 400, 400];
/// The lengths for a cluster that tolerates no pause. Any busy machine delays a thread for so long.
const SHORT_HOLDS: [u64; 2] = [10, 50];
/// The time for the longest hold, a restart and some requests.
const MILLISECONDS_PER_STOP: u64 = 800;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// The thread that has reached the place is suspended for a while.
    Hold,
    /// A kill or a power cut while the thread is held.
    StopDuringHold,
    /// A kill or a power cut soon after the hold has ended.
    StopAfterHold,
    Kill,
    PowerCut,
    /// The node is cut off, or its connections break.
    Isolate,
    Pause,
    /// The write or sync fails.
    Fail,
    /// A custom fault of the system definition, such as a backup, begins while the thread is held.
    Administer,
}

/// What a system tolerates in one run.
#[derive(Debug, Default, Clone)]
pub struct Promise {
    faults: Vec<Intent>,
    pub roles: Roles,
    /// The roles that the user neither builds nor mounts, if there are others.
    pub stock_roles: Vec<String>,
    /// If a test runner generates the load, the times in milliseconds that divide its requests into equal
    /// shares. The system is idle at other times.
    pub requests: Vec<u64>,
    pub nodes: u16,
    /// The length of the main phase.
    pub milliseconds: u64,
    /// Whether its nodes are programs, whose calls are places.
    pub has_servers: bool,
}

/// Restricts a strike to these nodes, unless the list is empty or the fault already selects its nodes.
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

    /// Returns the actions that make sense at a place. Other nodes and disks observe only system calls, so a
    /// fault without a hold is tried only at calls and messages, and not in functions.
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
                fault.kind == FaultKind::Kill && fault.variant.is_none() && fault.parameters.is_empty();
            fault.variant_name() == "terminate" || is_any_kill
        })?;
        Some(stop.clone().variant("terminate"))
    }

    pub fn tolerates_any_pause(&self) -> bool {
        self.faults
            .iter()
            .any(|fault| fault.kind == FaultKind::Pause && matches!(fault.of, None | Some(Selector::All)))
    }

    /// Keeps only a share of the faults of the definition. One of them may have a bug of its own, which would
    /// end each run before any other shows.
    pub fn keep_custom_faults(&mut self, share: f64, rng: &mut Rng) {
        self.faults.retain(|fault| !fault.kind.is_custom() || rng.coin(share));
    }

    /// Returns the faults that an action may inject.
    fn faults_of(&self, action: Action) -> Vec<&Intent> {
        let kinds: &[&str] = match action {
            Action::Hold | Action::Pause => &["pause", "hold"],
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
            .filter(|fault| kinds.contains(&fault.description.kind.name()))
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

    /// Draws a strike for an action at a place. The strike begins to wait at the millisecond `from` of the
    /// main phase. Returns `None` if no promised fault fits the action, or the place is not valid.
    pub fn strike(&self, place: &str, action: Action, from: u64, rng: &mut Rng) -> Option<Strike> {
        let mut intent = match action {
            Action::Hold => Intent::new(FaultKind::Hold),
            // What a call has not stored yet shows only in a power cut.
            Action::StopDuringHold
                if PlaceKind::of(place) == PlaceKind::Sync && self.allows(Action::PowerCut) =>
            {
                (*rng.pick(&self.faults_of(Action::PowerCut))?).clone()
            }
            _ => (*rng.pick(&self.faults_of(action))?).clone(),
        };
        let kind = intent.description.kind.name();
        if intent.variant.is_none() && intent.parameters.is_empty() {
            intent = intent.variant(match action {
                Action::Isolate if kind == "partition" => "isolate",
                Action::Fail if PlaceKind::of(place) == PlaceKind::Sync => "sync-errors",
                Action::Fail => "write-errors",
                _ => "",
            });
        }
        // One stop in eight hits all nodes, because other replicas would repair what a single node has lost.
        let is_stop = ["kill", "crash"].contains(&kind);
        if is_stop && intent.of.is_none() && self.nodes > 1 && rng.below(8) == 0 {
            intent = intent.of(Selector::All);
        }

        // Before a stop, the other threads need time to store what they have seen, so the shortest hold is
        // left out. But a hold at a system call must be short: the other threads need only answer, and with
        // more time they would store what the held thread has not.
        let holds = match (action, self.holds(intent.of.as_ref())) {
            (Action::StopDuringHold, all) if !PlaceKind::of(place).is_code() => &all[..2],
            (Action::StopDuringHold | Action::StopAfterHold, all) => &all[1..],
            (_, all) => all,
        };
        let hold = *rng.pick(holds)?;
        // `held` is the length of the hold, and `after` the delay of the fault. Both count from the hit.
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
