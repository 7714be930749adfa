//! The graph of what is visible to each read, for one rule and one order of the versions.
//!
//! A transaction has a vertex for its commit, and one for its view; or one view for each access, if the rule
//! is gradual. A write is visible to a read if a path leads from the commit to the view. Chains of auxiliary
//! vertices stand for "all writers up to this version", "all writers from this version on" and "all earlier
//! transactions of this process", which keeps the graph linear in the size of the history.

use super::accesses::{Accesses, INITIAL, VersionOrder};
use super::rule::{Reads, Rule};
use crate::transactions::direct_anomalies::NONE;
use crate::transactions::graph::{Edge, Graph, kind};
use crate::transactions::txn_table::TxnOutcome;

/// The kind of the edge from a view to its commit if visibility is not transitive. It only orders the two.
pub(super) const COMMIT: u32 = 6;

/// A read that missed writes: no path may lead from the vertex of these writes to the view of the read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Miss {
    pub writes: u32,
    pub view: u32,
}

/// The graph of visibility and order. It must have no cycle, and no path for any [`Miss`].
pub(super) struct ViewGraph<'g> {
    pub rule: &'g Rule,
    pub accesses: &'g Accesses<'g>,
    /// The graph with all edges reversed.
    pub predecessors: Graph,
    pub misses: Vec<Miss>,
    layout: Layout,
}

/// The first vertex of each sort. The commits come first, by the numbers of their transactions.
#[derive(Debug, Clone, Copy)]
struct Layout {
    /// Whether there are chains of versions. If dependencies are transitive, the `ww` edges do their work.
    has_chains: bool,
    /// The views: one for each access if the rule is gradual, else one for each transaction. A rule that is
    /// not gradual and has no chains needs none, because the commit serves as the view.
    views: u32,
    /// Vertex `up_to + p` is reached from the writer at rank `p` of the version order, and from all earlier
    /// writers of the same object.
    up_to: u32,
    /// Vertex `from + p` leads to the writer at rank `p`, and to all later writers of the same object.
    from: u32,
    /// Vertex `sessions + t` is reached from transaction `t` and the earlier ones of its process.
    sessions: u32,
    /// The number of vertices.
    end: u32,
}

impl Layout {
    fn new(rule: &Rule, accesses: &Accesses<'_>) -> Layout {
        let has_chains = !(rule.transitive && rule.writes_see);
        let txns = accesses.table.len() as u32;
        let view_count = if rule.gradual {
            accesses.all.len() as u32
        } else if has_chains {
            txns
        } else {
            0
        };
        let chain_length = if has_chains { accesses.writers.len() as u32 } else { 0 };
        let session_count = if rule.sessions && !rule.transitive { txns } else { 0 };

        let views = txns;
        let up_to = views + view_count;
        let from = up_to + chain_length;
        let sessions = from + chain_length;
        let end = sessions + session_count;
        Layout { has_chains, views, up_to, from, sessions, end }
    }
}

