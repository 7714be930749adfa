//! The ways in which a run is made smaller, and their order.
//!
//! A [`Pass`] proposes one kind of change to the smallest run so far, such as fewer faults or fewer nodes. A
//! change is *accepted* if the changed run still shows the anomaly, and that run is then the new best one. A
//! [`Stage`] repeats its passes until they leave out nothing more. Its [`Effort`] says with how many seeds a
//! change is tried before it is rejected. The lists of stages below differ by what a run costs.

use super::Shrinker;
use super::candidate::{Candidate, READABLE_FAULTS, READABLE_OPERATIONS, duration_including};
use super::minimize::minimize;
use super::trials::Effort;
use checkers::own_model::{Request, Role};
use history::{Call, Time};
use nemesis::{Need, Step};
use runner::check::signs;
use std::collections::BTreeSet;
use std::time::Duration;

/// Pauses between operations are shortened to this.
const SHORT_PAUSE: Duration = Duration::from_millis(5);
/// Pauses that remain when only the operations of the anomaly are kept.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// A shorter time at the end of the main phase is not worth a run that takes seconds.
const SHORT_END: Duration = Duration::from_millis(500);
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
const AFTERMATH: Pass = Pass { name: "what follows the anomaly", run: Shrinker::leave_out_aftermath };
const IDLE_END: Pass = Pass { name: "the time after the last step", run: Shrinker::shorten_idle_end };
const NEEDED_FAULTS: Pass = Pass { name: "faults", run: |shrinker, _| shrinker.note_fewest_faults() };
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

/// The stages that follow [`CHEAP`].
pub const LAST: &[Stage] = &[
    Stage {
        effort: Effort::Stubborn,
        passes: &[NODES, BEGINNING, FAULTS, MERGED_FAULTS, SNAPSHOTS, OPERATIONS, FINAL_READS],
        is_needed: |best| !best.is_readable(),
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
    &[
        AFTERMATH,
        FREE_FINAL_READS,
        UNRELATED,
        KINDS,
        FAULTS,
        NEEDED_FAULTS,
        OPERATIONS,
        FINAL_READS,
        NODES,
        CLIENTS,
        END,
        IDLE_END,
        PAUSES,
    ],
)];

/// The stages for a test that checks a system against its own behaviour instead of a model. Each run repeats
/// its experiment many times, so a quick effort suffices.
pub const OF_EXPERIMENT: &[Stage] = &[always(Effort::Quick, &[FAULTS, SETUP])];

/// The stages that find the faults which an anomaly needs. They keep the nodes, and the distances between the
/// faults.
pub const ONLY_FAULTS: &[Stage] = &[
    always(Effort::Usual, &[BEGINNING, KINDS]),
    always(Effort::Quick, &[FAULTS]),
    always(Effort::Usual, &[FAULTS]),
];

/// The stage that follows [`ONLY_FAULTS`]. A fault may have stayed only because it chooses the right leader,
/// which other seeds do too.
pub const LAST_FAULTS: &[Stage] = &[Stage {
    effort: Effort::Stubborn,
    passes: &[FAULTS],
    is_needed: |best| (2..=READABLE_FAULTS).contains(&best.fault_count()),
}];

/// Leaves out every second operation.
fn halve(candidate: &mut Candidate) {
    candidate.operations.main = candidate.operations.main.iter().step_by(2).cloned().collect();
}

