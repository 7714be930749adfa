//! Reads the files of `/proc` that describe processes, mounts, sockets and memory.
//!
//! An argument `process` is the name of a directory in `/proc`, such as a pid, `self` or `7/task/8`.
//!
//! `procfs-core` parses the files. It accepts only UTF-8 and leaves the kernel's escapes in paths, although
//! the names of processes and mounts may have any bytes. So this module escapes all bytes beyond ASCII as the
//! kernel does with a space, and decodes the paths afterwards.

pub use procfs_core::Meminfo;
pub use procfs_core::net::{TcpNetEntry, TcpState};
pub use procfs_core::process::{Stat, Status};

use procfs_core::net::TcpNetEntries;
use procfs_core::process::MountInfos;
use procfs_core::{ExplicitSystemInfo, FromRead, FromReadSI};
use std::ffi::OsString;
use std::fmt::Display;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::{fs, io};

/// A mount, as a line of `/proc/PID/mountinfo` describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mount {
    /// The number by which `/proc/PID/fdinfo` refers to the mount.
    pub id: i32,
    /// The path within the file system that is mounted.
    pub root: PathBuf,
    /// The mount point.
    pub at: PathBuf,
    /// The type of the file system, such as `ext4`.
    pub file_system: String,
    /// The device, or the name that was given in its place; empty if there is none.
    pub source: String,
    /// The names of the options of the file system, sorted.
    pub options: Vec<String>,
}

/// Reads the file `stat` of a process or thread.
///
/// # Errors
/// If there is no such process.
pub fn stat(process: impl Display) -> io::Result<Stat> {
    parse(&fs::read(format!("/proc/{process}/stat"))?)
}

/// Reads the file `status` of a process or thread.
///
/// # Errors
/// If there is no such process.
pub fn status(process: impl Display) -> io::Result<Status> {
    parse(&fs::read(format!("/proc/{process}/status"))?)
}

/// Reads `/proc/meminfo`. Its sizes are in bytes.
///
/// # Errors
/// If there is no `/proc`.
pub fn memory() -> io::Result<Meminfo> {
    parse(&fs::read("/proc/meminfo")?)
}

/// Returns the mounts that a process sees.
///
/// # Errors
/// If there is no such process.
pub fn mounts(process: impl Display) -> io::Result<Vec<Mount>> {
    parse_mounts(&fs::read(format!("/proc/{process}/mountinfo"))?)
}

/// Parses the contents of a file `mountinfo`.
///
/// # Errors
/// If a line describes no mount.
pub fn parse_mounts(table: &[u8]) -> io::Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for mount in parse::<MountInfos>(table)? {
        let mut options: Vec<String> = mount.super_options.into_keys().collect();
        options.sort();
        mounts.push(Mount {
            id: mount.mnt_id,
            root: unescaped(mount.root.as_bytes()),
            at: unescaped(mount.mount_point.as_os_str().as_encoded_bytes()),
            file_system: mount.fs_type,
            source: mount.mount_source.unwrap_or_default(),
            options,
        });
    }
    Ok(mounts)
}

/// Returns the TCP sockets in the network namespace of a process.
///
/// # Errors
/// If there is no such process.
pub fn tcp_sockets(process: impl Display) -> io::Result<Vec<TcpNetEntry>> {
    let mut sockets = parse_tcp_sockets(&fs::read(format!("/proc/{process}/net/tcp"))?)?;
    // The file is missing where IPv6 is disabled.
    let ipv6 = fs::read(format!("/proc/{process}/net/tcp6")).unwrap_or_default();
    sockets.extend(parse_tcp_sockets(&ipv6)?);
    Ok(sockets)
}

/// Parses the contents of a file `net/tcp` or `net/tcp6`. An IPv4 address is returned as such also if an IPv6
/// socket has it, as is usual with Java.
///
/// # Errors
/// If a line after the header describes no socket.
pub fn parse_tcp_sockets(table: &[u8]) -> io::Result<Vec<TcpNetEntry>> {
    // Only the byte order matters for these files.
    let machine = ExplicitSystemInfo {
        boot_time_secs: 0,
        ticks_per_second: 0,
        page_size: 0,
        is_little_endian: cfg!(target_endian = "little"),
    };
    let TcpNetEntries(mut sockets) = TcpNetEntries::from_read(table, &machine)
        .map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why.to_string()))?;
    for socket in &mut sockets {
        for address in [&mut socket.local_address, &mut socket.remote_address] {
            address.set_ip(address.ip().to_canonical());
        }
    }
    Ok(sockets)
}

