//! DNS faults: the lookups of nodes fail, find no such name, or are answered late. A fault counts as
//! installed when it has hit its first lookup, and lasts until its repair.
//!
//! If the nodes have a name server, its responses are changed in their network namespaces. If they only have
//! hosts files, a temporary name server takes the place of these files (`name_server.rs`).

mod name_server;

use super::lasting::{self, Hits};
use super::namespaces::{in_namespaces, new_number};
use super::{Injector, PendingResult, at_once};
use crate::control::namespaces::NamespaceRequest;
use history::{DnsFault, Evidence, Fault, Injection, NodeId, fact};
use linux::net::NameFault;
use name_server::NameServer;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The default delay. It is shorter than the timeout after which the resolver of glibc repeats a query.
const USUAL_DELAY: Duration = Duration::from_secs(3);

/// Where the lookups under a fault arrive.
enum Lookups {
    /// The nodes have a name server, whose responses are changed under this number.
    Tapped(u64),
    /// They have hosts files, and use this server instead. The fault owns it, and drops it at the repair.
    Served(Weak<Mutex<NameServer>>),
}

/// Injects a fault, which has this variant.
pub fn inject(injector: &Arc<Injector>, recorded: &Fault, variant: DnsFault) -> PendingResult {
    let nodes = recorded.victims();
    let fault = match variant {
        DnsFault::Fail => NameFault::Fail,
        DnsFault::Unknown => NameFault::Unknown,
        DnsFault::Late { delay_ms } => {
            NameFault::Delay(delay_ms.map(u64::from).map_or(USUAL_DELAY, Duration::from_millis))
        }
    };

    let cluster = &injector.cluster;
    let lookups = if cluster.hosts.has_name_server() {
        let number = new_number();
        let request = NamespaceRequest::DisturbNames { number, fault, nodes };
        in_namespaces(cluster, request).map(|()| (Lookups::Tapped(number), None))
    } else {
        let server = NameServer::start(cluster, &nodes, fault).map(Mutex::new).map(Arc::new);
        server.map(|server| (Lookups::Served(Arc::downgrade(&server)), Some(server)))
    };
    match lookups {
        Ok((lookups, server)) => lasting::begin(injector, recorded, server, |hits| {
            follow(Arc::clone(injector), lookups, fault, hits)
        }),
        Err(why) => at_once(Injection::Skipped(why)),
    }
}

/// Records the hits of a fault, and ends it at its repair.
async fn follow(injector: Arc<Injector>, lookups: Lookups, fault: NameFault, mut hits: Hits) -> Hits {
    let mut is_over = false;
    while !is_over {
        is_over = hits.is_over().await;
        let found: Vec<(NodeId, String)> = match &lookups {
            Lookups::Tapped(number) => {
                let request = NamespaceRequest::TakeLookups { number: *number, ends: is_over };
                in_namespaces(&injector.cluster, request).unwrap_or_default()
            }
            Lookups::Served(server) => {
                server.upgrade().map(|server| server.lock().serve()).unwrap_or_default()
            }
        };
        for (node, name) in found {
            hits.record(evidence(&injector, node, &name, fault));
        }
    }
    hits
}

fn evidence(injector: &Injector, node: NodeId, name: &str, fault: NameFault) -> Evidence {
    let what = match fault {
        NameFault::Fail => "has failed",
        NameFault::Unknown => "has found no such name",
        NameFault::Delay(_) => "was delayed",
    };
    let caller = injector.cluster.system.node_name(node);
    fact!("lookup", "{caller}: the lookup of {name} {what}", node, name)
}
