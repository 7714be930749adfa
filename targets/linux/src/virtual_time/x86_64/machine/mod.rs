//! The system calls of a sandbox that is a machine in a world: it has sockets, a disk and files with virtual times.

mod addresses;
mod changes;
mod crash_points;
mod files;
mod named_pipes;
mod options;
mod paths;
mod shared;
mod signal_files;
mod sockets;
mod status;
mod syncs;
mod transfers;

pub use changes::NAMING;
pub use shared::Shared;

use super::Sandbox;
use super::thread::{Action, Call, Thread, Watched};
use super::tracee::{Tracee, borrow};
use crate::virtual_time::requests::{self, CONTROLLER, Host};
use signal_files::SignalFile;
use std::cell::RefCell;
use std::fs::{File, Metadata};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::rc::Rc;

/// The longest request of the controller.
const LONGEST_REQUEST: u64 = 16 << 20;

/// What makes a sandbox a machine.
#[derive(Debug)]
pub struct Machine {
    pub host: Host,
    pub shared: Rc<RefCell<Shared>>,
    /// The requests that wait for the world, each with its thread.
    pub requests: Vec<(Tracee, Vec<u8>)>,
    /// Whether a thread has reached a crash point, so that no other may run.
    pub is_held: bool,
    signal_files: Vec<SignalFile>,
    pipe_openers: Vec<named_pipes::Opener>,
}

impl Machine {
    pub fn new(host: Host, shared: Rc<RefCell<Shared>>) -> Machine {
        Machine {
            host,
            shared,
            requests: Vec::new(),
            is_held: false,
            signal_files: Vec::new(),
            pipe_openers: Vec::new(),
        }
    }
}

/// A system call on a machine, with all that it can affect.
struct MachineCall<'c> {
    sandbox: &'c mut Sandbox,
    thread: &'c mut Thread,
    call: &'c mut Call,
    machine: &'c mut Machine,
    shared: &'c mut Shared,
}

impl Sandbox {
    /// Decides what becomes of a call; `None` if it is handled as in any sandbox.
    pub(super) fn attempt_on_machine(&mut self, thread: &mut Thread, call: &mut Call) -> Option<Action> {
        let mut machine = self.machine.take()?;
        let shared = Rc::clone(&machine.shared);
        let shared = &mut *shared.borrow_mut();

        let action = MachineCall { sandbox: self, thread, call, machine: &mut machine, shared }.attempt();
        self.machine = Some(machine);
        action
    }

    /// Lets a thread go on that waits for the answer to its request.
    pub(super) fn answer(&mut self, tracee: Tracee, answer: &[u8]) {
        let Some(thread) = self.threads.iter_mut().find(|thread| thread.tracee == tracee) else { return };
        let Some(call) = &mut thread.call else { return };

        let [_, _, address, room, ..] = call.arguments();
        let is_written = answer.len() as u64 <= room && tracee.write(address, answer);
        call.result = Some(if is_written { answer.len() as i64 } else { -i64::from(libc::EMSGSIZE) });
        thread.is_ready = true;
    }
}

