//! `tribunal check` on histories of other tools.

use crate::test_program::{Finish, json_lines, tribunal};
use serde_json::Value;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use tempfile::TempDir;

const STALE: &str = "{:process 0, :type :invoke, :f :write, :value 1}\n{:process 0, :type :ok, :f :write, :value 1}\n\
                     {:process 1, :type :invoke, :f :read}\n{:process 1, :type :ok, :f :read, :value nil}\n";
const FINE: &str = "A:w1[0,1]; B:r1[2,3]";

fn check(directory: &Path, args: &[&str]) -> (Option<i32>, String, String) {
    let ended = tribunal(&["check"], Path::new("store")).args(args).current_dir(directory).result();
    (ended.code, ended.out, ended.err)
}

#[test]
fn several_files_give_a_line_each_and_the_worst_exit_code() {
    let directory = TempDir::new().unwrap();
    let at = directory.path();
    fs::write(at.join("stale.edn"), STALE).unwrap();
    fs::write(at.join("fine.txt"), FINE).unwrap();
    fs::write(at.join("set.txt"), "A:add1[0,1]").unwrap();
    fs::write(at.join("broken.edn"), STALE.replacen(":ok", ":okay", 1)).unwrap();
    for (args, code) in [
        (&["fine.txt"][..], 0),
        (&["fine.txt", "set.txt"], 2),
        (&["fine.txt", "broken.edn", "set.txt"], 254),
        (&["fine.txt", "stale.edn", "broken.edn", "missing.edn"], 1),
        (&["stale.edn", "--nil-is-unknown"], 0),
        (&["stale.edn", "--initial", "5"], 1),
        (&["fine.txt", "--model", "set"], 2),
        (&["fine.txt", "--model", "frob"], 254),
        (&["fine.txt", "--expect", "frob"], 254),
        (&["fine.txt", "--format", "edn"], 254),
        (&["fine.txt", "--format", "frob"], 254),
        (&["fine.txt", "--memory-budget", "much"], 254),
    ] {
        let (ended, out, err) = check(at, args);
        assert_eq!(ended, Some(code), "{args:?}: {out}{err}");
    }
    let (_, out, err) = check(at, &["fine.txt", "stale.edn", "broken.edn"]);
    assert!(
        out.contains("fine.txt: VALID — register (compact, guessed from its operations), 4 events"),
        "{out}"
    );
    assert!(out.contains("stale.edn: INVALID — register (edn") && out.contains("stale read"), "{out}");
    assert!(err.contains("broken.edn: line 2 is invalid: there is no type \"okay\""), "{err}");
}

#[test]
fn registers_begin_with_the_initial_value_also_if_real_time_does_not_matter() {
    let directory = TempDir::new().unwrap();
    // The client that wrote 1 then reads the initial value.
    let own = STALE.replace(":process 1", ":process 0").replace(":value nil", ":value 0");
    fs::write(directory.path().join("own.edn"), own).unwrap();
    for model in
        [&["sequential"][..], &["sessions"], &["rw-register", "--expect", "strong-session-serializable"]]
    {
        let args = [&["own.edn", "--initial", "0", "--model"][..], model].concat();
        let (code, out, err) = check(directory.path(), &args);
        assert_eq!(code, Some(1), "{args:?}: {out}{err}");
    }
}

#[test]
fn the_guessed_model_fits_the_whole_of_a_long_file() {
    let directory = TempDir::new().unwrap();
    let repeated = |operation: &str| format!("{operation}\n").repeat(1_100);
    for (first, rest, args, begin) in [
        // The level belongs to a model that applies only to the end of the file.
        (
            repeated("A:rk9 nil"),
            "A:[ax1]; A:[rx1]",
            &["--expect", "serializable"][..],
            "VALID — list-append and register (",
        ),
        // Reads of a whole object fit sets and lists. Only a list has an order.
        (repeated("A:rk0{}"), "A:appk0 1; A:appk0 2; A:rk0{2,1}", &[], "INVALID — list ("),
        (repeated("A:addk0 1"), "A:rk0{1}; A:rk0{}; A:rk0{1}", &[], "VALID — set-full ("),
        (repeated("A:w1"), "A:rk0{1}; A:rk0{1}", &[], "VALID — text ("),
    ] {
        // The model of a short file is guessed from all of its operations.
        let short = format!("{}\n{rest}", first.lines().next().unwrap_or_default());
        fs::write(directory.path().join("short.txt"), short).unwrap();
        fs::write(directory.path().join("long.txt"), format!("{first}{rest}")).unwrap();
        for name in ["short.txt", "long.txt"] {
            let (_, out, err) = check(directory.path(), &[&[name][..], args].concat());
            assert!(out.contains(&format!("{name}: {begin}")), "{rest}: {out}{err}");
        }
    }
}

