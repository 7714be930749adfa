//! Decides which classes of cycles a dependency graph contains, without listing the cycles.
//!
//! The vertices are transactions, and the edges are write-write (`ww`), write-read (`wr`) and read-write
//! (`rw`) dependencies. Each strongly connected component gets the worst [`Class`] of its cycles. From the
//! mildest class to the worst, the tests are:
//!
//! * G2-item: the edges of all three kinds form a cycle.
//! * G-nonadjacent: the doubled graph has a cycle. In that graph no `rw` edge can follow another (see
//!   [`Graph::doubled_components`]).
//! * G-single: the target of an `rw` edge leads back to its source without another `rw` edge.
//! * G1c: the `ww` and `wr` edges form a cycle.
//! * G0: the `ww` edges form a cycle.
//!
//! G-single needs a search with a limited number of steps. Each other test computes strongly connected
//! components once, in linear time. The tests are repeated with the edges of process order and of real time.

use super::{Components, CyclicPart, Graph, kind, mask_of};
use crate::transactions::phenomenon::{Class, Order, Phenomenon};

/// The most edges that the search may follow to distinguish G-single from G-nonadjacent. No verdict depends
/// on this limit: the levels that forbid G-single but allow G-nonadjacent are decided by the module
/// `visibility`.
const MAX_G_SINGLE_STEPS: usize = 50_000_000;

/// The worst class of cycles in one strongly connected component of a dependency graph, if the edges that
/// `order` adds may be part of the cycles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CycleFinding {
    /// The number of the component, as in [`CyclicPart::component`].
    pub component: u32,
    /// The worst class of the cycles in this component.
    pub class: Class,
    /// The order of transactions (none, process order or real time) whose edges may be part of the cycles,
    /// besides the dependencies between reads and writes.
    pub order: Order,
    /// The source and the target of an `rw` edge that lies on a cycle of this class, if the classification
    /// found one. The search for a short cycle starts there.
    pub hint: Option<(u32, u32)>,
}

/// Returns the kinds of edges that cycles of a class may contain, as a bit mask (see [`mask_of`]). `order`
/// adds edges of process order or real time.
pub(crate) fn mask(class: Class, order: Order) -> u32 {
    let data = match class {
        Class::G0 => mask_of(&[kind::WW]),
        Class::G1c => mask_of(&[kind::WW, kind::WR]),
        _ => mask_of(&[kind::WW, kind::WR, kind::RW]),
    };
    data | match order {
        Order::Plain => 0,
        Order::Process => mask_of(&[kind::PROCESS]),
        Order::Realtime => mask_of(&[kind::PROCESS, kind::REALTIME]),
    }
}

/// Returns the worst class of cycles in each component: first with dependencies between reads and writes
/// only, then with process order and with real time if these show a worse class.
pub(crate) fn classify(cyclic: &CyclicPart) -> Vec<CycleFinding> {
    let mut worst: Vec<Option<Phenomenon>> = vec![None; cyclic.components];
    let mut findings = Vec::new();
    for order in Order::ALL {
        for finding in worst_classes(cyclic, order) {
            let worst = &mut worst[finding.component as usize];
            let cycle = Phenomenon::Cycle(finding.class, order);
            // A further finding is kept only if it rules out a model that the previous finding allows.
            let refutes_more =
                worst.is_none_or(|worst| cycle.refutes().iter().any(|model| !worst.forbidden_by(*model)));
            if refutes_more {
                *worst = Some(cycle);
                findings.push(finding);
            }
        }
    }
    findings.sort_by_key(|finding| (finding.order, finding.class, finding.component));
    findings
}

/// Sets `found` to `class` for each component that has a vertex for which `is_on_cycle` is true. Returns
/// whether any component has such a vertex.
fn mark(
    found: &mut [Option<Class>],
    cyclic: &CyclicPart,
    class: Class,
    is_on_cycle: impl Fn(u32) -> bool,
) -> bool {
    let mut any = false;
    for vertex in (0..cyclic.graph.len() as u32).filter(|vertex| is_on_cycle(*vertex)) {
        found[cyclic.component[vertex as usize] as usize] = Some(class);
        any = true;
    }
    any
}

