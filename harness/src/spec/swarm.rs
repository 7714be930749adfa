//! `--swarm`: the seed also draws what the command line leaves open about clients and operations.
//!
//! A bug may need many clients or a single one, long transactions or one contended key. No setting is best
//! for all of them, so each seed has its own.

use super::faults::strikes::is_blind;
use super::protocol_settings::ProtocolSettings;
use super::rules::Rules;
use super::themes::Theme;
use super::{
    DEFAULT_RATE, DEFAULT_TIME_LIMIT, DEFAULT_TIMEOUT, Setting, Target, TestSpec, TxnLength, scenario, setup,
};
use history::Rng;
use protocols::Timing;
use std::time::Duration;
use systems::internal::SystemSpec;
use workloads::WorkloadInfo;

/// The values to draw from. The usual ones occur more often, since most bugs need no others.
const CONCURRENCY: [&str; 6] = ["2n", "2n", "2n", "n", "4n", "3"];
const TIMEOUTS_MS: [u64; 5] = [1_000, 1_000, 1_000, 300, 3_000];
const KEYS: [Option<u32>; 6] = [None, None, None, Some(1), Some(3), Some(20)];
const LENGTHS: [Option<TxnLength>; 5] =
    [None, None, Some(TxnLength(1, 1)), Some(TxnLength(2, 4)), Some(TxnLength(4, 8))];
const LEASES_MS: [Option<u64>; 5] = [None, None, Some(100), Some(1_500), Some(0)];
const SNAPSHOTS: [u64; 3] = [150, 40, 10];
/// Those of runs with a short election timeout, in which a leader commits only a few entries.
const SNAPSHOTS_IN_STORMS: [u64; 4] = [40, 10, 3, 1];
/// The workloads that show most: a single lost or reordered write, a stale read, or a transaction with two
/// outcomes.
const SENSITIVE_WORKLOADS: [&str; 4] = ["register", "append", "list", "commit"];
/// Further turns for the workloads whose anomalies depend on timing. A mistake in a data type shows in almost
/// any run of its workload.
const FURTHER_TURNS: [&str; 3] = ["lock", "election", "lock"];
/// The settings of protocols; an empty value leaves the default.
const SIMULATED_SETTINGS: [(&str, &[&str]); 3] = [
    ("election_timeout", &["", "30ms", "40ms", "80ms"]),
    ("stragglers", &["", "10", "100", "200"]),
    ("late_duplicates", &["", "", "20", "500"]),
];
/// A busy machine would miss shorter timeouts.
const REAL_SETTINGS: [(&str, &[&str]); 1] = [("election_timeout", &["", "120ms"])];

