//! Determines how one host is reached. Its line in the hosts file takes precedence, then the command line,
//! then `ssh_config`.

use super::config::{HostConfig, expand_home, home, local_user};
use super::{HostLine, SshOptions};
use cluster::HarnessError;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::PathBuf;

/// The unsupported keywords that change how ssh connects or which keys it trusts. Each is paired with the
/// argument that disables it.
const UNSUPPORTED: &[(&str, &str)] = &[
    ("ProxyJump", "none"),
    ("ProxyCommand", "none"),
    ("CanonicalizeHostname", "no"),
    ("RevokedHostKeys", "none"),
    ("BindAddress", ""),
    ("BindInterface", ""),
];

/// The advice if the name of a host cannot be resolved.
pub const NO_ADDRESS: &str =
    "neither ssh_config nor DNS has an address for the host: add one after its name in the hosts file";

/// The default port of sshd.
const PORT: u16 = 22;

/// How to connect to one host over SSH and log in, after all settings were combined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The host's name or address.
    pub host: String,
    /// The port of the host's sshd.
    pub port: u16,
    /// The login name.
    pub user: String,
    /// The names under which the host may be listed in `known_hosts`. The first one takes precedence.
    pub names: Vec<String>,
    /// The files with host keys.
    pub known_hosts: Vec<PathBuf>,
    /// The file to which the keys of new hosts are added; `None` if they are not recorded
    /// (`UserKnownHostsFile none`).
    pub new_keys: Option<PathBuf>,
    /// Whether the key of an unknown host is accepted, and added to the file `new_keys`.
    pub accept_new_hosts: bool,
    /// The private key files that `ssh_config` names (`IdentityFile`).
    pub keys: Vec<PathBuf>,
    /// Whether to use only keys that `ssh_config` or the command line names, and no other keys of the
    /// ssh-agent (`IdentitiesOnly`).
    pub only_named_keys: bool,
    /// The socket of the ssh-agent; `None` if no agent is used.
    pub agent: Option<PathBuf>,
    /// Whether the user may be prompted for a passphrase.
    pub may_prompt: bool,
}

impl Route {
    /// Determines how to connect to a host, from its line in the hosts file, the options and `ssh_config`.
    /// This neither connects to it nor queries DNS.
    ///
    /// # Errors
    /// If `ssh_config` contains a setting that is not supported: which line, and why.
    pub fn find(line: &HostLine, options: &SshOptions) -> Result<Route, HarnessError> {
        let typed = line.alias.as_ref().unwrap_or(&line.control);
        let user = line.user.as_ref().or(options.user.as_ref());
        let config = HostConfig::read(options.config.as_deref(), typed, user.map(String::as_str))?;
        let found = Finder::new(line, options, &config).and_then(|finder| {
            finder.refuse_unsupported()?;
            finder.route()
        });
        found.map_err(|why| {
            HarnessError::new(format!("determine how to reach {}", line.name), why).advise(
                "if the host can be reached without this setting, use a file without it (--ssh-config FILE), or no file \
                 (--ssh-config none)",
            )
        })
    }

    /// Resolves the name of the host, and returns its first IP address.
    ///
    /// # Errors
    /// If its name cannot be resolved.
    pub fn address(&self) -> Result<IpAddr, String> {
        let mut found =
            (self.host.as_str(), 0).to_socket_addrs().map_err(|why| format!("{}: {why}", self.host))?;
        found.next().map(|address| address.ip()).ok_or_else(|| format!("{} has no address", self.host))
    }
}

/// The settings of a host while its route is being determined.
struct Finder<'a> {
    line: &'a HostLine,
    options: &'a SshOptions,
    config: &'a HostConfig,
    /// The name that would be given to `ssh` on the command line.
    typed: &'a str,
    host: String,
    port: u16,
    user: String,
}

