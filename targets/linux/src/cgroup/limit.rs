//! Limits on the CPU time and memory of processes.
//!
//! A limit is set by writing the control files of a cgroup, in version 1 or 2. Either the processes are moved
//! to a new cgroup, which is removed with the limit, or their existing cgroup is changed, and its old
//! settings are restored afterwards. Freezing counts as a limit, too.

use super::error::CgroupError;
use super::hierarchy::{Controller, Hierarchy};
use super::saved_settings::{SavedSettings, write};
use super::{members, place};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The kernel allots CPU time in periods of 100 ms, and at least 1 ms per period.
const PERIOD_US: u64 = 100_000;
const LEAST_US: u64 = 1_000;
/// How often a limit is computed and written if the kernel reports `EBUSY`.
const ATTEMPTS: usize = 20;
/// How long freezing and thawing may take.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(2);

/// A limit on the resources of a group of processes, to be applied by an [`AppliedLimit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// Limits the CPU time that the processes get together.
    Cpu {
        /// The limit, in thousandths of one processor; zero counts as one.
        permille: u16,
    },
    /// Limits the memory of the processes to what they use now and a reserve.
    Memory {
        /// The reserve: how many more bytes they may use together.
        spare: u64,
    },
    /// Suspends the processes until the limit is removed.
    Freeze,
}

/// The kernel's statistics of a cgroup, which show whether a limit has an effect. Only the fields for
/// the group's kind of limit are read; the others are zero or `false`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CgroupStats {
    /// The number of scheduling periods, of 100 ms or more, in which the group used up its CPU time.
    pub throttled: u64,
    /// The memory that is charged to the group, in bytes.
    pub usage: u64,
    /// The group's memory limit in bytes; `u64::MAX` if it has none.
    pub most: u64,
    /// How often the group reached its memory limit.
    pub failures: u64,
    /// Whether all processes of the group are frozen.
    pub frozen: bool,
}

/// A limit that is in effect on the processes of a cgroup. It is removed when this is dropped.
#[derive(Debug)]
pub struct AppliedLimit {
    limit: Limit,
    hierarchy: Hierarchy,
    group: PathBuf,
    /// Whether the group was created for this limit and is removed with it.
    owns_group: bool,
    /// The original settings of the group.
    before: SavedSettings,
    /// The statistics of the group just before the limit was set.
    stats_before: CgroupStats,
    /// Whether the limit was removed already.
    released: bool,
}

impl Limit {
    /// Returns the controller of cgroups that enforces this kind of limit.
    pub(super) fn controller(self) -> Controller {
        match self {
            Limit::Cpu { .. } => Controller::Cpu,
            Limit::Memory { .. } => Controller::Memory,
            Limit::Freeze => Controller::Freezer,
        }
    }
}

impl AppliedLimit {
    /// Applies a limit to the processes with these pids: moves them to a new cgroup called `name`,
    /// which has the limit.
    ///
    /// # Errors
    /// If no such group can be created, or the processes cannot be moved. Then nothing has changed.
    pub fn in_new_group(name: &str, pids: &[u32], limit: Limit) -> Result<AppliedLimit, CgroupError> {
        AppliedLimit::in_hierarchy(&Hierarchy::with(limit.controller())?, name, pids, limit)
    }

    /// Applies a limit to the processes with these pids: moves them to a new cgroup called `name` in
    /// this hierarchy.
    pub(super) fn in_hierarchy(
        hierarchy: &Hierarchy,
        name: &str,
        pids: &[u32],
        limit: Limit,
    ) -> Result<AppliedLimit, CgroupError> {
        let controller = limit.controller();
        let from = hierarchy.group_of(pids.first().copied().unwrap_or_else(std::process::id), controller)?;
        let group = place::create_group(hierarchy, controller, &from, name)?;
        // If anything fails from here on, this is dropped, which undoes every change.
        let mut limit = AppliedLimit::unset(limit, hierarchy.clone(), group, true);
        limit.add_processes(pids)?;
        limit.set(|_| Ok(()))?;
        Ok(limit)
    }

