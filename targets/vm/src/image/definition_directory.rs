//! The directory of a system's definition: which of its files a virtual machine gets.
//!
//! This directory is called the *project*. It is copied as a whole, without Git's data, caches and recorded
//! runs. These change between runs, and a test only repeats exactly if the machine gets the same files.
//!
//! If the definition lies in a shared directory, such as `/tmp` or the user's home directory, only the paths
//! that its commands and environment variables name are copied.

use crate::image::definition_texts::{commands, fill_in, words};
use crate::image::initramfs::Initramfs;
use crate::image::programs;
use crate::image::shared_directories::is_shared;
use crate::image::size_limit::{self, LIMIT};
use cluster::HarnessError;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, DirEntry, File};
use std::io;
use std::path::{Path, PathBuf};
use systems::{Definition, SystemSpec};

/// The files of a project, without its history, caches and recorded runs. All paths are those on the host.
#[derive(Debug, Default)]
pub struct ProjectFiles {
    /// The directory for run directories, which is left out.
    store: PathBuf,
    files: Vec<PathBuf>,
    /// Symbolic links, with what they point to.
    links: Vec<(PathBuf, PathBuf)>,
    empty_directories: Vec<PathBuf>,
    /// Paths that are added together with the targets of the symbolic links in them, which may lie outside
    /// the project.
    linked_paths: Vec<PathBuf>,
    /// How many bytes of memory the files take.
    pub size: u64,
}

impl ProjectFiles {
    /// Finds the files in the directory of a definition; none if it is part of this program. If it
    /// [`is_shared`] with others, these are only the files that the definition names. For the arguments, see
    /// [`ProjectFiles::find`].
    ///
    /// # Errors
    /// If a directory cannot be read, or the files do not fit into a machine.
    pub fn of_definition(
        definition: &Definition,
        store: &Path,
        follows_links: bool,
    ) -> Result<ProjectFiles, HarnessError> {
        let Some(home) = &definition.home else { return Ok(ProjectFiles::default()) };
        let named = if is_shared(home) { Some(named_paths(home, definition)) } else { None };
        let paths = named.as_deref().unwrap_or(std::slice::from_ref(home));
        let found = ProjectFiles::find(paths, store, follows_links)
            .map_err(|error| programs::copy_error(home, error))?;
        if found.size <= LIMIT {
            return Ok(found);
        }

        // The error names the largest parts.
        let parts = match named {
            Some(named) => named,
            None => found.parts_of(home).map_err(|error| programs::copy_error(home, error))?,
        };
        let mut sizes = BTreeMap::new();
        for part in parts {
            let files = ProjectFiles::find(std::slice::from_ref(&part), store, follows_links);
            sizes.insert(part, files.map_or(0, |files| files.size));
        }
        Err(size_limit::error(&sizes))
    }

    /// Finds these files and directories with everything below them, or only a part if they do not fit into a
    /// machine. `store` is the directory for run directories. With `follows_links`, files elsewhere are
    /// included if links lead to them.
    ///
    /// # Errors
    /// If a file or directory cannot be read.
    pub fn find(paths: &[PathBuf], store: &Path, follows_links: bool) -> io::Result<ProjectFiles> {
        let store = store.canonicalize().unwrap_or_default();
        let mut found = ProjectFiles { store, linked_paths: paths.to_vec(), ..ProjectFiles::default() };
        for path in paths {
            let real = path.canonicalize()?;
            if real.is_dir() {
                found.read(&real)?;
            } else {
                found.size += size_limit::in_memory(real.metadata()?.len());
            }
        }
        if follows_links {
            found.follow_links();
        }
        Ok(found)
    }

    /// Returns the files and directories of this project that are directly in its directory `home`.
    fn parts_of(&self, home: &Path) -> io::Result<Vec<PathBuf>> {
        let mut parts = Vec::new();
        for entry in fs::read_dir(home)? {
            let path = entry?.path();
            if !path.is_symlink() && !self.leaves_out(&path) {
                parts.push(path);
            }
        }
        Ok(parts)
    }

