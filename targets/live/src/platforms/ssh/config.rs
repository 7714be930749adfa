//! Reads `ssh_config` files: which settings ssh(1) would use for a host.
//!
//! The first value of a keyword is used, in the order of the files, and only if its `Host` or `Match` block
//! applies. `route.rs` decides what the settings mean for a connection.

use super::pattern::{matches, matches_any};
use cluster::HarnessError;
use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

/// How deeply `Include` may be nested, as in ssh.
const MAX_INCLUDE_DEPTH: usize = 16;

/// The arguments of a keyword in an `ssh_config` file, and where they were found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The arguments, without quotes.
    pub words: Vec<String>,
    /// The file and the line, for messages.
    pub place: String,
}

/// The settings for one host in `ssh_config` files.
#[derive(Debug, Default)]
pub struct HostConfig {
    /// The first setting of each keyword, by the keyword in lower case.
    first: BTreeMap<String, Setting>,
    /// The arguments of every `IdentityFile`, since each adds a key.
    pub identity_files: Vec<String>,
}

impl HostConfig {
    /// Reads the settings for a host, named as on ssh's command line. `given` is the file to read: with
    /// `None`, ssh's own files are read, and with the path `none`, no file. `user` is the login name if it
    /// was set outside of these files; it decides which `Match user` blocks apply.
    ///
    /// # Errors
    /// If the given file cannot be read, or it cannot be determined whether a `Match` applies.
    pub fn read(given: Option<&Path>, host: &str, user: Option<&str>) -> Result<HostConfig, HarnessError> {
        let user_directory = home().join(".ssh");
        let files = match given {
            Some(path) if path == Path::new("none") => Vec::new(),
            Some(path) => {
                fs::File::open(path)
                    .map_err(|why| HarnessError::new(format!("read {}", path.display()), why))?;
                vec![(path.to_owned(), user_directory)]
            }
            None => {
                let system = PathBuf::from("/etc/ssh");
                vec![(user_directory.join("config"), user_directory), (system.join("ssh_config"), system)]
            }
        };

        let mut reader =
            Reader { host, user, is_final: false, wants_final: false, config: HostConfig::default() };
        let mut read = reader.files(&files);
        if read.is_ok() && reader.wants_final {
            reader.is_final = true;
            read = reader.files(&files);
        }
        read.map_err(|why| {
            HarnessError::new(format!("apply the settings for {host} in ssh_config"), why)
                .advise("use a file without this setting (--ssh-config FILE), or no file (--ssh-config none)")
        })?;
        Ok(reader.config)
    }

    /// Returns the arguments of a keyword, which must be in lower case; `None` if no file sets it.
    pub fn get(&self, keyword: &str) -> Option<&Setting> {
        self.first.get(keyword)
    }

    /// Returns the first argument of a keyword, which must be in lower case; `None` if no file sets it.
    pub fn word(&self, keyword: &str) -> Option<&str> {
        self.get(keyword)?.words.first().map(String::as_str)
    }
}

/// Reads files for one host.
struct Reader<'a> {
    host: &'a str,
    user: Option<&'a str>,
    /// Whether this is the second pass, which `Match final` needs.
    is_final: bool,
    /// Whether a `Match final` was seen, so that a second pass is needed.
    wants_final: bool,
    config: HostConfig,
}

impl Reader<'_> {
    /// Reads files, each with the directory to which its `Include` paths are relative.
    fn files(&mut self, files: &[(PathBuf, PathBuf)]) -> Result<(), String> {
        for (file, directory) in files {
            self.file(file, directory, 0)?;
        }
        Ok(())
    }

    fn file(&mut self, file: &Path, directory: &Path, depth: usize) -> Result<(), String> {
        if depth > MAX_INCLUDE_DEPTH {
            return Err(format!(
                "{}: Include is nested more than {MAX_INCLUDE_DEPTH} levels deep",
                file.display()
            ));
        }
        // As in ssh, a missing file has no settings.
        let bytes = fs::read(file).unwrap_or_default();
        let mut text = Vec::new();
        formats::open(&bytes[..])
            .and_then(|mut source| source.read_to_end(&mut text))
            .map_err(|error| format!("{}: {error}", file.display()))?;
        let mut applies = true;
        for (index, line) in String::from_utf8_lossy(&text).lines().enumerate() {
            let place = format!("{} line {}", file.display(), index + 1);
            let Some((keyword, words)) = split(line).map_err(|why| format!("{place}: {why}"))? else {
                continue;
            };
            match keyword.as_str() {
                "host" => applies = matches_any(self.host, words.iter().map(String::as_str)),
                "match" => applies = self.matches(&words).map_err(|why| format!("{place}: {why}"))?,
                _ if !applies => {}
                "include" => {
                    for file in
                        words.iter().flat_map(|word| expand_wildcards(&directory.join(expand_home(word))))
                    {
                        self.file(&file, directory, depth + 1)?;
                    }
                }
                "identityfile" => {
                    if let Some(key) = words.into_iter().next()
                        && !self.config.identity_files.contains(&key)
                    {
                        self.config.identity_files.push(key);
                    }
                }
                _ => {
                    self.config.first.entry(keyword).or_insert(Setting { words, place });
                }
            }
        }
        Ok(())
    }

    /// Returns whether all criteria of a `Match` hold.
    fn matches(&mut self, words: &[String]) -> Result<bool, String> {
        let mut words = words.iter();
        let mut all = true;
        let mut undecided = None;
        while let Some(word) = words.next() {
            let is_negated = word.starts_with('!');
            let word = word.strip_prefix('!').unwrap_or(word);
            let (name, value) = match word.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (word, None),
            };
            let name = name.to_lowercase();
            // These criteria take no argument. `canonical` and `final` hold only in the second pass.
            if ["all", "canonical", "final"].contains(&name.as_str()) {
                self.wants_final |= name == "final" && !is_negated;
                all &= (name == "all" || self.is_final) != is_negated;
                continue;
            }
            let value = value.or_else(|| words.next().map(String::as_str));
            let value = value.ok_or_else(|| format!("Match {name} has no argument"))?;
            match self.criterion(&name, value) {
                Some(holds) => all &= holds != is_negated,
                None => undecided = Some(name),
            }
        }
        // An unsupported criterion matters only if all other criteria hold.
        match undecided {
            Some(name) if all => Err(format!("`Match {name}` is not supported, and may apply to this host")),
            _ => Ok(all),
        }
    }

    /// Returns whether one criterion is met; `None` if it is not supported.
    fn criterion(&self, name: &str, value: &str) -> Option<bool> {
        let text = match name {
            "host" => {
                let found = self.config.word("hostname").map(|name| name.replace("%h", self.host));
                return Some(is_host_among(found.as_deref().unwrap_or(self.host), value));
            }
            "originalhost" => return Some(is_host_among(self.host, value)),
            "user" => self.user.or(self.config.word("user")).map_or_else(local_user, str::to_owned),
            "localuser" => local_user(),
            "tagged" => match self.config.word("tag") {
                None => return Some(value.is_empty()),
                Some(tag) => tag.to_owned(),
            },
            _ => return None,
        };
        Some(matches_any(&text, value.split(',')))
    }
}

