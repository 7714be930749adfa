//! The explanations of anomalies of transactions, word for word: `testscripts/explanations.txt`. After an
//! intended change, `just renew` writes the new texts; read them before you commit.

use crate::testing::{events_of, spaced, txn_checker};
use history::text;
use std::fmt::Write;

const EXPECTED: &str = include_str!("../../../testscripts/explanations.txt");

/// Returns the model, the expected level and the transactions of each history.
fn cases() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    EXPECTED.lines().filter_map(|line| line.strip_prefix("## ")).map(|line| {
        let [model, expect, text] = line.splitn(3, " | ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        (model, expect, text)
    })
}

/// Returns the explanations of all anomalies, with a tenth of a second between events.
fn explanations(model: &str, expect: &str, text: &str) -> String {
    let slow = spaced(100_000_000, events_of(&text::parse(text).expect(text)));
    let report = txn_checker(expect.parse().unwrap(), model == "list-append").report(&slow);
    let mut page = String::new();
    for anomaly in &report.anomalies {
        let _ = writeln!(page, "{}\n{}", anomaly.name, anomaly.story.replace(". ", ".\n"));
    }
    page
}

#[test]
fn explanations_of_every_kind_of_anomaly_are_as_expected() {
    let header = EXPECTED
        .lines()
        .take_while(|line| line.starts_with("# "))
        .fold(String::new(), |all, line| all + line + "\n");
    let mut page = header;
    for (model, expect, text) in cases() {
        let _ = write!(page, "\n## {model} | {expect} | {text}\n{}", explanations(model, expect, text));
    }
    let mut mint = goldenfile::Mint::new(concat!(env!("CARGO_MANIFEST_DIR"), "/testscripts"));
    std::fs::write(mint.new_goldenpath("explanations.txt").unwrap(), &page).unwrap();
    for kind in [
        "G0",
        "G1c",
        "G-single",
        "G-nonadjacent",
        "G2-item",
        "G0-realtime",
        "G-single-realtime",
        "G-single-process",
        "G1a",
        "G1b",
        "internal",
        "future-read",
        "duplicate-elements",
        "incompatible-order",
        "garbage-read",
        "dirty-update",
        "lost-update",
        "no-snapshots",
        "no-order",
        "non-monotonic-read",
        "fractured-read",
        "causality-violation",
        "no-prefixes",
        "missed-own-write",
        "vanished-transaction",
        "write-conflict",
        "G-cursor",
        "G-monotonic",
        "G-MSR",
        "G-update",
    ] {
        assert!(page.lines().any(|line| line == kind), "no explanation of {kind}");
    }
}

#[test]
fn an_element_is_named_from_the_read_that_returned_it() {
    let text = "T1: ax1 ax2 ax3 [0,1]; T2: rx1,2,3 [2,3]; T3: rx2,3 rx3,9 [4,5]";
    let page = explanations("list-append", "strict-serializable", text);
    assert!(page.contains("saw 9 in k0, which was never appended"), "{page}");
}
