//! `--swarm`: the seed also draws what the command line leaves open about clients and operations.
//!
//! A bug may need many clients or a single one, long transactions or one contended key. No setting is best
//! for all of them, so each seed has its own.
//!
//! The drawn options are the workload, the concurrency, timeouts, keys, and settings of the system. An option
//! that the user has given is never replaced. Workloads are not drawn at random, but *take turns* by seed.
//! Some seeds have a *theme*, a set of choices that fit together (see `themes`). The faults are drawn later,
//! when they are planned.

use super::faults::strikes::is_blind;
use super::protocol_settings::ProtocolSettings;
use super::rules::Rules;
use super::themes::Theme;
use super::{
    DEFAULT_RATE, DEFAULT_TIME_LIMIT, DEFAULT_TIMEOUT, Setting, Target, TestSpec, TxnLength, preset, setup,
};
use history::Rng;
use protocols::Timing;
use std::time::Duration;
use systems::SystemSpec;

/// The values to draw from. The usual values are listed several times, since most bugs need no others. `2n`
/// means two clients for each node, and `None` leaves the default.
const CONCURRENCY: [&str; 6] = ["2n", "2n", "2n", "n", "4n", "3"];
const TIMEOUTS_MS: [u64; 5] = [1_000, 1_000, 1_000, 300, 3_000];
const KEYS: [Option<u32>; 6] = [None, None, None, Some(1), Some(3), Some(20)];
const LENGTHS: [Option<TxnLength>; 5] =
    [None, None, Some(TxnLength(1, 1)), Some(TxnLength(2, 4)), Some(TxnLength(4, 8))];
const LEASES_MS: [Option<u64>; 5] = [None, None, Some(100), Some(1_500), Some(0)];
/// The values for `snapshot_every`.
const SNAPSHOTS: [u64; 3] = [150, 40, 10];
/// The values for `snapshot_every` in runs with a short election timeout ("storms"), in which a leader
/// commits only a few entries.
const SNAPSHOTS_IN_STORMS: [u64; 4] = [40, 10, 3, 1];
/// The workloads that detect the most bugs: they notice a single lost or reordered write, a stale read, or a
/// transaction with two outcomes.
const SENSITIVE_WORKLOADS: [&str; 4] = ["register", "append", "list", "commit"];
/// Further turns for the workloads whose anomalies depend on timing. A mistake in a data type shows in almost
/// any run of its workload.
const FURTHER_TURNS: [&str; 3] = ["lock", "election", "lock"];
/// Simulated servers get few calls in quiet times. One seed in so many has the full rate throughout, for bugs
/// that need much data or load.
const SEEDS_PER_FULL_LOAD: u64 = 16;
/// The settings of protocols; an empty value leaves the default.
const SIMULATED_SETTINGS: [(&str, &[&str]); 3] = [
    ("election_timeout", &["", "30ms", "40ms", "80ms"]),
    ("stragglers", &["", "10", "100", "200"]),
    ("late_duplicates", &["", "", "20", "500"]),
];
/// The settings of protocols outside the simulator. A busy machine would miss shorter timeouts.
const REAL_SETTINGS: [(&str, &[&str]); 1] = [("election_timeout", &["", "120ms"])];

