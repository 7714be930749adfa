//! Every way to write the same operations must give the same history.

use crate::{Format, Mapping, Options, Reader, is_table};
use history::jsonl::ReadError;
use history::{Call, History, Outcome, Reply, Rng};

fn read(file: &[u8]) -> Result<History, ReadError> {
    let mut reader = Reader::new(Format::detect(file).unwrap_or(Format::Json), Options::default());
    (reader.is_table, reader.mapping) = (is_table(file), Some(Mapping::default()));
    let mut history = History::new();
    reader.scan(file, |line, entry| {
        history.push(entry.time, entry.event).map_err(|source| ReadError::Malformed { line, source })
    })?;
    Ok(history)
}

/// An operation on the key 7. Its value identifies it.
#[derive(Debug, Clone, Copy)]
struct Span {
    client: u64,
    is_write: bool,
    value: i64,
    start: u64,
    end: u64,
}

/// Returns operations of three clients, with so few different times that many coincide.
fn spans(rng: &mut Rng) -> Vec<Span> {
    let mut free = [1; 3];
    let span = |value| {
        let client = rng.below(3);
        let start = free[client as usize] + rng.below(2);
        free[client as usize] = start + rng.below(3);
        Span { client, is_write: rng.below(2) == 0, value, start, end: free[client as usize] }
    };
    (1..=12).map(span).collect()
}

/// Returns the operations in the notations of several tools.
fn files(spans: &[Span]) -> Vec<String> {
    let each = |write: &dyn Fn(Span, &str) -> String| -> String {
        spans.iter().map(|span| write(*span, if span.is_write { "Put" } else { "Get" })).collect()
    };
    let porcupine = each(&|Span { client, is_write, value, start, end }, f| {
        let (input, output) = if is_write { (value, 0) } else { (0, value) };
        format!(
            r#"{{"ClientId":{client},"Input":{{"Op":"{f}","Key":7,"Value":{input}}},"Call":{start},"Output":{{"Value":{output}}},"Return":{end}}}"#
        )
    });
    let excel = each(&|Span { client, value, start, end, .. }, f| {
        format!("\"t;{client}\";{f};7;{value};2031-01-02 03:04:{start:02},5;2031-01-02 03:04:{end:02},5\r\n")
    });
    let events = each(&|Span { client, value, start, end, .. }, f| {
        format!("{start}.25\t{client}\tCALL\t{f}\t7\t{value}\n{end}.25\t{client}\tRETURN\t\t\\N\t{value}\n")
    });
    let spans = each(&|Span { client, value, start, end, .. }, f| {
        let attribute = |key, value: i64| format!(r#"{{"key":"{key}","value":{{"intValue":{value}}}}}"#);
        let all =
            [attribute("thread.id", client as i64), attribute("kv.key", 7), attribute("kv.value", value)]
                .join(",");
        format!(
            r#"{{"spanId":"a{value}","name":"kv.Store/{f}","kind":3,"startTimeUnixNano":"{start}","endTimeUnixNano":"{end}","attributes":[{all}],"status":{{"code":1}}}},"#
        )
    });
    let saved = each(&|Span { client, value, start, end, .. }, f| {
        let [start, end] = [start, end].map(|time| match time * 400 {
            time @ ..1_000 => time.to_string(),
            time => format!("{}.{:03}", time / 1_000, time % 1_000),
        });
        format!("1.1{};{f};7;{value};{start};{end}\n", "0".repeat(client as usize))
    });
    vec![
        porcupine,
        format!("Night run;;;;;\n\nclient;call;;;time;\n;op;key;value;start;end\n{saved}Total;;;78;;\n"),
        format!("sep=;\r\nThread;Operation;Key;Value;Started at;Finished at\r\n{excel}"),
        format!("ts\tclient_id\tevent\top\tkey\tval\n{events}"),
        format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{spans}]}}]}}]}}"#),
    ]
}

