//! Intercepts system calls of a process and all its descendants, and lets handlers answer them
//! (seccomp_unotify(2)).
//!
//! Each handler lists the calls that it wants as rules. The rules are compiled to a classic BPF filter, which
//! makes the kernel suspend a matching call and report it on a descriptor, the *listener*. A thread reads the
//! listener and passes each call to its handler, which lets the call succeed, fail or proceed. A process can
//! have only one filter with a listener, so all handlers share one.

#![expect(unsafe_code, reason = "seccomp(2), ioctl(2), prctl(2), fcntl(2)")]

use crate::sys::{checked, owned};
use std::io;
use std::mem::offset_of;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::thread;

/// The `AUDIT_ARCH_…` value that `seccomp_data` has for this program; `None` on other architectures.
const ARCHITECTURE: Option<u32> = match () {
    () if cfg!(target_arch = "x86_64") => Some(0xC000_003E),
    () if cfg!(target_arch = "aarch64") => Some(0xC000_00B7),
    () => None,
};

/// The lowest descriptor under which processes inherit the listener. Shells and service managers use the
/// first ones.
const INHERITED_DESCRIPTOR: i32 = 100;

/// Answers some system calls in place of the kernel.
pub trait Handler: Send {
    /// Returns the calls that it answers.
    fn rules(&self) -> Vec<Rule>;

    /// Returns whether a call may wait for long. Signals and the freezer must then be able to interrupt it.
    fn holds_calls(&self) -> bool;

    /// Returns whether the handler justifies `PR_SET_NO_NEW_PRIVS`, after which programs such as `sudo`
    /// cannot gain privileges. Without `CAP_SYS_ADMIN`, the kernel accepts a filter only with that setting.
    fn is_essential(&self) -> bool;

    /// Answers a call, now or later. The calls of all handlers wait until this returns.
    fn answer(&self, call: Call);

    /// Is called once the filter is in force.
    ///
    /// # Errors
    /// If the handler cannot work.
    fn begin(&self) -> io::Result<()> {
        Ok(())
    }

    /// Is called if a signal has interrupted a call before it was received. That may have been a call for any
    /// handler.
    fn missed(&self) {}
}

/// The calls of one number whose arguments meet all conditions.
#[derive(Debug, Clone)]
pub struct Rule {
    pub(crate) number: libc::c_long,
    pub(crate) conditions: Vec<Condition>,
}

/// A condition on the lower 32 bits of an argument, which is given by its index.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Condition {
    /// The bits of `mask` have this value.
    Bits {
        argument: usize,
        mask: u32,
        value: u32,
    },
    NotNull {
        argument: usize,
    },
}

/// A system call that waits for its answer.
#[derive(Debug, Clone)]
pub struct Call {
    listener: Arc<OwnedFd>,
    id: u64,
    /// The id of the calling thread.
    pub(crate) thread: i32,
    pub(crate) number: libc::c_long,
    pub(crate) arguments: [u64; 6],
}

impl Call {
    /// Lets the call return 0. Like the other answers, this returns false if the call was interrupted or its
    /// thread has ended.
    pub(crate) fn succeed(&self) -> bool {
        self.send(0, 0)
    }

    /// Lets the call fail with this `errno`.
    pub(crate) fn fail(&self, error: i32) -> bool {
        self.send(error, 0)
    }

    /// Lets the kernel execute the call. That requires Linux 5.5.
    pub(crate) fn proceed(&self) -> bool {
        self.send(0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32)
    }

    /// Returns whether the thread still waits for the answer.
    pub(crate) fn is_waiting(&self) -> bool {
        // SAFETY: the request reads one id.
        unsafe { libc::ioctl(self.listener.as_raw_fd(), ID_VALID, &self.id) == 0 }
    }

    fn send(&self, error: i32, flags: u32) -> bool {
        let response = libc::seccomp_notif_resp { id: self.id, val: 0, error: -error, flags };
        loop {
            // SAFETY: the request reads one `seccomp_notif_resp`.
            let sent =
                unsafe { libc::ioctl(self.listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &response) };
            match checked(sent) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                sent => return sent.is_ok(),
            }
        }
    }
}

/// `SECCOMP_IOCTL_NOTIF_ID_VALID` with its first number, which all kernels accept.
const ID_VALID: libc::Ioctl = 0x8008_2102_u32 as libc::Ioctl;

/// Lets these handlers answer the calls of the calling thread, and of everything that it starts later.
/// Without `CAP_SYS_ADMIN`, nothing is intercepted unless a handler [is essential](Handler::is_essential).
///
/// # Errors
/// If the kernel refuses the filter: it is older than 5.0, or another process intercepts system calls
/// already.
pub fn intercept(handlers: Vec<Box<dyn Handler>>) -> io::Result<()> {
    if handlers.is_empty() {
        return Ok(());
    }

    let listener = Arc::new(install_filter(&handlers)?);
    // With the last descriptor of the listener closed, a sync would return at once. A process that outlives
    // this one by a moment would then acknowledge data that is not durable. So processes inherit one.
    // SAFETY: the descriptor is open, and its copy is never used.
    unsafe { libc::fcntl(listener.as_raw_fd(), libc::F_DUPFD, INHERITED_DESCRIPTOR) };

    // The calls must be answered even if a handler cannot begin.
    let begun = begin_all(&handlers);
    let routes: Vec<Route> =
        handlers.into_iter().map(|handler| Route { rules: handler.rules(), handler }).collect();
    thread::Builder::new()
        .name("system calls".to_owned())
        .spawn(move || while pass_on(&listener, &routes).is_ok() {})?;
    begun
}