/// Returns the group of the fault that a step injects or repairs.
fn group_of(step: &Step) -> String {
    signs::group_of(step.action.kind().name()).to_owned()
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

    /// Tries candidates until one becomes the best.
    fn accept_first(&mut self, candidates: impl IntoIterator<Item = Candidate>, effort: Effort) {
        for candidate in candidates {
            if self.accept(candidate, effort) {
                return;
            }
        }
    }

    /// Lets the workload make the final reads. The recorded ones would pin earlier operations: a read of the
    /// second page of a ledger needs a full first page.
    fn free_final_reads(&mut self, effort: Effort) {
        if self.best.operations.main.len() > READABLE_OPERATIONS && !self.best.operations.finale.is_empty() {
            self.accept_change(effort, |run| run.operations.own_final = true);
        }
    }

    /// Leaves out what follows the anomaly, and operations on other objects: most of them have nothing to do
    /// with it.
    fn leave_out_unrelated(&mut self, effort: Effort) {
        // Exact runs of servers have begun with these parts.
        if self.is_costly() {
            return;
        }
        let Some(found) = self.found.clone() else { return };
        if let Some(last) = found.last {
            self.accept_if_new(self.best.clone().truncate_after(last), effort);
        }

        for operations in [found.of_anomaly, found.with_general, found.with_related] {
            let mut part = self.best.clone();
            part.operations.main = operations.main;
            if part.size() < self.best.size()
                && (self.accept(part.clone().compact(LONGEST_PAUSE), effort) || self.accept(part, effort))
            {
                return;
            }
        }
    }

    /// Ends an exact run at its anomaly, which makes all later runs quicker. Other runs do so in
    /// [`Shrinker::leave_out_unrelated`].
    fn leave_out_aftermath(&mut self, effort: Effort) {
        if self.is_costly()
            && let Some(last) = self.found.as_ref().and_then(|found| found.last)
            && last + SHORT_END < Time::ZERO + self.best.time
        {
            let mut shorter = self.best.clone().truncate_after(last);
            shorter.strikes.retain(|strike| Time::ZERO + strike.from <= last);
            self.accept(shorter, effort);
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
        for left_out in self.best.faults.iter().map(group_of).collect::<BTreeSet<_>>() {
            self.accept_change(effort, |run| run.faults.retain(|step| group_of(step) != left_out));
        }
    }

    fn leave_out_faults(&mut self, effort: Effort) {
        let strikes = self.best.strikes.clone();
        minimize(&strikes, |rest| self.accept_change(effort, |run| run.strikes = rest.to_vec()));

        let faults = self.best.faults.clone();
        minimize(&faults, |rest| {
            let fewer = Candidate { faults: rest.to_vec(), ..self.best.clone() }.without_idle_repairs();
            fewer == self.best || self.accept(fewer, effort)
        });
    }

    fn merge_faults(&mut self, effort: Effort) {
        for index in (0..self.best.faults.len().min(FEW)).rev() {
            self.accept_first(self.best.merging_fault(index), effort);
        }
    }

    /// Lets nodes take snapshots sooner. A bug in snapshots needs as many operations as lie between two of
    /// them.
    fn hasten_snapshots(&mut self, effort: Effort) {
        let Some(current) = self.best.snapshot_every else { return };
        for every in [1, 2, 4, 10, 40].into_iter().filter(|every| *every < current) {
            if self.best.operations.main.len() <= READABLE_OPERATIONS {
                return;
            }
            // A run that needs no snapshot must not get any. So the interval is shortened only if the run
            // cannot do with half of its operations.
            if !self.accept_change(effort, halve)
                && self.accept_change(effort, |run| run.snapshot_every = Some(every))
            {
                return;
            }
        }
    }

    fn lower_rate(&mut self, effort: Effort) {
        while self.best.operations.main.len() > READABLE_OPERATIONS && self.accept_change(effort, halve) {}
    }

    fn leave_out_main_calls(&mut self, effort: Effort) {
        let calls = self.best.operations.main.clone();
        minimize(&calls, |rest| self.accept_change(effort, |run| run.operations.main = rest.to_vec()));
    }

    /// Leaves out requests before the pair of an experiment, unless later ones need their answers.
    fn leave_out_setup(&mut self, effort: Effort) {
        let calls = self.best.operations.main.clone();
        let all: Vec<_> = calls.iter().filter_map(|scheduled| setup_step(&scheduled.call)).collect();
        minimize(&all, |rest| {
            let kept: Vec<_> = calls
                .iter()
                .filter(|scheduled| setup_step(&scheduled.call).is_none_or(|id| rest.contains(&id)))
                .cloned()
                .collect();
            // A request refers to the answer of an earlier step as `${ID/…}`.
            let texts: String = kept
                .iter()
                .filter_map(|scheduled| scheduled.call.as_own())
                .map(|custom| custom.arguments.as_str())
                .collect();
            let has_all_answers =
                all.iter().all(|id| rest.contains(id) || !texts.contains(&format!("${{{id}/")));
            has_all_answers && self.accept_change(effort, |run| run.operations.main = kept)
        });
    }

    /// Turns each compare-and-set into a write, which needs no earlier one, and leaves out parts of
    /// transactions.
    fn simplify_calls(&mut self, effort: Effort) {
        for index in 0..FEW {
            let Some(scheduled) = self.best.operations.main.get(index).cloned() else { return };
            match scheduled.call {
                Call::Cas { key, new, .. } => {
                    self.accept_call(index, Call::Write { key, value: new }, effort);
                }
                Call::Txn { mops } => {
                    minimize(&mops, |rest| {
                        !rest.is_empty() && self.accept_call(index, Call::Txn { mops: rest.to_vec() }, effort)
                    });
                }
                _ => {}
            }
        }
    }

    /// Tries the best run with another call at this index, and returns whether it has become the best one.
    fn accept_call(&mut self, index: usize, call: Call, effort: Effort) -> bool {
        self.accept_change(effort, |run| run.operations.main[index].call = call)
    }

    fn leave_out_final_calls(&mut self, effort: Effort) {
        let calls = self.best.operations.finale.clone();
        minimize(&calls, |rest| {
            self.accept_change(effort, |run| {
                run.operations.finale = rest.to_vec();
                run.operations.own_final = false;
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
        self.accept_first((1..best.nodes).map(|nodes| best.clone().with_nodes(nodes)), effort);
    }

    fn leave_out_clients(&mut self, effort: Effort) {
        self.accept_if_new(self.best.clone().with_fewest_clients(), effort);
    }

    fn leave_out_end(&mut self, effort: Effort) {
        let last = self.best.times().last().copied().unwrap_or(Time::ZERO);
        self.accept_change(effort, |run| run.time = run.time.min(duration_including(last)));
    }

    /// Halves the time after the last operation or fault, for an anomaly that needs some of that time.
    fn shorten_idle_end(&mut self, effort: Effort) {
        let last = self.best.times().last().copied().unwrap_or(Time::ZERO);
        loop {
            let half = (Time::ZERO + self.best.time).since(last) / 2;
            if half < SHORT_END
                || !self.accept_change(effort, |run| run.time = duration_including(last + half))
            {
                return;
            }
        }
    }

    fn shorten_pauses(&mut self, effort: Effort) {
        for index in 0..FEW {
            let times = self.best.times();
            if index >= times.len() || times.len() > FEW {
                return;
            }
            let time = times[index];
            let previous = if index == 0 { Time::ZERO } else { times[index - 1] };
            let pause = time.since(previous);
            if pause > SHORT_PAUSE {
                let best = self.best.clone();
                let cuts = [pause.saturating_sub(SHORT_PAUSE), pause / 2];
                self.accept_first(cuts.into_iter().map(|cut| best.clone().move_earlier(time, cut)), effort);
            }
        }
    }
}

/// Returns the id of the step of a call, if it belongs to the setup of an experiment.
fn setup_step(call: &Call) -> Option<u32> {
    let request = Request::of(call)?;
    if request.role == Role::Setup { Some(request.step.id) } else { None }
}
