//! Changes of the cluster's members, as an administrator would make them. A change counts as installed when
//! the system reports the new members.
//!
//! A [`MembershipController`] decides the steps: start a node, request a change, or stop a node that has
//! left. This module reads the members, executes these steps, and repeats that until the controller has a
//! result or a later change supersedes this one.
//!
//! The members come from the status of the nodes, or, if the system has an administrative interface, from
//! requests to it. In the second case nodes are marked as joining or leaving ([`TransitionKind`]), because
//! many systems end the process of such a node, and that exit is no failure.

use super::{Injector, PendingResult, processes};
use crate::cluster_state::ClusterState;
use crate::node::{Node, TransitionKind};
use cluster::{
    AdminRequest, BoxFuture, Manner, MembershipController, MembershipInterface, MembershipStep, Roster,
};
use history::{Evidence, Fault, Injection, MembershipChange, NodeId, Time, fact};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How often the state of the change is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often it is checked if the harness has to read the members itself.
const READ_INTERVAL: Duration = Duration::from_millis(100);
/// That time grows to this one while a change lasts, because each read may start a program.
const LONGEST_READ_INTERVAL: Duration = Duration::from_secs(1);
/// How long a reference node may take to accept a request for a change.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a command, or the administrative interface of a system, may take.
const ADMINISTRATION_TIMEOUT: Duration = Duration::from_secs(6);

/// Starts the change of members that `fault` describes. A change that is still in progress is abandoned.
pub fn start_change(injector: &Arc<Injector>, fault: &Fault) -> PendingResult {
    let injector = Arc::clone(injector);
    let fault = fault.clone();
    let number = injector.cluster.members.start_change();
    Box::pin(async move {
        let _in_progress = injector.cluster.members.in_progress.lock().await;
        let interface = match injector.cluster.system.membership_interface() {
            // A learner that is not listed would never be started.
            Ok(MembershipInterface::Administration { .. })
                if !injector.cluster.system.lists_learners()
                    && !learners(&injector.cluster, &fault).is_empty() =>
            {
                MembershipInterface::Administration { adds_before_start: false }
            }
            Ok(interface) => interface,
            Err(why) => return Injection::Skipped(why),
        };
        let Some(controller) = MembershipController::new(&fault, injector.cluster.members.size, Time::ZERO)
        else {
            return Injection::Skipped("this fault does not change the members".to_owned());
        };
        let mut change = ChangeInProgress {
            cluster: Arc::clone(&injector.cluster),
            injector: Arc::clone(&injector),
            number,
            interface,
            controller: controller.with_interface(interface),
            begin: Instant::now(),
            problem: None,
            restarts: BTreeMap::new(),
        };
        let result = change.complete().await;
        tokio::spawn(change.watch_remaining_nodes());
        result
    })
}

/// Returns the nodes that a fault lets join as learners.
fn learners(cluster: &ClusterState, fault: &Fault) -> Vec<NodeId> {
    let Fault::Members { join, .. } = fault else { return Vec::new() };
    let is_learner = |node: &NodeId| {
        cluster.members.roster(|roster| roster.manners.contains(&(*node, Manner::JoinsAsLearner)))
    };
    join.iter().copied().filter(is_learner).collect()
}

/// A membership change in progress.
struct ChangeInProgress {
    cluster: Arc<ClusterState>,
    /// Starts and kills nodes.
    injector: Arc<Injector>,
    /// The sequence number of this change, which shows whether a later change has begun.
    number: u64,
    interface: MembershipInterface,
    controller: MembershipController,
    begin: Instant,
    /// What went wrong last, such as a refused request.
    problem: Option<String>,
    /// The joining nodes that exited and were started again, and how they exited.
    restarts: BTreeMap<NodeId, String>,
}

impl ChangeInProgress {
    /// Takes the controller's steps until the change has a result, or a later change begins.
    async fn complete(&mut self) -> Injection {
        let mut pause = READ_INTERVAL;
        loop {
            let is_known = self.read_members().await;
            if self.reads_members() {
                let leaders = self.cluster.primaries();
                self.cluster.members.roster(|roster| roster.leaders = leaders);
            }
            if !is_known && let Some(second) = self.cluster.members.roster(Roster::start_second_member) {
                self.start(second).await;
            }
            if !is_known && self.is_over() {
                return self.explain(Injection::Doubtful("the members could not be read".to_owned()));
            }
            if is_known && self.is_superseded() {
                let unfinished = self.cluster.members.roster(|roster| self.controller.superseded(roster));
                return self.result().unwrap_or_else(|| self.explain(unfinished));
            }
            self.restart_joining_nodes().await;
            if is_known {
                let learners = self.advance_learners().await;
                for step in self.cluster.members.roster(|roster| self.controller.steps(roster)) {
                    match step {
                        MembershipStep::Start(node) => self.start(node).await,
                        MembershipStep::Stop(node) => self.stop(node).await,
                        MembershipStep::Request(MembershipChange::Add(node)) if learners.contains(&node) => {}
                        MembershipStep::Request(change) => self.request_change(change).await,
                    }
                }
                // The last step may have started a node that is a member already.
                self.settle_joined_nodes();
                if let Some(result) = self.result() {
                    return result;
                }
            }
            sleep(if self.reads_members() { pause } else { POLL_INTERVAL }).await;
            pause = (pause + pause / 8).min(LONGEST_READ_INTERVAL);
        }
    }