impl<'a> Finder<'a> {
    fn new(
        line: &'a HostLine,
        options: &'a SshOptions,
        config: &'a HostConfig,
    ) -> Result<Finder<'a>, String> {
        let typed = line.alias.as_ref().unwrap_or(&line.control);
        let port = match config.get("port") {
            Some(port) => {
                let number =
                    port.words.first().and_then(|word| word.parse().ok()).filter(|number| *number > 0);
                Some(number.ok_or_else(|| format!("{}: Port is not a port number", port.place))?)
            }
            None => None,
        };
        let user = match line.user.as_deref().or(options.user.as_deref()).or(config.word("user")) {
            Some(user) => user.to_owned(),
            None => std::env::var("USER").unwrap_or_else(|_| "root".to_owned()),
        };
        let host = config.word("hostname").map(|name| name.replace("%h", typed).replace("%%", "%"));
        Ok(Finder {
            line,
            options,
            config,
            typed,
            host: host.unwrap_or_else(|| line.control.clone()),
            port: line.port.or(options.port).or(port).unwrap_or(PORT),
            user,
        })
    }

    fn refuse_unsupported(&self) -> Result<(), String> {
        for (name, off) in UNSUPPORTED {
            let Some(setting) = self.config.get(&name.to_lowercase()) else { continue };
            let is_off = setting.words.first().is_some_and(|word| word.eq_ignore_ascii_case(off));
            // An address needs no canonical name.
            let has_no_effect = *name == "CanonicalizeHostname" && self.host.parse::<IpAddr>().is_ok();
            if !is_off && !has_no_effect {
                return Err(format!("{} sets {name}, which is not supported", setting.place));
            }
        }
        Ok(())
    }

    fn is_on(&self, keyword: &str) -> bool {
        self.config.word(keyword).is_some_and(|word| word.eq_ignore_ascii_case("yes"))
    }

    fn route(self) -> Result<Route, String> {
        // `no` and `off` would also accept keys that have changed; that is never done here.
        let lax = ["accept-new", "no", "off"].map(Some);
        let strict = self.config.word("stricthostkeychecking").map(str::to_lowercase);
        let keys = self.config.identity_files.iter().filter(|file| *file != "none");
        let [users, systems] = self.known_hosts()?;
        Ok(Route {
            names: self.names(),
            new_keys: users.first().cloned(),
            known_hosts: [users, systems].concat(),
            accept_new_hosts: self.options.accept_new_hosts || lax.contains(&strict.as_deref()),
            keys: keys.map(|file| self.expand(file)).collect::<Result<_, _>>()?,
            only_named_keys: self.is_on("identitiesonly"),
            agent: if self.options.agent { self.agent()? } else { None },
            may_prompt: !self.is_on("batchmode"),
            host: self.host,
            port: self.port,
            user: self.user,
        })
    }

    /// Returns the names to look up in `known_hosts`. If the port is not 22, the names with the port come
    /// first.
    fn names(&self) -> Vec<String> {
        if let Some(alias) = self.config.word("hostkeyalias") {
            return vec![alias.to_owned()];
        }

        let mut hosts = Vec::new();
        if let Some(alias) = &self.line.alias
            && self.config.word("hostname").is_none()
        {
            hosts.push(alias.clone());
        }
        hosts.push(self.host.clone());
        if self.port == PORT {
            return hosts;
        }

        let with_port = hosts.iter().map(|host| format!("[{host}]:{}", self.port)).collect();
        [with_port, hosts].concat()
    }

    /// Returns the user's `known_hosts` files and the system-wide `known_hosts` files.
    fn known_hosts(&self) -> Result<[Vec<PathBuf>; 2], String> {
        let of_user = match &self.options.known_hosts {
            Some(file) => vec![file.clone()],
            None => self.files("userknownhostsfile", &["~/.ssh/known_hosts", "~/.ssh/known_hosts2"])?,
        };
        let of_system =
            self.files("globalknownhostsfile", &["/etc/ssh/ssh_known_hosts", "/etc/ssh/ssh_known_hosts2"])?;
        Ok([of_user, of_system])
    }

    /// Returns the files that a keyword names, or else the `usual` ones.
    fn files(&self, keyword: &str, usual: &[&str]) -> Result<Vec<PathBuf>, String> {
        let files = match self.config.get(keyword) {
            Some(setting) => setting.words.iter().map(String::as_str).collect(),
            None => usual.to_vec(),
        };
        files.into_iter().filter(|file| *file != "none").map(|file| self.expand(file)).collect()
    }

    /// Returns the socket of the ssh-agent, as `IdentityAgent` selects it. The default is `$SSH_AUTH_SOCK`.
    fn agent(&self) -> Result<Option<PathBuf>, String> {
        Ok(match self.config.word("identityagent") {
            Some("none") => None,
            None | Some("SSH_AUTH_SOCK") => path_in_variable("SSH_AUTH_SOCK"),
            Some(path) => match path.strip_prefix('$').filter(|name| !name.starts_with('{')) {
                Some(name) => path_in_variable(name),
                None => Some(self.expand(path)?),
            },
        })
    }

    /// Expands `~`, `%` tokens and `${NAME}` in a path.
    fn expand(&self, path: &str) -> Result<PathBuf, String> {
        let mut expanded = String::new();
        let mut rest = path;
        while let Some(at) = rest.find(['%', '$']) {
            expanded.push_str(&rest[..at]);
            rest = &rest[at..];
            if let Some((name, after)) = rest.strip_prefix("${").and_then(|rest| rest.split_once('}')) {
                let value = std::env::var(name)
                    .map_err(|_| format!("{path} in ssh_config: the environment variable {name} is unset"))?;
                expanded.push_str(&value);
                rest = after;
                continue;
            }
            let mut letters = rest.chars();
            let value = match (letters.next(), letters.next()) {
                (Some('%'), Some('%')) => "%".to_owned(),
                (Some('%'), Some('d')) => home().display().to_string(),
                (Some('%'), Some('h')) => self.host.clone(),
                (Some('%'), Some('n')) => self.typed.to_owned(),
                (Some('%'), Some('p')) => self.port.to_string(),
                (Some('%'), Some('r')) => self.user.clone(),
                (Some('%'), Some('u')) => local_user(),
                (Some('%'), letter) => {
                    let letter = letter.map(String::from).unwrap_or_default();
                    return Err(format!(
                        "{path} in ssh_config: %{letter} is not supported, only %%, %d, %h, %n, %p, %r and %u"
                    ));
                }
                _ => {
                    expanded.push('$');
                    rest = &rest[1..];
                    continue;
                }
            };
            expanded.push_str(&value);
            rest = letters.as_str();
        }
        Ok(expand_home(&(expanded + rest)))
    }
}

