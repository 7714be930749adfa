//! # The tiers of Tribunal's own tests
//!
//! * A test of the **default** tier needs neither root nor packages.
//! * A test of the **real** tier has `#[ignore = "real: needs …"]`. It fails if something that it needs is
//!   missing.
//! * A test of the **soak** tier has `#[ignore = "soak: …"]`, and its name begins with `soak_`. The soak tier
//!   also runs all other tests, with the larger of the numbers that they pass to [`scaled`].
//!
//! CONTRIBUTING.md has the commands.

use libtest_mimic::{Arguments, Completion, Trial};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Returns whether the soak tier is running: whether `TRIBUNAL_SOAK` is 1.
pub fn is_soak() -> bool {
    std::env::var_os("TRIBUNAL_SOAK").is_some_and(|value| value == "1")
}

/// Returns `soak` in the soak tier, and else `default`: a number of seeds or cases, or a duration.
pub fn scaled<T>(default: T, soak: T) -> T {
    if is_soak() { soak } else { default }
}

/// Waits until `done` returns true.
///
/// # Panics
/// After a time that only a defect reaches, also on a busy machine.
#[track_caller]
pub fn wait_until(mut done: impl FnMut() -> bool) {
    let limit = Instant::now() + Duration::from_secs(60);
    while !done() {
        assert!(Instant::now() < limit, "this did not happen within a minute");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns the executable of an example of the package whose test is running.
///
/// # Panics
/// If it has not been built.
pub fn example(name: &str) -> PathBuf {
    // Cargo puts tests into `build/PACKAGE/HASH/out`, and `examples` beside `build`.
    let test = std::env::current_exe().expect("a test has an executable");
    let example = test.ancestors().nth(4).expect("Cargo has built it").with_file_name("examples").join(name);
    assert!(
        example.exists(),
        "{} is missing: run `cargo test --workspace`, which builds it",
        example.display()
    );
    example
}

/// The name of a test, and a function that panics if it fails.
pub type NamedTest = (String, Box<dyn FnOnce() + Send>);

/// Runs tests of the real and the soak tier one after the other in the main thread, which the usual runner
/// cannot do. The command line and the output are those of the usual runner. `reason` is the text that
/// `#[ignore]` would have after the tier.
pub fn run_in_main_thread(reason: &'static str, tests: Vec<NamedTest>) -> ExitCode {
    let arguments = Arguments { test_threads: Some(1), ..Arguments::from_args() };
    let is_selected = arguments.ignored || arguments.include_ignored;
    let trial = |(name, test): NamedTest| {
        let tier = if name.starts_with("soak_") { "soak" } else { "real" };
        let run = move || {
            if !is_selected {
                return Ok(Completion::ignored_with(format!("{tier}: {reason}")));
            }
            test();
            Ok(Completion::Completed)
        };
        // With the flag, the library would report an ignored test without its reason.
        Trial::ignorable_test(name, run).with_ignored_flag(is_selected || arguments.list)
    };
    libtest_mimic::run(&arguments, tests.into_iter().map(trial).collect()).exit_code()
}
