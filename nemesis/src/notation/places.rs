//! The words of a fault that belong to its place.

use super::values;
use crate::DurationRange;
use crate::request::Request;
use history::internal::{ANY_PLACE, HOLD, Trigger};
use history::typed;
use std::time::Duration;

pub const WORDS: [&str; 4] = ["nth", "for", "held", "after"];
const LONGEST: Duration = Duration::from_secs(600);

fn is_hold(request: &Request) -> bool {
    request.intent.description.name == HOLD
}

/// Reads one of [`WORDS`] with its value.
pub fn read(request: &mut Request, name: &str, value: &str) -> Result<(), String> {
    let is_hold = is_hold(request);
    let Some(Trigger::Place(at)) = &mut request.when else {
        return Err(format!("{name} needs a place, such as @function:NAME or @held"));
    };
    let time =
        || Some(crate::duration(value)?).filter(|it| *it <= LONGEST).ok_or(format!("{name} is at most 10m"));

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
        "after" => at.after = Some(time()?),
        _ => at.held = Some(time()?),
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

/// Refuses a list that reads as if a fault followed a certain hold.
pub fn check_together(requests: &[Request]) -> Result<(), String> {
    let place = |it: &Request| if let Some(Trigger::Place(at)) = it.when { Some(at.place) } else { None };
    let named = requests.iter().filter(|it| is_hold(it)).filter_map(place).find(|place| *place != ANY_PLACE);
    let follower =
        requests.iter().find(|it| !is_hold(it) && place(it) == Some(ANY_PLACE)).map(|it| &it.intent.kind);
    named.zip(follower).map_or(Ok(()), |(place, kind)| {
        Err(format!(
            "{kind}@held holds a thread at a place of its own; write {kind}:held=150ms:after=100ms@{place}"
        ))
    })
}

pub fn print(request: &Request) -> String {
    let Some(Trigger::Place(at)) = request.when else { return String::new() };
    let times = [(if is_hold(request) { "for" } else { "held" }, at.held), ("after", at.after)];
    let times = times.into_iter().filter_map(|(name, time)| {
        Some(format!(":{name}={}", values::print_durations(DurationRange { low: time?, high: time? })))
    });
    at.nth.map(|nth| format!(":nth={nth}")).into_iter().chain(times).collect()
}
