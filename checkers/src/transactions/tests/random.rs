//! Random small histories of simulated databases.

use super::txn::{End, OracleMop, Txn};
use history::Rng;
use std::collections::BTreeMap;

/// How a random database executes transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Database {
    /// At one instant between invocation and completion, or at any instant.
    Serial { strict: bool },
    /// From a snapshot, committed later; both between invocation and completion, or at any instants.
    Snapshot { strong: bool },
    /// Every micro-operation separately.
    PerMicroOp,
}

/// Returns a random history: a few transactions of a random database, some of them unknown or failed,
/// sometimes with a wrong result.
pub(super) fn histories(rng: &mut Rng, lists: bool) -> Vec<Txn> {
    let count = rng.between(2, 5);
    let mut places: Vec<u64> = (0..2 * count).collect();
    rng.shuffle(&mut places);
    let mut txns = Vec::new();
    let mut next = 1;
    for place in places.chunks(2) {
        let mops = (0..rng.between(1, 3)).map(|_| {
            let key = rng.below(2);
            next += 1;
            match (rng.permille(500), lists) {
                (true, true) => OracleMop::Append(key, next),
                (true, false) => OracleMop::Write(key, next),
                (false, true) => OracleMop::List(key, Vec::new()),
                (false, false) => OracleMop::Read(key, None),
            }
        });
        let invoked = place[0].min(place[1]);
        let completed = place[0].max(place[1]);
        txns.push(Txn { process: 0, invoked, completed, end: End::Ok, mops: mops.collect() });
    }
    txns.sort_by_key(|txn| txn.invoked);
    let database = match rng.below(5) {
        0 => Database::Serial { strict: true },
        1 => Database::Serial { strict: false },
        2 => Database::Snapshot { strong: true },
        3 => Database::Snapshot { strong: false },
        _ => Database::PerMicroOp,
    };
    execute(&mut txns, database, rng);
    if lists && rng.permille(400) {
        add_final_reads(&mut txns, 2 * count);
    }
    add_errors(&mut txns, rng);
    assign_processes(&mut txns, rng);
    txns
}

/// Executes the transactions and fills in their results.
fn execute(txns: &mut [Txn], database: Database, rng: &mut Rng) {
    let mut state: BTreeMap<u64, Vec<i64>> = BTreeMap::new();
    let mut steps: Vec<(u64, u64, usize, usize)> = Vec::new();
    for (i, txn) in txns.iter().enumerate() {
        let inside =
            !matches!(database, Database::Serial { strict: false } | Database::Snapshot { strong: false });
        let (from, to) = if inside { (10 * txn.invoked, 10 * txn.completed) } else { (0, 100) };
        let number = if let Database::PerMicroOp = database { txn.mops.len() } else { 2 };
        let mut points: Vec<(u64, u64)> = (0..number).map(|_| (rng.between(from, to), rng.bits())).collect();
        points.sort_unstable();
        steps.extend(points.iter().enumerate().map(|(step, point)| (point.0, point.1, i, step)));
    }
    steps.sort_unstable();
    let mut snapshots: BTreeMap<usize, BTreeMap<u64, Vec<i64>>> = BTreeMap::new();
    for (_, _, i, step) in steps {
        match (database, step) {
            (Database::Serial { .. }, 0) => {
                for mop in txns[i].mops.iter_mut() {
                    fill_result(mop, &mut state);
                }
            }
            (Database::Serial { .. }, _) => {}
            (Database::PerMicroOp, step) => fill_result(&mut txns[i].mops[step], &mut state),
            (Database::Snapshot { .. }, 0) => {
                let mut own = state.clone();
                for mop in txns[i].mops.iter_mut() {
                    fill_result(mop, &mut own);
                }
                snapshots.insert(i, state.clone());
            }
            (Database::Snapshot { .. }, _) => {
                let began = &snapshots[&i];
                let writes = |mop: &OracleMop| match mop {
                    OracleMop::Append(key, _) | OracleMop::Write(key, _) => Some(*key),
                    _ => None,
                };
                let mut keys = txns[i].mops.iter().filter_map(writes);
                if keys.any(|key| began.get(&key) != state.get(&key)) {
                    txns[i].end = End::Fail;
                } else {
                    let changes =
                        |mop: &&mut OracleMop| matches!(mop, OracleMop::Append(..) | OracleMop::Write(..));
                    for mop in txns[i].mops.iter_mut().filter(changes) {
                        fill_result(mop, &mut state);
                    }
                }
            }
        }
    }
}

