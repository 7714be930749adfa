//! Sweeps, comparisons and early runs store their tests as the words of `tribunal test`, which only the
//! program can parse.

use super::TestSpec;
use cluster::HarnessError;

/// Reads the words that follow `tribunal`, such as `test raft --seed 1`. [`super::command::words`] is the
/// reverse.
pub trait Syntax {
    /// Returns arguments of `test` with their names and numbers in normal form.
    fn normalize(&self, arguments: &[String]) -> Vec<String>;

    /// Returns the test as it is written, without reading its files or checking whether its options fit
    /// together.
    ///
    /// # Errors
    /// If an option is unknown, or its value is malformed.
    fn parse(&self, words: &[String]) -> Result<TestSpec, String>;

    /// Like [`Syntax::parse`], but also refuses options that the test would ignore.
    ///
    /// # Errors
    /// If an option is refused.
    fn outline(&self, words: &[String]) -> Result<TestSpec, String>;

    /// Returns the test with its target chosen and its files read. Choosing network namespaces needs a
    /// process with a single thread.
    ///
    /// # Errors
    /// If an option is refused, the target is not available, or a file cannot be read.
    fn resolve(&self, words: &[String]) -> Result<TestSpec, HarnessError>;
}
