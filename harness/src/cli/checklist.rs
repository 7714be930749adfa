//! The promises of `tribunal doctor SYSTEM`: the parts of a definition that it tries, one after the other.

use crate::cli::terminal;
use runner::check::promises::{Promises, Standing};
use serde_json::json;

/// The parts of a definition that must work, and how far they were tried.
#[derive(Default)]
pub struct Checklist {
    /// The names of the parts that have not worked yet.
    open: Vec<String>,
    promises: Promises,
}

impl Checklist {
    /// Lists a part that must work.
    pub fn require(&mut self, part: impl Into<String>) {
        self.open.push(part.into());
    }

    /// Records that a part has worked.
    pub fn tick(&mut self, part: &str) {
        self.open.retain(|open| open != part);
        self.promises.add(part, Standing::Held("it works".to_owned()));
    }

    /// Prints why `doctor` does not try a part, as a step with this name.
    pub fn leave_out(&mut self, name: &str, why: &str) {
        step(name, why);
        self.promises.leave_out(name, why);
    }

    /// Returns the promises. Those of the parts that have not worked are not tested.
    pub fn into_promises(mut self) -> Promises {
        if !self.open.is_empty() {
            let why = "`doctor` ends at the first step that fails";
            self.promises.add(self.open.join(", "), Standing::NotTested(why.to_owned()));
        }
        self.promises
    }
}

/// Prints the result of a step.
pub fn step(name: &str, result: &str) {
    terminal::data(|| json!({"step": name, "result": result}));
    terminal::print(&format!("{name:12} {result}\n"));
}
