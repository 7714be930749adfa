use super::*;

fn all() -> Schedule {
    Schedule::new(survivable().map(Request::any).collect(), Duration::from_secs(5))
}

fn only(list: &str) -> Schedule {
    Schedule::new(requests(list), Duration::ZERO)
}

fn all_and(list: &str) -> Schedule {
    Schedule { faults: [all().faults, requests(list)].concat(), ..all() }
}

fn swarm(schedule: Schedule, seed: u64) -> Vec<Request> {
    schedule.swarm(&[], &Rng::new(seed)).faults
}

fn kinds(faults: &[Request]) -> BTreeSet<FaultKind> {
    faults.iter().map(|request| request.intent.kind).collect()
}

#[test]
fn equal_seeds_draw_equal_swarms() {
    for seed in 0..50 {
        let draw = || all().swarm(&[], &Rng::new(seed));
        assert_eq!(draw(), draw());
    }
}

#[test]
fn about_half_of_the_faults_are_omitted_and_never_all() {
    let count = survivable().count();
    let mut sizes = 0;
    let mut mixes = BTreeSet::new();
    for seed in 0..400 {
        let kinds = kinds(&swarm(all(), seed));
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
    let mut drawn: BTreeSet<&str> = BTreeSet::new();
    for seed in 0..400 {
        drawn.extend(swarm(all(), seed).iter().map(|request| request.intent.variant_name()));
        assert_eq!(swarm(only("partition:ring"), seed), requests("partition:ring"));
    }
    for variant in survivable().flat_map(|kind| describe(kind).variants) {
        assert_eq!(drawn.contains(variant.name), variant.is_in_swarms, "{variant:?}");
    }
    assert!(!drawn.contains("grudge") && !drawn.contains("read-errors"));
}

#[test]
fn only_faults_with_open_nodes_also_wait_for_events() {
    let waiting = |schedule: Schedule| {
        let drawn = (0..400).flat_map(|seed| swarm(schedule.clone(), seed));
        drawn
            .filter(|request| request.when.is_some())
            .map(|request| printed(&request))
            .collect::<BTreeSet<_>>()
    };
    let all_events =
        ["crash@new-leader", "kill@new-leader", "kill@started", "partition@new-leader", "pause@new-leader"];
    assert_eq!(waiting(all()), BTreeSet::from(all_events.map(str::to_owned)));
    // Such a system may not survive two killed nodes.
    assert!(waiting(only("kill:one")).is_empty());
}

#[test]
fn clusters_that_distinguish_messages_have_faults_at_messages_and_of_one_kind() {
    let messages = ["append", "vote"].map(|kind| kind.parse().unwrap());
    let drawn: Vec<Request> =
        (0..400).flat_map(|seed| all().swarm(&messages, &Rng::new(seed)).faults).collect();
    for text in
        ["kill@received:vote", "partition@received:append", "packets:loss=vote", "packets:hold=append"]
    {
        assert!(drawn.contains(&request(text)), "{text}");
    }
}

#[test]
fn no_fault_is_drawn_twice() {
    for seed in 0..200 {
        let drawn = swarm(only("kill,kill@new-leader,kill@started"), seed);
        let names: BTreeSet<String> = drawn.iter().map(printed).collect();
        assert_eq!(names.len(), drawn.len(), "seed {seed}: {drawn:?}");
    }
}

#[test]
fn damage_is_seldom_and_excludes_faults_of_processes() {
    let drawn = (0..400).map(|seed| kinds(&swarm(all_and("damage:rot"), seed)));
    let damaging: Vec<_> = drawn.filter(|kinds| kinds.contains(&FaultKind::Damage)).collect();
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
    let schedule = all_and("compact,damage:rot");
    let drawn = (0..400).map(|seed| schedule.swarm_with_races(&[], true, &Rng::new(seed)));
    let drawn: Vec<_> = drawn.filter(|swarm| swarm.faults.contains(&request("compact"))).collect();

    assert!((120..220).contains(&drawn.len()), "{}", drawn.len());
    assert!(drawn.iter().any(|swarm| kinds(&swarm.faults).contains(&FaultKind::Kill)));
    assert!(drawn.iter().any(|swarm| swarm.order.rounds));
    assert!(drawn.iter().any(|swarm| !swarm.last.is_empty()));
    assert!(
        drawn.iter().all(|swarm| !swarm.faults.contains(&request("damage:rot"))),
        "its node would stay down"
    );
}
