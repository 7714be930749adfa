//! A plain test has the faults that its system promises, and stops nodes right after an acknowledgement.

use crate::project::Project;
use history::{Call, Event, Fault, History, Key, Phase, Trigger};
use std::path::Path;

const SYNC: &str = "os.fsync(self.log.fileno())";
const WRITE: &str = "print(json.dumps([key, number]), file=self.log, flush=True)";
const TEST: &str = "test service.toml --on sim --seed 1 --rate 30 --first-start synced";

/// Returns a project with a sound store of numbers, which promises these faults.
fn store(faults: &str) -> Project {
    let project = Project::with(&[
        ("service.toml", include_str!("saboteurs/service.toml")),
        ("service.py", include_str!("saboteurs/service.py")),
        ("totals.py", include_str!("saboteurs/totals.py")),
        ("sabotage", "none"),
    ]);
    project.replace("service.toml", r#"faults = ["kill"]"#, &format!("faults = [{faults}]"));
    project
}

fn history(path: &Path) -> History {
    runner::check::analyze::read(path).expect("the run has a history").0
}

/// Returns each fault that has followed an acknowledgement, with the index of its event.
fn after_acknowledgements(history: &History) -> Vec<(usize, &Fault)> {
    let mut faults = Vec::new();
    for (index, pair) in history.entries().windows(2).enumerate() {
        if let (Event::Noticed { moment, .. }, Event::Inject(fault)) = (&pair[0].event, &pair[1].event)
            && **moment == Trigger::Acknowledged
        {
            faults.push((index + 1, &**fault));
        }
    }
    faults
}

#[test]
fn a_protocol_gets_six_kinds_of_faults_and_its_acknowledged_writes_are_read_before_any_overwrite() {
    let project = Project::with(&[]);
    let said = project.expect(0, "test raft --on sim --seed 1 --nodes 3 --rate 30 --time-limit 10s").out;
    assert!(said.contains("VALID under partition, kill, crash, pause, packets, clock\n"), "{said}");

    let history = history(&project.path("store/latest/history.jsonl"));
    let faults = after_acknowledgements(&history);
    assert!(faults.iter().any(|(_, fault)| matches!(fault, Fault::Kill { nodes } if nodes.len() == 1)));
    assert!(faults.iter().any(|(_, fault)| matches!(fault, Fault::Crash { nodes, .. } if nodes.len() == 3)));

    let final_phase = history.began(Phase::Final).expect("the run is complete");
    for (index, _) in faults {
        let write = history.ops().find(|op| op.completed == Some(index - 2)).expect("it has just completed");
        assert!(write.outcome.is_ok() && !write.call.is_read(), "{}", write.call);
        let key: Option<Key> = write.call.key();
        let later: Vec<_> = history.ops().filter(|op| op.invoked > index && op.call.key() == key).collect();
        let first_write =
            later.iter().position(|op| !matches!(op.call, Call::Read { .. })).unwrap_or(later.len());
        let mut reads = later[..first_write].iter();
        assert!(
            reads.any(|read| read.outcome.is_ok() && history.entries()[read.invoked].time >= final_phase)
        );
    }
    project.expect(0, "replay store/latest");
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_a_write_that_is_stored_a_millisecond_after_its_answer_is_lost_in_each_kind_of_workload() {
    let project = store("'kill'");
    project.replace("service.py", WRITE, &format!("threading.Timer(0.001, lambda: {WRITE}).start()"));
    // A sync would delay the answer until the write is stored.
    project.replace("service.py", SYNC, "pass");
    project.expect(1, &format!("{TEST} --time-limit 3s --workload atomic"));
    project.expect(1, &format!("{TEST} --time-limit 3s --workload deposits"));
    project.expect(1, &format!("{TEST} --time-limit 3s --workload api"));
    let summary = project.reports()["own-model"]["summary"].to_string();
    assert!(summary.contains("lost after acknowledgement"), "{summary}");

    project.run("shrink store/latest").assert_out(1, &["lost after acknowledgement", "1 fault"]);
    project.shell("cp store/latest/bug.tribunal .");
    project.expect(1, "replay bug.tribunal --trust");
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_an_anomaly_of_an_api_is_shrunk_if_only_a_later_fault_causes_it() {
    let project = store("'kill', 'pause'");
    project.write("sabotage", "forgets");
    project.expect(1, &format!("{TEST} --time-limit 2s --workload api"));
    project.run("shrink store/latest").assert_out(1, &["changed at rest", "1 fault", "kill 1 installed"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn an_api_gets_all_listed_faults_and_needs_its_syncs() {
    let project = store("'kill', 'crash', 'pause'");
    let test =
        "test service.toml --on sim --seed 1 --rate 100 --first-start synced --time-limit 2s --workload api";
    assert!(project.expect(0, test).out.contains("VALID under kill, crash, pause\n"));

    project.replace("service.py", SYNC, "pass");
    project.expect(1, test);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_run_goes_on_after_a_power_cut_that_has_lost_nothing_by_luck() {
    let project = store("'crash'");
    project.replace("service.py", SYNC, "pass");
    project.write("cut.json", r#"[["1s", "crash:torn"], ["1100ms", "repair:crash"]]"#);
    let test = |seed: u32, faults: &str| {
        format!(
            "test service.toml --on sim --seed {seed} --rate 30 --first-start synced --time-limit 2s {faults}"
        )
    };

    // A plan cannot be extended, so a lucky cut leaves it without evidence.
    let mut codes = (1..=20).map(|seed| (seed, project.run(&test(seed, "--plan cut.json")).code));
    let (lucky, code) = codes.find(|(_, code)| *code != Some(1)).expect("some cut is lucky");
    assert_eq!(code, Some(2));
    assert!(project.read("store/latest/verdict.json").contains("by luck"));

    project.write("cut.toml", "faults = ['crash:torn:lasting=100ms']");
    project.expect(1, &test(lucky, "--nemesis-file cut.toml"));
}
