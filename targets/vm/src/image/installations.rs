//! Copies programs that no Debian package installed into the image of a virtual machine, with the files that
//! they load at run time. Examples are a Python of pyenv, conda or uv, node of nvm, and a JDK in `/opt`.
//!
//! * An *installation* is the directory tree that belongs to one such program: `PREFIX` for
//!   `PREFIX/bin/NAME`. It is copied without the parts that no running program needs. Python is asked for its
//!   module directories.
//! * A *shim* is a script of a version manager, such as `~/.pyenv/shims/python`, that chooses the real
//!   program. The real program is looked up on the host and copied instead.
//! * A *launcher* is a shell script in the image that starts the real program. It replaces a shim, or puts a
//!   program on the machine's `PATH`.
//! * The *project* is the directory with the definition of the system under test. It is copied elsewhere
//!   (`definition_directory.rs`), but shares one size limit with the installations.

use crate::image::contents::HOME;
use crate::image::initramfs::Initramfs;
use crate::image::packages::Packages;
use crate::image::programs;
use crate::image::python::{self, Python};
use crate::image::shared_directories::is_shared;
use crate::image::size_limit;
use cluster::HarnessError;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// `PREFIX` counts as an installation only if it has one of these directories beside `bin`.
const LIBRARY_DIRECTORIES: [&str; 6] = ["lib", "lib64", "libs", "libexec", "jre", "conf"];
/// Directories below these roots belong to programs. Directories elsewhere may hold data of this host, such
/// as the data of a service or a user.
const PROGRAM_ROOTS: [&str; 2] = ["/opt", "/usr"];
/// Parts of an installation that no program needs while it runs: C headers, documentation, the link-time
/// modules and sources of a JDK, and conda's downloads and other environments.
const UNUSED: [&str; 9] =
    ["include", "man", "share/doc", "share/info", "share/man", "jmods", "lib/src.zip", "pkgs", "envs"];

/// The installations whose files are in a virtual machine.
#[derive(Debug)]
pub struct Installations {
    /// The directory of the system's definition, in which its commands run.
    home: Option<PathBuf>,
    /// The same directory as `home`, if it is copied as a whole; `None` if only some of its files are copied.
    project: Option<PathBuf>,
    /// The directory with recorded runs.
    store: PathBuf,
    /// The programs that were added.
    added: BTreeSet<PathBuf>,
    /// The directories that were added.
    directories: BTreeSet<PathBuf>,
    /// The size in bytes of each added directory and of the project, for the size limit.
    sizes: BTreeMap<PathBuf, u64>,
    /// The launchers to write: the path of each script, and the program that it starts.
    launchers: BTreeMap<PathBuf, PathBuf>,
}

impl Installations {
    /// Creates an empty set. `home` is the directory of the system's definition, if it has one, and `store`
    /// is the directory with recorded runs. Both are skipped if they lie inside an installation.
    pub fn new(home: Option<&Path>, store: &Path) -> Installations {
        Installations {
            home: home.map(Path::to_owned),
            project: None,
            store: store.canonicalize().unwrap_or_default(),
            added: BTreeSet::new(),
            directories: BTreeSet::new(),
            sizes: BTreeMap::new(),
            launchers: BTreeMap::new(),
        }
    }

    /// Counts the project against the size limit. `size` is the number of bytes that are copied from its
    /// directory `home`, and `is_complete` is true if that directory is copied as a whole.
    pub fn count_project(&mut self, home: &Path, size: u64, is_complete: bool) {
        self.sizes.insert(home.to_owned(), size);
        self.project = if is_complete { Some(home.to_owned()) } else { None };
    }

    /// Returns whether a directory is already copied as a part of the project.
    fn is_in_project(&self, directory: &Path) -> bool {
        self.project.as_ref().is_some_and(|project| directory.starts_with(project))
    }

