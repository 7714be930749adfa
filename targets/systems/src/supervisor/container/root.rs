//! Makes a container image the root directory of the calling thread, with the container's mounts.
//!
//! The thread gets its own mount namespace. The image is the lower directory of an overlayfs, so all changes
//! go to a writable layer and the image stays as it is. After chroot(2), no path leads outside the image. The
//! outside directories that are still needed are therefore opened first, and are reached through
//! `/proc/self/fd` later.
//!
//! [`Root::enter`] mounts the image, fills new volumes, adds the mounts, applies the read-only flags, and
//! finally forbids further mounts.

use super::super::ASSERTIONS_FOLDER;
use crate::assertions;
use linux::virtual_time::containers::{Container, FIRST_VOLUMES, LAYER, Mount, SOURCES, forbid_mounts};
use linux::virtual_time::{HOME, HOOKS, RUN};
use nix::mount::MsFlags;
use nix::sched::{CloneFlags, unshare};
use nix::sys::statvfs::statvfs;
use nix::unistd::{chroot, gethostname, sethostname, sync};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// Where programs find the folder for their assertions, and the hooks of interpreters.
const ASSERTIONS: &str = "/.tribunal/assertions";
const OWN_HOOKS: &str = "/.tribunal/hooks";

/// The native library of Antithesis. Its SDKs send assertions to this library if it exists at this path. So
/// it is moved to `OWN_LIBRARIES`, where only the dynamic linker still finds it.
const NATIVE_LIBRARY: &str = "/usr/lib/libvoidstar.so";
const OWN_LIBRARIES: &str = "/.tribunal/lib";

/// The directories of the machine that are still needed inside the image. No path of the image leads to them.
pub struct Root {
    /// The directory of the run.
    run: File,
    /// The directory of the container in it.
    own: File,
    /// The image, named `0`, and the sources of bind mounts, named by their numbers.
    sources: File,
    /// The directory with the writable layers. It survives restarts of the container.
    home: File,
}

fn path_of(directory: &File) -> PathBuf {
    format!("/proc/self/fd/{}", directory.as_raw_fd()).into()
}

impl Root {
    pub fn enter(container: &Container) -> Result<Root, String> {
        let root = Root::of_image(container).map_err(|error| {
            format!("cannot enter its image, which needs overlayfs and Linux 5.11: {error}")
        })?;

        // Symlinks of the image resolve correctly only inside it. A new volume starts with the image's files
        // at its path, so all volumes are filled before any mount hides those files.
        for (number, (path, (mount, _))) in container.mounts.iter().enumerate() {
            root.fill(container, mount, path, number)
                .map_err(|error| format!("cannot fill {}: {error}", path.display()))?;
        }
        // The mounts are sorted by path, so a directory is mounted before the mounts below it.
        for (number, (path, (mount, _))) in container.mounts.iter().enumerate() {
            root.add(mount, path, number)
                .map_err(|error| format!("cannot mount {}: {error}", path.display()))?;
        }

        seal(container).map_err(|error| format!("cannot prepare its files: {error}"))?;
        Ok(root)
    }

    fn of_image(container: &Container) -> io::Result<Root> {
        unshare(CloneFlags::CLONE_NEWNS)?;
        let root = Root {
            run: File::open(RUN)?,
            own: File::open(Path::new(RUN).join(&container.directory))?,
            sources: File::open(SOURCES)?,
            home: File::open(HOME)?,
        };

        // Assemble the new root in `top`. Source 0 is the image.
        let top = Path::new(HOME).join("root");
        overlay(&Path::new(SOURCES).join("0"), &Path::new(HOME).join("image"), &top)?;
        for name in ["proc", "dev", "sys"] {
            bind(&Path::new("/").join(name), &top.join(name))?;
        }
        mount(Path::new("tmpfs"), &top.join("dev/shm"), MsFlags::empty(), "")?;

        // After the move, the paths that /proc shows to the simulator are those of the image.
        std::env::set_current_dir(&top)?;
        mount(Path::new("."), Path::new("/"), MsFlags::MS_MOVE, "")?;
        chroot(".")?;
        root.add_own_files(container)?;
        Ok(root)
    }

