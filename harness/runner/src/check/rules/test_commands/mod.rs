//! Runs the test commands of an Antithesis test template in simulated containers.
//!
//! The prefix of a file name gives the kind of a command (see `template`). One `first_` command prepares the
//! system. Then the *drivers*, which are the workload, run under faults. After the repairs, one `eventually_`
//! or `finally_` command checks the result. An exit code other than 0 is a violation, unless the command was
//! killed or could not start.
//!
//! The supervisor of each container takes commands through files in a folder. This module writes `N.start` to
//! start a command and `N.kill` to end it; the supervisor answers with `N.log` and `N.exit`.

mod template;

use super::clock::{Clock, Period};
use super::look::last_lines;
use super::{assertions, finding, undecided};
use crate::spec::rules::{Check, Method};
use crate::store::files;
use checkers::Report;
use cluster::HarnessError;
use history::{History, Rng, Time};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use systems::Definition;
use systems::supervisor::test_commands::{FOLDER, INTERVAL, KILLED, LIST, NOT_STARTED, is_working_job};
use template::{Command, Kind, Template};

/// The exit code of a shell that has found no program.
const NOT_FOUND: u8 = 127;
/// The probability that new commands begin after each polling interval.
const CHANCE_TO_BEGIN: f64 = 0.12;

/// The handle of the thread that runs commands under faults. No further command begins after it is dropped.
pub struct TestCommands {
    check: Check,
    /// The thread drives the commands until this is dropped.
    alive: Sender<()>,
    thread: JoinHandle<(Runs, Option<Failure>)>,
}

/// The runs of the commands of one template.
struct Runs {
    /// The run directory.
    run: PathBuf,
    template: Template,
    clock: Clock,
    /// How many commands each container has got.
    counts: BTreeMap<PathBuf, u32>,
    running: Vec<Started>,
    /// When the commands ran that have passed.
    passed: Vec<Period>,
    /// Whether a fault has killed a command. A `finally_` command may assume that none was.
    has_killed: bool,
}

/// A command that has not ended yet.
struct Started {
    command: Command,
    /// The file `N.start` that has started the command.
    file: PathBuf,
    begin: Time,
}

enum Failure {
    /// The command `name` has failed. `output` has its exit status and its last lines.
    Violated {
        name: String,
        output: String,
        period: Period,
    },
    Undecided(String),
}

impl TestCommands {
    /// Waits for `setup_complete`, runs a first command, and lets the drivers begin, if the check is of this
    /// kind. They set `violated` at a failure.
    pub fn start(
        check: &Check,
        definition: &Definition,
        run: &Path,
        now: Time,
        violated: &Arc<AtomicBool>,
        stop: &AtomicBool,
    ) -> Result<Option<TestCommands>, HarnessError> {
        let Method::TestCommands { seed } = check.method else { return Ok(None) };
        let clock = Clock { instant: Instant::now(), time: now };
        let files = await_setup(run, setup_limit(definition), stop).map_err(cannot_run)?;
        let template = Template::choose(files, Rng::new(seed).split("test commands")).map_err(cannot_run)?;
        let mut runs = Runs {
            run: run.to_owned(),
            template,
            clock,
            counts: BTreeMap::new(),
            running: Vec::new(),
            passed: Vec::new(),
            has_killed: false,
        };

        let first = runs.template.draw(&[Kind::First]);
        runs.run_alone(first, check.timeout, stop).map_err(|failure| match failure {
            Failure::Violated { name, output, .. } => {
                cannot_run(format!("{name} fails before any fault: {output}"))
            }
            Failure::Undecided(why) => cannot_run(why),
        })?;
        runs.passed.clear();

        let (alive, ended) = mpsc::channel();
        let violated = Arc::clone(violated);
        let thread = thread::spawn(move || {
            let mut failure = None;
            while failure.is_none() && ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                failure = runs.drive().err();
            }
            violated.fetch_or(failure.is_some(), Ordering::Relaxed);
            (runs, failure)
        });
        Ok(Some(TestCommands { check: check.clone(), alive, thread }))
    }

    /// Runs a last command, and returns the report. `obstacle` is why not all faults were repaired.
    pub fn finish(self, history: &History, obstacle: Option<&str>, stop: &AtomicBool) -> Report {
        let check = &self.check;
        drop(self.alive);
        let Ok((mut runs, failure)) = self.thread.join() else {
            return undecided(check, "its thread has ended; please report this bug");
        };
        let ended = match (failure, obstacle) {
            (Some(failure), _) => Err(failure),
            (None, Some(why)) => Err(Failure::Undecided(why.to_owned())),
            (None, None) => runs.end(check, stop),
        };

        match ended {
            Err(Failure::Violated { name, output, period }) => {
                let report =
                    finding::report(&Check { name, ..check.clone() }, &output, Some(period), history);
                Report { checker: check.name.clone(), ..report }
            }
            Err(Failure::Undecided(why)) => undecided(check, &why),
            Ok(_) if runs.passed.is_empty() => undecided(
                check,
                "no command has ended by itself; raise --time-limit, or add an eventually_ command",
            ),
            Ok(last) => {
                let met = runs
                    .passed
                    .iter()
                    .filter(|period| !finding::faults_between(history, period.begin, period.end).is_empty())
                    .count();
                let last = last.map(|name| format!("; the last was {name}")).unwrap_or_default();
                Report::valid(
                    &check.name,
                    format!("{} passed, {met} of them during a fault{last}", runs.passed.len()),
                )
            }
        }
    }
}

