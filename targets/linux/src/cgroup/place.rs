//! Chooses the parent of a new cgroup, so that groups of other programs are not changed.
//!
//! In version 1 any group will do. In version 2 a group has a controller only if its parent enables it for
//! its children (`cgroup.subtree_control`), and a group that does so must not contain processes. The kernel
//! enforces that for `memory`. For `cpu` it does not: it turns the group into a threaded one, so that its
//! children cannot contain processes, and leaves it so. Therefore a group is created where the controller is
//! enabled already; if there is no such parent, the controller is enabled in a group without processes, and
//! disabled again with the last group of this program there.

use super::attributes;
use super::error::CgroupError;
use super::hierarchy::{Controller, Hierarchy, is_root};
use super::members;
use super::saved_settings::write;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The extended attribute that lists the controllers that this program has enabled for the children of a
/// group.
const ENABLED: &str = "tribunal.enabled";

/// Creates a cgroup called `name` that has this controller, below the group `from` or as near to it as
/// possible, and returns its path.
///
/// # Errors
/// If there is no possible parent. Then nothing has changed.
pub fn create_group(
    hierarchy: &Hierarchy,
    controller: Controller,
    from: &Path,
    name: &str,
) -> Result<PathBuf, CgroupError> {
    let above = from.ancestors().take_while(|above| above.starts_with(&hierarchy.mount));
    let mut parents: Vec<&Path> = above.collect();
    // Prefer parents that already enable the controller. The sort is stable, so among equals the nearest
    // comes first.
    parents.sort_by_key(|parent| hierarchy.unified && !enables(parent, controller));
    let mut refusals = Vec::new();
    for parent in parents {
        let group = parent.join(name);
        match make_in(hierarchy.unified, controller, parent, &group, from) {
            Ok(()) => return Ok(group),
            Err(why) => refusals.push(why),
        }
    }

    // Prefer to report a lack of permission, which the user can fix.
    if let Some(index) = refusals.iter().position(is_denied) {
        return Err(refusals.swap_remove(index));
    }
    let why = refusals.iter().map(|why| why.to_string()).collect::<Vec<_>>().join("; ");
    Err(CgroupError::new(format!("create a cgroup for {}", controller.name()), io::Error::other(why)))
}

