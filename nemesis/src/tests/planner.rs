use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn schedule(kinds: &[FaultKind], interval: Duration) -> Schedule {
    Schedule::new(kinds.iter().copied().map(Request::any).collect(), interval)
}

fn plan(schedule: &Schedule, time_limit: Duration, rng: Rng) -> Plan {
    schedule.plan(time_limit, rng).unwrap()
}

fn drawn(kinds: &[FaultKind], interval: u32, limit: u32, seed: u64) -> Plan {
    plan(&schedule(kinds, SECOND * interval), SECOND * limit, Rng::new(seed))
}

fn faults(plan: &Plan) -> Vec<FaultKind> {
    plan.0.iter().filter_map(|step| step.action.intent()).map(|intent| intent.kind).collect()
}

fn conflict(one: FaultKind, other: FaultKind) -> bool {
    describe(one).conflicts_with(describe(other))
}

#[test]
fn equal_seeds_draw_equal_plans() {
    assert_eq!(drawn(&FaultKind::BASIC, 5, 60, 1), drawn(&FaultKind::BASIC, 5, 60, 1));
    assert_ne!(drawn(&FaultKind::BASIC, 5, 60, 1), drawn(&FaultKind::BASIC, 5, 60, 2));
}

#[test]
fn faults_coincide_only_if_they_may() {
    let coincide = |together| {
        let kinds = [FaultKind::Partition, FaultKind::Pause, FaultKind::Kill, FaultKind::Clock];
        let specs = Schedule { order: Order { together, ..Order::default() }, ..schedule(&kinds, SECOND) };
        let plan = plan(&specs, SECOND * 60, Rng::new(3));
        let faults: Vec<&Step> = plan.0.iter().filter(|step| !step.action.is_repair()).collect();
        faults.windows(2).filter(|pair| pair[1].at.0 - pair[0].at.0 <= 1).count()
    };
    assert_eq!(coincide(false), 0);
    assert!(coincide(true) >= 5, "{}", coincide(true));
}

#[test]
fn every_kind_is_injected_however_short_the_run_is() {
    for (seed, limit) in (0..200).flat_map(|seed| [1, 7, 30, 60].map(|limit| (seed, limit))) {
        let faults = faults(&drawn(&FaultKind::BASIC, 5, limit, seed));
        let kinds: BTreeSet<_> = faults.into_iter().collect();
        assert_eq!(kinds.len(), FaultKind::BASIC.len(), "seed {seed}, {limit} s: {kinds:?}");
    }
}

#[test]
fn a_fault_is_repaired_before_the_next_conflicting_one() {
    for seed in 0..200 {
        let mut active = BTreeSet::new();
        for Step { at, action, .. } in drawn(&FaultKind::BASIC, 5, 120, seed).0 {
            let kind = action.kind();
            if action.is_repair() {
                assert!(active.remove(&kind), "seed {seed}, {at}");
            } else {
                assert!(!active.iter().any(|other| conflict(kind, *other)), "seed {seed}, {at}");
                active.insert(kind);
            }
        }
    }
}

#[test]
fn kinds_overlap_sometimes_and_sometimes_no_fault_is_active() {
    let mut overlaps = 0;
    let mut quiets = 0;
    for seed in 0..50 {
        let mut broken: i32 = 0;
        for Step { action, .. } in drawn(&FaultKind::BASIC, 5, 60, seed).0 {
            broken += if action.is_repair() { -1 } else { 1 };
            overlaps += i32::from(broken > 1);
            quiets += i32::from(broken == 0);
        }
    }
    assert!(overlaps > 50, "{overlaps}");
    assert!(quiets > 50, "{quiets}");
}

#[test]
fn faults_are_about_an_interval_apart_and_within_the_main_phase() {
    for seed in 0..100 {
        let plan = drawn(&[FaultKind::Partition, FaultKind::Packets], 5, 300, seed);
        assert!(plan.0.is_sorted_by_key(|step| step.at));
        assert!(plan.0.iter().all(|step| step.at < Time::from_secs(300)));
        let first = plan.0[0].at;
        assert!(first >= Time::from_millis(1250) && first <= Time::from_millis(3750), "{first}");
        let count = faults(&plan).len();
        assert!((45..=110).contains(&count), "seed {seed}: {count} faults");
    }
}

#[test]
fn no_faults_or_no_time_give_an_empty_plan() {
    assert_eq!(drawn(&[], 5, 60, 1), Plan::default());
    assert_eq!(plan(&schedule(&FaultKind::BASIC, SECOND), Duration::ZERO, Rng::new(1)), Plan::default());
    let hasty = plan(&schedule(&[FaultKind::Kill], Duration::ZERO), SECOND, Rng::new(1));
    assert!(hasty.0.len() < 300, "an interval of zero must not give an endless plan");
}

#[test]
fn a_saved_plan_is_read_back_unchanged() {
    for seed in 0..20 {
        let plan = drawn(&FaultKind::BASIC, 5, 120, seed);
        assert_eq!(Plan::read_stored(&plan.to_json()), Ok(plan));
    }
}

fn span(low: u64, high: u64) -> Option<DurationRange> {
    Some(DurationRange { low: Duration::from_millis(low), high: Duration::from_millis(high) })
}

