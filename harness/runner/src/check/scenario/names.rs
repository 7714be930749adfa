//! The names by which the explanation of a run calls its nodes and keys: those of its scenario, if it has
//! one, and otherwise those of the system.

use super::Course;
use crate::store::run_directory::TestFile;
use history::Key;
use history::naming::with_nodes_and_keys;
use regex::{Captures, Regex};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

#[derive(Debug, Default)]
pub struct Names {
    /// The names of the nodes, in the order of their numbers. It is empty if they all go by their numbers.
    pub nodes: Vec<String>,
    keys: BTreeMap<Key, String>,
    /// The name in the scenario for each name of the system that it replaces.
    replaced: BTreeMap<String, String>,
}

impl Names {
    pub fn of(run: &Path, file: &TestFile) -> Names {
        let mut names = Names { nodes: file.application.nodes.clone(), ..Names::default() };
        let Some(course) = Course::read(run) else { return names };

        for (number, name) in course.node_names {
            while names.nodes.len() < usize::from(number.max(file.nodes)) {
                names.nodes.push(format!("n{}", names.nodes.len() + 1));
            }
            if let Some(own) = number.checked_sub(1).map(|at| &mut names.nodes[usize::from(at)]) {
                names.replaced.insert(std::mem::replace(own, name.clone()), name);
            }
        }
        for (number, name) in course.keys {
            names.replaced.insert(format!("k{number}"), name.clone());
            names.keys.insert(Key(number), name);
        }
        names
    }

    /// Runs `work`, and meanwhile displays nodes and keys by these names.
    pub fn apply<R>(&self, work: impl FnOnce() -> R) -> R {
        with_nodes_and_keys(&self.nodes, &self.keys, work)
    }

    /// Puts the names of the scenario into a text that has those of the system.
    pub fn replace_in(&self, text: &str) -> String {
        static WORD: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"(?-u)[\w-]+").expect("the pattern is constant"));
        let name_of =
            |word: &Captures<'_>| self.replaced.get(&word[0]).map_or(&word[0], String::as_str).to_owned();
        WORD.replace_all(text, name_of).into_owned()
    }
}
