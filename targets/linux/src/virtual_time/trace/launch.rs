//! Starts a program as a tracee, in namespaces of its own.
//!
//! The first process of a PID namespace ignores most signals, so it only waits, and the program is its child.
//! Both are copies of this process, which may have other threads: until `execve` they make nothing but system
//! calls.
//!
//! A node has one more process before these. It enters or creates the namespaces that outlast the programs of
//! the node, and ends.
#![expect(unsafe_code, reason = "clone(2), and the system calls of its child")]

use super::mounts::Steps;
use super::node_view::{self, Installation};
use super::tracee::{Stop, Tracee};
use super::view;
use crate::virtual_time::layout::{Layout, RUN};
use crate::virtual_time::{DATA_VARIABLE, Program};
use libc::{c_char, c_int, c_long, c_ulong};
use std::cell::RefCell;
use std::ffi::{CStr, CString, OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, PipeReader, Read, Write, pipe};
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::ptr::null;

/// The descriptor to which the child writes why it has failed.
const REPORT: RawFd = 3;
/// The size of the stack, on which the addresses of all mappings depend.
const STACK: u64 = 8 << 20;

/// The limit of open files on a machine, if this process may have as many.
const OPEN_FILES: u64 = 16_384;
/// The user and the group on a machine, whoever runs the test: `nobody`. Some servers refuse to run as root.
const USER: u32 = 65_534;
/// The namespaces that are new for each program, also on a node.
const OF_PROGRAM: c_int = libc::CLONE_NEWPID | libc::CLONE_NEWNS | libc::CLONE_NEWNET | libc::CLONE_NEWUTS;

/// The further settings of a sandbox that is a machine of a world.
pub struct Interior<'i> {
    pub layout: &'i Layout,
    pub name: &'i str,
    pub address: Ipv4Addr,
    /// The directory of its node on the host, and the namespaces that the node keeps between its programs.
    /// `None` for the controller.
    pub node: Option<(&'i Path, &'i RefCell<Installation>)>,
    /// The files of its container, if it runs one.
    pub sources: &'i [PathBuf],
    /// Whether its errors go to its standard output.
    pub joins_output: bool,
}

/// A process that has not executed its program yet.
pub struct Started {
    /// The parent of the program. All processes of the sandbox end with it.
    pub init: Tracee,
    pub program: Tracee,
    /// A pipe that holds the cause if the program could not be executed.
    pub failure: PipeReader,
}

/// Why a sandbox did not start.
pub enum Refusal {
    /// It may work without namespaces.
    Namespaces(String),
    Other(String),
}

impl Refusal {
    fn of_io(error: io::Error) -> Refusal {
        Refusal::Other(error.to_string())
    }
}

/// What is done for a node before its first process starts.
struct Boot {
    /// The namespaces that the node has already.
    namespaces: Vec<RawFd>,
    has_ipc: bool,
    steps: Steps,
    /// The last steps of its first process.
    seal: Steps,
}

impl Boot {
    /// Returns `None` for the controller.
    fn of(Interior { layout, name, address, node, sources, .. }: &Interior<'_>) -> io::Result<Option<Boot>> {
        let Some((directory, installation)) = node else { return Ok(None) };
        let kept = installation.borrow();
        Ok(Some(Boot {
            namespaces: kept.namespaces.iter().flatten().chain(&kept.ipc).map(File::as_raw_fd).collect(),
            has_ipc: kept.ipc.is_some(),
            steps: node_view::boot(&kept, layout, name, *address, directory, sources)?,
            seal: node_view::seal(),
        }))
    }

    /// Runs in the first child, and returns in the first process of the program.
    fn run(&self) {
        // SAFETY: no memory is involved, and the new process is a copy like this one.
        unsafe {
            if !self.has_ipc {
                check(libc::unshare(libc::CLONE_NEWIPC).into(), c"unshare");
            }
            take(&self.steps);

            // Only a process in the user namespace of the node can create namespaces that belong to it.
            let flags = OF_PROGRAM | libc::CLONE_PARENT | libc::SIGCHLD;
            if check(libc::syscall(libc::SYS_clone, flags, 0, 0, 0, 0), c"clone") != 0 {
                libc::_exit(0);
            }
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            libc::setsid();
        }
    }
}

