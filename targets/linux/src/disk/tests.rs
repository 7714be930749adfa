//! Tests with real mounts.

use super::faults::DiskFaults;
use super::names::NameDurability;
use super::{DiskCounters, DiskError, LossyDisk, PowerCutLosses, check_support, force_unmount, leftovers};
use history::Rng;
use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tiers::wait_until;

/// A lossy disk over a new directory.
pub(super) struct Bench {
    pub(super) disk: LossyDisk,
    pub(super) data: PathBuf,
    place: TempDir,
}

impl Bench {
    pub(super) fn new(names: NameDurability) -> Bench {
        check_support().unwrap();
        let place = TempDir::new().unwrap();
        let data = place.path().join("data");
        fs::create_dir(&data).unwrap();
        Bench { disk: LossyDisk::mount(&data, &data, names).unwrap(), data, place }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.data.join(name)
    }

    /// Writes and syncs a file.
    fn write_synced(&self, name: &str, content: &[u8]) -> File {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false).open(self.path(name)).unwrap();
        file.write_all_at(content, 0).unwrap();
        file.sync_all().unwrap();
        file
    }

    fn content(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.data).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn cut_power(&self) -> PowerCutLosses {
        self.disk.cut_power(None).unwrap().losses
    }

    /// Unmounts, and checks that nothing is left behind.
    fn end(mut self) {
        self.disk.unmount().unwrap();
        drop(self.disk);
        assert!(!mounted(&self.data), "it is unmounted");
        assert_eq!(fs::read_dir(self.place.path()).unwrap().count(), 1, "only the data is left");
    }
}

fn mounted(at: &Path) -> bool {
    fs::read_to_string("/proc/self/mountinfo").unwrap().contains(&format!(" {} ", at.display()))
}

