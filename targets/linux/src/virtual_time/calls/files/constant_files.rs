//! The files in `/proc` and `/sys` that describe this machine or count its work. A program that opens one
//! gets those of its sandbox.

use crate::virtual_time::calls::system::{RELEASE, VERSION};
use crate::virtual_time::calls::time::TICK;
use crate::virtual_time::calls::{Call, Outcome, Step, number_of, require, result_of};
use crate::virtual_time::schedule::clock::SECOND;
use crate::virtual_time::trace::vdso::ZEROS;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The files of a process that are the kernel's. All others are made here, or absent.
const OWN: [&str; 16] = [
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
    (
        "proc/meminfo",
        "MemTotal: 8388608 kB\nMemFree: 4194304 kB\nMemAvailable: 4194304 kB\nBuffers: 0 kB\nCached: 0 kB\nSwapTotal: 0 kB\nSwapFree: 0 kB",
    ),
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
        Some(format!("/proc/{}/fd/{directory}", call.tracee.0))
    } else {
        None
    };
    let path = base.and_then(|base| std::fs::read_link(base).ok()).unwrap_or_default().join(path);
    let path = path.to_str().filter(|path| path.starts_with("/proc/") || path.starts_with("/sys/"))?;

    let parts: Vec<&str> = path.split('/').filter(|part| !["", "."].contains(part)).collect();
    let is_process = |name: &str| name.ends_with("self") || name.parse::<u32>().is_ok();
    let text = match parts[..] {
        ["proc"] | ["proc", "sys", "kernel", "hostname"] => return None,
        ["proc", process] if is_process(process) => return None,
        ["proc", _, "task", process, name, ..] | ["proc", process, name, ..] if is_process(process) => {
            if OWN.contains(&name) {
                return None;
            }
            of_process(call, process, name)
        }
        _ => of_machine(call, &parts.join("/")),
    };
    Some(text.ok_or(libc::ENOENT).and_then(|text| provide(call, &(text + "\n"), flags)))
}

/// Returns the names of a container with the replicas in another order, as the name server of an engine gives
/// them; `None` without any.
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
    let uptime = call.scheduler.shown;
    let each = |line: &dyn Fn(u32) -> String| (0..processors).map(line).collect::<Vec<_>>().join("\n");
    Some(match path {
        "proc/cpuinfo" => each(&|number| {
            format!(
                "processor\t: {number}\nmodel name\t: virtual\ncpu MHz\t\t: 2000.000\nphysical id\t: 0\ncore id\t\t: {number}\ncpu cores\t: {processors}\n"
            )
        }),
        "proc/stat" => {
            let idle = " 0".repeat(10);
            let booted = call.scheduler.clocks.wall_offset / SECOND;
            format!("cpu {idle}\n{}\nbtime {booted}", each(&|number| format!("cpu{number}{idle}")))
        }
        "proc/uptime" => format!("{}.{:02} 0.00", uptime / SECOND, uptime % SECOND / TICK),
        "proc/version" => format!("Linux version {RELEASE} {VERSION}"),
        "proc/sys/kernel/random/uuid" => uuid(u128::from_ne_bytes(*call.random_bytes(16).first_chunk()?)),
        "proc/sys/kernel/random/boot_id" => {
            let half = |which| {
                call.shared
                    .files
                    .appearances
                    .hash(format!("{which} {} {}", call.machine.host, call.machine.boots).as_bytes())
            };
            uuid(u128::from(half(0)) << 64 | u128::from(half(1)))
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

/// Returns a UUID of version 4.
fn uuid(bits: u128) -> String {
    let digits = format!("{:032x}", bits & !(0xf << 76 | 3 << 62) | 4 << 76 | 2 << 62);
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-")
}

/// Returns a file of the process or thread with this name in `/proc`. Ids, names and signals are true, and
/// sizes constant.
fn of_process(call: &mut Call<'_>, process: &str, name: &str) -> Option<String> {
    let own = if process == "self" { call.scheduler.process(call.thread.leader).id } else { call.thread.id };
    let id = process.parse().unwrap_or(own);
    let tracee = call.tracee;
    let real = |name| File::open(format!("/proc/{}/root/proc/{id}/{name}", tracee.0)).ok();
    let text = |file: &File| {
        let mut bytes = [0; 8 << 10];
        file.read_at(&mut bytes, 0).ok().map(|length| String::from_utf8_lossy(&bytes[..length]).into_owned())
    };

    let kept =
        if process == "self" { &mut call.scheduler.process(call.thread.leader).stat } else { &mut None };
    *kept = kept.take().or_else(|| real("stat"));
    let stat = text(kept.as_ref()?)?;
    let (head, fields) =
        stat.rsplit_once(") ").map(|(head, rest)| (head, rest.split(' ').collect::<Vec<_>>()))?;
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
            let zeros = |count| " 0".repeat(count);
            format!(
                "{head}) {} {lineage} 0 -1{} 20 0 {threads} 0 0 4096000 1000{} 17{}",
                &state[..1],
                zeros(9),
                zeros(13),
                zeros(14)
            )
        }
        "status" => {
            let status = text(&real("status")?)?;
            let lines = status.lines().filter(|line| STATUS.iter().any(|name| line.starts_with(name)));
            let sizes = "TracerPid:\t0\nVmSize:\t4000 kB\nVmHWM:\t4000 kB\nVmRSS:\t4000 kB";
            format!("{}\nState:\t{state}\n{sizes}", Vec::from_iter(lines).join("\n"))
        }
        "statm" => "1000 1000 0 0 0 1000 0".to_owned(),
        "mountinfo" => "1 1 0:1 / / rw - ext4 /dev/root rw".to_owned(),
        "mounts" => MOUNTS.to_owned(),
        "cgroup" => "0::/".to_owned(),
        _ => return None,
    })
}
