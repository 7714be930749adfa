//! The faults that the user has requested, before a cluster exists.
//!
//! They come from `--nemesis`, a nemesis file, a plan or a scenario. They are parsed early because they
//! decide how the cluster is built, for example whether its disks can lose unsynced data.

use super::{DefaultFaults, registry};
use crate::backends::interface::Disks;
use crate::spec::{Faults, Input, TestSpec, api, preset};
use cluster::HarnessError;
use history::{FaultKind, MessageKind, Rng, Trigger, suggest};
use nemesis::{FaultError, Need, NemesisFile, Plan, Request, Selection, describe};
use std::path::Path;
use systems::SystemSpec;

/// The parsed form of [`Faults`].
#[derive(Debug, Clone)]
pub enum RequestedFaults {
    /// The default faults, as far as the target has them.
    Default(DefaultFaults),
    /// Any faults that the system tolerates. The seed chooses among them.
    Tolerated,
    /// The faults of `--nemesis` or of a nemesis file.
    Listed(Box<NemesisFile>),
    /// A fixed plan, in which each fault has its time.
    Plan(Plan),
}

/// Returns the name of a test's scenario and its list of faults, if the test gets those.
pub(super) fn faults_of_scenario<'s>(spec: &TestSpec, system: &'s SystemSpec) -> Option<(&'s str, String)> {
    let scenario = preset::of(system)?;
    if spec.faults != Faults::Default || api::of_test(spec, system).is_some() {
        return None;
    }
    let faults = scenario.faults.as_ref()?;
    Some((&scenario.name, if faults.is_empty() { "none".to_owned() } else { faults.join(",") }))
}

impl RequestedFaults {
    /// Parses the faults of a test with this number of nodes. `rng` chooses what the steps of a plan leave
    /// open.
    ///
    /// # Errors
    /// If they are invalid.
    pub fn parse(
        spec: &TestSpec,
        system: &SystemSpec,
        nodes: u16,
        rng: &Rng,
    ) -> Result<RequestedFaults, HarnessError> {
        if !spec.steps.is_empty() {
            // The failures of `--step` are only validated here, because the simulator applies them. The only
            // fault of the plan lists the network requests.
            super::steps::failures(spec, system)?;
            return Ok(RequestedFaults::Plan(super::steps::plan()));
        }
        if let Some(source) = &spec.scenario {
            let zones = crate::spec::environment::zone_names(spec, nodes);
            let plan = source.parse()?.sample_plan_with_zones(system, nodes, &zones);
            return plan.map(RequestedFaults::Plan).map_err(|mistake| source.refuse(&mistake));
        }
        if let Some((name, list)) = faults_of_scenario(spec, system) {
            return RequestedFaults::of_list(&list, system)
                .map_err(|why| HarnessError::new(format!("use `faults` of the scenario {name}"), why));
        }

        match &spec.faults {
            Faults::Default => {
                let defaults = DefaultFaults::of(spec, system);
                let is_drawn = spec.swarm && !defaults.is_for_api;
                Ok(if is_drawn { RequestedFaults::Tolerated } else { RequestedFaults::Default(defaults) })
            }
            Faults::List(list) => {
                RequestedFaults::of_list(list, system).map_err(|why| HarnessError::new("use --nemesis", why))
            }
            Faults::File { file, text } => match NemesisFile::read(text, &registry(system)) {
                Ok(parsed) => Ok(RequestedFaults::Listed(Box::new(parsed))),
                Err(why) => Err(HarnessError::new(format!("use the nemesis file {}", file.display()), why)),
            },
            Faults::Plan(plan) => {
                RequestedFaults::of_plan(&plan.text(), spec, system, nodes, rng).map_err(|why| {
                    let name = plan.file().unwrap_or(Path::new("of the test"));
                    HarnessError::new(format!("follow the plan {}", name.display()), why)
                        .advise("See docs/reference/scenarios.md for the format of plans.")
                })
            }
        }
    }

    /// Parses a list as `--nemesis` takes it.
    fn of_list(list: &str, system: &SystemSpec) -> Result<RequestedFaults, String> {
        let list = registry(system).parse_list(list).map_err(|error| with_hint(&error))?;
        Ok(RequestedFaults::Listed(Box::new(list.into())))
    }

    /// Parses the text of a plan.
    fn of_plan(
        text: &str,
        spec: &TestSpec,
        system: &SystemSpec,
        nodes: u16,
        rng: &Rng,
    ) -> Result<RequestedFaults, String> {
        let why = match Plan::read(text, &registry(system), nodes, rng.split("open steps")) {
            Ok(plan) => return Ok(RequestedFaults::Plan(plan)),
            Err(why) => why,
        };

        // A plan that lets spare nodes join may also name them.
        if let Ok(spares) = spec.on.backend().spares(nodes)
            && let Ok(plan) = Plan::read(text, &registry(system), nodes + spares, rng.split("open steps"))
        {
            let with_spares = RequestedFaults::Plan(plan);
            if with_spares.needs(Need::Spares) {
                return Ok(with_spares);
            }
        }
        Err(why)
    }

    /// Returns whether one of the faults may have this need.
    pub fn needs(&self, need: Need) -> bool {
        match self {
            RequestedFaults::Default(defaults) => {
                defaults.listed.iter().any(|fault| fault.intent.description.needs.contains(&need))
            }
            RequestedFaults::Tolerated => true,
            RequestedFaults::Listed(file) => file.list.faults.needs(need) || file.list.last.needs(need),
            RequestedFaults::Plan(plan) => {
                plan.0.iter().any(|step| describe(step.action.kind()).needs.contains(&need))
            }
        }
    }

