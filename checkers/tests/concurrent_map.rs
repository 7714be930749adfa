//! Checks a small concurrent map: an example of how to test one's own data structure.
#![expect(clippy::unwrap_used, reason = "no thread panics while it holds the lock")]

use std::collections::BTreeMap;
use std::sync::RwLock;
use std::thread;
use tribunal_checkers::history::{Call, History, Key, Outcome, Recorder, Reply, Rng, Value};
use tribunal_checkers::{Checker, Linearizable, Verdict};

/// Lets four threads read and write a map at once. If it `caches`, each thread remembers what it has read.
fn record(caches: bool) -> History {
    let map = RwLock::new(BTreeMap::new());
    let recorder = Recorder::new();
    thread::scope(|scope| {
        for seed in 0..4 {
            let mut client = recorder.client();
            let mut rng = Rng::new(seed);
            let map = &map;
            scope.spawn(move || {
                let mut cache = BTreeMap::new();
                for number in 0..500 {
                    let key = Key(rng.below(3));
                    let value = Value((seed * 1000 + number) as i64);
                    if rng.coin(0.5) {
                        client.call(Call::Write { key, value }, || {
                            map.write().unwrap().insert(key, value);
                            Outcome::Ok(Reply::Done)
                        });
                    } else {
                        client.call(Call::Read { key }, || {
                            let read = || map.read().unwrap().get(&key).copied();
                            let found = if caches { *cache.entry(key).or_insert_with(read) } else { read() };
                            Outcome::Ok(Reply::Read(found))
                        });
                    }
                }
            });
        }
    });
    recorder.finish()
}

#[test]
fn a_map_with_a_lock_is_linearizable() {
    let report = Linearizable::default().report(&record(false));
    assert_eq!(report.verdict, Verdict::Valid, "{report:?}");
}

#[test]
fn a_map_with_caches_is_not() {
    let report = Linearizable::default().report(&record(true));
    assert_eq!(report.verdict, Verdict::Invalid, "{report:?}");
}
