//! Targets that run a whole test inside themselves, with another process of this program.
//!
//! Such a target is an *enclosure*: a virtual machine, or the simulator of servers. The host plans the faults
//! from the abilities of an [`Enclosure`], loads a [`Task`] into it, and runs the resulting [`Guest`].

use crate::backends::Target;
use cluster::{Abilities, HarnessError};
use history::Time;
use linux::virtual_time::{Recording, Survey, Watch};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use vm::{Identity, Notice, OnInterrupt};

/// An enclosure that has no test yet. Its abilities are known, so that the faults of the test can be planned
/// outside.
pub trait Enclosure {
    /// Returns the operations and faults that the nodes inside support.
    fn abilities(&self) -> Abilities;

    /// Returns what the program inside finds there.
    fn interior(&self) -> Interior;

    /// Puts a test into it.
    ///
    /// # Errors
    /// If something is missing for that, or `stop` becomes true.
    fn load(
        &self,
        task: Task<'_>,
        notify: &mut dyn FnMut(Notice<'_>),
        stop: &AtomicBool,
    ) -> Result<Box<dyn Guest>, HarnessError>;
}

/// The target and the paths that the program inside an enclosure uses.
pub struct Interior {
    /// Where the nodes run.
    pub on: Target,
    /// The directory for the run directory.
    pub store: PathBuf,
    /// The directory for the files that the test names.
    pub inputs: PathBuf,
}

/// A test, as far as its enclosure must know it.
pub struct Task<'t> {
    /// The name of the system, or the path of its definition outside.
    pub system: &'t str,
    /// The directory of runs outside, which is never copied in.
    pub store: &'t Path,
    /// The files of the test, each with its path inside and outside.
    pub files: Vec<(PathBuf, PathBuf)>,
    /// Returns the arguments of the program, given the name or path that the system has inside. The last
    /// one is the test as JSON, which has passwords.
    pub arguments: &'t dyn Fn(String) -> Vec<String>,
    /// Whether it has a command of the user, which runs in the working directory of this process.
    pub has_command: bool,
    /// Whether this process runs many similar tests, as for `shrink`.
    pub is_one_of_many: bool,
    /// Whether an earlier run of the same search has already covered the first start of the nodes, and has
    /// run the test suite without faults.
    pub follows_first_run: bool,
    /// The seed of all randomness inside.
    pub seed: u64,
    /// How many processors each node sees, if the enclosure can choose that.
    pub processors: u32,
    /// The places to watch, if the enclosure can.
    pub watch: Option<Watch>,
    /// The listed requests that the enclosure lets fail; `None` if no fault concerns requests.
    pub requests: Option<linux::net::Failures>,
    /// The time from which the test continues with another seed, and this seed.
    pub branch: Option<(Time, u64)>,
}

/// An enclosure with its test, ready to run.
pub trait Guest {
    /// Returns the versions of everything that affects the run. With the same ones, it repeats exactly.
    /// `None` if it uses the programs of this machine.
    fn identity(&self) -> Option<&Identity> {
        None
    }

    /// Returns the places that its run has reached.
    fn take_survey(&self) -> Survey {
        Survey::default()
    }

    /// Returns the number of system calls that it has simulated in its run.
    fn system_calls(&self) -> u64 {
        0
    }

    /// Makes its run record the bytes that nodes send and write in a period, if it can. The period is in
    /// nanoseconds since the enclosure began.
    fn record(&mut self, _period: Range<u64>) {}

    /// Returns what its run has recorded.
    fn take_recording(&self) -> Option<Recording> {
        None
    }

    /// Runs the test, and unpacks its run directory into `to`. It ends early once `stop` is true.
    ///
    /// # Errors
    /// If the enclosure fails, or is interrupted without sending its files.
    fn run(
        &self,
        to: &Path,
        notify: &mut dyn FnMut(Notice<'_>),
        stop: &AtomicBool,
        on_interrupt: OnInterrupt,
    ) -> Result<(), HarnessError>;

    /// Runs the test up to the time `until`, writes its history so far into `to`, calls `on_stop`, and opens
    /// a shell there.
    ///
    /// # Errors
    /// If the test ends earlier, or the enclosure or `on_stop` fails.
    fn open_shell(
        &mut self,
        _until: Time,
        _to: &Path,
        _notify: &mut dyn FnMut(Notice<'_>),
        _stop: &AtomicBool,
        _on_stop: Box<dyn FnOnce() -> Result<(), HarnessError> + '_>,
    ) -> Result<(), HarnessError> {
        Err(HarnessError::new("open a shell", "the nodes of this run are in no virtual machine"))
    }
}
