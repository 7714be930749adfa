//! The throughput and latency of a real cluster of five local processes without faults, with clients at full
//! speed. The recording is included.

use checkers::{Availability, Budget, Checker, Report};
use history::{Rng, jsonl};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tribunal::run::{EndReason, Run, RunConfig};
use workloads::Settings;

fn measure(concurrency: u32, time: Duration) -> Report {
    let home = tempfile::tempdir().expect("there is a temporary directory");
    let program = Path::new(env!("CARGO_BIN_EXE_tribunal"));
    let system = systems::adapter_by_name("raft", program, None, false).expect("there is Raft");
    let mut cluster = live::LocalCluster::new(system, 5, home.path().to_owned(), 1);
    let settings = Settings { rate: None, time_limit: time, ..Settings::default() };
    let mut workload = workloads::lookup("register")
        .and_then(|entry| entry.workload(&settings, None, Rng::new(1)))
        .expect("there are registers");
    let config = RunConfig {
        concurrency,
        time,
        timeout: Duration::from_secs(5),
        heal: Duration::ZERO,
        finale: Duration::from_secs(10),
        healing: false,
    };
    let mut written = Vec::new();
    let stop = AtomicBool::new(false);
    let mut on_progress = |_: history::Time, _: &tribunal::Tally| {};
    cluster::Cluster::start(&mut cluster).expect("it starts");
    let plan = nemesis::Plan::default();
    let rng = Rng::new(1);
    let run = Run::new(&mut cluster, &mut workload, plan, config, &mut written, &mut on_progress, &stop, rng);
    let summary = run.expect("memory takes the header").run();
    assert_eq!(summary.end_reason, EndReason::Complete);
    cluster::Cluster::stop(&mut cluster).expect("it stops");
    let reading = jsonl::read(&written[..]).expect("it is our own history");
    Availability.check(&reading.history, &Budget::default())
}

fn main() {
    for clients in [10, 40, 100] {
        println!("\nfive processes, {clients} clients");
        for (name, value) in measure(clients, Duration::from_secs(5)).measures {
            if name.contains("a second") || name.starts_with("latency") {
                println!("  {name}: {value}");
            }
        }
    }
}
