//! Builds the command line that repeats a run, and finds options in such a line.
//!
//! An option is left out if it has its default, unless `--swarm` or a scenario would then choose another
//! value. The order of the options must not change: a stored test is accepted only if it still produces the
//! command line that was stored with it.

use super::{
    Branch, ChosenDefaults, DEFAULT_CONCURRENCY, DEFAULT_RATE, DEFAULT_TIME_LIMIT, Faults, Input, Operations,
    Target, TestSpec,
};
use crate::backends::interface::Words;
use std::path::Path;
use std::time::Duration;

// The defaults of options, in milliseconds.
const DEFAULT_LEASE_MS: u128 = 500;
const DEFAULT_NEMESIS_INTERVAL_MS: u128 = 5_000;
const DEFAULT_TIMEOUT_MS: u128 = 1_000;
const DEFAULT_TIME_BUDGET_MS: u128 = 60_000;

/// Returns the arguments after `tribunal` that repeat a run: every option that differs from its default,
/// except `--password`. Other options may contain passwords too: `passwords::hide` must be called before the
/// arguments are stored or printed.
pub fn words(args: &TestSpec) -> Vec<String> {
    // Destructured completely, so that the compiler reports a missing option.
    #[rustfmt::skip]
    let TestSpec {
        system, set, client_option, on, workload, command, expect, keys, key_dist, ops_per_key, txn_length, lease, retry, faults,
        swarm, delay_threads, allow_missing, operations, nodes, concurrency, rate, time_limit, chosen_defaults, nemesis_interval,
        disk_model, processors, first_start, strikes, steps, survey: _, timeout, late_answers, seed, branch, bug, no_heal, fail_fast,
        store, time_budget, keep_data, services, suite, scenario, environment, reads,
    } = args;
    let mut words = Words(vec!["test".to_owned(), system.clone()]);
    words.settings([("--set", set), ("--client-option", client_option)]);
    words.unless("--on", on.name(), Target::Auto.name());
    words.if_some("--seed", *seed);
    words.texts([("--workload", workload), ("--expect", expect)]);
    words.if_some("--keys", *keys);
    words.if_some("--key-dist", *key_dist);
    words.if_some("--ops-per-key", *ops_per_key);
    words.if_some("--txn-length", *txn_length);
    words.if_some("--reads", reads.map(|permille| format!("{}%", f64::from(permille) / 10.0)));
    words.if_some("--environment", environment.as_deref());
    words.span("--lease", *lease, usual(DEFAULT_LEASE_MS, *swarm));
    words.if_some("--nodes", *nodes);
    let drawn = *swarm || chosen_defaults.others;
    // The zones of an environment can raise the default number of clients.
    if drawn || environment.is_some() || concurrency.as_deref() != Some(DEFAULT_CONCURRENCY) {
        words.if_some("--concurrency", concurrency.as_deref());
    }
    words.pace(*rate, *time_limit, *chosen_defaults);
    words.span("--nemesis-interval", *nemesis_interval, usual(DEFAULT_NEMESIS_INTERVAL_MS, drawn));
    words.span("--timeout", *timeout, usual(DEFAULT_TIMEOUT_MS, drawn));
    words.span("--late-answers", *late_answers, usual(0, *swarm));
    words.files(faults, operations.as_ref());
    words.if_some("--scenario", scenario.as_ref().map(|source| source.file.display()));
    words.if_some("--nemesis", faults.list());
    words.if_some("--disk-model", *disk_model);
    words.if_some("--first-start", *first_start);
    words.if_some("--bug", bug.as_deref());
    words.flags([("--retry", *retry), ("--swarm", *swarm), ("--allow-missing", *allow_missing)]);

    words.with_target(on, |words| {
        words.flags([("--no-heal", *no_heal), ("--keep-data", *keep_data)]);
        if let Some(yes) = fail_fast {
            words.0.push(format!("--fail-fast={yes}"));
        }
    });

    words.branches(branch);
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
    if processors.is_some() && *processors != args.drawn_processors() {
        words.if_some("--processors", *processors);
    }
    words.flag("--delay-threads", *delay_threads);
    words.with_results(store, *time_budget).ending_with(command)
}