/// With `--swarm`, chooses random values for the options of clients and operations that were not given.
/// `seed` determines them. They become part of the command that repeats the run.
pub fn draw(args: TestSpec, system: &SystemSpec, seed: u64) -> TestSpec {
    if !args.swarm || args.operations.is_some() {
        return args;
    }
    let args = with_theme(for_strikes(args, system, seed), system, seed);
    let args = with_settings(args, system, seed);
    let mut rng = Rng::new(seed).split("swarm options");
    let is_usable = |entry: &&WorkloadInfo| setup::supports(system, entry);
    let rules = Rules::of_system(system).unwrap_or_default();
    let built_in = workloads::WORKLOADS.iter().filter(is_usable).map(|entry| entry.name);
    let documented: Vec<&str> = built_in.chain(rules.workloads.keys().map(String::as_str)).collect();
    // Every value is drawn in any case, so that a given option does not change the others.
    // So do some choices among the runs of each workload, since a rare one would seldom meet them by chance.
    let (workload, visit) = workload_in_turn(&documented, seed);
    let concurrency = rng.pick(&CONCURRENCY).copied().unwrap_or("2n");
    // Maelstrom's clients follow no redirect, so a leader without a client of its own might serve none.
    let concurrency =
        if concurrency == "3" && super::programs::definition(system).is_some() { "n" } else { concurrency };
    let timeout = Duration::from_millis(rng.pick(&TIMEOUTS_MS).copied().unwrap_or(1_000));
    // On a busy machine, a sound system would miss a shorter one.
    let timeout = if args.on.is_deterministic() { timeout } else { timeout.max(DEFAULT_TIMEOUT) };
    let keys = rng.pick(&KEYS).copied().flatten();
    let length = rng.pick(&LENGTHS).copied().flatten();
    let lease = rng.pick(&LEASES_MS).copied().flatten().map(Duration::from_millis);
    let retry = visit % 3 == 1 && system.detects_retries();
    let is_storm = short_election(&args, system).is_some();
    let frequent = rng.pick(if is_storm { &SNAPSHOTS_IN_STORMS[..] } else { &SNAPSHOTS }).copied();
    let snapshots = if visit % 4 != 1 { frequent } else { None };
    // Where delays of threads do not repeat exactly, they may not even be permitted.
    let on = args.on.properties();
    let delay_threads = rng.coin(0.5) && on.delays_threads && on.replays_exactly;

    let workload = workload.filter(|_| has_open_workload(&args)).map(str::to_owned);
    let mut drawn = TestSpec {
        workload: args.workload.clone().or(workload),
        concurrency: args.concurrency.clone().or_else(|| Some(concurrency.to_owned())),
        timeout: args.timeout.or(Some(timeout)),
        retry: args.retry || retry,
        delay_threads: args.delay_threads || delay_threads,
        ..args
    };
    if let (Target::Sim(options), SystemSpec::Protocol(_)) = (&mut drawn.on, system) {
        // With retries, each snapshot has the last results of all clients, and takes long.
        let least = if drawn.retry { 40 } else { 1 };
        options.snapshot_every = options.snapshot_every.or(snapshots.map(|every| every.max(least)));
    }
    // Each workload accepts only some of these.
    let is_accepted = |args: &TestSpec| setup::workload(args, system, Rng::new(0)).is_ok();
    for candidate in [
        TestSpec { keys: drawn.keys.or(keys), ..drawn.clone() },
        TestSpec { txn_length: drawn.txn_length.or(length), ..drawn.clone() },
        TestSpec { lease: drawn.lease.or(lease), ..drawn.clone() },
    ] {
        if is_accepted(&candidate) {
            let TestSpec { keys, txn_length, lease, .. } = candidate;
            drawn = TestSpec {
                keys: drawn.keys.or(keys),
                txn_length: drawn.txn_length.or(txn_length),
                lease: drawn.lease.or(lease),
                ..drawn
            };
        }
    }
    drawn
}

/// Gives servers shorter runs and mostly a lighter load, unless these were chosen. A held thread needs few
/// requests to be overtaken.
fn for_strikes(mut args: TestSpec, system: &SystemSpec, seed: u64) -> TestSpec {
    const RATES: [f64; 4] = [30.0, 60.0, 60.0, DEFAULT_RATE];
    let is_server = !args.strikes.is_empty() && !args.on.properties().is_simulated;
    let is_open = |option: &str| {
        is_server
            && scenario::of(system)
                .is_none_or(|it| it.options.keys().all(|name| history::typed::name(name) != option))
    };

    if is_server && !args.faults.is_written() && (args.nodes == Some(1) || !is_blind(seed)) {
        args.nemesis_interval.get_or_insert(Duration::from_secs(3));
    }
    if is_server {
        // After so many stops, most runs would wait all this time at their end.
        args.late_answers.get_or_insert(Duration::from_secs(2));
    }
    if is_open("rate") && args.rate == DEFAULT_RATE && !args.chosen_defaults.rate {
        args.rate = Rng::new(seed).split("rate of strikes").pick(&RATES).copied().unwrap_or(DEFAULT_RATE);
    }
    if is_open("time-limit") && args.time_limit == DEFAULT_TIME_LIMIT && !args.chosen_defaults.time_limit {
        args.time_limit /= if args.nodes == Some(1) { 3 } else { 2 };
    }
    args
}

