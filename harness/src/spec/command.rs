//! Builds the command line that repeats a run.

use super::{
    Branch, ChosenDefaults, DEFAULT_CONCURRENCY, DEFAULT_RATE, DEFAULT_TIME_LIMIT, Faults, Input, Operations,
    Target, TestSpec,
};
use crate::backends::interface::Words;
use std::path::Path;
use std::time::Duration;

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
        store, time_budget, keep_data, services, suite,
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
    words.span("--lease", *lease, usual(500, *swarm));
    words.if_some("--nodes", *nodes);
    let drawn = *swarm || chosen_defaults.others;
    words.if_some("--concurrency", concurrency.as_deref().filter(|n| drawn || *n != DEFAULT_CONCURRENCY));
    words.pace(*rate, *time_limit, *chosen_defaults);
    words.span("--nemesis-interval", *nemesis_interval, usual(5_000, drawn));
    words.span("--timeout", *timeout, usual(1_000, drawn));
    words.span("--late-answers", *late_answers, usual(0, *swarm));
    words.files(faults, operations.as_ref());
    words.if_some("--nemesis", faults.list());
    words.if_some("--disk-model", *disk_model);
    words.if_some("--first-start", *first_start);
    words.if_some("--bug", bug.as_deref());
    words.flags([("--retry", *retry), ("--swarm", *swarm), ("--allow-missing", *allow_missing)]);

    words.with_target(on, |words| {
        words.flags([("--no-heal", *no_heal), ("--keep-data", *keep_data)]);
        words.0.extend(fail_fast.map(|yes| format!("--fail-fast={yes}")));
    });

    words.branches(branch);
    words.if_some("--services", Some(services.join(",")).filter(|list| !list.is_empty()));
    let is_implied =
        |interval: &std::time::Duration| *interval == super::suite::INTERVAL && !faults.is_written();
    words.if_some(
        "--suite-interval",
        suite.interval.filter(|it| !is_implied(it)).map(|it| format!("{}ms", it.as_millis())),
    );
    words.if_some("--suite-baseline", suite.baseline.as_ref());
    words.if_some("--step", Some(steps.join(",")).filter(|list| !list.is_empty()));
    words.if_some("--strike", Some(strikes.join(",")).filter(|list| !list.is_empty()));
    words.if_some("--processors", processors.filter(|count| Some(*count) != args.drawn_processors()));
    words.flag("--delay-threads", *delay_threads);
    words.with_results(store, *time_budget).ending_with(command)
}

/// Returns the default of an option, in milliseconds, with which it can be left out; `None` if a swarm or a
/// scenario could replace it then.
fn usual(ms: u128, could_be_replaced: bool) -> Option<u128> {
    if !could_be_replaced { Some(ms) } else { None }
}

/// Joins arguments to one line that can be pasted into a shell, with quotation marks where they are needed.
pub fn quote_for_shell(words: &[String]) -> String {
    words.iter().map(|word| history::typed::shell_word(word)).collect::<Vec<_>>().join(" ")
}

// The kinds of values that only the options of a test have.
impl Words {
    /// Adds the options of the target and some others: those of the simulator before the others, and the rest
    /// after them.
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

    fn ending_with(mut self, command: &[String]) -> Vec<String> {
        self.flag("--", !command.is_empty());
        self.0.extend_from_slice(command);
        self.0
    }

    fn pace(&mut self, rate: f64, time_limit: Duration, chosen: ChosenDefaults) {
        self.if_some("--rate", (chosen.rate || rate != DEFAULT_RATE).then_some(rate));
        self.span("--time-limit", Some(time_limit), usual(DEFAULT_TIME_LIMIT.as_millis(), chosen.time_limit));
    }

    fn settings(&mut self, options: [(&str, &[super::Setting]); 2]) {
        for (name, settings) in options {
            for setting in settings.iter() {
                self.if_some(name, Some(&setting.0));
            }
        }
    }

