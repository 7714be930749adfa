//! A connection to one host: establishes it, checks the host key and logs in.

use super::keys::base64;
use super::keys::known_hosts::{KnownHost, Trust, append, key_type};
use super::login::{AttemptResult, Login};
use super::route::{NO_ADDRESS, Route};
use super::{HostLine, SshOptions};
use cluster::HarnessError;
use history::typed::shell_word;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use ssh2::{Channel, HashType, MethodType, Session};
use std::error::Error;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// An SSH connection to one host. Only one thread can use it; doing two things at once takes two connections.
pub struct Connection {
    /// The SSH session.
    pub session: Session,
    /// The address of this machine in the connection, which link faults on the host must not affect.
    pub local_address: IpAddr,
    /// The socket of the connection, for polling.
    pub socket: TcpStream,
    /// The name and address of the host, for messages.
    label: String,
}

/// The output and the exit code of a command that has run on a host.
#[derive(Debug)]
pub struct CommandOutput {
    /// The standard output of the command.
    pub out: String,
    /// The standard error of the command. If a signal ended the command, the last line names the signal.
    pub err: String,
    /// The exit code of the command; if a signal ended it, 128 plus the signal's number, as in shells.
    pub code: i32,
}

/// The only command that a login shell gets. All shells read it alike, whatever their syntax.
const START_SH: &str = "exec /bin/sh";
/// The line that a script prints first. What comes before it is a greeting of the login shell.
const BEGIN: &str = "tribunal: the script begins";
/// The length of the longest greeting, in bytes.
const MAX_GREETING: usize = 1 << 20;
/// The longest wait for the socket, in milliseconds. While libssh2 reads one stream, it may take bytes of the
/// other from the socket, and `poll` does not report those.
const POLL_MILLIS: u8 = 10;

/// Held while a host's key is looked up and added, because other threads connect at the same time.
static KNOWN_HOSTS: Mutex<()> = Mutex::new(());

impl Connection {
    /// Connects to a host and logs in.
    ///
    /// # Errors
    /// If the host cannot be reached, its key cannot be trusted, or the login is rejected.
    pub fn open(line: &HostLine, options: &SshOptions) -> Result<Connection, HarnessError> {
        let route = Route::find(line, options)?;
        let label = format!("{} ({}:{})", line.name, route.host, route.port);
        let mut login = Login::new(&route, options);
        let mut disconnected = false;
        loop {
            let connection = match Connection::connect(&route, options, &label) {
                Ok(connection) => connection,
                // Servers may block an address for a while after failed logins.
                Err(why) if disconnected => {
                    let why = format!("{}; then: {why}", login.failures());
                    return Err(HarnessError::new(format!("log in to {label}"), why));
                }
                Err(why) => return Err(why),
            };
            match login.attempt(&connection.session) {
                AttemptResult::LoggedIn => return Ok(connection),
                AttemptResult::Disconnected => disconnected = true,
                AttemptResult::Refused => {
                    let doing = format!("log in to {label} as {}", route.user);
                    return Err(HarnessError::new(doing, login.failures())
                        .advise("use a key (--key), a password or a user that the host accepts"));
                }
            }
        }
    }

    /// Connects and checks the host key.
    fn connect(route: &Route, options: &SshOptions, label: &str) -> Result<Connection, HarnessError> {
        let doing = format!("connect to {label}");
        let addresses = (route.host.as_str(), route.port).to_socket_addrs();
        let addresses = addresses.map_err(|why| HarnessError::new(&doing, why).advise(NO_ADDRESS))?;
        let socket = connect_to_any(addresses, options).map_err(|why| {
            HarnessError::new(&doing, why).advise("is the host up, and is its sshd on this port?")
        })?;
        let local_address = socket.local_addr().map_err(|why| HarnessError::new(&doing, why))?.ip();

        let mut session = Session::new().map_err(|why| HarnessError::new(&doing, why))?;
        session.set_timeout(u32::try_from(options.silence_timeout.as_millis()).unwrap_or(u32::MAX));
        session.set_tcp_stream(socket.try_clone().map_err(|why| HarnessError::new(&doing, why))?);

        let known = known(route)?;
        handshake(&mut session, &known).map_err(|why| HarnessError::new(&doing, why))?;
        verify_host_key(&session, route, label)?;
        Ok(Connection { session, local_address, socket, label: label.to_owned() })
    }

