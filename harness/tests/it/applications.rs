//! Applications: roles, operations and checks of the user, and test suites.

mod compose;
mod faults;
mod no_harm;
mod untested;

use crate::containers::static_program;
use crate::project::Project;
use crate::ssh_hosts::SshHosts;
use crate::system_targets::PythonImage;
use crate::test_program::{json_file, latest_digest, processes_with, wait_until};
use crate::vm::kernel;
use std::fs;
use std::process::Stdio;

pub const VOTES: &str = include_str!("applications/votes.toml");
const CHECKS: [&str; 6] = [
    "no vote counts twice",
    "the total is that of the votes",
    "no count is above the votes",
    "each poll is a counter",
    "no panic",
    "assertions",
];
/// A short run without faults. No operation times out on a busy machine.
pub const QUIET: &str =
    "--on local --nemesis none --time-limit 2s --rate 40 --timeout 30s --seed 5 --fail-fast=false";

impl Project {
    pub fn votes(definition: &str) -> Project {
        let project = Project::empty();
        project.write("app.toml", definition);
        project.write("votes.py", include_str!("applications/votes.py"));
        project
    }

    fn shop() -> Project {
        let project = Project::with(&[]);
        project.expect(0, "init . --example shop");
        project
    }

    /// Returns the events of the first anomaly of a checker, in words.
    fn events_of(&self, checker: &str) -> Vec<String> {
        let verdict = json_file(&self.path("store/latest/verdict.json"));
        let events = &self.reports()[checker]["anomalies"][0]["events"];
        let named = verdict["exhibits"].as_array().into_iter().flatten();
        let named =
            named.filter(|event| events.as_array().is_some_and(|events| events.contains(&event["index"])));
        named.map(|event| event["event"].as_str().unwrap_or_default().to_owned()).collect()
    }
}

#[test]
fn mistakes_in_roles_and_rules_are_refused_before_anything_starts() {
    for (old, new, options, expected) in [
        ("log = \"PANIC\"", "log = \"(\"", "", "the check \"no panic\" in line 51"),
        ("\"unique\"", "\"uniqe\"", "", "line 25"),
        ("", "", " --nemesis kill:wbe", "roles: store, web"),
        ("", "", " --nemesis partition:clients/web", "only with --on netns"),
        ("[[check]]", "[[checks]]", "", "`workloads`, `check`"),
        ("{{ settings.twice }}", "{{ settings.twiec }}", "", "settings are: store, twice"),
        ("{{ settings.twice }}", "{{ settings.twiec }}", "", "app.toml: line "),
        ("{{ settings.twice }}", "{{ 1 if settings.twice else 0 }}", " --set twice=no", "use true or false"),
        ("", "", " --nodes 5", "--nodes web=3"),
        ("", "", " --nodes wbe=3", "nodes.web"),
        ("", "", " --workload pols", "did you mean \"polls\""),
        ("", "", " --workload none", "nothing would work with the system"),
        ("", "", " --expect linearizable", "the checks of the definition are its rules"),
        (
            "command = [\"python3\", \"votes.py\", \"client\"]",
            "driver = \"redis\"",
            "",
            "need a [client] with `command`",
        ),
        ("command = [\"python3\", \"votes.py\", \"client\"]", "driver = \"http\"", "", "add [client.count]"),
    ] {
        let ended = Project::votes(&VOTES.replacen(old, new, 1))
            .expect(254, &format!("test app.toml --on local{options}"));
        assert!(ended.err.contains(expected), "{new}{options}: {}", ended.err);
    }
    let refusal = Project::empty().run("test raft --on sim -- true").err;
    assert!(refusal.contains("a system with a definition"), "{refusal}");
}

