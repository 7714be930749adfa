//! Recorded histories with known verdicts: each check must return what the manifest says.
//!
//! The histories in `tests/histories` are always checked. The corpus, which contains published histories of
//! Jepsen, Knossos, Porcupine, Elle, PolySI and others, is not part of the repository. `corpus.tsv` lists its
//! files, and `scripts/corpus` downloads them.

use formats::{Format, Options};
use history::{Call, Event, Key, Mop, MopResult, Outcome, Reply, Rng, Sequence, TimedEvent, Value, jsonl};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tribunal_checkers::{self as checkers, Budget, Verdict, catalog};

/// The number of histories in `tests/histories`.
const OWN_HISTORIES: usize = 20;

/// Histories that the manifest calls valid, but without a read that could show a violation: their verdict is
/// unknown.
const VACUOUS: &[&str] =
    &["jepsen-rs/ex_history.edn", "polysi/fig7/20_100_15_10000_0_uniform/hist-00000/history.bincode"];

/// The snapshot isolation that PolySI checks, which includes session order.
const SESSION_SI: &str = "strong-session-snapshot-isolation";

/// The expected verdict of the histories that PolySI's authors recorded with PostgreSQL.
const SI_AND_PERHAPS_MORE: &str = "valid for SI (and, fig7, SER) as far as the paper says";

/// Those of them that are not serializable, which PolySI does not check. For each, the events at which the
/// transactions of a cycle were invoked: each must come before the next, and the last before the first.
const WRITE_SKEW: &[(&str, &[usize])] = &[
    ("polysi/fig7/20_100_15_10000_0.5_hotspot/hist-00000/history.bincode", &[810, 1806]),
    ("polysi/fig7/20_100_15_10000_0.75_uniform/hist-00000/history.bincode", &[2310, 2912]),
    ("polysi/fig7/20_100_15_1000_0.5_uniform/hist-00000/history.bincode", &[622, 3824, 2430, 816]),
    ("polysi/fig7/20_100_15_2000_0.5_uniform/hist-00000/history.bincode", &[210, 2610]),
];

/// A row of the manifest.
struct Row {
    path: PathBuf,
    name: String,
    model: String,
    expected: String,
}

/// Returns the histories in `tests/histories`.
fn own_rows() -> Vec<Row> {
    let rows = rows(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/histories"),
        include_str!("histories/MANIFEST.tsv"),
    );
    assert_eq!(rows.len(), OWN_HISTORIES);
    rows
}

/// Returns the histories of the corpus.
fn corpus_rows() -> Vec<Row> {
    let folder = std::env::var_os("TRIBUNAL_CORPUS").map(PathBuf::from).filter(|folder| folder.is_dir());
    let folder = folder.expect("TRIBUNAL_CORPUS names the folder that scripts/corpus has filled");
    let rows = rows(&folder, include_str!("corpus.tsv"));
    assert!(rows.len() > 100, "only {} rows", rows.len());
    rows
}

fn rows(folder: &Path, manifest: &str) -> Vec<Row> {
    let row = |line: &str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let [name, _, model, expected] = fields[..4] else { unreachable!() };
        let name = name.to_owned();
        let model = model.to_owned();
        let expected = expected.to_owned();
        Row { path: folder.join(&name), name, model, expected }
    };
    manifest.lines().skip(1).map(row).collect()
}

fn scan(row: &Row, options: &Options, mut visit: impl FnMut(TimedEvent)) -> Format {
    let mut source = formats::open(File::open(&row.path).expect("a file of the manifest exists"))
        .expect("the file is readable");
    let format = Format::detect(source.fill_buf().expect("the file is readable"))
        .unwrap_or_else(|| panic!("{}: unknown format", row.name));
    let mut sequence = Sequence::default();
    let scanned = formats::scan(format, source, options, |line, entry| {
        let admitted = sequence.admit(entry.time, &entry.event);
        admitted.map_err(|source| jsonl::ReadError::Malformed { line, source })?;
        visit(entry);
        Ok(())
    });
    let scanned = scanned.unwrap_or_else(|error| panic!("{}: {error}", row.name));
    assert_eq!(scanned.torn, None, "{}", row.name);
    assert!(sequence.len() > 1, "{} has no events", row.name);
    format
}

