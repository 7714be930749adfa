//! Membership changes of simulated and real clusters: which nodes to start and stop, and which changes to
//! request from the system.

use crate::Manner;
use history::{Fault, FaultKind, Injection, Membership, MembershipChange, NodeId, Time, fact};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Decides the steps of one membership change, as an administrator would; the cluster carries them out. The
/// controller compares the members that the system reports with the intended ones, and requests every missing
/// change again and again: the system decides which of them may happen at once, and a new leader has not
/// received the requests to the old one. The change is complete when the system reports it.
///
/// A node that joins is started before it is added, unless the system requires the opposite order. A node
/// that leaves is stopped only after the system reports that it is no longer a member: until then its vote
/// may be needed. Other systems than the reference node lose a member only when all nodes that join vote:
/// etcd counts a node in its quorum before that has started.
///
/// A reference node keeps its disk and starts with it if it ever joins again. It must never restart with an
/// empty disk under the same id, because it would have forgotten its votes. For nodes of other systems see
/// [`NodeConfig::joins`](crate::NodeConfig::joins).
#[derive(Debug)]
pub struct MembershipController {
    fault: Fault,
    goal: Goal,
    /// The cluster's initial number of nodes.
    size: usize,
    interface: MembershipInterface,
    begin: Time,
}

/// How the members of a system are read and changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipInterface {
    /// Nodes report the members in their status and receive requests for changes, as the reference node does.
    Nodes,
    /// The harness reads and changes the members as an administrator would: by commands, or by the system's
    /// own interface for that.
    Administration {
        /// Whether a node must be added before it is started.
        adds_before_start: bool,
    },
}

/// The membership that a controller is to bring about.
#[derive(Debug)]
enum Goal {
    /// Some nodes have joined, and others have left.
    Change { join: Vec<NodeId>, leave: Vec<NodeId> },
    /// The cluster has its initial number of nodes again.
    InitialSize,
}

/// One step of a membership change, which a [`MembershipController`] decides and the cluster carries out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipStep {
    /// Start the process of this node, which is going to join.
    Start(NodeId),
    /// Stop the process of this node, which is no longer a member.
    Stop(NodeId),
    /// Request this change from the system under test, as an administrator would.
    Request(MembershipChange),
}

/// The nodes of a cluster: those that should run, the spare ones, and the members that the system itself
/// reports.
#[derive(Debug, Default)]
pub struct Roster {
    /// The nodes that are meant to run.
    members: BTreeSet<NodeId>,
    /// The nodes that could join, in order of preference.
    spares: Vec<NodeId>,
    /// The latest membership that the system reported.
    reported: Membership,
    /// How often each node has joined the running cluster, for those that have.
    joins: BTreeMap<NodeId, u32>,
    /// The nodes that were started to join, and that the system has not reported as members since.
    joining: BTreeSet<NodeId>,
    /// The node whose addition was requested last.
    added: Option<NodeId>,
    /// How nodes join and leave, where that is unusual.
    pub manners: BTreeSet<(NodeId, Manner)>,
    /// The nodes that report to lead, if an administrator changes the members. Some systems refuse to remove
    /// their leader.
    pub leaders: Vec<NodeId>,
}

impl Roster {
    /// Creates the roster of a cluster that consists of `members`; `spares` are the nodes that may join
    /// later.
    pub fn new(members: &[NodeId], spares: Vec<NodeId>) -> Roster {
        let reported = Membership { voters: members.to_vec(), ..Membership::default() };
        Roster { members: members.iter().copied().collect(), spares, reported, ..Roster::default() }
    }

    /// Returns the nodes that are meant to run, sorted by id.
    pub fn members(&self) -> Vec<NodeId> {
        self.members.iter().copied().collect()
    }

    /// Returns whether this node is meant to run.
    pub fn has_member(&self, node: NodeId) -> bool {
        self.members.contains(&node)
    }

    /// Returns the nodes that could join, in order of preference: those that were never members come before
    /// those that left.
    pub fn spares(&self) -> Vec<NodeId> {
        self.spares.clone()
    }

