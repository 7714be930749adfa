//! Compares random sequences of changes, syncs and power cuts with real ext4.
//!
//! ext4 may write data back and commit its journal at any time. Here it does neither by itself, and both on
//! command as far as the model has. So if both have the same files after a power cut, the model has left a
//! state that ext4 can leave.

#![expect(unsafe_code, reason = "unshare(2), ioctl(2), syncfs(2), sync_file_range(2)")]

use super::bench::Operation::{self, Allocate, Exchange, Link, Make, Remove, Rename, Truncate, Write};
use super::bench::{Bench, Name};
use crate::disk::durability::DiskModel;
use crate::disk::kernel::{self, Unmount};
use history::Rng;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const FILES: [Name; 5] = ["a", "b", "c", "d/a", "e/a"];
const DIRECTORIES: [Name; 2] = ["d", "e"];
const BEFORE: [Operation; 5] = [
    Make("a", libc::S_IFREG),
    Write("a", None, "o", 9000),
    Make("b", libc::S_IFREG),
    Make("d", libc::S_IFDIR),
    Make("d/a", libc::S_IFREG),
];

#[derive(Debug, Clone, Copy)]
enum Step {
    Change(Operation),
    /// Syncs a file or else the whole disk; if the flag is set, only the data.
    Sync(Option<Name>, bool),
    PowerCut,
}

fn draw_steps(seed: u64) -> Vec<Step> {
    let rng = &mut Rng::new(seed);
    (0..60).map(|_| draw_step(rng)).chain([Step::PowerCut]).collect()
}

fn draw_step(rng: &mut Rng) -> Step {
    let [file, other] = [(); 2].map(|()| *rng.pick(&FILES).unwrap());
    let [directory, other_directory] = [(); 2].map(|()| *rng.pick(&DIRECTORIES).unwrap());
    let [offset, length] = [(); 2].map(|()| match rng.below(3) {
        0 => rng.below(100),
        1 => 4096 * rng.below(4),
        _ => rng.below(14_000),
    });
    let letter = *rng.pick(&["t", "u", "v", "w", "x", "y", "z"]).unwrap();
    let length = length.max(1);

    Step::Change(match rng.below(40) {
        0..5 => Make(file, libc::S_IFREG),
        5..12 => Write(file, None, letter, length as usize),
        12..17 => Write(file, Some(offset), letter, length as usize),
        17 => Truncate(file, 0),
        18 | 19 => Truncate(file, offset),
        20 => Allocate(file, length),
        21 => Link(file, other),
        22 => Remove(file),
        23 | 24 => Rename(file, other),
        25 => Exchange(file, other),
        26 => Make(directory, libc::S_IFDIR),
        27 => Remove(directory),
        28 => Rename(directory, other_directory),
        29..35 => return Step::Sync(Some(file), rng.coin(0.5)),
        35 | 36 => return Step::Sync(*rng.pick(&[Some(directory), Some(""), None]).unwrap(), false),
        _ => return Step::PowerCut,
    })
}

/// Describes each file below `top` by its number of names and its runs of equal bytes.
fn files(top: &Path) -> BTreeMap<Name, String> {
    let describe = |name: Name| {
        let links = top.join(name).metadata().ok()?.nlink();
        let data = fs::read(top.join(name));
        let Ok(data) = data else { return Some((name, "directory".to_owned())) };
        let runs = data.chunk_by(u8::eq).map(|run| (char::from(run[0]), run.len()));
        Some((name, format!("{links} {:?}", Vec::from_iter(runs))))
    };
    FILES.into_iter().chain(DIRECTORIES).filter_map(describe).collect()
}

impl Bench {
    fn begin(&mut self, name: Option<Name>, is_data_only: bool) -> Option<super::super::PendingSync> {
        let exists = name.is_none_or(|name| self.data.join(name).exists());
        if !exists {
            return None;
        }
        Some(self.mirror.begin_sync(name.map(|name| self.id(name)), is_data_only).unwrap())
    }

    /// Takes a step, in which a sync takes no time. Returns whether it was possible.
    fn take(&mut self, step: Step) -> bool {
        match step {
            Step::Change(operation) => return self.attempt(operation),
            Step::Sync(name, is_data_only) => {
                let Some(sync) = self.begin(name, is_data_only) else { return false };
                self.mirror.finish_sync(sync).unwrap();
            }
            Step::PowerCut => drop(self.mirror.cut_power(None).unwrap()),
        }
        true
    }

