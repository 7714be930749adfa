//! Steps that take longer than usual, as in `wait 3s, 70s longer`.
//!
//! A regression test adds this option to a scenario, to make its faults last longer. The expectations of the
//! scenario were written for shorter faults, so those that a correct system may now miss are relaxed.

use super::waits::parse_length;
use super::{ALL, Expectation, Expected, Length, Line, Pick, Scenario, Step, Strength, Target, Wait};
use std::collections::BTreeSet;
use std::time::Duration;

/// The parameters with which a fault delays something or ends by itself, each with its limit in seconds.
const OWN_TIMES: [(&str, u64); 10] = [
    ("delay", 3_600),
    ("jitter", 3_600),
    ("delay-reply", 3_600),
    ("late", 3_600),
    ("slow", 3_600),
    ("down", 3_600),
    ("for", 600),
    ("held", 600),
    ("flap", 10),
    ("every", 10),
];
/// The faults that draw such a time if they have none, each with its parameter.
const DRAWN_TIMES: [(&str, &str, &str); 4] = [
    ("request", "delay-reply", "delay"),
    ("dns", "late", "delay"),
    ("disk", "slow", "delay"),
    ("hold", "hold", "for"),
];
/// About the longest time that these faults draw.
const LONGEST_DRAWN: Duration = Duration::from_secs(4);
/// A guess at the time of a step that waits for the system.
const USUAL_WAIT: Duration = Duration::from_secs(1);

/// Returns the text of a fault whose own time, such as the delay of a reply, is longer `by` this much.
/// Returns `None` if the fault has no such time, and so lasts until its repair.
pub fn with_longer_delay(fault: &str, by: Duration) -> Option<String> {
    let (fault, event) = fault.split_at(fault.find('@').unwrap_or(fault.len()));
    let words: Vec<&str> = fault.split(':').collect();
    let is_held = words.iter().any(|word| word.starts_with("held="));

    let mut longer = Vec::new();
    let mut has_time = false;
    for word in &words {
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        // The fault must keep its moment relative to the end of the hold.
        let key = if is_held && name == "after" { "held" } else { name };
        let limit = OWN_TIMES.iter().find(|(known, _)| *known == key);
        match (limit, parse_length(value.rsplit("..").next().unwrap_or(value))) {
            (Some((_, limit)), Ok(length)) => {
                let time = (length.duration(USUAL_WAIT) + by).min(Duration::from_secs(*limit));
                longer.push(format!("{name}={}ms", time.as_millis()));
                has_time = true;
            }
            _ => longer.push((*word).to_owned()),
        }
    }
    if !has_time {
        let (_, _, name) =
            DRAWN_TIMES.iter().find(|(kind, variant, _)| words[0] == *kind && words.contains(variant))?;
        longer.push(format!("{name}={}ms", (LONGEST_DRAWN + by).as_millis()));
    }
    Some(longer.join(":") + event)
}

impl Scenario {
    /// Returns the steps that end while a fault is in force, and so can make it longer. Each comes with a
    /// guess at its usual length.
    pub fn steps_under_faults(&self) -> Vec<(&Line, Duration)> {
        let mut found = Vec::new();
        let mut in_force = Vec::new();
        let first = self.first_step_to_lengthen();
        for (index, line) in self.lines.iter().enumerate() {
            line.update(&mut in_force);
            let is_listed = found.last().is_some_and(|(last, _): &(&Line, _)| last.number == line.number);
            if in_force.is_empty() || line.has_own_time() || index < first || line.is_repeated || is_listed {
                continue;
            }
            let is_before_wait = self.lines.get(index + 1).is_some_and(Line::is_timed_wait);
            let length = match &line.step {
                Step::Wait(Wait::Time { longest, .. }) => longest.duration(USUAL_WAIT),
                Step::Call { .. } if !line.in_background && !line.awaits_success() => USUAL_WAIT,
                // A longer wait has the same effect.
                _ if is_before_wait => continue,
                Step::Name { pick: Pick::One | Pick::All, .. } => continue,
                Step::Name { .. } | Step::Wait(_) | Step::Condition { .. } => USUAL_WAIT,
                _ => Duration::ZERO,
            };
            found.push((line, length));
        }
        found
    }

    /// Returns the faults that have a time of their own.
    pub fn delays(&self) -> impl Iterator<Item = &Line> {
        self.lines[self.first_step_to_lengthen()..]
            .iter()
            .filter(|line| line.has_own_time() && !line.is_repeated)
    }

    /// Returns the index of the first step that may take longer. If times are given in failovers, the first
    /// failover must be measured without a pause in it.
    fn first_step_to_lengthen(&self) -> usize {
        if !self.lines.iter().any(|line| line.step.times() == 0 && line.text.contains("failover")) {
            return 0;
        }
        let first_fault = self.lines.iter().position(|line| line.step.is_fault()).unwrap_or(0);
        let measuring = self.lines[first_fault..].iter().position(|line| line.step.awaits_new_leader());
        measuring.map_or(0, |offset| first_fault + offset)
    }

