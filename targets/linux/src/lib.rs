//! # Fault injection with Linux system calls
//!
//! Network namespaces, nftables, links that lose or delay packets, changed clocks, disks that lose unsynced
//! data, and cgroups. All of it uses system calls alone; only the disks of an ordinary user need
//! another program, `fusermount3`. The crate has no notion of clusters.
//!
//! This is the only crate with `unsafe` code: one small module per purpose, each block with the reason why it
//! is sound.

pub mod cgroup;
pub mod clock;
pub mod disk;
pub mod elf;
pub mod lineage;
pub mod log_file;
pub mod net;
pub mod output;
mod perf_event;
pub mod pidfd;
pub mod portable_program;
pub mod preemption;
pub mod proc;
pub mod process;
pub mod scheduling;
pub mod seccomp;
pub mod sync_counter;
mod sys;
pub mod terminal;
pub mod tether;
pub mod virtual_machine;
pub mod virtual_time;
mod world_mark;
mod xattr;
