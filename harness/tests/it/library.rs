//! Tests that a program in Rust makes. `harness/examples/` has more.

use crate::test_program::{Finish, latest_digest, run, run_line};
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
    assert_eq!(run_line(words, other.path()).code, Some(0));
    assert_eq!(latest_digest(own.path()), latest_digest(other.path()));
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
        let name = "third operation".to_owned();
        let story = "There are too many.".to_owned();
        let anomaly = Anomaly { name, key: None, story, events: vec![third.invoked], circles: Vec::new() };
        Report::invalid(self.name(), "too many operations", vec![anomaly])
    }
}

#[test]
fn a_checker_of_the_user_decides_the_verdict_and_guides_shrinking() {
    let store = tempfile::tempdir().unwrap();
    let test = raft(store.path()).nodes(1).nemesis("none").own_workload(|settings, rng| {
        let mut workload = workloads::lookup("register").unwrap().workload(settings, None, rng).unwrap();
        workload.checkers.push(Box::new(AtMostTwo));
        workload
    });
    let failed = test.sweep(1..=3).unwrap().unwrap();
    assert_eq!(failed.verdict(), Verdict::Invalid);
    let file = fs::read_to_string(failed.run_directory.path.join("test.json")).unwrap();
    assert_eq!(serde_json::from_str::<serde_json::Value>(&file).unwrap()["seed"], 1);
    let panic = catch_unwind(AssertUnwindSafe(|| failed.assert_valid())).unwrap_err();
    let message = panic.downcast_ref::<String>().unwrap();
    assert!(message.contains("There are too many.") && !message.contains("reproduce:"), "{message}");
    assert_eq!(failed.shrink().unwrap().history.ops().len(), 3);
    let checked = run(&["check", failed.run_directory.path.to_str().unwrap()], store.path());
    checked.assert_err(254, &["own-register"]);
    let refused = run(&["replay", failed.run_directory.path.to_str().unwrap()], store.path());
    refused.assert_err(254, &["program in Rust"]);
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

/// The release with the examples that must keep working unchanged: 0.3.0.
const RELEASE: &str = "d11f6c5d";

/// The examples that the manual shows. Each has tests.
const EXAMPLES: [&str; 6] = [
    "harness/examples/partitions.rs",
    "harness/examples/own_protocol.rs",
    "harness/examples/own_workload.rs",
    "checkers/examples/mailbox.rs",
    "checkers/examples/request_log.rs",
    "checkers/tests/concurrent_map.rs",
];

#[test]
#[ignore = "soak: builds the library again, and needs redis-server and the history of the repository"]
fn soak_a_crate_outside_the_checkout_runs_the_examples() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let user = tempfile::tempdir().unwrap();
    let manifest = format!(
        "[package]\nname = \"user\"\nedition = \"2024\"\n[profile.dev]\ndebug = false\n\
         [dev-dependencies]\ntribunal = {{ git = \"file://{0}\", default-features = false }}\n\
         tribunal-checkers = {{ git = \"file://{0}\" }}\n",
        root.display()
    );
    fs::write(user.path().join("Cargo.toml"), manifest).unwrap();
    fs::copy(root.join("Cargo.lock"), user.path().join("Cargo.lock")).unwrap();
    fs::create_dir(user.path().join("tests")).unwrap();

    let mut tests = 0;
    for example in EXAMPLES {
        let mut git = std::process::Command::new("git");
        git.args(["show", &format!("{RELEASE}:{example}")]).current_dir(root);
        let source = git.result();
        source.assert_code(0);
        tests += source.out.lines().filter(|line| line.trim() == "#[test]").count();
        fs::write(user.path().join("tests").join(Path::new(example).file_name().unwrap()), source.out)
            .unwrap();
    }

    let test = |program: &str| {
        let mut cargo = std::process::Command::new(env!("CARGO"));
        cargo
            .args(["test", "--tests", "--", "--include-ignored"])
            .current_dir(user.path())
            .env("TRIBUNAL_PROGRAM", program)
            .env_remove("CARGO_TARGET_DIR");
        cargo.result()
    };
    let passed = test(env!("CARGO_BIN_EXE_tribunal"));
    assert!(
        passed.code == Some(0) && passed.out.matches("... ok").count() == tests,
        "{}",
        passed.transcript()
    );
    let failed = test("/bin/true");
    assert!(
        failed.code != Some(0) && failed.transcript().contains("set TRIBUNAL_PROGRAM"),
        "{}",
        failed.transcript()
    );
}
