//! Virtual time on x86-64.

mod calls;
mod channel;
mod constant_files;
mod descriptors;
mod disks;
mod filter;
mod launch;
mod layer;
mod machine;
mod mounts;
mod network;
mod node_view;
#[cfg(test)]
mod oracle;
mod order;
mod sandbox;
mod shared_page;
mod signals;
mod streams;
mod supervisor;
#[cfg(test)]
mod tests;
mod thread;
mod thread_pauses;
mod timers;
mod tracee;
mod vdso;
mod view;
mod world;

pub use disks::Disks;
pub use sandbox::Sandbox;
pub use supervisor::Supervisor;
pub use world::World;
