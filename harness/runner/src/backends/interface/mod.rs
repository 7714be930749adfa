//! What all targets have in common: what they are asked, and what they answer.

mod backend;
mod enclosure;
mod form;
mod properties;
mod request;
pub mod secret;
mod words;

pub use backend::{Backend, Cleaned, Created, SPARES, Support};
pub use enclosure::{Enclosure, Guest, Interior, Task};
pub use form::Form;
pub use properties::{Cost, Disks, Properties};
pub use request::{Details, Request};
pub use secret::SecretOption;
pub use words::Words;
