//! The syntax of one line with a step.

use super::calls::CallTemplate;
use super::commands::{CommandKind, CommandTemplate};
use super::expectation::{Expectation, Expected, Phrase, Strength};
use super::life_cycle::parse_change;
use super::nodes::{Choice, parse_choice, parse_nodes};
use super::text::{self, first_word, is_word};
use super::waits::{parse_length, parse_step_wait, parse_wait};
use super::{ALL, Length, Line, Pick, Step, Subject, Target, Wait};
use cluster::{Manner, StartChange};
use history::suggest;
use std::collections::BTreeSet;
use std::time::Duration;

pub const MAX_TIMES: u32 = 10_000;

/// The words with which a line can begin, and that cannot be names.
const KEYWORDS: [&str; 7] = ["nodes", "load", "wait", "start", "resume", "connect", "repair"];
/// The other words with which a line can begin, besides names and faults.
const VERBS: [&str; 10] =
    ["stop", "kill", "crash", "pause", "restart", "wipe", "join", "remove", "repeat", "stopped"];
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

/// The names of the results of earlier lines.
pub type Results = BTreeSet<String>;

/// Returns whether a word has no meaning in scenarios yet, so that it can name a zone.
pub fn is_free_name(word: &str) -> bool {
    let is_numbered = word.parse::<history::NodeId>().is_ok() || word.starts_with("follower");
    is_word(word) && !is_numbered && !KEYWORDS.contains(&word) && !RESERVED.contains(&word)
}

/// Splits a line into its step and its comment. In a command, a comment begins only after white space.
pub fn split_comment(whole: &str) -> (&str, &str) {
    let has_command = whole.split_once(':').is_some_and(|(_, rest)| CommandTemplate::is_command(rest.trim()));
    let mut offsets = text::offsets_of(whole, "#").into_iter();
    let offset = offsets
        .find(|offset| !has_command || !whole[..*offset].ends_with(|last: char| !last.is_whitespace()));
    offset.map_or((whole.trim(), ""), |offset| text::around(whole, offset, "#"))
}

/// What may follow a step, each after a comma.
#[derive(Default)]
struct Options {
    limit: Option<Length>,
    lasting: Option<Length>,
    times: Option<u32>,
    longer: Duration,
    if_brief: bool,
    port: Option<String>,
    headers: Vec<String>,
}

/// Parses a line. It has several steps if it restarts or wipes nodes.
pub fn parse_line(number: usize, text: &str, results: &Results) -> Result<Vec<Line>, String> {
    text::check_closed(text)?;
    let in_background = text.ends_with('&');
    let rest = text.strip_suffix('&').unwrap_or(text).trim_end();
    let mut options = Options::default();
    let rest = take_options(rest, &mut options)?;
    // Options may also stand before the expectation.
    let (action, expectation) =
        rest.split_at(split_condition(rest).map_or(rest.len(), |(before, _)| before.len()));
    let rest = take_options(action, &mut options)?.to_owned() + expectation;
    let rest = rest.as_str();
    let (name, rest) = match rest.split_once('=') {
        Some((name, rest)) if is_word(name.trim()) => (Some(name.trim()), rest.trim()),
        _ => (None, rest),
    };
    if let Some(name) = name.filter(|name| KEYWORDS.contains(name) || RESERVED.contains(name)) {
        return Err(format!("{name:?} has a meaning already; choose another name"));
    }

    let mut steps = match name {
        Some(_) if let Some(wait) = parse_step_wait(rest, name) => vec![Step::Wait(wait?)],
        Some(name) if !rest.contains(':') => {
            let Choice { pick, of, except } = parse_choice(rest)?;
            vec![Step::Name { name: name.to_owned(), pick, of, except }]
        }
        Some(_) => vec![parse_addressed(rest, results)?],
        None => parse_steps(rest, results)?,
    };
    let Some(last) = steps.last_mut() else { return Ok(Vec::new()) };
    options.apply_to(last, in_background)?;
    let result = match last {
        Step::Command { to: Target::Session(session), .. } if name.is_none() => Some(session.clone()),
        Step::Call { .. } | Step::Command { .. } => name.map(str::to_owned),
        _ => None,
    };

    let Options { limit, lasting, if_brief, .. } = options;
    let mut lines = Vec::new();
    for step in steps {
        let line = Line::new(number, text.to_owned(), step);
        lines.push(Line { limit, lasting, if_brief, result: result.clone(), ..line });
    }
    // Of a restart, the time after the stop can be longer, and the start can go to the background.
    lines[0].longer = options.longer;
    // A node that is wiped may be down already.
    lines[0].is_optional = first_word(rest).0 == "wipe" && lines.len() > 1;
    if let Some(last) = lines.last_mut() {
        last.in_background = in_background;
    }
    Ok(lines)
}