/// All that the child needs, so that it does not allocate.
struct Recipe {
    boot: Option<Boot>,
    /// `None` without namespaces.
    steps: Option<Steps>,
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
        filter: &[libc::sock_filter],
        is_isolated: bool,
        descriptors: [RawFd; 4],
        gate: RawFd,
    ) -> io::Result<Recipe> {
        let (steps, directory) = match interior {
            _ if !is_isolated => (None, &*program.data),
            None => (Some(view::of_program(program)), Path::new(view::DATA)),
            Some(Interior { layout, name, address, node, .. }) => {
                let steps = match node {
                    Some(_) => node_view::entry(),
                    None => view::of_controller(program, layout, name, *address),
                };
                (Some(steps), layout.directory.as_deref().unwrap_or(Path::new(RUN)))
            }
        };

        let data = (OsString::from(DATA_VARIABLE), OsString::from(directory));
        let mut variables = program.environment.clone();
        if interior.is_none() {
            variables.push(data);
        }
        let variables = variables.iter().map(|(name, value)| text([&**name, value].join(OsStr::new("="))));
        let texts: [Vec<CString>; 2] = [
            program.command.iter().map(text).collect::<Result<_, _>>()?,
            variables.collect::<Result<_, _>>()?,
        ];
        Ok(Recipe {
            boot: interior.map_or(Ok(None), Boot::of)?,
            steps,
            directory: text(directory)?,
            arguments: pointers(&texts[0]),
            environment: pointers(&texts[1]),
            _texts: texts,
            last_pid: program.pid.saturating_sub(1).max(1).to_string(),
            host_name: interior.map_or("tribunal", |interior| interior.name).to_owned(),
            address: interior.map(|interior| interior.address),
            filter: filter.to_vec(),
            descriptors,
            gate,
        })
    }

    /// Returns the namespaces that are created with the first child.
    fn new_namespaces(&self, is_root: bool) -> c_int {
        match &self.boot {
            Some(boot) if boot.namespaces.is_empty() => libc::CLONE_NEWUSER | libc::CLONE_NEWNS,
            Some(_) => 0,
            None if self.steps.is_none() => 0,
            None if is_root && self.address.is_none() => OF_PROGRAM | libc::CLONE_NEWIPC,
            None => OF_PROGRAM | libc::CLONE_NEWIPC | libc::CLONE_NEWUSER,
        }
    }

    /// Runs in the first child. It prepares the sandbox as process 1 of the new PID namespace, forks the
    /// program, and then only waits.
    fn init(&self) -> ! {
        // SAFETY: only system calls, whose pointers are to live values of the right types.
        unsafe {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            libc::setsid();
            for signal in 1..=libc::SIGRTMAX() {
                libc::signal(signal, libc::SIG_DFL);
            }
            libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, &0u64, 0, 8);
            // Wait until the parent has written the id maps and has attached with ptrace.
            libc::read(self.gate, [0u8].as_mut_ptr().cast(), 1);

            // Enter the node's namespaces first, because their descriptors are closed below. A failure can be
            // reported only after that, once `REPORT` is in place.
            let namespaces = self.boot.as_ref().map_or(&[][..], |boot| &boot.namespaces);
            let has_entered = namespaces.iter().all(|namespace| libc::setns(*namespace, 0) == 0);
            // Move the descriptors to the numbers 0 to 3. They are first copied to higher numbers, so that
            // none overwrites another.
            let copies =
                self.descriptors.map(|descriptor| libc::fcntl(descriptor, libc::F_DUPFD, REPORT + 1));
            for (copy, descriptor) in copies.into_iter().zip(0..) {
                libc::dup3(copy, descriptor, if descriptor == REPORT { libc::O_CLOEXEC } else { 0 });
            }
            check(
                libc::syscall(libc::SYS_close_range, REPORT + 1, u32::MAX, 0),
                c"close_range, of Linux 5.9",
            );
            if !has_entered {
                fail(c"setns");
            }

            libc::umask(0);
            if let Some(boot) = &self.boot {
                boot.run();
            }
            if let Some(steps) = &self.steps {
                self.isolate(steps);
            }
            if let Some(boot) = &self.boot {
                take(&boot.seal);
            }

            if check(libc::syscall(libc::SYS_clone, libc::SIGCHLD, 0, 0, 0, 0), c"fork") == 0 {
                self.execute();
            }
            // Programs in containers write their logs to the output of process 1.
            for descriptor in 0..=REPORT {
                let is_output = descriptor == libc::STDOUT_FILENO || descriptor == libc::STDERR_FILENO;
                if self.boot.is_none() || !is_output {
                    libc::close(descriptor);
                }
            }
            // The kernel then reaps the program, and orphans.
            libc::signal(libc::SIGCHLD, libc::SIG_IGN);
            loop {
                libc::pause();
            }
        }
    }

    /// Sets up the mounts, the host name, the loopback device and the next process id in the new namespaces.
    fn isolate(&self, steps: &Steps) {
        take(steps);

        // SAFETY: as in `init`.
        unsafe {
            libc::sethostname(self.host_name.as_ptr().cast(), self.host_name.len());
            let mut loopback: libc::ifreq = std::mem::zeroed();
            loopback.ifr_name[..2].copy_from_slice(&b"lo".map(|letter| letter as c_char));
            loopback.ifr_ifru.ifru_flags = libc::IFF_UP as i16;
            let socket = libc::socket(libc::AF_INET, libc::SOCK_DGRAM, 0);
            libc::ioctl(socket, libc::SIOCSIFFLAGS as _, &loopback);
            // No packet has this address. It is for programs that list those of their machine.
            if let Some(address) = self.address {
                loopback.ifr_name[..4].copy_from_slice(&b"lo:1".map(|letter| letter as c_char));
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

    /// Runs in the second child. It fixes the limits and the address layout, makes `rdtsc` fault, installs
    /// the seccomp filter, and executes the program.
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
            // The seccomp profile of containers forbids this call. Namespaces are unavailable there too,
            // which is reported.
            libc::personality(libc::ADDR_NO_RANDOMIZE as c_ulong);
            libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV);
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
            let mode = libc::SECCOMP_SET_MODE_FILTER;
            let flags = libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
            check(libc::syscall(libc::SYS_seccomp, mode, flags, &filter), c"seccomp");
            libc::execve(self.arguments[0], self.arguments.as_ptr(), self.environment.as_ptr());
            fail(CStr::from_ptr(self.arguments[0]))
        }
    }
}