fn fill_result(mop: &mut OracleMop, state: &mut BTreeMap<u64, Vec<i64>>) {
    match mop {
        OracleMop::Append(key, value) => state.entry(*key).or_default().push(*value),
        OracleMop::List(key, list) => *list = state.get(key).cloned().unwrap_or_default(),
        OracleMop::Write(key, value) => drop(state.insert(*key, vec![*value])),
        OracleMop::Read(key, value) => *value = state.get(key).and_then(|held| held.first().copied()),
    }
}

/// Adds a last transaction that reads the longest list of every key.
fn add_final_reads(txns: &mut Vec<Txn>, at: u64) {
    let mut longest: BTreeMap<u64, Vec<i64>> = BTreeMap::new();
    for mop in txns.iter().filter(|txn| txn.end == End::Ok).flat_map(|txn| &txn.mops) {
        if let OracleMop::List(key, list) = mop
            && longest.get(key).is_none_or(|known| known.len() < list.len())
        {
            longest.insert(*key, list.clone());
        }
    }
    for mop in txns.iter().filter(|txn| txn.end == End::Ok).flat_map(|txn| &txn.mops) {
        if let OracleMop::Append(key, value) = mop {
            let list = longest.entry(*key).or_default();
            if !list.contains(value) {
                list.push(*value);
            }
        }
    }
    let mops = longest.into_iter().map(|(key, list)| OracleMop::List(key, list)).collect();
    txns.push(Txn { process: 0, invoked: at, completed: at + 1, end: End::Ok, mops });
}

/// Adds unknown outcomes, failures, and now and then a wrong result.
pub(super) fn add_errors(txns: &mut [Txn], rng: &mut Rng) {
    for txn in txns.iter_mut() {
        if rng.permille(150) {
            txn.end = End::Unknown;
            txn.completed = if rng.permille(500) { u64::MAX } else { txn.completed };
        } else if rng.permille(40) {
            txn.end = End::Fail;
        }
    }
    if !rng.permille(350) {
        return;
    }
    change_read(txns, rng);
    let lists: Vec<Vec<i64>> = txns.iter().flat_map(|txn| &txn.mops).filter_map(listed).collect();
    let mut reads: Vec<&mut Vec<i64>> =
        txns.iter_mut().flat_map(|txn| &mut txn.mops).filter_map(listed_mut).collect();
    if reads.is_empty() {
        return;
    }
    let one = rng.below(reads.len() as u64) as usize;
    match rng.below(5) {
        0 => drop(reads[one].pop()),
        1 => reads[one].push(99),
        2 => reads[one].reverse(),
        3 => {
            let again = reads[one].first().copied();
            reads[one].extend(again);
        }
        _ => *reads[one] = lists[rng.below(lists.len() as u64) as usize].clone(),
    }
}

/// Changes the result of a read of a register.
fn change_read(txns: &mut [Txn], rng: &mut Rng) {
    let value = |mop: &OracleMop| if let OracleMop::Write(_, value) = mop { Some(*value) } else { None };
    let written: Vec<i64> = txns.iter().flat_map(|txn| &txn.mops).filter_map(value).chain([99]).collect();
    let mut reads: Vec<&mut Option<i64>> =
        txns.iter_mut().flat_map(|txn| &mut txn.mops).filter_map(held_mut).collect();
    if !reads.is_empty() {
        let one = rng.below(reads.len() as u64) as usize;
        *reads[one] = if rng.permille(300) { None } else { rng.pick(&written).copied() };
    }
}

fn held_mut(mop: &mut OracleMop) -> Option<&mut Option<i64>> {
    if let OracleMop::Read(_, value) = mop { Some(value) } else { None }
}

fn listed(mop: &OracleMop) -> Option<Vec<i64>> {
    if let OracleMop::List(_, list) = mop { Some(list.clone()) } else { None }
}

fn listed_mut(mop: &mut OracleMop) -> Option<&mut Vec<i64>> {
    if let OracleMop::List(_, list) = mop { Some(list) } else { None }
}

/// Assigns an idle process to every transaction, an existing one if possible.
pub(super) fn assign_processes(txns: &mut [Txn], rng: &mut Rng) {
    let mut free: Vec<(u32, u64)> = Vec::new();
    let mut fresh = 0;
    for txn in txns.iter_mut() {
        let idle: Vec<usize> = (0..free.len()).filter(|i| free[*i].1 < txn.invoked).collect();
        let assign_processes = match rng.permille(700) && !idle.is_empty() {
            true => free.swap_remove(idle[rng.below(idle.len() as u64) as usize]).0,
            false => {
                fresh += 1;
                fresh - 1
            }
        };
        txn.process = assign_processes;
        if txn.end != End::Unknown {
            free.push((assign_processes, txn.completed));
        }
    }
}
