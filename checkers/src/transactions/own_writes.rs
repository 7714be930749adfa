//! Finds reads that miss an earlier write of their own transaction.
//!
//! Such a read is one case of the anomaly `internal`. The other case, a read that is not repeatable, is
//! allowed by more levels, so these levels need to tell the two apart.

use super::explainer::{Explainer, direct_anomaly};
use super::phenomenon::{Failure, Phenomenon};
use super::txn_table::{MicroOp, NEVER, UNREAD};

/// The number of anomalies that are explained.
const EXPLAINED: usize = 20;

/// Checks that every read of an object after a write of the same transaction shows the last such write.
/// `shows` gets the read and the write, and returns whether the read ends with that write.
pub(super) fn check(
    explainer: &dyn Explainer,
    shows: impl Fn(MicroOp, MicroOp) -> bool,
) -> Result<(), Failure> {
    let table = explainer.table();
    // For each object, the last transaction that wrote it, and the position of that write in the transaction.
    let mut last_write = vec![(NEVER, 0); table.keys()];
    let mut anomalies = Vec::new();

    for txn in 0..table.len() as u32 {
        let mops = table.mops(txn);
        for (at, mop) in mops.iter().enumerate() {
            let (writer, write) = last_write[mop.key() as usize];
            if mop.is_write() {
                last_write[mop.key() as usize] = (txn, at);
                continue;
            }

            let is_missed = writer == txn && mop.arg != UNREAD && !shows(*mop, mops[write]);
            if is_missed && anomalies.len() < EXPLAINED {
                let reason = format!(
                    "T1's part {} ({}) misses its own part {} ({}).",
                    at + 1,
                    explainer.describe_mop(txn, at),
                    write + 1,
                    explainer.describe_mop(txn, write)
                );
                let key = table.key(mop.key());
                anomalies.push(direct_anomaly(
                    explainer,
                    key,
                    Phenomenon::MissedOwnWrite,
                    &reason,
                    [txn, NEVER],
                ));
            }
        }
    }

    if anomalies.is_empty() { Ok(()) } else { Err(Failure::Violated(Phenomenon::MissedOwnWrite, anomalies)) }
}
