//! The syntax of scenarios.

use super::calls::{CallTemplate, Expectation};
use super::{ALL, Length, Line, Mistake, Nodes, Pick, Scenario, Step, Target, Wait};
use crate::spec::setup;
use history::suggest;
use history::{Call, CallKind};
use std::time::Duration;

const MAX_STEPS: usize = 2_000;
const MAX_TIMES: u32 = 10_000;
const LONGEST_TIME: Duration = Duration::from_secs(24 * 3600);
const MAX_FAILOVERS: f64 = 1_000.0;

/// The words with which a line can begin, besides names and faults.
const KEYWORDS: [&str; 7] = ["nodes", "load", "wait", "start", "resume", "connect", "repair"];
/// The words that cannot be names, besides the keywords.
const RESERVED: [&str; 12] = [
    "leader",
    "follower",
    "followers",
    "primaries",
    "minority",
    "majority",
    "subject",
    "clients",
    "one",
    "all",
    "of",
    "except",
];

impl Scenario {
    /// Parses the text of a scenario.
    pub fn parse(text: &str) -> Result<Scenario, Mistake> {
        let mut scenario = Scenario::default();
        let mut last_line = 1;
        for (index, whole) in text.lines().enumerate() {
            last_line = index + 1;
            scenario.add_line(last_line, whole).map_err(|why| Mistake { line: last_line, why })?;
        }
        if scenario.lines.is_empty() {
            return Err(Mistake { line: last_line, why: "the file has no step".to_owned() });
        }
        if scenario.call_kinds().contains(&CallKind::Add) {
            scenario.expect_sets();
        }
        scenario.apply_longer_steps();
        Ok(scenario)
    }

    /// Lets `elements` expect a set, whose order the system chooses, instead of a list.
    fn expect_sets(&mut self) {
        for line in &mut self.lines {
            if let Step::Call { call, expectation: Some(expectation), .. } = &mut line.step
                && matches!(call.shape(), Call::Elements { .. })
            {
                expectation.ignore_order();
            }
        }
    }

    fn add_line(&mut self, number: usize, whole: &str) -> Result<(), String> {
        let (text, comment) = split_outside_quotes(whole, "#").unwrap_or((whole, ""));
        let text = text.trim();
        if text.is_empty() {
            self.add_comment(comment.trim());
            return Ok(());
        }

        let words: Vec<&str> = text.split_whitespace().collect();
        match words[..] {
            ["test", system, ..] if !system.starts_with('=') => {
                if !self.lines.is_empty() || self.test.is_some() {
                    return Err("`test` must precede all steps, and can be given only once".to_owned());
                }
                self.test = Some(shlex::split(whole.trim()).ok_or("a quotation mark is not closed")?);
            }
            ["nodes", _] | ["load"] if !self.lines.is_empty() => {
                return Err(format!("`{}` must precede all steps", words[0]));
            }
            ["nodes", _] if self.nodes.is_some() => return Err("`nodes` is given twice".to_owned()),
            ["nodes", count] => self.nodes = Some(parse_node_count(count)?),
            ["nodes"] => return Err("give the number of nodes, as in `nodes 3`".to_owned()),
            ["load"] => self.has_load = true,
            _ if self.lines.len() == MAX_STEPS => {
                return Err(format!(
                    "a scenario has at most {MAX_STEPS} steps; repeat a call with `, 100 times`"
                ));
            }
            _ => self.lines.push(parse_line(number, text)?),
        }
        Ok(())
    }

    fn add_comment(&mut self, comment: &str) {
        if let Some(mistake) = comment.strip_prefix("Likely mistake:") {
            self.likely_mistake = Some(mistake.trim().trim_end_matches('.').to_owned());
        } else if self.title.is_none() && self.lines.is_empty() && !comment.is_empty() {
            self.title = Some(comment.to_owned());
        }
    }
}

fn parse_node_count(text: &str) -> Result<u16, String> {
    let count = text.parse().ok().filter(|count| (1..=setup::MAX_NODES).contains(count));
    count.ok_or_else(|| format!("{text:?} is no number of nodes; a cluster has 1 to {}", setup::MAX_NODES))
}

/// Splits a text at the first separator that is not within quotation marks or brackets.
fn split_outside_quotes<'t>(text: &'t str, separator: &str) -> Option<(&'t str, &'t str)> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let mut depth = 0_usize;
    for (offset, letter) in text.char_indices() {
        match letter {
            _ if is_escaped => is_escaped = false,
            '\\' if is_quoted => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '{' | '[' => depth += 1,
            '}' | ']' => depth = depth.saturating_sub(1),
            _ if depth == 0 && text[offset..].starts_with(separator) => {
                return Some((&text[..offset], &text[offset + separator.len()..]));
            }
            _ => {}
        }
    }
    None
}