impl<'g> ViewGraph<'g> {
    pub fn new(rule: &'g Rule, accesses: &'g Accesses<'g>, order: &VersionOrder) -> ViewGraph<'g> {
        let layout = Layout::new(rule, accesses);
        let mut graph =
            ViewGraph { rule, accesses, predecessors: Graph::default(), misses: Vec::new(), layout };
        let mut edges = Vec::with_capacity(2 * layout.end as usize + 2 * accesses.all.len());

        if layout.has_chains {
            graph.link_chains(order, &mut edges);
        }
        if rule.sessions {
            graph.link_sessions(&mut edges);
        }
        for txn in 0..accesses.table.len() as u32 {
            graph.link_txn(txn, order, &mut edges);
        }

        graph.predecessors = Graph::new(layout.end as usize, &edges);
        graph
    }

    /// Returns the kinds of edges that make writes visible, as a bit mask.
    pub fn visible_kinds(&self) -> u32 {
        // All kinds count except `COMMIT`, and except `WW` if a writer does not see the earlier writers.
        !(1 << COMMIT | u32::from(!self.rule.writes_see) << kind::WW)
    }

    /// Returns the transaction of a commit or a view; `None` for an auxiliary vertex.
    pub fn txn_of(&self, vertex: u32) -> Option<u32> {
        match self.access_of(vertex) {
            Some(access) => Some(self.accesses.all[access].txn),
            None if vertex < self.layout.views => Some(vertex),
            None if vertex < self.layout.up_to => Some(vertex - self.layout.views),
            None => None,
        }
    }

    /// Returns the index of the access if a vertex is the view of a single one.
    pub fn access_of(&self, vertex: u32) -> Option<usize> {
        let is_step = self.rule.gradual && self.layout.views <= vertex && vertex < self.layout.up_to;
        is_step.then(|| (vertex - self.layout.views) as usize)
    }

    /// Returns whether the read with this index must come before the commits that it missed.
    pub fn is_ordered(&self, index: usize) -> bool {
        let all = &self.accesses.all;
        let read = self.accesses.all[index];
        match self.rule.ordered {
            Reads::None => false,
            Reads::BeforeUpdate => {
                let later = &all[index..self.accesses.span(read.txn).end];
                later.iter().any(|access| access.is_write && access.key == read.key)
            }
            Reads::OfWriters => all[self.accesses.span(read.txn)].iter().any(|access| access.is_write),
            Reads::All => true,
        }
    }

    /// Returns the view of the access with this index.
    fn view(&self, txn: u32, index: usize) -> u32 {
        if self.rule.gradual {
            self.layout.views + index as u32
        } else if self.layout.has_chains {
            self.layout.views + txn
        } else {
            txn
        }
    }

    /// Adds the edges of the chains `up_to` and `from` of each object (see [`Layout`]).
    fn link_chains(&self, order: &VersionOrder, edges: &mut Vec<Edge>) {
        let Layout { up_to, from, .. } = self.layout;
        for ranks in self.accesses.first_version.windows(2) {
            for rank in ranks[0]..ranks[1] {
                let writer = order.writer[rank as usize];
                link(edges, writer, up_to + rank, kind::CONTINUATION);
                link(edges, from + rank, writer, kind::CONTINUATION);
                if rank > ranks[0] {
                    link(edges, up_to + rank - 1, up_to + rank, kind::CONTINUATION);
                    link(edges, from + rank - 1, from + rank, kind::CONTINUATION);
                }
            }
        }
    }

    /// Makes the earlier `ok` transactions of each process visible to its later transactions.
    fn link_sessions(&self, edges: &mut Vec<Edge>) {
        let table = self.accesses.table;
        // For each process, the vertex that stands for its transactions so far.
        let mut so_far = vec![NONE; table.processes()];
        for txn in (0..table.len() as u32).filter(|txn| self.accesses.committed[*txn as usize]) {
            let earlier = &mut so_far[table.process(txn) as usize];
            if *earlier != NONE {
                link(edges, *earlier, self.view(txn, self.accesses.span(txn).start), kind::PROCESS);
            }
            // A transaction of unknown outcome may take effect at any later time.
            if table.outcome_of(txn) != TxnOutcome::Ok {
                continue;
            }

            let all = if self.rule.transitive { txn } else { self.layout.sessions + txn };
            if all != txn {
                link(edges, txn, all, kind::CONTINUATION);
                if *earlier != NONE {
                    link(edges, *earlier, all, kind::CONTINUATION);
                }
            }
            *earlier = all;
        }
    }

    /// Adds the edges of all accesses of a transaction, and the edge from its last view to its commit.
    fn link_txn(&mut self, txn: u32, order: &VersionOrder, edges: &mut Vec<Edge>) {
        let span = self.accesses.span(txn);
        for index in span.clone() {
            let view = self.view(txn, index);
            if self.rule.gradual && index > span.start {
                link(edges, view - 1, view, kind::CONTINUATION);
            }
            if self.accesses.all[index].is_write {
                self.link_write(index, view, order, edges);
            } else {
                self.link_read(index, view, order, edges);
            }
        }

        if self.rule.gradual && span.start == span.end {
            return;
        }
        let last = self.view(txn, span.end.saturating_sub(1));
        if last != txn {
            link(edges, last, txn, if self.rule.transitive { kind::CONTINUATION } else { COMMIT });
        }
    }

    /// Orders a write after the earlier writers of its object. If the rule makes them visible, the edge leads
    /// to the `view` of the write, and otherwise to its commit.
    fn link_write(&self, index: usize, view: u32, order: &VersionOrder, edges: &mut Vec<Edge>) {
        let write = self.accesses.all[index];
        let end = order.end_before(self.accesses, write);
        if end == self.accesses.first_version[write.key as usize] {
            return;
        }

        let previous = order.writer[end as usize - 1];
        if !self.rule.writes_see {
            link(edges, previous, write.txn, kind::WW);
        } else if self.layout.has_chains {
            link(edges, self.layout.up_to + end - 1, view, kind::WW);
        } else {
            link(edges, previous, view, kind::WW);
        }
    }

    /// Makes the writer of the version that was read visible to the `view` of the read. The writes of later
    /// versions, which the read missed, get an `rw` edge or a [`Miss`] if the rule requires that.
    fn link_read(&mut self, index: usize, view: u32, order: &VersionOrder, edges: &mut Vec<Edge>) {
        let read = self.accesses.all[index];
        let Layout { has_chains, up_to, from, .. } = self.layout;
        let next = order.after(self.accesses, read);
        if read.version != INITIAL {
            let shows_all = has_chains && self.accesses.are_lists;
            let seen = if shows_all { up_to + next - 1 } else { order.writer[next as usize - 1] };
            link(edges, seen, view, kind::WR);
        }
        if next == self.accesses.first_version[read.key as usize + 1] {
            return;
        }

        let writes = if has_chains { from + next } else { order.writer[next as usize] };
        if writes == read.txn {
            return;
        }
        if self.is_ordered(index) {
            link(edges, view, writes, kind::RW);
        } else if self.rule.others_see_all {
            self.misses.push(Miss { writes, view });
        }
    }
}

/// Adds an edge in reverse, as [`ViewGraph::predecessors`] needs it.
fn link(edges: &mut Vec<Edge>, from: u32, to: u32, kind: u32) {
    edges.push(Edge::new(to, from, kind));
}
