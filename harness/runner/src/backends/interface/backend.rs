//! The trait that each target implements.
//!
//! A *target* is where nodes run, as chosen with `--on`. Its [`Backend`] takes a [`Request`] and returns a
//! [`Created`]: either a cluster that this process drives, or an *enclosure*, such as a virtual machine,
//! that runs the whole test inside itself. The other methods validate a test before it starts, record the
//! target's options with a run, and serve the commands `doctor` and `clean`.

use super::{Enclosure, Form, Properties, Request, SecretOption, Words};
use cluster::{Abilities, Cluster, HarnessError};
use live::kubernetes::PodSecrets;
use nemesis::Registry;
use systems::SystemSpec;

/// The number of spare nodes for membership changes. Only with `--on ssh` all remaining hosts are spare
/// nodes.
pub const SPARES: u16 = 3;

/// A target with its options. Only the first three methods have no default.
pub trait Backend {
    /// Returns the name that `--on` accepts.
    fn name(&self) -> &'static str;

    /// Returns what the target can do.
    fn properties(&self) -> Properties;

    /// Creates the cluster or enclosure, without starting the nodes. Callers normally use `deploy`, which
    /// adds the checks that all targets share.
    ///
    /// # Errors
    /// If the target cannot run this system, or cannot be prepared.
    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError>;

    // Validation and sizing of a test.

    /// Returns the special forms of systems that the target runs. See [`Form`].
    fn forms(&self) -> &'static [Form] {
        &[]
    }

    /// Refuses a system or an option with which no test can run on this target. This method is called before
    /// anything is created.
    ///
    /// # Errors
    /// If the target does not support the system or an option.
    fn refuse(&self, _system: &SystemSpec) -> Result<(), HarnessError> {
        Ok(())
    }

    /// Resolves options that refer to the state of this machine, such as the current context of kubectl.
    ///
    /// # Errors
    /// If an option cannot be resolved.
    fn look_up(&mut self) -> Result<(), HarnessError> {
        Ok(())
    }

    /// Returns the number of nodes if the target dictates it. `given` is the value of `--nodes`.
    ///
    /// # Errors
    /// If `given` or the system conflicts with the nodes of the target.
    fn required_nodes(&self, _system: &SystemSpec, _given: Option<u16>) -> Result<Option<u16>, HarnessError> {
        Ok(None)
    }

    /// Returns the number of nodes of a test without `--nodes`; `None` to leave it to the system.
    ///
    /// # Errors
    /// If the number cannot be determined.
    fn default_nodes(&self) -> Result<Option<u16>, HarnessError> {
        Ok(None)
    }

    /// Returns how many further nodes could join a cluster of this size.
    ///
    /// # Errors
    /// If there is not even room for the cluster.
    fn spares(&self, _nodes: u16) -> Result<u16, HarnessError> {
        Ok(SPARES)
    }

    /// Describes where runs take place, such as which Kubernetes cluster, if the target's name is not enough.
    fn place(&self) -> Option<String> {
        None
    }

    /// Describes what a run of a system would create and change, without doing it. Returns the description,
    /// and the error that would keep the run from starting, if any. Only a target with a dry run calls
    /// `read_system`, because reading a Compose file can pull its images.
    ///
    /// # Errors
    /// If the target has no dry run, or the dry run fails.
    fn preview(
        &self,
        _read_system: &dyn Fn() -> Result<SystemSpec, HarnessError>,
    ) -> Result<(String, Option<HarnessError>), HarnessError> {
        let why = format!("it requires --on kubernetes, but this run uses --on {}", self.name());
        Err(HarnessError::new("use --dry-run", why))
    }

    // The target's options in recorded runs.

    /// Adds the options that differ from their defaults to a command line, except secrets.
    fn add_words(&self, _words: &mut Words) {}

    /// Returns the options that are never stored or printed.
    fn secrets(&self) -> Vec<SecretOption<'_>> {
        Vec::new()
    }

    /// Reads what may be secret in the pods of a system, if they run already.
    ///
    /// # Errors
    /// If that cannot be read, so that a run could not mask it.
    fn pod_secrets(&self, _system: &SystemSpec) -> Result<PodSecrets, HarnessError> {
        Ok(PodSecrets::default())
    }

    /// Names the external resource that a run would use, such as `--kernel`. Repeating such a run from an
    /// untrusted source requires `--trust`.
    fn needs_trust(&self) -> Option<&'static str> {
        None
    }

    /// Drops the options that name programs and files of this machine, for a portable file.
    fn make_portable(&mut self) {}

    /// Fills the options that a recorded run leaves unset from environment variables, as the command line
    /// does.
    fn complete_from_environment(&mut self) {}

    // The commands `doctor` and `clean`.

    /// Returns which faults the target can inject into the cluster of a request. `given_nodes` is the value
    /// of `--nodes`.
    ///
    /// # Errors
    /// If the target cannot be used on this machine.
    fn examine(&self, request: &Request<'_>, _given_nodes: Option<u16>) -> Result<Vec<Support>, String> {
        Support::of(self.create(request))
    }

    /// Removes what killed runs have left on the target.
    fn clean(&self) -> Vec<Cleaned> {
        Vec::new()
    }
}

