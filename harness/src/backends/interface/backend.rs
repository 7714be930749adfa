//! The trait that each target implements.

use super::{Enclosure, Form, Properties, Request, SecretOption, Words};
use cluster::internal::{Cluster, FaultSupport, NamedFaults};
use cluster::{Abilities, HarnessError};
use history::internal::Kind;
use nemesis::internal::Registry;
use systems::internal::SystemSpec;

/// The number of spare nodes for membership changes. Only with `--on ssh` all remaining hosts are spare
/// nodes.
pub const SPARES: u16 = 3;

/// A target with its options. Only the first three methods have no default.
pub trait Backend {
    /// Returns the name that `--on` accepts.
    fn name(&self) -> &'static str;

    /// Returns what the target can do.
    fn properties(&self) -> Properties;

    /// Creates what runs the nodes, without starting them. Others call `deploy`, which refuses and sets what
    /// all targets do.
    ///
    /// # Errors
    /// If the target cannot run this system, or cannot be prepared.
    fn create(&self, request: &Request<'_>) -> Result<Deployed, HarnessError>;

    // What a test may ask of it.

    /// Returns the forms of systems that it runs, of those that not every target does.
    fn forms(&self) -> &'static [Form] {
        &[]
    }

    /// Refuses a system or an option with which no test can run here. It is called before anything is
    /// created.
    ///
    /// # Errors
    /// If there is one.
    fn refuse(&self, _system: &SystemSpec) -> Result<(), HarnessError> {
        Ok(())
    }

    /// Replaces options that stand for something on this machine by what they stand for now.
    ///
    /// # Errors
    /// If that cannot be found.
    fn look_up(&mut self) -> Result<(), HarnessError> {
        Ok(())
    }

    /// Returns the number of nodes if it allows only one. `given` is the value of `--nodes`.
    ///
    /// # Errors
    /// If that or the system contradicts it.
    fn required_nodes(&self, _system: &SystemSpec, _given: Option<u16>) -> Result<Option<u16>, HarnessError> {
        Ok(None)
    }

    /// Returns the number of nodes of a test without `--nodes`; `None` to leave it to the system.
    ///
    /// # Errors
    /// If it cannot be found out.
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

    /// Returns where its runs are, if its name does not say that.
    fn place(&self) -> Option<String> {
        None
    }

    /// Describes what a run of this system would create and change, without doing it. The error beside the
    /// text is why it would not start.
    ///
    /// # Errors
    /// If the target cannot find that out.
    fn preview(&self, _system: &SystemSpec) -> Result<(String, Option<HarnessError>), HarnessError> {
        let why = format!("it requires --on kubernetes, but this run uses --on {}", self.name());
        Err(HarnessError::new("use --dry-run", why))
    }

    // Its options in recorded runs.

    /// Adds the options that differ from their defaults to a command line, except secrets.
    fn add_words(&self, _words: &mut Words) {}

    /// Returns the options that are never stored or printed.
    fn secrets(&self) -> Vec<SecretOption<'_>> {
        Vec::new()
    }

    /// Returns what a run would use that is no part of Tribunal, such as `--kernel`. A stranger's run needs
    /// `--trust` for it.
    fn needs_trust(&self) -> Option<&'static str> {
        None
    }

    /// Drops the options that name programs and files of this machine, for a portable file.
    fn make_portable(&mut self) {}

    /// Takes what a recorded run leaves open from the environment variables, as the command line does.
    fn complete_from_environment(&mut self) {}

    // The commands `doctor` and `clean`.

    /// Returns which faults it can inject into the cluster of a request. `given_nodes` is the value of
    /// `--nodes`.
    ///
    /// # Errors
    /// Why it cannot be used on this machine.
    fn examine(&self, request: &Request<'_>, _given_nodes: Option<u16>) -> Result<Vec<Support>, String> {
        Support::of(self.create(request))
    }

    /// Removes what killed runs have left there.
    fn clean(&self) -> Vec<Cleaned> {
        Vec::new()
    }
}

impl dyn Backend + '_ {
    /// Creates what runs the nodes of a request, ready to start.
    ///
    /// # Errors
    /// If the target cannot run this system, or cannot be prepared.
    pub fn deploy(&self, request: &Request<'_>) -> Result<Deployed, HarnessError> {
        self.admit(request)?;

        let mut deployed = self.create(request)?;
        if let Deployed::Cluster(cluster) = &mut deployed {
            request.configure(cluster.as_mut());
        }
        Ok(deployed)
    }

    /// Refuses a request that the forms and the properties of the target rule out.
    ///
    /// # Errors
    /// If it is one.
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
pub enum Deployed {
    /// Nodes that the main loop of this process drives.
    Cluster(Box<dyn Cluster>),
    /// Something that runs the whole test inside itself.
    Enclosure(Box<dyn Enclosure>),
}

impl Deployed {
    /// Returns the operations and faults that the nodes support.
    pub fn abilities(&self) -> Abilities {
        match self {
            Deployed::Cluster(cluster) => cluster.abilities(),
            Deployed::Enclosure(enclosure) => enclosure.abilities(),
        }
    }

    /// Returns the same for the kinds of faults that [`Abilities`] cannot name.
    pub fn named_faults(&self) -> NamedFaults {
        match self {
            Deployed::Cluster(cluster) => cluster.named_faults(),
            Deployed::Enclosure(enclosure) => enclosure.named_faults(),
        }
    }

    /// Returns the cluster, for a caller that drives the nodes itself.
    ///
    /// # Errors
    /// If they are in an enclosure.
    pub fn into_cluster(self) -> Result<Box<dyn Cluster>, HarnessError> {
        match self {
            Deployed::Cluster(cluster) => Ok(cluster),
            Deployed::Enclosure(_) => {
                Err(HarnessError::new("reach the nodes", "this target runs only whole tests"))
            }
        }
    }
}

/// Whether a target, or one of its hosts, can inject a kind of fault.
pub struct Support {
    /// The host, if hosts can differ.
    pub host: Option<String>,
    pub fault: Kind,
    /// `Ok` if it can; otherwise why not, and what to do.
    pub result: Result<(), String>,
}

impl Support {
    /// Returns what the nodes that a backend has created report for each kind of fault.
    ///
    /// # Errors
    /// Why it has created none.
    pub fn of(created: Result<Deployed, HarnessError>) -> Result<Vec<Support>, String> {
        let deployed = created.map_err(|error| error.to_string())?;
        let support = FaultSupport::from(deployed.abilities()).with_named(deployed.named_faults());
        Ok(Registry::default()
            .kinds()
            .map(|fault| Support { host: None, result: support.check(&fault), fault })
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
