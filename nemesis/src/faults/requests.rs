//! Faults of single requests, and of whole TCP connections.
//!
//! The nodes of such a fault are the servers, and each of its links leads from a caller to a server. For the
//! kind `request`, parameters such as `method`, `path` and `command` select the matching requests, and `nth`,
//! `times` and `share` choose which of those are affected. In a list of variants, the empty name stands for
//! the kind without a variant.

use crate::description::{Draw, Effect, FaultType, Variant};
use crate::intent::Intent;
use crate::parameters::{Parameter, Unit};
use crate::{NamedEnd, Selector};
use cluster::{GRPC_FAILURES, grpc_code, http_headers};
use history::{
    ConnectionFault, Connections, Fault, FaultKind, NodeId, RequestFault, Requests, Rng, StatusReply,
};
use std::collections::BTreeSet;

pub const CONNECTION: FaultType = FaultType {
    variants: &[
        Variant::new("reset", "connections with other nodes are reset"),
        Variant::new("reset-clients", "connections with clients are reset"),
        Variant::new("refuse", "new connections are refused, while open ones go on"),
        Variant::new("stall", "connections are opened, but carry no data"),
        Variant::new("half-open", "the server forgets its connections, and its callers learn nothing"),
    ],
    parameters: &[LINKS.of(OF_CONNECTIONS), PORT.of(OF_CONNECTIONS)],
    check: check_links,
    draw: draw_connection,
    ..FaultType::new(
        FaultKind::Connection,
        Effect::Network,
        record_connection,
        "TCP connections are reset, refused or stalled; in `all` only if the system lists it",
    )
};

pub const REQUEST: FaultType = FaultType {
    variants: &[
        Variant::new("lose-reply", "the request arrives, and the connection is reset instead of the reply"),
        Variant::new("delay-reply", "the request arrives, and the reply is late").with(&DELAY),
        Variant::new("cut-reply", "the request arrives, and the connection ends within the reply"),
        Variant::new("lose", "the connection is reset before the request arrives"),
        // These need HTTP, and a service need not tolerate a second delivery.
        Variant::new("status", "a request of HTTP or gRPC is answered with this status")
            .with(&CODE)
            .not_in_swarms(),
        Variant::new("twice", "an HTTP request arrives twice").not_in_swarms(),
        Variant::new("list", "nothing; the evidence lists the requests").not_in_swarms(),
    ],
    parameters: &[
        LINKS, PORT, METHOD, PATH, COMMAND, WRITES, BYTES, NTH, TIMES, SHARE, SEED, DELAY, CODE, GRPC,
        HEADERS, BODY, EXECUTED,
    ],
    check,
    draw,
    ..FaultType::new(
        FaultKind::Request,
        Effect::Network,
        record,
        "single requests or their replies are lost, late or repeated; in `all` only if the system lists it",
    )
};

/// All variants of `connection`.
const OF_CONNECTIONS: &[&str] = &["", "reset", "reset-clients", "refuse", "stall", "half-open"];
/// All variants of `request`. `list` must stay last, because `CHOOSING` leaves out the last one.
const ALL: &[&str] = &["", "lose-reply", "delay-reply", "cut-reply", "lose", "status", "twice", "list"];
/// The variants that hit only some of the requests.
const CHOOSING: &[&str] = ALL.split_at(ALL.len() - 1).0;

const LINKS: Parameter =
    Parameter::new("links", Unit::Links, "the callers and the servers; by default all").of(ALL);
const PORT: Parameter =
    Parameter::new("port", Unit::Count, "the port of the server").within(1, 65_535).of(ALL);
const METHOD: Parameter = Parameter::new("method", Unit::Text, "the method of HTTP").of(ALL);
const PATH: Parameter =
    Parameter::new("path", Unit::Text, "the path of HTTP, in which * is any text").of(ALL);
const COMMAND: Parameter = Parameter::new("command", Unit::Text, "the command of SQL or Redis").of(ALL);
const WRITES: Parameter =
    Parameter::new("writes", Unit::Flag, "only requests that may change something").of(ALL);
