//! A test that is ready to run, and the ways to run it.

use super::by_hand::Session;
use super::checking::check;
use super::context::{Context, Purpose};
use super::description::test_file;
use super::enclosed::{self, Repetition};
use super::engine::{EndReason, history_write_error};
use super::files::RunFiles;
use super::masked::MaskedReporter;
use super::recording::{Observed, Recorded, record};
use super::resolved::Resolved;
use super::{Reporter, RunResult, Silent};
use crate::backends::Created;
use crate::report::results;
use crate::spec::TestSpec;
use crate::store::reserve::Reserve;
use crate::store::run_directory::TestFile;
use cluster::HarnessError;
use history::{FaultKind, History, Time, jsonl};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use systems::SystemSpec;

/// A test whose faults are planned, and whose run directory and nodes exist. The nodes have not started.
pub struct Deployed {
    /// Declared first, so that the nodes are dropped before the warden that would clean up after them.
    nodes: Created,
    context: Context,
}

impl Deployed {
    pub(super) fn new(resolved: Resolved) -> Result<Deployed, HarnessError> {
        let files = RunFiles::create(&resolved)?;
        let (nodes, faults) = resolved
            .deploy(Some(&files.directory.path))
            .map_err(|error| files.secrets.masked_error(error))?;
        let place = match &nodes {
            Created::Cluster(cluster) => cluster.facts().place,
            Created::Enclosure(_) => None,
        };
        Ok(Deployed {
            nodes,
            context: Context { resolved, faults, files, place, purpose: Purpose::default() },
        })
    }

    pub fn spec(&self) -> &TestSpec {
        self.context.spec()
    }

    /// Returns the path of the run directory.
    pub fn directory(&self) -> &Path {
        &self.context.files.directory.path
    }

    /// Returns the configuration of the run, as in `test.json`.
    pub fn test_file(&self) -> TestFile {
        test_file(&self.context)
    }

    /// Makes the run leave the links `latest` as they are.
    #[must_use]
    pub fn one_of_many(mut self) -> Deployed {
        self.context.purpose.is_one_of_many = true;
        self
    }

    /// Makes the run take its faults from the user.
    #[must_use]
    pub fn with_session(mut self, session: Session) -> Deployed {
        self.context.purpose.session = Some(session);
        self
    }

    /// Makes the run treat faults without effect as the recorded run did. If it `is_exact`, it fails if its
    /// virtual machine differs from the recorded one.
    #[must_use]
    pub fn repeating(mut self, recorded: &TestFile, is_exact: bool) -> Deployed {
        let has_whole_load = self.spec().inherited.whole_load;
        let faults = &mut self.context.faults;
        if has_whole_load {
            // The recorded plan may have ended before it came to a kind that its run has promised.
            faults.missing.extend(recorded.missing.clone());
            let custom = recorded.application.faults.iter().map(|name| FaultKind::custom(name));
            for kind in recorded.nemesis.iter().copied().chain(custom) {
                if !faults.kinds.contains(&kind) && !faults.missing.contains_key(&kind) {
                    faults.kinds.push(kind);
                }
            }
        }
        if !recorded.extensible {
            faults.extensible = None;
        }
        faults.optional = recorded.nemesis_optional;
        faults.left_out.clone_from(&recorded.left_out);
        self.context.purpose.recorded_machine = if is_exact { recorded.vm.clone() } else { None };
        self
    }

    /// Runs the test and checks its history. It ends early once `stop` is true. Returns an error if the
    /// harness failed before there was anything to check, for example because the cluster did not start.
    pub fn run(mut self, reporter: &mut dyn Reporter, stop: &AtomicBool) -> Result<RunResult, HarnessError> {
        let reporter = &mut MaskedReporter { reporter };
        let context = &mut self.context;

        // Only the servers of a definition can write without bounds.
        let is_defined = matches!(context.resolved.system, SystemSpec::Defined(_));
        let reserve = is_defined.then(|| Reserve::take(&context.files.directory.path));
        let never = AtomicBool::new(false);
        let abandons = if context.purpose.is_one_of_many { stop } else { &never };
        let mut recorded = linux::virtual_time::abandon_on(abandons, || match self.nodes {
            Created::Cluster(cluster) => record(context, cluster, reporter, stop),
            Created::Enclosure(enclosure) => {
                enclosed::record_enclosed(context, enclosure.as_ref(), reporter, stop)
            }
        });
        if let Some(advice) = reserve.and_then(Reserve::release) {
            blame_full_disk(&mut context.files, &mut recorded, advice);
        }

        let result = recorded.and_then(|run| check(context, run, reporter, stop));
        result.map_err(|error| store_error(&mut context.files, error, reporter))
    }

