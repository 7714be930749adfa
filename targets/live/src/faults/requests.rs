//! Faults of single requests, and those faults of connections that last until their repair.
//!
//! The parameters of a fault become a [`Rule`], which `tampering.rs` installs at the servers. A task then
//! polls the rule for its *hits*, the requests or connections that it has selected, and records each as
//! evidence (`lasting.rs`). A hit is certain, doubtful (the effect may have been another one), or *spared*
//! (selected, but left alone). For the variant `twice`, this task also sends the second copy of the request.

use super::lasting::{self, Hits};
use super::tampering::{self, Scope, number};
use super::{Injector, Mechanism, PendingResult, at_once};
use crate::platform::Platform;
use cluster::internal::{GRPC_FAILURES, grpc_code, http_headers};
use history::internal::{Evidence, FaultResult, OpenFault};
use history::{NodeId, fact};
use linux::net::internal::{Doubt, Filter, Hit, Outcome, Rule, Status, Tampering};
use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub const REQUESTS: Mechanism =
    Mechanism { kind: KIND, check, inject, repair: |injector| lasting::repair(injector, KIND, WHAT_IS_HIT) };
pub const WHAT_IS_HIT: &str = "requests or connections";

const KIND: &str = "request";
/// How long the copy of a request waits for its reply.
const COPY_TIMEOUT: Duration = Duration::from_secs(2);
/// The HTTP status of a fault that names none.
const SERVICE_UNAVAILABLE: u16 = 503;

fn check(platform: &dyn Platform) -> Result<(), String> {
    tampering::check(platform)?;
    tampering::check_queue(platform.is_local() && !platform.is_simulated())
}

/// Returns what a fault does to a request that it hits; `None` for an unknown variant or gRPC status.
pub fn failure_of(fault: &OpenFault) -> Option<(Tampering, Status)> {
    parse_failure(fault).ok()
}

/// Parses what a fault does to a request that it hits. The error names an unknown word.
fn parse_failure(fault: &OpenFault) -> Result<(Tampering, Status), String> {
    let code = number(fault, "code").unwrap_or(SERVICE_UNAVAILABLE);
    let tampering = match fault.variant.as_deref().unwrap_or_default() {
        "list" => Tampering::List,
        "lose" => Tampering::LoseRequest,
        "status" if number(fault, "executed") == Some(1) => Tampering::LateStatus(code),
        "status" => Tampering::Status(code),
        "twice" => Tampering::Copy,
        "lose-reply" => Tampering::LoseReply,
        "cut-reply" => Tampering::CutReply,
        "delay-reply" => Tampering::DelayReply(number(fault, "delay").map(Duration::from_millis)),
        unknown => return Err(format!("requests have no fault {unknown}")),
    };

    let grpc = match text(fault, "grpc") {
        Some(name) => Some(grpc_code(name).ok_or_else(|| format!("gRPC has no failure {name:?}"))?),
        None => None,
    };
    let headers = text(fault, "headers").and_then(http_headers).unwrap_or_default();
    let body = text(fault, "body").unwrap_or_default().to_owned();
    Ok((tampering, Status { grpc, headers, body }))
}

/// Returns a parameter of a fault that is a text.
fn text<'f>(fault: &'f OpenFault, name: &str) -> Option<&'f str> {
    fault.parameters.get(name)?.as_str()
}

fn inject(injector: &Arc<Injector>, fault: OpenFault) -> PendingResult {
    let (tampering, status) = match parse_failure(&fault) {
        Ok(failure) => failure,
        Err(why) => return at_once(FaultResult::Skipped(why)),
    };
    begin(injector, &fault, tampering, status)
        .unwrap_or_else(|why| at_once(FaultResult::Doubtful(why.to_string())))
}

/// Installs a fault, which lasts until its repair. Its result is known at its first certain hit, or else at
/// the repair.
pub fn begin(
    injector: &Arc<Injector>,
    fault: &OpenFault,
    tampering: Tampering,
    status: Status,
) -> Result<PendingResult, Box<dyn Error>> {
    let scope = Scope::of(&injector.cluster, fault)?;
    let number = tampering::install(&injector.cluster, &scope, rule(fault, &scope, tampering, status))?;
    Ok(lasting::begin(injector, fault, (), |hits| follow(Arc::clone(injector), number, scope, hits)))
}

/// Builds the rule from the parameters of a fault.
fn rule(fault: &OpenFault, scope: &Scope, tampering: Tampering, status: Status) -> Rule {
    let filter = Filter {
        method: text(fault, "method").map(str::to_owned),
        path: text(fault, "path").map(str::to_owned),
        command: text(fault, "command").map(str::to_owned),
        only_writes: number(fault, "writes") == Some(1),
        after_bytes: number(fault, "bytes").unwrap_or(0),
    };

    let nth = number(fault, "nth").unwrap_or(1);
    let permille = number(fault, "share");
    // By default a fault hits once. A fault that hits a share of the requests has no such limit.
    let times = number(fault, "times").unwrap_or(if permille.is_some() { u32::MAX } else { 1 });
    let seed = number(fault, "seed").unwrap_or(0);
    let share = (permille.unwrap_or(1000), seed);
    Rule { tampering, status, flows: scope.flows(), port: scope.port, filter, nth, share, times }
}

/// Records the hits of a fault, and ends it at its repair.
async fn follow(injector: Arc<Injector>, number: u64, scope: Scope, mut hits: Hits) -> Hits {
    let mut is_over = false;
    while !is_over {
        is_over = hits.is_over().await;
        for mut hit in tampering::take_hits(&injector.cluster, number, is_over) {
            if hit.tampering == Tampering::Copy {
                // A copy that does not arrive is no hit.
                let Some(is_answered) = send_copy(&injector, &hit).await else { continue };
                hit.doubt = if is_answered { None } else { Some(Doubt::NoReply) };
            }
            let record = match (hit.spared, hit.doubt) {
                (Some(_), _) => Hits::record_spared,
                (None, Some(_)) => Hits::record_doubtful,
                (None, None) => Hits::record,
            };
            record(&mut hits, evidence(&injector, &scope, hit));
        }
    }
    hits
}

