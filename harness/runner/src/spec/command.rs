//! Builds the command line that repeats a run, and finds options in such a line.
//!
//! An option is left out if it has its default, unless `--swarm` or a scenario would then choose another
//! value. The order of the options must not change: a stored test is accepted only if it still produces the
//! command line that was stored with it.

use super::faults::DEFAULT_INTERVAL;
use super::{
    Branch, DEFAULT_CONCURRENCY, DEFAULT_RATE, DEFAULT_TIME_BUDGET, DEFAULT_TIME_LIMIT, DEFAULT_TIMEOUT,
    Faults, Input, STORE, Setting, Target, TestSpec,
};
use crate::backends::interface::Words;
use std::path::Path;
use std::time::Duration;

/// The default of `--lease`.
const DEFAULT_LEASE: Duration = Duration::from_millis(500);

/// Returns the arguments after `tribunal` that repeat a run: every option that differs from its default,
/// except `--password`. Other options may contain passwords too: `passwords::hide` must be called before the
/// arguments are stored or printed.
pub fn words(spec: &TestSpec) -> Vec<String> {
    // Destructured completely, so that the compiler reports a missing option.
    #[rustfmt::skip]
    let TestSpec {
        system, set, client_option, on, workload, command, expect, keys, key_dist, ops_per_key, txn_length, lease, retry, faults,
        swarm, delay_threads, allow_missing, operations, nodes, concurrency, rate, time_limit, chosen_defaults, nemesis_interval,
        disk_model, processors, first_start, strikes, steps, survey: _, timeout, late_answers, seed, branch, bug, no_heal, fail_fast,
        store, time_budget, keep_data, services, suite, scenario, environment, reads, inherited: _,
    } = spec;
    let mut words = Words(vec!["test".to_owned(), system.clone()]);
    for (name, settings) in [("--set", set), ("--client-option", client_option)] {
        for Setting(text) in settings {
            words.if_some(name, Some(text));
        }
    }
    words.unless("--on", on.name(), Target::Auto.name());
    words.if_some("--seed", *seed);
    words.if_some("--workload", workload.as_deref());
    words.if_some("--expect", expect.as_deref());
    words.if_some("--keys", *keys);
    words.if_some("--key-dist", *key_dist);
    words.if_some("--ops-per-key", *ops_per_key);
    words.if_some("--txn-length", *txn_length);
    words.if_some("--reads", reads.map(|permille| format!("{}%", f64::from(permille) / 10.0)));
    words.if_some("--environment", environment.as_deref());
    words.span("--lease", *lease, implied(DEFAULT_LEASE, *swarm));
    words.if_some("--nodes", *nodes);
    let drawn = *swarm || chosen_defaults.others;
    // The zones of an environment can raise the default number of clients.
    if drawn || environment.is_some() || concurrency.as_deref() != Some(DEFAULT_CONCURRENCY) {
        words.if_some("--concurrency", concurrency.as_deref());
    }
    if chosen_defaults.rate || *rate != DEFAULT_RATE {
        words.if_some("--rate", Some(rate));
    }
    words.span("--time-limit", Some(*time_limit), implied(DEFAULT_TIME_LIMIT, chosen_defaults.time_limit));
    words.span("--nemesis-interval", *nemesis_interval, implied(DEFAULT_INTERVAL, drawn));
    words.span("--timeout", *timeout, implied(DEFAULT_TIMEOUT, drawn));
    words.span("--late-answers", *late_answers, implied(Duration::ZERO, *swarm));
    if let Faults::Plan(plan) = faults {
        words.if_some("--plan", plan.file().map(Path::display));
    }
    words.if_some("--operations", operations.as_ref().and_then(Input::file).map(Path::display));
    if let Faults::File { file, .. } = faults {
        words.path("--nemesis-file", Some(file));
    }
    words.if_some("--scenario", scenario.as_ref().map(|source| source.file.display()));
    words.if_some("--nemesis", faults.list());
    words.if_some("--disk-model", *disk_model);
    words.if_some("--first-start", *first_start);
    words.if_some("--bug", bug.as_deref());
    words.flag("--retry", *retry);
    words.flag("--swarm", *swarm);
    words.flag("--allow-missing", *allow_missing);

    // In stored command lines, the options of the simulator precede the next three, and those of any other
    // target follow them.
    let is_simulated = on.properties().is_simulated;
    if is_simulated {
        on.backend().add_words(&mut words);
    }
    words.flag("--no-heal", *no_heal);
    words.flag("--keep-data", *keep_data);
    if let Some(yes) = fail_fast {
        words.0.push(format!("--fail-fast={yes}"));
    }
    if !is_simulated {
        on.backend().add_words(&mut words);
    }

    words.list("--branch", &branch.iter().map(Branch::to_string).collect::<Vec<_>>());
    words.list("--services", services);
    if let Some(interval) = suite.interval {
        let is_implied = interval == super::suite::INTERVAL && !faults.is_written();
        if !is_implied {
            words.if_some("--suite-interval", Some(format!("{}ms", interval.as_millis())));
        }
    }
    words.if_some("--suite-baseline", suite.baseline.as_ref());
    words.list("--step", steps);
    words.list("--strike", strikes);
    if processors.is_some() && *processors != spec.drawn_processors() {
        words.if_some("--processors", *processors);
    }
    words.flag("--delay-threads", *delay_threads);
    words.unless("--store", store.display().to_string(), STORE.to_owned());
    words.span("--time-budget", Some(*time_budget), Some(DEFAULT_TIME_BUDGET));
    words.flag("--", !command.is_empty());
    words.0.extend_from_slice(command);
    words.0
}