/// What may follow a step, each after a comma.
#[derive(Default)]
struct Options {
    limit: Option<Length>,
    times: Option<u32>,
    longer: Duration,
    if_brief: bool,
}

fn parse_line(number: usize, text: &str) -> Result<Line, String> {
    let in_background = text.ends_with('&');
    let rest = text.strip_suffix('&').unwrap_or(text).trim_end();
    let (rest, options) = take_options(rest)?;

    let mut step = parse_step(rest)?;
    match (&mut step, options.times) {
        (Step::Call { times, .. }, Some(given)) => *times = given,
        (_, Some(_)) => return Err("only a call can be repeated".to_owned()),
        (_, None) => {}
    }
    if in_background && matches!(step, Step::Name { .. } | Step::Wait(_)) {
        return Err("only calls and faults can go to the background with `&`".to_owned());
    }
    if options.limit.is_some() && matches!(step, Step::Wait(Wait::Time { .. })) {
        return Err("a wait for a time cannot have `within`".to_owned());
    }
    let Options { limit, longer, if_brief, .. } = options;
    let line = Line { limit, in_background, longer, if_brief, ..Line::new(number, text.to_owned(), step) };
    if if_brief && line.expectation().is_none() {
        return Err("only a call with an expectation can have `if brief`".to_owned());
    }
    Ok(line)
}

/// Removes options such as `, within 5s` and `, 3 times` from the end of a line.
fn take_options(mut text: &str) -> Result<(&str, Options), String> {
    let mut options = Options::default();
    while let Some((before, option)) = text.rsplit_once(',') {
        let option = option.trim();
        if option.ends_with(['"', '}', ']']) {
            break;
        } else if let Some(length) = option.strip_prefix("within ")
            && options.limit.is_none()
        {
            options.limit = Some(parse_length(length)?);
        } else if let Some(count) = option.strip_suffix(" times")
            && options.times.is_none()
        {
            let count = count.trim().parse().ok().filter(|count| (1..=MAX_TIMES).contains(count));
            options.times =
                Some(count.ok_or_else(|| format!("a call can be made from 1 to {MAX_TIMES} times"))?);
        } else if let Some(time) = option.strip_suffix(" longer") {
            let Length::Fixed(time) = parse_length(time)? else {
                return Err("`longer` needs a fixed time, as in `, 10s longer`".to_owned());
            };
            options.longer += time;
        } else if option == "if brief" {
            options.if_brief = true;
        } else {
            break;
        }
        text = before.trim_end();
    }
    Ok((text, options))
}

