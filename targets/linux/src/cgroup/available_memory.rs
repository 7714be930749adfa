//! How much memory this process can use.
//!
//! The result is the smaller of `MemAvailable` and the room that is left in the cgroups of the process. The
//! limit of every ancestor cgroup applies too. The room in a cgroup is its limit minus the memory that the
//! kernel cannot reclaim. "Version 1" and "version 2" are the two cgroup interfaces, with different files.

use super::hierarchy::{Controller, Hierarchy};
use crate::proc;
use std::fs;
use std::path::{Path, PathBuf};

/// The files with the memory limits of a cgroup. Above `memory.high`, a process is not killed, but
/// hardly runs.
const LIMITS: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];
/// Version 1 shows the absence of a limit as a number above this one.
const UNLIMITED: u64 = 1 << 60;
/// The fields of `memory.stat` with memory that the kernel cannot take back without swapping: those of
/// version 1, and of 2.
const IN_USE: [&str; 8] =
    ["total_rss", "total_shmem", "anon", "shmem", "kernel_stack", "pagetables", "slab_unreclaimable", "sock"];

/// Returns the number of bytes that this process can still use without swapping: what the machine has
/// available, or what is left in one of its cgroups, or half of its address space, whichever is least.
/// Returns `None` if the kernel does not report it.
pub fn available_memory() -> Option<u64> {
    let machine = proc::memory().ok()?.mem_available?;
    // Stacks, code and the reserves of the allocator take much of a limited address space.
    let addressable = address_space().map_or(u64::MAX, |limit| limit / 2);
    let own = machine.min(addressable);
    Some(MemoryLimits::of_this_process().left().map_or(own, |left| own.min(left)))
}

/// Returns the limit that `ulimit -v` sets, in bytes; `None` if there is none.
fn address_space() -> Option<u64> {
    let limits = fs::read_to_string("/proc/self/limits").ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max address space"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The cgroups around a process that limit its memory, each with its limit in bytes.
#[derive(Debug, Default)]
pub struct MemoryLimits(Vec<(PathBuf, u64)>);

impl MemoryLimits {
    /// Finds the limits of this process, as far as it can see its groups.
    pub fn of_this_process() -> MemoryLimits {
        let limits = Hierarchy::with(Controller::Memory).and_then(|hierarchy| {
            let group = hierarchy.group_of(std::process::id(), Controller::Memory)?;
            Ok(MemoryLimits::around(&hierarchy.mount, &group))
        });
        limits.unwrap_or_default()
    }

    /// Collects the limits of `group` and its ancestors, up to the mount point of the hierarchy.
    fn around(mount: &Path, group: &Path) -> MemoryLimits {
        let mut limits = Vec::new();
        for group in group.ancestors().take_while(|group| group.starts_with(mount)) {
            // In a container, the groups above the mount point are hidden. Version 1 reports their limit
            // nevertheless.
            let hidden = if group == mount { sum(group, &["hierarchical_memory_limit"]) } else { None };
            let visible = LIMITS
                .iter()
                .filter_map(|file| fs::read_to_string(group.join(file)).ok()?.trim().parse().ok());
            if let Some(limit) = visible.chain(hidden).min()
                && limit < UNLIMITED
            {
                limits.push((group.to_owned(), limit));
            }
        }
        MemoryLimits(limits)
    }

    /// Returns the smallest limit; `None` if there is none.
    pub fn smallest(&self) -> Option<u64> {
        self.0.iter().map(|(_, limit)| *limit).min()
    }

    /// Returns the number of bytes until one of the groups is full; `None` if there is no limit. The page
    /// cache counts as free.
    pub fn left(&self) -> Option<u64> {
        self.0.iter().map(|(group, limit)| limit.saturating_sub(sum(group, &IN_USE).unwrap_or(0))).min()
    }
}

/// Returns the sum of these fields in the statistics of a group; `None` if it has none of them.
fn sum(group: &Path, fields: &[&str]) -> Option<u64> {
    let text = fs::read_to_string(group.join("memory.stat")).ok()?;
    // In version 1, `shmem` is the part of `total_shmem` that is not in a group below.
    let has_total = text.contains("total_shmem");

    let pairs = text.lines().filter_map(|line| line.split_once(' '));
    let values = pairs.filter(|(name, _)| fields.contains(name) && !(has_total && *name == "shmem"));
    values.filter_map(|(_, value)| value.parse().ok()).reduce(u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_available_memory_is_at_most_that_of_the_machine() {
        assert!((1 << 20..=proc::memory().unwrap().mem_total).contains(&available_memory().unwrap()));
    }

    #[test]
    fn the_limits_of_all_groups_around_the_process_count() {
        let mount = tempfile::tempdir().unwrap();
        let group = mount.path().join("outer/inner");
        fs::create_dir_all(&group).unwrap();
        let smallest = || MemoryLimits::around(mount.path(), &group).smallest();
        assert_eq!(smallest(), None);
        fs::write(group.join("memory.max"), "max\n").unwrap();
        assert_eq!(smallest(), None);
        fs::write(group.join("../memory.max"), "3000000\n").unwrap();
        assert_eq!(smallest(), Some(3_000_000));
        fs::write(group.join("memory.limit_in_bytes"), "2000000\n").unwrap();
        assert_eq!(smallest(), Some(2_000_000));
    }

    #[test]
    fn what_other_processes_use_is_not_left_but_the_page_cache_is() {
        for (file, limit, statistics) in [
            ("memory.max", "1000", "anon 300\nfile 600\nshmem 90\npagetables 10\n"),
            ("memory.high", "1000", "anon 400\nfile 600\n"),
            (
                "memory.limit_in_bytes",
                "1000",
                "rss 5\nshmem 7\ntotal_cache 600\ntotal_rss 300\ntotal_shmem 100\n",
            ),
            (
                "memory.limit_in_bytes",
                "9223372036854771712",
                "hierarchical_memory_limit 1000\ntotal_rss 400\n",
            ),
        ] {
            let mount = tempfile::tempdir().unwrap();
            fs::write(mount.path().join(file), limit).unwrap();
            fs::write(mount.path().join("memory.stat"), statistics).unwrap();
            let limits = MemoryLimits::around(mount.path(), &mount.path().join("inner"));
            assert_eq!(limits.left(), Some(600), "{statistics}");
        }
    }
}
