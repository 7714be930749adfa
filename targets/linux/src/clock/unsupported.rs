//! Processors other than x86-64 and ARM64, on which clocks of processes cannot be changed: every operation
//! fails with the reason.

use super::{ClockChange, ClockError, ClockShifts, Restored};
use std::convert::Infallible;

/// Checks whether the clocks of processes can be changed. That needs an x86-64 or ARM64 processor, and this
/// function is compiled for all others, so it always fails.
///
/// # Errors
/// Always: why, and what to do about it.
pub fn check_support() -> Result<(), String> {
    Err(reason())
}

/// Returns no handler, because no clock is ever changed.
pub fn clock_handler() -> Option<Box<dyn crate::seccomp::Handler>> {
    None
}

fn reason() -> String {
    format!(
        "clock faults replace machine code of x86-64 and ARM64 processors, and this is {}: leave them out, or run the nodes on \
         such machines",
        std::env::consts::ARCH
    )
}

/// The clocks of one running process. Only on x86-64 and ARM64 processors can they be changed; on others, for
/// which this is compiled, there is never a value of this type. Its methods exist so that callers compile
/// everywhere.
#[derive(Debug)]
pub struct Skew(Infallible);

impl Skew {
    /// Prepares a process for changes of its clocks on x86-64 and ARM64 processors; on this one it always
    /// fails.
    ///
    /// # Errors
    /// Always, with the text of [`check_support`].
    pub fn attach(_pid: i32) -> Result<Skew, ClockError> {
        Err(ClockError::Unsupported(reason()))
    }

    /// Returns the pid of the process whose clocks can be changed.
    pub fn pid(&self) -> i32 {
        match self.0 {}
    }

    /// Changes the clocks of the process, those for the time of day by `wall` and the monotonic ones by
    /// `monotonic`.
    ///
    /// # Errors
    /// None: there is no value for which this could be called.
    pub fn change(&self, _wall: ClockChange, _monotonic: ClockChange) -> Result<(), ClockError> {
        match self.0 {}
    }

    /// Reads how the clocks of the process differ from the true ones.
    ///
    /// # Errors
    /// None: there is no value for which this could be called.
    pub fn shifts(&self) -> Result<ClockShifts, ClockError> {
        match self.0 {}
    }

    /// Restores the true clocks of the process.
    ///
    /// # Errors
    /// None: there is no value for which this could be called.
    pub fn restore(&mut self) -> Result<Restored, ClockError> {
        match self.0 {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_faults_are_refused_and_the_processor_is_named() {
        let why = check_support().unwrap_err();
        assert!(why.contains(std::env::consts::ARCH) && why.contains("x86-64"), "{why}");
        assert_eq!(Skew::attach(1).unwrap_err().to_string(), why);
    }
}
