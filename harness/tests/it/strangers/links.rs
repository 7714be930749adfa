//! No link or pipe in a downloaded run, sweep or store leads Tribunal out of it, or holds it up.

use crate::project::Project;
use crate::stale_read;
use crate::test_program::{ProgramResult, data_of_page};

const SHORT: &str = "test raft --on sim --seed 1 --nodes 3 --time-limit 1s --nemesis none";

/// Returns a project with a short run in `own`.
fn with_run() -> Project {
    let project = Project::broken();
    project.run_in_ci(SHORT);
    project.shell("cp -aL store/latest own");
    project
}

fn assert_refused(ended: &ProgramResult, why: &str) {
    assert!(
        matches!(ended.code, Some(254 | 255)) && ended.err.contains(why),
        "{why}: {}",
        ended.transcript()
    );
}

#[test]
fn a_page_has_the_logs_of_its_run_and_of_nothing_else() {
    let project = with_run();
    project.shell(
        r#"echo '{"epoch_ns": 0, "leaders": [], "terms": [], "messages": []}' > own/observations.json
           mkdir -p own/nodes/n1 private/n1
           echo 'the own line' > own/nodes/n1/node.log; echo 'the private line' > private/n1/node.log"#,
    );

    for (change, warning) in [
        ("true", None),
        ("ln -sf \"$PWD/private/n1/node.log\" copy/nodes/n1/node.log", Some("node.log is a link")),
        ("ln -s ../../../private/n1/node.log copy/nodes/n1/events.log", Some("events.log is a link")),
        ("ln -s ../../private/n1 copy/nodes/n2", Some("n2 is a link")),
        ("rm -r copy/nodes; ln -s ../private copy/nodes", Some("nodes is a link")),
        ("cd copy; mkfifo clocks.jsonl cause.json traffic.json nodes/n1/log.sizes", Some("no regular file")),
        ("ln -sf /dev/zero copy/evidence.jsonl", Some("evidence.jsonl is a link")),
        ("truncate -s 3G copy/messages.jsonl", Some("larger than 2 GiB")),
    ] {
        project.shell(&format!("rm -rf copy; cp -a own copy; {change}"));
        let ended = project.run_in_ci("check copy --explain explained");

        let page = project.read("explained/copy.html");
        let data = data_of_page(&page);
        assert!(!data.contains("the private line"), "{change}");
        match warning {
            Some(warning) => assert!(ended.err.contains(warning), "{change}: {}", ended.transcript()),
            None => assert!(data.contains("the own line") && ended.err.is_empty(), "{}", ended.transcript()),
        }
    }
}

#[test]
fn a_run_whose_inputs_are_elsewhere_is_neither_checked_nor_repeated() {
    let project = with_run();

    for (name, commands) in [
        ("history.jsonl", &["check", "replay", "shrink"][..]),
        ("test.json", &["check", "replay"]),
        ("checks.json", &["check", "shrink"]),
        ("plan.json", &["replay"]),
        ("environment.json", &["replay"]),
    ] {
        for (make, why) in [("ln -s ../own/history.jsonl", "is a link"), ("mkfifo", "is no regular file")] {
            project.shell(&format!("rm -rf copy; cp -a own copy; rm -f copy/{name}; {make} copy/{name}"));
            for command in commands {
                assert_refused(&project.run_in_ci(&format!("{command} copy")), &format!("{name} {why}"));
            }
        }
    }
}

#[test]
fn links_that_the_user_names_are_followed() {
    let project = with_run();
    project.shell("mkdir download; ln -s ../own download/latest; ln -s own/history.jsonl named.jsonl");

    assert_refused(&project.run_in_ci("check download"), "name download/latest itself");
    for path in ["download/latest", "named.jsonl", "store", "store/latest", "store/raft-register"] {
        let ended = project.run_in_ci(&format!("check {path}"));
        assert!(matches!(ended.code, Some(0 | 2)), "{path}: {}", ended.transcript());
    }
}

