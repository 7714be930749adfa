//! Replaces the files in `/proc` and `/sys` that describe the host or count its work, and so would differ
//! between runs.
//!
//! When a program opens such a file, its call is replaced by `memfd_create`, and the supervisor writes the
//! text into the new descriptor. A file that is neither generated here nor left to the kernel fails with
//! `ENOENT`.

use crate::virtual_time::calls::system::{RELEASE, VERSION};
use crate::virtual_time::calls::time::TICK;
use crate::virtual_time::calls::{Call, Outcome, Step, number_of, require, result_of};
use crate::virtual_time::schedule::clock::SECOND;
use crate::virtual_time::trace::tracee::Tracee;
use crate::virtual_time::trace::vdso::ZEROS;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The files of a process that are the kernel's. All others are made here, or absent.
const FROM_KERNEL: [&str; 16] = [
    "exe",
    "maps",
    "fd",
    "cmdline",
    "environ",
    "auxv",
    "comm",
    "cwd",
    "root",
    "task",
    "ns",
    "limits",
    "uid_map",
    "gid_map",
    "setgroups",
    "children",
];
/// The beginnings of the lines of `status` that are the same in each run.
const STATUS: [&str; 12] = [
    "Name", "Umask", "Tgid", "Pid", "PPid", "Threads", "SigPnd", "ShdPnd", "SigBlk", "SigIgn", "SigCgt",
    "Cap",
];

const CONSTANTS: &[(&str, &str)] = &[
    ("proc/meminfo", MEMORY),
    ("proc/loadavg", "0.00 0.00 0.00 1/1 1"),
    ("proc/mounts", MOUNTS),
    ("proc/sys/fs/aio-max-nr", "65536"),
    ("proc/sys/fs/aio-nr", "0"),
    ("proc/sys/fs/file-max", "1048576"),
    ("proc/sys/fs/nr_open", "1048576"),
    ("proc/sys/fs/pipe-max-size", "1048576"),
    ("proc/sys/kernel/osrelease", RELEASE),
    ("proc/sys/kernel/ostype", "Linux"),
    ("proc/sys/kernel/pid_max", "4194304"),
    ("proc/sys/kernel/random/entropy_avail", "256"),
    ("proc/sys/net/core/somaxconn", "4096"),
    ("proc/sys/net/ipv4/ip_local_port_range", "32768\t60999"),
    ("proc/sys/vm/max_map_count", "1048576"),
    ("proc/sys/vm/overcommit_memory", "0"),
];
/// It has all the lines that the kernel always writes, because strict parsers need them.
const MEMORY: &str = "MemTotal: 8388608 kB\nMemFree: 4194304 kB\nMemAvailable: 4194304 kB\nBuffers: 0 kB\nCached: 0 kB\n\
                      SwapTotal: 0 kB\nSwapFree: 0 kB\nSwapCached: 0 kB\nActive: 0 kB\nInactive: 0 kB\nDirty: 0 kB\n\
                      Writeback: 0 kB\nMapped: 0 kB\nSlab: 0 kB\nCommitted_AS: 0 kB\nVmallocTotal: 0 kB\n\
                      VmallocUsed: 0 kB\nVmallocChunk: 0 kB";
const MOUNTS: &str = "/dev/root / ext4 rw 0 0";

/// Handles a call that opens such a file; `None` if the kernel opens it.
pub fn open(call: &mut Call<'_>, directory: i32, path: &Path, flags: i32) -> Option<Outcome> {
    if call.machine.profile.has_users
        && path == Path::new("/etc/hosts")
        && flags & libc::O_ACCMODE == libc::O_RDONLY
    {
        return hosts_in_new_order(call, path).map(|text| provide(call, &text, flags));
    }
    let base = if path.is_relative() && directory != libc::AT_FDCWD {
        std::fs::read_link(format!("/proc/{}/fd/{directory}", call.tracee.0)).unwrap_or_default()
    } else {
        PathBuf::new()
    };
    let path = base.join(path);
    let path = path.to_str().filter(|path| path.starts_with("/proc/") || path.starts_with("/sys/"))?;

    let parts: Vec<&str> = path.split('/').filter(|part| !["", "."].contains(part)).collect();
    let text = match parts[..] {
        ["proc"] | ["proc", "sys", "kernel", "hostname"] => return None,
        ["proc", process] if is_process(process) => return None,
        ["proc", _, "task", process, name, ..] | ["proc", process, name, ..] if is_process(process) => {
            if FROM_KERNEL.contains(&name) {
                return None;
            }
            of_process(call, process, name)
        }
        _ => of_machine(call, &parts.join("/")),
    };
    Some(text.ok_or(libc::ENOENT).and_then(|text| provide(call, &(text + "\n"), flags)))
}

/// Returns whether an entry of `/proc` names a process or a thread.
fn is_process(name: &str) -> bool {
    name.ends_with("self") || name.parse::<u32>().is_ok()
}

/// Returns the `/etc/hosts` of a container with the lines of replicas shuffled, as the DNS server of a
/// container engine does; `None` if it has no such lines.
fn hosts_in_new_order(call: &mut Call<'_>, path: &Path) -> Option<String> {
    let text = std::fs::read_to_string(super::paths::path_of(&call.find(libc::AT_FDCWD, path)?)).ok()?;
    let (mut replicas, others): (Vec<&str>, Vec<&str>) =
        text.lines().partition(|line| line.ends_with(crate::virtual_time::containers::REPLICA));
    call.shared.names_rng.shuffle(&mut replicas);
    if replicas.is_empty() {
        return None;
    }
    Some([others, replicas].concat().join("\n") + "\n")
}

