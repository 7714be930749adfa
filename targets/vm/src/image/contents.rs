//! Collects what a test needs in its virtual machine: this program, the system under test, and the files of
//! the test.
//!
//! The files are split in two ([`Contents`]), so that all tests of a system can start from one saved machine.
//! The base is either a minimal Linux made of this host's files, or a container image. The directory of the
//! system's definition usually moves to `/system`.

use crate::guest::{GuestSetup, GuestTask, MODULES, PlannedStop, REQUEST, SETUP, STOP_TIME};
use crate::image::container_image::ContainerImage;
use crate::image::definition_directory::ProjectFiles;
use crate::image::definition_programs::add_programs;
use crate::image::initramfs::Initramfs;
use linux::portable_program::{self, PortableProgram};

use crate::image::packages::Packages;
use crate::image::programs::{self, SEARCH_PATH};
use crate::image::shared_directories::is_shared;
use crate::kernel::Kernel;
use cluster::HarnessError;
use history::Time;
use live::DockerOptions;
use serde::Serialize;
use std::path::{Path, PathBuf};
use systems::{Definition, SystemSpec};

/// The path of the program `tribunal` in a virtual machine.
pub const PROGRAM: &str = "/usr/bin/tribunal";
/// The home directory of the user `root` in a machine.
pub const HOME: &str = "/root";
/// The locale of all programs in a machine.
const LOCALE: &str = "/usr/lib/locale/C.utf8";
/// The directory of the system's definition.
const SYSTEM: &str = "/system";
/// The modules that virtual networks and disk faults need, as far as they are not part of the kernel.
const TEST_MODULES: &[&str] = &[
    "veth",
    "bridge",
    "nf_tables",
    "nft_meta_bridge",
    "nft_queue",
    "nfnetlink_queue",
    "af_packet",
    "fuse",
    "tcp_diag",
];
/// The modules for the port that receives the run directory.
const PORT_MODULES: &[&str] = &["virtio_pci", "virtio_console"];

/// The programs that a shell in a stopped machine offers, apart from those in the machine.
const SHELL_TOOLS: &str = "bash sh awk basename cat cmp cp cut date df diff dirname du env file find gdb grep head hexdump id \
    ip kill less ls lsof mkdir mv nft nsenter od pgrep ps pstree readlink rm sed sleep sort ss stat strace strings stty tail \
    tee top touch tr uniq vi wc which xargs xxd";

/// A test, as far as its virtual machine depends on it.
pub struct MachineSpec<'s> {
    /// The system under test.
    pub system: &'s SystemSpec,
    /// Its name, or the path of its definition on the host.
    pub name: &'s str,
    /// The program `tribunal`.
    pub program: &'s Path,
    /// The kernel; `None` for the one that `TRIBUNAL_KERNEL` names, or else the newest one in `/boot`.
    pub kernel: Option<&'s Path>,
    /// The container image that takes the place of the host's programs, with the engine that has it.
    pub image: Option<(&'s str, DockerOptions)>,
    /// The host's directory of runs, which the machine never gets.
    pub store: &'s Path,
    /// The files of the test, each with its path in the machine and on the host.
    pub files: Vec<(PathBuf, PathBuf)>,
    /// Returns the arguments of the program in the machine, given the name or path that the system has there.
    pub arguments: &'s dyn Fn(String) -> Vec<String>,
    /// The seed of the kernel's random numbers.
    pub seed: u64,
    /// The time from which the test continues with another seed, and this seed.
    pub branch: Option<(Time, u64)>,
}

/// The files of a virtual machine that runs a test.
#[derive(Debug)]
pub struct Contents {
    /// What all tests of a system have in common: this program, the system under test, and modules of the
    /// kernel.
    pub image: Initramfs,
    /// What belongs to this test: its arguments, and the files that they name.
    pub task: Initramfs,
    /// The container image of which `image` has files, if any. They are deleted with it.
    _container_image: Option<ContainerImage>,
}

