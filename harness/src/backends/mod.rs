//! The places where nodes run. Other folders ask for their [`Properties`].

mod properties;

pub(crate) use properties::{Cost, Disks, Properties};
