//! The ways in which a run is made smaller, and their order.

use super::Shrinker;
use super::candidate::{Candidate, READABLE};
use super::minimize::minimize;
use super::trials::Effort;
use crate::check::signs;
use checkers::own_model::{Request, Role};
use history::{Call, Time};
use nemesis::internal::{Need, Step};
use std::collections::BTreeSet;
use std::time::Duration;

/// Pauses between operations are shortened to this.
const SHORT_PAUSE: Duration = Duration::from_millis(5);
/// Pauses that remain when only the operations of the anomaly are kept.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// The largest number of operations and faults that are changed one by one.
const FEW: usize = 80;

/// One way to make a run smaller.
pub struct Pass {
    pub name: &'static str,
    pub run: fn(&mut Shrinker, Effort),
}

/// Passes that are tried with one effort, again and again until they change nothing.
pub struct Stage {
    pub effort: Effort,
    pub passes: &'static [Pass],
    /// Whether the smallest run so far still needs the stage.
    pub is_needed: fn(&Candidate) -> bool,
}

const UNRELATED: Pass = Pass { name: "unrelated operations", run: Shrinker::leave_out_unrelated };
const BEGINNING: Pass = Pass { name: "the beginning", run: Shrinker::leave_out_beginning };
const KINDS: Pass = Pass { name: "kinds of faults", run: Shrinker::leave_out_kinds };
const FAULTS: Pass = Pass { name: "faults", run: Shrinker::leave_out_faults };
const MERGED_FAULTS: Pass = Pass { name: "faults of one kind", run: Shrinker::merge_faults };
const SNAPSHOTS: Pass = Pass { name: "the interval of snapshots", run: Shrinker::hasten_snapshots };
const FREE_FINAL_READS: Pass = Pass { name: "recorded final reads", run: Shrinker::free_final_reads };
const OPERATIONS: Pass = Pass { name: "operations", run: Shrinker::leave_out_main_calls };
const SETUP: Pass = Pass { name: "the setup", run: Shrinker::leave_out_setup };
const THINNER: Pass = Pass { name: "the rate of operations", run: Shrinker::lower_rate };
const SIMPLER_CALLS: Pass = Pass { name: "parts of operations", run: Shrinker::simplify_calls };
const FINAL_READS: Pass = Pass { name: "final reads", run: Shrinker::leave_out_final_calls };
const NODES: Pass = Pass { name: "nodes", run: Shrinker::leave_out_nodes };
const CLIENTS: Pass = Pass { name: "clients", run: Shrinker::leave_out_clients };
const END: Pass = Pass { name: "the end", run: Shrinker::leave_out_end };
const PAUSES: Pass = Pass { name: "pauses", run: Shrinker::shorten_pauses };

const fn always(effort: Effort, passes: &'static [Pass]) -> Stage {
    Stage { effort, passes, is_needed: |_| true }
}

/// The stages for simulated protocols and Maelstrom nodes. Most parts can be left out at the first attempt,
/// and many seeds are worth their time only when little is left.
pub const CHEAP: &[Stage] = &[
    always(Effort::Usual, &[FREE_FINAL_READS, UNRELATED, BEGINNING, KINDS, SNAPSHOTS]),
    always(Effort::Quick, &[FAULTS, OPERATIONS, END]),
    always(Effort::Usual, &[NODES, FAULTS, SNAPSHOTS, OPERATIONS, SIMPLER_CALLS, END]),
    always(Effort::Usual, &[FINAL_READS, MERGED_FAULTS, PAUSES, FAULTS, OPERATIONS, NODES, END]),
];

/// The stages that follow those.
pub const LAST: &[Stage] = &[
    Stage {
        effort: Effort::Stubborn,
        passes: &[NODES, BEGINNING, FAULTS, MERGED_FAULTS, SNAPSHOTS, OPERATIONS, FINAL_READS],
        is_needed: |it| !it.is_readable(),
    },
    always(Effort::Usual, &[CLIENTS, END]),
];

/// The stages for a candidate with the steps of a plan, which choose their nodes and moments in each run.
pub const OF_PLAN: &[Stage] = &[
    always(Effort::Usual, &[UNRELATED, BEGINNING, KINDS, SNAPSHOTS, THINNER]),
    always(Effort::Stubborn, &[UNRELATED, BEGINNING, KINDS, THINNER, NODES]),
    always(Effort::Usual, &[FAULTS]),
];

