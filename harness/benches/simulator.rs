//! The speed of the simulator: a five-node Raft cluster under every fault, with 50 operations per second.
//! The check is included. Elements are virtual seconds, then messages between nodes.

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use runner::run::{Simulated, Test};
use runner::spec::Target;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

const VIRTUAL: u64 = 200;

fn simulate() -> Simulated {
    let test = Test::new("raft").on(Target::sim()).nemesis("all").seed(1).with(|spec| spec.rate = 50.0);
    let test = test.time_limit(Duration::from_secs(VIRTUAL));
    test.simulate(&AtomicBool::new(false)).expect("the simulator works")
}

fn simulator(criterion: &mut Criterion) {
    let messages = simulate().messages_sent;
    let mut group = criterion.benchmark_group("simulator");
    group.sample_size(20);
    for (name, elements) in [("virtual seconds", VIRTUAL), ("messages", messages)] {
        group.throughput(Throughput::Elements(elements));
        group.bench_function(name, |bencher| bencher.iter(simulate));
    }
    group.finish();
}

criterion_group!(benches, simulator);
criterion_main!(benches);
