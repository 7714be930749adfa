//! The neighbours that the workload `broadcast` suggests to each node.

/// The shape of the suggested network.
#[derive(Debug, Clone, Copy, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Topology {
    Line,
    /// Rows of ⌈√n⌉ nodes.
    Grid,
    /// Trees are filled level by level.
    #[serde(alias = "tree")]
    Tree2,
    Tree3,
    Tree4,
    Total,
}

impl Topology {
    /// Returns the neighbours of one of `count` nodes, which are numbered from 0.
    pub fn neighbours(self, node: usize, count: usize) -> Vec<usize> {
        let row_length = (1..=count).find(|side| side * side >= count).unwrap_or(1);
        (0..count)
            .filter(|&other| other != node && self.links(node.min(other), node.max(other), row_length))
            .collect()
    }

    /// Returns whether two nodes are neighbours. `low` has the smaller number.
    fn links(self, low: usize, high: usize, row_length: usize) -> bool {
        match self {
            Topology::Line => high == low + 1,
            Topology::Grid => {
                let is_below = high == low + row_length;
                let is_next_in_row = high == low + 1 && !high.is_multiple_of(row_length);
                is_below || is_next_in_row
            }
            Topology::Tree2 => (high - 1) / 2 == low,
            Topology::Tree3 => (high - 1) / 3 == low,
            Topology::Tree4 => (high - 1) / 4 == low,
            Topology::Total => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Topology::*;

    #[test]
    fn five_nodes_have_these_neighbours() {
        for (topology, expected) in [
            (Line, "[[1], [0, 2], [1, 3], [2, 4], [3]]"),
            (Grid, "[[1, 3], [0, 2, 4], [1], [0, 4], [1, 3]]"),
            (Tree2, "[[1, 2], [0, 3, 4], [0], [1], [1]]"),
            (Tree3, "[[1, 2, 3], [0, 4], [0], [0], [1]]"),
            (Tree4, "[[1, 2, 3, 4], [0], [0], [0], [0]]"),
        ] {
            assert_eq!(format!("{:?}", [0, 1, 2, 3, 4].map(|node| topology.neighbours(node, 5))), expected);
            assert!(topology.neighbours(0, 1).is_empty());
        }
        assert_eq!(Total.neighbours(1, 3), [0, 2]);
    }
}