    /// Adds a program of the host to the image, with its libraries. If no package installed it, the other
    /// files of its installation are added, too. Returns the program that really runs, which differs from
    /// `program` if that is a shim. Returns `None` if `program` was added before.
    ///
    /// # Errors
    /// If a file cannot be read, or the installations are too large.
    pub fn add(
        &mut self,
        image: &mut Initramfs,
        program: &Path,
        packages: &Packages,
    ) -> Result<Option<PathBuf>, HarnessError> {
        if !self.added.insert(program.to_owned()) {
            return Ok(None);
        }

        // Find the program that really runs. A version manager chooses it by the working directory.
        let working_directory = self.home.as_deref().unwrap_or(Path::new("/"));
        let python = Python::query(program, working_directory);
        let started = match &python {
            Some(python) => Some(python.executable.clone()),
            None => shim_target(program, working_directory),
        };
        let started = match started {
            Some(other) if other.canonicalize().ok() != program.canonicalize().ok() => other,
            _ => program.to_owned(),
        };

        if started != program {
            self.launchers.insert(program.to_owned(), started.clone());
        }
        // A program outside the machine's `PATH` gets a launcher there. A symbolic link would not do: Python
        // finds its virtual environment, and many scripts their files, by the path that was started.
        if let Some(path) = programs::path_for_name(program) {
            self.launchers.insert(path, started.clone());
        }

        // Copy the program, and then the files that it loads at run time.
        programs::add(image, &started)?;
        if let Some(python) = &python {
            self.add_python(image, python)?;
        }
        let real = started.canonicalize().map_err(|error| programs::copy_error(&started, error))?;
        let directories = installation(&real);
        if !directories.is_empty() && !packages.own(&real) {
            for directory in &directories {
                if !self.is_in_project(directory) {
                    self.add_directory(image, directory, is_unused)?;
                }
            }
        }
        Ok(Some(started))
    }

    /// Adds the files of a directory that a definition names, if it belongs to a program and no package
    /// installed it.
    ///
    /// # Errors
    /// If a file cannot be read, or the installations are too large.
    pub fn add_named(
        &mut self,
        image: &mut Initramfs,
        directory: &Path,
        packages: &Packages,
    ) -> Result<(), HarnessError> {
        let is_added = self.is_in_project(directory) || self.contain(directory);
        if is_added || !belongs_to_program(directory) || packages.own(directory) {
            return Ok(());
        }
        self.add_directory(image, directory, |_, path| is_unused_anywhere(path))
    }

    /// Returns whether this file is in an added directory. If so, its shared libraries were added, too.
    pub fn contain(&self, file: &Path) -> bool {
        file.ancestors().any(|directory| self.directories.contains(directory))
    }

    /// Writes the launchers into the image. They overwrite shims, so call this after all programs were added.
    pub fn add_launchers(&self, image: &mut Initramfs) {
        for (path, program) in &self.launchers {
            let program = history::typed::shell_word(&image.location(program).display().to_string());
            image.add_program(path, format!("#!/bin/sh\nexec {program} \"$@\"\n"));
        }
    }

    /// Adds the module directories and other files that a Python interpreter has reported.
    fn add_python(&mut self, image: &mut Initramfs, python: &Python) -> Result<(), HarnessError> {
        for path in python.files.iter().filter(|path| path.is_absolute() && path.exists()) {
            // The scripts of a virtual environment contain its path on the host, so that path must also work
            // if the image has the directory at another path.
            if image.location(path) != *path {
                image.link_moved_directory();
            }
            // The project is copied elsewhere. Shared directories are never copied: `PYTHONPATH` may name the
            // user's whole home directory.
            if self.home.as_ref() != Some(path) && !is_shared(path) {
                self.add_directory(image, path, is_unused_by_python)?;
            }
        }
        // In the machine, Python looks for the user's site-packages below the machine's `HOME`.
        if let Some((directory, name)) = &python.user {
            let path = Path::new(HOME).join(".local").join(name);
            if path != *directory {
                image.add_link(&path, directory);
            }
        }
        Ok(())
    }