/// With `--swarm`, chooses random values for the options of clients and operations that were not given.
/// `seed` determines them. They become part of the command that repeats the run.
pub fn draw(spec: TestSpec, system: &SystemSpec, seed: u64) -> TestSpec {
    if !spec.swarm || spec.operations.is_some() {
        return spec;
    }
    let spec = with_theme(for_strikes(spec, system, seed), system, seed);
    let spec = with_settings(spec, system, seed);
    let mut rng = Rng::new(seed).split("swarm options");
    let rules = Rules::of_system(system).unwrap_or_default();
    let built_in =
        workloads::WORKLOADS.iter().filter(|entry| setup::supports(system, entry)).map(|entry| entry.name);
    let documented: Vec<&str> = built_in.chain(rules.workloads.keys().map(String::as_str)).collect();
    // Workloads take turns. So do retries and snapshots among the runs of each workload, since a rare
    // workload would seldom meet them at random.
    let (workload, visit) = workload_in_turn(&documented, seed);

    // Every value is drawn in any case, so that a given option does not change the others.
    let concurrency = rng.pick(&CONCURRENCY).copied().unwrap_or("2n");
    // Maelstrom's clients follow no redirect, so a leader without a client of its own might serve none.
    let concurrency =
        if concurrency == "3" && super::programs::definition(system).is_some() { "n" } else { concurrency };
    let timeout = Duration::from_millis(rng.pick(&TIMEOUTS_MS).copied().unwrap_or(1_000));
    // On a busy machine, a sound system would miss a shorter one.
    let timeout = if spec.on.is_deterministic() { timeout } else { timeout.max(DEFAULT_TIMEOUT) };
    let keys = rng.pick(&KEYS).copied().flatten();
    let length = rng.pick(&LENGTHS).copied().flatten();
    let lease = rng.pick(&LEASES_MS).copied().flatten().map(Duration::from_millis);
    // Of the runs of each workload, one in three has retries, and three in four have frequent snapshots.
    let retry = visit % 3 == 1 && system.detects_retries();
    let is_storm = short_election(&spec, system).is_some();
    let frequent = rng.pick(if is_storm { &SNAPSHOTS_IN_STORMS[..] } else { &SNAPSHOTS }).copied();
    let snapshots = if visit % 4 != 1 { frequent } else { None };
    // Where delays of threads do not repeat exactly, they may not even be permitted.
    let on = spec.on.properties();
    let delay_threads = rng.coin(0.5) && on.delays_threads && on.replays_exactly;

    let workload = if has_open_workload(&spec) { workload.map(str::to_owned) } else { None };
    let mut drawn = TestSpec {
        workload: spec.workload.clone().or(workload),
        concurrency: spec.concurrency.clone().or_else(|| Some(concurrency.to_owned())),
        timeout: spec.timeout.or(Some(timeout)),
        retry: spec.retry || retry,
        delay_threads: spec.delay_threads || delay_threads,
        ..spec
    };
    if drawn.has_simulated_servers() && !drawn.has_chosen_rate() && seed % SEEDS_PER_FULL_LOAD == 8 {
        drawn.chosen_defaults.rate = true;
    }
    if let (Target::Sim(options), SystemSpec::Protocol(_)) = (&mut drawn.on, system) {
        // With retries, each snapshot has the last results of all clients, and takes long.
        let least = if drawn.retry { 40 } else { 1 };
        options.snapshot_every = options.snapshot_every.or(snapshots.map(|every| every.max(least)));
    }

    // Each workload accepts only some of these options, so each is tried by itself.
    let with_keys = TestSpec { keys: drawn.keys.or(keys), ..drawn.clone() };
    let with_length = TestSpec { txn_length: drawn.txn_length.or(length), ..drawn.clone() };
    let with_lease = TestSpec { lease: drawn.lease.or(lease), ..drawn.clone() };
    if setup::is_workload_valid(&with_keys, system) {
        drawn.keys = with_keys.keys;
    }
    if setup::is_workload_valid(&with_length, system) {
        drawn.txn_length = with_length.txn_length;
    }
    if setup::is_workload_valid(&with_lease, system) {
        drawn.lease = with_lease.lease;
    }
    drawn
}

/// Adapts a test with strikes (faults that wait for a thread to reach a place in a server): shorter runs and
/// mostly a lighter load, unless the user has chosen these. Few requests suffice to overtake a thread that a
/// strike has stopped.
fn for_strikes(mut spec: TestSpec, system: &SystemSpec, seed: u64) -> TestSpec {
    const RATES: [f64; 4] = [30.0, 60.0, 60.0, DEFAULT_RATE];
    let strikes_servers = !spec.strikes.is_empty() && !spec.on.properties().is_simulated;
    if !strikes_servers {
        return spec;
    }

    if !spec.faults.is_written() && (spec.nodes == Some(1) || !is_blind(seed)) {
        spec.nemesis_interval.get_or_insert(Duration::from_secs(3));
    }
    // With the usual, longer time, most runs would wait all of it at their end, because so many threads are
    // held.
    spec.late_answers.get_or_insert(Duration::from_secs(2));

    if !spec.has_chosen_rate() && !scenario_sets(system, "rate") {
        spec.rate = Rng::new(seed).split("rate of strikes").pick(&RATES).copied().unwrap_or(DEFAULT_RATE);
    }
    let is_time_limit_chosen = spec.time_limit != DEFAULT_TIME_LIMIT || spec.chosen_defaults.time_limit;
    if !is_time_limit_chosen && !scenario_sets(system, "time-limit") {
        spec.time_limit /= if spec.nodes == Some(1) { 3 } else { 2 };
    }
    spec
}

/// Returns whether the system has a scenario that draws this option.
fn scenario_sets(system: &SystemSpec, option: &str) -> bool {
    let Some(scenario) = preset::of(system) else { return false };
    scenario.options.keys().any(|name| history::typed::name(name) == option)
}

