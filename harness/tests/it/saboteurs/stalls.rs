//! The second half of the table: services that keep their data but get stuck, and sound twins that only look
//! stuck for a while. `stalls/store.py` says what each design does.
//!
//! A stall must give the exit code 1 in the simulator, and never 0 on real processes. A twin must give 0. The
//! real tier runs the first stall and the first twin of some rows, and the soak tier all cells.

use crate::project::Project;
use crate::test_program::install_script;

const STALLS: [&str; 8] = [
    "writes hang until-kill",
    "writes hang",
    "writes fail",
    "reads hang",
    "key fails",
    "key hangs until-kill",
    "node hangs",
    "node fails until-kill",
];
const TWINS: [&str; 6] = ["slow-election", "plain", "warm-up", "slow-restart", "followers", "rate-limit"];

/// The stall begins after 3 s, so the kill of this plan cures one that has lasted for 12 s.
const RESTART: &str = "--time-limit 18s --plan restart.json";
const REGISTER: &str = "--workload atomic --rate 10 --keys 4";
const SIMULATED: &str = "test service.toml --on sim --seed 1";

/// A scenario that only calls the service before the stall, and once during it.
const CALLS: &str = "all: write x\nall: read x\nwait 4s\nall: write y\nkill:all\nstart all\n";