    /// Mounts Tribunal's files into the image: the files for name resolution, which a fault can change from
    /// outside, the folder for assertions, and the hooks of interpreters.
    fn add_own_files(&self, container: &Container) -> io::Result<()> {
        if let Some(name) = &container.host_name {
            sethostname(name)?;
        }
        let own = path_of(&self.own);
        let host_name = format!("{}\n", gethostname()?.display());
        for (name, text, path) in [
            (cluster::HOSTS_FILE, &*container.hosts, "/etc/hosts"),
            // No name server answers, and gRPC waits a second before each further attempt.
            (cluster::RESOLVER_FILE, "options attempts:1 retry:1\n", "/etc/resolv.conf"),
            ("etc-hostname", &host_name, "/etc/hostname"),
        ] {
            if Path::new(path).is_symlink() {
                fs::remove_file(path)?;
            }
            fs::write(own.join(name), text)?;
            bind(&own.join(name), Path::new(path))?;
        }

        fs::create_dir_all(own.join(ASSERTIONS_FOLDER))?;
        bind(&own.join(ASSERTIONS_FOLDER), Path::new(ASSERTIONS))?;
        let hooks = path_of(&self.run).join(HOOKS);
        if hooks.exists() { bind(&hooks, Path::new(OWN_HOOKS)) } else { Ok(()) }
    }

    /// Mounts `what` at `path`. `number` is the index of the mount, which names its writable layer.
    fn add(&self, what: &Mount, path: &Path, number: usize) -> io::Result<()> {
        let layer = path_of(&self.home).join(number.to_string());
        match what {
            Mount::Memory(options) => fs::create_dir_all(path)
                .and_then(|()| mount(Path::new("tmpfs"), path, MsFlags::empty(), options)),
            Mount::Text(text, mode) => {
                fs::write(&layer, text)?;
                fs::set_permissions(&layer, std::os::unix::fs::PermissionsExt::from_mode(*mode))?;
                bind(&layer, path)
            }
            Mount::Bind(number) => {
                let source = path_of(&self.sources).join(number.to_string());
                if source.is_dir() {
                    return overlay(&source, &layer, path);
                }
                if !layer.exists() {
                    copy(&source, &layer)?;
                }
                bind(&layer, path)
            }
            Mount::Volume(directory, _) => bind(&path_of(&self.run).join(directory), path),
        }
    }

    /// Creates and fills a volume at the container's first start; does nothing for other mounts. Docker does
    /// this once, long before any power cut, so the files are synced.
    fn fill(&self, container: &Container, what: &Mount, path: &Path, number: usize) -> io::Result<()> {
        let Mount::Volume(directory, is_filled) = what else { return Ok(()) };
        let volume = path_of(&self.run).join(directory);
        fs::create_dir_all(&volume)?;
        // This directory marks the volume as filled: creating it succeeds only at the first start.
        if fs::create_dir(path_of(&self.home).join(number.to_string())).is_ok() {
            // A mount at `FIRST_VOLUMES` has the cached volumes of a database that was initialised before.
            if let Some((Mount::Bind(source), _)) = container.mounts.get(Path::new(FIRST_VOLUMES)) {
                let name = directory.file_name().unwrap_or_default();
                copy(&path_of(&self.sources).join(source.to_string()).join(name), &volume)?;
            } else if *is_filled && path.is_dir() && fs::read_dir(&volume)?.next().is_none() {
                copy(&path.canonicalize()?, &volume)?;
            }
            sync();
        }
        Ok(())
    }

    /// Returns whether the run has injected a fault by now.
    pub fn has_had_fault(&self) -> bool {
        fs::read_to_string(path_of(&self.run).join("history.jsonl"))
            .is_ok_and(|history| history.contains("\"inject\""))
    }

    /// Creates a file in the directory of the container, which others can see.
    pub fn mark(&self, name: &str) -> io::Result<()> {
        fs::write(path_of(&self.own).join(name), "")
    }

    /// Returns the directory of the container.
    pub fn directory(&self) -> PathBuf {
        path_of(&self.own)
    }

    pub fn new_assertions_file(&self) -> io::Result<PathBuf> {
        assertions::new_file(Path::new(ASSERTIONS), "")
    }

