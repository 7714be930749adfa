//! Starts a program as a tracee, in namespaces of its own.
//!
//! The first process of a PID namespace ignores most signals, so it only waits, and the program is its child. Both are copies of
//! this process, which may have other threads: until `execve` they make nothing but system calls.
#![expect(unsafe_code, reason = "clone(2), and the system calls of its child")]

use super::filter;
use super::tracee::{Stop, Tracee};
use super::view::{self, Step, text};
use crate::virtual_time::layout::Layout;
use crate::virtual_time::{DATA_VARIABLE, Program};
use libc::{c_char, c_int, c_long, c_ulong};
use std::ffi::{CStr, CString, OsStr, OsString};
use std::fs;
use std::io::{self, PipeReader, Read, Write, pipe};
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, RawFd};
use std::ptr::null;

/// The descriptor to which the child writes why it has failed.
const REPORT: RawFd = 3;
/// The size of the stack, on which the addresses of all mappings depend.
const STACK: u64 = 8 << 20;

/// The limit of open files on a machine, if this process may have as many.
const OPEN_FILES: u64 = 16_384;
/// The user and the group on a machine, whoever runs the test: `nobody`. Some servers refuse to run as root.
const USER: u32 = 65_534;

/// How a sandbox differs that is a machine of a world.
pub struct Interior<'i> {
    pub layout: &'i Layout,
    pub name: &'i str,
    pub address: Ipv4Addr,
    /// The directory of its node, outside. The controller has none.
    pub directory: Option<&'i std::path::Path>,
    /// Whether its errors go to its standard output.
    pub joins_output: bool,
}

/// A process that has not executed its program yet.
pub struct Started {
    /// The parent of the program. All processes of the sandbox end with it.
    pub init: Tracee,
    pub program: Tracee,
    /// Has the cause if the program could not be executed.
    pub failure: PipeReader,
}

/// Why a sandbox did not start.
pub enum Refusal {
    /// It may work without namespaces.
    Namespaces(String),
    Other(String),
}

/// All that the child needs, so that it does not allocate.
struct Recipe {
    steps: Vec<Step>,
    directory: CString,
    arguments: Vec<*const c_char>,
    environment: Vec<*const c_char>,
    /// Owns the texts of `arguments` and `environment`.
    _texts: [Vec<CString>; 2],
    last_pid: String,
    host_name: String,
    /// The address of a machine.
    address: Option<Ipv4Addr>,
    filter: Vec<libc::sock_filter>,
    /// Standard input, output and error, and [`REPORT`].
    descriptors: [RawFd; 4],
    /// Becomes readable when the child is traced.
    gate: RawFd,
}

impl Recipe {
    fn new(
        program: &Program,
        interior: Option<&Interior<'_>>,
        has_disks: bool,
        is_isolated: bool,
        descriptors: [RawFd; 4],
        gate: RawFd,
    ) -> io::Result<Recipe> {
        let (steps, directory) =
            if is_isolated { view::steps(program, interior)? } else { (Vec::new(), program.data.clone()) };
        let data = (OsString::from(DATA_VARIABLE), directory.clone().into_os_string());
        let variables = program.environment.iter().chain(interior.is_none().then_some(&data));
        let variables = variables.map(|(name, value)| text([&**name, value].join(OsStr::new("="))));
        let texts: [Vec<CString>; 2] = [
            program.command.iter().map(text).collect::<Result<_, _>>()?,
            variables.collect::<Result<_, _>>()?,
        ];
        let pointers = |texts: &[CString]| texts.iter().map(|it| it.as_ptr()).chain([null()]).collect();
        Ok(Recipe {
            steps,
            directory: text(directory)?,
            arguments: pointers(&texts[0]),
            environment: pointers(&texts[1]),
            _texts: texts,
            last_pid: program.pid.saturating_sub(1).max(1).to_string(),
            host_name: interior.map_or("tribunal", |interior| interior.name).to_owned(),
            address: interior.map(|interior| interior.address),
            filter: filter::instructions(interior.is_some(), has_disks),
            descriptors,
            gate,
        })
    }

