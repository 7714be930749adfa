//! Moving processes into a cgroup of this program, and back to their original groups.
//!
//! The original groups are stored in an extended attribute of the new cgroup, not in memory. So another
//! process can move the members back and remove the group if this process is killed.

use super::attributes;
use super::error::CgroupError;
use super::hierarchy::{Controller, Hierarchy, is_root, thaw_all};
use super::place;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The extended attribute that names the original groups of the processes. Only groups of this program have
/// it.
const ORIGINS: &str = "tribunal.origins";
/// How long the last processes of a group may take to end, or to leave it.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The original groups of the processes in a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Origins {
    /// The group of most of them, which also applies to processes that were started in the group.
    most: PathBuf,
    /// The groups of the others, by pid.
    others: BTreeMap<u32, PathBuf>,
}

impl Origins {
    /// Parses the attribute: the first line is the group of most processes; each other line is a pid and its
    /// group.
    fn parse(note: &str) -> Origins {
        let mut lines = note.lines();
        let most = PathBuf::from(lines.next().unwrap_or_default());
        let others = lines.filter_map(|line| {
            let (pid, group) = line.split_once(' ')?;
            Some((pid.parse().ok()?, PathBuf::from(group)))
        });
        Origins { most, others: others.collect() }
    }

    /// Returns the text of the attribute, as `parse` reads it.
    fn note(&self) -> String {
        let others = self.others.iter().map(|(pid, group)| format!("\n{pid} {}", group.display()));
        self.most.display().to_string() + &others.collect::<String>()
    }

    fn of(group: &Path) -> Option<Origins> {
        attributes::get(group, ORIGINS).map(|note| Origins::parse(&note))
    }

    /// Writes the attribute to `group`. In version 1 a failure is ignored, because the processes can always
    /// be moved to the parent group there.
    fn keep(&self, group: &Path, unified: bool) -> Result<(), CgroupError> {
        attributes::set(group, ORIGINS, &self.note()).or_else(|why| if unified { Err(why) } else { Ok(()) })
    }
}

/// Marks a new cgroup as one of this program, and records `from` as the group to which its processes
/// are moved back when it is removed. `unified` is true for cgroups of version 2.
pub fn mark(group: &Path, from: &Path, unified: bool) -> Result<(), CgroupError> {
    Origins { most: from.to_owned(), others: BTreeMap::new() }.keep(group, unified)
}

/// Returns whether this program, perhaps an earlier process of it, has created the cgroup at this
/// path. For a group of version 1 this may be false even then, because not every kernel lets this program
/// mark such a group.
pub fn is_ours(group: &Path) -> bool {
    attributes::get(group, ORIGINS).is_some()
}

/// Moves the processes with these pids to `group`, a cgroup that this program has created for
/// `controller`, and records their original groups. Processes that have ended meanwhile are skipped.
pub fn enter(
    hierarchy: &Hierarchy,
    controller: Controller,
    group: &Path,
    pids: &[u32],
) -> Result<(), CgroupError> {
    let mut moving = Vec::new();
    for pid in pids {
        match hierarchy.group_of(*pid, controller) {
            Ok(there) if there == group => {}
            Ok(origin) => moving.push((*pid, origin)),
            Err(why) if why.is_gone() => {}
            Err(why) => return Err(why),
        }
    }
    let mut origins = Origins::of(group).unwrap_or_default();
    let others = moving.iter().filter(|(_, origin)| *origin != origins.most).cloned().collect::<Vec<_>>();
    if !others.is_empty() {
        origins.others.extend(others);
        origins.keep(group, hierarchy.unified)?;
    }
    for (pid, _) in moving {
        if let Err(why) = put(pid, group)
            && why.raw_os_error() != Some(libc::ESRCH)
        {
            let doing = format!("move process {pid} to the cgroup {}", group.display());
            return Err(CgroupError::new(doing, why));
        }
    }
    Ok(())
}