/// The stages for runs that take seconds.
pub const COSTLY: &[Stage] = &[always(
    Effort::Usual,
    &[FREE_FINAL_READS, UNRELATED, KINDS, FAULTS, OPERATIONS, FINAL_READS, NODES, CLIENTS, END, PAUSES],
)];

/// The stages for a system that is its own model. Each run tries its experiment many times.
pub const OF_EXPERIMENT: &[Stage] = &[always(Effort::Quick, &[FAULTS, SETUP])];

/// The stages that find the faults which an anomaly needs. They keep the nodes, and the distances between the
/// faults.
pub const ONLY_FAULTS: &[Stage] = &[
    always(Effort::Usual, &[BEGINNING, KINDS]),
    always(Effort::Quick, &[FAULTS]),
    always(Effort::Usual, &[FAULTS]),
];

/// The stage that follows those. A fault may have stayed only because it chooses the right leader, which
/// other seeds do too.
pub const LAST_FAULTS: &[Stage] = &[Stage {
    effort: Effort::Stubborn,
    passes: &[FAULTS],
    is_needed: |it| (2..=READABLE.1).contains(&it.size().1),
}];

/// Leaves out every second operation.
fn halve(candidate: &mut Candidate) {
    candidate.operations.main = candidate.operations.main.iter().step_by(2).cloned().collect();
}

impl Shrinker {
    /// Tries the best run with a change, and returns whether it has become the best one.
    fn accept_change(&mut self, effort: Effort, change: impl FnOnce(&mut Candidate)) -> bool {
        let mut changed = self.best.clone();
        change(&mut changed);
        self.accept_if_new(changed, effort)
    }

    fn accept_if_new(&mut self, candidate: Candidate, effort: Effort) -> bool {
        candidate != self.best && self.accept(candidate, effort)
    }

    /// Lets the workload make the final reads. The recorded ones would pin earlier operations: a read of the
    /// second page of a ledger needs a full first page.
    fn free_final_reads(&mut self, effort: Effort) {
        if self.best.operations.main.len() > READABLE.0 && !self.best.operations.finale.is_empty() {
            self.accept_change(effort, |it| it.operations.own_final = true);
        }
    }

    /// Leaves out what follows the anomaly, and operations on other objects: most of them have nothing to do
    /// with it.
    fn leave_out_unrelated(&mut self, effort: Effort) {
        // Exact runs of servers have begun with these parts.
        let Some(found) = self.found.clone().filter(|_| !self.is_costly()) else { return };
        if let Some(last) = found.last {
            self.accept_if_new(self.best.clone().truncate_after(last), effort);
        }

        for operations in found.parts {
            let mut part = self.best.clone();
            part.operations.main = operations.main;
            if part.size() < self.best.size()
                && (self.accept(part.clone().compact(LONGEST_PAUSE), effort) || self.accept(part, effort))
            {
                return;
            }
        }
    }

    /// Keeps only the last sixteenth of the run, or else more of it.
    fn leave_out_beginning(&mut self, effort: Effort) {
        for sixteenths in [15, 14, 12, 8, 4] {
            let later = self.best.clone().beginning_at(Time::ZERO + self.best.time * sixteenths / 16);
            if later.size() != self.best.size() && self.accept(later, effort) {
                return;
            }
        }
    }

    /// Leaves out all faults of a group at once, so that a shrinker which runs out of its budget has only
    /// needed groups.
    fn leave_out_kinds(&mut self, effort: Effort) {
        let group = |step: &Step| signs::group_of(step.action.kind().name()).to_owned();
        for left_out in self.best.faults.iter().map(group).collect::<BTreeSet<_>>() {
            self.accept_change(effort, |it| it.faults.retain(|step| group(step) != left_out));
        }
    }

    fn leave_out_faults(&mut self, effort: Effort) {
        let strikes = self.best.strikes.clone();
        minimize(&strikes, |rest| self.accept_change(effort, |it| it.strikes = rest.to_vec()));

        let faults = self.best.faults.clone();
        minimize(&faults, |rest| {
            let fewer = Candidate { faults: rest.to_vec(), ..self.best.clone() }.without_idle_repairs();
            fewer == self.best || self.accept(fewer, effort)
        });
    }

    fn merge_faults(&mut self, effort: Effort) {
        for place in (0..self.best.faults.len().min(FEW)).rev() {
            let mut merged = self.best.merging_fault(place).into_iter();
            merged.any(|candidate| self.accept(candidate, effort));
        }
    }

