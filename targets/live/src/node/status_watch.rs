//! Checks the numbers that a node reports of itself, in its status or in its log.

use super::Node;
use super::log_lines::LogLines;
use cluster::{ClusterEvent, NodeStatus, Numbers, StatusLines, StatusRules};
use parking_lot::Mutex;
use std::sync::Arc;

/// The rules of a whole cluster; `None` once one is violated, or if the system has none.
pub type SharedRules = Arc<Mutex<Option<StatusRules>>>;

#[derive(Default)]
pub struct StatusWatch {
    rules: SharedRules,
    /// The position in the log, if the numbers are there.
    log: Option<(LogLines, StatusLines)>,
    /// What the last such line of the present process has said.
    logged: Option<Result<Numbers, String>>,
}

impl Node {
    /// Checks the node's numbers by these rules from now on.
    pub fn watch_status(&self, rules: SharedRules) {
        let log = self.system.status_lines().map(|lines| (LogLines::at_end(&self.log), lines));
        *self.status_watch.lock() = StatusWatch { rules, log, logged: None };
    }

    /// Checks a new status of the present process, after adding what its log says.
    pub(super) fn check_status(&self, status: &mut NodeStatus) {
        let mut watch = self.status_watch.lock();
        if watch.log.is_none() {
            return self.check_numbers(&watch.rules, &status.numbers);
        }
        self.check_log(&mut watch);
        match watch.logged.clone() {
            Some(Ok(numbers)) => {
                status.primary = numbers.leader.unwrap_or(status.primary);
                status.numbers = numbers;
            }
            Some(Err(why)) => status.refusal_to_lead = Some(why),
            None => status.refusal_to_lead = Some("no line of its log matches `log` of [status]".to_owned()),
        }
    }

    /// Checks the last lines of a process that has ended.
    pub(super) fn end_status(&self) {
        let mut watch = self.status_watch.lock();
        self.check_log(&mut watch);
        watch.logged = None;
        if let Some(rules) = &mut *watch.rules.lock() {
            rules.end_process(self.id());
        }
    }

    fn check_log(&self, StatusWatch { rules, log, logged }: &mut StatusWatch) {
        let Some((position, numbers_in)) = log else { return };
        while let lines = position.read(&self.log)
            && !lines.is_empty()
        {
            for mut read in lines.lines().filter_map(&*numbers_in) {
                if let Ok(numbers) = &mut read {
                    self.check_numbers(rules, numbers);
                    if let Some(Ok(earlier)) = logged.take() {
                        numbers.complete_from(earlier);
                    }
                }
                *logged = Some(read);
            }
        }
    }

    fn check_numbers(&self, rules: &SharedRules, numbers: &Numbers) {
        let mut rules = rules.lock();
        let checked =
            rules.as_mut().map(|rules| rules.check(self.id(), numbers, |id| self.system.node_name(id)));
        if let Some(Err(violation)) = checked {
            *rules = None;
            // If the receiver is gone, the run is over.
            let _over = self.events.send(ClusterEvent::Violated(violation));
        }
    }
}
