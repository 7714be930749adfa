//! Follows what a `setup` command reads and changes while it is *rehearsed*: run alone, so that its files can
//! be cached.
//!
//! The table of system calls lists the [`Subject`]s of each call. [`Footprint::admits`] records their paths
//! before the call is made. It refuses a call whose effect a copy of the node's files could not repeat, such
//! as a connection to another machine or a write to a shared directory. That ends the rehearsal.

use super::archive::below;
use crate::virtual_time::layout::{HOME, Layout, RUN};
use crate::virtual_time::trace::system_call::SystemCall;
use crate::virtual_time::trace::tracee::Tracee;
use crate::virtual_time::trace::view::OWN;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

/// How many links a path may pass through, as on Linux.
const MOST_LINKS: u32 = 40;
/// A setup that misses the same shared file so often is waiting for another node.
const MOST_MISSES: u32 = 50;

/// What a call does with a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    Read,
    List,
    /// It fails if the file exists.
    Create,
    Change,
    /// The argument with this index has the flags of open(2).
    Open(usize),
}

impl Use {
    /// Turns [`Use::Open`] into a read or a change, by the flags among the arguments of its call.
    fn resolve(self, arguments: &[u64; 6]) -> Use {
        const CHANGING: i32 = libc::O_ACCMODE | libc::O_CREAT | libc::O_TRUNC;
        match self {
            Use::Open(flags) if arguments[flags] as i32 & CHANGING == 0 => Use::Read,
            Use::Open(_) => Use::Change,
            other => other,
        }
    }
}

/// What a call affects. The numbers are indices of arguments.
#[derive(Clone, Copy)]
pub enum Subject {
    /// A path.
    Named(usize, Use),
    /// A descriptor of a directory, with a path in the next argument.
    At(usize, Use),
    /// The file of the descriptor in the first argument.
    Descriptor(Use),
    /// A socket address, with its length in the next argument.
    Address(usize, Use),
    /// The socket address in the `msghdr` of the second argument.
    Message,
    /// A System V object, which the flags in this argument may create.
    NewObject(usize),
    /// A System V object, which the command in this argument may remove.
    Object(usize),
    /// Something that no copy of files repeats.
    Other,
}

/// What a setup has used so far. All paths are those on its node, without links.
#[derive(Debug, Default)]
pub struct Footprint {
    /// Each path that the setup has used, and whether it has listed that directory.
    pub named: BTreeMap<PathBuf, bool>,
    pub changed: BTreeSet<PathBuf>,
    /// How many more System V objects it has created than removed.
    pub objects: i64,
    /// The directory of the node.
    own: PathBuf,
    /// The directories that other nodes see too.
    shared: Vec<PathBuf>,
    /// How often each shared path was looked up in vain.
    misses: BTreeMap<PathBuf, u32>,
    /// Paths that are known to be directories, which saves most lookups.
    directories: BTreeSet<PathBuf>,
}

impl Footprint {
    pub fn new(own: PathBuf, layout: &Layout) -> Footprint {
        let shared =
            layout.project.iter().chain(&layout.shared).filter(|directory| Layout::can_share(directory));
        Footprint { own, shared: shared.cloned().chain([OWN.into()]).collect(), ..Footprint::default() }
    }

    /// Notes a call before it is made. Returns whether it concerns only the node itself.
    pub fn admits(&mut self, tracee: Tracee, call: &SystemCall, subjects: &[Subject]) -> bool {
        let arguments = call.arguments();
        let numbers = arguments.map(|argument| argument as i32);

        subjects.iter().all(|subject| match *subject {
            Subject::Named(place, usage) => {
                let path = tracee.path(arguments[place]).unwrap_or_default();
                self.admits_file(tracee, libc::AT_FDCWD, &path, usage.resolve(&arguments))
            }
            Subject::At(place, usage) => {
                let path = tracee.path(arguments[place + 1]).unwrap_or_default();
                self.admits_file(tracee, numbers[place], &path, usage.resolve(&arguments))
            }
            Subject::Descriptor(usage) => self.admits_file(tracee, numbers[0], Path::new(""), usage),
            Subject::Address(place, usage) => {
                self.admits_address(tracee, [arguments[place], arguments[place + 1]], usage)
            }
            Subject::Message => {
                tracee.words(arguments[1]).is_some_and(|name| self.admits_address(tracee, name, Use::Read))
            }
            Subject::NewObject(flags) => {
                if numbers[flags] & libc::IPC_CREAT != 0 || numbers[0] == libc::IPC_PRIVATE {
                    self.objects += 1;
                }
                true
            }
            Subject::Object(command) => {
                if numbers[command] == libc::IPC_RMID {
                    self.objects -= 1;
                }
                true
            }
            Subject::Other => false,
        })
    }

