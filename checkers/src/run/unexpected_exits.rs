//! Unexpected exits: did a node end that no fault had stopped?
//!
//! A node that exits by itself has failed, whatever its clients saw: it crashed, gave up, or simply stopped.
//! But some exits have causes outside the program. A SIGKILL that was not injected is most often the kernel,
//! out of memory; a SIGTERM comes from a person or a service manager; and a node that reports a full disk or
//! a port in use was stopped by its environment. Those make the verdict unknown, not invalid.
//!
//! Some exits follow from injected faults, and are only counted, like those of killed nodes: [`causes`]
//! decides which. If an earlier fault may or may not be the cause, the verdict is unknown.

mod causes;
mod losses;

use crate::checker::SelectiveChecker;
use crate::faults::ExitCause;
use crate::{Anomaly, Budget, Checker, OnlineChecker, Report};
use causes::{Exit, Explanation, Injections, number_after};
use history::{Event, History, NodeId, Phase};
use std::collections::BTreeMap;
use std::fmt::Write;

/// Reports nodes that crashed or exited although no fault had stopped them. Returns unknown if an exit may
/// have had a cause outside the program, such as a full disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct UnexpectedExits;

/// Signals that a process causes by its own errors: SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV,
/// SIGSYS.
const CRASH_SIGNALS: [u32; 7] = [4, 5, 6, 7, 8, 11, 31];

/// What stands in place of the status if a control run has shown that the cluster comes up without this kill.
pub const FAILED_SECOND_START: &str = "the cluster did not come up after a kill during its first start";

/// Error messages that blame the environment, not the program.
const ENVIRONMENT_ERRORS: [&str; 4] =
    ["No space left on device", "Address already in use", "Too many open files", "Cannot allocate memory"];

/// Returns the measure that counts the exits with a cause.
fn measure(cause: ExitCause) -> &'static str {
    match cause {
        ExitCause::FailingDisk => "exits after a disk fault",
        ExitCause::CorruptedData => "exits after file corruption",
        ExitCause::MemoryLimit => "exits under a memory limit",
    }
}

/// Returns whether the program itself is the cause of an exit, as far as its status and log tail show.
fn is_crash(exit: &Exit<'_>) -> bool {
    let environment = ENVIRONMENT_ERRORS.iter().any(|words| exit.how.contains(words));
    let crashed = match exit.signal() {
        _ if exit.how.starts_with(FAILED_SECOND_START) => true,
        Some(signal) => CRASH_SIGNALS.contains(&signal),
        None => number_after(exit.status(), "exit").is_some() || exit.status().contains("panic"),
    };
    crashed && !environment
}

/// Returns the summary of a run without unexpected exits, with the log tails of nodes with damaged data.
fn valid_summary(rejected: &BTreeMap<NodeId, &str>) -> String {
    let mut summary = "no unexpected exits".to_owned();
    for (node, how) in rejected {
        let _ = write!(summary, "; {node} exited after its data was damaged: {how}");
    }
    summary
}

/// Describes an exit that no fault excuses, with the power cut before it.
fn anomaly(exit: &Exit<'_>, injections: &Injections<'_>, history: &History) -> Anomaly {
    let Exit { index, time, node, how } = exit;
    let mut explanation = format!("{node} exited at {time}, and no fault {BEFORE_STATUS}{how}.");
    let Some((losses, has_recovered)) = injections.power_cut_before(exit) else {
        return Anomaly::new("unexpected exit", None, explanation, [*index]);
    };

    let cut = history.entries()[losses.requested_at].time;
    let _ = write!(explanation, "{POWER_CUT} at {cut}: {}.", losses.words());
    let name = if losses.include_first_start() && !has_recovered {
        explanation.push_str(" With `--first-start synced`, the files of the first start survive.");
        "unexpected exit after unsynced first start"
    } else {
        "unexpected exit"
    };
    Anomaly::new(name, None, explanation, [*index])
}

impl Checker for UnexpectedExits {
    fn name(&self) -> &'static str {
        "deaths"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        // At the end of the run the nodes are stopped on purpose.
        let run = history.entries().iter().enumerate();
        let run = run.take_while(|(_, entry)| entry.event != Event::Phase(Phase::Done));
        let exits = run.filter_map(|(index, entry)| match &entry.event {
            Event::Died { node, how } => Some(Exit { index, time: entry.time, node: *node, how }),
            _ => None,
        });

