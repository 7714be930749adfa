//! What a sandbox sees of the files of this machine: all of them, but with a `/tmp`, a `/dev/shm` and a `/proc` of its own.

use super::launch::Interior;
use crate::virtual_time::Program;
use crate::virtual_time::layout::{PROGRAM, PROJECT, RUN};
use libc::c_ulong;
use std::collections::BTreeSet;
use std::ffi::{CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Where a program that is no machine finds its data.
const DATA: &str = "/tmp/tribunal-data";
/// Where the new `/tmp` is filled, while the old one is still visible. It gets another file system afterwards.
const STAGE: &str = "/proc";
/// The directory with the files that a machine has in place of those in `/etc`.
const OWN: &str = "/tmp/tribunal";
/// The directories with the sockets of services that the C library asks for names. They would answer in real time.
const SERVICES: [&str; 2] = ["/run/nscd", "/run/systemd"];
/// How many directories above the project are imitated.
const ANCESTORS: usize = 3;

/// One change of the view.
pub enum Step {
    Directory(CString),
    File(CString, Vec<u8>),
    Link { path: CString, target: CString },
    Mount { source: CString, target: CString, flags: c_ulong },
}

pub fn text(text: impl AsRef<OsStr>) -> io::Result<CString> {
    CString::new(text.as_ref().as_bytes()).map_err(io::Error::other)
}

fn mount(source: impl AsRef<OsStr>, target: impl AsRef<OsStr>, flags: c_ulong) -> io::Result<Step> {
    Ok(Step::Mount { source: text(source)?, target: text(target)?, flags })
}

/// Returns where a path in the new `/tmp` is while that is filled.
fn staged(path: impl AsRef<Path>) -> PathBuf {
    Path::new(STAGE).join(path.as_ref().strip_prefix("/tmp").unwrap_or(path.as_ref()))
}

/// Returns the steps by which a file or directory of this machine appears at a path in the new `/tmp`.
fn bind(source: &Path, path: impl AsRef<Path>) -> io::Result<[Step; 2]> {
    let target = staged(path);
    let place = if source.is_dir() {
        Step::Directory(text(&target)?)
    } else {
        Step::File(text(&target)?, Vec::new())
    };
    Ok([place, mount(source, target, libc::MS_BIND | libc::MS_REC)?])
}

/// Returns the steps that make the view of a program, and the directory in which it begins.
pub fn steps(program: &Program, interior: Option<&Interior<'_>>) -> io::Result<(Vec<Step>, PathBuf)> {
    let mut steps = vec![mount("none", "/", libc::MS_REC | libc::MS_PRIVATE)?, mount("tmpfs", STAGE, 0)?];

    let below_tmp =
        |path: &PathBuf| Some(Path::new("/tmp").join(path.strip_prefix("/tmp").ok()?.components().next()?));
    let visible: BTreeSet<PathBuf> = program.visible.iter().filter_map(below_tmp).collect();
    for path in visible.iter().filter(|path| path.exists() && (interior.is_none() || *path != Path::new(OWN)))
    {
        steps.extend(bind(path, path)?);
    }

    let directory = match interior {
        Some(interior) => {
            of_machine(interior, &mut steps)?;
            interior.layout.directory.as_deref().unwrap_or(Path::new(RUN))
        }
        None => {
            steps.extend(bind(&program.data, DATA)?);
            Path::new(DATA)
        }
    };

    steps.extend([mount(STAGE, "/tmp", libc::MS_MOVE)?, mount("proc", "/proc", 0)?]);
    if Path::new("/dev/shm").is_dir()
        && !program.command.iter().any(|word| Path::new(word).starts_with("/dev/shm"))
    {
        steps.push(mount("tmpfs", "/dev/shm", 0)?);
    }
    Ok((steps, directory.into()))
}

/// Writes a file into the directory of a node, where a fault of names can change it. Returns the steps by which it appears in `/etc`.
fn from_directory(directory: &Path, name: &str, contents: &str) -> io::Result<Vec<Step>> {
    let (own, Ok(usual)) =
        (directory.join(format!("etc-{name}")), Path::new("/etc").join(name).canonicalize())
    else {
        return Ok(Vec::new());
    };
    fs::write(&own, contents)?;
    fs::set_permissions(&own, fs::Permissions::from_mode(0o644))?;

    // A link may lead into the directory of a service, which is empty by now.
    let is_hidden = |path: &&Path| {
        SERVICES.iter().any(|service| path.starts_with(service) && *path != Path::new(service))
    };
    let hidden = Vec::from_iter(usual.ancestors().filter(is_hidden));
    let create = |path: &&Path| {
        Ok(if *path == usual { Step::File(text(path)?, Vec::new()) } else { Step::Directory(text(path)?) })
    };
    hidden.iter().rev().map(create).chain([mount(own, &usual, libc::MS_BIND)]).collect()
}

/// Adds the steps for a machine of a world.
fn of_machine(
    Interior { layout, name, address, directory, .. }: &Interior<'_>,
    steps: &mut Vec<Step>,
) -> io::Result<()> {
    steps.push(Step::Directory(text(staged(OWN))?));
    steps.extend(bind(&layout.run, RUN)?);
    steps.extend(bind(&layout.program, PROGRAM)?);

    let hosts = format!("127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n{address} {name}\n");
    // Perl reads `shadow` whenever it looks up a user, which would make the runs of root differ from those of other users.
    for (file, contents) in
        [("hosts", hosts.clone()), ("hostname", format!("{name}\n")), ("shadow", String::new())]
    {
        let (own, usual) = (staged(OWN).join(file), Path::new("/etc").join(file));
        steps.push(Step::File(text(&own)?, contents.into_bytes()));
        steps.extend(usual.exists().then(|| mount(own, usual, libc::MS_BIND)).transpose()?);
    }
    for directory in SERVICES.into_iter().filter(|directory| Path::new(directory).is_dir()) {
        steps.push(mount("tmpfs", directory, 0)?);
    }
    if let Some(directory) = directory {
        steps.extend(from_directory(directory, "hosts", &hosts)?);
        steps.extend(from_directory(directory, "resolv.conf", "")?);
    }

    let Some(project) = &layout.project else { return Ok(()) };
    let imitations: Vec<&Path> = Path::new(PROJECT).ancestors().take(ANCESTORS + 1).collect();
    for level in (1..=ANCESTORS).rev() {
        let (imitation, below) = (imitations[level], imitations[level - 1]);
        steps.push(Step::Directory(text(staged(imitation))?));

        // What else is in `/tmp` comes and goes, and the machine cannot see it.
        let real = project.ancestors().nth(level).filter(|real| *real != Path::new("/tmp"));
        let entries = real.and_then(|real| fs::read_dir(real).ok()).into_iter().flatten().flatten();
        for entry in entries.filter(|entry| Some(&*entry.file_name()) != below.file_name()) {
            steps.push(Step::Link {
                path: text(staged(imitation).join(entry.file_name()))?,
                target: text(entry.path())?,
            });
        }
    }
    steps.extend(bind(project, PROJECT)?);
    Ok(())
}
