//! The search for orders of versions, and the verification of its answers, compared with every possible
//! choice.

use super::{cases, tally};
use crate::Budget;
use crate::transactions::graph::{Edge, kind};
use crate::transactions::phenomenon::Order;
use crate::transactions::register::explains_snapshots;
use crate::transactions::search::polygraph::{Choice, Polygraph, PolygraphResult, Version, VersionGroup};
use crate::transactions::search::refutation::core;
use crate::transactions::search::saturate::{CycleRule, ExecutionKind, ForbiddenCycle};
use crate::transactions::search::snapshots::ExecutionStep;
use history::{Rng, text};

/// The known dependencies and the versions to be ordered.
#[derive(Debug)]
struct Problem {
    txns: u32,
    edges: Vec<Edge>,
    groups: Vec<VersionGroup>,
    execution: ExecutionKind,
}

/// Returns transactions that wrote and read versions of two objects in unknown order.
fn problem(rng: &mut Rng) -> Problem {
    let txns = rng.between(4, 6) as u32;
    let any = |rng: &mut Rng| rng.below(u64::from(txns)) as u32;
    let mut edges = Vec::new();
    for _ in 0..rng.below(4) {
        let one = any(rng);
        let other = any(rng);
        if one != other {
            let kind = [kind::WR, kind::RW, kind::PROCESS, kind::REALTIME][rng.below(4) as usize];
            edges.push(Edge::new(one.min(other), one.max(other), kind));
        }
    }
    let mut groups = Vec::new();
    for _ in 0..2 {
        let mut writers: Vec<u32> = (0..txns).collect();
        rng.shuffle(&mut writers);
        writers.truncate(rng.between(2, 4) as usize);
        let mut versions = Vec::new();
        for writer in writers {
            let mut readers: Vec<u32> = (0..rng.between(0, 2)).map(|_| any(rng)).collect();
            readers.retain(|reader| *reader != writer);
            edges.extend(readers.iter().map(|reader| Edge::new(writer, *reader, kind::WR)));
            versions.push(Version { writer, guessed_time: rng.below(9), readers });
        }
        let certain = if rng.permille(200) { vec![(0, 1)] } else { Vec::new() };
        groups.push(VersionGroup { versions, certain });
    }
    // Known pairs of versions imply that the first was read before it was replaced.
    for group in &groups {
        for (one, other) in &group.certain {
            let old = group.versions[*one as usize].writer;
            let new = group.versions[*other as usize].writer;
            edges.push(Edge::new(old, new, kind::WR));
            edges.extend(between(group, *one, *other).into_iter().filter(|edge| edge.ends().2 == kind::RW));
        }
    }
    let execution =
        [ExecutionKind::Serial, ExecutionKind::Snapshots, ExecutionKind::Snapshots, ExecutionKind::Prefixes];
    let execution = execution[rng.below(4) as usize];
    Problem { txns, edges, groups, execution }
}

/// Returns the edges that follow if one version comes before another.
fn between(group: &VersionGroup, one: u32, other: u32) -> Vec<Edge> {
    let old = &group.versions[one as usize];
    let new = group.versions[other as usize].writer;
    let readers = old.readers.iter().filter(|reader| **reader != new);
    let readers = readers.map(|reader| Edge::new(*reader, new, kind::RW));
    [Edge::new(old.writer, new, kind::WW)].into_iter().chain(readers).collect()
}

