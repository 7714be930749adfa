//! Which injected fault explains the exit of a node.
//!
//! A fault explains an exit only if it has reached that node, and only for as long as it can act on the
//! process that exits:
//!
//! * A failing disk explains exits until its repair. A process that ran during the errors may notice them a
//!   moment later. One that was started after the repair has seen none.
//! * Damage stays in the files, unless its repair restores them. It explains that a node does not start, and
//!   an exit that names it.
//! * A memory limit explains a SIGKILL, with which the kernel enforces it, and nothing else.
//!
//! A *request* is the event that asks for a fault or a repair, and its result is *reported* in a later event.
//! A *moment* is [`REACTION_TIME`], extended while the process is paused or lacks CPU time.

use super::losses::Losses;
use crate::faults::{ExitCause, FaultSpan, expected_exits, fault_requests};
use history::{Event, Fault, FaultKind, History, NodeId, Pressure, Time};
use std::time::Duration;

/// The signal of `abort`, with which programs end after a fatal error.
const SIGABRT: u32 = 6;
/// The signal with which the kernel ends a process that exceeds its memory limit.
const SIGKILL: u32 = 9;

/// How long after a process was killed its exit may be noticed.
pub(super) const NOTICE_DELAY: Duration = Duration::from_secs(1);
/// How long a running process may take to exit because of an error.
const REACTION_TIME: Duration = Duration::from_secs(3);

/// Words with which programs report the errors of a disk, in lower case.
const DISK_ERRORS: [&str; 5] = ["input/output error", "i/o error", "no space left", "eio:", "enospc"];
/// Words with which programs report damaged files, in lower case.
const DAMAGE_ERRORS: [&str; 4] = ["corrupt", "damage", "checksum", "crc"];

/// The end of a process that no kill had requested.
pub(super) struct Exit<'h> {
    pub index: usize,
    pub time: Time,
    pub node: NodeId,
    /// Its exit status, and after a semicolon the end of its log.
    pub how: &'h str,
}

impl Exit<'_> {
    /// Returns the exit status. The log tail, which may contain anything, comes after it.
    pub fn status(&self) -> &str {
        self.how.split(';').next().unwrap_or(self.how)
    }

    pub fn signal(&self) -> Option<u32> {
        number_after(self.status(), "signal")
    }

    /// Returns whether the program exited or aborted by itself, and its status or log tail contains one of
    /// these words.
    fn reports(&self, words: &[&str]) -> bool {
        let how = self.how.to_ascii_lowercase();
        self.signal().is_none_or(|signal| signal == SIGABRT) && words.iter().any(|word| how.contains(word))
    }
}

/// Returns the first number after `word`: 6 in `killed by signal: 6 (SIGABRT)`.
pub(super) fn number_after(text: &str, word: &str) -> Option<u32> {
    let rest = &text[text.find(word)? + word.len()..];
    let digits = rest.trim_start_matches(|c: char| !c.is_ascii_digit());
    let end = digits.find(|c: char| !c.is_ascii_digit()).unwrap_or(digits.len());
    digits[..end].parse().ok()
}

/// What the faults of a run have to do with an exit.
pub(super) enum Explanation {
    /// A fault explains it.
    Fault(ExitCause),
    /// An earlier fault may have caused it, but nothing shows that. The text says which.
    Perhaps(&'static str),
}

/// The faults and repairs of a run that were not skipped, in the order of their requests.
pub(super) struct Injections<'h> {
    history: &'h History,
    requests: Vec<FaultSpan<'h>>,
    /// The events in which nodes exit.
    exits: Vec<(usize, NodeId)>,
}

/// What the history shows about the process that exits.
struct Process {
    /// The event of the previous exit on the same node, unless a kill came after that exit.
    exit_before: Option<usize>,
    /// The earliest event at which it may have been started.
    born: usize,
    /// Whether it may have exited before it was ready.
    is_starting: bool,
    /// Whether its start was reported a moment before its exit.
    is_young: bool,
}

