//! Programs without a bug are valid under all faults that a real machine has, also on a busy machine.

use crate::test_program::run;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use tempfile::TempDir;

const SEEDS: usize = 10;
const AT_ONCE: usize = 4;
const BUSY_THREADS: usize = 4;
const FAULTS: &str = "partition,packets,kill,pause,clock,crash";

/// The definition, the setting and the faults of each system.
const SYSTEMS: [(&str, &str, &str); 6] = [
    ("registers.toml", "language=python", FAULTS),
    ("registers.toml", "language=go", FAULTS),
    ("registers.toml", "language=java", FAULTS),
    ("etcd", "election_ms=500", FAULTS),
    ("postgres", "buffers_mib=16", FAULTS),
    // A failover loses writes, so there is none. The log has no checksums by which Redis could remove a torn
    // end.
    ("redis", "down_after_ms=86400000", "partition,packets,kill,pause,clock,crash:lost"),
];

/// Copies the programs into a new directory, and compiles them there.
fn build() -> TempDir {
    let directory = TempDir::new().expect("there is a temporary directory");
    // PostgreSQL runs as another user.
    fs::set_permissions(&directory, Permissions::from_mode(0o755)).expect("it is ours");
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/sound_programs");
    let script = r#"cp -r "$0"/. . && go build -o registers registers.go && javac Registers.java"#;
    let built = Command::new("sh").args(["-c", script]).arg(sources).current_dir(&directory).output();
    let built = built.expect("there is a shell");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    directory
}

/// Makes the run with this number, and returns its output unless it is valid.
fn failure(number: usize, programs: &Path) -> Option<String> {
    let (system, setting, faults) = SYSTEMS[number % SYSTEMS.len()];
    let seed = 1 + number / SYSTEMS.len();
    let file = programs.join(system);
    let definition = if file.exists() { file.to_str().expect("temporary paths are text") } else { system };

    let options = format!(
        "--on netns --nodes 3 --set {setting} --seed {seed} --nemesis {faults} --nemesis-interval 1s --time-limit 12s \
         --rate 40 --concurrency 3"
    );
    let args: Vec<&str> = ["test", definition].into_iter().chain(options.split(' ')).collect();
    let ended = run(&args, &programs.join(format!("store-{number}")));
    if ended.code == Some(0) {
        return None;
    }
    Some(format!("{system} {options}: {}", ended.transcript()))
}

#[test]
#[ignore = "soak: needs root, Python, Go, a JDK, etcd, PostgreSQL and Redis, and makes 60 runs"]
fn soak_sound_programs_are_valid_under_all_faults_on_a_busy_machine() {
    let programs = build();
    let next = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    let keep_busy = || {
        while !is_over.load(Ordering::Relaxed) {
            std::hint::spin_loop();
        }
    };
    let work = || {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let numbers = numbers.take_while(|number| *number < SEEDS * SYSTEMS.len());
        numbers.filter_map(|number| failure(number, programs.path())).collect::<Vec<String>>()
    };

    let results: Vec<_> = thread::scope(|scope| {
        for _ in 0..BUSY_THREADS {
            scope.spawn(keep_busy);
        }
        let workers = [(); AT_ONCE].map(|()| scope.spawn(work));
        let results = workers.into_iter().map(thread::ScopedJoinHandle::join).collect();
        is_over.store(true, Ordering::Relaxed);
        results
    });

    let failures: Vec<String> = results.into_iter().flat_map(|result| result.expect("it has run")).collect();
    assert!(failures.is_empty(), "the runs are in {}\n{}", programs.keep().display(), failures.join("\n"));
}
