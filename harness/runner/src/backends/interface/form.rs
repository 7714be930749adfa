//! The forms of systems that only some targets run.

use super::Backend;
use cluster::HarnessError;

/// A way to run the nodes of a system, other than as plain processes or as a protocol of the reference node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// The services of a Compose file.
    Compose,
    /// The workloads of Kubernetes manifests.
    Manifests,
    /// Programs that speak Maelstrom's protocol on their standard input and output.
    Maelstrom,
    /// A custom protocol that a Rust program supplies through the library. It has no executable.
    OwnProtocol,
    /// Services of systemd.
    Systemd,
}

impl Form {
    /// Refuses a backend that does not run systems of this form.
    ///
    /// # Errors
    /// If the backend does not list this form.
    pub fn require_of(self, backend: &dyn Backend) -> Result<(), HarnessError> {
        if backend.forms().contains(&self) {
            return Ok(());
        }

        let doing = if self == Form::Compose { "run a Compose file on" } else { "use --on" };
        let why = match self {
            Form::Compose => {
                "it needs --on docker or --on sim; for other targets, describe its services as [[process]] (docs/reference/definitions.md)"
            }
            Form::Manifests => {
                "the system runs in pods: add --on kubernetes, which uses the current context of kubectl"
            }
            Form::Maelstrom => "a program that speaks Maelstrom's protocol runs with --on sim or --on local",
            Form::OwnProtocol => "a protocol of your own runs only in the simulator",
            Form::Systemd => {
                "the system's definition starts services of systemd (`unit`), which requires --on ssh"
            }
        };
        Err(HarnessError::new(format!("{doing} {}", backend.name()), why))
    }
}

#[cfg(test)]
mod tests {
    use crate::backends::{Request, Target};
    use std::path::PathBuf;
    use std::sync::Arc;
    use systems::{Definition, SystemSpec};

    #[test]
    fn a_target_refuses_a_form_that_it_does_not_name() {
        let definition = Definition::parse("name = 'shop'\ncompose = 'compose.yaml'\n[roles]\napp = 1", None);
        let request = Request::new(SystemSpec::Defined(Arc::new(definition.unwrap())), 1, 0, PathBuf::new());
        assert!(Target::Docker(Default::default()).backend().admit(&request).is_ok());

        let error = Target::Local.backend().deploy(&request).err().unwrap().to_string();
        assert!(error.starts_with("cannot run a Compose file on local: it needs --on docker"), "{error}");
    }
}