#[test]
fn nothing_is_written_through_a_link() {
    let project = with_run();
    project.shell(
        "mkdir mine download explained; echo kept > mine/file
         for name in verdict.json .verdict.json.new report.html junit.xml; do ln -sf ../mine/file own/$name; done
         for name in own.txt own.html; do ln -s ../mine/file explained/$name; done
         ln -s ../mine download/raft-register; ln -s ../mine/file store/compare.json; ln -s ../mine/new store/compare.html",
    );

    project.run_in_ci("check own --explain explained");
    assert_refused(&project.run_in_ci(&format!("{SHORT} --store download")), "raft-register is a link");
    project.run_in_ci("compare raft --runs 1 -- --on sim --nodes 3 --time-limit 1s --nemesis none");

    project.shell(
        "test \"$(ls mine) $(cat mine/file)\" = 'file kept'
         for file in own/verdict.json explained/own.txt store/compare.json; do test -f $file && ! test -L $file || exit; done",
    );
}

#[test]
fn the_list_of_runs_shows_nothing_from_outside() {
    let project = with_run();
    project.shell(
        "mkdir -p download/raft/linked download/raft/piped download/sweep-1; ln -s ../../own download/raft/whole
         ln -s ../../../own/test.json download/raft/linked; mkfifo download/sweep-1/sweep.json
         cp own/test.json download/raft/piped; mkfifo download/raft/piped/verdict.json",
    );

    let ended = project.run_in_ci("runs --store download");

    assert!(ended.out.contains("raft/piped") && ended.out.contains("1 run,"), "{}", ended.transcript());
    assert!(ended.err.contains("linked/test.json is a link"), "{}", ended.transcript());
}

#[test]
fn a_downloaded_sweep_leads_to_no_other_results_or_runs() {
    let project = Project::broken();
    let sweep = stale_read::sweep().join(" ");
    assert_eq!(project.run_in_ci(&sweep).code, Some(1));

    for (make, why) in
        [("ln -s ../store/sweep-*/results.jsonl .", "is a link"), ("mkfifo results.jsonl", "is no regular")]
    {
        project.shell(&format!("rm -rf copy; mkdir copy; cp store/sweep-*/sweep.json copy; cd copy; {make}"));
        for line in ["merge copy", "runs copy", "sweep --resume copy"] {
            assert_refused(&project.run_in_ci(line), &format!("results.jsonl {why}"));
        }
    }

    // Its results name a run in the store, which would be shrunk into the copy.
    project.shell("rm copy/results.jsonl; cp store/sweep-*/results.jsonl copy");
    assert_eq!(project.run_in_ci("sweep --resume copy").code, Some(1));
    assert!(!project.path("copy/smallest").exists());
}

#[test]
fn an_explanation_is_text_like_the_output() {
    let project = Project::broken();
    let history = r#"{"process":0,"type":"invoke","f":"write","value":7}
        {"process":0,"type":"fail","f":"write","value":7,"error":"\u001b]0;title\u0007 denied ##[error]x\n::warning::y"}
        {"process":1,"type":"invoke","f":"read","value":null}
        {"process":1,"type":"ok","f":"read","value":7}"#;
    project.write("history.json", history);

    assert_eq!(project.run_in_ci("check history.json --explain explained").code, Some(1));

    let text = project.read("explained/history.json.txt");
    let has_command = text.contains("##[") || text.lines().any(|line| line.trim_start().starts_with("::"));
    assert!(text.contains("denied") && !has_command, "{text}");
    project.shell("! grep -r \"$(printf '\\033')\" explained");
}

#[test]
fn the_command_after_another_check_gives_the_verdict_of_that_check() {
    let project = Project::broken();
    stale_read::record(&project.path("store"));

    let ended = project.run_in_ci("check store/latest --expect sequential");
    let command = ended.out.lines().find_map(|line| line.strip_prefix("reproduce:  tribunal "));
    project.run_in_ci(SHORT);
    let again = project.run_in_ci(command.expect("there is a command"));

    assert_eq!((again.code, again.out.lines().next()), (ended.code, ended.out.lines().next()));
    assert!(again.out.contains("--expect sequential") && !again.out.contains("report:"), "{}", again.out);
}
