//! SSH hosts as users have them: with other login shells, greetings, firewalls and hardening.

use crate::project::Project;
use crate::test_program::{Finish, ProgramResult};
use std::process::Command;

const TEST: &str = "test raft --seed 1 --time-limit 1s --rate 100 --nemesis none";

/// Runs a command on two hosts, each of which has first run the shell code `setup`.
fn run_in(project: &Project, setup: &str, line: &str) -> ProgramResult {
    project.write("with-hosts.sh", include_str!("unusual_hosts/with-hosts.sh"));
    let mut command = Command::new("bash");
    command.args(["with-hosts.sh", setup, env!("CARGO_BIN_EXE_tribunal")]).args(line.split(' '));
    command.current_dir(project.path("")).env("TRIBUNAL_STORE", project.path("store")).env_remove("RUST_LOG");
    command.result()
}

#[track_caller]
fn expect(code: i32, setup: &str, line: &str, texts: &[&str]) {
    run_in(&Project::empty(), setup, line).assert_transcript(code, texts);
}

/// Returns the setup of a firewall with this rule on the second host.
fn firewall(rule: &str) -> String {
    let chain = "add chain inet wall input { type filter hook input priority 0; }";
    format!("[ $host = 1 ] || nft 'add table inet wall; {chain}; add rule inet wall input {rule}'")
}

#[test]
#[ignore = "soak: needs root, sshd, tcsh and fish, and takes long"]
fn soak_any_login_shell_and_any_greeting_work() {
    let shells = "if [ $host = 1 ]; then shell=/usr/bin/tcsh; else shell=/usr/bin/fish; fi";
    expect(0, shells, TEST, &[]);
    expect(0, shells, "clean", &[]);
    expect(0, r#"echo 'echo 42; echo Hello >&2; printf "\377 no line end"' >/run/home/.bashrc"#, TEST, &[]);
}

#[test]
#[ignore = "soak: needs root, sshd and sudo, and takes long"]
fn soak_a_hardened_host_is_named_with_its_remedy() {
    expect(2, "shell=/usr/sbin/nologin", "doctor", &["not available", "login shell"]);
    expect(2, "mount -t tmpfs -o noexec tmpfs /run/remote", "doctor", &["noexec", "--remote-dir"]);
    expect(2, "mount -t tmpfs -o size=1m tmpfs /run/remote", "doctor", &["No space left", "--remote-dir"]);

    let sudo =
        "printf 'Defaults requiretty, !fqdn, !pam_acct_mgmt\\nroot ALL=(ALL) NOPASSWD: ALL\\n' >/run/sudoers
        mount --bind /run/sudoers /etc/sudoers";
    expect(2, sudo, "doctor --sudo", &["Defaults:USER !requiretty"]);
    expect(0, &format!("{sudo}; echo 'Defaults:root !requiretty' >>/run/sudoers"), "doctor --sudo", &[]);
}

#[test]
#[ignore = "soak: needs root, sshd and nft, and takes long"]
fn soak_a_firewall_is_named_with_the_ports_to_open() {
    let from_here = "reach m2 at 10.57.0.2:7002 from this machine";
    expect(2, &firewall("tcp dport 7002 drop"), "doctor", &[from_here, "no answer", "firewall"]);
    let between_hosts = firewall("ip saddr 10.57.0.1 reject");
    expect(255, &between_hosts, TEST, &["reach m2 at 10.57.0.2:7001 from m1", "firewall"]);
}

#[test]
#[ignore = "soak: needs root, sshd, nft and Python, and takes long"]
fn soak_only_the_ports_that_a_definition_needs_must_be_open() {
    let project =
        crate::first_server::project(&format!("nodes = 2\n{}", crate::first_server::CLIENT), &[("", "")]);
    let closed = run_in(&project, &firewall("tcp dport 7000 reject"), "doctor app.toml");
    closed.assert_err(2, &["10.57.0.2:7000 from this"]);

    let open = run_in(&project, &firewall("ip saddr 10.57.0.1 reject"), "doctor app.toml");
    open.assert_err(0, &["10.57.0.2:7000 from m1"]);
}

#[test]
#[ignore = "soak: needs root, sshd and nft, and takes long"]
fn soak_a_translated_address_is_named_with_the_addresses_of_the_host() {
    let translated = "if [ $host = 2 ]; then
        nft 'add table ip nat; add chain ip nat in { type nat hook prerouting priority -100; }
            add rule ip nat in ip daddr 10.57.0.22 dnat to 10.57.0.2'
        nsenter --net=/proc/1/ns/net ip route add 10.57.0.22 via 10.57.0.2
        sed -i 's/10.57.0.2$/10.57.0.22/' hosts
    fi";
    expect(2, translated, "doctor", &["not have the address 10.57.0.22", "are: 10.57.0.2", "data=IP"]);
    expect(0, &format!("{translated}; sed -i 's/22$/22 data=10.57.0.2/' hosts"), TEST, &[]);
}