    /// Watches the nodes that are still marked as leaving after the change, until the next change begins. If
    /// such a node exits, the system has either removed it late, or it has crashed. The current members
    /// decide.
    async fn watch_remaining_nodes(mut self) {
        while self.reads_members() && !self.is_superseded() {
            sleep(READ_INTERVAL).await;
            let exited = self.exited_nodes(TransitionKind::Leaving);
            if exited.is_empty() {
                continue;
            }
            let cluster = Arc::clone(&self.cluster);
            let _in_progress = cluster.members.in_progress.lock().await;
            if !self.is_superseded() && self.read_members().await {
                // `read_members` has reported the exits of nodes that are still members. The others have
                // left.
                for node in &exited {
                    node.set_transition(None);
                }
            }
        }
    }

    fn now(&self) -> Time {
        Time::ZERO + self.begin.elapsed()
    }

    /// Returns the result of the change; `None` while it is in progress.
    fn result(&self) -> Option<Injection> {
        let result = self.cluster.members.roster(|roster| self.controller.result(roster, self.now()));
        result.map(|result| self.explain(result))
    }

    /// Returns whether a later change has begun, or the time limit has passed.
    fn is_over(&self) -> bool {
        self.is_superseded() || self.controller.is_overdue(self.now())
    }

    /// Returns whether the harness must request the members, instead of finding them in each node's status.
    fn reads_members(&self) -> bool {
        matches!(self.interface, MembershipInterface::Administration { .. })
    }

    fn is_superseded(&self) -> bool {
        !self.cluster.members.is_latest(self.number)
    }

    /// Reads the members: from the last status of every node, or by a request to the first node that
    /// responds. Returns false if none does.
    async fn read_members(&mut self) -> bool {
        if !self.reads_members() {
            for membership in self.cluster.nodes.values().filter_map(|node| node.reported_members()) {
                self.cluster.members.roster(|roster| roster.observe(membership));
            }
            return true;
        }
        let exited = self.exited_nodes(TransitionKind::Leaving);
        let administrators = self.administrators();
        if administrators.is_empty() {
            let role = if self.cluster.system.has_leader() { "is leader" } else { "serves clients" };
            self.problem = Some(format!("no node {role}"));
        }
        for node in administrators {
            let members =
                self.ask(node, "report the members", |control| self.cluster.system.read_members(control));
            match members.await {
                Ok(current) => {
                    self.cluster.members.roster(|roster| roster.observe_latest(current));
                    self.settle_joined_nodes();
                    self.report_exits_of_members(&exited);
                    return true;
                }
                Err(why) => self.problem = Some(why),
            }
        }
        false
    }

    /// Returns the nodes that receive requests: those that report to be leader or, in a system without
    /// leaders, all members that serve clients and are not about to leave. If there is none, the system may
    /// have refused to remove one, so this returns the nodes that were to leave and are still members as far
    /// as is known.
    fn administrators(&self) -> Vec<Arc<Node>> {
        let has_leader = self.cluster.system.has_leader();
        let nodes = if has_leader { self.cluster.primaries() } else { self.cluster.serving() };
        let nodes: Vec<_> = nodes.iter().filter_map(|id| self.cluster.nodes.get(id)).cloned().collect();
        let (mut steady, mut changing): (Vec<_>, Vec<_>) =
            nodes.into_iter().partition(|node| has_leader || node.transition_kind().is_none());
        if steady.is_empty() {
            changing.retain(|node| {
                let is_member = self.cluster.members.roster(|roster| roster.is_reported_voter(node.id()));
                is_member && node.transition_kind() == Some(TransitionKind::Leaving)
            });
            steady = changing;
        }
        steady
    }

    /// Sends a request to the control address of a node, and waits for the response.
    async fn ask<T>(
        &self,
        node: Arc<Node>,
        action: &str,
        request: impl FnOnce(SocketAddr) -> BoxFuture<Result<T, String>>,
    ) -> Result<T, String> {
        let response = match node.control_address() {
            None => Err("it is down".to_owned()),
            Some(control) => {
                let limit = if self.reads_members() { ADMINISTRATION_TIMEOUT } else { REQUEST_TIMEOUT };
                timeout(limit, request(control))
                    .await
                    .unwrap_or_else(|_| Err(format!("no response within {limit:?}")))
            }
        };
        response.map_err(|why| format!("{} did not {action}: {why}", node.id()))
    }

