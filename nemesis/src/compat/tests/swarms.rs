use super::*;

fn all() -> NemesisSpec {
    NemesisSpec::new(FaultKind::survivable().map(FaultSpec::from).collect(), Duration::from_secs(5))
}

#[test]
fn equal_seeds_draw_equal_swarms() {
    for seed in 0..50 {
        let draw = || swarm(all(), &[], &Rng::new(seed));
        assert_eq!(draw(), draw());
    }
}

#[test]
fn about_half_of_the_faults_are_omitted_and_never_all() {
    let count = FaultKind::survivable().count();
    let mut sizes = 0;
    let mut mixes = BTreeSet::new();
    for seed in 0..400 {
        let kinds = swarm(all(), &[], &Rng::new(seed)).kinds();
        assert!(!kinds.is_empty());
        sizes += kinds.len();
        mixes.insert(kinds);
    }
    let mean = sizes as f64 / 400.0;
    assert!((mean - count as f64 / 2.0).abs() < 0.3, "{mean}");
    assert!(mixes.len() > 60, "{}", mixes.len());
}

#[test]
fn every_sure_variant_is_drawn_by_some_seed_and_given_ones_are_kept() {
    let mut drawn = BTreeSet::new();
    for seed in 0..400 {
        drawn.extend(
            swarm(all(), &[], &Rng::new(seed)).fault_specs.into_iter().filter_map(|spec| spec.variant),
        );
        let said = FaultSpec { variant: Some(FaultVariant::Ring), ..FaultSpec::from(FaultKind::Partition) };
        let kept = swarm(NemesisSpec::new(vec![said.clone()], Duration::ZERO), &[], &Rng::new(seed));
        assert_eq!(kept.fault_specs, [said]);
    }
    for kind in FaultKind::survivable() {
        let mut sure = FaultVariant::of(kind).filter(|(variant, _, _)| is_sure(kind, *variant));
        assert!(sure.all(|(variant, _, _)| drawn.contains(&variant)), "{kind}");
    }
    assert!(!drawn.contains(&FaultVariant::Grudge) && !drawn.contains(&FaultVariant::ReadErrors));
}

#[test]
fn only_faults_with_open_nodes_also_wait_for_events() {
    let waiting = |specs: &NemesisSpec| {
        let drawn = |seed| swarm(specs.clone(), &[], &Rng::new(seed)).fault_specs;
        let specs = (0..400).flat_map(drawn).filter(|spec| spec.when.is_some());
        specs.map(|spec| spec.to_string()).collect::<BTreeSet<String>>()
    };
    let all_events =
        ["crash@new-leader", "kill@new-leader", "kill@started", "partition@new-leader", "pause@new-leader"];
    assert_eq!(waiting(&all()), BTreeSet::from(all_events.map(str::to_owned)));
    // Such a system may not survive two killed nodes.
    let one = FaultSpec { of: Some(Selector::One), ..FaultSpec::from(FaultKind::Kill) };
    assert!(waiting(&NemesisSpec::new(vec![one], Duration::ZERO)).is_empty());
}

#[test]
fn clusters_that_distinguish_messages_have_faults_at_messages_and_of_one_kind() {
    let messages = ["append", "vote"].map(|kind| kind.parse().unwrap());
    let drawn = |seed| swarm(all(), &messages, &Rng::new(seed)).fault_specs;
    let names: BTreeSet<String> = (0..400).flat_map(drawn).map(|spec| spec.to_string()).collect();
    for name in
        ["kill@received:vote", "partition@received:append", "packets:loss=vote", "packets:hold=append"]
    {
        assert!(names.contains(name), "{name}: {names:?}");
    }
}

#[test]
fn no_fault_is_drawn_twice() {
    let kill = || FaultSpec::from(FaultKind::Kill);
    let waiting = AwaitedEvent::ALL.map(|event| FaultSpec { when: Some(event), ..kill() });
    let specs = NemesisSpec::new([vec![kill()], waiting.to_vec()].concat(), Duration::ZERO);
    for seed in 0..200 {
        let drawn = swarm(specs.clone(), &[], &Rng::new(seed)).fault_specs;
        let names: BTreeSet<String> = drawn.iter().map(FaultSpec::to_string).collect();
        assert_eq!(names.len(), drawn.len(), "seed {seed}: {drawn:?}");
    }
}

#[test]
fn damage_is_seldom_and_excludes_faults_of_processes() {
    let rot = FaultSpec { variant: Some(FaultVariant::Rot), ..FaultSpec::from(FaultKind::Damage) };
    let specs = || NemesisSpec { fault_specs: [all().fault_specs, vec![rot.clone()]].concat(), ..all() };
    let kinds = (0..400).map(|seed| swarm(specs(), &[], &Rng::new(seed)).kinds());
    let damaging: Vec<Vec<FaultKind>> = kinds.filter(|kinds| kinds.contains(&FaultKind::Damage)).collect();
    assert!((20..60).contains(&damaging.len()), "{}", damaging.len());
    let allowed = [FaultKind::Partition, FaultKind::Packets, FaultKind::Damage];
    assert!(damaging.iter().flatten().all(|kind| allowed.contains(kind)));
}

#[test]
fn sizes_and_intervals_differ() {
    let seeds = || (0..100).map(Rng::new);
    let sizes: BTreeSet<u16> = seeds().map(|rng| swarm_size(&rng)).collect();
    assert_eq!(sizes, BTreeSet::from([3, 4, 5, 6, 7]));
    let usual = Duration::from_secs(16);
    let intervals: BTreeSet<u64> = seeds().map(|rng| swarm_interval(usual, &rng).as_secs()).collect();
    assert_eq!(intervals, BTreeSet::from([1, 2, 4, 8, 16, 32]));
    let shortest = seeds().map(|rng| swarm_interval(Duration::from_secs(5), &rng)).min();
    assert_eq!(shortest, Some(Duration::from_millis(312)), "a whole number of milliseconds");
}

#[test]
fn a_fault_of_the_user_is_drawn_like_any_other() {
    let own = FaultSpec::parse_list("own=compact", &Abilities::default()).unwrap().remove(0);
    let rot = FaultSpec { variant: Some(FaultVariant::Rot), ..FaultSpec::from(FaultKind::Damage) };
    let specs =
        NemesisSpec { fault_specs: [all().fault_specs, vec![own.clone(), rot.clone()]].concat(), ..all() };
    let draw = |seed| crate::swarm_races(&specs, crate::PlanStyle::default(), &[], true, &Rng::new(seed));
    let drawn: Vec<_> = (0..400).map(draw).filter(|(specs, _)| specs.fault_specs.contains(&own)).collect();

    assert!((120..220).contains(&drawn.len()), "{}", drawn.len());
    assert!(drawn.iter().any(|(specs, _)| specs.kinds().contains(&FaultKind::Kill)));
    assert!(drawn.iter().any(|(_, style)| style.rounds));
    assert!(drawn.iter().any(|(_, style)| !style.last.is_empty()));
    assert!(drawn.iter().all(|(specs, _)| !specs.fault_specs.contains(&rot)), "its node would stay down");
}
