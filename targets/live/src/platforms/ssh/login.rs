//! Logs in with the keys of the ssh-agent, key files or a password, in the order of ssh(1).
//!
//! An *identity* is one such credential. A server closes the connection after a few failed attempts, so a
//! [`Login`] remembers which identities it has tried, and the caller continues it on a new connection. The
//! identity that an account accepted last is tried first.

use super::SshOptions;
use super::keys::key_file::{IN_HARDWARE, KeyFile, KeyStatus, in_hardware};
use super::keys::passphrase::{WrongPassphrase, with_passphrase};
use super::route::Route;
use parking_lot::Mutex;
use ssh2::{Agent, Error, ErrorCode, KeyboardInteractivePrompt, Prompt, PublicKey, Session};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// libssh2's errors if the server closed the connection: its socket cannot be written or read, or is closed.
const DISCONNECTED: [i32; 4] = [-7, -13, -43, -45];

/// libssh2's errors for a private key that it cannot decrypt or read, which may mean a wrong passphrase.
const UNREADABLE: [i32; 3] = [-12, -16, -48];

/// libssh2's errors if the server rejects a key or a password.
const REFUSED: [i32; 2] = [-18, -19];

/// The beginning of libssh2's message if there is no response to a key; the code is the same as for a
/// rejection.
const NO_ANSWER: &str = "Waiting for";

/// What was accepted last for each account. It is tried first, because servers limit failed attempts and
/// every host is connected to several times.
static ACCEPTED: Mutex<BTreeMap<Account, Identity>> = Mutex::new(BTreeMap::new());

/// A user of an SSH server.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Account {
    user: String,
    host: String,
    port: u16,
}

/// The order in which identities are tried.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The key from the command line.
    Given,
    /// A key of the ssh-agent that also has a known file.
    AgentWithFile,
    OtherOfAgent,
    PlainFile,
    /// It may need a prompt.
    EncryptedFile,
    Password,
}

/// A credential that is tried.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    /// A key of the ssh-agent, identified by its public key in SSH's binary format.
    Agent(Vec<u8>),
    /// A private key in a file.
    File(PathBuf),
    /// The user's password, from [`SshOptions::password`].
    Password,
}

/// Why a login with an identity failed.
enum Failure {
    /// The server closed the connection.
    Disconnected,
    /// Any other reason, as text.
    Other(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        if is_disconnected(&error) {
            return Failure::Disconnected;
        }
        // libssh2's message for a rejection ("Invalid signature ...") rarely names the true cause.
        let is_refused = has_code(&error, &REFUSED) && !error.message().starts_with("Callback");
        Failure::Other(if is_refused { "the server rejected it" } else { error.message() }.to_owned())
    }
}

fn is_disconnected(error: &Error) -> bool {
    error.message().starts_with(NO_ANSWER) || has_code(error, &DISCONNECTED)
}

fn has_code(error: &Error, codes: &[i32]) -> bool {
    matches!(error.code(), ErrorCode::Session(code) if codes.contains(&code))
}

/// How a login attempt with the keys and the password on one connection ended.
#[derive(Debug, PartialEq, Eq)]
pub enum AttemptResult {
    /// The user is logged in.
    LoggedIn,
    /// The login has failed: no key and no password is left to try.
    Refused,
    /// The server closed the connection, as it does after some failed attempts. The remaining identities can
    /// be tried on another connection.
    Disconnected,
}

/// The keys that an ssh-agent holds.
struct AgentKeys {
    agent: Agent,
    keys: Vec<PublicKey>,
}

/// A login to one host. It may take several connections, because servers close a connection after some failed
/// attempts.
pub struct Login<'a> {
    route: &'a Route,
    options: &'a SshOptions,
    files: Vec<KeyFile>,
    tried: BTreeSet<Identity>,
    failures: Vec<String>,
}

