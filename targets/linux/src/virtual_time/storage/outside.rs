//! Follows the files that a node writes outside its data directory.
//!
//! Logs and generated configurations are written there too. Data differs from them in two ways: a node
//! writes it while it is ready, and reads it again after a restart.
//!
//! No power cut or disk fault tests such data, so the run warns of the files that look like it. A program is
//! one start of the node, up to its exit.

use crate::clock::read_host;
use crate::disk::outside::{DEFINITION_LABEL, NODE_LABEL, OutsideFile, holds_files, labelled, may_hold_data};
use crate::disk::{Change, Dentry, FileId, id_of};
use crate::virtual_time::containers::{Container, Mount};
use crate::virtual_time::layout::{HOME, Layout, PROJECT, RUN};
use crate::virtual_time::place_data::ASSERTIONS_FOLDER;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The data directory, the log, and the file that shows readiness, in the directory of a node.
const DATA: &str = "data";
const LOG: &str = "node.log";
const READY: &str = "ready";
/// How many files of a node are followed.
const MOST_FILES: usize = 1_000;

/// The process that writes a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    /// The first process of a machine, which writes the `files` of the definition.
    Tribunal,
    Node,
    /// A process of the node that maps the file, and so can write it at any later time.
    Mapping,
}

#[derive(Debug, Clone, Copy)]
struct Written {
    file: FileId,
    /// Whether it existed before the run.
    is_old: bool,
    /// Whether the node wrote it while it was ready.
    is_live: bool,
    /// Whether a later program of the node has read it.
    is_read_again: bool,
}

/// What one node has written outside its data directory. Paths are those that the node sees.
#[derive(Debug)]
pub struct OutsideFiles {
    node: String,
    directory: PathBuf,
    /// The real path of the definition's directory, at which the node sees it too.
    project: Option<PathBuf>,
    /// For a service of a Compose file, where it has volumes that other containers have too. A power cut
    /// reaches all its other files.
    shared_volumes: Option<Vec<PathBuf>>,
    /// The real time at which the node was first started.
    begun: SystemTime,
    is_ready: bool,
    written: BTreeMap<PathBuf, Written>,
    /// The files that Tribunal has written. Some servers rewrite their configuration.
    given: BTreeSet<PathBuf>,
    /// The files for which a write has been recorded, so that further writes can be skipped.
    known: BTreeSet<FileId>,
    /// The files that earlier programs wrote while they were ready, and that the present one has not read.
    unread: BTreeSet<FileId>,
}

/// Returns the path that a name in a directory has for the node.
fn path_of(dentry: &Dentry) -> Option<PathBuf> {
    Some(dentry.path.parent()?.read_link().ok()?.join(&dentry.name))
}

/// Returns the mount points of the volumes that lie outside the directory of the service.
fn shared_volumes(service: &Container) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for (path, (mount, _)) in &service.mounts {
        if matches!(mount, Mount::Volume(volume, _) if !volume.starts_with(&service.directory)) {
            paths.push(path.clone());
        }
    }
    paths
}

impl OutsideFiles {
    /// Creates the record of a node. `directory` is that of the node, relative to the run directory.
    pub fn new(node: &str, directory: &Path, layout: &Layout, container: Option<&Container>) -> OutsideFiles {
        let service = container.filter(|container| !container.command.is_empty());
        // The kernel gives files the time of this clock.
        let begun = Duration::from_nanos(read_host(libc::CLOCK_REALTIME_COARSE) as u64);
        OutsideFiles {
            node: node.to_owned(),
            directory: Path::new(RUN).join(directory),
            project: layout.project.clone(),
            shared_volumes: service.map(shared_volumes),
            begun: SystemTime::UNIX_EPOCH + begun,
            is_ready: false,
            written: BTreeMap::new(),
            given: BTreeSet::new(),
            known: BTreeSet::new(),
            unread: BTreeSet::new(),
        }
    }

    /// Records that the node starts.
    pub fn begin_program(&mut self) {
        self.is_ready = false;
        self.known.clear();
        let live = self.written.values().filter(|written| written.is_live);
        self.unread = live.map(|written| written.file).collect();
    }

    /// Returns whether the node is a service of a Compose file.
    pub fn is_service(&self) -> bool {
        self.shared_volumes.is_some()
    }

    /// Returns whether writes to this path are recorded: it is out of reach of power cuts, Tribunal has not
    /// written it, and it may hold data.
    fn follows(&self, path: &Path) -> bool {
        let is_outside = match &self.shared_volumes {
            Some(volumes) => volumes.iter().any(|volume| path.starts_with(volume)),
            None => {
                ![DATA, LOG, ASSERTIONS_FOLDER].iter().any(|own| path.starts_with(self.directory.join(own)))
            }
        };
        is_outside && !self.given.contains(path) && may_hold_data(&self.shown(path))
    }

    fn is_old(&self, file: &Metadata) -> bool {
        file.created().is_ok_and(|created| created < self.begun)
    }