#[test]
#[ignore = "real: needs Python"]
fn a_sound_application_passes_every_kind_of_check() {
    let project = Project::votes(VOTES);
    project.expect(0, &format!("test app.toml {QUIET} --nodes web=3"));
    assert!(CHECKS.iter().all(|check| project.reports()[*check]["verdict"] == "valid"));
    let history = project.read("store/latest/history.jsonl");
    assert_eq!(
        [1, 2, 3, 4].map(|node| history.contains(&format!("\"node\":{node},\"call\":{{\"own\""))),
        [false, true, true, true]
    );
    assert!(!history.contains("\"fail\""), "clients follow redirects");
    assert!(project.read("store/latest/nodes/n2/client.log").contains("setup polls 5"));
    let doctor = project.expect(0, "doctor app.toml --on local").out;
    assert!(
        ["no vote counts twice: holds", "each poll is a counter: holds", "vote {", "count {"]
            .iter()
            .all(|step| doctor.contains(step)),
        "{doctor}"
    );
    project.run("check store/latest --model register").assert_err(254, &["check the whole run directory"]);

    // A rule that is added later is checked, too.
    project.write("app.toml", &format!("{VOTES}\n[[check]]\nname = \"silence\"\nlog = \"voted\"\n"));
    project.expect(1, "check store/latest");
}

#[test]
#[ignore = "real: needs Python"]
fn every_kind_of_check_finds_a_planted_bug_and_a_copied_run_starts_no_command() {
    let project = Project::votes(VOTES);
    project.expect(1, &format!("test app.toml {QUIET} --set twice=true"));
    for check in CHECKS {
        assert_eq!(project.reports()[check]["verdict"], "invalid", "{check}");
    }
    let events = project.events_of("no vote counts twice");
    assert!(
        events.len() == 2 && events[0].contains("→ web") && events[0].contains("vote {\"poll\""),
        "{events:?}"
    );
    assert!(project.events_of("no count is above the votes")[0].contains("count {"));
    assert_eq!(project.reports()["assertions"]["anomalies"][0]["name"], "one row");
    project.expect(1, "replay store/latest --json");

    project.shell("cp -rL store/latest copy");
    project.write("votes.py", "open('started', 'w')");
    assert!(project.expect(1, "check copy").err.contains("--trust") && !project.path("started").exists());
    project.expect(1, "check copy --trust");
    assert!(project.path("started").exists());
}

#[test]
#[ignore = "real: needs Python"]
fn a_worker_that_cannot_start_and_a_missing_model_are_mistakes_and_no_anomalies() {
    let worker =
        format!("{VOTES}\n[[process]]\nname = 'worker'\nrole = 'web'\nstart = ['sh', 'wroker.sh']\n");
    let ended = Project::votes(&worker).expect(255, &format!("test app.toml {QUIET}"));
    assert!(ended.err.contains("wroker.sh"), "{}", ended.err);
    let model = format!("{VOTES}\n[[check]]\nname = 'other'\nmodel = ['python3', 'modle.py']\n");
    let ended = Project::votes(&model).expect(2, "doctor app.toml --on local");
    assert!(ended.err.contains("\"other\" in line") && ended.err.contains("modle.py"), "{}", ended.err);
}

#[test]
#[ignore = "soak: needs Python, and takes long"]
fn soak_a_check_that_fails_or_hangs_is_never_a_violation() {
    let with = |checks: &[&str]| {
        let sections =
            checks.iter().zip(0..).map(|(check, at)| format!("[[check]]\nname = \"c{at}\"\n{check}\n"));
        Project::votes(&(VOTES.split("[[check]]").next().unwrap().to_owned() + &sections.collect::<String>()))
    };
    let checks = [
        ("when = 'history'\ncommand = ['python3', '-c', 'print(1); 1/0']", "ZeroDivisionError"),
        ("when = 'history'\ntimeout = '1s'\ncommand = ['sleep', '600']", "did not exit within 1 s"),
        ("when = 'history'\ncommand = ['echo', 'OK']", "add output"),
        ("when = 'history'\ncommand = ['yes']", "printed more than"),
        ("when = 'eventually'\nwithin = 0\ncommand = ['no-such-program']", "No such file"),
        ("when = 'eventually'\nwithin = 0\ncommand = ['echo', '(0 rows)']", "without any operation"),
        ("command = ['sh', '-c', 'echo all $(wc -l <$0) are fine', '{{ history }}']", "\"all 0 are fine\""),
        ("model = ['python3', 'votes.py', 'model']\noperations = ['count']", "did not get \"vote\""),
        ("model = ['python3', '-c', 'input(); 1/0']", "ZeroDivisionError"),
        ("model = ['sleep', '600']\ntimeout = 1", "flushed no line"),
        ("model = ['sh', '-c', 'exec cat /dev/zero 3>&1 >&2']", "printed more than 64 MiB to standard error"),
        ("model = ['cat']", "instead of a JSON list"),
        ("model = ['cat']\npartition_by = 'voter'", "has no argument voter"),
        ("model = ['cat']\noperations = ['voet']", "no operation \"voet\""),
    ];
    let project = with(&checks.map(|(check, _)| check));
    project.expect(2, &format!("test app.toml {QUIET}"));
    for ((check, expected), at) in checks.into_iter().zip(0..) {
        let report = &project.reports()[&format!("c{at}")];
        let summary = report["summary"].as_str().unwrap();
        assert!(
            report["verdict"] == "unknown" && summary.contains(expected) && summary.contains("line "),
            "{check}: {report}"
        );
    }
    for (check, expected) in [
        ("command = ['echo', '(0 rows)']", "fails before any fault: (0 rows)"),
        ("command = ['false']", "exit status: 1"),
        ("suite = ['mkdir', 'once']", "fails before any fault"),
    ] {
        let error = with(&[check]).expect(255, &format!("test app.toml {QUIET}")).err;
        assert!(error.contains(expected) && error.contains("\"c0\" in line 29"), "{check}: {error}");
    }
}