fn parse_step(text: &str) -> Result<Step, String> {
    let (first, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    let rest = rest.trim();
    match first {
        "wait" => return parse_wait(rest).map(Step::Wait),
        "start" => return parse_nodes(rest).map(Step::Start),
        "resume" => return parse_nodes(rest).map(Step::Resume),
        "connect" => return rest.split(',').map(parse_nodes).collect::<Result<_, _>>().map(Step::Connect),
        "repair" if rest.is_empty() => return Ok(Step::RepairAll),
        "repair" => return Ok(Step::Fault(format!("repair:{rest}"))),
        _ => {}
    }

    if let Some((name, choice)) = text.split_once('=')
        && is_word(name.trim())
    {
        return parse_name(name.trim(), choice.trim());
    }
    // A fault has no spaces, and a call has at least one.
    if rest.is_empty() {
        return Ok(Step::Fault(text.to_owned()));
    }
    match text.split_once(':') {
        Some((to, call)) if call.trim().contains(char::is_whitespace) => parse_call(to.trim(), call.trim()),
        Some(_) => {
            Err("a call needs its arguments, as in `n1: read x` or `n1: buy {}`, and a fault has no spaces, as in `kill:n1`"
                .to_owned())
        }
        None => {
            let hint = suggest::hint(first, KEYWORDS);
            Err(format!(
                "{text:?} is no step{hint}; a call begins with its node, as in `leader: write x 1`, and a fault has colons, as in `kill:n1`"
            ))
        }
    }
}

fn is_word(text: &str) -> bool {
    text.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
}

/// Returns whether a word has no meaning in scenarios yet, so that it can name a zone.
pub fn is_free_name(word: &str) -> bool {
    let is_numbered = word.parse::<history::NodeId>().is_ok() || word.starts_with("follower");
    is_word(word) && !is_numbered && !KEYWORDS.contains(&word) && !RESERVED.contains(&word)
}

/// Parses words for nodes, which `+` joins.
fn parse_nodes(text: &str) -> Result<Nodes, String> {
    let words: Nodes = text.split('+').map(|word| word.trim().to_owned()).collect();
    if words.iter().all(|word| is_word(word)) {
        return Ok(words);
    }
    Err(format!("{:?} are no nodes; join their names with +, as in `old+n3`", text.trim()))
}

fn parse_name(name: &str, choice: &str) -> Result<Step, String> {
    if KEYWORDS.contains(&name) || RESERVED.contains(&name) {
        return Err(format!("{name:?} has a meaning already; choose another name"));
    }
    let Choice { pick, of, except } = parse_choice(choice)?;
    Ok(Step::Name { name: name.to_owned(), pick, of, except })
}

/// Some of the nodes `of`, except for the nodes `except`.
struct Choice {
    pick: Pick,
    of: Nodes,
    except: Nodes,
}

/// Parses `[leader|one] [[of] NODES] [except NODES]`.
fn parse_choice(choice: &str) -> Result<Choice, String> {
    let (chosen, except) = match choice.split_once(" except ") {
        Some((chosen, except)) => (chosen.trim(), parse_nodes(except)?),
        None => (choice, Vec::new()),
    };

    let (first, rest) = chosen.split_once(char::is_whitespace).unwrap_or((chosen, ""));
    let pick = match first {
        "leader" => Pick::Leader,
        "one" => Pick::One,
        _ => Pick::All,
    };
    let of = match rest.trim().strip_prefix("of ") {
        _ if pick == Pick::All => parse_nodes(chosen)?,
        Some(nodes) => parse_nodes(nodes)?,
        None if rest.is_empty() => vec![ALL.to_owned()],
        None => return Err(format!("after `{first}` come `of NODES`, `except NODES`, or both")),
    };
    Ok(Choice { pick, of, except })
}

fn parse_call(to: &str, text: &str) -> Result<Step, String> {
    let to = match parse_choice(to)? {
        Choice { pick: Pick::Leader, of, except } => Target::Leader { of, except },
        Choice { pick: Pick::All, of, except } if except.is_empty() => Target::Nodes(of),
        _ => return Err(format!("give these nodes a name first, as in `other = {to}`")),
    };
    if split_outside_quotes(text, ",").is_some() || split_outside_quotes(text, "&").is_some() {
        return Err("a call can end with `, 3 times` and `, within 2s`, and last with `&`".to_owned());
    }

    let (call, expectation) = if let Some((call, outcome)) = split_outside_quotes(text, "->") {
        let outcome = outcome.trim();
        let negated = outcome.strip_prefix("not ");
        (call, Some(Expectation::parse(negated.unwrap_or(outcome).trim(), false, negated.is_some())?))
    } else if let Some((call, outcome)) = split_outside_quotes(text, " must ") {
        let negated = outcome.trim().strip_prefix("not be ");
        let outcome = negated.or(outcome.trim().strip_prefix("be "));
        let outcome = outcome.ok_or("write `must be OUTCOME` or `must not be OUTCOME`")?;
        (call, Some(Expectation::parse(outcome.trim(), true, negated.is_some())?))
    } else {
        (text, None)
    };
    let call = CallTemplate::parse(call.trim())?;
    if let Some(expectation) = &expectation {
        call.check_result(expectation)?;
    }
    Ok(Step::Call { to, call, times: 1, expectation })
}

fn parse_wait(text: &str) -> Result<Wait, String> {
    const EVENTS: [&str; 6] = ["answers", "faults", "write", "request", "open request", "log"];
    let text = text.strip_prefix("for ").unwrap_or(text).trim();
    match text {
        "answers" => return Ok(Wait::Answers),
        "faults" => return Ok(Wait::Faults),
        "write" => return Ok(Wait::Write),
        "request" => return Ok(Wait::Request),
        "open request" => return Ok(Wait::OpenRequest),
        "leader" => return Err("give the leader a name, as in `new = leader`, which waits for it".to_owned()),
        _ => {}
    }
    if let Some(rest) = text.strip_prefix("log ") {
        return parse_log_wait(rest.trim());
    }
    if !text.starts_with(|letter: char| letter.is_ascii_digit() || letter == '.') {
        let hint = suggest::hint(text, EVENTS);
        return Err(format!(
            "cannot wait for {text:?}{hint}; wait for a time such as 2s, or for {}",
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

/// Parses `"TEXT" [of NODES]`.
fn parse_log_wait(text: &str) -> Result<Wait, String> {
    let (quoted, nodes) = split_outside_quotes(text, " of ").unwrap_or((text, ALL));
    match serde_json::from_str::<String>(quoted) {
        Ok(text) if !text.is_empty() => Ok(Wait::Log { nodes: parse_nodes(nodes)?, text }),
        _ => Err("write the text in quotation marks, as in `wait log \"synced\" of n2`".to_owned()),
    }
}

/// Parses a time such as `200ms` or `1.5 failovers`.
pub(super) fn parse_length(text: &str) -> Result<Length, String> {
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
