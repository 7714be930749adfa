use super::*;
use history::Link;

/// Returns the links that a partition cuts in a cluster with these leaders.
fn cut(shape: &str, size: u16, primaries: &[NodeId], seed: u64) -> Result<Vec<Link>, String> {
    let intent = intent(&format!("partition:{shape}"));
    crate::faults::partition::links(&intent, &context(&NodeId::all(size), primaries), &mut Rng::new(seed))
}

fn links(shape: &str, size: u16, seed: u64) -> Vec<Link> {
    cut(shape, size, &[NodeId(1)], seed).unwrap()
}

/// Returns the nodes from which each node receives, itself included.
fn receives(shape: &str, size: u16, seed: u64) -> Vec<BTreeSet<NodeId>> {
    let cut = links(shape, size, seed);
    let receives = |to: NodeId, from: NodeId| !cut.contains(&Link::between(from, to));
    let nodes = NodeId::all(size);
    nodes.iter().map(|to| nodes.iter().copied().filter(|from| receives(*to, *from)).collect()).collect()
}

fn is_symmetric(links: &[Link]) -> bool {
    links.iter().all(|link| links.contains(&Link { from: link.to, to: link.from }))
}

#[test]
fn halves_cannot_reach_each_other() {
    for (size, seed) in (2..=9).flat_map(|size| (0..20).map(move |seed| (size, seed))) {
        let groups: BTreeSet<_> = receives("halves", size, seed).into_iter().collect();
        let sizes: Vec<usize> = groups.iter().map(BTreeSet::len).collect();
        assert_eq!(sizes.len(), 2, "{size} nodes");
        assert_eq!(sizes.iter().sum::<usize>(), usize::from(size), "the groups do not overlap");
        assert!(sizes[0].abs_diff(sizes[1]) <= 1, "{sizes:?}");
        assert!(is_symmetric(&links("halves", size, seed)));
    }
}

#[test]
fn only_the_bridge_receives_from_all_nodes() {
    for (size, seed) in (3..=9).flat_map(|size| (0..20).map(move |seed| (size, seed))) {
        let all = receives("bridge", size, seed);
        assert_eq!(all.iter().filter(|sources| sources.len() == usize::from(size)).count(), 1);
        assert!(is_symmetric(&links("bridge", size, seed)));
    }
}

#[test]
fn in_a_ring_each_node_receives_from_a_different_majority() {
    for (size, seed) in (3..=9).flat_map(|size| (0..50).map(move |seed| (size, seed))) {
        let all = receives("ring", size, seed);
        for (node, sources) in NodeId::all(size).iter().zip(&all) {
            assert!(sources.contains(node));
            assert_eq!(sources.len(), usize::from(size) / 2 + 1);
        }
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), usize::from(size));
    }
}

#[test]
fn isolated_nodes_reach_only_one_another() {
    let primary = "isolate:primaries";
    assert_eq!(receives(primary, 5, 0)[0], BTreeSet::from([NodeId(1)]));
    assert_eq!(links(primary, 5, 0).len(), 8);
    assert!(is_symmetric(&links("isolate:minority", 5, 3)));
}

#[test]
fn mute_nodes_receive_and_deaf_nodes_send() {
    assert!(links("mute:n2", 4, 0).iter().all(|link| link.from.node() == Some(NodeId(2))));
    assert!(links("deaf:n2", 4, 0).iter().all(|link| link.to.node() == Some(NodeId(2))));
    assert_eq!(links("mute:n2", 4, 0).len(), 3);
    assert_eq!(links("deaf:n2", 4, 0).len(), 3);
}

#[test]
fn nodes_apart_receive_nothing_and_the_others_reach_one_another() {
    let all = receives("apart:n2+n4", 5, 0);
    let others = BTreeSet::from([1, 3, 5].map(NodeId));
    for (node, sources) in NodeId::all(5).into_iter().zip(all) {
        let alone = BTreeSet::from([node]);
        assert_eq!(sources, if others.contains(&node) { others.clone() } else { alone }, "{node}");
    }
    assert!(is_symmetric(&links("apart:n2+n4", 5, 0)));
    assert_eq!(
        receives("apart:all", 3, 0),
        NodeId::all(3).iter().map(|n| BTreeSet::from([*n])).collect::<Vec<_>>()
    );
    assert_eq!(links("apart:primaries", 5, 0), links("isolate:primaries", 5, 0));
}

#[test]
fn a_minority_third_leaves_a_majority() {
    for (size, seed) in (3..=9).flat_map(|size| (0..20).map(move |seed| (size, seed))) {
        let all = receives("isolate:minority-third", size, seed);
        let cut_off = all.iter().filter(|sources| sources.len() <= usize::from(size) / 2).count();
        assert_eq!(cut_off, usize::from(size / 3), "{size} nodes");
    }
}

#[test]
fn an_explicit_grudge_is_followed() {
    let grudge = "drop=n1+n2+n3/n1:drop=n9/n3";
    let link = |from, to| Link::between(NodeId(from), NodeId(to));
    assert_eq!(
        links(grudge, 3, 0),
        [link(2, 1), link(3, 1)],
        "a node is never cut off from itself or from unknown nodes"
    );
}

#[test]
fn no_link_is_cut_twice_or_from_a_node_to_itself() {
    let mut shapes = ["halves", "bridge", "ring"].map(str::to_owned).to_vec();
    for variant in ["isolate", "apart", "mute", "deaf"] {
        shapes.extend(["one", "minority", "majority", "minority-third"].map(|of| format!("{variant}:{of}")));
    }
    for (shape, size) in shapes.iter().flat_map(|shape| (3..=7).map(move |size| (shape, size))) {
        let links = links(shape, size, u64::from(size));
        assert!(links.is_sorted() && links.windows(2).all(|pair| pair[0] != pair[1]), "{shape:?}");
        assert!(links.iter().all(|link| link.from != link.to), "{shape:?}");
    }
}

#[test]
fn a_shape_that_cuts_no_link_is_an_error() {
    for (shape, size) in
        [("halves", 1), ("bridge", 2), ("ring", 2), ("isolate:all", 3), ("halves", 0), ("bridge", 0)]
    {
        let error = cut(shape, size, &[], 0).unwrap_err();
        assert!(error.contains("cuts no link"), "{shape:?} of {size}: {error}");
    }
    assert_eq!(cut("mute:primaries", 3, &[], 0), Err("no node is leader".to_owned()));
}
