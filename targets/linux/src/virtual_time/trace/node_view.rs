//! Plans the root file system of a node in a simulated cluster.
//!
//! A node sees the files of the host through a private overlay, its layer, which takes its changes. Only its
//! own directory, the directory above that, the project and the shared directories are really written.
//! `/tmp`, `/run` and `/dev/shm` are volatile: a power cut replaces them with new tmpfs mounts.
//!
//! The root is built once, in namespaces that outlast the node's programs, and each program gets a copy of
//! these mounts. The functions here mount nothing themselves: they return [`Steps`] that are executed later.

use super::layer::Layer;
use super::mounts::Steps;
use super::view::{self, OWN, STAGE};
use crate::virtual_time::containers::SOURCES;
use crate::virtual_time::layout::{HOME, Layout, PROJECT, RUN};
use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Where the root is built, where the home directory is kept, and where the layer over [`VOLATILE`] is. All
/// are in [`STAGE`].
const ROOT: &str = "/proc/root";
const KEPT_HOME: &str = "/proc/home";
const VOLATILE_LAYER: &str = "/proc/volatile";
/// The directories that a power cut empties.
const VOLATILE: [&str; 3] = ["/tmp", "/run", "/dev/shm"];
/// The directories that do not get a layer.
const SPECIAL: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/tmp"];

const DEVICES: [&str; 6] = ["full", "null", "random", "tty", "urandom", "zero"];
const DEVICE_LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];
/// The files by which the processes of root could change the kernel, even from a user namespace.
const KERNEL_SETTINGS: [&str; 4] = ["/proc/sys", "/proc/sysrq-trigger", "/proc/irq", "/proc/bus"];

/// What a node keeps from one of its programs to the next.
#[derive(Debug, Default)]
pub struct Installation {
    /// Its user namespace and its mount namespace; `None` before the first start.
    pub namespaces: Option<[File; 2]>,
    /// The namespace of its System V objects; `None` also after a power cut.
    pub ipc: Option<File>,
    /// A directory that is read-only for lack of a layer, and the error.
    pub without_layer: Option<String>,
}

impl Installation {
    /// Lets the next program begin with empty memory and empty [`VOLATILE`] directories.
    pub fn cut_power(&mut self) {
        self.ipc = None;
    }
}

/// Returns where a path of the node is while its root is built.
fn staged(path: impl AsRef<Path>) -> PathBuf {
    Path::new(ROOT).join(path.as_ref().strip_prefix("/").unwrap_or(path.as_ref()))
}

/// Returns the steps by which a program enters the root of its node.
pub fn entry() -> Steps {
    let mut steps = Steps::default();
    steps.mount("proc", staged("/proc"), 0, "");
    steps.become_root(ROOT);
    steps
}

/// Returns the steps that make the kernel's settings read-only. They run after the namespaces are configured.
pub fn seal() -> Steps {
    let mut steps = Steps::default();
    for path in KERNEL_SETTINGS {
        steps.read_only(path, path);
    }
    steps
}

/// Returns the steps that build what the root of a node lacks. `directory` is that of the node, outside.
pub fn boot(
    installation: &Installation,
    layout: &Layout,
    name: &str,
    address: Ipv4Addr,
    directory: &Path,
    sources: &[PathBuf],
) -> io::Result<Steps> {
    // `hosts` and `resolv.conf` are kept in the directory of the node, where a DNS fault can change them.
    let [hosts, others @ ..] = view::identity(name, address);
    let mut replaced = Vec::new();
    for (file, contents) in [hosts, ("resolv.conf", String::new())] {
        if let Some(usual) = in_etc(file) {
            let own = directory.join(format!("etc-{file}"));
            fs::write(&own, contents)?;
            fs::set_permissions(&own, fs::Permissions::from_mode(0o644))?;
            replaced.push((own, usual));
        }
    }
    // The node has run before and has had no power cut since, so its root is complete.
    if installation.ipc.is_some() {
        return Ok(Steps::default());
    }

    let is_new = installation.namespaces.is_none();
    let layer = Layer::new(&layout.visible)?;
    let mut root =
        Root { steps: if is_new { view::stage() } else { Steps::default() }, layer, layout, is_new };
    if is_new {
        root.install();
    }
    root.renew_volatile();
    root.share(directory)?;
    for (number, source) in sources.iter().enumerate() {
        let path = staged(SOURCES).join(number.to_string());
        root.steps.directory(staged(SOURCES), 0o755);
        root.steps.mount_point(source, &path);
        root.steps.read_only(source, path);
    }

    for (file, contents) in others {
        let own = Path::new(STAGE).join(file);
        root.steps.file(&own, &contents);
        if let Some(usual) = in_etc(file) {
            replaced.push((own, usual));
        }
    }
    for (own, usual) in &replaced {
        root.bind(own, usual);
    }
    Ok(root.steps)
}

/// Returns the path without links of a file in `/etc`. While the root is built, an absolute link would lead
/// out of it.
fn in_etc(file: &str) -> Option<PathBuf> {
    Path::new("/etc").join(file).canonicalize().ok()
}

