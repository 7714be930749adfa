//! The data types with which a test watches places in the programs of its nodes.
//!
//! A place is a named point in the execution of a program, such as a function, or a system call with the
//! functions that led to it. An ambush is a fault that waits until a thread reaches a place, and then hits. A
//! survey lists the places that a run has reached. The own code of a program excludes its libraries.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The places that a world watches from its beginning. The controller learns of an ambush only when it hits.
#[derive(Debug, Clone, Default)]
pub struct Watch {
    /// The faults that wait for places.
    pub ambushes: Vec<Ambush>,
    /// Which places are noted when they are reached, if any.
    pub survey: Option<Depth>,
    /// The number of the write, sync or rename before which its node is killed. The calls of all nodes' first
    /// starts are counted together, from 1. With 0, no node is killed.
    pub kill_at_first_start: u16,
}

/// How much a [`Survey`] has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Depth {
    /// The places in the programs' own code.
    Own,
    /// Also those in libraries, and all own functions.
    All,
}

/// A fault that waits for a place. It hits once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ambush {
    /// The time of the main phase from which it waits.
    pub from: Duration,
    /// The kind of the place, a colon, and a pattern of its name.
    pub place: String,
    /// The machines on which it waits; empty for all.
    pub hosts: Vec<u16>,
    /// Which visit is meant, from 1 on.
    pub nth: u16,
    /// How long the thread is held. With zero, its whole machine stands still for a moment, as at a crash
    /// point.
    pub held: Duration,
    /// How long after the hit its fault comes; `None` if it only holds. Until then, no other fault takes aim
    /// at that machine.
    pub fault_after: Option<Duration>,
    /// The fault, which only the controller reads.
    pub fault: String,
}

/// A thread has reached the place of an ambush.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PlaceHit {
    /// The ambush that has hit.
    pub ambush: Ambush,
    /// The machine of the thread.
    pub host: u16,
    /// The whole name of the place.
    pub place: String,
    /// Its file and line, or what else is known about it.
    pub location: String,
}

/// The file beside the log of a node that dates its lines. Each line has the true time of a write, in
/// nanoseconds since 1970, and the size of the log after it.
pub const LOG_TIMES: &str = "log.times";

/// The folder in the directory of a node in which processes write their assertions.
pub const ASSERTIONS_FOLDER: &str = "assertions";

/// The times of the writes to the files in [`ASSERTIONS_FOLDER`]. It maps the path of each file, relative to
/// the run directory, and the offset of each write to the nanoseconds since the main phase began.
pub type AssertionTimes = BTreeMap<std::path::PathBuf, BTreeMap<u64, i64>>;

/// The places that a run has reached.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Survey {
    /// The node that was killed during its first start, and the call that it was about to make.
    pub first_start: Option<(u16, String)>,
    /// The places by their names.
    pub places: BTreeMap<String, Visit>,
    /// The own functions of each file, also those that were not reached.
    pub functions: BTreeMap<String, BTreeMap<String, Catalogued>>,
}

/// How a run has reached a place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visit {
    /// Whether it is in the program's own code.
    pub is_own: bool,
    /// The millisecond of the main phase in which it was first reached, and the node; `None` if that was only
    /// before or after.
    pub first: Option<(u64, u16)>,
}

/// A function of a program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalogued {
    /// Its package, module or file.
    pub module: String,
    /// A number that changes with its code.
    pub digest: u32,
}

impl Survey {
    /// Adds a function of a file. Those with the same name count as one.
    pub fn add_function(&mut self, file: &str, name: &str, function: Catalogued) {
        let entry = self.functions.entry(file.to_owned()).or_default().entry(name.to_owned());
        entry
            .and_modify(|known| known.digest = known.digest.wrapping_add(function.digest))
            .or_insert(function);
    }
}