const BYTES: Parameter =
    Parameter::new("bytes", Unit::Count, "only after so many bytes of the caller on a connection").of(ALL);
const NTH: Parameter = Parameter::new("nth", Unit::Count, "the first such request that is hit")
    .within(1, 1_000_000)
    .of(CHOOSING);
const TIMES: Parameter =
    Parameter::new("times", Unit::Count, "how many are hit; one unless there is a share")
        .within(1, 1_000_000)
        .of(CHOOSING);
const SHARE: Parameter =
    Parameter::new("share", Unit::Permille, "the share of them that are hit, spread evenly over their kinds")
        .within(1, 1000)
        .of(CHOOSING);
const SEED: Parameter =
    Parameter::new("seed", Unit::Count, "what chooses them and their delays; by default drawn").of(CHOOSING);
const DELAY: Parameter =
    Parameter::new("delay", Unit::Milliseconds, "how late the reply is; by default 0.45 to 3.3 s")
        .within(1, 3_600_000)
        .of(&["delay-reply"]);
const CODE: Parameter =
    Parameter::new("code", Unit::Count, "the status; by default 503").within(200, 599).of(&["status"]);
const GRPC: Parameter =
    Parameter::new("grpc", Unit::Text, "the status for gRPC, such as aborted; by default that for the code")
        .of(&["status"]);
const HEADERS: Parameter =
    Parameter::new("headers", Unit::Text, "its headers, as in Retry-After=2&Server=gateway").of(&["status"]);
const BODY: Parameter =
    Parameter::new("body", Unit::Text, "its body, or the message of gRPC").of(&["status"]);
const EXECUTED: Parameter =
    Parameter::new("executed", Unit::Flag, "the request arrives, and the status replaces its reply")
        .of(&["status"]);

/// How many bytes the headers and the body of a status may have. It must fit into one packet.
const LONGEST_STATUS: usize = 600;

/// The default share of affected requests, in thousandths, for a fault that need not be sure to take effect
/// (`Draw::is_sure`). A single request would rarely be an important one.
const USUAL_SHARE: i64 = 200;

fn check_links(intent: &Intent) -> Result<(), String> {
    if let Some(links) = intent.parameters.links()
        && !links.iter().any(|(from, to)| from != to && *to != NamedEnd::Clients)
    {
        return Err("the links name no server: write the callers first, as in links=clients/n1".to_owned());
    }
    Ok(())
}

fn has(intent: &Intent, parameter: &Parameter) -> bool {
    intent.parameters.get(parameter).is_some()
}

fn check(intent: &Intent) -> Result<(), String> {
    let needs_http =
        has(intent, &METHOD) || has(intent, &PATH) || ["status", "twice"].contains(&intent.variant_name());
    if needs_http && has(intent, &COMMAND) {
        return Err(
            "`command` is for SQL and Redis, and the rest of this fault is for HTTP; use `method`".to_owned()
        );
    }
    if intent.parameters.text(&PATH).is_some_and(|path| !path.starts_with(['/', '*']) || path.contains('?')) {
        return Err("a path begins with / and has no query, as in path=/orders/*".to_owned());
    }
    check_status(intent)?;
    check_links(intent)
}

fn check_status(intent: &Intent) -> Result<(), String> {
    if let Some(name) = intent.parameters.text(&GRPC)
        && grpc_code(name).is_none()
    {
        return Err(format!("gRPC has no failure {name:?}; use one of: {GRPC_FAILURES}"));
    }
    let headers = intent.parameters.text(&HEADERS);
    if headers.is_some_and(|headers| http_headers(headers).is_none()) {
        return Err("write headers as in headers=Retry-After=2&Server=gateway, without those of the length and the connection".to_owned());
    }

    // gRPC escapes each byte that is not ASCII as three.
    let body = intent.parameters.text(&BODY);
    let bytes = headers.unwrap_or_default().bytes().chain(body.unwrap_or_default().bytes());
    let length: usize = bytes.map(|byte| if byte.is_ascii() { 1 } else { 3 }).sum();
    if length > LONGEST_STATUS {
        return Err(format!("shorten the headers and the body to {LONGEST_STATUS} bytes"));
    }
    Ok(())
}

