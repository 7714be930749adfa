//! The secrets that this process has met, which nothing that it prints or stores may contain.
//!
//! Output comes from any thread, and does not belong to one test. So each test adds its secrets here as soon
//! as its system is read, and the two ways out, `cli/terminal/` and `store/files.rs`, mask all of them.

use super::{Kind, Secrets};
use parking_lot::RwLock;
use std::sync::{Arc, LazyLock};

/// The number of the latest tokens of logins that are kept. Each run has new ones, and a token can only
/// appear in the output about its own run.
const MAX_TOKENS: usize = 4096;

static KNOWN: LazyLock<RwLock<Arc<Secrets>>> = LazyLock::new(RwLock::default);

/// Returns the secrets that this process has met.
pub fn known() -> Arc<Secrets> {
    Arc::clone(&KNOWN.read())
}

/// Keeps these secrets out of all that this process prints or stores from now on.
pub fn remember(secrets: &Secrets) {
    let mut known = KNOWN.write();
    let mut all = known.all.clone();
    for secret in &secrets.all {
        if !known.all.iter().any(|other| other.text == secret.text) {
            all.push(secret.clone());
        }
    }
    if all.len() == known.all.len() {
        return;
    }

    let tokens = all.iter().filter(|secret| secret.kind == Kind::Token).count();
    let mut surplus = tokens.saturating_sub(MAX_TOKENS);
    all.retain(|secret| {
        let is_dropped = surplus > 0 && secret.kind == Kind::Token;
        surplus -= usize::from(is_dropped);
        !is_dropped
    });
    *known = Arc::new(Secrets::new(all));
}
