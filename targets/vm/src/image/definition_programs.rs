//! The programs and files that the texts of a definition name: copies them into a virtual machine.
//!
//! A definition does not list its files, so they are inferred from the words of its commands, environment
//! variables and file templates. Each program that is found is added with its Debian package (`packages.rs`)
//! or its installation (`installations.rs`). For a script, the search continues with its interpreter and, for
//! a shell script, with the programs that it starts. A missing program is an error only if it is the first
//! word of a command.

use crate::image::definition_directory::ProjectFiles;
use crate::image::definition_texts::{commands, fill_in, words};
use crate::image::initramfs::Initramfs;
use crate::image::installations::Installations;
use crate::image::packages::Packages;
use crate::image::programs;
use crate::image::shared_directories::is_shared;
use crate::image::shell_scripts::{shell_script, started_programs};
use cluster::HarnessError;
use std::path::{Path, PathBuf};
use systems::Definition;

/// Adds the programs of a system with what they need. `project` has the files of its definition, and `store`
/// is the directory with recorded runs.
///
/// # Errors
/// If a program is missing on this host, or a file cannot be read.
pub fn add_programs(
    image: &mut Initramfs,
    definition: &Definition,
    store: &Path,
    project: &ProjectFiles,
) -> Result<(), HarnessError> {
    let packages = Packages::installed();
    let mut installations = Installations::new(definition.home.as_deref(), store);
    if let Some(home) = &definition.home {
        installations.count_project(home, project.size, !is_shared(home));
    }
    for command in commands(definition) {
        add_command(image, &command, definition, &packages, &mut installations)?;
    }
    let processes = definition.processes.iter();
    for text in processes.flat_map(|process| process.files.values().chain(process.env.values())) {
        add_named_files(image, &fill_in(text, definition), &packages, &mut installations)?;
    }
    installations.add_launchers(image);
    // Scripts may start any binary of the project, so all of these binaries get their shared libraries.
    let others: Vec<PathBuf> =
        project.programs().filter(|file| !installations.contain(file)).cloned().collect();
    programs::add_libraries(image, &others)
}

/// Adds the programs that a command names: the first word, those that a shell would start, and those with a
/// path.
fn add_command(
    image: &mut Initramfs,
    command: &[String],
    definition: &Definition,
    packages: &Packages,
    installations: &mut Installations,
) -> Result<(), HarnessError> {
    let texts: Vec<String> = command.iter().map(|text| fill_in(text, definition)).collect();
    // The candidates are paths, arguments that are a single word, and programs that a shell would start.
    let names = texts.iter().flat_map(|text| {
        let paths = words(text).filter(move |word| word.contains('/') || word == text);
        paths.chain(started_programs(text)).filter(|word| !word.contains('\0'))
    });
    for (index, word) in names.enumerate() {
        let name = match &definition.home {
            Some(home) if word.contains('/') => home.join(word).display().to_string(),
            _ => word.to_owned(),
        };
        let is_program = index == 0 && texts[0] == *word;
        // A path with `..` may not work in the machine, where the definition's directory has other parents.
        let leads_up = Path::new(word).iter().any(|part| part == "..");
        match programs::find(&name) {
            Some(program) if is_program && (image.is_replaced(&program) || leads_up) => {
                let why = format!("the machine would not find {} by this path", program.display());
                return Err(refusal(definition, why).advise("Put it into the directory of the definition."));
            }
            Some(program) => add_program(image, &program, packages, installations)?,
            None if is_program => {
                let why = format!("there is no executable program {name} on this host");
                return Err(refusal(definition, why).advise("Install it, or correct the definition."));
            }
            None => {}
        }
    }
    for text in &texts {
        packages.add_basic_programs(image, text)?;
        add_named_files(image, text, packages, installations)?;
    }
    Ok(())
}

fn refusal(definition: &Definition, why: String) -> HarnessError {
    HarnessError::new(format!("copy the programs of {} into the virtual machine", definition.name), why)
}

/// Returns the program that a script starts as `$(dirname "$0")/NAME`. Shared directories do not count: in
/// /usr/bin, the last name of any path may be that of a program.
fn program_beside(script: &Path, name: &str) -> Option<PathBuf> {
    let folder = script.parent().filter(|folder| !is_shared(folder))?;
    let file = folder.join(Path::new(name).file_name()?);
    if programs::is_executable(&file) { Some(file) } else { None }
}

/// Adds a program with its package or installation. The interpreter of a script and the programs that a shell
/// script starts are added in the same way.
fn add_program(
    image: &mut Initramfs,
    program: &Path,
    packages: &Packages,
    installations: &mut Installations,
) -> Result<(), HarnessError> {
    let Some(program) = installations.add(image, program, packages)? else { return Ok(()) };
    packages.add(image, &program)?;
    let script = shell_script(&program).unwrap_or_default();
    packages.add_basic_programs(image, &script)?;

    let started = started_programs(&script).into_iter();
    let started = started.filter_map(|name| programs::find(name).or_else(|| program_beside(&program, name)));
    for program in programs::interpreters(&program)?.into_iter().chain(started) {
        add_program(image, &program, packages, installations)?;
    }
    Ok(())
}

