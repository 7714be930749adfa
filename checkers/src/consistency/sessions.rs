//! Checks the session guarantees, for each object separately.
//!
//! Terry and others, *Session Guarantees for Weakly Consistent Replicated Data* (PDIS 1994), require an order
//! of the versions of an object such that
//! * **read your writes**: a read returns no older version than one that the same client wrote before;
//! * **monotonic reads**: a read returns no older version than one that the same client read before;
//! * **monotonic writes**: the writes of a client come in the order in which it made them;
//! * **writes follow reads**: a write comes after the versions that the client had read before.
//!
//! Each guarantee requires that some versions are older than others. It holds for an object exactly if these
//! requirements contain no cycle. Versions are identified by their values, so every value may be written only
//! once. The order of a list is known from its longest read. The elements of a set have no order, so sets are
//! not checked. Guarantees across objects are a matter of causal consistency, which transactions of
//! `rw-register` can check. Takes O(n log n) time.
//!
//! The requirements are the edges of a graph of versions. *Helper nodes* stand for sets of versions, so that
//! a requirement such as "newer than everything read so far" needs few edges. Each edge records the operation
//! that requires it (`by`), so that a cycle can be explained.

use crate::consistency::linearizable::OpExplainer;
use crate::explanation::hints;
use crate::unwritten::{ABORTED_READ, GARBAGE_READ, unwritten_reads};
use crate::{Anomaly, Budget, Checker, Report};
use history::wording::joined;
use history::{Call, CallKind, FailReason, History, Key, Op, Outcome, ProcessId, Reply, Value};
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::BTreeMap;
use std::ops::Range;

/// Checks the session guarantees (read your writes, monotonic reads, monotonic writes, writes follow reads)
/// for registers with unique values, and for lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sessions {
    /// Whether a write that begins after another one has returned must create a newer version. This finds
    /// more violations, but holds only for systems with a single leader at a time.
    pub real_time: bool,
}

/// A session guarantee.
#[derive(Debug, Clone, Copy)]
enum Guarantee {
    ReadYourWrites,
    MonotonicReads,
    MonotonicWrites,
    WritesFollowReads,
}

impl Guarantee {
    const ALL: [Guarantee; 4] = [
        Guarantee::ReadYourWrites,
        Guarantee::MonotonicReads,
        Guarantee::MonotonicWrites,
        Guarantee::WritesFollowReads,
    ];

    fn name(self) -> &'static str {
        match self {
            Guarantee::ReadYourWrites => "read your writes",
            Guarantee::MonotonicReads => "monotonic reads",
            Guarantee::MonotonicWrites => "monotonic writes",
            Guarantee::WritesFollowReads => "writes follow reads",
        }
    }
}

/// An operation on an object: the version that it read and the one that it wrote, if any, and its events.
#[derive(Debug, Clone, Copy)]
struct Access {
    saw: Option<u32>,
    wrote: Option<u32>,
    invoked: u32,
    returned: Option<u32>,
}

/// The initial version.
const INITIAL: u32 = 0;

/// Stands in place of the operation that requires an edge, if the edge holds anyway.
const NO_OPERATION: u32 = u32::MAX;

/// The versions of an object, each with a number.
#[derive(Default)]
struct Versions {
    numbers: FxHashMap<Value, u32>,
    /// The version with the initial value, if the history begins with a write of it.
    first: Option<u32>,
    /// The versions that were written.
    written: FxHashSet<u32>,
    /// Why values do not identify the versions, if so.
    ambiguous: Option<&'static str>,
    /// The longest list that was read.
    longest: Vec<Value>,
}

impl Versions {
    fn number(&mut self, value: Option<Value>) -> u32 {
        let next = self.numbers.len() as u32 + 1;
        value.map_or(INITIAL, |value| *self.numbers.entry(value).or_insert(next))
    }

