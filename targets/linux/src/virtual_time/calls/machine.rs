//! What the handlers of one sandbox (a simulated *machine*) remember between calls.
//!
//! The *world* is the whole simulated cluster. A *crash point* is a kind of call, such as a sync, and a
//! *place* is a named point in a program; a fault can wait for either. A *layer* is an overlayfs mount of a
//! container.

use super::Shared;
use super::async_io::AsyncIo;
use crate::disk::FileId;
use crate::virtual_time::profile::Profile;
use crate::virtual_time::requests::{CONTROLLER, Host};
use crate::virtual_time::schedule::Scheduler;
use crate::virtual_time::schedule::thread::Thread;
use crate::virtual_time::setups::footprint::Footprint;
use crate::virtual_time::trace::tracee::Tracee;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

#[derive(Debug)]
pub struct Machine {
    pub host: Host,
    pub profile: Profile,
    pub shared: Rc<RefCell<Shared>>,
    /// How often it has lost its power.
    pub boots: u64,
    /// The requests that wait for the world, each with its thread.
    pub requests: Vec<(Tracee, Vec<u8>)>,
    /// Whether a thread has reached a crash point, so that no other may run.
    pub is_held: bool,
    /// Whether it is a container that is no node, and so has no crash points.
    pub is_bystander: bool,
    /// Whether the places in its programs are watched.
    pub has_places: bool,
    /// Whether `open` may have to wait. Until then, its path need not be looked up.
    pub has_named_pipes: bool,
    /// Whether a program uses inotify(7). Calls that are not intercepted can then make a descriptor ready.
    pub watches_files: bool,
    /// The length of the longest loop in which one of its threads has spun.
    pub longest_spin: usize,
    /// Why a seed may not repeat its programs, and the differences from Linux that they have met.
    pub inexact: Option<String>,
    pub differences: BTreeSet<String>,
    /// The files that its program has used, if that is a `setup` command which runs alone to be cached.
    pub footprint: Option<Footprint>,
    /// Whether each device that a container has written to is one of its layers.
    pub(super) layers: BTreeMap<u64, bool>,
    pub(super) async_io: AsyncIo,
    /// The read-only shared mappings of files on simulated disks, which `mprotect` could make writable. The
    /// key is the start address and the file, and the value is the end address.
    pub(super) protected: BTreeMap<(u64, FileId), u64>,
}

impl Machine {
    /// Keeps the running thread from running for `time` nanoseconds. With 0, the whole machine stands still
    /// until the fault that has waited for this thread is injected.
    pub fn hold(&mut self, scheduler: &Scheduler, thread: &mut Thread, time: u64) {
        self.is_held |= time == 0;
        thread.is_ready = true;
        thread.held_until = if time > 0 { Some(scheduler.after(time)) } else { None };
    }

    /// Records that the program has ended, so that the layers of its container are no longer mounted.
    pub fn unmount_layers(&self) {
        let appearances = &mut self.shared.borrow_mut().files.appearances;
        for (device, is_layer) in &self.layers {
            if *is_layer {
                appearances.unmount_layer(self.host, *device);
            }
        }
    }

    pub fn new(host: Host, profile: Profile, shared: &Rc<RefCell<Shared>>) -> Machine {
        Machine {
            host,
            profile,
            shared: Rc::clone(shared),
            boots: 0,
            requests: Vec::new(),
            is_held: false,
            is_bystander: false,
            has_places: host != CONTROLLER && shared.borrow().places.are_watched(),
            has_named_pipes: false,
            watches_files: false,
            longest_spin: 0,
            inexact: None,
            differences: BTreeSet::new(),
            footprint: None,
            layers: BTreeMap::new(),
            async_io: AsyncIo::default(),
            protected: BTreeMap::new(),
        }
    }
}
