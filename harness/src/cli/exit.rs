//! Exit codes.

use checkers::Verdict;
use cluster::HarnessError;
use explore::Conclusion;
use std::process::ExitCode;

/// The exit codes of the program, which are those of Jepsen, from the best to the worst. So `max` combines
/// the codes of several results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// 0: no anomaly was found, and there were enough operations and faults to be meaningful.
    Valid,
    /// 2: the checkers could not decide.
    Unknown,
    /// 254: the command line, or a file that it names, is invalid. Nothing was deployed.
    Usage,
    /// 255: Tribunal itself failed, for example because the cluster did not start or a file could not be
    /// written.
    Harness,
    /// 1: an anomaly was found.
    Invalid,
}

impl Exit {
    /// Returns the exit code for what many runs have shown.
    pub(crate) fn of(conclusion: Conclusion) -> Exit {
        match conclusion {
            Conclusion::Valid => Exit::Valid,
            Conclusion::Unknown => Exit::Unknown,
            Conclusion::Error => Exit::Harness,
            Conclusion::Invalid => Exit::Invalid,
        }
    }

    /// Returns the number with which the process exits.
    pub(crate) fn code(self) -> u8 {
        match self {
            Exit::Valid => 0,
            Exit::Invalid => 1,
            Exit::Unknown => 2,
            Exit::Usage => 254,
            Exit::Harness => 255,
        }
    }
}

impl From<Verdict> for Exit {
    fn from(verdict: Verdict) -> Exit {
        Exit::of(verdict.into())
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit.code())
    }
}

/// An error that ends a command, with the exit code that it causes.
#[derive(Debug)]
pub(crate) struct Failure {
    pub error: HarnessError,
    pub exit: Exit,
}

impl Failure {
    /// A mistake on the command line, or in a file that it names.
    pub fn usage(error: HarnessError) -> Failure {
        Failure { error, exit: Exit::Usage }
    }

    /// A failure of Tribunal itself.
    pub fn harness(error: HarnessError) -> Failure {
        Failure { error, exit: Exit::Harness }
    }
}