/// Returns the workload of a seed, and the number of the round in which it has this turn. The workloads take
/// turns, so that a few consecutive seeds use all of them. If there are many, every third seed has one of the
/// [`SENSITIVE_WORKLOADS`].
fn workload_in_turn<'w>(all: &[&'w str], seed: u64) -> (Option<&'w str>, u64) {
    let (sensitive, mut others): (Vec<&str>, Vec<&str>) =
        all.iter().partition(|name| SENSITIVE_WORKLOADS.contains(name));
    others.extend(FURTHER_TURNS.iter().filter(|name| all.contains(name)));

    let has_many = !sensitive.is_empty() && sensitive.len() * 3 < all.len();
    let (among, turn) = if !has_many {
        (all, seed)
    } else if seed.is_multiple_of(3) {
        (&sensitive[..], seed / 3)
    } else {
        // This is the number of smaller seeds that are no multiples of 3.
        (&others[..], seed - seed / 3 - 1)
    };
    let count = among.len().max(1) as u64;
    (among.get((turn % count) as usize).copied(), turn / count)
}

/// Draws the settings of the system, by name.
fn settings(spec: &TestSpec, system: &SystemSpec, seed: u64) -> Vec<(String, String)> {
    let SystemSpec::Protocol(info) = system else {
        let ranges = system.application().swarm.iter();
        return ranges
            .map(|(name, range)| (name.clone(), range.draw(&mut stream_of_setting(name, seed))))
            .collect();
    };
    // The other protocols rely on a network that delivers in time.
    if spec.faults.is_written() || !info.tolerates.contains(&"packets") {
        return Vec::new();
    }
    let choices: &[(&str, &[&str])] =
        if spec.on.properties().is_simulated { &SIMULATED_SETTINGS } else { &REAL_SETTINGS };
    let mut drawn = Vec::new();
    for &(name, values) in choices {
        if let Some(&value) = stream_of_setting(name, seed).pick(values)
            && !value.is_empty()
        {
            drawn.push((name.to_owned(), value.to_owned()));
        }
    }
    drawn
}

/// Returns the random numbers for a setting. Each has its own, so that a new setting does not change the
/// others.
fn stream_of_setting(name: &str, seed: u64) -> Rng {
    Rng::new(seed).split("swarm settings").split(name)
}

/// Returns the election timeout of a simulated protocol if it is shorter than usual.
fn short_election(spec: &TestSpec, system: &SystemSpec) -> Option<Duration> {
    let election = ProtocolSettings::of(spec, system).unwrap_or_default().timing.election;
    if spec.on.properties().is_simulated && election < Timing::default().election {
        Some(election)
    } else {
        None
    }
}

/// Adds those of these settings that were not given.
fn add_settings(spec: &mut TestSpec, system: &SystemSpec, mut settings: Vec<(String, String)>) {
    settings.retain(|(name, _)| !spec.set.iter().any(|given| is_named(given, name, system)));
    for (name, value) in settings {
        spec.set.push(Setting::new(format!("{name}={value}")));
    }
}

/// Returns whether a setting has this name. The settings of a protocol may have any spelling.
fn is_named(setting: &Setting, name: &str, system: &SystemSpec) -> bool {
    match system {
        SystemSpec::Protocol(_) => history::typed::name(setting.key()) == history::typed::name(name),
        SystemSpec::Defined(_) => setting.key() == name,
    }
}

/// Adds the cluster, the workload and the timing of the seed's theme, if it has one. Its faults follow from
/// the seed when they are planned.
fn with_theme(spec: TestSpec, system: &SystemSpec, seed: u64) -> TestSpec {
    let mut themed = TestSpec { seed: Some(seed), ..spec.clone() };
    let Some(theme) = Theme::of(&themed, system) else { return spec };

    let mut rng = Rng::new(seed).split("swarm theme");
    let mut settings = Vec::new();
    if let Some(ms) = rng.pick(theme.elections) {
        settings.push(("election_timeout".to_owned(), format!("{ms}ms")));
    }
    settings.push(("stragglers".to_owned(), theme.stragglers.to_string()));
    add_settings(&mut themed, system, settings);

    // The workload is drawn even if it is not used, so that the later draws stay the same.
    if let Some(&name) = rng.pick(theme.workloads)
        && workloads::lookup(name).is_ok_and(|workload| setup::supports(system, workload))
        && has_open_workload(&spec)
    {
        themed.workload.get_or_insert_with(|| name.to_owned());
    }

    // Clients that give up soon keep sending to a deposed leader, and to its successor.
    let election = ProtocolSettings::of(&themed, system).unwrap_or_default().timing.election;
    themed.timeout.get_or_insert(election / if rng.coin(0.5) { 1 } else { 2 });
    themed.concurrency.get_or_insert_with(|| "4n".to_owned());
    themed.nemesis_interval.get_or_insert(election * theme.interval);
    TestSpec { nodes: Some(theme.nodes), ..themed }
}

