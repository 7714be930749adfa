//! What makes a swarm harsh: late answers, flapping links, streaks, paced and last faults, and the settings
//! of protocols.

use crate::test_program::{json_file, latest_digest, run, run_line};
use history::{Event, Fault, FaultKind, History, Phase, Time};
use parking_lot::Mutex;
use runner::run::Test;
use runner::spec::{Faults, Setting, SimOptions, Target, TestSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tempfile::TempDir;
use workloads::{Context, Generator, GeneratorStep};

/// Returns the history of a valid run of three Raft nodes.
fn simulated(faults: &str, change: impl FnOnce(&mut TestSpec)) -> History {
    let mut spec = TestSpec::new("raft");
    (spec.on, spec.nodes, spec.seed, spec.rate) = (Target::sim(), Some(3), Some(1), 30.0);
    (spec.faults, spec.time_limit) = (Faults::List(faults.to_owned()), Duration::from_secs(12));
    spec.nemesis_interval = Some(Duration::from_secs(1));
    change(&mut spec);
    let run = Test::from(spec).simulate(&AtomicBool::new(false)).expect("the test is valid");
    assert_eq!(run.reason(), None);
    run.history
}

/// Returns the faults of a history without the repairs.
fn faults(history: &History) -> Vec<(Time, &Fault)> {
    let injected = history.entries().iter().filter_map(|entry| match &entry.event {
        Event::Inject(fault) if !fault.is_repair() => Some((entry.time, &**fault)),
        _ => None,
    });
    injected.collect()
}

#[test]
fn a_late_answer_is_recorded_while_its_client_goes_on() {
    let with = |late: u64| {
        simulated("pause:all", |spec| {
            spec.concurrency = Some("2".to_owned());
            (spec.timeout, spec.late_answers) =
                (Some(Duration::from_millis(100)), Some(Duration::from_secs(late)));
        })
    };
    let unknown = |history: &History| history.ops().filter(|op| op.outcome.is_unknown()).count();
    let without = with(0);
    let late = with(5);
    assert!(
        unknown(&without) > 100 && unknown(&late) < unknown(&without) / 4,
        "{} {}",
        unknown(&without),
        unknown(&late)
    );
    let mut open = 0;
    let mut most = 0;
    for entry in late.entries() {
        match entry.event {
            Event::Invoke { .. } => open += 1,
            Event::Complete { .. } => open -= 1,
            Event::Phase(Phase::Final) => assert_eq!(open, 0, "the final reads come after all answers"),
            _ => {}
        }
        most = most.max(open);
    }
    assert!(most > 10, "two clients had at most {most} open calls");
}

#[test]
fn the_final_reads_know_the_late_answers_in_place_of_the_timeouts() {
    /// Makes no calls, and keeps the completions that it observes.
    struct Listener(Arc<Mutex<Vec<Event>>>);

    impl Generator for Listener {
        fn next(&mut self, _: &Context<'_>) -> GeneratorStep {
            GeneratorStep::Done
        }

        fn observe(&mut self, event: &Event) {
            self.0.lock().extend(matches!(event, Event::Complete { .. }).then(|| event.clone()));
        }
    }

    let observed = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&observed);
    let timeout = Duration::from_millis(100);
    let test = Test::new("raft").on(Target::sim()).nodes(3).seed(1).nemesis("pause:all").with(|spec| {
        (spec.timeout, spec.late_answers) = (Some(timeout), Some(Duration::from_secs(5)));
        (spec.rate, spec.time_limit) = (30.0, Duration::from_secs(4));
    });
    let test = test.own_workload(move |settings, rng| {
        let mut workload = workloads::lookup("register").unwrap().workload(settings, None, rng).unwrap();
        workload.finale = Box::new(Listener(Arc::clone(&shared)));
        workload
    });
    let history = test.simulate(&AtomicBool::new(false)).unwrap().history;

    let entries = history.entries();
    let mut invoked = BTreeMap::new();
    let mut late = 0;
    for entry in entries {
        match &entry.event {
            Event::Invoke { process, .. } => drop(invoked.insert(process, entry.time)),
            Event::Complete { process, outcome } => {
                late +=
                    usize::from(!outcome.is_unknown() && entry.time.since(invoked[process]) > 2 * timeout);
            }
            _ => {}
        }
    }
    assert!(late > 0);
    let events = entries.iter().map(|entry| &entry.event);
    assert!(events.filter(|event| matches!(event, Event::Complete { .. })).eq(observed.lock().iter()));
}

