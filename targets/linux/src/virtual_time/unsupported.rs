//! The interface of virtual time on processors that it does not support.

use super::requests::{Answer, Host, Request};
use super::{Clocks, Output, Program, State};
use history::Rng;
use std::convert::Infallible;

/// Starts sandboxes on x86-64. On this processor there is no value of this type.
#[derive(Debug)]
pub struct Supervisor(Infallible);

/// A program in virtual time on x86-64. On this processor there is no value of this type.
#[derive(Debug)]
pub struct Sandbox(Infallible);

#[expect(missing_docs, reason = "the methods are those for x86-64, and exist so that callers compile")]
impl Supervisor {
    pub fn check_support() -> Result<(), String> {
        Supervisor::new().map(drop)
    }

    pub fn new() -> Result<Supervisor, String> {
        Err(format!("virtual time needs an x86-64 processor, and this is {}", std::env::consts::ARCH))
    }

    pub fn spawn(&mut self, _: &Program, _: &Rng) -> Result<Sandbox, String> {
        match self.0 {}
    }

    pub fn inexact(&self) -> Option<String> {
        match self.0 {}
    }
}

#[expect(missing_docs, reason = "the methods are those for x86-64, and exist so that callers compile")]
impl Sandbox {
    pub fn write(&mut self, _: &[u8]) {}

    pub fn close_input(&mut self) {}

    pub fn signal(&mut self, _: i32) {}

    pub fn take_differences(&mut self) -> std::collections::BTreeSet<String> {
        match self.0 {}
    }

    pub fn reseed(&mut self, _: &Rng) {}

    pub fn run(&mut self, _: Clocks, _: &mut Output) -> Result<State, String> {
        match self.0 {}
    }

    pub fn inexact(&self) -> Option<String> {
        match self.0 {}
    }
}

/// A test in virtual time on x86-64. On this processor there is no value of this type.
#[derive(Debug)]
pub struct World(Infallible);

#[expect(missing_docs, reason = "the methods are those for x86-64, and exist so that callers compile")]
impl World {
    pub fn start(_: super::layout::Layout, _: Vec<std::ffi::OsString>, _: Rng) -> Result<World, String> {
        Supervisor::new().map(|supervisor| World(supervisor.0))
    }

    pub fn differences(&self) -> Vec<String> {
        match self.0 {}
    }

    pub fn survey(&self) -> super::place_data::Survey {
        match self.0 {}
    }

    pub fn killed_at_first_start(&self) -> Option<(Host, String)> {
        match self.0 {}
    }

    pub fn outside_files(&self) -> Vec<crate::disk::outside::OutsideFile> {
        match self.0 {}
    }

    pub fn unknown_functions(&self) -> Vec<String> {
        match self.0 {}
    }

    pub fn save_log_times(&self) -> std::io::Result<()> {
        match self.0 {}
    }

    pub fn save_assertions(&self) -> std::io::Result<super::place_data::AssertionTimes> {
        match self.0 {}
    }

    pub fn elapsed(&self) -> std::time::Duration {
        match self.0 {}
    }

    pub fn inexact(&self) -> Option<String> {
        match self.0 {}
    }

    pub fn without_layer(&self) -> Option<String> {
        match self.0 {}
    }

    pub fn record(&mut self, _: std::ops::Range<u64>) {}

    pub fn system_calls(&self) -> u64 {
        match self.0 {}
    }

    pub fn take_recording(&mut self) -> Option<super::recording::Recording> {
        match self.0 {}
    }

    pub fn signal(&mut self, _: i32) {}

    pub fn advance(&mut self, _: &mut Output) -> Result<Option<std::process::ExitStatus>, String> {
        match self.0 {}
    }
}

/// The disks of sandboxes on x86-64. On this processor there is no value of this type.
#[derive(Debug, Clone)]
pub struct Disks(Infallible);

#[expect(missing_docs, reason = "the methods are those for x86-64, and exist so that callers compile")]
impl Disks {
    pub fn new(_: &Rng) -> Result<Disks, String> {
        Supervisor::new().map(|supervisor| Disks(supervisor.0))
    }

    pub fn mount(&self, _: Host, _: &std::path::Path) -> Result<(), String> {
        match self.0 {}
    }

    pub fn set_time(&self, _: u64) {}

    pub fn execute(&self, _: Request) -> Result<Answer, String> {
        match self.0 {}
    }

    pub fn spawn(&self, _: &mut Supervisor, _: Host, _: &Program, _: &Rng) -> Result<Sandbox, String> {
        match self.0 {}
    }
}
