//! Explanations of anomalies: hints at the end of the text, and pictures.

mod dot;
pub(crate) mod hints;
pub(crate) mod phrase;
pub(crate) mod picture;
pub(crate) mod rules;
mod timeline;
pub(crate) mod times;