#[test]
fn links_flap_in_one_direction_and_the_plan_repeats_it() {
    let history = simulated("partition:flap=100ms", |_| {});
    let cuts = faults(&history).into_iter().map(|(_, fault)| match fault {
        Fault::Cut { links, .. } => links.clone(),
        other => panic!("{other}"),
    });
    let cuts: BTreeSet<_> = cuts.collect();
    assert!(
        cuts.len() > 15 && cuts.iter().any(|links| links.len() == 1) && !cuts.contains(&Vec::new()),
        "{cuts:?}"
    );

    let store = TempDir::new().unwrap();
    let digest = |options: &[&str]| {
        let test = "test raft --on sim --seed 1 --rate 30 --time-limit 3s".split(' ');
        run(&test.chain(options.iter().copied()).collect::<Vec<_>>(), store.path()).assert_code(0);
        latest_digest(store.path())
    };
    let listed = digest(&["--nemesis", "partition:flap=100ms"]);
    let plan = store.path().join("p");
    let file = store.path().join("n");
    fs::copy(store.path().join("latest/plan.json"), &plan).unwrap();
    let first = json_file(&plan)[0][1].clone();
    assert!(first.as_str().is_some_and(|fault| fault.starts_with("partition:flap=100ms")), "{first}");
    assert_eq!(digest(&["--plan", plan.to_str().unwrap()]), listed);
    fs::write(&file, "[[fault]]\nkind = 'partition'\nhow = 'flap'\nevery_ms = 100").unwrap();
    assert_eq!(digest(&["--nemesis-file", file.to_str().unwrap()]), listed);
}

#[test]
fn a_streak_repeats_a_fault() {
    let longest = |list| {
        let history = simulated(list, |spec| spec.nemesis_interval = Some(Duration::from_millis(200)));
        faults(&history).chunk_by(|a, b| a.1.kind() == b.1.kind()).map(<[_]>::len).max()
    };
    assert!(longest("pause:one,clock:drift=5") <= Some(2));
    assert!(longest("pause:one,clock:drift=5,streaks") >= Some(4));
}

#[test]
fn in_rounds_a_deposed_leader_still_holds_its_lease() {
    let is_found = |bug: Option<&str>, faults: &str| {
        let mut spec = TestSpec::new("raft");
        let options = SimOptions { black_box: true, ..SimOptions::default() };
        (spec.on, spec.nodes, spec.seed, spec.bug) =
            (Target::Sim(options), Some(3), Some(1), bug.map(str::to_owned));
        (spec.faults, spec.time_limit) = (Faults::List(faults.to_owned()), Duration::from_secs(8));
        (spec.nemesis_interval, spec.timeout) =
            (Some(Duration::from_secs(1)), Some(Duration::from_millis(50)));
        Test::from(spec).simulate(&AtomicBool::new(false)).unwrap().reason()
    };
    let faults = "clock:drift=0.05:primaries,partition:isolate:primaries,rounds";
    assert_eq!(is_found(Some("lease-reads"), faults).as_deref(), Some("linearizable: stale read"));
    assert_eq!(is_found(None, faults), None);
}

#[test]
fn in_duels_a_deposed_leader_profits_from_a_forgotten_promise() {
    let faults = "packets:loss=100%:primaries,partition:isolate@new-leader,clock:drift=0.2:primaries,\
                  clock:drift=0.2@new-leader,kill:restart:one:down=1ms:up=1ms,duels";
    let exit_code = |bug: &str| {
        let words = format!(
            "test multipaxos --on sim --black-box --nodes 3 --workload append --set election_timeout=40ms --timeout 40ms \
             --late-answers 3s --nemesis-interval 120ms --time-limit 6s --seed 3 --nemesis {faults} {bug}"
        );
        run_line(&words, TempDir::new().unwrap().path()).code
    };
    assert_eq!(["--bug promise-forgotten", ""].map(exit_code), [Some(1), Some(0)]);
}

#[test]
fn in_duels_two_leaders_each_remove_a_member() {
    let faults = "members:shrink:one,packets:primaries:loss=100%,partition:halves@received:vote,\
                  clock:drift=0.05@received:vote,duels";
    let exit_code = |bug: &str| {
        let words = format!(
            "test raft --on sim --black-box --nodes 4 --workload list --set election_timeout=20ms --timeout 20ms \
             --nemesis-interval 80ms --time-limit 6s --seed 4 --nemesis {faults} {bug}"
        );
        run_line(&words, TempDir::new().unwrap().path()).code
    };
    assert_eq!(["--bug change-before-own-commit", ""].map(exit_code), [Some(1), Some(0)]);
}

