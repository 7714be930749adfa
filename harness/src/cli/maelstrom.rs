//! `tribunal maelstrom test`.

use super::args::maelstrom::MaelstromArgs;
use super::exit::Exit;
use super::terminal::{self, github, signals};
use super::test;
use crate::run::{RunResult, Test};
use crate::spec::TestSpec;
use ::maelstrom::{JOURNAL, Record};
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

/// The name of the command, and of a link to the program that stands for it.
pub const NAME: &str = "maelstrom";

/// Returns the command line with the name of such a link as the command. Maelstrom's `serve` is Tribunal's.
pub fn as_command(mut words: Vec<OsString>) -> Vec<OsString> {
    if words.first().is_some_and(|program| Path::new(program).ends_with(NAME))
        && words.get(1).is_none_or(|word| word != NAME)
    {
        words.splice(..1, ["tribunal".into(), NAME.into()]);
    }
    if words.get(1..3).is_some_and(|command| *command == [NAME, "serve"]) {
        words.remove(1);
    }
    words
}

/// Runs the tests. Returns the exit code of the last.
pub fn test(args: &MaelstromArgs) -> Exit {
    terminal::start_logging();
    if let Some(word) = args.arguments.iter().find(|word| word.starts_with(['–', '—'])) {
        terminal::warn(&format!(
            "{word} begins with a dash instead of two hyphens, so it is an argument of the program, not an option"
        ));
    }
    let resolved = args.spec().and_then(|spec| Ok((spec.on.clone().resolve_for(&spec.system)?, spec)));
    let ((on, why), spec) = match resolved {
        Ok(resolved) => resolved,
        Err(error) => return terminal::fail(&error, Exit::Usage),
    };
    let run = |number: u32| {
        let seed = spec.seed.map(|seed| seed.wrapping_add(number.into()));
        match Test::from(TestSpec { on: on.clone(), seed, ..spec.clone() })
            .prepare()
            .map(|it| test::run(it, why.as_deref(), false))
        {
            Err(error) => github::fail(&spec.system, &error, Exit::Usage),
            Ok(Err(error)) => github::fail(&spec.system, &error, signals::exit_after_error()),
            Ok(Ok(result)) => {
                print_logs(args, &result);
                test::publish(result, false)
            }
        }
    };
    (0..args.test_count).map(run).find(|exit| *exit != Exit::Valid).unwrap_or(Exit::Valid)
}

fn print_logs(args: &MaelstromArgs, run: &RunResult) {
    let lines = |name: &str| {
        let lines =
            File::open(run.run_directory.path.join(name)).map(|file| BufReader::new(file).split(b'\n'));
        lines
            .into_iter()
            .flatten()
            .map_while(Result::ok)
            .map(|line| String::from_utf8_lossy(&line).into_owned())
    };
    for (name, number) in run.file.application.nodes.iter().zip(1..).filter(|_| args.log_stderr) {
        for line in lines(&format!("nodes/n{number}/node.log")) {
            terminal::print(&format!("{name} {line}\n"));
        }
    }
    for line in (args.log_net_send || args.log_net_recv).then(|| lines(JOURNAL)).into_iter().flatten() {
        let Ok(Record { sent, arrives, src, dest, body }) = serde_json::from_str(&line) else { continue };
        let times = [
            ("send", Some(sent).filter(|_| args.log_net_send)),
            ("recv", arrives.filter(|_| args.log_net_recv)),
        ];
        for (verb, time) in times.into_iter().filter_map(|(verb, time)| Some((verb, time?))) {
            terminal::print(&format!("{time} {verb} {src} → {dest} {body}\n"));
        }
    }
}