    /// Requests the change from every node that reports to be leader or, in a system without leaders, from
    /// one node after the other until one accepts it.
    async fn request_change(&mut self, change: MembershipChange) {
        if let MembershipChange::Remove(id) = change
            && self.reads_members()
            && let Some(node) = self.cluster.nodes.get(&id)
            && node.transition_kind() != Some(TransitionKind::Leaving)
        {
            node.set_transition(Some(TransitionKind::Leaving));
        }
        for node in self.administrators() {
            let action = change.to_string();
            let accepted =
                self.ask(node, &action, |control| self.cluster.system.request_change(control, change));
            match accepted.await {
                Ok(()) if !self.cluster.system.has_leader() => return,
                Ok(()) => {}
                Err(why) => {
                    tracing::debug!("{why}");
                    self.problem = Some(why);
                }
            }
        }
    }

    /// Adds or promotes each node that joins as a learner, and returns these nodes. If the system does not
    /// list its learners, it gets both requests, and refuses the one that is not due.
    async fn advance_learners(&mut self) -> Vec<NodeId> {
        // The reference node does both by itself.
        let learners =
            if self.reads_members() { learners(&self.cluster, self.controller.fault()) } else { Vec::new() };
        for id in &learners {
            let (is_added, is_started, votes) = self.cluster.members.roster(|roster| {
                (
                    roster.reported_members().contains(id),
                    roster.has_member(*id),
                    roster.is_reported_voter(*id),
                )
            });
            let add = (!is_added).then_some(AdminRequest::AddLearner(*id));
            let promote = (is_started && !votes).then_some(AdminRequest::Promote(*id));
            for request in add.into_iter().chain(promote) {
                for node in self.administrators() {
                    let action = request.to_string();
                    let asked =
                        self.ask(node, &action, |control| self.cluster.system.administer(control, request));
                    self.problem = asked.await.err().or(self.problem.take());
                }
            }
        }
        learners
    }

    async fn start(&mut self, id: NodeId) {
        if self.reads_members()
            && let Some(node) = self.cluster.nodes.get(&id)
        {
            node.set_transition(Some(TransitionKind::Joining));
        }
        self.wait_for_start(id).await;
    }

    /// Starts a node and waits until it serves clients or the change is over.
    async fn wait_for_start(&mut self, id: NodeId) {
        let mut serving = tokio::spawn(processes::start(&self.injector, &[id]).await);
        while !self.is_over() {
            let Ok(result) = timeout(POLL_INTERVAL, &mut serving).await else { continue };
            if let Ok(Injection::Doubtful(why)) = result {
                self.problem = Some(why);
            }
            return;
        }
    }

    async fn stop(&mut self, id: NodeId) {
        let result = processes::kill(&self.injector, &[id]).await;
        tracing::debug!("stopped {id}, which has left: {result:?}");
    }

    /// Returns the nodes in this transition with a process that exited on its own. Those that a fault has
    /// killed stay down until its repair.
    fn exited_nodes(&self, kind: TransitionKind) -> Vec<Arc<Node>> {
        let exited =
            self.cluster.members_where(|state| !state.killed && !state.starting && state.process.is_none());
        let exited = exited.iter().filter_map(|id| self.cluster.nodes.get(id));
        exited.filter(|node| node.transition_kind() == Some(kind)).cloned().collect()
    }

    /// Starts the joining nodes again that have exited, for example because they could not reach another
    /// member yet.
    async fn restart_joining_nodes(&mut self) {
        for node in self.exited_nodes(TransitionKind::Joining) {
            if let Some(how) = node.set_transition(Some(TransitionKind::Joining)) {
                self.restarts.insert(node.id(), how);
            }
            self.wait_for_start(node.id()).await;
        }
    }

    /// Reports the exits of nodes that were to leave, but are still members. They exited before the members
    /// were read, so their removal was not the reason.
    fn report_exits_of_members(&self, exited: &[Arc<Node>]) {
        for node in exited {
            if self.cluster.members.roster(|roster| roster.is_reported_voter(node.id()))
                && let Some(how) = node.set_transition(None)
            {
                node.report_exit(how);
            }
        }
    }

    /// Ends the transition of the nodes that have joined: they serve clients, and the system reports them as
    /// members.
    fn settle_joined_nodes(&self) {
        for id in self.cluster.serving() {
            let joined = self.cluster.members.roster(|roster| roster.is_reported_voter(id));
            if let Some(node) = self.cluster.nodes.get(&id)
                && joined
                && node.transition_kind() == Some(TransitionKind::Joining)
            {
                node.set_transition(None);
            }
        }
    }

    /// Adds to the result of the change which nodes had to be started again and, if it is not complete, the
    /// last problem.
    fn explain(&self, result: Injection) -> Injection {
        let restarts = self.restarts.iter();
        let restarts = restarts
            .map(|(node, how)| fact!("started", "{node} was started again, because it exited: {how}", node));

        match result {
            Injection::Installed(seen) => {
                Injection::Installed(Evidence::join([seen].into_iter().chain(restarts), "; "))
            }
            Injection::Doubtful(why) => {
                let restarts: String = restarts.map(|restart| format!("; {restart}")).collect();
                let problem = self.problem.as_ref().map(|problem| format!("; last problem: {problem}"));
                Injection::Doubtful(why + &restarts + &problem.unwrap_or_default())
            }
            skipped => skipped,
        }
    }
}
