//! Runs the tests of a sweep in the pods of one indexed Job.
//!
//! Kubernetes schedules and replaces the pods. The controller, which is the user's command, connects to each
//! running pod with `kubectl exec`. It sends the tests of the pod's part that have no result yet, and
//! receives results and runs. So no volume is shared, and the only record of a sweep is its usual directory.
//! A pod goes on without the controller, and exits only when its results are in that directory. Logs could
//! not carry them: they are rotated, and vanish with the pod.
//!
//! A part is the shard of the sweep that one pod runs. Input files also pass through `kubectl exec`, because
//! a ConfigMap holds only 1 MiB.

mod controller;
mod inputs;
mod manifest;
mod messages;
mod other_runs;
pub mod pod;
mod received_run;
mod status;
mod unsent;

use super::plan::Specs;
use super::{Limits, Outcome, Sweep};
use crate::Listener;
use cluster::HarnessError;
use formats::read_text;
use inputs::Inputs;
use live::kubernetes::kubectl::{Kubectl, may_not};
use runner::spec::secrets::manifest_has_secret;
use runner::store::seal::seal;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

/// The name of the file in the directory of a sweep that names its Job.
const FILE: &str = "kubernetes.json";

/// The default number of parts.
const DEFAULT_PARTS: u16 = 4;

/// The choices from which the Job of a sweep follows.
#[derive(Debug, Clone)]
pub struct JobOptions {
    /// The image of the pods; `None` for the Job of the resumed sweep, or for no Job.
    pub image: Option<String>,
    /// The context of kubectl, instead of its current one.
    pub context: Option<String>,
    /// The number of pods.
    pub parts: Option<u16>,
    /// The number of tests that a pod runs at the same time.
    pub threads: Option<u16>,
    /// The file with fields to add to the pods.
    pub patch: Option<PathBuf>,
    /// Whether the Job will only be described, so that it needs no context of kubectl.
    pub dry_run: bool,
    /// The directory of the sweep, if it is resumed.
    pub resume: Option<PathBuf>,
    /// The directory for runs, which is not sent to the pods.
    pub store: PathBuf,
}

/// The Job of a sweep, as in `kubernetes.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Job {
    /// The name of the Job and its Secret, and the value of the label of everything that belongs to it.
    name: String,
    image: String,
    parts: u16,
    /// The number of tests that a pod runs at the same time.
    threads: u16,
    /// The text of `--pod`.
    patch: Option<String>,
    kubectl: Kubectl,
}

/// The contents of [`FILE`]. With a seal, a copied directory can neither submit nor remove a Job.
#[derive(Serialize, Deserialize)]
struct JobFile {
    #[serde(flatten)]
    job: Job,
    seal: String,
}

/// A sweep that runs on Kubernetes.
pub struct Submission {
    job: Job,
    /// The Job of an earlier attempt, if the user has chosen other options since.
    replaced: Option<Job>,
    inputs: Inputs,
    /// The Job for `kubectl create`.
    manifest: Value,
}

impl Submission {
    /// Returns the submission that the options or the resumed sweep request for these tests, if any.
    ///
    /// # Errors
    /// If these tests cannot run in pods, or a file cannot be read.
    pub fn of(options: &JobOptions, specs: &Specs) -> Result<Option<Submission>, HarnessError> {
        let stored = options.resume.as_deref().map_or(Ok(None), Job::read);
        let threads = options.threads;
        let (job, replaced) = match &options.image {
            None => match stored? {
                Some(job) if threads.is_some_and(|threads| threads != job.threads) => {
                    let error = HarnessError::new("use --jobs", "the pods of this sweep have another number");
                    return Err(error.advise("Add --kubernetes IMAGE to replace its Job."));
                }
                Some(job) => (job, None),
                None => return Ok(None),
            },
            Some(image) => {
                let new = Job::new(image, options)?;
                let stored = stored.unwrap_or_default();
                // The same options attach to the same Job.
                match stored {
                    Some(job) if job == Job { name: job.name.clone(), ..new.clone() } => (job, None),
                    stored => (new, stored),
                }
            }
        };

        let inputs = Inputs::of(specs, &options.store)?;
        let manifest = manifest::job(&job, &inputs);
        let manifest = match &job.patch {
            Some(patch) => manifest::patched(manifest, patch)?,
            None => manifest,
        };
        Ok(Some(Submission { job, replaced, inputs, manifest }))
    }

    /// Returns a sentence for each group of files that the tests have here and would lack in a pod.
    pub fn remarks(&self) -> impl Iterator<Item = &str> {
        self.inputs.remarks.iter().map(String::as_str)
    }

    /// Returns what would be submitted as text, without passwords.
    pub fn describe(&self) -> String {
        let hidden = self.inputs.passwords.keys().map(|name| (name.clone(), "…".to_owned())).collect();
        let mut items = vec![self.manifest.clone()];
        items.extend(manifest::secret(&self.job, &hidden, "(that of the Job)"));
        format!("{:#}\n", json!({"apiVersion": "v1", "kind": "List", "items": items}))
    }

