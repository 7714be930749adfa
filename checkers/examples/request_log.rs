//! Checks a log that another program wrote: one request per line, with client, start and end in microseconds,
//! operation, key and value.
//!
//! `cargo run --example request_log < requests.log`

use std::error::Error;
use std::io::{Read, stdin};
use tribunal_checkers::history::{Call, History, Key, Operation, Outcome, Reply, Time, UnknownReason, Value};
use tribunal_checkers::{Checker, Linearizable};

fn parse(line: &str) -> Result<Operation, Box<dyn Error>> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [client, start, end, name, key, value] = fields[..] else {
        return Err(format!("{line:?} does not have six fields").into());
    };
    let (key, value) = (Key(key.parse()?), value.parse().ok().map(Value));
    let (call, outcome) = match (name, value) {
        ("get", value) => (Call::Read { key }, Outcome::Ok(Reply::Read(value))),
        ("put", Some(value)) => (Call::Write { key, value }, Outcome::Ok(Reply::Done)),
        // It may have been executed.
        ("put-timeout", Some(value)) => {
            (Call::Write { key, value }, Outcome::Unknown(UnknownReason::Timeout))
        }
        _ => return Err(format!("{line:?} has no known operation").into()),
    };
    let time = |text: &str| text.parse::<u64>().map(|micros| Time(1000 * micros));
    Ok(Operation { client: client.parse()?, call, outcome, start: time(start)?, end: time(end)? })
}

/// Returns the verdict about a log, with the first anomaly.
fn check(log: &str) -> Result<String, Box<dyn Error>> {
    let operations: Vec<Operation> = log.lines().map(parse).collect::<Result<_, _>>()?;
    let report = Linearizable::default().report(&History::of_operations(operations)?);
    let anomaly = report.anomalies.first().map(|anomaly| format!(": {}", anomaly.story));
    Ok(format!("{}{}", report.verdict, anomaly.unwrap_or_default()))
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut log = String::new();
    stdin().read_to_string(&mut log)?;
    println!("{}", check(&log)?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_read_in_a_log_is_found() {
        let log = "1 10 20 put 5 7\n2 30 40 get 5 -\n1 50 60 put-timeout 5 8\n";
        let verdict = check(log).expect("it is valid");
        assert!(verdict.starts_with("invalid") && verdict.contains("nil"), "{verdict}");
        assert_eq!(check(&log.replace("30 40", "15 40")).expect("it is valid"), "valid");
        assert!(check("1 2 3").is_err());
    }
}
