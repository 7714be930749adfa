use super::*;
use history::{DiskFault, LinkFault};

fn series(intent: &Intent) -> Result<Series, String> {
    let context = ResolveContext {
        spares: &[history::NodeId(9)],
        nodes: &NodeId::all(3),
        primaries: &[NodeId(2)],
        subject: None,
    };
    resolve(intent, &context, &mut Rng::new(4))
}

fn resolved(intent: Intent) -> Result<Fault, String> {
    series(&intent).map(|mut series| match series.as_mut_slice() {
        [(Duration::ZERO, fault)] => fault.clone(),
        other => panic!("{other:?}"),
    })
}

#[test]
fn a_fault_names_its_nodes() {
    assert_eq!(resolved(Intent::Kill(Selector::Primaries)), Ok(Fault::Kill { nodes: vec![NodeId(2)] }));
    assert_eq!(resolved(Intent::Pause(Selector::All)), Ok(Fault::Pause { nodes: NodeId::all(3) }));
    let cut = resolved(Intent::Partition(Shape::Isolate(Selector::Primaries))).unwrap();
    assert_eq!(cut.to_string(), "cut isolate: n1→n2 n2→n1,n3 n3→n2");
    let disk_fault = resolved(Intent::Disk { of: Selector::Primaries, illness: DiskFault::Full }).unwrap();
    assert_eq!(disk_fault.to_string(), "disk fault on n2: full");
    assert_eq!(resolved(Intent::Repair(FaultKind::Kill)), Ok(Fault::Repair { kind: FaultKind::Kill }));
}

#[test]
fn packet_faults_affect_every_link_once() {
    let intent = |of| Intent::Packets { of, trouble: LinkFault { loss: 200, ..LinkFault::default() } };
    let links = |of| match resolved(intent(of)) {
        Ok(Fault::Impair { links, .. }) => links.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!((links(Selector::One), links(Selector::All)), (4, 6));
    let lonely =
        ResolveContext { spares: &[history::NodeId(9)], nodes: &[NodeId(1)], primaries: &[], subject: None };
    let alone = resolve(&intent(Selector::All), &lonely, &mut Rng::new(0));
    assert_eq!(alone, Err("a single node has no links".to_owned()));
}

#[test]
fn spare_nodes_join_and_at_least_three_members_remain() {
    let leads = || Selector::Primaries;
    let join = vec![NodeId(9)];
    let leave = vec![NodeId(2)];
    let grown = Fault::Members { join: join.clone(), leave: Vec::new() };
    assert_eq!(resolved(Intent::Members(Turnover::Grow)), Ok(grown));
    let replaced = Fault::Members { join, leave: leave.clone() };
    assert_eq!(resolved(Intent::Members(Turnover::Replace(leads()))), Ok(replaced));
    let too_few = resolved(Intent::Members(Turnover::Shrink(leads()))).unwrap_err();
    assert!(too_few.contains("only 3 nodes"), "{too_few}");
    let context =
        ResolveContext { nodes: &NodeId::all(4), spares: &[], primaries: &[NodeId(2)], subject: None };
    let four = |turnover| resolve(&Intent::Members(turnover), &context, &mut Rng::new(0));
    let shrunk = vec![(Duration::ZERO, Fault::Members { join: Vec::new(), leave })];
    assert_eq!(four(Turnover::Shrink(leads())), Ok(shrunk));
    assert_eq!(four(Turnover::Grow), Err("no spare node is left to join".to_owned()));
}

#[test]
fn an_intent_without_matching_nodes_gives_the_reason() {
    let context = ResolveContext {
        spares: &[history::NodeId(9)],
        nodes: &NodeId::all(3),
        primaries: &[],
        subject: None,
    };
    let skipped = resolve(&Intent::Kill(Selector::Primaries), &context, &mut Rng::new(0));
    assert_eq!(skipped, Err("no node is leader".to_owned()));
}

#[test]
fn a_crash_loop_kills_and_restarts_the_same_nodes() {
    let intent = Intent::Restart { of: Selector::Minority, times: 3, down_ms: 100, up_ms: 200 };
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
    let intent = Intent::Strobe { of: Selector::One, jump_ms: 500, every_ms: 50, times: 4 };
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
