use super::*;
use crate::faults::clock::BY;
use history::DiskFault;

const LONG: Duration = Duration::from_secs(5);

/// Returns the different intents among `count` that are drawn for a request, in the notation.
fn varieties(text: &str, count: usize, lasting: Duration) -> BTreeSet<String> {
    let mut rng = Rng::new(8);
    let request = request(text);
    (0..count).map(|_| printed(&request.draw(false, lasting, &mut rng).into())).collect()
}

#[test]
fn a_sure_intent_resolves_in_any_cluster() {
    let mut rng = Rng::new(3);
    for size in 2..=7 {
        for kind in FaultKind::built_in().collect::<Vec<_>>().repeat(60) {
            let intent = Request::any(kind).draw(true, LONG, &mut rng);
            assert_eq!((intent.kind, intent.span()), (kind, Duration::ZERO));
            let series = intent.resolve(&context(&NodeId::all(size), &[]), &mut rng).unwrap();
            assert_eq!(series[0].1.kind(), kind);
        }
    }
}

#[test]
fn a_sure_intent_of_every_variant_resolves_in_a_cluster_of_three() {
    let mut rng = Rng::new(3);
    for kind in FaultKind::built_in() {
        for variant in describe(kind).variants.iter().filter(|variant| variant.is_in_swarms) {
            for _ in 0..50 {
                let intent =
                    Request::from(Intent::new(kind).variant(variant.name)).draw(true, LONG, &mut rng);
                assert_eq!(intent.kind, kind);
                let resolved = intent.resolve(&context(&NodeId::all(3), &[]), &mut rng);
                assert!(resolved.is_ok(), "{kind}:{variant:?}: {resolved:?}");
            }
        }
    }
}

#[test]
fn a_fault_of_a_service_keeps_its_variant_and_each_parameter() {
    for kind in FaultKind::OF_SERVICES {
        for variant in describe(kind).variants {
            let mut intent = Intent::new(kind).variant(variant.name);
            let parameters = describe(kind).parameters.iter();
            for parameter in parameters.filter(|parameter| parameter.variants.contains(&variant.name)) {
                let setting = match parameter.unit {
                    Unit::Text => Setting::Text("text".to_owned()),
                    Unit::Links => {
                        Setting::Links([(NamedEnd::Node(NodeId(2)), NamedEnd::Node(NodeId(1)))].into())
                    }
                    _ => 1.into(),
                };
                intent = intent.with(parameter, setting);
            }

            let fault = intent.record(vec![NodeId(1)]);
            let written = serde_json::json!(fault);
            let names = written["named"]["parameters"].as_object().unwrap().keys();
            assert!(names.eq(intent.parameters.iter().map(|(name, _)| name)), "{written}");
            assert_eq!(written["named"]["variant"], variant.name);
            assert_eq!(serde_json::from_value::<Fault>(written).unwrap(), fault);
        }
    }
}

#[test]
fn every_variant_is_drawn_when_requested() {
    for (text, words) in [
        ("partition:one-way", &["mute", "deaf"][..]),
        ("partition:apart", &["apart:primaries", "apart:minority-third"]),
        ("kill:loop", &["times=2:", "times=9:"]),
        ("kill:terminate", &["terminate:primaries", "terminate:all"]),
        ("crash:lost", &["lost:primaries"]),
        ("crash:torn", &["torn:one"]),
        ("clock:strobe", &["strobe:primaries:by=4096ms"]),
        ("packets:narrow", &["bandwidth=16000"]),
        ("disk:read-errors", &["read-errors"]),
    ] {
        let drawn = varieties(text, 300, LONG);
        for word in words {
            assert!(drawn.iter().any(|intent| intent.contains(word)), "{text}: no {word} in {drawn:?}");
        }
    }
    let restarts = varieties("kill:restart", 300, LONG);
    assert!(restarts.iter().all(|restart| restart.contains("times=1:")), "{restarts:?}");
}

#[test]
fn every_variant_is_drawn_when_open() {
    assert_eq!(varieties("kill", 2000, LONG / 10).len(), 5);
    assert!(varieties("kill", 2000, LONG).len() > 100, "loops too");
    assert_eq!(varieties("partition", 2000, LONG).len(), 9);
    let packets = varieties("packets", 2000, LONG);
    for word in ["loss=20%", "duplicate=20%", "reorder=20%", "hold=true", "corrupt=10%", "primaries"] {
        assert!(packets.iter().any(|packet| packet.contains(word)), "{word}");
    }
}