/// Draws the variant, unless the user has given one. The nodes are those that the user has given, or else the
/// servers of the links, or else `default_nodes`.
fn draw_variant(draw: &Draw<'_>, default_nodes: Selector, rng: &mut Rng) -> Intent {
    let variant = draw.usual_variant(rng);
    let of = match draw.given.parameters.links() {
        _ if !draw.is_open => draw.of.clone(),
        Some(links) => {
            let mut servers: BTreeSet<_> = links.iter().map(|(_, to)| *to).collect();
            servers.remove(&NamedEnd::Clients);
            Selector::listing(servers.into_iter().collect())
        }
        None => default_nodes,
    };
    Intent { parameters: draw.given.parameters.clone().drawn(rng), ..draw.intent(variant).of(of) }
}

fn draw_connection(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let has_port = draw.given.parameters.get(&PORT).is_some();
    draw_variant(draw, if has_port { Selector::All } else { draw.of.clone() }, rng)
}

fn draw(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    // A random node might be one that gets no requests.
    let mut intent = draw_variant(draw, Selector::All, rng);

    let is_count_open = !has(&intent, &NTH) && !has(&intent, &TIMES) && !has(&intent, &SHARE);
    if is_count_open && !draw.is_sure && intent.variant_name() != "list" {
        intent = intent.with(&SHARE, USUAL_SHARE);
    }
    // A share and a random delay both need a seed.
    let draws_delay = intent.variant_name() == "delay-reply" && !has(&intent, &DELAY);
    if (draws_delay || has(&intent, &SHARE)) && !has(&intent, &SEED) {
        intent = intent.with(&SEED, rng.below(10_000) as i64);
    }
    intent
}

fn connections(intent: &Intent) -> Connections {
    Connections { links: intent.parameters.fixed_links(), port: intent.parameters.given(&PORT) }
}

fn record_connection(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    let variant = match intent.variant_name() {
        "reset-clients" => ConnectionFault::ResetClients,
        "refuse" => ConnectionFault::Refuse,
        "stall" => ConnectionFault::Stall,
        "half-open" => ConnectionFault::HalfOpen,
        _ => ConnectionFault::Reset,
    };
    Fault::Connection { nodes, variant, connections: connections(intent) }
}

fn record(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    let parameters = &intent.parameters;
    let variant = match intent.variant_name() {
        "delay-reply" => RequestFault::DelayReply { delay_ms: parameters.given(&DELAY) },
        "cut-reply" => RequestFault::CutReply,
        "lose" => RequestFault::Lose,
        "status" => RequestFault::Status(Box::new(StatusReply {
            code: parameters.given(&CODE),
            grpc: parameters.text(&GRPC).map(str::to_owned),
            headers: parameters.text(&HEADERS).map(str::to_owned),
            body: parameters.text(&BODY).map(str::to_owned),
            executed: parameters.flag(&EXECUTED),
        })),
        "twice" => RequestFault::Twice,
        "list" => RequestFault::List,
        _ => RequestFault::LoseReply,
    };
    let requests = Box::new(Requests {
        method: parameters.text(&METHOD).map(str::to_owned),
        path: parameters.text(&PATH).map(str::to_owned),
        command: parameters.text(&COMMAND).map(str::to_owned),
        writes: parameters.flag(&WRITES),
        bytes: parameters.given(&BYTES),
        nth: parameters.given(&NTH),
        times: parameters.given(&TIMES),
        share: parameters.given(&SHARE),
        seed: parameters.given(&SEED),
    });
    Fault::Request { nodes, variant, connections: connections(intent), requests }
}
