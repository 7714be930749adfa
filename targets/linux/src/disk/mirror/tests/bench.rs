//! Changes files as a traced program does.

use super::super::{Change, Dentry, FileId, Mirror, Occupied, PendingSync, id_of};
use crate::disk::durability::DiskModel;
use crate::disk::kernel;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

pub type Name = &'static str;

/// A change of files.
#[derive(Debug, Clone, Copy)]
pub enum Operation {
    /// Makes a file of this type, such as `S_IFREG`.
    Make(Name, u32),
    /// Writes a text several times, at an offset or else at the end.
    Write(Name, Option<u64>, &'static str, usize),
    Truncate(Name, u64),
    /// Allocates the blocks up to this offset.
    Allocate(Name, u64),
    Link(Name, Name),
    Remove(Name),
    Rename(Name, Name),
    Exchange(Name, Name),
}

impl Operation {
    /// Lets the kernel execute it in the directory `top`.
    pub fn execute(self, top: &Path) -> io::Result<()> {
        let open = |name| File::options().write(true).open(top.join(name));
        match self {
            Operation::Make(name, libc::S_IFDIR) => fs::create_dir(top.join(name)),
            Operation::Make(name, libc::S_IFLNK) => symlink("nowhere", top.join(name)),
            Operation::Make(name, kind) => kernel::make_node(&top.join(name), kind, 0),
            Operation::Write(name, offset, text, times) => {
                let file = open(name)?;
                let start = offset.unwrap_or(file.metadata()?.len());
                let data = text.repeat(times);
                // Page by page, because newer kernels would choose larger units by the free memory.
                let (head, tail) = data.as_bytes().split_at(data.len().min(4096 - start as usize % 4096));
                let mut pages = tail.chunks(4096).zip((start + head.len() as u64..).step_by(4096));
                file.write_all_at(head, start)?;
                pages.try_for_each(|(page, offset)| file.write_all_at(page, offset))
            }
            Operation::Truncate(name, length) => open(name)?.set_len(length),
            Operation::Allocate(name, end) => {
                #[expect(unsafe_code, reason = "fallocate(2)")]
                // SAFETY: the call has no pointers.
                let result = unsafe { libc::fallocate(open(name)?.as_raw_fd(), 0, 0, end.cast_signed()) };
                if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
            }
            Operation::Link(from, to) => fs::hard_link(top.join(from), top.join(to)),
            Operation::Remove(name) if top.join(name).is_dir() => fs::remove_dir(top.join(name)),
            Operation::Remove(name) => fs::remove_file(top.join(name)),
            Operation::Rename(from, to) => fs::rename(top.join(from), top.join(to)),
            Operation::Exchange(one, other) => kernel::exchange(&top.join(one), &top.join(other)),
        }
    }

    /// Returns what it is going to do in the directory `top`.
    fn change(self, top: &Path) -> io::Result<Change> {
        let file = |name| top.join(name).symlink_metadata();
        let dentry = |name| {
            let path = top.join(name);
            let handle = File::open(path.parent().unwrap())?;
            let directory = id_of(&handle.metadata()?);
            let name = path.file_name().unwrap().to_owned();
            io::Result::Ok(Dentry {
                directory,
                name,
                before: path.symlink_metadata().ok(),
                path,
                _handle: handle,
            })
        };

        Ok(match self {
            Operation::Make(name, _) => Change::Create(dentry(name)?),
            Operation::Write(name, offset, text, times) => {
                let start = offset.unwrap_or(file(name)?.len());
                let range = start..start + (text.len() * times) as u64;
                Change::Write { file: file(name)?, path: top.join(name), range, is_direct: false }
            }
            Operation::Truncate(name, length) => Change::Resize { file: file(name)?, length },
            Operation::Allocate(name, end) => {
                Change::Allocate { file: file(name)?, range: 0..end, zeroes: false, extends: true }
            }
            Operation::Link(from, to) => Change::Link { file: file(from)?, to: dentry(to)? },
            Operation::Remove(name) => Change::Remove(dentry(name)?),
            Operation::Rename(from, to) => {
                Change::Rename { from: dentry(from)?, to: dentry(to)?, occupied: Occupied::Replace }
            }
            Operation::Exchange(from, to) => {
                Change::Rename { from: dentry(from)?, to: dentry(to)?, occupied: Occupied::Exchange }
            }
        })
    }
}

/// A directory with its mirror.
pub struct Bench {
    pub mirror: Mirror,
    pub data: PathBuf,
    _top: TempDir,
}

impl Bench {
    /// Returns a disk on which these operations are durable.
    pub fn new(model: DiskModel, before: &[Operation]) -> Bench {
        let top = TempDir::new().unwrap();
        let data = top.path().join("data");
        fs::create_dir(&data).unwrap();
        for operation in before.iter() {
            operation.execute(&data).unwrap();
        }

        let mut mirror = Mirror::new(&data).unwrap();
        mirror.set_model(model).unwrap();
        Bench { mirror, data, _top: top }
    }

    /// Executes and repeats an operation. Returns whether the kernel has accepted it.
    pub fn attempt(&mut self, operation: Operation) -> bool {
        let Ok(change) = operation.change(&self.data) else { return false };
        assert_eq!(self.mirror.refusal(&change), None);
        if operation.execute(&self.data).is_err() {
            return false;
        }

        self.mirror.repeat(&change).unwrap();
        if let Change::Write { file, .. } | Change::Resize { file, .. } | Change::Allocate { file, .. } =
            &change
        {
            self.mirror.close(id_of(file));
        }
        true
    }

    pub fn run(&mut self, operations: &[Operation]) {
        for operation in operations.iter() {
            assert!(self.attempt(*operation), "{operation:?}");
        }
    }

    pub fn id(&self, name: &str) -> FileId {
        id_of(&self.data.join(name).symlink_metadata().unwrap())
    }

    pub fn begin_sync(&mut self, name: &str) -> PendingSync {
        self.mirror.begin_sync(Some(self.id(name)), false).unwrap()
    }

    /// Cuts the power, and returns the text of a file.
    pub fn after_cut(&mut self, name: &str) -> Option<String> {
        self.mirror.cut_power(None).unwrap();
        fs::read_to_string(self.data.join(name)).ok()
    }
}