fn path_in_variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use std::fs;
    use std::process::Command;
    use tempfile::TempDir;

    const CONFIG: &str = r#"
# The first value counts.
Include more/*.conf
Host db1 db1.example
    HostName 10.0.0.1
    Port=2222
    IdentityFile "~/.ssh/two words"
Host *.example !db2.example
    user = example
    HostName internal-%h
Match host 10.0.0.1 user admin
    UserKnownHostsFile /a/%r /b/%p
Match all
    IdentityFile /keys/%h_%r
    Port 2200
Host quoted
    HostName "with # hash"  # a comment
Match originalhost db3 final
    IdentityFile /final
Host *
    User admin
    Port 22
"#;

    fn find(line: &str, options: &SshOptions) -> Result<Route, HarnessError> {
        Route::find(&HostLine::parse(line).unwrap()[0], options)
    }

    fn with(text: &str) -> (TempDir, SshOptions) {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("config");
        fs::write(&file, text).unwrap();
        (directory, SshOptions { config: Some(file), agent: false, ..SshOptions::default() })
    }

    #[test]
    #[ignore = "real: needs ssh"]
    fn settings_are_read_as_ssh_reads_them() {
        let directory = TempDir::new().unwrap();
        let more = directory.path().join("more");
        fs::create_dir(&more).unwrap();
        fs::write(more.join("1.conf"), "Host db4\n HostName 10.0.0.4\nHost db5\nUser five\n").unwrap();
        fs::write(more.join(".hidden.conf"), "Port 1\n").unwrap();
        let text = CONFIG.replace("more/", &format!("{}/", more.display()));
        let (_directory, options) = with(&text);
        for host in ["db1", "db1.example", "db2.example", "db3", "db3.example", "db4", "db5", "10.0.0.1"] {
            let mut ssh = Command::new("ssh");
            let output = ssh
                .arg("-G")
                .arg("-F")
                .arg(options.config.as_ref().unwrap())
                .arg(host)
                .output()
                .expect("there is ssh");
            let output = String::from_utf8(output.stdout).unwrap();
            let mut theirs: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
            for (keyword, value) in output.lines().filter_map(|line| line.split_once(' ')) {
                theirs.entry(keyword).or_default().push(value);
            }
            let route = find(host, &options).unwrap();
            assert_eq!(theirs["hostname"], [route.host.to_lowercase()], "{host}");
            assert_eq!(theirs["port"], [route.port.to_string()], "{host}");
            assert_eq!(theirs["user"], [route.user.as_str()], "{host}");
            // ssh prints the paths as they are written.
            let keys = theirs["identityfile"]
                .iter()
                .map(|file| file.replace("%h", &route.host).replace("%r", &route.user));
            let keys: Vec<PathBuf> = keys.map(|file| expand_home(&file)).collect();
            assert_eq!(keys, route.keys, "{host}");
        }
        assert_eq!(
            find("db1", &options).unwrap().known_hosts[..2],
            ["/a/admin", "/b/2222"].map(PathBuf::from)
        );
    }

    #[test]
    fn the_hosts_file_and_the_command_line_take_precedence_over_ssh_config() {
        let (_directory, options) = with("Host m1\nHostName 10.0.0.9\nUser config\nPort 1\n");
        let options = SshOptions { user: Some("typed".to_owned()), port: Some(2), ..options };
        let route = find("m1", &options).unwrap();
        assert_eq!((route.host.as_str(), route.user.as_str(), route.port), ("10.0.0.9", "typed", 2));
        let route = find("own@m1:3", &options).unwrap();
        assert_eq!((route.user.as_str(), route.port), ("own", 3));
        assert_eq!(route.names, ["[10.0.0.9]:3", "10.0.0.9"]);
    }

    #[test]
    fn a_host_with_an_alias_is_looked_up_by_alias_and_address() {
        let (_directory, options) = with("Host m1\nUser one\nHost m2\nHostKeyAlias cluster\n");
        let route = find("10.0.0.1 m1", &options).unwrap();
        assert_eq!((route.host.as_str(), route.user.as_str()), ("10.0.0.1", "one"));
        assert_eq!(route.names, ["m1", "10.0.0.1"]);
        assert_eq!(find("10.0.0.2:2222 m2", &options).unwrap().names, ["cluster"]);
    }

    #[test]
    fn new_keys_are_added_only_to_a_file_of_the_user() {
        let global = "GlobalKnownHostsFile /global\n";
        for (own, all, new) in [
            ("UserKnownHostsFile /a /b\n", vec!["/a", "/b", "/global"], Some("/a")),
            ("UserKnownHostsFile none\n", vec!["/global"], None),
        ] {
            let (_directory, options) = with(&format!("{global}{own}"));
            let route = find("m1", &options).unwrap();
            assert_eq!(route.known_hosts, all.into_iter().map(PathBuf::from).collect::<Vec<_>>());
            assert_eq!(route.new_keys, new.map(PathBuf::from));
            let options = SshOptions { known_hosts: Some("/own".into()), ..options };
            assert_eq!(find("m1", &options).unwrap().new_keys, Some("/own".into()));
        }
    }

    #[test]
    fn unsupported_settings_are_refused_by_name() {
        for (text, why) in [
            ("Host *\n ProxyJump bastion\n", "line 2 sets ProxyJump"),
            ("ProxyCommand nc %h %p\n", "line 1 sets ProxyCommand"),
            ("CanonicalizeHostname yes\n", "CanonicalizeHostname"),
            ("RevokedHostKeys /etc/revoked\n", "RevokedHostKeys"),
            ("Match host m1 exec true\n", "`Match exec` is not supported"),
            ("Port ssh\n", "Port is not a port"),
            ("User \"me\n", "a quote is not closed"),
            ("IdentityFile %C\n", "%C is not supported"),
        ] {
            let (_directory, options) = with(text);
            let error = find("m1", &options).unwrap_err().to_string();
            assert!(error.contains(why) && error.contains("--ssh-config"), "{text}: {error}");
        }
        for text in [
            "ProxyJump none\nProxyJump bastion\n",
            "Host m2\n ProxyJump bastion\n",
            "Match host m2 exec true\n ProxyJump bastion\n",
            "CanonicalizeHostname no\n",
            "StrictHostKeyChecking accept-new\n",
        ] {
            let (_directory, options) = with(text);
            let route = find("m1", &options).unwrap();
            assert_eq!(route.accept_new_hosts, text.starts_with("Strict"), "{text}");
        }
        let missing = SshOptions { config: Some("/nowhere/config".into()), ..SshOptions::default() };
        assert!(find("m1", &missing).unwrap_err().to_string().contains("/nowhere/config"));
    }
}
