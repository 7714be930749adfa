use super::*;
use crate::Verdict;
use history::{History, text};

#[test]
fn every_model_has_a_checker_for_each_of_its_levels() {
    for entry in MODELS {
        for has_time in [true, false] {
            for level in entry.levels(has_time) {
                assert_eq!(
                    entry.checker(Some(level), has_time).is_ok(),
                    has_time || entry.timeless,
                    "{}",
                    entry.name
                );
            }
        }
        assert!(entry.checker(None, true).is_ok(), "{}", entry.name);
        assert_eq!(lookup(entry.name).unwrap().name, entry.name);
    }
    let Err(error) = lookup("frob") else { panic!("there is no such model") };
    assert!(error.contains("register, list-append"), "{error}");
    let lists = lookup("list-append").unwrap();
    let Err(error) = lists.checker(Some("frob"), true) else { panic!("there is no such level") };
    assert!(error.contains("with --expect: strict-serializable, "), "{error}");
    assert_eq!(lists.levels(false)[0], "strong-session-serializable");
    assert!(Isolation::ALL.into_iter().all(|level| isolation(level.name()) == level));
}

/// A history with one call of every kind, each with this outcome.
fn only(end: &str) -> History {
    let calls = "A:wk1 5; A:rk1?; A:cas k1(5,6); A:[ax1 rx? wy2 ry?]; A:addk2 1; A:rk2{?}; A:remk2 1; A:hask2 1?; A:appk3 1; \
                 A:inck4; A:countk4?; A:enqk5 1; A:deqk5?; A:draink5?; A:acqk6; A:relk6; A:guardk7 1@3; A:idk8?; \
                 A:movek9k10 5; A:balances?; A:leader?; A:watchk1@0?; A:[sk11=1 poll?]";
    let mut history = History::new();
    for (number, call) in calls.split("; ").enumerate() {
        let (_, call) = call.split_once(':').unwrap();
        let at = 2 * number;
        let script = match end {
            "!" => format!("p{number}:{call}[{at},{}]!", at + 1),
            _ => format!("p{number}:{call}[{at},?]"),
        };
        for entry in text::parse(&script).unwrap_or_else(|error| panic!("{script}: {error}")).entries() {
            history.push(history::Time(history.len() as u64), entry.event.clone()).unwrap();
        }
    }
    assert!(history.ops().len() > 20);
    history
}

#[test]
fn a_history_without_successful_operations_is_unknown() {
    for entry in MODELS {
        for level in entry.levels(true) {
            let checker = entry.checker(Some(level), true).unwrap();
            for history in [History::new(), only("!"), only("?")] {
                let report = checker.report(&history);
                let calls = history.len();
                // This checker only counts, so it always has a result.
                if entry.name == "errors" && calls > 0 {
                    assert_eq!(report.verdict, Verdict::Valid);
                    continue;
                }
                assert_eq!(
                    report.verdict,
                    Verdict::Unknown,
                    "{} {level}, {calls} calls: {}",
                    entry.name,
                    report.summary
                );
            }
        }
    }
}

/// As above, but each checker gets only calls that it supports.
#[test]
fn a_history_of_failures_only_is_unknown_to_its_own_model() {
    for (models, calls) in [
        ("register sequential sessions staleness rw-register", "wk1 5; rk1?; cas k1(5,6)"),
        ("list-append", "[ax1 rx?]"),
        ("rw-register long-fork torn-commit", "[wx1 ry?]; [rx? ry?]"),
        ("list sessions list-append", "appk1 1; rk1{?}"),
        ("text", "wk1 5; appk1 1; rk1{?}"),
        ("lock", "acqk1; relk1"),
        ("guarded", "guardk1 1@3; rk1?"),
        ("fifo-queue stack priority-queue queue unordered-queue", "enqk1 1; deqk1?"),
        ("exact-set", "addk1 1; remk1 1; hask1 1?; rk1{?}"),
        ("set set-full insert-order monotonic", "addk1 1; rk1{?}"),
        ("exact-counter counter", "inck1; countk1?"),
        ("unique-ids", "idk1?"),
        ("bank", "movek1k2 5; balances?"),
        ("log", "[sk1=1 poll?]"),
        ("watch", "watchk1@0?; wk1 5"),
        ("election", "leader?"),
        ("conditional-insert", "cas k1(nil,6); cas k1(nil,7)"),
        ("stats", "wk1 5"),
    ] {
        for end in ["!", "?"] {
            let script: Vec<String> = (calls.split("; ").enumerate())
                .map(|(at, call)| match end {
                    "!" => format!("p{at}:{call}[{},{}]!", 2 * at, 2 * at + 1),
                    _ => format!("p{at}:{call}[{},?]", 2 * at),
                })
                .collect();
            let history =
                text::parse(&script.join("; ")).unwrap_or_else(|error| panic!("{script:?}: {error}"));
            for model in models.split(' ') {
                let entry = lookup(model).unwrap();
                for level in entry.levels(true) {
                    let report = entry.checker(Some(level), true).unwrap().report(&history);
                    assert_eq!(
                        report.verdict,
                        Verdict::Unknown,
                        "{model} {level}: {script:?}: {}",
                        report.summary
                    );
                    assert!(
                        !report.summary.contains("this kind of object does not support"),
                        "{model}: {}",
                        report.summary
                    );
                }
            }
        }
    }
}