/// Returns whether the seed may choose the workload. It may not with `--expect` or a client command, because
/// each of these fits only some workloads.
fn has_open_workload(spec: &TestSpec) -> bool {
    spec.expect.is_none() && spec.command.is_empty()
}

/// Adds the settings that the seed draws and that were not given. A short election timeout brings faults and
/// timeouts of clients on its scale.
fn with_settings(mut spec: TestSpec, system: &SystemSpec, seed: u64) -> TestSpec {
    let drawn = settings(&spec, system, seed);
    add_settings(&mut spec, system, drawn);
    // A nemesis file has its own times.
    if spec.faults.is_written() {
        return spec;
    }
    if let Some(election) = short_election(&spec, system) {
        let mut rng = Rng::new(seed).split("swarm scale");
        // Both are multiples of half the election timeout.
        let interval = rng.pick(&[4, 6, 6, 10]).map(|halves| election * *halves / 2);
        let timeout = rng.pick(&[1, 2, 6, 20]).map(|halves| election * *halves / 2);
        spec.nemesis_interval = spec.nemesis_interval.or(interval);
        spec.timeout = spec.timeout.or(timeout);
    }
    let late = Duration::from_secs(if spec.on.properties().is_simulated { 3 } else { 10 });
    TestSpec { late_answers: spec.late_answers.or(Some(late)), ..spec }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::VmOptions;
    use std::collections::BTreeSet;

    fn swarm(on: Target) -> TestSpec {
        TestSpec { on, swarm: true, ..TestSpec::new("raft") }
    }

    fn drawn(spec: TestSpec, seed: u64) -> TestSpec {
        let system = setup::system(&spec).unwrap();
        draw(spec, &system, seed)
    }

    #[test]
    fn seeds_differ_in_everything_that_was_left_open() {
        let all: Vec<TestSpec> = (0..200).map(|seed| drawn(swarm(Target::sim()), seed)).collect();
        let different = |value: fn(&TestSpec) -> String| all.iter().map(value).collect::<BTreeSet<_>>().len();
        assert!(different(|spec| format!("{:?}", spec.workload)) > 10);
        assert_eq!(different(|spec| spec.concurrency().to_owned()), 4);
        assert!(different(|spec| format!("{:?}", spec.timeout)) >= 13);
        assert!(different(|spec| format!("{:?}", spec.set)) >= 40);
        assert_eq!(different(|spec| format!("{:?}", spec.keys)), 4);
        assert!(different(|spec| format!("{:?}", spec.txn_length)) >= 3);
        assert_eq!(different(|spec| spec.retry.to_string()), 2);
        assert_eq!(different(|spec| format!("{:?}", spec.on)), 6);
        assert_eq!(different(|spec| spec.delay_threads.to_string()), 1, "not in the simulator");
        assert_eq!(drawn(swarm(Target::sim()), 7), drawn(swarm(Target::sim()), 7));
        let delays: BTreeSet<bool> =
            (0..20).map(|seed| drawn(swarm(Target::Vm(VmOptions::default())), seed).delay_threads).collect();
        assert_eq!(delays.len(), 2);
        assert!((0..50).all(|seed| drawn(swarm(Target::Local), seed).timeout() >= DEFAULT_TIMEOUT));
    }

    #[test]
    fn given_options_are_kept_and_nothing_is_drawn_without_swarm() {
        // Also those that equal their defaults.
        for (clients, timeout) in [("7", Duration::from_secs(2)), ("2n", DEFAULT_TIMEOUT)] {
            let given = TestSpec {
                workload: Some("append".to_owned()),
                keys: Some(5),
                concurrency: Some(clients.to_owned()),
                timeout: Some(timeout),
                ..swarm(Target::sim())
            };
            for seed in 0..50 {
                let spec = drawn(given.clone(), seed);
                assert_eq!((spec.workload.as_deref(), spec.keys), (Some("append"), Some(5)));
                assert_eq!((spec.concurrency(), spec.timeout()), (clients, timeout));
            }
        }
        let plain = TestSpec { on: Target::sim(), ..TestSpec::new("raft") };
        assert_eq!(drawn(plain.clone(), 3), drawn(plain, 4));
    }
}
