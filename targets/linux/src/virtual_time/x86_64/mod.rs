//! Virtual time on x86-64.

mod calls;
mod constant_files;
mod descriptors;
mod filter;
mod launch;
mod sandbox;
mod signals;
mod streams;
mod supervisor;
#[cfg(test)]
mod tests;
mod thread;
mod timers;
mod tracee;
mod vdso;

pub use sandbox::Sandbox;
pub use supervisor::Supervisor;