#[test]
fn names_of_models_in_other_tools_are_accepted() {
    for (name, model, level) in [
        (":cas-register", "register", "all"),
        ("Mutex", "lock", "mutex"),
        ("owner-aware-mutex", "lock", "all"),
        ("multi_register", "rw-register", "strict-serializable"),
        ("FIFO-Queue", "fifo-queue", "all"),
        ("Unordered_Queue", "unordered-queue", "all"),
        ("noop", "stats", "all"),
        ("lin-kv", "register", "all"),
        ("g-set", "set-full", "all"),
        ("broadcast", "set-full", "all"),
        (":txn-rw-register", "rw-register", "strict-serializable"),
        ("append", "list-append", "strict-serializable"),
        ("causal-reverse", "insert-order", "real-time"),
        ("g2", "conditional-insert", "all"),
        ("kafka", "log", "all"),
    ] {
        let entry = lookup(name).unwrap();
        assert_eq!((entry.name, entry.levels(true)[0]), (model, level), "{name}");
    }
    for (name, meaning) in ALIASES {
        assert!(MODELS.iter().all(|entry| entry.name != *name), "{name} is a model");
        assert_eq!(ALIASES.iter().filter(|(other, _)| other == name).count(), 1, "{name}");
        match (meaning, lookup(name)) {
            (Alias::Instead(why), found) => assert!(found.err().unwrap().contains(why)),
            (_, found) => assert!(found.unwrap().checker(None, true).is_ok(), "{name}"),
        }
    }
}

#[test]
fn names_of_levels_in_other_tools_are_accepted() {
    for (model, level, ok) in [
        ("list-append", ":PL-3", true),
        ("rw-register", "SI", true),
        ("rw-register", ":strong-serializable", true),
        ("register", "linearizable", true),
        ("mutex", ":Linearizable", true),
        ("lock", "fenced", true),
        ("register", "fenced", false),
        ("set-full", "linearizable", true),
        ("set", "linearizable", false),
        ("register", "serializable", false),
        ("list-append", "all", false),
    ] {
        assert_eq!(lookup(model).unwrap().checker(Some(level), true).is_ok(), ok, "{model} {level}");
    }
    // Knossos lets any process release a mutex.
    let history = text::parse("A:acq; B:rel; B:acq").unwrap();
    for (model, level, verdict) in [
        ("mutex", None, Verdict::Valid),
        ("mutex", Some("linearizable"), Verdict::Valid),
        ("lock", Some("mutex"), Verdict::Valid),
        ("lock", Some("linearizable"), Verdict::Invalid),
        ("owner-aware-mutex", None, Verdict::Invalid),
    ] {
        let checker = lookup(model).unwrap().checker(level, true).unwrap();
        assert_eq!(checker.report(&history).verdict, verdict, "{model} {level:?}");
    }
    let checker = lookup("list-append").unwrap().checker(Some(":pl_si"), true).unwrap();
    let history = text::parse("A:[ax1]; A:[rx1]").unwrap();
    let report = checker.report(&history);
    assert!(report.summary.starts_with("snapshot-isolation"), "{}", report.summary);
    for (model, level, why) in [
        ("list-append", "rc", "rc-atomic-visibility"),
        ("list-append", "strict-serialisable", "did you mean \"strict-serializable\"?"),
        ("counter", "linearizable", "exact-counter"),
        ("insert-order", "sesion", "did you mean \"session\"?"),
    ] {
        let Err(error) = lookup(model).unwrap().checker(Some(level), true) else { panic!("{model} {level}") };
        assert!(error.contains(why) && error.contains("cannot check this history"), "{error}");
    }
    for level in ["strict-serializable", ":PL-SS", "strong_snapshot_isolation"] {
        let Err(error) = lookup("rw-register").unwrap().checker(Some(level), false) else {
            panic!("{level} needs real time")
        };
        assert!(error.contains("needs real time") && !error.contains("did you mean"), "{error}");
    }
}

