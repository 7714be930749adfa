//! The two processes of Tribunal in a pod: the one that runs the tests of a part, and the one that
//! `kubectl exec` starts for the controller. They share files, so the tests do not depend on the connection.
//!
//! The first process ([`Part`]) waits for `assignment.json`, runs the tests, appends their results to a file,
//! and writes `end.json`. The second ([`connect`]) stores the assignment, and forwards the results and the
//! end to the controller. Once the controller has confirmed them, it creates the file `released`, and the
//! first process may exit.

pub use super::messages::Assignment;
use super::messages::{self, Report};
use crate::Listener;
use crate::sweep::plan::Specs;
use crate::sweep::results::{self, ResultsFile, TestLine};
use crate::sweep::{Guidance, Limits, Sweep};
use cluster::HarnessError;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::env;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The first argument of the program in a pod. The version of the controller follows.
pub const COMMAND: &str = "sweep-part";
/// The only argument of the process that talks to the controller.
pub const CONNECT: &str = "sweep-connect";
/// The directory of the part in its pod.
pub const DIRECTORY: &str = "/tribunal-sweep";

/// The file in [`DIRECTORY`] with the [`Assignment`].
const ASSIGNMENT: &str = "assignment.json";
/// The file with the [`Report::End`].
const END: &str = "end.json";
/// The file that shows that the controller has recorded everything.
const RELEASED: &str = "released";
/// The file that is written regularly while the controller is connected.
const CONTACT: &str = "contact";

/// How long a pod that runs no test waits for the controller.
const PATIENCE: Duration = Duration::from_secs(24 * 3600);
const ALIVE_INTERVAL: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The tests that the controller has assigned to this pod.
pub struct Part {
    /// A sweep of these tests in the directory of the pod.
    pub sweep: Sweep,
    limits: Limits,
}

impl Assignment {
    /// Waits for the assignment of a controller with this version, and enters its working directory. Returns
    /// `None` if `stop` becomes true before.
    ///
    /// # Errors
    /// If the versions differ, the controller does not connect, or a directory cannot be used.
    pub fn receive(
        directory: &Path,
        version: &str,
        stop: &AtomicBool,
    ) -> Result<Option<Assignment>, HarnessError> {
        let installed = env!("CARGO_PKG_VERSION");
        if version != installed {
            let why = format!("the image has Tribunal {installed}, not {version}");
            return Err(HarnessError::new("run this part", why));
        }

        if !wait_for(directory, ASSIGNMENT, stop)? {
            return Ok(None);
        }
        let assignment: Assignment =
            read(&directory.join(ASSIGNMENT)).map_err(|error| unusable(directory, &error))?;

        let working_directory = &assignment.working_directory;
        let entered =
            fs::create_dir_all(working_directory).and_then(|()| env::set_current_dir(working_directory));
        entered
            .map_err(|error| HarnessError::new(format!("enter {}", working_directory.display()), error))?;
        Ok(Some(assignment))
    }
}

impl Part {
    /// Creates the part for an assignment. `specs` has the tests of the combinations of its plan, and
    /// `added_specs` those that it may add.
    ///
    /// # Errors
    /// If the results cannot be written.
    pub fn new(
        directory: &Path,
        assignment: Assignment,
        specs: Specs,
        added_specs: Specs,
    ) -> Result<Part, HarnessError> {
        let Assignment { plan, tests, earlier, tried, limits, corpus, .. } = assignment;
        let file = ResultsFile::open(directory)?;
        for line in &earlier {
            file.add(line)?;
        }
        drop(file);

        let mut sweep = Sweep::with_tests(directory.to_owned(), &plan, tests, specs, added_specs, tried)?;
        sweep.guidance = corpus.map(|records| Guidance::new(records, Default::default()));
        Ok(Part { sweep, limits })
    }

