//! Reads a recorded run so that it can be repeated, from its directory or from one file with everything that
//! belongs to it.
//!
//! A run names programs to execute, so its origin matters. A run is the user's "own" if its seal shows that
//! it was recorded in its directory and not changed since. Any other run needs the consent of the user. The
//! single file is called portable, and is unpacked into a temporary directory.

use super::code::{self, Code};
use super::trust::{self, Consent};
use crate::backends::Disks;
use crate::check::analyze;
use crate::spec::faults::{NEMESIS_FILE, PLAN_FILE};
use crate::spec::{Setting, Target, TestSpec, operations, passwords, scenario};
use crate::store::history_file::HistoryFile;
use crate::store::portable::{self, Portable};
use crate::store::run_directory::{CHECKS_FILE, DEFINITION_FILE, RunDirectory, TestFile};
use crate::store::{files, scripts, seal};
use crate::stored;
use cluster::HarnessError;
use history::History;
use serde_json::Value;
use std::path::Path;
use systems::SystemSpec;
use tempfile::TempDir;

/// The files of a run that say what to repeat.
const INPUTS: [&str; 7] = [
    PLAN_FILE,
    NEMESIS_FILE,
    operations::FILE,
    scenario::FILE,
    DEFINITION_FILE,
    CHECKS_FILE,
    maelstrom::ENVIRONMENT_FILE,
];

/// The files of a recorded run.
pub struct RunFiles {
    run_directory: RunDirectory,
    /// The configuration of the run.
    pub test: TestFile,
    /// The portable file, if they come from one.
    unpacked: Option<Unpacked>,
}

/// A portable file whose contents are in a temporary directory.
struct Unpacked {
    portable: Portable,
    directory: TempDir,
}

impl RunFiles {
    /// Opens a run directory, the latest run in a directory of runs, or a file `bug.tribunal` that
    /// `tribunal shrink` wrote.
    ///
    /// # Errors
    /// If it cannot be read, or is not a run of `tribunal test`.
    pub fn open(path: &Path) -> Result<RunFiles, HarnessError> {
        let doing = format!("repeat {}", path.display());
        if path.ends_with("latest") && path.try_exists().is_ok_and(|exists| !exists) {
            return Err(HarnessError::new(doing, "there is no such run").advise(
                "A sweep or a search sets no `latest`. Name the run that it has printed for a finding.",
            ));
        }

        let mut unpacked = None;
        if path.is_file()
            && let Some(portable) = Portable::read(path)?
        {
            let directory = portable
                .unpack()
                .map_err(|error| HarnessError::new(format!("unpack {}", path.display()), error))?;
            unpacked = Some(Unpacked { portable, directory });
        }

        let source = HistoryFile::find(unpacked.as_ref().map_or(path, |unpacked| unpacked.directory.path()))?;
        let Some(run_directory) = source.run.clone() else {
            return Err(HarnessError::new(doing, "it is not a run of `tribunal test`"));
        };
        let Some(test) = run_directory.read_test_file()? else {
            return Err(HarnessError::new(doing, "there is no test.json beside its history"));
        };
        // Vet the input files now, because they are later read by their paths, like files that the user
        // names.
        run_directory.vet(&INPUTS)?;
        Ok(RunFiles { run_directory, test, unpacked })
    }
}

/// A recorded run that was opened to be repeated.
pub struct RecordedRun {
    /// The run directory.
    pub run_directory: RunDirectory,
    /// The configuration of the run.
    pub test: TestFile,
    /// The test that repeats the run. Its files are the copies in the run's directory, and are not read yet.
    pub spec: TestSpec,
    /// The digest of the run's history, which shows whether a repeated run is equal; `None` if the history
    /// was not checked.
    pub digest: Option<String>,
    /// Whether `spec` has the simulator in place of the recorded target.
    pub is_moved: bool,
    /// The path of the original definition if nothing is there, so that the copy in the run is used.
    missing_definition: Option<String>,
    /// Removes the unpacked files at the end.
    unpacked: Option<Unpacked>,
    /// The directory of the definition in `spec`, if the stored copies of its files lack their secrets.
    restored: Option<TempDir>,
}

impl RecordedRun {
    /// Adapts the test that the `files` at `path` describe to this machine. Only a run that is
    /// [`RecordedRun::approved`] may start its own programs.
    pub fn new(files: RunFiles, mut spec: TestSpec, path: &Path) -> RecordedRun {
        let RunFiles { run_directory, test, unpacked } = files;
        if portable::is_path(&spec.system)
            && let Some(found) = code::find(Path::new(&spec.system), path)
        {
            spec.system = found.display().to_string();
        }
        let original = spec.system.clone();
        let mut spec = on_this_machine(spec, &run_directory.path);
        let missing_definition = (spec.system != original).then_some(original);
        stored::complete_test(&mut spec, &test);

        let verdict: Option<Value> = files::optional_json(&run_directory.path, "verdict.json");
        let digest = verdict.and_then(|verdict| Some(verdict["digest"].as_str()?.to_owned()));
        RecordedRun {
            run_directory,
            test,
            spec,
            digest,
            is_moved: false,
            missing_definition,
            unpacked,
            restored: None,
        }
    }

    /// Returns the run from `path` ready to be repeated. If it was not recorded there, the user must
    /// `consent` to the programs that it names. If the stored copies of the user's files will run, they then
    /// get their secrets from the environment.
    ///
    /// # Errors
    /// If it is not trusted, or lacks a secret.
    pub fn approved(mut self, path: &Path, consent: &dyn Consent) -> Result<RecordedRun, HarnessError> {
        let doing = format!("repeat {}", path.display());
        let is_own = match &self.unpacked {
            Some(unpacked) => is_in_own_run(path, &unpacked.portable),
            None => self.is_own(),
        };
        if !is_own {
            trust::confirm(&doing, std::slice::from_ref(&self.spec), &self.run_directory.path, consent)?;
        }

        self.restored =
            scripts::restore(Path::new(&self.spec.system)).map_err(|why| HarnessError::new(doing, why))?;
        if let Some(directory) = &self.restored {
            self.spec.system = directory.path().join(DEFINITION_FILE).display().to_string();
        }
        Ok(self)
    }

