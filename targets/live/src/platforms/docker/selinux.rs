//! Bind mounts where SELinux confines containers.

use std::fs;

/// Contains `1` if SELinux enforces its policy instead of only reporting violations.
const ENFORCE: &str = "/sys/fs/selinux/enforce";

/// Returns the engine's arguments that give a container access to bind-mounted directories of this machine;
/// `None` if it needs none, because SELinux is not enforcing.
///
/// Where SELinux is enforcing, a confined container may not even read them. Relabelling (`:Z`) is no
/// alternative: Docker's `--mount` does not support it, and the file system of a lossy disk has no labels.
pub fn selinux_args() -> Option<[&'static str; 2]> {
    arguments(fs::read_to_string(ENFORCE).ok().as_deref())
}

fn arguments(enforce: Option<&str>) -> Option<[&'static str; 2]> {
    if enforce?.trim() != "1" {
        return None;
    }
    Some(["--security-opt", "label=disable"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_are_unconfined_only_where_selinux_is_enforcing() {
        assert_eq!(arguments(Some("1\n")), Some(["--security-opt", "label=disable"]));
        assert_eq!(arguments(Some("0")), None, "SELinux is permissive");
        assert_eq!(arguments(None), None, "SELinux is disabled");
    }
}
