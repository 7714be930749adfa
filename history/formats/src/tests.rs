use super::*;
use crate::syntax::lexer;
use history::{Event, History, Rng, text};
use std::io;

mod encodings;
mod logs;
mod pieces;

pub(super) fn read_as(
    format: Format,
    parsed: &[u8],
    options: &Options,
) -> Result<(History, Scanned), ReadError> {
    let mut history = History::new();
    let scanned = scan(format, parsed, options, |line, entry| {
        history.push(entry.time, entry.event).map_err(|source| ReadError::Malformed { line, source })
    })?;
    Ok((history, scanned))
}

/// Reads a valid file without options.
pub(super) fn read_valid(format: Format, file: &[u8]) -> (History, Scanned) {
    read_as(format, file, &Options::default())
        .unwrap_or_else(|error| panic!("{}: {error}", String::from_utf8_lossy(file)))
}

/// Returns the EDN that the writer makes of these events.
pub(super) fn written_edn(events: impl IntoIterator<Item = Event>) -> String {
    let mut edn = Edn::new(Vec::new());
    for event in events {
        edn.add(&TimedEvent { time: history::Time(1), event }).unwrap();
    }
    String::from_utf8(edn.finish().unwrap()).unwrap()
}

pub(super) fn shown(history: &History) -> String {
    history.ops().map(|op| text::show(&op)).collect::<Vec<_>>().join("; ")
}

/// Returns the error for a file that cannot be read.
pub(super) fn error_of(format: Format, file: &[u8]) -> String {
    read_as(format, file, &Options::default()).expect_err("the file is invalid").to_string()
}

/// Detects the format of a file, reads it and returns its history in the compact notation.
fn parsed(file: &str) -> String {
    let format = Format::detect(file.as_bytes()).expect("its format is detected");
    shown(&read_valid(format, file.as_bytes()).0)
}

#[test]
fn knossos_registers() {
    let file = "; a comment\n[{:process 4, :type :invoke, :f :write, :value 2}\n\
                {:type :info, :f :start, :process :nemesis, :time 5}\n\
                {:process 6, :type :invoke, :f :read, :value nil, :time 9} #_{:left :out}\n\
                {:process 4, :type :ok, :f :write, :value 2}\n\
                {:process 6, :type :ok, :f :read, :value 2 :node \"n1\"}\n\
                #jepsen.history.Op{:process 4, :type :invoke, :f :cas, :value [2 3]}\n\
                {:process 4, :type :info, :f :cas, :value :timed-out}]";
    assert_eq!(parsed(file), "p4:w k0 2[0,2]; p6:r k0 2[1,3]; p4:cas k0 (2,3)[4,?]");
}

#[test]
fn objects_named_by_their_values() {
    let file = "{:process 0, :type :invoke, :f :write, :value [7 2]}\n\
                {:process 1, :type :invoke, :f :read, :value [7 nil]}\n\
                {:process 0, :type :ok, :f :write, :value [7 2]}\n\
                {:process 1, :type :ok, :f :read, :value [7 2]}\n\
                {:process 0, :type :invoke, :f :cas, :value [8 [nil 2]]}\n\
                {:process 0, :type :fail, :f :cas, :value [8 [nil 2]], :error :precondition}";
    assert_eq!(parsed(file), "p0:w k7 2[0,2]; p1:r k7 2[1,3]; p0:cas k8 (nil,2)[4,5]!");
}

#[test]
fn transactions_over_lists_and_registers() {
    let lists = "{:process 1, :type :invoke, :value [[:r 3 nil] [:append 2 4]]}\n\
                 {:process 1, :type :ok, :value [[:r 3 nil] [:append 2 4]]}\n\
                 {:process 1, :type :invoke, :f :txn, :value [[:r 2 nil]]}\n\
                 {:process 1, :type :ok, :f :txn, :value [[:r 2 [4 5]]]}";
    assert_eq!(parsed(lists), "p1:[rk3[] ak2=4][0,1]; p1:[rk2[4,5]][2,3]");
    let registers = r#"[{"type":"invoke","f":"txn","value":[["w","x",2]],"process":0,"index":1},
        {"type":"ok","f":"txn","value":[["w","x",2]],"process":0,"index":2},
        {"type":"invoke","f":"txn","value":[["r","x",null]],"process":0,"index":3},
        {"type":"fail","f":"txn","value":[["r","x",null]],"process":0,"index":4}]"#;
    assert_eq!(parsed(registers), "p0:[wk0=2][0,1]; p0:[rk0?][2,3]!");
}

