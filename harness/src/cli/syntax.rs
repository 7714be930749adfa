//! Lends the parser of the command line to the library.

use super::args::{TestArgs, typed};
use crate::spec::TestSpec;
use crate::spec::syntax::Syntax;
use cluster::HarnessError;

/// The syntax of `tribunal test`.
pub struct CommandLine;

impl Syntax for CommandLine {
    fn normalize(&self, arguments: &[String]) -> Vec<String> {
        typed::of_test(arguments)
    }

    fn parse(&self, words: &[String]) -> Result<TestSpec, String> {
        TestArgs::parse(words).map(|args| args.outline())
    }

    fn outline(&self, words: &[String]) -> Result<TestSpec, String> {
        TestArgs::outline_of(words)
    }

    fn resolve(&self, words: &[String]) -> Result<TestSpec, HarnessError> {
        let args =
            TestArgs::parse(words).map_err(|why| HarnessError::new("use the options of the test", why))?;
        let (args, _) = args.resolved()?;
        args.spec()
    }
}