        // Sort the exits: `injected` counts those that faults explain, `rejected` has the last status of each
        // node that exited on damaged data, and `other` has those whose cause is uncertain.
        let mut injected = BTreeMap::new();
        let mut rejected = BTreeMap::new();
        let mut crashes = Vec::new();
        let mut other = Vec::new();
        let injections = Injections::of(history);
        for exit in exits {
            match injections.explain(&exit) {
                Some(Explanation::Fault(cause)) => {
                    *injected.entry(measure(cause)).or_insert(0) += 1;
                    if cause == ExitCause::CorruptedData {
                        rejected.insert(exit.node, exit.how);
                    }
                }
                Some(Explanation::Perhaps(cause)) => other.push((exit, format!("because of {cause}"))),
                None if is_crash(&exit) => crashes.push(exit),
                None => other.push((exit, "for a reason outside the program".to_owned())),
            }
        }

        let report = match (crashes.first(), other.first()) {
            (Some(first), _) => {
                let summary = format!("{} exited unexpectedly: {}", first.node, first.how);
                let anomalies = crashes.iter().map(|exit| anomaly(exit, &injections, history)).collect();
                Report::invalid(self.name(), summary, anomalies)
            }
            (None, Some((Exit { node, time, how, .. }, why))) => {
                Report::unknown(self.name(), format!("{node} exited at {time}, perhaps {why}: {how}"))
            }
            (None, None) => Report::valid(self.name(), valid_summary(&rejected)),
        };
        let mut report = report.measure("unexpected exits", crashes.len() + other.len());
        for (cause, count) in injected {
            report = report.measure(cause, count);
        }
        report
    }

    fn online(&self) -> Option<Box<dyn OnlineChecker + '_>> {
        Some(Box::new(SelectiveChecker::new(self, |event| {
            !matches!(event, Event::Invoke { .. } | Event::Stamped { .. } | Event::Complete { .. })
        })))
    }
}

/// The words before and after the account of an exit in an explanation.
const BEFORE_STATUS: &str = "had stopped it: ";
const POWER_CUT: &str = " It had a power cut";