/// Returns the files of a virtual machine that runs a test: this program, the system with the
/// programs that it needs or the container image of `--image`, and modules of `kernel`.
///
/// # Errors
/// If a program or file that the test needs is missing on this host.
pub fn collect(spec: &MachineSpec<'_>, kernel: &Kernel) -> Result<Contents, HarnessError> {
    let system = spec.system;
    let mut image = Initramfs::default();
    let mut task = Initramfs::default();
    // The project's files are listed first, so that a project that is too large fails before the slow
    // unpacking of a container image.
    let project = match system {
        SystemSpec::Defined(definition) => {
            ProjectFiles::of_definition(definition, spec.store, spec.image.is_none())?
        }
        SystemSpec::Protocol(_) => ProjectFiles::default(),
    };
    let container_image =
        spec.image.as_ref().map(|(name, engine)| ContainerImage::unpack(name, engine)).transpose()?;
    match &container_image {
        Some(container_image) => add_container_image(&mut image, container_image)?,
        None => add_base(&mut image, spec.program)?,
    }
    for (name, path) in &spec.files {
        task.add_copy(name, path);
    }
    let mut name = spec.name.to_owned();
    if let SystemSpec::Defined(definition) = system {
        name = match &container_image {
            Some(_) => add_definition_to_container(&mut image, definition, spec.name, &project)?,
            None => {
                let system = add_definition(&mut image, definition, spec.name, &project)?;
                add_programs(&mut image, definition, spec.store, &project)?;
                add_users(&mut image, definition);
                system
            }
        };
    }
    let modules = add_modules(&mut image, kernel, TEST_MODULES)?;
    let port_modules = add_modules(&mut image, kernel, PORT_MODULES)?;
    let port_modules = port_modules.into_iter().filter(|name| !modules.contains(name)).collect();
    add_json(&mut image, SETUP, &GuestSetup { modules, port_modules })?;

    let env = environment(container_image.as_ref());
    let request = GuestTask { args: (spec.arguments)(name), env, directory: "/".to_owned(), seed: spec.seed };
    add_json(&mut task, REQUEST, &request)?;
    set_stop(&mut task, PlannedStop::NEVER);
    Ok(Contents { image, task, _container_image: container_image })
}

/// Returns the environment variables of the test. Of two with the same name, the last one counts.
fn environment(container_image: Option<&ContainerImage>) -> Vec<(String, String)> {
    let usual = [("PATH", SEARCH_PATH), ("HOME", HOME), ("LANG", "C.UTF-8")];
    let mut env = usual.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    if let Some(container_image) = container_image {
        env.extend(container_image.env.clone());
    } else if let Ok(paths) = std::env::var("PYTHONPATH") {
        // Python reports these directories as its own, so they are in the machine.
        env.push(("PYTHONPATH".to_owned(), paths));
    }
    env
}

fn add_json(image: &mut Initramfs, path: &str, value: &impl Serialize) -> Result<(), HarnessError> {
    let text = serde_json::to_vec_pretty(value).map_err(|error| {
        let doing = "encode the task of the virtual machine as JSON; please report this bug";
        HarnessError::new(doing, error)
    })?;
    image.add_text(path, text);
    Ok(())
}

/// Writes the times at which the test stops into its task.
pub fn set_stop(task: &mut Initramfs, stop: PlannedStop) {
    task.add_text(STOP_TIME, stop.encode());
}

