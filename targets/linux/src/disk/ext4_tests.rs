//! Compares the model of ext4 with the real one, and tests what a lossy disk needs to stand in for it.

use super::NameDurability;
use super::durability::DiskModel;
use super::tests::Bench;
use super::whole_syncs::sync_handler;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// Functions for the programs below. `commit` makes ext4 commit its journal.
const PRELUDE: &str = "
import ctypes, fcntl, mmap, os, socket, stat, struct, subprocess
libc = ctypes.CDLL(None)
def write(name, text, mode='w'):
    with open(name, mode) as file: file.write(text)
def sync(name, call=os.fsync): call(os.open(name, os.O_RDONLY))
def syncfs(): assert libc.syncfs(os.open('.', os.O_RDONLY)) == 0
def commit(): sync('.')
def page(name, flags):
    data = mmap.mmap(-1, 4096); data.write(b'P' * 4096)
    os.write(os.open(name, os.O_WRONLY | os.O_CREAT | flags), data)
def allocate(name, mode, length):
    assert libc.fallocate(os.open(name, os.O_RDWR), mode, ctypes.c_long(0), ctypes.c_long(length)) == 0
def mapped(name):
    data = mmap.mmap(os.open(name, os.O_RDWR), 0); data[:3] = b'map'
    return data
";

/// The durable files with which each program begins.
const BEFORE: &str = "write('a', 'old'); write('b', 'other'); write('big', 'B' * 8192); os.mkdir('d'); write('d/e', 'deep'); syncfs()";

/// Prints all files with their content.
const LIST: &str = "
for path in sorted(os.path.join(top, name) for top, folders, files in os.walk('.') for name in folders + files):
    found = os.lstat(path)
    is_file = stat.S_ISREG(found.st_mode)
    content = (open(path, 'rb').read()[:12], found.st_size, found.st_nlink, os.listxattr(path)) if is_file else ''
    print(path, stat.filemode(found.st_mode)[0], content)
";

/// What happens before the power cut.
const PROGRAMS: [&str; 36] = [
    "write('n', 'new')",
    "write('n', 'new'); commit()",
    "write('n', 'new'); sync('n')",
    "write('n', ''); sync('n', os.fdatasync)",
    "write('n', 'new'); os.rename('n', 'm'); commit()",
    "write('n', 'new'); os.rename('n', 'a')",
    "write('n', 'new'); os.rename('n', 'a'); commit()",
    "write('a', 'new')",
    "write('a', 'new'); commit()",
    "subprocess.run('echo new > a', shell=True); commit()",
    "file = open('a', 'w'); file.write('new'); file.flush(); commit()",
    "os.truncate('a', 1); commit()",
    "os.truncate('a', 9); commit()",
    "write('a', 'more', 'a'); commit()",
    "write('big', 'more', 'a'); commit()",
    "write('a', 'N', 'r+'); commit()",
    "write('n', 'new'); sync('a')",
    "write('n', 'new'); write('a', 'N', 'r+'); sync('a', os.fdatasync)",
    "write('n', 'new'); write('a', 'N', 'a'); sync('a', os.fdatasync)",
    "write('n', 'new'); os.unlink('b'); sync('n')",
    "os.rename('a', 'm'); sync('m', os.fdatasync)",
    "os.rename('a', 'm'); sync('m')",
    "os.rename('d', 'f'); write('f/e', 'more', 'a'); sync('f/e')",
    "os.rename('d', 'f'); os.unlink('f/e'); os.rmdir('f'); os.mkdir('d')",
    "assert libc.renameat2(-100, b'a', -100, b'd', 2) == 0; write('a/e', '!', 'a'); sync('a/e')",
    "page('n', os.O_SYNC); page('m', os.O_DSYNC)",
    "page('big', os.O_DIRECT); page('n', os.O_DIRECT)",
    "page('n', os.O_DIRECT); commit()",
    "allocate('a', 0, 9); allocate('big', 3, 4096); commit()",
    "data = mapped('big')",
    "data = mapped('big'); data.flush()",
    "data = mapped('big'); write('n', 'new'); os.unlink('b'); syncfs()",
    "write('n', 'new'); subprocess.run(['sync', '-f', '.'], check=True); write('m', 'late')",
    "write('n', 'new'); os.link('n', 'm'); os.unlink('n'); os.symlink('m', 's'); sync('m')",
    "os.mkfifo('p'); os.utime('p'); os.mknod('n'); socket.socket(socket.AF_UNIX).bind('s'); commit()",
    "os.setxattr('a', 'user.k', b'v'); assert os.getxattr('a', 'user.k') == b'v'; fcntl.flock(open('a'), fcntl.LOCK_EX); sync('a')",
];

/// Stops ext4 without writing anything: `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`.
const SHUT_DOWN: &str = "fcntl.ioctl(os.open('.', os.O_RDONLY), 0x8004587d, struct.pack('I', 2))";

fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

impl Bench {
    /// Returns a lossy disk with the model of ext4, on which time stands still.
    fn ext4() -> Bench {
        let bench = Bench::new(NameDurability::Journaled);
        bench.disk.set_time(Duration::ZERO);
        bench.disk.set_model(DiskModel::Ext4).unwrap();
        bench
    }

