//! Faults of single requests. One counts as installed when it has hit the first, and its repair names all that it has hit.
//!
//! Those faults of connections that last until their repair work in the same way.

use super::tampering::{self, Hits, Scope, number};
use super::{Injector, Mechanism, PendingResult, at_once};
use crate::platform::Platform;
use history::fact;
use history::internal::{End, Evidence, FaultResult, OpenFault};
use linux::net::internal::{Filter, Hit, RequestTap, Rule, Tampering};
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

pub const REQUESTS: Mechanism =
    Mechanism { kind: KIND, check, inject, repair: |injector| repair(injector, KIND) };

const KIND: &str = "request";
/// How often a fault is asked for what it has hit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the copy of a request waits for its reply.
const COPY_TIMEOUT: Duration = Duration::from_secs(2);
/// How many hits of one repair are recorded as data, and how many of them its sentence names.
const MAX_FACTS: usize = 2_000;
const MAX_NAMED: usize = 5;

/// The faults that are in force, by the names of their kinds.
#[derive(Default)]
pub struct RequestFaults(Mutex<BTreeMap<String, Vec<Lasting>>>);

struct Lasting {
    /// The fault ends when these two are dropped, in this order.
    _taps: Vec<RequestTap>,
    _alive: watch::Sender<()>,
    /// Returns the evidence of each hit.
    task: JoinHandle<Vec<Evidence>>,
}

impl RequestFaults {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Vec<Lasting>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn check(platform: &dyn Platform) -> Result<(), String> {
    static OF_KERNEL: LazyLock<Result<(), String>> = LazyLock::new(|| {
        let needs = "it needs nfnetlink_queue, with nft_queue or xt_NFQUEUE; without them, use --on sim";
        RequestTap::check_support().map_err(|why| format!("{why}: {needs}"))
    });
    tampering::check(platform).and_then(|()| if platform.is_simulated() { Ok(()) } else { OF_KERNEL.clone() })
}

fn inject(injector: &Arc<Injector>, fault: OpenFault) -> PendingResult {
    let tampering = match fault.variant.as_deref().unwrap_or_default() {
        "list" => Tampering::List,
        "lose" => Tampering::LoseRequest,
        "status" => Tampering::Status(number(&fault, "code").unwrap_or(503)),
        "twice" => Tampering::Copy,
        "lose-reply" => Tampering::LoseReply,
        "cut-reply" => Tampering::CutReply,
        "delay-reply" => Tampering::DelayReply(number(&fault, "delay").map(Duration::from_millis)),
        other => return at_once(FaultResult::Skipped(format!("requests have no fault {other}"))),
    };
    begin(injector, &fault, tampering).unwrap_or_else(|why| at_once(FaultResult::Doubtful(why.to_string())))
}

/// Puts a fault into force until the repair of its kind. Its result is known at its first hit, or at that repair.
pub fn begin(
    injector: &Arc<Injector>,
    fault: &OpenFault,
    tampering: Tampering,
) -> Result<PendingResult, Box<dyn Error>> {
    let scope = Scope::of(&injector.cluster, fault)?;
    let (hits, taps) = tampering::install(&injector.cluster, &scope, rule(fault, &scope, tampering))?;

    let ((alive, ended), (report, first)) = (watch::channel(()), oneshot::channel());
    let task = tokio::spawn(follow(Arc::clone(injector), (hits, scope, tampering), ended, report));
    injector.requests.lock().entry(fault.kind.to_string()).or_default().push(Lasting {
        _taps: taps,
        _alive: alive,
        task,
    });

    let idle = || FaultResult::Skipped("nothing that it applies to was sent until its repair".to_owned());
    Ok(Box::pin(async move { first.await.map_or_else(|_| idle(), FaultResult::Installed) }))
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

    let (nth, share) = (number(fault, "nth").unwrap_or(1), number(fault, "share"));
    let times = number(fault, "times").unwrap_or(if share.is_some() { u32::MAX } else { 1 });
    let share = (share.unwrap_or(1000), number(fault, "seed").unwrap_or(0));
    Rule { tampering, flows: scope.flows(), port: scope.port, filter, nth, share, times }
}

/// Collects the hits of a fault until it has ended. Reports the first one at once.
async fn follow(
    injector: Arc<Injector>,
    (hits, scope, tampering): (Hits, Scope, Tampering),
    mut ended: watch::Receiver<()>,
    report: oneshot::Sender<Evidence>,
) -> Vec<Evidence> {
    let (mut all, mut report, mut is_over) = (Vec::new(), Some(report), false);
    while !is_over {
        is_over = timeout(POLL_INTERVAL, ended.changed()).await.is_ok();
        for hit in hits.take(&injector.cluster, is_over) {
            // A copy that does not arrive is no hit.
            if tampering == Tampering::Copy && !send_copy(&hit).await {
                continue;
            }
            let seen = evidence(&injector, &scope, hit, tampering);
            let _unwanted = report.take().map(|report| report.send(seen.clone()));
            all.push(seen);
        }
    }
    all
}

/// Sends a request again, on a connection of its own. Returns whether it was sent.
async fn send_copy(hit: &Hit) -> bool {
    let Ok(Ok(mut stream)) = timeout(COPY_TIMEOUT, TcpStream::connect(hit.server)).await else {
        return false;
    };
    let is_sent = matches!(timeout(COPY_TIMEOUT, stream.write_all(&hit.copy)).await, Ok(Ok(())));

    // Some servers abandon a request whose connection is closed.
    let _unread = timeout(COPY_TIMEOUT, stream.read(&mut [0; 4096])).await;
    is_sent
}

fn evidence(injector: &Injector, scope: &Scope, hit: Hit, tampering: Tampering) -> Evidence {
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
    let what = match tampering {
        Tampering::List => request,
        Tampering::LoseRequest => format!("{request} was lost"),
        Tampering::Status(status) => format!("{request} got the status {status}"),
        Tampering::Copy => format!("{request} was delivered twice"),
        Tampering::LoseReply => format!("the reply to {request} was lost"),
        Tampering::CutReply => format!("the reply to {request} was cut"),
        Tampering::DelayReply(_) => format!("the reply to {request} was delayed"),
        Tampering::Refuse => "refused".to_owned(),
        Tampering::Stall | Tampering::DropResets => "its data is dropped".to_owned(),
    };
    let (caller, server, port) = (node(hit.caller.ip()), node(hit.server.ip()), hit.server.port());
    fact!("hit", "{connection}: {what}", caller, server, port, request = hit.request)
}

/// Ends the faults of a kind, and names what they have hit.
pub fn repair(injector: &Arc<Injector>, kind: &str) -> PendingResult {
    let lasting = injector.requests.lock().remove(kind).unwrap_or_default();
    let tasks = Vec::from_iter(lasting.into_iter().map(|lasting| lasting.task));

    Box::pin(async move {
        let mut hits = Vec::new();
        for task in tasks {
            hits.extend(task.await.unwrap_or_default());
        }

        let count = hits.len();
        let mut all = fact!("repaired", "requests or connections that were hit: {count}", count);
        for (place, hit) in hits.into_iter().take(MAX_FACTS).enumerate() {
            match place < MAX_NAMED {
                true => all = all.and("; ", hit),
                false => all.facts.extend(hit.facts),
            }
        }
        FaultResult::Installed(all)
    })
}
