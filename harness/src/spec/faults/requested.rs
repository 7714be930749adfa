//! The faults that the user has requested, before a cluster exists.

use super::registry;
use crate::backends::interface::Disks;
use crate::spec::{Faults, Input, TestSpec, scenario, suggest};
use cluster::HarnessError;
use history::internal::{Kind, Trigger};
use history::{FaultKind, MessageKind, Rng};
use nemesis::internal::{FaultError, Need, NemesisFile, Plan, Request, Selection, describe};
use std::path::Path;
use systems::internal::SystemSpec;

/// The parsed form of [`Faults`].
#[derive(Debug, Clone)]
pub enum RequestedFaults {
    /// The usual ones, as far as the system tolerates them.
    Default,
    /// Any that the system tolerates: the seed chooses among them.
    Tolerated,
    /// Those of `--nemesis` or of a nemesis file.
    Listed(Box<NemesisFile>),
    /// Each with its time.
    Plan(Plan),
}

/// Returns the name of a test's scenario and its list of faults, if the test gets those.
pub(super) fn faults_of_scenario<'s>(spec: &TestSpec, system: &'s SystemSpec) -> Option<(&'s str, String)> {
    let scenario = scenario::of(system).filter(|_| spec.faults == Faults::Default)?;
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
            return super::steps::failures(spec, system).map(|_| RequestedFaults::Plan(super::steps::plan()));
        }
        let listed = |file| RequestedFaults::Listed(Box::new(file));
        if let Some((name, list)) = faults_of_scenario(spec, system) {
            let failed =
                |error| HarnessError::new(format!("use `faults` of the scenario {name}"), with_hint(&error));
            return registry(system).parse_list(&list).map(|list| listed(list.into())).map_err(failed);
        }

        match &spec.faults {
            Faults::Default if spec.swarm => Ok(RequestedFaults::Tolerated),
            Faults::Default => Ok(RequestedFaults::Default),
            Faults::List(list) => match registry(system).parse_list(list) {
                Ok(list) => Ok(listed(list.into())),
                Err(error) => Err(HarnessError::new("use --nemesis", with_hint(&error))),
            },
            Faults::File { file, text } => NemesisFile::read(text, &registry(system))
                .map(listed)
                .map_err(|why| HarnessError::new(format!("use the nemesis file {}", file.display()), why)),
            Faults::Plan(plan) => {
                let failed = |why| {
                    let name = plan.file().unwrap_or(Path::new("of the test"));
                    HarnessError::new(format!("follow the plan {}", name.display()), why)
                        .advise("See docs/reference/plans.md for the format of plans.")
                };
                let read = |nodes| {
                    Plan::read(&plan.text(), &registry(system), nodes, rng.split("open steps"))
                        .map(RequestedFaults::Plan)
                };

                // A plan that lets spare nodes join may also name them.
                let with_spares = || {
                    read(nodes + spec.on.backend().spares(nodes).ok()?)
                        .ok()
                        .filter(|it| it.needs(Need::Spares))
                };
                read(nodes).or_else(|why| with_spares().ok_or(why)).map_err(failed)
            }
        }
    }

    /// Returns whether one of the faults may have this need.
    pub fn needs(&self, need: Need) -> bool {
        match self {
            RequestedFaults::Default => {
                super::DEFAULT_FAULTS.iter().any(|kind| describe(&(*kind).into()).needs.contains(&need))
            }
            RequestedFaults::Tolerated => true,
            RequestedFaults::Listed(file) => file.list.faults.needs(need) || file.list.last.needs(need),
            RequestedFaults::Plan(plan) => {
                plan.0.iter().any(|step| describe(&step.action.kind()).needs.contains(&need))
            }
        }
    }

    /// Returns whether one of the faults may be a power cut.
    pub fn may_cut_power(&self) -> bool {
        let crash = Kind::from(FaultKind::Crash);
        let selects = |selection: &Selection| {
            *selection == Selection::All || selection.or_all(&[]).iter().any(|it| it.intent.kind == crash)
        };
        match self {
            RequestedFaults::Default | RequestedFaults::Tolerated => self.needs(Need::LossyDisks),
            RequestedFaults::Listed(file) => selects(&file.list.faults) || selects(&file.list.last),
            RequestedFaults::Plan(plan) => plan.0.iter().any(|step| step.action.kind() == crash),
        }
    }

    /// Returns the kinds that are named, by the user or else by the guarantees of the system. `all` names
    /// none.
    pub fn named_kinds(&self, system: &SystemSpec) -> Vec<Kind> {
        let kinds = |selection: &Selection| {
            selection.or_all(&[]).iter().map(|it| it.intent.kind.clone()).collect::<Vec<_>>()
        };
        let documented = || {
            super::registry(system).parse_selection(&system.survives()).map_or(Vec::new(), |it| kinds(&it))
        };
        let listed = |selection: &Selection| {
            if *selection == Selection::All { documented() } else { kinds(selection) }
        };

        match self {
            RequestedFaults::Default => {
                documented().into_iter().filter(super::tolerated::is_default).collect::<Vec<_>>()
            }
            RequestedFaults::Tolerated => documented(),
            RequestedFaults::Listed(file) => [listed(&file.list.faults), listed(&file.list.last)].concat(),
            RequestedFaults::Plan(plan) => plan.0.iter().map(|step| step.action.kind()).collect(),
        }
    }

    /// Returns whether nodes get lossy disks: if faults need them, and the target can have them.
    pub fn get_lossy_disks(&self, spec: &TestSpec) -> bool {
        // Crash points are calls on the files of these disks.
        let may_need_files = spec.on.properties().has_crash_points
            && (self.has_places(spec) || self.awaits(|it| matches!(it, Trigger::Call(_) | Trigger::Log(_))));
        (self.needs(Need::LossyDisks) || may_need_files)
            && match spec.on.properties().disks {
                Disks::Local => linux::disk::check_support_at(&spec.store).is_ok(),
                Disks::Remote | Disks::Traced => true,
                Disks::Simulated | Disks::Foreign => false,
            }
    }

    /// Returns whether a fault may wait for a place.
    pub fn has_places(&self, spec: &TestSpec) -> bool {
        matches!(spec.first_start, Some(live::internal::FirstStart::Killed(_)))
            || !spec.strikes.is_empty()
            || self.awaits(|it| matches!(it, Trigger::Place(_)))
    }

    /// Returns whether a fault waits for such a trigger.
    fn awaits(&self, is_meant: fn(Trigger) -> bool) -> bool {
        let is_named = |when: Option<Trigger>| when.is_some_and(is_meant);
        match self {
            RequestedFaults::Listed(file) => {
                let mut requests =
                    [&file.list.faults, &file.list.last].into_iter().flat_map(|it| it.or_all(&[]));
                requests.any(|request| is_named(request.when))
            }
            RequestedFaults::Plan(plan) => plan.0.iter().any(|step| is_named(step.when)),
            RequestedFaults::Default | RequestedFaults::Tolerated => false,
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
        let RequestedFaults::Listed(file) = self else { return Vec::new() };
        let requests =
            [&file.list.faults, &file.list.last].into_iter().flat_map(|selection| selection.or_all(&[]));
        requests.flat_map(Request::messages).collect()
    }
}

/// Returns the text of an error, with the kind that was probably meant.
pub(super) fn with_hint(error: &FaultError) -> String {
    match error {
        FaultError::UnknownKind { name, known } => {
            let hint = suggest::hint(name, known.iter().map(String::as_str));
            format!("unknown kind of fault {name:?}{hint}; known: {}, all, none", known.join(", "))
        }
        FaultError::Invalid(why) => why.clone(),
    }
}
