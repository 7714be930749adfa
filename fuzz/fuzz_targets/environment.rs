//! Reads random text as the environment of a test, and as the axis of a comparison.
#![no_main]

use explore::compare::Axis;
use runner::spec::environment::{Environment, without_replaced};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let environment = Environment::parse(text).ok().flatten().unwrap_or_default();
    let shortened = Environment::parse(&without_replaced(text)).ok().flatten().unwrap_or_default();
    assert!(environment == Environment::default() || environment == shortened, "{text:?} has changed");

    let zones = environment.zones_with_nodes(5);
    let values = Axis::parse(text).map(|axis| axis.values).unwrap_or_default();
    assert!(zones.len() <= 5 && values.len() <= 20, "{zones:?} and {values:?}");
});