    /// Includes the files outside the project to which its links lead. Links to directories are not followed,
    /// because a directory may be too large.
    fn follow_links(&mut self) {
        let files: BTreeSet<&PathBuf> = self.files.iter().collect();
        let mut counted = BTreeSet::new();
        for (link, _) in &self.links {
            let Ok(real) = link.canonicalize() else { continue };
            let is_recorded = real.ancestors().any(is_run);
            if !real.is_file() || files.contains(&real) || is_recorded || File::open(&real).is_err() {
                continue;
            }

            self.linked_paths.push(link.clone());
            let size = real.metadata().map_or(0, |file| file.len());
            if counted.insert(real) {
                self.size += size_limit::in_memory(size);
            }
        }
    }

    /// Lists a directory recursively. It stops early when the files exceed the size limit.
    fn read(&mut self, directory: &Path) -> io::Result<()> {
        let entries = fs::read_dir(directory).and_then(|entries| entries.collect::<io::Result<Vec<_>>>());
        let entries = entries
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", directory.display())))?;
        if entries.is_empty() {
            self.empty_directories.push(directory.to_owned());
        }
        for entry in &entries {
            if self.size <= LIMIT {
                self.read_entry(entry)?;
            }
        }
        Ok(())
    }

    fn read_entry(&mut self, entry: &DirEntry) -> io::Result<()> {
        let path = entry.path();
        let kind = entry.file_type()?;
        if kind.is_dir() {
            if !self.leaves_out(&path) {
                self.read(&path)?;
            }
        } else if kind.is_symlink() {
            let target = fs::read_link(&path)?;
            // Each run changes the link `latest`.
            if !is_run(&target) {
                self.links.push((path, target));
            }
        // In a working tree or submodule of Git, `.git` is a file with the path of the repository.
        } else if kind.is_file() && !path.ends_with(".git") {
            self.size += size_limit::in_memory(entry.metadata()?.len());
            self.files.push(path);
        }
        Ok(())
    }

    /// Returns whether a directory in a project is not part of it.
    fn leaves_out(&self, directory: &Path) -> bool {
        // Other tests may be in progress in a store or a sweep, and a test repeated beside them must find the
        // same files.
        directory == self.store
            || is_run(directory)
            || [".git", "__pycache__"].iter().any(|name| directory.ends_with(name))
            || ["CACHEDIR.TAG", "sweep.json", "latest/test.json"]
                .iter()
                .any(|name| directory.join(name).exists())
    }

    /// Returns the programs and shared libraries in machine code.
    pub fn programs(&self) -> impl Iterator<Item = &PathBuf> {
        let files = self.files.iter().filter(|file| programs::is_executable(file) || is_library(file));
        files.filter(|file| programs::is_binary(file).unwrap_or(false))
    }

    /// Adds the files to a virtual machine.
    ///
    /// # Errors
    /// If a link has changed meanwhile.
    pub fn add_to(&self, image: &mut Initramfs) -> io::Result<()> {
        for file in &self.files {
            image.add_copy(file, file);
        }
        for (link, target) in &self.links {
            image.add_link(link, target);
        }
        // Programs may write into them.
        for directory in &self.empty_directories {
            image.add_directory(directory, 0o755);
        }
        for link in &self.linked_paths {
            image.add_path(link)?;
        }
        Ok(())
    }
}

fn is_library(file: &Path) -> bool {
    file.file_name().and_then(OsStr::to_str).is_some_and(|name| name.contains(".so"))
}

/// Returns whether a path in `home` exists, and leads neither to `home` or above it, nor to a shared
/// directory.
fn is_part_of(home: &Path, path: &Path) -> bool {
    path.starts_with(home)
        && path.canonicalize().is_ok_and(|real| !home.starts_with(&real) && !is_shared(&real))
}

