//! Tests that a program in Rust makes. `harness/examples/` has more.

use crate::test_program::{latest_digest, run};
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;
use tribunal::checkers::{Anomaly, Budget, Checker, Report};
use tribunal::history::History;
use tribunal::{Target, Test, Verdict, workloads};

fn raft(store: &Path) -> Test {
    let test = Test::new("raft").on(Target::sim()).seed(3).nemesis("kill").time_limit(Duration::from_secs(2));
    test.with(|spec| spec.store = store.to_owned())
}

#[test]
fn a_test_of_the_library_leaves_what_the_program_leaves() {
    let [own, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let result = raft(own.path()).run().unwrap();
    result.assert_valid();
    let words = "test raft --on sim --seed 3 --nemesis kill --time-limit 2s";
    assert_eq!(run(&words.split(' ').collect::<Vec<_>>(), other.path()).code, Some(0));
    assert_eq!(result.analysis.digest, latest_digest(other.path()));
    let files = |store: &Path| {
        let entries = fs::read_dir(store.join("latest")).unwrap().flatten();
        entries.map(|entry| entry.file_name()).collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(files(own.path()), files(other.path()));
    let replayed = run(&["replay", result.run_directory.path.to_str().unwrap()], other.path());
    assert!(replayed.out.contains("the history is the same"), "{}", replayed.transcript());
}

/// Allows no more than two operations.
struct AtMostTwo;

impl Checker for AtMostTwo {
    fn name(&self) -> &'static str {
        "at-most-two"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let Some(third) = history.nth_op(2) else { return Report::valid(self.name(), "few operations") };
        let (name, story) = ("third operation".to_owned(), "There are too many.".to_owned());
        let anomaly = Anomaly { name, key: None, story, events: vec![third.invoked], circles: Vec::new() };
        Report::invalid(self.name(), "too many operations", vec![anomaly])
    }
}

#[test]
fn a_checker_of_the_user_decides_the_verdict_and_guides_shrinking() {
    let store = tempfile::tempdir().unwrap();
    let test = raft(store.path()).nemesis("none").own_workload(|settings, rng| {
        let mut workload = workloads::lookup("register").unwrap().workload(settings, None, rng).unwrap();
        workload.checkers.push(Box::new(AtMostTwo));
        workload
    });
    let failed = test.sweep(1..=3).unwrap().unwrap();
    assert_eq!((failed.verdict(), failed.file.seed), (Verdict::Invalid, 1));
    let panic = catch_unwind(AssertUnwindSafe(|| failed.assert_valid())).unwrap_err();
    let message = panic.downcast_ref::<String>().unwrap();
    assert!(message.contains("There are too many.") && !message.contains("reproduce:"), "{message}");
    assert_eq!(failed.shrink().unwrap().history.ops().len(), 3);
    let refused = run(&["replay", failed.run_directory.path.to_str().unwrap()], store.path());
    assert!(refused.code == Some(254) && refused.err.contains("program in Rust"), "{}", refused.transcript());
}

#[test]
fn valid_seeds_leave_no_files_and_mistakes_are_errors() {
    let store = tempfile::tempdir().unwrap();
    let test = raft(store.path());
    assert!(test.sweep(1..=3).unwrap().is_none());
    for (wrong, why) in [
        (test.clone().with(|spec| spec.keys = Some(0)), "--keys 0"),
        (test.clone().nemesis("partitions"), "partition"),
        (test.clone().own_client(|_| Ok(|_: &_| Err(std::io::Error::other("unused")))), "real nodes"),
    ] {
        let error = wrong.sweep([1]).err().unwrap().to_string();
        assert!(error.contains(why), "{error}");
    }
    assert_eq!(fs::read_dir(store.path()).unwrap().count(), 0);
}
