//! The throughput of the main loop: one simulated node, clients at full speed, and no checker of the
//! workload. Elements are operations.

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use runner::run::Test;
use runner::spec::Target;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use workloads::Workload;

/// Returns the number of operations of a run.
fn record() -> usize {
    let test = Test::new("raft").on(Target::sim()).nodes(1).nemesis("none").seed(1);
    let test = test.time_limit(Duration::from_secs(5)).with(|spec| {
        spec.concurrency = Some("10".to_owned());
        spec.rate = 0.0;
    });
    let test = test.own_workload(|settings, rng| {
        let register = workloads::lookup("register").and_then(|entry| entry.workload(settings, None, rng));
        Workload { checkers: Vec::new(), ..register.expect("there are registers") }
    });
    test.simulate(&AtomicBool::new(false)).expect("the simulator works").history.ops().count()
}

fn runner(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("runner");
    group.sample_size(10).throughput(Throughput::Elements(record() as u64));
    group.bench_function("register", |bencher| bencher.iter(record));
    group.finish();
}

criterion_group!(benches, runner);
criterion_main!(benches);