#[test]
fn lists_of_integers_may_have_any_separators() {
    let parse_list = |list: &str| {
        let call = "{:type :invoke, :process 0, :f :txn, :value [[:r 1 nil] [:append 1 0]]}";
        let ok = format!("{{:type :ok, :process 0, :f :txn, :value [[:r 1 {list}] [:append 1 0]]}}");
        let read = read_as(Format::Edn, format!("{call}\n{ok}").as_bytes(), &Options::default());
        read.map(|(history, _)| shown(&history)).map_err(|error| error.to_string())
    };
    let plain = parse_list("[1 20 -3 4 9223372036854775807 -9223372036854775808 5]").unwrap();
    assert!(plain.contains("[1,20,-3,4,9223372036854775807,-9223372036854775808,5]"), "{plain}");
    for list in [
        "[1,20,-3,4,9223372036854775807,-9223372036854775808,5]",
        "[ 1  20 -3 4N +9223372036854775807 ; and so on\n -9223372036854775808 5 ]",
        "(1\n20\t-3 #_6 4 #_ 7 9223372036854775807N -9223372036854775808 5)",
        "[01 0020 -3 00000000000000000000004 9223372036854775807 -9223372036854775808 5 #_8]",
    ] {
        assert_eq!(parse_list(list).as_ref(), Ok(&plain), "{list}");
    }
    for garbled in ["[1 2 3:x]", "[1 2 0x3]", "[1 2\u{1} 3]", "[1 2.3.4]"] {
        assert!(parse_list(garbled).is_err(), "{garbled}: {:?}", parse_list(garbled));
    }
}

#[test]
fn sets_counters_banks_queues_and_locks() {
    for (ops, expected) in [
        ("add 1 1; read nil [1 0]", "p0:add k0 1[0,1]; p0:r k0 {1,0}[2,3]"),
        ("add [3 1] [3 1]; read [3 nil] [3 #{1}]", "p0:add k3 1[0,1]; p0:r k3 {1}[2,3]"),
        ("add [3 1] [3 1]; read [3 nil] [1]", "p0:add k3 1[0,1]; p0:r k3 {1}[2,3]"),
        ("add 5 5; read nil 5", "p0:inc k0 5[0,1]; p0:count k0 5[2,3]"),
        (
            "read nil {0 95, 1 105}; transfer {:from 0 :to 1 :amount 5} nil",
            "p0:balances{k0:95,k1:105}[0,1]; p0:move k0 k1 5[2,3]",
        ),
        (
            "enqueue 1 1; dequeue nil 1; drain nil [2 3]; dequeue nil nil",
            "p0:enq k0 1[0,1]; p0:deq k0 1[2,3]; p0:drain k0 [2,3][4,5]; p0:deq k0 ∅[6,7]",
        ),
        (
            "acquire nil nil; release nil nil; acquire [2 nil] [2 7]",
            "p0:acq k0[0,1]; p0:rel k0[2,3]; p0:acq k2@7[4,5]",
        ),
        (
            "send [[:send 0 5]] [[:send 0 [9 5]]]; poll [[:poll]] [[:poll {0 [[9 5]]}]]",
            "p0:[sk0=5@9][0,1]; p0:[poll{k0@9:5}][2,3]",
        ),
    ] {
        let record = |op: &str| {
            let (f, values) = op.trim().split_once(' ').unwrap();
            let middle = values.match_indices(' ').map(|(at, _)| at).find(|at| {
                let depth = |text: &str| {
                    text.matches(['[', '{']).count() as i64 - text.matches([']', '}']).count() as i64
                };
                depth(&values[..*at]) == 0
            });
            let (invocation, result) = values.split_at(middle.unwrap());
            format!(
                "{{:process 0 :type :invoke :f :{f} :value {invocation}}}{{:process 0 :type :ok :f :{f} :value {result}}}\n"
            )
        };
        assert_eq!(parsed(&ops.split(';').map(record).collect::<String>()), expected);
    }
}

