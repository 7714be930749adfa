//! Puts a run from a pod into the directory of its sweep.
//!
//! Replaying a run starts the programs that its files name, and these files come from a pod. So the run gets
//! this machine's *seal*, which allows a replay without a question, only if it starts the same programs as
//! the test that the user has requested.

use super::messages;
use runner::spec::{Setting, Target, TestSpec, passwords, setup, swarm};
use runner::store::run_directory::{DEFINITION_FILE, RunDirectory, TestFile};
use runner::store::seal;
use serde_json::json;
use std::fs::{self, File};
use std::io;
use std::path::{Component, Path, PathBuf};
use systems::SystemSpec;

/// Unpacks the store of a test, and returns the directory of its run, which the pod has called `run`. `spec`
/// is the test that the pod was to run, with its store here.
///
/// # Errors
/// If the archive is invalid, lacks the run, or cannot be written.
pub fn keep(archive: File, run: &Path, spec: &TestSpec) -> io::Result<PathBuf> {
    // An earlier attempt may have been killed.
    let _ = fs::remove_dir_all(&spec.store);
    fs::create_dir_all(&spec.store)?;
    messages::unpack(archive, &spec.store)?;
    // The last two components are the path of the run in its store, such as
    // raft-register/20260314T092653.589.
    let names: Vec<Component<'_>> = run.components().rev().take(2).collect();
    let path = spec.store.join(names.iter().rev().collect::<PathBuf>());
    if !path.canonicalize()?.starts_with(spec.store.canonicalize()?) {
        return Err(io::Error::other(format!("{} is not in the store of its test", run.display())));
    }
    // If test.json were a symbolic link, writing the seal would change another file.
    let is_plain = path.join("test.json").symlink_metadata().is_ok_and(|file| file.is_file());
    let directory = RunDirectory { path };
    let definition = fs::read_to_string(directory.path.join(DEFINITION_FILE)).unwrap_or_default();
    let test = directory.read_test_file().ok().flatten();
    if let Some(test) = test.filter(|test| is_plain && starts_the_same(test, &definition, spec)) {
        let seal = Some(seal::seal_of_run(&directory.path, &test.reproduce, &definition));
        directory.write_test_file(&TestFile { seal, ..test }).map_err(io::Error::other)?;
    }
    Ok(directory.path)
}

/// Returns whether a run starts only the programs that the user has requested, so that it can be repeated
/// here without a question.
fn starts_the_same(test: &TestFile, definition: &str, requested: &TestSpec) -> bool {
    let (Some(recorded), Ok(system)) = (test.spec(), setup::system(requested)) else { return false };
    let drawn = swarm::draw(requested.clone(), &system, requested.seed.unwrap_or_default());
    let source = if let SystemSpec::Defined(defined) = &system { &defined.source[..] } else { "" };
    let source = runner::spec::secrets::Secrets::of(requested, &system).hidden_in_definition(source);

    let is_same_system = recorded.system == drawn.system
        || Path::new(&drawn.system).canonicalize().is_ok_and(|file| file == Path::new(&recorded.system));
    let is_chosen_by_pod = drawn.on == Target::Auto && !recorded.on.properties().uses_infrastructure;

    is_same_system
        && definition == source
        && recorded.command == passwords::hide(&drawn.command)
        && are_among(&recorded.set, &drawn.set)
        && are_among(&recorded.client_option, &drawn.client_option)
        && recorded.on.engine() == drawn.on.engine()
        && (recorded.on.name() == drawn.on.name() || is_chosen_by_pod)
}

fn are_among(some: &[Setting], all: &[Setting]) -> bool {
    // Their serialisation hides passwords, which a recorded run lacks.
    some.iter().all(|one| all.iter().any(|other| json!(other) == json!(one)))
}
