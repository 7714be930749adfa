//! Handles `mmap` and `mprotect` for mapped files.
//!
//! Two kinds of mappings matter. A private executable mapping is code, which gets breakpoints. A shared
//! mapping lets a program change a file without a system call, so the simulated disk must follow that file
//! once the mapping is writable. Read-only shared mappings are recorded in `Machine::protected`, in case
//! `mprotect` makes them writable later.

use super::paths::path_of;
use crate::disk::FileId;
use crate::virtual_time::calls::{Call, Outcome, Step};
use crate::virtual_time::storage::Writer;
use crate::virtual_time::trace::instructions;

pub fn mmap(
    call: &mut Call<'_>,
    _address: u64,
    length: u64,
    access: i32,
    flags: i32,
    number: i32,
    offset: u64,
) -> Outcome {
    let is_shared = flags & libc::MAP_SHARED != 0;
    if flags & libc::MAP_ANONYMOUS != 0 || !is_shared && access & libc::PROT_EXEC == 0 {
        return Ok(Step::Execute);
    }
    let descriptor = call.descriptor(number)?;
    let address = call.execute()?;
    if is_shared {
        call.in_layer(&descriptor, |disk| disk.release_mapped(descriptor.id))?;
        call.note_access(&descriptor);
        if access & libc::PROT_WRITE != 0
            && let Some(outside) = call.outside_files(descriptor.id)
        {
            outside.note_write(descriptor.id, || path_of(&descriptor.file), Writer::Mapping);
        }
    }

    if !is_shared {
        instructions::prepare(call.tracee, address..address + length, offset, &descriptor.file);
        if let Some(program) = &mut call.scheduler.process(call.thread.leader).program {
            program.has_new_code = true;
        }
    } else if let Some((_, disk)) = call.shared.files.disk_of(descriptor.id) {
        if access & libc::PROT_WRITE == 0 {
            call.machine.protected.insert((address, descriptor.id), address + length);
        } else if let Err(error) = disk.map(descriptor.id, &path_of(&descriptor.file)) {
            return Err(call.give_up("simulate its disk", &error));
        }
    }
    Ok(Step::Execute)
}

/// Handles a call that makes memory writable. A recorded mapping may belong to another process, or be gone.
/// Following its file then only costs time.
pub fn mprotect(call: &mut Call<'_>, address: u64, length: u64) -> Outcome {
    // The keys are ordered by start address, so this is the smallest key at or after the end of the range.
    let first_behind = (address.saturating_add(length), FileId { device: 0, inode: 0 });
    let before_end = call.machine.protected.range(..first_behind);
    let overlapping: Vec<_> = before_end.filter(|(_, end)| **end > address).map(|(key, _)| *key).collect();
    for (begin, file) in overlapping {
        call.machine.protected.remove(&(begin, file));
        call.shared.files.map(file).map_err(|error| call.give_up("simulate its disk", &error))?;
    }
    Ok(Step::Execute)
}