    /// Returns the time that its longer steps add. The limit of each step grows by that.
    pub fn added_time(&self) -> Duration {
        self.lines.iter().map(|line| line.longer).sum()
    }

    /// Carries out the option `longer`: lengthens delays, adds waits, and relaxes the calls that they affect.
    pub(super) fn apply_longer_steps(&mut self) {
        let added = self.added_time();
        if added.is_zero() {
            return;
        }

        let written = std::mem::take(&mut self.lines);
        let mut past = Past::default();
        for original in &written {
            let mut line = original.clone();
            past.follow(original);
            if line.step.is_tried() {
                let times = line.step.times().max(1);
                let is_limited = line.limit.is_some() && line.awaits_success();
                line.patience =
                    if line.in_background || is_limited { added } else { (line.longer + past.delay) / times };
                if past.is_longer || line.in_background {
                    past.relax(&mut line);
                }
                // A wait before a `must` gives the system time to catch up, which now takes longer.
                if past.is_catching_up
                    && line.expectation().is_some_and(Expectation::is_required)
                    && let Some(last) = self.lines.last().filter(|last| last.is_timed_wait())
                {
                    self.lines.push(last.wait(added));
                }
            }

            let mut pause = None;
            if !line.longer.is_zero() {
                match &mut line.step {
                    Step::Fault(fault) if original.has_own_time() => {
                        *fault = with_longer_delay(fault, line.longer).unwrap_or_default();
                    }
                    _ => pause = Some(line.wait(line.longer)),
                }
            }
            self.lines.push(line);
            self.lines.extend(pause);
        }
    }
}

/// What the steps so far mean for the next call.
#[derive(Default)]
struct Past<'s> {
    in_force: Vec<&'s Line>,
    /// The names that were given to leaders.
    leaders: BTreeSet<&'s str>,
    /// Whether a step takes longer.
    is_longer: bool,
    /// The time that was added to delays.
    delay: Duration,
    /// Whether a longer fault may have ended, so that the system is recovering from it.
    is_catching_up: bool,
    /// Whether all messages or syncs were made slow, so that no time in the scenario holds any more.
    is_all_slow: bool,
}

impl<'s> Past<'s> {
    fn follow(&mut self, line: &'s Line) {
        let has_repaired = line.update(&mut self.in_force);
        self.is_catching_up |= self.is_longer && has_repaired;
        if let Step::Name { name, pick: Pick::Leader, .. } = &line.step {
            self.leaders.insert(name);
        }
        if line.longer.is_zero() {
            return;
        }
        self.is_longer = true;
        if line.has_own_time() {
            self.delay += line.longer;
            self.is_catching_up = true;
            self.is_all_slow |= ["packets", "disk"].contains(&line.kind());
        }
    }

    /// Returns whether a call goes to a leader that a fault in force may have deposed.
    fn may_be_deposed(&self, to: &Target) -> bool {
        let Target::Nodes(names) = to else { return false };
        let mut leaders = names.iter().filter(|name| self.leaders.contains(name.as_str()));
        leaders.any(|leader| {
            let words = [leader.as_str(), ALL, "leader", "primaries"];
            self.in_force.iter().any(|fault| fault.words().any(|word| words.contains(&word)))
        })
    }

    /// Relaxes the expectation of a call. What forbids a success or a wrong result stays. A success is
    /// still expected during the longer fault, unless that fault may have deposed the receiver.
    fn relax(&self, line: &mut Line) {
        let (to, expectation) = match &mut line.step {
            Step::Call { to, expectation: Some(expectation), .. } => (to, expectation),
            // Only the author knows what a command or a condition may show after a longer fault.
            Step::Command { expectation: Some(expectation), .. } | Step::Condition { expectation, .. } => {
                if line.if_brief || self.is_all_slow {
                    line.is_optional = true;
                    expectation.waive();
                }
                return;
            }
            _ => return,
        };
        let may_fail = line.in_background || self.is_catching_up || self.may_be_deposed(to);
        let is_waived = match (&expectation.expected, expectation.is_negated) {
            _ if line.if_brief || self.is_all_slow => true,
            (Expected::Ok, false) | (Expected::Fail | Expected::Unknown, true) => may_fail,
            // The call was meant to miss a deadline that has moved.
            (Expected::Unknown, false) => line.limit.is_some(),
            _ => false,
        };

        line.is_optional = may_fail || is_waived || !expectation.needs_success();
        if is_waived {
            expectation.waive();
        }
        // A timeout may now be a refusal, or the other way round.
        if matches!(expectation.expected, Expected::Fail | Expected::Unknown) && !expectation.is_negated {
            *expectation = Expectation { is_negated: true, expected: Expected::Ok, ..*expectation };
        }
    }
}

impl Expectation {
    fn waive(&mut self) {
        if self.is_required() {
            self.strength = Strength::Premise;
        }
    }
}

impl Line {
    /// Returns its text with the option that makes it longer `by` this much.
    pub fn lengthened(&self, by: Duration) -> String {
        let step = self.text.trim_end_matches('&').trim_end();
        format!("{step}, {}s longer{}", by.as_secs(), if self.in_background { " &" } else { "" })
    }

