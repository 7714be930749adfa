//! The directory of a run while the run goes on: its history, its secrets, and who cleans up.
//!
//! A *warden* process cleans up if this process is killed (see `warden.rs`). If the store cannot take all
//! events, the run is checked anyway, and a complete copy is kept elsewhere.

use super::Reporter;
use super::enclosed::shares_run_directory;
use super::resolved::Resolved;
use super::warden::IdleWarden;
use crate::check::analyze;
use crate::spec::faults::{NEMESIS_FILE, PlannedFaults};
use crate::spec::secrets::{self, Secrets};
use crate::spec::{Faults, operations, passwords, scenario};
use crate::store::history_sink::HistorySink;
use crate::store::live_secrets::LiveSecrets;
use crate::store::run_directory::{CHECKS_FILE, DEFINITION_FILE, NewDirectories, RunDirectory, TestFile};
use crate::store::{files, masking, scripts};
use checkers::Report;
use cluster::HarnessError;
use history::History;
use live::warden::Warden;
use nemesis::Need;
use std::fs;
use std::path::Path;
use systems::SystemSpec;

/// The files of a run that has not been checked yet.
pub(super) struct RunFiles {
    /// Cleans up if this process is killed.
    warden: Option<Warden>,
    /// The warden until the test runs.
    idle_warden: IdleWarden,
    pub directory: RunDirectory,
    pub secrets: Secrets,
    live_secrets: Option<LiveSecrets>,
    /// Removes the run directory if the test never runs.
    _created: NewDirectories,
    /// When the directory was created.
    pub started: String,
    /// Where the events go, once the run has begun.
    sink: Option<HistorySink>,
    /// Why a file of the run could not be written. The run is checked nevertheless, because it may have seen
    /// a violation.
    pub store_error: Option<HarnessError>,
}

impl RunFiles {
    /// Creates the empty directory for a run of this test.
    pub fn create(resolved: &Resolved) -> Result<RunFiles, HarnessError> {
        let started = jiff::ZonedDateTime::now().strftime("%Y%m%dT%H%M%S%.3f").to_string();
        let spec = &resolved.test.spec;
        let name = format!("{}-{}", resolved.system.name(), resolved.workload.name);
        let (directory, created) = if shares_run_directory() {
            (RunDirectory { path: spec.store.clone() }, NewDirectories::default())
        } else {
            RunDirectory::create(&spec.store, &name, &started)?
        };

        let pods = spec.on.backend().pod_secrets(&resolved.system)?;
        let secrets = Secrets::with_pods(spec, &resolved.system, &pods);
        secrets::remember(&secrets);
        Ok(RunFiles {
            warden: None,
            idle_warden: IdleWarden::before_probes(&spec.on, &directory.path, &secrets),
            directory,
            secrets,
            live_secrets: None,
            _created: created,
            started,
            sink: None,
            store_error: None,
        })
    }

    /// Writes the first files of the run, and puts the warden in charge. Returns where the events go.
    pub fn begin(
        &mut self,
        file: &TestFile,
        resolved: &Resolved,
        faults: &PlannedFaults,
    ) -> Result<HistorySink, HarnessError> {
        if shares_run_directory() {
            return Ok(self.sink.insert(HistorySink::new(self.directory.create_history()?)).clone());
        }
        let sink = HistorySink::new(self.directory.begin(file, &faults.plan)?);
        self.sink = Some(sink.clone());
        if matches!(resolved.system, SystemSpec::Defined(_)) && !vm::is_guest() {
            // Only `tribunal serve` needs them, so the run can do without.
            self.live_secrets = LiveSecrets::offer(&self.directory, &self.secrets).ok();
        }
        self.copy_inputs(resolved)?;

        let spec = &resolved.test.spec;
        let presses = faults.needs(Need::ControlGroups);
        self.warden = self.idle_warden.activate(
            &spec.on,
            resolved.requested.get_lossy_disks(spec),
            presses,
            &self.directory.path,
        )?;
        Ok(sink)
    }

