//! Faults of disks count only where they can act, and a run names the files that they cannot reach.

use crate::project::Project;
use crate::test_program::{ProgramResult, install_script, json_file};
use serde_json::json;

const POWER_CUTS: &str =
    r#"[["1s", "crash:lost"], ["1.1s", "repair:crash"], ["2s", "crash:lost"], ["2.1s", "repair:crash"]]"#;
const OPTIONS: &str = "--seed 1 --rate 40 --keys 8 --time-limit 4s --timeout 10s --fail-fast=false";
const IN_DATA: &str = "directory = '{{ data }}'";
const WARNING: &str = "wrote outside the data directory: ";
const OLD: &str = "existed before this run";

/// Returns the definition of one server. `arguments` are its file and its habits, and `more` continues the
/// section of its process.
fn definition(arguments: &[&str], more: &str) -> String {
    let arguments: Vec<String> = arguments.iter().map(|word| format!("'{word}'")).collect();
    format!(
        "name = 'app'
        client.driver = 'http'
        client.write.request = 'PUT /{{{{ key }}}}/{{{{ value }}}}'
        client.read.request = 'GET /{{{{ key }}}}'
        guarantees = {{ atomic = 'linearizable', faults = ['crash'] }}
        roles.store = 1
        [[process]]
        name = 'server'
        role = 'store'
        start = ['/usr/bin/python3', '-S', 'server.py', '{{{{ ip }}}}', {}]
        env.DATA = '{{{{ data }}}}'
        ports.client = 7000
        {more}",
        arguments.join(", ")
    )
}

fn project(arguments: &[&str], more: &str) -> Project {
    let project = Project::votes(&definition(arguments, more));
    project.write("server.py", include_str!("outside_files/server.py"));
    project.write("plan.json", POWER_CUTS);
    project
}

#[track_caller]
fn follow_plan(project: &Project, target: &str, code: i32) -> ProgramResult {
    project
        .expect(code, &format!("test app.toml --on {target} {OPTIONS} --first-start synced --plan plan.json"))
}

/// Returns whether any fault of the latest run that is no repair was installed.
fn has_installed(project: &Project) -> bool {
    let verdict = json_file(&project.path("store/latest/verdict.json"));
    let kinds = verdict["fault_counts"].as_object().expect("a verdict counts its faults");
    assert!(!kinds.is_empty());
    kinds.values().any(|counts| counts["installed"] != 0)
}

#[track_caller]
fn assert_names(ended: &ProgramResult, file: &str) {
    assert!(ended.err.contains(&format!("{WARNING}{file}. ")), "{file}: {}", ended.transcript());
}

