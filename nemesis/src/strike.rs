//! Strikes: faults that wait for a place in a program, come once, and end by themselves.
//!
//! A *place* is a point in the code of a node, such as a function, a line or a sync. A strike *hits* when a
//! thread reaches its place. The thread can be stopped there for a while (`held`), and the fault follows
//! after a delay (`after`). A *hold* is a strike that only stops the thread, so that other threads overtake
//! it.

use crate::notation::Registry;
use crate::request::Request;
use crate::{DurationRange, Selector};
use history::{ANY_PLACE, FaultKind, MessageKind, NodeId, PlaceTrigger, Rng, Trigger};
use std::ops::Range;
use std::time::Duration;

/// The times for which a thread is held, in milliseconds: from one preemption to several periods of a timer.
const HOLDS: [u64; 4] = [20, 150, 150, 400];
/// How long a fault lasts if its strike does not say.
const USUAL_DURATION: Duration = Duration::from_secs(1);

/// A fault that waits for a place from some time on. It is written as `2.5s:kill:held=150ms@function:flush`.
#[derive(Debug, Clone, PartialEq)]
pub struct Strike {
    /// The time from which the fault waits, since the beginning of the main phase.
    pub from: Duration,
    /// The fault. Its own trigger is ignored.
    pub fault: Request,
    /// The place in the program, with the times `held` and `after`.
    pub at: PlaceTrigger,
}

impl Strike {
    /// Creates a strike. For a hold, and for a fault that waits for any place, `rng` draws the times that
    /// `at` does not specify.
    pub fn new(from: Duration, fault: Request, mut at: PlaceTrigger, rng: &mut Rng) -> Strike {
        let is_hold = fault.intent.kind == FaultKind::Hold;
        if at.held.is_none() && (is_hold || at.place == ANY_PLACE) {
            let held = rng.pick(&HOLDS).copied().unwrap_or_default();
            // Some races need the fault while the thread is still held, and others after it has continued.
            let after = if rng.coin(0.5) { held * 9 / 10 } else { held + rng.between(1, 350) };
            at.held = Some(Duration::from_millis(held));
            if !is_hold && at.after.is_none() {
                at.after = Some(Duration::from_millis(after));
            }
        }
        Strike { from, fault, at }
    }

    /// Reads a strike.
    ///
    /// # Errors
    /// If it lacks its time or its place, or its fault is invalid.
    pub fn parse(text: &str, registry: &Registry) -> Result<Strike, String> {
        let (time, fault) = text.split_once(':').ok_or_else(|| no_strike(text))?;
        let from = crate::duration(time.trim()).map_err(|_| no_strike(text))?;

        // The seed depends only on the text, so other strikes do not change the random choices of this one.
        let mut rng = Rng::new(0).split(text);
        let choices = registry.parse(fault).map_err(|error| error.to_string())?;
        match rng.pick(&choices) {
            Some(fault @ Request { when: Some(Trigger::Place(at)), weight: 1, .. }) => {
                Ok(Strike::new(from, fault.clone(), *at, &mut rng))
            }
            _ => Err(no_strike(text)),
        }
    }

    /// Returns whether the strike only holds a thread, and injects no other fault.
    pub fn is_hold(&self) -> bool {
        self.fault.intent.kind == FaultKind::Hold
    }

    /// Returns the nodes at which the strike waits. An empty list stands for all nodes.
    pub fn nodes(&self) -> &[NodeId] {
        if let Some(Selector::These(nodes)) = &self.fault.intent.of { nodes } else { &[] }
    }

    /// Sets the duration of the fault, in whole milliseconds and at least one. A hold gets no duration.
    #[must_use]
    pub fn lasting(mut self, time: Duration) -> Strike {
        let time = Duration::from_millis(time.as_millis().max(1) as u64);
        self.fault.lasting =
            if self.is_hold() { None } else { Some(DurationRange { low: time, high: time }) };
        self
    }

    /// Returns the times after its hit during which its thread is held, and during which its fault is in
    /// force.
    pub fn spans(&self) -> Vec<Range<Duration>> {
        let mut spans: Vec<_> = self.at.held.map(|held| Duration::ZERO..held).into_iter().collect();
        if !self.is_hold() {
            let after = self.at.after.unwrap_or_default();
            spans.push(after..after + self.longest_duration());
        }
        spans
    }

    /// Inserts a pause of `gap` just before the time `moment` after its hit. What is in progress then takes
    /// that much longer.
    #[must_use]
    pub fn with_pause(mut self, moment: Duration, gap: Duration) -> Strike {
        let after = self.at.after.unwrap_or_default();
        let lasting = self.longest_duration();
        for time in [&mut self.at.held, &mut self.at.after].into_iter().flatten() {
            if moment <= *time {
                *time += gap;
            }
        }
        if after < moment && moment <= after + lasting { self.lasting(lasting + gap) } else { self }
    }

