//! The FUSE interface: passes each request of the kernel to the [`Volume`].
//!
//! The methods only translate arguments and replies. A sync that has to wait runs in its own thread, so that
//! it does not block the few threads that serve requests. Most kernels do not pass sync(2) and syncfs(2)
//! on to FUSE, so these arrive as ioctls (`whole_syncs.rs`).

use super::durability::{Event, SyncScope};
use super::kernel;
use super::mappings::{COLLECT_INTERVAL, Mappings};
use super::volume::{
    AttributeChanges, Attributes, ListedEntry, Listing, NewFileAttributes, Occupied, SyncRequest, Volume,
};
use super::whole_syncs::Control;
use crate::xattr;
use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo,
    InitFlags, IoctlFlags, KernelConfig, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyOpen, ReplyStatfs,
    ReplyWrite, ReplyXattr, Request, SecurityContext, SetAttr, TimeOrNow, WriteFlags, XattrFlags,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{fs, io, thread};

/// How the names of the extended attributes begin that a lossy disk has. Others would change who may do what
/// in the backing directory.
const USER_ATTRIBUTES: &[u8] = b"user.";

/// How long the kernel may cache names and attributes. Every change goes through this file system, and a
/// power cut invalidates the caches.
const CACHE_TIME: Duration = Duration::from_secs(10);

/// The FUSE file system of a lossy disk, which can lose unsynced data: it passes each request of the kernel
/// to a [`Volume`].
pub struct LossyFilesystem {
    volume: Arc<Volume>,
    mappings: Arc<Mappings>,
    /// The directories that are open, with their content at the time when they were opened.
    listings: Mutex<BTreeMap<u64, Listing>>,
    /// The handle that the next opened directory gets.
    opened: AtomicU64,
}

impl LossyFilesystem {
    /// Returns the file system for this volume.
    pub fn new(volume: Arc<Volume>, mappings: Arc<Mappings>) -> LossyFilesystem {
        LossyFilesystem { volume, mappings, listings: Mutex::default(), opened: AtomicU64::new(1) }
    }

    /// Syncs, at once or, if that has to wait, in a separate thread, so that other requests do not.
    fn sync(
        &self,
        request: &Request,
        scope: SyncScope,
        can_fail: bool,
        reply: impl FnOnce(Result<(), Errno>) + Send + 'static,
    ) {
        let volume = Arc::clone(&self.volume);
        let mappings = Arc::clone(&self.mappings);
        let sync = SyncRequest { scope, can_fail, caller: request.pid(), power_cuts: volume.power_cuts() };
        let waits = scope == SyncScope::Everything || volume.delays_syncs();
        if !waits {
            return run_sync(&volume, &mappings, sync, reply);
        }
        let spawned = thread::Builder::new()
            .name("sync".to_owned())
            .spawn(move || run_sync(&volume, &mappings, sync, reply));
        if let Err(error) = spawned {
            let why = format!("cannot start a thread: {error}");
            self.volume.state().failure.get_or_insert((Instant::now(), why));
        }
    }

    /// Replies with the attributes of a file that was found or created, or with the error.
    fn reply_entry(&self, request: &Request, file: io::Result<Attributes>, reply: ReplyEntry) {
        match file {
            Ok(file) => reply.entry(&CACHE_TIME, &converted(file), Generation(0)),
            Err(error) => reply.error(refusal(&self.volume, request.pid(), &error)),
        }
    }

    fn reply_empty(&self, request: &Request, result: io::Result<()>, reply: ReplyEmpty) {
        match result {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(refusal(&self.volume, request.pid(), &error)),
        }
    }

    fn sync_one(&self, request: &Request, scope: SyncScope, reply: ReplyEmpty) {
        self.sync(request, scope, true, |result| match result {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(error),
        });
    }
}

/// Executes a sync, and replies with its result.
fn run_sync(volume: &Volume, mappings: &Mappings, sync: SyncRequest, reply: impl FnOnce(Result<(), Errno>)) {
    // Before a sync of one file, the kernel has written its mappings itself.
    if sync.scope == SyncScope::Everything {
        mappings.collect();
    }
    reply(volume.sync(sync).map_err(|error| refusal(volume, sync.caller, &error)));
}

/// Returns the `errno` for the thread `caller`. An error without one is a failure of the disk itself, which
/// is reported as `EIO` after a delay.
fn refusal(volume: &Volume, caller: u32, error: &io::Error) -> Errno {
    Errno::from_i32(error.raw_os_error().unwrap_or_else(|| {
        volume.hold_failure(caller);
        libc::EIO
    }))
}

