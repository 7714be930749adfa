//! `--on auto`: stands for the target that suits the system and this machine, until that is chosen.

use super::{Backend, Created, Form, Properties, Request};
use cluster::HarnessError;

/// The backend of a test that has no target yet. It refuses nothing that another might run, and runs nothing.
pub struct Auto;

impl Backend for Auto {
    fn name(&self) -> &'static str {
        "auto"
    }

    fn properties(&self) -> Properties {
        Properties::PROCESSES
    }

    fn create(&self, _: &Request<'_>) -> Result<Created, HarnessError> {
        Err(HarnessError::new("use --on auto", "no target was chosen; please report this bug"))
    }

    fn forms(&self) -> &'static [Form] {
        &[Form::Maelstrom, Form::Compose, Form::Manifests]
    }
}
