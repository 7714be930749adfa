use super::*;
use crate::plan::Action;
use crate::request::Request;
use history::DiskFault;

const LONG: Duration = Duration::from_secs(5);

fn draw(spec: &FaultSpec, is_sure: bool, lasting: Duration, rng: &mut Rng) -> Intent {
    (&Action::Inject(Request::from(spec).draw(is_sure, lasting, rng))).into()
}

fn spec(kind: FaultKind, variant: Option<FaultVariant>) -> FaultSpec {
    FaultSpec { variant, ..FaultSpec::from(kind) }
}

#[test]
fn a_sure_intent_resolves_in_any_cluster() {
    let mut rng = Rng::new(3);
    for size in 2..=7 {
        let view = ResolveContext {
            spares: &[history::NodeId(9)],
            nodes: &NodeId::all(size),
            primaries: &[],
            subject: None,
        };
        for kind in FaultKind::ALL.into_iter().cycle().take(600) {
            let intent = draw(&FaultSpec::from(kind), true, LONG, &mut rng);
            assert_eq!((intent.kind(), intent.span()), (kind, Duration::ZERO));
            resolve(&intent, &view, &mut rng).unwrap();
        }
    }
}

#[test]
fn a_sure_intent_of_every_variant_resolves_in_a_cluster_of_three() {
    let mut rng = Rng::new(3);
    let view = ResolveContext {
        spares: &[history::NodeId(9)],
        nodes: &NodeId::all(3),
        primaries: &[],
        subject: None,
    };
    for kind in FaultKind::ALL {
        for (variant, name, _) in FaultVariant::of(kind).filter(|(variant, _, _)| is_sure(kind, *variant)) {
            for _ in 0..50 {
                let intent = draw(&spec(kind, Some(variant)), true, LONG, &mut rng);
                assert_eq!(intent.kind(), kind);
                let resolved = resolve(&intent, &view, &mut rng);
                assert!(resolved.is_ok(), "{kind}:{name}: {resolved:?}");
            }
        }
    }
}

#[test]
fn every_variant_is_drawn_when_requested() {
    let mut rng = Rng::new(8);
    let mut varieties = |kind, variant| {
        let drawn =
            (0..300).map(|_| format!("{:?}", draw(&spec(kind, Some(variant)), false, LONG, &mut rng)));
        drawn.collect::<BTreeSet<_>>()
    };
    for (kind, variant, words) in [
        (FaultKind::Partition, FaultVariant::OneWay, &["Mute", "Deaf"][..]),
        (FaultKind::Partition, FaultVariant::Apart, &["Apart(Primaries)", "Apart(MinorityThird)"]),
        (FaultKind::Kill, FaultVariant::Loop, &["times: 2,", "times: 9,"]),
        (FaultKind::Kill, FaultVariant::Terminate, &["Terminate(Primaries)", "Terminate(All)"]),
        (FaultKind::Crash, FaultVariant::Lost, &["PowerCut { of: Primaries, unsynced: Lost }"]),
        (FaultKind::Crash, FaultVariant::Torn, &["PowerCut { of: One, unsynced: Torn }"]),
        (FaultKind::Clock, FaultVariant::Strobe, &["Strobe { of: Primaries, jump_ms: 4096,"]),
        (FaultKind::Packets, FaultVariant::Narrow, &["bytes_per_second: 16000"]),
        (FaultKind::Disk, FaultVariant::ReadErrors, &["ReadErrors"]),
    ] {
        let drawn = varieties(kind, variant);
        for word in words {
            assert!(drawn.iter().any(|intent| intent.contains(word)), "{variant}: no {word} in {drawn:?}");
        }
    }
    let restarts = varieties(FaultKind::Kill, FaultVariant::Restart);
    assert!(restarts.iter().all(|restart| restart.contains("times: 1,")), "{restarts:?}");
}

#[test]
fn every_variant_is_drawn_when_open() {
    let mut rng = Rng::new(9);
    let mut varieties = |kind, lasting| {
        let mut drawn = || format!("{:?}", draw(&FaultSpec::from(kind), false, lasting, &mut rng));
        (0..2000).map(|_| drawn()).collect::<BTreeSet<_>>()
    };
    assert_eq!(varieties(FaultKind::Kill, LONG / 10).len(), 5);
    assert!(varieties(FaultKind::Kill, LONG).len() > 100, "loops too");
    assert_eq!(varieties(FaultKind::Partition, LONG).len(), 9);
    let packets = varieties(FaultKind::Packets, LONG);
    let words = ["loss: 200", "duplicate: 200", "reorder: 200", "hold: true", "corrupt: 100", "Primaries"];
    for word in words {
        assert!(packets.iter().any(|packet| packet.contains(word)), "{word}");
    }
}