/// Returns whether a host matches a list of patterns with commas, in any case.
fn is_host_among(host: &str, patterns: &str) -> bool {
    matches_any(&host.to_lowercase(), patterns.to_lowercase().split(','))
}

/// Returns the name of the user on this machine; an empty one if it is unknown.
pub fn local_user() -> String {
    std::env::var("USER").unwrap_or_default()
}

/// Returns the home directory of that user; an empty path if it is unknown.
pub fn home() -> PathBuf {
    std::env::home_dir().unwrap_or_default()
}

/// Splits a line into its keyword, in lower case, and its arguments.
fn split(line: &str) -> Result<Option<(String, Vec<String>)>, &'static str> {
    let line = line.trim();
    let end = line.find(|letter: char| letter.is_whitespace() || letter == '=').unwrap_or(line.len());
    let (keyword, rest) = line.split_at(end);
    if keyword.is_empty() || keyword.starts_with('#') {
        return Ok(None);
    }
    let rest = rest.trim_start();
    let words = arguments(rest.strip_prefix('=').unwrap_or(rest))?;
    Ok(Some((keyword.to_lowercase(), words)))
}

/// Splits arguments at spaces that are neither quoted nor escaped, up to a comment.
fn arguments(text: &str) -> Result<Vec<String>, &'static str> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            ('\\', _)
                if letters
                    .peek()
                    .is_some_and(|next| "'\"\\".contains(*next) || (*next == ' ' && quote.is_none())) =>
            {
                word.get_or_insert_default().extend(letters.next());
            }
            (letter, Some(end)) if letter == end => quote = None,
            ('\'' | '"', None) => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (letter, None) if letter.is_whitespace() => {
                if let Some(word) = word.take() {
                    words.push(word);
                }
            }
            ('#', None) if word.is_none() => break,
            (letter, _) => word.get_or_insert_default().push(letter),
        }
    }
    if let Some(last) = word {
        words.push(last);
    }
    if quote.is_some() { Err("a quote is not closed") } else { Ok(words) }
}

/// Replaces a leading `~` of a path by the local user's home directory.
pub fn expand_home(path: &str) -> PathBuf {
    match path.strip_prefix('~') {
        Some("") => home(),
        Some(rest) if rest.starts_with('/') => home().join(rest.trim_start_matches('/')),
        _ => PathBuf::from(path),
    }
}

/// Returns the files that a path with wildcards stands for, in order.
fn expand_wildcards(path: &Path) -> Vec<PathBuf> {
    let mut found = vec![PathBuf::new()];
    for part in path.components() {
        let part = part.as_os_str().to_string_lossy();
        if !part.contains(['*', '?']) {
            for path in &mut found {
                path.push(part.as_ref());
            }
            continue;
        }
        let entries =
            found.iter().flat_map(|directory| fs::read_dir(directory).into_iter().flatten().flatten());
        let entries = entries.filter(|entry| fits(&entry.file_name().to_string_lossy(), &part));
        let mut next: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        next.sort();
        found = next;
    }
    found.retain(|path| path.is_file());
    found
}

/// Returns whether the name of a file matches a pattern. As in a shell, no wildcard stands for a leading dot.
fn fits(name: &str, pattern: &str) -> bool {
    matches(name, pattern) && name.starts_with('.') == pattern.starts_with('.')
}