impl<'a> Login<'a> {
    /// Prepares a login to the host of `route`: reads the key files, but does not connect.
    pub fn new(route: &'a Route, options: &'a SshOptions) -> Login<'a> {
        let named: Vec<PathBuf> = options.key.iter().chain(&route.keys).cloned().collect();
        let mut files = Vec::new();
        let mut failures = Vec::new();
        for path in if named.is_empty() { default_keys() } else { named } {
            match KeyFile::read(&path) {
                Ok(file) => files.push(file),
                Err(why) => failures.push(format!("the key {}: {why}", path.display())),
            }
        }
        Login { route, options, files, tried: BTreeSet::new(), failures }
    }

    /// Returns why every attempt failed.
    pub fn failures(&self) -> String {
        let none = "there is no key to try, and no password was given".to_owned();
        if self.failures.is_empty() { none } else { self.failures.join("; ") }
    }

    /// Tries the keys and the password that were not tried yet on one connection.
    pub fn attempt(&mut self, session: &Session) -> AttemptResult {
        // The response lists the methods that the server accepts, and servers do not count this request as an
        // attempt.
        let methods = match session.auth_methods(&self.route.user) {
            Ok(methods) => methods.to_owned(),
            Err(_) if session.authenticated() => return AttemptResult::LoggedIn,
            Err(why) => {
                self.failures.push(why.message().to_owned());
                return AttemptResult::Refused;
            }
        };
        let mut of_agent = None;
        if let Some(socket) = &self.route.agent {
            match agent_keys(session, socket) {
                Ok(keys) => of_agent = Some(keys),
                Err(why) => self.failures.push(format!("the ssh-agent: {}", why.message())),
            }
        }
        let agent_keys = of_agent.as_ref();

        for (index, identity) in self.order(agent_keys, &methods).into_iter().enumerate() {
            self.tried.insert(identity.clone());
            let result = match &identity {
                Identity::Agent(key) => self.use_agent(agent_keys, key),
                Identity::File(path) => self.use_file(session, path),
                Identity::Password => self.use_password(session, &methods),
            };
            let why = match result {
                Ok(()) => {
                    // A server may require a key and then the password: the key stays first.
                    if identity != Identity::Password {
                        ACCEPTED.lock().insert(self.account(), identity);
                    }
                    return AttemptResult::LoggedIn;
                }
                Err(Failure::Disconnected) => {
                    // A server may reject the previous identity and then close the connection. Then this
                    // identity was not checked, and is tried again on the next connection.
                    if index > 0 {
                        self.tried.remove(&identity);
                    } else {
                        self.failures.push(format!(
                            "{}: the server closed the connection",
                            name(&identity, agent_keys)
                        ));
                    }
                    return AttemptResult::Disconnected;
                }
                Err(Failure::Other(why)) => why,
            };
            self.failures.push(format!("{}: {why}", name(&identity, agent_keys)));
        }
        AttemptResult::Refused
    }

    /// Returns the identities that were not tried yet: the one that was accepted last, and then the others by
    /// their [`Rank`].
    fn order(&self, agent_keys: Option<&AgentKeys>, methods: &str) -> Vec<Identity> {
        let held: Vec<&[u8]> =
            agent_keys.iter().flat_map(|agent| agent.keys.iter().map(PublicKey::blob)).collect();
        let mut all = Vec::new();
        for key in &held {
            let rank = match self.files.iter().find(|file| file.public.as_deref() == Some(key)) {
                Some(file) if self.is_given(file) => Rank::Given,
                Some(_) => Rank::AgentWithFile,
                None if self.route.only_named_keys => continue,
                None => Rank::OtherOfAgent,
            };
            all.push((rank, Identity::Agent(key.to_vec())));
        }
        for file in &self.files {
            if file.public.as_deref().is_some_and(|key| held.contains(&key)) {
                continue;
            }
            let rank = if self.is_given(file) {
                Rank::Given
            } else if file.status == KeyStatus::Encrypted {
                Rank::EncryptedFile
            } else {
                Rank::PlainFile
            };
            all.push((rank, Identity::File(file.path.clone())));
        }

        if !methods.contains("publickey") {
            all.clear();
        }
        if self.options.password.is_some() {
            all.push((Rank::Password, Identity::Password));
        }

        let last = ACCEPTED.lock().get(&self.account()).cloned();
        all.sort_by_key(|(rank, identity)| (last.as_ref() != Some(identity), *rank));
        all.into_iter()
            .map(|(_, identity)| identity)
            .filter(|identity| !self.tried.contains(identity))
            .collect()
    }

    fn is_given(&self, file: &KeyFile) -> bool {
        self.options.key.as_ref() == Some(&file.path)
    }

    fn account(&self) -> Account {
        Account { user: self.route.user.clone(), host: self.route.host.clone(), port: self.route.port }
    }

    fn use_agent(&self, agent_keys: Option<&AgentKeys>, key: &[u8]) -> Result<(), Failure> {
        if in_hardware(key) {
            return Err(Failure::Other(IN_HARDWARE.to_owned()));
        }
        let found = agent_keys
            .and_then(|agent| Some((&agent.agent, agent.keys.iter().find(|held| held.blob() == key)?)));
        let (agent, key) =
            found.ok_or_else(|| Failure::Other("the ssh-agent no longer has it".to_owned()))?;
        Ok(agent.userauth(&self.route.user, key)?)
    }

    fn use_file(&self, session: &Session, path: &Path) -> Result<(), Failure> {
        let user = &self.route.user;
        let form = self.files.iter().find(|file| file.path == path).map(|file| file.status);
        match form {
            Some(KeyStatus::Unusable(why)) => Err(Failure::Other(why.to_owned())),
            Some(KeyStatus::Encrypted) => {
                let given = self.options.passphrase.as_deref();
                let result =
                    with_passphrase(path, given, self.route.may_prompt, |phrase| {
                        match try_key_file(session, user, path, Some(phrase)) {
                            Err(why) if has_code(&why, &UNREADABLE) => Err(WrongPassphrase),
                            result => Ok(result),
                        }
                    });
                Ok(result.map_err(Failure::Other)??)
            }
            _ => match try_key_file(session, user, path, None) {
                Err(why) if has_code(&why, &UNREADABLE) => {
                    let advice = "if it is a key, add it to an ssh-agent with ssh-add";
                    Err(Failure::Other(format!("its format is not supported ({}); {advice}", why.message())))
                }
                result => Ok(result?),
            },
        }
    }

    fn use_password(&self, session: &Session, methods: &str) -> Result<(), Failure> {
        let password = self.options.password.as_deref().unwrap_or_default();
        let offered: Vec<&str> = methods.split(',').collect();
        if offered.contains(&"password") || !offered.contains(&"keyboard-interactive") {
            return Ok(session.userauth_password(&self.route.user, password)?);
        }
        Ok(session.userauth_keyboard_interactive(&self.route.user, &mut Answers(password))?)
    }
}

