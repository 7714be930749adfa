//! The calls that list directories, in an order that depends only on the seed.
//!
//! On ext4, the position of an entry is a hash of its name with a secret of the file system. Here the secret
//! comes from the seed. So a position stays valid while other entries come and go. Each call reads the whole
//! real directory, sorts it by position, and returns the entries from the file offset of the descriptor on.
#![expect(unsafe_code, reason = "getdents64(2)")]

use crate::disk::FileId;
use crate::virtual_time::calls::{Call, Outcome, Step, number_of, require};
use crate::virtual_time::schedule::descriptors::Kind;
use std::ffi::CStr;
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::fd::AsRawFd;

/// The position after the last entry. Every file system allows seeking a directory up to this offset.
const END: u64 = (1 << 31) - 2;
/// The offsets in `linux_dirent64` of the length, the type and the name.
const LENGTH: usize = 16;
const KIND: usize = 18;
const NAME: usize = 19;

/// An entry of a directory, as `linux_dirent64`, with the position that the seed gives it.
struct Placed<'e> {
    position: u64,
    entry: &'e mut Vec<u8>,
}

pub fn getdents64(call: &mut Call<'_>, number: i32, buffer: u64, room: u32) -> Outcome {
    list(call, number, buffer, room, |_| {})
}

/// The older entries have their type at the end.
pub fn getdents(call: &mut Call<'_>, number: i32, buffer: u64, room: u32) -> Outcome {
    list(call, number, buffer, room, |entry| entry[KIND..].rotate_left(1))
}

fn list(call: &mut Call<'_>, number: i32, buffer: u64, room: u32, convert: fn(&mut [u8])) -> Outcome {
    let directory = call.descriptor(number)?;
    require(directory.kind == Kind::Directory, libc::ENOTDIR)?;
    call.note_access(&directory);
    let mut file = &directory.file;
    let mut position = file.stream_position().map_err(number_of)?;
    if position >= END {
        return Ok(Step::Return(0));
    }

    let appearances = &mut call.shared.files.appearances;
    let mut entries = read_all(file).map_err(number_of)?;
    let mut placed: Vec<_> = entries
        .iter_mut()
        .map(|entry| {
            let position = match name(entry) {
                b"." => 0,
                b".." => 1,
                other => 2 + appearances.hash(other) % (END - 2),
            };
            Placed { position, entry }
        })
        .collect();
    placed.retain(|placed| placed.position >= position);
    placed.sort_unstable_by(|one, other| {
        (one.position, name(one.entry)).cmp(&(other.position, name(other.entry)))
    });

    // Entries with one position must be returned together.
    let mut bytes = Vec::new();
    let mut groups = placed.chunk_by_mut(|one, other| one.position == other.position).peekable();
    while let Some(group) = groups.next_if(|group| bytes.len() + total_size(group) <= room as usize) {
        position = groups.peek().map_or(END, |next| next[0].position);
        for Placed { entry, .. } in group {
            let real =
                FileId { device: directory.id.device, inode: u64::from_ne_bytes(entry.as_chunks().0[0]) };
            let inode = appearances.id(real).inode;
            // The first two fields are `d_ino` and `d_off`, the position of the next entry.
            entry[..LENGTH].copy_from_slice([inode, position].map(u64::to_ne_bytes).as_flattened());
            convert(entry);
            bytes.extend_from_slice(entry);
        }
    }

    file.seek(SeekFrom::Start(position)).map_err(number_of)?;
    require(!bytes.is_empty() || groups.peek().is_none(), libc::EINVAL)?;
    call.write(buffer, &bytes).map(|()| Step::Return(bytes.len() as i64))
}

fn total_size(group: &[Placed<'_>]) -> usize {
    group.iter().map(|placed| placed.entry.len()).sum()
}

fn name(entry: &[u8]) -> &[u8] {
    CStr::from_bytes_until_nul(&entry[NAME..]).unwrap_or_default().to_bytes()
}

fn read_all(mut directory: &File) -> io::Result<Vec<Vec<u8>>> {
    directory.rewind()?;
    let mut entries = Vec::new();
    loop {
        let mut bytes = vec![0u8; 32 << 10];
        // SAFETY: the pointer and the length are those of the vector.
        let length = unsafe {
            libc::syscall(libc::SYS_getdents64, directory.as_raw_fd(), bytes.as_mut_ptr(), bytes.len())
        };
        let mut rest = &bytes[..usize::try_from(length).map_err(|_| io::Error::last_os_error())?];
        if rest.is_empty() {
            return Ok(entries);
        }

        while let Some(&[low, high]) = rest.get(LENGTH..LENGTH + 2)
            && let Some(entry) = rest.split_off(..usize::from(u16::from_ne_bytes([low, high])).max(NAME))
        {
            entries.push(entry.to_vec());
        }
    }
}