fn lost(files: u64, bytes: u64) -> PowerCutLosses {
    PowerCutLosses { files, bytes, kept: 0, names: 0 }
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn unsynced_data_is_lost_and_synced_data_is_kept() {
    let bench = Bench::new(NameDurability::Kept);
    let appended = bench.write_synced("appended", &[1; 4096]);
    appended.write_all_at(&[2; 12288], 4096).unwrap();
    let overwritten = bench.write_synced("overwritten", &[1; 10_000]);
    overwritten.write_all_at(&[2; 500], 3000).unwrap();
    let regrown = bench.write_synced("regrown", &[1; 9000]);
    regrown.set_len(100).unwrap();
    regrown.set_len(5000).unwrap();
    let expected = [&[1; 100][..], &[0; 4900]].concat();
    assert_eq!(bench.content("regrown"), expected, "what was truncated does not come back by growing");
    assert_eq!(bench.content("appended"), [vec![1; 4096], vec![2; 12288]].concat());
    assert_eq!(fs::metadata(bench.path("appended")).unwrap().len(), 16384);
    drop((appended, overwritten, regrown));

    let DiskCounters { unsynced_files, unsynced_bytes, .. } = bench.disk.counters();
    assert_eq!((unsynced_files, unsynced_bytes), (3, 12288 + 500), "closing a file syncs nothing");
    assert_eq!(bench.cut_power(), lost(3, 12288 + 500));
    assert_eq!(bench.content("appended"), [1; 4096]);
    assert_eq!(fs::metadata(bench.path("appended")).unwrap().len(), 4096);
    assert_eq!(bench.content("overwritten"), [1; 10_000]);
    assert_eq!(bench.content("regrown"), [1; 9000]);
    assert_eq!(bench.cut_power(), lost(0, 0), "there is nothing more to lose");
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn every_kind_of_sync_makes_data_durable() {
    let bench = Bench::new(NameDurability::Kept);
    bench.write_synced("by sync_data", b"").write_all_at(b"kept", 0).unwrap();
    File::open(bench.path("by sync_data")).unwrap().sync_data().unwrap();
    for (name, flag) in [("by O_SYNC", libc::O_SYNC), ("by O_DSYNC", libc::O_DSYNC)] {
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(false).custom_flags(flag).open(bench.path(name));
        let before = bench.disk.counters().syncs;
        file.unwrap().write_all(b"kept").unwrap();
        assert_eq!(bench.disk.counters().syncs, before + 1, "{name}");
    }
    let shortened = bench.write_synced("by fsync after truncation", b"kept and more");
    shortened.set_len(4).unwrap();
    shortened.sync_all().unwrap();
    assert_eq!(bench.cut_power(), lost(0, 0));
    drop(shortened);
    for name in bench.names() {
        assert_eq!(bench.content(&name), b"kept", "{name}");
    }
    assert_eq!(bench.names().len(), 4);
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_mapping_keeps_what_was_synced_by_msync_and_nothing_else() {
    if let Some(path) = std::env::var_os(OBJECT) {
        return write_mapped(Path::new(&path));
    }
    let bench = Bench::new(NameDurability::Kept);
    drop(bench.write_synced("mapped", &[1; 8192]));
    // In another process: unmapping waits for the process that serves the file, and meanwhile blocks each of
    // its threads that needs memory.
    let mapped =
        in_subprocess("a_mapping_keeps_what_was_synced_by_msync_and_nothing_else", &bench.path("mapped"))
            .wait()
            .unwrap();
    assert!(mapped.success());
    assert_eq!(bench.content("mapped")[5000], 4);
    let found = bench.cut_power();
    assert!(found.files == 1 && found.bytes >= 2, "{found}");
    let mut expected = [1; 8192];
    expected[10] = 2;
    assert_eq!(bench.content("mapped"), expected);
    bench.end();
}

/// The environment variable that names the file on which a subprocess works.
const OBJECT: &str = "TRIBUNAL_TEST_OBJECT";

/// Runs a test in a subprocess, where it does the other part of its work on this file.
fn in_subprocess(test: &str, object: &Path) -> Child {
    let mut process = Command::new(std::env::current_exe().unwrap());
    process.args(["--include-ignored", "--exact", &format!("disk::tests::{test}")]);
    process.env(OBJECT, object).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

#[expect(unsafe_code, reason = "the standard library maps no files")]
fn write_mapped(path: &Path) {
    let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let shared = libc::MAP_SHARED;
    // SAFETY: a new mapping of a whole file, at a place that the kernel chooses.
    let mapping = unsafe { libc::mmap(std::ptr::null_mut(), 8192, access, shared, file.as_raw_fd(), 0) };
    assert_ne!(mapping, libc::MAP_FAILED);
    let byte = |at: usize, value: u8| {
        assert!(at < 8192);
        // SAFETY: it is inside the mapping, and the file is that long as long as this is used.
        unsafe { mapping.cast::<u8>().add(at).write_volatile(value) }
    };
    byte(10, 2);
    // SAFETY: the mapping is there, and a page long at least.
    assert_eq!(unsafe { libc::msync(mapping, 4096, libc::MS_SYNC) }, 0);
    byte(11, 3);
    byte(5000, 4);
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn torn_writes_leave_synced_bytes_alone() {
    let bench = Bench::new(NameDurability::Kept);
    let mut nothing = 0;
    let mut all = 0;
    let mut some = 0;
    for seed in 0..200 {
        let name = format!("file {seed}");
        let mut rng = Rng::new(seed);
        let old: Vec<u8> = (0..1 + rng.below(20_000)).map(|_| 1 + rng.below(100) as u8).collect();
        let file = bench.write_synced(&name, &old);
        let mut new = old.clone();
        for _ in 0..=rng.below(3) {
            let offset = rng.below(20_000) as usize;
            let data: Vec<u8> = (0..1 + rng.below(9000)).map(|_| 101 + rng.below(100) as u8).collect();
            file.write_all_at(&data, offset as u64).unwrap();
            new.resize(new.len().max(offset + data.len()), 0);
            new[offset..offset + data.len()].copy_from_slice(&data);
        }
        let before = bench.disk.counters().unsynced_bytes;
        let torn = bench.disk.cut_power(Some(seed)).unwrap().losses;
        let found = bench.content(&name);
        assert!((old.len()..=new.len()).contains(&found.len()), "seed {seed}");
        for (at, byte) in found.iter().enumerate() {
            let old_byte = old.get(at).copied().unwrap_or(0);
            assert!(*byte == old_byte || *byte == new[at], "seed {seed}, byte {at}: {byte}");
        }
        assert!(found[..old.len()] == old || torn.bytes < before, "seed {seed}: {torn}");
        match torn.bytes {
            0 => all += 1,
            bytes if bytes == before => nothing += 1,
            _ => some += 1,
        }
    }
    assert!(nothing > 20 && all > 20 && some > 20, "{nothing} lost all, {all} none, {some} some");
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn unsynced_changes_of_names_are_undone() {
    let bench = Bench::new(NameDurability::Journaled);
    let sync_directory = || File::open(&bench.data).unwrap().sync_all().unwrap();
    bench.write_synced("old", b"old");
    bench.write_synced("other", b"other");
    fs::create_dir(bench.path("empty")).unwrap();
    sync_directory();

    fs::write(bench.path("new"), b"new").unwrap();
    fs::rename(bench.path("old"), bench.path("other")).unwrap();
    fs::remove_dir(bench.path("empty")).unwrap();
    fs::create_dir(bench.path("deep")).unwrap();
    fs::write(bench.path("deep/file"), b"deep").unwrap();
    symlink("other", bench.path("link")).unwrap();
    fs::hard_link(bench.path("new"), bench.path("second")).unwrap();
    fs::remove_file(bench.path("new")).unwrap();
    assert_eq!(bench.names(), ["deep", "link", "other", "second"]);
    assert_eq!(bench.content("link"), b"old");
    assert_eq!(bench.content("second"), b"new");

    let lost = bench.cut_power();
    assert_eq!(lost.names, 8, "{lost}");
    assert_eq!(bench.names(), ["empty", "old", "other"]);
    assert_eq!((bench.content("old"), bench.content("other")), (b"old".to_vec(), b"other".to_vec()));

    // The usual way to replace a file: write, sync, rename.
    bench.write_synced("temporary", b"newer");
    fs::rename(bench.path("temporary"), bench.path("old")).unwrap();
    sync_directory();
    assert_eq!(bench.cut_power(), PowerCutLosses::default());
    assert_eq!((bench.names().len(), bench.content("old")), (3, b"newer".to_vec()));
    // Without the sync: the new name is durable, and the file's content is not.
    fs::write(bench.path("temporary"), b"newest").unwrap();
    fs::rename(bench.path("temporary"), bench.path("old")).unwrap();
    sync_directory();
    assert_eq!(bench.cut_power(), self::lost(1, 6));
    assert_eq!(bench.content("old"), b"");
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn names_can_be_durable_at_once() {
    let bench = Bench::new(NameDurability::Kept);
    fs::write(bench.path("new"), b"new").unwrap();
    assert_eq!(bench.cut_power(), lost(1, 3));
    assert_eq!((bench.names(), bench.content("new")), (vec!["new".to_owned()], vec![]));
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn programs_get_the_errors_of_a_failing_disk() {
    let bench = Bench::new(NameDurability::Kept);
    let file = bench.write_synced("file", &[1; 5000]);
    let set = |faults| bench.disk.set_faults(faults).unwrap();
    let errno = |result: std::io::Result<()>| result.unwrap_err().raw_os_error().unwrap();

    set(DiskFaults { full: true, ..DiskFaults::default() });
    assert_eq!(errno(file.write_all_at(b"more", 5000)), libc::ENOSPC);
    assert_eq!(errno(File::create(bench.path("another")).map(drop)), libc::ENOSPC);
    assert_eq!(errno(fs::create_dir(bench.path("directory"))), libc::ENOSPC);
    file.write_all_at(b"over", 0).unwrap();
    let mut program = Command::new("dd");
    program.args(["if=/dev/zero", "bs=4k", "count=1", "seek=5"]);
    let shown = program.arg(format!("of={}", bench.path("file").display())).output().unwrap();
    let output = String::from_utf8_lossy(&shown.stderr).into_owned();
    assert!(output.contains("No space left on device"), "another program gets the error: {output}");

    set(DiskFaults { fail_writes: true, ..DiskFaults::default() });
    assert_eq!(errno(file.write_all_at(b"over", 0)), libc::EIO);
    set(DiskFaults { fail_syncs: true, ..DiskFaults::default() });
    file.write_all_at(b"unsynced", 0).unwrap();
    assert_eq!(errno(file.sync_data()), libc::EIO);
    set(DiskFaults { fail_reads: true, ..DiskFaults::default() });
    assert_eq!(errno(file.read_exact_at(&mut [0], 0)), libc::EIO);
    set(DiskFaults::default());
    assert_eq!(bench.content("file")[..8], *b"unsynced");
    assert!(bench.disk.counters().errors >= 6, "{:?}", bench.disk.counters());
    bench.cut_power();
    drop(file);
    assert_eq!(bench.content("file"), [1; 5000], "data of a failed sync may be lost");
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_slow_sync_delays_no_other_request_and_a_power_cut_ends_it() {
    let bench = Bench::new(NameDurability::Kept);
    let file = bench.write_synced("file", b"old");
    let delay_syncs =
        |sync_delay| bench.disk.set_faults(DiskFaults { sync_delay, ..DiskFaults::default() }).unwrap();
    let delay = Duration::from_millis(200);
    let begun = Instant::now();
    delay_syncs(delay);
    file.write_all_at(b"new", 0).unwrap();
    file.sync_data().unwrap();
    assert!(begun.elapsed() >= delay, "{:?}", begun.elapsed());

    delay_syncs(Duration::from_secs(24 * 3600));
    file.write_all_at(b"!!!", 0).unwrap();
    std::thread::scope(|scope| {
        let slow = scope.spawn(|| file.sync_data());
        wait_until(|| bench.disk.counters().delayed_syncs == 2);
        assert_eq!(bench.content("file"), b"!!!");
        fs::write(bench.path("other"), b"other").unwrap();
        assert!(!slow.is_finished(), "other requests did not wait for it");
        assert_eq!(bench.cut_power(), lost(2, 8), "three bytes of this file, five of the other");
        assert!(slow.join().unwrap().is_err());
    });
    drop(file);
    assert_eq!(bench.content("file"), b"new");
    assert_eq!(bench.disk.counters().delayed_syncs, 2);
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_sync_is_slow_only_until_the_disk_is_repaired() {
    let bench = Bench::new(NameDurability::Kept);
    let file = bench.write_synced("file", b"old");
    // If the repair did not end it, the runner's time limit would.
    let delay = Duration::from_secs(24 * 3600);
    bench.disk.set_faults(DiskFaults { sync_delay: delay, ..DiskFaults::default() }).unwrap();
    file.write_all_at(b"new", 0).unwrap();
    std::thread::scope(|scope| {
        let slow = scope.spawn(|| file.sync_data());
        wait_until(|| bench.disk.counters().delayed_syncs == 1);
        bench.disk.set_faults(DiskFaults::default()).unwrap();
        slow.join().unwrap().unwrap();
    });
    drop(file);
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_slow_sync_does_not_cover_what_happens_meanwhile() {
    let bench = Bench::new(NameDurability::Journaled);
    let file = bench.write_synced("file", b"old");
    let sync_delay = Duration::from_secs(24 * 3600);
    bench.disk.set_time(Duration::ZERO);
    bench.disk.set_faults(DiskFaults { sync_delay, ..DiskFaults::default() }).unwrap();
    file.write_all_at(b"early", 0).unwrap();

    std::thread::scope(|scope| {
        // During a sync of one file, the kernel itself would hold back the writes to it.
        let slow = scope.spawn(|| super::whole_syncs::sync_lossy_disk(&bench.path("")));
        wait_until(|| bench.disk.counters().delayed_syncs == 1);
        file.write_all_at(b"Y late", 4).unwrap();
        fs::rename(bench.path("file"), bench.path("renamed")).unwrap();
        assert_eq!(bench.content("renamed"), b"earlY late");
        bench.disk.set_faults(DiskFaults::default()).unwrap();
        slow.join().unwrap().unwrap();
    });

    drop(file);
    bench.cut_power();
    assert_eq!(bench.content("file"), b"early");
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn writers_do_not_disturb_one_another() {
    let bench = Bench::new(NameDurability::Journaled);
    std::thread::scope(|scope| {
        for writer in 0..8u8 {
            let bench = &bench;
            scope.spawn(move || {
                let mut file = File::create(bench.path(&format!("writer {writer}"))).unwrap();
                for round in 0..100u8 {
                    file.write_all(&[writer; 700]).unwrap();
                    if round % 10 == 9 {
                        file.sync_data().unwrap();
                    }
                }
                file.write_all(&[99; 50]).unwrap();
            });
        }
    });
    assert_eq!(bench.cut_power(), lost(8, 400));
    for writer in 0..8u8 {
        assert!(bench.content(&format!("writer {writer}")) == vec![writer; 70_000], "writer {writer}");
    }
    let syncs = bench.disk.counters().syncs;
    assert!(syncs >= 80, "{syncs}");
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn ordinary_file_operations_work() {
    let mut bench = Bench::new(NameDurability::Journaled);
    fs::create_dir_all(bench.path("a/b")).unwrap();
    fs::write(bench.path("a/b/file"), b"content").unwrap();
    fs::set_permissions(bench.path("a/b/file"), PermissionsExt::from_mode(0o640)).unwrap();
    assert_eq!(fs::metadata(bench.path("a/b/file")).unwrap().permissions().mode() & 0o7777, 0o640);
    fs::rename(bench.path("a/b"), bench.path("a/c")).unwrap();
    assert_eq!(bench.content("a/c/file"), b"content");
    let refused = |result: std::io::Result<()>| result.unwrap_err().kind();
    assert_eq!(refused(fs::remove_dir(bench.path("a"))), ErrorKind::DirectoryNotEmpty);
    assert_eq!(refused(fs::create_dir(bench.path("a"))), ErrorKind::AlreadyExists);
    assert_eq!(refused(File::create_new(bench.path("a/c/file")).map(drop)), ErrorKind::AlreadyExists);
    assert_eq!(refused(fs::remove_file(bench.path("nothing"))), ErrorKind::NotFound);
    let mut unlinked = OpenOptions::new().read(true).write(true).open(bench.path("a/c/file")).unwrap();
    fs::remove_file(bench.path("a/c/file")).unwrap();
    unlinked.write_all(b"CON").unwrap();
    unlinked.sync_all().unwrap();
    let mut buffer = [0; 7];
    unlinked.read_exact_at(&mut buffer, 0).unwrap();
    assert_eq!(&buffer, b"CONtent", "a process with the file open can still use it");
    drop(unlinked);
    let many = bench.path("many");
    fs::create_dir(&many).unwrap();
    for number in 0..500 {
        fs::write(many.join(format!("file {number}")), [1]).unwrap();
    }
    assert_eq!(fs::read_dir(&many).unwrap().count(), 500);
    fs::remove_dir_all(&many).unwrap();
    fs::remove_dir_all(bench.path("a")).unwrap();
    assert_eq!(bench.names(), Vec::<String>::new());
    fs::write(bench.path("kept"), b"kept").unwrap();
    bench.disk.unmount().unwrap();
    assert_eq!(bench.content("kept"), b"kept", "an unmount loses nothing");
    bench.end();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_busy_disk_is_detached_at_once() {
    let bench = Bench::new(NameDurability::Kept);
    let file = bench.write_synced("file", b"open");
    drop(bench.disk);
    assert!(!mounted(&bench.data));
    assert_eq!(fs::read_dir(bench.place.path()).unwrap().count(), 1);
    let mut buffer = [0; 4];
    file.read_exact_at(&mut buffer, 0).unwrap();
    assert_eq!(&buffer, b"open", "a process with the file open can go on");
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_disk_that_could_not_be_unmounted_completely_is_unmounted_by_the_next_attempt() {
    let mut bench = Bench::new(NameDurability::Journaled);
    bench.write_synced("file", b"content");
    fs::remove_file(bench.path("file")).unwrap();
    // The directory for removed files cannot be deleted while it contains the file of another program.
    let attic = bench.place.path().join("data.removed");
    fs::write(attic.join("other"), "").unwrap();
    let disk = &mut bench.disk;
    let error = disk.unmount().unwrap_err().to_string();
    assert!(error.contains("write the unsynced data"), "{error}");
    assert!(disk.unmount().is_err(), "a second attempt does not report success");
    fs::remove_file(attic.join("other")).unwrap();
    disk.unmount().unwrap();
    bench.end();
}

#[test]
fn a_failed_mount_names_its_reason() {
    let place = TempDir::new().unwrap();
    let nothing = place.path().join("nothing");
    let error: DiskError = LossyDisk::mount(&nothing, &nothing, NameDurability::Kept).unwrap_err();
    assert!(error.to_string().contains("nothing: No such file"), "{error}");
    let file = place.path().join("file");
    fs::write(&file, "").unwrap();
    let error = LossyDisk::mount(&file, place.path(), NameDurability::Kept).unwrap_err().to_string();
    assert!(error.contains("file: not a directory"), "{error}");
    assert_eq!(fs::read_dir(place.path()).unwrap().count(), 1);
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn mounts_of_a_killed_process_are_found_and_removed() {
    if let Some(data) = std::env::var_os(OBJECT) {
        return wait_to_be_killed(Path::new(&data));
    }
    let bench = Bench::new(NameDurability::Kept);
    let place = TempDir::new().unwrap();
    let data = place.path().join("a place");
    fs::create_dir(&data).unwrap();
    let mut process = in_subprocess("mounts_of_a_killed_process_are_found_and_removed", &data);
    wait_until(|| place.path().join("done").exists());
    assert!(!leftovers().unwrap().contains(&data), "its process is running");
    // A stopped process does not answer requests, but has not ended.
    let stopped = Command::new("kill").args(["-STOP", &process.id().to_string()]).status().unwrap();
    assert!(stopped.success());
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(leftovers().unwrap()));
    let found = receiver.recv_timeout(Duration::from_secs(10));
    process.kill().unwrap();
    assert!(!found.expect("it does not wait for a stopped process").contains(&data));
    process.wait().unwrap();
    let found = leftovers().unwrap();
    assert!(found.contains(&data) && !found.contains(&bench.data), "{found:?}");
    force_unmount(&data).unwrap();
    super::unmount_leftover(&data).expect("it is gone already");
    assert!(!leftovers().unwrap().contains(&data));
    assert_eq!(fs::read(data.join("up")).unwrap(), b"", "unsynced data is lost");
    bench.end();
}

fn wait_to_be_killed(data: &Path) {
    let _disk = LossyDisk::mount(data, data, NameDurability::Kept).unwrap();
    fs::write(data.join("up"), b"up").unwrap();
    // A process that is killed while it waits for an answer of its own disk cannot end.
    fs::write(data.with_file_name("done"), b"").unwrap();
    std::thread::sleep(Duration::from_secs(60));
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_process_killed_while_it_waits_for_its_own_disk_can_end() {
    if let Some(data) = std::env::var_os(OBJECT) {
        return wait_for_its_own_disk(Path::new(&data));
    }
    let bench = Bench::new(NameDurability::Kept);
    let place = TempDir::new().unwrap();
    let data = place.path().join("data");
    fs::create_dir(&data).unwrap();
    let mut process = in_subprocess("a_process_killed_while_it_waits_for_its_own_disk_can_end", &data);
    wait_until(|| place.path().join("waiting").exists());
    process.kill().unwrap();
    wait_until(|| leftovers().unwrap().contains(&data));
    std::thread::sleep(Duration::from_millis(100));
    assert!(process.try_wait().unwrap().is_none(), "it waits for an answer that only it could give");
    force_unmount(&data).unwrap();
    wait_until(|| process.try_wait().unwrap().is_some());
    assert!(!leftovers().unwrap().contains(&data));
    bench.end();
}

fn wait_for_its_own_disk(data: &Path) {
    let disk = LossyDisk::mount(data, data, NameDurability::Kept).unwrap();
    disk.set_faults(DiskFaults { sync_delay: Duration::from_secs(60), ..DiskFaults::default() }).unwrap();
    let mut file = File::create(data.join("file")).unwrap();
    file.write_all(b"content").unwrap();
    let sync = std::thread::spawn(move || file.sync_all());
    wait_until(|| disk.counters().delayed_syncs == 1);
    fs::write(data.with_file_name("waiting"), b"").unwrap();
    sync.join().unwrap().unwrap();
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn every_synced_append_survives_a_power_cut() {
    let bench = Bench::new(NameDurability::Kept);
    let mut file = File::create(bench.path("file")).unwrap();
    for _ in 0..100 {
        file.write_all(&[1; 4096]).unwrap();
        file.sync_data().unwrap();
    }
    drop(file);
    assert_eq!(bench.cut_power(), lost(0, 0));
    assert_eq!(bench.content("file"), vec![1; 100 * 4096]);
    bench.end();
}
