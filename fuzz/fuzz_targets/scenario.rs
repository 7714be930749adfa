//! Reads random text as a scenario, with the faults in it.
#![no_main]

use runner::spec::scenario::Scenario;
use runner::spec::{TestSpec, setup};
use std::sync::LazyLock;
use systems::SystemSpec;

libfuzzer_sys::fuzz_target!(|text: &str| {
    // Only a system with a definition can take each kind of step.
    static ETCD: LazyLock<SystemSpec> = LazyLock::new(|| setup::system(&TestSpec::new("etcd")).expect("it is built in"));
    if let Err(mistake) = Scenario::parse(text).and_then(|scenario| scenario.sample_plan(&ETCD, 5)) {
        let line = mistake.line;
        assert!((1..=text.lines().count().max(1)).contains(&line), "the text has no line {line}");
    }
});
