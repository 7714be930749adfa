//! The scenarios that aim at the safety of a system under the fault of a row.
//!
//! A steady load rarely makes the one call that shows an anomaly, such as a read at the old leader just after
//! the first write of its successor. So a cell is safe only if these scenarios find nothing either.

use super::load::is_coordinated_by_key;
use super::plan::PreparedColumn;
use super::scenario::LEADER_IN_MINORITY;
use checkers::{Report, Verdict};
use runner::check::stalls;
use runner::run::{RunResult, Test};
use runner::spec::environment::Environment;
use runner::spec::faults::has_elected_leaders;
use runner::spec::scenario::{Source, classics};
use runner::spec::{ChosenDefaults, Faults, TestSpec};

/// The classic scenarios for each row.
const CLASSIC: [(&str, &[&str]); 5] = [
    ("follower-crash", &["participant-crashes"]),
    ("leader-crash", &["new-leader-reads", "coordinator-crashes"]),
    ("leader-in-minority", &["minority-commits"]),
    ("clock-skew", &["slow-clock"]),
    ("power-loss", &["all-restart", "all-nodes-crash"]),
];

/// The scenario in which the leader crashes before its last write has left it.
pub const UNREPLICATED_WRITE: &str = "unreplicated-write";

/// Scenarios for any system with one leader, also without quorums, each with its row and name.
const FOR_ANY_LEADER: [(&str, &str, &str); 2] = [
    ("leader-crash", UNREPLICATED_WRITE, include_str!("scenarios/aimed/unreplicated-write.scenario")),
    ("leader-in-minority", "old-lease", include_str!("scenarios/aimed/old-lease.scenario")),
];

/// The scenario for a commit protocol in a partition, in which the two sides may decide differently.
const PARTICIPANT_CUT_OFF: &str = include_str!("scenarios/aimed/participant-cut-off.scenario");

/// Returns the aimed tests of a cell. Those that do not suit its system or its target are left out.
pub fn tests(row: &str, prepared: &PreparedColumn) -> Vec<TestSpec> {
    let system = &prepared.column.system;
    let plain = without_load(&prepared.spec);

    let names = CLASSIC.iter().filter(|(name, _)| *name == row).flat_map(|(_, names)| *names);
    let classics = names.filter_map(|name| classics::find(name));
    let mut sources: Vec<Source> = classics
        .filter(|classic| classic.suits(&plain, system))
        .map(|classic| classic.source().fitted_to(&plain, system))
        .collect();
    if has_elected_leaders(system) && system.name() != "sharded"
        || system.name().starts_with("primary-backup")
    {
        let of_row = FOR_ANY_LEADER.iter().filter(|(name, ..)| *name == row);
        sources.extend(of_row.map(|(_, name, text)| Source {
            file: format!("{name}.scenario").into(),
            text: (*text).to_owned(),
        }));
    }

    if row == LEADER_IN_MINORITY && is_coordinated_by_key(system) {
        let text = PARTICIPANT_CUT_OFF.to_owned();
        sources.push(Source { file: "participant-cut-off.scenario".into(), text });
    }
    if let Some(rate) = clock_rate_of_server(prepared) {
        // A slow clock delays the heartbeats, so an earlier drift could end the leadership before the cut.
        let cut = "partition:isolate:old\n";
        let with_drift = format!("clock:drift={rate}:old &\nold: read x -> ok\n{cut}");
        for source in sources.iter_mut().filter(|source| !source.text.contains("clock:")) {
            source.text = source.text.replacen(cut, &with_drift, 1);
        }
    }

    let tests = sources.into_iter().map(|source| TestSpec { scenario: Some(source), ..plain.clone() });
    tests.filter(|spec| Test::from(spec.clone()).prepare().is_ok()).collect()
}

/// Returns the rate that the `drift` of the environment gives the leader's clocks in the aimed tests of a
/// server. Only the simulator can slow a monotonic clock.
pub fn clock_rate_of_server(prepared: &PreparedColumn) -> Option<f64> {
    let drift = Environment::of(&prepared.spec).ok()??.drift();
    let is_slowed = drift > 0 && prepared.has_simulated_servers();
    is_slowed.then(|| f64::from(1000 - drift) / 1000.0)
}

/// Returns the verdict of an aimed run on the safety of its system. A system that is only stuck has shown
/// nothing, and the runs with load measure its outage.
pub fn verdict(result: &RunResult) -> Verdict {
    let of_report =
        |report: &Report| if stalls::is_only_stuck(report) { Verdict::Unknown } else { report.verdict };
    result.analysis.reports.iter().map(of_report).max().unwrap_or(Verdict::Unknown)
}

/// Returns whether a test is one of [`tests`].
pub fn is_aimed(spec: &TestSpec) -> bool {
    spec.scenario.as_ref().is_some_and(|source| source.parse().is_ok_and(|scenario| !scenario.has_load))
}

/// Returns a test of the same system and environment, with the load and the faults that a scenario expects.
fn without_load(spec: &TestSpec) -> TestSpec {
    let usual = TestSpec::new(&spec.system);
    let mut set = spec.set.clone();
    // Classic scenarios choose their coordinator by the first key.
    set.retain(|setting| !setting.0.starts_with("coordinator="));
    TestSpec {
        set,
        workload: None,
        keys: None,
        key_dist: None,
        ops_per_key: None,
        txn_length: None,
        reads: None,
        concurrency: None,
        retry: false,
        rate: usual.rate,
        time_limit: usual.time_limit,
        chosen_defaults: ChosenDefaults::default(),
        faults: Faults::Default,
        nemesis_interval: None,
        swarm: false,
        ..spec.clone()
    }
}
