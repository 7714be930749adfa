//! The requests and answers of the workload, as a history has them.
//!
//! The text of a step is the same in each space. In it, `${space}` stands for the name of the space, and
//! `${3/user/id}` for a field of the answer to step 3. The driver fills in `${node}`, `${ip}` and
//! `${password}`. `values.rs` lists what else a symbol can select in an answer.

use history::{Call, Outcome, Reply};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Stands for the name of the space in the text of a step.
pub const SPACE: &str = "${space}";

/// Begins the body in the text of a step, if that could be taken for a header.
pub const BODY: &str = "${body}";
/// Stands for a space in the value of a header.
pub const BLANK: &str = "${blank}";

const ACCEPTED: u16 = 202;
const TOO_MANY_REQUESTS: u16 = 429;

/// The name of the call with the [`Outline`].
const OUTLINE: &str = "outline";
const INTERRUPTION: &str = "interruption";

/// What the workload tests. It is recorded as a call that sends nothing, so that the history alone can be
/// checked.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Outline {
    /// The names of the operations that write.
    pub writes: Vec<String>,
    /// The names of the operations that read.
    pub reads: Vec<String>,
    /// The included operations that cannot be generated, with the reasons.
    pub skipped: BTreeMap<String, String>,
    /// The fields that the user does not want to be compared.
    pub ignore: Vec<String>,
    /// The headers of `[client]` and of the workload, with symbols.
    pub headers: BTreeMap<String, String>,
    /// Why the workload cannot go on.
    pub error: Option<String>,
    /// How far the experiments have come. It is recorded in a second outline, after them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// The spaces that have just got their writes. The last fault of a run waits for an outline with them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_spaces: Option<Vec<String>>,
}

/// What the experiments of a run have not covered.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Progress {
    /// The number of pairs of a write with itself or with another write of the same object.
    pub pairs: usize,
    /// How many of these pairs were tried.
    pub tried: usize,
    /// The estimated length of a run that tries all of them, in seconds.
    pub seconds_for_all: u64,
    /// The writes that could not be generated, because no answer had an id for them.
    pub without_id: Vec<String>,
    /// Whether waiting for a rate limit has taken much of the run.
    pub was_held_back: bool,
}

/// A request as it is in every space.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The number by which symbols name its answer.
    pub id: u32,
    /// The name of its operation.
    pub operation: String,
    /// `METHOD /path [Header:value …] [body]`, or a command of Redis.
    pub text: String,
}

/// How long a look (one round of all reads of a space) has waited for background work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Wait {
    /// Not at all.
    #[default]
    None,
    /// The time `settle` after the last write or fault.
    Settled,
    /// Half of the time `settle` after a settled look.
    Again,
    /// Four times the time `settle`, after a settled look.
    Long,
}

/// What a request is for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The request belongs to no space.
    #[default]
    Other,
    /// The answer serves all spaces.
    Login,
    /// The request comes before the pair.
    Setup,
    /// The request belongs to the pair of a subject.
    Subject,
    /// The request belongs to the pair of a twin.
    Twin,
    /// The request is one of the `of` reads of a look, whose steps count from 0.
    Read {
        /// The number of reads of the look.
        of: u32,
        /// How long the look has waited.
        wait: Wait,
        /// Whether the space has no pair, and the look has waited.
        is_at_rest: bool,
    },
}

/// What a driver sends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sent {
    /// The method and the path, or the words of a command.
    pub line: String,
    /// The headers by their names.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// The body; empty if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub body: String,
}

/// A request of the workload, with its part in an experiment.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Request {
    /// What the driver sends.
    #[serde(rename = "request")]
    pub sent: Sent,
    /// What it is for.
    pub role: Role,
    /// The name of its space.
    pub space: String,
    /// The step from which it was made.
    pub step: Step,
    /// The number that a subject shares with its twins.
    pub trial: u32,
    /// Whether the step was just generated, and is no repetition.
    #[serde(default, rename = "was-drawn", skip_serializing_if = "std::ops::Not::not")]
    pub is_drawn: bool,
    /// Whether an [`Interruption`] waits for this request.
    #[serde(default, rename = "is-interrupted", skip_serializing_if = "std::ops::Not::not")]
    pub is_interrupted: bool,
}

/// Makes the harness fail one of the next writes that the database gets. Like an [`Outline`], it is a call
/// that reaches no node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Interruption {
    /// The write with this number is lost.
    Lose(u32),
    /// The reply to the write with this number is lost.
    LoseReply(u32),
    /// No further write is lost.
    Repair,
}

impl Interruption {
    /// Returns the call that records it.
    pub fn call(self) -> Call {
        Call::own(INTERRUPTION, &serde_json::json!({ OUTLINE: self }))
    }

    /// Reads it from a call; `None` for another call.
    pub fn of(call: &Call) -> Option<Interruption> {
        let custom = call.as_own().filter(|custom| custom.name == INTERRUPTION)?;
        custom.arguments.parse::<BTreeMap<String, Interruption>>()?.remove(OUTLINE)
    }
}

