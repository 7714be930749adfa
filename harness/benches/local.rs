//! The throughput and latency of a real cluster of five local processes without faults, with clients at full
//! speed. The recording is included.

use checkers::{Availability, Budget, Checker, Report};
use std::time::Duration;
use tribunal::{Target, Test};

fn measure(concurrency: u32, time: Duration) -> Report {
    let store = tempfile::tempdir().expect("there is a temporary directory");
    let test = Test::new("raft").on(Target::Local).nemesis("none").seed(1).time_limit(time).with(|spec| {
        spec.concurrency = Some(concurrency.to_string());
        spec.rate = 0.0;
        spec.timeout = Some(Duration::from_secs(5));
        spec.store = store.path().to_owned();
    });
    let result = test.run().expect("it runs");
    result.assert_valid();
    Availability.check(&result.history, &Budget::default())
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
