//! Decides whether a space without further writes reads the same after faults, and on other nodes.
//!
//! A *space* is the name space of one experiment, and a *look* is one round of all its reads on one node. The
//! *epoch* grows whenever a fault begins or ends. The baseline of a space is a look from before any fault,
//! after its background work has settled. The last look of every other node and epoch is compared with the
//! baseline. A difference becomes an anomaly only if it is still there after a long wait ([`Wait::Long`]).
//! Fields that change by themselves, or that describe the server process instead of the data, do not count.

use super::fields::Difference;
use super::shared::Shared;
use super::space::Look;
use super::{Assessment, Evidence, Need, Space, Wait, explanation};
use history::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the last look of each node and epoch, with its differences from the baseline. The node and epoch
/// of the baseline are left out. The result is empty if the space has no baseline.
fn later_looks<'e>(evidence: &Evidence, space: &'e Space) -> Vec<(&'e Look, Vec<Difference>)> {
    let Some(first) = space.look_after(Wait::Again) else { return Vec::new() };
    let mut last: BTreeMap<_, _> = space.looks.iter().map(|look| ((look.epoch, look.node), look)).collect();
    last.remove(&(first.epoch, first.node));

    let compared = last.into_values().map(|look| {
        let mut differences = evidence.compare((space, look), (space, first));
        differences.retain(|difference| {
            // A session need not outlast a restart, so such a read neither agrees nor differs.
            let read = &look.reads[difference.read];
            !evidence.noise.is_volatile(&difference.path) && !space.is_logged_out(&read.step, &read.answer)
        });
        (look, differences)
    });
    compared.collect()
}

/// Returns the looks that a space lacks, before any fault or after the last one.
pub fn needs(evidence: &Evidence, space: &Space, nodes: &[NodeId]) -> Vec<Need> {
    let is_before_faults = awaits_fault(evidence, space);
    // The baseline is read only before the first fault, on the *home* node: the node of the first look.
    let home = space.looks.first().map(|look| look.node).or(nodes.first().copied());
    if let Some(need) = home.and_then(|node| space.missing_look(Wait::Again, node)) {
        return if is_before_faults { vec![need] } else { Vec::new() };
    }

    // Each node needs a look in the current epoch, and another after a long wait if that look differs.
    let later = later_looks(evidence, space);
    let has_later_difference = later.iter().any(|(look, differences)| {
        let mut since_home_look = space.looks.iter().rev().take_while(|later| Some(later.node) != home);
        let is_after_home_look = since_home_look.any(|later| std::ptr::eq(later, *look));
        is_after_home_look && look.wait == Wait::Long && !differences.is_empty()
    });
    let mut needs = Vec::new();
    for &node in nodes {
        let wait = match later.iter().find(|(look, _)| look.epoch == evidence.epoch && look.node == node) {
            // Writes in other spaces may have changed a field on all nodes since the baseline was read. So if
            // another node still differs after the long wait, the home node is read for a new baseline.
            None if is_before_faults && Some(node) == home && has_later_difference => Wait::Again,
            None if is_before_faults && Some(node) == home => continue,
            None => Wait::Settled,
            Some((look, differences)) if differences.is_empty() || look.wait == Wait::Long => continue,
            Some(_) => Wait::Long,
        };
        needs.push(Need::Look { space: space.name.clone(), node, wait });
    }
    needs
}

/// Returns whether a space may yet be compared across a fault for the first time.
pub fn awaits_fault(evidence: &Evidence, space: &Space) -> bool {
    space.epoch == evidence.epoch && !space.is_spoiled
}

/// A later look of a space, and where it differs from the first one.
struct LaterLook<'e> {
    space: &'e Space,
    look: &'e Look,
    differences: Vec<Difference>,
}

/// What all comparisons at rest have shown.
#[derive(Default)]
pub(super) struct AtRest {
    pub assessments: Vec<Assessment>,
    /// The fields that describe a process, such as the time of its start, or the data of all spaces.
    pub of_process: BTreeSet<String>,
    /// For each kind of fault, the number of spaces whose data was compared across one.
    pub across: BTreeMap<String, usize>,
    /// Why these comparisons show nothing, if most spaces could not be read again.
    pub obstacle: Option<String>,
}

