//! Guesses what each service is for, since a Compose file does not say that. A run prints the result, and
//! `[roles]` overrides it.

use super::file::ComposeFile;
use super::json::{fields, text};

/// A service may be a job if a word of its name begins with one of these prefixes.
const JOB_PREFIXES: [&str; 9] =
    ["seed", "init", "migrat", "setup", "create", "bootstrap", "provision", "fixture", "prestart"];
/// A service may be a client if the last word of its name is one of these words.
const CLIENT_WORDS: [&str; 10] =
    ["workload", "client", "test", "tests", "tester", "driver", "checker", "loadgen", "validator", "fuzzer"];
/// The prefix of the labels and annotations by which an Antithesis setup excludes a service from faults.
const EXCLUSION: &str = "com.antithesis.exclude";

/// What a service is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// It gets faults.
    Server,
    /// It calls the servers. A kill would lose its records, and the servers would be blamed for that.
    Client,
    /// It prepares something, and ends.
    Job,
    /// The file excludes it from faults.
    Excluded,
}

impl ComposeFile {
    /// Returns what a service is for. `has_only_tests` is whether its image has test commands, and declares
    /// no port.
    ///
    /// It is a job if another waits for its completion, or if it has a name such as `migrate` and neither a
    /// port nor a health check. It is a client if it has no port, and has a name such as `tests` or test
    /// commands for Antithesis.
    pub fn purpose(&self, name: &str, has_only_tests: bool) -> Purpose {
        let all = self.services();
        let service = &self.model["services"][name];
        let Some(listed) = all.iter().find(|listed| listed.name == name) else { return Purpose::Server };
        let words: Vec<_> = name
            .split(|character: char| !character.is_alphabetic())
            .filter(|word| !word.is_empty())
            .map(str::to_lowercase)
            .collect();

        let mut marks = fields(&service["labels"]).chain(fields(&service["annotations"]));
        let is_excluded = marks.any(|(key, value)| key.starts_with(EXCLUSION) && !text(value).is_empty());
        let may_end = !["always", "unless-stopped"].contains(&&*text(&service["restart"]))
            && service["healthcheck"].is_null();
        let has_name_of_job =
            words.iter().any(|word| JOB_PREFIXES.iter().any(|prefix| word.starts_with(prefix)));
        let has_name_of_client = words.last().is_some_and(|last| CLIENT_WORDS.contains(&last.as_str()))
            || words.iter().any(|word| word == "workload");
        let may_serve = !listed.ports.is_empty() || self.is_called(name);

        let looks_like_job = has_name_of_job && may_end && !may_serve && !has_only_tests;
        let only_runs_tests = has_only_tests && listed.replicas == 1 && !self.is_awaited(name);
        if listed.is_job || looks_like_job {
            Purpose::Job
        } else if !may_serve && (has_name_of_client || only_runs_tests) {
            Purpose::Client
        } else if is_excluded {
            Purpose::Excluded
        } else {
            Purpose::Server
        }
    }

    /// Returns whether another service lists this one in `depends_on`.
    fn is_awaited(&self, name: &str) -> bool {
        fields(&self.model["services"]).any(|(_, other)| other["depends_on"].get(name).is_some())
    }

    /// Returns whether the settings of another service name this one, or its address.
    fn is_called(&self, name: &str) -> bool {
        let service = &self.model["services"][name];
        let addresses = fields(&service["networks"]).map(|(_, network)| &network["ipv4_address"]);
        let names: Vec<_> = addresses
            .chain([&service["hostname"], &service["container_name"]])
            .filter_map(serde_json::Value::as_str)
            .chain([name])
            .collect();

        let others = fields(&self.model["services"]).filter(|(other, _)| *other != name);
        let mut settings = others.flat_map(|(_, other)| {
            ["environment", "command", "entrypoint"].map(|key| other[key].to_string())
        });
        settings.any(|text| {
            text.split(|character: char| !character.is_alphanumeric() && !"-_.".contains(character))
                .any(|word| names.contains(&word))
        })
    }
}
