//! Nodes that are pods: those of manifests, those of the reference node, or ones that exist already.
//!
//! Kubernetes starts and replaces the pods, and a run only follows that (`watch.rs`, `roster.rs`). Everything
//! passes through the user's `kubectl`. A privileged helper pod on each machine injects faults into the
//! containers there (`machines.rs`), and an ordinary one opens the connections of clients. `disruptions.rs`
//! has the faults that Kubernetes itself offers. `deployment.rs` plans what a run creates, so that it touches
//! nothing of others.
//!
//! Pods get their faults from the same `Site` (`platforms/containers/`), in a helper pod on each machine. The
//! kubelet starts their processes, so an `Orchestrator` only reports new ones. Clients run on the user's
//! machine, and an ordinary pod opens their connections.

mod claim;
mod confinement;
mod deployment;
mod disruptions;
mod footprint;
mod helper_pods;
mod hosts;
pub mod kubectl;
mod logs;
mod machines;
mod manifests;
pub mod objects;
mod permissions;
mod platform;
mod priority;
mod processes;
mod programs;
mod reference;
mod roster;
mod secrets;
mod services;
mod startup;
mod volumes;
mod watch;
mod workloads;

pub use footprint::{clean_context, clean_recorded};
pub use hosts::PodNode;
pub use manifests::Manifests;
pub use platform::{PodOptions, PodPlatform, Pods, Preview};
pub use programs::run_program;
pub use secrets::PodSecrets;
pub use workloads::{Workload, running_workloads};
