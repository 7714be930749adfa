//! The table of saboteurs: each way to get a verdict, against each general way in which a service can break.
//!
//! No broken cell may exit with 0, and each sound one must. The real tier runs two broken cells of each row,
//! and the soak tier all of them.

mod excuses;
mod stalls;

use crate::project::Project;
use crate::test_program::{ProgramResult, run};

/// The columns. `saboteurs/service.py` says what each means.
const SABOTAGES: [&str; 12] = [
    "refuses",
    "hangs",
    "500",
    "503",
    "401",
    "404",
    "redirect",
    "empty",
    "forgets",
    "freezes",
    "miscounts",
    "read-only",
];

/// The commands that have a row here.
const WITH_ROW: [&str; 9] =
    ["test", "check", "replay", "search", "sweep", "merge", "compare", "doctor", "steps"];

/// The commands whose exit code 0 says nothing about a system. `shrink` needs an anomaly, `up` and `fault`
/// pass on the result of the user's command, and `maelstrom` is another command line for `test`.
const WITHOUT_ROW: [&str; 11] =
    ["shrink", "init", "show", "up", "fault", "maelstrom", "runs", "serve", "clean", "list", "bench"];

const RESTART: &str = "--time-limit 3s --plan restart.json";
const REGISTER: &str = "--workload atomic --rate 30 --keys 4";
const SUITE: &str = "python3 -SB suite.py";