    /// Applies a limit to the existing cgroup of the process `pid`, and so to every process in that
    /// group. Before that, `note` gets the group's original settings, so that another process can restore
    /// them if this one cannot.
    ///
    /// # Errors
    /// If the group cannot be found or written, is the root group, or also contains this process; and the
    /// errors of `note`. Then nothing has changed.
    pub fn in_existing_group(
        pid: u32,
        limit: Limit,
        note: impl FnOnce(&SavedSettings) -> Result<(), CgroupError>,
    ) -> Result<AppliedLimit, CgroupError> {
        let controller = limit.controller();
        let hierarchy = Hierarchy::with(controller)?;
        let group = hierarchy.group_of(pid, controller)?;
        if group == hierarchy.mount || group == hierarchy.group_of(std::process::id(), controller)? {
            let why = std::io::Error::other("it shares its cgroup with other processes");
            return Err(CgroupError::new(format!("limit process {pid} alone"), why));
        }
        let mut limit = AppliedLimit::unset(limit, hierarchy, group, false);
        limit.set(note)?;
        Ok(limit)
    }

    /// Returns the state for a limit that has not been written to its cgroup yet.
    fn unset(limit: Limit, hierarchy: Hierarchy, group: PathBuf, owns_group: bool) -> AppliedLimit {
        AppliedLimit {
            limit,
            hierarchy,
            group,
            owns_group,
            before: SavedSettings::default(),
            stats_before: CgroupStats::default(),
            released: false,
        }
    }

    /// Returns the current statistics, but with the counters from just before the limit was set. Later ones
    /// are no baseline: a process can reach its limit at once, and be killed for it.
    ///
    /// # Errors
    /// If the cgroup no longer exists.
    pub fn baseline(&self) -> Result<CgroupStats, CgroupError> {
        let CgroupStats { throttled, failures, .. } = self.stats_before;
        Ok(CgroupStats { throttled, failures, ..self.stats()? })
    }

    /// Returns the limit that is in effect.
    pub fn limit(&self) -> Limit {
        self.limit
    }

    /// Applies the limit to the processes with these pids as well: moves them to its cgroup. Processes
    /// that have ended meanwhile are skipped.
    ///
    /// # Errors
    /// If they cannot be moved.
    pub fn add_processes(&self, pids: &[u32]) -> Result<(), CgroupError> {
        members::enter(&self.hierarchy, self.limit.controller(), &self.group, pids)
    }

    /// Returns the kernel's current statistics of the cgroup, which show whether the limit has an
    /// effect.
    ///
    /// # Errors
    /// If the cgroup no longer exists.
    pub fn stats(&self) -> Result<CgroupStats, CgroupError> {
        let mut stats = CgroupStats::default();
        match self.limit {
            Limit::Cpu { .. } => stats.throttled = field(&self.read("cpu.stat")?, "nr_throttled"),
            Limit::Memory { .. } => {
                let [usage, most] = self.memory_files();
                stats.usage = number(&self.read(usage)?);
                stats.most = number(&self.read(most)?);
                stats.failures = if self.hierarchy.unified {
                    field(&self.read("memory.events")?, "max")
                } else {
                    number(&self.read("memory.failcnt")?)
                };
            }
            Limit::Freeze if self.hierarchy.unified => {
                stats.frozen = field(&self.read("cgroup.events")?, "frozen") == 1
            }
            Limit::Freeze => stats.frozen = self.read("freezer.state")? == "FROZEN",
        }
        Ok(stats)
    }

    /// Removes the limit: restores the original settings of its cgroup or, if the group was created
    /// for it, removes the group. If the limit was removed already, nothing happens.
    ///
    /// # Errors
    /// If the kernel refuses; then it can be tried again. A group that no longer exists is no error.
    pub fn release(&mut self) -> Result<(), CgroupError> {
        if self.released {
            return Ok(());
        }
        let restored = self.before.restore().and_then(|()| self.wait_for_freezer(false));
        // A group that was created for the limit is removed, so it does not matter whether its settings could
        // be restored.
        let done = if self.owns_group { members::remove_group(&self.group) } else { restored };
        let done = done.or_else(|why| if why.is_gone() { Ok(()) } else { Err(why) });
        self.released = done.is_ok();
        done
    }

    /// Saves the current settings, passes them to `note`, and then writes the limit.
    fn set(
        &mut self,
        note: impl FnOnce(&SavedSettings) -> Result<(), CgroupError>,
    ) -> Result<(), CgroupError> {
        let before = SavedSettings::of(self.files()?.iter().map(|(file, _)| self.group.join(file)))?;
        note(&before)?;
        self.before = before;
        self.stats_before = self.stats()?;
        repeat_while_busy(|| {
            for (file, text) in self.files()? {
                write(&self.group.join(file), &text)?;
            }
            Ok(())
        })?;
        self.wait_for_freezer(true)
    }