    /// Checks that the cluster can be reached and permits everything that the sweep does.
    ///
    /// # Errors
    /// If it does not.
    pub fn check_rights(&self) -> Result<(), HarnessError> {
        let mut rights = vec![
            "create jobs.batch",
            "list jobs.batch",
            "get jobs.batch",
            "delete jobs.batch",
            "list pods",
            "get pods",
            "create pods --subresource=exec",
        ];
        if !self.inputs.passwords.is_empty() {
            rights.push("create secrets");
        }

        let kubectl = &self.job.kubectl;
        kubectl.log_in();
        match &kubectl.missing_rights(&rights)?[..] {
            [] => Ok(()),
            missing => Err(HarnessError::new(format!("use {}", kubectl.place()), may_not(missing))
                .advise("Get the Role in docs/guides/sweeps.md, or select another namespace.")),
        }
    }

    /// Like [`Sweep::run`], in the pods of the Job.
    ///
    /// # Errors
    /// If the Job cannot be prepared, or the harness failed before any test had a result.
    pub fn run(
        &self,
        sweep: &Sweep,
        limits: Limits,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> Result<Outcome, HarnessError> {
        sweep.outcome(controller::run(sweep, self, limits, stop, listener)?, stop)
    }
}

impl Job {
    fn new(image: &str, options: &JobOptions) -> Result<Job, HarnessError> {
        let patch = match &options.patch {
            Some(file) => Some(
                read_text(file).map_err(|why| HarnessError::new(format!("read {}", file.display()), why))?,
            ),
            None => None,
        };
        // The directory of the sweep keeps the patch, and a resumed sweep needs all of it.
        if patch.as_deref().is_some_and(manifest_has_secret) {
            let error = HarnessError::new("use --pod", "the value of a variable in it is a secret");
            return Err(error.advise("Put the value into a Secret of yours, and name that in `valueFrom`."));
        }

        Ok(Job {
            name: format!("tribunal-{:016x}", RandomState::new().hash_one(image)),
            image: image.to_owned(),
            parts: options.parts.unwrap_or(DEFAULT_PARTS),
            threads: options.threads.unwrap_or(1),
            patch,
            kubectl: if options.dry_run {
                Kubectl::default()
            } else {
                Kubectl::select(options.context.as_deref())?
            },
        })
    }

    /// Returns the part that runs the test with this number. Tests are dealt round-robin, and each round
    /// starts one part later, so that each part gets every combination of options.
    fn part_of(&self, number: usize) -> usize {
        let parts = usize::from(self.parts);
        (number + number / parts) % parts
    }

    fn seal(&self, sweep: &Path) -> String {
        seal(sweep, &json!(self).to_string())
    }

    /// Reads the Job of the sweep in this directory; `None` if it has none.
    fn read(sweep: &Path) -> Result<Option<Job>, HarnessError> {
        let path = sweep.join(FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| unusable(&path, error))?,
        };
        let JobFile { job, seal } = serde_json::from_slice(&bytes).map_err(|error| unusable(&path, error))?;
        if seal != job.seal(sweep) {
            return Err(unusable(&path, "it was copied or changed, so its Job may belong to another sweep"));
        }
        Ok(Some(job))
    }

    fn write(&self, sweep: &Path) -> Result<(), HarnessError> {
        let path = sweep.join(FILE);
        let file = JobFile { job: self.clone(), seal: self.seal(sweep) };
        messages::write_at_once(&path, &file)
            .map_err(|error| HarnessError::new(format!("write {}", path.display()), error))
    }
}

/// Returns the error for a [`FILE`] whose Job cannot be used.
fn unusable(path: &Path, why: impl std::fmt::Display) -> HarnessError {
    HarnessError::new(format!("use {}", path.display()), why)
        .advise("Add --kubernetes IMAGE to submit a new Job, or delete the file to continue on this machine.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    pub fn job(parts: u16) -> Job {
        let name = "tribunal-1".to_owned();
        let image = "example/tribunal:1".to_owned();
        Job { name, image, parts, threads: 1, patch: None, kubectl: Kubectl::default() }
    }

    #[test]
    fn each_part_gets_as_many_tests_and_each_of_as_many_combinations() {
        for parts in 1..=8 {
            let job = job(parts);
            let parts = usize::from(parts);
            let pairs = (0..parts * parts).map(|number| (job.part_of(number), number % parts));
            assert_eq!(pairs.collect::<BTreeSet<_>>().len(), parts * parts);
        }
    }

    #[test]
    fn the_job_of_a_copied_or_changed_directory_is_refused() {
        let [sweep, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        assert_eq!(Job::read(sweep.path()), Ok(None));
        job(3).write(sweep.path()).unwrap();
        assert_eq!(Job::read(sweep.path()), Ok(Some(job(3))));
        let text = fs::read_to_string(sweep.path().join(FILE)).unwrap();
        fs::write(copy.path().join(FILE), &text).unwrap();
        fs::write(sweep.path().join(FILE), text.replace("tribunal-1", "tribunal-2")).unwrap();
        for directory in [sweep, copy] {
            assert!(Job::read(directory.path()).unwrap_err().why.contains("copied or changed"));
        }
    }
}