/// Adds programs, files and directories with an absolute path in a text, with their packages.
fn add_named_files(
    image: &mut Initramfs,
    text: &str,
    packages: &Packages,
    installations: &mut Installations,
) -> Result<(), HarnessError> {
    let paths = words(text).filter(|word| word.starts_with('/')).map(Path::new);
    // Top-level directories such as `/usr` are skipped. Of a pattern such as `/usr/lib/postgresql/*/bin`, the
    // part before the wildcard is added.
    for path in paths.filter(|path| path.components().count() > 2 && path.exists()) {
        if programs::is_executable(path) {
            add_program(image, path, packages, installations)?;
            continue;
        }
        let real = image.add_path(path).map_err(|error| programs::copy_error(path, error))?;
        packages.add(image, path)?;
        if real.is_dir() {
            installations.add_named(image, &real, packages)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;
    use tempfile::TempDir;

    /// Returns two empty directories, and their paths without links.
    fn two_folders() -> ([TempDir; 2], [PathBuf; 2]) {
        let folders = [TempDir::new().unwrap(), TempDir::new().unwrap()];
        let paths = folders.each_ref().map(|folder| folder.path().canonicalize().unwrap());
        (folders, paths)
    }

    /// Creates a program that is a script with this text.
    fn write_program(path: &Path, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }

    /// Returns a definition in the directory `home` that starts nodes by this command.
    fn definition(home: &Path, start: &str) -> Definition {
        let text = format!(
            "name = \"kv\"\n[settings]\nversion = 3\n[[process]]\nname = \"kv\"\nstart = {start}\n\
             ports = {{ client = 7000 }}\n[client]\ncommand = [\"sh\"]\n[guarantees]\nregister = \"linearizable\""
        );
        Definition::parse(&text, Some(home.to_owned())).unwrap()
    }

    /// Returns a directory with the files of a machine for a definition in `home` that starts nodes by this
    /// command.
    fn machine(home: &Path, start: &str) -> TempDir {
        let definition = definition(home, start);
        let mut image = Initramfs::default();
        let project = ProjectFiles::of_definition(&definition, Path::new(""), true).unwrap();
        project.add_to(&mut image).unwrap();
        add_programs(&mut image, &definition, Path::new(""), &project).unwrap();
        image.unpacked()
    }

    /// Creates a program with this name beside a definition. Returns whether the machine has the program's
    /// interpreter, which is elsewhere, if nodes are started by this command.
    fn is_found(program: &str, start: &str) -> bool {
        let (_folders, [home, other]) = two_folders();
        let interpreter = other.join("interpreter");
        write_program(&interpreter, "#!/bin/sh\n");
        write_program(&home.join(program), &format!("#!{}\n", interpreter.display()));
        machine(&home, start).path().join(interpreter.strip_prefix("/").unwrap()).exists()
    }

    #[test]
    fn programs_are_found_by_the_variables_of_a_definition() {
        assert!(is_found("server", r#"["{{ home }}/server"]"#));
        assert!(is_found("kv-3/server", r#"["./kv-{{ settings.version }}/server"]"#));
        assert!(!is_found("server", r#"["sh", "{{ dir }}/server"]"#));
    }

    #[test]
    fn programs_that_the_machine_would_not_find_are_refused_with_advice() {
        let folders = [TempDir::new().unwrap(), TempDir::new_in("/dev/shm").unwrap()];
        let [home, other] = [0, 1].map(|folder| folders[folder].path().canonicalize().unwrap());
        write_program(&other.join("server"), "#!/bin/sh\n");
        let refused = |start: String| {
            let mut image = Initramfs::default();
            let project = ProjectFiles::default();
            let added = add_programs(&mut image, &definition(&home, &start), Path::new(""), &project);
            added.unwrap_err().to_string()
        };
        write_program(&home.join("kv"), "#!/bin/sh\n");
        let above = format!("../{}/kv", home.file_name().unwrap().to_str().unwrap());
        for program in [other.join("server").to_str().unwrap(), &above] {
            let unreachable = refused(format!("[{program:?}]"));
            assert!(unreachable.contains("Put it into the directory of the definition"), "{unreachable}");
        }
        let missing = refused(r#"["./server"]"#.to_owned());
        assert!(missing.contains(home.join("./server").to_str().unwrap()), "{missing}");
    }

    #[test]
    fn names_of_programs_may_have_spaces() {
        assert!(is_found("my server", r#"["./my server"]"#));
        assert!(is_found("müller/server", r#"["sh", "-c", "exec müller/server --quiet"]"#));
    }

    #[test]
    fn files_that_an_environment_variable_names_are_copied() {
        let (_folders, [home, other]) = two_folders();
        let library = other.join("faketime.so");
        fs::write(&library, "").unwrap();
        let start = format!("[\"sh\"]\nenv = {{ LD_PRELOAD = \"{}\" }}", library.display());
        assert!(machine(&home, &start).path().join(library.strip_prefix("/").unwrap()).exists());
    }

    #[test]
    fn programs_that_an_environment_variable_names_come_with_what_they_need() {
        let (_folders, [home, other]) = two_folders();
        write_program(&other.join("interpreter"), "#!/bin/sh\n");
        write_program(&other.join("tool"), &format!("#!{}/interpreter\n", other.display()));
        let start = format!("[\"sh\"]\nenv = {{ TOOL = \"{}/tool\" }}", other.display());
        let machine = machine(&home, &start);
        let other = machine.path().join(other.strip_prefix("/").unwrap());
        assert!(other.join("tool").exists() && other.join("interpreter").exists());
    }

    #[test]
    fn a_directory_with_data_of_this_host_is_empty() {
        let (_folders, [home, other]) = two_folders();
        write_program(&other.join("data/log"), "");
        let machine = machine(&home, &format!(r#"["sh", "-c", "exec kv --data {}/data"]"#, other.display()));
        let data = machine.path().join(other.strip_prefix("/").unwrap()).join("data");
        assert!(data.is_dir() && !data.join("log").exists());
    }

    #[test]
    fn programs_that_only_scripts_start_have_their_libraries() {
        let folder = TempDir::new().unwrap();
        let home = folder.path().canonicalize().unwrap();
        fs::copy("/bin/ls", home.join("tool")).unwrap();
        let machine = machine(&home, r#"["sh"]"#);
        let libraries = Command::new("ldd").arg("/bin/ls").output().unwrap().stdout;
        let libraries = String::from_utf8(libraries).unwrap();
        for library in libraries.split_whitespace().filter(|word| word.starts_with('/')) {
            let real = Path::new(library).canonicalize().unwrap();
            assert!(machine.path().join(real.strip_prefix("/").unwrap()).exists(), "{library}");
        }
    }

    #[test]
    fn a_script_of_the_project_counts_as_a_command() {
        let (_folders, [home, other]) = two_folders();
        write_program(&other.join("server"), "#!/bin/sh\n");
        write_program(&other.join("unused"), "#!/bin/sh\n");
        let text = format!("#!/bin/sh\n# {0}/unused\nprintf '{{%s}}'\nexec {0}/server\n", other.display());
        write_program(&home.join("run"), &text);
        let machine = machine(&home, r#"["./run"]"#);
        let other = machine.path().join(other.strip_prefix("/").unwrap());
        assert!(other.join("server").exists() && !other.join("unused").exists());
    }

    #[test]
    #[ignore = "soak: needs MariaDB"]
    fn soak_galera_has_the_programs_for_state_transfers() {
        let script = programs::find("wsrep_sst_rsync").expect("MariaDB is installed");
        let galera = systems::shipped_definitions().find(|definition| definition.name == "galera").unwrap();
        let mut image = Initramfs::default();
        add_programs(&mut image, &galera, Path::new(""), &ProjectFiles::default()).unwrap();
        let mut needed = Initramfs::default();
        let others = ["rsync", "my_print_defaults", "ps", "sed"].map(|name| programs::find(name).unwrap());
        for program in others.iter().chain([&script]) {
            drop(needed.add_path(program).unwrap());
        }
        needed.remove_all_of(&image);
        assert_eq!(needed.sizes().into_keys().next(), None);
    }

    #[test]
    fn programs_that_a_script_starts_are_copied_but_not_those_that_it_mentions() {
        let (_folders, [home, other]) = two_folders();
        write_program(&other.join("server"), "#!/bin/sh\n");
        write_program(&other.join("unused"), "#!/bin/sh\n");
        let text = format!("#!/bin/sh\necho {0}/unused\nSERVER={0}/server\nexec $SERVER\n", other.display());
        write_program(&other.join("start"), &text);
        write_program(&other.join("run"), "#!/bin/sh\nexec \"$(dirname \"$0\")/start\"\n");
        let command = format!(r#"["sh", "-c", "echo starting perl; exec {}/run"]"#, other.display());
        let machine = machine(&home, &command);
        let exists = |path: &Path| machine.path().join(path.strip_prefix("/").unwrap()).exists();
        assert!(exists(&other.join("server")) && !exists(&other.join("unused")));
        assert!(programs::find("perl").is_none_or(|perl| !exists(&perl)));
    }
}