fn text(text: impl AsRef<OsStr>) -> io::Result<CString> {
    CString::new(text.as_ref().as_bytes()).map_err(io::Error::other)
}

/// Returns a list for execve(2), which ends with a null.
fn pointers(texts: &[CString]) -> Vec<*const c_char> {
    texts.iter().map(|text| text.as_ptr()).chain([null()]).collect()
}

fn take(steps: &Steps) {
    steps.take(report).unwrap_or_else(|path| fail(path));
}

/// Ends a child if a system call has failed.
fn check(result: c_long, what: &CStr) -> c_long {
    if result < 0 { fail(what) } else { result }
}

fn fail(what: &CStr) -> ! {
    report(what);
    // SAFETY: no memory is involved.
    unsafe { libc::_exit(127) }
}

/// Writes a null, the last error as one byte, and what has failed.
fn report(what: &CStr) {
    let head = [0, io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO) as u8];
    // SAFETY: both buffers are live.
    unsafe {
        libc::write(REPORT, head.as_ptr().cast(), head.len());
        libc::write(REPORT, what.as_ptr().cast(), what.count_bytes());
    }
}

/// Returns the last failure that a child has reported, which has stopped or ended.
pub fn failure(report: &mut PipeReader) -> Option<String> {
    let mut bytes = [0; 3 * libc::PATH_MAX as usize];
    if !super::streams::has_data(report) {
        return None;
    }
    let length = report.read(&mut bytes).ok()?;
    let (error, what) = bytes[..length].rsplit(|byte| *byte == 0).next()?.split_first()?;
    Some(format!("{}: {}", String::from_utf8_lossy(what), io::Error::from_raw_os_error((*error).into())))
}

/// Waits until a child has forked, and returns the new process. Both are stopped then.
fn await_fork(parent: Tracee, report: &mut PipeReader) -> Result<Tracee, String> {
    if parent.wait() != Stop::Event(libc::PTRACE_EVENT_FORK) {
        end(parent);
        return Err(failure(report).unwrap_or_else(|| "its first process has ended".to_owned()));
    }
    let child = Tracee(parent.event_message());
    child.wait();
    Ok(child)
}