/// Returns the value of a result, or replies with its error and returns.
macro_rules! answer {
    ($self:ident, $request:ident, $result:expr, $reply:expr) => {
        match $result {
            Ok(value) => value,
            Err(error) => return $reply.error(refusal(&$self.volume, $request.pid(), &error)),
        }
    };
}

/// Converts a time of stat(2), which may be before 1970.
fn time(seconds: i64, nanoseconds: i64) -> SystemTime {
    let whole = Duration::from_secs(seconds.unsigned_abs());
    let part = Duration::from_nanos(nanoseconds.unsigned_abs());
    if seconds >= 0 { UNIX_EPOCH + whole + part } else { UNIX_EPOCH - whole + part }
}

fn saturating_u32(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn reply_to_ioctl(reply: ReplyIoctl, result: Result<(), Errno>) {
    match result {
        Ok(()) => reply.ioctl(0, &[]),
        Err(error) => reply.error(error),
    }
}

/// Returns attributes as the kernel expects them.
fn converted(Attributes { number, durable, size, links, changed }: Attributes) -> FileAttr {
    FileAttr {
        ino: INodeNo(number),
        size,
        blocks: durable.blocks().max(size.div_ceil(512)),
        atime: time(durable.atime(), durable.atime_nsec()),
        mtime: changed.unwrap_or(time(durable.mtime(), durable.mtime_nsec())),
        ctime: changed.unwrap_or(time(durable.ctime(), durable.ctime_nsec())),
        crtime: UNIX_EPOCH,
        kind: FileType::from_std(durable.file_type()).unwrap_or(FileType::RegularFile),
        perm: (durable.mode() & 0o7777) as u16,
        nlink: saturating_u32(links),
        uid: durable.uid(),
        gid: durable.gid(),
        rdev: u32::try_from(durable.rdev()).unwrap_or(0),
        blksize: 4096,
        flags: 0,
    }
}

/// Returns whether a file with these flags of open(2) can be mapped for writing.
fn is_mappable(flags: i32) -> bool {
    flags & libc::O_ACCMODE == libc::O_RDWR
}

/// Replies with extended attributes. A caller that has no `room` asks for their size.
fn reply_with(data: &[u8], room: u32, reply: ReplyXattr) {
    match data.len() as u32 {
        size if room == 0 => reply.size(size),
        size if size > room => reply.error(Errno::ERANGE),
        _ => reply.data(data),
    }
}

fn supported(attribute: &OsStr) -> io::Result<()> {
    let is_supported = attribute.as_bytes().starts_with(USER_ATTRIBUTES);
    if is_supported { Ok(()) } else { Err(io::Error::from_raw_os_error(libc::EOPNOTSUPP)) }
}

fn new_file_attributes(owner: Owner, mode: Mode) -> NewFileAttributes {
    NewFileAttributes { uid: owner.uid, gid: owner.gid, mode: mode.bits().into() }
}

/// Returns a kind of file as the bits of a mode.
fn type_bits(kind: FileType) -> u32 {
    match kind {
        FileType::NamedPipe => libc::S_IFIFO,
        FileType::CharDevice => libc::S_IFCHR,
        FileType::BlockDevice => libc::S_IFBLK,
        FileType::Directory => libc::S_IFDIR,
        FileType::RegularFile => libc::S_IFREG,
        FileType::Symlink => libc::S_IFLNK,
        FileType::Socket => libc::S_IFSOCK,
    }
}

fn moment(time: TimeOrNow) -> SystemTime {
    match time {
        TimeOrNow::SpecificTime(time) => time,
        TimeOrNow::Now => SystemTime::now(),
    }
}

impl Filesystem for LossyFilesystem {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Otherwise the kernel asks for the capabilities of a file before every write. The mount is `nosuid`.
        let _older_kernel = config.add_capabilities(InitFlags::FUSE_HANDLE_KILLPRIV_V2);
        // The parts of a large direct write must arrive in their order.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        Ok(())
    }

    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.reply_entry(request, self.volume.look_up(parent.0, name), reply);
    }

    fn forget(&self, _: &Request, number: INodeNo, times: u64) {
        self.volume.forget(number.0, times);
    }

    fn getattr(&self, request: &Request, number: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let found = answer!(self, request, self.volume.attributes(number.0), reply);
        reply.attr(&CACHE_TIME, &converted(found));
    }

    fn setattr(
        &self,
        request: &Request,
        number: INodeNo,
        new: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let changes = AttributeChanges {
            mode: new.mode.map(|mode| mode.bits().into()),
            uid: new.uid,
            gid: new.gid,
            size: new.size,
            accessed: new.atime.map(moment),
            written: new.mtime.map(moment),
        };
        let found = answer!(self, request, self.volume.change(number.0, changes), reply);
        reply.attr(&CACHE_TIME, &converted(found));
    }

    fn readlink(&self, request: &Request, number: INodeNo, reply: ReplyData) {
        let target = answer!(self, request, self.volume.target(number.0), reply);
        reply.data(&target);
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        device: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let new = new_file_attributes(owner, mode);
        let made =
            self.volume.make(parent.0, name, new, |path| kernel::make_node(path, type_bits(kind), device));
        self.reply_entry(request, made, reply);
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let new = new_file_attributes(owner, mode);
        let made = self.volume.make(parent.0, name, new, |path| fs::create_dir(path));
        self.reply_entry(request, made, reply);
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.reply_empty(request, self.volume.remove(parent.0, name), reply);
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.reply_empty(request, self.volume.remove(parent.0, name), reply);
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let new = new_file_attributes(owner, Mode::from_bits_retain(0o777));
        let made = self.volume.make(parent.0, name, new, |path| symlink(target, path));
        self.reply_entry(request, made, reply);
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let occupied = match flags.bits() {
            0 => Occupied::Replace,
            libc::RENAME_NOREPLACE => Occupied::Refuse,
            libc::RENAME_EXCHANGE => Occupied::Exchange,
            _ => return reply.error(Errno::EINVAL),
        };
        let renamed = self.volume.rename((parent.0, name), (new_parent.0, new_name), occupied);
        self.reply_empty(request, renamed, reply);
    }

    fn link(&self, request: &Request, number: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.reply_entry(request, self.volume.link(number.0, parent.0, name), reply);
    }

    fn open(&self, request: &Request, number: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        answer!(self, request, self.volume.open(number.0, is_mappable(flags.0)), reply);
        reply.opened(FileHandle(0), FopenFlags::empty());
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        OpenFlags(flags): OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let new = new_file_attributes(owner, mode);
        let made = self.volume.make(parent.0, name, new, |path| kernel::make_node(path, libc::S_IFREG, 0));
        let made = match made {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && flags & libc::O_EXCL == 0 => {
                self.volume.look_up(parent.0, name)
            }
            made => made,
        };
        let made = answer!(self, request, made, reply);
        answer!(self, request, self.volume.open(made.number, is_mappable(flags)), reply);
        reply.created(&CACHE_TIME, &converted(made), Generation(0), FileHandle(0), FopenFlags::empty());
    }

    fn read(
        &self,
        request: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let data = answer!(self, request, self.volume.read(number.0, offset, length as usize), reply);
        reply.data(&data);
    }

    fn write(
        &self,
        request: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        origin: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        // A write from the page cache comes from a memory mapping. Its data may be as old as the interval at
        // which mappings are collected.
        let event = if origin.contains(WriteFlags::FUSE_WRITE_CACHE) {
            Event::Written(COLLECT_INTERVAL)
        } else if flags.0 & libc::O_DIRECT != 0 {
            Event::WrittenDirectly
        } else {
            Event::Written(Duration::ZERO)
        };
        answer!(self, request, self.volume.write(number.0, offset, data.to_vec(), event), reply);
        reply.written(u32::try_from(data.len()).expect("the kernel writes at most a megabyte at once"));
    }

    fn flush(&self, _: &Request, number: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        self.volume.close(number.0);
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        flags: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.volume.release(number.0, is_mappable(flags.0));
        reply.ok();
    }

    fn fsync(&self, request: &Request, number: INodeNo, _: FileHandle, only_data: bool, reply: ReplyEmpty) {
        let scope = if only_data { SyncScope::Data(number.0) } else { SyncScope::File(number.0) };
        self.sync_one(request, scope, reply);
    }

    fn fsyncdir(&self, request: &Request, number: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync_one(request, SyncScope::Directory(number.0), reply);
    }

    fn ioctl(
        &self,
        request: &Request,
        _: INodeNo,
        _: FileHandle,
        _: IoctlFlags,
        command: u32,
        _: &[u8],
        _: u32,
        reply: ReplyIoctl,
    ) {
        match Control::of(command) {
            None => reply_to_ioctl(reply, Err(Errno::ENOTTY)),
            Some(Control::Probe) => reply_to_ioctl(reply, Ok(())),
            Some(Control::Intercepting) => {
                self.volume.state().sees_syncs = true;
                reply_to_ioctl(reply, Ok(()));
            }
            Some(Control::Sync) => {
                self.sync(request, SyncScope::Everything, false, |result| reply_to_ioctl(reply, result))
            }
            Some(Control::SyncFs) => {
                self.sync(request, SyncScope::Everything, true, |result| reply_to_ioctl(reply, result))
            }
        }
    }

    fn setxattr(
        &self,
        request: &Request,
        number: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _: u32,
        _: bool,
        reply: ReplyEmpty,
    ) {
        answer!(self, request, supported(name), reply);
        let set = self
            .volume
            .extended_attributes(number.0, true, |path| xattr::set(path, name, value, flags.bits()));
        self.reply_empty(request, set, reply);
    }

    fn getxattr(&self, request: &Request, number: INodeNo, name: &OsStr, room: u32, reply: ReplyXattr) {
        answer!(self, request, supported(name), reply);
        let value = self.volume.extended_attributes(number.0, false, |path| xattr::get(path, name));
        let value = answer!(self, request, value, reply);
        reply_with(&value, room, reply);
    }

    fn listxattr(&self, request: &Request, number: INodeNo, room: u32, reply: ReplyXattr) {
        let all =
            answer!(self, request, self.volume.extended_attributes(number.0, false, xattr::names), reply);
        let names = all.split_inclusive(|byte| *byte == 0).filter(|name| name.starts_with(USER_ATTRIBUTES));
        reply_with(&names.collect::<Vec<_>>().concat(), room, reply);
    }

    fn removexattr(&self, request: &Request, number: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer!(self, request, supported(name), reply);
        let removed = self.volume.extended_attributes(number.0, true, |path| xattr::remove(path, name));
        self.reply_empty(request, removed, reply);
    }

    fn fallocate(
        &self,
        request: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let zeroes = match mode.bits() & !libc::FALLOC_FL_KEEP_SIZE {
            0 => false,
            libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE => true,
            _ => return reply.error(Errno::EOPNOTSUPP),
        };
        let range = offset..offset.saturating_add(length);
        let extends = !mode.contains(FallocateFlags::FALLOC_FL_KEEP_SIZE);
        self.reply_empty(request, self.volume.allocate(number.0, range, zeroes, extends), reply);
    }

    fn opendir(&self, request: &Request, number: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let listing = answer!(self, request, self.volume.list(number.0), reply);
        let handle = self.opened.fetch_add(1, Ordering::Relaxed);
        self.listings.lock().insert(handle, listing);
        reply.opened(FileHandle(handle), FopenFlags::empty());
    }

    fn readdir(
        &self,
        _: &Request,
        number: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let listings = self.listings.lock();
        let entries = listings.get(&handle.0).map_or(&[][..], Vec::as_slice);
        let dots = [".", ".."].map(|name| (number, FileType::Directory, OsStr::new(name)));
        let rest = entries.iter().map(|ListedEntry { number, kind, name }| {
            let kind = kind.and_then(FileType::from_std).unwrap_or(FileType::RegularFile);
            (INodeNo(*number), kind, name.as_os_str())
        });
        // The offset of an entry is its position from 1. The kernel passes it back to continue after that
        // entry.
        let all = dots.into_iter().chain(rest).zip(1..).skip(usize::try_from(offset).unwrap_or(usize::MAX));
        for ((number, kind, name), next) in all {
            if reply.add(number, next, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(&self, _: &Request, _: INodeNo, handle: FileHandle, _: OpenFlags, reply: ReplyEmpty) {
        self.listings.lock().remove(&handle.0);
        reply.ok();
    }

    fn statfs(&self, request: &Request, _: INodeNo, reply: ReplyStatfs) {
        let space = answer!(self, request, self.volume.space(), reply);
        reply.statfs(
            space.f_blocks,
            space.f_bfree,
            space.f_bavail,
            space.f_files,
            space.f_ffree,
            saturating_u32(space.f_bsize),
            saturating_u32(space.f_namemax),
            saturating_u32(space.f_frsize),
        );
    }
}
