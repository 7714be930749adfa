//! The failure scenarios of `tribunal compare` give the results that the literature predicts, and their page
//! shows them.

use crate::page::opened;
use crate::project::Project;
use crate::test_program::{ProgramResult, json_file, run, run_line};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use tempfile::TempDir;

/// How long the fault of a scenario lasts, in milliseconds, less the drift of a simulated clock.
const WHOLE_FAULT: f64 = 7500.0;

/// Runs a comparison, and returns the cells of each row.
pub fn compare(arguments: &str, store: &Path) -> Vec<Vec<Value>> {
    compare_with_code(0, arguments, store)
}

/// Like [`compare`], for a comparison with this exit code.
fn compare_with_code(code: i32, arguments: &str, store: &Path) -> Vec<Vec<Value>> {
    run_line(&format!("compare {arguments}"), store).assert_code(code);
    let data = json_file(&store.join("compare.json"));
    data["scenarios"]
        .as_array()
        .expect("it has rows")
        .iter()
        .map(|row| row["cells"].as_array().expect("it has cells").clone())
        .collect()
}

/// Compares Raft with a baseline.
fn with_baseline(before: &Value, store: &Path) -> ProgramResult {
    let baseline = store.join("before.json");
    fs::write(&baseline, before.to_string()).expect("the store is ours");
    run(&["compare", "raft", "--runs", "1", "--baseline", baseline.to_str().expect("it is text")], store)
}

/// Returns for each cell whether a metric covers the whole fault in most of its runs.
fn lasts(cells: &[Value], metric: &str) -> Vec<bool> {
    let lasts = |cell: &Value| {
        assert_eq!(cell["verdict"], "valid", "{cell}");
        let values = cell["values"][metric].as_array().cloned().unwrap_or_default();
        2 * values.iter().filter(|value| value.as_f64() >= Some(WHOLE_FAULT)).count() > values.len()
    };
    cells.iter().map(lasts).collect()
}

/// Gray and Lamport, and Skeen for 3PC.
#[test]
fn only_two_phase_commit_blocks_for_as_long_as_its_coordinator_is_down() {
    let store = TempDir::new().unwrap();
    let runs = tiers::scaled(1, 20);
    for rate in [10, 60] {
        let systems = "2pc 3pc paxos-commit --scenarios crash-after-votes";
        let rows = compare(&format!("{systems} --runs {runs} -- --nodes 3 --rate {rate}"), store.path());
        assert_eq!(lasts(&rows[0], "blocked_ms"), [true, false, false], "{rate}");
        assert!(
            rows[0].iter().all(
                |cell| cell["outside_guarantees"] == false && cell["values"]["blocked_ms"][0].is_number()
            )
        );
    }
}

#[test]
fn only_a_coordinator_blocks_two_phase_commit_and_only_a_minority_of_paxos_commit_waits() {
    let store = TempDir::new().unwrap();
    let scenarios = "--scenarios follower-crash,leader-crash,leader-in-minority";
    let rows = compare(&format!("2pc paxos-commit {scenarios} --runs 1 --rate 40"), store.path());
    let blocked: Vec<_> = rows.iter().map(|cells| lasts(cells, "blocked_ms")).collect();
    assert_eq!(blocked, [[false, false], [true, false], [true, false]]);
    assert!(lasts(&rows[2], "blocked_in_minority_ms")[1]);
}

