//! Every small history of transactions, compared with the oracles.

use super::oracle::{Respect, causally, prefixes, serializable, snapshot};
use super::txn::{End, OracleMop, Txn, history};
use crate::testing::txn_checker;
use crate::{Isolation, Verdict};
use rayon::prelude::*;

/// Two transactions in one session and a concurrent one; or three concurrent ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Session,
    Apart,
}

/// The micro-operations of a transaction: whether each writes, and which of two objects it uses.
type Program = Vec<(bool, u64)>;

/// Returns every program of one or two micro-operations.
fn programs() -> Vec<Program> {
    let mops: Vec<(bool, u64)> =
        [false, true].into_iter().flat_map(|write| [(write, 0), (write, 1)]).collect();
    let two = mops.iter().flat_map(|one| mops.iter().map(|other| vec![*one, *other]));
    mops.iter().map(|one| vec![*one]).chain(two).collect()
}

fn swapped(program: &Program) -> Program {
    program.iter().map(|(write, key)| (*write, 1 - key)).collect()
}

/// Returns all combinations of three programs, up to renaming of objects, and of transactions where those are
/// alike.
fn choices(shape: Shape) -> Vec<[Program; 3]> {
    let all = programs();
    let place = |program: &Program| all.iter().position(|one| one == program).unwrap();
    let mut choices = Vec::new();
    for one in 0..all.len() {
        for two in 0..all.len() {
            for three in 0..all.len() {
                let numbers = [one, two, three];
                let mut other = numbers.map(|number| place(&swapped(&all[number])));
                let fits = match shape {
                    Shape::Session => all[one][0].1 == 0,
                    Shape::Apart => {
                        other.sort_unstable();
                        numbers.is_sorted() && numbers <= other
                    }
                };
                if fits {
                    choices.push(numbers.map(|number| all[number].clone()));
                }
            }
        }
    }
    choices
}

/// Returns every possible result of a read, given the values written to the object.
fn answers(written: &[i64], lists: bool) -> Vec<Vec<i64>> {
    let mut all = vec![Vec::new()];
    let mut begin = 0;
    while begin < all.len() {
        let shorter: Vec<i64> = all[begin].clone();
        begin += 1;
        if lists || shorter.is_empty() {
            let more = written.iter().filter(|value| !shorter.contains(value));
            all.extend(more.map(|value| shorter.iter().chain([value]).copied().collect::<Vec<i64>>()));
        }
    }
    all
}

/// Calls `visit` with every history of these programs.
fn each(shape: Shape, programs: &[Program; 3], lists: bool, visit: &mut dyn FnMut(&[Txn])) {
    let places = match shape {
        Shape::Session => [(0, 0, 1), (0, 2, 5), (1, 3, 4)],
        Shape::Apart => [(0, 0, 3), (1, 1, 4), (2, 2, 5)],
    };
    let mut written = [Vec::new(), Vec::new()];
    let mut value = 0;
    let mut txns: Vec<Txn> = Vec::new();
    for (program, (process, invoked, completed)) in programs.iter().zip(places) {
        let mut mops = Vec::new();
        for (write, key) in program {
            mops.push(match (write, lists) {
                (false, true) => OracleMop::List(*key, Vec::new()),
                (false, false) => OracleMop::Read(*key, None),
                (true, lists) => {
                    value += 1;
                    written[*key as usize].push(value);
                    if lists { OracleMop::Append(*key, value) } else { OracleMop::Write(*key, value) }
                }
            });
        }
        txns.push(Txn { process, invoked, completed, end: End::Ok, mops });
    }
    let answers = written.map(|written| answers(&written, lists));
    fill(&mut txns, (0, 0), &answers, visit);
}

/// Fills in every possible result of the reads, from the given micro-operation on.
fn fill(
    txns: &mut [Txn],
    (txn, mop): (usize, usize),
    answers: &[Vec<Vec<i64>>; 2],
    visit: &mut dyn FnMut(&[Txn]),
) {
    if txn == txns.len() {
        return visit(txns);
    }
    if mop == txns[txn].mops.len() {
        return fill(txns, (txn + 1, 0), answers, visit);
    }
    match txns[txn].mops[mop].clone() {
        OracleMop::List(key, _) => {
            for answer in &answers[key as usize] {
                txns[txn].mops[mop] = OracleMop::List(key, answer.clone());
                fill(txns, (txn, mop + 1), answers, visit);
            }
        }
        OracleMop::Read(key, _) => {
            for answer in &answers[key as usize] {
                txns[txn].mops[mop] = OracleMop::Read(key, answer.first().copied());
                fill(txns, (txn, mop + 1), answers, visit);
            }
        }
        OracleMop::Append(..) | OracleMop::Write(..) => fill(txns, (txn, mop + 1), answers, visit),
    }
}

