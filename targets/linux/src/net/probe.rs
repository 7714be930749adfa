//! Checks whether network namespaces and their faults work on this machine.

use super::namespace::unshare;
use super::netlink::NetError;
use super::user;
use super::virtual_network::{Machine, VirtualNetwork};
use super::wire::{DELAY_MS, Wire};
use history::LinkFault;
use std::fs;
use std::io;
use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

/// The first kernel in which an nftables table can belong to a socket.
const NEEDED: (u32, u32) = (5, 12);

/// The link between the two machines of the check.
const LINK: [(usize, usize); 1] = [(0, 1)];

/// Checks whether virtual networks and their faults work on this machine: connects two network namespaces,
/// cuts and delays the link between them, and checks which datagrams arrive. Takes about 30 milliseconds, and
/// leaves nothing behind.
///
/// # Errors
/// If they do not work: why, and what to do about it.
pub fn check_support() -> Result<(), String> {
    if !user::is_privileged() {
        return Err(format!("this process may not create namespaces; {}", user::advice()));
    }
    // One datagram that a stalled machine has lost must not send a run to another target.
    try_faults(build()?).or_else(|_| try_faults(build()?))
}

/// Returns an error message for a request that the kernel refused although this process has all capabilities
/// in its user namespace: the reason, and what to do about it as far as that is known.
pub fn explain(refused: &NetError) -> String {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    match remedy(&refused.source, release.trim()) {
        Some(remedy) => format!("{refused}; {remedy}"),
        None => refused.to_string(),
    }
}

fn remedy(error: &io::Error, release: &str) -> Option<String> {
    let code = error.raw_os_error()?;
    if matches!(code, libc::EPERM | libc::EACCES) {
        let why = "this process has the capabilities, so a sandbox or a security module forbids it";
        return Some(format!("{why} (in a container: run it with --privileged)"));
    }
    if matches!(code, libc::ENOSPC | libc::EUSERS) {
        return Some("there are too many namespaces: raise the limits that `sysctl user` lists".to_owned());
    }
    let lacking = [libc::ENOENT, libc::EOPNOTSUPP, libc::EPROTONOSUPPORT, libc::EAFNOSUPPORT, libc::ENODEV]
        .contains(&code);
    let old = version(release).is_some_and(|version| version < NEEDED);
    let (major, minor) = NEEDED;
    match (old, lacking) {
        (true, _) if lacking || code == libc::EINVAL => {
            Some(format!("this requires Linux {major}.{minor} or later, and this is {release}"))
        }
        (_, true) => Some(format!(
            "this kernel ({release}) lacks a module for it: try `modprobe -a nf_tables nfnetlink_queue veth bridge`"
        )),
        _ => None,
    }
}

/// Returns the first two numbers of a kernel release.
fn version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|char: char| !char.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

fn build() -> Result<VirtualNetwork, String> {
    // Only a thread that ends at once enters these namespaces.
    let flags = libc::CLONE_NEWNS | libc::CLONE_NEWUTS | libc::CLONE_NEWPID;
    let machine = thread::scope(|scope| scope.spawn(|| unshare(flags)).join());
    let machine = machine.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    machine.map_err(|error| explain(&NetError::new("create mount, UTS and PID namespaces", error)))?;
    VirtualNetwork::build(2, 0).map_err(explained)
}

fn explained(refused: NetError) -> String {
    explain(&refused)
}

/// Cuts a link and delays it, and checks what arrives.
fn try_faults(mut network: VirtualNetwork) -> Result<(), String> {
    let wire = wire_between(&network.machines()[0], &network.machines()[1])
        .map_err(|error| format!("cannot open a socket in a network namespace: {error}"))?;
    if wire.carry(0).is_none() {
        return Err("two network namespaces on one bridge cannot reach each other".to_owned());
    }
    network.cut(&LINK).map_err(explained)?;
    wire.send_into_cut(1, || network.counts(&LINK).map(|counts| counts[0].dropped > 0)).map_err(explained)?;
    network.heal(&LINK).map_err(explained)?;
    if wire.carry(2) != Some(2) {
        return Err(
            "this kernel accepts the nftables rules, but IP packets pass them all the same".to_owned()
        );
    }
    network.impair(&LINK, LinkFault { delay_ms: DELAY_MS, ..LinkFault::default() }).map_err(explained)?;
    let sent = Instant::now();
    if wire.carry(3) != Some(3) || sent.elapsed() < Duration::from_millis(DELAY_MS.into()) {
        return Err("packets cannot be delayed on this kernel: they arrive at once or never".to_owned());
    }
    network.impair(&LINK, LinkFault::default()).map_err(explained)
}

fn wire_between(from: &Machine, to: &Machine) -> io::Result<Wire> {
    let from = from.network.inside(|| UdpSocket::bind((from.ipv4, 0)))??;
    let to = to.network.inside(|| UdpSocket::bind((to.ipv4, 0)))??;
    Wire::new(from, to)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remedy_for(code: i32, release: &str) -> String {
        remedy(&io::Error::from_raw_os_error(code), release).unwrap_or_default()
    }

    #[test]
    fn advice_mentions_privileges_only_if_they_are_missing() {
        let old = remedy_for(libc::EOPNOTSUPP, "5.10.0-33-amd64");
        assert!(old.contains("5.12 or later") && old.contains("5.10.0-33-amd64"), "{old}");
        let lacking = remedy_for(libc::ENOENT, "6.8.0-45-generic");
        assert!(lacking.contains("modprobe") && !lacking.contains("5.12"), "{lacking}");
        for remedy in [old, lacking, remedy_for(libc::ENOSPC, "6.8.0"), remedy_for(libc::EIO, "4.19.0")] {
            let rights = ["sudo", "AppArmor", "root", "--privileged"];
            assert!(rights.iter().all(|word| !remedy.contains(word)), "{remedy}");
        }
        assert!(remedy_for(libc::EINVAL, "5.10.0").contains("5.12"));
        assert_eq!(remedy_for(libc::EINVAL, "6.1.0"), "", "EINVAL on a new kernel has no known remedy");
        assert!(remedy_for(libc::EPERM, "5.4.0").contains("--privileged"));
    }

    #[test]
    fn releases_are_compared_as_numbers() {
        assert_eq!(version("5.4.0-1-generic"), Some((5, 4)));
        assert_eq!(version("6.18.44-fc"), Some((6, 18)));
        assert_eq!(version("linux"), None);
        assert!(version("5.4.0") < Some(NEEDED) && version("5.12.0") == Some(NEEDED));
    }
}
