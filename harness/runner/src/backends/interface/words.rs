//! Writes options as the words of a command line.

use std::fmt::Display;
use std::path::PathBuf;

/// The words of a command line.
#[derive(Default)]
pub struct Words(pub Vec<String>);

impl Words {
    /// Adds an option without a value, if it is set.
    pub fn flag(&mut self, name: &str, is_set: bool) {
        if is_set {
            self.0.push(name.to_owned());
        }
    }

    /// Adds an option with its value, if it has one.
    pub fn if_some(&mut self, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.0.extend([name.to_owned(), value.to_string()]);
        }
    }

    /// Adds an option with its value, unless that is the `usual` one.
    pub fn unless<T: Display + PartialEq>(&mut self, name: &str, value: T, usual: T) {
        if value != usual {
            self.if_some(name, Some(value));
        }
    }

    /// Adds an option with its path, if it has one.
    pub fn path(&mut self, name: &str, path: Option<&PathBuf>) {
        self.if_some(name, path.map(|path| path.display()));
    }
}