/// Returns the last log line of a node from the explanation of its exit, or else its status. Users' known
/// findings contain it.
pub fn message_of_exit(explanation: &str) -> &str {
    let parts = explanation.split_once(history::LAST_LOG_LINE).or(explanation.split_once(BEFORE_STATUS));
    let message = parts.map_or("", |(_, message)| message);
    message.split(POWER_CUT).next().unwrap_or(message).trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{fault_events, installed, spaced};
    use causes::NOTICE_DELAY;
    use history::{Fault, Time};
    use std::time::Duration;

    fn checked(how: &str, after: Option<Phase>) -> Verdict {
        let mut history = History::new();
        history.push(Time(0), Event::Phase(Phase::Main)).unwrap();
        if let Some(phase) = after {
            history.push(Time(1), Event::Phase(phase)).unwrap();
        }
        history.push(Time(2), Event::Died { node: NodeId(3), how: how.to_owned() }).unwrap();
        UnexpectedExits.report(&history).verdict
    }

    #[test]
    fn a_crash_or_an_exit_is_invalid() {
        for how in
            ["signal 6; last log line: index out of range", "signal 11", "exit status: 101", "exit status: 0"]
        {
            assert_eq!(checked(how, None), Verdict::Invalid, "{how}");
        }
    }

    #[test]
    fn an_exit_that_may_have_an_outside_cause_is_unknown() {
        for how in
            ["signal 9", "signal 15", "exit status: 1; last log line: No space left on device", "it runs"]
        {
            assert_eq!(checked(how, None), Verdict::Unknown, "{how}");
        }
        assert_eq!(checked("signal 9; last log line: exit 1, panic, signal 11", None), Verdict::Unknown);
    }

    #[test]
    fn a_disk_that_was_made_to_fail_explains_exits_of_its_node_only() {
        use history::DiskFault;
        let checked = |illness, victim| {
            let request = Event::Inject(Box::new(Fault::Sicken { nodes: vec![NodeId(3)], illness }));
            let how = "exit status: 74; last log line: cannot sync it".to_owned();
            let events = [Event::Phase(Phase::Main), request, Event::Died { node: NodeId(victim), how }];
            UnexpectedExits.report(&spaced(1, events)).verdict
        };
        assert_eq!(checked(DiskFault::SyncErrors, 3), Verdict::Valid);
        assert_eq!(checked(DiskFault::SyncErrors, 2), Verdict::Invalid);
        assert_eq!(
            checked(DiskFault::SlowSyncs { delay_ms: 9 }, 3),
            Verdict::Invalid,
            "a slow disk explains no exit"
        );
    }

    #[test]
    fn damaged_data_explains_its_rejection_and_a_memory_limit_only_a_sigkill_until_its_repair() {
        use history::{Fault, FileCorruption, Pressure};
        let nodes = || vec![NodeId(3)];
        let damage = Fault::Damage { nodes: nodes(), damage: FileCorruption::FlipBit { file: None } };
        let memory = Fault::Press { nodes: nodes(), pressure: Pressure::Memory { spare_kib: 1 } };
        let cpu = Fault::Press { nodes: nodes(), pressure: Pressure::Cpu { permille: 1 } };
        let checked_after = |fault: &Fault, repaired: bool, how: &str, after: Duration| {
            let mut events = vec![Event::Phase(Phase::Main), Event::Inject(Box::new(fault.clone()))];
            if repaired {
                events.extend(fault_events(Fault::Repair { kind: fault.kind() }, installed()));
            }
            let mut history = spaced(1, events);
            history.push(Time(4) + after, Event::Died { node: NodeId(3), how: how.to_owned() }).unwrap();
            UnexpectedExits.report(&history).verdict
        };
        let checked = |fault: &Fault, repaired, how: &str| checked_after(fault, repaired, how, NOTICE_DELAY);
        let refuses = "exit status: 65; last log line: damaged at byte 9";
        let panics = "exit status: 101";
        let killed = "signal: 9 (SIGKILL); last log line: none";
        assert_eq!(checked(&damage, false, refuses), Verdict::Valid);
        assert_eq!(
            checked(&damage, true, refuses),
            Verdict::Valid,
            "the repair does not undo what damaged data caused"
        );
        assert_eq!(checked(&memory, false, killed), Verdict::Valid);
        assert_eq!(
            checked_after(&memory, true, killed, Duration::ZERO),
            Verdict::Valid,
            "noticed a moment later"
        );
        assert_eq!(checked(&memory, false, panics), Verdict::Invalid, "a memory limit explains no panic");
        assert_eq!(checked(&memory, true, killed), Verdict::Unknown, "the limit was lifted before");
        assert_eq!(checked(&cpu, false, killed), Verdict::Unknown, "a slow processor explains no SIGKILL");
    }

    #[test]
    fn a_node_that_rejects_damaged_data_is_named_with_its_log_tail() {
        use history::FileCorruption;
        let damage = Fault::Damage { nodes: vec![NodeId(3)], damage: FileCorruption::Rot { file: None } };
        let mut history = spaced(1, [Event::Phase(Phase::Main), Event::Inject(Box::new(damage))]);
        for time in [2, 3] {
            let how = "exit status: 65; last log line: damaged at byte 9".to_owned();
            history.push(Time(time), Event::Died { node: NodeId(3), how }).unwrap();
        }
        let report = UnexpectedExits.report(&history);
        assert_eq!(report.verdict, Verdict::Valid);
        let exited =
            "n3 exited after its data was damaged: exit status: 65; last log line: damaged at byte 9";
        assert_eq!(report.summary, format!("no unexpected exits; {exited}"));
    }

    #[test]
    fn after_the_run_nodes_may_end() {
        assert_eq!(checked("signal 6", Some(Phase::Done)), Verdict::Valid);
        assert_eq!(checked("signal 6", Some(Phase::Final)), Verdict::Invalid);
        assert_eq!(UnexpectedExits.report(&History::new()).verdict, Verdict::Valid);
    }
}
