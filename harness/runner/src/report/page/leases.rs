//! Draws the leases of a lock for the report page: which client held it, from when to when.
//!
//! The lock service starts a lease at an unknown time between the request and the response. So each lease has
//! two bars. The solid bar is the time in which the client could rely on the lock: from the response to the
//! earliest end. The pale bar runs from the request to the latest end. A release ends both.

use checkers::Anomaly;
use checkers::markup::escaped;
use history::{Call, EventNumber, History, Key, Op, Outcome, ProcessId, Reply, Time};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The largest number of leases that are drawn.
const MAX_LEASES: usize = 16;
/// The position of the time axis, and its length, in pixels.
const LEFT: f64 = 60.0;
const LENGTH: f64 = 900.0;
/// The height of a lease in pixels, and that of a line of text.
const ROW: usize = 26;
const LINE: usize = 16;
/// The height above the first lease.
const TOP: usize = 48;

/// The time in which a client held a lock.
struct Lease {
    process: ProcessId,
    /// The index of the request in the history.
    event: usize,
    /// The fencing token that the lock service returned, if any.
    token: Option<u64>,
    requested: Time,
    granted: Time,
    /// The time of the release, if it did not fail.
    released: Option<Time>,
    /// The end of the lease, counted from the request and from the response. The lock service granted it in
    /// between.
    earliest_end: Time,
    latest_end: Time,
}

impl Lease {
    /// Returns the time until which the client could rely on the lock.
    fn until(&self) -> Time {
        self.released.unwrap_or(Time::NEVER).min(self.earliest_end)
    }

    /// Describes the lease in a line.
    fn text(&self) -> String {
        let Lease { process, granted, .. } = self;
        let token = self.token.map(|token| format!(" with token {token}")).unwrap_or_default();
        let end = match self.until() {
            Time::NEVER => "and did not release it".to_owned(),
            until if self.released == Some(until) => format!("to its release at {until}"),
            until if until <= *granted => format!("although the lease had ended at {until}"),
            until => format!("to the end of the lease at {until}"),
        };
        format!("{process} held the lock{token} from {granted} {end}")
    }
}

/// The period that a picture shows.
struct Axis {
    begin: Time,
    end: Time,
}

impl Axis {
    /// Returns the horizontal position of a time.
    fn x(&self, time: Time) -> f64 {
        let scale = LENGTH / self.end.since(self.begin).as_secs_f64().max(1e-9);
        LEFT + time.min(self.end).since(self.begin).as_secs_f64() * scale
    }

    /// Draws a period as a bar at the height `y`.
    fn bar(&self, from: Time, to: Time, y: usize, is_in_anomaly: bool, opacity: f64) -> String {
        let (fill, stroke) = if is_in_anomaly { ("#ffd9d9", "#c00") } else { ("#e4eefc", "#69c") };
        let x = self.x(from);
        let width = (self.x(to) - x).max(1.0);
        let height = ROW - 8;
        format!(
            "<rect x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"{height}\" fill=\"{fill}\" stroke=\"{stroke}\" \
             opacity=\"{opacity}\"/>"
        )
    }
}

/// Draws the leases of the lock that an anomaly concerns, and returns the text of an SVG element. They begin
/// with the last lease of each client that sent one of the anomaly's operations, `ops`. The text is empty if
/// the anomaly does not concern a lock.
pub fn draw(anomaly: &Anomaly, ops: &[Op<'_>], history: &History) -> String {
    let times = anomaly.events.iter().filter_map(|event| Some(history.entries().get(*event)?.time));
    let (Some(key), Some(first), Some(last)) = (anomaly.key, times.clone().min(), times.max()) else {
        return String::new();
    };

    // The leases on which the operations have relied, by their events. They may be older than the anomaly.
    let mut leases = leases(history, key);
    let mut relied_on = BTreeMap::new();
    for op in ops {
        if let Some(lease) =
            leases.iter().rfind(|lease| lease.process == op.process && lease.event <= op.invoked)
        {
            relied_on.insert(lease.event, lease.requested);
        }
    }
    let first = relied_on.values().copied().fold(first, Time::min);
    leases.retain(|lease| lease.requested <= last && lease.latest_end.min(lease.until()) >= first);

    // If there are too many, the oldest of the other leases are left out.
    let mut surplus = leases.len().saturating_sub(MAX_LEASES);
    leases.retain(|lease| {
        if surplus == 0 || relied_on.contains_key(&lease.event) {
            return true;
        }
        surplus -= 1;
        false
    });
    leases.truncate(MAX_LEASES);
    if leases.is_empty() {
        return String::new();
    }

    let begin = leases.iter().map(|lease| lease.requested).fold(first, Time::min);
    let ends = leases.iter().map(|lease| lease.latest_end).filter(|end| *end != Time::NEVER);
    let end = ends.fold(last, Time::max);
    svg(&leases, key, &Axis { begin, end }, anomaly)
}

fn svg(leases: &[Lease], key: Key, axis: &Axis, anomaly: &Anomaly) -> String {
    let Axis { begin, end } = *axis;
    let below = TOP + ROW * leases.len() + LINE;
    let width = LEFT + LENGTH + 60.0;
    let height = below + LINE * leases.len();
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" viewBox=\"0 0 {width} {height}\" \
         font-family=\"sans-serif\" \
         font-size=\"11\"><g><text x=\"10\" y=\"16\" fill=\"#555\">Leases of the lock {}, to scale. Solid: the client could rely \
         on the lock. Pale: it was requested, or the lease ended later for the lock service. Red: in the anomaly.</text>\n",
        escaped(&key.to_string())
    );
    for time in [begin, begin + end.since(begin) / 2, end] {
        let _ =
            writeln!(svg, "<text x=\"{:.0}\" y=\"{}\" fill=\"#555\">{time}</text>", axis.x(time), TOP - 8);
    }

    for (row, lease) in leases.iter().enumerate() {
        let is_in_anomaly = anomaly.events.binary_search(&lease.event).is_ok();
        let y = TOP + ROW * row;
        let text = escaped(&lease.text());
        let latest = lease.released.unwrap_or(Time::NEVER).min(lease.latest_end);
        let mut bars = axis.bar(lease.requested, latest.max(lease.granted), y, is_in_anomaly, 0.35);
        if lease.until() > lease.granted {
            bars += &axis.bar(lease.granted, lease.until(), y, is_in_anomaly, 1.0);
        }
        let _ = writeln!(
            svg,
            "<g data-event=\"{}\"><title>{text}</title><text x=\"10\" y=\"{}\">{}</text>{bars}</g>\n\
             <text x=\"10\" y=\"{}\">{text}</text>",
            EventNumber(lease.event),
            y + 13,
            escaped(&lease.process.to_string()),
            below + LINE * row
        );
    }
    svg.push_str("</g></svg>\n");
    svg
}