fn is_denied(why: &CgroupError) -> bool {
    matches!(why.source.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}

/// Returns the error for a group that cannot be a parent.
fn unsuitable(parent: &Path, why: &str) -> CgroupError {
    CgroupError::new(format!("create a cgroup in {}", parent.display()), io::Error::other(why.to_owned()))
}

/// Creates the cgroup `group` in `parent`, and marks it as a group of this program. `unified` is true for
/// cgroup version 2.
fn make_in(
    unified: bool,
    controller: Controller,
    parent: &Path,
    group: &Path,
    from: &Path,
) -> Result<(), CgroupError> {
    // The lock excludes other processes that enable or disable controllers here.
    let lock = File::open(parent).and_then(|parent| parent.lock().map(|()| parent));
    let _lock = lock.map_err(CgroupError::at("lock", parent))?;
    if unified {
        enable_for_children(controller, parent)?;
    }
    let made = fs::create_dir(group).map_err(CgroupError::at("create the cgroup", group));
    let marked = made.and_then(|()| {
        members::mark(group, from, unified).inspect_err(|_| {
            // It was created just now and is empty.
            let _removed = fs::remove_dir(group);
        })
    });
    marked.inspect_err(|_| {
        // The error to report is why there is no group.
        let _disabled = disable(parent);
    })
}

/// Makes sure that children of this group have the controller, and can contain processes.
fn enable_for_children(controller: Controller, parent: &Path) -> Result<(), CgroupError> {
    if !is_root(parent) && read(parent, "cgroup.type") != "domain" {
        return Err(unsuitable(parent, "it is a threaded group, and its children cannot contain processes"));
    }
    if enables(parent, controller) {
        return Ok(());
    }
    if !lists(parent, "cgroup.controllers", controller) {
        return Err(unsuitable(parent, &format!("it has no {} controller", controller.name())));
    }
    if !is_root(parent) && !read(parent, "cgroup.procs").is_empty() {
        let why = format!(
            "it contains processes, and so cannot enable the {} controller for its children",
            controller.name()
        );
        return Err(unsuitable(parent, &why));
    }

    // Record the change before making it, so that it can be undone even if this process is killed.
    let noted = attributes::get(parent, ENABLED).unwrap_or_default();
    attributes::set(parent, ENABLED, format!("{noted} {}", controller.name()).trim())?;
    let mut enabled = write(&parent.join("cgroup.subtree_control"), &format!("+{}", controller.name()));
    if enabled.is_ok() && !is_root(parent) && read(parent, "cgroup.type") != "domain" {
        enabled = Err(unsuitable(parent, "a process was moved there meanwhile"));
    }
    if enabled.is_err() {
        // The error to report is why it could not be enabled.
        let _disabled = disable(parent);
    }
    enabled
}

/// Disables the controllers that this program has enabled for the children of the cgroup `parent` and
/// of its ancestors. A group that still contains a cgroup of this program is skipped.
pub fn disable_controllers(parent: &Path) -> Result<(), CgroupError> {
    for group in parent.ancestors().take_while(|above| above.join("cgroup.procs").exists()) {
        if attributes::get(group, ENABLED).is_some() {
            let lock = File::open(group).and_then(|group| group.lock().map(|()| group));
            let _lock = lock.map_err(CgroupError::at("lock", group))?;
            disable(group)?;
        }
    }
    Ok(())
}

/// Like [`disable_controllers`], for one group. The caller must hold its lock.
fn disable(parent: &Path) -> Result<(), CgroupError> {
    let children = fs::read_dir(parent).into_iter().flatten().flatten();
    if children.map(|child| child.path()).any(|child| child.is_dir() && members::is_ours(&child)) {
        return Ok(());
    }
    let Some(noted) = attributes::get(parent, ENABLED) else { return Ok(()) };
    for controller in noted.split_whitespace() {
        match write(&parent.join("cgroup.subtree_control"), &format!("-{controller}")) {
            // A child enables it for its own children. The attribute stays until that is over.
            Err(why) if why.source.raw_os_error() == Some(libc::EBUSY) => return Ok(()),
            other => other?,
        }
    }
    attributes::remove(parent, ENABLED);
    Ok(())
}

/// Returns whether children of this group have the controller already. Every group can be frozen.
fn enables(group: &Path, controller: Controller) -> bool {
    controller == Controller::Freezer || lists(group, "cgroup.subtree_control", controller)
}

fn lists(group: &Path, file: &str, controller: Controller) -> bool {
    read(group, file).split_whitespace().any(|name| name == controller.name())
}

fn read(group: &Path, file: &str) -> String {
    fs::read_to_string(group.join(file)).unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates the files that a kernel would show for a group. Plain files accept every change, so this only
    /// tests the choice.
    fn group(path: &Path, kind: &str, procs: &str, subtree_control: &str) {
        fs::create_dir_all(path).unwrap();
        for (file, text) in [
            ("cgroup.type", kind),
            ("cgroup.procs", procs),
            ("cgroup.subtree_control", subtree_control),
            ("cgroup.controllers", "cpu memory pids"),
        ] {
            fs::write(path.join(file), text).unwrap();
        }
    }

    #[test]
    #[ignore = "real: needs extended attributes in the temporary directory"]
    fn in_version_2_no_controller_is_enabled_in_a_group_with_processes() {
        let place = tempfile::tempdir().unwrap();
        let mount = place.path().join("mount");
        let slice = mount.join("slice");
        let session = mount.join("slice/session");
        group(&mount, "domain", "", "memory");
        group(&slice, "domain", "", "");
        group(&session, "domain", "1\n2\n", "");
        let two = Hierarchy { unified: true, mount: mount.clone(), root: "/".into() };
        attributes::set(&slice, "tribunal.try", "").expect("the file system has extended attributes");
        let made = |controller| create_group(&two, controller, &session, "tribunal-test").unwrap();
        // Freezing needs no controller, so the group is created where the processes are.
        assert_eq!(made(Controller::Freezer), session.join("tribunal-test"));
        assert_eq!(made(Controller::Memory), mount.join("tribunal-test"), "where it is enabled already");
        assert_eq!(
            made(Controller::Cpu),
            slice.join("tribunal-test"),
            "in a group without processes, if it is enabled nowhere"
        );
        assert_eq!(read(&session, "cgroup.subtree_control"), "", "the session's group is unchanged");
        assert_eq!(read(&slice, "cgroup.subtree_control"), "+cpu", "it contained no processes");
        disable_controllers(&slice).unwrap();
        assert_eq!(read(&slice, "cgroup.subtree_control"), "+cpu", "another group still needs it");
        fs::remove_dir(slice.join("tribunal-test")).unwrap();
        disable_controllers(&slice).unwrap();
        assert_eq!(read(&slice, "cgroup.subtree_control"), "-cpu");
        disable_controllers(&slice).unwrap();
    }

    #[test]
    fn an_error_names_every_possible_parent_and_its_reason() {
        let place = tempfile::tempdir().unwrap();
        let mount = place.path().join("mount");
        let session = place.path().join("mount/session");
        group(&mount, "domain threaded", "", "");
        group(&session, "domain", "1\n", "");
        let two = Hierarchy { unified: true, mount, root: "/".into() };
        let why = create_group(&two, Controller::Cpu, &session, "tribunal-test").unwrap_err().to_string();
        assert!(
            why.contains("session: it contains processes") && why.contains("mount: it is a threaded"),
            "{why}"
        );
        assert!(!session.join("tribunal-test").exists());
    }
}
