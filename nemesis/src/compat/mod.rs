//! The released types and functions, and the spellings of released files.
//!
//! These types can get no variant and no field, so newer things are encoded in them. They are converted here,
//! and the rest of the crate knows nothing of them. Nothing is added to this module when a fault is.

pub mod executor;
pub mod intent;
pub mod old_steps;
pub mod old_tables;
pub mod own_names;
pub mod plan;
pub mod random;
pub mod roles;
pub mod spec;
pub mod style;
pub mod typed_json;
pub mod variant;

#[cfg(test)]
mod tests;
