//! Runs the test commands of Antithesis in simulated containers: one to prepare, many under faults, and one
//! after the repairs.

mod template;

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
use systems::internal::Description;
use systems::supervisor::test_commands::{FOLDER, INTERVAL, KILLED, LIST, NOT_STARTED};
use template::{Command, Kind, Template};

/// How likely commands begin after each interval.
const CHANCE_TO_BEGIN: f64 = 0.12;

/// The commands under faults. No further one begins when this is dropped.
pub struct TestCommands {
    check: Check,
    alive: Sender<()>,
    thread: JoinHandle<(Runs, Option<Failure>)>,
}

struct Runs {
    run: PathBuf,
    template: Template,
    /// An instant, and its time in the history.
    clock: (Instant, Time),
    /// How many commands each container has got.
    counts: BTreeMap<PathBuf, u32>,
    /// Each with its files and its beginning.
    running: Vec<(Command, PathBuf, Time)>,
    /// When the commands ran that have passed.
    passed: Vec<(Time, Time)>,
    /// Whether a fault has killed a command. A `finally_` command may assume that none was.
    has_killed: bool,
}

enum Failure {
    /// The name of a command, its last output, and when it ran.
    Violated(String, String, (Time, Time)),
    Undecided(String),
}

impl TestCommands {
    /// Waits for `setup_complete`, runs a first command, and lets the drivers begin, if the check is of this
    /// kind. They set `violated` at a failure.
    pub fn start(
        check: &Check,
        (definition, run): (&Description, &Path),
        now: Time,
        (violated, stop): (&Arc<AtomicBool>, &AtomicBool),
    ) -> Result<Option<TestCommands>, HarnessError> {
        let Method::TestCommands { seed } = check.method else { return Ok(None) };
        let clock = (Instant::now(), now);
        let failed = |why| HarnessError::new("run the test commands", why);
        let found =
            await_setup(run, Duration::from_secs(definition.cluster.start_seconds.unwrap_or(120)), stop);
        let template = found
            .and_then(|files| Template::choose(files, Rng::new(seed).split("test commands")))
            .map_err(failed)?;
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
            Failure::Violated(name, output, _) => failed(format!("{name} fails before any fault: {output}")),
            Failure::Undecided(why) => failed(why),
        })?;
        runs.passed.clear();

        let (alive, ended) = mpsc::channel();
        let violated = Arc::clone(violated);
        let thread = thread::spawn(move || {
            let mut ticks = std::iter::from_fn(|| {
                if ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) { Some(()) } else { None }
            });
            let failure = ticks.find_map(|()| runs.drive().err());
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
        let failure = failure.or(obstacle.map(|why| Failure::Undecided(why.to_owned())));

        match failure.map_or_else(|| runs.end(check, stop), Err) {
            Err(Failure::Violated(name, output, period)) => {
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
                    .filter(|(begin, end)| !finding::faults_between(history, *begin, *end).is_empty())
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

/// Waits in the simulator until the jobs of a Compose file have ended, and until a service that is the
/// workload is set up.
///
/// # Errors
/// If no service reports that.
pub fn await_services(
    checks: &[Check],
    definition: &Description,
    run: &Path,
    stop: &AtomicBool,
) -> Result<(), HarnessError> {
    /// A service may have the name of a job and never end.
    const LONGEST_JOB: Duration = Duration::from_secs(60);
    let begin = Instant::now();
    let directories = files::list(run, "nodes").unwrap_or_default();
    while directories.iter().any(|it| systems::supervisor::test_commands::is_working_job(&run.join(it)))
        && begin.elapsed() < LONGEST_JOB
        && !stop.load(Ordering::Relaxed)
    {
        thread::sleep(INTERVAL);
    }

    if checks.iter().any(Check::awaits_setup) {
        await_setup(run, Duration::from_secs(definition.cluster.start_seconds.unwrap_or(120)), stop).map_err(|why| {
            HarnessError::new("begin the test", format!("nothing would work with the system: {why}"))
                .advise("Or give a command after --, or add [client] or a [[check]] with `suite` to the definition.")
        })?;
    }
    Ok(())
}

/// Returns the files of the templates with their folders, once all containers have started and one has
/// reported that it is set up.
fn await_setup(run: &Path, limit: Duration, stop: &AtomicBool) -> Result<Vec<(String, PathBuf)>, String> {
    let mut directories = files::list(run, "nodes").map_err(|why| why.to_string())?;
    let begin = Instant::now();
    directories.retain(|it| !it.ends_with("volumes") && run.join(it).is_dir());
    let list = |directory: &PathBuf| {
        let folder = directory.join(FOLDER);
        let text = files::read_text(run, folder.join(LIST))
            .map_err(|_| format!("{} has not started", directory.display()))?;
        Ok(text.lines().map(|name| (name.to_owned(), folder.clone())).collect::<Vec<_>>())
    };

    loop {
        let why = match directories.iter().map(list).collect::<Result<Vec<_>, String>>() {
            Ok(lists) if assertions::is_set_up(run, &directories) => return Ok(lists.concat()),
            Ok(_) => "no service has reported `setup_complete`; call that in an entry point".to_owned(),
            Err(why) => why,
        };
        if begin.elapsed() > limit || stop.load(Ordering::Relaxed) {
            return Err(why);
        }
        thread::sleep(5 * INTERVAL);
    }
}

impl Runs {
    fn now(&self) -> Time {
        self.clock.1 + self.clock.0.elapsed()
    }

    fn write(&self, file: &Path, text: &str) -> Result<(), Failure> {
        files::replace(&self.run, file, text)
            .map_err(|why| Failure::Undecided(format!("cannot write {}: {why}", file.display())))
    }

    fn begin(&mut self, command: Command) -> Result<(), Failure> {
        let number = self.counts.entry(command.folder.clone()).and_modify(|it| *it += 1).or_insert(1);
        let file = command.folder.join(format!("{number}.start"));
        self.write(&file, &command.name)?;
        self.running.push((command, file, self.now()));
        Ok(())
    }

    fn drive(&mut self) -> Result<(), Failure> {
        self.collect()?;
        if !self.template.rng.coin(CHANCE_TO_BEGIN) {
            return Ok(());
        }
        for it in self.template.due(self.running.iter().map(|it| it.0.kind).collect()) {
            self.begin(it)?;
        }
        Ok(())
    }

    /// Takes the results of the commands that have ended.
    fn collect(&mut self) -> Result<(), Failure> {
        for (command, file, begin) in std::mem::take(&mut self.running) {
            let read = |ending| {
                String::from_utf8_lossy(
                    &files::read(&self.run, file.with_extension(ending)).unwrap_or_default(),
                )
                .into_owned()
            };
            let output = |code| {
                format!(
                    "exit status {code} ({})\n{}",
                    file.with_extension("log").display(),
                    last_lines(&read("log")).join("\n")
                )
            };
            match read("exit").parse() {
                Err(_) => self.running.push((command, file, begin)),
                Ok(0) => self.passed.push((begin, self.now())),
                Ok(KILLED) if ![Kind::First, Kind::Eventually, Kind::Finally].contains(&command.kind) => {
                    self.has_killed = true
                }
                Ok(code @ (KILLED | NOT_STARTED | 127)) => {
                    return Err(Failure::Undecided(format!(
                        "{} was aborted with {}",
                        command.name,
                        output(code)
                    )));
                }
                Ok(code) => return Err(Failure::Violated(command.name, output(code), (begin, self.now()))),
            }
        }
        Ok(())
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

    fn await_all(&mut self, limit: Duration, stop: &AtomicBool) -> Result<(), Failure> {
        self.wait(limit, stop)?;
        let late = |name| {
            Failure::Undecided(format!(
                "{name} has not ended; keep its container running, or raise `timeout`"
            ))
        };
        self.running.first().map_or(Ok(()), |it| Err(late(&it.0.name)))
    }

    fn run_alone(
        &mut self,
        command: Option<Command>,
        limit: Duration,
        stop: &AtomicBool,
    ) -> Result<(), Failure> {
        self.await_all(limit, stop)?;
        command.map_or(Ok(()), |it| self.begin(it))?;
        self.await_all(limit, stop)
    }

    /// Ends the drivers, and runs a last command. Returns its name.
    fn end(&mut self, check: &Check, stop: &AtomicBool) -> Result<Option<String>, Failure> {
        let mut last = self.template.draw(&[Kind::Eventually, Kind::Finally]);
        if last.as_ref().is_some_and(|it| it.kind == Kind::Finally) {
            self.await_all(check.timeout, stop)?;
            if self.has_killed {
                last = self.template.draw(&[Kind::Eventually]);
            }
        }
        if last.is_none() {
            self.wait(check.within, stop)?;
        }
        if last.as_ref().is_none_or(|it| it.kind == Kind::Eventually) {
            for it in self.running.iter() {
                self.write(&it.1.with_extension("kill"), "")?;
            }
        }
        self.run_alone(last.clone(), check.timeout, stop).map(|()| last.map(|it| it.name))
    }
}
