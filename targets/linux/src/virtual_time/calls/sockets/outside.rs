//! Keeps simulated programs from connecting to the Unix sockets of the host, such as that of Docker.
//!
//! The files of these sockets are visible, and no namespace confines them. So `bind` records each socket file
//! that the test creates, and any other socket file is refused unless the user has allowed it.

use super::{Call, Outcome, Step};
use crate::disk::id_of;
use std::ffi::OsStr;
use std::fs::Metadata;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;

/// The environment variable with the sockets outside the test that programs may reach, separated by colons.
const ALLOWED: &str = "TRIBUNAL_ALLOW_SOCKETS";

impl Call<'_> {
    /// Returns the path in a `sockaddr_un`. An abstract address has none, and belongs to the network
    /// namespace.
    fn socket_path(&self, [address, length]: [u64; 2]) -> Option<PathBuf> {
        let mut bytes = vec![0; (length as u32 as usize).min(size_of::<libc::sockaddr_un>())];
        if address == 0 || !self.tracee.read(address, &mut bytes) {
            return None;
        }
        let path =
            bytes.strip_prefix(&(libc::AF_UNIX as u16).to_ne_bytes())?.split(|byte| *byte == 0).next()?;
        if path.is_empty() {
            return None;
        }
        Some(PathBuf::from(OsStr::from_bytes(path)))
    }

    /// Returns the path and the metadata of the socket file that a `sockaddr_un` names. `name` is the address
    /// and the length of that structure.
    fn socket_file(&mut self, name: [u64; 2]) -> Option<(PathBuf, Metadata)> {
        let path = self.socket_path(name)?;
        let file = self.find(libc::AT_FDCWD, &path)?.metadata().ok()?;
        if file.file_type().is_socket() { Some((path, file)) } else { None }
    }

    /// Lets the kernel bind a socket, and notes its file as one of the test.
    pub(super) fn bind_own(&mut self, name: [u64; 2]) -> Outcome {
        // The program can follow links for the supervisor only before its call.
        let path = self.socket_path(name).unwrap_or_default();
        let directory = path.parent().and_then(|parent| self.find(libc::AT_FDCWD, parent));
        if let Some(directory) = directory
            && let Some(name) = path.file_name()
            && self.execute().is_ok()
        {
            let path = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name);
            if let Ok(file) = path.metadata() {
                self.shared.own_sockets.insert(id_of(&file));
            }
            let now = self.file_time();
            self.shared.files.record_special(&path, now);
        }
        Ok(Step::Execute)
    }

    /// Fails if an address is that of a socket which no program of the test has made, and which the user has
    /// not named.
    pub(in super::super) fn stay_inside(&mut self, name: [u64; 2]) -> Result<(), i32> {
        let Some((path, file)) = self.socket_file(name) else { return Ok(()) };
        let allowed = std::env::var_os(ALLOWED).unwrap_or_default();
        let socket = id_of(&file);
        if self.shared.own_sockets.contains(&socket) {
            return Ok(());
        }
        let mut allowed_files = std::env::split_paths(&allowed).filter_map(|path| path.metadata().ok());
        if allowed_files.any(|allowed| id_of(&allowed) == socket) {
            return Ok(());
        }

        self.note_difference(&format!(
            "a connection to {} was refused, because that socket is outside the test; to allow it, name it in {ALLOWED}",
            path.display()
        ));
        Err(libc::ECONNREFUSED)
    }
}
