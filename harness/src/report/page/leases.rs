//! Draws the leases of a lock for the report page: which client held it, from when to when.

use crate::report::markup::escaped;
use checkers::Anomaly;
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
    /// The event of the request.
    event: usize,
    /// The fencing token that the lock service returned, if any.
    token: Option<u64>,
    requested: Time,
    granted: Time,
    /// The time of the release, if it did not fail.
    released: Option<Time>,
    /// The end of the lease, counted from the request and from the response: the lock service granted it in
    /// between.
    ends: [Time; 2],
}

impl Lease {
    /// Returns the time until which the client could rely on the lock.
    fn until(&self) -> Time {
        self.released.unwrap_or(Time::NEVER).min(self.ends[0])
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

/// Draws the leases of the lock that an anomaly concerns, and returns the text of an SVG element. They begin
/// with the last lease of each client that sent one of the anomaly's operations, `ops`. The text is empty if
/// the anomaly does not concern a lock.
pub fn draw(anomaly: &Anomaly, ops: &[Op<'_>], history: &History) -> String {
    let time = |event: &usize| Some(history.entries().get(*event)?.time);
    let times = || anomaly.events.iter().filter_map(time);
    let (Some(key), Some(first), Some(last)) = (anomaly.key, times().min(), times().max()) else {
        return String::new();
    };
    let mut leases = leases(history, key);
    let own = ops.iter().filter_map(|op| {
        leases.iter().rfind(|lease| lease.process == op.process && lease.event <= op.invoked)
    });
    let own: BTreeMap<usize, Time> = own.map(|lease| (lease.event, lease.requested)).collect();
    let first = own.values().copied().min().unwrap_or(first).min(first);
    leases.retain(|lease| lease.requested <= last && lease.ends[1].min(lease.until()) >= first);
    let mut surplus = leases.len().saturating_sub(MAX_LEASES);
    leases.retain(|lease| {
        let dropped = surplus > 0 && !own.contains_key(&lease.event);
        surplus -= usize::from(dropped);
        !dropped
    });
    leases.truncate(MAX_LEASES);
    if leases.is_empty() {
        return String::new();
    }
    let begin = leases.iter().map(|lease| lease.requested).min().unwrap_or(first).min(first);
    let ends = leases.iter().map(|lease| lease.ends[1]).filter(|end| *end != Time::NEVER);
    let end = ends.max().unwrap_or(last).max(last);
    let scale = LENGTH / end.since(begin).as_secs_f64().max(1e-9);
    let x = |time: Time| LEFT + time.min(end).since(begin).as_secs_f64() * scale;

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
        let _ = writeln!(svg, "<text x=\"{:.0}\" y=\"{}\" fill=\"#555\">{time}</text>", x(time), TOP - 8);
    }
    for (row, lease) in leases.iter().enumerate() {
        let named = anomaly.events.binary_search(&lease.event).is_ok();
        let (fill, stroke) = if named { ("#ffd9d9", "#c00") } else { ("#e4eefc", "#69c") };
        let y = TOP + ROW * row;
        let text = escaped(&lease.text());
        let bar = |from: Time, to: Time, opacity: f64| {
            format!(
                "<rect x=\"{:.1}\" y=\"{y}\" width=\"{:.1}\" height=\"{}\" fill=\"{fill}\" stroke=\"{stroke}\" \
                 opacity=\"{opacity}\"/>",
                x(from),
                (x(to) - x(from)).max(1.0),
                ROW - 8
            )
        };
        let latest = lease.released.unwrap_or(Time::NEVER).min(lease.ends[1]);
        let is_reliable = lease.until() > lease.granted;
        let own_bar = if is_reliable { bar(lease.granted, lease.until(), 1.0) } else { String::new() };
        let _ = writeln!(
            svg,
            "<g data-event=\"{}\"><title>{text}</title><text x=\"10\" y=\"{}\">{}</text>{}{}</g>\n\
             <text x=\"10\" y=\"{}\">{text}</text>",
            EventNumber(lease.event),
            y + 13,
            escaped(&lease.process.to_string()),
            bar(lease.requested, latest.max(lease.granted), 0.35),
            own_bar,
            below + LINE * row
        );
    }
    svg.push_str("</g></svg>\n");
    svg
}

/// Returns the leases of a lock in the order of their requests.
fn leases(history: &History, key: Key) -> Vec<Lease> {
    let time = |event: usize| history.entries()[event].time;
    let mut leases: Vec<Lease> = Vec::new();
    for op in history.ops().filter(|op| op.call.key() == Some(key)) {
        let Op { process, call, outcome, invoked, completed, .. } = op;
        match (call, outcome, completed) {
            (Call::Acquire { lease_ms, .. }, Outcome::Ok(reply), Some(completed)) => {
                let requested = time(invoked);
                let granted = time(completed);
                let end = |from: Time| {
                    lease_ms
                        .map_or(Time::NEVER, |ms| Time(from.0.saturating_add(ms.saturating_mul(1_000_000))))
                };
                let token = if let Reply::Held(token) = reply { *token } else { None };
                let ends = [end(requested), end(granted)];
                leases.push(Lease {
                    process,
                    event: invoked,
                    token,
                    requested,
                    granted,
                    released: None,
                    ends,
                });
            }
            (Call::Release { .. }, Outcome::Ok(_) | Outcome::Unknown(_), _) => {
                let held =
                    leases.iter_mut().rfind(|lease| lease.process == process && lease.released.is_none());
                for lease in held {
                    lease.released = Some(time(invoked));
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
