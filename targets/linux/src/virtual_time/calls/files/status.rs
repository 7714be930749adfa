//! The calls that describe files. What would differ from one run to the next is replaced: real times, the
//! numbers of devices and inodes, and free space.
//!
//! The kernel executes the call, and the handler then edits the result in the program's memory, as an array
//! of 64-bit words. Two 32-bit fields share a word, with the first one in the low half.

use crate::disk::FileId;
use crate::virtual_time::calls::{Call, Outcome, Step};
use crate::virtual_time::schedule::clock::SECOND;
use crate::virtual_time::storage::{Sighting, Stamp, nanoseconds};

/// The fields of `statfs` after the type: 256 GiB in blocks of 4 KiB, of which half are free; as many of 16
/// million files; no id; the longest name; and the size of a fragment.
const SPACE: [u64; 9] = [4096, 1 << 26, 1 << 25, 1 << 25, 1 << 24, 1 << 23, 0, 255, 4096];
/// The file systems that are the same on each machine: those of `/proc`, `/sys`, `/dev/shm`, terminals, pipes
/// and sockets.
const USUAL_TYPES: [u64; 6] = [0x9fa0, 0x6265_6572, 0x0102_1994, 0x1cd1, 0x5049_5045, 0x534f_434b];
const EXT4: u64 = 0xef53;
/// The mask for the first of two 32-bit fields in a word.
const LOW: u64 = 0xffff_ffff;
/// The times in the results of `stat` and of `statx`, in their order.
const TIMES_OF_STAT: [Stamp; 3] = [Stamp::Accessed, Stamp::Modified, Stamp::Changed];
const TIMES_OF_STATX: [Stamp; 4] = [Stamp::Accessed, Stamp::Born, Stamp::Changed, Stamp::Modified];

/// Also handles `fstatfs`. Servers derive their limits from the free space, which anything on this machine
/// can change.
pub fn statfs(call: &mut Call<'_>, _file: u64, result: u64) -> Outcome {
    call.execute()?;
    let [kind] = call.words(result)?;
    call.write_words(result, [if USUAL_TYPES.contains(&kind) { kind } else { EXT4 }])?;
    call.write_words(result + 8, SPACE).map(|()| Step::Execute)
}

/// Also handles `lstat` and `fstat`.
pub fn stat(call: &mut Call<'_>, _file: u64, result: u64) -> Outcome {
    let Ok(_) = call.execute() else { return Ok(Step::Execute) };
    let mut words: [u64; 15] = call.words(result)?;
    // In `struct stat`, the word `mode` has `st_mode` in its low half and `st_uid` in its high half.
    let [device, inode, _links, mode, group, _, _, block_size, _, times @ ..] = &mut words;
    let real = FileId { device: *device, inode: *inode };
    // The block size is the size of the buffer of stdio, which some libraries never flush.
    if call.shared.files.assertions.has(real) {
        *block_size = 1;
    }

    let shown = disguise(call, real, *mode as u32, &TIMES_OF_STAT, times);
    *device = shown.device;
    *inode = shown.inode;
    if let Some([shown_user, shown_group]) = call.owner_of_files() {
        *mode = *mode & LOW | shown_user << 32;
        *group = shown_group;
    }
    call.write_words(result, words).map(|()| Step::Execute)
}

pub fn newfstatat(call: &mut Call<'_>, _directory: i32, path: u64, result: u64) -> Outcome {
    stat(call, path, result)
}

pub fn statx(
    call: &mut Call<'_>,
    _directory: i32,
    _path: u64,
    _flags: i32,
    _wanted: u32,
    result: u64,
) -> Outcome {
    let Ok(_) = call.execute() else { return Ok(Step::Execute) };
    let mut words: [u64; 19] = call.words(result)?;
    // In `struct statx`, the halves of `links` are `stx_nlink` and `stx_uid`, those of `mode` are `stx_gid`
    // and `stx_mode`, and those of `device` are the major and the minor number.
    let [_, _, links, mode, inode, _, _, _, times @ .., _, device, mount] = &mut words;

    let real = FileId { device: libc::makedev(*device as u32, (*device >> 32) as u32), inode: *inode };
    let shown = disguise(call, real, (*mode >> 32) as u32, &TIMES_OF_STATX, times);
    *device = u64::from(libc::major(shown.device)) | u64::from(libc::minor(shown.device)) << 32;
    *inode = shown.inode;
    *mount = shown.device;
    if let Some([user, group]) = call.owner_of_files() {
        // The user shares its word with the number of links, and the group with the mode.
        *links = *links & LOW | user << 32;
        *mode = *mode & !LOW | group;
    }
    call.write_words(result, words).map(|()| Step::Execute)
}

/// Replaces the real `times` of a file, pairs of seconds and nanoseconds, with virtual ones. Returns the
/// device and inode numbers that the program is to see.
fn disguise(call: &mut Call<'_>, file: FileId, mode: u32, stamps: &[Stamp], times: &mut [u64]) -> FileId {
    let is_regular = mode & libc::S_IFMT == libc::S_IFREG;
    let seen = Sighting { file, is_regular, host: call.machine.host, now: call.file_time() };
    let appearances = &mut call.shared.files.appearances;

    for (stamp, [seconds, nanos]) in stamps.iter().zip(times.as_chunks_mut().0) {
        let real = nanoseconds(*seconds as i64, i64::from(*nanos as u32));
        if let Some(time) = appearances.time(seen, *stamp, real) {
            *seconds = time.div_euclid(SECOND as i64) as u64;
            *nanos = time.rem_euclid(SECOND as i64) as u64;
        }
    }
    appearances.id(file)
}
