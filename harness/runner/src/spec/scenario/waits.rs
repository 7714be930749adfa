//! The syntax of waits and times.

use super::line::Results;
use super::nodes::parse_nodes;
use super::{ALL, Length, StepWait, Until, Wait, text};
use history::steps::MAX_STEPS;
use history::suggest;
use std::time::Duration;

pub const LONGEST_TIME: Duration = Duration::from_secs(24 * 3600);
const MAX_FAILOVERS: f64 = 1_000.0;

pub fn parse_wait(text: &str, results: &Results) -> Result<Wait, String> {
    const EVENTS: [&str; 7] = ["answers", "faults", "write", "request", "open request", "log", "steps"];
    let text = text.strip_prefix("for ").unwrap_or(text).trim();
    match text {
        "answers" => return Ok(Wait::Answers),
        "faults" => return Ok(Wait::Faults),
        "write" => return Ok(Wait::Write),
        "request" => return Ok(Wait::Request),
        "open request" => return Ok(Wait::OpenRequest),
        "leader" => return Err("give the leader a name, as in `new = leader`, which waits for it".to_owned()),
        _ if results.contains(text) => return Ok(Wait::Result(text.to_owned())),
        _ => {}
    }
    if let Some(wait) = parse_step_wait(text, None) {
        return wait;
    }
    if let Some(rest) = text.strip_prefix("log ") {
        return parse_log_wait(rest.trim());
    }
    if !text.starts_with(|letter: char| letter.is_ascii_digit() || letter == '.') {
        let hint = suggest::hint(text, EVENTS);
        return Err(format!(
            "cannot wait for {text:?}{hint}; wait for a time such as 2s, for the name of a command, or for {}",
            EVENTS.join(", ")
        ));
    }

    let (shortest, longest) = text.split_once("..").unwrap_or((text, text));
    let longest = parse_length(longest)?;
    // In `1..2 failovers` the unit counts for both ends.
    let shortest = match (shortest.trim().parse::<f64>(), longest) {
        (Ok(_), Length::Failovers(_)) => parse_length(&format!("{shortest} failovers"))?,
        _ => parse_length(shortest)?,
    };
    let is_ascending = match (shortest, longest) {
        (Length::Fixed(shortest), Length::Fixed(longest)) => shortest <= longest,
        (Length::Failovers(shortest), Length::Failovers(longest)) => shortest <= longest,
        _ => false,
    };
    if !is_ascending {
        return Err(
            "a range ascends, and has one kind of unit, as in `100ms..2s` or `1..2 failovers`".to_owned()
        );
    }
    Ok(Wait::Time { shortest, longest })
}

/// Parses `steps`, `step` or `step NUMBER`, perhaps with `of NODES`. Returns `None` for any other text.
pub fn parse_step_wait(text: &str, name: Option<&str>) -> Option<Result<Wait, String>> {
    let (text, nodes) = text::split_at_word(text, "of").unwrap_or((text, ALL));
    let until = match text::first_word(text) {
        ("steps", "") if name.is_none() => Until::End,
        ("step", "") => Until::Round,
        ("step", number) if number.starts_with(char::is_numeric) => match number.parse() {
            Ok(number @ 1..=MAX_STEPS) => Until::Number(number),
            _ => return Some(Err(format!("the steps of an operation have the numbers 1 to {MAX_STEPS}"))),
        },
        _ => return None,
    };
    Some(parse_nodes(nodes).map(|of| Wait::Steps(StepWait { until, of, name: name.map(str::to_owned) })))
}

/// Parses `"TEXT" [of NODES]`.
fn parse_log_wait(text: &str) -> Result<Wait, String> {
    let (quoted, nodes) = text::split_at_word(text, "of").unwrap_or((text, ALL));
    match text::unquoted(quoted) {
        Some(text) if !text.is_empty() => Ok(Wait::Log { nodes: parse_nodes(nodes)?, text }),
        _ => Err("write the text in quotation marks, as in `wait log \"synced\" of n2`".to_owned()),
    }
}

/// Parses a time such as `200ms` or `1.5 failovers`.
pub fn parse_length(text: &str) -> Result<Length, String> {
    let text = text.trim();
    if let Some(count) = text.strip_suffix("failovers").or(text.strip_suffix("failover")) {
        let count = count.trim().parse().ok().filter(|count| (0.0..=MAX_FAILOVERS).contains(count));
        return count.map(Length::Failovers).ok_or_else(|| {
            format!("{text:?} is no time; write one such as `1.5 failovers`, with at most {MAX_FAILOVERS}")
        });
    }
    match nemesis::duration(text)? {
        duration if duration <= LONGEST_TIME => Ok(Length::Fixed(duration)),
        _ => Err(format!("{text} is longer than a day")),
    }
}
