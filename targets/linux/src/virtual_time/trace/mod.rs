//! The ground of the supervisor: ptrace, registers, the start of a program, its vDSO and its filter.
//!
//! Apart from the numbers of system calls, only this folder depends on the processor.

pub mod channel;
pub mod filter;
pub mod instructions;
pub mod launch;
mod layer;
mod mounts;
pub mod node_view;
pub mod shared_page;
pub mod spins;
pub mod streams;
pub mod system_call;
pub mod tracee;
pub mod tracer;
pub mod traps;
pub mod vdso;
pub mod view;
