//! Caches the initialised volumes of databases, so that the later runs of a search skip the initialisation,
//! which can take half of a run.
//!
//! Each database is started alone and stopped, with a fixed seed. Its volumes are then the same on any
//! machine, so a run behaves the same whether or not they came from the cache.

use crate::backends::nodes::program;
use linux::virtual_time::REVISION;
use linux::virtual_time::containers::{Container, FIRST_VOLUMES, Mount};
use live::{SimulatedProject, cached_files};
use serde_json::json;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{fs, io};
use xxhash_rust::xxh3::xxh3_64;

/// The official images of PostgreSQL, MySQL, MariaDB and MongoDB have this directory, for the scripts that
/// fill an empty volume.
const SCRIPTS: &str = "/docker-entrypoint-initdb.d";

/// Returns whether a container is a database whose first start depends on no other container.
pub fn is_database(container: &Container) -> bool {
    let mut volumes = Vec::new();
    for (mount, _) in container.mounts.values() {
        if let Mount::Volume(path, _) = mount {
            volumes.push(path);
        }
    }
    let has_private_volumes =
        !volumes.is_empty() && volumes.iter().all(|path| path.starts_with(&container.directory));
    container.has(SCRIPTS)
        && has_private_volumes
        && container.dependencies.is_empty()
        && container.hooks.is_empty()
        && !container.is_bystander
}

/// Lets a database begin with initialised volumes, unless it cannot start alone.
///
/// # Errors
/// If the cache cannot be used.
pub fn initialise(project: &SimulatedProject, container: &mut Container) -> io::Result<()> {
    // `sources` has the unpacked image, which the key names, and then the user's files, which it hashes.
    let bound = container.sources[1..].iter().map(|source| digest(source)).collect::<io::Result<Vec<_>>>()?;
    let key = json!([REVISION, container, container.sources[0].file_name(), bound]);
    let volumes = cached_files(&key, |to| start_alone(project, &container.name, to))?;

    // An empty entry of the cache means that the database cannot start alone.
    if fs::read_dir(&volumes)?.next().is_some() {
        container.mounts.insert(FIRST_VOLUMES.into(), (Mount::Bind(container.sources.len()), true));
        container.sources.push(volumes);
    }
    Ok(())
}

/// Starts and stops one service in a test of its own, and moves its volumes to `to`. Moves nothing if the
/// service cannot start alone.
fn start_alone(project: &SimulatedProject, service: &str, to: &Path) -> io::Result<()> {
    let plan = to.with_file_name("plan.json");
    let store = to.with_file_name("store");
    fs::write(&plan, r#"[["1s", "kill:terminate:all"]]"#)?;

    let mut test = Command::new(program::find().map_err(io::Error::other)?);
    let files = std::env::join_paths(project.files()).map_err(io::Error::other)?;
    test.arg("test").arg("--compose").arg(files).args(["--services", service]);
    test.arg("--plan").arg(plan).arg("--store").arg(&store);
    test.args("--on sim --seed 1 --time-limit 15s --no-heal --keep-data -- sleep 5".split(' '));
    test.env_remove("GITHUB_ACTIONS");

    // Without a repair, the verdict is unknown (exit code 2). After a signal, the cache must not record that
    // the database cannot start.
    match test.stdin(Stdio::null()).output()?.status.code() {
        Some(0 | 2) if fs::read_to_string(store.join("latest/history.jsonl"))?.contains("\"done\"") => {
            fs::rename(store.join("latest/nodes/n1/data"), to)
        }
        Some(1 | 255) => Ok(()),
        _ => Err(io::Error::other("its first start was interrupted")),
    }
}

/// Returns a digest of the names and the contents in a file or a directory.
fn digest(path: &Path) -> io::Result<u64> {
    if !path.symlink_metadata()?.is_dir() {
        return if path.is_file() { Ok(xxh3_64(&fs::read(path)?)) } else { Ok(0) };
    }
    // With XOR, the order of the entries does not matter.
    let mut all = 0;
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        all ^= xxh3_64(format!("{:?} {}", path.file_name(), digest(&path)?).as_bytes());
    }
    Ok(all)
}
