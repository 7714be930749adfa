//! From the requests of one run to faults that hit the same requests in another.
//!
//! Ids differ from run to run, a balancer may choose another node, and other requests come in between. So a
//! step is the Nth request of its kind between two roles, and parts of paths that look like ids are left
//! open.
//!
//! For example, `links=web/db:port=5432:command=COMMIT:nth=2` selects the second COMMIT from the role `web`
//! to the role `db`. The *kind* of a request is the request with `*` for each id in its path. To bound the
//! number of runs, only the first few requests with the same content or of the same kind become steps.

use super::repeats_request;
use cluster::Roles;
use history::NodeId;
use history::wildcards::matches_pattern;
use linux::net::{Protocol, Request};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// How many requests with the same content are steps. Loops and polls would add the same again.
const MAX_REPETITIONS: usize = 3;
/// How many requests of one kind are steps, although their contents differ.
const MAX_OF_KIND: usize = 20;
/// The commands that end a transaction. They are equal only if their transactions are.
const ENDS: [&str; 7] = ["COMMIT", "END", "ROLLBACK", "EXEC", "DISCARD", "TX.COMMIT", "TX.ROLLBACK"];

/// A request that can be made to fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// What it is, for people.
    pub name: String,
    /// The options of a fault that select this request.
    pub selection: String,
    /// Which of all requests of the run it is.
    pub place_in_run: u32,
    /// The number that the facts of its fault give it: which of the selected requests it is, counted from 1,
    /// or, in exact runs, its place in the run.
    pub number_in_facts: usize,
    /// Whether the request only reads, or is rolled back when its connection ends. A lost reply is then the
    /// same as a lost request.
    pub leaves_nothing: bool,
    kind: Request,
}

/// Requests that are not made to fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LeftOut {
    /// What they are, for people.
    #[serde(rename = "left_out")]
    pub name: String,
    pub count: usize,
    pub why: String,
    /// Whether a request with the same content is tried.
    pub is_repetition: bool,
}

/// A request as `request:list` has recorded it.
#[derive(Deserialize)]
struct Listed {
    caller: NodeId,
    server: NodeId,
    port: u16,
    caller_port: Option<u16>,
    request: Request,
    #[serde(default)]
    number: u32,
    /// Equal for requests with the same content.
    same_as: Option<u32>,
}

/// What tells a connection from others.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Connection {
    caller: NodeId,
    caller_port: Option<u16>,
    server: NodeId,
    port: u16,
}

/// The roles between which a request is sent, and the port of the server.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    caller: String,
    server: String,
    port: u16,
}

impl Listed {
    fn connection(&self) -> Connection {
        Connection {
            caller: self.caller,
            caller_port: self.caller_port,
            server: self.server,
            port: self.port,
        }
    }

    /// Returns its route, in which a node without a role has its name.
    fn route(&self, roles: &Roles) -> Route {
        let [caller, server] = [self.caller, self.server]
            .map(|node| roles.of(node).map_or_else(|| node.to_string(), str::to_owned));
        Route { caller, server, port: self.port }
    }
}

impl Step {
    /// Returns whether it can fail in a way, such as `request:status`.
    pub fn can_fail(&self, way: &str) -> bool {
        (self.kind.is_http() || !way.contains("status"))
            && (self.kind.protocol == Protocol::Http || !repeats_request(way))
    }

    /// Returns whether its verb is usually that of a read.
    pub(super) fn seems_to_read(&self) -> bool {
        ["GET", "HEAD", "SELECT", "BEGIN"].contains(&self.kind.verb.as_str())
    }

    /// Returns whether this fact is about its request.
    pub(super) fn is_subject_of(&self, fact: &Value) -> bool {
        let request = Request::deserialize(&fact["request"]);
        fact["number"] == self.number_in_facts && request.is_ok_and(|request| kind(&request) == self.kind)
    }
}

impl LeftOut {
    /// Returns the requests that the evidence had no room for, if there are any.
    pub(super) fn unlisted(listed: usize, all: usize) -> Option<LeftOut> {
        let why = format!("only the first {listed} requests are listed, with those of the command itself");
        let name = "all later requests".to_owned();
        (all > listed).then(|| LeftOut { name, count: all - listed, why, is_repetition: false })
    }
}

