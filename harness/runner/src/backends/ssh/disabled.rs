//! Takes the place of `hosts.rs` without the feature `ssh`. Tests on hosts can then be read and written, but
//! not run.

use super::HostOptions;
use crate::backends::Request;
use crate::backends::interface::Support;
use cluster::{Cluster, HarnessError};

fn refused<T>() -> Result<T, HarnessError> {
    let error = HarnessError::new("connect to hosts", "the crate `tribunal` was built without SSH");
    Err(error.advise("Enable its feature `ssh`."))
}

pub fn count(_: &HostOptions) -> Result<usize, HarnessError> {
    refused()
}

pub fn cluster(_: &HostOptions, _: &Request<'_>) -> Result<Box<dyn Cluster>, HarnessError> {
    refused()
}

pub fn probe(_: &HostOptions, _: Option<u16>) -> Result<Vec<Support>, HarnessError> {
    refused()
}

pub fn clean(_: &HostOptions) -> Result<(), HarnessError> {
    refused()
}
