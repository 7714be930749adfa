//! Gets the user's consent to the programs that a run or a sweep from elsewhere names.

use super::terminal;
use cluster::HarnessError;
use runner::recorded::trust::{Consent, ConsentRequest};
use std::io::{IsTerminal, stderr, stdin};

/// The user, who consents with `--trust` or at the terminal.
pub struct User {
    /// Whether `--trust` is given.
    pub trusted: bool,
}

impl Consent for User {
    fn confirm(&self, request: &ConsentRequest<'_>) -> Result<(), HarnessError> {
        if self.trusted {
            return Ok(());
        }

        let argument = &request.argument;
        let origin = request.origin;
        let commands = request.commands();
        let why = format!("it uses {argument}, and {origin}");
        let refused = HarnessError::new(request.doing, why);
        let advice = "If you trust its author, add --trust.";

        let can_answer = stdin().is_terminal() && stderr().is_terminal();
        if !can_answer {
            return Err(refused.advise(format!("With your privileges, it would run:\n{commands}  {advice}")));
        }

        terminal::warn(&format!(
            "this {origin}. With your privileges, it would run:\n{commands}Run it? [y/N]"
        ));
        let mut answer = String::new();
        let is_yes =
            stdin().read_line(&mut answer).is_ok() && ["y", "yes"].contains(&&*answer.trim().to_lowercase());
        if is_yes { Ok(()) } else { Err(refused.advise(advice)) }
    }
}