    /// Starts a script in `/bin/sh`, and returns its channel, without the greeting of the login shell.
    ///
    /// The script is sent as the input of `sh`, because shells such as tcsh and fish have other rules for
    /// quoting. What is written to the channel afterwards is the input of the script.
    ///
    /// # Errors
    /// If the connection fails, or the login shell does not start `sh`.
    pub fn start(&self, script: &str) -> Result<Channel, HarnessError> {
        let doing = format!("run /bin/sh on {}", self.label);
        let mut channel = self.session.channel_session().map_err(|why| HarnessError::new(&doing, why))?;
        channel.exec(START_SH).map_err(|why| HarnessError::new(&doing, why))?;

        // `sh` reads this whole list before it runs a part of it, and never takes later input for commands.
        let list = format!("{{ echo '{BEGIN}'; echo '{BEGIN}' >&2; {script}\n}}; exit\n");
        // If the login shell has exited already, its output has the reason.
        let _exited = channel.write_all(list.as_bytes());

        let mut greeting = Vec::new();
        let skipped = skip_greeting(&mut channel, &mut greeting)
            .and_then(|()| skip_greeting(&mut channel.stderr(), &mut Vec::new()));
        let Err(error) = skipped else { return Ok(channel) };
        if error.kind() == io::ErrorKind::UnexpectedEof {
            let _incomplete = linux::output::append(channel.stderr(), &mut greeting);
        }
        let printed = String::from_utf8_lossy(&greeting);
        let why = match printed.lines().rfind(|line| !line.trim().is_empty()) {
            Some(line) => format!("{error}; the login shell printed {:?}", line.trim()),
            None => error.to_string(),
        };
        Err(HarnessError::new(doing, why).advise(
            "`ssh HOST /bin/sh` must work: use an account without a restricted login shell or a forced command \
             (--ssh-user), and let its startup files neither read input nor start another shell",
        ))
    }

    /// Runs a script in `/bin/sh`, and waits for its exit.
    ///
    /// # Errors
    /// If the connection fails, or the script prints too much, which closes the connection. A script that
    /// fails is not an error.
    pub fn run(&self, script: &str) -> Result<CommandOutput, HarnessError> {
        self.run_with_input(script, &[])
    }

    /// Like [`Connection::run`], for a script that reads `input`.
    pub fn run_with_input(&self, script: &str, input: &[u8]) -> Result<CommandOutput, HarnessError> {
        self.finish(self.start(script)?, input)
            .map_err(|why| HarnessError::new(format!("run {script:?} on {}", self.label), why))
    }

    fn finish(&self, mut channel: Channel, input: &[u8]) -> Result<CommandOutput, Box<dyn Error>> {
        for chunk in input.chunks(1 << 20) {
            channel.write_all(chunk)?;
        }
        channel.send_eof()?;

        self.session.set_blocking(false);
        let printed = self.read_output(&channel);
        self.session.set_blocking(true);
        if printed.is_err() {
            // Otherwise, dropping the channel would wait for a script that may never exit.
            let _closed = self.socket.shutdown(Shutdown::Both);
        }
        let [out, mut err] = printed?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());

        // The order matters: libssh2 fails later if a channel is dropped while it is open.
        channel.wait_eof()?;
        channel.close()?;
        channel.wait_close()?;

