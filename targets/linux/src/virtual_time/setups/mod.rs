//! Lets many runs share one execution of a `setup`.
//!
//! A setup is first rehearsed: it runs alone in a second world, with a fixed seed. If it has only made files
//! of its node there, the node gets copies of them. So a run cannot tell whether the rehearsal was its own or
//! that of an earlier run. A rehearsal ends before the first call with any other effect, and the setup then
//! runs on the node itself.

pub mod archive;
pub mod cache;
pub mod footprint;
pub mod record;