fn begin_all(handlers: &[Box<dyn Handler>]) -> io::Result<()> {
    for handler in handlers {
        handler.begin()?;
    }
    Ok(())
}

/// A handler with the calls that it answers.
struct Route {
    rules: Vec<Rule>,
    handler: Box<dyn Handler>,
}

/// Waits for the next call, and passes it to its handler.
fn pass_on(listener: &Arc<OwnedFd>, routes: &[Route]) -> io::Result<()> {
    // SAFETY: it consists of integers, and the kernel requires zeros.
    let mut received: libc::seccomp_notif = unsafe { std::mem::zeroed() };
    // SAFETY: the request writes one `seccomp_notif`.
    let result = unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &mut received) };
    match checked(result) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            for route in routes {
                route.handler.missed();
            }
            return Ok(());
        }
        Err(error) => return Err(error),
    }

    let call = Call {
        listener: Arc::clone(listener),
        id: received.id,
        thread: received.pid.cast_signed(),
        number: received.data.nr.into(),
        arguments: received.data.args,
    };
    let route = routes.iter().find(|route| route.rules.iter().any(|rule| rule.number == call.number));
    if let Some(route) = route {
        route.handler.answer(call);
    }
    Ok(())
}

fn install_filter(handlers: &[Box<dyn Handler>]) -> io::Result<OwnedFd> {
    let rules: Vec<Rule> = handlers.iter().flat_map(|handler| handler.rules()).collect();
    let mut steps = compile(&rules, ARCHITECTURE.ok_or(io::ErrorKind::Unsupported)?);
    let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };

    let holds_calls = handlers.iter().any(|handler| handler.holds_calls());
    let is_essential = handlers.iter().any(|handler| handler.is_essential());
    match install(&program, holds_calls) {
        Err(error) if error.raw_os_error() == Some(libc::EACCES) && is_essential => {
            // SAFETY: the call has no pointers.
            checked(unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_u64, 0_u64, 0_u64, 0_u64) })?;
            install(&program, holds_calls)
        }
        other => other,
    }
}

/// Installs a filter, and returns the descriptor of its listener.
fn install(program: &libc::sock_fprog, holds_calls: bool) -> io::Result<OwnedFd> {
    // Since Linux 5.19, signals need not interrupt a call that was received.
    if !holds_calls && let Ok(listener) = install_with(program, libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV)
    {
        return Ok(listener);
    }
    install_with(program, 0)
}

fn install_with(program: &libc::sock_fprog, flag: libc::c_ulong) -> io::Result<OwnedFd> {
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW | flag;
    // SAFETY: the program and its steps outlive the call, which returns a new descriptor.
    unsafe { owned(libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, program)) }
}

/// Returns a BPF instruction. `k` is its operand. A jump skips `jt` instructions if true, and `jf` if false.
fn step(code: u32, k: u32, jt: u8, jf: u8) -> libc::sock_filter {
    libc::sock_filter { code: code as u16, jt, jf, k }
}

/// Loads the word at this offset of `seccomp_data`.
fn load(offset: usize) -> libc::sock_filter {
    step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32, 0, 0)
}

fn load_argument(index: usize) -> libc::sock_filter {
    load(offset_of!(libc::seccomp_data, args) + 8 * index)
}

/// Skips `if_equal` steps if the loaded word has this value, and `otherwise` steps if not.
fn compare(value: u32, if_equal: u8, otherwise: u8) -> libc::sock_filter {
    step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, if_equal, otherwise)
}

fn finish(action: u32) -> libc::sock_filter {
    step(libc::BPF_RET | libc::BPF_K, action, 0, 0)
}

/// Returns the BPF program that sends the calls of these rules to the listener, and allows all others.
fn compile(rules: &[Rule], architecture: u32) -> Vec<libc::sock_filter> {
    /// Stands for the distance to the next rule until that is known.
    const NEXT_RULE: u8 = u8::MAX;

    // Calls of another architecture have other numbers, so they are all allowed.
    let mut program = vec![
        load(offset_of!(libc::seccomp_data, arch)),
        compare(architecture, 1, 0),
        finish(libc::SECCOMP_RET_ALLOW),
    ];
    for rule in rules {
        let mut steps =
            vec![load(offset_of!(libc::seccomp_data, nr)), compare(rule.number as u32, 0, NEXT_RULE)];
        for condition in &rule.conditions {
            match *condition {
                Condition::Bits { argument, mask, value } => steps.extend([
                    load_argument(argument),
                    step(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, mask, 0, 0),
                    compare(value, 0, NEXT_RULE),
                ]),
                Condition::NotNull { argument } => {
                    steps.extend([load_argument(argument), compare(0, NEXT_RULE, 0)])
                }
            }
        }
        steps.push(finish(libc::SECCOMP_RET_USER_NOTIF));

        // Resolve the placeholders: a jump to the next rule skips the remaining steps of this rule.
        for (following, step) in (0..).zip(steps.iter_mut().rev()) {
            for jump in [&mut step.jt, &mut step.jf].into_iter().filter(|jump| **jump == NEXT_RULE) {
                *jump = following;
            }
        }
        program.extend(steps);
    }
    program.push(finish(libc::SECCOMP_RET_ALLOW));
    program
}