        // If a signal ended the command, libssh2 returns zero as its exit status.
        let code = match channel.exit_signal()?.exit_signal {
            None => channel.exit_status()?,
            Some(signal) => {
                err += &format!("\nit was ended by SIG{signal}");
                exit_code(&signal)
            }
        };
        Ok(CommandOutput { out, err, code })
    }

    /// Reads the standard output and the standard error of a script, in a session that does not block.
    fn read_output(&self, channel: &Channel) -> io::Result<[Vec<u8>; 2]> {
        let silence_limit = Duration::from_millis(self.session.timeout().into());
        read_in_turns([channel.stream(0), channel.stderr()], silence_limit, || {
            let has_ended = channel.eof();
            if !has_ended {
                // If a signal interrupts this, the streams are only read earlier.
                let _woken = poll(&mut [PollFd::new(self.socket.as_fd(), PollFlags::POLLIN)], POLL_MILLIS);
            }
            has_ended
        })
    }

    /// Returns the host's name and address for messages, such as "db1 (10.0.0.1:22)".
    pub fn label(&self) -> &str {
        &self.label
    }
}

/// Appends the bytes that can be read without blocking to `output`, and returns their number.
///
/// # Errors
/// If the stream fails, or `output` exceeds the limit for the output of a command.
pub(super) fn read_available(stream: impl Read, output: &mut Vec<u8>) -> io::Result<usize> {
    let length = output.len();
    match linux::output::append(stream, output) {
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(output.len() - length),
    }
}

/// Reads two streams that do not block. They share the window of their channel, so one that is not read would
/// stall the other. `await_end` waits briefly for more bytes, and returns whether both streams have ended. A
/// `silence_limit` of zero is no limit, as in libssh2.
fn read_in_turns(
    mut streams: [impl Read; 2],
    silence_limit: Duration,
    mut await_end: impl FnMut() -> bool,
) -> io::Result<[Vec<u8>; 2]> {
    let mut outputs = [Vec::new(), Vec::new()];
    let mut last_received = Instant::now();
    loop {
        for (stream, output) in streams.iter_mut().zip(&mut outputs) {
            if read_available(stream, output)? > 0 {
                last_received = Instant::now();
            }
        }
        if await_end() {
            return Ok(outputs);
        }
        if !silence_limit.is_zero() && last_received.elapsed() > silence_limit {
            let why = format!("timed out: the host sent nothing for {} s", silence_limit.as_secs_f64());
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
    }
}

/// Reads a stream into `greeting`, up to the end of the line [`BEGIN`] and no further.
fn skip_greeting(stream: &mut impl Read, greeting: &mut Vec<u8>) -> io::Result<()> {
    let end = format!("{BEGIN}\n");
    while !greeting.ends_with(end.as_bytes()) {
        let mut byte = [0];
        if stream.read(&mut byte)? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the session has ended"));
        }
        if greeting.len() == MAX_GREETING {
            return Err(io::Error::other("the greeting does not end"));
        }
        greeting.push(byte[0]);
    }
    Ok(())
}

/// Performs the SSH handshake. It prefers the types of host key that `known_hosts` has for the host.
fn handshake(session: &mut Session, known: &KnownHost) -> Result<(), ssh2::Error> {
    let algorithms = session.supported_algs(MethodType::HostKey)?;
    session.method_pref(MethodType::HostKey, &known.order(&algorithms).join(","))?;
    session.handshake()
}

/// Returns the exit code by which shells report that this signal, such as `KILL`, ended a command.
fn exit_code(signal: &str) -> i32 {
    format!("SIG{signal}").parse::<Signal>().map_or(255, |signal| 128 + signal as i32)
}

/// Connects to the first address that accepts the connection.
fn connect_to_any(
    addresses: impl Iterator<Item = SocketAddr>,
    options: &SshOptions,
) -> Result<TcpStream, String> {
    let mut error = "the name of the host has no address".to_owned();
    for address in addresses {
        match TcpStream::connect_timeout(&address, options.connect_timeout) {
            Ok(socket) => {
                socket.set_nodelay(true).map_err(|why| why.to_string())?;
                return Ok(socket);
            }
            Err(why) => error = why.to_string(),
        }
    }
    Err(error)
}