    /// Returns whether a write begins behind the end of a file with an incomplete page. ext4 can write that
    /// page with the next commit then, which the model does not.
    fn skips_part_of_page(&self, step: Step) -> bool {
        let Step::Change(Write(name, Some(offset), ..)) = step else { return false };
        self.data.join(name).metadata().is_ok_and(|file| offset > file.len() && file.len() % 4096 != 0)
    }

    /// Returns the regular files that exist, with their numbers.
    fn numbers(&self) -> impl Iterator<Item = (Name, u64)> {
        let names = FILES.into_iter().filter(|name| self.data.join(name).exists());
        names.map(|name| (name, self.mirror.number(self.id(name)).unwrap()))
    }
}

/// A file system on a loop device, which ends with the mount namespace of its thread.
struct Ext4 {
    place: PathBuf,
    top: PathBuf,
}

impl Ext4 {
    fn with<T: Send>(test: impl FnOnce(&Ext4) -> T + Send) -> T {
        let place = tempfile::tempdir().unwrap();
        let ext4 = Ext4 { place: place.path().to_owned(), top: place.path().join("mounted/data") };
        let run = || {
            // SAFETY: the call has no pointers, and concerns only this thread.
            assert_eq!(unsafe { libc::unshare(libc::CLONE_NEWNS) }, 0);
            ext4.shell("mount --make-rprivate /; mount -t tmpfs none .");
            ext4.shell(
                "truncate -s 64M image; mkfs.ext4 -qF -b 4096 -E lazy_itable_init=0 image; mkdir mounted",
            );
            ext4.mount();
            test(&ext4)
        };
        std::thread::scope(|scope| scope.spawn(run).join().unwrap())
    }

    fn shell(&self, script: &str) {
        assert!(
            Command::new("sh").args(["-ec", script]).current_dir(&self.place).status().unwrap().success()
        );
    }

    /// `auto_da_alloc` would begin write-backs that race with the power cut. `ext4_tests` covers what it
    /// promises.
    fn mount(&self) {
        self.shell("mount -t ext4 -o loop,commit=600,noatime,noauto_da_alloc image mounted");
    }

    fn reset(&self) {
        let _missing = fs::remove_dir_all(&self.top);
        fs::create_dir(&self.top).unwrap();
        for operation in BEFORE.iter() {
            operation.execute(&self.top).unwrap();
        }
    }

    fn open(&self, name: Name) -> File {
        File::open(self.top.join(name)).unwrap()
    }

    fn take(&self, step: Step) {
        const SHUT_DOWN: libc::Ioctl = 0x8004_587d_u32 as libc::Ioctl;
        const WITHOUT_FLUSH: u32 = 2;
        match step {
            Step::Change(operation) => operation.execute(&self.top).unwrap(),
            Step::Sync(Some(name), true) => self.open(name).sync_data().unwrap(),
            Step::Sync(Some(name), false) => self.open(name).sync_all().unwrap(),
            // SAFETY: the call has no pointers.
            Step::Sync(None, _) => assert_eq!(unsafe { libc::syncfs(self.open("").as_raw_fd()) }, 0),
            Step::PowerCut => {
                let top = self.open("");
                assert_ne!(
                    top.metadata().unwrap().dev(),
                    self.place.parent().unwrap().metadata().unwrap().dev()
                );
                // SAFETY: the request reads one number of 32 bits.
                assert_eq!(unsafe { libc::ioctl(top.as_raw_fd(), SHUT_DOWN, &WITHOUT_FLUSH) }, 0);
                drop(top);
                kernel::unmount(self.top.parent().unwrap(), Unmount::IfIdle).unwrap();
                self.mount();
            }
        }
    }

    fn write_back(&self, name: Name) {
        let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
            | libc::SYNC_FILE_RANGE_WRITE
            | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        // SAFETY: the call has no pointers.
        assert_eq!(unsafe { libc::sync_file_range(self.open(name).as_raw_fd(), 0, 0, flags) }, 0);
    }

