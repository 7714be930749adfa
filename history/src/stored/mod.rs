//! The forms that values have in stored files, where those differ from the types.
//!
//! The digest of a history hashes its lines, so an event must be written with the same bytes by every
//! release. No other module of this crate knows these forms.

mod ends;
mod faults;
pub(crate) mod outcomes;
mod triggers;
