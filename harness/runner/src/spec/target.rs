//! Chooses the target of a test that leaves it open.

use super::{EngineOptions, Target, compose, programs};
use crate::backends::netns;
use cluster::HarnessError;

/// The advice if network namespaces are not available.
const WITHOUT_NAMESPACES: &str = "Use `--on local`, which needs no privileges. There, partitions and packet \
    faults work only for protocols of the reference node, such as raft.";

impl Target {
    /// Like [`Target::for_system`], for a system that may not exist.
    pub fn for_system_named(self, name: &str) -> Target {
        if !matches!(self, Target::Sim(_)) {
            return self;
        }
        match systems::find(name) {
            Ok(system) => self.for_system(&system),
            Err(_) if self == Target::sim() && compose::is_project(name) => Target::SimulatedServers,
            Err(_) => self,
        }
    }

    /// Like [`Target::resolve`], but chooses the target that a program of Maelstrom or a Compose file needs.
    pub fn resolve_for(self, system: &str) -> Result<(Target, Option<String>), HarnessError> {
        match self {
            Target::Auto if programs::is_program(system) => Ok(programs::default_target()),
            Target::Auto if compose::is_project(system) => {
                Ok((Target::Docker(EngineOptions::default()), None))
            }
            other => other.for_system_named(system).resolve(),
        }
    }

    /// Chooses the target for [`Target::Auto`], and makes network namespaces usable, for which this process
    /// must have a single thread. The text is the reason for local processes.
    pub fn resolve(self) -> Result<(Target, Option<String>), HarnessError> {
        match self {
            Target::Auto => match netns::enable() {
                Ok(()) => Ok((Target::Netns, None)),
                Err(why) => Ok((Target::Local, Some(why))),
            },
            Target::Netns => match netns::enable() {
                Ok(()) => Ok((self, None)),
                Err(why) => Err(HarnessError::new("run on netns", why).advise(WITHOUT_NAMESPACES)),
            },
            other => Ok((other, None)),
        }
    }
}