/// Returns the files and directories in the directory `home` that the commands and environment variables of a
/// definition name.
fn named_paths(home: &Path, definition: &Definition) -> Vec<PathBuf> {
    let mut texts: Vec<String> = Vec::new();
    for mut command in commands(definition) {
        // A program without a directory is found by its name, not here.
        if !command[0].contains('/') {
            command.remove(0);
        }
        texts.append(&mut command);
    }
    texts.extend(definition.processes.iter().flat_map(|process| process.env.values().cloned()));
    let texts: Vec<String> = texts.iter().map(|text| fill_in(text, definition)).collect();

    let paths = texts.iter().flat_map(|text| words(text)).map(|word| home.join(word));
    let named: BTreeSet<PathBuf> = paths.filter(|path| is_part_of(home, path)).collect();
    named.into_iter().collect()
}

/// Returns the files, links and empty directories beside a definition that another machine needs: those that
/// a virtual machine gets, and the programs that the definition names in directories of builds. `store` is
/// the directory for run directories.
///
/// # Errors
/// If a directory cannot be read, or the files are too large.
pub fn files_of_definition(definition: &Definition, store: &Path) -> Result<Vec<PathBuf>, HarnessError> {
    let ProjectFiles { files, links, empty_directories, .. } =
        ProjectFiles::of_definition(definition, store, false)?;
    let named =
        definition.home.iter().flat_map(|home| named_paths(home, definition)).filter(|path| path.is_file());
    // `..` and links to directories are resolved, but not the last link, which may lead to an interpreter.
    let named = named.filter_map(|path| Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?)));
    Ok(files
        .into_iter()
        .chain(links.into_iter().map(|(link, _)| link))
        .chain(empty_directories)
        .chain(named)
        .collect())
}

/// Returns a remark for the user if a virtual machine gets only some files of the directory with this
/// system's definition.
pub fn remark_on_directory(system: &SystemSpec) -> Option<String> {
    let SystemSpec::Defined(definition) = system else { return None };
    let home = definition.home.as_ref().filter(|home| is_shared(home))?;
    Some(format!(
        "{} is not the directory of a project, so the virtual machine gets only those of its files that the commands of {} \
         name; if it needs others, put the definition into a directory of its own",
        home.display(),
        definition.name
    ))
}

