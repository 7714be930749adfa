//! Compares the model `bank` with Jepsen's rule for one read, for all totals that the test may have had.

use super::Bank;
use crate::testing::cases::cases;
use crate::{Checker, Verdict};
use history::{
    Call, Event, FailReason, History, Key, NodeId, Outcome, ProcessId, Reply, Rng, Time, UnknownReason,
};
use std::collections::BTreeMap;

/// Returns the history of a bank that may leave out empty accounts. Each read is wrong with this probability.
fn random(rng: &mut Rng, errors: f64) -> History {
    let hides_empty = rng.coin(0.6);
    let mut balances = [6, rng.below(3) as i64, 0, 0];
    let mut history = History::new();
    for process in (0..rng.between(2, 10) as u32).map(ProcessId) {
        let (call, outcome) = if rng.coin(0.5) {
            let from = rng.below(4);
            let to = rng.below(4);
            let amount = rng.between(1, 6) as i64;
            let applies = balances[from as usize] >= amount && rng.coin(0.9);
            if applies {
                balances[from as usize] -= amount;
                balances[to as usize] += amount;
            }
            let known = if applies { Outcome::Ok(Reply::Done) } else { Outcome::Fail(FailReason::Aborted) };
            let outcome = if rng.coin(0.3) { Outcome::Unknown(UnknownReason::Timeout) } else { known };
            (Call::Transfer { from: Key(from), to: Key(to), amount }, outcome)
        } else {
            let mut read: Vec<(Key, Option<i64>)> =
                (0..).map(Key).zip(balances.map(Some)).filter(|it| !hides_empty || it.1 != Some(0)).collect();
            if rng.coin(errors) {
                spoil(&mut read, rng);
            }
            (Call::Balances, Outcome::Ok(Reply::Balances(read)))
        };
        history.push(Time(0), Event::Invoke { process, node: NodeId(1), call }).unwrap();
        history.push(Time(0), Event::Complete { process, outcome }).unwrap();
    }
    history
}

fn spoil(read: &mut Vec<(Key, Option<i64>)>, rng: &mut Rng) {
    let at = rng.below(read.len() as u64) as usize;
    let last = read.len() - 1;
    match rng.below(5) {
        0 => add(&mut read[at].1, 1),
        1 => read[at].1 = None,
        2 => drop(read.remove(at)),
        3 => read.push((Key(rng.below(6)), Some(0))),
        _ => {
            add(&mut read[at].1, -3);
            add(&mut read[last].1, 3);
        }
    }
}

fn add(balance: &mut Option<i64>, amount: i64) {
    *balance = balance.map(|balance| balance + amount);
}

fn verdict(history: &History) -> Verdict {
    let mut accounts = Vec::new();
    let mut reads = Vec::new();
    for op in history.ops() {
        match (op.call, op.outcome) {
            (Call::Transfer { from, to, .. }, _) => accounts.extend([*from, *to]),
            (_, Outcome::Ok(Reply::Balances(read))) => {
                accounts.extend(read.iter().filter(|_| reads.is_empty()).map(|(key, _)| *key));
                reads.push((read, accounts.clone()));
            }
            _ => {}
        }
    }

    let is_right = |read: &[(Key, Option<i64>)], accounts: &[Key], total: i64| {
        let is_once = |key: &Key| read.iter().filter(|(other, _)| other == key).count() == 1;
        read.iter().all(|(key, balance)| accounts.contains(key) && is_once(key) && *balance >= Some(0))
            && read.iter().filter_map(|(_, balance)| *balance).sum::<i64>() == total
    };
    match (0..20).any(|total| reads.iter().all(|(read, accounts)| is_right(read, accounts, total))) {
        _ if reads.is_empty() => Verdict::Unknown,
        true => Verdict::Valid,
        false => Verdict::Invalid,
    }
}

#[test]
fn random_histories_get_the_verdict_of_the_oracle() {
    let mut seen = BTreeMap::new();
    for seed in 0..cases(100_000) {
        let is_sound = seed % 4 == 0;
        let history = random(&mut Rng::new(seed), if is_sound { 0.0 } else { 0.3 });

        let report = Bank::default().report(&history);
        assert_eq!(report.verdict, verdict(&history), "seed {seed}: {report}");
        assert!(!is_sound || report.verdict != Verdict::Invalid, "seed {seed}: {report}");
        let name =
            report.anomalies.first().map_or(report.verdict.to_string(), |anomaly| anomaly.name.clone());
        *seen.entry(name).or_insert(0) += 1;
    }
    println!("{seen:?}");
    assert_eq!(seen.len(), 6, "each verdict and anomaly occurs: {seen:?}");
}