fn cannot_run(why: String) -> HarnessError {
    HarnessError::new("run the test commands", why)
}

/// Returns how long the services may take to report that they are set up.
fn setup_limit(definition: &Definition) -> Duration {
    const DEFAULT_SECONDS: u64 = 120;
    Duration::from_secs(definition.cluster.start_seconds.unwrap_or(DEFAULT_SECONDS))
}

/// Waits in the simulator until the jobs of a Compose file have ended, and until a service that is the
/// workload is set up.
///
/// # Errors
/// If no service reports that.
pub fn await_services(
    checks: &[Check],
    definition: &Definition,
    run: &Path,
    stop: &AtomicBool,
) -> Result<(), HarnessError> {
    /// A service may have the name of a job and never end.
    const LONGEST_JOB: Duration = Duration::from_secs(60);
    let begin = Instant::now();
    let directories = files::list(run, "nodes").unwrap_or_default();
    while directories.iter().any(|directory| is_working_job(&run.join(directory)))
        && begin.elapsed() < LONGEST_JOB
        && !stop.load(Ordering::Relaxed)
    {
        thread::sleep(INTERVAL);
    }

    if checks.iter().any(Check::awaits_setup) {
        await_setup(run, setup_limit(definition), stop).map_err(|why| {
            let advice =
                "Or give a command after --, or add [client] or a [[check]] with `suite` to the definition.";
            HarnessError::new("begin the test", format!("nothing would work with the system: {why}"))
                .advise(advice)
        })?;
    }
    Ok(())
}

/// Returns the files of the templates with their folders, once all containers have started and one has
/// reported that it is set up.
fn await_setup(run: &Path, limit: Duration, stop: &AtomicBool) -> Result<Vec<(String, PathBuf)>, String> {
    let mut directories = files::list(run, "nodes").map_err(|why| why.to_string())?;
    let begin = Instant::now();
    directories.retain(|directory| !directory.ends_with("volumes") && run.join(directory).is_dir());

    loop {
        let why = match listed_files(run, &directories) {
            Ok(files) if assertions::is_set_up(run, &directories) => return Ok(files),
            Ok(_) => "no service has reported `setup_complete`; call that in an entry point".to_owned(),
            Err(why) => why,
        };
        if begin.elapsed() > limit || stop.load(Ordering::Relaxed) {
            return Err(why);
        }
        thread::sleep(5 * INTERVAL);
    }
}

/// Returns the names of the files that the containers in these directories have listed, each with the folder
/// through which its container takes commands.
fn listed_files(run: &Path, directories: &[PathBuf]) -> Result<Vec<(String, PathBuf)>, String> {
    let mut listed = Vec::new();
    for directory in directories {
        let folder = directory.join(FOLDER);
        let Ok(text) = files::read_text(run, folder.join(LIST)) else {
            return Err(format!("{} has not started", directory.display()));
        };
        listed.extend(text.lines().map(|name| (name.to_owned(), folder.clone())));
    }
    Ok(listed)
}

impl Runs {
    /// Reads a file of the run. It counts as empty if it does not exist yet.
    fn read(&self, file: &Path) -> String {
        String::from_utf8_lossy(&files::read(&self.run, file).unwrap_or_default()).into_owned()
    }

