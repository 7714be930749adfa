//! Makes the ordinary files equal to the durable ones after a power cut. Attributes are durable at once, so
//! each file keeps those that it had last.
//!
//! The *ordinary* files are those that programs see, and their *twins* in the volume hold the durable state.
//! The restoration has four passes:
//!
//! 1. `list_durable` lists the durable tree.
//! 2. `prune` removes the ordinary names that are not in that tree.
//! 3. `complete` creates the missing names, and copies the contents of the files that have changed.
//! 4. The saved attributes are put back.

use super::copies::{SavedAttributes, copy_contents, make_like};
use super::{FileId, Mirror, Twin, id_of};
use crate::disk::handle::Handle;
use crate::disk::inodes::ROOT;
use crate::disk::volume::ListedEntry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The progress of a restoration. Files are named by the numbers of their twins, and paths are relative to
/// the disk.
pub struct Restoration<'m> {
    mirror: &'m Mirror,
    /// The durable files, in which each directory comes before its entries.
    durable: BTreeMap<PathBuf, (u64, Metadata)>,
    /// The files that need their durable contents.
    changed: BTreeSet<u64>,
    /// The attributes of the files that may lose them.
    attributes: BTreeMap<u64, SavedAttributes>,
    /// A path of each ordinary file that stays or is made.
    paths: BTreeMap<u64, PathBuf>,
}

impl Restoration<'_> {
    /// Restores the files, and returns their twins. `changed` had unsynced data, and `attributes` are those
    /// of deleted files.
    pub fn run(
        mirror: &Mirror,
        changed: BTreeSet<u64>,
        attributes: BTreeMap<u64, SavedAttributes>,
    ) -> io::Result<BTreeMap<FileId, Twin>> {
        let durable = BTreeMap::from([(PathBuf::new(), (ROOT, mirror.durable.metadata()?))]);
        let mut restoration = Restoration { mirror, durable, changed, attributes, paths: BTreeMap::new() };
        restoration.list_durable(ROOT, Path::new(""))?;
        restoration.prune(Path::new(""), true)?;
        let twins = restoration.complete()?;

        // Attributes are restored last, and children before parents: a new entry changes the time of its
        // directory, and needs write permission there.
        for (path, (number, _)) in restoration.durable.iter().rev() {
            if let Some(attributes) = restoration.attributes.remove(number) {
                attributes.give_to(&mirror.ordinary.join(path))?;
            }
        }
        Ok(twins)
    }

    fn list_durable(&mut self, directory: u64, path: &Path) -> io::Result<()> {
        for ListedEntry { name, .. } in self.mirror.volume.list(directory)? {
            if directory == ROOT && self.mirror.layers.is_twin(&name) {
                continue;
            }
            let twin = self.mirror.volume.look_up(directory, &name)?;
            let path = path.join(name);
            if twin.durable.is_dir() {
                self.list_durable(twin.number, &path)?;
            }
            self.durable.insert(path, (twin.number, twin.durable));
        }
        Ok(())
    }

    /// Removes the ordinary names at and below `path` that are not durable, or that belong to another file
    /// there.
    fn prune(&mut self, path: &Path, parent_stays: bool) -> io::Result<()> {
        let ordinary = self.mirror.ordinary.join(path);
        let metadata = fs::symlink_metadata(&ordinary)?;
        let number = self.mirror.number(id_of(&metadata));
        let stays = parent_stays && number == self.durable.get(path).map(|(number, _)| *number);

        match number {
            None if stays => return Ok(()),
            Some(number) if !stays || metadata.is_dir() || self.changed.contains(&number) => {
                self.attributes.insert(number, SavedAttributes::of(&ordinary, &metadata));
            }
            // The file stays untouched. Drop any outdated attributes that an attempt to delete it has saved.
            Some(number) => {
                self.attributes.remove(&number);
            }
            None => {}
        }

        if metadata.is_dir() {
            fs::set_permissions(&ordinary, Permissions::from_mode(metadata.mode() | 0o700))?;
            for entry in fs::read_dir(&ordinary)? {
                self.prune(&path.join(entry?.file_name()), stays)?;
            }
        }
        if stays && let Some(number) = number {
            self.paths.insert(number, path.to_owned());
        } else if metadata.is_dir() {
            fs::remove_dir(ordinary)?;
        } else {
            fs::remove_file(ordinary)?;
        }
        Ok(())
    }

    /// Adds the durable names that are missing, and gives files their durable contents. Returns the twins of
    /// all files.
    fn complete(&mut self) -> io::Result<BTreeMap<FileId, Twin>> {
        let mut twins = BTreeMap::new();
        for (path, (number, metadata)) in &self.durable {
            let ordinary = self.mirror.ordinary.join(path);
            let durable = self.mirror.durable.join(path);
            match self.paths.get(number) {
                Some(other) if other == path || fs::symlink_metadata(&ordinary).is_ok() => {}
                Some(other) => fs::hard_link(self.mirror.ordinary.join(other), &ordinary)?,
                None => {
                    make_like(&durable, metadata, &ordinary)?;
                    self.attributes.entry(*number).or_insert_with(|| SavedAttributes::of(&durable, metadata));
                    self.paths.insert(*number, path.clone());
                    self.changed.insert(*number);
                }
            }

            if metadata.is_file() && self.changed.remove(number) {
                copy_contents(&File::open(durable)?, &Handle::of(&ordinary)?.open()?)?;
            }
            let twin = Twin { number: *number, is_directory: metadata.is_dir() };
            twins.insert(id_of(&fs::symlink_metadata(ordinary)?), twin);
        }
        Ok(twins)
    }
}