#[test]
fn given_durations_are_kept() {
    let kinds = [FaultKind::Partition, FaultKind::Packets, FaultKind::Clock];
    let start = SECOND * 10;
    let stop = Some(SECOND * 40);
    let timing = Timing { between: span(2_000, 4_000), lasting: span(500, 1_500), start, stop };
    let given = Schedule { timing, ..schedule(&kinds, SECOND) };
    for seed in 0..100 {
        let plan = plan(&given, SECOND * 60, Rng::new(seed));
        let mut begun = BTreeMap::new();
        let mut last = None;
        for Step { at, action, .. } in &plan.0 {
            if action.is_repair() {
                let lasted = at.since(begun[&action.kind()]);
                assert!(lasted >= SECOND / 2 && lasted <= SECOND * 3 / 2, "{lasted:?}");
                continue;
            }
            assert!(*at >= Time::from_secs(10) && *at < Time::from_secs(40), "{at}");
            let gap = last.replace(*at).map_or(SECOND * 2, |last| at.since(last));
            assert!(gap >= SECOND * 2 && gap <= SECOND * 4, "seed {seed}: {gap:?}");
            begun.insert(action.kind(), *at);
        }
    }
}

#[test]
fn weights_set_how_often_a_fault_is_repeated() {
    let list = requests("kill:weight=9,partition");
    let mut kills = 0;
    let mut partitions = 0;
    for seed in 0..20 {
        let plan = plan(&Schedule::new(list.clone(), SECOND), SECOND * 120, Rng::new(seed));
        let faults = faults(&plan);
        assert_eq!(faults[..2].iter().collect::<BTreeSet<_>>().len(), 2, "each fault is injected once first");
        kills += faults.iter().filter(|kind| **kind == FaultKind::Kill).count();
        partitions += faults.iter().filter(|kind| **kind == FaultKind::Partition).count();
    }
    assert!((6..=9).contains(&(kills / partitions)), "{kills} kills, {partitions} partitions");
}

#[test]
fn a_series_ends_before_its_repair() {
    let list = requests("kill:loop,clock:strobe");
    for seed in 0..100 {
        let mut until = BTreeMap::new();
        for Step { at, action, .. } in
            plan(&Schedule::new(list.clone(), SECOND * 3), SECOND * 60, Rng::new(seed)).0
        {
            if action.is_repair() {
                assert!(until.remove(&action.kind()).is_some_and(|over| over <= at), "seed {seed}, {at}");
            } else {
                let span = action.intent().unwrap().span();
                assert!(span > Duration::ZERO);
                until.insert(action.kind(), at + span);
            }
        }
    }
}

#[test]
fn a_step_that_waits_for_an_event_is_followed_by_its_trigger() {
    let plan = plan(&Schedule::new(requests("kill@new-leader"), SECOND * 2), SECOND * 20, Rng::new(1));
    assert!(plan.0.len() > 9, "{plan:?}");
    for steps in plan.0.as_chunks::<3>().0 {
        assert_eq!(steps[0], step(steps[0].at, "kill:subject@new-leader"));
        assert_eq!(steps[1], step(steps[0].at, "kill:primaries"));
        assert_eq!(steps[2], Step::repair(steps[2].at, FaultKind::Kill));
    }
}

#[test]
fn sparse_faults_come_one_at_a_time_and_leave_most_of_the_time_free() {
    let kinds = [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause, FaultKind::Packets];
    let sparse =
        Schedule { order: Order { sparse: true, ..Order::default() }, ..schedule(&kinds, 5 * SECOND) };
    for seed in 0..50 {
        let plan = plan(&sparse, 30 * SECOND, Rng::new(seed));
        let mut faulty = Duration::ZERO;
        for pair in plan.0.as_chunks::<2>().0 {
            assert_eq!(pair[1], Step::repair(pair[1].at, pair[0].action.kind()), "seed {seed}");
            faulty += pair[1].at.since(pair[0].at);
        }
        assert!(faulty < 15 * SECOND, "seed {seed}: {faulty:?}");
        assert!(
            kinds.iter().all(|kind| plan.0.iter().any(|step| step.action.kind() == *kind)),
            "seed {seed}"
        );
    }
}

#[test]
fn all_kinds_come_and_overlap_unless_they_conflict() {
    let mut faults: Vec<Request> = survivable().map(Request::any).collect();
    faults.push(request("partition@new-leader"));
    let order = Order { rounds: true, ..Order::default() };
    let rounds = Schedule { order, ..Schedule::new(faults, Duration::from_millis(200)) };
    for seed in 0..100 {
        let plan = plan(&rounds, Duration::from_secs(10), Rng::new(seed));
        assert!(plan.0.is_sorted_by(|a, b| a.at < b.at), "seed {seed}");
        let mut active = BTreeSet::new();
        let mut all = BTreeSet::new();
        for Step { action, .. } in &plan.0 {
            let kind = action.kind();
            active.remove(&kind);
            if !action.is_repair() {
                assert!(!active.iter().any(|other| conflict(kind, *other)), "seed {seed}: {kind} {active:?}");
                assert!(kind != FaultKind::Partition || active.contains(&FaultKind::Clock), "seed {seed}");
                active.insert(kind);
                all.insert(kind);
            }
        }
        assert_eq!(all.len(), survivable().count(), "seed {seed}");
    }
}

#[test]
fn only_the_selectors_of_leaders_change() {
    let order = Order { together: true, ..Order::default() };
    let spec = Schedule { order, ..schedule(&FaultKind::BASIC, Duration::from_secs(2)) };
    for seed in 0..50 {
        let drawn = plan(&spec, Duration::from_secs(300), Rng::new(seed));
        let before = format!("{drawn:?}");
        assert!(before.contains("Primaries"), "seed {seed}");
        assert_eq!(format!("{:?}", drawn.without_leaders()), before.replace("Primaries", "One"));
    }
}
