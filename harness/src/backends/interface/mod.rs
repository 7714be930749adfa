//! What all targets have in common: what they are asked, and what they answer.

mod backend;
mod enclosure;
mod form;
mod properties;
mod request;
pub(crate) mod secret;
mod words;

pub(crate) use backend::{Backend, Cleaned, Created, SPARES, Support};
pub(crate) use enclosure::{Enclosure, Guest, Interior, Task};
pub(crate) use form::Form;
pub(crate) use properties::{Cost, Disks, Properties};
pub(crate) use request::{Details, Request};
pub(crate) use secret::SecretOption;
pub(crate) use words::Words;
