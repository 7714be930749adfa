//! The results of link faults.
//!
//! As on a real network, a cut or an impairment counts as installed only once it has affected a message.
//! Until then its result is held back. If its repair comes first, it is reported as doubtful.

use cluster::ClusterEvent;
use history::{Fault, FaultKind, Injection, Link};
use std::collections::VecDeque;

/// The cuts and impairments that are in force, and have not affected a message yet.
#[derive(Default)]
pub struct UnconfirmedFaults {
    waiting: Vec<(Fault, Injection)>,
    /// Results that are reported when the harness wakes anyway. Waking it for them would change the times of
    /// its later faults.
    pub confirmed: VecDeque<ClusterEvent>,
}

impl UnconfirmedFaults {
    /// Reports the result of a fault or a repair that was just applied, or keeps it until there is evidence.
    pub fn add(&mut self, fault: Fault, result: Injection, reports: &mut VecDeque<ClusterEvent>) {
        reports.append(&mut self.confirmed);
        if let Fault::Repair { kind } = &fault {
            for (idle, _) in self.waiting.extract_if(.., |(waiting, _)| waiting.kind() == *kind) {
                let why = format!("it affected no message on its {} links", links(&idle).len());
                reports.push_back(ClusterEvent::Injected { fault: idle, result: Injection::Doubtful(why) });
            }
        }
        match fault {
            Fault::Cut { .. } | Fault::Impair { .. } => self.waiting.push((fault, result)),
            _ => reports.push_back(ClusterEvent::Injected { fault, result }),
        }
    }

    /// Reports the faults of a kind on a link as installed, because a message on that link was affected.
    pub fn confirm(&mut self, kind: FaultKind, link: Link) {
        let confirmed =
            self.waiting.extract_if(.., |(fault, _)| fault.kind() == kind && links(fault).contains(&link));
        self.confirmed.extend(confirmed.map(|(fault, result)| ClusterEvent::Injected { fault, result }));
    }
}

fn links(fault: &Fault) -> &[Link] {
    if let Fault::Cut { links, .. } | Fault::Impair { links, .. } = fault { links } else { &[] }
}