/// Parses the contents of a file, whatever bytes the names in it have.
pub(crate) fn parse<T: FromRead>(contents: &[u8]) -> io::Result<T> {
    let mut text = Vec::with_capacity(contents.len());
    for byte in contents {
        if byte.is_ascii() {
            text.push(*byte);
        } else {
            text.extend(format!("\\{byte:03o}").bytes());
        }
    }
    T::from_read(text.as_slice()).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why.to_string()))
}

/// Decodes a path in which a backslash and three octal digits stand for a byte.
fn unescaped(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        path.push(digits.iter().fold(0, |byte, digit| byte << 3 | digit & 7));
        path.extend(rest);
    }
    PathBuf::from(OsString::from_vec(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn listening_and_connected_sockets_are_listed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _open = TcpStream::connect(address).unwrap();
        // A reading can miss a socket if other tests close theirs meanwhile.
        tiers::wait_until(|| {
            let all = tcp_sockets("self").unwrap();
            all.iter().any(|socket| socket.state == TcpState::Listen && socket.local_address == address)
                && all
                    .iter()
                    .any(|socket| socket.state == TcpState::Established && socket.remote_address == address)
        });
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn an_ipv6_socket_may_have_an_ipv4_address() {
        let ends = "0000000000000000FFFF00000100000A:0001 000000FD000000000000000002000000:0002";
        let table = format!("header\n0: {ends} 02 00000000:00000000 00:00000000 00000000 0 0 1");
        let sockets = parse_tcp_sockets(table.as_bytes()).unwrap();
        assert_eq!(sockets[0].local_address.to_string(), "10.0.0.1:1");
        assert_eq!(sockets[0].remote_address.to_string(), "[fd00::2]:2");
    }

    #[test]
    fn a_mount_point_may_have_any_bytes() {
        let mut rng = Rng::new(1);
        for _ in 0..500 {
            let path: Vec<u8> = (0..rng.between(1, 40)).map(|_| rng.between(1, 255) as u8).collect();
            let mut field = Vec::new();
            for byte in &path {
                // The kernel escapes only these.
                if b" \t\n\\".contains(byte) {
                    field.extend(format!("\\{byte:03o}").bytes());
                } else {
                    field.push(*byte);
                }
            }
            let line =
                [b"36 25 0:32 ", &field[..], b" ", &field, b" rw shared:1 - fuse a rw,user_id=0\n"].concat();

            let at = PathBuf::from(OsString::from_vec(path));
            let expected = Mount {
                id: 36,
                root: at.clone(),
                at,
                file_system: "fuse".to_owned(),
                source: "a".to_owned(),
                options: vec!["rw".to_owned(), "user_id".to_owned()],
            };
            assert_eq!(parse_mounts(&line).unwrap(), [expected]);
        }
        assert!(parse_mounts(b"nonsense\n").is_err());
    }

    #[test]
    fn the_name_of_a_thread_does_not_hide_its_fields() {
        let reader = std::thread::spawn(|| {
            for name in [&b"a) T (b)"[..], b"\xff\xc3", b"a\nTgid:\t1", b" "] {
                fs::write("/proc/thread-self/comm", name).unwrap();
                let stat = stat("thread-self").unwrap();
                assert_eq!(
                    (stat.state, stat.ppid.cast_unsigned()),
                    ('R', std::os::unix::process::parent_id())
                );
                assert_eq!(status("thread-self").unwrap().tgid.cast_unsigned(), std::process::id());
            }
        });
        reader.join().unwrap();
    }

    #[test]
    fn a_missing_process_is_not_found() {
        assert_eq!(status(0).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(mounts("self").unwrap().iter().any(|mount| mount.file_system == "proc"));
    }
}
