//! The features of a run, each as a [`Part`](super::engine::Part) of its engine.

pub mod acknowledgements;
pub mod aimed_load;
pub mod branch_points;
pub mod by_hand;
pub mod early_end;
pub mod extension;
pub mod interruptions;
pub mod observation;
pub mod pace;
pub mod places;
pub mod progress_checks;
pub mod replacements;
pub mod scenario;
pub mod service;
pub mod waits;
