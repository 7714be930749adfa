//! From the bytes of a file to its records, lines and times, without their meaning.

pub(crate) mod compressed;
pub(crate) mod encoding;
pub(crate) mod lexer;
pub(crate) mod lines;
pub(crate) mod prefixes;
pub(crate) mod records;
pub(crate) mod table;
pub(crate) mod times;
