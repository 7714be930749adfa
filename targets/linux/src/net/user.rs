//! Gives an ordinary user the right to create namespaces: in a new user namespace.
#![expect(unsafe_code, reason = "fork and the like have no safe interface in the standard library")]

use super::links::Links;
use super::namespace::unshare;
use super::netlink::NetError;
use std::fs;
use std::io::{self, Read, Write, pipe};

/// `linux/capability.h`: the capabilities that this crate's networks need.
const CAP_NET_ADMIN: u64 = 12;
const CAP_NET_RAW: u64 = 13;
const CAP_SYS_ADMIN: u64 = 21;

/// Moves the calling process, which must have a single thread, into a new user namespace in which it has all
/// capabilities, so that an ordinary user can create network, mount and PID namespaces. A process that has
/// the capabilities already is not changed.
///
/// Nothing else changes: the process and the programs that it starts keep their user id. They are not mapped
/// to root, because some programs refuse to run as root; started programs get no capabilities.
///
/// It is tried in a forked process first, so that a failure leaves this process unchanged.
///
/// # Errors
/// If the kernel refuses; the reason says what to do about it.
pub fn enter_user_namespace() -> Result<(), String> {
    if is_privileged() {
        return Ok(());
    }
    let threads = fs::read_dir("/proc/self/task").map_or(1, Iterator::count);
    if threads != 1 {
        return Err(format!(
            "a process with {threads} threads cannot enter a user namespace, only one with a single thread; \
             please report this bug"
        ));
    }
    let tried = match attempt_in_child() {
        Ok(None) => enter(),
        Ok(Some(why)) => Err(io::Error::other(why)),
        Err(error) => Err(error),
    };
    tried.map_err(|why| format!("this user may not create namespaces: {why}; {}", advice()))
}

/// Returns whether this process has the capabilities to create namespaces, and links and raw sockets in them.
/// An ordinary user's process gets them by [`enter_user_namespace`].
pub fn is_privileged() -> bool {
    let effective = crate::proc::status("self").map_or(0, |status| status.capeff);
    [CAP_NET_ADMIN, CAP_NET_RAW, CAP_SYS_ADMIN].iter().all(|bit| effective & (1 << bit) != 0)
}

/// Returns what the user can do if this process may not create namespaces, as the end of an error message.
pub fn advice() -> String {
    // SAFETY: plain system call that cannot fail.
    if unsafe { libc::geteuid() } == 0 {
        return "root lacks rights here, as in most containers: run the container with --privileged"
            .to_owned();
    }
    if setting("/proc/sys/kernel/apparmor_restrict_unprivileged_userns") == "1" {
        let allow = sysctl("kernel.apparmor_restrict_unprivileged_userns=0");
        return format!("AppArmor forbids it: {allow}, or give the program a profile that says `userns,`");
    }
    if setting("/proc/sys/kernel/unprivileged_userns_clone") == "0" {
        return sysctl("kernel.unprivileged_userns_clone=1");
    }
    if setting("/proc/sys/user/max_user_namespaces") == "0" {
        return sysctl("user.max_user_namespaces=10000");
    }
    "run with sudo (in a container: with --privileged)".to_owned()
}

/// Returns a setting of the kernel; empty if it does not exist.
fn setting(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

/// Returns the advice to change a setting.
fn sysctl(setting: &str) -> String {
    format!("run with sudo, or allow namespaces with `sudo sysctl {setting}`")
}

/// Returns a function that adds the failed step to an error.
fn step(what: &'static str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::other(format!("{what}: {error}"))
}

/// Enters a new user namespace in which this user keeps its user and group id.
pub(super) fn enter() -> io::Result<()> {
    // SAFETY: plain system calls that cannot fail.
    let (user, group) = unsafe { (libc::geteuid(), libc::getegid()) };
    unshare(libc::CLONE_NEWUSER).map_err(step("create a user namespace"))?;
    // Without this the kernel does not let an ordinary user map its group (user_namespaces(7)).
    fs::write("/proc/self/setgroups", "deny").map_err(step("deny setgroups"))?;
    fs::write("/proc/self/uid_map", format!("{user} {user} 1")).map_err(step("map the user id"))?;
    fs::write("/proc/self/gid_map", format!("{group} {group} 1")).map_err(step("map the group id"))
}

/// Some systems allow user namespaces but deny every privileged operation in them, so this tries one.
fn attempt() -> Result<(), String> {
    enter().map_err(|error| error.to_string())?;
    unshare(libc::CLONE_NEWNET).map_err(|error| format!("create a network namespace: {error}"))?;
    Links::here().and_then(|mut links| links.up("lo")).map_err(|refused: NetError| refused.to_string())
}

/// Runs `attempt` in a forked process, and returns why it failed, if it did.
fn attempt_in_child() -> io::Result<Option<String>> {
    let (mut reader, mut writer) = pipe()?;
    // SAFETY: this process has a single thread, so its copy may run any code.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => {
            let written = match attempt() {
                Ok(()) => Ok(()),
                Err(why) => writer.write_all(why.as_bytes()),
            };
            // SAFETY: ends the copy without running the exit handlers of the original.
            unsafe { libc::_exit(i32::from(written.is_err())) }
        }
        child => {
            drop(writer);
            let mut why = String::new();
            let read = reader.read_to_string(&mut why);
            // SAFETY: a null status is allowed, and the child is ours.
            unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) };
            read?;
            Ok(if why.is_empty() { None } else { Some(why) })
        }
    }
}
