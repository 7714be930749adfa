//! Nemesis files and plans. Both have faults in the notation of the command line, and are also read with the
//! spellings of older releases.

pub(crate) mod nemesis_file;
mod plan_file;
