//! Keeps the logs of pods and the events of Kubernetes in the run directory.
//!
//! One `kubectl logs --follow` for each container appends to the log of its node, and is started again if it
//! ends while the container still runs. The events, and the logs of pods that are no nodes, are fetched once
//! at the end of the run.

use super::footprint::Footprint;
use super::kubectl::Kubectl;
use super::objects::{Pod, explanation, list, text};
use super::watch::Watch;
use crate::node::LOG;
use history::NodeId;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// The name of the files with events. Each node's directory has one for the node's pods, and the directory
/// above has one for the other events.
const EVENTS: &str = "events.log";
/// A container that still seems to run this long after the end of its log has lost only the connection, as by
/// a proxy's timeout.
const REPORT_DELAY: Duration = Duration::from_secs(5);

/// The commands that append the output of containers to the logs of their nodes. They end with the thread
/// that has started them.
pub struct Logs {
    kubectl: Kubectl,
    /// The directory that contains the directories of the nodes.
    directory: PathBuf,
    /// The ids of the containers that ran before the run. Their earlier output is not copied.
    earlier: BTreeSet<String>,
    /// The `kubectl logs` command of each container, by the container's id.
    followed: BTreeMap<String, Follower>,
}

enum Follower {
    Running(Child),
    EndedAt(Instant),
}

impl Logs {
    pub fn new(footprint: &Footprint, directory: PathBuf, watch: &Watch) -> Logs {
        let roster = watch.roster();
        let mut earlier = BTreeSet::new();
        if !footprint.owns_namespace() {
            earlier
                .extend(roster.pods().flat_map(|pod| &pod.containers).map(|container| container.id.clone()));
        }
        Logs { kubectl: footprint.kubectl.clone(), directory, earlier, followed: BTreeMap::new() }
    }

    /// Follows the new containers of a node's pod, and those that still run although their `kubectl logs` has
    /// ended.
    pub fn follow(&mut self, node: NodeId, pod: &Pod) {
        for follower in self.followed.values_mut() {
            if let Follower::Running(command) = follower
                && !matches!(command.try_wait(), Ok(None))
            {
                *follower = Follower::EndedAt(Instant::now());
            }
        }

        for (index, container) in
            pod.containers.iter().enumerate().filter(|(_, container)| !container.id.is_empty())
        {
            let start = match self.followed.get(&container.id) {
                None if self.earlier.contains(&container.id) => "--tail=0".to_owned(),
                None => "--tail=-1".to_owned(),
                Some(Follower::EndedAt(end)) if container.is_running && end.elapsed() > REPORT_DELAY => {
                    format!("--since={}s", end.elapsed().as_secs() + 1)
                }
                Some(_) => continue,
            };

            // The lines of the first container stay as they are, for patterns that begin with `^`.
            let options =
                [start, format!("--container={}", container.name), format!("--prefix={}", index > 0)];
            let follower = match self.start(node, &pod.name, &options) {
                Ok(command) => Follower::Running(command),
                Err(why) => {
                    tracing::warn!("cannot keep the log of the pod {}: {why}", pod.name);
                    Follower::EndedAt(Instant::now())
                }
            };
            self.followed.insert(container.id.clone(), follower);
        }
    }

    fn start(&self, node: NodeId, pod: &str, options: &[String]) -> io::Result<Child> {
        let log = append(&self.directory.join(node.to_string()).join(LOG))?;
        let mut command = self.kubectl.command(&["logs", "--follow", pod]);
        // The errors of `kubectl`, as for a pod that has just gone, do not belong in the node's log.
        command.args(options).process_group(0).stdin(Stdio::null()).stdout(log).stderr(Stdio::null());
        linux::process::kill_on_parent_exit(&mut command);
        command.spawn()
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        for follower in self.followed.values_mut() {
            if let Follower::Running(command) = follower {
                let _ended = command.kill().and_then(|()| command.wait());
            }
        }
    }
}

/// Writes the events that concern the run, and the logs of its pods that are no nodes.
pub fn keep_the_rest(footprint: &Footprint, directory: &Path, watch: &Watch) -> io::Result<()> {
    let roster = watch.roster();
    let nodes = roster.nodes.clone();
    let owners: BTreeSet<String> = roster.owners().map(|(_, owner)| owner.name.clone()).collect();
    let others: Vec<String> = roster
        .pods()
        .filter(|pod| !nodes.contains_key(&pod.uid) && !pod.name.starts_with(&footprint.run))
        .map(|pod| pod.name.clone())
        .collect();
    drop(roster);

    if footprint.owns_namespace() {
        for pod in &others {
            fs::create_dir_all(directory.join("services"))?;
            let log = directory.join(format!("services/{pod}.log"));
            footprint.kubectl.append_to(&log, &["logs", pod, "--all-containers", "--ignore-errors"])?;
        }
    }

    let events = footprint.kubectl.json("get events", &["get", "events"], "").map_err(io::Error::other)?;
    let mut events: Vec<&Value> = list(&events["items"]).collect();
    events.sort_by_key(|event| time(event));
    for event in events {
        let object = &event["involvedObject"];
        let file = match nodes.get(text(&object["uid"])) {
            Some(node) => directory.join(node.to_string()).join(EVENTS),
            None if footprint.owns_namespace() || owners.contains(text(&object["name"])) => {
                directory.join(EVENTS)
            }
            None => continue,
        };
        writeln!(append(&file)?, "{}", line(event))?;
    }
    Ok(())
}

/// Returns when an event last occurred. Older and newer components use different fields.
fn time(event: &Value) -> &str {
    event["lastTimestamp"].as_str().unwrap_or_else(|| text(&event["eventTime"]))
}

fn line(event: &Value) -> String {
    let object = &event["involvedObject"];
    let count = event["count"].as_u64().filter(|count| *count > 1);
    let times = count.map(|count| format!(" ({count} times since {})", text(&event["firstTimestamp"])));
    let kind = text(&object["kind"]);
    let name = text(&object["name"]);
    format!("{} Kubernetes: {kind} {name}: {}{}", time(event), explanation(event), times.unwrap_or_default())
}

fn append(file: &Path) -> io::Result<File> {
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    File::options().create(true).append(true).open(file)
}