    /// Runs in the first child.
    fn init(&self) -> ! {
        // SAFETY: only system calls, whose pointers are to live values of the right types.
        unsafe {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            libc::setsid();
            for signal in 1..=libc::SIGRTMAX() {
                libc::signal(signal, libc::SIG_DFL);
            }
            libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, &0u64, 0, 8);
            libc::read(self.gate, [0u8].as_mut_ptr().cast(), 1);
            let copies =
                self.descriptors.map(|descriptor| libc::fcntl(descriptor, libc::F_DUPFD, REPORT + 1));
            for (copy, descriptor) in copies.into_iter().zip(0..) {
                libc::dup3(copy, descriptor, if descriptor == REPORT { libc::O_CLOEXEC } else { 0 });
            }
            check(
                libc::syscall(libc::SYS_close_range, REPORT + 1, u32::MAX, 0),
                c"close_range, of Linux 5.9",
            );
            if !self.steps.is_empty() {
                self.isolate();
            }
            if check(libc::syscall(libc::SYS_clone, libc::SIGCHLD, 0, 0, 0, 0), c"fork") == 0 {
                self.execute();
            }
            libc::syscall(libc::SYS_close_range, 0, REPORT, 0);
            // The kernel then reaps the program, and orphans.
            libc::signal(libc::SIGCHLD, libc::SIG_IGN);
            loop {
                libc::pause();
            }
        }
    }

    fn isolate(&self) {
        // SAFETY: as in `init`.
        unsafe {
            for step in &self.steps {
                let (result, target) = match step {
                    Step::Directory(path) => (libc::mkdir(path.as_ptr(), 0o755), path),
                    Step::File(path, bytes) => {
                        let file = libc::creat(path.as_ptr(), 0o644);
                        libc::write(file, bytes.as_ptr().cast(), bytes.len());
                        (libc::close(file), path)
                    }
                    Step::Link { path, target } => (libc::symlink(target.as_ptr(), path.as_ptr()), path),
                    Step::Mount { source, target, flags } => (
                        libc::mount(source.as_ptr(), target.as_ptr(), source.as_ptr(), *flags, null()),
                        target,
                    ),
                };
                check(result.into(), target);
            }

            libc::sethostname(self.host_name.as_ptr().cast(), self.host_name.len());
            let mut loopback: libc::ifreq = std::mem::zeroed();
            (loopback.ifr_name[0], loopback.ifr_name[1]) = (b'l' as c_char, b'o' as c_char);
            loopback.ifr_ifru.ifru_flags = libc::IFF_UP as i16;
            let socket = libc::socket(libc::AF_INET, libc::SOCK_DGRAM, 0);
            libc::ioctl(socket, libc::SIOCSIFFLAGS as _, &loopback);
            // No packet has this address. It is for programs that list those of their machine.
            if let Some(address) = self.address {
                (loopback.ifr_name[2], loopback.ifr_name[3]) = (b':' as c_char, b'1' as c_char);
                loopback.ifr_ifru.ifru_addr =
                    libc::sockaddr { sa_family: libc::AF_INET as u16, sa_data: [0; 14] };
                let octets = address.octets().map(|octet| octet as c_char);
                loopback.ifr_ifru.ifru_addr.sa_data[2..6].copy_from_slice(&octets);
                libc::ioctl(socket, libc::SIOCSIFADDR as _, &loopback);
            }
            libc::close(socket);

            // Without this file the program has the id 2, also in each run.
            let file = libc::open(c"/proc/sys/kernel/ns_last_pid".as_ptr(), libc::O_WRONLY);
            libc::write(file, self.last_pid.as_ptr().cast(), self.last_pid.len());
            libc::close(file);
        }
    }

    /// Runs in the second child.
    fn execute(&self) -> ! {
        let filter =
            libc::sock_fprog { len: self.filter.len() as u16, filter: self.filter.as_ptr().cast_mut() };
        let mut stack = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        // SAFETY: as in `init`.
        unsafe {
            check(libc::chdir(self.directory.as_ptr()).into(), &self.directory);
            libc::getrlimit(libc::RLIMIT_STACK, &raw mut stack);
            libc::setrlimit(
                libc::RLIMIT_STACK,
                &libc::rlimit { rlim_cur: STACK.min(stack.rlim_max), ..stack },
            );
            libc::setrlimit(libc::RLIMIT_CORE, &libc::rlimit { rlim_cur: 0, rlim_max: 0 });
            if self.address.is_some() {
                libc::setrlimit(
                    libc::RLIMIT_NOFILE,
                    &libc::rlimit { rlim_cur: OPEN_FILES, rlim_max: OPEN_FILES },
                );
            }
            libc::umask(0o022);
            // The profile of containers forbids this; they have no namespaces either, which is reported.
            libc::personality(libc::ADDR_NO_RANDOMIZE as c_ulong);
            libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV);
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
            let (mode, flags) = (libc::SECCOMP_SET_MODE_FILTER, libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW);
            check(libc::syscall(libc::SYS_seccomp, mode, flags, &filter), c"seccomp");
            libc::execve(self.arguments[0], self.arguments.as_ptr(), self.environment.as_ptr());
            fail(CStr::from_ptr(self.arguments[0]))
        }
    }
}

