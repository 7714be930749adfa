//! A short simulated run with one stale read, for the tests of commands that need an anomaly.

use crate::test_program::{json_file, run};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::LazyLock;
use tempfile::TempDir;

/// The seed of the run. `just renew` searches for another one.
pub const SEED: &str = include_str!("../seeds/stale-read.txt").trim_ascii();

/// The range of seeds that contains only [`SEED`].
pub static SEEDS: LazyLock<String> = LazyLock::new(|| format!("{SEED}-{SEED}"));

/// The options of the run, without its seed and its bug.
pub const OPTIONS: [&str; 6] =
    ["--time-limit", "10s", "--nemesis-interval", "1s", "--nemesis", "partition,kill,pause,packets"];

/// A much smaller run with stale reads, which is quickly shrunk.
pub const SMALL: &str = "test raft --on sim --seed 1 --nodes 3 --time-limit 1s --rate 100 --bug stale-local-reads \
                         --nemesis partition --nemesis-interval 200ms";

/// The option without which the run is valid.
const BUG: [&str; 2] = ["--bug", "reads-without-quorum"];

fn valid_with(seed: &str) -> Vec<&str> {
    [&["test", "raft", "--on", "sim", "--seed", seed][..], &OPTIONS].concat()
}

/// Returns the arguments of the same run without the bug.
pub fn valid_twin() -> Vec<&'static str> {
    valid_with(SEED)
}

/// Returns the arguments of the run.
pub fn test() -> Vec<&'static str> {
    [&valid_twin()[..], &BUG].concat()
}

/// Returns the arguments of a sweep with only this run. Options of the test can follow.
pub fn sweep() -> Vec<&'static str> {
    [&["sweep", "raft", "--seeds", &SEEDS, "--no-shrink"][..], &BUG, &["--"], &OPTIONS].concat()
}

/// Records the run in a store.
pub fn record(store: &Path) {
    let ended = run(&test(), store);
    assert_eq!(ended.code, Some(1), "`just renew` finds another seed: {}", ended.transcript());
}

/// Returns when the first anomaly of a run begins, in seconds.
pub fn time_of_anomaly(run: &Path) -> f64 {
    let verdict = json_file(&run.join("verdict.json"));
    let at = verdict["exhibits"][0]["at"].as_str().and_then(|at| at.trim_end_matches('s').parse().ok());
    at.expect("it has events")
}

/// Returns when a run got another leader than its first one, in seconds.
pub fn time_of_new_leader(run: &Path) -> Option<f64> {
    let observations = json_file(&run.join("observations.json"));
    let mut leaders = observations["leaders"].as_array()?.iter().filter(|change| change[1] != json!([]));
    let first = leaders.next()?;
    Some(leaders.find(|change| change[1] != first[1])?[0].as_f64()? / 1e9)
}

/// Returns whether the run with this seed has all that the tests rely on.
fn is_suitable(seed: &str) -> bool {
    let store = TempDir::new().expect("there is a temporary directory");
    let (store, latest) = (store.path(), store.path().join("latest"));
    if run(&[&valid_with(seed)[..], &BUG].concat(), store).code != Some(1) {
        return false;
    }
    let verdict = json_file(&latest.join("verdict.json"));
    let anomalies = verdict["reports"].as_array().into_iter().flatten();
    let anomalies = anomalies.filter_map(|report| report["anomalies"].as_array()).flatten();
    let names: Vec<&Value> = anomalies.map(|anomaly| &anomaly["name"]).collect();
    let sequential = ["check", latest.to_str().expect("it is text"), "--expect", "sequential"];
    names == ["stale read"]
        && time_of_anomaly(&latest) > 3.0
        && time_of_new_leader(&latest).is_some()
        && run(&sequential, store).code == Some(0)
        && run(&valid_with(seed), store).code == Some(0)
}

#[test]
#[ignore = "soak: searches for a seed"]
fn soak_the_stored_seed_is_the_first_suitable_one() {
    let seed = (1..=1000).map(|seed| seed.to_string()).find(|seed| is_suitable(seed));
    crate::golden::compare(
        "seeds/stale-read.txt",
        &format!("{}\n", seed.expect("a seed shows a stale read")),
    );
}