/// Waits until the first child has prepared a node, keeps its namespaces, and returns the first process of
/// the program.
fn await_boot(first: Tracee, kept: &mut Installation, report: &mut PipeReader) -> Result<Tracee, String> {
    let init = await_fork(first, report)?;
    let opened = ["user", "mnt", "ipc"].map(|name| File::open(format!("/proc/{}/ns/{name}", first.0)));
    end(first);

    let [Ok(user), Ok(mounts), Ok(ipc)] = opened else {
        end(init);
        return Err("the namespaces of a node cannot be opened".to_owned());
    };
    let without_layer = failure(report).or(kept.without_layer.take());
    *kept = Installation { namespaces: Some([user, mounts]), ipc: Some(ipc), without_layer };
    init.resume(0);
    Ok(init)
}

fn end(child: Tracee) {
    child.signal(libc::SIGKILL);
    child.resume(0);
    child.reap();
}

/// Maps a user and a group of this machine to the id `inside` in the new user namespace of a child.
fn map_ids(child: Tracee, inside: u32, user: u32, group: u32) -> io::Result<()> {
    fs::write(format!("/proc/{}/setgroups", child.0), "deny")?;
    fs::write(format!("/proc/{}/uid_map", child.0), format!("{inside} {user} 1"))?;
    fs::write(format!("/proc/{}/gid_map", child.0), format!("{inside} {group} 1"))
}

/// Traces a child that waits at its gate, and lets it go on.
fn trace_and_release(child: Tracee, opener: &mut impl Write) -> Result<(), Refusal> {
    child.seize().map_err(|error| Refusal::Other(format!("ptrace is forbidden here ({error})")))?;
    opener.write_all(&[0]).map_err(Refusal::of_io)
}

/// Starts a program with these standard streams. Its process is left stopped before `Recipe::execute`.
pub fn start(
    program: &Program,
    interior: Option<&Interior<'_>>,
    filter: &[libc::sock_filter],
    streams: [RawFd; 3],
    is_isolated: bool,
) -> Result<Started, Refusal> {
    let refused = if is_isolated { Refusal::Namespaces } else { Refusal::Other };
    let (gate, mut opener) = pipe().map_err(Refusal::of_io)?;
    let (mut report, reporter) = pipe().map_err(Refusal::of_io)?;
    let descriptors = [streams[0], streams[1], streams[2], reporter.as_raw_fd()];
    let recipe = Recipe::new(program, interior, filter, is_isolated, descriptors, gate.as_raw_fd())
        .map_err(Refusal::of_io)?;

    // SAFETY: these calls cannot fail, and involve no memory.
    let (user, group) = unsafe { (libc::geteuid(), libc::getegid()) };
    // A machine runs as `USER`. A container (a machine with `sources`) and a single program begin as root.
    let inside = if interior.is_some_and(|interior| interior.sources.is_empty()) { USER } else { 0 };
    let flags = recipe.new_namespaces(user == 0);
    // SAFETY: like fork(2). The child has a copy of the memory, makes only system calls, and never returns.
    let first = match unsafe { libc::syscall(libc::SYS_clone, flags | libc::SIGCHLD, 0, 0, 0, 0) } {
        0 => recipe.init(),
        ..0 => return Err(refused(format!("clone: {}", io::Error::last_os_error()))),
        pid => Tracee(pid as i32),
    };

    if flags & libc::CLONE_NEWUSER != 0
        && let Err(error) = map_ids(first, inside, user, group)
    {
        end(first);
        return Err(refused(format!("uid_map: {error}")));
    }
    if let Err(refusal) = trace_and_release(first, &mut opener) {
        end(first);
        return Err(refusal);
    }

    let init = match interior.and_then(|interior| interior.node) {
        Some((_, kept)) => await_boot(first, &mut kept.borrow_mut(), &mut report)
            .map_err(|why| Refusal::Other(format!("cannot prepare the files of the node: {why}")))?,
        None => first,
    };
    let program = await_fork(init, &mut report).map_err(refused)?;
    init.detach();
    Ok(Started { init, program, failure: report })
}
