//! The interruptions of an operation. A classic scenario with the line `wait steps` has an operation, and
//! `join@7:crash` is that scenario with a crash at the seventh step in place of that line.

use super::Source;
use super::classics::{self, Classic, Family};
use history::steps::MAX_STEPS;
use std::time::Duration;
use systems::SystemSpec;

/// The line that an interruption replaces.
const MARK: &str = "wait steps";
/// A write during an interruption. Commit protocols get none.
const WRITE: &str = "all: write y &";
/// The time in which the nodes get to it.
const AFTER_WRITE: &str = "wait 1s";
/// The time in which the other nodes go on, which is longer than an election, and its length unless a system
/// has longer timeouts.
const OUTAGE: &str = "wait 3s  # The others notice it.";
const USUAL_OUTAGE: Duration = Duration::from_secs(3);

/// Each interruption with its steps. `actor` is about to make the step, and `old` is the leader or the
/// coordinator.
const ALL: [(&str, &[&str]); 14] = [
    ("restart", &["kill:actor", "start actor &"]),
    ("reboot", &["crash:actor", "start actor &"]),
    (
        "restart-alone",
        &["kill:actor", "partition:isolate:actor", "start actor &", OUTAGE, WRITE, AFTER_WRITE],
    ),
    ("crash", &["crash:actor", OUTAGE, WRITE, AFTER_WRITE]),
    ("leader-crash", &["crash:old", OUTAGE, WRITE, AFTER_WRITE]),
    ("all-crash", &["crash:all"]),
    ("pause", &["pause:actor", OUTAGE, WRITE, AFTER_WRITE]),
    ("slow-sync", &["disk:slow=3s:actor", WRITE, OUTAGE, AFTER_WRITE]),
    ("failed-sync", &["disk:sync-errors:actor", WRITE, AFTER_WRITE, "repair:disk", OUTAGE]),
    ("cut", &["partition:isolate:actor", OUTAGE, WRITE, AFTER_WRITE]),
    ("depose", &["partition:isolate:old", OUTAGE, WRITE, AFTER_WRITE]),
    ("reset", &["connection:reset:actor"]),
    ("snapshot", &["actor: snapshot -> any"]),
    ("hand-over", &["heir = one except old", "old: hand over to heir -> any"]),
];

/// Returns the name of a scenario with an interruption.
pub fn name(operation: &str, step: u32, interruption: &str) -> String {
    format!("{operation}@{step}:{interruption}")
}

/// Returns the classic scenario of a name, whether or not that has an interruption.
pub fn operation_of(name: &str) -> &str {
    name.split_once('@').map_or(name, |(operation, _)| operation)
}

/// Returns the scenario with an interruption that has this name.
pub fn find(name: &str) -> Option<Source> {
    let (operation, rest) = name.split_once('@')?;
    let (step, interruption) = rest.split_once(':')?;
    let step: u32 = step.parse().ok().filter(|step| (1..=MAX_STEPS).contains(step))?;
    let classic = classics::find(operation).filter(|classic| classic.has_operation())?;
    let (_, steps) = ALL.iter().find(|(known, _)| *known == interruption)?;

    let steps = steps.iter().filter(|step| **step != WRITE || classic.family != Family::Commit);
    let mut text = String::new();
    for (index, line) in classic.text.lines().enumerate() {
        match line.strip_suffix(MARK) {
            _ if index == 0 => {
                text += &format!("{line}; at step {step} comes the interruption `{interruption}`\n")
            }
            Some(indent) => {
                text += &format!("{indent}actor = step {step}\n");
                text.extend(steps.clone().map(|step| format!("{indent}{step}\n")));
            }
            None => text += &format!("{line}\n"),
        }
    }
    Some(Source { file: name.into(), text })
}

impl Source {
    /// Returns an interruption that outlasts the `timeouts` of a system.
    pub(super) fn outlasting_timeouts_of(mut self, system: &SystemSpec) -> Source {
        let application = system.application();
        let longest = application.timeouts.iter().filter_map(|text| nemesis::duration(text).ok()).max();
        if let Some(outage) = longest.map(|longest| longest * 3 / 2).filter(|outage| *outage > USUAL_OUTAGE) {
            let length = format!("{}ms", outage.as_millis());
            self.text = self.text.replace(OUTAGE, &OUTAGE.replace("3s", &length));
            self.text = self.text.replace("disk:slow=3s:actor", &format!("disk:slow={length}:actor"));
        }
        self
    }
}

impl Classic {
    /// Returns whether it has an operation that can be interrupted.
    pub fn has_operation(&self) -> bool {
        self.text.lines().any(|line| line.trim() == MARK)
    }

    /// Returns the names of the interruptions that suit its operation.
    pub(super) fn interruptions(&self) -> impl Iterator<Item = &'static str> {
        // In an election, the old leader is cut off already.
        let has_no_leader = self.name == "election";
        let is_void = move |steps: &[&str]| has_no_leader && steps.iter().any(|step| step.contains("old"));
        ALL.iter().filter(move |(_, steps)| self.has_operation() && !is_void(steps)).map(|(name, _)| *name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interruption_outlasts_the_longest_timeout() {
        fn text_with(timeouts: &str) -> String {
            let process = "process = [{ name = 'a', start = ['a'] }]";
            let text = format!("name = 'a'\n{process}\ncluster.timeouts = [{timeouts}]");
            let system = SystemSpec::Defined(systems::Definition::parse(&text, None).unwrap().into());
            find("write@1:slow-sync").unwrap().outlasting_timeouts_of(&system).text
        }
        assert!(text_with("'1s'").contains("disk:slow=3s:actor\nall: write y &\nwait 3s "));
        assert!(text_with("'10s', '1s'").contains("disk:slow=15000ms:actor\nall: write y &\nwait 15000ms "));
    }

    #[test]
    fn each_interruption_of_each_operation_is_a_scenario_with_the_same_clients() {
        for classic in classics::ALL {
            for interruption in classic.interruptions() {
                let source = find(&name(classic.name, 7, interruption)).unwrap();
                assert!(source.text.contains("actor = step 7\n"), "{}", source.text);
                let calls = [&source, &classic.source()].map(|source| source.parse().unwrap().open_calls());
                assert_eq!(calls[0], calls[1], "{}", source.text);
            }
        }
        for wrong in ["join@0:crash", "join@151:crash", "join@1:flood", "figure-8@1:crash"] {
            assert_eq!(find(wrong), None);
        }
    }
}