    /// Adds a directory tree or a single file, with the shared libraries of the binaries in it. An entry is
    /// left out if `is_unused(root of the tree, path of the entry)` returns true.
    fn add_directory(
        &mut self,
        image: &mut Initramfs,
        directory: &Path,
        is_unused: fn(&Path, &Path) -> bool,
    ) -> Result<(), HarnessError> {
        let root = image.add_path(directory).map_err(|error| programs::copy_error(directory, error))?;
        if root.is_file() {
            let is_program = programs::is_executable(&root);
            return if is_program { programs::add_dependencies(image, &[root]) } else { Ok(()) };
        }
        if !self.directories.insert(root.clone()) {
            return Ok(());
        }

        // List the files first, so that the size limit is checked before they are added.
        let mut tree = Tree::default();
        let home = self.home.as_deref();
        let store = &self.store;
        tree.read(&root, &|path: &Path| is_unused(&root, path) || home == Some(path) || path == store);
        // A directory inside the project was counted with the project.
        if !self.is_in_project(&root) {
            self.sizes.insert(root, tree.size);
            size_limit::check(&self.sizes)?;
        }

        for link in &tree.links {
            // A dangling link is no error.
            let _ = image.add_path(link);
        }
        for file in python::take_bytecode(&mut tree.files) {
            image.add_bytecode(&file);
        }
        let mut binaries = Vec::new();
        for file in tree.files {
            // The program cannot need a file that this user cannot read.
            let Ok(is_binary) = programs::is_binary(&file) else { continue };
            image.add_copy(&file, &file);
            if is_binary {
                binaries.push(file);
            }
        }
        programs::add_libraries(image, &binaries)
    }
}

/// The files and links in a directory and those below it.
#[derive(Debug, Default)]
struct Tree {
    files: Vec<PathBuf>,
    links: Vec<PathBuf>,
    /// The size of all files in bytes.
    size: u64,
}

impl Tree {
    /// Lists a directory recursively. Skips unused entries, and cache directories (marked by `CACHEDIR.TAG`).
    fn read(&mut self, directory: &Path, is_unused: &dyn Fn(&Path) -> bool) {
        // The program cannot need a file that this user cannot read.
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let path = entry.path();
            let Ok(kind) = entry.file_type() else { continue };
            if is_unused(&path) {
                continue;
            }
            if kind.is_symlink() {
                self.links.push(path);
            } else if kind.is_file() {
                self.size += size_limit::in_memory(entry.metadata().map_or(0, |file| file.len()));
                self.files.push(path);
            } else if kind.is_dir() && !path.join("CACHEDIR.TAG").exists() {
                self.read(&path, is_unused);
            }
        }
    }
}

/// Returns the paths that make up the installation of the program `PREFIX/bin/NAME`:
///
/// * `PREFIX` itself, if it has a library directory and is not shared with other programs;
/// * for `/usr/local`, the entries that are named after the program;
/// * otherwise nothing.
fn installation(program: &Path) -> Vec<PathBuf> {
    let prefix = program.parent().filter(|folder| folder.ends_with("bin")).and_then(Path::parent);
    let (Some(prefix), Some(name)) = (prefix, program.file_name().and_then(OsStr::to_str)) else {
        return Vec::new();
    };
    if prefix == Path::new("/usr/local") {
        return shared_installation(prefix, name);
    }
    let has_libraries = LIBRARY_DIRECTORIES.iter().any(|library| prefix.join(library).is_dir());
    if has_libraries && !is_shared(prefix) { vec![prefix.to_owned()] } else { Vec::new() }
}

/// Returns the files and directories of the program `name` in a directory that several programs share:
/// `lib/NAME*` and `share/NAME*`.
fn shared_installation(prefix: &Path, name: &str) -> Vec<PathBuf> {
    // Python reports its own files.
    if name.starts_with("python") {
        return Vec::new();
    }
    let mut found = Vec::new();
    for folder in ["lib", "share"] {
        let Ok(entries) = fs::read_dir(prefix.join(folder)) else { continue };
        for entry in entries.flatten() {
            let file = entry.file_name();
            let file = file.to_str().unwrap_or_default();
            if file.starts_with(name) || (name == "node" && file == "node_modules") {
                found.push(entry.path());
            }
        }
    }
    found
}

