//! The packages that `scripts/package` makes, each installed outside of the checkout.

use crate::test_program::Finish;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

fn run(directory: &Path, command: &[&str]) -> String {
    let ended = Command::new(command[0]).args(&command[1..]).current_dir(directory).result();
    assert_eq!(ended.code, Some(0), "{command:?}: {}", ended.transcript());
    ended.out
}

/// Tests a cluster in an empty directory, without cargo on the path.
fn test_raft(program: &Path) {
    let directory = TempDir::new().expect("there is a temporary directory");
    let mut test = Command::new(program);
    test.args(["test", "raft", "--time-limit", "3s", "--nemesis", "kill"]).env("PATH", "/usr/bin:/bin");
    test.current_dir(&directory).result().assert_code(0);
    assert!(directory.path().join("store/latest/verdict.json").exists());
}

#[test]
#[ignore = "soak: compresses the program three times"]
fn soak_every_package_can_be_installed_and_used_without_a_compiler() {
    let program = PathBuf::from(std::env::var_os("TRIBUNAL_STATIC").expect("it is set: see .ci/static"));
    let place = TempDir::new().expect("there is a temporary directory");
    let at = place.path();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/package");
    let [script, program] = [&script, &program].map(|path| path.to_str().expect("it is text"));
    run(at, &[script, "--program", program, "packages"]);
    run(at, &["sh", "-c", "mkdir tar && tar -xf packages/*.tar.gz -C tar --strip-components=1"]);
    test_raft(&at.join("tar/bin/tribunal"));
    run(at, &["sh", "-c", "dpkg-deb -x packages/*.deb deb && dpkg-deb -I packages/*.deb"]);
    test_raft(&at.join("deb/usr/bin/tribunal"));
    for file in [
        "man/man1/tribunal-test.1.gz",
        "bash-completion/completions/tribunal",
        "doc/tribunal/copyright",
        "doc/tribunal/docs/reference/targets.md",
    ] {
        assert!(at.join("deb/usr/share").join(file).exists(), "{file} is missing");
    }
    run(at, &["sh", "-c", "/usr/bin/python3 -m pip install --no-index --target wheel packages/*.whl"]);
    test_raft(&at.join("wheel/bin/tribunal"));
    assert!(
        at.join("wheel/share/doc/tribunal/docs/reference/targets.md").exists(),
        "the wheel lacks the documentation"
    );
}

/// A processor that is not this machine's: its name, Debian's name of it, and its number in the header of a
/// program.
const FOREIGN: (&str, &str, u8) =
    if cfg!(target_arch = "x86_64") { ("aarch64", "arm64", 183) } else { ("x86_64", "amd64", 62) };

/// A header is all that the packages need of the program: its completions and manual pages come from another
/// build.
#[test]
#[ignore = "real: needs python3 and dpkg"]
fn a_program_for_another_processor_is_packed_without_running_it() {
    let place = TempDir::new().expect("there is a temporary directory");
    let at = place.path();
    let (name, debian, number) = FOREIGN;
    let mut program = b"\x7fELF\x02\x01".to_vec();
    program.resize(64, 0);
    program[18] = number;
    std::fs::write(at.join("tribunal"), &program).expect("it can be written");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/package");
    let script = script.to_str().expect("it is text");
    for packages in ["packages", "again"] {
        run(at, &[script, "--program", "tribunal", "--native", env!("CARGO_BIN_EXE_tribunal"), packages]);
    }
    run(at, &["diff", "-r", "packages", "again"]);
    let listed = run(at, &["ls", "packages"]);
    for ending in [
        format!("_{debian}.deb"),
        format!("-{name}-linux.tar.gz"),
        format!("-py3-none-manylinux2014_{name}.manylinux_2_17_{name}.musllinux_1_1_{name}.whl"),
    ] {
        assert!(listed.lines().any(|package| package.ends_with(&ending)), "no {ending} in {listed}");
    }
    assert!(listed.contains("tribunal_harness-"), "`tribunal` is the name of another wheel: {listed}");
    let refused = Command::new(script).args(["--program", "/bin/sh", "dynamic"]).current_dir(at).result();
    assert!(refused.err.contains("is linked dynamically"), "{}", refused.transcript());
    let architecture = run(at, &["sh", "-c", "dpkg-deb -f packages/*.deb Architecture"]);
    assert_eq!(architecture.trim(), debian);
    run(at, &["sh", "-c", "dpkg-deb -x packages/*.deb deb"]);
    assert_eq!(std::fs::read(at.join("deb/usr/bin/tribunal")).expect("it is there"), program);
    assert!(at.join("deb/usr/share/man/man1/tribunal-test.1.gz").exists(), "the manual pages are missing");
}
