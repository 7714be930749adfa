//! Plans the overlayfs mounts that give a node a writable view of the host's directories. All changes go to
//! the upper directories of the overlays, the *layer*, so the host's files stay as they are.
//!
//! In a user namespace, overlayfs refuses a directory that has a mount below it, and so always refuses `/`.
//! Such a directory is imitated by a new one, in which each entry is *covered* separately: a directory in the
//! same way, a file by a read-only mount, and a symbolic link by a copy.

use super::mounts::Steps;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The directories to which servers write without being told.
const USUAL: [&str; 9] =
    ["/etc", "/opt", "/srv", "/usr/local", "/var/cache", "/var/lib", "/var/log", "/var/spool", "/var/tmp"];

/// Plans the overlays of one node.
pub struct Layer {
    mount_points: Vec<PathBuf>,
    /// The directories that the node probably uses, and all above them.
    used: BTreeSet<PathBuf>,
    overlays: usize,
}

impl Layer {
    /// `used` are paths that the node probably uses. They need not exist.
    pub fn new(used: &[PathBuf]) -> io::Result<Layer> {
        let used = used.iter().cloned().chain(USUAL.map(PathBuf::from)).chain(std::env::home_dir());
        let real =
            used.filter_map(|path| path.ancestors().find(|ancestor| ancestor.is_dir())?.canonicalize().ok());
        let used = real.flat_map(|path| path.ancestors().map(Path::to_owned).collect::<Vec<_>>()).collect();
        let mount_points = crate::proc::mounts("thread-self")?.into_iter().map(|mount| mount.at).collect();
        Ok(Layer { mount_points, used, overlays: 0 })
    }

    /// Lets the entries of the directory `source` that are `wanted` appear in `target`. Changes are kept in
    /// the directory `store`.
    pub fn cover_entries(
        &mut self,
        steps: &mut Steps,
        source: &Path,
        target: &Path,
        store: &str,
        wanted: &dyn Fn(&Path) -> bool,
    ) {
        for entry in
            fs::read_dir(source).into_iter().flatten().flatten().filter(|entry| wanted(&entry.path()))
        {
            let source = entry.path();
            let target = target.join(entry.file_name());
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => self.cover(steps, &source, &target, store),
                Ok(kind) if kind.is_file() => {
                    steps.file(&target, "");
                    steps.read_only(source, target);
                }
                // Sockets and named pipes are left out: they would lead out of the test.
                _ => {
                    if let Ok(to) = fs::read_link(source) {
                        steps.link(&target, to);
                    }
                }
            }
        }
    }

    fn cover(&mut self, steps: &mut Steps, source: &Path, target: &Path, store: &str) {
        let mut mounts = self.mount_points.iter().filter(|point| point.starts_with(source)).peekable();
        steps.directory(target, 0o755);

        if mounts.peek().is_some() && !self.used.contains(source) {
            // The directories of container engines have thousands of entries, and a remote file system may
            // not answer.
            steps.read_only(source, target);
        } else if !mounts.any(|point| point != source) {
            self.overlay(steps, source, target, store);
        } else if fs::read_dir(source).is_ok() {
            self.cover_entries(steps, source, target, store, &|_| true);
        } else {
            steps.read_only(source, target);
        }
    }

    fn overlay(&mut self, steps: &mut Steps, source: &Path, target: &Path, store: &str) {
        let upper = format!("{store}/{}", self.overlays);
        self.overlays += 1;

        // The kernel cannot copy a directory of another user into the layer, which it must before anything
        // below that changes.
        steps.directory(&upper, mode_in_layer(source));
        for path in &self.used {
            if let Ok(below) = path.strip_prefix(source) {
                steps.directory(Path::new(&upper).join(below), mode_in_layer(path));
            }
        }
        steps.overlay(source, target, &upper);
    }
}

/// Returns the mode for the copy of a directory: the original one, with all rights for the owner.
fn mode_in_layer(directory: &Path) -> u32 {
    directory.metadata().map_or(0o755, |found| found.mode() & 0o1777 | 0o700)
}
