//! A stated environment and the settings of protocols give the results that can be calculated.

use crate::compare::compare;
use crate::project::Project;
use crate::stale_read;
use crate::test_program::{json_file, run_line};
use history::Call;
use serde_json::Value;
use std::fs;
use tempfile::TempDir;

const ZONES: [&str; 3] = ["virginia", "oregon", "ireland"];
/// The round trips of `three-regions` in milliseconds, with that within a zone.
const ROUND_TRIPS: [[f64; 3]; 3] = [[0.5, 64.0, 76.0], [64.0, 0.5, 130.0], [76.0, 130.0, 0.5]];

fn first(cell: &Value, metric: &str) -> f64 {
    cell["values"][metric][0].as_f64().unwrap_or_else(|| panic!("no {metric} in {cell}"))
}

fn is_unsafe(cell: &Value) -> bool {
    let verdicts = cell["verdicts"].as_array().expect("a cell has verdicts");
    assert!(!verdicts.is_empty() && !verdicts.contains(&"unknown".into()), "{cell}");
    verdicts.contains(&"invalid".into())
}

/// Compares the writes of three nodes with the way to the leader, the round trip to its nearest follower, and
/// that follower's sync. `tolerance` is a share.
fn check_writes(systems: &str, options: &str, clients: usize, sync_ms: f64, tolerance: f64) {
    let store = TempDir::new().expect("a folder can be made");
    let environment = format!("--environment three-regions,clients={}", ZONES[clients]);
    let axis = format!("--axis leader={}", ZONES.join(","));
    let row = compare(&format!("{systems} --nodes 3 --runs 1 {environment} {axis} {options}"), store.path());

    assert_eq!(row[0].len(), 3 * systems.split(' ').count());
    for (cell, leader) in row[0].iter().zip((0..3).cycle()) {
        let others = (0..3).filter(|zone| *zone != leader);
        let to_follower = others.map(|zone| ROUND_TRIPS[leader][zone]).fold(f64::MAX, f64::min);
        let calculated = ROUND_TRIPS[clients][leader] + to_follower + sync_ms;
        let measured = first(cell, "write_p50_ms");
        println!("{}: {measured:.1} ms, calculated {calculated:.1} ms", cell["system"]);
        assert!((measured / calculated - 1.0).abs() < tolerance, "not {calculated} ms: {cell}");
    }
}

#[test]
fn a_write_takes_the_way_to_the_leader_and_to_its_nearest_majority_and_a_sync() {
    check_writes("raft multipaxos", "--rate 10", 1, 1.0, 0.1);
    check_writes("raft", "--rate 5 --environment sync=20ms", 2, 20.0, 0.1);
}

#[test]
#[ignore = "soak: runs etcd in the simulator"]
fn soak_simulated_servers_have_the_round_trips_of_their_zones() {
    check_writes("etcd", "--rate 10 --on sim --workload atomic", 1, 1.0, 0.1);
}

#[test]
#[ignore = "soak: runs six real clusters"]
fn soak_real_nodes_have_the_round_trips_of_their_zones() {
    check_writes("raft etcd", "--rate 10 --on netns --workload atomic", 1, 1.0, 0.25);
}

/// Runs a scenario in which a zone is cut off, and which fails unless the packets of the others stay delayed.
fn cut_off_a_zone(options: &str) {
    let store = TempDir::new().expect("a folder can be made");
    let scenario = store.path().join("zone.scenario");
    let steps = "old = leader of ireland\nold: write x 1 -> ok\npackets:delay=5ms:all\nwait 300ms\nrepair\n\
        partition:isolate:ireland\nnew = leader of virginia+oregon\nnew: write x 2 -> ok\n\
        new: write y 3 must be unknown, within 50ms";
    fs::write(&scenario, steps).expect("the folder can be written");
    let words = format!(
        "test {options} --scenario {} --environment three-regions,leader=ireland",
        scenario.display()
    );
    run_line(&words, store.path()).assert_code(0);

    let zones = json_file(&store.path().join("latest/zones.json"));
    let observed = json_file(&store.path().join("latest/observations.json"));
    assert_eq!(zones["ireland"], observed["leaders"][0][1], "{zones}");
}

#[test]
fn a_scenario_cuts_off_a_zone() {
    for seed in 1..=3 {
        cut_off_a_zone(&format!("raft --on sim --seed {seed}"));
    }
}

#[test]
#[ignore = "real: needs network namespaces"]
fn a_repair_keeps_the_delays_between_the_zones_of_real_nodes() {
    cut_off_a_zone("raft --on netns --nodes 3");
    cut_off_a_zone("raft --on local --nodes 3");
}

