//! Runs the workload against a model of two-phase commit that is sound or has a mistake by construction.

use super::*;
use crate::{ServiceProfile, Settings, simulate};
use checkers::Verdict;
use history::ledger::{LogPage, Record, Step};
use history::{FailReason, MopResult, NodeId, Outcome, Reply, Rng, Time, Value};
use std::collections::BTreeMap;
use std::time::Duration;

const NODES: u16 = 3;

/// The choices that a sound protocol has.
#[derive(Debug, Clone, Copy)]
struct Design {
    /// The decision of which participants keep no record, if there is one. `true` stands for a commit.
    presumed: Option<bool>,
    /// The number of records that a node keeps.
    kept_records: usize,
    /// Whether a read of a locked key returns its old value.
    reads_past_locks: bool,
    /// The time after which a participant learns a decision that was lost.
    recovery: Duration,
}

/// What happens to a participant that has lost a decision to commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
    NeverAsks,
    Aborts,
}

/// A vote on a key, with the decision that it will learn at a time.
struct Lock {
    value: Value,
    commits: bool,
    until: Time,
}

struct Cluster {
    design: Design,
    mistake: Option<Mistake>,
    rng: Rng,
    values: BTreeMap<Key, Value>,
    locks: BTreeMap<Key, Lock>,
    ledgers: BTreeMap<NodeId, Vec<Record>>,
    /// The number of ledgers that were read. The only client reads them in the order of the nodes.
    read_ledgers: u16,
    /// Whether the mistake has happened. It happens once, shortly before the final phase.
    has_erred: bool,
}

fn owner(key: Key) -> NodeId {
    NodeId((key.0 % u64::from(NODES)) as u16 + 1)
}

impl Cluster {
    fn log(&mut self, node: NodeId, txn: Value, step: Step) {
        let ledger = self.ledgers.entry(node).or_default();
        ledger.push(Record { node, txn, attempt: 0, step, time: None });
        if ledger.len() > self.design.kept_records {
            // A node cannot forget a vote about which it is in doubt.
            let oldest = ledger.iter().position(|old| self.locks.values().all(|lock| lock.value != old.txn));
            ledger.remove(oldest.unwrap_or(0));
        }
    }

    fn serve(&mut self, now: Time, call: &Call) -> Outcome {
        let due: Vec<Key> =
            self.locks.iter().filter(|(_, lock)| lock.until <= now).map(|(key, _)| *key).collect();
        for key in due {
            let Lock { value, commits, .. } = self.locks.remove(&key).unwrap();
            if commits {
                self.values.insert(key, value);
            }
            if self.design.presumed != Some(commits) {
                self.log(owner(key), value, if commits { Step::Committed } else { Step::Aborted });
            }
        }

        let Call::Txn { mops } = call else {
            let node = NodeId(self.read_ledgers % NODES + 1);
            self.read_ledgers += 1;
            return Outcome::Ok(Reply::Ledger(LogPage::of(
                node,
                self.ledgers.entry(node).or_default().iter(),
                0,
            )));
        };
        match mops[0] {
            Mop::Read { key } if self.design.reads_past_locks || !self.locks.contains_key(&key) => {
                Outcome::Ok(Reply::Txn(vec![MopResult::Value(self.values.get(&key).copied())]))
            }
            Mop::Write { value, .. } if self.write(now, call, value) => {
                Outcome::Ok(Reply::Txn(vec![MopResult::Done; mops.len()]))
            }
            _ => Outcome::Fail(FailReason::Aborted),
        }
    }

    /// Executes a transaction that writes a value, and returns whether it commits.
    fn write(&mut self, now: Time, call: &Call, value: Value) -> bool {
        let keys: Vec<Key> = call.keys().collect();
        let participants: BTreeSet<NodeId> = keys.iter().copied().map(owner).collect();
        // Each lock has its own records, so a node must not have two.
        if participants.len() < keys.len() {
            return false;
        }
        let coordinator = owner(keys[0]);
        self.log(coordinator, value, Step::Began(participants.into_iter().collect()));

        let commits = keys.iter().all(|key| !self.locks.contains_key(key));
        let is_late = (Time::from_millis(1_700)..Time::from_secs(2)).contains(&now);
        for key in keys {
            if self.locks.contains_key(&key) {
                continue;
            }
            self.log(owner(key), value, Step::VotedYes);
            let mut lock = Lock { value, commits, until: now };
            if owner(key) != coordinator && is_late && commits && self.mistake.is_some() && !self.has_erred {
                self.has_erred = true;
                lock.commits = false;
                lock.until = match self.mistake {
                    Some(Mistake::NeverAsks) => Time::NEVER,
                    _ => now + self.design.recovery,
                };
            } else if owner(key) != coordinator && is_late && self.rng.coin(0.3) {
                lock.until = now + self.design.recovery;
            }
            self.locks.insert(key, lock);
        }
        commits
    }
}

#[test]
fn each_sound_design_is_valid_and_each_mistake_is_found_in_it() {
    let mut mistakes = 0;
    for seed in 0..tiers::scaled(60, 5_000) {
        let mut rng = Rng::new(seed);
        let design = Design {
            presumed: *rng.pick(&[None, Some(false), Some(true)]).unwrap(),
            kept_records: *rng.pick(&[30, 900]).unwrap(),
            reads_past_locks: rng.coin(0.5),
            recovery: Duration::from_secs(*rng.pick(&[1, 10, 60, 240]).unwrap()),
        };
        let mistake = *rng.pick(&[None, None, Some(Mistake::NeverAsks), Some(Mistake::Aborts)]).unwrap();
        let mut cluster = Cluster {
            design,
            mistake,
            rng: rng.split("cluster"),
            values: BTreeMap::new(),
            locks: BTreeMap::new(),
            ledgers: BTreeMap::new(),
            read_ledgers: 0,
            has_erred: false,
        };

        let settings =
            Settings { rate: Some(80.0), time_limit: Duration::from_secs(2), ..Settings::default() };
        let mut workload = INFO.workload(&settings, Some("atomic"), rng.split("workload")).unwrap();
        let mut serve = |now, _, call: &Call| cluster.serve(now, call);
        let nodes = NodeId::all(NODES);
        let history = simulate(&mut workload, ServiceProfile::PERFECT, 1, &nodes, &mut serve, rng).unwrap();

        let reports: Vec<_> = workload.checkers.iter().map(|checker| checker.report(&history)).collect();
        let verdict = Verdict::combine(reports.iter().map(|report| report.verdict));
        let expected = if cluster.has_erred { Verdict::Invalid } else { Verdict::Valid };
        assert_eq!(verdict, expected, "seed {seed}: {design:?}, {mistake:?}: {reports:#?}");
        mistakes += usize::from(cluster.has_erred);
    }
    assert!(mistakes > 10, "{mistakes}");
}
