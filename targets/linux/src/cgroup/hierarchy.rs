//! Finding the cgroups of processes, in versions 1 and 2.
//!
//! Version 1 has several hierarchies, each mounted with some controllers. Version 2 has one, the *unified*
//! hierarchy. `/proc/self/mountinfo` shows where they are mounted, and `/proc/PID/cgroup` shows the group of
//! a process in each of them.

use super::error::CgroupError;
use crate::proc::{self, Mount};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// A controller of cgroups (cgroups(7)): the part of the kernel that enforces one kind of limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Controller {
    /// Limits CPU time.
    Cpu,
    /// Limits memory.
    Memory,
    /// Stops all processes of a group.
    Freezer,
}

impl Controller {
    /// Returns the kernel's name of this controller, such as `cpu`.
    pub fn name(self) -> &'static str {
        match self {
            Controller::Cpu => "cpu",
            Controller::Memory => "memory",
            Controller::Freezer => "freezer",
        }
    }
}

/// A mounted hierarchy of cgroups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hierarchy {
    /// Whether this is the hierarchy of cgroups version 2; otherwise it is one of version 1.
    pub unified: bool,
    /// The mount point.
    pub mount: PathBuf,
    /// The cgroup that the mount point shows, as a path in the hierarchy; in a container it need not
    /// be `/`.
    pub(super) root: PathBuf,
}

impl Hierarchy {
    /// Returns the mounted hierarchy that has this controller.
    ///
    /// # Errors
    /// If there is none.
    pub fn with(controller: Controller) -> Result<Hierarchy, CgroupError> {
        let mounts =
            proc::mounts("self").map_err(|why| CgroupError::new("read /proc/self/mountinfo", why))?;
        choose(&mounts, controller, |mount| offers(mount, controller)).ok_or_else(|| {
            let why = io::Error::new(io::ErrorKind::NotFound, "no mounted hierarchy has this controller");
            CgroupError::new(format!("find cgroups for {}", controller.name()), why)
        })
    }

    /// Returns the path of the cgroup that contains the process `pid` in this hierarchy, which must be
    /// that of `controller`.
    ///
    /// # Errors
    /// If there is no such process, or its group is not below the mount point.
    pub fn group_of(&self, pid: u32, controller: Controller) -> Result<PathBuf, CgroupError> {
        let doing = format!("find the cgroup of process {pid}");
        let path = format!("/proc/{pid}/cgroup");
        let lines = fs::read_to_string(path).map_err(|why| CgroupError::new(&doing, why))?;
        let group = group(&lines, self.unified, controller).and_then(|group| self.below(&group));
        group.ok_or_else(|| {
            CgroupError::new(doing, io::Error::other("it is outside of the mounted hierarchy"))
        })
    }

    /// Converts the path of a cgroup in the hierarchy to its directory; `None` if the mount does not show it.
    fn below(&self, group: &str) -> Option<PathBuf> {
        let inside = Path::new(group).strip_prefix(&self.root).ok()?;
        // The process is outside of this process's cgroup namespace.
        if group.starts_with("/..") { None } else { Some(self.mount.join(inside)) }
    }
}

/// Returns whether the hierarchy of version 2 at this mount point has a controller.
fn offers(mount: &Path, controller: Controller) -> bool {
    let controllers = fs::read_to_string(mount.join("cgroup.controllers")).unwrap_or_default();
    controllers.split_whitespace().any(|name| name == controller.name())
}

/// Returns the hierarchy among `mounts` that has this controller; `None` if there is none. `has` checks
/// whether the hierarchy of version 2 at a mount point has the controller. Hierarchies of version 1 come
/// first: if one has the controller, that of version 2 lacks it.
pub(super) fn choose(
    mounts: &[Mount],
    controller: Controller,
    has: impl Fn(&Path) -> bool,
) -> Option<Hierarchy> {
    let of_version_1 = mounts.iter().find(|mount| {
        mount.file_system == "cgroup" && mount.options.iter().any(|option| option == controller.name())
    });
    if let Some(mount) = of_version_1 {
        return hierarchy_of(mount);
    }

    // Version 2 can freeze groups without a controller.
    let mut hierarchies = mounts.iter().filter_map(hierarchy_of);
    hierarchies
        .find(|hierarchy| hierarchy.unified && (controller == Controller::Freezer || has(&hierarchy.mount)))
}

/// Returns the hierarchy that a mount shows; `None` for other file systems.
fn hierarchy_of(mount: &Mount) -> Option<Hierarchy> {
    let unified = match mount.file_system.as_str() {
        "cgroup" => false,
        "cgroup2" => true,
        _ => return None,
    };
    Some(Hierarchy { unified, mount: mount.at.clone(), root: mount.root.clone() })
}

/// Returns the group for this controller in the lines of `/proc/PID/cgroup`.
fn group(lines: &str, unified: bool, controller: Controller) -> Option<String> {
    lines.lines().find_map(|line| {
        let (_, rest) = line.split_once(':')?;
        let (controllers, group) = rest.split_once(':')?;
        let ours = if unified {
            controllers.is_empty()
        } else {
            controllers.split(',').any(|name| name == controller.name())
        };
        if ours { Some(group.to_owned()) } else { None }
    })
}

