//! Finds evidence that data has survived a fault: a key that was written before the fault, and read after it.
//!
//! [`DataAcross`] follows the events in order. It keeps the times at which each key was written, and the
//! faults that took effect. When an operation returns a result that depends on a key (it *compares* the key),
//! any fault between the write and that operation has its evidence.
//!
//! An overwrite after the fault hides whether the earlier data has survived, so the key is then no evidence,
//! unless the fault has spared some replicas. Among power cuts, one that has discarded data is preferred.
//!
//! A torn power cut may keep unsynced data *by luck*, which makes it durable. Such a cut is no evidence, and a
//! later one needs data that was written after it. While a run can still be extended, a cut must keep nothing.
//! A finished run may also rely on a cut that has lost only a part.

use history::{
    Call, Event, FailReason, Fault, FaultKind, History, Injection, Key, Mop, NodeId, Outcome, ProcessId,
    Time, Trigger,
};
use std::collections::{BTreeMap, BTreeSet};

/// Follows the events of a run, while it goes on or afterwards.
pub struct DataAcross {
    /// The kinds of faults for which no such data is known yet, each with its faults that took effect.
    wanted: BTreeMap<String, Vec<Installed>>,
    /// For each kind of fault, the description of the data that was found across it.
    found: BTreeMap<String, String>,
    /// The open calls, with the times of their invocations.
    calls: BTreeMap<ProcessId, (Call, Time)>,
    /// The faults without a result.
    requested: Vec<Requested>,
    /// Whether the latest event says that an awaited acknowledgement has come.
    is_acknowledged: bool,
    /// The kinds of faults that took effect right after an acknowledgement.
    pub after_acknowledgement: BTreeSet<FaultKind>,
    /// Whether a power cut counts that has lost only a part of the unsynced data.
    accepts_partial_loss: bool,
    /// The keys that were written since the latest lucky power cut; `None` before the first.
    since_luck: Option<BTreeSet<Option<Key>>>,
    /// Whether a power cut took effect that was not lucky.
    has_sure_cut: bool,
    client_nodes: BTreeSet<NodeId>,
    /// When each key was written. The key `None` stands for all keys together.
    stored: BTreeMap<Option<Key>, Stored>,
}

struct Requested {
    fault: Fault,
    time: Time,
    follows_acknowledgement: bool,
}

/// A fault that took effect, with the times of its request and of its confirmation.
struct Installed {
    requested: Time,
    confirmed: Time,
    /// Whether it has hit only some of the nodes that serve clients.
    spares_replicas: bool,
    /// Whether it is a power cut that has discarded data. Only such a one can expose a missing sync.
    has_discarded: bool,
    /// The only keys that it tests, if it is a power cut after a lucky one.
    only_keys: Option<BTreeSet<Option<Key>>>,
}

/// When the first write of a key was acknowledged, and the last one that has replaced its data.
#[derive(Clone, Copy)]
struct Stored {
    first: Time,
    current: Time,
}

/// How an operation uses one key, or all keys.
#[derive(Clone, Copy)]
enum Access {
    /// Its result depends on the data, so a checker compares it.
    Compares(Option<Key>),
    /// It adds data, and leaves the earlier data visible.
    Adds(Option<Key>),
    /// It overwrites the key, and so hides whether the earlier data has survived.
    Replaces(Key),
}

impl Installed {
    /// Returns the time of the write that a read of this key tests; `None` if that write did not precede the
    /// fault. If the fault has spared replicas, the first write counts even after an overwrite: these
    /// replicas go on during the fault, so a read of later data still shows whether a node has fallen behind.
    fn written(&self, key: Option<Key>, stored: Stored) -> Option<Time> {
        if self.only_keys.as_ref().is_some_and(|keys| !keys.contains(&key)) {
            return None;
        }
        let written = if self.spares_replicas { stored.first } else { stored.current };
        if written < self.requested { Some(written) } else { None }
    }
}

impl DataAcross {
    /// Begins to look for data across the faults of these kinds.
    pub fn new(kinds: impl IntoIterator<Item = String>) -> DataAcross {
        DataAcross {
            wanted: kinds.into_iter().map(|kind| (kind, Vec::new())).collect(),
            found: BTreeMap::new(),
            calls: BTreeMap::new(),
            requested: Vec::new(),
            is_acknowledged: false,
            after_acknowledgement: BTreeSet::new(),
            accepts_partial_loss: false,
            since_luck: None,
            has_sure_cut: false,
            client_nodes: BTreeSet::new(),
            stored: BTreeMap::new(),
        }
    }

    /// Looks for data across the faults of this kind in a finished run.
    pub fn of(history: &History, kind: &str) -> DataAcross {
        let mut data = DataAcross { accepts_partial_loss: true, ..DataAcross::new([kind.to_owned()]) };
        for entry in history.entries() {
            data.observe(entry.time, &entry.event);
        }
        data
    }

