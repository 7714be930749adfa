//! Finds the secrets in the commands and settings of a scenario.

use super::{Body, CommandKind, Scenario, Source, Step};
use crate::spec::secrets::{OF_SCENARIO, Sources, add_fields, revealed};

impl Source {
    pub(in crate::spec) fn add_secrets(&self, sources: &mut Sources) {
        let text = revealed(&self.text).unwrap_or_else(|_| self.text.clone());
        let lines = Scenario::parse(&text).map(|scenario| scenario.lines).unwrap_or_default();

        let mut found = Sources::default();
        for line in lines.iter().filter(|line| !line.is_repeated) {
            match &line.step {
                Step::Command { command, .. } => add_command(&command.kind, &mut found),
                Step::ChangeStart(_, change) => {
                    for (name, value) in &change.settings {
                        found.add_value(OF_SCENARIO, name, value);
                    }
                }
                _ => {}
            }
        }
        for secret in found.into_secrets() {
            // A value that is filled in, or a variable of the shell, only computes a secret.
            if !secret.text.contains(['{', '}']) && !secret.text.starts_with('$') {
                sources.add_secret(OF_SCENARIO, &secret.text);
            }
        }
    }
}

fn add_command(command: &CommandKind, found: &mut Sources) {
    match command {
        CommandKind::Snapshot | CommandKind::HandOver(_) => {}
        CommandKind::Line(text) | CommandKind::Statement { text, .. } => {
            let words = shlex::split(text).unwrap_or_default();
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            found.add_command(OF_SCENARIO, &words);
            // As in `AUTH tiger`, `CONFIG SET requirepass tiger` and `CREATE USER app PASSWORD 'tiger'`.
            for pair in words.windows(2) {
                let is_before_secret = ["auth", "masterauth", "requirepass", "password"];
                if is_before_secret.iter().any(|word| word.eq_ignore_ascii_case(pair[0]))
                    && matches!(command, CommandKind::Statement { .. })
                {
                    found.add_value(OF_SCENARIO, "password", pair[1]);
                }
            }
            for word in words {
                add_fields(word, false, found);
            }
        }
        CommandKind::Http { path, body: Body::Text(body) | Body::Json(body), headers, .. } => {
            found.add_value(OF_SCENARIO, "", path);
            add_fields(body, false, found);
            for (name, value) in headers.iter().filter_map(|header| header.split_once(':')) {
                found.add_value(OF_SCENARIO, name, value.trim());
            }
        }
    }
}
