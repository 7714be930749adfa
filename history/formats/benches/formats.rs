//! Measures how many events per second the readers parse: `cargo bench -p tribunal-formats`.

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use history::{
    Call, Event, History, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Rng, Time, Value, jsonl,
};
use std::hint::black_box;
use tribunal_formats::{Edn, Format, Options, scan};

const CALLS: u64 = 100_000;

/// Operations on registers, one after the other.
fn registers(rng: &mut Rng) -> (Call, Reply) {
    let key = Key(rng.below(10));
    let value = Value(rng.below(1_000_000) as i64);
    match rng.below(2) {
        0 => (Call::Read { key }, Reply::Read(Some(value))),
        _ => (Call::Write { key, value }, Reply::Done),
    }
}

/// Transactions of four micro-operations on lists of five elements.
fn lists(rng: &mut Rng) -> (Call, Reply) {
    let part = |rng: &mut Rng| {
        let key = Key(rng.below(10));
        let value = Value(rng.below(1_000_000) as i64);
        match rng.below(2) {
            0 => (Mop::Read { key }, MopResult::List(vec![value; 5])),
            _ => (Mop::Append { key, value }, MopResult::Done),
        }
    };
    let (mops, results) = (0..4).map(|_| part(rng)).unzip();
    (Call::Txn { mops }, Reply::Txn(results))
}

fn history(call: fn(&mut Rng) -> (Call, Reply)) -> History {
    let mut history = History::new();
    let mut rng = Rng::new(1);
    for at in 0..CALLS {
        let process = ProcessId((at % 20) as u32);
        let (call, reply) = call(&mut rng);
        let invoke = Event::Invoke { process, node: NodeId(1), call };
        history.push(Time(at * 2_000), invoke).expect("the process has no open call");
        let complete = Event::Complete { process, outcome: Outcome::Ok(reply) };
        history.push(Time(at * 2_000 + 1_000), complete).expect("the process has an open call");
    }
    history
}

fn files(history: &History) -> [(Format, Vec<u8>); 2] {
    let mut ours = jsonl::Writer::new(Vec::new()).expect("writing to memory succeeds");
    let mut edn = Edn::new(Vec::new());
    for entry in history.entries() {
        ours.add(entry.time, entry.event.clone()).expect("writing to memory succeeds");
        edn.add(entry).expect("writing to memory succeeds");
    }
    let ours = ours.finish().expect("writing to memory succeeds");
    let edn = edn.finish().expect("memory takes it");
    [(Format::Jsonl, ours), (Format::Edn, edn)]
}

fn read(c: &mut Criterion) {
    for (name, call) in [("registers", registers as fn(&mut Rng) -> _), ("lists", lists)] {
        let mut group = c.benchmark_group(name);
        group.sample_size(10).throughput(Throughput::Elements(CALLS * 2));
        for (format, bytes) in files(&history(call)) {
            group.bench_with_input(BenchmarkId::from_parameter(format), &bytes, |b, bytes| {
                b.iter(|| {
                    let mut events = 0;
                    let scanned = scan(format, black_box(&bytes[..]), &Options::default(), |_, entry| {
                        black_box(entry);
                        events += 1;
                        Ok(())
                    });
                    assert!(scanned.is_ok() && events == CALLS * 2);
                });
            });
        }
        group.finish();
    }
}

criterion_group!(benches, read);
criterion_main!(benches);