#[test]
fn a_fault_can_wait_for_a_message_that_its_protocol_wraps() {
    for (protocol, message) in [("viewstamped", "prepare-ok"), ("paxos", "promise"), ("sharded", "raft")] {
        let words = format!(
            "test {protocol} --on sim --seed 1 --rate 30 --time-limit 3s --nemesis pause@received:{message}"
        );
        let ended = run_line(&words, TempDir::new().unwrap().path());
        assert!(ended.out.contains("VALID under pause"), "{}", ended.transcript());
    }
}

#[test]
fn in_a_tour_each_node_leads_in_turn() {
    let store = TempDir::new().unwrap();
    let words =
        "test raft --on sim --seed 1 --nodes 5 --rate 5 --time-limit 40s --nemesis partition:isolate:n1,tour";
    assert_eq!(run_line(words, store.path()).code, Some(0));

    let changes = json_file(&store.path().join("latest/observations.json"))["leaders"].take();
    let changes: Vec<(u64, Vec<u16>)> = serde_json::from_value(changes).unwrap();
    let late = changes.into_iter().filter(|(time, _)| *time > Time::from_secs(30).0);
    assert_eq!(BTreeSet::from_iter(late.flat_map(|(_, leaders)| leaders)), (1..=5).collect());
}

#[test]
fn paced_faults_wait_for_a_system_that_is_slow_to_elect() {
    let successes = |list| {
        let history = simulated(list, |spec| {
            spec.set.push(Setting::new("election_timeout=1200ms"));
            spec.nemesis_interval = Some(Duration::from_millis(200));
            spec.time_limit = Duration::from_secs(30);
        });
        let times = faults(&history);
        let ops = history.ops().filter(|op| op.outcome.is_ok());
        let periods =
            ops.map(|op| times.partition_point(|(time, _)| *time < history.entries()[op.invoked].time));
        (periods.collect::<BTreeSet<_>>().len(), times.len())
    };
    let (served, faults) = successes("kill:primaries,kill:majority,paced");
    assert!(faults > 3 && served >= faults, "{served} of {faults}");
    let (served, faults) = successes("kill:primaries,kill:majority");
    assert!(served < faults / 4, "{served} of {faults}");
}

#[test]
fn a_last_fault_comes_once_after_all_others() {
    let history = simulated("pause,kill:all@end", |_| {});
    let all = faults(&history);
    let ((time, last), others) = all.split_last().unwrap();
    assert!(
        matches!(last, Fault::Kill { nodes } if nodes.len() == 3) && *time > Time::from_secs(11),
        "{last}"
    );
    assert!(others.len() > 3 && others.iter().all(|(_, fault)| fault.kind() == FaultKind::Pause));
}

#[test]
fn the_printed_command_of_a_swarm_repeats_its_run() {
    let store = TempDir::new().unwrap();
    let mut all = String::new();
    for seed in 1..=12 {
        let words = format!("test raft --on sim --swarm --rate 30 --time-limit 2s --seed {seed}");
        run_line(&words, store.path());
        let digest = latest_digest(store.path());
        let test = json_file(&store.path().join("latest/test.json"));
        let words = test["again"].as_array().unwrap().iter().map(|word| word.as_str().unwrap());
        let words: Vec<&str> = words.take_while(|word| *word != "--store").collect();
        run(&words, store.path());
        assert_eq!(latest_digest(store.path()), digest, "{words:?}");
        all += &words.join(" ");
    }
    for word in ["rounds", "@end", "election_timeout", "stragglers", "late_duplicates", "--late-answers"] {
        assert!(all.contains(word), "{word}: {all}");
    }
}

#[test]
fn a_sweep_swarms_unless_its_options_say_what_to_run() {
    for (options, is_swarm) in [("--", true), ("--no-swarm --", false), ("-- --nemesis kill", false)] {
        let store = TempDir::new().unwrap();
        let words = format!("sweep raft --seeds 1 --json {options} --time-limit 2s --rate 30");
        let ended = run_line(&words, store.path());
        assert_eq!(ended.out.contains("\"--swarm\""), is_swarm, "{}", ended.transcript());
        assert!(ended.out.contains("changes of leader"), "{}", ended.transcript());
    }
}