#[test]
fn only_quorums_that_intersect_are_safe() {
    let store = TempDir::new().unwrap();
    let nodes = tiers::scaled(3, 5);
    let runs = tiers::scaled(1, 5);
    let mut columns = Vec::new();
    let mut are_disjoint = Vec::new();
    for election in 1..=nodes {
        for write in 1..=nodes {
            columns.push(format!("multipaxos:election_quorum={election},write_quorum={write}"));
            are_disjoint.push(election + write <= nodes);
        }
    }

    // In turn, the leader is left with each number of followers.
    let mut steps = "load\n".to_owned();
    for with_leader in 1..nodes {
        let side: Vec<String> = (1..with_leader).map(|follower| format!("+follower{follower}")).collect();
        steps += &format!("wait 1s\npartition:isolate:leader{}\nwait 2s\nrepair\n", side.concat());
    }
    let scenario = store.path().join("splits.scenario");
    fs::write(&scenario, steps + "wait 1s").unwrap();
    let options = format!("--scenarios {} --nodes {nodes} --runs {runs} --rate 20", scenario.display());
    let row = compare(&format!("{} {options}", columns.join(" ")), store.path());
    assert_eq!(row[0].iter().map(is_unsafe).collect::<Vec<_>>(), are_disjoint);
}

#[test]
fn a_lease_is_safe_within_its_assumed_drift_and_unsafe_well_beyond_it() {
    let store = TempDir::new().unwrap();
    let scenario = store.path().join("cut.scenario");
    fs::write(&scenario, "load\nwait 500ms\npartition:isolate:leader\nwait 2s").unwrap();
    let options = format!("--scenarios {} --nodes 3 --runs {}", scenario.display(), tiers::scaled(1, 50));
    for protocol in ["raft", "multipaxos"] {
        let variants = ["drift=10%", "drift=85%", "drift=85%,lease_drift=85%"];
        let columns = variants.map(|variant| format!("{protocol}:lease_reads=on,{variant}")).join(" ");
        let row = compare(&format!("{columns} {protocol}:drift=85% {options}"), store.path());
        assert_eq!(
            row[0].iter().map(is_unsafe).collect::<Vec<_>>(),
            [false, true, false, false],
            "{protocol}"
        );
        assert!(row[0].iter().all(|cell| cell["outside_guarantees"] == is_unsafe(cell)), "{:?}", row[0]);
    }
}

#[test]
fn a_read_under_a_lease_needs_no_other_node() {
    let store = TempDir::new().unwrap();
    let options = "--environment three-regions,leader=oregon,clients=oregon --nodes 3 --runs 1 --rate 10";
    let row = compare(&format!("raft multipaxos --axis lease_reads=off,on {options}"), store.path());
    let reads: Vec<f64> = row[0].iter().map(|cell| first(cell, "read_p50_ms")).collect();
    assert!(reads.chunks(2).all(|pair| pair[0] > 64.0 && pair[1] < 1.0), "{reads:?}");
}

#[test]
fn the_variants_of_protocols_are_safe_under_random_faults() {
    let store = TempDir::new().unwrap();
    let faults = "--nemesis partition,kill,crash,pause,packets --nemesis-interval 400ms";
    let systems = "raft:lease_reads=on raft:lease_reads=on,pre_vote=off,check_quorum=off multipaxos:lease_reads=on \
        multipaxos:lease_reads=on,pre_vote=off,check_quorum=off,write_quorum=2 multipaxos:election_quorum=2 abd";
    let options = format!("{faults} --time-limit 5s --workload atomic --runs {}", tiers::scaled(1, 100));
    for cell in &compare(&format!("{systems} {options} --environment drawn --retry"), store.path())[0] {
        assert!(!cell["verdicts"].as_array().unwrap().contains(&"invalid".into()), "{cell}");
        assert!(first(cell, "ok_percent") > 0.0, "{cell}");
    }
}

#[test]
fn a_leader_saturates_when_its_messages_use_its_whole_cpu_and_the_wait_counts() {
    let store = TempDir::new().unwrap();
    // A single node has two messages for each operation, so it serves 500 in a second.
    let options = "--nodes 1 --runs 1 --environment cpu=1ms --concurrency 20 --nemesis none --time-limit 2s";
    let row = &compare(&format!("raft --axis rate=100,1000 {options}"), store.path())[0];
    assert!((450.0..550.0).contains(&first(&row[1], "ok_per_second")), "{}", row[1]);

    // The operation that is sent after one second was due after half a second.
    assert!(first(&row[0], "write_p50_ms") < 5.0, "{}", row[0]);
    assert!((450.0..650.0).contains(&first(&row[1], "write_p50_ms")), "{}", row[1]);
}