#[test]
fn the_initial_value_differs_from_every_named_value() {
    let directory = TempDir::new().unwrap();
    let record = |line: &str| {
        let fields: Vec<&str> = line.split(' ').collect();
        format!("{{:process {}, :type :{}, :f :{}, :value {}}}\n", fields[0], fields[1], fields[2], fields[3])
    };
    for (lines, code, what) in [
        // The write may take effect after the read.
        ("0 invoke write \"a\"/1 invoke read nil/1 ok read 0/0 ok write \"a\"", 0, "VALID"),
        ("1 invoke read nil/1 ok read \"a\"/0 invoke write \"a\"/0 ok write \"a\"", 1, "INVALID"),
        (
            "0 invoke write \"1\"/0 ok write \"1\"",
            254,
            "--initial 0 is an integer, but value \"1\" is a string",
        ),
        ("0 invoke read nil/0 ok read \"1\"", 254, "--initial 0 is an integer, but value \"1\" is a string"),
        // The causal register of Jepsen begins with 0 in any case.
        ("0 invoke read-init nil/0 ok read-init 0/0 invoke write 1/0 ok write 1", 0, "VALID"),
    ] {
        fs::write(directory.path().join("h.edn"), lines.split('/').map(record).collect::<String>()).unwrap();
        let (ended, out, err) = check(directory.path(), &["h.edn", "--initial", "0"]);
        assert!(ended == Some(code) && format!("{out}{err}").contains(what), "{lines}: {out}{err}");
    }
}

#[test]
fn nil_can_be_an_unknown_result_in_transactions_too() {
    let directory = TempDir::new().unwrap();
    let txn = |process: u32, call: &str, result: &str| {
        let record = |kind: &str, value: &str| {
            format!("{{:process {process}, :type :{kind}, :f :txn, :value [{value}]}}\n")
        };
        record("invoke", call) + &record("ok", result)
    };
    for (write, read, stale, fresh) in [
        ("[:w 1 5] [:w 2 5]", "[:r 1 nil] [:r 2 nil]", "[:r 1 nil] [:r 2 5]", "[:r 1 5] [:r 2 5]"),
        (
            "[:append 1 5] [:append 2 5]",
            "[:r 1 nil] [:r 2 nil]",
            "[:r 1 nil] [:r 2 [5]]",
            "[:r 1 [5]] [:r 2 [5]]",
        ),
    ] {
        for (result, flags, expected) in [
            (stale, &["--nil-is-unknown"][..], 0),
            (stale, &[], 1),
            (fresh, &["--nil-is-unknown"], 0),
            // The other result counts.
            (&*stale.replace('5', "6"), &["--nil-is-unknown"], 1),
            (read, &["--nil-is-unknown"], 2),
        ] {
            let history = txn(0, write, write) + &txn(1, read, result);
            fs::write(directory.path().join("h.edn"), history).unwrap();
            let (code, out, err) = check(directory.path(), &[&["h.edn"][..], flags].concat());
            assert_eq!(code, Some(expected), "{write}, {result}, {flags:?}: {out}{err}");
        }
    }
}

#[test]
fn results_are_printed_as_json_and_explained_in_files() {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("stale.edn"), STALE.replace(":value 1", ":value \"one\"")).unwrap();
    let (code, out, _) =
        check(directory.path(), &["stale.edn", "gone.edn", "--json", "--explain", "explanations/all"]);
    assert_eq!(code, Some(1), "{out}");
    let [stale, gone] = &json_lines(&out)[..] else { panic!("{out}") };
    assert_eq!(
        (&stale["verdict"], &stale["format"], &stale["guessed"]),
        (&"invalid".into(), &"edn".into(), &true.into())
    );
    assert_eq!(stale["names"]["0"], "one");
    assert_eq!(stale["reports"][0]["anomalies"][0]["name"], "stale read");
    assert_eq!(
        stale["exhibits"].as_array().unwrap().len(),
        stale["reports"][0]["anomalies"][0]["events"].as_array().unwrap().len()
    );
    assert!(gone["error"].as_str().unwrap().contains("No such file"), "{gone}");
    let explanation = fs::read_to_string(directory.path().join("explanations/all/stale.edn.txt")).unwrap();
    assert!(explanation.starts_with("invalid") && explanation.contains("stale read"), "{explanation}");
    assert!(explanation.contains("Plot: stale.edn-1-stale-read.svg"), "{explanation}");
    let picture =
        fs::read_to_string(directory.path().join("explanations/all/stale.edn-1-stale-read.svg")).unwrap();
    assert!(picture.starts_with("<svg ") && picture.contains("stale read on k0"), "{picture}");
}

#[test]
fn a_real_time_model_is_refused_for_a_file_without_times() {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("plume.txt"), "w(0,1,1,1)\nr(0,1,2,2)\n").unwrap();
    let (code, _, err) = check(directory.path(), &["plume.txt", "--model", "register"]);
    assert_eq!(code, Some(254));
    assert!(err.contains("needs real time"), "{err}");
}