/// Returns the value that a missing option implies: its `default`. Returns `None` if the option must always
/// be written, because a swarm or a scenario could replace a missing one.
fn implied(default: Duration, could_be_replaced: bool) -> Option<Duration> {
    if could_be_replaced { None } else { Some(default) }
}

/// Writes a duration exactly, in the largest of the units `s`, `ms` and `ns` that allows it.
fn exact_duration(span: Duration) -> String {
    if span.subsec_nanos() == 0 {
        format!("{}s", span.as_secs())
    } else if span.subsec_nanos().is_multiple_of(1_000_000) {
        format!("{}ms", span.as_millis())
    } else {
        format!("{}ns", span.as_nanos())
    }
}

/// Returns the options among the arguments of a test, without the user's command after `--`.
fn options(words: &[String]) -> &[String] {
    &words[..words.iter().position(|word| word == "--").unwrap_or(words.len())]
}

/// Returns whether the arguments of a test have an option, also as `--option=value`.
pub fn has_option(words: &[String], flag: &str) -> bool {
    options(words).iter().any(|word| word.split('=').next() == Some(flag))
}

/// Returns each value that the arguments of a test have for an option.
pub fn values_of<'w>(words: &'w [String], flag: &str) -> Vec<&'w str> {
    let mut values = Vec::new();
    let mut options = options(words).iter();
    while let Some(word) = options.next() {
        if word == flag {
            values.extend(options.next().map(String::as_str));
        } else if let Some((option, value)) = word.split_once('=')
            && option == flag
        {
            values.push(value);
        }
    }
    values
}

/// Returns the last value that the arguments of a test have for an option.
pub fn value_of<'w>(words: &'w [String], flag: &str) -> Option<&'w str> {
    values_of(words, flag).pop()
}

/// Returns the arguments of a test without an option that takes a value.
pub fn without_option(words: &[String], flag: &str) -> Vec<String> {
    let options = options(words);
    let mut kept = Vec::new();
    let mut is_value = false;
    for word in options {
        if !is_value && word.split('=').next() != Some(flag) {
            kept.push(word.clone());
        }
        is_value = word == flag;
    }
    kept.extend_from_slice(&words[options.len()..]);
    kept
}

/// Returns the arguments of a test with a further option, which comes before any command.
pub fn with_option(words: &[String], flag: &str, value: &str) -> Vec<String> {
    let (options, command) = words.split_at(options(words).len());
    [options, &[flag.to_owned(), value.to_owned()], command].concat()
}

/// Joins arguments to one line that can be pasted into a shell, with quotation marks where they are needed.
pub fn quote_for_shell(words: &[String]) -> String {
    words.iter().map(|word| history::typed::shell_word(word)).collect::<Vec<_>>().join(" ")
}

// The kinds of values that only the options of a test have.
impl Words {
    /// Adds a duration, unless it is the `implied` one.
    fn span(&mut self, name: &str, value: Option<Duration>, implied: Option<Duration>) {
        if value != implied {
            self.if_some(name, value.map(exact_duration));
        }
    }

    /// Adds a list with commas, unless it is empty.
    fn list(&mut self, name: &str, items: &[String]) {
        self.unless(name, items.join(","), String::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_words_are_parsed_unchanged_by_a_shell() {
        let words = ["test", "raft", "--plan", "it's a plan; $HOME"].map(str::to_owned);
        let script = format!("printf '%s\\n' {}", quote_for_shell(&words));
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap().lines().collect::<Vec<_>>(), words);
        assert_eq!(
            quote_for_shell(&["test".to_owned(), "partition:ring,kill@new-leader".to_owned()]),
            "test partition:ring,kill@new-leader"
        );
    }
}
