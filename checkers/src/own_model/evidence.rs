//! Sorts the events of a history into spaces.

use super::effects::Effects;
use super::fields::Difference;
use super::noise::Noise;
use super::space::{Look, are_alike};
use super::{Answer, Interruption, Outline, Request, Role, Space, Wait, Write};
use history::internal::{Fault, HOLD, Kind};
use history::{Event, FaultKind, Injection, NodeId, Outcome, ProcessId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct Evidence {
    pub outline: Outline,
    pub spaces: BTreeMap<String, Space>,
    /// The last answers to the requests of `login`, by their steps.
    pub logins: BTreeMap<u32, Write>,
    pub counts: BTreeMap<String, Count>,
    /// Grows with each change of a fault that can affect data.
    pub epoch: u32,
    /// The epoch, the event and the kind of each such fault.
    pub(super) faults: Vec<(u32, usize, String)>,
    in_force: BTreeSet<Kind>,
    /// Whether the fault of an [`Interruption`] lacks its result, and whether its repair does. They come in
    /// any order.
    awaits_results: [bool; 2],
    /// The space for which that fault is meant.
    interrupted: Option<String>,
    /// How the last request has ended, if it got no answer or only one such as 503.
    pub(super) last_silence: Option<String>,
    pub(super) noise: Noise,
    /// For each write: the reads and the fields that it has changed.
    changes: BTreeMap<String, BTreeSet<(String, String)>>,
    /// For each write: what a comparison of two spaces can show of these changes.
    pub(super) effects: BTreeMap<String, Effects>,
    /// The fields that a write has changed by one, without supplying the new number.
    counts_kept: BTreeSet<(String, String)>,
    /// The spaces of each trial.
    trials: BTreeMap<u32, Vec<String>>,
    open: BTreeMap<ProcessId, (Request, NodeId, usize)>,
    events: usize,
}

/// How the requests of one operation have ended.
#[derive(Debug, Default)]
pub struct Count {
    /// The number of generated requests, and of their successes.
    pub drawn: u32,
    pub accepted: u32,
    pub has_succeeded: bool,
    pub last_refusal: String,
}

impl Evidence {
    /// Follows the next event of the history.
    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { process, node, call } => {
                if let Some(request) = Request::of(call) {
                    self.begin(&request);
                    self.open.insert(*process, (request, *node, self.events));
                } else if let Some(outline) = Outline::of(call) {
                    self.outline = outline;
                } else if Interruption::of(call).is_some_and(|it| it != Interruption::Repair) {
                    (self.awaits_results, self.interrupted) = ([true; 2], None);
                }
            }
            Event::Complete { process, outcome } => {
                if let Some((request, node, event)) = self.open.remove(process) {
                    self.complete(request, node, event, outcome);
                }
            }
            Event::Inject(fault) if self.is_interruption(fault) => {}
            Event::Injected { fault, result } if self.is_interruption(fault) => {
                self.follow_interruption(fault, result)
            }
            Event::Inject(fault) if !fault.is_repair() => self.change_faults(fault),
            Event::Injected { fault, .. } if fault.is_repair() => self.change_faults(fault),
            Event::Died { .. } => self.epoch += 1,
            _ => {}
        }
        self.events += 1;
    }

    pub fn is_interrupting(&self) -> bool {
        self.awaits_results.contains(&true)
    }

    fn is_interruption(&self, fault: &history::Fault) -> bool {
        self.is_interrupting() && Kind::of(fault).name() == "request"
    }

    fn follow_interruption(&mut self, fault: &history::Fault, result: &Injection) {
        self.awaits_results[usize::from(fault.is_repair())] = false;
        if !fault.is_repair()
            && let Injection::Installed(history::Evidence(hit)) | Injection::Doubtful(hit) = result
            && let Some(space) = self.interrupted.as_ref().and_then(|it| self.spaces.get_mut(it))
        {
            space.failure = Some(hit.clone());
        }
    }

    /// Returns whether a fault only makes the system slower. It widens the windows of races, and spoils
    /// nothing.
    fn is_delay(fault: &Fault) -> bool {
        matches!(fault, Fault::Open(it) if it.kind.name() == HOLD || it.variant.as_deref() == Some("delay-reply"))
    }

    fn change_faults(&mut self, fault: &history::Fault) {
        let own = Kind::of(fault);
        let kind = if own == FaultKind::Crash { FaultKind::Kill.into() } else { own.clone() };
        if fault.is_repair() {
            self.epoch += u32::from(self.in_force.remove(&kind));
        } else if !Evidence::is_delay(&fault.clone().into()) {
            self.epoch += 1;
            self.in_force.insert(kind);
            self.faults.push((self.epoch, self.events, own.to_string()));
        }
    }

    pub fn is_calm(&self) -> bool {
        self.in_force.is_empty()
    }

    fn begin(&mut self, Request { space: name, trial, role, is_interrupted, .. }: &Request) {
        if matches!(role, Role::Other | Role::Login) {
            return;
        }
        let space = self.spaces.entry(name.clone()).or_insert_with(|| {
            self.trials.entry(*trial).or_default().push(name.clone());
            Space::new(name, *trial, self.epoch)
        });
        if *is_interrupted {
            (space.is_interrupted, self.interrupted) = (true, Some(name.clone()));
        }
        space.is_subject |= *role == Role::Subject;
        space.has_overlapped |= self.open.values().any(|(it, ..)| it.space == *name);
    }

    fn complete(&mut self, request: Request, node: NodeId, event: usize, outcome: &Outcome) {
        // A service may refuse one request of a pair with 503, because the other has its lock.
        let is_refusal =
            |it: &Answer| request.is_interrupted || request.role == Role::Subject && it.status == 503;
        let answer = Answer::of(outcome).or_else(|| Answer::of_any_status(outcome).filter(is_refusal));
        let is_calm = self.is_calm();
        let count = self.counts.entry(request.step.operation.clone()).or_default();
        count.drawn += u32::from(request.is_drawn);
        match &answer {
            Some(answer) if answer.is_success() => {
                count.accepted += u32::from(request.is_drawn);
                count.has_succeeded = true;
            }
            Some(Answer { status, body, .. }) => count.last_refusal = format!("status {status} {body}"),
            None => count.last_refusal = outcome.to_string(),
        }
        self.last_silence = match (&answer, Answer::of_any_status(outcome)) {
            (Some(_), _) => None,
            (None, Some(Answer { status, body, .. })) => Some(format!("status {status} {body}")),
            (None, None) => Some(outcome.to_string()),
        };

        let Request { step, role, space: name, .. } = request;
        let write = answer.map(|answer| Write { step, node, answer, event });
        let Some(space) = self.spaces.get_mut(&name) else {
            return self.logins.extend(write.filter(|_| role == Role::Login).map(|it| (it.step.id, it)));
        };
        match (role, write.filter(|_| is_calm)) {
            (Role::Login, login) => space.logins.extend(login),
            (Role::Read { of, wait, is_at_rest }, Some(mut read)) => {
                read.answer =
                    Answer { body: space.with_symbols(&read.answer.body), cookie: None, ..read.answer };
                space.is_at_rest |= is_at_rest;
                space.reading.truncate(read.step.id as usize);
                space.reading.push(read);
                if space.reading.len() == of as usize {
                    space.looks.push(Look {
                        reads: std::mem::take(&mut space.reading),
                        node,
                        epoch: self.epoch,
                        wait,
                    });
                    self.follow_look(&name, wait);
                }
            }
            (Role::Read { .. }, None) => space.reading.clear(),
            (_, Some(write)) if space.epoch == self.epoch => {
                let last_look = std::mem::take(&mut space.looks).pop();
                let was_refused = space.setup.last().is_some_and(|it| !it.answer.is_success());
                space.before = last_look.or(space.before.take().filter(|_| was_refused));
                if role == Role::Setup {
                    space.note_ids(
                        &write.step.id.to_string(),
                        &serde_json::from_str(&write.answer.body).unwrap_or_default(),
                    );
                    space.setup.push(write);
                } else {
                    space.pair.push(write);
                }
            }
            _ => space.is_spoiled = true,
        }
    }

    fn follow_look(&mut self, name: &str, wait: Wait) {
        let space = &self.spaces[name];
        if wait >= Wait::Settled {
            self.learn(name);
        } else if let Some(write) =
            space.setup.last().filter(|it| it.answer.is_success() && space.before.is_some())
        {
            let is_count = |it: &Difference| {
                let name = it.path.rsplit('.').next().unwrap_or_default();
                it.is_step() && !it.values[0].iter().any(|value| space.has_supplied(name, value))
            };
            let counts = self.last_differences(space).into_iter().filter(is_count);
            self.counts_kept.extend(counts.map(|it| (write.step.operation.clone(), it.path)));
            let changes = self.last_changes(space);
            self.changes.entry(write.step.operation.clone()).or_default().extend(changes);

            let effects = Effects::of_last_write(self, space);
            self.effects.entry(write.step.operation.clone()).or_default().add(effects);
        }
    }

    /// Returns whether a write keeps a count, such as that of the open tasks.
    pub fn keeps_count(&self, operation: &str) -> bool {
        self.counts_kept.iter().any(|(write, path)| write == operation && !self.noise.is_volatile(path))
    }

    pub(super) fn last_differences(&self, space: &Space) -> Vec<Difference> {
        let looks = space.before.as_ref().zip(space.looks.last());
        looks.map(|(before, after)| self.compare((space, after), (space, before))).unwrap_or_default()
    }

    /// Returns the reads and the fields that differ between the looks before and after the last write of a
    /// space.
    pub fn last_changes(&self, space: &Space) -> BTreeSet<(String, String)> {
        let Some((before, after)) = space.before.as_ref().zip(space.looks.last()) else {
            return BTreeSet::new();
        };
        let differences = self.last_differences(space).into_iter();
        let changed = differences.map(|it| (after.reads[it.read].step.operation.clone(), it.path));

        // A write that creates an object makes its reads possible.
        let new =
            after.reads.iter().filter(|it| before.reads.iter().all(|old| old.step.text != it.step.text));
        let new = new.map(|it| (it.step.operation.clone(), format!("{} ", it.step.operation)));
        changed.chain(new).filter(|(_, path)| !self.noise.is_volatile(path)).collect()
    }

    /// Returns the reads and the fields that a write is known to change; `None` if that was not observed.
    pub fn footprint(&self, operation: &str) -> Option<Vec<&(String, String)>> {
        Some(self.changes.get(operation)?.iter().filter(|(_, path)| !self.noise.is_volatile(path)).collect())
    }

    /// Returns the other spaces of a trial that are no subjects.
    pub(super) fn serial_spaces<'e>(&'e self, space: &'e Space) -> impl Iterator<Item = &'e Space> {
        let others = self.trials[&space.trial].iter().filter(|name| **name != space.name);
        others.map(|name| &self.spaces[name]).filter(|it| !it.is_subject)
    }

    /// Returns those of them that have had the same setup, and were read.
    pub(super) fn twins<'e>(&'e self, space: &'e Space) -> impl Iterator<Item = &'e Space> {
        self.serial_spaces(space)
            .filter(|it| are_alike(&it.setup, &space.setup) && it.look_after(Wait::None).is_some())
    }
}
