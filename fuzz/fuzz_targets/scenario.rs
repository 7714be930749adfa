//! Reads random text as a scenario, with the faults in it.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Some(line) = tribunal::fuzzing::line_of_mistake_in_scenario(text) {
        assert!((1..=text.lines().count().max(1)).contains(&line), "the text has no line {line}");
    }
});