    /// Runs a program as a node would, and returns its output. Its files stay open until it ends.
    fn run(&self, program: &str) -> String {
        let run = || {
            crate::seccomp::intercept(vec![sync_handler(&self.data).unwrap()]).unwrap();
            let program = format!("{PRELUDE}{program}");
            output_of(Command::new("python3").args(["-Suc", &program]).current_dir(&self.data))
        };
        // The filter stays with the thread.
        std::thread::scope(|scope| scope.spawn(run).join().unwrap())
    }

    fn text(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.data.join(name)).ok()
    }
}

/// Returns the files that real ext4 has after a program and a power cut.
fn on_ext4(program: &str, place: &Path) -> String {
    // The journal is committed only on request. Without `dioread_lock`, a commit races with the write-back of
    // a replaced file, and sometimes leaves zeros. The loop device ends with the mount namespace.
    let script = "rm -f image; truncate -s 16M image; mkfs.ext4 -qF -b 4096 image; mkdir -p mounted
        mount -o loop,commit=600,dioread_lock image mounted; mkdir mounted/data; (cd mounted/data; python3 -Sc \"$0\"); umount mounted
        mount -o loop image mounted; cd mounted/data; python3 -Sc \"$1\"";
    let programs = [format!("{PRELUDE}{BEFORE}\n{program}\n{SHUT_DOWN}"), format!("{PRELUDE}{LIST}")];
    output_of(
        Command::new("unshare").args(["--mount", "sh", "-ec", script]).args(programs).current_dir(place),
    )
}

#[test]
#[ignore = "soak: needs root, FUSE, loop devices and a machine on which nothing else calls sync"]
fn soak_a_power_cut_leaves_what_real_ext4_leaves() {
    let place = TempDir::new().unwrap();
    let mut differences = String::new();
    for program in PROGRAMS {
        let bench = Bench::ext4();
        bench.run(&format!("{BEFORE}\n{program}"));
        bench.disk.cut_power(None).unwrap();
        let model = bench.run(LIST);
        let real = on_ext4(program, place.path());
        if model != real {
            differences += &format!("{program}\nmodel:\n{model}ext4:\n{real}\n");
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn names_are_durable_after_five_seconds_and_data_after_thirty() {
    for (seconds, expected) in [(4, None), (5, Some("")), (29, Some("")), (31, Some("text"))] {
        let bench = Bench::ext4();
        fs::write(bench.data.join("file"), "text").unwrap();
        bench.disk.set_time(Duration::from_secs(seconds));
        let cut = bench.disk.cut_power(None).unwrap();
        assert_eq!(bench.text("file").as_deref(), expected, "after {seconds} s");
        assert_eq!(cut.files == ["file"], seconds < 30, "{cut}");
    }
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_sync_of_everything_reaches_only_the_disk_of_its_caller() {
    for call in ["os.sync()", "syncfs()", "subprocess.run(['env', '-i', 'sync'], check=True)"] {
        let bench = Bench::ext4();
        let other = Bench::ext4();
        fs::write(other.data.join("early"), "text").unwrap();
        bench.run(&format!("write('early', 'text'); {call}; write('late', 'text')"));
        assert!(
            bench.disk.cut_power(None).unwrap().sees_syncs && !other.disk.cut_power(None).unwrap().sees_syncs
        );
        let found = [bench.text("early"), bench.text("late"), other.text("early")];
        assert_eq!(found, [Some("text".to_owned()), None, None], "{call}");
    }
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_replaced_file_has_its_old_or_its_new_content_after_torn_writes() {
    let bench = Bench::ext4();
    let mut seen = std::collections::BTreeSet::new();
    let old = "o".repeat(9000);
    let new = "n".repeat(9000);
    for seed in 0..40 {
        fs::write(bench.data.join("state"), &old).unwrap();
        bench.disk.write_back().unwrap();
        fs::write(bench.data.join("new"), &new).unwrap();
        fs::rename(bench.data.join("new"), bench.data.join("state")).unwrap();
        bench.disk.cut_power(Some(seed)).unwrap();
        seen.insert(bench.text("state").unwrap());
    }
    assert!(seen == [new, old].into());
}

#[test]
#[ignore = "real: needs root and FUSE"]
fn a_disk_has_few_descriptors_however_many_files_it_has() {
    let bench = Bench::ext4();
    for number in 0..1000 {
        fs::create_dir(bench.data.join(format!("{number}"))).unwrap();
        fs::write(bench.data.join(format!("{number}/file")), "text").unwrap();
    }
    let open = || {
        let targets =
            fs::read_dir("/proc/self/fd").unwrap().flatten().flat_map(|entry| fs::read_link(entry.path()));
        targets.filter(|target| target.starts_with(bench.data.parent().unwrap())).count()
    };
    assert!(open() < 50, "{}", open());

    for number in 0..1000 {
        fs::remove_dir_all(bench.data.join(format!("{number}"))).unwrap();
    }
    tiers::wait_until(|| open() < 50);
}
