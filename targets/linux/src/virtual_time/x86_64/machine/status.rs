//! The calls that describe files. What would differ from one run to the next is replaced: real times, free space, and the
//! order of names.

use super::super::thread::Action;
use super::MachineCall;
use crate::clock::read_host;

const SECOND: i64 = 1_000_000_000;
/// The offsets of the times in `stat` and in `statx`. Each has seconds, and then nanoseconds.
const TIMES_OF_STAT: [usize; 3] = [72, 88, 104];
const TIMES_OF_STATX: [usize; 4] = [64, 80, 96, 112];
/// Both structs are at least so long.
const STATUS_LENGTH: usize = 144;
/// The offsets in `linux_dirent64` of the position of the next entry, of the length, and of the name.
const NEXT: std::ops::Range<usize> = 8..16;
const LENGTH: usize = 16;
const NAME: usize = 19;
/// The fields of `statfs` after the type: 256 GiB in blocks of 4 KiB, of which half are free; as many of 16 million files; and no id.
const SPACE: [u64; 7] = [4096, 1 << 26, 1 << 25, 1 << 25, 1 << 24, 1 << 23, 0];
/// The offset of `f_frsize`.
const FRAGMENT_SIZE: u64 = 72;

impl MachineCall<'_> {
    /// Handles statfs(2). Servers derive their limits from the free space, which anything on this machine can change.
    pub(super) fn describe_file_system(&mut self) -> Action {
        let (tracee, address) = (self.thread.tracee, self.call.arguments()[1]);
        if tracee.finish_call().rax == 0 {
            tracee.write_words(address + 8, SPACE);
            tracee.write_words(address + FRAGMENT_SIZE, [SPACE[0]]);
        }
        Action::Execute
    }

    pub(super) fn status(&mut self) -> Action {
        let (tracee, is_statx) = (self.thread.tracee, self.call.number() == libc::SYS_statx);
        let place = match self.call.number() {
            libc::SYS_statx => 4,
            libc::SYS_newfstatat => 2,
            _ => 1,
        };
        let (address, mut bytes) = (self.call.arguments()[place], [0; STATUS_LENGTH]);
        if tracee.finish_call().rax != 0 || !tracee.read(address, &mut bytes) {
            return Action::Execute;
        }

        let word =
            |bytes: &[u8], at: usize| u64::from_ne_bytes(std::array::from_fn(|place| bytes[at + place]));
        let (file, times) = match is_statx {
            true => {
                let device = word(&bytes, 136);
                ((libc::makedev(device as u32, (device >> 32) as u32), word(&bytes, 32)), &TIMES_OF_STATX[..])
            }
            false => ((word(&bytes, 0), word(&bytes, 8)), &TIMES_OF_STAT[..]),
        };

        // Other times are those of files that were there before, or were set by a program.
        let (files, original) = (&mut self.shared.files, bytes);
        let during_run = files.begun..=read_host(libc::CLOCK_REALTIME) + SECOND;
        let real = |at: usize| {
            (word(&original, at) as i64).saturating_mul(SECOND).saturating_add(i64::from(word(
                &original,
                at + 8,
            )
                as u32))
        };
        for at in times.iter().copied().filter(|at| during_run.contains(&real(*at))) {
            let now = self.sandbox.shown + self.sandbox.clocks.wall_offset;
            let is_regular =
                word(&original, if is_statx { 28 } else { 24 }) as u32 & libc::S_IFMT == libc::S_IFREG;
            let time = match is_regular {
                true => *files.changed.entry(file).or_insert(now),
                false => files.changed.get(&file).copied().unwrap_or(self.sandbox.booted),
            };
            bytes[at..at + 16].copy_from_slice(
                [time / SECOND as u64, time % SECOND as u64].map(u64::to_ne_bytes).as_flattened(),
            );
        }

        if bytes != original {
            tracee.write(address, &bytes);
        }
        Action::Execute
    }

    /// Sorts the entries that one call returns by their names. Their real order depends on a secret of the file system.
    pub(super) fn list_directory(&mut self) -> Action {
        let (tracee, address) = (self.thread.tracee, self.call.arguments()[1]);
        let mut bytes = vec![0; usize::try_from(tracee.finish_call().rax as i64).unwrap_or(0)];
        tracee.read(address, &mut bytes);

        let (mut rest, mut entries) = (&bytes[..], Vec::new());
        while let Some(&[low, high]) = rest.get(LENGTH..LENGTH + 2)
            && let Some(entry) = rest.split_off(..usize::from(u16::from_ne_bytes([low, high])).max(NAME))
        {
            entries.push(entry);
        }

        // Each position stays where it was, so that the last one is where the next call goes on.
        let positions: Vec<&[u8]> = entries.iter().map(|entry| &entry[NEXT]).collect();
        entries.sort_by_key(|entry| entry[NAME..].split(|byte| *byte == 0).next());
        let sorted = entries
            .iter()
            .zip(positions)
            .flat_map(|(entry, next)| [&entry[..NEXT.start], next, &entry[NEXT.end..]]);
        tracee.write(address, &sorted.collect::<Vec<_>>().concat());
        Action::Execute
    }
}
