//! Tests logins against a second sshd on the first host, with files that OpenSSH's own programs create.

use crate::{AGENT, hosts, on, options, probe_error};
use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;
use tribunal_live::ssh::{HostLine, SshOptions, probe};

/// The first host.
const HOST: &str = "10.55.0.1";
/// The port of its second sshd, which has every kind of host key, and a host certificate.
const PORT: u16 = 2222;

/// Starts the second sshd unless an earlier test did. It ends with its host.
fn start(machines: &Path) -> HostLine {
    let make = "cd /etc/ssh && test ! -e many_rsa && \
                for kind in rsa ecdsa ed25519; do ssh-keygen -q -t $kind -N '' -f many_$kind; done && \
                ssh-keygen -q -t ed25519 -N '' -f authority && \
                ssh-keygen -q -s authority -h -I m1 many_ed25519.pub && \
                /usr/sbin/sshd -f /dev/null -p 2222 -h /etc/ssh/many_rsa -h /etc/ssh/many_ecdsa \
                -h /etc/ssh/many_ed25519 -o HostCertificate=/etc/ssh/many_ed25519-cert.pub \
                -o TrustedUserCAKeys=/etc/ssh/authority.pub -o AuthorizedKeysFile=/etc/ssh/tribunal_users \
                -o StrictModes=no -o UsePAM=no -o 'Subsystem=sftp internal-sftp' -o PidFile=none";
    on(1, make);
    HostLine { port: Some(PORT), ..hosts(machines).remove(0) }
}

fn run(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).output().unwrap();
    assert!(output.status.success(), "{program} {args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn scan(kind: &str) -> String {
    run("ssh-keyscan", &["-t", kind, "-p", "2222", HOST])
}

pub fn logs_in(host: &HostLine, options: &SshOptions) {
    let rows = probe(std::slice::from_ref(host), options).unwrap();
    assert!(rows.iter().any(|row| row.able.is_ok()), "{rows:?}");
}

/// Host keys are looked up as ssh does, in files that ssh-keyscan and ssh-keygen wrote.
pub fn host_keys(machines: &Path) {
    let host = start(machines);
    let scratch = TempDir::new().unwrap();
    let file = scratch.path().join("known_hosts");
    let path = file.to_str().unwrap();
    let strict = SshOptions { known_hosts: Some(file.clone()), ..options(machines) };
    for kind in ["rsa", "ecdsa", "ed25519"] {
        fs::write(&file, scan(kind)).unwrap();
        logs_in(&host, &strict);
        run("ssh-keygen", &["-q", "-H", "-f", path]);
        assert!(!fs::read_to_string(&file).unwrap().contains(HOST), "the name is hashed");
        logs_in(&host, &strict);
    }

    let good = scan("ed25519");
    let key = good.split_once(' ').unwrap().1;
    let lax = SshOptions { accept_new_hosts: true, ..strict.clone() };
    for text in [format!("{good}@revoked * {key}"), format!("@revoked [{HOST}]:2222 {key}{good}")] {
        fs::write(&file, &text).unwrap();
        let why = probe_error(&host, lax.clone());
        assert!(why.contains("THE HOST KEY IS REVOKED in") && why.contains("SHA256:"), "{why}");
        assert_eq!(fs::read_to_string(&file).unwrap(), text);
    }

    // A certificate authority's key is not a host key.
    fs::write(&file, format!("@cert-authority * {key}")).unwrap();
    let why = probe_error(&host, strict.clone());
    assert!(why.contains("host certificates are not supported"), "{why}");

    // A different key under the name with the port takes precedence over the name alone.
    let other = fs::read_to_string(machines.join("host_2.pub")).unwrap();
    fs::write(&file, format!("# mine\n{HOST} {key}[{HOST}]:2222 {other}")).unwrap();
    let why = probe_error(&host, lax.clone());
    let print = on(1, "ssh-keygen -l -f /etc/ssh/many_ed25519.pub");
    assert!(why.contains("THE HOST KEY HAS CHANGED") && why.contains("line 3"), "{why}");
    assert!(why.contains(print.split(' ').nth(1).unwrap()), "{why} {print}");
    // Follows the advice in the message.
    let advice = format!("ssh-keygen -f {path} -R '[{HOST}]:2222'");
    assert!(why.contains(&advice), "{why}");
    run("sh", &["-c", &advice]);
    logs_in(&host, &strict);
    fs::write(&file, format!("{HOST} {other}[{HOST}]:2222 {key}")).unwrap();
    logs_in(&host, &strict);

    // With `HostKeyAlias`, the advised command adds the key under the alias.
    let config = scratch.path().join("config");
    fs::write(&config, "HostKeyAlias cluster\n").unwrap();
    let aliased = SshOptions { config: Some(config), ..strict };
    let why = probe_error(&host, aliased.clone());
    let advice = why.split_once("this is its key: ").unwrap().1.split_once(", or --accept").unwrap().0;
    run("sh", &["-c", advice]);
    logs_in(&host, &aliased);
}

