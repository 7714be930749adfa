//! Atomic commitment: which faults each protocol tolerates.

use crate::project::Project;
use crate::simulated::{TestOptions, each_seed, stress_test};
use checkers::{Report, Verdict};
use history::{FailReason, Outcome};
use parking_lot::Mutex;
use protocols::Bug;
use runner::run::Test;

/// Runs the workload `commit` without faults.
fn commits(protocol: &str, seed: u64) -> Test {
    stress_test(protocol, seed)
        .workload("commit")
        .nemesis("none")
        .seconds(20)
        .rate(tiers::scaled(60.0, 200.0))
}

/// Returns the report on atomicity and the verdict of all checkers.
fn check_atomicity(test: Test) -> Result<(Report, Verdict), String> {
    let result = test.simulated();
    let atomicity = result.reports.iter().find(|report| report.checker == "atomicity");
    Ok((atomicity.ok_or("there is no report on atomicity")?.clone(), result.verdict))
}

/// Runs a test that must be valid, and must have a report on atomicity.
fn require_atomic(test: Test) -> Result<(), String> {
    let protocol = test.spec.system.clone();
    match check_atomicity(test)? {
        (_, Verdict::Valid) => Ok(()),
        (report, _) => Err(format!("{protocol}: {report:?}")),
    }
}

fn measured(report: &Report, name: &str) -> String {
    let measure = report.measures.iter().find(|(measure, _)| measure.starts_with(name));
    measure.unwrap_or_else(|| panic!("{name} is measured: {report:?}")).1.clone()
}

/// Returns the longest time in milliseconds for which a running node was in doubt.
fn longest_doubt(report: &Report) -> u64 {
    let all = measured(report, "time in doubt");
    all.split(' ').next_back().and_then(|longest| longest.parse().ok()).expect("it is a number")
}

/// Kills two nodes one after the other, for six seconds each.
fn long_outages(protocol: &str, seed: u64) -> Test {
    let steps = [(2_000, "kill:n1"), (8_000, "repair:kill"), (12_000, "kill:n2"), (18_000, "repair:kill")];
    commits(protocol, seed).plan(steps)
}

/// Fewer clients than nodes: participants then are nodes that no client contacts.
#[test]
fn one_client_is_enough_to_check_atomic_commitment() {
    for protocol in ["two-phase", "three-phase", "paxos-commit"] {
        Project::empty()
            .expect(0, &format!("test {protocol} --on sim --seed 1 --concurrency 1 --time-limit 10s"));
    }
}

#[test]
#[ignore = "soak: searches for a seed with which the coordinator is killed at the right moment"]
fn soak_two_phase_commit_blocks_while_a_coordinator_is_down() {
    let longest = Mutex::new(0);
    let rejected = Mutex::new(0);
    each_seed(1..=10, |seed| {
        let test = long_outages("two-phase", seed);
        let (report, verdict) = check_atomicity(test.clone())?;
        if verdict != Verdict::Valid || measured(&report, "votes undecided") != "0" {
            return Err(format!("{report:?}"));
        }
        let doubt = longest_doubt(&report);
        let result = test.simulated();
        let blocked = result.history.ops().filter(|op| match op.outcome {
            Outcome::Fail(FailReason::Other(why)) => why.contains("no decision yet"),
            _ => false,
        });
        *rejected.lock() += blocked.count();
        let mut longest = longest.lock();
        *longest = doubt.max(*longest);
        Ok(())
    });
    let longest = longest.into_inner();
    let rejected = rejected.into_inner();
    println!(
        "two-phase: in doubt for up to {longest} ms; {rejected} operations were rejected with this reason"
    );
    assert!(longest > 5_000, "a node waits until the coordinator is back, not {longest} ms");
    assert!(rejected > 0, "operations on a locked key fail with the reason");
}

#[test]
fn other_protocols_do_not_block_while_a_coordinator_is_down() {
    for (protocol, limit) in [("three-phase", 3_500), ("paxos-commit", 2_000)] {
        let longest = Mutex::new(0);
        each_seed(1..=tiers::scaled(1, 10), |seed| {
            let (report, verdict) = check_atomicity(long_outages(protocol, seed))?;
            let doubt = longest_doubt(&report);
            let mut longest = longest.lock();
            *longest = doubt.max(*longest);
            match verdict == Verdict::Valid && doubt < limit {
                true => Ok(()),
                false => Err(format!("{protocol}: {report:?}")),
            }
        });
        println!("{protocol}: in doubt for up to {} ms", longest.into_inner());
    }
}

