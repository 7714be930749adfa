//! Follows the pods of a namespace with `kubectl get --watch`.

use super::kubectl::{self, Kubectl};
use super::lock::locked;
use super::objects::{Pod, list, text};
use super::roster::Roster;
use cluster::HarnessError;
use linux::process::Process;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{self, BufReader};
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Servers end a watch after some time, so it is begun again. This many short ones in a row are a failure.
const ATTEMPTS: u32 = 5;
const SHORT: Duration = Duration::from_secs(10);

/// The latest state of the pods. Its thread runs until [`Watch::end`].
#[derive(Default)]
pub struct Watch {
    roster: Mutex<Roster>,
    changed: Condvar,
    command: Mutex<Option<Process>>,
    is_over: AtomicBool,
    loss: OnceLock<String>,
}

impl Watch {
    /// Lists the pods, and follows their changes.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub fn start(kubectl: &Kubectl) -> Result<Arc<Watch>, HarnessError> {
        let watch = Arc::new(Watch::default());
        watch.list(kubectl)?;

        let (following, kubectl) = (Arc::clone(&watch), kubectl.clone());
        thread::spawn(move || following.keep_following(&kubectl));
        Ok(watch)
    }

    pub fn roster(&self) -> MutexGuard<'_, Roster> {
        locked(&self.roster)
    }

    /// Waits at most `limit` until `find` returns something. It does not wait after the end of the watch.
    pub fn wait<T>(&self, limit: Duration, mut find: impl FnMut(&Roster) -> Option<T>) -> Option<T> {
        let (mut roster, begin) = (self.roster(), Instant::now());
        loop {
            let (found, left) = (find(&roster), limit.saturating_sub(begin.elapsed()));
            if found.is_some() || left.is_zero() || self.is_over() {
                return found;
            }
            roster = self.changed.wait_timeout(roster, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Returns why the pods can no longer be followed; `None` while they can.
    pub fn loss(&self) -> Option<String> {
        self.loss.get().cloned()
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::SeqCst)
    }

    /// Ends the watch and all waits.
    pub fn end(&self) {
        self.change(|_| self.is_over.store(true, Ordering::SeqCst));
        let _ended = locked(&self.command).map(|command| command.signal(Signal::SIGKILL as i32));
    }

    fn change(&self, change: impl FnOnce(&mut Roster)) {
        change(&mut self.roster());
        self.changed.notify_all();
    }

    fn list(&self, kubectl: &Kubectl) -> Result<(), HarnessError> {
        let all = kubectl.json(&format!("list the pods in {}", kubectl.place()), &["get", "pods"], "")?;
        let pods = Vec::from_iter(list(&all["items"]).map(Pod::of));
        let ids = BTreeSet::from_iter(pods.iter().map(|pod| pod.uid.clone()));

        self.change(|roster| {
            roster.retain(|uid| ids.contains(uid));
            pods.into_iter().for_each(|pod| roster.update(pod));
        });
        Ok(())
    }

    fn keep_following(&self, kubectl: &Kubectl) {
        let mut failures = 0;
        loop {
            let begin = Instant::now();
            let why = self.follow(kubectl).unwrap_or_else(|error| error.to_string());
            if self.is_over() {
                return;
            }

            failures = if begin.elapsed() < SHORT { failures + 1 } else { 0 };
            if failures >= ATTEMPTS {
                self.loss.get_or_init(|| format!("the pods can no longer be watched: {why}"));
                return;
            }
            // A new watch does not report the pods that have gone meanwhile.
            thread::sleep(Duration::from_millis(500) * failures);
            let _found_again = self.list(kubectl);
        }
    }

    /// Runs one watch, and returns why it has ended.
    fn follow(&self, kubectl: &Kubectl) -> io::Result<String> {
        let mut errors = tempfile::tempfile()?;
        let mut command =
            kubectl.command(&["get", "pods", "--watch", "--output-watch-events", "--output=json"]);
        // Ctrl-C must not end it before the faults are repaired.
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(errors.try_clone()?);
        linux::process::kill_on_parent_exit(&mut command);
        let mut child = command.spawn()?;
        *locked(&self.command) = Process::of(child.id());

        let output = child.stdout.take().filter(|_| !self.is_over()).map(BufReader::new);
        let events =
            output.into_iter().flat_map(|output| serde_json::Deserializer::from_reader(output).into_iter());
        for event in events.map_while(Result::<Value, _>::ok).take_while(|event| event["type"] != "ERROR") {
            let pod = Pod::of(&event["object"]);
            let gone = (text(&event["type"]) == "DELETED").then(|| pod.uid.clone());
            self.change(|roster| {
                roster.update(pod);
                roster.retain(|uid| gone.as_deref() != Some(uid));
            });
        }

        child.kill().and_then(|()| child.wait())?;
        Ok(kubectl::cause(&kubectl::written(&mut errors)?))
    }
}