#[test]
fn a_node_that_is_shutting_down_counts_as_one_that_has_lost_its_state() {
    let store = TempDir::new().unwrap();
    let options = "--set election_timeout=30ms --set late_duplicates=200 --on sim --seed 2 --workload consensus --nodes 5 \
        --nemesis-interval 30ms --timeout 60ms --late-answers 3s --snapshot-every 10 --time-limit 6s \
        --nemesis partition@new-leader,kill:terminate:one,pause,packets:hold=commit,together";
    run_line(&format!("test viewstamped {options}"), store.path()).assert_code(0);
}

#[test]
fn sound_protocols_stay_valid_in_the_runs_that_once_showed_their_faults() {
    let rounds = "partition:isolate:primaries,partition:halves,partition:isolate:minority";
    for options in [
        // A node reported a ballot that was not durable.
        format!(
            "multipaxos --seed 64 --workload election --set election_timeout=20ms --set stragglers=200 --nemesis-interval 40ms --timeout 10ms --retry \
             --snapshot-every 10 --nemesis {rounds},kill:loop,clock:drift=0.05:primaries,rounds"
        ),
        // A deposed leader acknowledged its writes when it learnt that others were chosen for their slots.
        format!(
            "multipaxos --seed 420 --workload list --set election_timeout=40ms --set stragglers=200 --nemesis-interval 120ms --timeout 20ms \
             --snapshot-every 40 --nemesis {rounds},partition:flap=120ms,pause,clock:drift=0.05:primaries,pause:primaries@end,rounds"
        ),
        // The invariant of quorums did not count what a paused leader committed after its successor.
        format!(
            "raft --seed 1291 --workload long-fork --nodes 4 --set election_timeout=30ms --set stragglers=10 --nemesis-interval 90ms \
             --timeout 15ms --nemesis {rounds},pause,pause@new-leader,clock:drift=0.05:primaries,pressure:freeze,members,rounds"
        ),
        // The final watches began at revisions that were compacted.
        format!(
            "raft --seed 1336 --workload watch --keys 1 --nodes 3 --set election_timeout=40ms --set stragglers=100 --retry --timeout 20ms \
             --nemesis-interval 120ms --snapshot-every 40 --nemesis {rounds},kill:restart,disk,members,rounds"
        ),
        // A late vote before the first fault counted as an abort without any failure.
        format!(
            "two-phase --seed 5127 --workload commit --nodes 3 --set election_timeout=30ms --set stragglers=10 --nemesis-interval 150ms \
             --timeout 15ms --time-limit 2s --nemesis {rounds},kill:restart,rounds"
        ),
        // Proposers gave up each attempt before the disk had synced.
        format!(
            "paxos --seed 105 --keys 1 --nodes 6 --set election_timeout=20ms --set stragglers=100 --nemesis-interval 60ms --timeout 60ms --snapshot-every 3 \
             --time-limit 5s --nemesis {rounds},clock:drift=0.05:primaries,kill:all@end,rounds"
        ),
    ] {
        let words = format!("test {options} --on sim --late-answers 3s");
        run_line(&words, TempDir::new().unwrap().path()).assert_code(0);
    }
}

#[test]
fn mistakes_are_refused_with_a_remedy() {
    let store = TempDir::new().unwrap();
    for (options, remedy) in [
        ("--on sim --set election=1s", "election_timeout, pre_vote, check_quorum, lease_reads"),
        ("--on sim --set election_timeout=1ms", "6ms to 10s"),
        ("--on sim --set stragglers=0.1", "thousandths"),
        ("--on local --set stragglers=1", "--on sim"),
        ("--on sim --nemesis partition:flap:one", "takes no selector of nodes"),
        ("--on sim --nemesis partition:flap=0s", "1ms to 10s"),
        ("--on sim --nemesis clock:drift=1", "such as 0.2"),
        ("--on sim --nemesis kil@end", "unknown kind"),
        ("--on sim --nemesis kill@new-leader@end", "remove one of the two"),
        ("--on sim --nemesis paced", "as in all,paced"),
        ("--on sim --nemesis kill,rounds,streaks", "no effect with rounds"),
        ("--on sim --nemesis kill,duels,rounds", "their own order"),
        ("--on sim --nemesis kill,tour", "it needs partition"),
        ("--on sim --Late_Answers 1h", "at most 10m"),
        ("--on sim --set Election-Timeout=1ms", "6ms to 10s"),
    ] {
        run_line(&format!("test raft {options}"), store.path()).assert_err(254, &[remedy]);
    }
}