    /// Stores the history that an interrupted simulation of this test has recorded in memory, and checks it.
    pub fn adopt(mut self, history: &History) -> Result<RunResult, HarnessError> {
        let file = self.test_file();
        let context = &mut self.context;
        let sink = context.files.directory.begin(&file, &context.faults.plan)?;
        context.files.copy_inputs(&context.resolved)?;
        let written = jsonl::Writer::new(sink).and_then(|mut writer| {
            for entry in history.entries() {
                writer.add(entry.time, entry.event.clone())?;
            }
            writer.commit()
        });
        written.map_err(history_write_error)?;

        let sent_messages = self.nodes.into_cluster()?.resource_usage().messages;
        let observed = Observed { sent_messages, ..Observed::default() };
        let recorded = Recorded { file, end: Ok(EndReason::Interrupted), stopped: Ok(()), observed };
        check(context, recorded, &mut Silent, &AtomicBool::new(false))
    }

    /// See `enclosed::record_inside`.
    pub fn record_inside(
        mut self,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) -> Result<(), HarnessError> {
        enclosed::record_inside(&mut self.context, self.nodes, reporter, stop)
    }

    /// See [`enclosed::record_bytes`].
    pub(super) fn record_bytes(
        mut self,
        period: Range<u64>,
        stop: &AtomicBool,
    ) -> Result<Repetition, HarnessError> {
        enclosed::record_bytes(&mut self.context, self.nodes, period, stop)
    }

    /// See `enclosed::open_shell`.
    pub fn open_shell(
        self,
        until: Time,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
        on_stop: impl FnOnce(&[u8]),
    ) -> Result<(), HarnessError> {
        enclosed::open_shell(&self.context, self.nodes, until, reporter, stop, on_stop)
    }
}

/// Gives the error of a run the advice for a full disk. A run without one gets one, since its nodes could
/// not write either.
fn blame_full_disk(files: &mut RunFiles, recorded: &mut Result<Recorded, HarnessError>, advice: String) {
    match recorded {
        Err(error) | Ok(Recorded { end: Err(error) | Ok(EndReason::Failed(error)), .. }) => {
            error.advice = Some(advice);
        }
        Ok(_) => {
            let error = HarnessError::new("store all files of the run", "No space left on device");
            files.store_error = Some(error.advise(advice));
        }
    }
}

/// Masks the secrets of a run that has no result, and stores its error. Returns the masked error.
fn store_error(files: &mut RunFiles, error: HarnessError, reporter: &mut dyn Reporter) -> HarnessError {
    if let Ok((history, _)) = files.read_history() {
        files.add_tokens(&history);
    }
    files.mask_secrets(reporter);
    let error = files.secrets.masked_error(error);
    results::write_error(&files.directory, None, &error);
    error
}

#[cfg(test)]
mod tests {
    use crate::run::{Test, program};
    use crate::spec::{Setting, Target};
    use std::fs;

    #[test]
    fn the_configuration_has_no_password_and_an_unused_run_leaves_no_directory() {
        let store = tempfile::tempdir().unwrap();
        // No node starts, so any program will do.
        program::use_own();
        let test = Test::new("postgres").on(Target::Local).nemesis("none").with(|spec| {
            spec.store = store.path().join("new/store");
            spec.client_option = vec![Setting::new("password=sesame")];
        });
        let test = test.prepare().unwrap();
        assert!(test.directory().is_dir());
        let written = serde_json::to_string(&test.test_file()).unwrap();
        assert!(written.contains("\"password=…\"") && !written.contains("sesame"), "{written}");
        drop(test);
        assert_eq!(fs::read_dir(store.path()).unwrap().count(), 0);
    }
}