    /// Returns the kind of its fault or repair. Kills and power cuts have the same repair, and count as one.
    pub fn kind(&self) -> &str {
        match self.words().find(|word| *word != "repair").unwrap_or_default() {
            "crash" | "start" | "restart" => "kill",
            "connect" => "partition",
            "resume" => "pause",
            kind => kind,
        }
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        let text = if let Step::Fault(fault) = &self.step { fault } else { &self.text };
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter));
        words.filter(|word| !word.is_empty())
    }

    fn has_own_time(&self) -> bool {
        matches!(&self.step, Step::Fault(fault) if with_longer_delay(fault, Duration::ZERO).is_some())
    }

    fn is_timed_wait(&self) -> bool {
        matches!(self.step, Step::Wait(Wait::Time { .. }))
    }

    fn awaits_success(&self) -> bool {
        self.expectation().is_some_and(Expectation::needs_success)
    }

    /// Returns a wait that belongs to this line of the file.
    fn wait(&self, time: Duration) -> Line {
        let step = Step::Wait(Wait::Time { shortest: Length::Fixed(time), longest: Length::Fixed(time) });
        Line::new(self.number, format!("wait {}ms", time.as_millis()), step)
    }

    /// Changes the faults that are in force as this step does, and returns whether it may end one. A fault
    /// that it ends only on some nodes stays in the list.
    fn update<'s>(&'s self, in_force: &mut Vec<&'s Line>) -> bool {
        match &self.step {
            Step::RepairAll => in_force.clear(),
            Step::Fault(fault) if !fault.starts_with("repair:") => {
                in_force.push(self);
                return false;
            }
            Step::Fault(_) => in_force.retain(|fault| fault.kind() != self.kind()),
            Step::Connect(_) => {
                in_force.retain(|fault| fault.kind() != self.kind());
                in_force.push(self);
            }
            Step::Start(nodes) | Step::Resume(nodes) => {
                in_force.retain(|fault| fault.kind() != self.kind() || !fault.hits_only(nodes));
            }
            _ => return false,
        }
        true
    }

    /// Returns whether its fault names no other nodes than these.
    fn hits_only(&self, nodes: &[String]) -> bool {
        let Step::Fault(fault) = &self.step else { return false };
        let mut victims = fault.rsplit(':').next().unwrap_or_default().split('+');
        victims.all(|victim| nodes.iter().any(|node| node == victim || node == ALL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_time_of_a_fault_can_be_longer() {
        for (fault, longer) in [
            ("request:delay-reply=2s:app/db", Some("request:delay-reply=72000ms:app/db")),
            ("request:delay-reply:app/db", Some("request:delay-reply:app/db:delay=74000ms")),
            ("packets:delay=10ms..20ms:all", Some("packets:delay=70020ms:all")),
            ("kill:loop:down=1s:up=1s", Some("kill:loop:down=71000ms:up=1s")),
            ("hold@function:a::b", Some("hold:for=74000ms@function:a::b")),
            ("kill:held=2s:after=1s@sync:save", Some("kill:held=72000ms:after=71000ms@sync:save")),
            ("kill:after=1s@sync:save", None),
            ("packets:delay=vote", None),
            ("pause:late", None),
        ] {
            assert_eq!(with_longer_delay(fault, Duration::from_secs(70)).as_deref(), longer, "{fault}");
        }
    }

    #[test]
    fn only_steps_under_a_fault_can_make_it_longer() {
        let text = "wait 1s\ncrash:n1\nwait 3s\nn2: read x\nstart n1\nwait 5s\ndns:late\npause:n2";
        let scenario = Scenario::parse(text).unwrap();
        let found: Vec<_> =
            scenario.steps_under_faults().iter().map(|(line, time)| (line.number, time.as_secs())).collect();
        assert_eq!(found, [(3, 3), (4, 1), (8, 0)]);
        assert_eq!(scenario.delays().map(|line| line.number).collect::<Vec<_>>(), [7]);
    }

    #[test]
    fn a_longer_fault_keeps_the_expectations_that_a_correct_system_still_meets() {
        // Each call comes with whether it still has a `must`, and whether the scenario goes on without it.
        for (steps, is_required, is_optional) in [
            ("n1: write x must be ok", true, false),
            ("n1: write x must be ok, if brief", false, true),
            ("old: write x must be ok", false, true),
            ("old: write x must be fail", true, true),
            ("n1: write x must be unknown, within 1s", false, true),
            ("repair\nn1: write x must be ok, within 1s", false, true),
            ("repair\nn1: read x must be 1, within 1s", true, true),
        ] {
            let scenario = Scenario::parse(&format!("old = leader\npause:old, 9s longer\n{steps}")).unwrap();
            assert_eq!(scenario.lines[2].text, "wait 9000ms");
            let call = scenario.lines.last().unwrap();
            let relaxed = (call.expectation().unwrap().is_required(), call.is_optional);
            assert_eq!(relaxed, (is_required, is_optional), "{steps}");
        }
    }
}