#[test]
fn the_error_for_an_unknown_name_proposes_another() {
    for (name, why) in [
        ("regster", "did you mean \"register\"?"),
        (":mutx", "did you mean \"mutex\"?"),
        ("kv", "text for puts and appends"),
        ("serializable", "--expect serializable"),
        (":PL-SI", "--expect snapshot-isolation"),
    ] {
        let error = lookup(name).err().unwrap();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn the_model_is_guessed_from_the_calls() {
    for (script, model) in [
        ("(empty)", None),
        ("A:w1; B:r1", Some("register")),
        ("A:[ax1]; B:[rx1]", Some("list-append")),
        ("A:[wx1]; B:[rx1]", Some("rw-register")),
        ("A:[sx1 poll?]", Some("log")),
        ("A:acq; A:rel", Some("lock")),
        ("A:enq1; A:deq1", Some("queue")),
        ("A:add1; A:r{1}", Some("set")),
        ("A:add1; A:r{1}; A:r{1}", Some("set-full")),
        ("A:add1; A:hask0 1 no; A:r{1}", Some("exact-set")),
        ("A:add1; A:remk0 1; A:r{}", Some("exact-set")),
        ("A:inc; A:r1", Some("counter")),
        ("A:balances{x:1}", Some("bank")),
        ("A:app1; A:w2; A:r{2}", Some("text")),
        ("A:w2; A:r{2}; A:r{2}", Some("text")),
        ("A:w1; A:w2; A:r{1,2}", Some("insert-order")),
    ] {
        assert_eq!(guessed(script).models().first().copied(), model, "{script}");
    }
}

#[test]
fn a_guess_names_the_model_that_finds_what_it_allows() {
    for (script, option) in [
        ("A:inc[0,?]; B:r1[1,2]; C:inc[3,4]; D:r1[5,6]", "--model exact-counter"),
        ("A:enq1; A:enq2; A:deq2; A:deq1", "--model fifo-queue"),
        ("A:enq1; A:deq1; A:deq1", "--expect exactly-once"),
        ("A:add1; A:r{}; A:r{1}", "--expect linearizable"),
        ("A:add1; A:add2; A:r{2}; A:r{1,2}", "--model exact-set"),
        ("A:idk0 8; A:idk0 7", "--expect ascending"),
    ] {
        let history = text::parse(script).unwrap();
        let model = guessed(script).models()[0];
        let verdict =
            |model, level| lookup(model).unwrap().checker(level, true).unwrap().report(&history).verdict;
        let stricter = match option.split_once(' ').unwrap() {
            ("--model", other) => verdict(other, None),
            (_, level) => verdict(model, Some(level)),
        };
        assert_eq!((verdict(model, None), stricter), (Verdict::Valid, Verdict::Invalid), "{script}");
        assert!(Guess::stricter_than(model).unwrap().contains(option), "{script}");
    }
}

fn guessed(script: &str) -> Guess {
    crate::testing::guessed(&text::parse(script).expect(script))
}

#[test]
fn a_history_may_contain_several_kinds_of_objects() {
    for (script, models) in [
        ("(empty)", vec![]),
        ("A:w1; B:r1", vec!["register"]),
        ("A:w1; B:r1; A:enq1; B:deq1", vec!["queue", "register"]),
        ("A:w1; B:add1; B:r{1}; A:rk5 1", vec!["set", "register"]),
        ("A:w1; A:r1; B:app1; B:rk0{1}", vec!["list", "register"]),
        ("A:[sx1 poll?]; A:assign[x]", vec!["log"]),
        ("A:[sx1 poll?]; A:[wx1]", vec!["log", "rw-register"]),
        ("A:[ax1 wy1]; A:[ax2]", vec!["list-append"]),
        ("A:guardk7 1@3; A:rk7 1; A:acqk1", vec!["guarded", "lock"]),
        ("A:w1; A:watchk0@0{1:1}", vec!["watch"]),
        ("A:w1; A:watchk0@0{1:1}; A:r1", vec!["watch", "register"]),
        ("A:add1; A:watchk0@0{1:1}; A:enqk1 1", vec!["queue", "monotonic"]),
    ] {
        assert_eq!(guessed(script).models(), models, "{script}");
    }
}