/// Returns the worst class of cycles in each component, if the cycles may use the edges of `order`.
fn worst_classes(cyclic: &CyclicPart, order: Order) -> Vec<CycleFinding> {
    let graph = &cyclic.graph;
    let mut found: Vec<Option<Class>> = vec![None; cyclic.components];
    let all = graph.components(mask(Class::G2Item, order));
    if !mark(&mut found, cyclic, Class::G2Item, |vertex| all.is_on_cycle(vertex)) {
        return Vec::new();
    }

    // The tests go from milder to worse classes, and `mark` overwrites the milder class. A cycle of a worse
    // class also passes the milder tests, so a test is skipped if the previous one found nothing.
    let doubled = graph.doubled_components(mask(Class::GNonadjacent, order));
    let has_nonadjacent = mark(&mut found, cyclic, Class::GNonadjacent, |vertex| {
        doubled.is_on_cycle(2 * vertex) || doubled.is_on_cycle(2 * vertex + 1)
    });
    let mut g_singles =
        GSingleSearch { steps_left: MAX_G_SINGLE_STEPS, hints: vec![None; cyclic.components] };
    if has_nonadjacent {
        let without_rw = graph.components(mask(Class::G1c, order));
        if mark(&mut found, cyclic, Class::G1c, |vertex| without_rw.is_on_cycle(vertex)) {
            let writes = graph.components(mask(Class::G0, order));
            mark(&mut found, cyclic, Class::G0, |vertex| writes.is_on_cycle(vertex));
        }
        // G-single is milder than G1c, so only the components that are still G-nonadjacent are searched.
        let wanted: Vec<bool> = found.iter().map(|class| *class == Some(Class::GNonadjacent)).collect();
        g_singles.search(cyclic, &doubled, &without_rw, mask(Class::G1c, order), &wanted);
    }

    let mut findings = Vec::new();
    for (component, class) in found.into_iter().enumerate() {
        let hint = g_singles.hints[component];
        let class = if hint.is_some() { Some(Class::GSingle) } else { class };
        if let Some(class) = class {
            findings.push(CycleFinding { component: component as u32, class, order, hint });
        }
    }
    findings
}

/// The search for cycles with exactly one `rw` edge.
struct GSingleSearch {
    /// The number of edges that may still be followed.
    steps_left: usize,
    /// For each component, the source and the target of the `rw` edge of such a cycle, if one was found.
    hints: Vec<Option<(u32, u32)>>,
}

impl GSingleSearch {
    /// Looks for a cycle with exactly one `rw` edge in each component for which `wanted` is true.
    ///
    /// For each `rw` edge, a depth-first search tries to get from its target back to its source along the
    /// edges of `mask`, which excludes `rw`. These edges form no cycle in a wanted component, so the numbers
    /// in `without_rw` are a reverse topological order: every edge leads to a lower number. The search
    /// therefore skips all vertices with a lower number than the source. `doubled` contains the components of
    /// the doubled graph.
    fn search(
        &mut self,
        cyclic: &CyclicPart,
        doubled: &Components,
        without_rw: &Components,
        mask: u32,
        wanted: &[bool],
    ) {
        let graph = &cyclic.graph;
        // Each search marks the vertices that it visits with a new stamp, so `seen` is never cleared.
        let mut seen = vec![0u32; graph.len()];
        let mut stamp = 0;
        let mut stack = Vec::new();
        for from in 0..graph.len() as u32 {
            let component = cyclic.component[from as usize] as usize;
            if !wanted[component] || self.hints[component].is_some() || !doubled.is_on_cycle(2 * from) {
                continue;
            }
            for to in rw_targets(graph, from) {
                // Skip the edge if it is on no cycle of the doubled graph, where it leads from `2 * from` to
                // `2 * to + 1`, or if the topological order excludes a path back.
                if doubled.of[2 * from as usize] != doubled.of[2 * to as usize + 1]
                    || without_rw.of[to as usize] < without_rw.of[from as usize]
                {
                    continue;
                }
                if self.steps_left == 0 {
                    break;
                }
                stamp += 1;
                stack.push(to);
                while let Some(vertex) = stack.pop() {
                    if vertex == from {
                        self.hints[component] = Some((from, to));
                        break;
                    }
                    for (next, kind) in graph.out(vertex) {
                        self.steps_left = self.steps_left.saturating_sub(1);
                        let may_lead_back = without_rw.of[next as usize] >= without_rw.of[from as usize];
                        if mask >> kind & 1 == 1 && may_lead_back && seen[next as usize] != stamp {
                            seen[next as usize] = stamp;
                            stack.push(next);
                        }
                    }
                }
                stack.clear();
                if self.hints[component].is_some() {
                    break;
                }
            }
        }
    }
}

/// Returns the targets of the `rw` edges that leave a vertex. These may be auxiliary vertices.
fn rw_targets(graph: &Graph, from: u32) -> impl Iterator<Item = u32> + '_ {
    graph.out(from).filter(|(_, kind)| *kind == kind::RW).map(|(to, _)| to)
}