#[track_caller]
fn assert_silent(ended: &ProgramResult) {
    assert!(!ended.err.contains("{{ data }}") && !ended.err.contains(OLD), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs namespaces and Python"]
fn a_simulated_power_cut_that_reaches_no_file_is_doubtful() {
    for (file, shown, code) in [
        ("state", "{{ home }}/state", 2),
        ("$HOME/state", "$HOME/state", 2),
        ("/var/tmp/state-of-a-test", "/var/tmp/state-of-a-test", 2),
        ("{{ dir }}/state", "{{ dir }}/state", 2),
        ("$TMPDIR/state", "{{ dir }}/tmp/state", 2),
        // A power cut empties this directory.
        ("/tmp/state", "/tmp/state", 1),
    ] {
        for habit in ["appends", "reopens"] {
            let project = project(&[file, habit], "");
            assert_names(&follow_plan(&project, "sim", code), shown);
            assert!(!has_installed(&project), "{file}");
        }
    }
}

#[test]
#[ignore = "real: needs root, FUSE and Python"]
fn a_real_power_cut_that_reaches_no_file_is_doubtful() {
    let elsewhere = tempfile::tempdir().unwrap();
    let absolute = elsewhere.path().join("state").display().to_string();
    for (file, shown) in
        [("state", "{{ home }}/state"), ("{{ dir }}/state", "{{ dir }}/state"), (&absolute, &absolute)]
    {
        let project = project(&[file], "");
        assert_names(&follow_plan(&project, "local", 2), shown);
        assert!(!has_installed(&project), "{file}");
    }

    // This server has its file open only for moments.
    let project = project(&["state", "reopens"], "");
    let ended = follow_plan(&project, "local", 2);
    assert!(ended.err.contains("{{ home }}/state"), "{}", ended.transcript());
}

#[test]
#[ignore = "soak: needs root, FUSE, namespaces and Python, and takes long"]
fn soak_a_working_directory_on_the_disk_loses_what_was_not_synced() {
    for (target, directory) in [("sim", IN_DATA), ("sim", "directory = '{{ data }}/a/b'"), ("local", IN_DATA)]
    {
        let more = format!("{directory}\nsetup = ['sh', '-c', 'echo 99 0 >state']");
        let careless = project(&["state"], &more);
        // The server must not get this file of an earlier run.
        careless.write("state", "no pairs of words here\n");
        assert_silent(&follow_plan(&careless, target, 1));

        let sound = project(&["state", "syncs"], &more);
        assert_silent(&follow_plan(&sound, target, 0));
        assert!(has_installed(&sound) && !sound.path("state").exists());

        // The disk keeps each replaced file beside the data directory.
        let replacing = project(&["state", "reopens"], &more);
        assert_silent(&follow_plan(&replacing, target, 1));
    }
}

#[test]
#[ignore = "real: needs namespaces and Python"]
fn data_beside_a_disk_with_other_files_is_named_but_logs_are_not() {
    for habit in ["appends", "reopens"] {
        let mixed = project(&["$HOME/state", "identity", "logs", habit], "");
        assert_names(&follow_plan(&mixed, "sim", 2), "$HOME/state");
        let listed = json!([{ "node": "n1", "path": "$HOME/state", "is_old": false, "is_read_again": true }]);
        assert_eq!(json_file(&mixed.path("store/latest/outside-files.json")), listed);
    }
    assert_silent(&follow_plan(&project(&["{{ data }}/state", "syncs", "logs"], ""), "sim", 0));
}

#[test]
#[ignore = "real: needs root, FUSE and Python"]
fn a_real_power_cut_is_not_tested_if_a_node_reads_its_data_from_beside_the_disk() {
    let mixed = project(&["{{ dir }}/state", "identity"], "");
    follow_plan(&mixed, "local", 2).assert_out(2, &["keeps data in {{ dir }}/state"]);

    // The node only writes its log, so the log holds no data.
    follow_plan(&project(&["{{ data }}/state", "syncs", "logs"], ""), "local", 0);
}

#[test]
#[ignore = "real: needs root, FUSE, namespaces and Python"]
fn a_power_cut_of_a_stateless_role_counts_if_another_role_has_files() {
    let proxy = "[roles]\nstore = 1\nproxy = 1\n[[process]]\nname = 'proxy'\nrole = 'proxy'\nstart = ['sleep', '999']";
    for (target, file, code) in [
        ("sim", "{{ data }}/state", 0),
        ("local", "{{ data }}/state", 0),
        ("sim", "{{ dir }}/state", 2),
        ("local", "{{ dir }}/state", 2),
    ] {
        let project = project(&[], "");
        project.write("app.toml", &definition(&[file], proxy).replace("roles.store = 1", ""));
        project.write("plan.json", r#"[["1s", "crash:proxy"], ["1.1s", "repair:crash"]]"#);
        // Real timing may overwrite each of a few keys before it is read, and then the crash is not tested.
        let options = OPTIONS.replace("--keys 8", "--keys 40");
        let line = format!("test app.toml --on {target} {options} --first-start synced --plan plan.json");
        project.expect(code, &line);
        assert_eq!(has_installed(&project), code == 0);
    }
}

#[test]
#[ignore = "real: needs namespaces and Python"]
fn damage_and_disk_faults_do_not_count_on_an_empty_disk() {
    for fault in ["damage:flip-bit", "damage:truncate", "damage:rot", "damage:rollback", "disk:write-errors"]
    {
        let project = project(&["$HOME/state"], "");
        let kind = fault.split(':').next().unwrap();
        project.write(
            "plan.json",
            &format!(r#"[["1s", "{fault}:n1"], ["3s", "repair:{kind}"], ["3.1s", "repair:kill"]]"#),
        );
        assert_names(
            &project.expect(2, &format!("test app.toml --on sim {OPTIONS} --plan plan.json")),
            "$HOME/state",
        );
        assert!(!has_installed(&project), "{fault}");
    }
}

#[test]
#[ignore = "soak: needs namespaces and Python, and takes long"]
fn soak_the_files_of_an_earlier_run_are_named_as_the_cause_of_anomalies() {
    for (target, habit) in
        [("sim", "appends"), ("sim", "reopens"), ("local", "appends"), ("local", "reopens")]
    {
        let project = project(&["state", habit], "");
        let test = format!(
            "test app.toml --on {target} --seed 1 --rate 40 --keys 8 --time-limit 2s --timeout 10s --nemesis none"
        );
        let first = project.expect(0, &test);
        assert!(first.err.contains("{{ home }}/state") && !first.err.contains(OLD), "{}", first.transcript());

        project.run(&test).assert_err(1, &[&format!("{{{{ home }}}}/state {OLD}")]);

        project.write("state", "");
        project.write("app.toml", &definition(&["state", "identity", habit], "[cluster]\nshared = ['.']"));
        assert_silent(&project.expect(0, &test));
    }
}

fn define(start: &str, directory: &str) -> String {
    format!("name = 'a'\nnodes = 1\n[[process]]\nname = 'a'\nstart = {start}\ndirectory = '{directory}'")
}

#[test]
fn a_process_with_a_working_directory_finds_its_program_and_gets_advice_for_other_files() {
    let test = "test app.toml --on local --nemesis none --time-limit 1s --keep-data -- true";
    let project = Project::votes(&define("['./server', 'a.conf']", "{{ data }}"));
    install_script("#!/bin/sh -e\ncat \"$1\" >copy\nexec sleep 999\n", &project.path("server"));
    project.write("a.conf", "settings");
    let missed = project.expect(255, test).err;
    assert!(missed.contains("write {{ home }}/a.conf"), "{missed}");

    project.write("app.toml", &define("['./server', '{{ home }}/a.conf']", "{{ data }}"));
    assert_silent(&project.expect(0, test));
    assert_eq!(project.read("store/latest/nodes/n1/data/copy"), "settings");

    project.write("app.toml", &define("['./server']", "missing"));
    assert!(project.expect(255, test).err.contains("missing does not exist"));
    project.write("app.toml", &define("['./server']", "{{ date }}"));
    project.expect(254, test);
}