#[test]
fn an_operation_precedes_those_that_begin_later_and_no_others_of_other_clients() {
    for seed in 0..40 {
        let spans = spans(&mut Rng::new(seed));
        for file in files(&spans) {
            let history = read(file.as_bytes()).unwrap_or_else(|error| panic!("{file}: {error}"));
            let found = history.ops().map(|op| match (op.call, op.outcome) {
                (Call::Write { value, .. }, Outcome::Ok(_)) => (true, value.0, op),
                (Call::Read { .. }, Outcome::Ok(Reply::Read(Some(value)))) => (false, value.0, op),
                other => panic!("{file}: {other:?}"),
            });
            let found: Vec<_> =
                found.map(|(is_write, value, op)| (is_write, spans[value as usize - 1], op)).collect();
            assert_eq!(found.len(), spans.len(), "{file}");
            for (is_write, one, first) in &found {
                assert!(*is_write == one.is_write && first.call.key().unwrap().0 == 7, "{file}");
                for (_, other, second) in &found {
                    let precedes = first.completed.unwrap() < second.invoked;
                    let may_precede =
                        one.end < other.start || one.client == other.client && one.value < other.value;
                    assert!(
                        if precedes { may_precede } else { one.end >= other.start },
                        "{one:?} {other:?}: {file}"
                    );
                }
            }
        }
    }
}

#[test]
fn damaged_files_are_read_or_refused_with_a_short_message() {
    let mut accepted = 0;
    let mut refused = 0;
    for seed in 0..150 {
        let mut rng = Rng::new(seed);
        for file in files(&spans(&mut rng)[..3]) {
            let mut bytes = file.into_bytes();
            for _ in 0..=rng.below(3) {
                let at = rng.below(bytes.len() as u64) as usize;
                match rng.below(3) {
                    0 => bytes[at] = rng.bits() as u8,
                    1 => bytes.insert(at, b"[]{}\"\\#:;,-\n\t9."[rng.below(15) as usize]),
                    _ => drop(bytes.remove(at)),
                }
            }
            match read(&bytes) {
                Ok(_) => accepted += 1,
                Err(error) => {
                    refused += 1;
                    assert!(error.to_string().len() < 1_000, "{error}");
                }
            }
        }
    }
    assert!(accepted > 50 && refused > 50, "{accepted} accepted, {refused} refused");
}

#[test]
fn cells_may_have_quotes_line_ends_and_collections() {
    for list in ["\"[1, 2]\"", "\"{1,2}\"", "[1 2]", "\"(1,\n2)\""] {
        let file = format!(
            ",process,type,f,value,error\n0,0,invoke,add,1.0,\n1,0,info,add,1.0,\"a \"\"b\"\",\nc\"\n\
             2,1,:invoke,:read,NULL,\n3,1,:ok,:read,{list},\n"
        );
        let history = read(file.as_bytes()).unwrap_or_else(|error| panic!("{file}: {error}"));
        assert_eq!(crate::tests::shown(&history), "p0:add k0 1[0,?]; p1:r k0 {1,2}[2,3]");
        assert!(history.ops().next().unwrap().outcome.to_string().ends_with("a \"b\",\nc"));
    }
    for (row, why) in [("0,invoke,add,1,2\n", "5 cells"), ("0,invoke,add,\"1\n", "not closed")] {
        let error = read(format!("process,type,f,value\n{row}").as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("line 2") && error.contains(why), "{error}");
    }
}

#[test]
fn rounded_durations_never_separate_operations_that_overlap() {
    let mut rng = Rng::new(3);
    let mut separated = 0;
    for round in 0..300 {
        // In microseconds; the file has milliseconds.
        let starts: Vec<u64> = (0..8).map(|_| 5_000 + rng.below(12_000)).collect();
        let spans: Vec<(u64, u64)> =
            starts.into_iter().map(|start| (start, start + rng.below(3_000))).collect();
        let rounded = |micros: u64| (micros + round / 2 % 2 * 500) / 1_000;
        let mut file =
            format!("client,op,value,{},duration_ms\n", if round % 2 == 0 { "start_ms" } else { "end_ms" });
        for (value, (start, end)) in spans.iter().enumerate() {
            let time = rounded(if round % 2 == 0 { *start } else { *end });
            file += &format!("{value},put,{value},{time},{}\n", rounded(end - start));
        }
        let history = read(file.as_bytes()).unwrap();
        let span = |call: &Call| match call {
            Call::Write { value, .. } => spans[value.0 as usize],
            other => panic!("{other}"),
        };
        for (first, second) in
            history.ops().flat_map(|first| history.ops().map(move |second| (first, second)))
        {
            if first.completed.unwrap() < second.invoked {
                assert!(span(first.call).1 < span(second.call).0, "{file}{spans:?}");
                separated += 1;
            }
        }
    }
    assert!(separated > 1_000, "{separated}");
}

