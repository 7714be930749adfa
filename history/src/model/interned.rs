//! Names that last as long as the process, so that the kinds and triggers that have them can be `Copy`.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// Returns a copy of a name that is never freed. Equal names share it, and a process uses only a few.
pub(crate) fn interned(name: &str) -> &'static str {
    static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    let name = names.get(name).copied().unwrap_or_else(|| name.to_owned().leak());
    names.insert(name);
    name
}