    /// Records the membership that a node reports, if it is newer than what is known.
    pub fn observe(&mut self, reported: Membership) {
        if reported.version > self.reported.version {
            self.reported = reported;
        }
    }

    /// Records the membership that was read from the system after all earlier ones, if it differs from them.
    /// Its version is ignored: the roster counts the changes.
    pub fn observe_latest(&mut self, current: Membership) {
        let Membership { voters, learners, version } = &self.reported;
        if (voters, learners) != (&current.voters, &current.learners) {
            self.reported = Membership { version: version + 1, ..current };
        }
    }

    /// Returns how often this node has joined the running cluster: 0 for an initial member.
    pub fn joins(&self, node: NodeId) -> u32 {
        self.joins.get(&node).copied().unwrap_or_default()
    }

    /// Returns the nodes that the system reports as members, including those that do not vote yet, sorted by
    /// id.
    pub fn reported_members(&self) -> Vec<NodeId> {
        let Membership { voters, learners, .. } = &self.reported;
        let all: BTreeSet<NodeId> = voters.iter().chain(learners).copied().collect();
        all.into_iter().collect()
    }

    /// Returns whether the system reports this node as a voting member.
    pub fn is_reported_voter(&self, node: NodeId) -> bool {
        self.reported.voters.contains(&node)
    }

    /// Returns the node that must be started although the members cannot be read, and records its start. A
    /// single member that has added a second one has no majority until that runs.
    pub fn start_second_member(&mut self) -> Option<NodeId> {
        let second = self.added.filter(|node| self.reported.voters.len() == 1 && !self.has_member(*node))?;
        self.start(second);
        Some(second)
    }

    fn start(&mut self, node: NodeId) {
        self.spares.retain(|spare| *spare != node);
        self.members.insert(node);
        *self.joins.entry(node).or_default() += 1;
        self.joining.insert(node);
    }

    fn stop(&mut self, node: NodeId) {
        self.members.remove(&node);
        self.spares.push(node);
    }

    fn is_reported_member(&self, node: NodeId) -> bool {
        self.reported.voters.contains(&node) || self.reported.learners.contains(&node)
    }
}

impl MembershipController {
    /// Time limit of a change.
    const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
    /// Time limit of a repair, which brings the cluster back to its initial size.
    const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
    /// Time limit of both in other systems than the reference node, which take longer to start and to elect
    /// leaders.
    const ADMINISTRATION_TIMEOUT: Duration = Duration::from_secs(15);

    /// What the result of an unfinished change says if that is no anomaly.
    pub const LEADER_STAYS: &str =
        ", because the node still leads; if a leader cannot be removed, let `remove` make it step down first";

    /// Creates the controller for `fault`, starting at `now`, in a cluster that had `size` nodes initially;
    /// `None` if `fault` does not concern the membership.
    pub fn new(fault: &Fault, size: usize, now: Time) -> Option<MembershipController> {
        let goal = match fault {
            Fault::Members { join, leave } => Goal::Change { join: join.clone(), leave: leave.clone() },
            Fault::Repair { kind: FaultKind::Members } => Goal::InitialSize,
            _ => return None,
        };
        let interface = MembershipInterface::Nodes;
        Some(MembershipController { fault: fault.clone(), goal, size, interface, begin: now })
    }

    /// Sets how the members are read and changed, which determines the order of the steps and the time limit.
    #[must_use]
    pub fn with_interface(self, interface: MembershipInterface) -> MembershipController {
        MembershipController { interface, ..self }
    }

    fn time_limit(&self) -> Duration {
        match (self.interface, &self.goal) {
            (MembershipInterface::Administration { .. }, _) => Self::ADMINISTRATION_TIMEOUT,
            (MembershipInterface::Nodes, Goal::Change { .. }) => Self::CHANGE_TIMEOUT,
            (MembershipInterface::Nodes, Goal::InitialSize) => Self::REPAIR_TIMEOUT,
        }
    }

    /// Returns the fault for which this controller was created: a membership change, or the repair that
    /// brings the cluster back to its initial size.
    pub fn fault(&self) -> &Fault {
        &self.fault
    }