impl MachineCall<'_> {
    fn attempt(&mut self) -> Option<Action> {
        Some(match self.call.number() {
            libc::SYS_read
            | libc::SYS_readv
            | libc::SYS_recvfrom
            | libc::SYS_recvmsg
            | libc::SYS_recvmmsg => {
                return self.read();
            }
            libc::SYS_pread64 | libc::SYS_preadv | libc::SYS_preadv2 => {
                self.read().unwrap_or(Action::Execute)
            }
            libc::SYS_write
            | libc::SYS_writev
            | libc::SYS_pwrite64
            | libc::SYS_pwritev
            | libc::SYS_pwritev2 => self.write(0),
            libc::SYS_sendto | libc::SYS_sendmsg | libc::SYS_sendmmsg | libc::SYS_sendfile => self.write(0),
            libc::SYS_splice | libc::SYS_copy_file_range => self.write(2),

            libc::SYS_socket => self.create_socket(),
            libc::SYS_accept | libc::SYS_accept4 => return self.socket().map(|id| self.accept(id)),
            libc::SYS_bind | libc::SYS_listen | libc::SYS_connect | libc::SYS_shutdown => {
                self.on_socket(Self::control)
            }
            libc::SYS_getsockname | libc::SYS_getpeername => self.on_socket(Self::name),
            libc::SYS_setsockopt => self.on_socket(Self::set_option),
            libc::SYS_getsockopt => self.on_socket(Self::get_option),

            libc::SYS_fsync | libc::SYS_fdatasync | libc::SYS_msync | libc::SYS_sync | libc::SYS_syncfs => {
                self.sync()
            }
            // It promises nothing.
            libc::SYS_sync_file_range => Action::Return(0),
            libc::SYS_close | libc::SYS_mmap => self.close_or_map(),
            libc::SYS_stat | libc::SYS_lstat | libc::SYS_fstat | libc::SYS_newfstatat | libc::SYS_statx => {
                self.status()
            }
            libc::SYS_statfs | libc::SYS_fstatfs => self.describe_file_system(),
            libc::SYS_utimensat => self.touch(),
            libc::SYS_getdents64 => self.list_directory(),
            libc::SYS_open | libc::SYS_openat | libc::SYS_creat => return self.open(),
            libc::SYS_truncate | libc::SYS_ftruncate | libc::SYS_fallocate => self.resize(),
            number if NAMING.contains(&number) => self.change_name(),

            libc::SYS_signalfd | libc::SYS_signalfd4 => self.create_signal_file(),
            requests::SYSTEM_CALL => self.request(),
            _ => return None,
        })
    }

    /// Returns a copy of the descriptor in the argument at this place, and what it refers to.
    fn descriptor(&mut self, place: usize) -> Option<(File, Metadata)> {
        let number = self.call.arguments()[place] as i32;
        let process = &self.sandbox.process(self.thread.leader).handle;
        let file = File::from(borrow(process, number).ok()?);
        let metadata = file.metadata().ok()?;

        let network = &mut self.shared.network;
        self.call.socket = metadata.file_type().is_socket().then(|| network.find(metadata.ino())).flatten();
        if let Some(channel) = self.call.socket.and_then(|id| network.socket(id)?.channel.as_mut()) {
            channel.seen_as(process, number);
        }
        Some((file, metadata))
    }

    /// Keeps the copy of a descriptor with the call, which waits for these events of it if it waits.
    fn keep(&mut self, file: File, events: i16) {
        self.call.watched = vec![Watched { number: 0, copy: Some(file.into()), events }];
    }

    fn read(&mut self) -> Option<Action> {
        if self.call.is_new {
            let Some((file, metadata)) = self.descriptor(0) else { return Some(Action::Execute) };
            if metadata.is_file() {
                return Some(self.read_file(&metadata));
            }
            self.keep(file, libc::POLLIN);
            self.call.inode = metadata.file_type().is_socket().then(|| metadata.ino());
        }
        self.call.socket.map(|id| self.receive(id)).or_else(|| self.read_signal_file())
    }

    /// Handles a call that writes to the descriptor in the argument at this place.
    fn write(&mut self, place: usize) -> Action {
        if self.call.watched.is_empty() {
            let Some((file, metadata)) = self.descriptor(place) else { return Action::Execute };
            if metadata.is_file() {
                return self.write_file(&file, metadata);
            }
            self.keep(file, libc::POLLOUT);
        }
        self.call.socket.map_or(Action::Execute, |id| self.send(id))
    }

    fn request(&mut self) -> Action {
        let [address, length, ..] = self.call.arguments();
        if self.machine.host != CONTROLLER {
            return Action::fail(libc::ENOSYS);
        }
        if self.call.is_new {
            let mut request = vec![0; length.min(LONGEST_REQUEST) as usize];
            self.thread.tracee.read(address, &mut request);
            self.machine.requests.push((self.thread.tracee, request));
        }
        self.call.result.map_or(Action::Wait, Action::Return)
    }

    /// Ends the run because of an error of the supervisor, for which the program must not be blamed.
    fn give_up(&mut self, doing: &str, error: &std::io::Error) -> Action {
        self.sandbox.obstacle.get_or_insert_with(|| format!("cannot {doing}: {error}"));
        Action::Wait
    }
}

fn outcome(result: Result<(), i32>) -> Action {
    result.map_or_else(Action::fail, |()| Action::Return(0))
}