/// Assesses each comparison of each space.
pub(super) fn assess_all(evidence: &Evidence) -> AtRest {
    let mut all = Vec::new();
    for space in evidence.spaces.values().filter(|space| space.is_at_rest) {
        let looks = later_looks(evidence, space).into_iter();
        all.extend(looks.map(|(look, differences)| LaterLook { space, look, differences }));
    }

    let mut at_rest = AtRest { of_process: fields_of_process(evidence, &all), ..AtRest::default() };
    let shared = Shared::of(evidence);
    let mut read_again = BTreeSet::new();
    let mut unexplained = None;
    for LaterLook { space, look, mut differences } in all {
        differences.retain(|difference| !at_rest.of_process.contains(&difference.path));
        shared.excuse(&mut differences);
        let logged_out = look.reads.iter().find(|read| space.is_logged_out(&read.step, &read.answer));

        let assessment = match (differences.first(), logged_out) {
            // The request that has logged in again may also have created something, or have begun the session
            // of a new guest.
            (Some(first), _) if !space.logins.is_empty() => {
                let field = first.path.trim_end();
                unexplained =
                    Some(format!("{field} differs after a new login; see whether the data is lost"));
                Assessment::Undecided
            }
            (Some(_), _) if look.wait == Wait::Long => {
                Assessment::Differs(explanation::at_rest(evidence, space, look, &differences))
            }
            // The next fault has cut the wait short. The looks after that fault confirm or dismiss the
            // difference.
            (Some(_), _) if look.epoch < evidence.epoch => Assessment::Undecided,
            (Some(first), _) => Assessment::Open(Vec::new(), Some(first.path.clone())),
            (None, Some(read)) => {
                at_rest.obstacle = Some(format!(
                    "{} gets status {} now; if sessions end with a restart, let a request of `login` or `setup` log in",
                    read.step.operation, read.answer.status
                ));
                Assessment::Undecided
            }
            (None, None) => Assessment::Agrees,
        };

        if matches!(assessment, Assessment::Agrees | Assessment::Differs(_)) && look.epoch > space.epoch {
            read_again.insert(&space.name);
            at_rest.count_faults(evidence, space, look);
        }
        at_rest.assessments.push(assessment);
    }

    at_rest.of_process.extend(shared.0);

    // The comparisons count only if at least half of the spaces with a baseline from before the last fault
    // were read again, and no difference is unexplained.
    let spaces = evidence.spaces.values();
    let due = spaces.filter(|space| space.is_at_rest && space.epoch < evidence.epoch);
    let due = due.filter(|space| space.look_after(Wait::Again).is_some()).count();
    if unexplained.is_some() || 2 * read_again.len() >= due {
        at_rest.obstacle = unexplained;
    } else if at_rest.obstacle.is_none() {
        let count = read_again.len();
        at_rest.obstacle =
            Some(format!("only {count} of {due} spaces could be read again; see the nodes' logs"));
    }
    at_rest
}

impl AtRest {
    /// Counts the faults between the writes of a space and a later look, unless the space has no data to
    /// lose.
    fn count_faults(&mut self, evidence: &Evidence, space: &Space, look: &Look) {
        let has_write = space.setup.iter().any(|write| write.answer.is_success());
        let mut first_reads = space.looks[0].reads.iter();
        if !has_write || !first_reads.any(|read| read.answer.is_success()) {
            return;
        }
        let epochs = space.epoch + 1..=look.epoch;
        let between = evidence.faults.iter().filter(|fault| epochs.contains(&fault.epoch));
        // After a lucky power cut the data is durable, so only the first fault of each kind can test it.
        let mut kinds = BTreeSet::new();
        for fault in between {
            if kinds.insert(&fault.kind) && !fault.is_lucky {
                *self.across.entry(fault.kind.clone()).or_default() += 1;
            }
        }
    }
}

/// Returns the fields that describe a process: they change from one value to another, and these are the same
/// in all spaces.
fn fields_of_process(evidence: &Evidence, all: &[LaterLook<'_>]) -> BTreeSet<String> {
    let mut changes = BTreeMap::<_, Vec<(&Space, &Difference)>>::new();
    for LaterLook { space, look, differences } in all {
        for difference in differences {
            let comparison = (&difference.path, space.epoch, look.epoch, look.node);
            changes.entry(comparison).or_default().push((space, difference));
        }
    }

    let mut fields = BTreeSet::new();
    for ((path, ..), changes) in changes {
        let (first_space, first) = changes[0];
        let is_written = evidence.effects.values().any(|effects| effects.include(path));
        let has_other_trial = changes.iter().any(|(space, _)| space.trial != first_space.trial);
        let are_labels = changes.iter().all(|(space, difference)| {
            (0..2).all(|side| is_label(space, &difference.values[side], first.values[side].first()))
        });
        if has_other_trial && are_labels && !is_written {
            fields.insert(path.clone());
        }
    }
    fields
}

/// Returns whether all values are the `label`, and that looks like the id or the start time of a process.
fn is_label(space: &Space, values: &[String], label: Option<&String>) -> bool {
    let Some(label) = label else { return false };
    let has_digit = label.contains(|character: char| character.is_ascii_digit());
    let is_small_number = label.parse::<i16>().is_ok();
    let is_data =
        label.starts_with("status ") || label.starts_with("a list of ") || space.has_mentioned(label);
    !values.is_empty()
        && values.iter().all(|value| value == label)
        && has_digit
        && !is_small_number
        && !is_data
}