/// Returns the workload of a seed, and how often it had its turn before. The workloads take turns, so that a
/// few consecutive seeds use all of them. If there are many, every third seed has one of those that show
/// most.
fn workload_in_turn<'w>(all: &[&'w str], seed: u64) -> (Option<&'w str>, u64) {
    let (sensitive, mut others): (Vec<&str>, Vec<&str>) =
        all.iter().partition(|name| SENSITIVE_WORKLOADS.contains(name));
    others.extend(FURTHER_TURNS.iter().filter(|name| all.contains(name)));

    let (among, turn) = match sensitive.len() * 3 < all.len() && !sensitive.is_empty() {
        true if seed.is_multiple_of(3) => (&sensitive[..], seed / 3),
        true => (&others[..], seed - seed / 3 - 1),
        false => (all, seed),
    };
    let count = among.len().max(1) as u64;
    (among.get((turn % count) as usize).copied(), turn / count)
}

/// Draws the settings of the system, by name.
fn settings(args: &TestSpec, system: &SystemSpec, seed: u64) -> Vec<(String, String)> {
    // Each has its own stream, so that a new one does not change the others.
    let stream = |name: &str| Rng::new(seed).split("swarm settings").split(name);
    let SystemSpec::Protocol(info) = system else {
        let ranges = system.application().swarm.iter();
        return ranges.map(|(name, range)| (name.clone(), range.draw(&mut stream(name)))).collect();
    };
    // The other protocols rely on a network that delivers in time.
    if args.faults.is_written() || !info.tolerates.contains(&"packets") {
        return Vec::new();
    }
    let choices: &[(&str, &[&str])] =
        if args.on.properties().is_simulated { &SIMULATED_SETTINGS } else { &REAL_SETTINGS };
    let drawn = choices.iter().filter_map(|(name, values)| Some((*name, *stream(name).pick(values)?)));
    drawn
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the election timeout of a simulated protocol if it is shorter than usual.
fn short_election(args: &TestSpec, system: &SystemSpec) -> Option<Duration> {
    let election = ProtocolSettings::of(args, system).unwrap_or_default().timing.election;
    if args.on.properties().is_simulated && election < Timing::default().election {
        Some(election)
    } else {
        None
    }
}

/// Adds those of these settings that were not given.
fn add_settings(args: &mut TestSpec, system: &SystemSpec, settings: Vec<(String, String)>) {
    let is_named = |given: &Setting, name: &str| match (system, given.0.split('=').next().unwrap_or_default())
    {
        (SystemSpec::Protocol(_), given) => history::typed::name(given) == history::typed::name(name),
        (_, given) => given == name,
    };
    let is_given = |name: &str| args.set.iter().any(|given| is_named(given, name));
    let drawn = settings.into_iter().filter(|(name, _)| !is_given(name));
    let drawn: Vec<Setting> = drawn.map(|(name, value)| Setting::new(format!("{name}={value}"))).collect();
    args.set.extend(drawn);
}

/// Adds the cluster, the workload and the timing of the seed's theme, if it has one. Its faults follow from
/// the seed when they are planned.
fn with_theme(args: TestSpec, system: &SystemSpec, seed: u64) -> TestSpec {
    let mut themed = TestSpec { seed: Some(seed), ..args.clone() };
    let Some(theme) = Theme::of(&themed, system) else { return args };

    let mut rng = Rng::new(seed).split("swarm theme");
    let election = rng.pick(theme.elections).map(|ms| ("election_timeout", format!("{ms}ms")));
    let settings = election.into_iter().chain([("stragglers", theme.stragglers.to_string())]);
    add_settings(&mut themed, system, settings.map(|(name, value)| (name.to_owned(), value)).collect());

    let is_supported = |name: &&&str| workloads::lookup(name).is_ok_and(|it| setup::supports(system, it));
    let workload = rng.pick(theme.workloads).filter(is_supported).filter(|_| has_open_workload(&args));
    themed.workload = themed.workload.or(workload.map(|name| name.to_string()));

    // Clients that give up soon keep sending to a deposed leader, and to its successor.
    let election = ProtocolSettings::of(&themed, system).unwrap_or_default().timing.election;
    themed.timeout.get_or_insert(election / if rng.coin(0.5) { 1 } else { 2 });
    themed.concurrency.get_or_insert_with(|| "4n".to_owned());
    themed.nemesis_interval.get_or_insert(election * theme.interval);
    TestSpec { nodes: Some(theme.nodes), ..themed }
}

/// Returns whether the seed may choose the workload. A level and a client program each fit only some.
fn has_open_workload(args: &TestSpec) -> bool {
    args.expect.is_none() && args.command.is_empty()
}

/// Adds the settings that the seed draws and that were not given. A short election timeout brings faults and
/// timeouts of clients on its scale.
fn with_settings(mut args: TestSpec, system: &SystemSpec, seed: u64) -> TestSpec {
    let drawn = settings(&args, system, seed);
    add_settings(&mut args, system, drawn);
    // A nemesis file has its own times.
    if args.faults.is_written() {
        return args;
    }
    if let Some(election) = short_election(&args, system) {
        let mut rng = Rng::new(seed).split("swarm scale");
        let [interval, timeout] = [[4, 6, 6, 10], [1, 2, 6, 20]]
            .map(|halves| rng.pick(&halves).map(|halves| election * *halves / 2));
        args.nemesis_interval = args.nemesis_interval.or(interval);
        args.timeout = args.timeout.or(timeout);
    }
    let late = Duration::from_secs(if args.on.properties().is_simulated { 3 } else { 10 });
    TestSpec { late_answers: args.late_answers.or(Some(late)), ..args }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::spec_of_words;
    use std::collections::BTreeSet;

    fn drawn(options: &[&str], seed: u64) -> TestSpec {
        let target: &[&str] = if options.contains(&"--on") { &[] } else { &["--on", "sim"] };
        let args = spec_of_words(&[&["raft"], target, options].concat());
        let system = setup::system(&args).unwrap();
        draw(args, &system, seed)
    }

    #[test]
    fn seeds_differ_in_everything_that_was_left_open() {
        let all: Vec<TestSpec> = (0..200).map(|seed| drawn(&["--swarm"], seed)).collect();
        let different = |value: fn(&TestSpec) -> String| all.iter().map(value).collect::<BTreeSet<_>>().len();
        assert!(different(|args| format!("{:?}", args.workload)) > 10);
        assert_eq!(different(|args| args.concurrency().to_owned()), 4);
        assert!(different(|args| format!("{:?}", args.timeout)) >= 13);
        assert!(different(|args| format!("{:?}", args.set)) >= 40);
        assert_eq!(different(|args| format!("{:?}", args.keys)), 4);
        assert!(different(|args| format!("{:?}", args.txn_length)) >= 3);
        assert_eq!(different(|args| args.retry.to_string()), 2);
        assert_eq!(different(|args| format!("{:?}", args.on)), 6);
        assert_eq!(different(|args| args.delay_threads.to_string()), 1, "not in the simulator");
        assert_eq!(drawn(&["--swarm"], 7), drawn(&["--swarm"], 7));
        let delays: BTreeSet<bool> =
            (0..20).map(|seed| drawn(&["--swarm", "--on", "vm"], seed).delay_threads).collect();
        assert_eq!(delays.len(), 2);
        assert!((0..50).all(|seed| drawn(&["--swarm", "--on", "local"], seed).timeout() >= DEFAULT_TIMEOUT));
    }

    #[test]
    fn given_options_are_kept_and_nothing_is_drawn_without_swarm() {
        // Also those that equal their defaults.
        for (clients, timeout) in [("7", "2s"), ("2n", "1s")] {
            let given = ["--swarm", "--workload", "append", "--keys", "5", "--concurrency", clients];
            for seed in 0..50 {
                let args = drawn(&[&given[..], &["--timeout", timeout]].concat(), seed);
                assert_eq!((args.workload.as_deref(), args.keys), (Some("append"), Some(5)));
                assert_eq!(
                    (args.concurrency(), format!("{:?}", args.timeout())),
                    (clients, timeout.to_owned())
                );
            }
        }
        assert_eq!(drawn(&[], 3), drawn(&[], 4));
    }
}