/// How a history is checked.
struct CheckSettings {
    model: &'static str,
    options: Options,
    /// Consistency levels with their expected verdicts; `None` if the manifest does not name one.
    levels: Vec<(Option<&'static str>, Option<Verdict>)>,
}

/// The levels of AWDIT and their names here, from the weakest.
const WEAK: [(&str, &str); 3] =
    [("read-committed", "rc-atomic-visibility"), ("read-atomic", "read-atomic"), ("causal", "causal")];

fn check_settings(row: &Row) -> CheckSettings {
    let plain = Options::default();
    let (model, options) = match row.model.as_str() {
        "cas-register init nil (failed cas = observation; read :timed-out = unknown)" => ("register", plain),
        "cas-register init 0 (read nil = value unknown)" => {
            ("register", Options { initial: Some(0), nil_is_unknown: true })
        }
        "kv get/put/append strings, init \"\"" => ("text", plain),
        "list-append" => ("list-append", plain),
        "mutex" => ("mutex", plain),
        "bank" => ("bank", plain),
        "set" => ("set", plain),
        "set-full" => ("set-full", plain),
        other if other.starts_with("rw-register") => ("rw-register", plain),
        other => panic!("no model for {other}"),
    };
    let valid = Some(Verdict::Valid);
    let invalid = Some(Verdict::Invalid);
    let levels = match row.expected.as_str() {
        _ if VACUOUS.contains(&row.name.as_str()) => vec![(None, Some(Verdict::Unknown))],
        "?" => vec![(None, None)],
        "valid" => vec![(None, valid)],
        "invalid" => vec![(None, invalid)],
        "invalid for causal (TCC)" => vec![(Some("causal"), invalid)],
        "invalid for SI" => vec![(Some(SESSION_SI), invalid)],
        SI_AND_PERHAPS_MORE => {
            let skewed = WRITE_SKEW.iter().any(|(name, _)| *name == row.name);
            let serializable = if skewed { invalid } else { valid };
            vec![(Some(SESSION_SI), valid), (Some("serializable"), serializable)]
        }
        expected => {
            let strongest = expected.strip_prefix("strongest level held of RC<RA<CC: ").expect(expected);
            let held = WEAK.iter().position(|(name, _)| *name == strongest).map_or(0, |place| place + 1);
            assert!(held > 0 || strongest == "none", "{expected}");
            let level = |(place, (_, level))| (Some(level), if place < held { valid } else { invalid });
            WEAK.into_iter().enumerate().map(level).collect()
        }
    };
    CheckSettings { model, options, levels }
}

#[test]
fn histories_of_the_repository_have_the_expected_verdicts() {
    let checked = check(&own_rows());
    assert_eq!(checked.values().sum::<usize>(), OWN_HISTORIES);
}

#[test]
#[ignore = "real: needs the corpus of published histories"]
fn histories_of_the_corpus_have_the_expected_verdicts() {
    let rows = corpus_rows();
    for (what, count) in check(&rows).iter() {
        println!("{count:5}  {what}");
    }
}

/// Checks every history, and panics if a verdict differs from the manifest. Returns how many were checked of
/// each kind.
fn check(rows: &[Row]) -> BTreeMap<String, usize> {
    let mut wrong = Vec::new();
    let mut checked: BTreeMap<String, usize> = BTreeMap::new();
    for row in rows {
        let terms = check_settings(row);
        let model = catalog::lookup(terms.model).expect("the corpus names known models");
        let checkers: Vec<_> = terms
            .levels
            .iter()
            .map(|(level, expected)| {
                (
                    model.checker(*level, level.is_none()).expect("the corpus names known levels"),
                    level,
                    expected,
                )
            })
            .collect();
        let mut online: Vec<_> = checkers.iter().map(|(checker, ..)| checkers::online(&**checker)).collect();
        let mut index = 0;
        scan(row, &terms.options, |entry| {
            for checker in online.iter_mut() {
                checker.observe(index, &entry);
            }
            index += 1;
        });
        for (checker, (_, level, expected)) in online.into_iter().zip(&checkers) {
            let report = checker.finish(&Budget::new(Duration::from_secs(60), 1 << 30));
            let level = level.unwrap_or("the model");
            match expected {
                None => println!("{}: {} {}", row.name, report.verdict, report.summary),
                Some(expected) if *expected != report.verdict => wrong.push(format!(
                    "{}: {} for {level}, but the manifest says {}: {}",
                    row.name, report.verdict, row.expected, report.summary
                )),
                Some(_) => {}
            }
        }
        *checked.entry(format!("{}: {}", row.model, row.expected)).or_default() += 1;
    }
    assert!(wrong.is_empty(), "{} wrong:\n{}", wrong.len(), wrong.join("\n"));
    checked
}

/// The reads and writes of a transaction of registers.
type Access = (Vec<(Key, Option<Value>)>, Vec<(Key, Value)>);

/// Returns the transaction that is invoked at an event and completes at the next.
fn access(entries: &[TimedEvent], at: usize) -> Access {
    let (Event::Invoke { call: Call::Txn { mops }, .. }, Event::Complete { outcome, .. }) =
        (&entries[at].event, &entries[at + 1].event)
    else {
        panic!("event {at} invokes no transaction");
    };
    let Outcome::Ok(Reply::Txn(gots)) = outcome else { panic!("event {at} did not succeed") };
    let mut reads = Vec::new();
    let mut writes = Vec::new();
    for (mop, got) in mops.iter().zip(gots) {
        match (mop, got) {
            (Mop::Write { key, value }, _) => writes.push((*key, *value)),
            (Mop::Read { key }, MopResult::Value(value)) => reads.push((*key, *value)),
            other => panic!("{other:?}"),
        }
    }
    (reads, writes)
}

/// Proves the cycles of `WRITE_SKEW` without a checker: each transaction read the initial value of a register
/// that the next one wrote, or wrote a value that the next one read. So none of them can have been the first.
#[test]
#[ignore = "real: needs the corpus of published histories"]
fn histories_with_write_skew_contain_the_cycles_listed() {
    let rows = corpus_rows();
    let mut proven = 0;
    for row in rows {
        let Some((_, events)) = WRITE_SKEW.iter().find(|(name, _)| *name == row.name) else { continue };
        let mut entries = Vec::new();
        scan(&row, &Options::default(), |entry| entries.push(entry));
        let txns: Vec<Access> = events.iter().map(|at| access(&entries, *at)).collect();
        for (place, (reads, writes)) in txns.iter().enumerate() {
            let (later_reads, later_writes) = &txns[(place + 1) % txns.len()];
            let replaced = |key: &Key| later_writes.iter().any(|(written, _)| written == key);
            let missed = reads.iter().any(|(key, value)| value.is_none() && replaced(key));
            let seen = writes.iter().any(|(key, value)| later_reads.contains(&(*key, Some(*value))));
            assert!(missed || seen, "{}: event {} need not come first", row.name, events[place]);
        }
        proven += 1;
    }
    assert_eq!(proven, WRITE_SKEW.len());
}

/// Reads a history; returns the number of events and how reading ended.
fn read(format: Format, source: impl BufRead) -> (usize, String) {
    let mut events = 0;
    let end = formats::scan(format, source, &Options::default(), |_, entry| {
        std::hint::black_box(entry);
        events += 1;
        Ok(())
    });
    (events, end.map_or_else(|error| error.to_string(), |scanned| format!("{:?}", scanned.torn)))
}

#[test]
fn readers_accept_damaged_files_without_panic_and_in_chunks_of_any_size() {
    read_damaged(&own_rows());
}

#[test]
#[ignore = "real: needs the corpus of published histories"]
fn readers_accept_damaged_files_of_the_corpus() {
    read_damaged(&corpus_rows());
}

/// Damages each file at random. Reading it at once and in small chunks must give the same result.
fn read_damaged(rows: &[Row]) {
    for (number, row) in rows.iter().enumerate() {
        let whole = fs::read(&row.path).expect("a file of the manifest exists");
        let format = Format::detect(&whole).expect("its format is known");
        let mut rng = Rng::new(number as u64);
        for _ in 0..4 {
            // The beginning of a file is enough, because readers keep little state.
            let mut bytes = whole[..whole.len().min(20_000)].to_vec();
            for _ in 0..rng.below(4) {
                if bytes.is_empty() {
                    break;
                }
                let at = rng.below(bytes.len() as u64) as usize;
                match rng.below(3) {
                    0 => bytes[at] = rng.bits() as u8,
                    1 => bytes.insert(at, b"[]{}()\"\\#:;,-\n0"[rng.below(15) as usize]),
                    _ => drop(bytes.drain(at..(at + 40).min(bytes.len()))),
                }
            }
            let at_once = read(format, &bytes[..]);
            assert_eq!(at_once, read(format, BufReader::with_capacity(7, &bytes[..])), "{}", row.name);
        }
    }
}
