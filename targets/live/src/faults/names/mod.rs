//! DNS faults: the lookups of nodes fail, find no such name, or are answered late. A fault counts as
//! installed when it has hit its first lookup, and lasts until its repair.
//!
//! If the nodes have a name server, its responses are changed in their network namespaces. If they only have
//! hosts files, a temporary name server takes the place of these files (`name_server.rs`).

mod name_server;

use super::lasting::{self, Hits};
use super::namespaces::{in_namespaces, new_number};
use super::{Injector, Mechanism, PendingResult, at_once, tampering};
use crate::control::namespaces::NamespaceRequest;
use history::internal::{Evidence, FaultResult, OpenFault};
use history::{NodeId, fact};
use linux::net::internal::NameFault;
use name_server::NameServer;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

pub const NAMES: Mechanism = Mechanism {
    kind: KIND,
    check: tampering::check,
    inject,
    repair: |injector| lasting::repair(injector, KIND, "lookups"),
};

const KIND: &str = "dns";
/// The default delay. It is shorter than the timeout after which the resolver of glibc repeats a query.
const USUAL_DELAY: Duration = Duration::from_secs(3);

/// Where the lookups under a fault arrive.
enum Lookups {
    /// The nodes have a name server, whose responses are changed under this number.
    Tapped(u64),
    /// They have hosts files, and ask this server instead.
    Served(Weak<Mutex<NameServer>>),
}

/// Parses the variant of a fault. `delay_ms` is its parameter `delay`. The error names an unknown word.
fn parse_variant(word: Option<&str>, delay_ms: Option<u64>) -> Result<NameFault, String> {
    match word {
        None | Some("fail") => Ok(NameFault::Fail),
        Some("unknown") => Ok(NameFault::Unknown),
        Some("late") => Ok(NameFault::Delay(delay_ms.map_or(USUAL_DELAY, Duration::from_millis))),
        Some(misspelt) => Err(format!("lookups have no fault {misspelt}")),
    }
}

fn inject(injector: &Arc<Injector>, open: OpenFault) -> PendingResult {
    let fault = match parse_variant(open.variant.as_deref(), tampering::number(&open, "delay")) {
        Ok(fault) => fault,
        Err(why) => return at_once(FaultResult::Skipped(why)),
    };

    let cluster = &injector.cluster;
    let lookups = if cluster.hosts.has_name_server() {
        let number = new_number();
        let request = NamespaceRequest::DisturbNames { number, fault, nodes: open.nodes.clone() };
        in_namespaces(cluster, request).map(|()| (Lookups::Tapped(number), None))
    } else {
        let server = NameServer::start(cluster, &open.nodes, fault).map(Mutex::new).map(Arc::new);
        server.map(|server| (Lookups::Served(Arc::downgrade(&server)), Some(server)))
    };
    match lookups {
        Ok((lookups, server)) => {
            lasting::begin(injector, &open, server, |hits| follow(Arc::clone(injector), lookups, fault, hits))
        }
        Err(why) => at_once(FaultResult::Skipped(why)),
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
                server.upgrade().and_then(|server| Some(server.lock().ok()?.serve())).unwrap_or_default()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_variant_is_parsed_and_the_default_is_a_failure() {
        assert_eq!(parse_variant(None, None), Ok(NameFault::Fail));
        assert_eq!(parse_variant(Some("fail"), None), Ok(NameFault::Fail));
        assert_eq!(parse_variant(Some("unknown"), None), Ok(NameFault::Unknown));
        assert_eq!(parse_variant(Some("late"), None), Ok(NameFault::Delay(USUAL_DELAY)));
        assert_eq!(parse_variant(Some("late"), Some(20)), Ok(NameFault::Delay(Duration::from_millis(20))));
    }

    #[test]
    fn a_misspelt_variant_is_named_and_fails_no_lookup() {
        assert_eq!(parse_variant(Some("lat"), None), Err("lookups have no fault lat".to_owned()));
    }
}
