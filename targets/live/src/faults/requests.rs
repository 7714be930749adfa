//! Faults of single requests, and those faults of connections that last until their repair.

use super::lasting::{self, Hits};
use super::tampering::{self, Scope, number};
use super::{Injector, Mechanism, PendingResult, at_once};
use crate::platform::Platform;
use cluster::internal::{GRPC_FAILURES, grpc_code, http_headers};
use history::fact;
use history::internal::{End, Evidence, FaultResult, OpenFault};
use linux::net::internal::{Doubt, Filter, Hit, Outcome, Rule, Status, Tampering};
use std::error::Error;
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

fn check(platform: &dyn Platform) -> Result<(), String> {
    tampering::check(platform)?;
    tampering::check_queue(platform.is_local() && !platform.is_simulated())
}

/// Returns what a fault does to a request that it hits; `None` for an unknown variant.
pub fn failure_of(fault: &OpenFault) -> Option<(Tampering, Status)> {
    let code = number(fault, "code").unwrap_or(503);
    let text = |name: &str| fault.parameters.get(name)?.as_str();
    let tampering = match fault.variant.as_deref()? {
        "list" => Tampering::List,
        "lose" => Tampering::LoseRequest,
        "status" if number(fault, "executed") == Some(1) => Tampering::LateStatus(code),
        "status" => Tampering::Status(code),
        "twice" => Tampering::Copy,
        "lose-reply" => Tampering::LoseReply,
        "cut-reply" => Tampering::CutReply,
        "delay-reply" => Tampering::DelayReply(number(fault, "delay").map(Duration::from_millis)),
        _ => return None,
    };
    let headers = text("headers").and_then(http_headers).unwrap_or_default();
    Some((
        tampering,
        Status {
            grpc: text("grpc").and_then(grpc_code),
            headers,
            body: text("body").unwrap_or_default().to_owned(),
        },
    ))
}

fn inject(injector: &Arc<Injector>, fault: OpenFault) -> PendingResult {
    let Some((tampering, _)) = failure_of(&fault) else {
        return at_once(FaultResult::Skipped(format!(
            "requests have no fault {}",
            fault.variant.unwrap_or_default()
        )));
    };
    begin(injector, &fault, tampering).unwrap_or_else(|why| at_once(FaultResult::Doubtful(why.to_string())))
}

/// Puts a fault into force until its repair. Its result is known at its first certain hit, or at that repair.
pub fn begin(
    injector: &Arc<Injector>,
    fault: &OpenFault,
    tampering: Tampering,
) -> Result<PendingResult, Box<dyn Error>> {
    let scope = Scope::of(&injector.cluster, fault)?;
    let number = tampering::install(&injector.cluster, &scope, rule(fault, &scope, tampering))?;
    Ok(lasting::begin(injector, fault, (), |hits| follow(Arc::clone(injector), (number, scope), hits)))
}

fn rule(fault: &OpenFault, scope: &Scope, tampering: Tampering) -> Rule {
    let text = |name: &str| Some(fault.parameters.get(name)?.as_str()?.to_owned());
    let filter = Filter {
        method: text("method"),
        path: text("path"),
        command: text("command"),
        only_writes: number(fault, "writes") == Some(1),
        after_bytes: number(fault, "bytes").unwrap_or(0),
    };

    let nth = number(fault, "nth").unwrap_or(1);
    let share = number(fault, "share");
    let times = number(fault, "times").unwrap_or(if share.is_some() { u32::MAX } else { 1 });
    let share = (share.unwrap_or(1000), number(fault, "seed").unwrap_or(0));
    let status = failure_of(fault).map(|it| it.1).unwrap_or_default();
    Rule { tampering, status, flows: scope.flows(), port: scope.port, filter, nth, share, times }
}

/// Records the hits of a fault, and ends it at its repair.
async fn follow(injector: Arc<Injector>, (number, scope): (u64, Scope), mut hits: Hits) -> Hits {
    let mut is_over = false;
    while !is_over {
        is_over = hits.is_over().await;
        for mut hit in tampering::take_hits(&injector.cluster, number, is_over) {
            if hit.tampering == Tampering::Copy {
                // A copy that does not arrive is no hit.
                let Some(is_answered) = send_copy(&injector, &hit).await else { continue };
                hit.doubt = (!is_answered).then_some(Doubt::NoReply);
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

fn evidence(injector: &Injector, scope: &Scope, hit: Hit) -> Evidence {
    let node = |address| scope.ends.get(address).copied().and_then(End::node);
    let name = |address| {
        node(address).map_or_else(|| "clients".to_owned(), |node| injector.cluster.system.node_name(node))
    };
    let connection = format!(
        "{}:{} → {}:{}",
        name(hit.caller.ip()),
        hit.caller.port(),
        name(hit.server.ip()),
        hit.server.port()
    );

    let request = hit.request.as_ref().map(ToString::to_string).unwrap_or_default();
    let caller = node(hit.caller.ip());
    let server = node(hit.server.ip());
    let port = hit.server.port();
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

    let of_grpc = hit.grpc.and_then(|code| GRPC_FAILURES.split(' ').nth(usize::from(code) - 1));
    let status = |code: u16| of_grpc.map_or(code.to_string(), str::to_owned);
    let what = match hit.tampering {
        Tampering::List => request,
        Tampering::LoseRequest => format!("{request} was lost"),
        Tampering::Status(code) => format!("{request} got the status {}", status(code)),
        Tampering::LateStatus(code) => format!("the reply to {request} became the status {}", status(code)),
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