    /// Lets nodes take snapshots sooner. A bug in snapshots needs as many operations as lie between two of
    /// them.
    fn hasten_snapshots(&mut self, effort: Effort) {
        let Some(current) = self.best.snapshot_every else { return };
        for every in [1, 2, 4, 10, 40].into_iter().filter(|every| *every < current) {
            if self.best.operations.main.len() <= READABLE.0 {
                return;
            }
            // A run that needs no snapshot must not get any, so operations have to go too.

            if !self.accept_change(effort, halve)
                && self.accept_change(effort, |it| it.snapshot_every = Some(every))
            {
                return;
            }
        }
    }

    fn lower_rate(&mut self, effort: Effort) {
        while self.best.operations.main.len() > READABLE.0 && self.accept_change(effort, halve) {}
    }

    fn leave_out_main_calls(&mut self, effort: Effort) {
        let calls = self.best.operations.main.clone();
        minimize(&calls, |rest| self.accept_change(effort, |it| it.operations.main = rest.to_vec()));
    }

    /// Leaves out requests before the pair of an experiment, unless later ones need their answers.
    fn leave_out_setup(&mut self, effort: Effort) {
        let calls = self.best.operations.main.clone();
        let step = |call: &Call| Request::of(call).filter(|it| it.role == Role::Setup).map(|it| it.step.id);
        let all: Vec<_> = calls.iter().filter_map(|it| step(&it.call)).collect();
        minimize(&all, |rest| {
            let kept: Vec<_> = calls
                .iter()
                .filter(|it| step(&it.call).is_none_or(|id| rest.contains(&id)))
                .cloned()
                .collect();
            let texts: String = kept.iter().filter_map(|it| Some(it.call.own_text()?.1)).collect();
            let is_whole = all.iter().all(|id| rest.contains(id) || !texts.contains(&format!("${{{id}/")));
            is_whole && self.accept_change(effort, |it| it.operations.main = kept)
        });
    }

    /// Turns each compare-and-set into a write, which needs no earlier one, and leaves out parts of
    /// transactions.
    fn simplify_calls(&mut self, effort: Effort) {
        for place in 0..FEW {
            let Some(scheduled) = self.best.operations.main.get(place).cloned() else { return };
            let mut replace = |call| self.accept_change(effort, |it| it.operations.main[place].call = call);
            match scheduled.call {
                Call::Cas { key, new, .. } => {
                    replace(Call::Write { key, value: new });
                }
                Call::Txn { mops } => {
                    minimize(&mops, |rest| !rest.is_empty() && replace(Call::Txn { mops: rest.to_vec() }));
                }
                _ => {}
            }
        }
    }

    fn leave_out_final_calls(&mut self, effort: Effort) {
        let calls = self.best.operations.finale.clone();
        minimize(&calls, |rest| {
            self.accept_change(effort, |it| {
                (it.operations.finale, it.operations.own_final) = (rest.to_vec(), false);
            })
        });
    }

    /// Finds the smallest cluster. Nodes that join have the numbers after the first members, so these must
    /// all stay.
    fn leave_out_nodes(&mut self, effort: Effort) {
        if self.has_roles || self.best.needs(Need::Spares) {
            return;
        }
        let best = self.best.clone();
        (1..best.nodes).any(|nodes| self.accept(best.clone().with_nodes(nodes), effort));
    }

    fn leave_out_clients(&mut self, effort: Effort) {
        self.accept_if_new(self.best.clone().with_fewest_clients(), effort);
    }

    fn leave_out_end(&mut self, effort: Effort) {
        let last = self.best.times().last().copied().unwrap_or(Time::ZERO);
        let time = Duration::from_millis(last.0 / 1_000_000 + 10);
        self.accept_change(effort, |it| it.time = it.time.min(time));
    }

    fn shorten_pauses(&mut self, effort: Effort) {
        for place in 0..FEW {
            let times = self.best.times();
            let Some(time) = times.get(place).copied().filter(|_| times.len() <= FEW) else { return };
            let pause = time.since(place.checked_sub(1).map_or(Time::ZERO, |before| times[before]));
            if pause > SHORT_PAUSE {
                let mut cuts = [pause.saturating_sub(SHORT_PAUSE), pause / 2].into_iter();
                cuts.any(|cut| self.accept(self.best.clone().move_earlier(time, cut), effort));
            }
        }
    }
}