impl Options {
    /// Moves the options that are part of a step into it, and checks that the others suit it.
    fn apply_to(&mut self, step: &mut Step, in_background: bool) -> Result<(), String> {
        match (&mut *step, self.times) {
            (_, Some(_)) if self.lasting.is_some() => return Err("use either `times` or `for`".to_owned()),
            (Step::Call { times, .. } | Step::Command { times, .. }, Some(given)) => *times = given,
            (_, Some(given)) => {
                return Err(format!("to repeat this step, indent it below a line `repeat {given}:`"));
            }
            (_, None) => {}
        }

        if let Step::Command { command: CommandTemplate { kind, port }, .. } = step {
            if let CommandKind::Http { headers, .. } = kind {
                *headers = std::mem::take(&mut self.headers);
            }
            if !matches!(kind, CommandKind::Line(_)) {
                *port = self.port.take();
            }
        }
        let is_tried = step.is_tried();
        let may_wait = is_tried || step.is_fault();
        let mistake = if self.port.is_some() || !self.headers.is_empty() {
            "only a request or a statement can have `port`, and only a request `header`"
        } else if in_background && matches!(step, Step::Members { must_complete: true, .. }) {
            "a change that must complete cannot go to the background"
        } else if in_background && (!may_wait || matches!(step, Step::ChangeStart(..))) {
            "only calls, commands, conditions and faults can go to the background with `&`"
        } else if self.lasting.is_some() && !is_tried {
            "only a call, a command or a condition can have `for`; after a fault, add `wait` and `repair`"
        } else if self.limit.is_some() && matches!(step, Step::Wait(Wait::Time { .. })) {
            "a wait for a time cannot have `within`"
        } else if self.if_brief && step.expectation().is_none() {
            "only a step with an expectation can have `if brief`"
        } else {
            return Ok(());
        };
        Err(mistake.to_owned())
    }
}

/// Removes options such as `, within 5s` and `, 3 times` from the end of a line.
fn take_options<'t>(mut text: &'t str, options: &mut Options) -> Result<&'t str, String> {
    for offset in text::offsets_of(text, ",").into_iter().rev() {
        let (before, option) = text::around(text, offset, ",");
        let (first, rest) = first_word(option);
        match (first, option.rsplit_once(char::is_whitespace)) {
            ("within", Some(_)) if options.limit.is_none() => options.limit = Some(parse_length(rest)?),
            ("for", Some(_)) if options.lasting.is_none() => options.lasting = Some(parse_length(rest)?),
            ("if", _) if rest == "brief" => options.if_brief = true,
            ("port", _) if options.port.is_none() && (is_word(rest) || rest.parse::<u16>().is_ok()) => {
                options.port = Some(rest.to_owned());
            }
            ("header", _) if let Some(header) = text::unquoted(rest) => options.headers.insert(0, header),
            (_, Some((count, "times"))) if options.times.is_none() => {
                options.times = Some(parse_times(count)?)
            }
            (_, Some((time, "longer"))) => match parse_length(time)? {
                Length::Fixed(time) => options.longer += time,
                _ => return Err("`longer` needs a fixed time, as in `, 10s longer`".to_owned()),
            },
            _ => break,
        }
        text = before;
    }
    Ok(text)
}

pub fn parse_times(count: &str) -> Result<u32, String> {
    let count = count.trim().parse().ok().filter(|count| (1..=MAX_TIMES).contains(count));
    count.ok_or_else(|| format!("a step can be taken from 1 to {MAX_TIMES} times"))
}

