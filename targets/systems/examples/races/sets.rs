//! Sets with a log, group commits and checkpoints. Build it with `rustc -g --edition 2024 sets.rs`; sets.toml
//! describes it.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::sync::{Condvar, LazyLock, Mutex};
use std::time::Duration;
use std::{env, thread};

/// A key, a value and a checksum.
type Record = [u64; 3];
const SALT: u64 = 0x5eed_5eed_5eed_5eed;

struct Store {
    entries: Vec<Record>,
    records: Vec<Record>,
    /// The number of entries that the records contain.
    applied: usize,
    answered: usize,
}

static STORE: Mutex<Store> =
    Mutex::new(Store { entries: Vec::new(), records: Vec::new(), applied: 0, answered: 0 });
static CHANGED: Condvar = Condvar::new();
static BUG: LazyLock<String> = LazyLock::new(|| env::args().nth(2).unwrap_or_default());

macro_rules! store {
    () => {
        STORE.lock().expect("no thread panics")
    };
}

fn encode(key: u64, value: u64) -> Record {
    [key, value, key * 31 + value + SALT]
}

fn add(key: u64, value: u64) {
    let mut slot = store!().entries.len();
    let record = encode(key, value);

    let mut store = store!();
    if *BUG != "race" || slot == store.entries.len() {
        slot = store.entries.len();
        store.entries.push(record);
    }
    store.entries[slot] = record;
    CHANGED.notify_all();
    drop(CHANGED.wait_while(store, |store| store.answered <= slot));
}

fn apply(index: usize) {
    let mut store = store!();
    let record @ [key, value, check] = store.entries[index];
    if check.wrapping_sub(SALT) == key.wrapping_mul(31).wrapping_add(value) {
        store.records.push(record);
    }
    store.applied = index + 1;
}

fn seal(batch: &[Record]) -> Vec<u8> {
    batch.concat().into_iter().flat_map(u64::to_le_bytes).collect()
}

fn commit(journal: &File) -> io::Result<()> {
    while let Ok(store) = CHANGED.wait_while(store!(), |store| store.entries.len() == store.answered) {
        let (from, mut to, batch) =
            (store.answered, store.entries.len(), store.entries[store.answered..].to_vec());
        drop(store);

        let data = seal(&batch);
        if *BUG == "group-commit" {
            to = store!().entries.len();
        }
        journal.write_all_at(&data, (from * size_of::<Record>()) as u64)?;
        journal.sync_data()?;
        for index in from..to {
            if *BUG == "checkpoint" {
                store!().applied = index + 1;
            }
            apply(index);
        }
        store!().answered = to;
        CHANGED.notify_all();
    }
    Ok(())
}

fn checkpoint() -> io::Result<()> {
    let _absent = fs::remove_file("state.new");
    loop {
        let store = store!();
        let records = [&[[store.applied as u64; 3]], &store.records[..]].concat();
        drop(store);

        let mut file = File::create("state.new")?;
        file.write_all(&seal(&records))?;
        file.sync_all()?;
        fs::rename("state.new", "state")?;
        thread::sleep(Duration::from_millis(300));
    }
}

fn serve(mut connection: &TcpStream) -> Option<()> {
    let mut lines = BufReader::new(connection).lines().map_while(Result::ok);
    loop {
        let line = lines.next()?;
        lines.find(String::is_empty)?;
        let words = Vec::from_iter(line.split([' ', '/']));
        let (key, value) = (words.get(2)?.parse().ok()?, words.get(3)?.parse().ok()?);

        let mut found = Vec::new();
        match words[0] {
            "POST" => add(key, value),
            _ => found.extend(store!().records.iter().filter(|it| it[0] == key).map(|it| it[1])),
        }
        let body = format!("{found:?}");
        connection
            .write_all(format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
            .ok()?;
    }
}

fn records_in(path: &str) -> Vec<Record> {
    let data = fs::read(path).unwrap_or_default();
    Vec::from_iter(data.as_chunks().0.iter().copied().map(u64::from_le_bytes)).as_chunks().0.to_vec()
}

fn main() -> io::Result<()> {
    env::set_current_dir(env::args().nth(1).unwrap_or_default())?;
    let journal = File::options().write(true).create(true).truncate(false).open("log")?;
    journal.sync_all()?;
    File::open(".")?.sync_all()?;

    let (mut entries, mut records) = (records_in("log"), records_in("state"));
    let applied = if records.is_empty() { 0 } else { records.remove(0)[0] as usize };
    let answered = entries.len().max(applied);
    entries.resize(answered, [0; 3]);
    *store!() = Store { entries, records, applied, answered };
    (applied..answered).for_each(apply);

    thread::spawn(move || commit(&journal));
    thread::spawn(checkpoint);
    for connection in TcpListener::bind("0.0.0.0:8000")?.incoming() {
        thread::spawn(move || serve(&connection.ok()?));
    }
    Ok(())
}