    fn admits_address(&mut self, tracee: Tracee, [address, length]: [u64; 2], usage: Use) -> bool {
        let mut bytes = [0; size_of::<libc::sockaddr_un>()];
        let length = bytes.len().min(length as u32 as usize);
        tracee.read(address, &mut bytes[..length]);

        let ip = match i32::from(u16::from_ne_bytes([bytes[0], bytes[1]])) {
            libc::AF_INET => IpAddr::from(Ipv4Addr::new(bytes[4], bytes[5], bytes[6], bytes[7])),
            libc::AF_INET6 => IpAddr::from(std::array::from_fn::<u8, 16, _>(|place| bytes[8 + place])),
            libc::AF_UNIX if bytes[2] != 0 => {
                let name = bytes[2..].split(|byte| *byte == 0).next().unwrap_or_default();
                return self.admits_file(tracee, libc::AT_FDCWD, OsStr::from_bytes(name).as_ref(), usage);
            }
            _ => return true,
        };
        ip.to_canonical().is_loopback()
    }

    fn admits_file(&mut self, tracee: Tracee, directory: i32, path: &Path, usage: Use) -> bool {
        let process = PathBuf::from(format!("/proc/{}", tracee.0));
        let base = match directory {
            _ if path.is_absolute() => Ok("/".into()),
            libc::AT_FDCWD => process.join("cwd").read_link(),
            number => process.join(format!("fd/{number}")).read_link(),
        };

        // Pipes and sockets have no path.
        let path = base.unwrap_or_default().join(path);
        !path.is_absolute() || self.walk(&process.join("root"), &path, usage, MOST_LINKS)
    }

    /// Follows a path as the kernel does. A link at its end counts as used, and so does its target.
    fn walk(&mut self, root: &Path, path: &Path, usage: Use, links: u32) -> bool {
        let mut parts = path.components();
        let mut reached = PathBuf::new();
        while let Some(part) = parts.next() {
            match part {
                Component::ParentDir => {
                    reached.pop();
                }
                part => reached.push(part),
            }
            let rest = parts.as_path();
            let is_last = rest.as_os_str().is_empty();
            if reached == Path::new("/proc") {
                return admits_in_proc(rest, usage);
            }
            if !is_last && self.directories.contains(&reached) {
                continue;
            }

            let outside = below(root, &reached);
            let found = outside.symlink_metadata().ok().map(|file| file.file_type());
            if !self.note(&reached, if is_last { usage } else { Use::Read }, found) {
                return false;
            }
            if found.is_some_and(|kind| kind.is_symlink()) {
                let target = reached.with_file_name(outside.read_link().unwrap_or_default());
                return links > 0 && self.walk(root, &target.join(rest), usage, links - 1);
            }
            if found.is_none() {
                break;
            }
        }
        true
    }

    /// Records the use of a path, at which there is a file of the type `found`. Returns whether the rehearsal
    /// may go on. A setup may change the directory of its node, `HOME`, and the unshared parts of `/tmp` and
    /// `/dev/shm`. In the rest of `RUN`, the run directory, it may only look up the directories above its
    /// own. Elsewhere it may only read. Devices and `/sys` are always allowed, and are not recorded.
    fn note(&mut self, path: &Path, usage: Use, found: Option<fs::FileType>) -> bool {
        let changes = usage == Use::Change || usage == Use::Create && found.is_none();
        let is_device = path.parent() == Some(Path::new("/dev")) && found.is_some();
        if is_device || path.starts_with("/sys") {
            return true;
        }

        *self.named.entry(path.to_owned()).or_default() |= usage == Use::List;
        match found {
            Some(kind) if kind.is_dir() && changes => self.directories.clear(),
            Some(kind) if kind.is_dir() => {
                self.directories.insert(path.to_owned());
            }
            _ => {}
        }
        if changes {
            self.changed.insert(path.to_owned());
        }

        if path.starts_with(&self.own) || path.starts_with(HOME) {
            true
        } else if path.starts_with(RUN) {
            // The rehearsal lacks the other nodes.
            self.own.starts_with(path) && !changes && usage != Use::List
        } else if self.shared.iter().any(|shared| path.starts_with(shared)) {
            let misses = self.misses.entry(path.to_owned()).or_default();
            if found.is_none() {
                *misses += 1;
            }
            !changes
                && *misses < MOST_MISSES
                && found.is_none_or(|kind| kind.is_file() || kind.is_dir() || kind.is_symlink())
        } else {
            !changes || ["/tmp", "/dev/shm"].iter().any(|temporary| path.starts_with(temporary))
        }
    }
}

/// Returns whether a path below `/proc` may be used. `walk` does not follow the links there, so a path
/// through `fd`, `cwd` or `root` is refused. Only the descriptors 1 and 2 may be opened for writing.
fn admits_in_proc(path: &Path, usage: Use) -> bool {
    let parts: Vec<_> = path.iter().map(|part| part.to_str().unwrap_or_default()).collect();
    match parts[..] {
        [.., "fd", number] => usage == Use::Read || ["1", "2"].contains(&number),
        [_, "fd" | "cwd" | "root", _, ..] => false,
        _ => true,
    }
}