    /// Returns the versions that an operation read and wrote, if it is one on a register or a list. Remembers
    /// whether the object is a set.
    fn access(&mut self, op: &Op<'_>) -> Option<Access> {
        let certain = if op.outcome.is_unknown() { None } else { op.completed.map(|at| at as u32) };
        let (saw, wrote) = match (op.call, op.outcome) {
            (Call::Read { .. }, Outcome::Ok(Reply::Read(value))) => (Some(*value), None),
            (Call::Elements { .. }, Outcome::Ok(Reply::List(all))) => {
                if all.len() > self.longest.len() {
                    self.longest.clone_from(all);
                }
                (Some(all.last().copied()), None)
            }
            (Call::Write { value, .. } | Call::Append { value, .. }, outcome) if !outcome.is_fail() => {
                (None, Some(*value))
            }
            // From a value to itself, it is a read.
            (Call::Cas { expected, new, .. }, Outcome::Ok(_)) if *expected == Some(*new) => {
                (Some(*expected), None)
            }
            (Call::Cas { expected, new, .. }, Outcome::Unknown(_)) if *expected == Some(*new) => return None,
            (Call::Cas { expected, new, .. }, Outcome::Ok(_)) => (Some(*expected), Some(*new)),
            (Call::Cas { .. }, Outcome::Fail(FailReason::Mismatch { found })) => (Some(*found), None),
            (Call::Cas { new, .. }, Outcome::Unknown(_)) => (None, Some(*new)),
            (Call::Add { .. } | Call::Remove { .. } | Call::Contains { .. }, _) => {
                self.ambiguous = Some("the elements of a set have no order");
                return None;
            }
            _ => return None,
        };
        let saw = saw.map(|saw| self.number(saw));
        let wrote = wrote.map(|wrote| self.number(Some(wrote)));
        if wrote.is_some_and(|wrote| !self.written.insert(wrote)) {
            self.ambiguous = Some("a value was written twice");
        }
        Some(Access { saw, wrote, invoked: op.invoked as u32, returned: certain })
    }

    /// Checks that the longest list contains no element twice.
    fn check_longest(&mut self) {
        let mut seen = FxHashSet::default();
        if !self.longest.iter().all(|value| seen.insert(*value)) {
            self.ambiguous = Some("a list contains an element twice");
        }
    }
}

/// A graph of versions, with edges from older to newer ones. Each edge contains the invocation of the
/// operation that requires it, or [`NO_OPERATION`].
struct VersionGraph {
    /// For each version, and each helper node after those, the newer ones.
    newer: Vec<Vec<(u32, u32)>>,
}

/// How far the search for a cycle has got with a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mark {
    Unvisited,
    OnPath,
    /// The node leads to no cycle.
    Finished,
}

/// A node on the current path of the search for a cycle.
struct PathStep {
    node: u32,
    /// The index of the next edge to follow from the node.
    next_edge: usize,
    /// The operation that requires the edge to the node.
    by: u32,
}

/// The invocation or the return of a write.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WriteEvent {
    event: u32,
    is_invocation: bool,
    version: u32,
    /// The invocation of the write.
    by: u32,
}

impl VersionGraph {
    fn helper(&mut self) -> u32 {
        self.newer.push(Vec::new());
        self.newer.len() as u32 - 1
    }

    fn edge(&mut self, older: u32, newer: u32, by: u32) {
        self.newer[older as usize].push((newer, by));
    }

    /// Returns the operations of a cycle, if there is one.
    fn cycle(&self) -> Option<Vec<u32>> {
        let mut marks = vec![Mark::Unvisited; self.newer.len()];
        let mut path: Vec<PathStep> = Vec::new();
        for start in 0..self.newer.len() as u32 {
            if marks[start as usize] != Mark::Unvisited {
                continue;
            }
            path.push(PathStep { node: start, next_edge: 0, by: NO_OPERATION });
            marks[start as usize] = Mark::OnPath;
            while let Some(step) = path.last_mut() {
                let Some(&(to, by)) = self.newer[step.node as usize].get(step.next_edge) else {
                    marks[step.node as usize] = Mark::Finished;
                    path.pop();
                    continue;
                };
                step.next_edge += 1;
                match marks[to as usize] {
                    Mark::Unvisited => {
                        marks[to as usize] = Mark::OnPath;
                        path.push(PathStep { node: to, next_edge: 0, by });
                    }
                    Mark::OnPath => {
                        let begin = path.iter().position(|step| step.node == to)?;
                        let mut operations: Vec<u32> = path[begin + 1..].iter().map(|step| step.by).collect();
                        operations.push(by);
                        operations.retain(|by| *by != NO_OPERATION);
                        return Some(operations);
                    }
                    Mark::Finished => {}
                }
            }
        }
        None
    }
}

/// The sessions of one object.
struct ObjectSessions {
    key: Key,
    versions: Versions,
    sessions: BTreeMap<u32, Vec<Access>>,
}