/// Returns every permutation of `count` numbers.
fn orders(count: usize) -> Vec<Vec<u32>> {
    if count == 0 {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for shorter in orders(count - 1) {
        for place in 0..count {
            let mut order = shorter.clone();
            order.insert(place, count as u32 - 1);
            all.push(order);
        }
    }
    all
}

/// Whether beginnings and commits, or commits alone, can follow these edges.
fn possible(txns: u32, edges: &[Edge], execution: ExecutionKind) -> bool {
    let count = 2 * txns as usize;
    let mut before = vec![vec![false; count]; count];
    for txn in 0..txns as usize {
        before[2 * txn][2 * txn + 1] = true;
    }
    for (from, to, kind) in edges.iter().map(|edge| edge.ends()) {
        let from = 2 * from as usize;
        let to = 2 * to as usize;
        match (execution, kind) {
            (ExecutionKind::Snapshots | ExecutionKind::Prefixes, kind::RW) => before[from][to + 1] = true,
            (ExecutionKind::Prefixes, kind::WW) => before[from + 1][to + 1] = true,
            _ => before[from + 1][to] = true,
        }
    }
    for middle in 0..count {
        for one in 0..count {
            for other in 0..count {
                before[one][other] |= before[one][middle] && before[middle][other];
            }
        }
    }
    (0..count).all(|node| !before[node][node])
}

/// Whether some choice leaves no cycle.
fn solvable(problem: &Problem) -> bool {
    let [first, second] = &problem.groups[..] else { panic!("two objects") };
    let all = |group: &VersionGroup| {
        let mut orders = orders(group.versions.len());
        let place = |order: &[u32], version: u32| order.iter().position(|one| *one == version);
        orders.retain(|order| {
            group.certain.iter().all(|(one, other)| place(order, *one) < place(order, *other))
        });
        orders
    };
    let chosen = |group: &VersionGroup, order: &[u32]| -> Vec<Edge> {
        let pairs =
            (0..order.len()).flat_map(|at| order[at + 1..].iter().map(move |later| (order[at], *later)));
        pairs.flat_map(|(one, other)| between(group, one, other)).collect()
    };
    all(first).iter().any(|one| {
        all(second).iter().any(|other| {
            let edges = problem.edges.iter().copied();
            let edges = edges.chain(chosen(first, one)).chain(chosen(second, other));
            possible(problem.txns, &edges.collect::<Vec<_>>(), problem.execution)
        })
    })
}

#[test]
fn an_order_is_found_if_and_only_if_one_exists() {
    let counts = tally(cases(10_000), 7, |case, rng| {
        let problem = problem(rng);
        let Problem { txns, edges, groups, execution } = &problem;
        let polygraph = Polygraph {
            vertices: *txns as usize,
            edges,
            groups,
            execution: *execution,
            order: Order::Realtime,
        };
        // With little memory, consequences are derived in windows of a few transactions.
        let bytes = [Budget::default().bytes, 4 * 64, 4 * 32][case as usize % 3];
        let answer = polygraph.solve(&Budget::default().with_bytes(bytes));
        let context = || format!("case {case}: {answer:?} {problem:?}");
        let yes = match &answer {
            PolygraphResult::Serial(order) => {
                assert_eq!(order.len(), *txns as usize, "{}", context());
                0
            }
            PolygraphResult::Snapshots(steps) => {
                assert!(
                    *execution != ExecutionKind::Serial && steps.len() == 2 * *txns as usize,
                    "{}",
                    context()
                );
                1
            }
            PolygraphResult::NoVersionOrder(cycles) => {
                assert!(!cycles.is_empty(), "{}", context());
                2
            }
            PolygraphResult::LimitReached { .. } | PolygraphResult::CheckerBug => panic!("{}", context()),
        };
        assert_eq!(yes < 2, solvable(&problem), "{}", context());
        std::array::from_fn::<u64, 3, _>(|at| u64::from(at == yes))
    });
    assert!(counts.iter().all(|count| *count > cases(10_000) / 250), "one-sided: {counts:?}");
}

/// Two transactions each wrote an object before the other read it, so that either order of their versions is
/// wrong.
fn contradiction() -> (Vec<Edge>, Vec<VersionGroup>, Vec<ForbiddenCycle>) {
    let version = |writer, reader| Version { writer, guessed_time: 0, readers: vec![reader] };
    let groups = vec![VersionGroup { versions: vec![version(0, 2), version(1, 3)], certain: Vec::new() }];
    let edges = vec![Edge::new(1, 2, kind::PROCESS), Edge::new(0, 3, kind::PROCESS)];
    let cycle = |reader, writer| vec![(reader, kind::RW), (writer, kind::PROCESS)];
    let refuted = |reader, writer, (group, earlier, later)| ForbiddenCycle {
        cycle: cycle(reader, writer),
        choices: vec![Choice { group, earlier, later }],
    };
    (edges, groups, vec![refuted(2, 1, (0, 0, 1)), refuted(3, 0, (0, 1, 0))])
}

#[test]
fn a_refutation_is_accepted_only_if_every_edge_is_known_or_chosen_and_no_order_is_left() {
    let (edges, groups, cycles) = contradiction();
    let steps = CycleRule { mask: u32::MAX, execution: ExecutionKind::Snapshots };
    let accepted = |edges: &[Edge], steps, cycles: &[ForbiddenCycle]| core(edges, &groups, steps, cycles);
    assert_eq!(accepted(&edges, steps, &cycles).map(|core| core.len()), Some(2));
    assert!(accepted(&edges, steps, &cycles[..1]).is_none(), "the other order is left");
    assert!(accepted(&edges[..1], steps, &cycles).is_none(), "an edge is not known");
    let timeless = CycleRule { mask: !(1 << kind::PROCESS), ..steps };
    assert!(accepted(&edges, timeless, &cycles).is_none(), "processes are not respected");
    let mut swapped = cycles.clone();
    swapped[0].choices = vec![Choice { group: 0, earlier: 1, later: 0 }];
    assert!(accepted(&edges, steps, &swapped).is_none(), "the choice makes another edge");
    let mut rested = cycles.clone();
    rested[1].cycle = vec![(3, kind::RW), (0, kind::RW)];
    assert!(accepted(&edges, steps, &rested).is_none(), "two reads in a row");
    let mut more = cycles.clone();
    more.insert(0, cycles[0].clone());
    assert_eq!(accepted(&edges, steps, &more).map(|core| core.len()), Some(2), "one is not needed");
}

#[test]
fn an_execution_is_accepted_only_if_it_explains_everything() {
    use ExecutionStep::{Begin, Commit};
    let explains = |text: &str, steps: &[ExecutionStep], respects| {
        explains_snapshots(&text::parse(text).expect(text), steps, (ExecutionKind::Snapshots, respects))
    };
    let apart = [Begin(0), Commit(0), Begin(1), Commit(1)];
    let together = [Begin(0), Begin(1), Commit(0), Commit(1)];
    let backwards = [Begin(1), Commit(1), Begin(0), Commit(0)];
    let skew = "T1: rx=nil wy1 [0,2]; T2: ry=nil wx1 [1,3]";
    assert!(explains(skew, &together, Order::Realtime));
    assert!(!explains(skew, &apart, Order::Plain), "the second should have read 1");
    assert!(!explains(skew, &together[..3], Order::Plain), "one never commits");
    assert!(!explains(skew, &[&together[..], &[Commit(1)]].concat(), Order::Plain), "one commits twice");
    assert!(!explains("T1: rx=nil wx1; T2: rx=nil wx2", &together, Order::Plain), "the update is lost");
    let lost = text::parse("T1: rx=nil wx1; T2: rx=nil wx2").unwrap();
    assert!(
        explains_snapshots(&lost, &together, (ExecutionKind::Prefixes, Order::Plain)),
        "prefixes allow that"
    );
    let stale = "T1@A: wx1 [0,1]; T2@A: rx=nil [2,3]";
    assert!(explains(stale, &together, Order::Plain));
    assert!(!explains(stale, &together, Order::Process), "its own session wrote that");
    let apart_in_time = "T1: wx1 [0,1]; T2: rx=nil [2,3]";
    assert!(explains(apart_in_time, &backwards, Order::Process));
    assert!(!explains(apart_in_time, &backwards, Order::Realtime), "it had completed before");
    assert!(!explains("T1: wx1 [0,1]!; T2: rx=nil [2,3]", &apart, Order::Plain), "it failed");
    assert!(explains("T1: wx1 rx1 wx2; T2: rx2", &apart, Order::Plain), "own writes are seen");
    assert!(!explains("T1: wx1 rx=nil; T2: rx1", &apart, Order::Plain), "own writes are not seen");
}
