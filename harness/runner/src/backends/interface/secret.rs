//! Secrets that are stored as a placeholder, and taken from the environment when they are needed again.

use std::env;

/// Stands for a hidden password.
pub const HIDDEN: &str = "…";

/// An option of a target that is a secret.
pub struct SecretOption<'s> {
    /// Its name in the serialised options.
    pub field: &'static str,
    /// The environment variable that stands for it once it is hidden.
    pub variable: &'static str,
    /// The secret, or [`HIDDEN`].
    pub text: &'s str,
}

/// Returns a secret. A hidden one is taken from the environment variable.
///
/// # Errors
/// If it is hidden, and the environment does not have it.
pub fn reveal(text: &str, variable: &str) -> Result<String, String> {
    if text != HIDDEN {
        return Ok(text.to_owned());
    }

    let password = env::var(variable).ok().filter(|password| !password.is_empty());
    password.ok_or_else(|| {
        format!("{HIDDEN} stands for a password, which is never stored; set the environment variable {variable} to it")
    })
}
