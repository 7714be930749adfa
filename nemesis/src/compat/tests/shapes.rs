use super::*;
use history::Link;

fn links(shape: &Shape, size: u16, seed: u64) -> Vec<Link> {
    let context = ResolveContext {
        spares: &[history::NodeId(9)],
        nodes: &NodeId::all(size),
        primaries: &[NodeId(1)],
        subject: None,
    };
    shape.links(&context, &mut Rng::new(seed)).unwrap()
}

/// Returns the nodes from which each node receives, itself included.
fn receives(shape: &Shape, size: u16, seed: u64) -> Vec<BTreeSet<NodeId>> {
    let cut = links(shape, size, seed);
    let receives = |to: NodeId, from: NodeId| !cut.contains(&Link { from, to });
    let nodes = NodeId::all(size);
    nodes.iter().map(|to| nodes.iter().copied().filter(|from| receives(*to, *from)).collect()).collect()
}

fn is_symmetric(links: &[Link]) -> bool {
    links.iter().all(|link| links.contains(&Link { from: link.to, to: link.from }))
}

#[test]
fn halves_cannot_reach_each_other() {
    for (size, seed) in (2..=9).flat_map(|size| (0..20).map(move |seed| (size, seed))) {
        let groups: BTreeSet<_> = receives(&Shape::Halves, size, seed).into_iter().collect();
        let sizes: Vec<usize> = groups.iter().map(BTreeSet::len).collect();
        assert_eq!(sizes.len(), 2, "{size} nodes");
        assert_eq!(sizes.iter().sum::<usize>(), usize::from(size), "the groups do not overlap");
        assert!(sizes[0].abs_diff(sizes[1]) <= 1, "{sizes:?}");
        assert!(is_symmetric(&links(&Shape::Halves, size, seed)));
    }
}

#[test]
fn only_the_bridge_receives_from_all_nodes() {
    for (size, seed) in (3..=9).flat_map(|size| (0..20).map(move |seed| (size, seed))) {
        let all = receives(&Shape::Bridge, size, seed);
        assert_eq!(all.iter().filter(|sources| sources.len() == usize::from(size)).count(), 1);
        assert!(is_symmetric(&links(&Shape::Bridge, size, seed)));
    }
}

#[test]
fn in_a_ring_each_node_receives_from_a_different_majority() {
    for (size, seed) in (3..=9).flat_map(|size| (0..50).map(move |seed| (size, seed))) {
        let all = receives(&Shape::MajoritiesRing, size, seed);
        for (node, sources) in NodeId::all(size).iter().zip(&all) {
            assert!(sources.contains(node));
            assert_eq!(sources.len(), usize::from(size) / 2 + 1);
        }
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), usize::from(size));
    }
}

#[test]
fn isolated_nodes_reach_only_one_another() {
    let primary = Shape::Isolate(Selector::Primaries);
    assert_eq!(receives(&primary, 5, 0)[0], BTreeSet::from([NodeId(1)]));
    assert_eq!(links(&primary, 5, 0).len(), 8);
    assert!(is_symmetric(&links(&Shape::Isolate(Selector::Minority), 5, 3)));
}

#[test]
fn mute_nodes_receive_and_deaf_nodes_send() {
    let one = || Selector::These(vec![NodeId(2)]);
    assert!(links(&Shape::Mute(one()), 4, 0).iter().all(|link| link.from == NodeId(2)));
    assert!(links(&Shape::Deaf(one()), 4, 0).iter().all(|link| link.to == NodeId(2)));
    assert_eq!(links(&Shape::Mute(one()), 4, 0).len(), 3);
    assert_eq!(links(&Shape::Deaf(one()), 4, 0).len(), 3);
}

#[test]
fn nodes_apart_receive_nothing_and_the_others_reach_one_another() {
    let two = || Selector::These(vec![NodeId(2), NodeId(4)]);
    let all = receives(&Shape::Apart(two()), 5, 0);
    let others = BTreeSet::from([1, 3, 5].map(NodeId));
    for (node, sources) in NodeId::all(5).into_iter().zip(all) {
        let alone = BTreeSet::from([node]);
        assert_eq!(sources, if others.contains(&node) { others.clone() } else { alone }, "{node}");
    }
    assert!(is_symmetric(&links(&Shape::Apart(two()), 5, 0)));
    assert_eq!(
        receives(&Shape::Apart(Selector::All), 3, 0),
        NodeId::all(3).iter().map(|n| BTreeSet::from([*n])).collect::<Vec<_>>()
    );
    assert_eq!(
        links(&Shape::Apart(Selector::Primaries), 5, 0),
        links(&Shape::Isolate(Selector::Primaries), 5, 0)
    );
}

#[test]
fn a_minority_third_leaves_a_majority() {
    for (size, seed) in (3..=9).flat_map(|size| (0..20).map(move |seed| (size, seed))) {
        let all = receives(&Shape::Isolate(Selector::MinorityThird), size, seed);
        let cut_off = all.iter().filter(|sources| sources.len() <= usize::from(size) / 2).count();
        assert_eq!(cut_off, usize::from(size / 3), "{size} nodes");
    }
}

#[test]
fn an_explicit_grudge_is_followed() {
    let of = |node: u16, senders: &[u16]| (NodeId(node), senders.iter().copied().map(NodeId).collect());
    let grudge = Shape::Grudge([of(1, &[2, 3, 1]), of(3, &[9]), of(2, &[])].into());
    let link = |from, to| Link { from: NodeId(from), to: NodeId(to) };
    assert_eq!(
        links(&grudge, 3, 0),
        [link(2, 1), link(3, 1)],
        "a node is never cut off from itself or from unknown nodes"
    );
}

#[test]
fn no_link_is_cut_twice_or_from_a_node_to_itself() {
    let selectors = [Selector::One, Selector::Minority, Selector::Majority, Selector::MinorityThird];
    let shapes = |of: &Selector| {
        [
            Shape::Isolate(of.clone()),
            Shape::Apart(of.clone()),
            Shape::Mute(of.clone()),
            Shape::Deaf(of.clone()),
        ]
    };
    let shapes =
        selectors.iter().flat_map(shapes).chain([Shape::Halves, Shape::Bridge, Shape::MajoritiesRing]);
    for (shape, size) in shapes.flat_map(|shape| (3..=7).map(move |size| (shape.clone(), size))) {
        let links = links(&shape, size, u64::from(size));
        assert!(links.is_sorted() && links.windows(2).all(|pair| pair[0] != pair[1]), "{shape:?}");
        assert!(links.iter().all(|link| link.from != link.to), "{shape:?}");
    }
}

#[test]
fn a_shape_that_cuts_no_link_is_an_error() {
    let cuts = |shape: Shape, size| {
        let context = ResolveContext {
            spares: &[history::NodeId(9)],
            nodes: &NodeId::all(size),
            primaries: &[],
            subject: None,
        };
        shape.links(&context, &mut Rng::new(0))
    };
    for (shape, size) in [
        (Shape::Halves, 1),
        (Shape::Bridge, 2),
        (Shape::MajoritiesRing, 2),
        (Shape::Isolate(Selector::All), 3),
        (Shape::Halves, 0),
        (Shape::Bridge, 0),
    ] {
        let error = cuts(shape.clone(), size).unwrap_err();
        assert!(error.contains("cuts no link"), "{shape:?} of {size}: {error}");
    }
    assert_eq!(cuts(Shape::Mute(Selector::Primaries), 3), Err("no node is leader".to_owned()));
}