    /// Returns the variables of a container, with those that follow from its files.
    pub fn environment(&self, container: &Container) -> BTreeMap<String, String> {
        let mut all = container.environment.clone();
        all.entry("HOSTNAME".to_owned()).or_insert(gethostname().unwrap_or_default().display().to_string());
        all.insert("ANTITHESIS_OUTPUT_DIR".to_owned(), ASSERTIONS.to_owned());
        for (name, directory) in [("PYTHONPATH", OWN_HOOKS), ("LD_LIBRARY_PATH", OWN_LIBRARIES)] {
            if Path::new(directory).exists() {
                let path = all.get(name).map_or(directory.to_owned(), |given| format!("{directory}:{given}"));
                all.insert(name.to_owned(), path);
            }
        }
        all
    }
}

/// Makes the last changes to the files of a container, and then makes read-only what is meant to be.
fn seal(container: &Container) -> io::Result<()> {
    hide_native_library()?;
    fs::create_dir_all(&container.working_directory)?;

    for (path, (_, is_read_only)) in &container.mounts {
        if *is_read_only && path.exists() {
            make_read_only(path)?;
        }
    }
    if container.is_read_only {
        make_read_only(Path::new("/"))?;
    }
    forbid_mounts()
}

fn hide_native_library() -> io::Result<()> {
    let Ok(library) = fs::read(NATIVE_LIBRARY) else { return Ok(()) };
    fs::create_dir_all(OWN_LIBRARIES)?;
    fs::write(Path::new(OWN_LIBRARIES).join("libvoidstar.so"), library)?;
    let _is_of_image = nix::mount::umount(NATIVE_LIBRARY);
    fs::remove_file(NATIVE_LIBRARY)
}

/// Empties the directories that a container has in memory, for its next start.
pub fn empty_memory(container: &Container) {
    let in_memory = container.mounts.iter().filter(|(_, (mount, _))| matches!(mount, Mount::Memory(_)));
    for directory in in_memory.map(|(path, _)| path.as_path()).chain([Path::new("/dev/shm")]) {
        let Ok(entries) = fs::read_dir(directory) else { continue };
        for entry in entries.flatten() {
            let path = entry.path();
            if !container.mounts.keys().any(|mount| mount.starts_with(&path)) {
                let _in_use = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
            }
        }
    }
}

/// Calls mount(2). For a new file system, `source` is its type.
fn mount(source: &Path, path: &Path, flags: MsFlags, options: &str) -> io::Result<()> {
    Ok(nix::mount::mount(Some(source), path, Some(source), flags, Some(options))?)
}

fn bind(source: &Path, path: &Path) -> io::Result<()> {
    // The mount point must be of the same kind as the source.
    match path.parent() {
        Some(parent) if !source.is_dir() => fs::create_dir_all(parent)?,
        _ => fs::create_dir_all(path)?,
    }
    if !path.exists() {
        File::create(path)?;
    }
    mount(source, path, MsFlags::MS_BIND | MsFlags::MS_REC, "")
}

/// Lets the directory `source` appear at `path`, while changes go to `layer`.
fn overlay(source: &Path, layer: &Path, path: &Path) -> io::Result<()> {
    let upper = layer.join("upper");
    let work = layer.join("work");
    for directory in [&upper, &work, path] {
        fs::create_dir_all(directory)?;
    }

    let [lower, upper, work] = [source, &upper, &work].map(Path::display);
    let options = format!("lowerdir={lower},upperdir={upper},workdir={work},userxattr,index=off,xino=off");
    Ok(nix::mount::mount(Some(LAYER), path, Some("overlay"), MsFlags::empty(), Some(&*options))?)
}

fn make_read_only(path: &Path) -> io::Result<()> {
    // In a user namespace, a mount must keep these flags.
    let kept = MsFlags::from_bits_truncate(statvfs(path)?.flags().bits())
        & (MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC);
    mount(Path::new("none"), path, MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY | kept, "")
}

/// Copies a file, a link or a directory with its permissions.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(from)?;
    if found.is_symlink() {
        return symlink(fs::read_link(from)?, to);
    }

    if found.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            copy(&entry.path(), &to.join(entry.file_name()))?;
        }
    } else {
        fs::write(to, fs::read(from)?)?;
    }
    fs::set_permissions(to, found.permissions())
}
