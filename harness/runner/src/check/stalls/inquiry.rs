//! The end of each run: the system must be ready, serve each class of calls, and return a new write.
//!
//! The calls come after the history, so they change no history. The monitor follows them like all others.

use super::logs::Log;
use super::machine::{self, Machine, PROMPT};
use super::probes::read_of;
use super::{Finding, FreshValues, Stall, Watch};
use checkers::Verdict;
use checkers::progress::{Class, Scope, Sensitivity, Subject, Suspect};
use cluster::{Cluster, ClusterEvent, HarnessError};
use history::{Call, Event, FailReason, FaultKind, Injection, NodeId, Outcome, ProcessId, Time};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The first period for which a log is watched. Each further one is as long as all before it.
const FIRST_PERIOD: Duration = Duration::from_secs(5);
/// How often the machine is measured.
const MEASUREMENTS: u32 = 5;

/// The inquiry into one run, whose last phase is over.
pub struct Inquiry<'r> {
    watch: Watch,
    cluster: &'r mut dyn Cluster,
    stop: &'r AtomicBool,
    /// Whether each node must become ready again.
    pub awaits_nodes: bool,
    /// Whether a read must return what a write has stored.
    pub reads_back: bool,
    /// A write to try if the run has made none.
    pub spare_write: Option<Call>,
    /// The run directory, if the logs of its nodes are searched for endless retries.
    pub logs: Option<&'r Path>,
    /// The nodes for clients, the one that has served last first.
    nodes: Vec<NodeId>,
    /// The client of each node whose last call was served. After a failure, a new client connects.
    clients: BTreeMap<NodeId, ProcessId>,
    exit: Option<String>,
    /// The result of the change of members that it has requested last.
    change: Option<Injection>,
}

/// Why an inquiry does not go on.
enum Halt {
    Stalled(Box<Stall>),
    /// It cannot make further calls, for this reason.
    Aborted(String),
    /// A node has rightly exited when it next used its data, and nothing starts it again.
    Excused,
}

impl From<HarnessError> for Halt {
    fn from(error: HarnessError) -> Halt {
        Halt::Aborted(error.to_string())
    }
}

impl From<Stall> for Halt {
    fn from(stall: Stall) -> Halt {
        Halt::Stalled(Box::new(stall))
    }
}

