//! Decides which classes of cycles (G0, G1c, and so on) a dependency graph contains, in linear time and
//! without finding a single cycle.

use super::{Components, CyclicPart, Graph, kind, mask_of};
use crate::transactions::phenomenon::{Class, Order, Phenomenon};

/// The most edges that the search may follow to distinguish G-single from G-nonadjacent. No verdict depends
/// on it: the levels that forbid only the former have a rule of visibility.
const STEPS: usize = 50_000_000;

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
            let what = Phenomenon::Cycle(finding.class, order);
            let says_more =
                worst.is_none_or(|worst| what.refutes().iter().any(|model| !worst.forbidden_by(*model)));
            if says_more {
                *worst = Some(what);
                findings.push(finding);
            }
        }
    }
    findings.sort_by_key(|finding| (finding.order, finding.class, finding.component));
    findings
}

/// Records `class` in `found` for each component that has a vertex on a cycle. Returns whether there is one.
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

/// Returns the worst class of each component for one order.
fn worst_classes(cyclic: &CyclicPart, order: Order) -> Vec<CycleFinding> {
    let graph = &cyclic.graph;
    let mut found: Vec<Option<Class>> = vec![None; cyclic.components];
    let all = graph.components(mask(Class::G2Item, order));
    if !mark(&mut found, cyclic, Class::G2Item, |vertex| all.is_on_cycle(vertex)) {
        return Vec::new();
    }

    // Each worse class needs a cycle of the class before it.
    let doubled = graph.doubled_components(mask(Class::GNonadjacent, order));
    let has_nonadjacent = mark(&mut found, cyclic, Class::GNonadjacent, |vertex| {
        doubled.is_on_cycle(2 * vertex) || doubled.is_on_cycle(2 * vertex + 1)
    });
    let mut g_singles = GSingleSearch { steps: STEPS, hints: vec![None; cyclic.components] };
    if has_nonadjacent {
        let data = graph.components(mask(Class::G1c, order));
        if mark(&mut found, cyclic, Class::G1c, |vertex| data.is_on_cycle(vertex)) {
            let writes = graph.components(mask(Class::G0, order));
            mark(&mut found, cyclic, Class::G0, |vertex| writes.is_on_cycle(vertex));
        }
        let wanted: Vec<bool> = found.iter().map(|class| *class == Some(Class::GNonadjacent)).collect();
        g_singles.search(cyclic, &doubled, &data, mask(Class::G1c, order), &wanted);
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
    steps: usize,
    /// For each component, the source and the target of the `rw` edge of such a cycle, if one was found.
    hints: Vec<Option<(u32, u32)>>,
}

impl GSingleSearch {
    /// Looks for such a cycle in every wanted component. There the edges of `mask` form no cycle, so only
    /// vertices that lie between the ends of an `rw` edge in their order can lead back.
    fn search(
        &mut self,
        cyclic: &CyclicPart,
        doubled: &Components,
        data: &Components,
        mask: u32,
        wanted: &[bool],
    ) {
        let graph = &cyclic.graph;
        let mut seen = vec![0u32; graph.len()];
        let mut stamp = 0;
        let mut stack = Vec::new();
        for from in 0..graph.len() as u32 {
            let component = cyclic.component[from as usize] as usize;
            if !wanted[component] || self.hints[component].is_some() || !doubled.is_on_cycle(2 * from) {
                continue;
            }
            for to in rw_targets(graph, from) {
                if doubled.of[2 * from as usize] != doubled.of[2 * to as usize + 1]
                    || data.of[to as usize] < data.of[from as usize]
                {
                    continue;
                }
                if self.steps == 0 {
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
                        self.steps = self.steps.saturating_sub(1);
                        let ahead = data.of[next as usize] >= data.of[from as usize];
                        if mask >> kind & 1 == 1 && ahead && seen[next as usize] != stamp {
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