    /// Returns the steps to take now, and records in `roster` which nodes they start and stop. Called again
    /// and again until the change has a result.
    pub fn steps(&self, roster: &mut Roster) -> Vec<MembershipStep> {
        let Roster { joining, reported, .. } = &mut *roster;
        joining.retain(|node| !reported.voters.contains(node) && !reported.learners.contains(node));
        let (join, leave) = match &self.goal {
            Goal::Change { join, leave } => (join.clone(), leave.clone()),
            Goal::InitialSize => self.changes_to_restore_size(roster),
        };
        let adds_before_start =
            self.interface == MembershipInterface::Administration { adds_before_start: true };
        // Other systems than the reference node lose a member only after all joining nodes have become
        // voters.
        let mut newcomers = join.iter().chain(&roster.reported.learners).filter(|node| !leave.contains(node));
        let may_remove = self.interface == MembershipInterface::Nodes
            || newcomers.all(|node| roster.is_reported_voter(*node));
        let mut steps = Vec::new();
        for node in join {
            if !roster.has_member(node) && (roster.is_reported_member(node) || !adds_before_start) {
                roster.start(node);
                steps.push(MembershipStep::Start(node));
            }
            if !roster.is_reported_member(node) {
                roster.added = Some(node);
                steps.push(MembershipStep::Request(MembershipChange::Add(node)));
            }
        }
        for node in leave {
            if roster.is_reported_member(node) {
                if may_remove {
                    steps.push(MembershipStep::Request(MembershipChange::Remove(node)));
                }
            } else if roster.has_member(node) {
                roster.stop(node);
                if !roster.manners.remove(&(node, Manner::RunsOn)) {
                    steps.push(MembershipStep::Stop(node));
                }
            }
        }
        steps
    }

    /// Returns the nodes that should be members, including the present ones, and the nodes that should leave.
    /// The result moves the size by one node towards the initial size. A running node that the system does
    /// not report as a member leaves, unless it is needed to grow.
    fn changes_to_restore_size(&self, roster: &Roster) -> (Vec<NodeId>, Vec<NodeId>) {
        let Membership { voters, learners, .. } = &roster.reported;
        let mut join: Vec<NodeId> = voters.iter().chain(learners).copied().collect();
        let mut leave: Vec<NodeId> =
            roster.members.iter().copied().filter(|node| !roster.is_reported_member(*node)).collect();
        if join.len() > self.size {
            join.sort_unstable();
            let last_follower = join.iter().rposition(|node| !roster.leaders.contains(node));
            leave.extend(last_follower.map(|at| join.remove(at)));
        } else if join.len() < self.size {
            // A node that was started already is preferred to a spare. One that was removed must be started
            // anew, except a reference node.
            let is_reference = self.interface == MembershipInterface::Nodes;
            let started = leave.iter().rposition(|node| is_reference || roster.joining.contains(node));
            join.extend(started.map(|at| leave.remove(at)).or_else(|| roster.spares.first().copied()));
        }
        (join, leave)
    }

    /// Returns the result of the change at the time `now`: installed when the system reports the new
    /// membership, doubtful if it does not within the time limit, and `None` while the change is in progress.
    pub fn result(&self, roster: &Roster, now: Time) -> Option<Injection> {
        if self.is_done(roster) {
            let seen = fact!("members", "the system reports: {members}", members = &roster.reported);
            return Some(Injection::Installed(seen));
        }
        let limit = self.time_limit().as_secs();
        if !self.is_overdue(now) {
            return None;
        }
        Some(self.unfinished(roster, &format!("within {limit} s")))
    }

    /// Returns whether the time limit of the change has passed at the time `now`.
    pub fn is_overdue(&self, now: Time) -> bool {
        now >= self.begin + self.time_limit()
    }

    /// Returns the result of this change if another one begins before it is complete. It is doubtful: the
    /// system may still complete it.
    pub fn superseded(&self, roster: &Roster) -> Injection {
        self.unfinished(roster, "before the next change")
    }