/// Returns whether a path has the name of a run directory, such as `20260314T092653.589`.
fn is_run(path: &Path) -> bool {
    let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
    let digits = name.chars().map(|c| if c.is_ascii_digit() { '0' } else { c });
    digits.collect::<String>().starts_with("00000000T000000.000")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;
    use std::sync::Arc;
    use tempfile::TempDir;

    struct Project(TempDir);

    impl Project {
        /// Creates a directory with a definition.
        fn new() -> Project {
            let project = Project(TempDir::new().unwrap());
            project.write("system.toml");
            project
        }

        /// Returns a definition in this directory that starts nodes by this command.
        fn definition(&self, start: &str) -> Definition {
            let text = format!(
                "name = \"kv\"\n[[process]]\nname = \"kv\"\nstart = {start}\nports = {{ client = 7000 }}\n\
                 [client]\ncommand = [\"sh\"]\n[guarantees]\nregister = \"linearizable\""
            );
            Definition::parse(&text, Some(self.0.path().canonicalize().unwrap())).unwrap()
        }

        fn write(&self, name: &str) {
            let path = self.0.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, name).unwrap();
        }

        /// Returns the digest of the files that a machine gets for a test with this store.
        fn digest(&self, store: &str) -> String {
            let home = self.0.path().canonicalize().unwrap();
            let mut image = Initramfs::default();
            let store = home.join(store);
            ProjectFiles::find(&[home], &store, true).unwrap().add_to(&mut image).unwrap();
            image.digest().unwrap()
        }
    }

    #[test]
    fn recorded_runs_do_not_change_the_machine() {
        let project = Project::new();
        let digest = || project.digest("store");
        let alone = digest();
        project.write("store/raft/1/test.json");
        project.write("sweeps/sweep-1/sweep.json");
        project.write("sweeps/sweep-1/runs/1/raft/1/test.json");
        project.write("other/raft/1/test.json");
        symlink("raft/1", project.0.path().join("other/latest")).unwrap();
        assert_eq!(digest(), alone);
        project.write("data/latest/records.json");
        assert_ne!(digest(), alone);
        // A project in which runs were recorded is still a project.
        symlink("other/raft/1", project.0.path().join("latest")).unwrap();
        let before = digest();
        project.write("program");
        assert_ne!(digest(), before);
    }

    #[test]
    fn empty_directories_are_copied() {
        let project = Project::new();
        let before = project.digest("store");
        fs::create_dir(project.0.path().join("logs")).unwrap();
        assert_ne!(project.digest("store"), before);
    }

    #[test]
    fn all_working_trees_of_a_repository_give_the_same_machine() {
        let project = Project::new();
        let before = project.digest("store");
        project.write(".git");
        assert_eq!(project.digest("store"), before);
    }

    #[test]
    fn files_to_which_links_lead_are_copied() {
        let project = Project::new();
        let other = TempDir::new().unwrap();
        let program = other.path().join("program");
        fs::write(&program, "1").unwrap();
        symlink(&program, project.0.path().join("link")).unwrap();
        symlink("missing", project.0.path().join("broken")).unwrap();
        let before = project.digest("store");
        fs::write(&program, "2").unwrap();
        assert_ne!(project.digest("store"), before);
    }

    #[test]
    fn runs_may_be_stored_beside_the_definition() {
        let project = Project::new();
        let run = "kv-register/20260314T092653.589";
        symlink(format!("{run}/plan.json"), project.0.path().join("plan.json")).unwrap();
        let digest = || project.digest("");
        let alone = digest();
        project.write(&format!("{run}/plan.json"));
        symlink(run, project.0.path().join("latest")).unwrap();
        assert_eq!(digest(), alone);
        project.write("program");
        assert_ne!(digest(), alone);
    }

    #[test]
    fn a_large_project_is_refused_with_the_names_of_its_largest_directories() {
        let project = Project::new();
        project.write("data/old/model");
        let model = File::options().write(true).open(project.0.path().join("data/old/model")).unwrap();
        // It takes no space on the disk.
        model.set_len(LIMIT + 1).unwrap();
        let definition = project.definition(r#"["sh"]"#);
        let find = || ProjectFiles::of_definition(&definition, Path::new(""), true);
        let refused = find().unwrap_err().to_string();
        let data = project.0.path().canonicalize().unwrap().join("data");
        let expected = format!("have more: {} (more than 900 MiB), ", data.display());
        assert!(refused.contains(&expected) && refused.contains("CACHEDIR.TAG"), "{refused}");
        project.write("data/old/CACHEDIR.TAG");
        assert!(find().is_ok());
    }

    #[test]
    fn only_named_files_are_copied_from_a_shared_directory() {
        let project = Project::new();
        for name in ["server.py", "data/old/1", "keys/private"] {
            project.write(name);
        }
        let start = r#"["python3", "./server.py", "--data={{ home }}/data", "--root", ".", "keys/missing"]"#;
        let home = project.0.path().canonicalize().unwrap();
        let named = named_paths(&home, &project.definition(start));
        assert_eq!(named, [home.join("data"), home.join("server.py")]);
        let definition = project.definition(r#"["sh"]"#);
        assert_eq!(remark_on_directory(&SystemSpec::Defined(Arc::new(definition.clone()))), None);
        let mut shared = definition;
        shared.home = Some("/".into());
        assert_eq!(ProjectFiles::of_definition(&shared, Path::new(""), true).unwrap().size, 0);
        let remark = remark_on_directory(&SystemSpec::Defined(Arc::new(shared))).unwrap();
        assert!(remark.starts_with("/ is not") && remark.contains("a directory of its own"), "{remark}");
    }

    #[test]
    fn the_directory_of_a_definition_is_never_left_out() {
        let project = Project::new();
        project.write("CACHEDIR.TAG");
        let before = project.digest("store");
        project.write("program");
        assert_ne!(project.digest("store"), before);
    }
}