impl ObjectSessions {
    /// Returns the order of versions that is known without any guarantee.
    fn known(&self, real_time: bool) -> VersionGraph {
        let mut graph = VersionGraph { newer: vec![Vec::new(); self.versions.numbers.len() + 1] };
        for version in 1..=self.versions.numbers.len() as u32 {
            graph.edge(INITIAL, version, NO_OPERATION);
            if let Some(first) = self.versions.first
                && first != version
            {
                graph.edge(first, version, NO_OPERATION);
            }
        }
        let list: Vec<u32> = self
            .versions
            .longest
            .iter()
            .filter_map(|value| self.versions.numbers.get(value).copied())
            .collect();
        for pair in list.windows(2) {
            graph.edge(pair[0], pair[1], NO_OPERATION);
        }
        for access in self.sessions.values().flatten() {
            if let (Some(saw), Some(wrote)) = (access.saw, access.wrote) {
                graph.edge(saw, wrote, access.invoked);
            }
        }
        if real_time {
            self.add_real_time(&mut graph);
        }
        graph
    }

    /// Requires each write to be newer than the writes that had returned before it was invoked.
    fn add_real_time(&self, graph: &mut VersionGraph) {
        let mut events = Vec::new();
        for access in self.sessions.values().flatten() {
            let Some(version) = access.wrote else { continue };
            let by = access.invoked;
            events.push(WriteEvent { event: by, is_invocation: true, version, by });
            if let Some(returned) = access.returned {
                events.push(WriteEvent { event: returned, is_invocation: false, version, by });
            }
        }
        events.sort_unstable();

        // This helper node is newer than all writes that have returned so far.
        let mut returned = graph.helper();
        for WriteEvent { is_invocation, version, by, .. } in events {
            if is_invocation {
                graph.edge(returned, version, by);
            } else {
                let next = graph.helper();
                graph.edge(returned, next, NO_OPERATION);
                graph.edge(version, next, by);
                returned = next;
            }
        }
    }

    fn has_reads(&self) -> bool {
        self.sessions.values().flatten().any(|access| access.saw.is_some())
    }

    /// Adds the order that a guarantee requires in all sessions.
    fn add_guarantee(&self, guarantee: Guarantee, graph: &mut VersionGraph) {
        for accesses in self.sessions.values() {
            match guarantee {
                Guarantee::ReadYourWrites => read_your_writes(accesses, graph),
                Guarantee::MonotonicReads => require_monotonic(
                    graph,
                    accesses.iter().filter_map(|access| Some((access.saw?, access.invoked))),
                ),
                Guarantee::MonotonicWrites => require_monotonic(
                    graph,
                    accesses.iter().filter_map(|access| Some((access.wrote?, access.invoked))),
                ),
                Guarantee::WritesFollowReads => writes_follow_reads(accesses, graph),
            }
        }
    }
}

/// Monotonic reads or writes: requires each of these versions to be the same as the next one, or older.
fn require_monotonic(graph: &mut VersionGraph, versions: impl Iterator<Item = (u32, u32)>) {
    let mut last: Option<(u32, u32)> = None;
    for (version, by) in versions {
        if let Some((before, reason)) = last.filter(|(before, _)| *before != version) {
            // Both operations are the reason, so a helper node stands between their edges.
            let helper = graph.helper();
            graph.edge(before, helper, reason);
            graph.edge(helper, version, by);
        }
        last = Some((version, by));
    }
}

/// The versions that a session wrote, in order, as a segment tree of helper nodes. Each node stands for the
/// versions below it, so few edges make many versions older than another one.
struct WrittenVersions {
    /// The offset of the tree in the graph: node `n` of the tree is `before + n`, and the root is node 1.
    before: u32,
    /// The number of written versions, which are the leaves.
    count: u32,
}

impl WrittenVersions {
    fn new(accesses: &[Access], graph: &mut VersionGraph) -> WrittenVersions {
        let written: Vec<(u32, u32)> =
            accesses.iter().filter_map(|access| Some((access.wrote?, access.invoked))).collect();
        // The children of node n are 2n and 2n + 1. The last `count` nodes are the leaves.
        let before = graph.helper();
        let count = written.len() as u32;
        for node in 1..2 * count {
            graph.helper();
            if node > 1 {
                graph.edge(before + node, before + node / 2, NO_OPERATION);
            }
        }
        for ((version, by), leaf) in written.into_iter().zip(before + count..) {
            graph.edge(version, leaf, by);
        }
        WrittenVersions { before, count }
    }