fn parse_steps(text: &str, results: &Results) -> Result<Vec<Step>, String> {
    let (first, rest) = first_word(text);
    if matches!(first, "join" | "remove") && !rest.is_empty() && !text.contains(':') {
        return parse_change(first == "join", rest);
    }
    let (before_colon, _) = text.split_once(':').unwrap_or((text, ""));
    if let Some((subject, phrase)) = split_condition(text)
        && subject.len() <= before_colon.len()
    {
        return Ok(vec![parse_condition(subject, &phrase?, results)?]);
    }

    let step = match (first, rest) {
        _ if let Some(nodes) = text.strip_suffix(" may exit") => {
            Step::Manner(parse_nodes(nodes)?, Manner::MayExit)
        }
        ("start", "load") => Step::Load(true),
        ("stop", "load") => Step::Load(false),
        ("stop", _) if results.contains(rest) => Step::End(rest.to_owned()),
        ("wait", _) => Step::Wait(parse_wait(rest, results)?),
        ("resume", _) => Step::Resume(parse_nodes(rest)?),
        ("connect", _) => Step::Connect(rest.split(',').map(parse_nodes).collect::<Result<_, _>>()?),
        ("repair", "") => Step::RepairAll,
        ("repair", _) => Step::Fault(format!("repair:{rest}")),
        ("start", _) => return parse_verb(first, rest),
        // A fault has no spaces, and a call has at least one.
        (_, "") => Step::Fault(text.to_owned()),
        ("stop" | "kill" | "crash" | "pause" | "restart" | "wipe", _) if !rest.starts_with([':', '+']) => {
            return parse_verb(first, rest);
        }
        ("eventually", _) => return Err("write it as in `leader must eventually be n2`".to_owned()),
        _ if text.contains(':') => parse_addressed(text, results)?,
        _ => {
            let hint =
                suggest::hint(first, KEYWORDS.into_iter().chain(VERBS).filter(|known| *known != first));
            return Err(format!(
                "{text:?} is no step{hint}; a call or a command begins with its node, as in `leader: write x 1` or `n1: $ kvctl \
                 compact`, and a fault has colons, as in `partition:isolate:n1`"
            ));
        }
    };
    Ok(vec![step])
}

/// Parses a step such as `kill n1` or `restart n1 with sync=false`.
fn parse_verb(verb: &str, text: &str) -> Result<Vec<Step>, String> {
    let (nodes, settings) = text::split_at_word(text, "with").unwrap_or((text, ""));
    let nodes = parse_nodes(nodes)?;
    let mut change = StartChange { wipes: verb == "wipe", ..StartChange::default() };
    for setting in shlex::split(settings).unwrap_or_default() {
        let setting = setting.trim_end_matches(',').split_once('=');
        let (name, value) =
            setting.ok_or("write each setting as NAME=VALUE, as in `start n1 with sync=false`")?;
        change.settings.insert(name.to_owned(), value.to_owned());
    }
    let starts = matches!(verb, "start" | "restart");
    if !starts && !change.settings.is_empty() {
        return Err("only `start` and `restart` can have settings".to_owned());
    }

    let fault = match verb {
        "start" => None,
        "stop" | "restart" => Some("kill:terminate"),
        "wipe" => Some("kill"),
        _ => Some(verb),
    };
    let mut steps = Vec::new();
    steps.extend(fault.map(|fault| Step::Fault(format!("{fault}:{}", nodes.join("+")))));
    if change != StartChange::default() {
        steps.push(Step::ChangeStart(nodes.clone(), change));
    }
    if starts {
        steps.push(Step::Start(nodes));
    }
    Ok(steps)
}

/// Splits a text at `must`, or at the last `->` between spaces.
pub fn split_condition(text: &str) -> Option<(&str, Result<Phrase<'_>, String>)> {
    if let Some((before, rest)) = text::split_at_word(text, "must") {
        return Some((before, Phrase::parse(rest, Strength::Required)));
    }
    let (before, rest) = text::around(text, *text::offsets_of_word(text, "->").last()?, "->");
    Some((before, Phrase::parse(rest, Strength::Premise)))
}

/// Parses a call or a command with the nodes before it.
fn parse_addressed(text: &str, results: &Results) -> Result<Step, String> {
    let (to, text) = text.split_once(':').unwrap_or_default();
    let (to, text) = (to.trim(), text.trim());
    let to = match parse_choice(to)? {
        _ if results.contains(to) => Target::Session(to.to_owned()),
        _ if to == "clients" => Target::Clients,
        Choice { pick: Pick::Leader, of, except } => Target::Leader { of, except },
        Choice { pick: Pick::All, of, except } if except.is_empty() => Target::Nodes(of),
        _ => return Err(format!("give these nodes a name first, as in `other = {to}`")),
    };
    let command = split_condition(text).map_or(text, |(command, _)| command);
    let is_command = CommandTemplate::is_command(text) || CommandTemplate::is_command(command);
    if !is_command && !matches!(to, Target::Session(_) | Target::Clients) {
        return parse_call(to, text);
    }

    let (command, expectation) = match split_condition(text) {
        Some((command, phrase)) => (command, Some(phrase?.of_result()?)),
        None => (text, None),
    };
    let command = CommandTemplate::parse(command)?;
    match (expectation.as_ref().map(|expectation| &expectation.expected), &command.kind) {
        (Some(Expected::Running), _) => {
            Err("give the command a name and `&`, then write `NAME must be running`".to_owned())
        }
        (Some(Expected::Exit(_)), CommandKind::Http { .. } | CommandKind::Statement { .. }) => {
            Err("only a command line has an exit code".to_owned())
        }
        (Some(Expected::Status(_)), CommandKind::Line(_) | CommandKind::Statement { .. }) => {
            Err("only an HTTP request has a status; for a field of that name, write `status = 1`".to_owned())
        }
        _ => Ok(Step::Command { to, command, times: 1, expectation }),
    }
}

