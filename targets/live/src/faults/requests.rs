//! Faults of single requests, and those faults of connections that last until their repair.
//!
//! The parameters of a fault become a [`Rule`], which `tampering.rs` installs at the servers. A task then
//! polls the rule for its *hits*, the requests or connections that it has selected, and records each as
//! evidence (`lasting.rs`). A hit is certain, doubtful (the effect may have been another one), or *spared*
//! (selected, but left alone). For the variant `twice`, this task also sends the second copy of the request.

use super::lasting::{self, Hits};
use super::tampering::{self, Scope};
use super::{Injector, PendingResult, at_once};
use crate::platform::Platform;
use cluster::{GRPC_FAILURES, grpc_code, http_headers};
use history::{Connections, Evidence, Fault, Injection, NodeId, RequestFault, Requests, StatusReply, fact};
use linux::net::{Doubt, Filter, Hit, Outcome, Rule, Status, Tampering};
use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub const WHAT_IS_HIT: &str = "requests or connections";
/// How long the copy of a request waits for its reply.
const COPY_TIMEOUT: Duration = Duration::from_secs(2);
/// The HTTP status of a fault that names none.
const SERVICE_UNAVAILABLE: u16 = 503;

pub fn check(platform: &dyn Platform) -> Result<(), String> {
    platform.check_node_namespaces()?;
    tampering::check_queue(platform.is_local() && !platform.is_simulated())
}

/// Returns what a fault does to a request that it hits.
///
/// # Errors
/// If it names an unknown status of gRPC.
pub fn failure_of(fault: &RequestFault) -> Result<(Tampering, Status), String> {
    let tampering = match fault {
        RequestFault::Status(reply) => return failure_with_status(reply),
        RequestFault::List => Tampering::List,
        RequestFault::Lose => Tampering::LoseRequest,
        RequestFault::Twice => Tampering::Copy,
        RequestFault::LoseReply => Tampering::LoseReply,
        RequestFault::CutReply => Tampering::CutReply,
        RequestFault::DelayReply { delay_ms } => {
            Tampering::DelayReply(delay_ms.map(u64::from).map(Duration::from_millis))
        }
    };
    Ok((tampering, Status::default()))
}

fn failure_with_status(reply: &StatusReply) -> Result<(Tampering, Status), String> {
    let code = reply.code.unwrap_or(SERVICE_UNAVAILABLE);
    let tampering =
        if reply.executed == Some(true) { Tampering::LateStatus(code) } else { Tampering::Status(code) };
    let grpc = match &reply.grpc {
        Some(name) => Some(grpc_code(name).ok_or_else(|| format!("gRPC has no failure {name:?}"))?),
        None => None,
    };
    let headers = reply.headers.as_deref().and_then(http_headers).unwrap_or_default();
    let body = reply.body.clone().unwrap_or_default();
    Ok((tampering, Status { grpc, headers, body }))
}

/// Injects a fault, which has this variant and applies to these connections and requests.
pub fn inject(
    injector: &Arc<Injector>,
    fault: &Fault,
    variant: &RequestFault,
    connections: &Connections,
    requests: &Requests,
) -> PendingResult {
    let (tampering, status) = match failure_of(variant) {
        Ok(failure) => failure,
        Err(why) => return at_once(Injection::Skipped(why)),
    };
    begin(injector, fault, connections, requests, tampering, status)
        .unwrap_or_else(|why| at_once(Injection::Doubtful(why.to_string())))
}

/// Installs a fault, which lasts until its repair. Its result is known at its first certain hit, or else at
/// the repair.
pub fn begin(
    injector: &Arc<Injector>,
    fault: &Fault,
    connections: &Connections,
    requests: &Requests,
    tampering: Tampering,
    status: Status,
) -> Result<PendingResult, Box<dyn Error>> {
    let scope = Scope::of(&injector.cluster, &fault.victims(), connections)?;
    let number = tampering::install(&injector.cluster, &scope, rule(requests, &scope, tampering, status))?;
    Ok(lasting::begin(injector, fault, (), |hits| follow(Arc::clone(injector), number, scope, hits)))
}

/// Builds the rule that hits these requests.
fn rule(requests: &Requests, scope: &Scope, tampering: Tampering, status: Status) -> Rule {
    let filter = Filter {
        method: requests.method.clone(),
        path: requests.path.clone(),
        command: requests.command.clone(),
        only_writes: requests.writes == Some(true),
        after_bytes: requests.bytes.unwrap_or(0),
    };

    let nth = requests.nth.unwrap_or(1);
    // By default a fault hits once. A fault that hits a share of the requests has no such limit.
    let times = requests.times.unwrap_or(if requests.share.is_some() { u32::MAX } else { 1 });
    let share = (requests.share.unwrap_or(1000), requests.seed.unwrap_or(0));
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

    fn status(grpc: Option<&str>) -> RequestFault {
        RequestFault::Status(Box::new(StatusReply {
            grpc: grpc.map(str::to_owned),
            ..StatusReply::default()
        }))
    }

    #[test]
    fn a_status_has_a_default_and_a_misspelt_one_of_grpc_is_named() {
        assert_eq!(failure_of(&status(None)).unwrap().0, Tampering::Status(503));
        assert_eq!(failure_of(&status(Some("aborted"))).unwrap().1.grpc, Some(10));
        assert_eq!(failure_of(&status(Some("abortd"))).unwrap_err(), "gRPC has no failure \"abortd\"");
    }
}
