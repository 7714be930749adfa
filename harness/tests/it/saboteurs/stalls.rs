//! The second half of the table: services that keep their data but get stuck, and sound twins that only look
//! stuck for a while. `stalls/store.py` says what each design does.
//!
//! A stall must give the exit code 1 in the simulator, and never 0 on real processes. A twin must give 0. The
//! real tier runs the first stall and the first twin of some rows, and the soak tier all cells.

use crate::project::Project;
use crate::test_program::{ProgramResult, install_script};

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
            let ended: ProgramResult = super::run_lines(project, lines);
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
