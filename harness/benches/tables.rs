//! Compares what `tribunal check` costs for each byte of a large table and of registers in EDN:
//! `cargo bench --bench tables`.
//!
//! All files have the same operations. The figures are processor time, so other processes hardly affect them.

use history::Rng;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

const OPERATIONS: u64 = 200_000;

/// An operation on a register. It takes 15 ms, and the next one begins after 10.
struct Operation {
    client: u64,
    function: &'static str,
    key: u64,
    value: u64,
    start: u64,
}

/// The name of a file, its header, and what writes an operation.
type Shape = (&'static str, &'static str, fn(&Operation) -> String);

const SHAPES: [Shape; 5] = [
    ("registers.edn", "", |Operation { client, function, key, value, start }| {
        let argument = if *function == "write" { value.to_string() } else { "nil".to_owned() };
        let record = |kind, value, time| {
            format!(
                "{{:process {client}, :type :{kind}, :f :{function}, :value [{key} {value}], :time {time}000000}}\n"
            )
        };
        record("invoke", argument, start + 1) + &record("ok", value.to_string(), start + 6)
    }),
    (
        "numbers.csv",
        "client,op,key,value,start,end\n",
        |Operation { client, function, key, value, start }| {
            format!("{client},{function},{key},{value},{start},{}\n", start + 15)
        },
    ),
    (
        "dates.csv",
        "client,op,key,value,status,start,end\n",
        |Operation { client, function, key, value, start }| {
            format!(
                "worker-{client},{function},user:{key},\"v{value}\",ok,{},{}\n",
                date(*start),
                date(start + 15)
            )
        },
    ),
    ("events.csv", "time,process,type,f,key,value\n", |Operation { client, function, key, value, start }| {
        let argument = if *function == "write" { value.to_string() } else { String::new() };
        format!(
            "{start},{client},invoke,{function},{key},{argument}\n{},{client},ok,{function},{key},{value}\n",
            start + 5
        )
    }),
    (
        "durations.tsv",
        "start\tlatency_ms\tthread\toperation\tkey\tvalue\tsuccess\thost\n",
        |Operation { client, function, key, value, start }| {
            let seconds = 1_900_000_000 + start / 1_000;
            let part = start % 1_000;
            format!(
                "{seconds}.{part:03}\t15.5\t{client}\t{function}\t{key}\t{value}\ttrue\tdb-{}\n",
                client % 3
            )
        },
    ),
];

fn date(milliseconds: u64) -> String {
    let seconds = milliseconds / 1_000;
    let part = milliseconds % 1_000;
    format!("2031-04-05T08:{:02}:{:02}.{part:03}Z", seconds / 60, seconds % 60)
}

/// Returns a valid history, with 100 operations on each key.
fn operations() -> Vec<Operation> {
    let mut rng = Rng::new(1);
    let mut value = 0;
    let operation = |number: u64| {
        let is_write = number.is_multiple_of(100) || rng.coin(0.5);
        value = if is_write { number } else { value };
        let function = if is_write { "write" } else { "read" };
        Operation { client: number % 10, function, key: number / 100, value, start: 10 * number }
    };
    (0..OPERATIONS).map(operation).collect()
}

/// Checks a file, and returns the processor time in nanoseconds.
fn check(file: &Path) -> Result<f64, Box<dyn Error>> {
    let used = || {
        getrusage(UsageWho::RUSAGE_CHILDREN).map(|it| (it.user_time() + it.system_time()).num_nanoseconds())
    };
    let before = used()?;

    let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    if !command.args(["check", "--time-budget", "10m"]).arg(file).stdout(Stdio::null()).status()?.success() {
        return Err(format!("{} is not valid", file.display()).into());
    }
    Ok((used()? - before) as f64)
}

fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let operations = operations();
    let mut of_edn = None;

    println!("{:14} {:>8} {:>9} {:>9} {:>6}", "file", "MB", "seconds", "ns a byte", "ratio");
    for (name, header, write) in SHAPES {
        let file = directory.path().join(name);
        let text = header.to_owned() + &operations.iter().map(write).collect::<String>();
        fs::write(&file, &text)?;

        let time = check(&file)?;
        let bytes = text.len() as f64;
        let ratio = time / bytes / *of_edn.get_or_insert(time / bytes);
        println!("{name:14} {:8.1} {:9.2} {:9.1} {ratio:6.1}", bytes / 1e6, time / 1e9, time / bytes);
    }
    Ok(())
}