#[test]
fn reads_of_texts_are_split_into_the_appended_strings() {
    let line = |kind: &str, f: &str, value: &str| {
        format!("{{:process 0, :type :{kind}, :f :{f}, :key \"7\", :value {value}}}\n")
    };
    let both = |f: &str, value: &str| line("invoke", f, value) + &line("ok", f, value);
    let start = both("append", "\"x 0 y\"") + &both("put", "\"x 1 y\"");
    let file = start.clone() + &line("invoke", "get", "nil") + &line("ok", "get", "\"x 1 yx 0 y\"");
    assert_eq!(parsed(&file), "p0:app k0 0[0,1]; p0:w k0 1[2,3]; p0:r k0 {1,0}[4,5]");
    let torn = start.clone() + &line("invoke", "get", "nil") + &line("ok", "get", "\"x 1 yx 0\"");
    assert_eq!(parsed(&torn), "p0:app k0 0[0,1]; p0:w k0 1[2,3]; p0:r k0 {1,2}[4,5]");
    let alike = start + &both("append", "\"x 0 y!\"");
    let error = error_of(Format::Edn, alike.as_bytes());
    assert!(error.contains("line 5") && error.contains("is a prefix of the other"), "{error}");
}

#[test]
fn jepsen_logs() {
    let file = "INFO  jepsen.core - Running test\nINFO  jepsen.util - 0\t:invoke\t:cas\t[3 0]\n\
                INFO  jepsen.util - :nemesis\t:info\t:start\tnil\nINFO  jepsen.util - 0\t:fail\t:cas\t[3 0]\nINFO \n";
    let (history, scanned) = read_valid(Format::Log, file.as_bytes());
    assert_eq!((shown(&history).as_str(), scanned.skipped), ("p0:cas k0 (3,0)[0,1]!", 1));
    assert_eq!(Format::detect(file.lines().nth(1).unwrap().as_bytes()), Some(Format::Log));
}

#[test]
fn sessions_without_time() {
    let plume = "w(0,0,0,0)\nr(0,0,1,1)\nr(1,0,1,1)\nw(1,5,2,-1)\nw(1,6,2,2)\n";
    // A transaction ends when the next one of its session begins, or the file ends.
    assert_eq!(parsed(plume), "p0:[wk1=5][0,1]!; p1:[wk0=0][2,3]; p2:[rk0=0 rk1=nil][4,5]; p0:[wk1=6][6,7]");
    let awdit = "r 0 0\n-----\nw 1 1\n=====\nr 1 1\nw 0 0";
    assert_eq!(parsed(awdit), "p0:[rk0=0][0,1]; p0:[wk1=1][2,3]; p1:[rk1=1 wk0=0][4,5]");
    let bytes = dbcop_sample();
    assert_eq!(Format::detect(&bytes), Some(Format::Dbcop));
    let (history, scanned) = read_valid(Format::Dbcop, &bytes);
    assert_eq!(shown(&history), "p0:[rk3=nil wk4=9][0,1]; p1:[wk3=8][2,3]!");
    assert_eq!(scanned.torn, None);
    for cut in 48..bytes.len() {
        // The missing transactions may have written values that others read.
        let error = error_of(Format::Dbcop, &bytes[..cut]);
        assert!(error.contains("in the middle of a session"), "{cut}: {error}");
    }
}

fn dbcop_sample() -> Vec<u8> {
    let mut bytes = Vec::new();
    let number = |bytes: &mut Vec<u8>, number: u64| bytes.extend_from_slice(&number.to_le_bytes());
    let string = |bytes: &mut Vec<u8>, text: &str| {
        bytes.extend_from_slice(&(text.len() as u64).to_le_bytes());
        bytes.extend_from_slice(text.as_bytes());
    };
    let event = |bytes: &mut Vec<u8>, write: u8, key: u64, value: u64, success: u8| {
        bytes.push(write);
        bytes.extend_from_slice(&key.to_le_bytes());
        bytes.extend_from_slice(&value.to_le_bytes());
        bytes.push(success);
    };
    for n in [0, 2, 5, 1, 3] {
        number(&mut bytes, n);
    }
    for text in ["Dgraph", "2022", "2023"] {
        string(&mut bytes, text);
    }
    for n in [2, 1, 3] {
        number(&mut bytes, n);
    }
    event(&mut bytes, 0, 3, 0, 1);
    event(&mut bytes, 1, 4, 9, 1);
    event(&mut bytes, 0, 4, 0, 0);
    bytes.push(1);
    for n in [1, 1] {
        number(&mut bytes, n);
    }
    event(&mut bytes, 1, 3, 8, 1);
    bytes.push(0);
    bytes
}

