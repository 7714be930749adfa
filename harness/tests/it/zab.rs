//! Local reads of Zab are sequentially consistent but not linearizable.

use crate::project::Project;
use crate::simulated::{TestOptions, each_seed, stress_test};

use checkers::{Budget, Checker, Linearizable, Verdict};
use parking_lot::Mutex;
use std::collections::BTreeMap;

#[test]
fn local_reads_are_sequentially_consistent_and_not_linearizable() {
    let names: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());
    each_seed(1..=tiers::scaled(2, 20), |seed| {
        let test = stress_test("zab", seed).seconds(8);
        let result = test.simulated();
        let sequential = result.reports.iter().find(|report| report.checker == "sequential");
        match sequential {
            Some(report) if report.verdict == Verdict::Valid => {}
            report => return Err(format!("not sequentially consistent: {report:#?}")),
        }
        // The same history violates linearizability, which Zab does not guarantee.
        let report = Linearizable::default().check(&result.history, &Budget::default());
        for anomaly in report.anomalies {
            *names.lock().entry(anomaly.name).or_default() += 1;
        }
        Ok(())
    });
    let names = names.into_inner();
    println!("violations of linearizability: {names:?}");
    assert!(names.contains_key("stale read"), "no stale read but {names:?}");
}

#[test]
fn zab_violates_linearizability_if_it_is_expected() {
    let project = Project::empty();
    let test =
        "test zab --on sim --seed 1 --time-limit 10s --nemesis partition,packets --nemesis-interval 1s";
    project.expect(0, test);
    project.run(&format!("{test} --expect linearizable")).assert_transcript(1, &["stale read"]);
}
