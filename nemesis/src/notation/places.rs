//! Reads, checks and prints the words of a fault that waits for a *place*, a point in the code of a node.
//!
//! In `kill:nth=3:held=150ms:after=100ms@function:flush`, the fault waits until the place is reached for the
//! third time. The thread is then stopped for 150 ms, and the kill comes 100 ms after the place was reached.
//! The fault `hold` only stops the thread, and has `for=` in place of `held=`.

use super::values;
use crate::request::Request;
use history::{ANY_PLACE, FaultKind, Trigger, typed};
use std::time::Duration;

pub const WORDS: [&str; 4] = ["nth", "for", "held", "after"];
const LONGEST: Duration = Duration::from_secs(600);

fn is_hold(request: &Request) -> bool {
    request.intent.kind == FaultKind::Hold
}

/// Returns the place for which a request waits.
fn place(request: &Request) -> Option<&'static str> {
    match request.when {
        Some(Trigger::Place(at)) => Some(at.place),
        _ => None,
    }
}

/// Reads the value of the word `name`, which is a duration.
fn read_time(name: &str, value: &str) -> Result<Duration, String> {
    let time = crate::duration(value)?;
    if time > LONGEST {
        return Err(format!("{name} is at most 10m"));
    }
    Ok(time)
}

/// Reads one of [`WORDS`] with its value.
pub fn read(request: &mut Request, name: &str, value: &str) -> Result<(), String> {
    let is_hold = is_hold(request);
    let Some(Trigger::Place(at)) = &mut request.when else {
        return Err(format!("{name} needs a place, such as @function:NAME or @held"));
    };

    match name {
        "nth" => {
            let nth =
                typed::whole_number(value).and_then(|nth| u16::try_from(nth).ok()).filter(|nth| *nth > 0);
            at.nth = Some(nth.ok_or("nth is a number from 1 to 65535")?);
        }
        "after" if is_hold => {
            return Err("a hold begins at its place; use for= to say how long it lasts".to_owned());
        }
        "for" if !is_hold => return Err("use held= for the thread, or lasting= for the fault".to_owned()),
        "after" => at.after = Some(read_time(name, value)?),
        _ => at.held = Some(read_time(name, value)?),
    }
    Ok(())
}

pub fn check(request: &Request) -> Result<(), String> {
    match request.when {
        Some(Trigger::Place(at)) if at.of_role().is_some() && (is_hold(request) || at.held.is_some()) => {
            Err("a simulated protocol has no threads; use pause".to_owned())
        }
        Some(Trigger::Place(_)) => Ok(()),
        _ if is_hold(request) => Err("a hold needs a place, such as @function:NAME".to_owned()),
        _ => Ok(()),
    }
}

/// Refuses a list with both a hold at a named place and a fault `@held`. It reads as if the fault followed
/// that hold, but the fault would hold another thread at a place that it chooses itself.
pub fn check_together(requests: &[Request]) -> Result<(), String> {
    let named = requests
        .iter()
        .filter(|request| is_hold(request))
        .filter_map(place)
        .find(|place| *place != ANY_PLACE);
    let follower = requests.iter().find(|request| !is_hold(request) && place(request) == Some(ANY_PLACE));
    let (Some(place), Some(follower)) = (named, follower) else { return Ok(()) };

    let kind = &follower.intent.kind;
    Err(format!(
        "{kind}@held holds a thread at a place of its own; write {kind}:held=150ms:after=100ms@{place}"
    ))
}

pub fn print(request: &Request) -> String {
    let Some(Trigger::Place(at)) = request.when else { return String::new() };
    let mut words = at.nth.map(|nth| format!(":nth={nth}")).unwrap_or_default();
    let held = if is_hold(request) { "for" } else { "held" };
    for (name, time) in [(held, at.held), ("after", at.after)] {
        if let Some(time) = time {
            words += &format!(":{name}={}", values::print_duration(time));
        }
    }
    words
}
