//! The options of `--on docker`, which `--on vm` also uses for `--image`.

use cluster::HarnessError;
use live::{ContainerizedSystem, DockerOptions};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use systems::SystemSpec;

/// The options that select the container engine, the image and any existing containers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineOptions {
    /// The command of the container engine.
    pub command: String,
    /// The build of the program `tribunal` that runs in containers, instead of the one in use.
    pub program: Option<PathBuf>,
    /// The image of the system, instead of the one that its definition names.
    pub image: Option<String>,
    /// Running containers to use, one for each node.
    pub containers: Vec<String>,
    /// A Docker Compose file whose running containers to use.
    pub compose: Option<PathBuf>,
}

impl Default for EngineOptions {
    fn default() -> EngineOptions {
        let command = "docker".to_owned();
        EngineOptions { command, program: None, image: None, containers: Vec::new(), compose: None }
    }
}

impl EngineOptions {
    /// Converts the options for the crate that runs containers.
    pub fn for_engine(&self) -> DockerOptions {
        DockerOptions {
            command: self.command.clone(),
            program: self.program.clone().filter(|path| !path.as_os_str().is_empty()),
            existing: self.containers.clone(),
            system: None,
        }
    }

    /// Converts the options for a run of `system`. If `needs_image` is set, a system with a definition must
    /// have an image or existing containers.
    pub fn for_system(&self, system: &SystemSpec, needs_image: bool) -> Result<DockerOptions, HarnessError> {
        let options = self.for_engine();
        let definition = match system {
            SystemSpec::Protocol(_) if self.image.is_some() => {
                let why = "protocols of the reference node run in an image that Tribunal creates";
                return Err(HarnessError::new("use --image", why));
            }
            SystemSpec::Protocol(_) => return Ok(options),
            SystemSpec::Defined(definition) => definition,
        };

        if self.image.is_some() && !options.existing.is_empty() {
            let why = "the containers of --containers and --compose exist already";
            return Err(HarnessError::new("use --image", why));
        }
        let image = self.image.clone().or_else(|| definition.image.clone());
        if needs_image && image.is_none() && options.existing.is_empty() {
            let error = HarnessError::new(
                format!("run {} in containers", definition.name),
                "its definition names no image with its programs",
            );
            return Err(error.advise("Name one: --image NAME, or image = \"NAME\" in the definition."));
        }

        let client_port = definition.ports().get(&definition.client.port).copied().unwrap_or_default();
        let system = ContainerizedSystem { image, directory: definition.home.clone(), client_port };
        Ok(DockerOptions { system: Some(system), ..options })
    }
}
