//! Submits the Job of a sweep, connects to its pods until all parts have ended, and removes it.
//!
//! The tests are divided into *parts*, each of which runs in one pod. The controller polls the status of the
//! Job, and starts `kubectl exec` for each running pod. Over that connection, a thread sends the pod its
//! tests and records the results that come back. A broken connection is opened again at a later poll; the pod
//! keeps testing meanwhile (see `pod.rs`). To the tests of its seeds, a pod adds what a shard would add, such
//! as scenarios and interruptions.
//!
//! An *obstacle* is a known reason why no pod runs. It ends the sweep only if it lasts.

use super::manifest::{self, CONTAINER, LABEL};
use super::messages::{self, Assignment, Report};
use super::other_runs::OtherRuns;
use super::status::{Events, Status};
use super::{Job, Submission, pod, received_run};
use crate::Listener;
use crate::sweep::interruptions::{self, Tried};
use crate::sweep::results::{self, TestLine};
use crate::sweep::{Limits, NumberedTest, Shared, Sweep};
use cluster::HarnessError;
use live::kubernetes::kubectl::{self, Kubectl};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use runner::report::count::counted;
use runner::spec::passwords;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// How long the sweep may be without a running part before an obstacle ends it. Some obstacles pass by
/// themselves.
const PATIENCE: Duration = Duration::from_secs(30);
/// The time between two polls of the Job while a pod is expected to start.
const QUICK_STATUS_INTERVAL: Duration = Duration::from_millis(700);
/// The time between two polls once the connections have been unchanged for this long.
const STEADY_STATUS_INTERVAL: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the tests that `sweep` has left in pods, until none is left, a limit is reached, or `stop` is true.
///
/// # Errors
/// If the Job cannot be prepared. Later errors are part of the result.
pub(super) fn run(
    sweep: &Sweep,
    submission: &Submission,
    limits: Limits,
    stop: &AtomicBool,
    listener: &dyn Listener,
) -> Result<Shared, HarnessError> {
    let Submission { job, replaced, inputs, .. } = submission;
    let files = if inputs.files.is_empty() {
        None
    } else {
        let archive = messages::pack(Path::new("/"), inputs.files.iter().cloned());
        Some(archive.map_err(|error| HarnessError::new("pack the files of the tests", error))?)
    };

    if let Some(earlier) = replaced {
        remove_or_warn(earlier, listener);
    }
    job.write(&sweep.directory)?;

    let mut shared = sweep.shared()?;
    let left = shared.left.drain(..).map(|test| (passwords::hide(&test.words), test.number)).collect();
    let others = OtherRuns::of(results::read(&sweep.directory)?);
    let state = Mutex::new(State { shared, left, others, served: BTreeSet::new(), ended: BTreeSet::new() });
    let controller = Controller {
        sweep,
        job,
        files,
        working_directory: &inputs.working_directory,
        tried: interruptions::tried_before(&sweep.plan.scenarios, &sweep.directory),
        limits,
        stop,
        listener,
        state,
        begun: Instant::now(),
    };

    let ended = if controller.is_over() {
        Ok(())
    } else {
        submit(submission, listener).and_then(|()| thread::scope(|scope| controller.follow(scope)))
    };
    remove_or_warn(job, listener);

    let State { mut shared, left, .. } = controller.state.into_inner();
    let left = left.into_iter().map(|(words, number)| NumberedTest { number, words });
    shared.left = left.filter(|test| shared.is_wanted(&test.words, sweep.max_anomalies)).collect();
    // Ctrl-C also ends kubectl.
    if let Err(error) = ended
        && !stop.load(Ordering::Relaxed)
    {
        shared.fail(error);
    }
    Ok(shared)
}

fn job_status(job: &Job) -> Result<Status, HarnessError> {
    let arguments = ["get", "jobs.batch,pods", &format!("--selector={LABEL}={}", job.name)];
    job.kubectl.json(&format!("get the Job {}", job.name), &arguments, "").map(|objects| Status::of(&objects))
}

/// Creates an object of this kind, and returns it as the cluster has stored it.
fn create(job: &Job, kind: &str, object: &Value) -> Result<Value, HarnessError> {
    job.kubectl.json(&format!("create the {kind}"), &["create", "--filename=-"], &object.to_string())
}

