//! Stops a node just before a call for which a fault waits.
#![expect(unsafe_code, reason = "fnmatch(3)")]

use super::MachineCall;
use super::files::Files;
use crate::disk::internal::FileId;
use crate::virtual_time::requests::{CONTROLLER, Reached};
use history::Rng;
use history::internal::{Access, CrashPoint};
use std::collections::BTreeMap;
use std::ffi::CString;

/// The number of visits after which a kind of call becomes no less likely.
const MAX_VISITS: u64 = 8;

#[derive(Debug)]
pub struct CrashPoints {
    /// The points that are awaited, each with the number of its calls so far.
    awaited: Vec<(CrashPoint, u32)>,
    /// Those that were reached, until the controller takes them.
    pub reached: Vec<Reached>,
    /// How often a call of each kind was chosen, for files whose names differ only in their numbers.
    visits: BTreeMap<(Access, String), u64>,
    pub rng: Rng,
}

impl CrashPoints {
    pub fn new(rng: Rng) -> CrashPoints {
        CrashPoints { awaited: Vec::new(), reached: Vec::new(), visits: BTreeMap::new(), rng }
    }

    /// Counts a call on this file or to this receiver. Returns the names of the points that it reaches.
    fn count(&mut self, access: Access, subject: &str) -> Vec<String> {
        let kind = subject.chars().filter(|letter| !letter.is_ascii_hexdigit()).collect();
        let visits = self.visits.entry((access, kind)).or_default();

        let is_reached = |(point, count): &mut (CrashPoint, u32)| {
            if point.access != access
                || point.file.as_ref().is_some_and(|file| !matches_pattern(file, subject))
            {
                return false;
            }
            *count += 1;
            // Calls of a kind that was often chosen are more often passed, so that rare ones get their turn.
            point.nth.map_or_else(
                || self.rng.below(2 + (*visits).min(MAX_VISITS)) == 0,
                |nth| *count >= nth.into(),
            )
        };
        let reached: Vec<String> =
            self.awaited.extract_if(.., is_reached).map(|(point, _)| point.name).collect();
        *visits += reached.len() as u64;
        reached
    }

    /// Waits for these points in place of others. One that was already awaited keeps its count.
    pub fn set(&mut self, points: Vec<CrashPoint>) {
        let count = |point: &CrashPoint| {
            self.awaited.iter().find(|(old, _)| old == point).map_or(0, |(_, count)| *count)
        };
        self.awaited = points.into_iter().map(|point| (point.clone(), count(&point))).collect();
    }
}

impl Files {
    /// Returns the path of a file below the data directory of its node; `None` for other files.
    pub(super) fn relative(&self, file: FileId) -> Option<String> {
        Some(self.disks.values().find_map(|disk| disk.path_of(file))?.display().to_string())
    }
}

impl MachineCall<'_> {
    /// Counts a call once. `subject` returns its file or receiver, or `None` if it does not count. Returns whether the call is a
    /// crash point. Then the machine is held, and the call must wait.
    pub(super) fn reaches(&mut self, access: Access, subject: impl FnOnce(&Files) -> Option<String>) -> bool {
        let (host, points) = (self.machine.host, &mut self.shared.crash_points);
        let is_counted = host == CONTROLLER || std::mem::replace(&mut self.call.is_counted, true);
        if is_counted || points.awaited.iter().all(|(point, _)| point.access != access) {
            return false;
        }
        let Some(subject) = subject(&self.shared.files) else { return false };

        let reached = points.count(access, &subject);
        let report = |name| Reached { name, host, access, subject: subject.clone() };

        self.machine.is_held = !reached.is_empty();
        self.thread.is_ready |= self.machine.is_held;
        points.reached.extend(reached.into_iter().map(report));
        self.machine.is_held
    }
}

/// Returns whether a path, or its last part, matches a pattern of the shell. `*` also matches slashes.
fn matches_pattern(pattern: &str, path: &str) -> bool {
    let matches = |text: &str| {
        let (Ok(pattern), Ok(text)) = (CString::new(pattern), CString::new(text)) else { return false };
        // SAFETY: both texts end with a null.
        unsafe { libc::fnmatch(pattern.as_ptr(), text.as_ptr(), 0) == 0 }
    };
    matches(path) || path.rsplit_once('/').is_some_and(|(_, name)| matches(name))
}