/// Returns the path of every cgroup with a name that begins with this prefix, in every mounted
/// hierarchy: so the groups that a killed process has left can be found.
pub fn find(prefix: &str) -> Vec<PathBuf> {
    let mounts = proc::mounts("self").unwrap_or_default();
    find_below(mounts.iter().filter_map(hierarchy_of).map(|hierarchy| hierarchy.mount).collect(), prefix)
}

/// Returns the path of every cgroup below these with a name that begins with this prefix.
fn find_below(mut open: Vec<PathBuf>, prefix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    while let Some(group) = open.pop() {
        for entry in fs::read_dir(group).into_iter().flatten().flatten() {
            if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                continue;
            }
            if entry.file_name().to_str().is_some_and(|name| name.starts_with(prefix)) {
                found.push(entry.path());
            }
            // A service may have the same prefix, and contain the groups of a run.
            open.push(entry.path());
        }
    }
    found.sort();
    found.dedup();
    found
}

/// Thaws the cgroup of the process `pid`, if it is frozen, so that the process can be killed: with
/// version 1 of cgroups, a frozen process cannot.
///
/// # Errors
/// If its group cannot be found or thawed.
pub fn thaw(pid: u32) -> Result<(), CgroupError> {
    thaw_all(&Hierarchy::with(Controller::Freezer)?.group_of(pid, Controller::Freezer)?)
}

/// Thaws all processes of the cgroup at this path, in version 1 or 2. The root group cannot be frozen
/// and stays as it is.
pub(super) fn thaw_all(group: &Path) -> Result<(), CgroupError> {
    for (file, thawed) in [("freezer.state", "THAWED"), ("cgroup.freeze", "0")] {
        let file = group.join(file);
        if file.exists() {
            fs::write(&file, thawed).map_err(CgroupError::at("write", &file))?;
        }
    }
    Ok(())
}

/// Returns whether this is the path of the root cgroup of version 2, the only group there without a
/// file `cgroup.type`. Also true for every group of version 1, because none has that file.
pub(super) fn is_root(group: &Path) -> bool {
    !group.join("cgroup.type").exists()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "31 23 0:28 / /sys/fs/cgroup rw - tmpfs tmpfs rw\n\
        32 31 0:29 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
        35 31 0:32 /docker/4711 /sys/fs/cgroup/memory rw,nosuid shared:9 - cgroup cgroup rw,memory\n\
        41 31 0:38 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
    const TWO: &str = "31 23 0:28 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n";

    fn parsed(table: &str) -> Vec<Mount> {
        proc::parse_mounts(table.as_bytes()).unwrap()
    }

    #[test]
    fn controllers_are_found_in_either_version() {
        let found = |mounts, controller, has: bool| {
            let hierarchy: Hierarchy = choose(&parsed(mounts), controller, |_| has)?;
            Some((hierarchy.unified, hierarchy.mount.display().to_string()))
        };
        let at = |unified, mount: &str| Some((unified, mount.to_owned()));
        assert_eq!(found(ONE, Controller::Cpu, false), at(false, "/sys/fs/cgroup/cpu,cpuacct"));
        assert_eq!(found(ONE, Controller::Freezer, false), at(true, "/sys/fs/cgroup/unified"));
        assert_eq!(found(TWO, Controller::Memory, true), at(true, "/sys/fs/cgroup"));
        assert_eq!(found(TWO, Controller::Memory, false), None);
        assert_eq!(found("", Controller::Freezer, true), None);
    }

    #[test]
    fn groups_are_found_within_others_with_the_same_prefix() {
        let mount = tempfile::tempdir().unwrap();
        let service = mount.path().join("system.slice/tribunal.service");
        let group = service.join("tribunal-1-2-3-n1");
        fs::create_dir_all(&group).unwrap();
        assert_eq!(find_below(vec![mount.path().to_owned()], "tribunal"), [service, group]);
    }

    #[test]
    fn the_group_of_a_process_is_found_below_the_mount_point() {
        let lines = "8:memory:/docker/4711/a b\n2:cpu,cpuacct:/x\n0::/y/z\n";
        assert_eq!(group(lines, false, Controller::Cpu), Some("/x".to_owned()));
        assert_eq!(group(lines, true, Controller::Cpu), Some("/y/z".to_owned()));
        assert_eq!(group(lines, false, Controller::Freezer), None);
        let memory = choose(&parsed(ONE), Controller::Memory, |_| false).unwrap();
        assert_eq!(memory.below("/docker/4711/a b"), Some(PathBuf::from("/sys/fs/cgroup/memory/a b")));
        assert_eq!(memory.below("/docker/4712"), None);
        let cpu = choose(&parsed(ONE), Controller::Cpu, |_| false).unwrap();
        assert_eq!(cpu.below("/../other"), None, "outside of this process's cgroup namespace");
    }
}
