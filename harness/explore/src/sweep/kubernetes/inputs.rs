//! What the tests of a sweep need in a pod: files, passwords, rights and memory.

use super::{pod, unsent};
use crate::sweep::plan::Specs;
use cluster::HarnessError;
use runner::backends::Properties;
use runner::spec::{Target, TestSpec, compose, passwords, programs, setup};
use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::{Path, PathBuf};
use systems::SystemSpec;

/// The directories that a pod needs from its image. A directory that is sent must not hide any of them.
const OF_IMAGE: [&str; 12] = [
    "/bin",
    "/dev",
    "/etc",
    "/lib",
    "/lib64",
    "/proc",
    "/sbin",
    "/sys",
    "/usr/bin",
    "/usr/lib",
    "/usr/local/bin",
    pod::DIRECTORY,
];

/// The privileges of a pod. Each variant includes the earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rights {
    #[default]
    None,
    /// The pod may run programs in virtual time. That needs system calls which the default seccomp profile
    /// forbids.
    Tracing,
    Namespaces,
}

/// What the tests of a sweep need in a pod. Files have the same paths there as here, so that the commands of
/// runs hold here, too.
#[derive(Debug, Default)]
pub struct Inputs {
    /// The files, links and empty directories to send.
    pub files: BTreeSet<PathBuf>,
    /// The directories for them, of which none contains another.
    pub directories: Vec<PathBuf>,
    pub working_directory: PathBuf,
    /// Sentences that name the files beside a definition that are not sent.
    pub remarks: BTreeSet<String>,
    /// The directories of the definitions.
    homes: BTreeSet<PathBuf>,
    /// The passwords, by the environment variables from which a test takes them.
    pub passwords: BTreeMap<String, String>,
    pub rights: Rights,
    /// The memory for each test that runs at a time.
    pub memory_mib: u64,
}

impl Inputs {
    /// Collects the needs of these tests. `store` is the directory for runs, which is not sent.
    ///
    /// # Errors
    /// If a test cannot run in a pod, or one of its files cannot be read.
    pub fn of(specs: &Specs, store: &Path) -> Result<Inputs, HarnessError> {
        let mut inputs = Inputs::default();
        for spec in specs.values() {
            inputs.add(spec.clone()?, store)?;
        }
        inputs.remarks =
            inputs.homes.iter().flat_map(|home| unsent::remarks(home, &inputs.files, store)).collect();

        // Keep only the outermost directories.
        let mut directories = std::mem::take(&mut inputs.directories);
        directories.sort();
        directories.dedup_by(|inner, outer| inner.starts_with(outer));
        // Every pod has an empty /tmp.
        directories.retain(|directory| !directory.starts_with("/tmp"));
        if let Some(directory) = directories
            .iter()
            .find(|directory| OF_IMAGE.iter().any(|needed| Path::new(needed).starts_with(directory)))
        {
            let why = "it would hide the files that their image has there";
            let error = HarnessError::new(format!("send {} to pods", directory.display()), why);
            return Err(error.advise(
                "Put the definition and the other files of the tests into a directory of their own.",
            ));
        }
        let working_directory = if inputs.files.is_empty() {
            PathBuf::from("/tmp")
        } else {
            env::current_dir().map_err(|error| HarnessError::new("find the working directory", error))?
        };
        if let Some(path) =
            directories.iter().chain([&working_directory]).find(|path| path.to_str().is_none())
        {
            return Err(HarnessError::new(
                format!("send {} to pods", path.display()),
                "its path is not UTF-8",
            ));
        }
        Ok(Inputs { directories, working_directory, ..inputs })
    }

    fn add(&mut self, mut spec: TestSpec, store: &Path) -> Result<(), HarnessError> {
        if spec.on.properties().uses_infrastructure || compose::is_project(&spec.system) {
            let why = "pods have no container engine, and would share the hosts of --on ssh";
            return Err(HarnessError::new(
                format!("test {} in pods with --on {}", spec.system, spec.on.name()),
                why,
            )
            .advise(
                "Put the system's programs into the image of --kubernetes, and use --on netns, local or vm.",
            ));
        }
        if passwords::hide_in_command(&spec.command) != spec.command {
            let error = HarnessError::new("send the command after -- to pods", "it has a password");
            return Err(error.advise(
                "Let it read an environment variable, which --pod FILE sets from a Secret of yours.",
            ));
        }

        if let SystemSpec::Defined(definition) = setup::system(&spec)? {
            let files = vm::files_of_definition(&definition, store).map_err(|error| HarnessError {
                doing: format!("send the files of {} to pods", spec.system),
                ..error
            })?;
            self.directories.extend(files.iter().filter_map(|file| Some(file.parent()?.to_owned())));
            self.files.extend(files);
            if let Some(home) = &definition.home {
                self.homes.insert(home.clone());
            }
        }

        // A link to a file leads to where its directory is sent.
        let mut files: Vec<_> = spec.files().into_iter().map(|(file, _)| file.clone()).collect();
        if systems::names_file(&spec.system) {
            files.push(PathBuf::from(&spec.system));
        }
        for file in files {
            let real = file
                .canonicalize()
                .map_err(|error| HarnessError::new(format!("read {}", file.display()), error))?;
            if real.is_file() {
                if let Some(directory) = real.parent() {
                    self.directories.push(directory.to_owned());
                }
                self.files.insert(real);
            }
        }

        for (variable, password) in passwords::variables(&spec) {
            if *self.passwords.entry(variable.clone()).or_insert_with(|| password.clone()) != password {
                let why = format!("its tests have different passwords, but a pod has only one {variable}");
                return Err(HarnessError::new("run these combinations in pods", why)
                    .advise("Split them into a sweep for each."));
            }
        }

        // Only the system says which simulator `--on sim` means.
        spec.on = spec.on.for_system_named(&spec.system);
        self.rights = self.rights.max(rights(&spec));
        self.memory_mib = self.memory_mib.max(memory_mib(spec.on.properties()));
        Ok(())
    }
}

/// Returns what a pod must be allowed to do for a test.
fn rights(spec: &TestSpec) -> Rights {
    // The pod chooses the target then, and gets the rights for the best one.
    let is_open = spec.on == Target::Auto;
    let Properties { is_simulated, needs_namespaces, .. } = spec.on.properties();

    if programs::is_program(&spec.system) && (is_simulated || is_open) {
        Rights::Tracing
    } else if needs_namespaces || is_open {
        Rights::Namespaces
    } else {
        Rights::None
    }
}

/// Returns the memory that a pod requests for a test on such a target, in MiB.
fn memory_mib(target: Properties) -> u64 {
    match target {
        Properties { has_copies: true, .. } => 4096,
        Properties { is_simulated: true, .. } => 256,
        _ => 1024,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runner::spec::VmOptions;

    #[test]
    fn a_pod_gets_only_the_rights_and_the_memory_that_its_target_needs() {
        for (on, expected) in [
            (Target::sim(), (Rights::None, 256)),
            (Target::Local, (Rights::None, 1024)),
            (Target::Netns, (Rights::Namespaces, 1024)),
            (Target::Auto, (Rights::Namespaces, 1024)),
            (Target::Vm(VmOptions::default()), (Rights::None, 4096)),
        ] {
            let spec = TestSpec { on, ..TestSpec::new("raft") };
            assert_eq!((rights(&spec), memory_mib(spec.on.properties())), expected, "{}", spec.on.name());
        }
    }
}
