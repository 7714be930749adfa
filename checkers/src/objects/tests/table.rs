//! Checks the named histories of `testscripts/objects.txt`.

use super::oracle::{explains, explains_sequentially, oracle_ops};
use super::{is_sequential, verdicts};
use crate::synthetic::objects::Kind;
use crate::testing::table_rows;
use crate::{Checker, Linearizable, Verdict};
use history::{Value, text};

#[test]
fn every_named_history_has_the_verdict_of_the_table() {
    let mut failures = Vec::new();
    let mut count = 0;
    for fields in table_rows(include_str!("../../../testscripts/objects.txt")) {
        let [id, model, script, expected, sequential, _why] = fields[..] else { panic!("{fields:?}") };
        let kind = match model {
            "queue" => Kind::Fifo,
            "stack" => Kind::Stack,
            "priority" => Kind::PriorityQueue,
            "mutex" => Kind::Lock,
            "lease" => Kind::Leased,
            "counter" => Kind::Counter,
            "sum" => Kind::SignedCounter,
            "set" => Kind::GrowOnlySet,
            "list" => Kind::List,
            "text" => Kind::Text,
            model => panic!("unknown model {model}"),
        };
        let history = text::parse(script).expect(id);
        let oracle_ops = oracle_ops(kind, &history);
        for (what, found, expected) in [
            ("linearizable", verdicts(kind, &history).valid, expected),
            ("linearizable, by brute force", explains(kind, &oracle_ops), expected),
            ("sequential", is_sequential(kind, &history), sequential),
            ("sequential, by brute force", explains_sequentially(kind, &oracle_ops), sequential),
        ] {
            if found != (expected == "yes") {
                failures.push(format!("{id} {script}: {what} {found}, not {expected}"));
            }
        }
        count += 1;
    }
    assert!(failures.is_empty(), "{failures:#?}");
    assert!(count >= 22, "only {count} histories");
}

/// Every key is checked separately.
#[test]
fn two_registers_are_checked_separately() {
    let verdict = |script| {
        let model = crate::objects::register::Register { initial: Some(Value(0)) };
        Linearizable::new(model).report(&text::parse(script).unwrap()).verdict
    };
    assert_eq!(verdict("A:wx1[0,1]; A:ry0[2,5]; B:wy1[3,4]; B:rx1[6,7]"), Verdict::Valid);
    assert_eq!(verdict("A:wx1[0,3]; B:wy1[1,2]; A:ry0[4,5]; B:rx0[6,7]"), Verdict::Invalid);
}
