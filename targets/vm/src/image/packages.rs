//! Debian packages, which list the files that programs load while they run: modules, templates, class
//! libraries.
//!
//! `ldd` does not find such files. So a program is copied into the image of a virtual machine together with
//! its package and all packages that this package depends on, as `dpkg-query` lists them.
//!
//! *Basic* packages (of priority `required` or `important`) are not copied as a whole. Each of their programs
//! is treated as a package with a single file, and is copied only if a command or shell script names it.

use crate::image::definition_texts::words;
use crate::image::initramfs::Initramfs;
use crate::image::programs::{self, SEARCH_PATH};
use crate::image::shell_scripts::shell_script;
use cluster::HarnessError;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The installed Debian packages of the host, with their dependencies; none on other distributions.
#[derive(Debug, Default)]
pub struct Packages {
    /// The packages by name. Each program of a basic package also counts as a package, with its path without
    /// links as name.
    installed: BTreeMap<String, Package>,
    /// For the name of each virtual package, the first installed package that provides it.
    provided: BTreeMap<String, String>,
}

#[derive(Debug, Default)]
struct Package {
    /// Whether it belongs to every Debian system. Of such packages, a machine gets only the programs that
    /// scripts name.
    basic: bool,
    /// The names of the packages in its `Pre-Depends` and `Depends`.
    needs: Vec<String>,
    /// The paths of its files and directories.
    files: Vec<String>,
}

/// A directory that more packages than this list among their files belongs to no particular program.
const MOST_OWNERS: usize = 8;
/// The mode bits that let other users read a file (`S_IROTH`) and search a directory (`S_IXOTH`).
const OTHERS_READ: u32 = 0o004;
const OTHERS_SEARCH: u32 = 0o001;
/// The output format for `dpkg-query`: a line about each package, a line for each of its files, and an empty
/// line.
const FORMAT: &str = "${binary:Package}\t${db:Status-Status}\t${Priority}\t${Pre-Depends}, ${Depends}\t${Provides}\n\
    ${db-fsys:Files}\n";
/// Files that no program needs while it runs.
const UNUSED: [&str; 10] = [
    "/usr/share/doc",
    "/usr/share/man",
    "/usr/share/info",
    "/usr/share/locale",
    "/usr/share/lintian",
    "/usr/share/bug",
    "/usr/share/icons",
    "/usr/include",
    "/etc/init.d",
    "/usr/lib/systemd",
];

impl Packages {
    /// Reads the lists of installed packages and of their files.
    pub fn installed() -> Packages {
        let output = Command::new("dpkg-query").args(["-W", "-f", FORMAT]).env("LC_ALL", "C").output();
        // Other distributions have no `dpkg-query`, so the list is empty there.
        let list = output.map(|output| output.stdout).unwrap_or_default();
        let mut packages = Packages::parse(&String::from_utf8_lossy(&list));
        let basic = packages.installed.values().filter(|package| package.basic);
        let files = basic.flat_map(|package| &package.files).filter(|file| file.contains("bin/"));
        let programs = files.filter_map(|file| Path::new(file).canonicalize().ok());
        let programs: BTreeSet<PathBuf> = programs.filter(|program| is_used(program)).collect();
        for program in &programs {
            packages.insert_program(program);
        }
        packages
    }

    /// Inserts a program of a basic package. Its path must have no links.
    fn insert_program(&mut self, program: &Path) {
        let path = program.to_string_lossy().into_owned();
        self.installed.insert(path.clone(), Package { files: vec![path], ..Package::default() });
    }

    fn parse(list: &str) -> Packages {
        let mut packages = Packages::default();
        for package in list.split("\n\n") {
            let (line, files) = package.split_once('\n').unwrap_or((package, ""));
            let [name, status, priority, needs, provides] = line.split('\t').collect::<Vec<_>>()[..] else {
                continue;
            };
            // Of a removed package, only its configuration is left.
            if status == "config-files" {
                continue;
            }
            let name = first_word(name);
            let mut basic = matches!(priority, "required" | "important");
            for virtual_one in provides.split(',').map(first_word).filter(|name| !name.is_empty()) {
                // Every Debian system has an `awk`, but often from an optional package.
                basic |= virtual_one == "awk";
                packages.provided.entry(virtual_one).or_insert_with(|| name.clone());
            }
            // `perl-base` is copied as a whole, because Perl scripts need its modules.
            basic &= name != "perl-base";
            // A package may be installed for several architectures. Their files are merged.
            let package = packages.installed.entry(name).or_default();
            package.basic = basic;
            // All alternatives (`a | b`) count as needed. `closure` skips those that are not installed.
            package.needs = needs.split([',', '|']).map(first_word).filter(|name| !name.is_empty()).collect();
            package.files.extend(files.lines().map(|file| file.trim_start().to_owned()));
        }
        packages
    }