    /// Requires the versions at these places to be older than `newer`, because of the operation `by`.
    fn require(&self, places: Range<u32>, newer: u32, by: u32, graph: &mut VersionGraph) {
        // Climb from the leaves. At each level, link an end of the range if its sibling is outside the range.
        let mut begin = self.count + places.start;
        let mut end = self.count + places.end;
        while begin < end {
            if begin & 1 == 1 {
                graph.edge(self.before + begin, newer, by);
                begin += 1;
            }
            if end & 1 == 1 {
                end -= 1;
                graph.edge(self.before + end, newer, by);
            }
            begin /= 2;
            end /= 2;
        }
    }
}

/// Read your writes: requires all versions that a session wrote to be the same as those that it reads later,
/// or older.
fn read_your_writes(accesses: &[Access], graph: &mut VersionGraph) {
    let written = WrittenVersions::new(accesses, graph);
    // The position of each version among the writes of the session so far.
    let mut places: FxHashMap<u32, u32> = FxHashMap::default();
    for access in accesses {
        let count = places.len() as u32;
        if let Some(saw) = access.saw {
            match places.get(&saw) {
                // The session has read one of its writes, which need not be older than itself.
                Some(&place) => {
                    written.require(0..place, saw, access.invoked, graph);
                    written.require(place + 1..count, saw, access.invoked, graph);
                }
                None => written.require(0..count, saw, access.invoked, graph),
            }
        }
        if let Some(wrote) = access.wrote {
            places.insert(wrote, count);
        }
    }
}

/// Writes follow reads: requires all versions that a session read to be older than those that it writes
/// later.
fn writes_follow_reads(accesses: &[Access], graph: &mut VersionGraph) {
    // The helper node that is newer than all versions read so far.
    let mut seen: Option<u32> = None;
    for access in accesses {
        if let (Some(seen), Some(wrote)) = (seen, access.wrote) {
            graph.edge(seen, wrote, access.invoked);
        }
        if let Some(saw) = access.saw {
            let all = graph.helper();
            graph.edge(saw, all, access.invoked);
            if let Some(before) = seen {
                graph.edge(before, all, NO_OPERATION);
            }
            seen = Some(all);
        }
    }
}

impl Sessions {
    fn objects(history: &History) -> Vec<ObjectSessions> {
        let mut objects = Vec::new();
        for (key, ops) in history.by_key() {
            let mut versions = Versions::default();
            let mut sessions: BTreeMap<u32, Vec<Access>> = BTreeMap::new();
            for op in ops {
                let Some(access) = versions.access(&op) else { continue };
                if op.process == ProcessId::INITIAL_VALUES {
                    versions.first = access.wrote;
                } else {
                    sessions.entry(op.process.0).or_default().push(access);
                }
            }
            versions.check_longest();
            if !sessions.is_empty() {
                objects.push(ObjectSessions { key, versions, sessions });
            }
        }
        objects
    }

    fn check_object(&self, history: &History, object: &ObjectSessions) -> Vec<Anomaly> {
        let mut anomalies = Vec::new();
        for guarantee in Guarantee::ALL {
            let name = guarantee.name();
            let mut graph = object.known(self.real_time);
            object.add_guarantee(guarantee, &mut graph);
            let Some(mut operations) = graph.cycle() else { continue };
            operations.sort_unstable();
            operations.dedup();
            let explainer = OpExplainer::new(history, object.key, "nil".to_owned());
            anomalies.push(explainer.listing(name, &operations, |_, list| {
                format!(
                    "No order of the versions of {} satisfies the guarantee \"{name}\". Each of these operations requires \
                     one version to come before another, by the guarantee or by what it read and wrote, and together they \
                     form a cycle: {list}.",
                    object.key
                )
            }));
        }
        anomalies
    }
}