/// A new host is added to `known_hosts` by the same line that ssh would append.
pub fn new_hosts(machines: &Path) {
    let host = start(machines);
    let scratch = TempDir::new().unwrap();
    let ours = scratch.path().join("ours");
    let theirs = scratch.path().join("theirs");
    let old = "# a comment\n\nother.example ssh-rsa AAAA\n# no newline at the end";
    fs::write(&ours, old).unwrap();
    // Versions of ssh before 9.3 append to a last line without a newline.
    fs::write(&theirs, format!("{old}\n")).unwrap();
    let accept = SshOptions { known_hosts: Some(ours.clone()), accept_new_hosts: true, ..options(machines) };
    logs_in(&host, &accept);
    let key = machines.join("key");
    let theirs_option = format!("UserKnownHostsFile={}", theirs.display());
    let ssh = [
        "-F",
        "none",
        "-o",
        "StrictHostKeyChecking=accept-new",
        "-o",
        &theirs_option,
        "-o",
        "HashKnownHosts=no",
    ];
    run("ssh", &[&ssh[..], &["-i", key.to_str().unwrap(), "-p", "2222", "root@10.55.0.1", "true"]].concat());
    assert_eq!(fs::read_to_string(&ours).unwrap(), fs::read_to_string(&theirs).unwrap());
    logs_in(&host, &SshOptions { accept_new_hosts: false, ..accept.clone() });

    // Without a file of the user, keys are accepted but not recorded, least of all for every user.
    let config = scratch.path().join("config");
    let global = scratch.path().join("global");
    let settings = format!("UserKnownHostsFile none\nGlobalKnownHostsFile {}\n", global.display());
    fs::write(&config, settings).unwrap();
    logs_in(&host, &SshOptions { known_hosts: None, config: Some(config), ..accept });
    assert!(!global.exists());
}

/// An ssh-agent that runs until the end of a test.
pub struct Keyring(Child, pub PathBuf);

impl Drop for Keyring {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Keyring {
    pub fn start(directory: &Path) -> Keyring {
        let socket = directory.join("agent");
        let mut agent = Command::new("ssh-agent");
        let agent = agent.arg("-D").arg("-a").arg(&socket).stdout(Stdio::null()).spawn().unwrap();
        tiers::wait_until(|| socket.exists());
        Keyring(agent, socket)
    }

