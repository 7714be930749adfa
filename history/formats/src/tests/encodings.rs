//! Tests of every format in the encodings of editors, shells and other systems.

use super::*;
use crate::syntax::encoding;

/// Opens a file, detects its format and reads it. Returns its events without their lines, or the error.
fn opened(bytes: &[u8]) -> String {
    let mut plain = Vec::new();
    if let Err(error) = open(bytes).and_then(|mut source| source.read_to_end(&mut plain)) {
        return error.to_string();
    }
    let Some(format) = Format::detect(&plain) else { return Format::unknown(&plain) };
    let mut events = String::new();
    let end = scan(format, &plain[..], &Options::default(), |_, entry| {
        events += &format!("{entry:?}\n");
        Ok(())
    });
    format!("{format}\n{events}{}", end.map_or_else(|error| error.to_string(), |_| String::new()))
}

pub(super) fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

pub(super) fn packed(bytes: &[u8]) -> Vec<u8> {
    use std::io::Write;
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packer.write_all(bytes).unwrap();
    packer.finish().unwrap()
}

#[test]
fn every_encoding_of_a_text_gives_the_same_history() {
    for (format, sample) in samples().into_iter().filter(|(format, _)| *format != Format::Dbcop) {
        let text = String::from_utf8(sample).unwrap();
        let text = text.trim_end().to_owned() + "\n";
        let right = opened(text.as_bytes());
        assert!(right.contains("Invoke"), "{format}: {right}");
        let marked = format!("\u{feff}{text}");
        let windows = text.replace('\n', "\r\n");
        for (name, bytes) in [
            ("a mark", marked.clone().into_bytes()),
            ("CRLF", windows.clone().into_bytes()),
            ("CR", text.replace('\n', "\r").into_bytes()),
            ("blank lines at the end", format!("{text}\n \n\n").into_bytes()),
            ("a blank last line without an end", format!("{text}  ").into_bytes()),
            ("blank lines first", format!("\n \r\n{text}").into_bytes()),
            ("blank lines between", text.replace('\n', "\n\n").into_bytes()),
            ("^Z", format!("{windows}\u{1a}").into_bytes()),
            ("a mark, CRLF and ^Z", format!("\u{feff}{windows}\u{1a}").into_bytes()),
            ("UTF-16 LE", utf16(&marked, u16::to_le_bytes)),
            ("UTF-16 BE", utf16(&marked, u16::to_be_bytes)),
        ] {
            assert_eq!(opened(&bytes), right, "{format} with {name}");
            assert_eq!(opened(&packed(&bytes)), right, "{format} with {name}, packed");
        }
    }
}

#[test]
fn line_ends_of_classic_mac_os_are_recognised_behind_a_long_line() {
    for length in 1..200 {
        let text = format!("{}\rä", "x".repeat(length));
        let expected = Ok(text.replace('\r', "\n"));
        assert_eq!(decode_text(text.as_bytes()), expected);
        let marked = format!("\u{feff}{text}");
        assert_eq!(decode_text(&utf16(&marked, u16::to_be_bytes)), expected, "{length}");
    }
}

#[test]
fn utf16_is_decoded_from_chunks_of_any_size() {
    let mut rng = Rng::new(5);
    for seed in 0..60 {
        let text: String = (0..rng.below(20_000))
            .map(|_| ['a', '\n', 'é', '\u{1a}', '€', '😀', '\u{feff}'][rng.below(7) as usize])
            .collect();
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes = utf16(&format!("\u{feff}x{text}.\n"), order);
            let source = SlowReader { bytes: &bytes, rng: Rng::new(seed) };
            let mut read = String::new();
            open(source).unwrap().read_to_string(&mut read).unwrap();
            assert_eq!(read, format!("x{text}.\n"), "{seed}");
            assert_eq!(decode_text(&bytes).unwrap(), read);
        }
    }
}

#[test]
fn other_wide_encodings_are_refused_with_the_remedy() {
    for (format, sample) in samples().into_iter().filter(|(format, _)| *format != Format::Dbcop) {
        let text = String::from_utf8(sample).unwrap();
        let marked: Vec<u32> = format!("\u{feff}{text}").chars().map(u32::from).collect();
        for bytes in [
            utf16(&text, u16::to_le_bytes),
            utf16(&text, u16::to_be_bytes),
            marked.iter().flat_map(|unit| unit.to_le_bytes()).collect(),
            marked.iter().flat_map(|unit| unit.to_be_bytes()).collect(),
        ] {
            assert!(opened(&bytes).ends_with("save the file as UTF-8"), "{format}");
            assert!(decode_text(&bytes).unwrap_err().ends_with("save the file as UTF-8"), "{format}");
        }
    }
}

