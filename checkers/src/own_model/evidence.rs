//! Follows the events of a history, and files each request under its *space*: the name space of its
//! experiment.
//!
//! The workload and the checker both feed every event to [`Evidence::observe`], so they reach the same state.
//! A write is added to the setup or the pair of its space. Reads are collected until they form a *look*, one
//! round of all reads of the space. Each complete look shows either which fields the last write changed or,
//! if it waited for background work, which fields are noise.
//!
//! The *epoch* grows whenever a fault that can affect data begins or ends, or a node exits. A write without
//! an answer, or in a later epoch than its space, *spoils* the space, which is then not compared any more.

use super::effects::Effects;
use super::fields::Difference;
use super::noise::Noise;
use super::space::{Look, are_alike};
use super::{Answer, Interruption, Outline, Request, Role, Space, Wait, Write};
use history::{Event, Fault, FaultKind, History, Injection, NodeId, Outcome, ProcessId, RequestFault};
use std::collections::{BTreeMap, BTreeSet};

/// The status with which a service refuses a request for the moment.
const SERVICE_UNAVAILABLE: u16 = 503;

/// What the events of a history have shown so far.
#[derive(Debug, Default)]
pub struct Evidence {
    /// What the workload tests.
    pub outline: Outline,
    /// The event that has announced the outline.
    pub(super) outline_event: usize,
    /// The spaces by their names.
    pub spaces: BTreeMap<String, Space>,
    /// The last answers to the requests of `login`, by their steps.
    pub logins: BTreeMap<u32, Write>,
    /// How the requests of each operation have ended.
    pub counts: BTreeMap<String, Count>,
    /// Grows with each change of a fault that can affect data.
    pub epoch: u32,
    /// The faults that can affect data.
    pub(super) faults: Vec<DataFault>,
    /// The kinds of the faults that can affect data and are not repaired yet.
    in_force: BTreeSet<FaultKind>,
    /// Whether the fault of an [`Interruption`] lacks its result.
    awaits_fault_result: bool,
    /// Whether the repair of that fault lacks its result. The two results come in any order.
    awaits_repair_result: bool,
    /// The space for which the interruption is meant.
    interrupted: Option<String>,
    /// The outcome of the last request, if it got no answer or only a status of overload, such as 503.
    pub(super) last_silence: Option<String>,
    /// The number of requests that a rate limit has refused.
    pub(super) limited: usize,
    pub(super) noise: Noise,
    /// For each write operation, the fields that it has changed, each as the read operation and the path.
    changes: BTreeMap<String, BTreeSet<(String, String)>>,
    /// For each write: what a comparison of two spaces can show of these changes.
    pub(super) effects: BTreeMap<String, Effects>,
    /// The counters: each write operation with the path of a field that it changed by one, without sending
    /// the new number.
    counts_kept: BTreeSet<(String, String)>,
    /// The spaces of each trial.
    trials: BTreeMap<u32, Vec<String>>,
    /// The requests that have not completed.
    open: BTreeMap<ProcessId, OpenRequest>,
    /// The number of events so far.
    events: usize,
}

/// A fault that can affect data.
#[derive(Debug)]
pub(super) struct DataFault {
    /// The epoch that the fault has begun.
    pub epoch: u32,
    /// The event that has requested the fault.
    pub event: usize,
    pub kind: String,
    /// Whether it is a power cut that has kept the unsynced data by luck, and so made it durable.
    pub is_lucky: bool,
}

#[derive(Debug)]
struct OpenRequest {
    request: Request,
    node: NodeId,
    /// The event of the invocation.
    event: usize,
}

/// How the requests of one operation have ended.
#[derive(Debug, Default)]
pub struct Count {
    /// The number of requests that were newly generated, and not repeated.
    pub drawn: u32,
    /// The number of newly generated requests that succeeded.
    pub accepted: u32,
    pub has_succeeded: bool,
    pub last_refusal: String,
}