#[test]
fn options_for_registers_apply() {
    let file = "{:process 0 :type :invoke :f :read}{:process 0 :type :ok :f :read :value nil}\
                {:process 0 :type :invoke :f :read}{:process 0 :type :ok :f :read :value 3}";
    let claimed = Options { initial: Some(3), nil_is_unknown: true };
    let (history, _) = read_as(Format::Edn, file.as_bytes(), &claimed).unwrap();
    assert_eq!(shown(&history), "p4294967295:w k0 3[0,1]; p0:r k0 ?[2,3]!; p0:r k0 3[4,5]");
}

#[test]
fn nil_may_be_an_unknown_result_of_any_read() {
    for (change, value, read, last, unknown, known) in [
        ("write", "1", "read", "1", "r k0 ?[2,3]!; p0:r k0 1", "r k0 nil[2,3]; p0:r k0 1"),
        ("add", "1", "read", "[1]", "r k0 {?}[2,3]!; p0:r k0 {1}", "r k0 {}[2,3]; p0:r k0 {1}"),
        ("append", "1", "read", "[1]", "r k0 {?}[2,3]!; p0:r k0 {1}", "r k0 {}[2,3]; p0:r k0 {1}"),
        ("enqueue", "1", "dequeue", "1", "deq k0 ∅[2,3]; p0:deq k0 1", "deq k0 ∅[2,3]; p0:deq k0 1"),
    ] {
        let call = |f: &str, value: &str, result: &str| {
            format!(
                "{{:process 0 :type :invoke :f :{f} :value {value}}}{{:process 0 :type :ok :f :{f} :value {result}}}"
            )
        };
        let file = call(change, value, value) + &call(read, "nil", "nil") + &call(read, "nil", last);
        for (nil_is_unknown, expected) in [(true, unknown), (false, known)] {
            let options = Options { initial: None, nil_is_unknown };
            let (history, _) = read_as(Format::Edn, file.as_bytes(), &options).unwrap();
            let shown = shown(&history);
            assert!(shown.contains(&format!("[0,1]; p0:{expected}[4,5]")), "{nil_is_unknown}: {shown}");
        }
    }
}

#[test]
fn invalid_records_are_rejected_with_their_line() {
    let w = |process: u32, kind: &str, value: &str| {
        format!("{{:process {process}, :type :{kind}, :f :write, :value {value}}}\n")
    };
    let r = |kind: &str, key: &str| format!("{{:process 9, :type :{kind}, :f :write, :value [{key} 1]}}\n");
    let keyed_read = |answer: &str| {
        let read =
            |kind: &str, value: &str| format!("{{:process 1 :type :{kind} :f :read :value {value}}}\n");
        read("invoke", "[3 nil]") + &read("ok", answer) + &w(2, "invoke", "1")
    };
    for (file, line, why) in [
        (w(1, "invoke", "1") + &w(1, "invoke", "2"), 2, "while its call of line 1 is open"),
        (w(0, "invoke", "1") + &w(1, "ok", "1"), 2, "never made"),
        (w(1, "invoke", "1") + &w(1, "info", "1") + &w(1, "ok", "1"), 3, "never made, or completed already"),
        (w(1, "invoke", "1") + &w(1, "ok", "2"), 2, "names another call: write k0 2"),
        (r("invoke", "1") + &r("ok", "\"1\""), 2, "key \"1\" is a string, but key 1 before it is an integer"),
        (keyed_read("[4 1]"), 2, "another object"),
        (keyed_read("1"), 2, "does not name the object"),
        (w(1, "invoke", "1") + "{:type :invoke}", 2, "no :process"),
        (w(1, "invoke", "1") + "{:process 2}", 2, "no :type"),
        (w(1, "invoke", "1") + "{:process 2, :type}", 2, "a key without a value"),
        (w(1, "invoke", "1") + "garbage", 2, "a record is a map"),
        (w(1, "invoke", "1") + &w(2, "invoked", "2"), 2, "there is no type"),
        (w(1, "invoke", "1") + "{:process 2 :type :invoke :f :frob}", 2, "no function \"frob\""),
        (format!("[{}] []", w(1, "invoke", "1")), 2, "after the end"),
        (w(1, "invoke", "1") + &"[".repeat(200_000), 2, "a record is a map"),
        (w(1, "invoke", "1") + "{:a " + &"[".repeat(200_000), 2, "nested more than"),
        (
            w(1, "invoke", "1")
                + "{:index 4 :process :nemesis :type :info}{:index 4 :process :nemesis :type :info}",
            2,
            "does not ascend",
        ),
        (w(1, "invoke", "9") + &w(2, "invoke", "\"8\""), 2, "is a string, but value 9"),
    ] {
        let error = error_of(Format::Edn, file.as_bytes());
        assert!(error.contains(&format!("line {line}")) && error.contains(why), "{file:.200}: {error}");
    }
}