    /// Records a write to a file that is on no disk. `link` is that of its descriptor.
    pub fn note_write(&mut self, file: FileId, link: impl FnOnce() -> PathBuf, writer: Writer) {
        if !self.known.insert(file) && writer != Writer::Mapping {
            return;
        }
        let link = link();
        let Ok(path) = link.read_link() else { return };
        let Ok(metadata) = link.metadata() else { return };
        if metadata.is_file() && metadata.nlink() > 0 && self.follows(&path) {
            self.add(path, &metadata, writer);
        }
    }

    fn add(&mut self, path: PathBuf, file: &Metadata, writer: Writer) {
        if writer == Writer::Tribunal {
            self.given.insert(path);
            return;
        }
        let is_live = self.is_ready || writer == Writer::Mapping;
        self.merge(
            path,
            Written { file: id_of(file), is_old: self.is_old(file), is_live, is_read_again: false },
        );
    }

    /// Gives a path a new file. What is known about the earlier file at that path stays.
    fn merge(&mut self, path: PathBuf, new: Written) {
        if let Some(written) = self.written.get_mut(&path) {
            written.file = new.file;
            written.is_old |= new.is_old;
            written.is_live |= new.is_live;
            written.is_read_again |= new.is_read_again;
        } else if self.written.len() < MOST_FILES {
            self.written.insert(path, new);
        }
    }

    /// Records a read. `link` is that of the file's descriptor.
    pub fn note_read(&mut self, file: FileId, link: impl FnOnce() -> PathBuf) {
        if self.unread.remove(&file)
            && let Ok(path) = link().read_link()
            && let Some(written) = self.written.get_mut(&path)
        {
            written.is_read_again |= written.is_live;
        }
    }

    /// Records a change that concerns no disk.
    pub fn note_change(&mut self, change: &Change, writer: Writer) {
        match change {
            Change::Write { file, path, range, .. } if !range.is_empty() => {
                self.note_write(id_of(file), || path.clone(), writer);
            }
            Change::Write { .. } | Change::Resize { .. } | Change::Allocate { .. } | Change::Link { .. } => {}
            // The new file may reuse the inode number of a deleted file.
            Change::Create(_) => self.known.clear(),
            Change::Remove(dentry) => {
                // Its data may live on in another file.
                if let Some(path) = path_of(dentry)
                    && self.written.get(&path).is_some_and(|written| !written.is_read_again)
                {
                    self.written.remove(&path);
                }
            }
            Change::Rename { from, to, .. } => {
                self.is_ready |= writer == Writer::Tribunal && to.name == READY;
                self.known.clear();
                self.note_rename(from, to);
            }
        }
    }

    fn note_rename(&mut self, from: &Dentry, to: &Dentry) {
        let (Some(source), Some(target)) = (path_of(from), path_of(to)) else { return };
        let Some(mut moved) = self.written.remove(&source) else { return };
        moved.is_old |= to.before.as_ref().is_some_and(|replaced| self.is_old(replaced));
        if self.follows(&target) {
            self.merge(target, moved);
        }
    }

    /// Returns a path as messages show it, which is the same on every machine if possible.
    fn shown(&self, path: &Path) -> PathBuf {
        let mut labels = vec![
            (self.directory.as_path(), NODE_LABEL),
            (self.directory.parent().unwrap_or(&self.directory), "{{ dir }}/.."),
            (Path::new(PROJECT), DEFINITION_LABEL),
            (Path::new(HOME), "$HOME"),
        ];
        if let Some(project) = &self.project
            && Layout::can_share(project)
            && !self.is_service()
        {
            labels.push((project, DEFINITION_LABEL));
        }
        labelled(path, &labels)
    }

    /// Returns whether the node has written a file while it was ready.
    pub fn may_have_data(&self) -> bool {
        self.written.values().any(|written| written.is_live)
    }

    /// Returns the paths of all files, as messages show them.
    pub fn paths(&self) -> Vec<PathBuf> {
        self.written.keys().map(|path| self.shown(path)).collect()
    }

    /// Returns the files that the run must name: those that stay for the next run, and those that are
    /// probably the node's data.
    pub fn suspects(&self, layout: &Layout) -> Vec<OutsideFile> {
        // The shared volumes of services are named before the run.
        if self.is_service() || self.written.is_empty() {
            return Vec::new();
        }
        let relative = self.directory.strip_prefix(RUN).unwrap_or(&self.directory);
        let uses_its_disk = holds_files(&layout.run.join(relative).join(DATA));

        let mut suspects = Vec::new();
        for (path, written) in &self.written {
            let shown = self.shown(path);
            // A file beside the definition outlasts the run. That is expected only in `layout.shared`.
            let stays = match (shown.strip_prefix(DEFINITION_LABEL), &self.project) {
                (Ok(below), Some(project)) => {
                    !layout.shared.iter().any(|shared| project.join(below).starts_with(shared))
                }
                _ => false,
            };
            if stays || written.is_read_again || written.is_live && !uses_its_disk {
                suspects.push(OutsideFile {
                    node: Some(self.node.clone()),
                    path: shown,
                    is_old: written.is_old,
                    is_read_again: written.is_read_again,
                });
            }
        }
        suspects
    }
}