/// Answers a server's prompts with the password, unless the answer would be echoed.
struct Answers<'a>(&'a str);

impl KeyboardInteractivePrompt for Answers<'_> {
    fn prompt(&mut self, _: &str, _: &str, prompts: &[Prompt]) -> Vec<String> {
        prompts.iter().map(|prompt| if prompt.echo { String::new() } else { self.0.to_owned() }).collect()
    }
}

fn agent_keys(session: &Session, socket: &Path) -> Result<AgentKeys, Error> {
    let mut agent = session.agent()?;
    agent.set_identity_path(socket)?;
    agent.connect()?;
    agent.list_identities()?;
    let keys = agent.identities()?;
    Ok(AgentKeys { agent, keys })
}

/// Tries a private key: first with its certificate, if there is one beside it, then without.
fn try_key_file(session: &Session, user: &str, path: &Path, phrase: Option<&str>) -> Result<(), Error> {
    let certificate = PathBuf::from(format!("{}-cert.pub", path.display()));
    if certificate.exists() {
        match session.userauth_pubkey_file(user, Some(&certificate), path, phrase) {
            Err(why) if !is_disconnected(&why) => {}
            result => return result,
        }
    }
    session.userauth_pubkey_file(user, None, path, phrase)
}

/// Describes an identity for messages.
fn name(identity: &Identity, agent_keys: Option<&AgentKeys>) -> String {
    match identity {
        Identity::Agent(key) => {
            let found = agent_keys.and_then(|agent| agent.keys.iter().find(|held| held.blob() == key));
            format!("the ssh-agent's key {}", found.map(PublicKey::comment).unwrap_or_default())
        }
        Identity::File(path) => format!("the key {}", path.display()),
        Identity::Password => "the password".to_owned(),
    }
}

/// Returns the default key files of ssh that exist.
fn default_keys() -> Vec<PathBuf> {
    let home = std::env::home_dir().unwrap_or_default();
    let names = ["id_rsa", "id_ecdsa", "id_ecdsa_sk", "id_ed25519", "id_ed25519_sk"];
    names.map(|name| home.join(".ssh").join(name)).into_iter().filter(|key| key.exists()).collect()
}
