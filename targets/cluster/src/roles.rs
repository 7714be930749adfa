//! Roles: groups of nodes that run the same processes.

use history::NodeId;

/// The roles of a cluster, such as `db` and `app`. Nodes are numbered in the order of their roles. Empty if
/// all nodes are alike.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roles(Vec<(String, Vec<NodeId>)>);

impl Roles {
    /// Creates the roles with these names and numbers of nodes.
    pub fn new(counts: impl IntoIterator<Item = (String, u16)>) -> Roles {
        let mut ids = (1..=u16::MAX).map(NodeId);
        Roles(
            counts
                .into_iter()
                .map(|(role, count)| (role, ids.by_ref().take(count.into()).collect()))
                .collect(),
        )
    }

    /// Returns whether all nodes are alike.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns each role with its nodes.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[NodeId])> {
        self.0.iter().map(|(role, nodes)| (role.as_str(), nodes.as_slice()))
    }

    /// Returns the role of a node.
    pub fn of(&self, node: NodeId) -> Option<&str> {
        self.iter().find(|(_, nodes)| nodes.contains(&node)).map(|(role, _)| role)
    }

    /// Returns the name of a node: that of its role, with a number if the role has several nodes. Without
    /// roles it is `n1`, `n2`, ….
    pub fn name(&self, node: NodeId) -> String {
        match self.iter().find(|(_, nodes)| nodes.contains(&node)) {
            Some((role, [_])) => role.to_owned(),
            Some((role, nodes)) => format!("{role}{}", node.0 - nodes[0].0 + 1),
            None => format!("n{}", node.0),
        }
    }

    /// Returns the names of all nodes, in the order of their numbers.
    pub fn names(&self) -> Vec<String> {
        self.iter().flat_map(|(_, nodes)| nodes).map(|node| self.name(*node)).collect()
    }

    /// Returns a name without the digits at its end: `db` for `db2`. For a node that is its role, unless the
    /// role itself ends with a digit, as only Compose services and Kubernetes workloads can.
    pub fn in_name(name: &str) -> &str {
        name.trim_end_matches(|c: char| c.is_ascii_digit())
    }

    /// Returns the nodes that a word stands for: those of a role, or the one with this name.
    pub fn select(&self, word: &str) -> Option<Vec<NodeId>> {
        let word = history::typed::name(word);
        if let Some((_, nodes)) = self.iter().find(|(role, _)| history::typed::name(role) == word) {
            return Some(nodes.to_vec());
        }
        let mut all = self.iter().flat_map(|(_, nodes)| nodes);
        if let Some(node) = all.find(|node| history::typed::name(&self.name(**node)) == word) {
            return Some(vec![*node]);
        }

        // The word `db` also stands for services such as db1 and db2.
        let alike = self.iter().filter(|(role, _)| history::typed::name(Roles::in_name(role)) == word);
        let nodes: Vec<NodeId> = alike.flat_map(|(_, nodes)| nodes.to_vec()).collect();
        if nodes.is_empty() { None } else { Some(nodes) }
    }
}