/// The answer to a request. The driver of Redis uses the statuses 200 and 400 too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Answer {
    /// The status of HTTP.
    pub status: u16,
    /// The body as text.
    pub body: String,
    /// The cookies that it sets, as a request would send them.
    pub cookie: Option<String>,
    /// The headers `etag`, `location` and `retry-after`, as far as it has them. `cookie-paths` has the paths
    /// of its cookies, unless they are for all.
    pub headers: BTreeMap<String, String>,
}

impl Outline {
    /// Returns the call that records it.
    pub fn call(&self) -> Call {
        Call::own(OUTLINE, &serde_json::json!({ OUTLINE: self }))
    }

    /// Reads it from a call; `None` for another call.
    pub fn of(call: &Call) -> Option<Outline> {
        let custom = call.as_own().filter(|custom| custom.name == OUTLINE)?;
        custom.arguments.parse::<BTreeMap<String, Outline>>()?.remove(OUTLINE)
    }
}

impl Request {
    /// Returns the call that sends it.
    pub fn call(&self) -> Call {
        Call::own(&self.step.operation, &serde_json::to_value(self).unwrap_or_default())
    }

    /// Reads it from a call; `None` for another call.
    pub fn of(call: &Call) -> Option<Request> {
        call.as_own()?.arguments.parse()
    }

    /// Returns whether it is meant to change the data of its space.
    pub fn is_write(&self) -> bool {
        matches!(self.role, Role::Setup | Role::Subject | Role::Twin) && !self.step.is_read()
    }
}

impl Answer {
    /// Returns `None` if the system has not answered, or only that it is overloaded or unreachable.
    pub fn of(outcome: &Outcome) -> Option<Answer> {
        Answer::of_any_status(outcome).filter(Answer::is_of_system)
    }

    /// Returns whether the status says more than that the system is overloaded or unreachable.
    pub fn is_of_system(&self) -> bool {
        !matches!(self.status, TOO_MANY_REQUESTS | 502..=504)
    }

    /// Returns `None` only if there was no answer.
    pub fn of_any_status(outcome: &Outcome) -> Option<Answer> {
        let Outcome::Ok(Reply::Custom { value }) = outcome else { return None };
        value.parse()
    }

    /// Returns whether the status is 2xx, or 302 to 304.
    pub fn is_success(&self) -> bool {
        matches!(self.status, 200..=299 | 302..=304)
    }

    /// Returns whether the request is only queued, and may still be refused.
    pub fn is_queued(&self) -> bool {
        self.status == ACCEPTED
    }

    /// Returns whether a rate limit has refused the request.
    pub fn is_limited(&self) -> bool {
        self.status == TOO_MANY_REQUESTS
    }

    /// Returns how long the server wants no further request.
    pub fn retry_after(&self) -> Option<Duration> {
        let seconds: u32 = match self.headers.get("retry-after") {
            _ if self.is_success() => return None,
            Some(value) => value.trim().parse().unwrap_or(1),
            None if self.is_limited() => 1,
            None => return None,
        };
        // A limit must be obeyed. Otherwise the header only estimates the length of an outage.
        let seconds = if self.is_limited() { seconds } else { seconds.min(1) };
        Some(Duration::from_secs(seconds.into()))
    }

    /// Returns whether the server may want a login. A web page does that by a redirect.
    pub fn may_want_login(&self) -> bool {
        matches!(self.status, 401 | 302 | 303 | 307)
    }
}

impl Step {
    /// Returns whether its method is `GET`.
    pub fn is_read(&self) -> bool {
        self.text.starts_with("GET /")
    }
}

impl Sent {
    /// Splits the text of a step.
    pub fn of(text: &str) -> Sent {
        let mut words = text.splitn(3, ' ');
        let (Some(method), Some(path)) = (words.next(), words.next().filter(|word| word.starts_with('/')))
        else {
            return Sent { line: text.to_owned(), ..Sent::default() };
        };

        let mut body = words.next().unwrap_or_default();
        let mut headers = BTreeMap::new();
        while let (word, rest) = body.split_once(' ').unwrap_or((body, ""))
            && let Some((name, value)) = word.split_once(':')
            && is_header_name(name)
            && !value.contains(['\r', '\n'])
        {
            headers.insert(name.to_owned(), value.replace(BLANK, " "));
            body = rest;
        }
        let body = body.strip_prefix(BODY).unwrap_or(body);
        Sent { line: format!("{method} {path}"), headers, body: body.to_owned() }
    }

    /// Returns the method and the path, unless it is a command of Redis.
    pub fn target(&self) -> Option<(&str, &str)> {
        self.line.split_once(' ').filter(|(_, path)| path.starts_with('/'))
    }
}

/// Returns whether a word before a colon can name a header in the text of a step.
pub fn is_header_name(name: &str) -> bool {
    name.starts_with(char::is_uppercase)
        && name.chars().all(|character| character.is_ascii_alphanumeric() || "-_".contains(character))
}

/// Replaces each `${NAME}` by what `value` returns for the name. Returns `None` if `value` does for some
/// name.
pub fn replace_symbols(text: &str, mut value: impl FnMut(&str) -> Option<String>) -> Option<String> {
    let mut replaced = String::new();
    let mut rest = text;
    while let Some((before, symbol)) = rest.split_once("${")
        && let Some((name, after)) = symbol.split_once('}')
    {
        replaced = replaced + before + &value(name)?;
        rest = after;
    }
    Some(replaced + rest)
}