/// Creates the Job and its Secret, unless the Job of an earlier attempt still runs.
fn submit(
    Submission { job, inputs, manifest, .. }: &Submission,
    listener: &dyn Listener,
) -> Result<(), HarnessError> {
    let status = job_status(job)?;
    let (uid, verb) = match status.uid {
        Some(uid) if !status.has_ended => (uid, "attached to"),
        _ => {
            remove(job)?;
            let created = create(job, "Job", manifest)?;
            (created["metadata"]["uid"].as_str().unwrap_or_default().to_owned(), "submitted")
        }
    };

    if let Some(secret) = manifest::secret(job, &inputs.passwords, &uid) {
        // The Job of an earlier attempt may have its Secret already.
        if let Err(error) = create(job, "Secret", &secret)
            && !error.why.contains("AlreadyExists")
        {
            return Err(error);
        }
    }

    listener.warning(&format!(
        "{verb} the Job {} with {} in {}",
        job.name,
        counted(job.parts, "part", "parts"),
        job.kubectl.place()
    ));
    Ok(())
}

/// Removes the Job with the label of this sweep, if there is one. Kubernetes first removes its pods and its
/// Secret.
fn remove(job: &Job) -> Result<(), HarnessError> {
    let arguments =
        ["delete", "jobs.batch", &format!("--selector={LABEL}={}", job.name), "--cascade=foreground"];
    job.kubectl.text(&format!("remove the Job {}", job.name), &arguments, "")?;
    Ok(())
}

fn remove_or_warn(job: &Job, listener: &dyn Listener) {
    listener.status(&format!("removing the Job {}", job.name));
    let removed = remove(job);
    listener.status("");

    if let Err(error) = removed {
        let advice = format!("It expires by itself. To remove it now: kubectl delete job {}", job.name);
        listener.warning(&error.advise(advice).to_string());
    }
}

/// What the connections to pods share.
struct State {
    shared: Shared,
    /// The tests of seeds without a result, without passwords, and each with its number.
    left: BTreeMap<Vec<String>, usize>,
    others: OtherRuns,
    /// The parts with a connection on which the pod has accepted its assignment.
    served: BTreeSet<usize>,
    ended: BTreeSet<usize>,
}

struct Controller<'c> {
    sweep: &'c Sweep,
    job: &'c Job,
    /// The archive with the files of the tests.
    files: Option<File>,
    working_directory: &'c Path,
    tried: Tried,
    limits: Limits,
    stop: &'c AtomicBool,
    listener: &'c dyn Listener,
    state: Mutex<State>,
    begun: Instant,
}

/// A process of `kubectl exec`, and the thread that talks to it. Dropping it ends both.
struct Connection<'s> {
    pod: String,
    process: Child,
    errors: File,
    thread: Option<ScopedJoinHandle<'s, io::Result<()>>>,
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        let _ended = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Connection<'_> {
    /// Returns whether the connection has ended. If it broke, that becomes the `obstacle`.
    fn has_ended(&mut self, obstacle: &mut Option<HarnessError>) -> bool {
        if let Some(Ok(Err(error))) =
            self.thread.take_if(|thread| thread.is_finished()).map(ScopedJoinHandle::join)
        {
            let errors = kubectl::written(&mut self.errors).unwrap_or_default();
            let why = if errors.is_empty() { error.to_string() } else { kubectl::cause(&errors) };
            let advice = "The image needs this build of Tribunal, and `kubectl exec` must reach its pods.";
            *obstacle =
                Some(HarnessError::new(format!("connect to the pod {}", self.pod), why).advise(advice));
            return true;
        }
        // The confirmation of the last results must reach the pod.
        self.thread.is_none() && !matches!(self.process.try_wait(), Ok(None))
    }
}

/// The wait for pods.
struct Wait {
    /// When a part was last served.
    since: Instant,
    /// Whether any part was served so far.
    has_served: bool,
    /// Why the last connection broke, unless one has worked since.
    broken: Option<HarnessError>,
    /// The causes that were printed.
    printed: BTreeSet<String>,
}

impl<'c> Controller<'c> {
    fn is_over(&self) -> bool {
        let state = self.state.lock();
        let is_out_of_time = state.served.is_empty()
            && self.limits.time_budget.is_some_and(|budget| self.begun.elapsed() >= budget);
        let has_enough_anomalies = !state.left.is_empty()
            && !state.left.keys().any(|test| state.shared.is_wanted(test, self.sweep.max_anomalies));
        self.stop.load(Ordering::Relaxed)
            || state.shared.failure.is_some()
            || state.ended.len() == usize::from(self.job.parts)
            || (self.limits.fail_fast && state.shared.invalid > 0)
            || is_out_of_time
            || has_enough_anomalies
    }