fn parse_call(to: Target, text: &str) -> Result<Step, String> {
    if !text.contains(char::is_whitespace) {
        return Err("a call needs its arguments, as in `n1: read x` or `n1: buy {}`; a command line begins with `$`, and a \
                    fault has no spaces, as in `kill:n1`"
            .to_owned());
    }
    let (call, phrase) = match text::offsets_of(text, "->").first() {
        Some(offset) => {
            let (call, rest) = text::around(text, *offset, "->");
            (call, Some(Phrase::parse(rest, Strength::Premise)))
        }
        None => split_condition(text).map_or((text, None), |(call, phrase)| (call, Some(phrase))),
    };
    let parsed = CallTemplate::parse(call);
    let is_known = CallTemplate::is_known(call);
    if is_known && [",", "&"].iter().any(|sign| !text::offsets_of(text, sign).is_empty()) {
        return Err(
            "a call can end with `, 3 times`, `, within 2s` and `, for 5s`, and last with `&`".to_owned()
        );
    }

    let call = parsed?;
    let expectation = phrase.map(|phrase| phrase?.of_result()).transpose()?;
    if let Some(expectation) = &expectation {
        call.check_result(expectation)?;
    }
    Ok(Step::Call { to, call, times: 1, expectation })
}

fn parse_condition(subject: &str, phrase: &Phrase<'_>, results: &Results) -> Result<Step, String> {
    let (first, rest) = first_word(subject);
    let subject = match first {
        _ if results.contains(subject) => Subject::Result(subject.to_owned()),
        "members" if rest.is_empty() => Subject::Members,
        "log" => {
            Subject::Log(parse_nodes(if rest.is_empty() { ALL } else { rest.trim_start_matches("of ") })?)
        }
        _ => match parse_choice(subject) {
            Ok(Choice { pick: Pick::Leader, of, except }) => Subject::Leader { of, except },
            Ok(Choice { pick: Pick::All, of, except }) if except.is_empty() => Subject::Nodes(of),
            _ => {
                return Err(format!(
                    "{subject:?} is no subject; a condition is about `leader`, `members`, `log`, nodes, or a result with a \
                     name, as in `info must have state = 3`"
                ));
            }
        },
    };
    let expectation = match &subject {
        Subject::Result(_) => phrase.of_result()?,
        Subject::Log(_) if matches!(phrase.verb, "contain" | "match") => phrase.of_result()?,
        Subject::Log(_) => return Err("a log can `contain` a text or `match` a pattern".to_owned()),
        _ => of_nodes(&subject, phrase)?,
    };
    Ok(Step::Condition { subject, expectation })
}

/// Returns the expectation of the leader, the members or some nodes.
fn of_nodes(subject: &Subject, phrase: &Phrase<'_>) -> Result<Expectation, String> {
    let expected = match (subject, phrase.verb, phrase.rest) {
        (Subject::Leader { .. }, "be", "none") => Expected::Nodes(Vec::new()),
        (Subject::Leader { .. }, "be", "any") => Expected::Any,
        (Subject::Nodes(_), "be", "ready") => Expected::Ready,
        (Subject::Nodes(_), "be", "current") => Expected::Current,
        (Subject::Nodes(nodes), "be", "leader") => {
            return Err(format!("write `leader must be {}`", nodes.join("+")));
        }
        (Subject::Nodes(nodes), _, "running") => {
            let name = nodes.join("+");
            return Err(format!(
                "no command has the name {name}; of a node, write `{name} must be ready` or `must not be ready`"
            ));
        }
        (Subject::Nodes(_), _, "ok" | "fail") | (Subject::Nodes(_), "have" | "match", _) => {
            return Err("no call or command has this name; give one, as in `r = n1: $ kvctl failover`. A node can be \
                        `ready`, and a custom fault has no expectation"
                .to_owned());
        }
        (_, "be", nodes) => Expected::Nodes(parse_nodes(nodes)?),
        (Subject::Members | Subject::Nodes(_), "contain", nodes) => Expected::SomeNodes(parse_nodes(nodes)?),
        _ => return Err("write `be` and nodes, as in `leader must be n2`".to_owned()),
    };
    Ok(phrase.expecting(expected))
}