/// Returns the end of a lease that begins at this time. One without a length never ends.
fn end_of_lease(begin: Time, lease_ms: Option<u64>) -> Time {
    match lease_ms {
        Some(ms) => Time(begin.0.saturating_add(ms.saturating_mul(1_000_000))),
        None => Time::NEVER,
    }
}

/// Returns the leases of a lock in the order of their requests.
fn leases(history: &History, key: Key) -> Vec<Lease> {
    let entries = history.entries();
    let mut leases: Vec<Lease> = Vec::new();
    for op in history.ops().filter(|op| op.call.key() == Some(key)) {
        let Op { process, call, outcome, invoked, completed, .. } = op;
        match (call, outcome, completed) {
            (Call::Acquire { lease_ms, .. }, Outcome::Ok(reply), Some(completed)) => {
                let requested = entries[invoked].time;
                let granted = entries[completed].time;
                let token = if let Reply::Held(token) = reply { *token } else { None };
                leases.push(Lease {
                    process,
                    event: invoked,
                    token,
                    requested,
                    granted,
                    released: None,
                    earliest_end: end_of_lease(requested, *lease_ms),
                    latest_end: end_of_lease(granted, *lease_ms),
                });
            }
            (Call::Release { .. }, Outcome::Ok(_) | Outcome::Unknown(_), _) => {
                let held =
                    leases.iter_mut().rfind(|lease| lease.process == process && lease.released.is_none());
                if let Some(lease) = held {
                    lease.released = Some(entries[invoked].time);
                }
            }
            _ => {}
        }
    }
    leases
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Budget, Checker, Leases};
    use history::{Event, NodeId, Outcome};

    #[test]
    fn a_picture_shows_from_when_to_when_each_client_held_the_lock() {
        let key = Key(3);
        let mut history = History::new();
        let mut add = |millis, event| history.push(Time::from_millis(millis), event).unwrap();
        let mut call = |from, to, process, call, reply| {
            let process = ProcessId(process);
            add(from, Event::Invoke { process, node: NodeId(1), call });
            add(to, Event::Complete { process, outcome: Outcome::Ok(reply) });
        };
        let acquire = || Call::Acquire { key, lease_ms: Some(500) };
        call(0, 10, 1, acquire(), Reply::Held(Some(7)));
        call(100, 110, 1, Call::Release { key }, Reply::Done);
        call(200, 210, 1, acquire(), Reply::Held(Some(8)));
        call(300, 320, 2, acquire(), Reply::Held(Some(9)));
        let report = Leases.check(&history, &Budget::default());
        let ops: Vec<Op<'_>> = history.ops().collect();
        let picture = draw(&report.anomalies[0], &ops[2..], &history);
        for text in [
            "p1 held the lock with token 8 from 0.210s to the end of the lease at 0.700s",
            "p2 held the lock with token 9 from 0.320s to the end of the lease at 0.800s",
        ] {
            assert!(picture.contains(text), "{text}: {picture}");
        }
        assert!(!picture.contains("token 7"), "that lease had been released before: {picture}");
        assert_eq!(
            leases(&history, key)[0].text(),
            "p1 held the lock with token 7 from 0.010s to its release at 0.100s"
        );
        assert_eq!(picture.matches("#ffd9d9").count(), 4, "two leases, each with a pale part: {picture}");
        let all = draw(&report.anomalies[0], &ops, &history);
        assert!(
            all.contains("token 7"),
            "a client that relies on an old lease needs it in the picture: {all}"
        );
    }

    #[test]
    fn other_objects_have_no_leases() {
        let history = history::text::parse("A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]").unwrap();
        let report = checkers::Linearizable::default().check(&history, &Budget::default());
        assert_eq!(draw(&report.anomalies[0], &[], &history), "");
    }
}
