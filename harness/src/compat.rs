//! The paths of earlier versions, for programs that use them. Nothing in this crate imports them.

pub mod analyze {
    pub use crate::check::analyze::*;
}

pub mod clocks {
    pub use crate::store::clocks::*;
}

pub mod fault_results {
    pub use crate::check::fault_results::*;
}

pub mod observations {
    pub use crate::store::observations::*;
}

pub mod operations {
    pub use crate::spec::operations::*;
}

pub mod tally {
    pub use crate::check::tally::*;
}

pub mod trial {
    pub use crate::run::trial::*;
}

#[cfg(feature = "cli")]
pub mod args {
    pub use crate::cli::args::*;
}

#[cfg(feature = "cli")]
pub mod exit {
    pub use crate::cli::exit::*;
}

#[cfg(feature = "cli")]
pub mod target {
    pub use crate::cli::args::spec::refuse_without_effect;
    pub use crate::cli::args::target_options::*;
    pub use crate::cli::node;
    pub use crate::spec::target::SPARES;

    use crate::cli::args::{EngineArgs, SshArgs, Target};
    use crate::run::{deployment, program};
    use crate::spec::{self, SimOptions};
    use cluster::{Cluster, HarnessError};
    use live::DockerOptions;
    use std::path::PathBuf;
    use std::time::Duration;
    use systems::SystemSpec;

    /// The configuration of a cluster. [`crate::Test`] has taken its place.
    #[derive(Debug, Clone)]
    pub struct Deployment {
        pub target: Target,
        pub system: SystemSpec,
        pub nodes: u16,
        pub spares: u16,
        pub bug: Option<protocols::Bug>,
        pub retry: bool,
        pub steady: bool,
        pub black_box: bool,
        pub snapshot_every: Option<u64>,
        pub rng: history::Rng,
        pub lossy_disks: bool,
        pub thread_delays: Option<Duration>,
        pub engine: DockerOptions,
        pub ssh: SshArgs,
        pub home: PathBuf,
    }

    impl Deployment {
        /// Creates the cluster without starting its nodes, which run this executable.
        pub fn prepare(&self) -> Result<Box<dyn Cluster>, HarnessError> {
            program::use_own();
            let Deployment { system, nodes, spares, black_box, snapshot_every, engine, home, .. } =
                self.clone();
            let DockerOptions { command, program, existing, .. } = engine.clone();
            let args = EngineArgs {
                docker_command: command,
                static_binary: program,
                containers: existing,
                compose: None,
                image: None,
            };
            let target = match self.target {
                Target::Sim => spec::Target::Sim(SimOptions { black_box, snapshot_every }),
                other => other.with_options(&args, &self.ssh, None),
            };
            let deployment = deployment::Deployment {
                bug: self.bug,
                retry: self.retry,
                steady: self.steady,
                rng: self.rng.clone(),
                lossy_disks: self.lossy_disks,
                thread_delays: self.thread_delays,
                engine: Some(engine),
                ..deployment::Deployment::new(target, (&system).into(), nodes, spares, home)
            };
            deployment.prepare()
        }
    }

    /// Converts the container options of the command line for a run of `system` on the target `on`.
    pub fn docker_options_for(
        args: &EngineArgs,
        system: &SystemSpec,
        on: Target,
    ) -> Result<DockerOptions, HarnessError> {
        args.options().for_system(&system.into(), on == Target::Docker)
    }
}