#[test]
fn malformed_files_are_refused_with_a_reason() {
    let directory = TempDir::new().unwrap();
    let line =
        |kind: &str, value: &str| format!("{{:process 1, :type :{kind}, :f :write, :value {value}}}\n");
    let start = line("invoke", "1");
    let gzip = |bytes: &[u8]| {
        // Stored without compression: header, one block, no trailer.
        let length = (bytes.len() as u16).to_le_bytes();
        let mut packed =
            vec![0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255, 1, length[0], length[1], !length[0], !length[1]];
        packed.extend_from_slice(bytes);
        packed
    };
    let long = format!(
        "{start}{{:process 1, :type :info}}\n{{:process 1, :type :info, :f :write, :value 2, :error \"{}\"}}",
        "x".repeat(10 << 20)
    );
    for (name, bytes, what) in [
        ("empty.edn", Vec::new(), "the file is empty"),
        ("blank.edn", b"  \n\n ".to_vec(), "in no known format"),
        (
            "garbage.bin",
            (0..4096u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8 | 0x80).collect(),
            "in no known format",
        ),
        ("m1.edn", format!("{start}{start}").into_bytes(), "line 2 has an impossible event: p"),
        ("m2.edn", line("ok", "1").into_bytes(), "line 1 has an impossible event: p"),
        (
            "m3.edn",
            format!("{start}{}{}", line("info", "1"), line("ok", "1")).into_bytes(),
            "line 3 has an impossible event: p",
        ),
        ("m4.edn", format!("{start}{}", line("ok", "2")).into_bytes(), "line 2 is invalid: the completion"),
        (
            "m7.edn",
            format!("{}{}", line("invoke", "[1 1]"), line("ok", "[\"1\" 1]")).into_bytes(),
            "is a string, but key 1",
        ),
        ("deep.edn", format!("{start}{{:a {}", "[".repeat(1 << 20)).into_bytes(), "nested more than"),
        ("long.edn", long.into_bytes(), "line 3 has an impossible event: process 1 completes"),
        (
            "utf8.edn",
            [start.as_bytes(), b"{:process 2, :type :invoke, :f :write, :value \"\xff\xfe\"}"].concat(),
            "not UTF-8",
        ),
        ("torn.edn.gz", gzip(start.as_bytes()), "unexpected end of file"),
        ("frob.edn", b"{:process 1, :type :invoke, :f :frob}".to_vec(), "no function \"frob\""),
    ] {
        fs::write(directory.path().join(name), bytes).unwrap();
        let (code, out, err) = check(directory.path(), &[name]);
        assert_eq!(code, Some(254), "{name}: {out}{err}");
        assert!(err.contains(name) && err.contains(what), "{name}: {err}");
        assert!(!err.contains("panicked"), "{name}: {err}");
    }
}

