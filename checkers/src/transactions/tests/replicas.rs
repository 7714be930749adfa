//! Random small histories of databases in which a transaction sees only some of the earlier commits. They lie
//! between the weak levels, which those of [`random`](super::random) seldom do.

use super::random::{add_errors, assign_processes};
use super::txn::{End, OracleMop, Txn};
use history::Rng;

/// Which of the earlier commits a read sees.
#[derive(Debug, Clone, Copy)]
enum View {
    /// Any, chosen anew for each read.
    AnyPerRead,
    /// Those that the previous read saw, and perhaps more.
    Growing,
    /// Any, the same for the whole transaction.
    AnyPerTxn,
    /// The first few, the same for the whole transaction.
    Prefix,
}

/// Returns a history of three to five transactions on two or three objects.
pub(super) fn history(rng: &mut Rng, lists: bool) -> Vec<Txn> {
    let count = rng.between(3, 6).min(5);
    let keys = rng.between(2, 3);
    let mut events: Vec<u64> = (0..2 * count).collect();
    if rng.permille(400) {
        rng.shuffle(&mut events);
    }
    let mut value = 0;
    let txn = |(place, events): (usize, &[u64])| {
        let mops = program(rng, (keys, lists), place as u64 + 2 >= count, &mut value);
        Txn {
            process: 0,
            invoked: events[0].min(events[1]),
            completed: events[0].max(events[1]),
            end: End::Ok,
            mops,
        }
    };
    let mut txns: Vec<Txn> = events.chunks(2).enumerate().map(txn).collect();
    if rng.permille(200) {
        rng.shuffle(&mut txns);
    }

    let view = [View::AnyPerRead, View::Growing, View::AnyPerTxn, View::AnyPerTxn, View::Prefix]
        [rng.below(5) as usize];
    execute(&mut txns, view, rng);
    txns.sort_by_key(|txn| txn.invoked);
    if rng.permille(200) {
        add_errors(&mut txns, rng);
    }
    assign_processes(&mut txns, rng);
    txns
}

/// Returns the micro-operations of a transaction, without results. Late transactions mostly read, and early
/// ones write.
fn program(rng: &mut Rng, (keys, lists): (u64, bool), is_late: bool, value: &mut i64) -> Vec<OracleMop> {
    let writes = match rng.permille(500) {
        true => 500,
        false if is_late => 0,
        false => 1000,
    };
    let length = if writes == 1000 { 1 } else { 2 } + u64::from(rng.permille(400));
    let mut key = rng.below(keys);
    let mop = |_| {
        key = (key + u64::from(rng.permille(800))) % keys;
        *value += 1;
        match (rng.permille(writes), lists) {
            (true, true) => OracleMop::Append(key, *value),
            (true, false) => OracleMop::Write(key, *value),
            (false, true) => OracleMop::List(key, Vec::new()),
            (false, false) => OracleMop::Read(key, None),
        }
    };
    (0..length).map(mop).collect()
}

/// Commits the transactions in their order, and fills in the results of their reads.
fn execute(txns: &mut [Txn], view: View, rng: &mut Rng) {
    let mut writes: Vec<(u64, i64, usize)> = Vec::new();
    for (place, txn) in txns.iter_mut().enumerate() {
        let any = |rng: &mut Rng| rng.below(1 << place);
        let mut visible = match view {
            View::Prefix => (1 << rng.between(0, place as u64)) - 1,
            View::Growing => any(rng) & any(rng),
            View::AnyPerRead | View::AnyPerTxn => any(rng),
        };
        for mop in &mut txn.mops {
            let key = match *mop {
                OracleMop::Append(key, value) | OracleMop::Write(key, value) => {
                    writes.push((key, value, place));
                    continue;
                }
                OracleMop::List(key, _) | OracleMop::Read(key, _) => key,
            };

            // A list is returned up to the last visible element, so that all reads agree on its order.
            let of_key: Vec<&(u64, i64, usize)> = writes.iter().filter(|write| write.0 == key).collect();
            let last = of_key.iter().rposition(|write| write.2 == place || visible >> write.2 & 1 == 1);
            let values: Vec<i64> =
                of_key[..last.map_or(0, |last| last + 1)].iter().map(|write| write.1).collect();
            *mop = match mop {
                OracleMop::List(..) => OracleMop::List(key, values),
                _ => OracleMop::Read(key, values.last().copied()),
            };
            match view {
                View::AnyPerRead => visible = any(rng),
                View::Growing => visible |= any(rng),
                View::AnyPerTxn | View::Prefix => {}
            }
        }
    }
}