/// Returns the steps among the facts of `request:list`, and what is left out. Requests of clients are
/// neither.
pub fn steps(facts: &[Value], roles: &Roles) -> (Vec<Step>, Vec<LeftOut>) {
    let listed: Vec<_> = facts.iter().filter_map(|fact| Listed::deserialize(fact).ok()).collect();
    let routes: Vec<_> = listed.iter().map(|request| request.route(roles)).collect();

    let mut steps = Vec::new();
    let mut left_out = Vec::<LeftOut>::new();
    let mut of_content = BTreeMap::<_, usize>::new();
    let mut of_kind = BTreeMap::<_, usize>::new();
    for (index, content) in contents(&listed).into_iter().enumerate() {
        let route @ Route { caller, server, port } = &routes[index];
        let request = &listed[index].request;
        let kind = kind(request);
        let nth = (0..=index)
            .filter(|other| routes[*other] == *route && selects(&kind, &listed[*other].request))
            .count();

        // The request becomes a step, unless too many with its content or of its kind are steps already.
        let tried = content.map(|content| of_content.entry((route, content)).or_default());
        let tried_of_kind = of_kind.entry((route, kind.to_string())).or_default();
        let is_repetition = tried.as_ref().is_some_and(|tried| **tried > 0);
        if *tried_of_kind < MAX_OF_KIND && tried.as_ref().is_none_or(|tried| **tried < MAX_REPETITIONS) {
            *tried_of_kind += 1;
            if let Some(tried) = tried {
                *tried += 1;
            }
            let leaves_nothing = is_read(request) || is_in_transaction(&listed[..=index]);
            let suffix = if nth > 1 { format!(" ({nth})") } else { String::new() };
            let selection = format!("links={caller}/{server}:port={port}{}:nth={nth}", filter(&kind));

            steps.push(Step {
                name: format!("{caller} → {server}: {request}{suffix}"),
                selection,
                place_in_run: listed[index].number,
                number_in_facts: nth,
                leaves_nothing,
                kind,
            });
            continue;
        }

        // Otherwise it is counted among the requests that are left out.
        let name = format!("{caller} → {server}: {kind}");
        let why = if is_repetition {
            "the same request is tried earlier".to_owned()
        } else {
            format!("only {MAX_OF_KIND} of one kind are tried, and these are not known to repeat one")
        };
        match left_out
            .iter_mut()
            .find(|earlier| earlier.name == name && earlier.is_repetition == is_repetition)
        {
            Some(earlier) => earlier.count += 1,
            None => left_out.push(LeftOut { name, count: 1, why, is_repetition }),
        }
    }
    (steps, left_out)
}

/// Returns a key for each request that is equal for its repetitions; `None` if repetitions cannot be
/// recognised. The key of a command that ends a transaction covers all statements of that transaction.
fn contents(listed: &[Listed]) -> Vec<Option<Vec<u32>>> {
    let mut transactions = BTreeMap::<_, Vec<Option<u32>>>::new();
    let mut contents = Vec::new();
    for statement in listed {
        let transaction = transactions.entry(statement.connection()).or_default();
        transaction.push(statement.same_as);
        contents.push(match &*statement.request.verb {
            verb if ENDS.contains(&verb) => std::mem::take(transaction).into_iter().collect(),
            // A statement that was prepared earlier may be a COMMIT.
            "EXECUTE" => transaction.iter().rev().take(2).copied().collect(),
            _ => statement.same_as.map(|content| vec![content]),
        });
    }
    contents
}

/// Returns whether a request certainly changes nothing. A SELECT may call a function, and a GET of HTTP may
/// do anything.
fn is_read(request: &Request) -> bool {
    const OF_REDIS: &str = "EXISTS GET HEXISTS HGET HGETALL HMGET LLEN LRANGE MGET SCARD SISMEMBER SMEMBERS TTL ZCARD ZRANGE ZSCORE";
    request.protocol == Protocol::Redis && OF_REDIS.split(' ').any(|verb| verb == request.verb)
}

/// Returns whether the last request is an ordinary statement, in a transaction that has had only such
/// statements.
fn is_in_transaction(listed: &[Listed]) -> bool {
    let Some(last) = listed.last() else { return false };
    let on_connection = listed.iter().filter(|earlier| earlier.connection() == last.connection());
    let last_other = on_connection
        .map(|earlier| &earlier.request)
        .rfind(|request| !["SELECT", "INSERT", "UPDATE", "DELETE"].contains(&&*request.verb));
    last_other.is_some_and(|request| {
        request.protocol == Protocol::Sql && ["BEGIN", "START"].contains(&&*request.verb)
    })
}

/// Returns whether a part of a path is a word or a version such as `v2`, and so is no id.
fn is_fixed(part: &str) -> bool {
    let is_version = part.strip_prefix('v').is_some_and(|number| number.parse::<u8>().is_ok());
    is_version || part.chars().all(|letter| letter.is_ascii_alphabetic() || "-_.".contains(letter))
}

/// Returns a request without the parts of its path that look like ids.
fn kind(request: &Request) -> Request {
    let mut kind = request.clone();
    if request.is_http() {
        let parts = request.subject.split('/').map(|part| if is_fixed(part) { part } else { "*" });
        kind.subject = parts.collect::<Vec<_>>().join("/");
    }
    kind
}