/// Returns the programs for a shell in a machine with these files, as far as they are installed on this host
/// and not in the machine.
///
/// # Errors
/// If a program cannot be read.
pub fn shell_tools(machine: &Initramfs) -> Result<Initramfs, HarnessError> {
    let mut image = machine.clone();
    let packages = Packages::installed();
    for program in SHELL_TOOLS.split_whitespace().filter_map(programs::find) {
        programs::add(&mut image, &program)?;
    }
    // gdb loads Python modules, so it needs its whole package.
    if let Some(debugger) = programs::find("gdb") {
        packages.add(&mut image, &debugger)?;
    }
    let terminal = std::env::var("TERM").unwrap_or_default();
    for folder in ["/etc/terminfo", "/lib/terminfo", "/usr/share/terminfo"] {
        let description = Path::new(folder).join(terminal.get(..1).unwrap_or("-")).join(&terminal);
        if description.is_file() {
            image.add_path(&description).map_err(|error| programs::copy_error(&description, error))?;
        }
    }
    image.remove_all_of(machine);
    Ok(image)
}

/// Adds the files of a container image, with this program.
fn add_container_image(machine: &mut Initramfs, image: &ContainerImage) -> Result<(), HarnessError> {
    let added = image.add_to(machine);
    added.map_err(|error| HarnessError::new("copy a container image into the virtual machine", error))?;
    add_directories(machine);
    machine.add_directory(portable_program::FOLDER, 0o755);
    let files = PortableProgram::read(&image.program).and_then(|program| program.files(PROGRAM));
    for (path, content) in files.map_err(|error| programs::copy_error(&image.program, error))? {
        machine.add_program(path, content);
    }
    add_shell(machine)
}

/// Adds the host's shell to a container image that has none. The shell is needed to remove the processes of a
/// node whose parent was killed.
fn add_shell(machine: &mut Initramfs) -> Result<(), HarnessError> {
    let path = Path::new("/bin/sh");
    let mut shell = Initramfs::default();
    programs::add(&mut shell, path)?;
    machine.add_missing(shell);
    // On most hosts `/bin` is a link, but in some images a directory.
    if machine.has_directory(Path::new("/bin")) {
        let real = path.canonicalize().map_err(|error| programs::copy_error(path, error))?;
        let mut link = Initramfs::default();
        link.add_link(path, &real);
        machine.add_missing(link);
    }
    Ok(())
}

/// Adds the directories and files that each system has.
fn add_directories(image: &mut Initramfs) {
    // A definition may be there, with files for nodes that run as other users.
    image.add_directory(HOME, 0o755);
    for path in ["/proc", "/sys", "/dev", "/run", "/tmp"] {
        image.add_directory(path, 0o755);
    }
    image.add_text("/etc/hosts", "127.0.0.1 localhost\n");
    image.add_text("/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files\n");
}

/// Adds a minimal Linux system with this program.
fn add_base(image: &mut Initramfs, program: &Path) -> Result<(), HarnessError> {
    add_directories(image);
    // On most hosts these are links to directories in /usr.
    for path in ["/bin", "/sbin", "/lib"] {
        let added = image.add_path(Path::new(path));
        added.map_err(|error| programs::copy_error(Path::new(path), error))?;
    }
    // Databases refuse an unknown locale. It is a part of the C library, or a directory.
    if Path::new(LOCALE).is_dir() {
        let files = ProjectFiles::find(&[PathBuf::from(LOCALE)], Path::new(""), false);
        let added = files.and_then(|files| files.add_to(image));
        added.map_err(|error| programs::copy_error(Path::new(LOCALE), error))?;
    }
    image.add_program(
        PROGRAM,
        portable_program::read_loaded_part(program).map_err(|error| programs::copy_error(program, error))?,
    );
    programs::add_dependencies(image, &[program.to_owned()])?;
    programs::add(image, Path::new("/bin/sh"))
}

fn add_modules(image: &mut Initramfs, kernel: &Kernel, names: &[&str]) -> Result<Vec<String>, HarnessError> {
    let mut added = Vec::new();
    for (name, content) in kernel.modules(names)? {
        image.add_text(Path::new(MODULES).join(&name), content);
        added.push(name);
    }
    Ok(added)
}