/// Makes the call return a descriptor of a memfd with this text.
fn provide(call: &mut Call<'_>, text: &str, flags: i32) -> Outcome {
    require(flags & libc::O_ACCMODE == libc::O_RDONLY, libc::EACCES)?;
    let closes = if flags & libc::O_CLOEXEC == 0 { 0 } else { libc::MFD_CLOEXEC };
    let number =
        result_of(call.system_call.substitute(libc::SYS_memfd_create, &[ZEROS.start, closes.into()]))?;
    call.descriptor(number as i32)?.file.write_all_at(text.as_bytes(), 0).map_err(number_of)?;
    Ok(Step::Execute)
}

fn of_machine(call: &mut Call<'_>, path: &str) -> Option<String> {
    let processors = call.machine.profile.processors;
    let uptime = call.scheduler.reading;
    Some(match path {
        "proc/cpuinfo" => per_processor(processors, |number| {
            format!(
                "processor\t: {number}\nmodel name\t: virtual\ncpu MHz\t\t: 2000.000\nphysical id\t: 0\ncore id\t\t: {number}\ncpu cores\t: {processors}\n"
            )
        }),
        "proc/stat" => {
            let idle = " 0".repeat(10);
            let booted = call.scheduler.clocks.wall_offset / SECOND;
            format!(
                "cpu {idle}\n{}\nbtime {booted}",
                per_processor(processors, |number| format!("cpu{number}{idle}"))
            )
        }
        "proc/uptime" => format!("{}.{:02} 0.00", uptime / SECOND, uptime % SECOND / TICK),
        "proc/version" => format!("Linux version {RELEASE} {VERSION}"),
        "proc/sys/kernel/random/uuid" => uuid(u128::from_ne_bytes(*call.random_bytes(16).first_chunk()?)),
        "proc/sys/kernel/random/boot_id" => {
            let [high, low] = [0, 1].map(|half| {
                let name = format!("{half} {} {}", call.machine.host, call.machine.boots);
                call.shared.files.appearances.hash(name.as_bytes())
            });
            uuid(u128::from(high) << 64 | u128::from(low))
        }
        _ if matches!(
            path.strip_prefix("sys/devices/system/cpu/"),
            Some("online" | "possible" | "present")
        ) =>
        {
            if processors == 1 {
                "0".to_owned()
            } else {
                format!("0-{}", processors - 1)
            }
        }
        _ => CONSTANTS.iter().find(|(known, _)| *known == path)?.1.to_owned(),
    })
}

/// Joins the lines that `describe` returns for each processor.
fn per_processor(processors: u32, describe: impl Fn(u32) -> String) -> String {
    (0..processors).map(describe).collect::<Vec<_>>().join("\n")
}

/// Opens the kernel's file `/proc/ID/NAME` as the sandbox of `tracee` sees it.
fn open_real(tracee: Tracee, id: i32, name: &str) -> Option<File> {
    File::open(format!("/proc/{}/root/proc/{id}/{name}", tracee.0)).ok()
}

fn read_text(file: &File) -> Option<String> {
    let mut bytes = [0; 8 << 10];
    let length = file.read_at(&mut bytes, 0).ok()?;
    Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
}

/// Returns a UUID of version 4.
fn uuid(bits: u128) -> String {
    // Set the four version bits to 4, and the two variant bits to binary 10 (RFC 4122).
    let digits = format!("{:032x}", bits & !(0xf << 76 | 3 << 62) | 4 << 76 | 2 << 62);
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-")
}

/// Returns a file of the process or thread with this name in `/proc`. Ids, names and signals are true, and
/// sizes constant.
fn of_process(call: &mut Call<'_>, process: &str, name: &str) -> Option<String> {
    let caller =
        if process == "self" { call.scheduler.process(call.thread.leader).id } else { call.thread.id };
    let id = process.parse().unwrap_or(caller);
    let tracee = call.tracee;

    let kept =
        if process == "self" { &mut call.scheduler.process(call.thread.leader).stat } else { &mut None };
    if kept.is_none() {
        *kept = open_real(tracee, id, "stat");
    }
    let stat = read_text(kept.as_ref()?)?;
    let (head, rest) = stat.rsplit_once(") ")?;
    // These are the fields of proc_pid_stat(5) from the third on: the state is at index 0, the parent, group
    // and session at 1 to 3, and the number of threads at 17.
    let fields: Vec<&str> = rest.split(' ').collect();
    let state = match call.scheduler.threads.iter().find(|thread| thread.id == id) {
        _ if fields[0] == "Z" => "Z (zombie)",
        _ if id == call.thread.id => "R (running)",
        Some(thread) if thread.is_stopped => "T (stopped)",
        _ => "S (sleeping)",
    };

    Some(match name {
        "stat" => {
            let lineage = fields.get(1..4)?.join(" ");
            let threads = fields.get(17)?;
            format!(
                "{head}) {} {lineage} 0 -1{} 20 0 {threads} 0 0 4096000 1000{} 17{}",
                &state[..1],
                " 0".repeat(9),
                " 0".repeat(13),
                " 0".repeat(14)
            )
        }
        "status" => {
            let status = read_text(&open_real(tracee, id, "status")?)?;
            let lines: Vec<&str> =
                status.lines().filter(|line| STATUS.iter().any(|name| line.starts_with(name))).collect();
            let sizes = "TracerPid:\t0\nVmSize:\t4000 kB\nVmHWM:\t4000 kB\nVmRSS:\t4000 kB";
            format!("{}\nState:\t{state}\n{sizes}", lines.join("\n"))
        }
        "statm" => "1000 1000 0 0 0 1000 0".to_owned(),
        "mountinfo" => "1 1 0:1 / / rw - ext4 /dev/root rw".to_owned(),
        "mounts" => MOUNTS.to_owned(),
        "cgroup" => "0::/".to_owned(),
        _ => return None,
    })
}
