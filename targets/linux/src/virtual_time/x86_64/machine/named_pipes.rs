//! Lets both ends open a named pipe. Each waits in the kernel for the other, but only one thread runs at a time.

use super::super::thread::Action;
use super::super::tracee::Tracee;
use super::{MachineCall, paths};
use crate::disk::internal::{FileId, id_of};
use std::fs::File;
use std::os::unix::fs::FileTypeExt;

/// A thread that is about to open a named pipe.
#[derive(Debug)]
pub struct Opener {
    tracee: Tracee,
    pipe: FileId,
    is_reader: bool,
    /// The supervisor has both ends from when the other thread has come until this one has its own.
    both_ends: Option<File>,
}

impl MachineCall<'_> {
    /// Handles a call that has slept in the kernel before; `None` unless it opens a named pipe.
    pub(super) fn open_named_pipe(&mut self, directory: u64, path: u64, flags: i32) -> Option<Action> {
        let (tracee, openers) = (self.thread.tracee, &mut self.machine.pipe_openers);
        let earlier = openers.extract_if(.., |opener| opener.tracee == tracee).last();
        openers.retain(|opener| self.sandbox.threads.iter().any(|thread| thread.tracee == opener.tracee));

        let handle = paths::find(tracee, &paths::absolute(tracee, directory, path)?)?;
        let pipe = id_of(&handle.metadata().ok().filter(|it| it.file_type().is_fifo())?);
        let is_reader = flags & libc::O_ACCMODE == libc::O_RDONLY;
        let open = || File::options().read(true).write(true).open(paths::path_of(&handle)).ok();

        let mut both_ends = earlier.and_then(|earlier| earlier.both_ends);
        for other in openers.iter_mut().filter(|other| other.pipe == pipe && other.is_reader != is_reader) {
            (both_ends, other.both_ends) = (open(), open());
        }
        if both_ends.is_some() {
            tracee.finish_call();
            return Some(Action::Execute);
        }

        // The kernel notices an end that is opened without waiting. Otherwise the call sleeps, and comes here again.
        openers.push(Opener { tracee, pipe, is_reader, both_ends });
        Some(Action::Execute)
    }
}
