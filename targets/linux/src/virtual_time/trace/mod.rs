//! The lowest layer of the supervisor: ptrace, registers, the start of a program, its vDSO and its filter.
//!
//! Apart from the numbers of system calls, only this folder depends on the processor.
//!
//! Programs in virtual time are traced with ptrace, by the thread that runs the test. Notifications of
//! seccomp would make a stop cheaper, but cannot change registers or report `exec`, exits and signals. The
//! supervisor (`linux::virtual_time`) knows nothing of Maelstrom, and each node has its own clock and order
//! of threads.

pub mod channel;
pub mod counter_mode;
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