    /// Runs the tests, and waits until the controller has their results or `stop` is true. Returns whether it
    /// has them.
    ///
    /// # Errors
    /// If the end cannot be recorded, or the controller does not connect.
    pub fn run(&self, stop: &AtomicBool, listener: &dyn Listener) -> Result<bool, HarnessError> {
        let directory = &self.sweep.directory;
        let failure = match self.sweep.run_here(self.limits, stop, listener) {
            Ok(state) => state.failure,
            Err(error) => Some(error),
        };

        // After a signal the part has not ended: another pod continues it.
        if !stop.load(Ordering::Relaxed) {
            let end = Report::End(failure.map(|error| (error.doing, error.why, error.advice)));
            messages::write_at_once(&directory.join(END), &end)
                .map_err(|error| unusable(directory, &error))?;
        }

        wait_for(directory, RELEASED, stop)
    }
}

fn unusable(directory: &Path, error: &io::Error) -> HarnessError {
    HarnessError::new(format!("use {}", directory.display()), error)
}

/// Waits until a file exists, or `stop` is true. Returns whether it exists.
fn wait_for(directory: &Path, name: &str, stop: &AtomicBool) -> Result<bool, HarnessError> {
    let begun = Instant::now();
    while !directory.join(name).exists() {
        if stop.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let contact = fs::metadata(directory.join(CONTACT)).and_then(|file| file.modified());
        if begun.elapsed() > PATIENCE
            && contact.ok().and_then(|time| time.elapsed().ok()).is_none_or(|ago| ago > PATIENCE)
        {
            return Err(HarnessError::new("run this part", "`tribunal sweep` has not connected for a day"));
        }
        sleep(POLL_INTERVAL);
    }
    Ok(true)
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Takes the assignment from the controller, and sends the results that it lacks until the part has ended.
///
/// # Errors
/// If the connection breaks, or a file cannot be used.
pub fn connect(directory: &Path, input: &mut impl BufRead, output: &mut impl Write) -> io::Result<()> {
    let is_assigned = directory.join(ASSIGNMENT).exists();
    messages::send(output, &Report::Ready { is_assigned }, None)?;
    let (assignment, files): (Assignment, _) = messages::receive(input)?;
    if !is_assigned {
        if let Some(files) = files {
            messages::unpack(files, Path::new("/"))?;
        }
        messages::write_at_once(&directory.join(ASSIGNMENT), &assignment)?;
    }

    let of_seeds: BTreeSet<Vec<String>> = assignment.tests.into_iter().collect();
    let earlier: BTreeSet<Vec<String>> = assignment.earlier.into_iter().map(|line| line.test).collect();
    let file = OpenOptions::new().read(true).append(true).create(true).open(directory.join(results::FILE))?;
    let mut results = BufReader::new(file);
    let mut line = Vec::new();
    let mut alive = None::<Instant>;
    loop {
        // The end is read first: if it exists, the results that are read next are complete.
        let end = read::<Report>(&directory.join(END));
        while results.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            let result: TestLine = serde_json::from_slice(&std::mem::take(&mut line))?;
            let is_wanted = if result.is_of_seed() {
                of_seeds.contains(&result.test)
            } else {
                !earlier.contains(&result.test)
            };
            if is_wanted {
                let store = result.run.as_deref().map(pack_store).transpose()?;
                messages::send(output, &Report::Result(Box::new(result)), store.as_ref())?;
            }
        }

        if let Ok(end) = end {
            messages::send(output, &end, None)?;
            // Without the confirmation, the controller connects again.
            return input.read_exact(&mut [0]).and_then(|()| fs::write(directory.join(RELEASED), ""));
        }

        if alive.is_none_or(|alive| alive.elapsed() > ALIVE_INTERVAL) {
            messages::send(output, &Report::Alive, None)
                .and_then(|()| fs::write(directory.join(CONTACT), "."))?;
            alive = Some(Instant::now());
        }
        sleep(POLL_INTERVAL);
    }
}

/// Packs the store of a run, which lies two levels above it.
fn pack_store(run: &Path) -> io::Result<File> {
    let store = run.ancestors().nth(2).unwrap_or(run);
    messages::pack(store, [PathBuf::from(store)])
}