    /// Takes the steps on the model, which gets them through `bug`, and then here.
    fn follow(&self, bench: &mut Bench, steps: &[Step], bug: fn(Step) -> Step) {
        let mut taken = Vec::new();
        let mut committed = 0;
        for step in steps.iter().copied() {
            if !bench.skips_part_of_page(step) && bench.take(bug(step)) {
                let state = bench.mirror.volume.state();
                let clean =
                    bench.numbers().filter(|(_, number)| state.unsynced().all(|(it, _)| it != *number));
                taken.push((step, Vec::from_iter(clean)));
                committed = if state.rules.is_committed() { taken.len() } else { committed };
            }
        }

        // A sync of an inode that was read during a transaction would commit it, and mounting begins one.
        files(&self.top);
        self.take(Step::Sync(None, false));

        for (index, (step, clean)) in taken.into_iter().enumerate() {
            self.take(step);
            for (name, _) in clean {
                self.write_back(name);
            }
            // At once, because a later commit could take later data with it.
            if index < committed {
                self.open("").sync_all().unwrap();
            }
        }
    }

    /// Returns how many of the power cuts have lost something, or the first difference.
    fn compare(&self, steps: &[Step], bug: fn(Step) -> Step) -> Result<u64, String> {
        let mut bench = Bench::new(DiskModel::Ext4, &BEFORE);
        let mut losses = 0;
        self.reset();
        for steps in steps.split(|step| matches!(step, Step::PowerCut)).filter(|steps| !steps.is_empty()) {
            self.follow(&mut bench, steps, bug);
            let before = files(&bench.data);
            bench.take(Step::PowerCut);
            self.take(Step::PowerCut);

            let model = files(&bench.data);
            let real = files(&self.top);
            if model != real {
                return Err(format!("model: {model:?}\next4:  {real:?}"));
            }
            losses += u64::from(model != before);
        }
        Ok(losses)
    }

    /// Describes a difference by the steps that it needs.
    fn shrink(&self, mut steps: Vec<Step>, mut difference: String) -> String {
        for index in (0..steps.len()).rev() {
            let fewer = [&steps[..index], &steps[index + 1..]].concat();
            if let Err(found) = self.compare(&fewer, |step| step) {
                (steps, difference) = (fewer, found);
            }
        }
        format!("{steps:?}\n{difference}")
    }
}

#[test]
#[ignore = "soak: needs root, loop devices and a machine on which nothing else calls sync"]
fn soak_random_steps_leave_what_real_ext4_can_leave() {
    const SEEDS: u64 = 500;
    Ext4::with(|ext4| {
        let compare = |seed| {
            let compared = ext4.compare(&draw_steps(seed), |step| step);
            compared.unwrap_or_else(|found| panic!("seed {seed}: {}", ext4.shrink(draw_steps(seed), found)))
        };
        assert!((0..SEEDS).map(compare).sum::<u64>() > 2 * SEEDS, "most power cuts lose something");

        let weak_sync = |step| if let Step::Sync(name, _) = step { Step::Sync(name, true) } else { step };
        assert!(
            (0..SEEDS).any(|seed| ext4.compare(&draw_steps(seed), weak_sync).is_err()),
            "a planted bug shows"
        );
    });
}

#[test]
fn a_sync_that_takes_time_leaves_what_it_would_have_left_at_its_beginning() {
    for seed in 0..tiers::scaled(20, 2_000) {
        let model = [DiskModel::Ext4, DiskModel::Posix][seed as usize % 2];
        let mut rng = Rng::new(!seed);
        let mut quick = Bench::new(model, &BEFORE);
        let mut slow = Bench::new(model, &BEFORE);
        let mut pending = Vec::new();

        for step in draw_steps(seed) {
            while !pending.is_empty() && (matches!(step, Step::PowerCut) || rng.coin(0.2)) {
                slow.mirror.finish_sync(pending.remove(0)).unwrap();
            }
            quick.take(step);
            match step {
                Step::Sync(name, is_data_only) => pending.extend(slow.begin(name, is_data_only)),
                _ => drop(slow.take(step)),
            }

            // A mounted disk answers reads from the volume.
            assert!(
                slow.numbers().map(|(name, _)| name).eq(quick.numbers().map(|(name, _)| name)),
                "seed {seed}"
            );
            for (name, number) in slow.numbers() {
                let data = fs::read(quick.data.join(name)).unwrap();
                let volume = &slow.mirror.volume;
                let offset = rng.below(9000) as usize;
                let length = rng.below(30_000) as usize;
                let part = &data[data.len().min(offset)..data.len().min(offset + length)];
                assert!(data == fs::read(slow.data.join(name)).unwrap(), "seed {seed}: {name}");
                assert!(volume.read(number, offset as u64, length).unwrap() == part, "seed {seed}: {name}");
                assert_eq!(volume.attributes(number).unwrap().size, data.len() as u64, "seed {seed}: {name}");
            }
        }
    }
}