fn known(route: &Route) -> Result<KnownHost, HarnessError> {
    let known = KnownHost::read(&route.known_hosts, &route.names);
    known.map_err(|why| HarnessError::new("read the known host keys", why))
}

/// Compares the host's key with the known ones, and adds it if that is allowed.
fn verify_host_key(session: &Session, route: &Route, label: &str) -> Result<(), HarnessError> {
    let name = &route.names[0];
    let doing = format!("verify the host key of {label}");
    let (key, _) = session.host_key().ok_or_else(|| HarnessError::new(&doing, "the host sent no key"))?;
    let fingerprint = session.host_key_hash(HashType::Sha256).map(base64::encode).unwrap_or_default();
    let fingerprint = format!("SHA256:{}", fingerprint.trim_end_matches('='));
    let presented = format!("{} key {fingerprint}", key_type(key).unwrap_or("unknown"));
    let _alone = KNOWN_HOSTS.lock();
    let known = known(route)?;
    match known.check(key) {
        Trust::Known => Ok(()),
        Trust::New(_) if route.accept_new_hosts => {
            let Some(file) = &route.new_keys else { return Ok(()) };
            append(file, name, key).map_err(|why| {
                HarnessError::new(&doing, format!("cannot add the key to {}: {why}", file.display()))
            })
        }
        Trust::New(authority) => {
            let authority = authority.map(|entry| {
                let location = format!("{} line {}", entry.file.display(), entry.line);
                format!(
                    " ({location} has a certificate authority for it, but host certificates are not \
                     supported)"
                )
            });
            let file = route.new_keys.as_ref().or(route.known_hosts.first());
            let file = file.map_or("any known_hosts file".to_owned(), |file| file.display().to_string());
            let why =
                format!("the host is not in {file}{}; it has the {presented}", authority.unwrap_or_default());
            Err(HarnessError::new(&doing, why)
                .advise(format!("if you know that this is its key: {}", how_to_trust(route))))
        }
        Trust::Changed(entry) => {
            let file = entry.file.display().to_string();
            let why = format!(
                "THE HOST KEY HAS CHANGED: it is not the one in {file} line {}, but the {presented}; \
                 another machine may be impersonating the host, or it was reinstalled",
                entry.line
            );
            Err(HarnessError::new(&doing, why).advise(format!(
                "if you know why it changed, remove the old key: ssh-keygen -f {} -R {}, and try again",
                shell_word(&file),
                shell_word(name)
            )))
        }
        Trust::Revoked(entry) => {
            let location = format!("{} line {}", entry.file.display(), entry.line);
            Err(HarnessError::new(
                &doing,
                format!("THE HOST KEY IS REVOKED in {location}: it is the {presented}"),
            )
            .advise("do not use the host until it has another key"))
        }
    }
}

