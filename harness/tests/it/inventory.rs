//! Lists the resources of a run on this machine, to check that none remains. They are recognised by name: the
//! run directory, the controller's process id, Tribunal's prefix.

use crate::test_program::command_lines;
use linux::net::{BridgeFilter, Namespace};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Finds the processes, mounts, links and containers of a run, by what identifies them.
#[derive(Debug, Clone)]
pub struct Inventory {
    /// Texts that occur only in command lines and mounts of the run.
    pub names: Vec<String>,
    /// The process id of the controller.
    pub controller: u32,
    /// Whether to list resources of the container engine.
    pub engine: bool,
    /// Network namespaces of other owners in which the run injects faults.
    pub networks: Vec<PathBuf>,
}

impl Inventory {
    /// Returns all resources of the run with their kinds, such as `mount: …`, except the controller itself.
    pub fn take(&self) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        let mut add = |kind: &str, thing: String| {
            found.insert(format!("{kind}: {thing}"));
        };
        for (number, line) in self.processes() {
            add("process", format!("{number} {line}"));
        }
        let mounts = fs::read_to_string("/proc/self/mountinfo").expect("there is /proc");
        for line in mounts.lines().filter(|line| self.is_named(line)) {
            add("mount", line.to_owned());
        }
        let links = fs::read_to_string("/proc/net/dev").expect("there is /proc");
        let links = links.lines().filter_map(|line| Some(line.split_once(':')?.0.trim()));
        for name in links.filter(|name| name.starts_with(linux::net::BRIDGE_NAME)) {
            add("link", name.to_owned());
        }
        for table in BridgeFilter::all().unwrap_or_default() {
            if table.contains("tribunal") {
                add("table", table);
            }
        }
        for network in &self.networks {
            let tables = Namespace::at(network).expect("it is there").inside(BridgeFilter::all);
            for table in tables.expect("it can be entered").expect("it can be listed") {
                add("table", format!("{table} in {}", network.display()));
            }
            for line in mounts_in(network).lines().filter(|line| self.is_named(line)) {
                add("mount", format!("{line} in {}", network.display()));
            }
        }
        for thing in self.engine() {
            add("engine", thing);
        }
        found
    }

    /// Returns the processes of the run with their command lines.
    pub fn processes(&self) -> Vec<(u32, String)> {
        let mut found = command_lines();
        found.retain(|(pid, line)| {
            self.is_named(line) && *pid != self.controller && *pid != std::process::id()
        });
        found
    }

    fn is_named(&self, text: &str) -> bool {
        self.names.iter().any(|name| text.contains(name.as_str()))
    }

    /// Returns containers, networks and images.
    fn engine(&self) -> Vec<String> {
        if !self.engine {
            return Vec::new();
        }
        let label = format!("label={}", live::DOCKER_LABEL);
        let prefix = format!("tribunal-{}-", self.controller);
        let lists: [&[&str]; 3] = [
            &["ps", "--all", "--format", "container {{.Names}}"],
            &["network", "ls", "--format", "network {{.Name}}"],
            &["images", "--format", "image {{.Repository}}"],
        ];
        let list = |args: &[&str]| {
            let output = Command::new("docker").args(args).args(["--filter", &label]).output();
            String::from_utf8(output.expect("there is docker").stdout).expect("its answer is text")
        };
        let lines = lists.map(list).concat();
        lines.lines().filter(|line| line.contains(&prefix)).map(str::to_owned).collect()
    }
}

/// Returns the mounts in the mount namespace that belongs to this network namespace.
fn mounts_in(network: &Path) -> String {
    use std::os::unix::fs::MetadataExt;
    let name = PathBuf::from(format!("net:[{}]", fs::metadata(network).expect("it is there").ino()));
    let world = |process: &Path| fs::read_link(process.join("ns/mnt")).ok();
    let own = world(Path::new("/proc/self"));
    let processes = fs::read_dir("/proc").expect("there is /proc").flatten().map(|entry| entry.path());
    let mut inside = processes.filter(|process| {
        fs::read_link(process.join("ns/net")).is_ok_and(|net| net == name) && world(process) != own
    });
    let first = inside.next().expect("a process runs there");
    fs::read_to_string(first.join("mountinfo")).unwrap_or_default()
}

/// Returns all processes in the namespaces of these processes, with their start times, because process ids
/// are reused.
pub fn processes_in_namespaces(processes: &[(u32, String)]) -> BTreeSet<(PathBuf, String)> {
    let kinds = ["net", "mnt", "pid", "uts"];
    let of = |process: &Path| {
        kinds.iter().filter_map(|kind| fs::read_link(process.join("ns").join(kind)).ok()).collect::<Vec<_>>()
    };
    let own = of(Path::new("/proc/self"));
    let theirs = processes.iter().flat_map(|(number, _)| of(&Path::new("/proc").join(number.to_string())));
    let theirs: BTreeSet<PathBuf> = theirs.filter(|namespace| !own.contains(namespace)).collect();
    let all = fs::read_dir("/proc").expect("there is /proc").flatten().map(|entry| entry.path());
    let inside = all.filter(|process| of(process).iter().any(|namespace| theirs.contains(namespace)));
    inside.filter_map(|process| Some((process.clone(), start_time(&process)?))).collect()
}

/// Returns whether all of these processes have exited.
pub fn are_gone(those: &BTreeSet<(PathBuf, String)>) -> bool {
    those.iter().all(|(process, start)| start_time(process).is_none_or(|start_time| start_time != *start))
}

/// Returns the start time of a process: field 22 of `stat`.
fn start_time(process: &Path) -> Option<String> {
    let stat = fs::read_to_string(process.join("stat")).ok()?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(19).map(str::to_owned)
}
