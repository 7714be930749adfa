//! Reads random text as the environment of a test, and as the axis of a comparison.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| {
    let (zones, values) = tribunal::fuzzing::zones_and_values(text);
    assert!(zones.len() <= 5 && values.len() <= 20, "{zones:?} and {values:?}");
});