    /// Adds the files of the packages that own this file or directory to the image, and of those that they
    /// need. Of a basic package, only the program at this path is added.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn add(&self, image: &mut Initramfs, path: &Path) -> Result<(), HarnessError> {
        let files = self.files_with(image, path);
        self.add_files(image, &files)
    }

    /// Adds these files with what the programs among them need.
    fn add_files(&self, image: &mut Initramfs, files: &[PathBuf]) -> Result<(), HarnessError> {
        let mut executables: Vec<PathBuf> = Vec::new();
        let mut scripts: Vec<String> = Vec::new();
        for file in files {
            let real = image.add_path(file).map_err(|error| programs::copy_error(file, error))?;
            if programs::is_executable(&real) {
                if let Some(script) = shell_script(&real) {
                    scripts.push(script);
                }
                executables.push(real);
            }
        }
        programs::add_dependencies(image, &executables)?;
        if scripts.is_empty() { Ok(()) } else { self.add_basic_programs(image, &scripts.join("\n")) }
    }

    /// Adds the programs of basic packages, such as `sed`, that the text of a shell script names. No package
    /// lists them as dependencies.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn add_basic_programs(&self, image: &mut Initramfs, script: &str) -> Result<(), HarnessError> {
        let names: BTreeSet<&str> = words(script).collect();
        let mut files: Vec<PathBuf> = Vec::new();
        for program in names.into_iter().filter_map(|name| self.find_basic_program(name)) {
            // This adds the symbolic links that lead to the program, as for `awk`.
            image.add_path(&program).map_err(|error| programs::copy_error(&program, error))?;
            files.extend(self.files_with(image, &program));
        }
        self.add_files(image, &files)
    }

    /// Returns the path of the program with this name, if it is in a basic package. The user's `PATH` does
    /// not matter: on the host, a script may find another one.
    fn find_basic_program(&self, name: &str) -> Option<PathBuf> {
        let mut paths = SEARCH_PATH.split(':').map(|folder| Path::new(folder).join(name));
        paths.find(|path| {
            path.canonicalize().is_ok_and(|real| self.installed.contains_key(&*real.to_string_lossy()))
        })
    }

    /// Returns the files of the packages that own this file or directory, and of the packages that those
    /// need, except for packages that were added to the image before.
    fn files_with(&self, image: &mut Initramfs, path: &Path) -> Vec<PathBuf> {
        let owners = self.owners(path);
        if owners.len() > MOST_OWNERS {
            return Vec::new();
        }
        let not_basic = owners.into_iter().filter(|name| !self.installed[*name].basic);
        let packages = self.closure(not_basic.cloned().collect());
        let new = packages.iter().filter(|name| image.mark_package_added(name));
        let files = new.flat_map(|name| &self.installed[name].files).map(PathBuf::from);
        files.filter(|file| is_used(file)).collect()
    }

    /// Returns whether a package installed this file.
    pub fn own(&self, file: &Path) -> bool {
        !self.owners(file).is_empty()
    }

    /// Returns the packages that own a path. Where `/bin` is a link to `/usr/bin`, packages may have either
    /// path.
    fn owners(&self, path: &Path) -> Vec<&String> {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let path = path.to_string_lossy();
        let other = path.strip_prefix("/usr").map_or_else(|| format!("/usr{path}"), str::to_owned);
        let owners = self
            .installed
            .iter()
            .filter(|(_, package)| package.files.iter().any(|file| *file == path || *file == other));
        owners.map(|(name, _)| name).collect()
    }

    /// Returns the packages in `rest` with their transitive dependencies, except for basic packages.
    fn closure(&self, mut rest: Vec<String>) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        while let Some(name) = rest.pop() {
            let name =
                if self.installed.contains_key(&name) { Some(&name) } else { self.provided.get(&name) };
            let Some((name, package)) = name.and_then(|name| self.installed.get_key_value(name)) else {
                continue;
            };
            if !package.basic && found.insert(name.clone()) {
                rest.extend(package.needs.iter().cloned());
            }
        }
        found
    }
}

