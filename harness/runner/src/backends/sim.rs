//! `--on sim`: a deterministic simulation in virtual time, of protocols or of programs that speak Maelstrom's
//! protocol.

use super::interface::Words;
use super::nodes::maelstrom_programs::{self, Clock};
use super::{Backend, Cost, Created, Disks, Form, Properties, Request};
use cluster::HarnessError;
use linux::virtual_time::Supervisor;
use protocols::{Compaction, Options};
use serde::{Deserialize, Serialize};
use sim::{Setup, built_in};
use systems::SystemSpec;

/// The options of the simulator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimOptions {
    /// Whether only what clients observe is checked, and not the protocol's invariants.
    pub black_box: bool,
    /// The number of log entries after which a node takes the next snapshot; `None` for 1000.
    pub snapshot_every: Option<u64>,
}

impl Backend for SimOptions {
    fn name(&self) -> &'static str {
        "sim"
    }

    fn properties(&self) -> Properties {
        Properties {
            replays_exactly: true,
            is_simulated: true,
            checks_invariants: !self.black_box,
            runs_without_files: true,
            runs_in_parallel: true,
            cost: Cost::Low,
            disks: Disks::Simulated,
            ..Properties::PROCESSES
        }
    }

    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        if request.form() == Some(Form::Maelstrom) {
            return maelstrom_programs::cluster(request, Clock::Virtual).map(Created::Cluster);
        }

        let name = request.system.name();
        let simulator = request.simulator.or_else(|| built_in(name)).ok_or_else(|| {
            let why = "the simulator runs only protocols of the reference node, such as raft";
            HarnessError::new(format!("simulate {name}"), why).advise("Use --on netns or --on local.")
        })?;
        Ok(Created::Cluster(simulator(setup(request, *self), &request.rng)))
    }

    fn forms(&self) -> &'static [Form] {
        &[Form::Maelstrom, Form::OwnProtocol]
    }

    fn refuse(&self, system: &SystemSpec) -> Result<(), HarnessError> {
        match (system, self.snapshot_every) {
            (SystemSpec::Protocol(_), Some(0)) => {
                Err(HarnessError::new("use --snapshot-every 0", format!("use 1 to {}", u64::MAX)))
            }
            (SystemSpec::Protocol(_), _) => Ok(()),
            (_, Some(_)) => {
                Err(HarnessError::new("use --snapshot-every", "it applies to protocols such as raft"))
            }
            (SystemSpec::Defined(definition), _) if self.black_box && !definition.speaks_maelstrom() => {
                Err(HarnessError::new("use --black-box", "it applies to protocols such as raft"))
            }
            (_, None) => Supervisor::check_support()
                .map_err(|why| HarnessError::new("use --on sim", why).advise("Use --on local.")),
        }
    }

    fn add_words(&self, words: &mut Words) {
        let SimOptions { black_box, snapshot_every } = *self;
        words.if_some("--snapshot-every", snapshot_every);
        words.flag("--black-box", black_box);
    }
}

/// Converts a request and the options into the settings of a protocol simulation.
fn setup(request: &Request<'_>, options: SimOptions) -> Setup {
    let Request { nodes, spares, bug, timing, variant, conditions, .. } = *request;
    let usual = Compaction::default();
    let compaction =
        options.snapshot_every.map_or(usual, |every| Compaction { every, keep: every / 2, ..usual });

    Setup {
        nodes,
        spares,
        options: Options { bug, compaction, timing, variant },
        conditions,
        has_stable_delays: request.steady,
        skips_invariants: options.black_box,
        retry: request.retry,
        hardware: request.hardware.clone(),
        records_messages: request.records_messages,
        tracer: request.tracer.clone(),
    }
}