#[test]
fn only_two_phase_commit_blocks_and_a_run_without_a_failed_coordinator_does_not_test_that() {
    let project = Project::empty();
    for seconds in [8, 40] {
        let write = "n1: txn write x; write y; write z";
        let steps = format!(
            "nodes 3\npackets:delay=20ms:all\n{write} -> ok\nwait 200ms\n{write} &\nwait 30ms\nkill:n1"
        );
        let end = "repair\nn1: txn read x; read y; read z -> ok";
        project.write(&format!("{seconds}.scenario"), &format!("{steps}\nwait {seconds}s\n{end}\n"));
    }
    for (protocol, options, code, summary) in [
        ("two-phase", "--scenario 40.scenario", 1, "2 × NB"),
        ("two-phase", "--scenario 8.scenario", 2, "last more than 30 s"),
        ("three-phase", "--scenario 40.scenario", 0, "without their coordinator"),
        ("paxos-commit", "--scenario 40.scenario", 0, "without their coordinator"),
        ("paxos-commit", "--nemesis none --time-limit 1s", 2, "blocking is not tested"),
    ] {
        let test =
            format!("test {protocol} --on sim --seed 1 -w commit --expect atomic-nonblocking {options}");
        project.expect(code, &test);
        let report = &project.reports()["atomicity"];
        assert!(report["summary"].to_string().contains(summary), "{test}: {report}");
        project.expect(code, "check store/latest");
    }

    // The user has not asked for this level.
    project.expect(0, "test paxos-commit --on sim --seed 1 --nemesis none --time-limit 1s");
    assert!(project.read("store/latest/verdict.json").contains("\"blocking\""));
}

#[test]
fn a_test_that_expects_no_blocking_lets_coordinators_fail() {
    let project = Project::empty();
    for (protocol, code, summary) in
        [("two-phase", 1, "NB"), ("paxos-commit", 0, "without their coordinator")]
    {
        let options = "--expect atomic-nonblocking --time-limit 2s --rate 20 --nemesis kill";
        project.expect(code, &format!("test {protocol} --on sim --seed 1 {options}"));
        let report = &project.reports()["atomicity"];
        assert!(report["summary"].to_string().contains(summary), "{protocol}: {report}");
    }
}

/// Outages are long enough to count as blocking.
#[test]
#[ignore = "soak: needs many long faults"]
fn soak_nonblocking_protocols_are_not_blamed_for_long_outages() {
    for (protocol, faults) in
        [("three-phase", "kill,crash"), ("paxos-commit", "partition,kill,crash,pause,packets,clock,disk")]
    {
        each_seed(1..=30, |seed| {
            let test = commits(protocol, seed).nemesis(faults).seconds(600).interval_ms(40_000).rate(100.0);
            let (report, _) = check_atomicity(test)?;
            if report.verdict == Verdict::Valid { Ok(()) } else { Err(format!("{protocol}: {report:?}")) }
        });
    }
}

#[test]
#[ignore = "soak: searches for a seed with which both sides decide"]
fn soak_three_phase_commit_loses_atomicity_in_a_partition() {
    let test = |seed| commits("three-phase", seed).nemesis("partition").interval_ms(3_000);
    let found = (1..=20).find_map(|seed| {
        let (report, _) = check_atomicity(test(seed)).expect("it can be checked");
        let torn = report.anomalies.iter().find(|anomaly| anomaly.name == "AC1")?;
        assert_eq!(report.verdict, Verdict::Invalid);
        Some((seed, torn.story.clone()))
    });
    let (seed, explanation) = found.expect("both sides decide, and not alike");
    println!("seed {seed}: {explanation}");
    // The explanation shows both decisions.
    assert!(explanation.contains(" committed") && explanation.contains(" aborted"), "{explanation}");
}

#[test]
fn three_phase_commit_is_valid_if_nodes_only_crash() {
    each_seed(1..=tiers::scaled(2, 40), |seed| {
        let interval = if seed % 2 == 0 { 500 } else { 3_000 };
        require_atomic(commits("three-phase", seed).nemesis("kill").interval_ms(interval))
    });
}

/// Slows all disks for two seconds, four times. A sync that is in progress continues after the repair.
fn slow_disks(protocol: &str, seed: u64) -> Test {
    let steps = (0..4).flat_map(|round| {
        let begin = 2_000 + round * 4_000;
        [(begin, "disk:slow=1s:all"), (begin + 2_000, "repair:disk")]
    });
    commits(protocol, seed).plan(steps)
}

#[test]
fn an_abort_caused_by_a_recently_repaired_fault_is_allowed() {
    for protocol in ["two-phase", "three-phase", "paxos-commit"] {
        each_seed(1..=tiers::scaled(1, 20), |seed| require_atomic(slow_disks(protocol, seed)));
    }
}

#[test]
fn an_unjustified_abort_is_found_under_faults() {
    each_seed(1..=tiers::scaled(1, 5), |seed| {
        let test = slow_disks("two-phase", seed).bug(Some(Bug::OwnVoteLate));
        let (report, _) = check_atomicity(test)?;
        match report.anomalies.iter().any(|anomaly| anomaly.name == "AC4") {
            true => Ok(()),
            false => Err(format!("{report:?}")),
        }
    });
}

#[test]
fn other_protocols_stay_atomic_in_a_partition() {
    for protocol in ["two-phase", "paxos-commit"] {
        each_seed(1..=tiers::scaled(1, 20), |seed| {
            require_atomic(commits(protocol, seed).nemesis("partition").interval_ms(3_000))
        });
    }
}
