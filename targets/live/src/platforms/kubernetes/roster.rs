//! Decides which pod is which node. A node outlives its pods, so each node has a *seat* that holds its
//! current or last pod.
//!
//! When that pod has gone, the seat is vacant, and a pod of the same owner (such as a Deployment) that is no
//! node yet takes it. A pod of a StatefulSet takes only the seat with its own name, because the name stands
//! for its data.

use super::objects::{Owner, Pod};
use history::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The pods of a namespace, and the nodes that some of them are.
#[derive(Debug, Default)]
pub struct Roster {
    /// All pods of the namespace, by their UIDs.
    pods: BTreeMap<String, Pod>,
    seats: BTreeMap<NodeId, Seat>,
    /// The node that each pod is or was, by its id.
    pub nodes: BTreeMap<String, NodeId>,
    /// The Jobs of which a pod has succeeded.
    pub completed: BTreeSet<String>,
    /// How each container of a node has ended, by its id.
    exits: BTreeMap<String, End>,
}

/// The pod of a node, or else its last one.
#[derive(Debug)]
struct Seat {
    owner: Owner,
    name: String,
    uid: String,
}

/// How the first container of a pod has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct End {
    /// `None` if Kubernetes has not reported it.
    pub code: Option<i32>,
    pub is_deleted: bool,
}

impl Roster {
    /// Records the latest state of a pod.
    pub fn update(&mut self, pod: Pod) {
        if self.nodes.contains_key(&pod.uid)
            && let Some(main) = pod.containers.first()
        {
            for (id, code) in &main.exits {
                self.exits.entry(id.clone()).or_insert(End { code: Some(*code), is_deleted: pod.is_deleted });
            }
        }

        if pod.owner.kind == "Job" && pod.has_succeeded {
            self.completed.insert(pod.owner.name.clone());
        }
        self.pods.insert(pod.uid.clone(), pod);
        self.fill_seats();
    }

    /// Forgets the pods whose ids `exists` rejects.
    pub fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.pods.retain(|uid, _| exists(uid));
        self.fill_seats();
    }

    pub fn pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods.values()
    }

    /// Returns the pods of the workload with this name that are to stay, in the order of their numbers.
    pub fn of_workload(&self, name: &str) -> Vec<&Pod> {
        let mut pods: Vec<&Pod> = self
            .pods()
            .filter(|pod| pod.owner.name == name && pod.owner.kind != "Job" && pod.stays())
            .collect();
        // Sorting by length first puts `db-9` before `db-10`.
        pods.sort_by_key(|pod| (pod.name.len(), &pod.name));
        pods
    }

    /// Gives a pod the seat of a node. The pods that replace it later take that seat in turn.
    pub fn seat(&mut self, node: NodeId, pod: &Pod) {
        self.seats
            .insert(node, Seat { owner: pod.owner.clone(), name: pod.name.clone(), uid: pod.uid.clone() });
        self.nodes.insert(pod.uid.clone(), node);
    }

    /// Returns each node with the owner of its pods.
    pub fn owners(&self) -> impl Iterator<Item = (NodeId, &Owner)> {
        self.seats.iter().map(|(node, seat)| (*node, &seat.owner))
    }

    /// Returns the pod of a node. One that is deleted keeps its seat until its process has exited.
    pub fn pod(&self, node: NodeId) -> Option<&Pod> {
        self.pods.get(&self.seats.get(&node)?.uid).filter(|pod| pod.stays() || pod.running().is_some())
    }

    /// Returns whether the pod with this id exists and is not deleted.
    pub fn stays(&self, uid: &str) -> bool {
        self.pods.get(uid).is_some_and(Pod::stays)
    }

    /// Returns how a container of the pod with this id has ended; `None` while it runs.
    pub fn end(&self, uid: &str, container: &str) -> Option<End> {
        if let Some(end) = self.exits.get(container) {
            return Some(*end);
        }
        let runs = self.pods.get(uid).is_some_and(|pod| pod.running() == Some(container));
        if runs {
            return None;
        }
        Some(End { code: None, is_deleted: !self.stays(uid) })
    }

    /// Fills each vacant seat with a pod of the same owner that is no node yet, such as the extra pod of a
    /// rollout. A pod with the seat's name is preferred, and then a ready one.
    fn fill_seats(&mut self) {
        let vacant: Vec<_> = self.seats.keys().copied().filter(|node| self.pod(*node).is_none()).collect();
        for node in vacant {
            let seat = &self.seats[&node];
            let fitting = self.pods().filter(|pod| self.may_take(seat, pod));
            if let Some(pod) = fitting.max_by_key(|pod| (pod.name == seat.name, pod.is_ready)).cloned() {
                self.seat(node, &pod);
            }
        }
    }

    /// Returns whether a pod may take a vacant seat.
    fn may_take(&self, seat: &Seat, pod: &Pod) -> bool {
        let is_free = pod.owner == seat.owner && pod.stays() && !self.nodes.contains_key(&pod.uid);
        if !is_free {
            return false;
        }

        // A name that comes back stands for the same data.
        let has_fixed_seat =
            pod.owner.kind == "StatefulSet" || self.seats.values().any(|other| other.name == pod.name);
        pod.name == seat.name || !has_fixed_seat
    }
}

#[cfg(test)]
mod tests {
    use super::super::objects::Container;
    use super::*;

    fn pod(kind: &str, name: &str, uid: &str) -> Pod {
        let owner = Owner { kind: kind.to_owned(), name: "app".to_owned() };
        let containers =
            vec![Container { id: format!("of {uid}"), is_running: true, ..Container::default() }];
        Pod { name: name.to_owned(), uid: uid.to_owned(), owner, containers, ..Pod::default() }
    }

    fn roster(kind: &str) -> Roster {
        let mut roster = Roster::default();
        for (node, name) in NodeId::all(2).into_iter().zip(["app-0", "app-1"]) {
            roster.update(pod(kind, name, name));
            roster.seat(node, &pod(kind, name, name));
        }
        roster
    }

    fn ids(roster: &Roster) -> [&str; 2] {
        [1, 2].map(|node| roster.pod(NodeId(node)).map_or("", |pod| &pod.uid))
    }

    #[test]
    fn a_pod_of_a_stateful_set_takes_only_the_seat_with_its_name() {
        let mut roster = roster("StatefulSet");
        roster.retain(|_| false);
        roster.update(pod("StatefulSet", "app-2", "surplus"));
        roster.update(pod("StatefulSet", "app-1", "new"));
        assert_eq!(ids(&roster), ["", "new"]);
        assert_eq!(roster.end("app-0", "of app-0"), Some(End { code: None, is_deleted: true }));
    }

    #[test]
    fn the_surplus_of_a_rollout_waits_until_the_old_process_has_exited() {
        let mut roster = roster("Deployment");
        let mut old = Pod { is_deleted: true, ..pod("Deployment", "app-1", "app-1") };
        roster.update(pod("StatefulSet", "stranger", "stranger"));
        roster.update(pod("Deployment", "app-x", "new"));
        roster.update(old.clone());
        assert_eq!((ids(&roster), roster.end("app-1", "of app-1")), (["app-0", "app-1"], None));

        old.containers[0] = Container { exits: vec![("of app-1".to_owned(), 143)], ..Container::default() };
        roster.update(old);
        assert_eq!(ids(&roster), ["app-0", "new"]);
        assert_eq!(roster.end("app-1", "of app-1"), Some(End { code: Some(143), is_deleted: true }));

        roster.retain(|uid| uid != "app-0");
        assert_eq!(ids(&roster), ["", "new"], "neither a pod with a seat nor one of another owner");
    }
}