#[test]
fn torn_files_are_read_up_to_their_end() {
    let whole = "[{:process 1, :type :invoke, :f :write, :value \"a\\\"b\"}\n{:process 1, :type :ok, :f :write, :value \"a\\\"b\"}]";
    for cut in 1..=whole.len() {
        let (history, scanned) = read_as(Format::Edn, &whole.as_bytes()[..cut], &Options::default())
            .unwrap_or_else(|error| match error {
                ReadError::Alien { .. } => {
                    (History::new(), Scanned { torn: Some(Torn { line: 1, bytes: 0 }), ..Scanned::default() })
                }
                other => panic!("{cut}: {other}"),
            });
        assert_eq!(scanned.torn.is_none(), cut == whole.len(), "{cut}");
        assert!(history.len() <= 2);
    }
}

#[test]
fn packed_files_are_unpacked() {
    let plain = "A:w1[0,1]";
    let gzip = encodings::packed(plain.as_bytes());
    let zstd =
        ruzstd::encoding::compress_to_vec(plain.as_bytes(), ruzstd::encoding::CompressionLevel::Fastest);
    for packed in [gzip.clone(), zstd.clone(), plain.as_bytes().to_vec()] {
        let mut unpacked = String::new();
        open(&packed[..]).unwrap().read_to_string(&mut unpacked).unwrap();
        assert_eq!(unpacked, plain);
    }
    for packed in [gzip, zstd] {
        for cut in 4..packed.len() {
            let read = open(&packed[..cut]).and_then(|mut source| source.read_to_string(&mut String::new()));
            assert!(read.is_err(), "torn at {cut}");
        }
    }
}

/// A source that returns a few bytes at a time.
struct SlowReader<'b> {
    bytes: &'b [u8],
    rng: Rng,
}

impl Read for SlowReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = (1 + self.rng.below(7) as usize).min(self.bytes.len()).min(into.len());
        into[..count].copy_from_slice(&self.bytes[..count]);
        self.bytes = &self.bytes[count..];
        Ok(count)
    }
}

fn samples() -> Vec<(Format, Vec<u8>)> {
    let edn = "[{:process 4, :type :invoke, :f :read, :value [1 nil]} {:process 4, :type :ok, :f :read, :value [1 2]}\n\
               #op{:process 4, :type :invoke, :f :txn, :value [[:r 1 nil] [:append 2 3]], :error #{\\a \"\\\"x\"}}\n\
               {:process 4, :type :ok, :f :txn, :value [[:r 1 [5 6]] [:append 2 3]]}]";
    let json = r#"{"process":4,"type":"invoke","f":"txn","value":[["r","x",null],["w","y",-3]]}
        {"process":4,"type":"ok","f":"txn","value":[["r","x",17],["w","y",-3]],"time":1.5e3}"#;
    let jsonl = "{\"tribunal_history\":1}\n{\"time\":2000,\"event\":{\"invoke\":{\"process\":0,\"node\":1,\"call\":{\"read\":{\"key\":3}}}}}\n";
    vec![
        (Format::Edn, edn.into()),
        (Format::Json, json.into()),
        (Format::Jsonl, jsonl.into()),
        (
            Format::Log,
            "INFO  jepsen.util - 0\t:invoke\t:cas\t[3 0]\nINFO  jepsen.util - 0\t:ok\t:cas\t[3 0]\n".into(),
        ),
        (Format::Plume, "w(0,0,0,0)\nr(0,0,1,1)\nr(1,0,1,-1)\n".into()),
        (Format::Awdit, "r 0 0\n-----\nw 1 1\n=====\nr 1 1\nw 0 0".into()),
        (Format::Dbcop, dbcop_sample()),
        (Format::Compact, "A:wx1[0,1]; B:[ax1 rx1,2][2,3]; T1: rx [4,?]".into()),
    ]
}