#[test]
fn the_share_of_reads_is_that_of_the_option() {
    let store = TempDir::new().unwrap();
    for workload in ["register", "atomic", "counter", "list", "rw", "append", "commit"] {
        let system = if workload == "commit" { "2pc" } else { "raft" };
        let words = format!(
            "test {system} --on sim --seed 1 --nemesis none --time-limit 2s -w {workload} --reads 95%"
        );
        run_line(&words, store.path()).assert_code(0);

        let history = fs::read_to_string(store.path().join("latest/history.jsonl")).unwrap();
        let events = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let calls = events.filter_map(|event| {
            serde_json::from_value::<Call>(event["event"]["invoke"]["call"].clone()).ok()
        });
        let writes = calls.filter(|call| !call.is_read()).count();
        assert!((8..=35).contains(&writes), "{workload}: {writes} writes in about 400 operations");
    }
}

#[test]
fn replicated_participants_do_not_block_and_their_clients_try_other_nodes() {
    let store = TempDir::new().unwrap();
    let row = &compare("2pc sharded --scenarios crash-after-votes --runs 1 --rate 30", store.path())[0];
    assert!(first(&row[0], "blocked_ms") > 7500.0, "{}", row[0]);
    assert!((1.0..2000.0).contains(&first(&row[1], "blocked_ms")), "{}", row[1]);
    assert!(first(&row[1], "served_percent") > 90.0, "{}", row[1]);
}

#[test]
fn each_zone_gets_its_share_of_the_clients_or_the_run_says_that_it_has_not() {
    let project = Project::empty();
    let zones = "three-regions,clients=oregon+oregon+oregon+oregon+oregon+oregon+ireland";
    let options = format!("raft --on sim --nodes 3 --rate 5 --environment {zones}");
    let test = format!("test {options} --seed 1 --time-limit 2s --nemesis none");
    assert!(!project.expect(0, &test).err.contains("shares"));
    assert!(project.read("store/latest/test.json").contains("\"concurrency\": 7"));

    let refusal = "lists the zones of 7 clients, but the test has 6";
    assert!(project.expect(254, &format!("{test} --concurrency 6")).err.contains(refusal));

    let warning = "but 12 in oregon, 1 in ireland; use --concurrency 14";
    assert!(project.expect(0, &format!("{test} --concurrency 13")).err.contains(warning));
    let compare = format!("compare {options} --scenarios no-fault --runs 1 --concurrency 13");
    let said = project.expect(0, &compare).out.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(said.contains(warning), "{said}");
}

#[test]
fn the_median_is_that_of_the_zone_with_most_clients_although_the_others_make_more_calls() {
    let store = TempDir::new().expect("a folder can be made");
    let zones = "three-regions,leader=ireland,clients=oregon+oregon+oregon+ireland+ireland";
    let options = "--nodes 3 --runs 1 --scenarios no-fault --rate 20 --concurrency 5";
    let row = compare(&format!("raft {options} --environment {zones}"), store.path());
    let calculated = ROUND_TRIPS[1][2] + ROUND_TRIPS[2][0];
    assert!(first(&row[0][0], "calm_p50_ms") > calculated, "{}", row[0][0]);
}

#[test]
fn a_mistake_in_an_environment_or_a_setting_is_refused() {
    let store = TempDir::new().unwrap();
    for (options, why) in [
        ("raft --environment three-regions,leader=ireland --nodes 2", "none of the 2 nodes is in ireland"),
        ("raft --environment a/b=9ms,nodes=a+a+b+b+b+b+b --nodes 5", "of 7 nodes, but the test has 5"),
        ("raft --environment a/b=9ms,nodes=a+a+b --nodes 5", "of 3 nodes, but the test has 5"),
        ("raft --environment a/b=9ms,a/c=9ms,b/c=9ms --nodes 2", "no client is in c; run 3 nodes"),
        ("raft --environment a/b=9ms,b/a=90ms", "one pair is given twice"),
        ("raft --environment sync=1ms,sync=2ms", "one item is given twice"),
        ("raft --environment a/n2=1ms", "cannot name a zone"),
        ("raft --environment a/leader=1ms", "cannot name a zone"),
        ("raft --set write_quorum=2", "a setting of multipaxos"),
        ("multipaxos --set write_quorum=6", "only 5 nodes"),
        ("raft --set lease_drift=5%", "needs lease_reads=on"),
        ("raft -w queue --reads 5%", "it applies to the workloads"),
    ] {
        let words = format!("test {options} --on sim");
        run_line(&words, store.path()).assert_err(254, &[why]);
    }
}