/// Returns whether a machine gets this file of a package. Files that no program needs while it runs are left
/// out, and those that only some users can read: they may have passwords, and a program that is started by a
/// test has its own configuration.
fn is_used(file: &Path) -> bool {
    !UNUSED.iter().any(|unused| file.starts_with(unused)) && is_readable_by_all(file)
}

/// Returns whether every user can read a file, or reach a directory. This does not depend on the user who
/// runs this program, so that all get the same machine.
fn is_readable_by_all(path: &Path) -> bool {
    let Ok(real) = path.canonicalize() else { return false };
    is_reachable_by_all(path)
        && is_reachable_by_all(&real)
        && (real.is_dir() || mode(&real) & OTHERS_READ != 0)
}

fn is_reachable_by_all(path: &Path) -> bool {
    path.ancestors().skip(1).all(|directory| mode(directory) & OTHERS_SEARCH != 0)
}

fn mode(path: &Path) -> u32 {
    path.metadata().map_or(0, |file| file.permissions().mode())
}

/// Returns the name in `name (>= 1.0)` or `name:amd64`.
fn first_word(text: &str) -> String {
    text.trim().split([' ', ':', '(']).next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use tempfile::TempDir;

    #[test]
    fn needed_packages_are_followed_except_basic_ones() {
        let packages = Packages::parse(
            "gcj\tconfig-files\toptional\t, \truntime\n\n\
             java:amd64\tinstalled\toptional\tlibc6 (>= 2.34), jdk-common | jdk-other, perl\tjvm, runtime (= 17)\n\n\
             jdk-common\tinstalled\toptional\t, java\t\n\n\
             libc6:amd64\tinstalled\toptional\t, \t\n\n\
             perl\tinstalled\tstandard\tperl-base, dpkg\t\n\n\
             perl-base\tinstalled\trequired\t, \t\n\n\
             dpkg\tinstalled\trequired\t, \t\n\n\
             gawk\tinstalled\toptional\t, \tawk\n\n\
             zookeeper\tinstalled\toptional\t, runtime, gawk\t\n\n",
        );
        let names: Vec<String> = packages.closure(vec!["zookeeper".to_owned()]).into_iter().collect();
        assert_eq!(names, ["java", "jdk-common", "libc6", "perl", "perl-base", "zookeeper"]);
    }

    #[test]
    fn packages_for_several_processors_own_the_files_of_all() {
        let packages = Packages::parse(
            "kv:amd64\tinstalled\toptional\t, \t\n /.\n /lib/kv-amd64\n\n\
             kv:i386\tinstalled\toptional\t, \t\n /.\n /lib/kv-i386\n\n",
        );
        for file in ["/lib/kv-amd64", "/usr/lib/kv-i386"] {
            assert_eq!(packages.owners(Path::new(file)), ["kv"]);
        }
        assert!(!packages.own(Path::new("/lib/kv")));
    }

    #[test]
    fn shell_scripts_come_with_the_basic_programs_that_they_name() {
        let folder = TempDir::new().unwrap();
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
        let script = folder.path().canonicalize().unwrap().join("functions");
        fs::write(&script, "for tool in sed; do command -v $tool; done").unwrap();
        fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
        let sed = programs::find("sed").unwrap().canonicalize().unwrap();
        let mut packages = Packages::installed();
        assert!(packages.installed.is_empty() || packages.installed.contains_key(sed.to_str().unwrap()));
        for program in [&script, &sed] {
            packages.insert_program(program);
        }
        let mut image = Initramfs::default();
        packages.add(&mut image, &script).unwrap();
        let machine = image.unpacked();
        assert!(machine.path().join(sed.strip_prefix("/").unwrap()).exists());
    }

    #[test]
    fn files_of_single_users_are_left_out_for_root_too() {
        let folder = TempDir::new().unwrap();
        let directory = folder.path().join("conf");
        let file = folder.path().join("conf/server.conf");
        fs::create_dir(&directory).unwrap();
        fs::write(&file, "password").unwrap();
        let set = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        set(folder.path(), 0o755);
        for (of_directory, of_file, expected) in
            [(0o755, 0o644, true), (0o755, 0o640, false), (0o750, 0o644, false)]
        {
            set(&directory, of_directory);
            set(&file, of_file);
            assert_eq!(is_readable_by_all(&file), expected, "{of_directory:o} {of_file:o}");
            assert!(is_readable_by_all(&directory), "programs may need an empty directory");
        }
        assert!(!is_readable_by_all(&folder.path().join("missing")));
    }
}