pub fn project() -> Project {
    let project = Project::empty();
    project.write("service.py", include_str!("saboteurs/service.py"));
    project.write("service.toml", include_str!("saboteurs/service.toml"));
    project.write("ledger.toml", include_str!("saboteurs/ledger.toml"));
    project.write("suite.py", include_str!("saboteurs/suite.py"));
    project.write("totals.py", include_str!("saboteurs/totals.py"));
    project.write("restart.json", r#"[["1500ms", "kill"], ["2s", "repair:kill"]]"#);
    project.write("sabotage", "none");
    project
}

/// Checks one row. The last of `lines` gives the verdict, and `quick` are the columns of the real tier.
#[track_caller]
fn check_row(project: &Project, lines: &[&str], quick: [&str; 2]) {
    check_columns(project, lines, tiers::scaled(&quick[..], &SABOTAGES[..]));
}

#[track_caller]
fn check_columns(project: &Project, lines: &[&str], sabotages: &[&str]) {
    let mut wrong_cells = Vec::new();
    let mut transcripts = String::new();
    for sabotage in ["none"].iter().chain(sabotages) {
        project.write("sabotage", sabotage);
        project.shell("rm -rf store");
        let ended = run_lines(project, lines);

        // A usage error would mean that the cell has tested nothing.
        let right_codes: &[i32] = if *sabotage == "none" { &[0] } else { &[1, 2, 255] };
        if !ended.code.is_some_and(|code| right_codes.contains(&code)) {
            wrong_cells.push(sabotage);
            transcripts += &format!("--- {sabotage}\n{}", ended.transcript());
        }
    }
    assert!(wrong_cells.is_empty(), "{transcripts}\nwrong cells: {wrong_cells:?}");
}

fn run_lines(project: &Project, lines: &[&str]) -> ProgramResult {
    let mut last = None;
    for line in lines {
        let line = line.replace("SWEEP", project.shell("echo store/sweep-*").trim());
        last = Some(project.run(&line));
    }
    last.expect("a row has a command")
}

fn simulated(options: &str) -> String {
    format!("test service.toml --on sim --seed 1 {options}")
}

/// Returns a project in which the service has forgotten its data, and whose `bug.tribunal` shows that.
fn with_regression_test(options: &str) -> Project {
    let project = project();
    project.write("sabotage", "forgets");
    shrink(&project, options);
    project
}

/// Runs a test that must fail, and keeps its smallest run as `bug.tribunal`.
fn shrink(project: &Project, options: &str) {
    project.expect(1, &simulated(options));
    project.expect(1, "shrink store/latest --time-budget 30s");
    project.shell("cp store/latest/bug.tribunal .");
}

#[test]
fn each_command_has_a_row_or_gives_no_verdict() {
    let help = run(&["--help"], "unused".as_ref()).out;
    let (commands, _) = help.split_once("Options:").expect("the help lists options");
    let listed: Vec<&str> =
        commands.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
    assert!(listed.contains(&"test"), "{help}");
    for name in listed {
        let is_decided = WITH_ROW.contains(&name) || WITHOUT_ROW.contains(&name);
        assert!(is_decided, "give {name} a row in the table of saboteurs");
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn built_in_workload() {
    check_row(&project(), &[&simulated(&format!("{RESTART} {REGISTER}"))], ["forgets", "read-only"]);
}

#[test]
#[ignore = "soak: needs Python, and takes long"]
fn soak_built_in_workload_on_real_processes() {
    // With few keys, chance may overwrite each of them before it is read again, and leave no evidence.
    let workload = "--workload atomic --rate 100 --keys 40";
    let line = format!("test service.toml --on local --seed 1 --timeout 5s {RESTART} {workload}");
    check_row(&project(), &[&line], ["miscounts", "read-only"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn built_in_workload_without_a_write_before_the_restart() {
    let project = project();
    project.write("restart.json", r#"[["0s", "kill"], ["500ms", "repair:kill"]]"#);
    project.write("sabotage", "forgets");
    let said = project.expect(2, &simulated(&format!("{RESTART} {REGISTER}"))).out;
    assert!(said.contains("no data that was written before a kill"), "{said}");
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn api() {
    check_row(&project(), &[&simulated("--workload api --time-limit 2s")], ["503", "read-only"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn stored_run_of_an_api() {
    let test = simulated("--workload api --time-limit 2s");
    check_row(&project(), &[&test, "check store/latest"], ["401", "freezes"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn custom_operations_and_checks() {
    let test = simulated(&format!("{RESTART} --workload deposits --rate 30"));
    check_row(&project(), &[&test], ["404", "read-only"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn scenario() {
    // A scenario tests only what it calls, so it writes again after the restart.
    let project = project();
    project.write("restart.scenario", "n1: write x\nkill:n1\nstart n1\nn1: write y -> ok, within 2s\n");
    check_row(&project, &[&simulated("--scenario restart.scenario")], ["forgets", "read-only"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn scenario_of_commands() {
    let project = project();
    let steps = "n1: PUT /numbers/1/5\nrestart n1\nn1: POST /numbers/1/2, within 2s\nn1: GET /numbers/1 must have number = 7\n";
    project.write("restart.scenario", steps);
    check_row(&project, &[&simulated("--scenario restart.scenario")], ["empty", "hangs"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn scenario_of_custom_operations() {
    let project = project();
    project.write("restart.scenario", "n1: deposit {\"account\": 0}\nkill:n1\nstart n1\n");
    check_row(&project, &[&simulated("--scenario restart.scenario")], ["freezes", "read-only"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn suite() {
    let test = simulated(&format!("{RESTART} --workload none -- env PATIENT=1 {SUITE}"));
    check_row(&project(), &[&test], ["empty", "freezes"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn suite_that_expects_recovery() {
    let test = simulated(&format!("{RESTART} --workload none --expect recovery -- {SUITE}"));
    check_row(&project(), &[&test], ["redirect", "miscounts"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn steps() {
    // The first test meets the failure, and the second one shows what has become of earlier data.
    let tests = "Numbers.test_a_new_number_is_read Numbers.test_the_first_number_lasts";
    let line = format!("steps ledger.toml --on sim --nemesis request:status -- {SUITE} {tests}");
    let project = project();
    check_columns(&project, &[&line], tiers::scaled(&["forgets", "500"][..], &SABOTAGES[..11]));

    // Only a later write shows this.
    let line = format!("{line} Numbers.test_a_new_number_is_read");
    check_columns(&project, &[&line], tiers::scaled(&[][..], &["read-only"][..]));
}

/// Returns a project whose known finding is that the suite fails while the service is down, and the sweep for
/// it.
fn with_known_finding() -> (Project, String) {
    let project = project();
    let sweep =
        format!("sweep service.toml --seeds 1 --no-shrink -- --on sim {RESTART} --workload none -- {SUITE}");
    project.expect(1, &sweep);
    project.shell(
        r#"sed 's/^reason = ""/reason = "outage"/' store/sweep-*/new-findings.toml >known-findings.toml"#,
    );
    (project, sweep)
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn sweep_with_known_findings() {
    let (project, sweep) = with_known_finding();
    check_row(&project, &[&sweep], ["refuses", "hangs"]);
}

#[test]
#[ignore = "soak: thirteen sweeps"]
fn soak_merged_sweep_with_known_findings() {
    let (project, sweep) = with_known_finding();
    check_columns(&project, &[&sweep, "merge SWEEP"], &SABOTAGES);
}

#[test]
#[ignore = "soak: thirteen searches"]
fn soak_search() {
    let search = format!("search service.toml --seeds 2 --no-shrink -- {RESTART} {REGISTER}");
    check_columns(&project(), &[&search], &SABOTAGES);
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_regression_test() {
    // This run has no needless call, so the shrinker has little to try.
    let project = project();
    project.write("sabotage", "forgets");
    project.write(
        "calls.json",
        r#"{"main": [{"time": "1s", "client": 0, "node": 1, "call": {"write": {"key": 0, "value": 1}}}],
            "final": [{"time": "3s", "client": 0, "node": 1, "call": {"read": {"key": 0}}}]}"#,
    );
    project.expect(1, &simulated(&format!("{RESTART} --workload atomic --operations calls.json")));
    project.expect(1, "shrink store/latest --time-budget 20s");
    project.shell("cp store/latest/bug.tribunal .");
    check_row(&project, &["replay bug.tribunal --trust"], ["500", "401"]);
}

#[test]
#[ignore = "soak: thirteen regression tests"]
fn soak_regression_test_of_an_api() {
    let project = with_regression_test("--workload api --time-limit 2s");
    check_columns(&project, &["replay bug.tribunal --trust"], &SABOTAGES);
}

#[test]
#[ignore = "soak: thirteen regression tests"]
fn soak_regression_test_of_custom_operations() {
    let project = with_regression_test(&format!("{RESTART} --workload deposits --rate 30"));
    check_columns(&project, &["replay bug.tribunal --trust"], &SABOTAGES);
}

#[test]
#[ignore = "soak: thirteen regression tests"]
fn soak_regression_test_of_a_suite() {
    let project = with_regression_test(&format!("{RESTART} --workload none --expect recovery -- {SUITE}"));
    check_columns(&project, &["replay bug.tribunal --trust"], &SABOTAGES);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn baseline() {
    let project = project();
    let compare = "compare service.toml --runs 1 --scenarios restart.json";
    let options = format!("-- --on sim --time-limit 3s {REGISTER}");
    project.expect(0, &format!("{compare} {options}"));
    project.shell("cp store/compare.json before.json");
    check_row(&project, &[&format!("{compare} --baseline before.json {options}")], ["forgets", "miscounts"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn doctor() {
    // It makes no restart, so the service is broken from its start. There is nothing to forget or to miscount
    // then.
    let all = SABOTAGES.into_iter().filter(|sabotage| !["forgets", "miscounts"].contains(sabotage));
    let sabotages = tiers::scaled(vec!["404", "freezes"], all.collect());
    let at_once: Vec<String> = sabotages.iter().map(|sabotage| format!("{sabotage} at-once")).collect();
    let at_once: Vec<&str> = at_once.iter().map(String::as_str).collect();

    let project = project();
    check_columns(&project, &["doctor service.toml --on sim"], &at_once);
    check_columns(&project, &["doctor service.toml --on local"], &at_once);
}
