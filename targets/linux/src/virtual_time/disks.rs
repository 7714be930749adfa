//! Disks that can lose unsynced data, for single sandboxed programs that do not run in a simulated cluster.

use super::calls::{Machine, Shared};
use super::profile::Profile;
use super::{Sandbox, Supervisor};
use crate::virtual_time::Program;
use crate::virtual_time::requests::{Answer, Host, Request};
use history::Rng;
use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;

/// One disk for each of several programs. A disk outlasts the processes that use it, and a clone has the same
/// disks.
#[derive(Debug, Clone)]
pub struct Disks(Rc<RefCell<Shared>>);

impl Disks {
    /// Creates a set without disks. `rng` draws how long syncs take.
    ///
    /// # Errors
    /// If this process has no more descriptors.
    pub fn new(rng: &Rng) -> Result<Disks, String> {
        Shared::new(0, rng).map(Disks)
    }

    /// Lets a directory be the disk with this number, in place of an earlier one. What it contains is
    /// durable.
    ///
    /// # Errors
    /// If it cannot be copied.
    pub fn mount(&self, host: Host, directory: &Path) -> Result<(), String> {
        self.0.borrow_mut().mount(host, directory)
    }

    /// Sets the true time, by which data ages, in nanoseconds.
    pub fn set_time(&self, now: u64) {
        self.0.borrow_mut().network.now = now;
    }

    /// Executes a request that concerns a disk.
    ///
    /// # Errors
    /// If the disk is missing, or the file system below it fails.
    pub fn execute(&self, request: Request) -> Result<Answer, String> {
        self.0.borrow_mut().execute(request)
    }

    /// Starts a program like [`Supervisor::spawn`], whose working directory is the disk with this number.
    ///
    /// # Errors
    /// If no process can be started or traced.
    pub fn spawn(
        &self,
        supervisor: &mut Supervisor,
        host: Host,
        program: &Program,
        rng: &Rng,
    ) -> Result<Sandbox, String> {
        supervisor.spawn_inside(program, None, Machine::new(host, Profile::PROGRAM_WITH_DISK, &self.0), rng)
    }
}