/// Checks a history from a pipe.
fn check_pipe(directory: &Path, args: &[&str], bytes: &[u8]) -> (Option<i32>, String) {
    let mut command = tribunal(&["check"], Path::new("store"));
    command.args(args).current_dir(directory).stdin(Stdio::piped());
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts");
    // The program may have exited before it has read everything.
    let _ = child.stdin.take().expect("it is piped").write_all(bytes);
    let output = child.wait_with_output().expect("it is ours");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn a_long_pipe_is_read_completely() {
    let directory = TempDir::new().unwrap();
    // All lines have the same length, so a missing block would not be a syntax error. The stale read is near
    // the beginning.
    let line = |process: usize, kind: &str, f: &str, value: &str| {
        format!("{:<63}\n", format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}"))
    };
    let pair = |process, f, call: &str, reply: &str| {
        line(process, "invoke", f, call) + &line(process, "ok", f, reply)
    };
    let mut history = pair(0, "write", "1", "1") + &pair(0, "write", "2", "2");
    for at in 0..20_000 {
        history += &if at == 1_000 { pair(1, "read", "nil", "1") } else { pair(1, "read", "nil", "2") };
    }
    fs::write(directory.path().join("h.edn"), &history).unwrap();
    let (code, out, _) = check(directory.path(), &["h.edn"]);
    assert!(code == Some(1) && out.contains("40,004 events"), "{out}");
    for name in ["-", "/dev/stdin"] {
        let (code, text) = check_pipe(directory.path(), &[name], history.as_bytes());
        assert!(code == Some(1) && text.contains("40,004 events"), "{name}: {text}");
    }
}

#[test]
fn the_history_of_a_jepsen_run_directory_is_found() {
    let directory = TempDir::new().unwrap();
    let run = directory.path().join("store/latest");
    fs::create_dir_all(&run).unwrap();
    fs::write(run.join("results.edn"), "{:valid? true}").unwrap();
    fs::write(run.join("history.edn"), STALE).unwrap();
    for name in ["store", "store/latest"] {
        let (code, out, err) = check(directory.path(), &[name]);
        assert!(code == Some(1) && out.contains("history.edn: INVALID"), "{name}: {out}{err}");
    }
    fs::remove_file(run.join("history.edn")).unwrap();
    let (code, _, err) = check(directory.path(), &["store/latest"]);
    assert!(code == Some(254) && err.contains("it contains no history"), "{err}");
}

#[test]
fn a_log_that_was_cut_off_gets_the_remark_for_logs() {
    let directory = TempDir::new().unwrap();
    // The last value may be the beginning of 12.
    let operations =
        ["0\t:invoke\t:write\t12", "0\t:ok\t:write\t12", "1\t:invoke\t:read\tnil", "1\t:ok\t:read\t1"];
    let log = operations.map(|operation| format!("INFO  jepsen.util - {operation}")).join("\n");
    fs::write(directory.path().join("jepsen.log"), log).unwrap();
    let (_, out, err) = check(directory.path(), &["jepsen.log", "--workload", "register"]);
    assert!(out.contains("line 4 has no newline and may have been cut off"), "{out}{err}");
}

#[test]
fn a_client_can_release_its_lock_as_another_process() {
    let directory = TempDir::new().unwrap();
    let record = |process: u32, kind: &str, f: &str, value: &str| {
        format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n")
    };
    let call = |process, f, client: &str| {
        record(process, "invoke", f, "[1 nil]")
            + &record(process, "ok", f, &format!("[1 {{:client \"{client}\"}}]"))
    };
    let unknown = record(0, "invoke", "acquire", "[2 nil]") + &record(0, "info", "acquire", "[2 nil]");
    let history = [call(0, "acquire", "a"), unknown, call(5, "release", "a"), call(1, "acquire", "b")];
    fs::write(directory.path().join("h.edn"), history.concat()).unwrap();
    for args in [["--model", "lock"], ["--workload", "lock"]] {
        let (_, out, err) = check(directory.path(), &[&["h.edn", "--json"][..], &args[..]].concat());
        let line: Value = serde_json::from_str(&out).unwrap();
        assert_eq!(line["reports"][0]["verdict"], "valid", "{args:?}: {out}{err}");
    }
}

#[test]
fn options_without_effect_are_refused() {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("fine.txt"), FINE).unwrap();
    fs::write(directory.path().join("records.jsonl"), "").unwrap();
    for (args, code, what) in [
        (["--pattern", "INFO"], 254, "cannot use --pattern: it requires --model log-pattern"),
        (["--records", "records.jsonl"], 254, "cannot use --records: it requires --model atomicity"),
        (["--initial", "0"], 254, "--initial and --nil-is-unknown apply only to edn"),
    ] {
        let (ended, out, err) = check(directory.path(), &[&["fine.txt"], &args[..]].concat());
        assert!(ended == Some(code) && err.contains(what), "{args:?}: {out}{err}");
    }
}

#[test]
fn explanations_use_the_numbers_and_names_of_the_file() {
    let directory = TempDir::new().unwrap();
    let history = "{:index 10, :process 0, :type :invoke, :f :write, :value \"v7\"}
{:index 11, :process 0, :type :ok, :f :write, :value \"v7\"}
{:index 12, :process :nemesis, :type :info, :f :start, :value nil}
{:index 13, :process 0, :type :invoke, :f :write, :value \"v3\"}
{:index 14, :process 0, :type :ok, :f :write, :value \"v3\"}
{:index 15, :process 1, :type :invoke, :f :read, :value nil}
{:index 17, :process 1, :type :ok, :f :read, :value \"v7\"}
";
    fs::write(directory.path().join("h.edn"), history).unwrap();
    let (code, out, _) = check(directory.path(), &["h.edn", "--explain", "explained"]);
    assert_eq!(code, Some(1), "{out}");
    let unwrapped = out.split_whitespace().collect::<Vec<&str>>().join(" ");
    assert!(
        unwrapped.contains("until event 15,") && unwrapped.contains("write of v3 (events 13 and 14)"),
        "{out}"
    );
    let picture = fs::read_to_string(directory.path().join("explained/h.edn-1-stale-read.svg")).unwrap();
    assert!(picture.contains("read of v7") && picture.contains("(events 15 and 17)"), "{picture}");
    let (_, out, _) = check(directory.path(), &["h.edn", "--json"]);
    let line: Value = serde_json::from_str(&out).unwrap();
    let events = line["reports"][0]["anomalies"][0]["events"].as_array().unwrap();
    assert!(events.contains(&17.into()) && !events.contains(&12.into()), "{line}");
    assert_eq!(line["exhibits"].as_array().unwrap().last().unwrap()["index"], 17);
}
