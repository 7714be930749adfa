//! Bank accounts: transfers move money, and never create or lose any.
//!
//! Every complete read of all balances returns only known accounts, one balance each, and always the same
//! total. These are the semantics of Jepsen's `bank` checker. An empty account may be left out, unless the
//! accounts are given. If a read returns another total, the explanation names the transfers that would
//! account for the difference if only one half of them was visible. Takes one pass over the reads, and
//! another over the transfers for each of the first wrong totals.
//!
//! A wrong total is the worst anomaly and is reported first.

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, EventNumber, History, Key, Op, Outcome, Reply};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The number of wrong totals for which transfers are searched that explain them.
const EXPLAINED: usize = 20;

/// The largest number of transfers that the explanation of a wrong total names.
const MAX_CANDIDATES: usize = 3;

/// Checks that transfers between bank accounts never change the total balance.
#[derive(Debug, Clone, Default)]
pub struct Bank {
    /// The expected sum of all balances. If this is `None`, the sum that was read before the first transfer
    /// is expected. Without such a read, the initial sum is estimated from the later reads.
    pub total: Option<i64>,
    /// The accounts that every read must return. If this is `None`, a read may return the accounts of the
    /// first read, and any account that a transfer named before the read completed.
    pub accounts: Option<BTreeSet<Key>>,
    /// Whether balances may be negative. If not, a negative balance is an anomaly.
    pub overdraft: bool,
}

/// Checks only that the total stays the same: balances may be negative, and accounts may come and go.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct BankTotal;

impl Checker for BankTotal {
    fn name(&self) -> &'static str {
        "bank"
    }

    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        Bank { overdraft: true, ..Bank::default() }.check_total(history, false)
    }
}

impl Checker for Bank {
    fn name(&self) -> &'static str {
        "bank"
    }

    /// A violation is final: of two reads with different totals one is wrong, whichever total later events
    /// show to be the initial one.
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        self.check_total(history, true)
    }
}

/// Ranks anomalies: the worst comes first.
fn severity(anomaly: &Anomaly) -> usize {
    let order = ["wrong total", "missing account", "unexpected account", "negative balance"];
    order.iter().position(|name| *name == anomaly.name).unwrap_or(order.len())
}

impl Bank {
    /// Checks the balances of every read. With `checks_accounts`, also checks that the read returns only
    /// known accounts, each with a balance.
    fn check_total(&self, history: &History, checks_accounts: bool) -> Report {
        let reads: Vec<Read<'_>> = history
            .ops()
            .filter_map(|op| match op.outcome {
                Outcome::Ok(Reply::Balances(all)) => Some((op, all.as_slice())),
                _ => None,
            })
            .collect();
        let Some((_, first_balances)) = reads.iter().min_by_key(|(op, _)| op.completed) else {
            return Report::unknown(self.name(), hints::too_little("no read of all balances succeeded"));
        };
        let total = self.total.map_or_else(|| initial_total(history, &reads), i128::from);
        let named_at = named_accounts(history, first_balances);
        let mut anomalies = Vec::new();
        let mut wrong_totals = 0;
        for (op, balances) in &reads {
            // If only the total counts, an account without a balance is like one that was left out.
            let counted: Vec<_> = balances
                .iter()
                .copied()
                .filter(|(_, balance)| checks_accounts || balance.is_some())
                .collect();
            let is_account = |key: &Key| match &self.accounts {
                Some(accounts) => accounts.contains(key),
                None => !checks_accounts || named_at.get(key).is_some_and(|at| Some(*at) < op.completed),
            };
            // Each hint takes a pass over the history, so only the first wrong totals get one.
            let hint = |difference: i128| {
                wrong_totals += 1;
                if wrong_totals > EXPLAINED { String::new() } else { half_visible(history, op, difference) }
            };
            let found = self.anomalies_of(&counted, total, is_account, hint);
            for (name, explanation) in found {
                anomalies.push(Anomaly::new(
                    name,
                    None,
                    explanation,
                    [op.invoked].into_iter().chain(op.completed),
                ));
            }
        }
        anomalies.sort_by_key(severity);

        let transfers = history.ops().filter(|op| is_transfer(op) && op.outcome.is_ok()).count();
        let summary = format!("{} reads, each with a total of {total}", reads.len());
        Report::conclude(self.name(), anomalies, None, summary)
            .measure("reads", reads.len())
            .measure("transfers", transfers)
            .measure("total", total)
    }
}