/// Ends a child if a system call has failed.
fn check(result: c_long, what: &CStr) -> c_long {
    if result < 0 { fail(what) } else { result }
}

fn fail(what: &CStr) -> ! {
    let error = io::Error::last_os_error().raw_os_error().unwrap_or(0).to_ne_bytes();
    // SAFETY: both buffers are live.
    unsafe {
        libc::write(REPORT, error.as_ptr().cast(), error.len());
        libc::write(REPORT, what.as_ptr().cast(), what.count_bytes());
        libc::_exit(127)
    }
}

/// Returns what a child that has ended wrote about its failure.
pub fn failure(report: &mut PipeReader) -> Option<String> {
    let mut bytes = [0; 4096];
    let length = super::streams::has_data(report).then(|| report.read(&mut bytes).ok())??;
    let (error, what) = bytes[..length].split_first_chunk()?;
    Some(format!(
        "{}: {}",
        String::from_utf8_lossy(what),
        io::Error::from_raw_os_error(c_int::from_ne_bytes(*error))
    ))
}

/// Starts a program with these standard streams. `has_disks` is whether it may use disks that can lose data. It stands before its first instruction of preparation.
pub fn start(
    program: &Program,
    interior: Option<&Interior<'_>>,
    has_disks: bool,
    streams: [RawFd; 3],
    is_isolated: bool,
) -> Result<Started, Refusal> {
    let other = |error: io::Error| Refusal::Other(error.to_string());
    let refused = if is_isolated { Refusal::Namespaces } else { Refusal::Other };
    let ((gate, mut opener), (mut report, reporter)) = (pipe().map_err(other)?, pipe().map_err(other)?);
    let descriptors = [streams[0], streams[1], streams[2], reporter.as_raw_fd()];
    let recipe = Recipe::new(program, interior, has_disks, is_isolated, descriptors, gate.as_raw_fd())
        .map_err(other)?;
    // SAFETY: these calls cannot fail, and involve no memory.
    let (user, group) = unsafe { (libc::geteuid(), libc::getegid()) };
    let has_users = is_isolated && (user != 0 || interior.is_some());
    let inside = if interior.is_some() { USER } else { 0 };
    let namespaces =
        libc::CLONE_NEWPID | libc::CLONE_NEWNS | libc::CLONE_NEWNET | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS;
    let flags = if is_isolated { namespaces } else { 0 } | if has_users { libc::CLONE_NEWUSER } else { 0 };
    // SAFETY: like fork(2). The child has a copy of the memory, makes only system calls, and never returns.
    let init = match unsafe { libc::syscall(libc::SYS_clone, flags | libc::SIGCHLD, 0, 0, 0, 0) } {
        0 => recipe.init(),
        ..0 => return Err(refused(format!("clone: {}", io::Error::last_os_error()))),
        pid => Tracee(pid as i32),
    };
    let maps = [
        ("setgroups", "deny".to_owned()),
        ("uid_map", format!("{inside} {user} 1")),
        ("gid_map", format!("{inside} {group} 1")),
    ];
    let map = |(name, text): &(&str, String)| fs::write(format!("/proc/{}/{name}", init.0), text);
    let mapped = maps
        .iter()
        .filter(|_| has_users)
        .try_for_each(map)
        .map_err(|error| refused(format!("uid_map: {error}")));
    let forbidden = |error| Refusal::Other(format!("ptrace is forbidden here ({error})"));
    let opened = mapped
        .and_then(|()| init.seize().map_err(forbidden))
        .and_then(|()| opener.write_all(&[0]).map_err(other));
    let forked = opened.and_then(|()| match init.wait() {
        Stop::Event(libc::PTRACE_EVENT_FORK) => Ok(Tracee(init.event_message())),
        _ => Err(refused(failure(&mut report).unwrap_or_else(|| "its first process has ended".to_owned()))),
    });
    let program = forked.inspect_err(|_| {
        init.signal(libc::SIGKILL);
        init.resume(0);
        init.reap();
    })?;
    program.wait();
    init.detach();
    Ok(Started { init, program, failure: report })
}
