//! Extended attributes (xattr(7)) of cgroups, which exist as long as the group does.
//!
//! With them, a later process can restore the state of a group even if the process that changed it was
//! killed.

use super::error::CgroupError;
use crate::xattr;
use std::ffi::OsString;
use std::path::Path;

/// Ordinary users may write `user` attributes, which cgroups have since Linux 5.7; root may write
/// `trusted` ones on every kernel.
const NAMESPACES: [&str; 2] = ["user", "trusted"];

/// Sets the extended attribute `name` of the cgroup at the path `group`, in place of an older value.
///
/// # Errors
/// If the kernel does not support extended attributes of cgroups, or this process may not write them.
pub fn set(group: &Path, name: &str, value: &str) -> Result<(), CgroupError> {
    let [user, trusted] = full_names(name);
    xattr::set(group, &user, value.as_bytes(), 0)
        .or_else(|_| xattr::set(group, &trusted, value.as_bytes(), 0))
        .map_err(CgroupError::at("set an extended attribute of the cgroup", group))
}

/// Returns the extended attribute `name` of the cgroup at the path `group`; `None` if it has none of
/// that name.
pub fn get(group: &Path, name: &str) -> Option<String> {
    full_names(name).iter().find_map(|name| String::from_utf8(xattr::get(group, name).ok()?).ok())
}

/// Removes the extended attribute `name` of the cgroup at the path `group`, if it has one of that
/// name.
pub fn remove(group: &Path, name: &str) {
    for name in full_names(name) {
        let _absent = xattr::remove(group, &name);
    }
}

fn full_names(name: &str) -> [OsString; 2] {
    NAMESPACES.map(|namespace| format!("{namespace}.{name}").into())
}