    fn with_results(mut self, store: &std::path::Path, time_budget: Duration) -> Words {
        self.unless("--store", store.display().to_string(), "store".to_owned());
        self.span("--time-budget", Some(time_budget), Some(60_000));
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

    fn span(&mut self, name: &str, value: Option<Duration>, usual_ms: Option<u128>) {
        let other = value.filter(|span| usual_ms.is_none_or(|ms| span.as_nanos() != ms * 1_000_000));
        let text = |span: Duration| match span.subsec_nanos() % 1_000_000 {
            _ if span.subsec_nanos() == 0 => format!("{}s", span.as_secs()),
            0 => format!("{}ms", span.as_millis()),
            _ => format!("{}ns", span.as_nanos()),
        };
        self.if_some(name, other.map(text));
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
        self.unless("--branch", branches.join(","), String::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::spec_of_words;

    fn parsed(words: &[&str]) -> TestSpec {
        spec_of_words(&words[1..])
    }

    /// Together these lines set every option to a value other than its default. `␣` is a blank within a word.
    const LINES: [&str; 10] = [
        "raft",
        "raft --on docker --compose compose.yaml --step 7:request:lose --services a,b --suite-interval 3s --suite-baseline 9;1,2;t -- true",
        "etcd --on kubernetes --kube-context a --manifests b.yaml --manifests c --tribunal-image d --unprivileged --allow e,f",
        "etcd --on kubernetes --namespace a --selector app=etcd",
        "raft --on vm --kernel linux/boot/vmlinuz --branch 1.5s:3 --delay-threads --disk-model posix --first-start synced --processors 3 --strike 1s:hold,2s:kill@held",
        "raft --on sim --seed 7 --workload append --expect serializable --keys 4 --key-dist zipf \
         --ops-per-key 50 --txn-length 2-3 --lease 2s --retry --nodes 3 --concurrency 3n --rate 0.5 \
         --time-limit 90s --nemesis-interval 1500ms --timeout 2s --late-answers 5s --nemesis partition:ring,kill@new-leader \
         --bug stale-local-reads --snapshot-every 50 --black-box --no-heal --fail-fast=false --allow-missing \
         --store a␣place/b --time-budget 5m --keep-data",
        // With --swarm or a scenario, defaults must be repeated too.
        "raft --nemesis-file it's␣mine.toml --swarm --fail-fast --concurrency 2n --timeout 1s --lease 500ms \
         --nemesis-interval 5s --rate 200 --time-limit 30s",
        "./kv.toml --client-option isolation=serializable --on docker --image kv:latest --set a=b␣c",
        "raft --on docker --docker-command podman --static-binary /opt/tribunal --containers a,b,c --plan \
         plan.json --operations operations.json",
        "raft --on ssh --hosts hosts --ssh-user me --ssh-port 2222 --ssh-config ssh.conf --key id \
         --known-hosts known --accept-new-hosts --sudo --remote-dir /srv/x",
    ];

    #[test]
    fn every_option_is_repeated_with_the_same_meaning() {
        let mut repeated = Vec::new();
        for line in LINES {
            let words: Vec<String> =
                format!("test {line}").split(' ').map(|word| word.replace('␣', " ")).collect();
            let words: &[&str] = &words.iter().map(String::as_str).collect::<Vec<_>>();
            let args = parsed(words);
            let secret = [&words[..2], &["--password", "open sesame"], &words[2..]].concat();
            let mut repeated_words = super::words(&args);
            assert!(!super::words(&parsed(&secret)).iter().any(|word| word.contains("sesame")));
            let parsed_again = parsed(&repeated_words.iter().map(String::as_str).collect::<Vec<_>>());
            assert_eq!(parsed_again, args, "{repeated_words:?}");
            repeated.append(&mut repeated_words);
        }
        let command = crate::cli::args::command();
        let test = command.find_subcommand("test").unwrap();
        let options = test.get_arguments().filter_map(|option| option.get_long());
        for option in
            options.filter(|option| !matches!(*option, "help" | "json" | "password" | "quiet" | "dry-run"))
        {
            let there = |word: &String| {
                word.strip_prefix("--").map(|word| word.split('=').next()) == Some(Some(option))
            };
            assert!(repeated.iter().any(there), "--{option} is missing in LINES or in the repeated command");
        }
    }

    #[test]
    fn the_options_of_targets_keep_the_places_that_they_have_in_stored_runs() {
        for line in [
            "test raft --on sim --retry --snapshot-every 50 --black-box --no-heal --fail-fast=true",
            "test raft --on vm --no-heal --fail-fast=true --kernel linux --delay-threads",
        ] {
            let stored: Vec<&str> = line.split(' ').collect();
            let spec = TestSpec { store: crate::spec::STORE.into(), ..parsed(&stored) };
            assert_eq!(super::words(&spec), stored);
        }
    }

    #[test]
    fn quoted_words_are_parsed_unchanged_by_a_shell() {
        let words = super::words(&parsed(&["test", "raft", "--plan", "it's a plan; $HOME"]));
        let script = format!("printf '%s\\n' {}", quote_for_shell(&words));
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap().lines().collect::<Vec<_>>(), words);
        assert_eq!(
            quote_for_shell(&["test".to_owned(), "partition:ring,kill@new-leader".to_owned()]),
            "test partition:ring,kill@new-leader"
        );
    }
}