impl<'h> Injections<'h> {
    pub fn of(history: &'h History) -> Injections<'h> {
        let mut requests = fault_requests(history);
        requests.retain(|request| !request.is_skipped());
        let exits = history.entries().iter().enumerate().filter_map(|(index, entry)| match entry.event {
            Event::Died { node, .. } => Some((index, node)),
            _ => None,
        });
        Injections { history, requests, exits: exits.collect() }
    }

    /// Returns `None` if no fault has anything to do with an exit.
    pub fn explain(&self, exit: &Exit<'_>) -> Option<Explanation> {
        let process = self.process(exit);
        let explanations =
            [self.by_disk(exit, &process), self.by_damage(exit, &process), self.by_limit(exit)];
        // A certain explanation is preferred, because `false` sorts before `true`.
        explanations
            .into_iter()
            .flatten()
            .min_by_key(|explanation| matches!(explanation, Explanation::Perhaps(_)))
    }

    /// Returns what a power cut before an exit has taken from its node, and whether the node has run well
    /// since. Of several power cuts, returns the first with losses from which the node has not recovered, or
    /// else the last.
    pub fn power_cut_before(&self, exit: &Exit<'_>) -> Option<(Losses<'h>, bool)> {
        let reported = self.before(exit).iter().filter(|request| is_reported_before(request, exit.index));
        let mut cuts = reported.filter_map(|request| Losses::of(request, exit.node));
        let last = cuts.next_back()?;

        let recovery = self.last_recovery(exit);
        let cut = cuts.find(|cut| cut.files.is_some() && Some(cut.requested_at) >= recovery).unwrap_or(last);
        let has_recovered = Some(cut.requested_at) < recovery;
        Some((cut, has_recovered))
    }

    /// Returns the last request before an exit that has started its node for longer than a moment.
    fn last_recovery(&self, exit: &Exit<'_>) -> Option<usize> {
        let start = self.before(exit).iter().rfind(|request| {
            request.is_installed() && restarts(request.fault, exit.node) && self.has_lasted(request, exit)
        })?;
        Some(start.requested_at)
    }

    /// Returns whether the process that `start` has started on the node of an exit ran for longer than a
    /// moment.
    fn has_lasted(&self, start: &FaultSpan<'h>, exit: &Exit<'_>) -> bool {
        let kills = self.before(exit).iter().filter(|request| stops(request.fault, exit.node));
        let ends = kills.map(|kill| kill.requested_at).chain(self.exits_of(exit.node));
        let end = ends.filter(|at| *at > start.requested_at).min().unwrap_or(exit.index);
        self.history.entries()[end].time > self.reaction_end(exit, self.reported(start))
    }

    /// Returns the events in which a node exits.
    fn exits_of(&self, node: NodeId) -> impl DoubleEndedIterator<Item = usize> {
        self.exits.iter().filter(move |(_, exited)| *exited == node).map(|(at, _)| *at)
    }

    /// Explains an exit by the last disk fault on its node.
    fn by_disk(&self, exit: &Exit<'_>, process: &Process) -> Option<Explanation> {
        let explained = Some(Explanation::Fault(ExitCause::FailingDisk));
        let fault = self.causes(exit, ExitCause::FailingDisk).next_back()?;
        let Some(repair) = self.repair_of(fault, exit) else { return explained };

        let has_seen_errors = process.born < repair.requested_at;
        if has_seen_errors {
            let is_reaction = exit.time <= self.reaction_end(exit, self.reported(repair));
            if is_reaction || exit.reports(&DISK_ERRORS) {
                return explained;
            }
            return Some(Explanation::Perhaps("the disk errors that the process had before"));
        }

        // The process began after the repair, so only files that the errors left behind can affect it. They
        // are suspected if it exits during its start, and the repair started it or its predecessor exited
        // too.
        let is_first_start = process.born == repair.requested_at || process.exit_before.is_some();
        let left_files = Explanation::Perhaps("files that disk errors had left incomplete");
        if process.is_starting && is_first_start { Some(left_files) } else { None }
    }

    /// Explains an exit by the last file corruption on its node whose files were not restored.
    fn by_damage(&self, exit: &Exit<'_>, process: &Process) -> Option<Explanation> {
        let fault =
            self.causes(exit, ExitCause::CorruptedData).rfind(|fault| !self.is_restored(fault, exit))?;
        let is_in_force = self.repair_of(fault, exit).is_none();
        if is_in_force || process.is_starting || process.is_young || exit.reports(&DAMAGE_ERRORS) {
            Some(Explanation::Fault(ExitCause::CorruptedData))
        } else {
            Some(Explanation::Perhaps("the damage to its data, with which it had started"))
        }
    }

    /// Explains an exit by the last memory limit on its node.
    fn by_limit(&self, exit: &Exit<'_>) -> Option<Explanation> {
        let fault = self.causes(exit, ExitCause::MemoryLimit).next_back()?;
        let lifted = self.repaired_at(fault, exit);
        let is_enforced = exit.signal() == Some(SIGKILL) && exit.time <= lifted + NOTICE_DELAY;
        if is_enforced { Some(Explanation::Fault(ExitCause::MemoryLimit)) } else { None }
    }

    /// Returns whether the repair of some damage had restored the files before an exit. A repair restores
    /// them only if the node failed to start with them: it exited between the request of the damage and its
    /// result. Bit rot is never restored.
    fn is_restored(&self, damage: &FaultSpan<'h>, exit: &Exit<'_>) -> bool {
        let Some((reported, _)) = damage.result else { return false };
        if damage.is_rot() {
            return false;
        }
        let Some(repair) = self.repair_of(damage, exit) else { return false };
        let is_repaired =
            repair.requested_at > reported && repair.is_installed() && is_reported_before(repair, exit.index);
        let during_start = damage.requested_at..reported;
        is_repaired && self.exits_of(exit.node).any(|at| during_start.contains(&at))
    }

    /// Determines when the exiting process was started: by the first request that may have started its node
    /// after the previous process ended.
    fn process(&self, exit: &Exit<'_>) -> Process {
        let exit_before = self.exits_of(exit.node).rfind(|at| *at < exit.index);
        // The exit of a process that crashed just before a kill is recorded before the result of that kill.
        let kill = self.before(exit).iter().rfind(|request| {
            request.is_installed()
                && is_reported_before(request, exit.index)
                && stops(request.fault, exit.node)
        });
        let last_end = exit_before.max(kill.map(|kill| kill.requested_at)).unwrap_or(0);

        let starts: Vec<&FaultSpan<'h>> = self
            .before(exit)
            .iter()
            .filter(|request| !is_reported_before(request, last_end) && may_start(request.fault, exit.node))
            .collect();
        // The first process of a node was started before the run.
        let first = if last_end > 0 { starts.first() } else { None };
        Process {
            exit_before: exit_before.filter(|at| *at == last_end),
            born: first.map_or(last_end, |start| start.requested_at),
            is_starting: first.is_some() && starts.iter().any(|start| !is_reported_before(start, exit.index)),
            is_young: first.is_some_and(|start| exit.time <= self.reaction_end(exit, self.reported(start))),
        }
    }

    /// Returns until when a process may exit because of an error that it got by the time `error`. It cannot
    /// do so while it is paused or lacks CPU time.
    fn reaction_end(&self, exit: &Exit<'_>, error: Time) -> Time {
        let mut end = error + REACTION_TIME;
        for request in self.before(exit) {
            if holds_up(request.fault, exit.node) && self.history.entries()[request.requested_at].time <= end
            {
                end = end.max(self.repaired_at(request, exit) + REACTION_TIME);
            }
        }
        end
    }

    /// Returns when the repair of a fault before an exit was reported; [`Time::NEVER`] if it was not.
    fn repaired_at(&self, fault: &FaultSpan<'h>, exit: &Exit<'_>) -> Time {
        self.repair_of(fault, exit).map_or(Time::NEVER, |repair| self.reported(repair))
    }

    /// Returns the requests before an exit.
    fn before(&self, exit: &Exit<'_>) -> &[FaultSpan<'h>] {
        &self.requests[..self.requests.partition_point(|request| request.requested_at < exit.index)]
    }

    /// Returns the faults before an exit that gave its node this cause.
    fn causes(&self, exit: &Exit<'_>, cause: ExitCause) -> impl DoubleEndedIterator<Item = &FaultSpan<'h>> {
        let node = exit.node;
        self.before(exit).iter().filter(move |request| {
            expected_exits(request.fault)
                .is_some_and(|(expected, nodes)| expected == cause && nodes.contains(&node))
        })
    }

    /// Returns the first request before an exit that repairs or replaces a fault on its node. A doubtful
    /// repair counts, because a repair is doubtful whenever a node that it starts exits again.
    fn repair_of(&self, fault: &FaultSpan<'h>, exit: &Exit<'_>) -> Option<&FaultSpan<'h>> {
        let before = self.before(exit);
        let later = &before[before.partition_point(|request| request.requested_at <= fault.requested_at)..];
        let kind = fault.fault.kind();
        later.iter().filter(|request| request.fault.kind() == kind).find(|request| match request.fault {
            Fault::Resume { nodes } | Fault::Sicken { nodes, .. } | Fault::Press { nodes, .. } => {
                nodes.contains(&exit.node)
            }
            other => matches!(other, Fault::Repair { .. }),
        })
    }

    /// Returns when the result of a request was reported; [`Time::NEVER`] if it was not.
    fn reported(&self, request: &FaultSpan<'h>) -> Time {
        request.result.map_or(Time::NEVER, |(at, _)| self.history.entries()[at].time)
    }
}

fn is_reported_before(request: &FaultSpan<'_>, index: usize) -> bool {
    request.result.is_some_and(|(at, _)| at < index)
}

/// Returns whether a fault starts a node, or repairs a crash or a kill.
fn restarts(fault: &Fault, node: NodeId) -> bool {
    match fault {
        Fault::Start { nodes } => nodes.contains(&node),
        _ => matches!(fault, Fault::Repair { kind: FaultKind::Crash | FaultKind::Kill }),
    }
}

/// Returns whether a fault pauses a node or takes CPU time from it.
fn holds_up(fault: &Fault, node: NodeId) -> bool {
    match fault {
        Fault::Pause { nodes }
        | Fault::Press { nodes, pressure: Pressure::Freeze | Pressure::Cpu { .. } } => nodes.contains(&node),
        _ => false,
    }
}

/// Returns whether a fault ends the process of a node.
fn stops(fault: &Fault, node: NodeId) -> bool {
    match fault {
        Fault::Kill { nodes } | Fault::Terminate { nodes } | Fault::Crash { nodes, .. } => {
            nodes.contains(&node)
        }
        _ => damages(fault, node),
    }
}

/// Returns whether a fault damages the files of a node, for which it kills the node and starts it again.
fn damages(fault: &Fault, node: NodeId) -> bool {
    matches!(fault, Fault::Damage { nodes, .. } if nodes.contains(&node))
}

/// Returns whether a fault or a repair may start a node that is down.
fn may_start(fault: &Fault, node: NodeId) -> bool {
    match fault {
        Fault::Start { nodes } | Fault::Members { join: nodes, .. } => nodes.contains(&node),
        Fault::Repair { kind } => matches!(
            kind,
            FaultKind::Kill
                | FaultKind::Crash
                | FaultKind::Disk
                | FaultKind::Pressure
                | FaultKind::Damage
                | FaultKind::Members
        ),
        _ => damages(fault, node),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict::{self, Invalid, Unknown, Valid};
    use crate::testing::installed;
    use crate::{Checker, UnexpectedExits};
    use history::{DiskFault, Evidence, FileCorruption, Injection, Phase};

    const ABORT: &str = "signal: 6 (SIGABRT); last log line: assertion failed";
    const GIVES_UP: &str = "exit status: 1; last log line: cannot write";
    const KILLED: &str = "signal: 9 (SIGKILL)";

    /// A history in which n1 exits.
    #[derive(Clone)]
    struct Run(History, Time);

    impl Run {
        fn new() -> Run {
            Run(History::new(), Time::ZERO).with(Event::Phase(Phase::Main))
        }

        fn with(mut self, event: Event) -> Run {
            self.1 = self.1 + Duration::from_millis(1);
            self.0.push(self.1, event).unwrap();
            self
        }

        fn wait(self, seconds: u64) -> Run {
            Run(self.0, self.1 + Duration::from_secs(seconds))
        }

        fn request(self, fault: &Fault) -> Run {
            self.with(Event::Inject(Box::new(fault.clone())))
        }

        fn report(self, fault: &Fault, result: Injection) -> Run {
            self.with(Event::Injected { fault: Box::new(fault.clone()), result: Box::new(result) })
        }

        fn inject(self, fault: &Fault) -> Run {
            self.request(fault).report(fault, installed())
        }

        fn exit(self, how: &str) -> Run {
            self.with(Event::Died { node: NodeId(1), how: how.to_owned() })
        }

        fn verdict(&self) -> Verdict {
            UnexpectedExits.report(&self.0).verdict
        }

        /// Returns the verdict if the node exits after so many seconds.
        fn after(&self, seconds: u64, how: &str) -> Verdict {
            self.clone().wait(seconds).exit(how).verdict()
        }
    }

    fn n1() -> Vec<NodeId> {
        vec![NodeId(1)]
    }

    fn errors() -> Fault {
        Fault::Sicken { nodes: n1(), illness: DiskFault::WriteErrors }
    }

    fn flip() -> Fault {
        Fault::Damage { nodes: n1(), damage: FileCorruption::FlipBit { file: None } }
    }

    #[test]
    fn a_process_that_started_after_the_repair_of_its_disk_has_no_excuse() {
        let faulty = Run::new().inject(&errors());
        let repair = errors().repair();
        let kill = Fault::Kill { nodes: n1() };
        let noticed_late = faulty.clone().request(&repair).exit(GIVES_UP).report(&repair, installed());
        for run in [
            faulty.clone().exit(GIVES_UP).inject(&repair),
            noticed_late,
            faulty.clone().inject(&repair).exit(GIVES_UP).inject(&repair),
            faulty.clone().inject(&kill).inject(&repair).inject(&kill.repair()),
        ] {
            assert_eq!([run.verdict(), run.after(0, ABORT), run.after(7, ABORT)], [Valid, Invalid, Invalid]);
        }

        let starting = faulty.exit(GIVES_UP).request(&repair).exit(ABORT);
        let failed = starting.report(&repair, Injection::Doubtful("n1 has exited".to_owned()));
        assert_eq!(failed.verdict(), Unknown, "the errors may have left its files incomplete");
        assert_eq!(failed.inject(&repair).after(7, ABORT), Invalid);
    }

    /// Follows the process of a node through each sequence of five steps.
    #[test]
    fn an_exit_is_excused_exactly_if_its_process_has_just_met_a_fault() {
        let memory = Fault::Press { nodes: n1(), pressure: Pressure::Memory { spare_kib: 1 } };
        let kill = Fault::Kill { nodes: n1() };
        let other_kill = Fault::Kill { nodes: vec![NodeId(2)] };
        for (fault, how) in [(errors(), ABORT), (memory, KILLED)] {
            for steps in (0..6_u32.pow(5)).map(|it| [0, 1, 2, 3, 4].map(|place| it / 6_u32.pow(place) % 6)) {
                let mut run = Run::new();
                let mut is_in_force = false;
                let mut is_recent = false;
                for step in steps {
                    run = match step {
                        0 => run.inject(&fault),
                        1 => run.inject(&fault.repair()),
                        2 => run.request(&fault).report(&fault, Injection::Skipped("no".to_owned())),
                        3 => run.inject(&other_kill).inject(&other_kill.repair()),
                        4 => run.inject(&kill).inject(&kill.repair()),
                        _ => run.wait(10),
                    };
                    is_in_force = step == 0 || is_in_force && step != 1;
                    is_recent = is_in_force || is_recent && step < 4;
                }
                // An exit right after a kill may be that kill, noticed late.
                let is_after_kill = how == KILLED && steps.iter().rfind(|it| **it >= 4) == Some(&4);
                assert!(is_after_kill || (run.after(0, how) == Valid) == is_recent, "{fault}: {steps:?}");
            }
        }
    }

    #[test]
    fn a_process_that_had_disk_errors_may_react_after_their_repair() {
        let faulty = Run::new().inject(&errors());
        let kill = Fault::Kill { nodes: n1() };
        assert_eq!(faulty.after(60, ABORT), Valid);

        let slow = Fault::Sicken { nodes: n1(), illness: DiskFault::SlowSyncs { delay_ms: 5 } };
        for run in [
            faulty.clone().inject(&errors().repair()),
            faulty.clone().inject(&slow),
            faulty.clone().inject(&kill).inject(&kill.repair()).inject(&errors().repair()),
        ] {
            assert_eq!([run.after(2, GIVES_UP), run.after(7, ABORT)], [Valid, Unknown]);
            assert_eq!(run.after(7, "exit status: 1; last log line: fsync: Input/output error"), Valid);
            assert_eq!(run.after(7, "signal: 11; last log line: fsync: Input/output error"), Unknown);
        }

        let pause = Fault::Pause { nodes: n1() };
        let resumed = faulty.inject(&pause).inject(&errors().repair()).wait(30).inject(&pause.repair());
        assert_eq!([resumed.after(1, GIVES_UP), resumed.after(7, GIVES_UP)], [Valid, Unknown]);
    }

    #[test]
    fn faults_that_were_skipped_or_concern_something_else_explain_nothing() {
        let memory = Fault::Press { nodes: n1(), pressure: Pressure::Memory { spare_kib: 1 } };
        let skipped =
            |fault: &Fault| Run::new().request(fault).report(fault, Injection::Skipped("no".to_owned()));
        assert_eq!([errors(), flip()].map(|fault| skipped(&fault).after(0, ABORT)), [Invalid; 2]);
        assert_eq!(skipped(&memory).after(0, KILLED), Unknown);

        for fault in [
            Fault::custom("compact", n1()),
            Fault::Members { join: n1(), leave: Vec::new() },
            Fault::Kill { nodes: n1() },
            Fault::Damage { nodes: vec![NodeId(2)], damage: FileCorruption::Rot { file: None } },
        ] {
            assert_eq!(Run::new().inject(&fault).after(0, ABORT), Invalid, "{fault}");
        }
        assert_eq!(Run::new().exit(ABORT).inject(&errors()).verdict(), Invalid);
    }

    #[test]
    fn faults_of_services_and_of_the_user_change_no_verdict() {
        let lookups = Fault::Dns { nodes: n1(), variant: history::DnsFault::Fail };
        let kill = Fault::Kill { nodes: n1() };
        let damaged = Run::new().inject(&flip()).inject(&flip().repair()).wait(60);
        let restarted = Run::new().inject(&errors()).exit(GIVES_UP).inject(&errors().repair()).wait(60);
        let killed = Run::new().inject(&errors()).inject(&kill);

        for fault in [
            lookups,
            Fault::Thread { nodes: n1() },
            Fault::custom("backup", n1()),
            Fault::custom("damage", n1()),
        ] {
            for (run, verdict) in [(&damaged, Unknown), (&restarted, Invalid)] {
                let begun = run.clone().request(&fault);
                let done = run.clone().inject(&fault);
                let repairing = done.clone().request(&fault.repair());
                assert_eq!(
                    [run, &begun, &done, &repairing].map(|it| it.after(0, ABORT)),
                    [verdict; 4],
                    "{fault}"
                );
            }

            // The node is down during this fault, so its next process has seen no errors of the disk.
            let later = killed.clone().inject(&fault).inject(&errors().repair()).inject(&kill.repair());
            assert_eq!(later.after(1, ABORT), Invalid, "{fault}");
        }
    }

    #[test]
    fn an_exit_names_the_power_cut_before_it_and_is_of_its_own_kind_if_that_took_the_first_start() {
        const IDENTITY: &str = ", data lost in id, unsynced since the first start: id";
        let crash = Fault::Crash { nodes: vec![NodeId(11), NodeId(1)], unsynced: None };
        let cut = |run: Run, files: &str| {
            let part =
                |node, files| format!("{node}: process 7 was killed; 1 file lost (disk model ext4{files})");
            let evidence = Evidence::from([part("n11", IDENTITY), part("n1", files)].join("; "));
            run.request(&crash).report(&crash, Injection::Installed(evidence)).inject(&crash.repair())
        };

        for (run, is_own_kind, words) in [
            (cut(Run::new(), IDENTITY), true, "data lost in id"),
            (cut(cut(Run::new(), IDENTITY), ""), true, "data lost in id"),
            (cut(Run::new(), IDENTITY).wait(9), false, "data lost in id"),
            (cut(cut(Run::new(), IDENTITY).wait(9), ", data lost in log"), false, ": data lost in log."),
            (cut(Run::new(), ""), false, ": no completed write was lost,"),
            (
                cut(Run::new(), "); n1 was about to write to log; (x"),
                false,
                ": it was about to write to log,",
            ),
        ] {
            let report = UnexpectedExits.report(&run.exit(ABORT).0);
            let anomaly = &report.anomalies[0];
            assert_eq!(anomaly.name != "unexpected exit", is_own_kind, "{anomaly:?}");
            assert!(anomaly.story.contains(words), "{anomaly:?}");
        }
    }

    #[test]
    fn damage_explains_exits_while_it_is_in_the_files() {
        let refused = |damage: &Fault| Run::new().request(damage).exit(ABORT).report(damage, installed());
        let restored = refused(&flip()).inject(&flip().repair());
        assert_eq!([restored.verdict(), restored.after(7, ABORT)], [Valid, Invalid]);

        let rot = Fault::Damage { nodes: n1(), damage: FileCorruption::Rot { file: None } };
        let start = Fault::Start { nodes: n1() };
        assert_eq!(refused(&rot).inject(&rot.repair()).wait(60).request(&start).after(9, ABORT), Valid);

        // It has started with the damage, so nothing is restored.
        let serving = Run::new().inject(&flip()).inject(&flip().repair());
        assert_eq!([serving.after(1, ABORT), serving.after(7, ABORT)], [Valid, Unknown]);
        assert_eq!(serving.after(60, "exit status: 2; last log line: Checksum mismatch in block 7"), Valid);
        assert_eq!(
            serving.wait(60).inject(&Fault::Kill { nodes: n1() }).inject(&start).after(1, ABORT),
            Valid
        );
    }
}