    pub fn add(&self, key: &Path) {
        let added = Command::new("ssh-add").arg("-q").arg(key).env("SSH_AUTH_SOCK", &self.1).status();
        assert!(added.unwrap().success());
    }
}

fn make_key(path: &Path, kind: &str, phrase: &str) {
    run("ssh-keygen", &["-q", "-t", kind, "-N", phrase, "-f", path.to_str().unwrap()]);
}

/// Makes a key that the first host accepts.
pub fn make_authorized_key(path: &Path, kind: &str, phrase: &str) {
    make_key(path, kind, phrase);
    let public = fs::read_to_string(path.with_extension("pub")).unwrap();
    on(1, &format!("echo '{}' >> /etc/ssh/tribunal_users", public.trim()));
}

/// The server closes the connection after six unknown keys; the right one is the agent's last.
pub fn many_keys(machines: &Path) {
    let scratch = TempDir::new().unwrap();
    let keyring = Keyring::start(scratch.path());
    for number in 0..9 {
        let key = scratch.path().join(format!("key{number}"));
        make_key(&key, "ed25519", "");
        keyring.add(&key);
    }
    let config = scratch.path().join("config");
    fs::write(&config, format!("IdentityAgent {}\n", keyring.1.display())).unwrap();
    let host = &hosts(machines)[0];
    let with_agent = SshOptions { key: None, agent: true, config: Some(config.clone()), ..options(machines) };
    let why = probe_error(host, with_agent.clone());
    assert!(why.matches("the ssh-agent's key").count() == 9, "{why}");
    keyring.add(&machines.join("key"));
    logs_in(host, &with_agent);

    // With `IdentitiesOnly`, only the configured keys are used, and the agent has one of them.
    let only = format!("IdentityAgent {}\nIdentitiesOnly yes\n", keyring.1.display());
    fs::write(&config, format!("{only}IdentityFile {}\n", scratch.path().join("key0.pub").display()))
        .unwrap();
    let why = probe_error(&start(machines), with_agent);
    assert!(!why.contains("key1") && !why.contains("the ssh-agent's key root"), "{why}");
}

/// A key that the server does not know is accepted with a certificate of a trusted authority.
pub fn certificates(machines: &Path) {
    let host = start(machines);
    let scratch = TempDir::new().unwrap();
    let key = scratch.path().join("key");
    let authority = scratch.path().join("authority");
    make_key(&key, "ed25519", "");
    fs::write(scratch.path().join("known"), scan("ed25519")).unwrap();
    let known = Some(scratch.path().join("known"));
    let holder = SshOptions { key: Some(key.clone()), known_hosts: known, ..options(machines) };
    let why = probe_error(&host, holder.clone());
    assert!(why.contains("cannot log in to m1"), "{why}");
    fs::write(&authority, on(1, "cat /etc/ssh/authority")).unwrap();
    run("chmod", &["600", authority.to_str().unwrap()]);
    let sign = ["-q", "-s", authority.to_str().unwrap(), "-I", "test", "-n", "root", key.to_str().unwrap()];
    run("ssh-keygen", &sign);
    logs_in(&host, &holder);
}

/// `ssh_config` determines the address of a host and how it is reached.
pub fn settings(machines: &Path) {
    start(machines);
    let scratch = TempDir::new().unwrap();
    let file = |name: &str| scratch.path().join(name);
    fs::write(file("hosts"), "\u{feff}# as Jepsen has them\r\n\r\ndb1\r\n").unwrap();
    fs::write(file("known"), scan("ecdsa")).unwrap();
    let included = format!("Host db?\n IdentityFile={}\n", machines.join("key").display());
    fs::write(file("more.conf"), included).unwrap();
    let config = format!(
        "Include {}\nHost db1\n HostName {HOST}\n Port 2222\n User root\nHost *\n User nobody\n UserKnownHostsFile {}\n",
        file("*.conf").display(),
        file("known").display()
    );
    fs::write(file("config"), config).unwrap();
    let bare = SshOptions {
        user: None,
        key: None,
        known_hosts: None,
        config: Some(file("config")),
        ..options(machines)
    };
    let hosts = HostLine::read(&file("hosts")).unwrap();
    logs_in(&hosts[0], &bare);
    assert_eq!(hosts[0].data(&bare).unwrap().to_string(), HOST);
}

/// Set for the copy of this program that prompts for a passphrase: the key.
pub const KEY: &str = "TRIBUNAL_TEST_KEY";

/// A passphrase is prompted for once: by the program that ssh would use, or on the terminal.
pub fn passphrases(machines: &Path) {
    let scratch = TempDir::new().unwrap();
    let key = scratch.path().join("key");
    let program = scratch.path().join("askpass");
    make_authorized_key(&key, "ed25519", "open sesame");
    let host = &hosts(machines)[0];
    let config = scratch.path().join("config");
    fs::write(&config, "BatchMode yes\n").unwrap();
    let quiet = SshOptions { key: Some(key.clone()), config: Some(config), ..options(machines) };
    let why = probe_error(host, quiet.clone());
    assert!(why.contains("needs a passphrase") && why.contains("ssh-add"), "{why}");
    let why = probe_error(host, SshOptions { passphrase: Some("wrong".to_owned()), ..quiet.clone() });
    assert!(why.contains("the given passphrase does not decrypt it"), "{why}");
    logs_in(host, &SshOptions { passphrase: Some("open sesame".to_owned()), ..quiet });

    let log = scratch.path().join("log");
    let script = format!("#!/bin/sh\necho \"$1\" >> {}\necho open sesame\n", log.display());
    fs::write(&program, script).unwrap();
    run("chmod", &["+x", program.to_str().unwrap()]);
    let copy = std::env::current_exe().unwrap();
    let mut asking = Command::new("setsid");
    asking.arg("--wait").arg(&copy).env(AGENT, machines).env(KEY, &key);
    asking.env("SSH_ASKPASS", &program).env("SSH_ASKPASS_REQUIRE", "force");
    assert!(asking.status().unwrap().success());
    let prompts = fs::read_to_string(&log).unwrap();
    assert_eq!(
        prompts,
        format!("Enter passphrase for key '{}': \n", key.display()),
        "once, for two connections"
    );

    let mut terminal = Command::new("script");
    terminal.arg("-qec").arg(&copy).arg("/dev/null").env(AGENT, machines).env(KEY, &key);
    let mut terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut shown = Vec::new();
    let mut byte = [0];
    let mut screen = terminal.stdout.take().unwrap();
    while !shown.ends_with(b"': ") && screen.read(&mut byte).unwrap() == 1 {
        shown.push(byte[0]);
    }
    terminal.stdin.as_mut().unwrap().write_all(b"open sesamf\x7fe\r").unwrap();
    screen.read_to_end(&mut shown).unwrap();
    let shown = String::from_utf8_lossy(&shown).into_owned();
    assert!(terminal.wait().unwrap().success(), "{shown}");
    assert!(!shown.contains("sesam"), "the passphrase must not be echoed: {shown}");
}
