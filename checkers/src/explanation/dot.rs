//! A cycle of transactions in Graphviz's DOT language, for other tools.

use crate::Anomaly;
use petgraph::dot::Dot;
use petgraph::graph::DiGraph;

impl Anomaly {
    /// Returns the cycles of the anomaly as a directed graph in the DOT language: a vertex for each
    /// transaction, and an edge with its evidence for each dependency. Returns `None` if the anomaly is not
    /// about cycles of transactions.
    ///
    /// `dot -Tsvg` draws it.
    pub fn dot(&self) -> Option<String> {
        let mut graph = DiGraph::new();
        for cycle in &self.circles {
            let txns: Vec<_> = cycle
                .iter()
                .map(|link| graph.add_node(format!("{}, {}\n{}", link.name, link.who, link.parts.join("\n"))))
                .collect();
            for (place, link) in cycle.iter().enumerate() {
                let next = txns[(place + 1) % txns.len()];
                graph.add_edge(txns[place], next, format!("{}: {}", link.kind, link.why));
            }
        }
        if graph.node_count() > 0 { Some(Dot::new(&graph).to_string()) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Checker, FinalSet, ListAppend};
    use history::text;

    #[test]
    fn a_cycle_is_a_graph_with_the_evidence_on_its_edges() {
        let history = text::parse("A:[rx ay1][0,3]; B:[ry ax1][1,2]; C:[rx1 ry1][4,5]").unwrap();
        let report = ListAppend::default().report(&history);
        let dot = report.anomalies[0].dot().unwrap();
        assert!(dot.starts_with("digraph {"), "{dot}");
        assert_eq!(dot.matches("T1, p0 on n1").count(), 1, "{dot}");
        assert_eq!(dot.matches(" -> ").count(), 2, "{dot}");
        assert!(dot.contains("rw: "), "{dot}");
    }

    #[test]
    fn other_anomalies_are_no_graph() {
        let report = FinalSet.report(&text::parse("A:addx1; A:rx{}").unwrap());
        assert_eq!(report.anomalies[0].dot(), None);
    }
}
