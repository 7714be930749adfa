//! Messages that a consumer polled while its partitions were rebalanced.
//!
//! Their order proves nothing: a consumer that gets a partition back resumes at the committed offset of its group.
//! But they prove that the messages exist. So each is attributed to a poll of its own, by a process with a shared
//! subscription.

use crate::{Key, Mop, MopResult, Value};
use std::collections::BTreeSet;

/// Removes the messages of these partitions from a transaction's result and returns them, each as its partition, its
/// offset and its value. Messages that the transaction sent itself stay, because polling them is an anomaly in any
/// case.
pub(crate) fn take(keys: &[Key], mops: &[Mop], results: &mut [MopResult]) -> Vec<(Key, u64, Value)> {
    let sent = mops.iter().filter_map(|mop| match mop {
        Mop::Send { key, value } => Some((*key, *value)),
        _ => None,
    });
    let sent: BTreeSet<_> = sent.collect();
    let mut taken = BTreeSet::new();
    for result in results {
        if let MopResult::Messages(messages) = result {
            messages.retain(|message| {
                let (key, _, value) = message;
                let stays = !keys.contains(key) || sent.contains(&(*key, *value));
                if !stays {
                    taken.insert(*message);
                }
                stays
            });
        }
    }
    taken.into_iter().collect()
}