fn outcome(format: Format, source: impl BufRead) -> String {
    let mut lines = String::new();
    let end = scan(format, source, &Options::default(), |line, entry| {
        lines += &format!("{line} {entry:?}\n");
        Ok(())
    });
    lines + &end.map_or_else(|error| error.to_string(), |scanned| format!("{:?}", scanned.torn))
}

#[test]
fn readers_never_panic_and_do_not_depend_on_chunk_sizes() {
    for (format, sample) in samples() {
        assert_eq!(Format::detect(&sample), Some(format), "{format}");
        for seed in 0..600 {
            let mut rng = Rng::new(seed);
            let mut bytes = sample.clone();
            for _ in 0..rng.below(4) {
                let at = rng.below(bytes.len() as u64) as usize;
                match rng.below(4) {
                    0 => bytes[at] = rng.bits() as u8,
                    1 => bytes.insert(at, b"[]{}()\"\\#:;,-\n0"[rng.below(15) as usize]),
                    2 => drop(bytes.drain(at..(at + 1 + rng.below(9) as usize).min(bytes.len()))),
                    _ => bytes.truncate(at + 1),
                }
                bytes.extend(if bytes.is_empty() { Some(b' ') } else { None });
            }
            let at_once = outcome(format, &bytes[..]);
            let dribble = SlowReader { bytes: &bytes, rng: Rng::new(seed) };
            let dribbled = outcome(format, io::BufReader::with_capacity(3, dribble));
            assert_eq!(at_once, dribbled, "{format} {seed}: {}", String::from_utf8_lossy(&bytes));
            let _ = Format::detect(&bytes);
        }
    }
}

#[test]
fn random_bytes_are_rejected_by_every_reader() {
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let bytes: Vec<u8> = (0..rng.below(300)).map(|_| rng.bits() as u8).collect();
        for format in Format::ALL {
            let mut events = 0;
            let end = scan(format, &bytes[..], &Options::default(), |_, _| {
                events += 1;
                Ok(())
            });
            // A reader may take a file without a line end for a record that was cut off.
            let is_rejected =
                end.is_err() || bytes.is_empty() || end.is_ok_and(|scanned| scanned.torn.is_some());
            assert!(is_rejected && events == 0, "{format}, seed {seed}: {events} events in {bytes:?}");
        }
    }
}

#[test]
fn written_edn_is_read_back() {
    for parsed in [
        "p0:w k1 5[0,1]; p1:r k1 5[2,3]; p2:cas k2 (nil,6)[4,?]; p3:cas k2 (1,6)[5,6]!",
        "p0:[rk0[1,2] ak1=3][0,1]; p1:[rk2? ak0=7][2,?]; p2:[ak0=1][3,4]!",
        "p0:[wk0=1 rk1=nil][0,1]; p1:[rk0?][2,?]",
        "p0:add k0 1[0,1]; p1:r k0 {1,2}[2,3]; p1:rem k0 1[4,5]; p1:has k0 1 no[6,7]",
        "p0:inc k3 -5[0,1]; p1:count k3 -5[2,3]",
        "p0:enq k3 -5[0,1]; p1:deq k3 ∅[2,3]; p1:drain k3 [4,5][4,5]",
        "p0:acq k3@8[0,1]; p1:acq k3[2,3]; p1:rel k3[4,5]; p1:id k9 3[6,7]",
        "p0:acq k3 for 500@8[0,1]; p1:acq k3 for 20[2,3]!; p0:acq k3 for 500[4,?]",
        "p0:balances{k0:95,k1:105}[0,1]; p0:move k0 k1 5[2,3]",
        "p0:watch k3@17{18:8,19:9}[0,1]; p0:guard k9 1@3[2,3]; p0:leader n3@7[4,5]; p0:leader nil@8[6,7]",
        "p0:subscribe [k0,k1][0,1]; p0:[sk0=5@9 sk1=6 poll{k0@9:5,k0@10:7,k1@3:9}][2,3]; p1:[sk0=6 poll?][4,?]",
    ] {
        let history = text::parse(parsed).unwrap();
        let edn = written_edn(history.entries().iter().map(|entry| entry.event.clone()));
        assert_eq!(self::parsed(&edn), parsed, "{edn}");
    }
}