/// Sends a request again, on a connection of its own. Returns whether the server has answered; `None` if it
/// was not sent.
async fn send_copy(injector: &Injector, hit: &Hit) -> Option<bool> {
    let server = injector.cluster.hosts.open_endpoint(hit.server.into()).ok()?;
    let mut stream = timeout(COPY_TIMEOUT, TcpStream::connect(server.address)).await.ok()?.ok()?;
    timeout(COPY_TIMEOUT, stream.write_all(&hit.copy)).await.ok()?.ok()?;

    // Some servers abandon a request whose connection is closed.
    Some(matches!(timeout(COPY_TIMEOUT, stream.read(&mut [0; 4096])).await, Ok(Ok(1..))))
}

/// Returns the node that has this address; `None` for the clients.
fn node_at(scope: &Scope, address: &Ipv4Addr) -> Option<NodeId> {
    scope.ends.get(address)?.node()
}

/// Returns the name of a node, or for `None` that of the clients.
fn name_of(injector: &Injector, node: Option<NodeId>) -> String {
    match node {
        Some(node) => injector.cluster.system.node_name(node),
        None => "clients".to_owned(),
    }
}

/// Returns the name of the gRPC status that a request got, or else its HTTP status.
fn status_name(grpc: Option<u8>, http: u16) -> String {
    // The list begins with the code 1, because 0 is no failure.
    match grpc.and_then(|code| GRPC_FAILURES.split(' ').nth(usize::from(code) - 1)) {
        Some(name) => name.to_owned(),
        None => http.to_string(),
    }
}

/// Describes a hit for the history: its connection, its request, and what happened to it.
fn evidence(injector: &Injector, scope: &Scope, hit: Hit) -> Evidence {
    let caller = node_at(scope, hit.caller.ip());
    let server = node_at(scope, hit.server.ip());
    let port = hit.server.port();
    let connection =
        format!("{}:{} → {}:{port}", name_of(injector, caller), hit.caller.port(), name_of(injector, server));
    let request = hit.request.as_ref().map(ToString::to_string).unwrap_or_default();

    if let Some(outcome) = hit.spared {
        let why = match outcome {
            Outcome::Refused => "the server has refused it",
            Outcome::Hidden => {
                "its headers refer to those from before the fault; add connection:reset, or use --on sim"
            }
            Outcome::Begun => "a part of a response had passed",
            _ => "it has no reply",
        };
        return fact!(
            "spared",
            "{connection}: {request} was left alone, because {why}",
            why,
            number = hit.number
        );
    }

    let what = match hit.tampering {
        Tampering::List => request,
        Tampering::LoseRequest => format!("{request} was lost"),
        Tampering::Status(code) => format!("{request} got the status {}", status_name(hit.grpc, code)),
        Tampering::LateStatus(code) => {
            format!("the reply to {request} became the status {}", status_name(hit.grpc, code))
        }
        Tampering::Copy => format!("{request} was delivered twice"),
        Tampering::LoseReply => format!("the reply to {request} was lost"),
        Tampering::CutReply => format!("the reply to {request} was cut"),
        Tampering::DelayReply(_) => format!("the reply to {request} was delayed"),
        Tampering::Refuse => "refused".to_owned(),
        Tampering::Stall | Tampering::DropResets => "its data is dropped".to_owned(),
    };
    let doubt = hit.doubt.map(|doubt| doubt.to_string());
    let but = doubt.as_ref().map(|doubt| format!(", but {doubt}")).unwrap_or_default();
    fact!("hit", "{connection}: {what}{but}", caller, server, port, request = hit.request, doubt)
        .with("caller_port", &hit.caller.port())
        .with("number", &hit.number)
        .with("same_as", &hit.same_as)
        .with("what", &what)
        .with("seen_ns", &(jiff::Timestamp::now().as_nanosecond() as i64))
        .with("listed", &(hit.tampering == Tampering::List))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::internal::Kind;

    fn fault(variant: &str, grpc: Option<&str>) -> OpenFault {
        let parameters = grpc.into_iter().map(|name| ("grpc".to_owned(), name.into())).collect();
        OpenFault {
            kind: Kind::built_in(KIND),
            variant: Some(variant.to_owned()),
            nodes: Vec::new(),
            parameters,
        }
    }

    #[test]
    fn each_variant_is_parsed() {
        let variants = [
            ("lose-reply", Tampering::LoseReply),
            ("delay-reply", Tampering::DelayReply(None)),
            ("cut-reply", Tampering::CutReply),
            ("lose", Tampering::LoseRequest),
            ("status", Tampering::Status(503)),
            ("twice", Tampering::Copy),
            ("list", Tampering::List),
        ];
        for (word, expected) in variants {
            let (tampering, _) = parse_failure(&fault(word, None)).unwrap();
            assert_eq!(tampering, expected);
        }
    }

    #[test]
    fn a_misspelt_variant_or_grpc_status_is_named() {
        assert_eq!(parse_failure(&fault("loose", None)).unwrap_err(), "requests have no fault loose");
        assert_eq!(
            parse_failure(&fault("status", Some("abortd"))).unwrap_err(),
            "gRPC has no failure \"abortd\""
        );

        let (_, status) = parse_failure(&fault("status", Some("aborted"))).unwrap();
        assert_eq!(status.grpc, Some(10));
    }
}