    /// Returns whether one of the faults may be a power cut.
    pub fn may_cut_power(&self) -> bool {
        let crash = FaultKind::Crash;
        match self {
            RequestedFaults::Default(defaults) => defaults.has(crash),
            RequestedFaults::Tolerated => true,
            RequestedFaults::Listed(file) => selections(file)
                .into_iter()
                .any(|selection| *selection == Selection::All || kinds_in(selection).contains(&crash)),
            RequestedFaults::Plan(plan) => plan.0.iter().any(|step| step.action.kind() == crash),
        }
    }

    /// Returns the kinds that are named, by the user or else by the guarantees of the system. `all` names
    /// none.
    pub fn named_kinds(&self, system: &SystemSpec) -> Vec<FaultKind> {
        match self {
            RequestedFaults::Default(defaults) => {
                defaults.listed.iter().map(|fault| fault.intent.kind).collect()
            }
            RequestedFaults::Tolerated => documented_kinds(system),
            RequestedFaults::Listed(file) => {
                let mut kinds = Vec::new();
                for selection in selections(file) {
                    kinds.extend(if *selection == Selection::All {
                        documented_kinds(system)
                    } else {
                        kinds_in(selection)
                    });
                }
                kinds
            }
            RequestedFaults::Plan(plan) => plan.0.iter().map(|step| step.action.kind()).collect(),
        }
    }

    /// Returns whether nodes get lossy disks: if faults need them, and the target can have them.
    pub fn get_lossy_disks(&self, spec: &TestSpec) -> bool {
        // Crash points are calls on the files of these disks.
        let may_need_files = spec.on.properties().has_crash_points
            && (self.has_places(spec)
                || self.awaits(|trigger| matches!(trigger, Trigger::Call(_) | Trigger::Log(_))));
        if !self.needs(Need::LossyDisks) && !may_need_files {
            return false;
        }
        match spec.on.properties().disks {
            Disks::Local => linux::disk::check_support_at(&spec.store).is_ok(),
            Disks::Remote | Disks::Traced => true,
            Disks::Simulated | Disks::Foreign => false,
        }
    }

    /// Returns whether a fault may wait for a place in a program: a function, a system call or a log line.
    pub fn has_places(&self, spec: &TestSpec) -> bool {
        matches!(spec.first_start, Some(live::FirstStart::Killed(_)))
            || !spec.strikes.is_empty()
            || self.awaits(|trigger| matches!(trigger, Trigger::Place(_)))
    }

    /// Returns whether a fault waits for a trigger that `is_meant` accepts.
    fn awaits(&self, is_meant: fn(Trigger) -> bool) -> bool {
        match self {
            RequestedFaults::Listed(file) => {
                named_requests(file).any(|request| request.when.is_some_and(is_meant))
            }
            RequestedFaults::Plan(plan) => plan.0.iter().any(|step| step.when.is_some_and(is_meant)),
            RequestedFaults::Default(defaults) => {
                defaults.listed.iter().any(|fault| fault.when.is_some_and(is_meant))
            }
            RequestedFaults::Tolerated => false,
        }
    }

    /// Returns whether clocks may be changed. A cluster that takes its faults by hand begins with an empty
    /// plan, and may get any.
    pub fn may_change_clocks(&self, spec: &TestSpec) -> bool {
        let is_by_hand = matches!(&spec.faults, Faults::Plan(Input::Value(plan)) if plan.0.is_empty());
        is_by_hand || self.needs(Need::Clocks)
    }

    /// Returns the kinds of messages that the faults name. Which ones a program has shows only when it runs.
    pub fn named_messages(&self) -> Vec<MessageKind> {
        match self {
            RequestedFaults::Default(defaults) => {
                defaults.listed.iter().flat_map(Request::messages).collect()
            }
            RequestedFaults::Listed(file) => named_requests(file).flat_map(Request::messages).collect(),
            RequestedFaults::Tolerated | RequestedFaults::Plan(_) => Vec::new(),
        }
    }
}

/// Returns the two selections of a file: the faults of the main phase, and those at its end.
fn selections(file: &NemesisFile) -> [&Selection; 2] {
    [&file.list.faults, &file.list.last]
}

/// Returns the faults that a file names. `all` names none.
fn named_requests(file: &NemesisFile) -> impl Iterator<Item = &Request> {
    selections(file).into_iter().flat_map(|selection| selection.or_all(&[]))
}

/// Returns the kinds that a selection names. `all` names none.
fn kinds_in(selection: &Selection) -> Vec<FaultKind> {
    selection.or_all(&[]).iter().map(|request| request.intent.kind).collect()
}

/// Returns the kinds that the guarantees of a system name.
fn documented_kinds(system: &SystemSpec) -> Vec<FaultKind> {
    match registry(system).parse_selection(&system.survives()) {
        Ok(selection) => kinds_in(&selection),
        Err(_) => Vec::new(),
    }
}

/// Returns the text of an error, with the kind that was probably meant.
pub fn with_hint(error: &FaultError) -> String {
    match error {
        FaultError::UnknownKind { name, known } => {
            let hint = suggest::hint(name, known.iter().map(String::as_str));
            format!("unknown kind of fault {name:?}{hint}; known: {}, all, none", known.join(", "))
        }
        FaultError::Invalid(why) => why.clone(),
    }
}
