//! The commands of the two pages on findings in `targets/systems/examples` give the results that they state.

use crate::test_program::{ProgramResult, tribunal};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const KNOWN: &str = include_str!("../../../targets/systems/examples/FINDINGS.md");
const NEW: &str = include_str!("../../../targets/systems/examples/NEW-FINDINGS.md");

/// Returns the lines of all code blocks of a page that have this label.
fn lines_of(page: &'static str, label: &str) -> Vec<&'static str> {
    let blocks = page.split("```sh ").skip(1);
    let blocks = blocks.filter_map(|rest| rest.strip_prefix(label)?.strip_prefix('\n')?.split("```").next());
    blocks.flat_map(str::lines).collect()
}

/// Returns the directory in which commands run. It stands for the top of the repository.
fn home() -> &'static Path {
    let home = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let _exists = symlink(concat!(env!("CARGO_MANIFEST_DIR"), "/../targets"), home.join("targets"));
    home
}

/// Installs the systems of a page once, in a directory that is named after one of their programs. Returns the
/// `PATH` with them.
fn install(page: &'static str, program: &str) -> String {
    let prefix = format!("./for-{program}");
    let programs = home().join(&prefix).join("bin");
    let mark = home().join(&prefix).join("installed");
    let lock = std::fs::File::create(home().join(format!("{prefix}.lock"))).expect("the directory is ours");
    lock.lock().expect("it can be locked");
    for line in lines_of(page, "install").into_iter().filter(|_| !mark.exists()) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &line.replace("./systems", &prefix)]).current_dir(home());
        assert!(shell.status().is_ok_and(|status| status.success()), "{line}");
    }
    std::fs::write(mark, "").expect("the directory is ours");
    format!("{}:{}", programs.display(), std::env::var("PATH").expect("there is a PATH"))
}

/// Runs a command with this `PATH`, and expects the result in its comment.
fn run_documented(line: &'static str, path: &str) {
    let store = TempDir::new().expect("there is a temporary directory");
    let (command, expected) = line.split_once('#').expect("the expected result is in a comment");
    let words = |(index, part): (usize, &'static str)| {
        if index % 2 == 0 { part.split_whitespace().collect() } else { vec![part] }
    };
    let args: Vec<&str> = command.split('"').enumerate().flat_map(words).skip(1).collect();
    let run = || {
        let output = tribunal(&args, store.path()).env("PATH", path).current_dir(home()).output();
        ProgramResult::of(output.expect("the program starts"))
    };
    // On a busy machine, two requests to an API seldom overlap, so the test waits for a run in which they do.
    let repetitions = if line.contains("/apis/") && expected.contains("INVALID") { 20 } else { 0 };
    let ended =
        (0..repetitions).map(|_| run()).find(|it| !matches!(it.code, Some(0 | 2))).unwrap_or_else(run);

    let (code, anomaly) = match expected.trim().split_once(": ") {
        Some(("INVALID", anomaly)) => (1, anomaly),
        _ if args[0] == "sweep" => (0, " 0 invalid"),
        _ => (0, "VALID"),
    };
    assert_eq!(ended.code, Some(code), "{line}: {}", ended.transcript());
    assert!(ended.out.contains(anomaly), "{line}: {}", ended.transcript());
}

/// Makes each of some lines a test, so that an interrupted soak tier resumes with the next. The names are in
/// the order of the lines.
macro_rules! documented {
    ($module:ident, $lines:expr, $path:expr, [$($name:ident)*]) => {
        mod $module {
            use super::*;

            const NAMES: &[&str] = &[$(stringify!($name)),*];

            #[test]
            fn each_command_has_a_test() {
                assert_eq!($lines.len(), NAMES.len());
            }

            $(
                #[test]
                #[ignore = "soak: runs a real system"]
                fn $name() {
                    let place = NAMES.iter().position(|it| *it == stringify!($name)).unwrap();
                    run_documented($lines[place], &$path);
                }
            )*
        }
    };
}

documented!(debian, lines_of(KNOWN, "findings"), std::env::var("PATH").unwrap(), [
    soak_redis_1 soak_redis_2 soak_redis_3 soak_etcd_1 soak_etcd_2 soak_etcd_3 soak_etcd_4 soak_etcd_5
    soak_etcd_6 soak_etcd_7 soak_nats_1 soak_nats_2 soak_nats_3 soak_nats_4 soak_galera_1 soak_galera_2
    soak_consul_1 soak_consul_2 soak_zookeeper_1 soak_zookeeper_2 soak_zookeeper_3 soak_zookeeper_4
    soak_zookeeper_5 soak_zookeeper_6 soak_postgres_1 soak_postgres_2 soak_postgres_3 soak_postgres_4
    soak_postgres_5
]);

documented!(conda_forge, lines_of(KNOWN, "conda-forge"), install(KNOWN, "spark-class"), [
    soak_mongodb_1 soak_mongodb_2 soak_rabbitmq_1 soak_rabbitmq_2 soak_seaweedfs_1 soak_seaweedfs_2
    soak_spark_1 soak_spark_2
]);

documented!(new_findings, lines_of(NEW, "examples"), install(NEW, "omnipaxos-node"), [
    soak_postgres_1 soak_postgres_2 soak_postgres_3 soak_postgres_4 soak_sql_1 soak_sql_2 soak_redis_1
    soak_redis_2 soak_redis_3 soak_redis_4 soak_omnipaxos_1 soak_omnipaxos_2 soak_ovsdb_1 soak_ovsdb_2 soak_ovsdb_3 soak_ovsdb_4
    soak_pysyncobj_1 soak_pysyncobj_2 soak_pysyncobj_3 soak_pysyncobj_4 soak_rabbitmq_1 soak_rabbitmq_2
    soak_bitronix_1 soak_bitronix_2 soak_gitea_1 soak_gitea_2 soak_chroma_1 soak_chroma_2
]);