#[test]
fn a_lease_is_safe_within_its_assumed_drift_and_unsafe_at_twice_that() {
    let store = TempDir::new().unwrap();
    let line = "compare raft:lease_reads=on --scenarios leader-in-minority --rate 10 --axis drift=10%,20%";
    let result = run_line(line, store.path());
    result.assert_out(
        0,
        &["* drift 20% is UNSAFE in leader-in-minority.", "* No anomaly has shown with drift 10%."],
    );
    assert!(!result.out.contains("lost"), "a stale read loses nothing: {}", result.out);
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and a C compiler"]
fn soak_a_drift_breaks_the_lease_of_a_server() {
    let project = Project::raft_in_c();
    let systems = "raft.toml raft.toml:mistake=lease-without-margin";
    let options = "--on sim --rate 10 --scenarios leader-in-minority --axis drift=0%,80%";
    project.expect(0, &format!("compare {systems} {options}"));
    let cells = &json_file(&project.path("store/compare.json"))["scenarios"][0]["cells"];
    let is_unsafe = [0, 1, 2, 3].map(|column| cells[column]["aimed"]["old-lease"] == "invalid");
    assert_eq!(is_unsafe, [false, false, false, true]);
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and a C compiler"]
fn soak_a_lease_on_a_monotonic_clock_is_safe_within_its_assumed_drift_and_unsafe_at_twice_that() {
    let project = Project::raft_in_c();
    let options = "--on sim --rate 10 --scenarios leader-in-minority --axis drift=20%,40%";
    let compared = project.expect(0, &format!("compare raft.toml:lease_reads=on {options}"));
    compared.assert_out(
        0,
        &["* drift 40% is UNSAFE in leader-in-minority.", "* No anomaly has shown with drift 20%."],
    );
}

#[test]
#[ignore = "soak: takes long"]
fn soak_a_cluster_that_elects_no_leader_is_down_but_not_unsafe() {
    let store = TempDir::new().unwrap();
    let options = "--environment three-regions --scenarios leader-crash --runs 1";
    let result = run_line(&format!("compare raft:election_timeout=50ms {options}"), store.path());
    result.assert_out(0, &["does not recover in leader-crash."]);
    assert!(!result.out.contains("UNSAFE"), "{}", result.out);
}

#[test]
fn an_axis_that_cannot_act_on_a_system_is_refused() {
    let store = TempDir::new().unwrap();
    let refused = run_line("compare raft --on local --axis sync=1ms,5ms", store.path());
    refused.assert_err(254, &["use the axis sync"]);
}

#[test]
fn asynchronous_replication_loses_a_write_when_its_leader_crashes() {
    let store = TempDir::new().unwrap();
    let cells =
        &compare("raft primary-backup-async --scenarios leader-crash --runs 1 --rate 10", store.path())[0];
    let lost = [0, 1].map(|column| cells[column]["lost_in_aimed"].as_u64());
    assert_eq!(lost, [Some(0), Some(1)]);
}

#[test]
fn after_the_loss_of_a_region_a_call_takes_two_round_trips_to_the_new_leader() {
    let store = TempDir::new().unwrap();
    let options = "--environment three-regions,clients=virginia --scenarios region-loss --runs 1 --rate 50";
    let axis = "--axis nodes=virginia+oregon+ireland,virginia+virginia+oregon";
    let cells = &compare(&format!("raft {options} {axis} -w atomic"), store.path())[0];
    assert_eq!(lasts(cells, "unavailable_ms"), [false, true]);
    let conditions = json_file(&store.path().join("compare.json"))["conditions"].to_string();
    assert!(
        conditions.contains("clients in virginia") && !conditions.contains("nodes in turn"),
        "{conditions}"
    );
    // 64 + 130 ms if Oregon leads, and 76 + 130 ms if Ireland does.
    let latency = cells[0]["values"]["write_p50_ms"][0].as_f64().unwrap();
    assert!((194.0..206.0 * 1.1).contains(&latency), "{latency}");
}

#[test]
fn the_zones_of_clients_and_leaders_make_a_table_and_columns_have_labels() {
    let store = TempDir::new().unwrap();
    let options = "--environment three-regions --nodes 3 --runs 1 --rate 20 --axis leader=virginia,oregon";
    let result = run_line(&format!("compare raft:label=ours {options}"), store.path());
    result.assert_out(0, &["ours:leader=oregon", "clients in ireland"]);
    let row = &json_file(&store.path().join("compare.json"))["scenarios"][0]["cells"];
    let far = row[1]["write_ms_by_zone"]["ireland"][0].as_f64().unwrap();
    assert!((194.0..200.0).contains(&far), "130 ms to the leader and 64 ms to its quorum: {far}");
}

#[test]
fn three_phase_commit_can_lose_atomicity_in_a_partition() {
    let store = TempDir::new().unwrap();
    let cell = &compare("3pc --scenarios leader-in-minority --runs 1 --rate 10", store.path())[0][0];
    assert_eq!((&cell["verdict"], &cell["outside_guarantees"]), (&json!("invalid: AC1"), &json!(true)));

    let repeated =
        run(&cell["command"].as_str().unwrap().split(' ').skip(1).collect::<Vec<_>>(), store.path());
    repeated.assert_code(1);
}

/// The authors of Omni-Paxos. PreVote keeps a follower loyal to a leader without a quorum, unless CheckQuorum
/// makes that step down.
#[test]
fn raft_behaves_under_partial_connectivity_as_published() {
    let store = TempDir::new().unwrap();
    let runs = tiers::scaled(1, 20);
    let variants = "raft raft:pre_vote=off,check_quorum=off raft:check_quorum=off";
    let rows = compare(
        &format!("{variants} --scenarios quorum-loss,constrained-election --runs {runs} -- --rate 50"),
        store.path(),
    );
    assert_eq!(lasts(&rows[0], "unavailable_ms"), [false, false, true]);
    assert_eq!(lasts(&rows[1], "unavailable_ms"), [true, true, true]);

    // In a chain, only PreVote keeps the far end from deposing the leader. The node in the middle has the
    // longest log, and ends the duel.
    let chained = &compare(
        &format!("{variants} --scenarios chained --runs {runs} -- --rate 50 --nodes 3"),
        store.path(),
    )[0];
    let is_deposed = |cell: &Value| {
        let observed = json_file(&store.path().join(cell["run"].as_str().unwrap()).join("observations.json"));
        observed["leaders"].as_array().unwrap().len() > 1
    };
    assert_eq!(Vec::from_iter(chained.iter().map(is_deposed)), [false, true, false]);
    assert_eq!(lasts(chained, "unavailable_ms"), [false; 3]);
}

#[test]
fn a_fault_without_effect_is_not_survived() {
    let store = TempDir::new().unwrap();
    let arguments = "raft 2pc raft:nodes=1 --scenarios chained --runs 1 -- -w register --rate 10";
    let cells = &compare_with_code(2, arguments, store.path())[0];
    assert_eq!(
        cells[0]["values"]["ok_percent"],
        json!([100.0]),
        "a compare-and-set that finds another value is answered"
    );
    assert!(cells[1]["untested"].as_str().unwrap().contains("it affected no message"), "{}", cells[1]);
    assert!(cells[2]["untested"].as_str().unwrap().contains("follower1 is not in a cluster"), "{}", cells[2]);
}

#[test]
fn the_leader_of_a_commit_protocol_is_one_node() {
    let store = TempDir::new().unwrap();
    for fault in ["kill:leader", "kill:primaries"] {
        let line =
            format!("run 2PC -w atomicity --on=sim --seed=1 --rate=20 --time-limit=3s --faults {fault}");
        run_line(&line, store.path()).assert_code(0);
        let verdict = json_file(&store.path().join("latest/verdict.json"));
        assert_eq!(verdict["faults"][0]["victims"].as_array().unwrap().len(), 1);
    }
}

#[test]
fn a_hint_names_the_meant_word_and_no_internal_command() {
    let store = TempDir::new().unwrap();
    for (words, hint) in [
        ("report", "'serve'"),
        ("test raft --on sim --nemesis skew", "mean \"clock\""),
        ("compare raft --scenarios chain", "mean \"chained\""),
        ("compare raft --scenario chained", "Use --scenarios."),
    ] {
        assert!(run_line(words, store.path()).err.contains(hint), "{words}");
    }
    assert!(!run(&["nodes"], store.path()).err.contains("'node'"));
}

#[test]
fn a_baseline_of_417a6f0d_brings_its_options_and_its_way_of_counting() {
    let store = TempDir::new().unwrap();
    let mut before: Value = serde_json::from_str(include_str!("../released/417a6f0d/compare.json")).unwrap();

    let same = with_baseline(&before, store.path());
    assert_eq!((same.code, &*same.err), (Some(0), ""), "{}", same.transcript());

    // Answered compare-and-sets would make up for this much.
    let share = &mut before["systems"][0]["values"]["ok_percent"][0];
    *share = json!(1.1 * share.as_f64().unwrap());
    assert_eq!(with_baseline(&before, store.path()).code, Some(1));
}

#[test]
#[ignore = "real: needs Chromium"]
fn the_page_fits_two_and_eight_columns_and_saves_its_plots() {
    let store = TempDir::new().unwrap();
    let plan = store.path().join("own.json");
    fs::write(&plan, "// <img src=x> pauses\n[[2, \"pause:leader\"], [4, \"repair:pause\"]]").unwrap();
    let script = "
        document.querySelector('main').style.width = '1300px';
        const saved = [], cells = [...document.querySelectorAll('#matrix td')];
        save = (name, type, text) => saved.push(text);
        document.querySelectorAll('#save-csv, #scenario-2 button').forEach(button => button.click());
        const plot = new DOMParser().parseFromString(saved[1], 'image/svg+xml');
        const bars = [...document.querySelectorAll('#matrix tr:last-child .bar')].map(bar => [parseFloat(bar.parentNode.textContent), bar.offsetWidth]);
        return {
            fits: cells.every(cell => cell.scrollWidth <= cell.clientWidth && cell.offsetHeight < 45) && matrix.offsetWidth <= 1300,
            ordered: bars.length > 1 && bars.every(a => bars.every(b => a[0] <= b[0] || a[1] >= b[1] - 1)),
            counts: [document.images.length, plot.querySelectorAll('.fault').length, plot.querySelectorAll('parsererror').length],
            links: [...document.querySelectorAll('#matrix td a')].map(link => link.getAttribute('href')),
            csv: saved[0],
        };";

    for systems in
        ["raft 2pc", "raft raft:pre_vote=off,check_quorum=off multipaxos zab vr 2pc 3pc paxos-commit"]
    {
        compare(
            &format!("{systems} --scenarios no-fault,{} --runs 1 -- --rate 10 --nodes 3", plan.display()),
            store.path(),
        );
        let seen = opened(&store.path().join("compare.html"), script);
        assert_eq!(
            json!([seen["fits"], seen["ordered"], seen["counts"]]),
            json!([true, true, [0, 1, 0]]),
            "{systems}"
        );
        assert_eq!(seen["csv"], fs::read_to_string(store.path().join("compare.csv")).unwrap());

        let pages = seen["links"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|link| store.path().join(link.as_str().unwrap()).is_file());
        assert_eq!(pages.count(), 2 * systems.split(' ').count());
    }
}

#[test]
#[ignore = "soak: runs 18 real clusters"]
fn soak_real_processes_are_unavailable_and_blocked_where_simulated_ones_are() {
    let store = TempDir::new().unwrap();
    for target in ["sim", "netns"] {
        let row = |arguments: &str| compare(&format!("{arguments} -- --on {target}"), store.path()).remove(0);
        let cut = row("raft raft:check_quorum=off 2pc --scenarios quorum-loss --runs 1");
        assert_eq!(lasts(&cut, "unavailable_ms"), [false, true, false], "{target}");

        let crashed = row("raft 2pc --scenarios crash-after-votes --runs 5");
        assert_eq!(lasts(&crashed, "unavailable_ms"), [false, false], "{target}");
        assert_eq!(lasts(&crashed, "blocked_ms"), [false, true], "{target}");
        let stale = row("raft:check_quorum=off --scenarios constrained-election --runs 5");
        assert_eq!(lasts(&stale, "unavailable_ms"), [true], "{target}");
    }
}

#[test]
fn each_run_at_a_low_rate_waits_for_the_write_that_its_failure_needs() {
    let store = TempDir::new().unwrap();
    let runs = tiers::scaled(5, 20);
    for (arguments, metric) in [
        ("2pc --scenarios crash-after-votes", "blocked_ms"),
        ("raft:pre_vote=off,check_quorum=off --scenarios constrained-election", "unavailable_ms"),
    ] {
        let cell = &compare(&format!("{arguments} --runs {runs} --rate 10"), store.path())[0][0];
        let values = cell["values"][metric].as_array().unwrap();
        assert_eq!(
            values.iter().filter(|value| value.as_f64() >= Some(WHOLE_FAULT)).count(),
            runs as usize,
            "{cell}"
        );
    }
}

#[test]
fn a_failure_that_does_not_come_about_is_not_tested() {
    let store = TempDir::new().unwrap();
    for (arguments, why) in [
        ("raft --scenarios quorum-loss --nodes 3", "needs at least 4 nodes"),
        // Operations on single keys need no votes.
        ("2pc --scenarios crash-after-votes -w register", "the leader got no write to coordinate"),
    ] {
        let words = format!("compare {arguments} --runs 1 --rate 10");
        run_line(&words, store.path()).assert_out(2, &["is not tested: ", why]);
    }
}

#[test]
fn a_skewed_clock_breaks_reads_under_a_lease() {
    let store = TempDir::new().unwrap();
    let cells = &compare("raft raft:bug=lease-reads --scenarios clock-skew --runs 1", store.path())[0];
    assert_eq!([&cells[0]["verdicts"][0], &cells[1]["verdicts"][0]], ["valid", "invalid"]);
}

#[test]
fn a_row_can_be_a_plan_or_a_scenario_with_load() {
    let store = TempDir::new().unwrap();
    let file = |name: &str, text: &str| {
        let path = store.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let plan = file("own.json", r#"[[2, "kill:all"], [10, "repair:kill"]]"#);
    let steps = file("own.scenario", "load\nwait 2s\nkill:all\nwait 8s\nrepair\nwait write\nwait 3s");
    let stuck = file("stuck.scenario", "load\nwait 1s\nkill:all\nwait write, within 1s");
    let rows = compare_with_code(
        2,
        &format!("raft --scenarios {plan},{steps},{stuck} --runs 1 --rate 20"),
        store.path(),
    );
    assert_eq!([lasts(&rows[0], "unavailable_ms"), lasts(&rows[1], "unavailable_ms")], [[true]; 2]);
    assert!(rows[2][0]["untested"].as_str().unwrap().starts_with("line 4, `wait write"), "{}", rows[2][0]);

    let refused =
        run(&["compare", "raft", "--scenarios", &file("calls.scenario", "n1: write x")], store.path());
    refused.assert_err(254, &["no line `load`"]);
}

#[test]
fn a_baseline_does_not_count_for_a_scenario_whose_failure_has_changed() {
    let store = TempDir::new().unwrap();
    compare("raft --scenarios clock-skew --runs 1 --rate 20", store.path());
    let mut before = json_file(&store.path().join("compare.json"));
    before["scenarios"][0]["cells"][0]["values"]["served_percent"] = json!([200.0]);
    assert_eq!(with_baseline(&before, store.path()).code, Some(1));

    before["scenarios"][0]["title"] = json!("The leader's clock is skewed");
    with_baseline(&before, store.path()).assert_out(2, &["another failure"]);
}

#[test]
fn a_baseline_runs_its_own_scenario_again_without_the_file() {
    let project = Project::empty();
    project.write("cut.scenario", "load\nwait 1s\npartition:isolate:leader\nwait 2s\nrepair\n");
    project.expect(0, "compare raft --scenarios cut.scenario --runs 1 --rate 50 --nodes 3");
    project.shell("cp store/compare.json before.json && rm cut.scenario");
    let again = "compare raft --baseline before.json --runs 1";
    project.expect(0, again);
    project.expect(1, &format!("{again} --bug reads-without-quorum"));
    assert!(project.shell("cat store/compare.xml").contains("<failure message=\"invalid: "));

    // Earlier versions did not store the steps.
    let mut before = json_file(&project.path("before.json"));
    before["scenarios"][0]["steps"].take();
    project.write("before.json", &before.to_string());
    project.run(&format!("{again} --time-limit 3s")).assert_out(2, &["not tested: cut.scenario"]);
}

#[test]
fn a_simulated_comparison_is_the_same_with_any_number_of_jobs() {
    let store = TempDir::new().unwrap();
    let [serial, parallel] = [1, 2].map(|jobs| {
        let systems = "raft multipaxos --scenarios no-fault,leader-crash --runs 2";
        let mut rows = compare(&format!("{systems} --jobs {jobs} -- --rate 20 --nodes 3"), store.path());
        for cell in rows.iter_mut().flatten() {
            // Both name the run directory, whose name has the time of day.
            assert!(cell["run"].take().is_string(), "{cell}");
            assert!(cell["command"].take().is_string(), "{cell}");
            assert_eq!(cell["verdicts"], json!(["valid", "valid"]), "{cell}");
        }
        rows
    });
    assert_eq!(serial.iter().flatten().count(), 4);
    assert_eq!(serial, parallel);
}

#[test]
fn a_cell_is_the_same_beside_a_system_whose_clients_cannot_retry() {
    let store = TempDir::new().unwrap();
    let options = "--scenarios chained --runs 1 --rate 10 --workload atomic";
    let alone = compare(&format!("raft {options}"), store.path());
    let beside = compare(&format!("raft zab {options}"), store.path());
    assert_eq!(alone[0][0]["values"], beside[0][0]["values"]);
}

#[test]
fn basic_paxos_costs_more_than_multipaxos() {
    let store = TempDir::new().unwrap();
    let row = &compare("multipaxos paxos --scenarios no-fault --runs 1 --rate 30", store.path())[0];
    for metric in ["calm_p50_ms", "messages_per_ok"] {
        assert!(
            row[0]["values"][metric][0].as_f64() < row[1]["values"][metric][0].as_f64(),
            "{metric}: {row:?}"
        );
    }
}

#[test]
fn a_cell_shows_a_short_failover_and_links_to_its_worst_run() {
    let store = TempDir::new().unwrap();
    let cell = &compare(
        "raft --scenarios leader-crash --rate 10 --nodes 3 --timeout 100ms --set election_timeout=100ms",
        store.path(),
    )[0][0];
    assert_eq!(cell["failovers_ms"].as_array().unwrap().len(), 3, "{cell}");
    assert!(fs::read_to_string(store.path().join("compare.html")).unwrap().contains("writes resume within"));

    let served: Vec<f64> = serde_json::from_value(cell["values"]["served_percent"].clone()).unwrap();
    let worst = (0..3).min_by(|one, other| served[*one].total_cmp(&served[*other])).unwrap();
    let kept = json_file(&store.path().join(cell["run"].as_str().unwrap()).join("test.json"));
    assert!(worst > 0 && kept["seed"] == worst + 1, "{served:?}: {}", kept["seed"]);
}

/// The leader repeats lost messages only with its heartbeats, so only some seeds are bad.
#[test]
#[ignore = "soak: needs seven long runs"]
fn soak_a_cell_with_one_run_that_was_down_is_not_green() {
    let store = TempDir::new().unwrap();
    let scenario = store.path().join("slow.scenario");
    fs::write(&scenario, "load\nwait 2s\nclock:skew:by=-30s:rate=0.1:leader\nwait 8s\nrepair\nwait 3s")
        .unwrap();
    let options = format!("--scenarios {} --runs 7 -w atomic --environment drawn", scenario.display());
    let cell = &compare(&format!("zab-sync {options}"), store.path())[0][0];

    let served: Vec<f64> = serde_json::from_value(cell["values"]["served_percent"].clone()).unwrap();
    assert!((1..=3).contains(&served.iter().filter(|share| **share < 80.0).count()), "{served:?}");
    assert!(!fs::read_to_string(store.path().join("compare.html")).unwrap().contains("<td class=\"good\""));
}

#[test]
fn an_idle_link_among_delayed_ones_is_measured() {
    let store = TempDir::new().unwrap();
    let plan = store.path().join("regions.json");
    let steps = [(1, 2), (1, 3), (2, 3)].map(|(one, other)| {
        let links = json!([{"from": one, "to": other}, {"from": other, "to": one}]);
        let trouble = json!({
            "delay_ms": 20, "jitter_ms": 0, "loss": 0, "duplicate": 0, "reorder": 0, "bytes_per_second": 0,
            "hold": false
        });
        json!(["1s", {"fault": {"impair": {"links": links, "trouble": trouble}}}])
    });
    fs::write(&plan, json!(steps).to_string()).unwrap();
    let cell =
        &compare(&format!("raft --scenarios {} --runs 1 --nodes 3 --rate 10", plan.display()), store.path())
            [0][0];
    assert_eq!((&cell["untested"], &cell["faults"]["packets"]), (&Value::Null, &json!(2)), "{cell}");
}

#[test]
fn an_axis_shows_that_a_failover_grows_with_the_election_timeout() {
    let store = TempDir::new().unwrap();
    let options = "--scenarios leader-crash --runs 1 --rate 10 --nodes 3";
    let row = &compare(&format!("raft {options} --axis election_timeout=300ms,3s"), store.path())[0];
    let [short, long] = [0, 1].map(|column| row[column]["failovers_ms"][0].as_f64().unwrap());
    assert!(short < 1000.0 && long > 1000.0, "{short} and {long}");

    let page = fs::read_to_string(store.path().join("compare.html")).unwrap();
    assert!(page.contains("time from the fault to a new leader") && page.contains(">3s</text>"));
    assert!(!page.contains("class=\"ring\""));
}

#[test]
fn the_plots_of_an_axis_mark_unsafe_results() {
    let store = TempDir::new().unwrap();
    let options = "--scenarios leader-in-minority --runs 1 --nodes 3 --axis rate=50,100";
    let row = &compare(&format!("raft:bug=reads-without-quorum {options}"), store.path())[0];
    assert!(row[0]["values"]["ok_per_second"][0].as_f64() < row[1]["values"]["ok_per_second"][0].as_f64());
    assert!(fs::read_to_string(store.path().join("compare.html")).unwrap().contains("class=\"ring\""));
}

#[test]
fn the_plots_of_an_axis_show_no_latency_of_a_system_that_stays_down() {
    let store = TempDir::new().unwrap();
    let row = &compare("raft --scenarios two-crashes --runs 1 --rate 20 --axis nodes=3,5", store.path())[0];
    assert_eq!(lasts(row, "unavailable_ms"), [true, false]);
    assert!(fs::read_to_string(store.path().join("compare.html")).unwrap().contains("class=\"down\""));
}