    /// Keeps a connection to each running pod until the sweep is over.
    fn follow<'s>(&'s self, scope: &'s Scope<'s, '_>) -> Result<(), HarnessError> {
        let mut connections: BTreeMap<usize, Connection<'s>> = BTreeMap::new();
        let mut wait =
            Wait { since: Instant::now(), has_served: false, broken: None, printed: BTreeSet::new() };
        let mut polled = Instant::now();
        let mut changed = Instant::now();

        while !self.is_over() {
            thread::sleep(POLL_INTERVAL);
            let before = connections.len();
            connections.retain(|_, connection| !connection.has_ended(&mut wait.broken));
            if connections.len() < before || connections.is_empty() {
                changed = Instant::now();
            }
            self.show_progress();

            let interval = if changed.elapsed() > STEADY_STATUS_INTERVAL {
                STEADY_STATUS_INTERVAL
            } else {
                QUICK_STATUS_INTERVAL
            };
            if polled.elapsed() < interval || self.is_over() {
                continue;
            }

            let status = job_status(self.job);
            polled = Instant::now();
            if let Ok(status) = &status {
                // The node of a pod may vanish without closing its connection.
                connections.retain(|part, connection| status.running.get(part) == Some(&connection.pod));
                self.state.lock().ended.extend(&status.succeeded);
                for (part, pod) in &status.running {
                    if !connections.contains_key(part) && !self.state.lock().ended.contains(part) {
                        let connection = self
                            .connect(scope, *part, pod)
                            .map_err(|error| HarnessError::new("start kubectl exec", error))?;
                        connections.insert(*part, connection);
                        changed = Instant::now();
                    }
                }
            }

            if self.has_ended(status, &mut wait)? {
                break;
            }
        }
        Ok(())
    }

    fn show_progress(&self) {
        let State { shared, served, ended, .. } = &*self.state.lock();
        let parts = format!(
            "{}, {} of {} have ended",
            counted(served.len(), "part runs", "parts run"),
            ended.len(),
            self.job.parts
        );
        self.listener.status(&format!(
            "{}; {parts}",
            shared.progress(self.sweep, self.begun, self.limits.time_budget)
        ));
    }

    /// Returns whether the Job is complete.
    ///
    /// # Errors
    /// If it has failed, or its pods have not run for too long for a cause that waiting does not remove.
    fn has_ended(&self, status: Result<Status, HarnessError>, wait: &mut Wait) -> Result<bool, HarnessError> {
        if !self.state.lock().served.is_empty() {
            wait.since = Instant::now();
            wait.has_served = true;
            wait.broken = None;
        }
        let is_late = wait.since.elapsed() > PATIENCE;

        let status = match status {
            Ok(Status { failure: Some(failure), .. }) => return Err(failure),
            Ok(Status { uid: None, .. }) => {
                return Err(HarnessError::new("run the pods", "their Job was deleted"));
            }
            Ok(status) => status,
            Err(error) => Status { obstacle: Some(error), ..Status::default() },
        };

        let broken = if status.running.is_empty() { None } else { wait.broken.clone() };
        let events = if is_late { events(&self.job.kubectl, &self.job.name) } else { Events::default() };
        // A cluster that had room for a pod will have room again, and the warnings of pods that ran are old.
        let unscheduled = if events.is_scaling { None } else { status.unscheduled.clone() };
        let at_start = if wait.has_served { None } else { events.warning.or(unscheduled) };
        // An obstacle is an error once no part was served for `PATIENCE`. Before that, it is a warning if
        // pods have run. A long wait without any obstacle is only a warning too.
        let notice = match status.obstacle.or(broken).or(at_start) {
            Some(obstacle) if is_late => return Err(obstacle),
            Some(obstacle) if wait.has_served => obstacle.why,
            _ if is_late => {
                status.unscheduled.map_or_else(|| "they are being created".to_owned(), |error| error.why)
            }
            _ => return Ok(status.has_ended),
        };

        if wait.printed.insert(notice.clone()) {
            self.listener.warning(&format!("waiting for pods: {notice}"));
        }
        if is_late {
            // The list of events may be long, so it is not read at each poll.
            wait.since += STEADY_STATUS_INTERVAL;
        }
        Ok(status.has_ended)
    }

    /// Starts `kubectl exec` for a pod, and a thread that serves it.
    fn connect<'s>(&'s self, scope: &'s Scope<'s, '_>, part: usize, pod: &str) -> io::Result<Connection<'s>> {
        let arguments = ["exec", "--stdin", pod, "--container", CONTAINER, "--", "tribunal", pod::CONNECT];
        let mut command = self.job.kubectl.command(&arguments);
        let errors = tempfile::tempfile()?;
        // Nothing else would end kubectl if this process is killed.
        linux::process::signal_on_parent_exit(&mut command, Signal::SIGKILL as i32);
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.try_clone()?).spawn()?;
        let (Some(to_pod), Some(from_pod)) = (process.stdin.take(), process.stdout.take()) else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };

        let thread = thread::Builder::new().spawn_scoped(scope, move || {
            let served = self.serve(part, BufReader::new(from_pod), to_pod);
            self.state.lock().served.remove(&part);
            served
        })?;
        Ok(Connection { pod: pod.to_owned(), process, errors, thread: Some(thread) })
    }

    /// Sends a pod the tests of its part, and records their results.
    fn serve(
        &self,
        part: usize,
        mut input: BufReader<ChildStdout>,
        mut output: ChildStdin,
    ) -> io::Result<()> {
        loop {
            match messages::receive(&mut input)? {
                (Report::Ready { is_assigned }, _) => {
                    let files = if is_assigned { None } else { self.files.as_ref() };
                    messages::send(&mut output, &self.assignment(part), files)?;
                }
                (Report::Result(line), store) => {
                    self.state.lock().served.insert(part);
                    self.record(*line, store);
                }
                (Report::Alive, _) => {
                    self.state.lock().served.insert(part);
                }
                (Report::End(failure), _) => {
                    if let Some((doing, why, advice)) = failure {
                        self.state.lock().shared.fail(HarnessError { doing, why, advice });
                    }
                    // A pod that does not get this stays, and is connected again.
                    output.write_all(b"\n")?;
                    io::copy(&mut input, &mut io::sink())?;
                    self.state.lock().ended.insert(part);
                    return Ok(());
                }
            }
        }
    }

    fn assignment(&self, part: usize) -> Assignment {
        let State { shared, left, others, .. } = &*self.state.lock();
        let mut tests: Vec<_> = left.iter().collect();
        tests.retain(|(test, number)| {
            self.job.part_of(**number) == part && shared.is_wanted(test, self.sweep.max_anomalies)
        });
        tests.sort_by_key(|(_, number)| **number);

        let mut plan = self.sweep.plan.without_passwords();
        let (shard, shards) = plan.shard;
        plan.shard = (shard + shards * part as u64, shards * u64::from(self.job.parts));
        let time_budget = self.limits.time_budget.map(|budget| budget.saturating_sub(self.begun.elapsed()));
        Assignment {
            tests: tests.into_iter().map(|(test, _)| test.clone()).collect(),
            earlier: others.of_shard(&plan),
            plan,
            tried: self.tried.clone(),
            limits: Limits { jobs: Some(self.job.threads), time_budget, ..self.limits },
            working_directory: self.working_directory.to_owned(),
            corpus: self.sweep.guidance.as_ref().map(|guidance| guidance.records.clone()),
        }
    }

    /// Records the result of a test, unless it has one.
    fn record(&self, line: TestLine, store: Option<File>) {
        let mut state = self.state.lock();
        let test = line.test.clone();
        let number = if line.is_of_seed() { state.left.get(&test).copied() } else { state.others.add(&line) };
        let Some(number) = number else { return };

        let mut run = None;
        if let (Some(store), Some(run_in_pod)) = (store, &line.run) {
            match self.keep_run(number, &test, store, run_in_pod) {
                Ok(path) => run = Some(path),
                Err(error) => {
                    state.shared.fail(error);
                    return;
                }
            }
        }
        state.left.remove(&test);
        let test = NumberedTest { number, words: test };
        self.sweep.finish(&mut state.shared, test, Ok(TestLine { run, ..line }), false);
    }

    /// Unpacks the store of a test into the sweep, and returns the directory of its run.
    fn keep_run(
        &self,
        number: usize,
        test: &[String],
        store: File,
        run_in_pod: &Path,
    ) -> Result<PathBuf, HarnessError> {
        let spec = self.sweep.spec(number, test)?;
        received_run::keep(store, run_in_pod, &spec).map_err(|error| {
            HarnessError::new(format!("store a run in {}", self.sweep.directory.display()), error)
        })
    }
}

/// Returns what the events of a Job show; nothing if the user may not read them.
fn events(kubectl: &Kubectl, job: &str) -> Events {
    kubectl
        .json("get events", &["get", "events"], "")
        .map(|events| Events::of(&events, job))
        .unwrap_or_default()
}
