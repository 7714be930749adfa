//! The time at which `tribunal replay --until` stops a run: a given one, or shortly before an event of the
//! recorded run.

use history::suggest;
use std::str::FromStr;
use std::time::Duration;

/// How long before an event a run stops by default. A run checks at least this often whether it must stop.
const LEAD: Duration = Duration::from_millis(100);

/// When to stop a repeated run. Written as `12.3s`, `anomaly`, `new-leader:2` or `fault:3-500ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopTime {
    /// At this time of the test.
    At(Duration),
    /// Before an event of the recorded run.
    Before {
        /// The kind of the event.
        event: StopEvent,
        /// Which of these events it is, counted from 1.
        number: usize,
        /// How long before the event.
        lead: Duration,
    },
}

/// A kind of event before which a run can stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopEvent {
    /// The first event of an anomaly. Anomalies are counted as the report lists them.
    Anomaly,
    /// Another node becomes the leader.
    NewLeader,
    /// A fault is injected. Repairs and skipped faults do not count.
    Fault,
}

impl StopEvent {
    const ALL: [StopEvent; 3] = [StopEvent::Anomaly, StopEvent::NewLeader, StopEvent::Fault];

    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            StopEvent::Anomaly => "anomaly",
            StopEvent::NewLeader => "new-leader",
            StopEvent::Fault => "fault",
        }
    }
}

impl FromStr for StopTime {
    type Err = String;

    fn from_str(text: &str) -> Result<StopTime, String> {
        let text = text.trim();
        if !text.starts_with(char::is_alphabetic) {
            return nemesis::duration(text).map(StopTime::At);
        }
        let named =
            StopEvent::ALL.into_iter().find_map(|event| Some((event, text.strip_prefix(event.name())?)));
        // The syntax is `EVENT[:NUMBER][-LEAD]`.
        let named = named.filter(|(_, rest)| rest.is_empty() || rest.trim_start().starts_with([':', '-']));
        let (event, rest) = named.ok_or_else(|| {
            let hint = suggest::hint(text, StopEvent::ALL.map(StopEvent::name));
            format!("expected a time such as 12.3s, or anomaly, new-leader or fault{hint}")
        })?;
        let (number, lead) = match rest.split_once('-') {
            Some((number, lead)) => (number, nemesis::duration(lead.trim())?),
            None => (rest, LEAD),
        };
        let name = event.name();
        let number = number.trim().strip_prefix(':').unwrap_or("1");
        let number = number.parse().ok().filter(|number| *number > 0);
        let number =
            number.ok_or_else(|| format!("expected a number from 1 after the colon, as in {name}:2"))?;
        Ok(StopTime::Before { event, number, lead })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn times_and_events_are_read() {
        let before =
            |event, number, millis| StopTime::Before { event, number, lead: Duration::from_millis(millis) };
        for (text, expected) in [
            ("12.3s", StopTime::At(Duration::from_millis(12_300))),
            ("12", StopTime::At(Duration::from_secs(12))),
            ("anomaly", before(StopEvent::Anomaly, 1, 100)),
            ("new-leader:2", before(StopEvent::NewLeader, 2, 100)),
            ("fault:3-1.5s", before(StopEvent::Fault, 3, 1_500)),
            (" anomaly - 0s", before(StopEvent::Anomaly, 1, 0)),
        ] {
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
        for (text, why) in [
            ("anomally", "did you mean"),
            ("fault:0", "a number from 1"),
            ("fault:", "a number from 1"),
            ("new-leader+2s", "expected a time"),
            ("new-leader-", "not a duration"),
            ("-2s", "negative"),
        ] {
            let error = text.parse::<StopTime>().unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn only_well_formed_texts_name_an_event() {
        let parts = ["fault", ":", "-", "0", "2", "s", " ", "é"];
        let mut rng = Rng::new(1);
        let mut events = 0;
        for _ in 0..20_000 {
            let length = rng.below(7);
            let text: String = (0..length).map(|_| *rng.pick(&parts).unwrap()).collect();
            if let Ok(StopTime::Before { event, number, .. }) = text.parse() {
                assert!(event == StopEvent::Fault && number > 0 && !text.contains('é'), "{text}");
                events += 1;
            }
        }
        assert!(events > 100, "{events}");
    }
}