#[test]
fn damage_in_utf16_stays_visible() {
    assert_eq!(decode_text(b"\xff\xfea\0b").unwrap(), "a\u{fffd}");
    assert_eq!(decode_text(b"\xff\xfe\0\xd8a\0").unwrap(), "\u{fffd}a");
}

#[test]
fn an_end_of_file_character_is_dropped_at_the_end_only() {
    for (bytes, right) in
        [(&b"a\x1ab"[..], &b"a\x1ab"[..]), (b"\x1a", b""), (b"ab\x1a", b"ab"), (b"\x1a\x1ab", b"\x1a\x1ab")]
    {
        for capacity in 1..4 {
            let source = io::BufReader::with_capacity(capacity, SlowReader { bytes, rng: Rng::new(1) });
            let mut lines = encoding::decode(source).unwrap();
            let mut by_line = Vec::new();
            while lines.read_until(b'\n', &mut by_line).unwrap() > 0 {}
            assert_eq!(by_line, right, "{capacity}");
        }
        let mut at_once = Vec::new();
        open(bytes).unwrap().read_to_end(&mut at_once).unwrap();
        assert_eq!(at_once, right);
    }
}

#[test]
fn a_legacy_code_page_is_accepted_in_ignored_strings_only() {
    let record = |value: &[u8], error: &[u8]| {
        let head = b"{:process 1, :type :invoke, :f :write, :value ";
        let done = b", :error \"";
        [&head[..], value, b"}\n{:process 1, :type :info, :f :write, :value ", value, done, error, b"\"}\n"]
            .concat()
    };
    let read = opened(&record(b"7", b"refus\xe9"));
    assert!(read.contains("Unknown"), "{read}");
    let error = opened(&record(b"\"caf\xe9\"", b""));
    assert!(error.contains("line 1") && error.contains("save the file as UTF-8"), "{error}");
    let error = decode_text(b"a\nb\xe9\n").unwrap_err();
    assert!(error.contains("line 2") && error.contains("save the file as UTF-8"), "{error}");
}

#[test]
fn other_files_are_recognised_with_a_suggestion() {
    let mut tar = vec![b'a'; 600];
    tar[257..262].copy_from_slice(b"ustar");
    for (head, what) in [
        (&tar[..], "tar -xf"),
        (b"PK\x03\x04\x14\0", "unpack it"),
        (b"\xfd7zXZ\0\0", "xz -d"),
        (b"%PDF-1.7\n%\xe2", "PDF"),
        (b"\n<!DOCTYPE html>\n<html>", "raw file"),
        (b"JEPSEN\0\0\0\x01", "history.edn beside it"),
        (b"\xc0\xe0\xdb\xca\xcd\xf7\xdejepsen\x01name", "test.fressian"),
        (b"{:stats {:valid? true, :type :ok},\n :valid? false}\n", "results.edn"),
        (b"{\"verdict\": \"valid\", \"reports\": [{\"type\":1}]}", "history.jsonl"),
        (b"hello", "begins with \"hello\""),
    ] {
        assert_eq!(Format::detect(head), None, "{}", head.escape_ascii());
        let parsed = Format::unknown(head);
        assert!(parsed.contains("in no known format") && parsed.contains(what), "{parsed}");
    }
}

#[test]
fn comments_may_precede_the_data() {
    for (file, format) in [
        ("# Two clients.\n\nA:w1[0,1]", Format::Compact),
        ("#comment\nA:w1[0,1]", Format::Compact),
        (";; ops {\"a\" 1}\n{:process 1, :type :invoke, :f :read}", Format::Edn),
        ("#_{\"left\" out} {:process 1, :type :invoke, :f :read}", Format::Edn),
        ("#jepsen.history.Op {:process 1, :type :invoke, :f :read}", Format::Edn),
        (
            "[{:process 1, :type :invoke, :f :read, :error \"ERROR at jepsen.util 1 :ok :read 1\"}]",
            Format::Edn,
        ),
        ("# seed 5\nr(1,0,0,0)", Format::Plume),
        ("// seed 5\nr 1 0\n", Format::Awdit),
        ("{ \"tribunal_history\": 1 }\n", Format::Jsonl),
    ] {
        assert_eq!(Format::detect(file.as_bytes()), Some(format), "{file}");
        assert!(read_as(format, file.as_bytes(), &Options::default()).is_ok(), "{file}");
    }
}