impl Checker for Sessions {
    fn name(&self) -> &'static str {
        "sessions"
    }

    fn check(&self, history: &History, budget: &Budget) -> Report {
        let objects = Sessions::objects(history);
        let mut anomalies = Vec::new();
        let mut unchecked: BTreeMap<&str, usize> = BTreeMap::new();
        for object in &objects {
            let reason = match object.versions.ambiguous {
                Some(reason) => reason,
                None if budget.is_over() => "the time was up (--time-budget)",
                None => {
                    anomalies.extend(self.check_object(history, object));
                    continue;
                }
            };
            *unchecked.entry(reason).or_default() += 1;
        }
        anomalies.extend(unwritten_reads(history, &[CallKind::Read, CallKind::Cas, CallKind::Elements]));
        let skipped: usize = unchecked.values().sum();
        let checked = objects.len() - skipped;
        let summary = format!("{checked} objects satisfy each guarantee separately");
        let names = Guarantee::ALL.map(Guarantee::name);
        let mut report = if !anomalies.is_empty() {
            let violated: Vec<&str> = names
                .into_iter()
                .chain([GARBAGE_READ, ABORTED_READ])
                .filter(|name| anomalies.iter().any(|anomaly| anomaly.name == *name))
                .collect();
            Report::invalid(self.name(), violated.join(", "), anomalies.clone())
        } else if !objects.iter().any(ObjectSessions::has_reads) {
            Report::unknown(self.name(), hints::too_little("vacuous: no read succeeded"))
        } else if skipped == 0 {
            Report::valid(self.name(), summary)
        } else {
            let reasons = unchecked.iter().map(|(reason, count)| format!("{count} because {reason}"));
            let reasons = joined(reasons, ", ");
            let why = format!(
                "{skipped} objects were not checked: {reasons}; use registers or lists, and no value twice"
            );
            Report::unknown(self.name(), why)
        };
        for name in names {
            let count = anomalies.iter().filter(|anomaly| anomaly.name == name).count();
            report = report.measure(&format!("objects that violate {name}"), count);
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use history::{Rng, text};

    fn violated(script: &str) -> Vec<String> {
        let report = Sessions::default().report(&text::parse(script).unwrap());
        assert_eq!(report.verdict == Verdict::Invalid, !report.anomalies.is_empty());
        report.anomalies.into_iter().map(|anomaly| anomaly.name).collect()
    }

    #[test]
    fn each_guarantee_can_be_violated_alone() {
        let none: [&str; 0] = [];
        assert_eq!(violated("A:w1[0,1]; A:rnil[2,3]"), ["read your writes"]);
        assert_eq!(violated("A:w1[0,1]; B:r1[2,3]; B:rnil[4,5]"), ["monotonic reads"]);
        assert_eq!(violated("A:w1[0,1]; A:w2[2,3]; B:w2[4,5]; B:r1[6,7]"), none, "a value is written twice");
        assert_eq!(violated("A:w1[0,1]; A:w2[2,3]; B:cas(2,3)[4,5]; C:cas(3,1)[6,?]"), none);
        assert_eq!(violated("A:w2[0,1]; A:w3[2,3]; B:cas(3,4)[4,5]; B:r2[6,7]"), none);
        assert_eq!(violated("A:r1[0,1]; A:w2[2,3]; B:cas(2,1)[4,5]"), ["writes follow reads"]);
        assert_eq!(violated("A:w1[0,1]; A:w2[2,3]; B:cas(2,1)[4,5]"), none, "written twice");
        assert_eq!(
            violated("A:w1[0,1]; A:w2[2,3]; A:r2[4,5]; A:r1[6,7]"),
            ["read your writes"],
            "an older version of its own"
        );
    }

    #[test]
    fn a_read_returns_only_what_may_have_been_written() {
        assert_eq!(violated("A:w1; B:r7"), [GARBAGE_READ]);
        assert_eq!(violated("A:app1; B:r{7,1}"), [GARBAGE_READ]);
        assert_eq!(violated("A:w1[0,1]!; B:r1[2,3]"), [ABORTED_READ]);
    }

    #[test]
    fn objects_without_an_order_of_versions_are_unknown() {
        for (text, reason) in [
            ("A:add1; A:add2; B:r{1,2}; B:r{2,1}", "1 because the elements of a set have no order"),
            ("A:app1; A:app2; B:r{1,2}; B:r{1,2,1}", "1 because a list contains an element twice"),
            ("A:w1; A:w1; B:r1", "1 because a value was written twice"),
        ] {
            let report = Sessions::default().report(&text::parse(text).unwrap());
            assert_eq!((report.verdict, report.anomalies.len()), (Verdict::Unknown, 0), "{text}: {report:?}");
            assert!(report.summary.contains(reason), "{}", report.summary);
        }
    }

    /// A guarantee holds if some order of the versions satisfies it.
    #[test]
    fn random_sessions_agree_with_the_definition() {
        let all = (0..256usize).map(|code| [0, 2, 4, 6].map(|shift| 1 + (code >> shift & 3)));
        let orders: Vec<[usize; 4]> = all.filter(|ages| (1..=4).all(|age| ages.contains(&age))).collect();
        let mut rng = Rng::new(7);
        for _ in 0..5_000 {
            // Whether each operation of a client is a write, and its version. The initial version is 0.
            let mut clients: [Vec<(bool, usize)>; 2] = [Vec::new(), Vec::new()];
            let mut script = Vec::new();
            let mut written = 0;
            for _ in 0..9 {
                let client = rng.below(2) as usize;
                let writes = written < 4 && rng.permille(500);
                written += usize::from(writes);
                let version = if writes { written } else { rng.below(5) as usize };
                clients[client].push((writes, version));
                let value = if version == 0 { "nil".to_owned() } else { version.to_string() };
                script.push(format!("{}:{}{value}", ["A", "B"][client], if writes { "w" } else { "r" }));
            }
            let holds = |guarantee: usize, order: &[usize; 4]| {
                let age = |version: usize| if version == 0 { 0 } else { order[version - 1] };
                let allows = |one: (bool, usize), then: (bool, usize)| match (guarantee, one.0, then.0) {
                    (0, true, false) | (1, false, false) => age(one.1) <= age(then.1),
                    (2, true, true) | (3, false, true) => age(one.1) < age(then.1),
                    _ => true,
                };
                let allows_all = |ops: &[(bool, usize)], then| ops.iter().all(|one| allows(*one, then));
                clients.iter().all(|ops| (0..ops.len()).all(|at| allows_all(&ops[..at], ops[at])))
            };
            let is_violated = |guarantee: &usize| !orders.iter().any(|order| holds(*guarantee, order));
            let expected: Vec<&str> =
                (0..4).filter(is_violated).map(|guarantee| Guarantee::ALL[guarantee].name()).collect();
            let script = script.join("; ");
            // Some of the versions that are read may not be written.
            let mut found = violated(&script);
            found.retain(|name| name != GARBAGE_READ);
            assert_eq!(found, expected, "{script}");
        }
    }

    #[test]
    fn a_client_that_always_reads_its_first_write_needs_few_edges() {
        let access = |saw, wrote, invoked| Access { saw, wrote, invoked, returned: Some(invoked + 1) };
        let count = 1_000;
        let pair =
            |version| [access(None, Some(version), 4 * version), access(Some(1), None, 4 * version + 2)];
        let accesses: Vec<Access> = (1..=count).flat_map(pair).collect();
        let mut graph = VersionGraph { newer: vec![Vec::new(); 1 + count as usize] };
        read_your_writes(&accesses, &mut graph);
        let edges: usize = graph.newer.iter().map(Vec::len).sum();
        assert!(edges < 30 * count as usize, "{edges}");
    }

    #[test]
    fn initial_values_are_older_than_all_others() {
        let start = "p4294967295:w0[0,1]; A:w1[2,3]; ";
        assert_eq!(violated(&format!("{start}A:r0[4,5]")), ["read your writes"]);
        assert_eq!(violated(&format!("{start}B:r1[4,5]; B:r0[6,7]")), ["monotonic reads"]);
        assert!(violated(&format!("{start}B:r0[4,5]; B:r1[6,7]")).is_empty());
    }

    #[test]
    fn one_client_may_read_late_what_another_wrote() {
        let none: [&str; 0] = [];
        assert_eq!(violated("A:w1[0,1]; B:rnil[2,3]; B:r1[4,5]; A:w2[6,7]; B:r1[8,9]; A:r2[10,11]"), none);
        assert_eq!(violated("A:w1[0,1]; B:w2[2,3]; A:r2[4,5]; B:r1[6,7]"), ["read your writes"]);
    }

    #[test]
    fn the_real_time_order_of_writes_finds_more_violations() {
        let history = text::parse("A:w1[0,1]; A:w2[2,3]; B:r2[4,5]; B:r1[6,7]").unwrap();
        let verdict = |real_time| Sessions { real_time }.report(&history).verdict;
        assert_eq!(verdict(false), Verdict::Valid, "the order of the writes is open");
        assert_eq!(verdict(true), Verdict::Invalid);
    }
}