#[test]
fn fixed_parameters_are_kept() {
    let mut rng = Rng::new(2);
    let range = |low, high| Some(NumberRange { low, high });
    let numbers =
        FaultParameters { jump_ms: range(-7, -5), rate_ppm: range(999, 999), ..FaultParameters::default() };
    let clock = FaultSpec { parameters: numbers, ..spec(FaultKind::Clock, None) };
    let numbers = FaultParameters {
        times: range(3, 3),
        down_ms: range(1, 1),
        up_ms: range(2, 2),
        ..FaultParameters::default()
    };
    let kill = FaultSpec {
        parameters: numbers,
        of: Some(Selector::All),
        ..spec(FaultKind::Kill, Some(FaultVariant::Loop))
    };
    for _ in 0..100 {
        match draw(&clock, true, LONG, &mut rng) {
            Intent::Clock { jump_ms, rate_ppm, .. } => {
                assert!((-7..=-5).contains(&jump_ms) || jump_ms == 0, "{jump_ms}");
                assert!(rate_ppm == 999 || rate_ppm == 1_000_000, "{rate_ppm}");
            }
            other => panic!("{other:?}"),
        }
        let looped = Intent::Restart { of: Selector::All, times: 3, down_ms: 1, up_ms: 2 };
        assert_eq!(draw(&kill, true, LONG, &mut rng), looped);
    }
}

#[test]
fn half_of_the_disk_faults_are_slow_syncs() {
    let mut rng = Rng::new(5);
    let mut disk_fault = || match draw(&FaultSpec::from(FaultKind::Disk), false, LONG, &mut rng) {
        Intent::Disk { illness, .. } => illness,
        other => panic!("expected a disk fault, not {other:?}"),
    };
    let all: Vec<DiskFault> = (0..1000).map(|_| disk_fault()).collect();
    let failing = all.iter().filter(|fault| fault.is_failure()).count();
    assert!((400..600).contains(&failing), "{failing}");
    for fault in [DiskFault::WriteErrors, DiskFault::SyncErrors, DiskFault::Full] {
        assert!(all.contains(&fault), "{fault}");
    }
}

#[test]
fn every_pressure_and_corruption_is_drawn_and_corruption_hits_one_node() {
    let mut rng = Rng::new(6);
    let mut drawn =
        |kind| (0..500).map(|_| draw(&FaultSpec::from(kind), false, LONG, &mut rng)).collect::<Vec<_>>();
    let text = format!("{:?}", drawn(FaultKind::Pressure));
    for word in ["Cpu { permille: 5 }", "Cpu { permille: 80 }", "Memory", "Freeze"] {
        assert!(text.contains(word), "{word}");
    }
    let corruptions = drawn(FaultKind::Damage);
    let one = |intent: &Intent| matches!(intent, Intent::Damage { of: Selector::One, .. });
    assert!(corruptions.iter().all(one));
    let text = format!("{corruptions:?}");
    for word in ["FlipBit", "Truncate { file: None, permille: 10 }", "Rollback { after_ms: 1000 }"] {
        assert!(text.contains(word), "{word}");
    }
}

#[test]
fn clock_faults_stay_within_bounds_and_change_something() {
    let mut rng = Rng::new(5);
    let mut strobes = 0;
    for _ in 0..1000 {
        match draw(&FaultSpec::from(FaultKind::Clock), false, LONG, &mut rng) {
            Intent::Clock { jump_ms, rate_ppm, .. } => {
                assert!(jump_ms.unsigned_abs() <= Time::from_secs(263).0 / 1_000_000);
                assert!((800_000..=1_250_000).contains(&rate_ppm));
                assert!(jump_ms > 0 || rate_ppm != 1_000_000, "the clock would not change");
            }
            intent @ Intent::Strobe { jump_ms, .. } => {
                assert!((4..=262_144).contains(&jump_ms) && intent.span() <= LONG, "{intent:?}");
                strobes += 1;
            }
            other => panic!("expected a clock fault, not {other:?}"),
        }
    }
    assert!((150..350).contains(&strobes), "{strobes}");
}