#[test]
fn initial_zeros_may_be_written_anywhere() {
    for (file, right) in [
        // AWDIT's generator writes them last.
        (
            "r(1,0,0,0)\nw(1,1,0,0)\nr(1,1,0,1)\nw(1,0,1,2)\n",
            "p0:[rk1=0 wk1=1][0,1]; p0:[rk1=1][2,3]; p1:[wk1=0][4,5]",
        ),
        // Nothing writes the zero of k2: an aborted write does not count.
        (
            "r(2,0,0,0)\nw(2,0,1,-1)\nr(3,0,1,1)\nw(3,0,1,1)\n",
            "p0:[wk2=0][0,1]!; p1:[rk2=nil][2,3]; p0:[rk3=0 wk3=0][4,5]",
        ),
        // The numbers of transactions need not be in order.
        ("w(1,1,0,7)\nr(1,1,0,3)\nr(1,1,0,9)\n", "p0:[wk1=1][0,1]; p0:[rk1=1][2,3]; p0:[rk1=1][4,5]"),
        ("w( 1, -1, 0, 0 )\n", "p0:[wk1=-1][0,1]"),
    ] {
        assert_eq!(parsed(file), right);
    }
    for (file, why) in [
        ("w(1,1,0,7)\nr(1,1,0,3)\nr(1,1,0,7)\n", "line 3 is invalid: transaction 7 of session 0 continues"),
        ("w(1,18446744073709551615,0,7)\n", "is larger than"),
        ("w(-1,1,0,7)\n", "key -1 is negative"),
        ("w(1,1,0,7)\nr(1,1,", "line 2"),
    ] {
        let error = read_as(Format::Plume, file.as_bytes(), &Options::default()).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn the_last_line_of_awdit_may_lack_its_newline() {
    let read = |file: &str| {
        read_as(Format::Awdit, file.as_bytes(), &Options::default())
            .map(|(history, scanned)| (shown(&history), scanned.torn.is_some()))
            .map_err(|error| error.to_string())
    };
    assert_eq!(read("w 1 1\n=\nr 1 1"), Ok(("p0:[wk1=1][0,1]; p1:[rk1=1][2,3]".to_owned(), false)));
    assert_eq!(read("w 1 12\n=\nr 2 0\nr 1 1"), Ok(("p0:[wk1=12][0,1]; p1:[rk2=0][2,3]".to_owned(), true)));
    assert_eq!(read("w 11 2\n=\nr 1 1").map(|read| read.1), Ok(false), "another key");
    let error = read("r 1 12\n=\nw 1 1").unwrap_err();
    assert!(error.contains("line 3") && error.contains("add a newline"), "{error}");
}

#[test]
fn dbcop_has_json_and_a_text_notation() {
    let right = "p0:[wk0=1 rk1=nil][0,1]; p0:[rk1?][2,3]!; p1:[rk0=1][4,5]";
    let tagged = r#"[[{"events":[{"Write":{"variable":0,"version":1}},{"Read":{"variable":1,"version":null}}],"committed":true},
        {"events":[{"Read":{"variable":1,"version":0}}],"committed":false}],
        [{"events":[{"Read":{"variable":0,"version":1}}],"committed":true}]]"#;
    let short = r#"[ [{"events":[["w",0,1],["r",1,null]],"committed":true},{"events":[["r",1,0]],"committed":false}],
        [{"events":[["r",0,1]],"committed":true}]]"#;
    let old = r#"[[{"events":[{"write":true,"variable":0,"value":1,"success":true},{"write":true,"variable":5,"value":1,"success":false},
        {"write":false,"variable":1,"value":0,"success":true}],"success":true},
        {"events":[{"write":false,"variable":1,"value":0,"success":true}],"success":false}],
        [{"events":[{"write":false,"variable":0,"value":1,"success":true}],"success":true}]]"#;
    let wrapped = format!(
        "{{\n  \"params\": {{\"id\":0,\"n_node\":2}},\n  \"info\": \"generated\",\n  \"data\": {tagged}\n}}"
    );
    let notation = "// Session 1\n[x:=1 y==?] [y==0]!\n---\n\n[x==1] // done\n";
    for file in [tagged, short, old, &wrapped, notation] {
        assert_eq!(Format::detect(file.as_bytes()), Some(Format::Dbcop), "{file}");
        assert_eq!(parsed(file), right, "{file}");
    }
    for (file, why) in [
        (&tagged[..tagged.len() - 30], "line 3"),
        (&tagged.replacen("\"version\":1", "\"version\":null", 1), "line 1"),
        (&short.replacen("0,1", "0,null", 1), "no version"),
        ("{\"params\":{},\"info\":\"\"}", "missing field `data`"),
        ("[x:=1]\n[x:=?]", "line 2"),
        ("[x:=1]\n[x==1", "line 2"),
    ] {
        let error = read_as(Format::Dbcop, file.as_bytes(), &Options::default()).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_named_file_is_read_and_a_directory_is_refused_with_the_remedy() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    assert!(read_text(&directory.join("Cargo.toml")).unwrap().contains("[package]"));
    assert_eq!(read_text(directory).unwrap_err(), "it is a directory: name the file itself");
}