    fn write(&self, file: &Path, text: &str) -> Result<(), Failure> {
        files::replace_unmasked(&self.run, file, text)
            .map_err(|why| Failure::Undecided(format!("cannot write {}: {why}", file.display())))
    }

    fn begin(&mut self, command: Command) -> Result<(), Failure> {
        let number = self.counts.entry(command.folder.clone()).or_default();
        *number += 1;
        let file = command.folder.join(format!("{number}.start"));
        self.write(&file, &command.name)?;
        self.running.push(Started { command, file, begin: self.clock.now() });
        Ok(())
    }

    /// Collects the results of commands, and sometimes begins further ones.
    fn drive(&mut self) -> Result<(), Failure> {
        self.collect()?;
        if !self.template.rng.coin(CHANCE_TO_BEGIN) {
            return Ok(());
        }
        let running = self.running.iter().map(|started| started.command.kind).collect();
        for command in self.template.due(running) {
            self.begin(command)?;
        }
        Ok(())
    }

    /// Takes the results of the commands that have ended.
    fn collect(&mut self) -> Result<(), Failure> {
        for started in std::mem::take(&mut self.running) {
            let Ok(code) = self.read(&started.file.with_extension("exit")).parse() else {
                self.running.push(started);
                continue;
            };

            let Started { command, file, begin } = started;
            let runs_under_faults = ![Kind::First, Kind::Eventually, Kind::Finally].contains(&command.kind);
            match code {
                0 => self.passed.push(Period { begin, end: self.clock.now() }),
                KILLED if runs_under_faults => self.has_killed = true,
                KILLED | NOT_STARTED | NOT_FOUND => {
                    let output = self.describe_exit(&file, code);
                    return Err(Failure::Undecided(format!("{} was aborted with {output}", command.name)));
                }
                _ => {
                    let output = self.describe_exit(&file, code);
                    let period = Period { begin, end: self.clock.now() };
                    return Err(Failure::Violated { name: command.name, output, period });
                }
            }
        }
        Ok(())
    }

    /// Returns the exit code and the last output of the command that this file has started.
    fn describe_exit(&self, file: &Path, code: u8) -> String {
        let log = file.with_extension("log");
        format!("exit status {code} ({})\n{}", log.display(), last_lines(&self.read(&log)).join("\n"))
    }

    /// Waits for at most this time until no command runs.
    fn wait(&mut self, limit: Duration, stop: &AtomicBool) -> Result<(), Failure> {
        let begin = Instant::now();
        while !self.running.is_empty() && begin.elapsed() < limit && !stop.load(Ordering::Relaxed) {
            thread::sleep(INTERVAL);
            self.collect()?;
        }
        Ok(())
    }

    /// Like [`Runs::wait`], but fails if a command still runs then.
    fn await_all(&mut self, limit: Duration, stop: &AtomicBool) -> Result<(), Failure> {
        self.wait(limit, stop)?;
        let Some(late) = self.running.first() else { return Ok(()) };
        let name = &late.command.name;
        Err(Failure::Undecided(format!(
            "{name} has not ended; keep its container running, or raise `timeout`"
        )))
    }

    fn run_alone(
        &mut self,
        command: Option<Command>,
        limit: Duration,
        stop: &AtomicBool,
    ) -> Result<(), Failure> {
        self.await_all(limit, stop)?;
        if let Some(command) = command {
            self.begin(command)?;
        }
        self.await_all(limit, stop)
    }

    /// Ends the drivers, and runs a last command. Returns its name.
    fn end(&mut self, check: &Check, stop: &AtomicBool) -> Result<Option<String>, Failure> {
        // A `finally_` command requires that all drivers have ended by themselves. An `eventually_` command
        // runs after they were killed.
        let mut last = self.template.draw(&[Kind::Eventually, Kind::Finally]);
        if last.as_ref().is_some_and(|command| command.kind == Kind::Finally) {
            self.await_all(check.timeout, stop)?;
            if self.has_killed {
                last = self.template.draw(&[Kind::Eventually]);
            }
        }
        if last.is_none() {
            self.wait(check.within, stop)?;
        }
        if last.as_ref().is_none_or(|command| command.kind == Kind::Eventually) {
            for started in &self.running {
                self.write(&started.file.with_extension("kill"), "")?;
            }
        }

        self.run_alone(last.clone(), check.timeout, stop)?;
        Ok(last.map(|command| command.name))
    }
}