const SEVEN_NODES: &str = "east/west=8ms,nodes=east+east+east+west+west+west+west";

#[test]
fn the_environment_gives_the_number_of_nodes_unless_the_user_does() {
    let mut six_zones = Vec::new();
    for one in 1..=6 {
        six_zones.extend((one + 1..=6).map(|other| format!("z{one}/z{other}=2ms")));
    }
    let project = Project::empty();
    let test = "test raft --on sim --seed 1 --time-limit 2s --rate 20 --nemesis none --environment";
    for (options, sizes) in [
        (SEVEN_NODES, vec![3, 4]),
        (&format!("{SEVEN_NODES} --swarm"), vec![3, 4]),
        ("a/b=2ms,nodes=a+b+b", vec![1, 2]),
        ("a/b=2ms,nodes=a+b+b --nodes 6", vec![2, 4]),
        ("a/b=2ms,nodes=a,clients=b", vec![5]),
        ("a/b=2ms --environment b/a=3ms", vec![3, 2]),
        (&six_zones.join(","), vec![1; 6]),
    ] {
        let ended = project.expect(0, &format!("{test} {options}"));
        assert!(!ended.err.contains("zone"), "{}", ended.transcript());
        let zones = json_file(&project.path("store/latest/zones.json"));
        let members = zones.as_object().unwrap().values().map(|nodes| nodes.as_array().unwrap().len());
        assert_eq!(members.collect::<Vec<_>>(), sizes, "{options}");
    }

    let unused = project.expect(0, &format!("{test} three-regions,nodes=oregon+oregon+ireland"));
    assert!(unused.err.contains("no node and no client in the zone virginia"), "{}", unused.err);

    let compare = format!("compare raft --scenarios no-fault --runs 1 --rate 5 --environment {SEVEN_NODES}");
    assert!(project.expect(0, &compare).out.contains("7 nodes"));
    assert!(project.expect(254, &format!("{compare} --axis nodes=5,7")).err.contains("the test has 5"));
}

#[test]
fn a_run_that_has_left_out_entries_is_repeated_with_its_own_nodes() {
    let project = Project::empty();
    let five = "east/west=8ms,nodes=east+east+east+west+west";
    project.expect(
        0,
        &format!("test raft --on sim --seed 1 --time-limit 1s --nemesis none --environment {five}"),
    );
    // 0.3.0 has stored such items.
    let stored = format!("west/east=1ms,{SEVEN_NODES}");
    project.write("store/latest/test.json", &project.read("store/latest/test.json").replace(five, &stored));

    project.run("replay store/latest").assert_out(0, &["the history is the same"]);
}

#[test]
fn only_a_shrunk_scenario_may_have_fewer_nodes_than_its_environment() {
    let project = Project::empty();
    let steps = format!(
        "test raft --on sim --environment {SEVEN_NODES}\nnodes 4\nold = leader\nold: write x 1 -> ok"
    );
    project.write("own.scenario", &steps);
    assert!(project.expect(255, "replay own.scenario").out.contains("of 7 nodes, but the test has 4"));

    let comment = "# `tribunal replay FILE` runs this file with several seeds, as the next line says.";
    project.write("bug.scenario", &format!("{comment}\n{steps}"));
    assert!(project.expect(0, "replay bug.scenario").err.contains("nodes=east+east+east+west\n"));
}

#[test]
fn shrinking_shortens_the_lists_with_the_cluster() {
    let project = Project::empty();
    let zones = "a/b=1ms,nodes=a+a+b+b+b,clients=a+b+a+b+a";
    let test = stale_read::SMALL.replace("--nodes 3", &format!("--environment {zones}"));
    project.expect(1, &test);
    project.expect(1, "shrink store/latest");

    let smallest = json_file(&project.path("store/latest/test.json"));
    assert!(smallest["nodes"].as_u64() < Some(5) && smallest["concurrency"].as_u64() < Some(5), "{smallest}");
    let words = smallest["again"].as_array().unwrap().iter().map(|word| word.as_str().unwrap());
    project.expect(1, &words.collect::<Vec<_>>().join(" "));
}

#[test]
fn hardware_that_is_too_slow_for_an_election_is_named_as_the_cause() {
    let ended = Project::empty().expect(255, "test raft --on sim --seed 1 --environment a/b=10s,sync=10s");
    assert!(ended.err.contains("a vote takes 10.0s") && !ended.err.contains("bug"), "{}", ended.err);
}