/// Returns whether a directory belongs to a single program. Only its path decides.
fn belongs_to_program(directory: &Path) -> bool {
    PROGRAM_ROOTS.iter().any(|place| directory.starts_with(place)) && !is_shared(directory)
}

/// Returns whether no program of the installation `prefix` needs this file or directory while it runs.
/// Python's modules count as unused, because the interpreter reports which of them it loads.
fn is_unused(prefix: &Path, path: &Path) -> bool {
    let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
    name == "__pycache__"
        || is_unused_anywhere(path)
        || path.strip_prefix(prefix).is_ok_and(|path| UNUSED.iter().any(|unused| path == Path::new(unused)))
        || ((name.starts_with("python") || name.starts_with("pypy")) && path == prefix.join("lib").join(name))
}

/// Returns whether `path`, an entry below the module directory `modules`, can be left out. `site-packages` is
/// left out here, because Python reports it as a separate module directory if it uses it.
fn is_unused_by_python(modules: &Path, path: &Path) -> bool {
    is_unused_anywhere(path)
        || path.ends_with("site-packages")
        || path.ends_with("dist-packages")
        // The tests of the standard library.
        || (path == modules.join("test") && modules.join("os.py").exists())
}

/// Returns whether a path is a Git repository or a static library, which no running program needs.
fn is_unused_anywhere(path: &Path) -> bool {
    path.ends_with(".git") || path.extension().is_some_and(|extension| extension == "a")
}

