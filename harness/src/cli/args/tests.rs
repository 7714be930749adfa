//! The words of `tribunal test` and the description of a test mean the same.

use super::TestArgs;
use runner::run::Test;
use runner::spec::{DEFAULT_TIME_LIMIT, STORE, TestSpec, command, passwords, preset};
use std::sync::Arc;
use systems::{Definition, SystemSpec};

/// Returns the test that the words after `tribunal test` describe, without reading files.
fn spec_of_words(words: &[&str]) -> TestSpec {
    TestArgs::parse(["test"].iter().chain(words)).unwrap().outline()
}

fn parsed(words: &[&str]) -> TestSpec {
    spec_of_words(&words[1..])
}

/// Together these lines set every option to a value other than its default. `␣` is a blank within a word.
const LINES: [&str; 11] = [
    "raft",
    "raft --scenario old-leader-reads --environment three-regions --environment sync=2ms --reads 99.5%",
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
        let mut repeated_words = command::words(&args);
        assert!(!command::words(&parsed(&secret)).iter().any(|word| word.contains("sesame")));
        let parsed_again = parsed(&repeated_words.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(parsed_again, args, "{repeated_words:?}");
        repeated.append(&mut repeated_words);
    }
    let program = crate::cli::args::command();
    let test = program.find_subcommand("test").unwrap();
    let options = test.get_arguments().filter_map(|option| option.get_long());
    for option in
        options.filter(|option| !matches!(*option, "help" | "json" | "password" | "quiet" | "dry-run"))
    {
        let there =
            |word: &String| word.strip_prefix("--").map(|word| word.split('=').next()) == Some(Some(option));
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
        let spec = TestSpec { store: STORE.into(), ..parsed(&stored) };
        assert_eq!(command::words(&spec), stored);
    }
}

#[test]
fn the_defaults_are_those_of_the_command_line() {
    assert_eq!(TestSpec::new("raft"), spec_of_words(&["raft"]));
}

#[test]
fn a_test_is_serialised_whole_but_without_its_passwords() {
    let words =
        "etcd --on ssh --hosts h --password sesame --set admin_password=sesame --set a=1 --key-dist zipf";
    let spec = spec_of_words(&words.split(' ').collect::<Vec<_>>());
    let text = serde_json::to_string(&spec).unwrap();
    assert!(!text.contains("sesame") && !format!("{spec:?}").contains("sesame"), "{text}");
    let read: TestSpec = serde_json::from_str(&text).unwrap();
    assert_eq!(command::words(&read), passwords::hide(&command::words(&spec)));
    assert_eq!(serde_json::from_str::<TestSpec>(&spec.to_json_with_passwords().unwrap()).unwrap(), spec);
}

#[test]
fn a_given_option_stays_also_if_it_is_the_default() {
    let text = "name = 'a'
        settings.scenario = 'short'
        process = [{ name = 'a', start = ['a'] }]
        scenario = [{ name = 'short', options = { rate = 50, time_limit = '5s' } }]";
    let system = SystemSpec::Defined(Arc::new(Definition::parse(text, None).unwrap()));
    let of = |spec| {
        let drawn = preset::draw(spec, &system, 1).unwrap();
        (drawn.rate == 200.0, drawn.time_limit.as_secs())
    };
    let typed = |words: &[&str]| spec_of_words(&[&["a"], words].concat());
    assert_eq!(of(typed(&[])), (false, 5));
    assert_eq!(of(typed(&["--rate", "200"])), (true, 5));
    assert_eq!(of(typed(&["--time-limit=0.5m"])), (false, 30));
    assert_eq!(of(Test::new("a").time_limit(DEFAULT_TIME_LIMIT).spec), (false, 30));

    // Sweeps, virtual machines and replays get the test as JSON.
    let stored = serde_json::to_string(&typed(&["--rate", "200", "--time-limit", "30s"])).unwrap();
    assert_eq!(of(serde_json::from_str(&stored).unwrap()), (true, 30));
}

#[test]
fn the_repeated_command_gives_the_same_test_whichever_default_was_given() {
    let text = "name = 'a'
        settings.scenario = 'all'
        process = [{ name = 'a', start = ['a'] }]
        [[scenario]]
        name = 'all'
        options = { rate = 9, concurrency = 3, timeout = '5s', time_limit = '2s', nemesis_interval = '1s' }";
    let system = SystemSpec::Defined(Arc::new(Definition::parse(text, None).unwrap()));
    let test = |words: &[&str]| preset::draw(spec_of_words(words), &system, 1).unwrap();

    for given in
        ["--rate=200", "--concurrency=2n", "--timeout=1s", "--time-limit=30s", "--nemesis-interval=5s"]
    {
        let first = test(&["a", given]);
        assert_ne!(first, test(&["a"]), "{given}");
        let repeated = command::words(&first);
        assert_eq!(test(&Vec::from_iter(repeated[1..].iter().map(String::as_str))), first, "{given}");
    }
}