#[test]
fn fixed_parameters_are_kept() {
    let mut rng = Rng::new(2);
    let clock = request("clock:by=-7ms..-5ms:rate=0.000999");
    let kill = request("kill:loop:all:times=3:down=1ms:up=2ms");
    for _ in 0..100 {
        let fault = clock.draw(true, LONG, &mut rng).record(Vec::new());
        let Fault::Skew { jump_ms, rate_ppm, .. } = fault else { panic!("{fault}") };
        assert!((-7..=-5).contains(&jump_ms), "{jump_ms}");
        assert_eq!(rate_ppm, 999);
        assert_eq!(kill.draw(true, LONG, &mut rng), kill.intent);
    }
}

#[test]
fn the_parameters_of_a_clock_imply_its_variant() {
    for (text, drawn) in [
        ("clock:rate=0.5:primaries", "clock:drift=0.5:primaries"),
        ("clock:by=-2s:primaries", "clock:jump=-2000ms:primaries"),
        ("clock:by=2s:rate=0.5:primaries", "clock:skew:primaries:by=2000ms:rate=0.5"),
    ] {
        assert_eq!(varieties(text, 50, LONG), BTreeSet::from([drawn.to_owned()]));
    }
}

#[test]
fn a_saved_plan_keeps_each_parameter_of_a_typed_step() {
    for kind in FaultKind::built_in() {
        for parameter in describe(kind).parameters {
            let value = match parameter.unit {
                Unit::Count => "300",
                Unit::Milliseconds => "7ms",
                Unit::Permille => "3%",
                Unit::Rate => "0.5",
                Unit::Kibibytes => "3KiB",
                Unit::Flag => "true",
                Unit::Message => "append",
                Unit::File => "data/wal",
                Unit::Text if parameter.name == "grpc" => "aborted",
                Unit::Text if parameter.name == "headers" => "Retry-After=2",
                Unit::Text => "/a",
                Unit::Links => "clients/leader",
            };
            for variant in parameter.variants {
                // These are refused: a kind of messages alone is no fault, and HTTP has no commands.
                if matches!((parameter.name, *variant), ("only", "") | ("command", "status" | "twice")) {
                    continue;
                }
                let text = format!("{kind}:{variant}:{}={value}", parameter.name).replace("::", ":");
                let typed = intent(&text);
                for seed in 0..10 {
                    let step = format!("[[1, {text:?}]]");
                    let plan = Plan::read(&step, &Registry::default(), 5, Rng::new(seed)).unwrap();
                    let saved = Plan::read_stored(&plan.to_json()).unwrap();
                    assert_eq!(saved, plan, "{text}");
                    let kept = saved.0[0].action.intent().unwrap().parameters.get(parameter);
                    assert!(kept.is_some() && kept == typed.parameters.get(parameter), "{text}: {kept:?}");
                }
            }
        }
    }
}

#[test]
fn half_of_the_disk_faults_are_slow_syncs() {
    let mut rng = Rng::new(5);
    let mut disk_fault = || match request("disk").draw(false, LONG, &mut rng).record(Vec::new()) {
        Fault::Sicken { illness, .. } => illness,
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
    let pressures = varieties("pressure", 500, LONG);
    for word in ["cpu=0.5%", "cpu=8%", "memory", "freeze"] {
        assert!(pressures.iter().any(|pressure| pressure.contains(word)), "{word}: {pressures:?}");
    }
    let corruptions = varieties("damage", 500, LONG);
    assert!(corruptions.iter().all(|corruption| corruption.ends_with(":one")), "{corruptions:?}");
    for text in ["damage:flip-bit:one", "damage:truncate=1%:one", "damage:rollback=1s:one"] {
        assert!(corruptions.contains(&printed(&request(text))), "{text}: {corruptions:?}");
    }
}

#[test]
fn clock_faults_stay_within_bounds_and_change_something() {
    let mut rng = Rng::new(5);
    let mut strobes = 0;
    for _ in 0..1000 {
        let intent = request("clock").draw(false, LONG, &mut rng);
        if intent.variant_name() == "strobe" {
            let jump_ms: i64 = intent.parameters.number(&BY);
            assert!((4..=262_144).contains(&jump_ms) && intent.span() <= LONG, "{intent:?}");
            strobes += 1;
            continue;
        }
        let Fault::Skew { jump_ms, rate_ppm, .. } = intent.record(Vec::new()) else { panic!("{intent:?}") };
        assert!(jump_ms.unsigned_abs() <= 263_000);
        assert!((800_000..=1_250_000).contains(&rate_ppm));
        assert!(jump_ms > 0 || rate_ppm != 1_000_000, "the clock would not change");
    }
    assert!((150..350).contains(&strobes), "{strobes}");
}