#[test]
fn texts_with_any_characters_are_written_and_read_back() {
    use history::{Call, FailReason, Key, NodeId, Outcome, ProcessId, UnknownReason, Value};
    let node = NodeId(1);
    let process = ProcessId(0);
    let text = "\u{1b}[31mé 😀\u{200b}\u{7f}\0 \"a\\b\"\r\n\tend";
    let outcomes = [
        Outcome::Fail(FailReason::Other(text.to_owned())),
        Outcome::Unknown(UnknownReason::Other(text.to_owned())),
    ];
    let mut events = vec![Event::Died { node, how: text.to_owned() }];
    for outcome in outcomes.clone() {
        events.push(Event::Invoke { process, node, call: Call::Write { key: Key(0), value: Value(1) } });
        events.push(Event::Complete { process, outcome });
    }
    let written = written_edn(events);
    assert!(!written.contains("\\u{") && written.lines().count() == 5, "{written}");
    let (again, _) = read_valid(Format::Edn, written.as_bytes());
    assert!(again.ops().map(|op| op.outcome).eq(&outcomes), "{written}");
}

#[test]
fn escaped_characters_are_those_that_they_stand_for() {
    let mut tape = lexer::Tape::default();
    for (escaped, plain) in [
        (r"\u0041\u00e9x", "Aéx"),
        (r"\ud83d\ude00", "😀"),
        (r"a\uD83D\uDE00\uD83D\uDE01\u0041", "a😀😁A"),
        // Unpaired surrogates.
        (r"\ud83d", r"\ud83d"),
        (r"\ud83d\u0041", r"\ud83dA"),
        (r"\ude00\ud83d\ude00", r"\ude00😀"),
        (r"\ud83d\\ude00", r"\ud83d\ude00"),
    ] {
        for syntax in [lexer::Syntax::Edn, lexer::Syntax::Json] {
            tape.parse_form(format!("\"{escaped}\"").as_bytes(), syntax).unwrap();
            assert_eq!(tape.text(0).as_deref(), Ok(plain), "{escaped}");
        }
    }
    tape.parse_form(r#""\ud83d\u00eé""#.as_bytes(), lexer::Syntax::Json).unwrap();
    assert!(tape.text(0).is_err());
}

#[test]
fn a_ledger_is_written_and_read_back() {
    use history::ledger::{LogPage, Record, Step};
    use history::{Call, NodeId, Outcome, ProcessId, Reply, Time, UnknownReason, Value};
    let node = NodeId(2);
    let step = Step::Began(vec![NodeId(1), node]);
    let records = vec![Record { node, txn: Value(7), attempt: 1, step, time: Some(Time(5)) }];
    let page = LogPage { node, records, more: true };
    let call = Call::Ledger { after: 3 };
    let edn = written_edn([
        Event::Invoke { process: ProcessId(0), node, call: call.clone() },
        Event::Complete { process: ProcessId(0), outcome: Outcome::Ok(Reply::Ledger(page.clone())) },
        Event::Invoke { process: ProcessId(0), node, call: call.clone() },
        Event::Complete { process: ProcessId(0), outcome: Outcome::Unknown(UnknownReason::Timeout) },
    ]);
    let (again, _) = read_valid(Format::Edn, edn.as_bytes());
    let operations: Vec<(&Call, &Outcome)> = again.ops().map(|op| (op.call, op.outcome)).collect();
    let unknown = Outcome::Unknown(UnknownReason::Timeout);
    assert_eq!(operations, [(&call, &Outcome::Ok(Reply::Ledger(page))), (&call, &unknown)]);
}

#[test]
fn timestamps_of_transactions_are_read_and_written() {
    let file = "{:process 0, :type :invoke, :f :txn, :value [[:w 1 2]]}\n\
                {:process 1, :type :invoke, :f :txn, :value [[:r 1 nil]], :commit-ts 3}\n\
                {:process 0, :type :ok, :f :txn, :value [[:w 1 2]], :start-ts 5, :commit-ts 9}\n\
                {:process 1, :type :ok, :f :txn, :value [[:r 1 2]], :start-ts nil, :commit-ts 10}\n\
                {:process 0, :type :invoke, :f :txn, :value [[:r 1 nil]]}\n\
                {:process 0, :type :fail, :f :txn, :value [[:r 1 nil]], :commit-ts 11}";
    let (history, _) = read_valid(Format::Edn, file.as_bytes());
    let stamps = |history: &History| -> Vec<(usize, String)> {
        let events = history.entries().iter().map(|entry| &entry.event).enumerate();
        let stamps = events.filter(|(_, event)| matches!(event, Event::Stamped { .. }));
        stamps.map(|(at, event)| (at, event.to_string())).collect()
    };
    let parsed = [(2, "p0 ← timestamps 5 to 9".to_owned()), (4, "p1 ← timestamp 10".to_owned())];
    assert_eq!(stamps(&history), parsed);
    let mut edn = Edn::new(Vec::new());
    for entry in history.entries().iter() {
        edn.add(entry).unwrap();
    }
    let (again, _) = read_valid(Format::Edn, &edn.finish().unwrap()[..]);
    assert_eq!((stamps(&again), shown(&again)), (parsed.to_vec(), shown(&history)));
    for other in ["-1", "1.5", ":soon"] {
        let file = file.replace(":commit-ts 9", &format!(":commit-ts {other}"));
        let (history, _) = read_valid(Format::Edn, file.as_bytes());
        assert_eq!(stamps(&history), [(3, "p1 ← timestamp 10".to_owned())], "{other}");
    }
}

#[test]
fn errors_name_the_place_in_the_file() {
    let written = r#"{"events":[["w",0,1]],"committed":true}"#;
    for (format, file, error) in [
        (Format::Compact, "A:wx1 # not B\nB:wx2\nB", "line 3 is invalid: cannot parse \"B\""),
        (Format::Compact, "A:wx1[0,1]\n\nA:wx1[0,1]", "line 3 is invalid: "),
        (Format::Compact, "A:wx1[0,3]; B:rx1[4,5]\nA:wx2[1,2]", "line 2 is invalid: "),
        (
            Format::Dbcop,
            &format!("[[\n{written},\n\n{}]]", written.replace("0,1", "0,null")),
            "line 4 is invalid: transaction 2 of the file: a write has no version",
        ),
        (
            Format::Dbcop,
            &format!("[[\n{written},\n{}]]", written.replace("\"w\"", "\"x\"")),
            "line 3 is invalid: an event is {\"Read\"",
        ),
        (
            Format::Json,
            r#"[{"process":0,"type":"invoke","f":"read"},{"process":0,"type":"of"}]"#,
            "line 1 is invalid: record 1: there is no type \"of\"",
        ),
        (
            Format::Json,
            r#"[{"process":0,"type":"invoke","f":"read"},{"process":0,"type"}]"#,
            "line 1 is invalid: record 1: a map has a key without a value",
        ),
        (
            Format::Edn,
            "{:process 0 :type :invoke :f :read} {:process 1 :type :invoke :f :read}\n{:process 0 :type :invoke :f :read}",
            "line 2 has an impossible event: record 2: p0 makes a call while its call of line 1 is open",
        ),
        (
            Format::Edn,
            "{:process 0 :type :invoke :f :read}\n{:process 0 :type :invoke :f :read}",
            "line 2 has an impossible event: p0 makes a call while",
        ),
        (Format::Dbcop, &format!("[[{written}]"), "line 1 is invalid: EOF while parsing a list at column "),
    ] {
        let found = error_of(format, file.as_bytes());
        assert!(found.starts_with(error), "{file}: {found}");
    }
    let mut binary = dbcop_sample();
    binary.truncate(binary.len() - 3);
    assert!(error_of(Format::Dbcop, &binary).starts_with("the file is invalid: it ends after "));
}

#[test]
fn all_frames_of_a_zstd_file_are_read() {
    let packed = |text: &str| {
        ruzstd::encoding::compress_to_vec(text.as_bytes(), ruzstd::encoding::CompressionLevel::Fastest)
    };
    let metadata = [0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3];
    let file =
        [&metadata[..], &packed("one\n"), &packed(""), &metadata, &packed("two\n"), &metadata].concat();
    let unpacked = |file: &[u8]| {
        let mut text = String::new();
        open(file).and_then(|mut source| source.read_to_string(&mut text)).map(|_| text)
    };
    assert_eq!(unpacked(&file).unwrap(), "one\ntwo\n");
    assert!(unpacked(&file[..file.len() - 1]).is_err(), "the last frame is incomplete");
    assert!(unpacked(&[&file[..], b"x"].concat()).is_err(), "something else follows");
}