#[test]
fn dates_of_a_locale_are_read_unless_they_are_ambiguous() {
    let table = |first: &str, second: &str| {
        let write = format!("a,write,1,{first} 9:00:01,{first} 9:00:02");
        let row = format!("b,read,1,{second} 9:00:03,{second} 9:00:04");
        read(format!("client,op,value,start,end\n{write}\n{row}\n").as_bytes())
    };

    for (first, second) in [("1/2/2031", "1/2/2031"), ("1/12/2031", "1/13/2031"), ("31.1.2031", "1.2.2031")] {
        let history = table(first, second).unwrap();
        let operations: Vec<_> = history.ops().collect();
        assert!(matches!(operations[0].call, Call::Write { .. }), "{first}");
        assert!(operations[0].completed.unwrap() < operations[1].invoked, "{first}");
    }

    let error = table("1/2/2031", "2/1/2031").unwrap_err().to_string();
    assert!(error.contains("YYYY-MM-DD"), "{error}");
}

/// Returns a table with a write and a read that have these four times.
fn timed([a, b, c, d]: [&str; 4]) -> String {
    format!("client;op;key;value;start;end\nann;put;x;1;{a};{b}\nbob;get;x;1;{c};{d}\n")
}

#[test]
fn times_with_month_names_or_units_are_read_like_plain_ones() {
    let dates = ["2031-04-30 23:59:58", "2031-04-30 23:59:59", "2031-05-01 00:00:00", "2031-05-01 00:00:01"];
    let milliseconds = timed(["0", "900", "1125", "61000"]).replace("start;end", "start_ms;end_ms");
    for (times, plain) in [
        (
            ["30 Apr 2031 23:59:58", "30 Apr 2031 23:59:59", "1 May 2031 0:00:00", "1 May 2031 0:00:01"],
            timed(dates),
        ),
        (
            [
                "Apr 30 23:59:58 CST 2031",
                "Apr 30 23:59:59 CST 2031",
                "May 1 00:00:00 CST 2031",
                "May 1 00:00:01 CST 2031",
            ],
            timed(dates),
        ),
        (["0", "900ms", "1.125 s", "1m1s"], milliseconds),
    ] {
        let expected = read(plain.as_bytes()).unwrap();
        assert_eq!(read(timed(times).as_bytes()).unwrap().entries(), expected.entries(), "{times:?}");
    }
}

#[test]
fn a_time_that_is_not_clear_is_named() {
    for (times, named) in [
        (["Apr 5 08:15:10", "Apr 5 08:15:11", "Apr 5 08:15:12", "Apr 5 08:15:13"], "Apr 5 08:15:10"),
        (["1", "20ms", "3", "40ms"], "20ms"),
        (["900 ms", "950 ms", "1,200 ms", "1,300 ms"], "1,200 ms"),
        (["1", "2", "soon", "4"], "soon"),
        (
            ["5 Apr 2031 1:00 CET", "5 Apr 2031 1:01 CET", "5 Apr 2031 1:02 EET", "5 Apr 2031 1:03 EET"],
            "1:00 CET",
        ),
    ] {
        let error = read(timed(times).as_bytes()).unwrap_err().to_string();
        assert!(error.contains(&format!("{named}\" in the field")), "{error}");
    }
}

#[test]
fn a_cas_that_has_not_found_its_key_is_unknown_in_each_spelling_of_false() {
    for found in ["false", "f", "0"] {
        let file = format!("client,op,key,from,to,found,start,end\n1,cas,7,1,2,{found},1,2\n");
        let history = read(file.as_bytes()).unwrap();
        assert!(matches!(history.ops().next().unwrap().outcome, Outcome::Unknown(_)), "{found}");
    }
}