/// Returns the program that a shim of pyenv, rbenv, nodenv or asdf starts when it runs in `directory`; `None`
/// if `program` is no shim. It asks the version manager, as in `pyenv which python`.
fn shim_target(program: &Path, directory: &Path) -> Option<PathBuf> {
    if !program.parent()?.ends_with("shims") {
        return None;
    }
    let text = fs::read_to_string(program).ok()?;
    // A shim names its manager in a line such as `exec "PREFIX/libexec/pyenv" exec "$program" "$@"`.
    let line = text.lines().find_map(|line| line.trim().strip_prefix("exec "))?;
    let (manager, _) = line.split_once(" exec ")?;
    let mut command = Command::new(manager.trim_matches('"'));
    command.arg("which").arg(program.file_name()?).current_dir(directory).stdin(Stdio::null());
    let output = String::from_utf8(command.output().ok()?.stdout).ok()?;
    Some(PathBuf::from(output.trim())).filter(|program| programs::is_executable(program))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use tempfile::TempDir;

    /// Creates the file `name` in a directory, and returns its path.
    fn write(directory: &Path, name: &str, text: &str) -> PathBuf {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }

    /// Returns the directory for files of a test without links.
    fn real_path(folder: &TempDir) -> PathBuf {
        folder.path().canonicalize().unwrap()
    }

    #[test]
    fn a_program_comes_with_its_installation_except_for_unused_files() {
        let folder = TempDir::new().unwrap();
        let root = real_path(&folder);
        let program = write(&root, "tool/bin/server", "#!/bin/sh\n");
        let used = ["tool/lib/module.js", "tool/lib/include/a.js", "tool/share/data"];
        let unused =
            ["tool/lib/a.a", "tool/include/a.h", "tool/share/man/a", "tool/.git/a", "tool/runs/a", "other"];
        for name in used.iter().chain(&unused) {
            write(&root, name, "");
        }
        let mut image = Initramfs::default();
        let mut installations = Installations::new(None, &root.join("tool/runs"));
        let packages = Packages::default();
        assert_eq!(installations.add(&mut image, &program, &packages).unwrap(), Some(program.clone()));
        assert_eq!(installations.add(&mut image, &program, &packages).unwrap(), None, "once is enough");
        let machine = image.unpacked();
        let exists = |name: &&str| machine.path().join(root.strip_prefix("/").unwrap()).join(name).exists();
        assert!(exists(&"tool/bin/server") && used.iter().all(exists));
        assert_eq!(unused.iter().find(|name| exists(name)), None);
    }

    #[test]
    fn a_shim_is_replaced_by_the_program_that_it_starts() {
        let folder = TempDir::new().unwrap();
        let root = real_path(&folder);
        // `env which sh` prints a path, as `pyenv which sh` does.
        let shim = write(&root, "shims/sh", "#!/bin/sh\nexec \"/usr/bin/env\" exec \"$program\" \"$@\"\n");
        let mut image = Initramfs::default();
        let mut installations = Installations::new(Some(&root), &root);
        let program = installations.add(&mut image, &shim, &Packages::default()).unwrap().unwrap();
        assert!(program.ends_with("bin/sh") && program != shim, "{program:?}");
        installations.add_launchers(&mut image);
        let machine = image.unpacked();
        let launcher = machine.path().join(shim.strip_prefix("/").unwrap());
        let text = fs::read_to_string(&launcher).unwrap();
        assert_eq!(text, format!("#!/bin/sh\nexec {} \"$@\"\n", program.display()));
        assert!(programs::is_executable(&launcher));
        let other = write(&root, "other/sh", &text);
        assert_eq!(shim_target(&other, &root), None);
    }

    #[test]
    fn an_installation_that_does_not_fit_is_refused_by_name() {
        let folder = TempDir::new().unwrap();
        let root = real_path(&folder);
        let program = write(&root, "jdk/bin/server", "#!/bin/sh\n");
        let large = write(&root, "jdk/lib/modules", "");
        // It takes no space on the disk.
        File::options().write(true).open(large).unwrap().set_len(size_limit::LIMIT + 1).unwrap();
        let mut installations = Installations::new(None, &root);
        let refused = installations.add(&mut Initramfs::default(), &program, &Packages::default());
        let text = refused.unwrap_err().to_string();
        assert!(text.contains(root.join("jdk").to_str().unwrap()) && text.contains("900 MiB"), "{text}");
    }

    #[test]
    fn installations_have_to_fit_beside_the_directory_of_the_definition() {
        let folder = TempDir::new().unwrap();
        let program = write(&real_path(&folder), "jdk/bin/server", "#!/bin/sh\n");
        write(&real_path(&folder), "jdk/lib/modules", "");
        let mut installations = Installations::new(None, Path::new(""));
        installations.count_project(Path::new("/project"), size_limit::LIMIT, true);
        let refused = installations.add(&mut Initramfs::default(), &program, &Packages::default());
        let text = refused.unwrap_err().to_string();
        assert!(text.contains("/project (900 MiB)"), "{text}");
    }

    #[test]
    fn directories_that_projects_share_are_no_installations() {
        let files = vec![PathBuf::from("/var/tmp")];
        let python = Python { executable: "/usr/bin/python3".into(), files, user: None };
        let mut image = Initramfs::default();
        Installations::new(None, Path::new("")).add_python(&mut image, &python).unwrap();
        assert_eq!(image.digest().unwrap(), Initramfs::default().digest().unwrap());
    }

    #[test]
    fn the_path_of_a_directory_shows_whether_it_belongs_to_a_program() {
        let belongs = |path: &str| belongs_to_program(Path::new(path));
        assert!(["/opt/kv/lib", "/usr/local/lib/kv", "/usr/lib/kv"].iter().all(|path| belongs(path)));
        let others =
            ["/opt", "/usr/local/bin", "/srv/kv", "/tmp/kv", "/var/lib/kv", "/home/ann/kv", "/etc/kv"];
        assert!(!others.iter().any(|path| belongs(path)));
    }

    #[test]
    fn modules_of_python_do_not_include_packages_and_tests() {
        let folder = TempDir::new().unwrap();
        let modules = real_path(&folder);
        write(&modules, "os.py", "");
        let is_unused = |name: &str| is_unused_by_python(&modules, &modules.join(name));
        assert!(is_unused("test") && is_unused("site-packages") && is_unused("config/libpython3.a"));
        assert!(!is_unused("unittest") && !is_unused("json/test") && !is_unused("__pycache__"));
    }
}