/// Returns what makes the key of a new host trusted: a command that adds it to the user's file, or an option.
fn how_to_trust(route: &Route) -> String {
    let Route { host, port, names, new_keys, .. } = route;
    let Some(file) = new_keys else {
        return "add it to a file and pass that with --known-hosts, or use --accept-new-hosts".to_owned();
    };
    let (option, scanned) = match port {
        22 => (String::new(), host.clone()),
        port => (format!("-p {port} "), format!("[{host}]:{port}")),
    };
    // ssh-keyscan writes the name that it was given, but with `HostKeyAlias` only the alias is looked up.
    let rename = if names.contains(&scanned) {
        String::new()
    } else {
        format!(" | sed {}", shell_word(&format!("s|^[^#][^ ]*|{}|", names[0])))
    };
    let file = shell_word(&file.display().to_string());
    format!("ssh-keyscan {option}{host}{rename} >> {file}, or --accept-new-hosts")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::net::UnixStream;
    use std::process::Command;

    #[test]
    fn only_the_greeting_is_skipped() {
        for greeting in [&b""[..], b"Welcome\n", b"no line end", b"\xff\x1b[1m"] {
            let stream = [greeting, BEGIN.as_bytes(), b"\nLinux\n"].concat();
            let mut rest = stream.as_slice();
            skip_greeting(&mut rest, &mut Vec::new()).unwrap();
            assert_eq!(rest, b"Linux\n");
        }
        assert!(skip_greeting(&mut &b"This account is not available.\n"[..], &mut Vec::new()).is_err());
        assert!(skip_greeting(&mut io::repeat(b'y'), &mut Vec::new()).is_err());
    }

    /// Returns a stream that would block, and the end from which it gets its bytes.
    fn idle_stream() -> (UnixStream, UnixStream) {
        let (stream, script) = UnixStream::pair().unwrap();
        stream.set_nonblocking(true).unwrap();
        (stream, script)
    }

    #[test]
    fn a_script_that_floods_one_stream_fails_while_the_other_is_silent() {
        for flooded in [0, 1] {
            let (idle, _script) = idle_stream();
            let flood = fs::File::open("/dev/zero").unwrap().take(2 * linux::output::LIMIT);
            let mut streams: [Box<dyn Read>; 2] = [Box::new(flood), Box::new(idle)];
            streams.swap(0, flooded);
            let why = read_in_turns(streams, Duration::ZERO, || true).map(drop).unwrap_err().to_string();
            assert!(why.contains("printed more than 64 MiB"), "{why}");
        }
    }

    #[test]
    fn output_that_arrives_in_pieces_is_read_whole() {
        let (out, mut script_out) = idle_stream();
        let (err, mut script_err) = idle_stream();
        let mut pieces = ["a", "b"].into_iter();
        let printed = read_in_turns([out, err], Duration::ZERO, || {
            let Some(piece) = pieces.next() else { return true };
            write!(script_out, "{piece}").unwrap();
            write!(script_err, "{piece}!").unwrap();
            false
        });
        assert_eq!(printed.unwrap(), [b"ab".to_vec(), b"a!b!".to_vec()]);
    }

    #[test]
    fn a_silent_script_times_out() {
        let printed = read_in_turns([io::empty(), io::empty()], Duration::from_millis(1), || false);
        assert_eq!(printed.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[test]
    fn a_command_that_a_signal_ended_has_failed() {
        assert_eq!((exit_code("KILL"), exit_code("TERM"), exit_code("SEGV")), (137, 143, 139));
        assert_eq!(exit_code("SIG@openssh.com"), 255, "sshd does not name every signal");
    }

    #[test]
    fn the_advised_command_adds_the_key_under_the_name_that_is_looked_up() {
        let directory = tempfile::tempdir().unwrap();
        let advice = |line: &str, settings: &str| {
            let config = directory.path().join("config");
            fs::write(&config, settings).unwrap();
            let options = SshOptions { config: Some(config), agent: false, ..SshOptions::default() };
            how_to_trust(&Route::find(&HostLine::parse(line).unwrap()[0], &options).unwrap())
        };
        let file = "UserKnownHostsFile /known\n";
        assert_eq!(advice("m1", file), "ssh-keyscan m1 >> /known, or --accept-new-hosts");
        assert_eq!(advice("m1:2222", file), "ssh-keyscan -p 2222 m1 >> /known, or --accept-new-hosts");
        assert!(advice("m1", "UserKnownHostsFile none\n").contains("--known-hosts"));

        let aliased = advice("m1:2222", &format!("HostKeyAlias cluster\n{file}"));
        let rename = aliased.strip_prefix("ssh-keyscan -p 2222 m1 | ").unwrap();
        let rename = rename.strip_suffix(" >> /known, or --accept-new-hosts").unwrap();
        let scanned = "# m1:2222 SSH-2.0-OpenSSH_9.2\n[m1]:2222 ssh-ed25519 AAAA\n";
        let renamed = Command::new("sh").args(["-c", &format!("printf '{scanned}' | {rename}")]).output();
        let renamed = String::from_utf8(renamed.unwrap().stdout).unwrap();
        assert_eq!(renamed, "# m1:2222 SSH-2.0-OpenSSH_9.2\ncluster ssh-ed25519 AAAA\n");
    }
}
