//! Follows the pods of a namespace with a watch of the API. Each watch goes on from the last version that was
//! seen, so no change is lost.
//!
//! A thread lists the pods once, and then runs `kubectl` with one watch request after another. It applies the
//! events to the [`Roster`], the known state of the pods, and wakes up the threads that wait for a change. If
//! the server no longer knows the last `resourceVersion`, the pods are listed again. Failures are retried
//! with exponential backoff, until the API server has been absent for too long.

use super::kubectl::{self, Kubectl, RawPods};
use super::objects::{Pod, explanation, list, text};
use super::roster::Roster;
use cluster::HarnessError;
use linux::process::Process;
use nix::sys::signal::Signal;
use parking_lot::{Condvar, Mutex, MutexGuard};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{self, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

/// The pods are given up if the API server has been absent for this long.
const LONGEST_ABSENCE: Duration = Duration::from_secs(300);
/// The pause before the next watch. It doubles with each failure.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The latest state of the pods. Its thread runs until [`Watch::end`].
#[derive(Default)]
pub struct Watch {
    roster: Mutex<Roster>,
    changed: Condvar,
    /// The `kubectl` process of the latest watch request.
    command: Mutex<Option<Process>>,
    is_over: AtomicBool,
    /// Why the watch was given up, if it was.
    loss: OnceLock<String>,
}

/// Where the pods come from.
struct Source {
    kubectl: Kubectl,
    pods: RawPods,
    /// The latest `resourceVersion` that the roster has; `None` if the server no longer knows the changes
    /// since then.
    version: Option<String>,
}

impl Watch {
    /// Lists the pods, and follows their changes.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub fn start(kubectl: &Kubectl) -> Result<Arc<Watch>, HarnessError> {
        Watch::with_patience(kubectl, LONGEST_ABSENCE)
    }

    fn with_patience(kubectl: &Kubectl, patience: Duration) -> Result<Arc<Watch>, HarnessError> {
        let watch = Arc::new(Watch::default());
        let mut source = Source { kubectl: kubectl.clone(), pods: kubectl.raw_pods(), version: None };
        watch.list(&mut source)?;

        let following = Arc::clone(&watch);
        thread::spawn(move || following.keep_following(source, patience));
        Ok(watch)
    }

    pub fn roster(&self) -> MutexGuard<'_, Roster> {
        self.roster.lock()
    }

    /// Waits at most `limit` until `find` returns something. It does not wait after the end of the watch.
    pub fn wait<T>(&self, limit: Duration, mut find: impl FnMut(&Roster) -> Option<T>) -> Option<T> {
        let mut roster = self.roster();
        let begin = Instant::now();
        loop {
            let found = find(&roster);
            let left = limit.saturating_sub(begin.elapsed());
            if found.is_some() || left.is_zero() || self.is_over() {
                return found;
            }
            self.changed.wait_for(&mut roster, left);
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
        if let Some(command) = *self.command.lock() {
            let _ended = command.signal(Signal::SIGKILL as i32);
        }
    }

    fn change(&self, change: impl FnOnce(&mut Roster)) {
        change(&mut self.roster());
        self.changed.notify_all();
    }

    fn list(&self, source: &mut Source) -> Result<(), HarnessError> {
        let doing = format!("list the pods in {}", source.kubectl.place());
        let arguments = source.pods.arguments("get", "");
        let all =
            source.kubectl.text(&doing, &arguments.iter().map(String::as_str).collect::<Vec<_>>(), "")?;
        let all: Value = serde_json::from_str(&all).map_err(|why| HarnessError::new(doing, why))?;
        let pods: Vec<Pod> = list(&all["items"]).map(Pod::of).collect();
        let ids: BTreeSet<_> = pods.iter().map(|pod| pod.uid.clone()).collect();

        self.change(|roster| {
            roster.retain(|uid| ids.contains(uid));
            for pod in pods {
                roster.update(pod);
            }
        });
        source.version = Some(text(&all["metadata"]["resourceVersion"]).to_owned());
        Ok(())
    }

    fn keep_following(&self, mut source: Source, patience: Duration) {
        let mut absent_since = None;
        let mut pause = SHORTEST_PAUSE;
        while !self.is_over() {
            let listed = if source.version.is_none() { self.list(&mut source) } else { Ok(()) };
            let before = source.version.clone();
            let result = listed.map_err(|error| error.why).and_then(|()| self.follow(&mut source));
            let has_advanced = source.version.is_some() && source.version != before;
            if result.is_ok() || has_advanced {
                absent_since = None;
                pause = SHORTEST_PAUSE;
            }

            if let Err(why) = result
                && !self.is_over()
            {
                if absent_since.get_or_insert_with(Instant::now).elapsed() >= patience {
                    self.loss.get_or_init(|| {
                        format!("the pods could not be watched for {} s: {why}", patience.as_secs())
                    });
                    return;
                }
                // A single failure is routine. The pause has doubled twice at the third failure in a row, so
                // this warns once in each absence.
                if pause == SHORTEST_PAUSE * 4 {
                    tracing::warn!("changes of pods are noticed late, because their watch fails: {why}");
                }
                pause = LONGEST_PAUSE.min(pause * 2);
            }
            thread::sleep(pause);
        }
    }

    /// Runs one watch until the server ends it.
    fn follow(&self, source: &mut Source) -> Result<(), String> {
        let why = match self.read_events(source) {
            Ok(None) => return Ok(()),
            Ok(Some(why)) => why,
            Err(error) => error.to_string(),
        };
        // The version is too old, or too new for a server that was restored.
        if why.contains("resource version") || why.contains("Expired") {
            source.version = None;
        }
        Err(why)
    }

    /// Passes the events of one watch to the roster. Returns why it has failed, if it has.
    fn read_events(&self, source: &mut Source) -> io::Result<Option<String>> {
        let mut errors = tempfile::tempfile()?;
        let version = source.version.as_deref().unwrap_or_default();
        let query =
            format!("?watch=true&allowWatchBookmarks=true&timeoutSeconds=60&resourceVersion={version}");
        let mut command = source.kubectl.command(&[]);
        command.args(source.pods.arguments("get", &query));
        // `kubectl` gets its own process group, so that Ctrl-C does not end it before the faults are
        // repaired.
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(errors.try_clone()?);
        linux::process::kill_on_parent_exit(&mut command);
        let mut child = command.spawn()?;
        *self.command.lock() = Process::of(child.id());

        // The pipe stays open until kubectl has exited, which would otherwise fail to write.
        let mut output = child.stdout.take();
        let mut failure = None;
        if !self.is_over()
            && let Some(output) = &mut output
        {
            failure = self.apply_all(BufReader::new(output), source).err();
        }

        if failure.is_some() || self.is_over() {
            child.kill()?;
        }
        let status = child.wait()?;
        let cause = kubectl::cause(&kubectl::written(&mut errors)?);
        if failure.is_none() && !status.success() {
            return Ok(Some(cause));
        }
        Ok(failure)
    }

    /// Applies the events in the output of a watch, until its end or its first error.
    fn apply_all(&self, output: impl Read, source: &mut Source) -> Result<(), String> {
        for event in serde_json::Deserializer::from_reader(output).into_iter::<Value>() {
            let event = event.map_err(|why| format!("kubectl printed no JSON: {why}"))?;
            if event["type"] == "ERROR" {
                return Err(explanation(&event["object"]));
            }
            self.apply(&event);
            source.version = Some(text(&event["object"]["metadata"]["resourceVersion"]).to_owned());
        }
        Ok(())
    }

    fn apply(&self, event: &Value) {
        if event["type"] != "BOOKMARK" {
            let pod = Pod::of(&event["object"]);
            let gone = if event["type"] == "DELETED" { Some(pod.uid.clone()) } else { None };
            self.change(|roster| {
                roster.update(pod);
                roster.retain(|uid| gone.as_deref() != Some(uid));
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has the pod `a` at version 1. After six failures it reports that `b` has replaced it, and then forgets
    /// its past.
    const SERVER: &str = r#"
        pod() { echo "{\"metadata\": {\"uid\": \"$1\", \"resourceVersion\": \"$2\"}}"; }
        event() { echo "{\"type\": \"$1\", \"object\": $(pod "$2" "$3")}"; }
        case $2 in
        *Version=1)
            echo >>failures
            [ "$(wc -l <failures)" -gt 6 ] || { echo "The connection to the server was refused" >&2; exit 1; }
            event DELETED a 2; event ADDED b 3; event BOOKMARK "" 4;;
        *Version=4) [ ! -e seen ] || echo '{"type": "ERROR", "object": {"reason": "Expired", "code": 410}}';;
        *Version=9) ;;
        */pods) if [ -e seen ]; then set -- c 9; else set -- a 1; fi
            echo "{\"metadata\": {\"resourceVersion\": \"$2\"}, \"items\": [$(pod "$1" "$2")]}";;
        *) exit 1;;
        esac"#;

    fn has_only(watch: &Watch, uid: &str) -> bool {
        watch
            .wait(Duration::from_secs(120), |roster| {
                if roster.pods().map(|pod| &*pod.uid).eq([uid]) { Some(()) } else { None }
            })
            .is_some()
    }

    #[test]
    fn a_watch_outlives_an_absent_server_and_lists_again_only_if_its_version_has_expired() {
        let directory = tempfile::tempdir().unwrap();
        let watch = Watch::start(&Kubectl::scripted(directory.path(), SERVER)).unwrap();
        assert!(has_only(&watch, "b"));

        std::fs::write(directory.path().join("seen"), "").unwrap();
        assert!(has_only(&watch, "c") && watch.loss().is_none());
        watch.end();
    }

    #[test]
    fn a_server_that_stays_absent_is_a_loss() {
        let directory = tempfile::tempdir().unwrap();
        let watch =
            Watch::with_patience(&Kubectl::scripted(directory.path(), SERVER), Duration::ZERO).unwrap();
        assert!(watch.loss.wait().ends_with("was refused"));
    }
}