fn gets_layer(path: &Path) -> bool {
    !SPECIAL.map(Path::new).contains(&path)
}

/// Returns where a path of the run directory `run` is while the root is built.
fn staged_in_run(run: &Path, path: &Path) -> PathBuf {
    staged(RUN).join(path.strip_prefix(run).unwrap_or(Path::new("")))
}

/// Returns whether a directory is named like a node, such as `n3`.
fn is_node_name(name: &std::ffi::OsStr) -> bool {
    let number = name.to_str().and_then(|name| name.strip_prefix('n'));
    number.is_some_and(|number| number.parse::<u16>().is_ok())
}

/// The plan for the root of a node.
struct Root<'r> {
    steps: Steps,
    layer: Layer,
    layout: &'r Layout,
    /// Whether the node has never run. Otherwise it lacks only what is [`VOLATILE`].
    is_new: bool,
}

impl Root<'_> {
    /// Builds the parts of the root that survive a power cut.
    fn install(&mut self) {
        let steps = &mut self.steps;
        for path in [ROOT, KEPT_HOME, VOLATILE_LAYER] {
            steps.directory(path, 0o755);
        }
        steps.bind(ROOT, ROOT);
        for path in SPECIAL {
            steps.directory(staged(path), 0o755);
        }
        steps.read_only("/sys", staged("/sys"));
        self.layer.cover_entries(steps, Path::new("/"), Path::new(ROOT), STAGE, &gets_layer);

        // As a mount point, it cannot be replaced by a link.
        let devices = staged("/dev");
        steps.bind(&devices, &devices);
        for device in DEVICES {
            steps.file(devices.join(device), "");
            steps.read_only(Path::new("/dev").join(device), devices.join(device));
        }
        for (name, target) in DEVICE_LINKS {
            steps.link(devices.join(name), target);
        }
        for name in ["shm", "pts"] {
            steps.directory(devices.join(name), 0o755);
        }
        if Path::new("/dev/pts/ptmx").exists() {
            steps.mount("devpts", devices.join("pts"), 0, "ptmxmode=666");
        }
    }

    /// Builds what a power cut empties.
    fn renew_volatile(&mut self) {
        let steps = &mut self.steps;
        for path in VOLATILE.map(staged).into_iter().chain([VOLATILE_LAYER.into()]) {
            if !self.is_new {
                steps.unmount(&path);
            }
            steps.mount("tmpfs", path, 0, "");
        }

        let visible = &self.layout.visible;
        for path in VOLATILE {
            self.layer.cover_entries(steps, Path::new(path), &staged(path), VOLATILE_LAYER, &|entry| {
                entry != Path::new(OWN) && visible.iter().any(|used| used.starts_with(entry))
            });
        }

        // Packages create directories such as /run/postgresql at each boot, and their servers expect them.
        for entry in fs::read_dir("/run").into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                steps.directory(staged(entry.path()), 0o755);
            } else if let Ok(target) = fs::read_link(entry.path()) {
                steps.link(staged(entry.path()), target);
            }
        }

        view::fixed_paths(steps, self.layout, &|path| staged(path));
        steps.bind(KEPT_HOME, staged(HOME));
    }

    /// Adds the directories in which changes are real. `own` is that of the node.
    fn share(&mut self, own: &Path) -> io::Result<()> {
        let Layout { run, project, shared, .. } = self.layout;
        for directory in project.iter().chain(shared) {
            if Layout::can_share(directory) {
                self.share_directory(directory, directory);
            }
        }
        if let Some(project) = project {
            self.share_directory(project, Path::new(PROJECT));
        }

        // Nodes may exchange files in the directory above theirs.
        let all = own.parent().filter(|all| all.starts_with(run)).unwrap_or(own);
        self.steps.read_only(run, staged_in_run(run, run));
        self.steps.bind(all, staged_in_run(run, all));
        for entry in fs::read_dir(all)?.flatten().filter(|entry| entry.path() != own) {
            if is_node_name(&entry.file_name()) {
                self.steps.read_only(entry.path(), staged_in_run(run, &entry.path()));
            }
        }
        Ok(())
    }

    /// Lets `source` appear at `path` for writing, except for the run directory if that is below it.
    fn share_directory(&mut self, source: &Path, path: &Path) {
        self.bind(source, path);
        // The store is usually beside the definition.
        let run = &self.layout.run;
        if let Ok(below) = run.strip_prefix(source) {
            self.steps.read_only(run, staged(path).join(below));
        }
    }

    /// Bind-mounts `source` at `path`, unless that mount remains from an earlier start.
    fn bind(&mut self, source: &Path, path: &Path) {
        if VOLATILE.iter().any(|volatile| path.starts_with(volatile)) {
            let above: Vec<_> = path.ancestors().skip(1).collect();
            for path in above.into_iter().rev() {
                self.steps.directory(staged(path), 0o755);
            }
            self.steps.mount_point(source, &staged(path));
        } else if !self.is_new {
            return;
        }
        self.steps.bind(source, staged(path));
    }
}