impl dyn Backend + '_ {
    /// Checks a request, and creates its cluster or enclosure, ready to start.
    ///
    /// # Errors
    /// If the target cannot run this system, or cannot be prepared.
    pub fn deploy(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        self.admit(request)?;
        self.create(request)
    }

    /// Refuses a request that the forms and the properties of the target rule out.
    ///
    /// # Errors
    /// If the target does not run the form of the system, or cannot be used with a custom client.
    pub fn admit(&self, request: &Request<'_>) -> Result<(), HarnessError> {
        if let Some(form) = request.form() {
            form.require_of(self)?;
        }

        let Properties { is_simulated, is_enclosed, .. } = self.properties();
        if request.client.is_some() && (is_simulated || is_enclosed) {
            let why = "a client of your own runs in this process, so it needs real nodes on another target";
            return Err(HarnessError::new(format!("use --on {}", self.name()), why));
        }
        Ok(())
    }
}

/// What a backend creates for a request.
pub enum Created {
    /// Nodes that the main loop of this process drives.
    Cluster(Box<dyn Cluster>),
    /// Something that runs the whole test inside itself.
    Enclosure(Box<dyn Enclosure>),
}

impl Created {
    /// Returns the operations and faults that the nodes support.
    pub fn abilities(&self) -> Abilities {
        match self {
            Created::Cluster(cluster) => cluster.abilities(),
            Created::Enclosure(enclosure) => enclosure.abilities(),
        }
    }

    /// Returns the cluster, for a caller that drives the nodes itself.
    ///
    /// # Errors
    /// If the nodes are in an enclosure.
    pub fn into_cluster(self) -> Result<Box<dyn Cluster>, HarnessError> {
        match self {
            Created::Cluster(cluster) => Ok(cluster),
            Created::Enclosure(_) => {
                Err(HarnessError::new("reach the nodes", "this target runs only whole tests"))
            }
        }
    }
}

/// Whether a target, or one of its hosts, can inject a kind of fault.
pub struct Support {
    /// The host, if hosts can differ.
    pub host: Option<String>,
    /// The name of a kind of fault, or of another ability.
    pub fault: &'static str,
    /// `Ok` if the fault can be injected; otherwise why not, and what to do.
    pub result: Result<(), String>,
}

impl Support {
    /// Returns the support for each kind of fault. `created` is the result of [`Backend::create`].
    ///
    /// # Errors
    /// If `created` is an error.
    pub fn of(created: Result<Created, HarnessError>) -> Result<Vec<Support>, String> {
        let deployed = created.map_err(|error| error.to_string())?;
        let support = deployed.abilities();
        Ok(Registry::default()
            .kinds()
            .map(|kind| Support { host: None, fault: kind.name(), result: support.check(&kind) })
            .collect())
    }
}

/// The result of one step of cleaning, as a line for the user.
pub enum Cleaned {
    Done(String),
    Failed(String),
    /// Nothing is known to be left, but it could not be checked.
    Unchecked(String),
}