/// Returns each account with the index of the event after which it may exist: 0 for the accounts of the
/// `first` read, and otherwise the invocation of the first transfer that names it.
fn named_accounts(history: &History, first: &[(Key, Option<i64>)]) -> BTreeMap<Key, usize> {
    let mut accounts: BTreeMap<Key, usize> = first.iter().map(|(key, _)| (*key, 0)).collect();
    for op in history.ops() {
        if let Call::Transfer { from, to, .. } = op.call {
            accounts.entry(*from).or_insert(op.invoked);
            accounts.entry(*to).or_insert(op.invoked);
        }
    }
    accounts
}

/// A successful read of all accounts, with the balances.
type Read<'h> = (Op<'h>, &'h [(Key, Option<i64>)]);

fn is_transfer(op: &Op<'_>) -> bool {
    matches!(op.call, Call::Transfer { .. })
}

/// The total that one read returned.
struct SeenTotal {
    total: i128,
    /// The number of transfers that had begun when the read ended.
    transfers: usize,
}

/// Estimates the total with which the accounts began.
///
/// The first total may be wrong, because a read can see half of a transfer. The most frequent total may be
/// wrong too, because after money is lost all later reads agree on the wrong total. For example, with `t` for
/// a transfer, the result is 60 both for the reads `t 53 t 60 t 60` and for `t 60 t 60 t 53 53 53`.
fn initial_total(history: &History, reads: &[Read<'_>]) -> i128 {
    let transfers: Vec<usize> =
        history.ops().filter(|op| is_transfer(op) && !op.outcome.is_fail()).map(|op| op.invoked).collect();
    let mut totals = Vec::new();
    for (op, balances) in reads {
        let end = op.completed.unwrap_or(op.invoked);
        totals.push(SeenTotal {
            total: sum(balances),
            transfers: transfers.partition_point(|invoked| *invoked < end),
        });
    }

    // Reads that ended before any transfer began cannot have been affected by one.
    let mut untouched = totals.iter().filter(|seen| seen.transfers == 0).peekable();
    if untouched.peek().is_some() {
        return most_frequent(untouched.map(|seen| seen.total));
    }
    // Otherwise start with the most frequent total, and go back to earlier totals as long as they lasted.
    let mut total = most_frequent(totals.iter().map(|seen| seen.total));
    loop {
        // `earlier` is the most frequent total before the first read of `total`. It lasted if a transfer
        // began between two of its reads. If it did not, or if there is no earlier read, `total` stays.
        let before = totals.iter().take_while(|seen| seen.total != total);
        let earlier = most_frequent(before.clone().map(|seen| seen.total));
        let transfer_counts = before.filter(|seen| seen.total == earlier).map(|seen| seen.transfers);
        if transfer_counts.clone().min() == transfer_counts.max() {
            return total;
        }
        total = earlier;
    }
}

/// Returns the most frequent total, or the first of several equally frequent.
fn most_frequent(totals: impl Iterator<Item = i128>) -> i128 {
    // Each total has its count and its first position, which is reversed so that the earliest wins a tie.
    let mut seen: BTreeMap<i128, (usize, Reverse<usize>)> = BTreeMap::new();
    for (place, total) in totals.enumerate() {
        let (count, _) = seen.entry(total).or_insert((0, Reverse(place)));
        *count += 1;
    }
    seen.into_iter().max_by_key(|(_, seen)| *seen).map_or(0, |(total, _)| total)
}

fn sum(balances: &[(Key, Option<i64>)]) -> i128 {
    balances.iter().filter_map(|(_, balance)| balance.map(i128::from)).sum()
}

impl Bank {
    /// Returns the names and explanations of the anomalies of one read. `hint` gets the difference of a wrong
    /// total and returns what may explain it.
    fn anomalies_of(
        &self,
        all: &[(Key, Option<i64>)],
        total: i128,
        is_account: impl Fn(&Key) -> bool,
        hint: impl FnOnce(i128) -> String,
    ) -> Vec<(&'static str, String)> {
        let mut found = Vec::new();
        let mut shown = BTreeSet::new();
        for (key, balance) in all {
            if !is_account(key) {
                found
                    .push(("unexpected account", format!("A read returned {key}, which is not an account.")));
            } else if !shown.insert(*key) {
                found.push(("unexpected account", format!("A read returned {key} twice.")));
            }
            if balance.is_none() {
                found.push(("missing account", format!("A read returned no balance for {key}.")));
            } else if let Some(balance) = balance
                && *balance < 0
                && !self.overdraft
            {
                found
                    .push(("negative balance", format!("A read returned a balance of {balance} for {key}.")));
            }
        }
        // The total is compared only if the read returned the right accounts: otherwise a wrong total would
        // report the same problem again.
        if let Some(missing) = self.accounts.iter().flatten().find(|key| !shown.contains(*key)) {
            found.push(("missing account", format!("A read did not return {missing}.")));
        } else if found.iter().all(|(name, _)| *name == "negative balance") && sum(all) != total {
            let seen = sum(all);
            let hint = hint(seen - total);
            found.push(("wrong total", format!("The balances add up to {seen} instead of {total}{hint}.")));
        }
        found
    }
}

/// Returns the end of a sentence that names the transfers which may have caused a wrong total: they move
/// exactly the `difference`, and may have been in progress during the `read`. The read may have seen their
/// withdrawal without their deposit, or the reverse. The result is empty if there is no such transfer.
fn half_visible(history: &History, read: &Op<'_>, difference: i128) -> String {
    let end = read.completed.unwrap_or(read.invoked);
    let mut found = Vec::new();
    for op in history.ops() {
        let Call::Transfer { from, to, amount } = op.call else { continue };
        if i128::from(*amount).abs() != difference.abs() || op.outcome.is_fail() {
            continue;
        }
        // A transfer that ended before the read is no candidate unless its outcome is unknown: then it can
        // take effect later.
        let under_way =
            op.invoked < end && op.completed.is_none_or(|at| at > read.invoked || op.outcome.is_unknown());
        if under_way {
            found.push(format!("{amount} from {from} to {to} (event {})", EventNumber(op.invoked)));
            if found.len() == MAX_CANDIDATES {
                break;
            }
        }
    }
    match found.as_slice() {
        [] => String::new(),
        all => format!(", as if only half of a transfer was visible: {}", all.join(", or ")),
    }
}

#[cfg(test)]
mod tests {
    mod oracle;

    use super::*;
    use crate::Verdict;
    use crate::testing::{assert_checked, script::script};

    #[test]
    fn money_is_neither_created_nor_lost() {
        for (text, overdraft, verdict, name) in [
            ("A balances [1:5 2:5]; A transfer 1 2 3 ok; B balances [1:2 2:8]", false, Verdict::Valid, ""),
            ("A balances [1:5 2:5]; B balances [1:2 2:5]", false, Verdict::Invalid, "wrong total"),
            // S5: the total is right, one account is below zero.
            ("A balances [1:5 2:5]; B balances [1:-1 2:11]", false, Verdict::Invalid, "negative balance"),
            ("A balances [1:5 2:5]; B balances [1:-1 2:11]", true, Verdict::Valid, ""),
            // An account may exist only while it has money.
            ("A balances [1:5 2:5]; A transfer 2 1 5 ok; B balances [1:10]", false, Verdict::Valid, ""),
            ("A balances [1:9]; A transfer 1 2 4 ?; B balances [1:5 2:4]", false, Verdict::Valid, ""),
            (
                "A balances [1:9]; A transfer 1 2 4 ok; B balances [1:5]",
                false,
                Verdict::Invalid,
                "wrong total",
            ),
            (
                "A balances [1:9]; A transfer 1 2 4 ok; B balances [1:5 3:4]",
                false,
                Verdict::Invalid,
                "unexpected account",
            ),
            ("A balances [1:5 2:5]; B balances [1:5 2:5 3:0]", false, Verdict::Invalid, "unexpected account"),
            ("A balances [1:5 2:5]; B balances [1:5 2:0 2:5]", false, Verdict::Invalid, "unexpected account"),
            ("A transfer 1 2 3 ok", false, Verdict::Unknown, ""),
        ] {
            assert_checked(&Bank { overdraft, ..Bank::default() }, text, verdict, name);
        }
    }

    #[test]
    fn accounts_that_are_given_must_be_in_every_read() {
        let bank = Bank { accounts: Some([Key(1), Key(2)].into()), ..Bank::default() };
        for (read, summary) in [("1:9", "1 × missing account"), ("1:9 2:0 3:0", "1 × unexpected account")] {
            assert_eq!(
                bank.report(&script(&format!("A transfer 1 3 0 ok; A balances [{read}]"))).summary,
                summary
            );
        }
    }

    #[test]
    fn a_wrong_total_is_reported_first() {
        let text = "A balances [1:50 2:-10]; B balances [1:45 2:-10]";
        for report in [Bank::default().report(&script(text)), BankTotal.report(&script(text))] {
            assert_eq!(report.verdict, Verdict::Invalid);
            assert_eq!(report.anomalies[0].story, "The balances add up to 35 instead of 40.");
            assert_eq!(report.anomalies[0].events, [2, 3]);
            assert!(report.summary.starts_with("1 × wrong total"), "{}", report.summary);
        }
    }

    #[test]
    fn the_total_of_most_reads_is_the_right_one() {
        for (text, wrong) in [
            ("A balances [1:35]; A balances [1:40]; A balances [1:40]", "add up to 35 instead of 40"),
            ("A balances [1:40]; A balances [1:35]", "add up to 35 instead of 40"),
            (
                "A balances [1:40]; A balances [1:35]; A balances [1:35]; A balances [1:40]",
                "add up to 35 instead of 40",
            ),
        ] {
            let report = Bank::default().report(&script(text));
            assert!(report.anomalies.iter().all(|anomaly| anomaly.story.contains(wrong)), "{report:?}");
            assert_eq!(report.verdict, Verdict::Invalid);
        }
    }

    #[test]
    fn money_that_is_lost_for_good_makes_the_later_reads_wrong() {
        // A number is a read with that total, `t` a transfer.
        for (steps, right) in [
            ("60 t 53 53", 60),
            ("60 t 67 t 67 t 67", 60),
            ("t 60 t 60 t 53 t 53 53", 60),
            ("t 60 t 60 t 53 t 53 53 t 41 41 41 t 41", 60),
            // The first reads saw half of a transfer.
            ("t 53 t 60 t 60", 60),
            ("t 53 53 t 60 t 60 60", 60),
        ] {
            let step = |step: &str| match step {
                "t" => "A transfer 1 2 7 ok; ".to_owned(),
                total => format!("B balances [1:0 2:{total}]; "),
            };
            let report = Bank::default().report(&script(&steps.split(' ').map(step).collect::<String>()));
            let wrong = steps.split(' ').filter(|step| step.parse().is_ok_and(|total: i64| total != right));
            let blamed =
                report.anomalies.iter().filter(|one| one.story.contains(&format!("instead of {right}")));
            assert_eq!(blamed.count(), wrong.count(), "{steps}: {report}");
        }
    }

    #[test]
    fn the_total_alone_can_be_checked() {
        for (text, verdict) in [
            ("A balances [1:50 2:-10]; B balances [1:53 2:-13]", Verdict::Valid),
            ("A balances [1:5 2:5]; B balances [1:10]", Verdict::Valid),
            (
                "A balances [1:9223372036854775807 2:9 3:-9]; B balances [1:9223372036854775807]",
                Verdict::Valid,
            ),
            ("A balances [1:5 2:5]; B balances [1:4 2:5 3:1]", Verdict::Valid),
            ("A balances [1:5 2:5]; B balances [1:4 2:5]", Verdict::Invalid),
            ("A balances [1:5 2:5]; B balances [1:5 2:5 3:1]", Verdict::Invalid),
            ("A balances [1:5 2:5]; B balances [1:5 2:0 2:5]", Verdict::Invalid),
            ("A transfer 1 2 3 ok", Verdict::Unknown),
        ] {
            assert_eq!(BankTotal.report(&script(text)).verdict, verdict, "{text}");
        }
    }

    #[test]
    fn a_wrong_total_is_explained_by_a_half_visible_transfer() {
        let text =
            "A balances [1:5 2:5]; A transfer 1 2 3 ok (; B balances [1:2 2:5]; A ); A transfer 2 1 3 ok";
        let report = Bank::default().report(&script(text));
        assert_eq!(
            report.anomalies[0].story,
            "The balances add up to 7 instead of 10, as if only half of a transfer was visible: 3 from k1 to k2 (event 2)."
        );
        let many = "B balances [1:2 2:5]; ".repeat(25);
        let text = format!("A balances [1:5 2:5]; A transfer 1 2 3 ok (; {many}A )");
        let report = Bank { total: Some(10), ..Bank::default() }.report(&script(&text));
        let explained = report.anomalies.iter().filter(|anomaly| anomaly.story.contains("as if only half"));
        assert_eq!((report.anomalies.len(), explained.count()), (25, 20), "a search for each is quadratic");
        let stated = Bank { total: Some(12), ..Bank::default() };
        assert_eq!(stated.report(&script("A balances [1:5 2:5]")).verdict, Verdict::Invalid);
    }
}