impl<'r> Inquiry<'r> {
    pub fn new(watch: Watch, cluster: &'r mut dyn Cluster, stop: &'r AtomicBool) -> Inquiry<'r> {
        Inquiry {
            watch,
            nodes: cluster.client_nodes(),
            cluster,
            stop,
            awaits_nodes: false,
            reads_back: false,
            spare_write: None,
            logs: None,
            clients: BTreeMap::new(),
            exit: None,
            change: None,
        }
    }

    /// Returns how the system does not work, or why that is not known. `None` means that it works, that a
    /// fault excuses it, or that the checker of exits keeps the run from passing.
    pub fn run(mut self) -> Option<Finding> {
        if self.watch.has_lost_node(self.cluster)
            && (!self.watch.terms.is_healed || self.watch.exits().verdict != Verdict::Valid)
        {
            return None;
        }
        let overdue = self.watch.overdue.take();
        let mut rest = None;
        let stall = match overdue {
            Some(overdue) if overdue.has_stalled => match self.unready_node() {
                Some(node) => Stall::NotReady(node),
                None => Stall::Failing(overdue.suspect),
            },
            _ => {
                let overdue = overdue.map(|overdue| overdue.suspect);
                match self.try_all() {
                    Err(Halt::Stalled(stall)) => {
                        if matches!(*stall, Stall::Retrying(..)) {
                            rest = self.without_stall(overdue, None).map(Box::new);
                        }
                        *stall
                    }
                    Err(Halt::Aborted(why)) => return self.without_stall(overdue, Some(why)),
                    Ok(()) | Err(Halt::Excused) => return self.without_stall(overdue, None),
                }
            }
        };
        let doubt = self.doubt(&stall);
        Some(Finding { rest, ..self.finding(stall, doubt) })
    }

    /// Returns what is left open although no stall was found. `obstacle` is what has ended the inquiry early.
    fn without_stall(&self, overdue: Option<Suspect>, obstacle: Option<String>) -> Option<Finding> {
        if let Some((suspect, doubt)) = self.undecided(overdue) {
            return Some(self.finding(Stall::Failing(suspect), Some(doubt.to_owned())));
        }
        let why = self.exit.clone().or(obstacle)?;
        Some(self.finding(Stall::Unshown(why), None))
    }

    fn finding(&self, stall: Stall, doubt: Option<String>) -> Finding {
        let nodes = match &stall {
            Stall::NotReady(node) | Stall::Retrying(node, _) | Stall::Unread { node, .. } => vec![*node],
            Stall::Failing(suspect) => suspect.subject.nodes(&self.cluster.client_nodes()),
            Stall::Unfinished(..) => {
                self.cluster.primaries().into_iter().chain(self.nodes.clone()).take(1).collect()
            }
            Stall::Violated(_) | Stall::Unshown(_) => Vec::new(),
        };
        let calm = self.cluster.now().since(self.watch.monitor.calm_since());
        Finding { stall, nodes, calm, doubt, exit: self.exit.clone(), rest: None }
    }

    fn try_all(&mut self) -> Result<(), Halt> {
        if self.watch.terms.is_healed {
            let serving = self.cluster.view().serving;
            let is_any_up = self.nodes.iter().any(|node| serving.contains(node));
            if self.nodes.is_empty() || !is_any_up && self.watch.has_lost_node(self.cluster) {
                return Err(Halt::Aborted("no node for clients is left".to_owned()));
            }
            self.await_nodes()?;
            self.await_subjects()?;
            self.await_end_of_retries()?;
            self.finish_change()?;
        }

        // The calls of the history may suffice to show a stall of those that cannot be tried.
        let Watch { monitor, terms, .. } = &self.watch;
        let mut untried = self.untried_suspects().into_iter();
        match untried.find(|suspect| monitor.has_stalled(&suspect.subject, terms.patience, &self.nodes)) {
            Some(suspect) => Err(Stall::Failing(suspect).into()),
            None => Ok(()),
        }
    }

    /// Returns the subjects that have failed to the end, and whose failure a probe would not prove.
    fn untried_suspects(&self) -> Vec<Suspect> {
        let mut suspects = self.watch.monitor.suspects(self.cluster.now(), Sensitivity::Lasting, &self.nodes);
        suspects.retain(|suspect| !self.watch.terms.can_decide(&suspect.subject.class));
        suspects
    }

    /// Returns a suspect that was neither cleared nor shown to be stalled, with the reason.
    fn undecided(&self, overdue: Option<Suspect>) -> Option<(Suspect, &'static str)> {
        if let Some(suspect) = overdue {
            return Some((suspect, "they were not tried on each node in that time"));
        }
        if let Some(suspect) = self.watch.monitor.cut_short() {
            return Some((
                suspect.clone(),
                "a fault came before the patience was over, and may have cured that",
            ));
        }
        // The final phase leaves keys behind that have failed only while the system was starting.
        let suspect = self.untried_suspects().into_iter().find(|suspect| !suspect.subject.is_custom_key())?;
        Some((suspect, "the run ended before the patience was over, and they cannot be tried after it"))
    }

    /// Returns why a stall may be no bug of the system.
    fn doubt(&mut self, stall: &Stall) -> Option<String> {
        match stall {
            Stall::Violated(_) => return None,
            Stall::Failing(suspect) if !suspect.must_work => {
                return Some(
                    "none of them has ever succeeded, so the client may not match the system".to_owned(),
                );
            }
            Stall::Unread { .. } if self.watch.monitor.fault_kinds().contains(&FaultKind::Clock) => {
                return Some("an earlier write may have a timestamp from a clock that was ahead".to_owned());
            }
            _ if self.watch.has_lost_node(self.cluster) => {
                return Some("a node has exited because of a fault, and is still down".to_owned());
            }
            _ if self.watch.terms.is_simulated => return None,
            _ => {}
        }
        if self.exit.is_some() {
            return Some("the machine may have ended that node".to_owned());
        }
        match self.measure_machine() {
            Ok(machine) => machine.doubt(),
            Err(_) => Some("the machine could not be measured".to_owned()),
        }
    }

    fn measure_machine(&mut self) -> Result<Machine, Halt> {
        let read = self.watch.monitor.sample(&Subject { class: Class::Reads, scope: Scope::All });
        let mut lateness = Duration::ZERO;
        let mut has_prompt_reads = read.is_some();
        for _ in 0..MEASUREMENTS {
            let begin = self.cluster.now();
            self.pause(PROMPT)?;
            lateness = lateness.max(self.cluster.now().since(begin + PROMPT));
            if let Some(read) = &read {
                has_prompt_reads &= self.call(self.nodes[0], read.clone(), PROMPT)?.is_ok();
            }
        }
        Ok(Machine { lateness, load: machine::load(), has_prompt_reads, is_local: self.watch.terms.is_local })
    }

    fn unready_node(&self) -> Option<NodeId> {
        if !self.awaits_nodes {
            return None;
        }
        let view = self.cluster.view();
        let mut nodes = view.nodes.iter().copied();
        nodes.find(|node| !view.serving.contains(node) && !self.watch.monitor.is_excused(*node))
    }

    fn await_nodes(&mut self) -> Result<(), Halt> {
        let terms = self.watch.terms.clone();
        let begin = self.cluster.now();
        let end = (self.watch.monitor.calm_since() + terms.patience).max(begin + terms.least_wait());
        while let Some(node) = self.unready_node() {
            let now = self.cluster.now();
            if now >= end {
                return Err(Stall::NotReady(node).into());
            }
            self.pause(terms.pause(now.since(begin)))?;
        }
        Ok(())
    }

    /// Tries each subject that has yet to show that it works, and reads a write back.
    fn await_subjects(&mut self) -> Result<(), Halt> {
        let fresh = self.watch.values;
        let writes = Subject { class: Class::Writes, scope: Scope::All };
        let mut subjects = self.watch.monitor.unproven(&self.nodes);
        if !subjects.contains(&writes) {
            subjects.push(writes.clone());
        }

        let mut written = None;
        for subject in subjects {
            let sample = self.watch.monitor.sample(&subject);
            let Some(call) = sample.or_else(|| self.spare_write.take_if(|_| subject == writes)) else {
                continue;
            };
            if self.is_worth_trying(&subject) {
                self.await_success(&subject, call.clone())?;
                if subject == writes {
                    written = Some(call);
                }
            }
        }
        match written {
            Some(write) if self.reads_back => self.read_back(write, fresh),
            _ => Ok(()),
        }
    }

    fn is_worth_trying(&self, subject: &Subject) -> bool {
        let Watch { monitor, terms, .. } = &self.watch;
        let only_reads = subject.class.only_reads() || terms.is_custom_read(&subject.class);
        if !only_reads && (subject.is_custom_key() || !terms.may_write) {
            return false;
        }
        let failing = monitor.failing(subject);
        match subject.class {
            Class::Custom(_) => failing.is_some_and(|suspect| terms.is_telling(&suspect)),
            // These may wait for an element or for the holder of the lock, which no client provides any more.
            Class::Dequeues | Class::Locks => {
                let suspects = monitor.suspects(self.cluster.now(), Sensitivity::Lasting, &self.nodes);
                suspects.iter().any(|suspect| suspect.subject == *subject)
            }
            _ => failing.is_some() || !matches!(subject.scope, Scope::Key(_)),
        }
    }

    /// Repeats a call with new values until its subject works.
    fn await_success(&mut self, subject: &Subject, mut call: Call) -> Result<(), Halt> {
        let terms = self.watch.terms.clone();
        let begin = self.cluster.now();
        loop {
            let waited = self.cluster.now().since(begin);
            for node in subject.nodes(&self.nodes) {
                self.watch.values.renew(&mut call);
                let outcome = self.call(node, call.clone(), terms.timeout_of_probe(waited))?;
                let is_unsupported = outcome == Outcome::Fail(FailReason::Unserved);
                let failing = self.watch.monitor.failing(subject);
                if is_unsupported || failing.is_none_or(|suspect| !terms.is_telling(&suspect)) {
                    return Ok(());
                }
            }

            if waited >= terms.least_wait()
                && self.watch.monitor.has_stalled(subject, terms.patience, &self.nodes)
                && let Some(suspect) = self.watch.monitor.failing(subject)
            {
                return Err(Stall::Failing(suspect).into());
            }
            self.pause(terms.pause(waited))?;
        }
    }

    /// Reads until a node returns one of the `fresh` values, of which `write` has already stored one.
    fn read_back(&mut self, mut write: Call, fresh: FreshValues) -> Result<(), Halt> {
        let Some(read) = read_of(&write) else { return Ok(()) };
        let terms = self.watch.terms.clone();
        let begin = self.cluster.now();
        loop {
            let waited = self.cluster.now().since(begin);
            let timeout = terms.timeout_of_probe(waited);
            let mut last = None;
            for node in self.nodes.clone() {
                match self.call(node, read.clone(), timeout)? {
                    Outcome::Ok(reply) if fresh.are_in(&reply) => return Ok(()),
                    outcome if outcome.is_ok() || last.is_none() => last = Some((node, outcome)),
                    _ => {}
                }
            }
            if waited >= terms.patience
                && let Some((node, outcome)) = last
            {
                return Err(Stall::Unread { write, read, node, outcome }.into());
            }

            // A write of the history whose outcome is unknown may have replaced the new value.
            self.pause(terms.pause(waited))?;
            let mut again = write.clone();
            self.watch.values.renew(&mut again);
            if self.call(self.nodes[0], again.clone(), timeout)?.is_ok() {
                write = again;
            }
        }
    }

    /// Requests a change of members again that has not completed, until it does.
    fn finish_change(&mut self) -> Result<(), Halt> {
        let Some(change) = self.watch.unfinished_change() else { return Ok(()) };
        let end = self.cluster.now() + self.watch.terms.least_wait();
        loop {
            self.cluster.inject(change.clone())?;
            let latest = self.cluster.now() + self.watch.terms.patience;
            while self.change.is_none() && self.cluster.now() < latest {
                self.pause(PROMPT)?;
            }
            match self.change.take() {
                Some(Injection::Doubtful(why))
                    if why.contains(cluster::MembershipController::LEADER_STAYS) =>
                {
                    return Ok(());
                }
                Some(Injection::Doubtful(_)) if self.cluster.now() < end => {}
                Some(Injection::Doubtful(why)) => return Err(Stall::Unfinished(Box::new(change), why).into()),
                Some(_) => return Ok(()),
                None => return Err(Halt::Aborted(format!("\"{change}\" has no result"))),
            }
        }
    }

    /// Waits until no node repeats the failures with which its log ends.
    fn await_end_of_retries(&mut self) -> Result<(), Halt> {
        let Some(run) = self.logs else { return Ok(()) };
        // A node that has left is gone for good, and the others may keep calling it.
        if self.watch.monitor.fault_kinds().contains(&FaultKind::Members) {
            return Ok(());
        }
        let patience = self.watch.terms.patience;
        let nodes = self.cluster.nodes().into_iter();
        let mut retries: BTreeMap<NodeId, Vec<String>> =
            nodes.map(|node| (node, Log::of(run, node).last_retries())).collect();

        let begin = self.cluster.now();
        loop {
            retries.retain(|_, patterns| !patterns.is_empty());
            let Some((node, patterns)) = retries.first_key_value() else { return Ok(()) };
            let waited = self.cluster.now().since(begin);
            if waited >= patience {
                return Err(Stall::Retrying(*node, patterns.clone()).into());
            }

            let logs: Vec<Log<'_>> = retries.keys().map(|node| Log::of(run, *node).at_end()).collect();
            self.pause(waited.clamp(FIRST_PERIOD, patience / 4))?;
            for (log, patterns) in logs.iter().zip(retries.values_mut()) {
                let logged = log.patterns();
                patterns.retain(|pattern| logged.contains(pattern));
            }
        }
    }

    /// Makes a call, and returns its outcome.
    fn call(&mut self, node: NodeId, call: Call, timeout: Duration) -> Result<Outcome, Halt> {
        let process = self.clients.remove(&node).unwrap_or(ProcessId(self.watch.last_process.0 + 1));
        self.watch.observe(self.cluster.now(), &Event::Invoke { process, node, call: call.clone() });
        self.cluster.invoke(process, node, call, timeout)?;

        let end = self.cluster.now() + timeout + self.watch.terms.patience;
        let outcome = loop {
            match self.next_outcome(end)? {
                Some((completed, outcome)) if completed == process => break outcome,
                Some(_) => {}
                None => return Err(Halt::Aborted(format!("a call through {node} has no outcome"))),
            }
        };
        self.watch.observe(self.cluster.now(), &Event::Complete { process, outcome: outcome.clone() });

        if outcome.is_ok() {
            self.clients.insert(node, process);
            self.nodes.sort_by_key(|other| *other != node);
        } else {
            self.cluster.retire(process);
        }
        Ok(outcome)
    }

    fn pause(&mut self, span: Duration) -> Result<(), Halt> {
        let end = self.cluster.now() + span;
        while self.next_outcome(end)?.is_some() {}
        Ok(())
    }

    /// Lets time pass until a call completes; `None` at the time `end`.
    fn next_outcome(&mut self, end: Time) -> Result<Option<(ProcessId, Outcome)>, Halt> {
        while self.cluster.now() < end {
            if self.stop.load(Ordering::Relaxed) {
                return Err(Halt::Aborted("the run was interrupted; let it finish".to_owned()));
            }
            // Short steps let a signal end the wait for a real cluster.
            let until =
                if self.watch.terms.is_simulated { end } else { end.min(self.cluster.now() + PROMPT) };
            match self.cluster.next(until)? {
                Some(ClusterEvent::Completed { process, outcome }) => return Ok(Some((process, outcome))),
                Some(ClusterEvent::Exited { node, how }) => {
                    let exit = format!("{node} has exited after the history: {how}");
                    self.watch.note_fault(self.cluster.now(), &Event::Died { node, how });
                    match self.watch.exits().verdict {
                        Verdict::Valid => return Err(Halt::Excused),
                        Verdict::Unknown => return Err(Halt::Aborted(exit)),
                        Verdict::Invalid => self.exit = self.exit.take().or(Some(exit)),
                    }
                }
                Some(ClusterEvent::Injected { fault, result }) if fault.kind() == FaultKind::Members => {
                    self.change = Some(result);
                }
                Some(ClusterEvent::Violated(violation)) => {
                    return Err(Stall::Violated(violation).into());
                }
                _ => {}
            }
        }
        Ok(None)
    }
}
