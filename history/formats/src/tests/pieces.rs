//! Tests that a file has the same content however it is divided into pieces.

use super::encodings::{packed, utf16};
use super::*;
use history::Time;
use history::pieces::{Parallel, PieceSource, Sequential};
use std::cell::Cell;

/// Parts of a record that look like the beginning or the end of one.
const EDN_FIELDS: [&str; 8] = [
    "",
    ", :error [{:a 1} {:b {:c 2}}, {:d 3}]",
    ", :node \"x} {:type :ok}\n{\\\" \\\\\"",
    " ; } {:type :ok\n",
    "\n  :set #{1 #{2}}\n\n",
    ", :error #_{:left :out} {:a \\{ :b #inst \"}\"}",
    ", :list ({} {} [{}{}])",
    ", :time 7",
];
const JSON_FIELDS: [&str; 6] = [
    "",
    r#","error":[{"a":1}, {"b":{"c":2}},{"d":3}]"#,
    r#","node":"x}, {\"type\":\"ok\"} {\\""#,
    "\n ,\n \"map\" : { } ",
    r#","list":[{},{},[{}, {}]]"#,
    r#","time":7"#,
];

fn pick<'s>(rng: &mut Rng, from: &[&'s str]) -> &'s str {
    from[rng.below(from.len() as u64) as usize]
}

/// Returns a random operation on a register: its process, and its two records as type, function and value.
fn operation(rng: &mut Rng) -> (u64, [(&'static str, &'static str, String); 2]) {
    let process = rng.below(4);
    let value = rng.below(300);
    match rng.below(2) {
        0 => (process, ["invoke", "ok"].map(|kind| (kind, "write", value.to_string()))),
        _ => (process, [("invoke", "read", "nil".to_owned()), ("ok", "read", value.to_string())]),
    }
}

fn records(rng: &mut Rng, format: Format) -> String {
    let (open, close) = [("", ""), ("[", "]"), (" ( ", ")\n")][rng.below(3) as usize];
    let separators: &[&str] = match format {
        Format::Edn => &["\n", "\n", "", "\n\n", " , ", "\n; } {:a 1}\n"],
        _ => &["\n", "\n", "", ",", ",\n", " , "],
    };
    // Most files have the same separator everywhere.
    let usual = pick(rng, separators);
    let mixed = rng.coin(0.2);
    let mut text = open.to_owned();
    for _ in 0..rng.below(20) {
        let (process, records) = operation(rng);
        for (kind, f, value) in records {
            text += &match format {
                Format::Edn => {
                    let tag = pick(rng, &["", "", "#op", "#op "]);
                    let field = pick(rng, &EDN_FIELDS);
                    format!("{tag}{{:process {process} :type :{kind}{field} :f :{f} :value {value}}}")
                }
                _ => {
                    let field = pick(rng, &JSON_FIELDS);
                    let value = value.replace("nil", "null");
                    format!(
                        "{{\"process\":{process},\"type\":\"{kind}\"{field},\"f\":\"{f}\",\"value\":{value}}}"
                    )
                }
            };
            text += if mixed { pick(rng, separators) } else { usual };
        }
    }
    text + close
}

fn log(rng: &mut Rng) -> String {
    let before = pick(rng, &["", "INFO  jepsen.util - ", "\u{1b}[34mINFO\u{1b}[0m [w] jepsen.util: "]);
    let mut text = String::new();
    for _ in 0..rng.below(20) {
        let (process, records) = operation(rng);
        for (kind, f, value) in records {
            let value = if rng.coin(0.1) { format!("[1\n  {value}]") } else { value };
            text += &format!("{before}{process}\t:{kind}\t:{f}\t{value}\n");
        }
        text += pick(rng, &["", "", "\n", "INFO jepsen.core: hello\n", "\tat x {\n", "\r\r\n", "progress\r"]);
    }
    text
}

fn lines(rng: &mut Rng, format: Format) -> String {
    let count = rng.below(40);
    let line = |number| {
        let write = pick(rng, &["r", "w"]);
        let key = rng.below(5);
        let value = rng.below(300);
        match format {
            Format::Plume => format!("{write}({key},{value},{},{})\n", rng.below(3), number / 3),
            _ => format!("{write} {key} {value}\n{}", pick(rng, &["", "", "---\n", "===\n", "# } {\n\n"])),
        }
    };
    (0..count).map(line).collect()
}

/// Returns a random file, which may be damaged, in a random encoding.
fn file(rng: &mut Rng, format: Format) -> Vec<u8> {
    let text = match format {
        Format::Edn | Format::Json => records(rng, format),
        Format::Log => log(rng),
        _ => lines(rng, format),
    };
    let text = if rng.coin(0.2) { text.replace('\n', "\r\n") } else { text };
    let mut bytes = match rng.below(8) {
        0 => utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
        1 => format!("\u{feff}{text}").into_bytes(),
        _ => text.into_bytes(),
    };
    if rng.coin(0.3) && !bytes.is_empty() {
        let at = rng.below(bytes.len() as u64) as usize;
        match rng.below(4) {
            0 => bytes[at] = rng.bits() as u8,
            1 => bytes.insert(at, b"[]{}()\"\\#:;,-\n0"[rng.below(15) as usize]),
            2 => drop(bytes.drain(at..(at + 1 + rng.below(9) as usize).min(bytes.len()))),
            _ => bytes.truncate(at),
        }
    }
    if rng.coin(0.1) { packed(&bytes) } else { bytes }
}