fn project() -> Project {
    let project = Project::empty();
    project.write("store.py", include_str!("stalls/store.py"));
    project.write("server.py", include_str!("stalls/server.py"));
    project.write("suite.py", include_str!("stalls/suite.py"));
    project.write("totals.py", include_str!("totals.py"));
    install_script(include_str!("stalls/node.py"), &project.path("node.py"));
    project.write("restart.json", r#"[["15s", "kill:all"], ["16s", "repair:kill"]]"#);
    project.write("calls.scenario", CALLS);
    project.write("load.scenario", "load\nwait 15s\nkill:all\nstart all\nwait 2s\n");
    choose(&project, "plain");
    project
}

fn needs_two_nodes(design: &str) -> bool {
    design.starts_with("node") || ["followers", "slow-election"].contains(&design)
}

/// Gives the service a design, and the definition that its author would write for it.
fn choose(project: &Project, design: &str) {
    project.write("design", design);
    project.write("service.toml", include_str!("stalls/service.toml"));
    if needs_two_nodes(design) {
        project.replace("service.toml", "nodes = 1", "nodes = 2");
    }
    if design == "warm-up" {
        project.replace("service.toml", "start_seconds = 30", "start_seconds = 60");
    }
}

/// The designs that one way to a verdict can meet.
struct Row {
    stalls: Vec<&'static str>,
    twins: Vec<&'static str>,
    /// The exit codes that are right for a stall.
    codes_of_stalls: &'static [i32],
}

impl Row {
    fn full() -> Row {
        Row { stalls: STALLS.to_vec(), twins: TWINS.to_vec(), codes_of_stalls: &[1] }
    }

    /// Leaves out the designs that have this word.
    fn without(mut self, word: &str) -> Row {
        self.stalls.retain(|design| !design.contains(word));
        self.twins.retain(|design| !design.contains(word));
        self
    }

    fn on_one_node(mut self) -> Row {
        self.stalls.retain(|design| !needs_two_nodes(design));
        self.twins.retain(|design| !needs_two_nodes(design));
        self
    }

    /// Returns a stall of each kind and the hardest twins, for a way that only collects the verdicts of runs.
    fn few() -> Row {
        Row {
            stalls: vec!["writes hang until-kill", "key fails", "node hangs"],
            twins: vec!["slow-election", "slow-restart", "rate-limit"],
            ..Row::full()
        }
    }

    /// Checks each cell. The last of `lines` gives its verdict.
    #[track_caller]
    fn check(&self, project: &Project, lines: &[&str]) {
        let most = tiers::scaled(1, usize::MAX);
        let stalls = self.stalls.iter().take(most).map(|design| (design, self.codes_of_stalls));
        let twins = self.twins.iter().take(most).map(|design| (design, &[0][..]));

        let mut wrong_cells = Vec::new();
        let mut transcripts = String::new();
        for (design, right_codes) in stalls.chain(twins) {
            choose(project, design);
            project.shell("rm -rf store");
            let ended = super::run_lines(project, lines);
            if !ended.code.is_some_and(|code| right_codes.contains(&code)) {
                wrong_cells.push(design);
                transcripts += &format!("--- {design}\n{}", ended.transcript());
            }
        }
        assert!(wrong_cells.is_empty(), "{transcripts}\nwrong cells: {wrong_cells:?}");
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn built_in_workload() {
    Row::full().check(&project(), &[&format!("{SIMULATED} {RESTART} {REGISTER}")]);
}

#[test]
#[ignore = "soak: six runs"]
fn soak_stored_run() {
    Row::few().check(&project(), &[&format!("{SIMULATED} {RESTART} {REGISTER}"), "check store/latest"]);
}

#[test]
#[ignore = "soak: five runs"]
fn soak_replayed_run() {
    let project = project();
    project.expect(0, &format!("{SIMULATED} {RESTART} {REGISTER}"));
    project.shell("cp -rL store/latest recorded");
    Row::few().on_one_node().check(&project, &["replay recorded --trust"]);
}

#[test]
#[ignore = "soak: nine runs"]
fn soak_no_faults() {
    let test = format!("{SIMULATED} --time-limit 8s --nemesis none {REGISTER}");
    Row::full().without("until-kill").without("slow-").check(&project(), &[&test]);
}

#[test]
#[ignore = "soak: eleven runs"]
fn soak_default_faults() {
    // An early kill would cure a stall before it could be told from a slow answer.
    Row::full()
        .without("until-kill")
        .check(&project(), &[&format!("{SIMULATED} --time-limit 20s {REGISTER}")]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn custom_operations() {
    let test = format!("{SIMULATED} {RESTART} --workload deposits --rate 10");
    Row::full().check(&project(), &[&test]);
}

#[test]
#[ignore = "soak: ten runs"]
fn soak_api() {
    // Each experiment has new keys, and its pair of requests needs two nodes that accept them.
    let row = Row::full().without("key").without("followers").without("slow-election");
    row.check(&project(), &[&format!("{SIMULATED} --workload api --time-limit 2m --rate 5")]);
}

#[test]
#[ignore = "soak: nine runs"]
fn soak_suite() {
    // The suite has one key, is content with any node, and outwaits a stall that a kill cures.
    let test = format!("{SIMULATED} {RESTART} --workload none --expect recovery -- python3 -SB suite.py");
    Row::full().without("key").without("node").without("until-kill").check(&project(), &[&test]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn scenario() {
    // One call without an answer does not show a stall, if a kill follows at once.
    Row::full().without("until-kill").check(&project(), &[&format!("{SIMULATED} --scenario calls.scenario")]);
}

#[test]
#[ignore = "soak: fourteen runs"]
fn soak_scenario_with_load() {
    Row::full().check(&project(), &[&format!("{SIMULATED} --scenario load.scenario {REGISTER}")]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn maelstrom_node() {
    // Such a node has no `start_seconds`.
    let test = format!("test ./node.py -w lin-kv --nodes 1 --seed 1 {RESTART} --rate 10 --keys 4");
    Row::full().on_one_node().without("warm-up").check(&project(), &[&test]);
}

#[test]
#[ignore = "soak: waits for a quarter of an hour"]
fn soak_real_processes() {
    let row = Row { codes_of_stalls: &[1, 2], ..Row::full() };
    row.check(&project(), &[&format!("test service.toml --on local --seed 1 {RESTART} {REGISTER}")]);
}

#[test]
#[ignore = "soak: twelve sweeps"]
fn soak_sweep_and_merge() {
    let project = project();
    let sweep = format!("sweep service.toml --seeds 1 --no-shrink -- --on sim {RESTART} {REGISTER}");
    Row::few().check(&project, &[&sweep]);
    Row::few().check(&project, &[&sweep, "merge SWEEP"]);
}

#[test]
#[ignore = "soak: six searches"]
fn soak_search() {
    let search = format!("search service.toml --seeds 1 --no-shrink -- {RESTART} {REGISTER}");
    Row::few().check(&project(), &[&search]);
}

#[test]
#[ignore = "soak: four comparisons"]
fn soak_baseline() {
    let project = project();
    let compare = "compare service.toml --runs 1 --scenarios restart.json";
    let options = format!("-- --on sim {REGISTER}");
    project.expect(0, &format!("{compare} {options}"));
    project.shell("cp store/compare.json before.json");

    // The other twins are rightly less available than the baseline.
    let row = Row { twins: vec!["plain"], ..Row::few().on_one_node() };
    row.check(&project, &[&format!("{compare} --baseline before.json {options}")]);
}

#[test]
#[ignore = "soak: four regression tests"]
fn soak_regression_test() {
    let project = project();
    choose(&project, "writes fail");
    project.expect(1, &format!("{SIMULATED} {RESTART} {REGISTER}"));
    project.expect(1, "shrink store/latest --time-budget 1m");
    project.shell("cp store/latest/bug.tribunal .");
    Row::few().on_one_node().check(&project, &["replay bug.tribunal --trust"]);
}

#[test]
#[ignore = "soak: five regression tests"]
fn soak_scenario_as_regression_test() {
    let project = project();
    project.write("bug.scenario", &format!("test service.toml --on sim\n{CALLS}"));
    Row::few().without("until-kill").check(&project, &["replay bug.scenario --trust"]);
}

#[test]
#[ignore = "soak: six examinations"]
fn soak_doctor() {
    // It only tries the definition, and may have ended before a stall begins.
    Row { stalls: Vec::new(), ..Row::full() }.check(&project(), &["doctor service.toml --on sim"]);
}