    /// Copies the files that define the run into its directory.
    pub fn copy_inputs(&self, resolved: &Resolved) -> Result<(), HarnessError> {
        let spec = &resolved.test.spec;
        if let Faults::File { text, .. } = &spec.faults {
            self.directory.write(NEMESIS_FILE, text.as_bytes())?;
        }
        // An enclosure reads its calls from these copies, so they keep their secrets until the run ends.
        if let Some(source) = &spec.scenario {
            let text = self.secrets.without_pseudonyms(&passwords::hide_in_scenario(&source.text));
            self.directory.write_unmasked(scenario::FILE, text.as_bytes())?;
        }
        if let Some(given) = &spec.operations {
            let text = self.secrets.without_pseudonyms(&given.text());
            self.directory.write_unmasked(operations::FILE, text.as_bytes())?;
        }
        if let SystemSpec::Defined(definition) = &resolved.system {
            let copy = self.directory.path.join(DEFINITION_FILE);
            fs::write(&copy, self.secrets.hidden_in_definition(&definition.source))
                .map_err(|error| HarnessError::new(format!("write {}", copy.display()), error))?;
            scripts::copy_into_run(Path::new(&spec.system), &definition.source, &self.directory.path)?;
        }
        Ok(())
    }

    /// Tells the warden that nothing is left to clean up.
    pub fn release_warden(&mut self, system: &SystemSpec) {
        let Some(warden) = self.warden.take() else { return };

        // If this process is killed before it has masked the secrets, the warden does.
        if matches!(system, SystemSpec::Defined(_)) {
            self.idle_warden = IdleWarden(Some(warden));
        } else {
            warden.stop();
        }
    }

    /// Adds the tokens that logins have returned to the secrets of the run.
    pub fn add_tokens(&mut self, history: &History) {
        self.secrets = self.secrets.with_tokens(history);
        secrets::remember(&self.secrets);
    }

    /// Masks the secrets in the files of the run. Returns whether its history may have changed.
    pub fn mask_secrets(&mut self, reporter: &mut dyn Reporter) -> bool {
        if let Some(text) = files::optional(files::read_text(&self.directory.path, scenario::FILE))
            && let hidden = self.secrets.hidden_in_scenario(&text)
            && hidden != text
            && let Err(error) = self.directory.write_unmasked(scenario::FILE, hidden.as_bytes())
        {
            reporter.warning(&error.to_string());
        }
        let masked = masking::mask(&self.directory, &self.secrets);
        self.idle_warden = IdleWarden(None);
        self.live_secrets = None;
        masked.inspect_err(|error| reporter.warning(&error.to_string())).unwrap_or(true)
    }

    /// Returns the sink if the run directory lacks some of its events.
    pub fn overflow(&self) -> Option<&HistorySink> {
        self.sink.as_ref().filter(|sink| sink.is_missing_in(&self.directory))
    }

    /// Returns all recorded events, and a note if the last line of their file is cut off.
    pub fn read_history(&self) -> Result<(History, Option<String>), HarnessError> {
        match self.overflow() {
            Some(sink) => Ok((sink.read()?, None)),
            None => analyze::read(&self.directory.history_path()),
        }
    }

    /// Stores the reports of the definition's checks. If they or some events do not fit, it keeps a copy of
    /// the run elsewhere, and returns a note that says so. If the copy had secrets, `history` becomes the
    /// masked one.
    pub fn store_checks(
        &mut self,
        checks: &[Report],
        file: &TestFile,
        history: &mut History,
        reporter: &mut dyn Reporter,
    ) -> Option<String> {
        let error =
            if checks.is_empty() { None } else { self.directory.write_json(CHECKS_FILE, &checks).err() };
        let is_incomplete = error.is_some() || self.overflow().is_some();
        self.store_error = self.store_error.take().or(error);
        if let Some(error) = &self.store_error {
            reporter.warning(&error.to_string());
        }

        if !is_incomplete {
            return None;
        }

        let note = "the record in the store was cut off, but all events were checked";
        let rescued = self.sink.as_ref()?.rescue(file, checks).and_then(|path| {
            let copy = RunDirectory { path };
            if masking::mask(&copy, &self.secrets)? {
                *history = analyze::read(&copy.history_path())?.0;
            }
            Ok(copy.path)
        });
        Some(match rescued {
            Ok(copy) => format!("{note}; the whole history is in {}", copy.display()),
            Err(error) => format!("{note}; {error}"),
        })
    }
}
