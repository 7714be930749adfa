//! Extended attributes (xattr(7)) of cgroups, which exist as long as the group does.
//!
//! With them, a later process can restore the state of a group even if the process that changed it was
//! killed.
#![expect(unsafe_code, reason = "extended attributes have no interface in the standard library")]

use super::error::CgroupError;
use std::ffi::{CString, OsStr};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Ordinary users may write `user` attributes, which cgroups have since Linux 5.7; root may write
/// `trusted` ones on every kernel.
const NAMESPACES: [&str; 2] = ["user", "trusted"];
/// The longest value that the kernel accepts (`XATTR_SIZE_MAX`).
const LONGEST: usize = 64 << 10;

/// Sets the extended attribute `name` of the cgroup at the path `group`, in place of an older value.
///
/// # Errors
/// If the kernel does not support extended attributes of cgroups, or this process may not write them.
pub fn set(group: &Path, name: &str, value: &str) -> Result<(), CgroupError> {
    set_in(NAMESPACES[0], group, name, value)
        .or_else(|_| set_in(NAMESPACES[1], group, name, value))
        .map_err(CgroupError::at("set an extended attribute of the cgroup", group))
}

fn set_in(namespace: &str, group: &Path, name: &str, value: &str) -> io::Result<()> {
    let path = c_string(group.as_os_str())?;
    let name = c_string(OsStr::new(&format!("{namespace}.{name}")))?;
    // SAFETY: two strings that end with a zero; the pointer and the length are those of `value`.
    let done = unsafe { libc::setxattr(path.as_ptr(), name.as_ptr(), value.as_ptr().cast(), value.len(), 0) };
    if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Returns the extended attribute `name` of the cgroup at the path `group`; `None` if it has none of
/// that name.
pub fn get(group: &Path, name: &str) -> Option<String> {
    NAMESPACES.iter().find_map(|kind| {
        let path = c_string(group.as_os_str()).ok()?;
        let name = c_string(OsStr::new(&format!("{kind}.{name}"))).ok()?;
        let mut value = vec![0u8; LONGEST];
        // SAFETY: two strings that end with a zero; the kernel writes at most `LONGEST` bytes into a buffer
        // of that size.
        let got = unsafe { libc::getxattr(path.as_ptr(), name.as_ptr(), value.as_mut_ptr().cast(), LONGEST) };
        value.truncate(usize::try_from(got).ok()?);
        String::from_utf8(value).ok()
    })
}

/// Removes the extended attribute `name` of the cgroup at the path `group`, if it has one of that
/// name.
pub fn remove(group: &Path, name: &str) {
    for kind in NAMESPACES {
        if let (Ok(path), Ok(name)) =
            (c_string(group.as_os_str()), c_string(OsStr::new(&format!("{kind}.{name}"))))
        {
            // SAFETY: two strings that end with a zero. It fails if there is no such attribute, which does no
            // harm.
            unsafe { libc::removexattr(path.as_ptr(), name.as_ptr()) };
        }
    }
}

fn c_string(text: &OsStr) -> io::Result<CString> {
    Ok(CString::new(text.as_bytes())?)
}