/// Checks one history against every model for which there is an oracle.
fn check(shape: Shape, txns: &[Txn], lists: bool) -> [u64; 4] {
    use Isolation::*;
    let history = history(txns);
    let verdict_of = |expect: Isolation| {
        let report = txn_checker(expect, lists).report(&history);
        (report.verdict, report.summary)
    };
    // Concurrent transactions have no order; the two in a session are ordered by time as well.
    let (respect, serial, snapshots) = match shape {
        Shape::Apart => (Respect::Nothing, Serializable, SnapshotIsolation),
        Shape::Session => (Respect::Sessions, StrongSessionSerializable, StrongSessionSnapshotIsolation),
    };
    let strong = match shape {
        Shape::Apart => vec![(serial, serializable(txns, respect)), (snapshots, snapshot(txns, respect))],
        Shape::Session => {
            let order = serializable(txns, respect);
            let moments = snapshot(txns, respect);
            vec![
                (serial, order),
                (StrictSerializable, serializable(txns, Respect::Time)),
                (snapshots, moments),
            ]
        }
    };
    let mut counts = [0; 4];
    for (model, expected) in strong {
        let (verdict, summary) = verdict_of(model);
        let vacuous = summary.starts_with("vacuous");
        assert!(verdict != Verdict::Unknown || vacuous, "{model}: {summary} {txns:#?}");
        assert_eq!(verdict != Verdict::Invalid, expected, "{model}: {summary} {txns:#?}");
        counts[usize::from(expected)] += 1;
    }
    if lists {
        return counts;
    }
    let weak = [RcAtomicVisibility, ReadAtomic, Causal].into_iter().enumerate();
    let agrees = txns.iter().all(super::registers::agrees);
    for (model, expected) in weak.map(|(rule, model)| (model, causally(txns, rule))).filter(|_| agrees) {
        let (verdict, summary) = verdict_of(model);
        assert!(verdict != Verdict::Unknown || summary.starts_with("vacuous"), "{model}: {summary}");
        // The axioms do not cover reads of versions before they were written, or of versions that were
        // overwritten.
        let direct = ["G1", "future"].iter().any(|name| summary.contains(name));
        let fits = (verdict != Verdict::Invalid) == expected || direct;
        assert!(fits, "{model}, {expected}: {summary} {txns:#?}");
        counts[2 + usize::from(expected)] += 1;
    }
    let (verdict, summary) = verdict_of(PrefixConsistency);
    let expected = prefixes(txns);
    assert!(verdict != Verdict::Unknown || summary.starts_with("vacuous"), "prefix: {summary}");
    assert_eq!(verdict != Verdict::Invalid, expected, "prefix: {summary} {txns:#?}");
    counts[2 + usize::from(expected)] += 1;
    counts
}

/// Checks every history of up to three transactions of two micro-operations, with at most `most` of them in
/// all. Returns how many histories were invalid and valid, for the strong models and for the weak ones.
fn check_all_objects(lists: bool, most: usize) -> [u64; 4] {
    let sum = |one: [u64; 4], other: [u64; 4]| std::array::from_fn(|at| one[at] + other[at]);
    let all = [Shape::Session, Shape::Apart].into_iter().flat_map(|shape| {
        let small = |programs: &[Program; 3]| programs.iter().map(Vec::len).sum::<usize>() <= most;
        choices(shape).into_iter().filter(small).map(move |programs| (shape, programs)).collect::<Vec<_>>()
    });
    let all: Vec<(Shape, [Program; 3])> = all.collect();
    let checker = |(shape, programs): &(Shape, [Program; 3])| {
        let mut counts = [0; 4];
        each(*shape, programs, lists, &mut |txns| counts = sum(counts, check(*shape, txns, lists)));
        counts
    };
    all.par_iter().map(checker).reduce(|| [0; 4], sum)
}

/// The expected numbers were counted when this test was written. They can only change with the enumeration.
#[test]
fn every_history_of_registers_of_three_small_transactions() {
    let (most, counts) = tiers::scaled((3, [41, 170, 37, 267]), (6, [88_974, 27_326, 60_371, 51_537]));
    assert_eq!(check_all_objects(false, most), counts);
}

/// There are many histories of lists, so the largest are checked only if `TRIBUNAL_CASES` is large.
#[test]
fn every_history_of_lists_of_three_small_transactions() {
    let (most, counts) = tiers::scaled((3, [57, 176, 0, 0]), (5, [78_482, 13_150, 0, 0]));
    assert_eq!(check_all_objects(true, most), counts);
    if super::cases(0) > 100_000 {
        check_all_objects(true, 6);
    }
}