/// Returns the options of a fault that select requests of this kind, such as `:command=COMMIT`.
fn filter(Request { protocol, verb, subject, .. }: &Request) -> String {
    match protocol {
        Protocol::Http2 if subject.is_empty() => String::new(),
        Protocol::Http | Protocol::Http2 => format!(":method={verb}:path={subject}"),
        Protocol::Sql | Protocol::Redis | Protocol::Amqp => format!(":command={verb}"),
        Protocol::Tls | Protocol::Other => String::new(),
    }
}

/// Returns whether the [`filter`] of `kind` matches `request`, which may be of another kind.
fn selects(kind: &Request, request: &Request) -> bool {
    let has_path = !kind.is_http() || matches_pattern(&kind.subject, &request.subject);
    filter(kind).is_empty() || (kind.protocol == request.protocol && kind.verb == request.verb && has_path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the steps of requests from an app, each with its protocol, its words and the number of its
    /// content.
    fn steps_of<'r>(
        requests: impl IntoIterator<Item = (&'r str, &'r str, Option<u32>)>,
    ) -> (Vec<Step>, Vec<LeftOut>) {
        let fact = |(place, (protocol, words, same_as)): (usize, (&str, &str, Option<u32>))| {
            let (verb, subject) = words.split_once(' ').unwrap_or((words, ""));
            let request = json!({"protocol": protocol, "verb": verb, "subject": subject});
            let caller =
                (subject != "/of-clients").then_some(if protocol == "http" { 1 + place % 2 } else { 1 });
            json!({"caller": caller, "server": 3, "port": 80, "request": request, "same_as": same_as})
        };
        let roles = Roles::new([("app", 2), ("db", 1)].map(|(role, count)| (role.to_owned(), count)));
        steps(&requests.into_iter().enumerate().map(fact).collect::<Vec<_>>(), &roles)
    }

    fn counts(left_out: &[LeftOut]) -> Vec<(&str, usize, bool)> {
        left_out.iter().map(|it| (&*it.name, it.count, it.is_repetition)).collect()
    }

    #[test]
    fn a_step_names_roles_leaves_ids_open_and_counts_all_that_its_words_select() {
        let (steps, left_out) = steps_of([
            ("http", "POST /of-clients", Some(1)),
            ("http", "PUT /v1/orders/a7/pay", Some(2)),
            ("http", "PUT /v1/orders/b8", Some(3)),
            ("other", "", None),
        ]);
        let selections: Vec<_> =
            steps.iter().map(|step| &step.selection["links=app/db:port=80".len()..]).collect();
        let expected =
            [":method=PUT:path=/v1/orders/*/pay:nth=1", ":method=PUT:path=/v1/orders/*:nth=2", ":nth=3"];
        assert_eq!((selections, left_out), (expected.to_vec(), Vec::new()));
        assert_eq!(steps[1].name, "app → db: PUT /v1/orders/b8 (2)");
    }

    #[test]
    fn only_plain_reads_and_uncommitted_statements_leave_nothing() {
        let harmless = [("redis", "GET"), ("sql", "BEGIN"), ("sql", "INSERT a")];
        let others = [("sql", "COMMIT"), ("sql", "SELECT a"), ("redis", "GETDEL"), ("http", "GET /a")];
        let (steps, _) =
            steps_of(harmless.into_iter().chain(others).map(|(protocol, words)| (protocol, words, None)));
        assert_eq!(
            Vec::from_iter(steps.iter().map(|it| it.leaves_nothing)),
            [true, true, true, false, false, false, false]
        );
    }

    #[test]
    fn only_requests_with_the_same_content_are_repetitions() {
        let audit = [("sql", "INSERT audit", Some(1)), ("sql", "COMMIT", Some(2))];
        let charge = [("sql", "INSERT charges", Some(3)), ("sql", "COMMIT", Some(2))];
        let (steps, left_out) = steps_of([audit.repeat(5), charge.to_vec()].concat());

        let last: Vec<_> = steps[6..].iter().map(|step| &*step.name).collect();
        assert_eq!(last, ["app → db: INSERT charges (6)", "app → db: COMMIT (6)"]);
        assert_eq!(counts(&left_out), [("app → db: INSERT audit", 2, true), ("app → db: COMMIT", 2, true)]);
    }

    #[test]
    fn too_many_requests_that_differ_or_cannot_be_read_are_named() {
        let different = (0..MAX_OF_KIND as u32 + 2).map(|number| ("http", "POST /rpc", Some(number)));
        let (steps, left_out) = steps_of(different.chain([("tls", "", None); MAX_OF_KIND + 1]));

        assert_eq!(steps.len(), 2 * MAX_OF_KIND);
        assert_eq!(
            counts(&left_out),
            [("app → db: POST /rpc", 2, false), ("app → db: data in TLS", 1, false)]
        );
        assert!(LeftOut::unlisted(5, 5).is_none() && LeftOut::unlisted(5, 6).is_some());
    }
}