/// Removes the cgroup at this path, which this program has created. Processes that are still in it are
/// thawed and moved back to their original groups.
///
/// # Errors
/// If it cannot be removed.
pub fn remove_group(group: &Path) -> Result<(), CgroupError> {
    match empty_and_remove(group) {
        // An earlier attempt may have removed it, but not disabled the controllers.
        Err(why) if why.is_gone() => {}
        removed => removed?,
    }
    match group.parent() {
        Some(parent) => place::disable_controllers(parent),
        None => Ok(()),
    }
}

fn empty_and_remove(group: &Path) -> Result<(), CgroupError> {
    thaw_all(group)?;
    let origins = Origins::of(group).unwrap_or_default();
    let procs = group.join("cgroup.procs");
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    loop {
        let members = fs::read_to_string(&procs).map_err(CgroupError::at("read", &procs))?;
        // Zero stands for a process outside of this PID namespace; if it were written back, it would mean
        // this process.
        for pid in members.lines().filter_map(|pid| pid.parse().ok()).filter(|pid| *pid != 0) {
            send_back(pid, &origins, group);
        }
        match fs::remove_dir(group) {
            // A process that is exiting is no longer listed, but keeps the group busy until it has ended.
            Err(why) if why.raw_os_error() == Some(libc::EBUSY) && Instant::now() < deadline => {
                sleep(Duration::from_millis(2));
            }
            removed => return removed.map_err(CgroupError::at("remove", group)),
        }
    }
}

/// Moves a process to the first of these groups that accepts it: its original group, that of most processes,
/// one above the group. If none does, the group cannot be removed, and that is reported.
fn send_back(pid: u32, origins: &Origins, group: &Path) {
    let original = origins.others.get(&pid).into_iter().chain([&origins.most]).map(PathBuf::as_path);
    let above = group.ancestors().skip(1).take_while(|above| above.join("cgroup.procs").exists());
    for candidate in original.chain(above) {
        if takes_processes(candidate) && put(pid, candidate).is_ok() {
            return;
        }
    }
}

fn put(pid: u32, group: &Path) -> io::Result<()> {
    // The file is never created: a group that was removed must not reappear as an ordinary file.
    let mut procs = fs::OpenOptions::new().write(true).open(group.join("cgroup.procs"))?;
    io::Write::write_all(&mut procs, pid.to_string().as_bytes())
}

/// Returns whether this group may contain processes. In version 2 it may not if it enables controllers for
/// its children: if that is only `cpu`, the kernel would accept the processes and turn the group into a
/// threaded one.
fn takes_processes(group: &Path) -> bool {
    let handed_down = fs::read_to_string(group.join("cgroup.subtree_control")).unwrap_or_default();
    handed_down.trim().is_empty() || is_root(group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_original_group_of_each_process_is_recorded() {
        let most = PathBuf::from("/sys/fs/cgroup/user.slice/session 1.scope");
        let others = BTreeMap::from([(7, PathBuf::from("/a b")), (8, PathBuf::from("/c"))]);
        for origins in [Origins { most: most.clone(), others }, Origins { most, others: BTreeMap::new() }] {
            assert_eq!(Origins::parse(&origins.note()), origins);
        }
    }

    #[test]
    fn processes_are_moved_only_to_groups_that_may_contain_them() {
        let place = tempfile::tempdir().unwrap();
        let leaf = place.path().join("leaf");
        let slice = place.path().join("slice");
        for group in [&leaf, &slice] {
            fs::create_dir(group).unwrap();
            fs::write(group.join("cgroup.type"), "domain\n").unwrap();
        }
        fs::write(leaf.join("cgroup.subtree_control"), "\n").unwrap();
        fs::write(slice.join("cgroup.subtree_control"), "cpu\n").unwrap();
        assert!(takes_processes(&leaf) && !takes_processes(&slice));
        fs::remove_file(slice.join("cgroup.type")).unwrap();
        assert!(takes_processes(&slice), "only the root has no type, and it accepts every process");
    }
}
