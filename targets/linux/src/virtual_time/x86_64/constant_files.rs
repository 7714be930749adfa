//! The files in `/proc` and `/sys` that describe this machine or count its work. A program that opens one gets constants.

use super::Sandbox;
use super::thread::{Action, Call, Thread};
use super::tracee::{Registers, borrow};
use std::fs::File;
use std::os::unix::fs::FileExt;

/// The longest path that is recognised, and the size of a page, at whose end a path may end.
const MAX_PATH: u64 = 128;
const PAGE: u64 = 4096;

/// The files of a process that are its own. All others are constant or absent.
const OWN: [&str; 9] = ["exe", "maps", "fd", "cmdline", "environ", "auxv", "comm", "cwd", "root"];

/// Returns the contents of a file; `None` if the kernel opens it, and an error if it seems not to exist.
fn contents(path: &str) -> Option<Result<&'static str, ()>> {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let is_process = |name: &str| name.ends_with("self") || name.parse::<u32>().is_ok();
    Some(Ok(match parts[..] {
        ["proc"] | ["proc", "sys", "vm", "overcommit_memory"] => return None,
        ["proc", process, "task", _, name, ..] | ["proc", process, name, ..] if is_process(process) => {
            match name {
                "stat" => {
                    "2 (program) R 1 1 1 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 0 4096000 1000 0 0 0 0 0 0 0 0 0 0 0 0 0 17 0 0 0 0 0 0\n"
                }
                "statm" => "1000 1000 0 0 0 1000 0\n",
                "status" => {
                    "Name:\tprogram\nState:\tR (running)\nVmSize:\t4000 kB\nVmHWM:\t4000 kB\nVmRSS:\t4000 kB\nThreads:\t1\n"
                }
                "mountinfo" => "1 1 0:1 / / rw - ext4 /dev/root rw\n",
                "cgroup" => "0::/\n",
                _ if name == "task" || OWN.contains(&name) => return None,
                _ => return Some(Err(())),
            }
        }
        ["proc", "meminfo"] => "MemTotal: 8388608 kB\nMemFree: 4194304 kB\nMemAvailable: 4194304 kB\n",
        ["proc", "stat"] => "cpu  0 0 0 0 0 0 0 0 0 0\ncpu0 0 0 0 0 0 0 0 0 0 0\nbtime 0\n",
        ["proc", "cpuinfo"] => "processor\t: 0\nmodel name\t: virtual\n\n",
        ["proc", "loadavg"] => "0.00 0.00 0.00 1/1 1\n",
        ["sys", "devices", "system", "cpu", "online" | "possible" | "present"] => "0\n",
        ["proc" | "sys", ..] => return Some(Err(())),
        _ => return None,
    }))
}

/// Returns `/proc/PID/stat` with the true id, name, parent, group and session, and else as `constant`. So a machine can find its
/// processes.
fn lineage(thread: &Thread, path: &str, constant: &str) -> Option<String> {
    let id: u32 = path.strip_prefix("/proc/")?.strip_suffix("/stat")?.parse().ok()?;
    let real =
        std::fs::read_to_string(format!("/proc/{}/root/proc/{id}/stat", thread.tracee.0)).unwrap_or_default();
    let Some((name, rest)) = real.rsplit_once(") ") else { return Some(String::new()) };

    // Whether a thread runs at this moment is chance.
    let state = if rest.starts_with('Z') { "Z" } else { "S" };
    let fields = rest.split(' ').skip(1).take(3).chain(constant.split(' ').skip(6));
    Some(format!("{name}) {state} {}", fields.collect::<Vec<_>>().join(" ")))
}

impl Sandbox {
    pub(super) fn open(&mut self, thread: &Thread, call: &Call) -> Action {
        let address = call.arguments()[usize::from(call.number() == libc::SYS_openat)];
        let mut bytes = [0; MAX_PATH as usize];
        let (first, rest) = bytes.split_at_mut((PAGE - address % PAGE).min(MAX_PATH) as usize);
        if thread.tracee.read(address, first) && !first.contains(&0) {
            thread.tracee.read(address + first.len() as u64, rest);
        }
        let path = std::ffi::CStr::from_bytes_until_nul(&bytes).ok().and_then(|path| path.to_str().ok());
        let text = match path.filter(|path| path.starts_with('/')).and_then(contents) {
            None => return Action::Execute,
            Some(Err(())) => return Action::fail(libc::ENOENT),
            Some(Ok(text)) => text,
        };
        let text = path
            .filter(|_| self.machine.is_some())
            .and_then(|path| lineage(thread, path, text))
            .unwrap_or(text.to_owned());

        let memfd = Registers {
            orig_rax: libc::SYS_memfd_create as u64,
            rdi: address,
            rsi: libc::MFD_CLOEXEC.into(),
            ..call.registers
        };
        let number = thread.tracee.substitute(&call.registers, &memfd);
        if let Ok(copy) = borrow(&self.process(thread.leader).handle, number as i32) {
            let _empty = File::from(copy).write_all_at(text.as_bytes(), 0);
        }
        Action::Execute
    }
}