/// Adds the files of a definition to those of a container image. For the arguments and the result, see
/// [`add_definition`].
fn add_definition_to_container(
    image: &mut Initramfs,
    definition: &Definition,
    system: &str,
    project: &ProjectFiles,
) -> Result<String, HarnessError> {
    // The container may have a directory with the same path.
    let mut files = Initramfs::default();
    if let Some(home) = &definition.home {
        files.move_directory(home, Path::new(SYSTEM));
    }
    let in_machine = add_definition(&mut files, definition, system, project)?;
    image.add_missing(files);
    Ok(in_machine)
}

/// Adds the files of a definition. `system` is its name, or its path on the host. Returns its name or path in
/// the machine.
fn add_definition(
    image: &mut Initramfs,
    definition: &Definition,
    system: &str,
    project: &ProjectFiles,
) -> Result<String, HarnessError> {
    let Some(home) = &definition.home else { return Ok(system.to_owned()) };
    // A shared directory keeps its path, which other files may name, unless the machine has its own files
    // there.
    if !is_shared(home) || image.is_replaced(home) {
        image.move_directory(home, Path::new(SYSTEM));
    }
    if home.to_str().is_some_and(|path| definition.source.contains(path)) {
        image.link_moved_directory();
    }
    project.add_to(image).map_err(|error| programs::copy_error(home, error))?;
    // `home` is the directory of the file, to which the path may be a link.
    let file = Path::new(system).canonicalize();
    let file = file.map_err(|error| programs::copy_error(Path::new(system), error))?;
    image.add_copy(&file, &file);
    Ok(image.location(&file).display().to_string())
}

/// Adds the users of a system.
fn add_users(image: &mut Initramfs, definition: &Definition) {
    let mut passwd = "root:x:0:0:root:/root:/bin/sh\n".to_owned();
    let mut group = "root:x:0:\n".to_owned();
    let mut users: Vec<&str> =
        definition.processes.iter().filter_map(|process| process.user.as_deref()).collect();
    users.sort_unstable();
    users.dedup();
    for (user, id) in users.iter().filter(|user| **user != "root").zip(101..) {
        passwd += &format!("{user}:x:{id}:{id}::/tmp:/bin/sh\n");
        group += &format!("{user}:x:{id}:\n");
    }
    image.add_text("/etc/passwd", passwd);
    image.add_text("/etc/group", group);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;
    use tempfile::{NamedTempFile, TempDir};

    #[test]
    fn container_images_with_an_empty_directory_for_programs_get_a_shell() {
        let mut image = Initramfs::default();
        image.add_directory("/bin", 0o755);
        add_shell(&mut image).unwrap();
        let machine = image.unpacked();
        assert!(machine.path().join("bin/sh").is_symlink());
    }

    /// Returns the path in the machine of a definition in the directory `home`. `path` is the one in the
    /// command line.
    fn path_in_machine(home: &Path, path: &Path) -> PathBuf {
        let mut definition = systems::shipped_definitions().next().unwrap();
        definition.home = Some(home.to_owned());
        let mut image = Initramfs::default();
        let project = ProjectFiles::default();
        add_directories(&mut image);
        add_definition(&mut image, &definition, path.to_str().unwrap(), &project).unwrap().into()
    }

    #[test]
    fn a_link_to_a_definition_stands_for_the_file() {
        let folder = TempDir::new().unwrap();
        let home = folder.path().canonicalize().unwrap();
        fs::write(home.join("kv-2.toml"), "").unwrap();
        symlink("kv-2.toml", home.join("kv.toml")).unwrap();
        assert_eq!(path_in_machine(&home, &home.join("kv.toml")), Path::new("/system/kv-2.toml"));
    }

    #[test]
    fn a_shared_directory_has_its_own_path_unless_the_machine_has_its_own_files_there() {
        for (home, expected) in [("/tmp", "/tmp"), ("/dev/shm", "/system")] {
            let file = NamedTempFile::new_in(home).unwrap();
            let name = file.path().file_name().unwrap();
            assert_eq!(path_in_machine(Path::new(home), file.path()), Path::new(expected).join(name));
        }
    }
}
