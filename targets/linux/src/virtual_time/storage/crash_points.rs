//! Stops a node just before a call for which a fault waits.
//!
//! A *crash point* names a kind of access, such as a sync, and optionally a pattern for the file. It is
//! reached at the `nth` matching call or, without a number, at a random one. This file only decides that; the
//! handler of the call stops the node, and the controller injects the fault.
#![expect(unsafe_code, reason = "fnmatch(3)")]

use crate::virtual_time::requests::{CONTROLLER, Host, Reached};
use history::{Access, CrashPoint, Rng};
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

        let reached = self.awaited.extract_if(.., |(point, count)| {
            if point.access != access
                || point.file.as_ref().is_some_and(|file| !matches_pattern(file, subject))
            {
                return false;
            }
            *count += 1;
            match point.nth {
                Some(nth) => *count >= nth.into(),
                // The chance falls from 1/2 to 1/10 as calls of this kind are chosen, so that rare kinds get
                // their turn.
                None => self.rng.below(2 + (*visits).min(MAX_VISITS)) == 0,
            }
        });
        let reached: Vec<String> = reached.map(|(point, _)| point.name).collect();
        *visits += reached.len() as u64;
        reached
    }

    /// Waits for these points in place of others. One that was already awaited keeps its count.
    pub fn set(&mut self, points: Vec<CrashPoint>) {
        let before = std::mem::take(&mut self.awaited);
        for point in points {
            let count = before.iter().find(|(old, _)| *old == point).map_or(0, |(_, count)| *count);
            self.awaited.push((point, count));
        }
    }

    /// Counts a call of a machine. `subject` returns its file or receiver, or `None` if it does not count.
    /// Returns whether the call is a crash point.
    pub fn reach(&mut self, host: Host, access: Access, subject: impl FnOnce() -> Option<String>) -> bool {
        let is_awaited = host != CONTROLLER && self.awaited.iter().any(|(point, _)| point.access == access);
        if !is_awaited {
            return false;
        }
        let Some(subject) = subject() else { return false };

        let names = self.count(access, &subject);
        self.reached.extend(names.iter().map(|name| Reached {
            name: name.clone(),
            host,
            access,
            subject: subject.clone(),
        }));
        !names.is_empty()
    }
}

/// Returns whether a path, or its last part, matches a pattern of the shell. `*` also matches slashes.
pub fn matches_pattern(pattern: &str, path: &str) -> bool {
    fnmatch(pattern, path) || path.rsplit_once('/').is_some_and(|(_, name)| fnmatch(pattern, name))
}

fn fnmatch(pattern: &str, text: &str) -> bool {
    let (Ok(pattern), Ok(text)) = (CString::new(pattern), CString::new(text)) else { return false };
    // SAFETY: both texts end with a null.
    unsafe { libc::fnmatch(pattern.as_ptr(), text.as_ptr(), 0) == 0 }
}