/// Returns the value in milliseconds at which an option can be left out: its default `ms`. Returns `None` if
/// the option must always be written, because a swarm or a scenario could replace a missing one.
fn usual(ms: u128, could_be_replaced: bool) -> Option<u128> {
    if could_be_replaced { None } else { Some(ms) }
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

/// Joins arguments to one line that can be pasted into a shell, with quotation marks where they are needed.
pub fn quote_for_shell(words: &[String]) -> String {
    words.iter().map(|word| history::typed::shell_word(word)).collect::<Vec<_>>().join(" ")
}

// The kinds of values that only the options of a test have.
impl Words {
    /// Adds the options of the target, and those of `add_others`. The simulator's options come first, and the
    /// options of any other target come last.
    ///
    /// A stored test counts only if it still gives its stored words, so each option must keep its place.
    fn with_target(&mut self, on: &Target, add_others: impl FnOnce(&mut Words)) {
        if on.properties().is_simulated {
            on.backend().add_words(self);
            add_others(self);
        } else {
            add_others(self);
            on.backend().add_words(self);
        }
    }

    /// Returns all words, followed by `--` and the user's command if there is one.
    fn ending_with(mut self, command: &[String]) -> Vec<String> {
        self.flag("--", !command.is_empty());
        self.0.extend_from_slice(command);
        self.0
    }

    /// Adds `--rate` and `--time-limit`, unless they have their defaults and were not chosen explicitly.
    fn pace(&mut self, rate: f64, time_limit: Duration, chosen: ChosenDefaults) {
        if chosen.rate || rate != DEFAULT_RATE {
            self.if_some("--rate", Some(rate));
        }
        self.span("--time-limit", Some(time_limit), usual(DEFAULT_TIME_LIMIT.as_millis(), chosen.time_limit));
    }

    fn settings(&mut self, options: [(&str, &[super::Setting]); 2]) {
        for (name, settings) in options {
            for super::Setting(text) in settings {
                self.if_some(name, Some(text));
            }
        }
    }

    fn with_results(mut self, store: &std::path::Path, time_budget: Duration) -> Words {
        self.unless("--store", store.display().to_string(), "store".to_owned());
        self.span("--time-budget", Some(time_budget), Some(DEFAULT_TIME_BUDGET_MS));
        self
    }

    fn flags<const N: usize>(&mut self, flags: [(&str, bool); N]) {
        for (name, is_set) in flags {
            self.flag(name, is_set);
        }
    }

    fn texts<const N: usize>(&mut self, texts: [(&str, &Option<String>); N]) {
        for (name, text) in texts {
            self.if_some(name, text.as_deref());
        }
    }

    /// Adds a duration, unless it is the usual one.
    fn span(&mut self, name: &str, value: Option<Duration>, usual_ms: Option<u128>) {
        let Some(span) = value else { return };
        let is_usual = usual_ms.is_some_and(|ms| span.as_nanos() == ms * 1_000_000);
        if !is_usual {
            self.if_some(name, Some(exact_duration(span)));
        }
    }

    /// Adds a list with commas, unless it is empty.
    fn list(&mut self, name: &str, items: &[String]) {
        self.unless(name, items.join(","), String::new());
    }

    fn files(&mut self, faults: &Faults, operations: Option<&Input<Operations>>) {
        if let Faults::Plan(plan) = faults {
            self.if_some("--plan", plan.file().map(Path::display));
        }
        self.if_some("--operations", operations.and_then(Input::file).map(Path::display));
        if let Faults::File { file, .. } = faults {
            self.path("--nemesis-file", Some(file));
        }
    }

    fn branches(&mut self, branches: &[Branch]) {
        let branches: Vec<String> = branches.iter().map(Branch::to_string).collect();
        self.list("--branch", &branches);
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