    /// Returns the files of the group that set the limit, with their values.
    fn files(&self) -> Result<Vec<(&'static str, String)>, CgroupError> {
        Ok(match self.limit {
            Limit::Cpu { permille } => {
                let permille = u64::from(permille.max(1));
                // For a small share the period is extended, because the quota cannot be shorter than 1 ms.
                let period = PERIOD_US.max(LEAST_US * 1000 / permille);
                let quota = period * permille / 1000;
                if self.hierarchy.unified {
                    vec![("cpu.max", format!("{quota} {period}"))]
                } else {
                    vec![("cpu.cfs_period_us", period.to_string()), ("cpu.cfs_quota_us", quota.to_string())]
                }
            }
            Limit::Memory { spare } => {
                let [usage, most] = self.memory_files();
                vec![(most, (number(&self.read(usage)?) + spare).to_string())]
            }
            Limit::Freeze if self.hierarchy.unified => vec![("cgroup.freeze", "1".to_owned())],
            Limit::Freeze => vec![("freezer.state", "FROZEN".to_owned())],
        })
    }

    /// Waits until every process is frozen, or thawed. A process that waits for a disk is frozen when the
    /// disk has answered.
    fn wait_for_freezer(&self, frozen: bool) -> Result<(), CgroupError> {
        let deadline = Instant::now() + FREEZE_TIMEOUT;
        while self.limit == Limit::Freeze && self.stats()?.frozen != frozen && Instant::now() < deadline {
            sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Returns the names of the files with the memory usage and the memory limit.
    fn memory_files(&self) -> [&'static str; 2] {
        if self.hierarchy.unified {
            ["memory.current", "memory.max"]
        } else {
            ["memory.usage_in_bytes", "memory.limit_in_bytes"]
        }
    }

    fn read(&self, file: &str) -> Result<String, CgroupError> {
        let path = self.group.join(file);
        let text = fs::read_to_string(&path).map_err(CgroupError::at("read", &path))?;
        Ok(text.trim().to_owned())
    }
}

/// Calls `set` again if the kernel is busy. Version 1 of cgroups reports that for a memory limit below
/// the usage, which may have grown since it was read.
fn repeat_while_busy(mut set: impl FnMut() -> Result<(), CgroupError>) -> Result<(), CgroupError> {
    for _ in 1..ATTEMPTS {
        match set() {
            Err(error) if error.source.raw_os_error() == Some(libc::EBUSY) => {}
            done => return done,
        }
    }
    set()
}

impl Drop for AppliedLimit {
    fn drop(&mut self) {
        // To get the error, call `release`; a remaining group can be found by `find`.
        let _left = self.release();
    }
}

/// Parses a number; the largest one if there is no limit.
fn number(text: &str) -> u64 {
    text.parse().unwrap_or(u64::MAX)
}

/// Returns the number after a name at the beginning of a line.
fn field(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.and_then(|number| number.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_set_again_only_while_the_kernel_is_busy() {
        for (errno, failures, expected) in
            [(libc::EBUSY, 2, (true, 3)), (libc::EBUSY, 99, (false, ATTEMPTS)), (libc::EINVAL, 2, (false, 1))]
        {
            let mut calls = 0;
            let done = repeat_while_busy(|| {
                calls += 1;
                let refused = CgroupError::new("set the limit", std::io::Error::from_raw_os_error(errno));
                if calls <= failures { Err(refused) } else { Ok(()) }
            });
            assert_eq!((done.is_ok(), calls), expected);
        }
    }

    #[test]
    fn a_limit_that_could_not_be_removed_is_removed_by_the_next_attempt() {
        let place = tempfile::tempdir().unwrap();
        let group = place.path().to_owned();
        let file = place.path().join("cpu.max");
        fs::write(&file, "max").unwrap();
        let before = SavedSettings::of([file.clone()]).unwrap();
        let hierarchy = Hierarchy { unified: true, mount: group.clone(), root: "/".into() };
        let limit = Limit::Cpu { permille: 10 };
        let mut limit = AppliedLimit::unset(limit, hierarchy, group, false);
        limit.before = before;
        fs::remove_file(&file).unwrap();
        fs::create_dir(&file).unwrap();
        assert!(limit.release().is_err(), "a directory cannot be written");
        fs::remove_dir(&file).unwrap();
        fs::write(&file, "1000 100000").unwrap();
        limit.release().unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "max");
        fs::write(&file, "a later limit").unwrap();
        limit.release().unwrap();
        drop(limit);
        assert_eq!(fs::read_to_string(&file).unwrap(), "a later limit", "it was removed already");
    }
}