    /// Describes the first data across a fault of this kind.
    pub fn found(&self, kind: &str) -> Option<&String> {
        self.found.get(kind)
    }

    /// Returns whether a power cut has kept unsynced data by luck.
    pub fn has_lucky_cut(&self) -> bool {
        self.since_luck.is_some()
    }

    /// Returns whether no future read can give evidence for the faults of this kind so far, because no data
    /// from before them is left, or because they were lucky.
    pub fn is_hopeless(&self, kind: &str) -> bool {
        if kind == FaultKind::Crash.name() && self.has_lucky_cut() && !self.has_sure_cut {
            return true;
        }
        let Some(faults) = self.wanted.get(kind) else { return false };
        let any_has_discarded = faults.iter().any(|fault| fault.has_discarded);
        if self.found.contains_key(kind) && !any_has_discarded {
            return false;
        }
        let telling: Vec<&Installed> =
            faults.iter().filter(|fault| fault.has_discarded || !any_has_discarded).collect();
        let mut keys = self.stored.iter().filter(|(key, _)| key.is_some() || self.stored.len() == 1);
        !keys.any(|(key, stored)| telling.iter().any(|fault| fault.written(*key, *stored).is_some()))
    }

    pub fn observe(&mut self, time: Time, event: &Event) {
        let follows_acknowledgement = std::mem::take(&mut self.is_acknowledged);
        match event {
            Event::Invoke { process, node, call } if !self.wanted.is_empty() => {
                self.client_nodes.insert(*node);
                self.calls.insert(*process, (call.clone(), time));
            }
            Event::Complete { process, outcome } => {
                let Some((call, invoked)) = self.calls.remove(process) else { return };
                for access in accesses(&call, outcome) {
                    self.follow(access, invoked, time);
                }
            }
            Event::Noticed { moment, .. } => self.is_acknowledged = **moment == Trigger::Acknowledged,
            Event::Inject(fault) if !fault.is_repair() => {
                self.requested.push(Requested { fault: (**fault).clone(), time, follows_acknowledgement });
            }
            Event::Injected { fault, result } => self.follow_result(fault, result, time),
            _ => {}
        }
    }

    fn follow_result(&mut self, fault: &Fault, result: &Injection, confirmed: Time) {
        let Some(index) = self.requested.iter().position(|other| other.fault == *fault) else { return };
        let Requested { time: requested, follows_acknowledgement, .. } = self.requested.remove(index);
        let Injection::Installed(evidence) = result else { return };
        if follows_acknowledgement {
            self.after_acknowledgement.insert(fault.kind());
        }
        let is_lucky =
            if self.accepts_partial_loss { evidence.is_of_lucky_cut() } else { evidence.has_kept_data() };
        if is_lucky {
            self.since_luck = Some(BTreeSet::new());
            return;
        }
        self.has_sure_cut |= fault.kind() == FaultKind::Crash;

        let Some(faults) = self.wanted.get_mut(fault.kind().name()) else { return };
        let has_discarded = evidence.has_discarded_data();
        let victims: BTreeSet<NodeId> = fault.victims().into_iter().collect();
        let spares_replicas = victims.is_subset(&self.client_nodes) && victims != self.client_nodes;
        let only_keys = if fault.kind() == FaultKind::Crash { self.since_luck.clone() } else { None };
        faults.push(Installed { requested, confirmed, spares_replicas, has_discarded, only_keys });
    }

    fn follow(&mut self, access: Access, invoked: Time, completed: Time) {
        let new = Stored { first: completed, current: completed };
        let key = match access {
            Access::Compares(key) => return self.compare(key, invoked),
            Access::Adds(key) => {
                self.stored.entry(key).or_insert(new);
                key
            }
            Access::Replaces(key) => {
                self.stored.entry(Some(key)).or_insert(new).current = completed;
                Some(key)
            }
        };
        self.stored.entry(None).or_insert(new);
        if let Some(keys) = &mut self.since_luck {
            keys.extend([key, None]);
        }
    }

    /// Records a read of `key` that was invoked at the time `read` as evidence for each kind of fault that
    /// lies between the write and the read. A kind stays in `wanted` while better evidence is possible.
    fn compare(&mut self, key: Option<Key>, read: Time) {
        let Some(stored) = self.stored.get(&key).copied() else { return };
        self.wanted.retain(|kind, faults| {
            let between =
                faults.iter().filter(|fault| fault.confirmed <= read && fault.written(key, stored).is_some());
            let Some(fault) = between.min_by_key(|fault| !fault.has_discarded) else { return true };

            // A later power cut may discard data, and so be better evidence.
            let is_final = fault.has_discarded || kind != FaultKind::Crash.name();
            if is_final || !self.found.contains_key(kind) {
                let data = key.map_or("data".to_owned(), |key| key.to_string());
                let written = fault.written(key, stored).unwrap_or_default();
                let at = fault.requested;
                self.found.insert(
                    kind.clone(),
                    format!("{data} was written at {written}, and read at {read} after the fault at {at}"),
                );
            }
            !is_final
        });
    }
}

