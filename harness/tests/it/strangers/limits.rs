//! Endless and huge input ends with a message.

use crate::project::Project;
use crate::test_program::{ProgramResult, tribunal};
use linux::cgroup::{AppliedLimit, Limit};
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

const READ: &str = "{:process 0, :type :invoke, :f :read} {:process 0, :type :ok, :f :read, :value nil}\n";

#[test]
fn an_endless_pipe_is_given_up_and_has_no_file_meanwhile() {
    let temporary = tempfile::tempdir().expect("there is a temporary directory");
    let mut command = tribunal(&["check", "-", "--time-budget", "1ms"], Path::new("store"));
    command.env("TMPDIR", temporary.path()).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");

    let mut pipe = child.stdin.take().expect("it is piped");
    let piece = READ.repeat(10_000);
    let written = (0..1_000).take_while(|_| {
        assert_eq!(fs::read_dir(temporary.path()).expect("it exists").count(), 0);
        pipe.write_all(piece.as_bytes()).is_ok()
    });
    assert!(written.count() < 1_000);

    ProgramResult::of(child.wait_with_output().expect("it is ours")).assert_err(2, &["--time-budget"]);
}

#[test]
fn an_endless_device_is_refused_wherever_it_is_named() {
    let project = Project::broken();
    project.write("read.edn", READ);

    for line in ["check /dev/zero", "replay /dev/zero", "check read.edn --map-file /dev/zero"] {
        let ended = project.run_in_ci(line);
        assert!(ended.code == Some(254) && ended.err.contains("/dev/zero"), "{line}: {}", ended.transcript());
    }
}

#[test]
fn a_log_that_has_lost_lines_is_not_valid() {
    let project = Project::broken();
    project.write("node.log", "started\n");
    project.run_in_ci("check node.log --model log-pattern").assert_code(0);

    linux::log_file::mark_loss(&project.path("node.log")).unwrap();
    project.run_in_ci("check node.log --model log-pattern").assert_out(2, &["could not be read"]);
}

#[test]
fn a_shortened_log_is_not_valid_and_not_called_missing() {
    let project = Project::broken();
    project.shell("mkdir -p run/nodes/n1");
    let log = format!("started{}stopped\n", linux::log_file::LOG_GAP);
    project.write("run/nodes/n1/node.log", &log);

    for path in ["run", "run/nodes/n1/node.log"] {
        project.run_in_ci(&format!("check {path} --model log-pattern")).assert_out(2, &["shortened"]);
    }
}

#[test]
#[ignore = "real: needs root and control groups"]
fn a_check_in_a_small_control_group_ends_with_a_verdict_or_a_message() {
    let project = Project::broken();
    project.write("small.edn", READ);
    // Each value is a name that the reader must keep, whatever the budget of the checkers is.
    let write = |at| {
        let fields = format!(":process 0, :f :write, :value \"{at:4000}\"");
        format!("{{:type :invoke, {fields}}} {{:type :ok, :process 0, :f :write}}\n")
    };
    project.write("large.edn", &(0..12_000).map(write).collect::<String>());

    // The shell goes on when it is in the group.
    let mut shell = Command::new("sh");
    shell.args(["-c", "read go; exec \"$0\" check small.edn large.edn", env!("CARGO_BIN_EXE_tribunal")]);
    shell.current_dir(project.0.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = shell.spawn().expect("there is a shell");
    let name = format!("tribunal-test-check-{}", child.id());
    let limit = Limit::Memory { spare: 48 << 20 };
    let mut group = AppliedLimit::in_new_group(&name, &[child.id()], limit).expect("there are cgroups");
    drop(child.stdin.take());

    let ended = ProgramResult::of(child.wait_with_output().expect("it is ours"));
    group.release().expect("it is ours");
    let is_explained = ended.out.contains("small.edn: VALID") && ended.err.contains("its cgroup");
    assert!(ended.code == Some(2) && is_explained, "{}", ended.transcript());
}
