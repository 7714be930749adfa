//! Checks whether lossy disks, which can lose unsynced data, can be mounted, by mounting one.

use super::error::DiskError;
use super::lossy::LossyDisk;
use super::names::NameDurability;
use super::volume::is_root;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// The AppArmor profile by which distributions confine `fusermount3`: Ubuntu since 25.04.
const PROFILE: &str = "/etc/apparmor.d/fusermount3";

/// How the name of the directory of a probe begins. The PID and a number follow.
const PREFIX: &str = ".tribunal-disk-probe-";

/// Checks whether lossy disks (simulated disks that can lose unsynced data) can be mounted in the directory
/// for temporary files, by mounting one.
///
/// # Errors
/// If not: why, and what to do about it.
pub fn check_support() -> Result<(), String> {
    check_support_at(&std::env::temp_dir())
}

/// Checks whether lossy disks (simulated disks that can lose unsynced data) can be mounted in this directory
/// or, if it does not exist yet, in the nearest one above, by mounting one: AppArmor may allow it in some
/// directories only.
///
/// # Errors
/// If not: why, and what to do about it.
pub fn check_support_at(directory: &Path) -> Result<(), String> {
    if let Err(error) = fs::OpenOptions::new().read(true).write(true).open("/dev/fuse") {
        let advice = match (error.kind(), is_root()) {
            (io::ErrorKind::NotFound, _) => {
                "load the module with `modprobe fuse`, or give the container `--device /dev/fuse`"
            }
            (_, true) => "give the container `--device /dev/fuse`",
            (_, false) => "run as root, or allow access as most distributions do: `chmod 666 /dev/fuse`",
        };
        return Err(format!("/dev/fuse cannot be opened ({error}): {advice}"));
    }
    let directory = existing(directory).map_err(|error| {
        format!("cannot find a directory for lossy disks at or above {}: {error}", directory.display())
    })?;
    let probe = directory.join(format!("{PREFIX}{}-{}", std::process::id(), number()));
    fs::create_dir(&probe)
        .map_err(|error| format!("cannot create the directory {}: {error}", probe.display()))?;
    let mounted = LossyDisk::mount(&probe, &probe, NameDurability::Kept).and_then(|mut disk| disk.unmount());
    let _left = fs::remove_dir(&probe);
    mounted.map_err(|error| match advice(&error, is_root(), is_confined()) {
        Some(advice) => format!("{error}: {advice}"),
        None => error.to_string(),
    })
}

/// Returns whether this is the directory of a probe.
pub(super) fn is_probe(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
}

/// Removes the empty directories that the killed process `pid` has left in `directory` when it checked the
/// support for lossy disks.
pub fn remove_probes(directory: &Path, pid: u32) {
    let prefix = format!("{PREFIX}{pid}-");
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    for probe in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)) {
        let _mounted = fs::remove_dir(probe.path());
    }
}

/// Returns what to do about a disk that could not be mounted, as far as the reason is known.
fn advice(error: &DiskError, root: bool, confined: bool) -> Option<String> {
    let source = &error.source;
    let text = source.to_string().to_lowercase();
    let refused = source.kind() == io::ErrorKind::PermissionDenied
        || text.contains("denied")
        || text.contains("not permitted");
    match (root, source.kind()) {
        (true, _) if refused => Some(
            "root may not mount here; a container needs `--cap-add SYS_ADMIN --security-opt apparmor=unconfined`"
                .to_owned(),
        ),
        (true, _) => None,
        (false, io::ErrorKind::NotFound) => {
            Some("run as root, or install fusermount3 (Debian and Ubuntu: `apt install fuse3`)".to_owned())
        }
        (false, _) if refused && confined => Some(format!(
            "AppArmor confines fusermount3 ({PROFILE}), on Ubuntu to $HOME, /tmp, /mnt and /media: use a directory in \
             one of them, run as root, or allow this directory in that profile"
        )),
        (false, _) if refused => Some("run as root, or choose a directory that belongs to you".to_owned()),
        (false, _) => None,
    }
}

/// Returns whether AppArmor may forbid `fusermount3` what its user may do. Only root can read which profiles
/// are enforced.
fn is_confined() -> bool {
    let enabled = fs::read_to_string("/sys/module/apparmor/parameters/enabled").unwrap_or_default();
    enabled.starts_with('Y') && Path::new(PROFILE).exists()
}

/// Returns the directory, or the nearest one above it that exists.
fn existing(directory: &Path) -> io::Result<PathBuf> {
    let directory = std::path::absolute(directory)?;
    let found = directory.ancestors().find(|directory| directory.is_dir());
    found.map(Path::to_owned).ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Returns a number for a probe, because simultaneous probes need different names.
fn number() -> u64 {
    static PROBES: AtomicU64 = AtomicU64::new(0);
    PROBES.fetch_add(1, Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "real: needs root and FUSE"]
    fn the_check_mounts_a_disk_in_the_given_directory() {
        let store = tempfile::tempdir().unwrap();
        check_support().unwrap();
        assert_eq!(check_support_at(store.path()), Ok(()));
        assert_eq!(check_support_at(&store.path().join("raft/latest")), Ok(()), "it does not exist yet");
        assert_eq!(fs::read_dir(store.path()).unwrap().count(), 0, "nothing is left behind");
        // Nothing can be created in /proc, wherever else it works.
        let why = check_support_at(Path::new("/proc/sys")).unwrap_err();
        assert!(why.contains("/proc/sys/"), "{why}");
    }

    #[test]
    fn the_advice_fits_the_reason() {
        let failed = |source| DiskError { doing: "mount a lossy disk at", path: "/srv/store".into(), source };
        // Errors of fusermount3 have no specific `io::ErrorKind`.
        let denied = || failed(io::Error::other("fusermount3: mount failed: Permission denied\n"));
        let confined = advice(&denied(), false, true).unwrap();
        assert!(confined.contains("AppArmor") && confined.contains("$HOME"), "{confined}");
        assert!(!advice(&denied(), false, false).unwrap().contains("AppArmor"));
        let root = advice(&failed(io::Error::from_raw_os_error(libc::EPERM)), true, true).unwrap();
        assert!(root.contains("SYS_ADMIN") && !root.contains("run as root"), "{root}");
        let missing = advice(&failed(io::ErrorKind::NotFound.into()), false, true).unwrap();
        assert!(missing.contains("install fusermount3"), "{missing}");
        assert_eq!(advice(&failed(io::Error::from_raw_os_error(libc::EIO)), false, true), None);
        assert_eq!(advice(&failed(io::Error::from_raw_os_error(libc::ENODEV)), true, false), None);
    }
}
