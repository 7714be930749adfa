//! Lets a power cut also affect the files that a container writes to its overlayfs layers.
//!
//! A *twin* is the file in the simulated volume that tracks which data of a real file is durable (`mod.rs`).
//!
//! overlayfs changes names and copies files without any traced call. So names in layers are durable at once,
//! and a file gets a twin (is *adopted*) only when it is written. A file that loses its twin (is *released*)
//! keeps all its data, as if the kernel had just written it back.

use super::copies::copy_contents;
use super::{Change, FileId, Mirror, NewFileAttributes, ROOT, SyncScope, Twin, id_of};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The prefix of the names of these twins. They lie in the root of the volume, where no ordinary file
/// corresponds to them.
const PREFIX: &str = "(layer) ";
/// How many files of layers have twins at a time. Each needs two descriptors.
const MAX_FILES: usize = 256;

#[derive(Debug, Default)]
pub struct Layers {
    files: BTreeMap<FileId, Adopted>,
    /// The files that programs have mapped, and so can change unseen.
    mapped: BTreeSet<FileId>,
    /// How many files were ever adopted.
    count: u64,
}

/// A file of a layer that has a twin.
#[derive(Debug)]
struct Adopted {
    number: u64,
    name: OsString,
    /// Its position in the order of adoption. The oldest file is released first.
    order: u64,
    file: File,
    durable: File,
}

impl Layers {
    pub fn is_twin(&self, name: &OsStr) -> bool {
        self.count > 0 && name.as_encoded_bytes().starts_with(PREFIX.as_bytes())
    }

    /// Gives the files whose twins have these numbers their durable contents, and forgets all.
    pub fn restore(&mut self, changed: &BTreeSet<u64>) -> io::Result<()> {
        let all = std::mem::take(&mut self.files).into_values();
        for adopted in all.filter(|adopted| changed.contains(&adopted.number)) {
            copy_contents(&adopted.durable, &adopted.file)?;
        }
        Ok(())
    }
}

impl Mirror {
    /// Creates the twin of a file in a layer, before the file is written. `link` is the symbolic link of its
    /// descriptor in `/proc`. Deleted and mapped files are skipped, as are files that their owner cannot both
    /// read and write.
    pub fn adopt_of_layer(&mut self, link: &Path) -> io::Result<()> {
        let found = link.metadata()?;
        if found.nlink() == 0 || found.mode() & 0o600 != 0o600 || self.layers.mapped.contains(&id_of(&found))
        {
            return Ok(());
        }
        if self.layers.files.len() >= MAX_FILES {
            let oldest = self.layers.files.iter().min_by_key(|(_, adopted)| adopted.order);
            if let Some((&file, _)) = oldest {
                self.release(file)?;
            }
        }

        self.layers.count += 1;
        let order = self.layers.count;
        let path = link.read_link()?;
        let name = OsString::from(format!(
            "{PREFIX}{:.50} {order}",
            path.file_name().unwrap_or_default().to_string_lossy()
        ));
        let attributes = NewFileAttributes { uid: found.uid(), gid: found.gid(), mode: found.mode() };
        let number = self.volume.make(ROOT, &name, attributes, |twin| File::create(twin).map(drop))?.number;

        let file = File::options().read(true).write(true).open(link)?;
        let durable = self.volume.state().inodes.open(number)?.try_clone()?;
        copy_contents(&file, &durable)?;
        self.twins.insert(id_of(&found), Twin { number, is_directory: false });
        self.layers.files.insert(id_of(&found), Adopted { number, name, order, file, durable });
        self.commit_names()
    }

    fn commit_names(&mut self) -> io::Result<()> {
        self.volume.state().guarded(|state| {
            state.begin_sync(SyncScope::Directory(ROOT)).and_then(|sync| state.finish_sync(sync))
        })
    }

    /// Takes the twins from the files of layers whose names are about to change.
    pub fn release_renamed(&mut self, change: &Change) -> io::Result<()> {
        let files = match change {
            Change::Link { file, .. } => [Some(file), None],
            Change::Remove(dentry) => [dentry.before.as_ref(), None],
            Change::Rename { from, to, .. } => [from.before.as_ref(), to.before.as_ref()],
            _ => return Ok(()),
        };
        for file in files.into_iter().flatten() {
            self.release(id_of(file))?;
        }
        Ok(())
    }

    /// Takes the twin from a file of a layer for good, because a program maps it.
    pub fn release_mapped(&mut self, file: FileId) -> io::Result<()> {
        self.layers.mapped.insert(file);
        self.release(file)
    }

    /// Releases all files, because the layers are mounted again, and their files then get other ids.
    pub fn release_layers(&mut self) -> io::Result<()> {
        self.layers.mapped.clear();
        let in_order: BTreeMap<_, _> =
            self.layers.files.iter().map(|(file, adopted)| (adopted.order, *file)).collect();
        for file in in_order.into_values() {
            self.release(file)?;
        }
        Ok(())
    }

    fn release(&mut self, file: FileId) -> io::Result<()> {
        let Some(Adopted { name, .. }) = self.layers.files.remove(&file) else { return Ok(()) };
        self.volume.remove(ROOT, &name)?;
        self.forget(file);
        self.commit_names()
    }
}
