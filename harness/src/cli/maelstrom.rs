//! `tribunal maelstrom test`: runs tests from a command line in Maelstrom's syntax.
//!
//! If the program is called through a link named `maelstrom`, its arguments are rewritten to this command, so
//! that existing Maelstrom command lines keep working.

use super::args::maelstrom::MaelstromArgs;
use super::exit::{Exit, Failure};
use super::terminal::{self, github, signals};
use super::test;
use ::maelstrom::{JOURNAL, Record};
use cluster::HarnessError;
use runner::run::{RunResult, Test};
use runner::spec::TestSpec;
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

/// The name of the command, and of a link to the program that stands for it.
pub const NAME: &str = "maelstrom";

/// Turns `maelstrom …`, as it is called through such a link, into `tribunal maelstrom …`. Maelstrom's `serve`
/// becomes `tribunal serve`.
pub fn as_command(mut words: Vec<OsString>) -> Vec<OsString> {
    let is_link = words.first().is_some_and(|program| Path::new(program).ends_with(NAME));
    if is_link && words.get(1).is_none_or(|word| word != NAME) {
        words.splice(..1, ["tribunal".into(), NAME.into()]);
    }
    if words.get(1..3).is_some_and(|command| *command == [NAME, "serve"]) {
        words.remove(1);
    }
    words
}

/// Runs tests until one is not valid, at most `--test-count`. Returns the exit code of the last.
pub fn test(args: &MaelstromArgs) -> Result<Exit, Failure> {
    terminal::start_logging();
    if let Some(word) = args.arguments.iter().find(|word| word.starts_with(['–', '—'])) {
        terminal::warn(&format!(
            "{word} begins with a dash instead of two hyphens, so it is an argument of the program, not an option"
        ));
    }
    let (spec, auto_reason) = resolved_spec(args).map_err(Failure::usage)?;

    for number in 0..args.test_count {
        let seed = spec.seed.map(|seed| seed.wrapping_add(number.into()));
        let exit = run_one(args, TestSpec { seed, ..spec.clone() }, auto_reason.as_deref())
            .inspect_err(|failure| github::publish_error(&spec.system, &failure.error))?;
        if exit != Exit::Valid {
            return Ok(exit);
        }
    }
    Ok(Exit::Valid)
}

/// Returns the test with its target chosen, and the reason if `--on auto` chose local processes.
fn resolved_spec(args: &MaelstromArgs) -> Result<(TestSpec, Option<String>), HarnessError> {
    let spec = args.spec()?;
    let (on, auto_reason) = spec.on.clone().resolve_for(&spec.system)?;
    Ok((TestSpec { on, ..spec }, auto_reason))
}

fn run_one(args: &MaelstromArgs, spec: TestSpec, auto_reason: Option<&str>) -> Result<Exit, Failure> {
    let prepared = Test::from(spec).prepare().map_err(Failure::usage)?;
    let result = test::run(prepared, auto_reason, false).map_err(signals::failure_of_run)?;

    if args.log_stderr {
        print_node_logs(&result);
    }
    if args.log_net_send || args.log_net_recv {
        print_messages(args, &result);
    }
    Ok(test::publish_as_latest(result, false))
}

fn print_node_logs(run: &RunResult) {
    for (name, number) in run.file.application.nodes.iter().zip(1..) {
        for line in lines_of(&run.run_directory.path.join(format!("nodes/n{number}/node.log"))) {
            terminal::print(&format!("{name} {line}\n"));
        }
    }
}

/// Prints when each message was sent, when it arrived, or both, as the options say.
fn print_messages(args: &MaelstromArgs, run: &RunResult) {
    for line in lines_of(&run.run_directory.path.join(JOURNAL)) {
        let Ok(Record { sent, arrives, src, dest, body }) = serde_json::from_str(&line) else { continue };
        if args.log_net_send {
            terminal::print(&format!("{sent} send {src} → {dest} {body}\n"));
        }
        if args.log_net_recv
            && let Some(arrives) = arrives
        {
            terminal::print(&format!("{arrives} recv {src} → {dest} {body}\n"));
        }
    }
}

/// Returns the lines of a file up to the first error. A missing file has no lines.
fn lines_of(path: &Path) -> Box<dyn Iterator<Item = String>> {
    let Ok(file) = File::open(path) else { return Box::new(std::iter::empty()) };
    let lines = BufReader::new(file).split(b'\n').map_while(Result::ok);
    Box::new(lines.map(|line| String::from_utf8_lossy(&line).into_owned()))
}
