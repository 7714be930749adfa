//! The names of containers, networks and images, which identify the run that they belong to.
//!
//! A name has the form `tribunal-PID-BIRTH-NUMBERmMACHINE-WHAT`. `PID` and its start time `BIRTH` identify
//! the controller process, `NUMBER` tells its clusters apart, and `MACHINE` is a hash of its machine. So the
//! name alone shows whether the owner of an object has ended.

use linux::process::{Process, pid_namespace};
use std::fmt;
use std::fs;
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};
use xxhash_rust::xxh3::xxh3_64;

/// The label of every container, network and image that this program creates in a container engine, and the
/// first part of their names.
pub const LABEL: &str = "tribunal";

/// Identifies one cluster of a controller, the process that runs the test, in the names of the cluster's
/// containers, images and cgroups. So these can be removed once the controller has ended. It also
/// identifies the controller's machine, because several machines may share an engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunId {
    owner: Process,
    number: u32,
    /// The machine on which the owner's PID is valid; `None` if the name does not contain it.
    machine: Option<u32>,
}

/// A hash of this machine's id and this process's PID namespace.
static THIS_MACHINE: LazyLock<u32> = LazyLock::new(|| {
    let name = non_blank_text("/etc/machine-id")
        .or_else(|| non_blank_text("/proc/sys/kernel/hostname"))
        .unwrap_or_default();
    let hash = xxh3_64(format!("{} {}", name.trim(), pid_namespace()).as_bytes());
    // Its lower half keeps names short.
    hash as u32
});

fn non_blank_text(file: &str) -> Option<String> {
    fs::read_to_string(file).ok().filter(|text| !text.trim().is_empty())
}

impl RunId {
    /// Returns a unique name for a new cgroup. It identifies the run and ends with `of`, such as a
    /// node's id.
    pub fn group_name(of: impl std::fmt::Display) -> Result<String, String> {
        let run = RunId::new().map_err(|why| format!("cannot choose a name for a cgroup: {why}"))?;
        Ok(run.object_name(of))
    }

    /// Returns a new identifier, for a cluster that this process is about to create.
    ///
    /// # Errors
    /// If `/proc` is not mounted.
    pub fn new() -> io::Result<RunId> {
        static NUMBER: AtomicU32 = AtomicU32::new(1);
        let owner = Process::of(std::process::id())
            .ok_or_else(|| io::Error::other("cannot read the start time of this process from /proc"))?;
        Ok(RunId { owner, number: NUMBER.fetch_add(1, Ordering::Relaxed), machine: Some(*THIS_MACHINE) })
    }

    /// Like [`RunId::new`], for a place that many machines share. Copies of one virtual machine may agree in
    /// all but their clocks, so the number also gets five digits of the current time.
    ///
    /// # Errors
    /// The same.
    pub fn shared() -> io::Result<RunId> {
        let run = RunId::new()?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(RunId {
            number: run.number.wrapping_mul(100_000).wrapping_add(now.subsec_micros() % 100_000),
            ..run
        })
    }

    /// Parses the name of a container, network, image or cgroup. Returns the run that created it;
    /// `None` if this program did not.
    pub fn parse(name: &str) -> Option<RunId> {
        // Some engines prefix an image's name with its registry.
        let name = name.rsplit('/').next()?.strip_prefix(LABEL)?.strip_prefix('-')?;
        let mut parts = name.splitn(4, '-');
        let owner = Process { pid: parts.next()?.parse().ok()?, birth: parts.next()?.parse().ok()? };
        let cluster = parts.next()?;
        let (number, machine) = match cluster.split_once('m') {
            Some((number, machine)) => (number, Some(u32::from_str_radix(machine, 16).ok()?)),
            None => (cluster, None),
        };
        Some(RunId { owner, number: number.parse().ok()?, machine })
    }

    /// Returns the controller process, which runs the test and owns the cluster.
    pub fn owner(self) -> Process {
        self.owner
    }

    /// Whether the controller process has ended. A process on another machine counts as running.
    pub fn is_over(self) -> bool {
        self.machine.is_none_or(|machine| machine == *THIS_MACHINE) && self.owner.is_gone()
    }

    /// Returns a number whose last byte is the first subnet to try for the containers' network, such as
    /// 10.78.BYTE.0/24. Runs have different numbers, so that they rarely choose the same subnet.
    pub fn subnet_start(self) -> u32 {
        self.owner.pid.wrapping_add(self.number)
    }

    /// Returns the name for a container or cgroup of this run. It ends with `what`, such as a node's
    /// id.
    pub fn object_name(self, what: impl fmt::Display) -> String {
        format!("{self}-{what}")
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{LABEL}-{}-{}-{}", self.owner.pid, self.owner.birth, self.number)?;
        if let Some(machine) = self.machine {
            write!(f, "m{machine:08x}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_identifies_its_run() {
        let run = RunId::new().unwrap();
        assert_ne!(run, RunId::new().unwrap());
        for name in [run.to_string(), run.object_name("n1"), format!("localhost/{run}")] {
            assert_eq!(RunId::parse(&name), Some(run), "{name}");
        }
        let foreign = [
            "tribunal",
            "tribunal-1-2",
            "tribunal-a-b-c",
            "tribunal-1-2-3mx",
            "mytribunal-1-2-3",
            "postgres",
        ];
        for name in foreign {
            assert_eq!(RunId::parse(name), None, "{name}");
        }
        let old = RunId::parse("tribunal-1-2-3-n1").unwrap();
        assert_eq!((old.machine, old.to_string().as_str()), (None, "tribunal-1-2-3"));
    }

    #[test]
    fn a_run_is_over_when_its_controller_has_ended() {
        let run = RunId::new().unwrap();
        assert!(!run.is_over());
        let owner = run.owner();
        let successor = Process { birth: owner.birth + 1, ..owner };
        let over = RunId { owner: successor, ..run };
        assert!(over.is_over(), "its PID was reused by another process");
        assert!(RunId { machine: None, ..over }.is_over(), "a name without a machine");
        assert!(
            !RunId { machine: Some(!*THIS_MACHINE), ..over }.is_over(),
            "the controller may run on another machine"
        );
    }
}