    fn unfinished(&self, roster: &Roster, when: &str) -> Injection {
        let leader_stays = matches!(&self.goal, Goal::Change { leave, .. }
            if leave.iter().any(|node| roster.leaders.contains(node) && roster.is_reported_member(*node)));
        let excuse = if leader_stays { Self::LEADER_STAYS } else { "" };
        Injection::Doubtful(format!(
            "the system did not complete the change {when}{excuse}; it reports: {}",
            roster.reported
        ))
    }

    fn is_done(&self, roster: &Roster) -> bool {
        match &self.goal {
            Goal::Change { join, leave } => {
                join.iter().all(|node| roster.is_reported_voter(*node) && roster.has_member(*node))
                    && leave.iter().all(|node| !roster.is_reported_member(*node) && !roster.has_member(*node))
            }
            Goal::InitialSize => {
                let all = roster.members.iter().all(|node| roster.is_reported_member(*node));
                all && roster.reported.learners.is_empty()
                    && roster.reported.voters.len() == self.size
                    && roster.reported.voters.iter().all(|node| roster.has_member(*node))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a system that carries out every requested change at once, and returns all steps.
    fn carry_out_all(controller: &MembershipController, roster: &mut Roster) -> Vec<MembershipStep> {
        let mut all = Vec::new();
        for _ in 0..20 {
            let steps = controller.steps(roster);
            for step in &steps {
                let mut after = roster.reported.clone();
                after.version += 1;
                match step {
                    MembershipStep::Request(MembershipChange::Add(node)) => after.voters.push(*node),
                    MembershipStep::Request(MembershipChange::Remove(node)) => {
                        after.voters.retain(|known| known != node)
                    }
                    MembershipStep::Start(_) | MembershipStep::Stop(_) => continue,
                }
                roster.observe(after);
            }
            all.extend(steps);
            if controller.result(roster, Time::ZERO).is_some() {
                return all;
            }
        }
        panic!("the change never completes: {all:?}");
    }

    fn roster() -> Roster {
        Roster::new(&NodeId::all(3), vec![NodeId(4), NodeId(5)])
    }

    fn controller(fault: &Fault) -> MembershipController {
        MembershipController::new(fault, 3, Time::ZERO).unwrap()
    }

    #[test]
    fn a_node_runs_before_it_joins_and_until_it_has_left() {
        let two = NodeId(2);
        let four = NodeId(4);
        let mut roster = roster();
        let replace = controller(&Fault::Members { join: vec![four], leave: vec![two] });
        let steps = carry_out_all(&replace, &mut roster);
        let requests = [
            MembershipStep::Request(MembershipChange::Add(four)),
            MembershipStep::Request(MembershipChange::Remove(two)),
        ];
        assert_eq!(steps, [MembershipStep::Start(four), requests[0], requests[1], MembershipStep::Stop(two)]);
        assert_eq!(roster.members(), [NodeId(1), NodeId(3), four]);
        assert_eq!(roster.spares(), [NodeId(5), two], "a former member comes last");
    }

    #[test]
    fn a_repair_brings_the_size_back_from_anywhere() {
        for (join, leave) in
            [(vec![4, 5], vec![]), (vec![], vec![1]), (vec![4], vec![1, 2]), (vec![], vec![])]
        {
            let mut roster = roster();
            let nodes = |nodes: Vec<u16>| nodes.into_iter().map(NodeId).collect();
            carry_out_all(
                &controller(&Fault::Members { join: nodes(join), leave: nodes(leave) }),
                &mut roster,
            );
            carry_out_all(&controller(&Fault::Repair { kind: FaultKind::Members }), &mut roster);
            assert_eq!((roster.reported.voters.len(), roster.members.len()), (3, 3));
        }
    }

    #[test]
    fn a_repair_stops_a_node_that_was_never_added_and_keeps_one_that_was() {
        let mut roster = roster();
        let grow = controller(&Fault::Members { join: vec![NodeId(4)], leave: vec![] });
        grow.steps(&mut roster);
        assert!(matches!(grow.result(&roster, Time::from_secs(9)), Some(Injection::Doubtful(_))));
        carry_out_all(&controller(&Fault::Repair { kind: FaultKind::Members }), &mut roster);
        assert_eq!(roster.members(), NodeId::all(3));
    }

    #[test]
    fn some_systems_add_a_node_before_it_starts() {
        let four = NodeId(4);
        let mut roster = roster();
        let interface = MembershipInterface::Administration { adds_before_start: true };
        let grow = Fault::Members { join: vec![four], leave: vec![] };
        let steps = carry_out_all(&controller(&grow).with_interface(interface), &mut roster);
        assert_eq!(
            steps,
            [MembershipStep::Request(MembershipChange::Add(four)), MembershipStep::Start(four)]
        );
        assert_eq!((roster.joins(four), roster.joins(NodeId(1))), (1, 0));
    }

    #[test]
    fn a_node_that_was_removed_is_replaced_and_not_added_again() {
        let two = NodeId(2);
        let mut roster = roster();
        // An abandoned change has removed it later.
        roster.observe_latest(Membership { voters: vec![NodeId(1), NodeId(3)], ..Membership::default() });
        let interface = MembershipInterface::Administration { adds_before_start: true };
        let repair = controller(&Fault::Repair { kind: FaultKind::Members }).with_interface(interface);
        let steps = carry_out_all(&repair, &mut roster);
        assert!(steps.contains(&MembershipStep::Stop(two)), "{steps:?}");
        assert_eq!(roster.members(), [NodeId(1), NodeId(3), NodeId(4)]);
    }

    #[test]
    fn a_membership_without_version_counts_if_it_differs() {
        let mut roster = roster();
        let read = |voters: u16| Membership { voters: NodeId::all(voters), ..Membership::default() };
        for (voters, version) in [(3, 0), (4, 1), (4, 1), (3, 2)] {
            roster.observe_latest(read(voters));
            assert_eq!(roster.reported, Membership { version, ..read(voters) });
        }
    }

    #[test]
    fn only_the_membership_that_the_system_reports_counts() {
        let mut roster = roster();
        let shrink = controller(&Fault::Members { join: vec![], leave: vec![NodeId(3)] });
        assert_eq!(shrink.steps(&mut roster), [MembershipStep::Request(MembershipChange::Remove(NodeId(3)))]);
        assert_eq!(shrink.result(&roster, Time::ZERO), None);
        let old = Membership { version: 0, voters: NodeId::all(2), learners: Vec::new() };
        roster.observe(old);
        assert_eq!(shrink.steps(&mut roster), [MembershipStep::Request(MembershipChange::Remove(NodeId(3)))]);
    }

    #[test]
    fn a_repair_does_not_replace_a_node_that_is_still_joining() {
        let mut roster = Roster::new(&NodeId::all(2), vec![NodeId(4), NodeId(5)]);
        let interface = MembershipInterface::Administration { adds_before_start: false };
        let repair = controller(&Fault::Repair { kind: FaultKind::Members }).with_interface(interface);
        repair.steps(&mut roster);
        assert_eq!(repair.steps(&mut roster), [MembershipStep::Request(MembershipChange::Add(NodeId(4)))]);
    }

    #[test]
    fn a_node_is_removed_only_when_its_replacement_votes() {
        let two = NodeId(2);
        let four = NodeId(4);
        let mut roster = roster();
        let interface = MembershipInterface::Administration { adds_before_start: true };
        let change = |join| controller(&Fault::Members { join, leave: vec![two] }).with_interface(interface);
        assert_eq!(
            change(vec![four]).steps(&mut roster),
            [MembershipStep::Request(MembershipChange::Add(four))]
        );
        roster.observe_latest(Membership { voters: NodeId::all(3), learners: vec![four], version: 0 });
        assert_eq!(change(vec![four]).steps(&mut roster), [MembershipStep::Start(four)]);
        assert_eq!(change(vec![]).steps(&mut roster), [], "nor does a later change remove it");
        roster.observe_latest(Membership { voters: NodeId::all(4), ..Membership::default() });
        assert_eq!(
            change(vec![four]).steps(&mut roster),
            [MembershipStep::Request(MembershipChange::Remove(two))]
        );
    }
}