/// A source that fails after its last byte.
struct Failing<'b>(&'b [u8]);

impl Read for Failing<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.0.is_empty() {
            true => Err(io::Error::other("the disk is gone")),
            false => self.0.read(into),
        }
    }
}

/// Returns the events of a file with their lines, and how reading ended. `visit` fails after `most` events.
fn outcome(format: Format, source: impl PieceSource, most: usize) -> (Vec<(usize, TimedEvent)>, String) {
    let mut events = Vec::new();
    let end = Reader::new(format, Options::default()).read(source, &mut |line, entry| {
        events.push((line, entry));
        match events.len() < most {
            true => Ok(()),
            false => Err(ReadError::Garbled { line, why: "enough".to_owned() }),
        }
    });
    (events, format!("{:?}", end.map(|read| read.scanned)))
}

#[test]
fn any_division_into_pieces_gives_the_same_history() {
    for format in [Format::Edn, Format::Json, Format::Log, Format::Plume, Format::Awdit] {
        let mut rng = Rng::new(format as u64);
        let mut events = 0;
        let mut ends = [0; 5];
        for _ in 0..tiers::scaled(150, 500) {
            let bytes = file(&mut rng, format);
            let most = if rng.coin(0.1) { 1 + rng.below(20) as usize } else { usize::MAX };
            let parsers = 1 + rng.below(3) as usize;
            let size = 1 + rng.below(600) as usize;
            let fails = rng.coin(0.1);
            let opened = || match fails {
                true => Ok(Box::new(io::BufReader::new(Failing(&bytes))) as _),
                false => open(&bytes[..]),
            };
            // A damaged UTF-16 or gzip file may end here.
            let (Ok(one), Ok(other)) = (opened(), opened()) else { continue };
            let alone = outcome(format, Sequential(one), most);
            let together = outcome(format, Parallel { source: other, parsers, size }, most);
            let shown = String::from_utf8_lossy(&bytes);
            assert_eq!(together, alone, "{format}, {parsers} parsers, pieces of {size}: {shown}");
            events += alone.0.len();
            let known = ["torn: None", "torn: Some", "enough", "is gone", "Garbled"];
            if let Some(end) = known.iter().position(|end| alone.1.contains(end)) {
                ends[end] += 1;
            }
        }
        // Plume has no torn ends, and the test files of AWDIT rarely do.
        let rare = if matches!(format, Format::Plume | Format::Awdit) { &ends[2..] } else { &ends[..] };
        assert!(
            events > tiers::scaled(900, 3_000) && rare.iter().all(|count| *count > 0),
            "{format}: {events} events, {ends:?}"
        );
    }
}

/// A pipe into which one line is written for each read.
struct Pipe<'l> {
    lines: std::str::SplitInclusive<'l, char>,
    reads: &'l Cell<usize>,
}

impl Read for Pipe<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let line = self.lines.next().unwrap_or_default().as_bytes();
        into[..line.len()].copy_from_slice(line);
        self.reads.set(self.reads.get() + 1);
        Ok(line.len())
    }
}

#[test]
fn one_thread_reads_no_further_than_the_next_event() {
    let text = "w 0 1\n---\n".repeat(3);
    let reads = Cell::new(0);
    let mut events = 0;
    let pipe = Pipe { lines: text.split_inclusive('\n'), reads: &reads };
    let scanned = scan(Format::Awdit, io::BufReader::new(pipe), &Options::default(), |line, _| {
        assert_eq!(reads.get(), line + 1, "the transaction ends on the line after its write");
        events += 1;
        Ok(())
    });
    assert!(scanned.is_ok() && events == 6, "{events} events, {scanned:?}");
}

#[test]
fn a_record_that_is_too_long_is_refused_in_any_piece() {
    let record = |length: usize| {
        let text = "{:process 0 :type :invoke :f :write :value 1}";
        text.replace(" :f", &format!("{}:f", " ".repeat(length + 1 - text.len())))
    };
    for (length, valid) in [((16 << 20) - 1, true), (16 << 20, false), (20 << 20, false)] {
        let text = format!("{}\n{}", record(length), "{:process 1 :type :invoke :f :write :value 1}\n");
        for &size in tiers::scaled(&[3_000_000][..], &[1 << 20, 3_000_000, 64 << 20]) {
            let source = Parallel { source: text.as_bytes(), parsers: 2, size };
            let (events, end) = outcome(Format::Edn, source, usize::MAX);
            assert_eq!(
                (events.len(), end.contains("longer than 16 MiB")),
                if valid { (2, false) } else { (0, true) }
            );
            assert!(events.first().is_none_or(|(line, entry)| (*line, entry.time) == (1, Time(0))));
        }
    }
}