#[test]
#[ignore = "real: needs namespaces and Python"]
fn names_resolve_and_faults_hit_roles() {
    let project = Project::votes(VOTES);
    let hosts = fs::read("/etc/hosts").unwrap();
    let faults = "--nemesis partition:web1/store,pause:web:one --nemesis-interval 500ms --time-limit 4s";
    let ended = project
        .expect(0, &format!("test app.toml --on netns --set store=store --rate 40 --timeout 30s {faults}"));
    assert!(ended.out.contains("--nemesis partition:store/web1,pause:web1,pause:web2"), "{}", ended.out);
    let verdict = json_file(&project.path("store/latest/verdict.json"));
    for fault in verdict["faults"].as_array().unwrap() {
        let expected: &[&str] = if fault["kind"] == "pause" { &["[2]", "[3]"] } else { &["[1,2]"] };
        assert!(expected.contains(&&*fault["victims"].to_string()), "{fault}");
    }
    assert_eq!(fs::read("/etc/hosts").unwrap(), hosts);
}

#[test]
#[ignore = "soak: needs namespaces and Python, and takes long"]
fn soak_a_test_suite_finds_a_retry_that_is_not_idempotent_and_ends_with_a_killed_run() {
    let project = Project::votes(VOTES.split("[client]").next().unwrap());
    let pause =
        |at: u32| format!(r#"[{at}.5, {{"pause": {{"these": [1]}}}}], [{}, {{"repair": "pause"}}]"#, at + 4);
    project.write("plan.json", &format!("[{}]", [0, 4, 8].map(pause).join(",")));
    let test = "test app.toml --on netns --plan plan.json --fail-fast";
    project.expect(0, &format!("{test} --time-limit 2s -- python3 votes.py suite 60"));
    // A pause is longer than this timeout. Without a fault, even a busy machine is faster.
    project.expect(1, &format!("{test} --time-limit 13s -- python3 votes.py suite 3"));
    let report = &project.reports()["the command succeeds"];
    assert!(
        report["anomalies"][0]["story"].as_str().unwrap().contains("a retry has voted again"),
        "{report}"
    );
    assert_eq!(project.events_of("the command succeeds")[0], "inject pause store");

    project.write("forever.sh", "tail -f \"$PWD/forever.sh\" & wait");
    let mut test =
        project.command("test app.toml --on netns -- sh forever.sh").stdout(Stdio::null()).spawn().unwrap();
    wait_until("the suite runs", || !processes_with(project.0.path(), "tail").is_empty());
    test.kill().unwrap();
    test.wait().unwrap();
    wait_until("nothing is left", || processes_with(project.0.path(), "").is_empty());
}

/// Checks that the planted bug is found on a target, where the web servers reach the store by its name.
fn find_the_bug_by_name(project: &Project, target: &str) {
    let options = QUIET.replace("--on local", target);
    project.expect(1, &format!("test app.toml {options} --set twice=true --set store=store"));
    let reports = project.reports();
    assert!(
        CHECKS.iter().filter_map(|check| reports.get(*check)).all(|report| report["verdict"] == "invalid"),
        "{reports:?}"
    );
}

#[test]
#[ignore = "soak: starts containers"]
fn soak_roles_and_checks_work_in_containers() {
    static_program();
    let image = PythonImage::make();
    find_the_bug_by_name(&Project::votes(VOTES), &format!("--on docker --image {}", image.0));
}

#[test]
#[ignore = "soak: starts hosts"]
fn soak_roles_and_checks_work_on_ssh_hosts() {
    let project = Project::votes(VOTES.rsplit_once("[[check]]").unwrap().0);
    let hosts = SshHosts::up(project.0.path());
    find_the_bug_by_name(&project, &format!("--on ssh {}", hosts.args().join(" ")));
}

#[test]
#[ignore = "soak: runs Python in a virtual machine"]
fn soak_roles_and_checks_work_in_a_virtual_machine_and_repeat_exactly() {
    static_program();
    let image = PythonImage::make();
    // Python is slow in an emulated processor.
    let project = Project::votes(&VOTES.replace("within = \"1s\"", "within = \"1s\"\ntimeout = \"60s\""));
    find_the_bug_by_name(
        &project,
        &format!("--on vm --kernel {} --image {} --concurrency 2", kernel(), image.0),
    );
    let digest = latest_digest(&project.path("store"));
    project.expect(1, "replay store/latest");
    assert_eq!(latest_digest(&project.path("store")), digest);
}

/// Pauses each server of the shop in turn, for longer than a lease and than a transaction may be idle.
fn pauses_of_the_shop(rounds: u32) -> String {
    let round = |at: u32| {
        format!(
            r#"[{}, {{"pause": {{"these": [{}]}}}}], [{}.5, {{"repair": "pause"}}]"#,
            1 + 4 * at,
            3 + at % 2,
            3 + 4 * at
        )
    };
    format!("[{}]", (0..rounds).map(round).collect::<Vec<_>>().join(","))
}

#[test]
#[ignore = "real: needs PostgreSQL, Redis and HAProxy"]
fn the_mended_shop_keeps_its_rules() {
    let project = Project::shop();
    project.write("plan.json", &pauses_of_the_shop(1));
    project.expect(0, "test shop.toml --on netns --set mended=true --plan plan.json --time-limit 5s");
}

#[test]
#[ignore = "soak: runs the shop until both bugs have shown"]
fn soak_the_shop_sells_a_seat_twice_and_ships_an_order_twice() {
    let project = Project::shop();
    // Only a pause that meets a shipment in progress shows the second bug, and most pauses do not.
    project.write("plan.json", &pauses_of_the_shop(45));
    project.expect(1, "test shop.toml --on netns --plan plan.json --time-limit 180s --fail-fast=false");
    assert_eq!(project.reports()["every paid order ships once"]["verdict"], "invalid");
    let events = project.events_of("no seat is sold twice");
    assert_eq!(events.iter().filter(|event| event.contains("→ front buy {")).count(), 2, "{events:?}");
    assert!(events.iter().any(|event| event.starts_with("inject pause app")), "{events:?}");
}

#[test]
#[ignore = "soak: shrinks a run of the shop"]
fn soak_a_seat_that_is_sold_twice_is_shrunk_to_a_few_operations() {
    let project = Project::shop();
    project.write("plan.json", &pauses_of_the_shop(15));
    project.expect(1, "test shop.toml --on sim --seed 1 --plan plan.json --time-limit 60s");
    let shrunk = project.expect(1, "shrink store/latest --time-budget 45m");
    let verdict = json_file(&project.path("store/latest/verdict.json"));
    let rule = "no seat is sold twice";
    assert_eq!(project.reports()[rule]["verdict"], "invalid");
    let operations = json_file(&project.path("store/latest/operations.json"));
    assert!(
        operations["main"].as_array().unwrap().len() <= 10
            && verdict["faults"].as_array().unwrap().len() <= 2,
        "{}",
        shrunk.transcript()
    );
}