    fn longest_duration(&self) -> Duration {
        self.fault.lasting.map_or(USUAL_DURATION, |range| range.high)
    }

    pub(crate) fn draw_duration(&self, rng: &mut Rng) -> Duration {
        self.fault.lasting.map_or(USUAL_DURATION, |range| range.draw(rng))
    }
}

/// A strike that waits for its place.
#[derive(Debug)]
pub(crate) struct WaitingStrike {
    pub strike: Strike,
    /// How often a node has reached the place so far.
    arrivals: u16,
}

impl WaitingStrike {
    pub fn new(strike: Strike) -> WaitingStrike {
        WaitingStrike { strike, arrivals: 0 }
    }

    /// Returns the kind of message that it waits for at this time of the main phase, if any.
    pub fn message(&self, elapsed: Duration) -> Option<MessageKind> {
        if elapsed < self.strike.from {
            return None;
        }
        let (_, message) = self.strike.at.of_role()?;
        message.parse().ok()
    }

    /// Counts that a node has reached a place, at this time of the main phase. Returns whether the strike
    /// hits.
    fn is_hit(&mut self, place: &str, node: NodeId, elapsed: Duration) -> bool {
        let strike = &self.strike;
        let is_its_node = strike.nodes().is_empty() || strike.nodes().contains(&node);
        if strike.from <= elapsed && strike.at.place == place && is_its_node {
            self.arrivals += 1;
        }
        self.arrivals >= strike.at.nth.unwrap_or(1)
    }
}

/// Counts that `node` has reached `place`, and removes the first strike that hits as a result.
pub(crate) fn take_hit(
    strikes: &mut Vec<WaitingStrike>,
    place: &str,
    node: NodeId,
    elapsed: Duration,
) -> Option<Strike> {
    let index = strikes.iter_mut().position(|waiting| waiting.is_hit(place, node, elapsed))?;
    Some(strikes.remove(index).strike)
}

fn no_strike(text: &str) -> String {
    format!("{text}: expected TIME:FAULT@PLACE, such as 2s:kill@function:flush")
}

/// Writes the notation that [`Strike::parse`] reads. Nodes are written by number.
impl std::fmt::Display for Strike {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let request = self.fault.clone().at(Trigger::Place(self.at));
        write!(f, "{}ms:{}", self.from.as_millis(), Registry::default().print(&request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strike_is_written_as_it_is_read() {
        for text in [
            "2500ms:hold:n2:nth=3:for=150ms@function:db::Log::append",
            "0ms:crash:lost:lasting=300ms@sync:main/save/flush",
            "1ms:kill:one:held=20ms:after=18ms@line:server.Store.put+2",
            "7ms:partition:isolate@leader:append-reply",
        ] {
            assert_eq!(Strike::parse(text, &Registry::default()).unwrap().to_string(), text);
        }
    }

    #[test]
    fn a_thread_can_be_held_although_a_definition_has_a_fault_of_that_name() {
        let registry =
            Registry::new([("hold".to_owned(), String::new())].into(), Vec::new(), Default::default());
        let is_hold = |text| Strike::parse(text, &registry).unwrap().is_hold();
        assert!(is_hold("1s:hold:nth=2:for=20ms@sync:save") && !is_hold("1s:hold:held=20ms@sync:save"));
    }

    #[test]
    fn a_pause_lengthens_what_is_in_progress() {
        let strike = Strike::parse("1s:kill:held=3s:after=2s@sync:save", &Registry::default()).unwrap();
        let seconds = Duration::from_secs;
        for (moment, [held, begin, end]) in [(1, [13, 12, 13]), (3, [13, 2, 13]), (4, [3, 2, 3])] {
            let spans = strike.clone().with_pause(seconds(moment), seconds(10)).spans();
            assert_eq!(spans, [seconds(0)..seconds(held), seconds(begin)..seconds(end)]);
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (text, why) in [
            ("kill@function:f", "expected TIME:FAULT@PLACE"),
            ("1s:kill@started", "expected TIME:FAULT@PLACE"),
            ("1s:kill@fuction:f", "function:NAME"),
            ("1s:kill:held=1s", "needs a place"),
            ("1s:hold@started", "needs a place"),
            ("1s:hold:nth=0", "from 1"),
            ("1s:hold:after=1s", "use for="),
            ("1s:hold:for=2h", "at most"),
            ("1s:hold@leader:append", "no threads"),
        ] {
            let error = Strike::parse(text, &Registry::default()).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