fn accesses(call: &Call, outcome: &Outcome) -> Vec<Access> {
    let key = call.key();
    if matches!((call, outcome), (Call::Cas { .. }, Outcome::Fail(FailReason::Mismatch { .. }))) {
        return vec![Access::Compares(key)];
    }
    if !outcome.is_ok() {
        return Vec::new();
    }
    match call {
        Call::Write { key, .. } => vec![Access::Replaces(*key)],
        Call::Cas { key, .. } => vec![Access::Compares(Some(*key)), Access::Replaces(*key)],
        Call::Txn { mops } => mops.iter().map(access_of_step).collect(),
        Call::Add { .. } | Call::Append { .. } | Call::Increment { .. } | Call::Enqueue { .. } => {
            vec![Access::Adds(key)]
        }
        call if call.is_read() => vec![Access::Compares(key)],
        _ => vec![Access::Compares(key), Access::Adds(key)],
    }
}

fn access_of_step(step: &Mop) -> Access {
    match step {
        Mop::Read { key } => Access::Compares(Some(*key)),
        Mop::Write { key, .. } => Access::Replaces(*key),
        Mop::Append { key, .. } | Mop::Send { key, .. } => Access::Adds(Some(*key)),
        Mop::Poll => Access::Compares(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Evidence, Reply, Value};

    /// Returns the events of words such as `w1`, `r1` and `k12`: a write and a read of key 1, and a kill of
    /// n1 and n2. `s12`, `d12`, `p12` and `l12` are power cuts: all data was synced, or else it is discarded,
    /// partly discarded, or kept by luck.
    fn observed(words: &str, mut data: DataAcross) -> DataAcross {
        let mut events = Vec::new();
        for (word, node) in words.split(' ').zip([1, 2].into_iter().cycle()) {
            let numbers: Vec<u16> = word[1..].bytes().map(|digit| u16::from(digit - b'0')).collect();
            let key = Key(numbers[0].into());
            let call = match &word[..1] {
                "w" => Call::Write { key, value: Value(1) },
                "a" => Call::Add { key, value: Value(1) },
                "r" => Call::Read { key },
                letter => {
                    let nodes = numbers.into_iter().map(NodeId).collect();
                    let fault = if letter == "k" {
                        Fault::Kill { nodes }
                    } else {
                        Fault::Crash { nodes, unsynced: None }
                    };
                    let fault = Box::new(fault);
                    let result = Box::new(Injection::Installed(power_cut(letter)));
                    events.extend([Event::Inject(fault.clone()), Event::Injected { fault, result }]);
                    continue;
                }
            };
            let process = ProcessId(0);
            events.push(Event::Invoke { process, node: NodeId(node), call });
            events.push(Event::Complete { process, outcome: Outcome::Ok(Reply::Done) });
        }

        for (event, time) in events.iter().zip(0..) {
            data.observe(Time(time), event);
        }
        data
    }

    fn power_cut(letter: &str) -> Evidence {
        let mut cut = linux::disk::PowerCut::default();
        if ["d", "p"].contains(&letter) {
            cut.files.push("log".to_owned());
        }
        cut.losses.kept = u64::from(["p", "l"].contains(&letter));
        cut.evidence(cut.losses.kept > 0)
    }

    #[test]
    fn a_power_cut_that_has_kept_unsynced_data_does_not_end_the_search() {
        for (words, ends_search, is_evidence) in [
            ("w1 r1 s12 r1", true, true),
            ("w1 r1 d12 r1", true, true),
            ("w1 r1 p12 r1", false, true),
            ("w1 r1 l12 r1", false, false),
            ("w1 r1 l12 s12 r1", false, false),
            ("w1 r1 l12 w2 s12 r1 w2", false, false),
            ("w1 r1 l12 w2 s12 r2", true, true),
        ] {
            let new = || DataAcross::new(["crash".to_owned()]);
            assert_eq!(!observed(words, new()).is_hopeless("crash"), ends_search, "{words}");
            let finished = observed(words, DataAcross { accepts_partial_loss: true, ..new() });
            assert_eq!(finished.found("crash").is_some(), is_evidence, "{words}");
        }
    }

    #[test]
    fn only_a_read_of_earlier_data_tests_a_kill() {
        for (words, is_found, is_hopeless) in [
            ("w1 r1 k12 r1", true, false),
            ("w1 r1 k12 r2", false, false),
            ("w1 r1 k12 w1 r1", false, true),
            ("a1 r1 k12 a1 r1", true, false),
            ("w1 r1 k1 w1 r1", true, false),
            ("w1 r1 k3 w1 r1", false, true),
            ("r1 r1 k1 w1 r1", false, true),
        ] {
            let data = observed(words, DataAcross::new(["kill".to_owned()]));
            assert_eq!(
                (data.found.contains_key("kill"), data.is_hopeless("kill")),
                (is_found, is_hopeless),
                "{words}"
            );
        }
    }
}