impl Evidence {
    /// Follows all events of a history.
    pub(super) fn of(history: &History) -> Evidence {
        let mut evidence = Evidence::default();
        for entry in history.entries() {
            evidence.observe(&entry.event);
        }
        evidence
    }

    /// Follows the next event of the history.
    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { process, node, call } => {
                if let Some(request) = Request::of(call) {
                    self.begin(&request);
                    self.open.insert(*process, OpenRequest { request, node: *node, event: self.events });
                } else if let Some(outline) = Outline::of(call) {
                    self.outline = outline;
                    self.outline_event = self.events;
                } else if Interruption::of(call).is_some_and(|step| step != Interruption::Repair) {
                    self.awaits_fault_result = true;
                    self.awaits_repair_result = true;
                    self.interrupted = None;
                }
            }
            Event::Complete { process, outcome } => {
                if let Some(OpenRequest { request, node, event }) = self.open.remove(process) {
                    self.complete(request, node, event, outcome);
                }
            }
            Event::Inject(fault) if self.is_interruption(fault) => {}
            Event::Injected { fault, result } if self.is_interruption(fault) => {
                self.follow_interruption(fault, result)
            }
            Event::Inject(fault) if !fault.is_repair() => self.change_faults(fault),
            Event::Injected { fault, .. } if fault.is_repair() => self.change_faults(fault),
            Event::Injected { result, .. } => self.follow_luck(result),
            Event::Died { .. } => self.epoch += 1,
            _ => {}
        }
        self.events += 1;
    }

    /// Returns whether the result of an [`Interruption`] or of its repair is still missing.
    pub fn is_interrupting(&self) -> bool {
        self.awaits_fault_result || self.awaits_repair_result
    }

    fn is_interruption(&self, fault: &Fault) -> bool {
        self.is_interrupting() && fault.kind() == FaultKind::Request
    }

    fn follow_interruption(&mut self, fault: &Fault, result: &Injection) {
        if fault.is_repair() {
            self.awaits_repair_result = false;
            return;
        }
        self.awaits_fault_result = false;
        if let Injection::Installed(history::Evidence { text: hit, .. }) | Injection::Doubtful(hit) = result
            && let Some(name) = &self.interrupted
            && let Some(space) = self.spaces.get_mut(name)
        {
            space.failure = Some(hit.clone());
        }
    }

    /// Marks the latest power cut if this result says that it was lucky.
    fn follow_luck(&mut self, result: &Injection) {
        if matches!(result, Injection::Installed(evidence) if evidence.is_of_lucky_cut())
            && let Some(cut) = self.faults.iter_mut().rfind(|fault| fault.kind == FaultKind::Crash.name())
        {
            cut.is_lucky = true;
        }
    }

    /// Returns whether a fault only makes the system slower. It widens the windows of races, and spoils
    /// nothing.
    fn is_delay(fault: &Fault) -> bool {
        matches!(fault, Fault::Hold { .. } | Fault::Request { variant: RequestFault::DelayReply { .. }, .. })
    }

    /// Starts a new epoch for a fault that can affect data, or for its repair. A crash is repaired like a
    /// kill.
    fn change_faults(&mut self, fault: &Fault) {
        let requested = fault.kind();
        let kind = if requested == FaultKind::Crash { FaultKind::Kill } else { requested };
        if fault.is_repair() {
            if self.in_force.remove(&kind) {
                self.epoch += 1;
            }
        } else if !Evidence::is_delay(fault) {
            self.epoch += 1;
            self.in_force.insert(kind);
            self.faults.push(DataFault {
                epoch: self.epoch,
                event: self.events,
                kind: requested.to_string(),
                is_lucky: false,
            });
        }
    }

    /// Returns whether no fault that can affect data is in force.
    pub fn is_calm(&self) -> bool {
        self.in_force.is_empty()
    }

    /// Handles the invocation of a request: creates its space if it is new, and notes overlapping requests.
    fn begin(&mut self, Request { space: name, trial, role, is_interrupted, .. }: &Request) {
        if matches!(role, Role::Other | Role::Login) {
            return;
        }
        let space = self.spaces.entry(name.clone()).or_insert_with(|| {
            self.trials.entry(*trial).or_default().push(name.clone());
            Space::new(name, *trial, self.epoch)
        });
        if *is_interrupted {
            space.is_interrupted = true;
            self.interrupted = Some(name.clone());
        }
        space.is_subject |= *role == Role::Subject;
        space.has_overlapped |= self.open.values().any(|open| open.request.space == *name);
    }

    /// Handles the completion of a request that was invoked at `event`: counts it, and adds it to its space.
    fn complete(&mut self, request: Request, node: NodeId, event: usize, outcome: &Outcome) {
        // A rate limit refuses a request before it has any effect, and the workload sends it again.
        let limit = Answer::of_any_status(outcome).filter(Answer::is_limited);
        if let Some(Answer { status, body, .. }) = &limit {
            self.limited += 1;
            if request.role != Role::Subject {
                let refusal = format!("status {status} {body}");
                self.last_silence = Some(refusal.clone());
                self.counts.entry(request.step.operation).or_default().last_refusal = refusal;
                return;
            }
        }

        // A service may refuse one request of a pair with 503, because the other has its lock.
        let answer = Answer::of(outcome).or(limit).or_else(|| {
            Answer::of_any_status(outcome).filter(|answer| {
                request.is_interrupted
                    || (request.role == Role::Subject && answer.status == SERVICE_UNAVAILABLE)
            })
        });
        let is_calm = self.is_calm();
        let count = self.counts.entry(request.step.operation.clone()).or_default();
        if request.is_drawn {
            count.drawn += 1;
        }
        match &answer {
            Some(answer) if answer.is_success() => {
                if request.is_drawn {
                    count.accepted += 1;
                }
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

        // Add the request to its space. A login without a space serves all spaces.
        let Request { step, role, space: name, sent, .. } = request;
        let answer =
            answer.map(|answer| if role == Role::Setup { without_renewals(answer, &sent) } else { answer });
        let sent = if role == Role::Subject { Some(Box::new(sent)) } else { None };
        let write = answer.map(|answer| Write { step, sent, node, answer, event });
        let Some(space) = self.spaces.get_mut(&name) else {
            if role == Role::Login
                && let Some(login) = write
            {
                self.logins.insert(login.step.id, login);
            }
            return;
        };
        // An answer under a fault counts as no answer.
        let write = if is_calm { write } else { None };
        match (role, write) {
            (Role::Login, Some(login)) => space.logins.push(login),
            (Role::Login, None) => {}
            (Role::Read { of, wait, is_at_rest }, Some(mut read)) => {
                let body = space.with_symbols(&read.answer.body);
                read.answer = Answer { status: read.answer.status, body, ..Answer::default() };
                space.is_at_rest |= is_at_rest;
                // The reads of a look are numbered from 0, so a new look drops the reads of an incomplete
                // one.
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
            // A setup may read a tag or an id. That changes nothing, so the looks stay current.
            (Role::Setup, Some(read)) if space.epoch == self.epoch && read.step.is_read() => {
                space.note_ids_of(&read);
                space.setup.push(read);
            }
            (_, Some(write)) if space.epoch == self.epoch => {
                let last_look = std::mem::take(&mut space.looks).pop();
                let was_refused = space.last_setup_write().is_some_and(|last| !last.answer.is_success());
                // A refused write has changed nothing, so the look before it is still current.
                if last_look.is_some() || !was_refused {
                    space.before = last_look;
                }
                if role == Role::Setup {
                    space.note_ids_of(&write);
                    space.setup.push(write);
                } else {
                    space.pair.push(write);
                }
            }
            _ => space.is_spoiled = true,
        }
    }

    /// Learns from a complete look: the noise if the look is settled, and otherwise the effects of the last
    /// setup request.
    fn follow_look(&mut self, name: &str, wait: Wait) {
        let space = &self.spaces[name];
        if wait >= Wait::Settled {
            self.learn(name);
        } else if let Some(write) = space.last_setup_write()
            && write.answer.is_success()
            && space.before.is_some()
        {
            for difference in self.last_differences(space) {
                let field = difference.path.rsplit('.').next().unwrap_or_default();
                let is_count = difference.is_step()
                    && !difference.values[0].iter().any(|value| space.has_supplied(field, value));
                if is_count {
                    self.counts_kept.insert((write.step.operation.clone(), difference.path));
                }
            }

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
        let (Some(before), Some(after)) = (&space.before, space.looks.last()) else {
            return Vec::new();
        };
        self.compare((space, after), (space, before))
    }

    /// Returns the reads and the fields that differ between the looks before and after the last write of a
    /// space.
    pub fn last_changes(&self, space: &Space) -> BTreeSet<(String, String)> {
        let (Some(before), Some(after)) = (&space.before, space.looks.last()) else {
            return BTreeSet::new();
        };
        let differences = self.last_differences(space).into_iter();
        let changed = differences
            .map(|difference| (after.reads[difference.read].step.operation.clone(), difference.path));

        // A write that creates an object makes its reads possible.
        let new =
            after.reads.iter().filter(|read| before.reads.iter().all(|old| old.step.text != read.step.text));
        let new = new.map(|read| (read.step.operation.clone(), format!("{} ", read.step.operation)));
        changed.chain(new).filter(|(_, path)| !self.noise.is_volatile(path)).collect()
    }

    /// Returns the reads and the fields that a write is known to change; `None` if that was not observed.
    pub fn footprint(&self, operation: &str) -> Option<Vec<&(String, String)>> {
        Some(self.changes.get(operation)?.iter().filter(|(_, path)| !self.noise.is_volatile(path)).collect())
    }

    /// Returns the other spaces of a trial that are no subjects.
    pub(super) fn serial_spaces<'e>(&'e self, space: &'e Space) -> impl Iterator<Item = &'e Space> {
        let others = self.trials[&space.trial].iter().filter(|name| **name != space.name);
        others.map(|name| &self.spaces[name]).filter(|other| !other.is_subject)
    }

    /// Returns the serial spaces that have had the same setup as `space`, and were read.
    pub(super) fn twins<'e>(&'e self, space: &'e Space) -> impl Iterator<Item = &'e Space> {
        self.serial_spaces(space)
            .filter(|other| are_alike(&other.setup, &space.setup) && other.look_after(Wait::None).is_some())
    }
}

/// Removes the cookies that an answer only sets again, as a server does to prolong a session. They belong to
/// the login, and must not outlast it in the space of the request.
fn without_renewals(answer: Answer, sent: &super::Sent) -> Answer {
    let earlier: Vec<&str> = sent.headers.get("cookie").map_or(Vec::new(), |line| line.split("; ").collect());
    let cookies = answer.cookie.iter().flat_map(|line| line.split("; "));
    let new: Vec<&str> = cookies.filter(|cookie| !earlier.contains(cookie)).collect();
    let cookie = (!new.is_empty()).then(|| new.join("; "));
    Answer { cookie, ..answer }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_that_is_only_prolonged_stays_with_its_login() {
        let mut sent = crate::own_model::Sent::default();
        sent.headers.insert("cookie".to_owned(), "session=a; theme=dark".to_owned());
        for (set, kept) in
            [("session=a", None), ("session=a; cart=7", Some("cart=7")), ("session=b", Some("session=b"))]
        {
            let answer = Answer { cookie: Some(set.to_owned()), ..Answer::default() };
            assert_eq!(without_renewals(answer, &sent).cookie.as_deref(), kept);
        }
    }
}
