use super::*;
use crate::description::Series;

/// Resolves a fault in a cluster of three nodes, whose leader is n2.
fn series(intent: &Intent) -> Result<Series, String> {
    intent.resolve(&context(&NodeId::all(3), &[NodeId(2)]), &mut Rng::new(4))
}

fn resolved(text: &str) -> Result<Fault, String> {
    series(&intent(text)).map(|series| match series.as_slice() {
        [(Duration::ZERO, fault)] => fault.clone(),
        other => panic!("{other:?}"),
    })
}

#[test]
fn a_fault_names_its_nodes() {
    assert_eq!(resolved("kill:primaries"), Ok(Fault::Kill { nodes: vec![NodeId(2)] }));
    assert_eq!(resolved("pause:all"), Ok(Fault::Pause { nodes: NodeId::all(3) }));
    assert_eq!(resolved("compact:primaries"), Ok(Fault::custom("compact", vec![NodeId(2)])));
    let cut = resolved("partition:isolate:primaries").unwrap();
    assert_eq!(cut.to_string(), "cut isolate: n1→n2 n2→n1,n3 n3→n2");
    assert_eq!(resolved("disk:full:primaries").unwrap().to_string(), "disk fault on n2: full");
}

#[test]
fn packet_faults_affect_every_link_once() {
    let links = |text| match resolved(text) {
        Ok(Fault::Impair { links, .. }) => links.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!((links("packets:one:loss=20%"), links("packets:all:loss=20%")), (4, 6));
    let alone = intent("packets:all:loss=20%").resolve(&context(&[NodeId(1)], &[]), &mut Rng::new(0));
    assert_eq!(alone, Err("a single node has no links".to_owned()));
}

#[test]
fn spare_nodes_join_and_at_least_three_members_remain() {
    let join = vec![NodeId(9)];
    let leave = vec![NodeId(2)];
    assert_eq!(resolved("members:grow"), Ok(Fault::Members { join: join.clone(), leave: Vec::new() }));
    assert_eq!(resolved("members:replace:primaries"), Ok(Fault::Members { join, leave: leave.clone() }));
    let too_few = resolved("members:shrink:primaries").unwrap_err();
    assert!(too_few.contains("only 3 nodes"), "{too_few}");
    let context =
        ResolveContext { nodes: &NodeId::all(4), spares: &[], primaries: &[NodeId(2)], subject: None };
    let four = |text| intent(text).resolve(&context, &mut Rng::new(0));
    let shrunk = vec![(Duration::ZERO, Fault::Members { join: Vec::new(), leave })];
    assert_eq!(four("members:shrink:primaries"), Ok(shrunk));
    assert_eq!(four("members:grow"), Err("no spare node is left to join".to_owned()));
}

#[test]
fn an_intent_without_matching_nodes_gives_the_reason() {
    let skipped = intent("kill:primaries").resolve(&context(&NodeId::all(3), &[]), &mut Rng::new(0));
    assert_eq!(skipped, Err("no node is leader".to_owned()));
}

#[test]
fn a_crash_loop_kills_and_restarts_the_same_nodes() {
    let intent = intent("kill:loop:minority:times=3:down=100ms:up=200ms");
    let series = series(&intent).unwrap();
    let times: Vec<u128> = series.iter().map(|(after, _)| after.as_millis()).collect();
    assert_eq!(times, [0, 100, 300, 400, 600, 700]);
    assert_eq!(intent.span(), Duration::from_millis(900));
    let Fault::Kill { nodes } = &series[0].1 else { panic!("{series:?}") };
    for pair in series.chunks(2) {
        assert_eq!(pair[0].1, Fault::Kill { nodes: nodes.clone() });
        assert_eq!(pair[1].1, Fault::Start { nodes: nodes.clone() });
    }
}

#[test]
fn a_strobed_clock_ends_at_the_correct_time() {
    let intent = intent("clock:strobe:one:by=500ms:every=50ms:times=4");
    let series = series(&intent).unwrap();
    let skews: Vec<(u64, i64, u32)> = series
        .iter()
        .map(|(after, fault)| match fault {
            Fault::Skew { jump_ms, rate_ppm, .. } => (after.as_millis() as u64, *jump_ms, *rate_ppm),
            other => panic!("{other}"),
        })
        .collect();
    assert_eq!(skews[..2], [(0, 500, 1_000_000), (50, -500, 1_000_000)]);
    assert_eq!(skews[7], (350, -500, 1_000_000));
    assert_eq!(skews.iter().map(|(_, jump, _)| jump).sum::<i64>(), 0);
    assert_eq!(intent.span(), Duration::from_millis(400));
}
