//! Plans the mounts of a sandbox that is not a node: a single program, or the controller of a test.
//!
//! Such a sandbox sees all files of the host, but has a private `/tmp`, `/dev/shm` and `/proc`. The new
//! `/tmp` is a tmpfs that is first mounted at [`STAGE`] and filled there, because parts of the old `/tmp`
//! must be bound into it. It is then moved to `/tmp`. The functions here only return the [`Steps`] to
//! execute.

use super::mounts::Steps;
use crate::virtual_time::Program;
use crate::virtual_time::layout::{HOME, Layout, PROGRAM, PROJECT, RUN};
use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

/// Where a program that is no machine finds its data.
pub const DATA: &str = "/tmp/tribunal-data";
/// Where new file systems are filled, while the old ones are still visible. Nothing is needed from there.
pub const STAGE: &str = "/proc";
/// The directory with the paths that are the same on all machines.
pub const OWN: &str = "/tmp/tribunal";
/// The directories with the sockets of services that the C library asks for names. They would answer in real
/// time.
const SERVICES: [&str; 2] = ["/run/nscd", "/run/systemd"];
/// How many directories above the project are imitated with links, so that paths such as `../lib` work.
const ANCESTORS: usize = 3;

/// Returns where a path in the new `/tmp` is while that is filled.
fn staged(path: &Path) -> PathBuf {
    Path::new(STAGE).join(path.strip_prefix("/tmp").unwrap_or(path))
}

/// Returns the entry of `/tmp` that contains a path; `None` for a path outside `/tmp`.
fn entry_of_tmp(path: &Path) -> Option<PathBuf> {
    let name = path.strip_prefix("/tmp").ok()?.components().next()?;
    Some(Path::new("/tmp").join(name))
}

/// Lets a file or directory of this machine appear at a new path.
fn add(steps: &mut Steps, source: &Path, path: &Path) {
    steps.mount_point(source, path);
    steps.bind(source, path);
}

/// Returns the first steps in a new mount namespace.
pub fn stage() -> Steps {
    let mut steps = Steps::default();
    steps.mount("none", "/", libc::MS_REC | libc::MS_PRIVATE, "");
    steps.mount("tmpfs", STAGE, 0, "");
    steps
}

/// Returns the steps that make the view of a program that is no machine.
pub fn of_program(program: &Program) -> Steps {
    with_own_tmp(program, DATA, |steps| add(steps, &program.data, &staged(Path::new(DATA))))
}

/// Returns the steps that make the view of the controller of a world.
pub fn of_controller(program: &Program, layout: &Layout, name: &str, address: Ipv4Addr) -> Steps {
    with_own_tmp(program, OWN, |steps| {
        fixed_paths(steps, layout, &staged);
        steps.bind(&layout.run, staged(Path::new(RUN)));
        if let Some(project) = &layout.project {
            steps.bind(project, staged(Path::new(PROJECT)));
        }

        for (file, contents) in identity(name, address) {
            let own = staged(Path::new(OWN)).join(file);
            let usual = Path::new("/etc").join(file);
            steps.file(&own, &contents);
            if usual.exists() {
                steps.bind(own, usual);
            }
        }
        for directory in SERVICES.into_iter().filter(|directory| Path::new(directory).is_dir()) {
            steps.mount("tmpfs", directory, 0, "");
        }
    })
}

/// Returns the steps that give a program its private directories. `fill` adds the directory `own` to the new
/// `/tmp`.
fn with_own_tmp(program: &Program, own: &str, fill: impl FnOnce(&mut Steps)) -> Steps {
    let mut steps = stage();

    let visible: BTreeSet<PathBuf> = program.visible.iter().filter_map(|path| entry_of_tmp(path)).collect();
    for path in visible.iter().filter(|path| path.exists() && *path != Path::new(own)) {
        add(&mut steps, path, &staged(path));
    }
    fill(&mut steps);

    steps.mount(STAGE, "/tmp", libc::MS_MOVE, "");
    steps.mount("proc", "/proc", 0, "");
    if Path::new("/dev/shm").is_dir()
        && !program.command.iter().any(|word| Path::new(word).starts_with("/dev/shm"))
    {
        steps.mount("tmpfs", "/dev/shm", 0, "");
    }
    steps
}

/// Returns the files that a machine has in place of those in `/etc`, beginning with `hosts`.
pub fn identity(name: &str, address: Ipv4Addr) -> [(&'static str, String); 3] {
    let hosts = format!("127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n{address} {name}\n");
    // Perl reads `shadow` whenever it looks up a user, which would make the runs of root differ from those of
    // other users.
    [("hosts", hosts), ("hostname", format!("{name}\n")), ("shadow", String::new())]
}

/// Creates [`OWN`], in which the directories of the run and of the project are still empty. `staged` returns
/// where a path is meanwhile.
pub fn fixed_paths(steps: &mut Steps, layout: &Layout, staged: &dyn Fn(&Path) -> PathBuf) {
    for path in [OWN, RUN, HOME] {
        steps.directory(staged(Path::new(path)), 0o755);
    }
    steps.file(staged(Path::new(PROGRAM)), "");
    steps.read_only(&layout.program, staged(Path::new(PROGRAM)));

    let Some(project) = &layout.project else { return };
    let imitations: Vec<&Path> = Path::new(PROJECT).ancestors().take(ANCESTORS + 1).collect();
    for imitation in imitations.iter().rev() {
        steps.directory(staged(imitation), 0o755);
    }

    // Each imitated ancestor of the project gets a link to each entry of the real ancestor.
    for (imitation, real) in imitations.into_iter().zip(project.ancestors()).skip(1) {
        for entry in fs::read_dir(real).into_iter().flatten().flatten() {
            // What else is in `/tmp` comes and goes, and the machine cannot see it.
            if real != Path::new("/tmp")
                || layout.shared.iter().any(|shared| shared.starts_with(entry.path()))
            {
                steps.link(staged(imitation).join(entry.file_name()), entry.path());
            }
        }
    }
}