    /// Reads the history of the run.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn history(&self) -> Result<History, HarnessError> {
        let (history, _) = analyze::read_recorded(&self.run_directory)?;
        Ok(history)
    }

    /// Returns the code with which the run will be repeated.
    pub fn code(&self) -> Code {
        let system = Path::new(&self.spec.system);
        if let Some(original) = self.missing_definition.clone() {
            let text = files::read_text(&self.run_directory.path, DEFINITION_FILE).unwrap_or_default();
            let scripts = scripts::of_copy(system, &text).into_keys();
            Code::Packed {
                original,
                files: ["the definition".to_owned()].into_iter().chain(scripts).collect(),
            }
        } else if self.restored.is_some() {
            Code::Today(self.run_directory.path.join(DEFINITION_FILE))
        } else {
            Code::of(&self.spec)
        }
    }

    /// Returns a warning if the run will be repeated without the files that were beside its definition.
    pub fn warning(&self) -> Option<String> {
        // A portable file brings the scripts of its definition.
        if self.unpacked.is_some() {
            return None;
        }
        let original = self.missing_definition.as_ref()?;
        Some(format!(
            "the definition {original} is not here, so its copy in the run is used; if it needs files that were beside it, \
             run this command in the directory in which the test was run"
        ))
    }

    /// Returns whether repeating this run, with the system and the target of the user's `own` test, would
    /// start only what that test could start.
    pub fn stays_within(&self, own: &TestSpec) -> bool {
        let Ok(system) = crate::spec::setup::system(own) else { return false };
        let mut spec = self.with_secrets_of(own);

        spec.files().iter().all(|(file, name)| **file == self.run_directory.path.join(name))
            && (spec.system == own.system || self.test.system == system.name())
            && spec.command == own.command
            && spec.on.properties().replays_exactly == own.on.properties().replays_exactly
            && are_allowed(&spec.set, &own.set, &system)
            && are_allowed(&spec.client_option, &own.client_option, &system)
    }

    /// Returns the test that repeats the run, with the secrets of those options that the user's `own` test
    /// has too.
    pub fn with_secrets_of(&self, own: &TestSpec) -> TestSpec {
        let mut spec = self.spec.clone();
        for (stored, given) in [(&mut spec.set, &own.set), (&mut spec.client_option, &own.client_option)] {
            for setting in stored {
                if let Some(whole) = given.iter().find(|given| given.shown() == setting.0) {
                    setting.clone_from(whole);
                }
            }
        }
        if spec.command == passwords::hide_in_command(&own.command) {
            spec.command.clone_from(&own.command);
        }
        spec
    }

    /// Lets the run be repeated in the simulator, wherever it was recorded.
    pub fn move_to_simulator(&mut self) {
        let moved = in_simulator(self.spec.clone());
        if moved.on != self.spec.on {
            self.spec = moved;
            self.digest = None;
            self.is_moved = true;
        }
    }

    /// Returns whether the run is unchanged, and still in the directory in which it was recorded.
    pub fn is_own(&self) -> bool {
        self.unpacked.is_none() && seal::is_own(&self.run_directory, &self.test)
    }
}

/// Returns whether each of the `given` settings is one of the user's `own`, or cannot choose a command or a
/// file.
fn are_allowed(given: &[Setting], own: &[Setting], system: &SystemSpec) -> bool {
    given.iter().all(|setting| own.contains(setting) || trust::is_inert_in(setting, system))
}

/// Returns whether the portable file at `path` is still in the directory of the user's own run from which it
/// was made.
fn is_in_own_run(path: &Path, portable: &Portable) -> bool {
    let Ok(beside) = RunFiles::open(&path.with_file_name(".")) else { return false };
    if !seal::is_own(&beside.run_directory, &beside.test) {
        return false;
    }
    // The sealed arguments begin with `test SYSTEM`.
    let Some(system) = beside.test.reproduce.get(1) else { return false };
    Portable::of(&beside.run_directory, system).is_ok_and(|packed| packed.runs_the_same_as(portable))
}

/// Returns a test with the simulator as its target, and without the options that only its own target has.
pub fn in_simulator(mut spec: TestSpec) -> TestSpec {
    if spec.on.name() == Target::sim().name() {
        return spec;
    }
    spec.on = Target::sim().for_system_named(&spec.system);
    spec.branch.clear();

    let simulator = spec.on.properties();
    spec.delay_threads &= simulator.delays_threads;
    if simulator.disks == Disks::Simulated {
        spec.disk_model = None;
        spec.first_start = None;
    }
    spec
}

/// Adapts a recorded test to this machine. Its input files are replaced by their copies in the directory
/// `run`, and the target takes its unset options from the environment.
pub fn on_this_machine(mut spec: TestSpec, run: &Path) -> TestSpec {
    for (file, name) in spec.files().into_iter().filter(|(_, name)| run.join(name).exists()) {
        *file = run.join(name);
    }
    // The original definition is preferred to its copy, because its programs are beside it.
    let definition = run.join(DEFINITION_FILE);
    if portable::is_path(&spec.system) && !Path::new(&spec.system).exists() && definition.exists() {
        spec.system = definition.display().to_string();
    }
    if let Some(backend) = spec.on.options_mut() {
        backend.complete_from_environment();
    }
    spec
}
