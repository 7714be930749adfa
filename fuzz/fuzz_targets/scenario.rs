//! Reads random text as a scenario, with the faults in it.
#![no_main]

use runner::spec::scenario::Scenario;
use runner::spec::{TestSpec, setup};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let raft = setup::system(&TestSpec::new("raft")).expect("Raft is built in");
    if let Err(mistake) = Scenario::parse(text).and_then(|scenario| scenario.sample_plan(&raft, 5)) {
        let line = mistake.line;
        assert!((1..=text.lines().count().max(1)).contains(&line), "the text has no line {line}");
    }
});
