//! Locks in histories that do not show which processes belong to one client.
//!
//! In a history that Tribunal recorded, each process is a client of its own. Elsewhere, a client may continue
//! as a new process after a call of unknown outcome, and keep its locks: release them, and acquire a
//! reentrant lock again. The history rarely shows which process it has become. So a violation is only certain
//! if it remains one whichever processes belong to one client.
//!
//! [`certain_violations`] finds these with a second search for a linearization. Its model, [`SharedLock`],
//! lets a process act as the holder whenever the two may be the same client.

use super::{Action, client_of};
use crate::{Budget, Interpretation, Linearizable, Model, NEVER, Object};
use history::{Call, Event, History, IdInfo, Key, NodeId, Op, Outcome, ProcessId};
use rustc_hash::FxHashMap;
use std::collections::BTreeSet;

/// A client, as far as the history shows it: a single process, or several if the input file shows that they
/// belong together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Client {
    /// Its first process.
    pub id: ProcessId,
    /// Whether all processes of the client are known.
    known: bool,
    /// The event of its first call.
    began: u32,
    /// The event from which on it may have continued as another process, or [`NEVER`].
    ended: u32,
}

impl Client {
    /// Returns whether these may be the same client: they have the same id, or one ended before the other
    /// began and the processes of at least one are not all known.
    pub fn may_be(&self, other: &Client) -> bool {
        let apart = self.ended < other.began || other.ended < self.began;
        self.id == other.id || (apart && !(self.known && other.known))
    }
}

/// The node of all operations in histories that Tribunal did not record.
const UNKNOWN_NODE: NodeId = NodeId(0);

/// Stands for the clients that made an unknown call, so that a search need not try each of them.
const ANY: ProcessId = ProcessId(u32::MAX);

/// The clients of a history.
pub(crate) struct Clients<'h> {
    /// Each client, by its first process.
    all: FxHashMap<ProcessId, Client>,
    /// Shows which processes belong to one client, as far as that is known.
    ids: &'h IdInfo,
}

impl<'h> Clients<'h> {
    /// Finds the clients of all operations.
    pub fn of(history: &'h History) -> Clients<'h> {
        let entries = history.entries().iter().enumerate();
        let left_out: Vec<usize> =
            entries.filter(|(_, entry)| entry.event == Event::LeftOut).map(|(at, _)| at).collect();
        let mut all = FxHashMap::default();
        let ids = history.id_info();
        for op in history.ops() {
            let known = ids.clients.client(op.process);
            let id = known.unwrap_or(op.process);
            let began = op.invoked as u32;
            let new = Client { id, known: known.is_some() || op.node != UNKNOWN_NODE, began, ended: NEVER };
            let client: &mut Client = all.entry(id).or_insert(new);
            let ended = match op.completed {
                None => None,
                Some(completed) if op.outcome.is_unknown() => Some(completed),
                // `Event::LeftOut` hides calls on other kinds of objects. The next two such events may be a
                // call of this process and its unknown outcome, so it may end at the second.
                Some(completed) => left_out.get(left_out.partition_point(|at| *at < completed) + 1).copied(),
            };
            client.ended = ended.map_or(NEVER, |ended| ended as u32);
        }
        Clients { all, ids }
    }

    /// Returns the wildcard client `ANY`. It has the latest possible beginning and the earliest end of all
    /// clients, so `may_be` matches it with each client that has ended, or began after any end.
    fn any_ended(&self) -> Client {
        let ended = self.all.values().map(|client| client.ended).min().unwrap_or(NEVER);
        Client { id: ANY, known: false, began: NEVER - 1, ended }
    }

    /// Returns the client of an operation.
    pub fn client(&self, op: &Op<'_>) -> Client {
        let id = client_of(op, self.ids);
        let unseen = Client { id, known: false, began: op.invoked as u32, ended: NEVER };
        self.all.get(&id).copied().unwrap_or(unseen)
    }
}

/// The model of a lock that belongs to a client.
pub(crate) trait OwnedLock: Object<Action = Action> + Copy {
    /// Returns the process that holds the lock in this state.
    fn holder(state: &Self::State) -> Option<ProcessId>;

    /// Returns whether the holder may have lost the lock, because its lease may have expired.
    fn may_be_lost(state: &Self::State) -> bool;
}

/// Returns the keys of the locks that have a violation whichever processes belong to one client. Returns
/// `None` if the history shows which do, so that every violation is certain.
pub(crate) fn certain_violations<L: OwnedLock>(
    lock: L,
    history: &History,
    budget: &Budget,
) -> Option<BTreeSet<Key>> {
    let clients = Clients::of(history);
    let any = clients.any_ended();
    let uncertain = any.ended != NEVER && clients.all.values().any(|client| !client.known);
    if !uncertain {
        return None;
    }
    Some(Linearizable::new(SharedLock { lock, clients, any }).violated(history, budget))
}

/// A lock that treats two processes as one client wherever they may be.
struct SharedLock<'h, L> {
    lock: L,
    clients: Clients<'h>,
    /// The client of every acquisition of unknown outcome, unless the input file shows it.
    any: Client,
}

/// An operation on a lock, with the client that made the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct ClientAction {
    action: Action,
    client: Client,
}

/// The client that holds a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Holder {
    /// The process that holds the lock according to its model.
    by: ProcessId,
    /// The latest process that acted as this client, as far as it is known.
    latest: Client,
}

impl<L: OwnedLock> Model for SharedLock<'_, L> {
    type State = (L::State, Option<Holder>);
    type Action = ClientAction;

    fn initial(&self) -> Self::State {
        (self.lock.initial(), None)
    }

    fn step(&self, (state, holder): &Self::State, action: &ClientAction) -> Option<Self::State> {
        let client = action.client;
        let same_client = holder.filter(|holder| holder.latest.may_be(&client));
        let by = same_client.map_or(client.id, |holder| holder.by);
        let action = match action.action {
            Action::Acquire { token, leased, .. } => Action::Acquire { by, token, leased },
            Action::Release { .. } => Action::Release { by },
        };
        let after = self.lock.step(state, &action)?;

        let mut latest = client;
        // The holder is represented by the process that began last, which is never `ANY` if there is another.
        // But if the lock may have been lost, this may be a new client, which stands for itself.
        if !L::may_be_lost(state)
            && let Some(Holder { latest: known, .. }) = same_client
        {
            let is_later = known.id != ANY && (client.id == ANY || known.began > client.began);
            if is_later {
                latest = known;
            }
        }
        let holder = L::holder(&after).map(|by| Holder { by, latest });
        Some((after, holder))
    }

    fn observes(&self, _: &ClientAction) -> bool {
        false
    }

    fn bounded(&self) -> bool {
        self.lock.bounded()
    }
}

impl<L: OwnedLock> Object for SharedLock<'_, L> {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<ClientAction> {
        let client = self.clients.client(op);
        match (op.call, op.outcome) {
            // The client may have released the lock as another process.
            (Call::Acquire { lease_ms, .. }, Outcome::Unknown(_)) => {
                let client = if client.known { client } else { self.any };
                let action = Action::Acquire { by: client.id, token: None, leased: lease_ms.is_some() };
                Interpretation::Action(ClientAction { action, client })
            }
            _ => {
                self.lock.meaning_with_ids(op, self.clients.ids).map(|action| ClientAction { action, client })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::lock::{Lock, reentrant::ReentrantLock};
    use crate::testing::{cases::cases, script::script};
    use crate::testing::{guessed, shown};
    use crate::{Checker, Verdict};
    use history::{ClientProcesses, FailReason, Reply, Rng, Time, UnknownReason};

    fn verdict(history: &History, reentrant: bool) -> Verdict {
        let budget = Budget::default();
        match reentrant {
            true => Linearizable::new(ReentrantLock).check(history, &budget).verdict,
            false => Linearizable::new(Lock).check(history, &budget).verdict,
        }
    }

    #[test]
    fn a_violation_is_uncertain_if_a_client_may_have_kept_its_lock() {
        use Verdict::{Invalid, Unknown, Valid};
        for (calls, reentrant, expected) in [
            // The client of A may have continued as C, but not as B, which was there before.
            ("B acquire ok; B release ok; A acquire ok; A@1 release ?; C acquire ok", true, Unknown),
            ("B acquire ok; B release ok; A acquire ok; A@1 release ?; B acquire ok", true, Invalid),
            ("A acquire ok; A@1 release ?; C acquire ok", false, Invalid),
            ("A acquire ok; A@1 release ?; C release ok; D acquire ok", false, Unknown),
            ("A acquire ok; A@1 release ?; C release ok; C release ok", false, Invalid),
            // It must release the lock as often as it has acquired it.
            (
                "A acquire ok; A@1 release ?; C acquire ok; C release ok; C release ok; D acquire ok",
                true,
                Unknown,
            ),
            ("A acquire ok; A@1 release ?; C acquire ok; C release ok; D acquire ok", true, Invalid),
            // The acquisition may have succeeded.
            ("A acquire ?; C release ok", false, Unknown),
            ("A acquire ?; C release ok; C release ok", false, Invalid),
            ("A acquire ?; C acquire ok; C release ok; D acquire ok", false, Valid),
            // The client of A may have acquired the lock after the lease of B, and continued as C.
            ("A acquire ?; B acquire 9 ok; C release ok", false, Unknown),
            ("A acquire ?; B acquire 9 ok; C release ok", true, Unknown),
            ("A acquire ?; B acquire 9 ok; C release ok; C release ok", false, Invalid),
        ] {
            let imported = calls.replace(" acquire", "#0 acquire").replace(" release", "#0 release");
            assert_eq!(verdict(&script(&imported), reentrant), expected, "{calls}");
            let own = if expected == Unknown { Invalid } else { expected };
            assert_eq!(
                verdict(&script(calls), reentrant),
                own,
                "{calls}: each process is a client of its own"
            );
        }
    }

    #[test]
    fn a_client_may_continue_after_a_call_on_another_kind_of_object() {
        let history = script("A#0 acquire ok; A@1#0 write 5 ?; C#0 acquire ok; C@1#0 write 6 ok");
        let guess = guessed(&history);
        for (again, expected) in [(true, Verdict::Unknown), (false, Verdict::Invalid)] {
            let checker: Box<dyn Checker> = if again {
                Box::new(Linearizable::new(ReentrantLock))
            } else {
                Box::new(Linearizable::new(Lock))
            };
            let report = guess.only("lock", checker).report(&history);
            assert_eq!(report.verdict, expected, "{report}");
        }
    }

    #[test]
    fn a_violation_is_certain_if_the_history_shows_which_processes_are_one_client() {
        let [first, next] = [ProcessId(0), ProcessId(2)];
        for (clients, expected) in [
            (ClientProcesses::default(), Verdict::Unknown),
            (ClientProcesses::new([(first, first), (next, first)], false), Verdict::Valid),
            (ClientProcesses::new([(first, first), (next, next)], false), Verdict::Invalid),
            (ClientProcesses::new([], true), Verdict::Invalid),
        ] {
            let mut history = script("A#0 acquire ok; A@1#0 write 5 ?; C#0 acquire ok");
            history.set_id_info(IdInfo { clients, ..IdInfo::default() });
            let guess = guessed(&history);
            // The checker gets a copy of the history without the write.
            let checker = guess.only("lock", Box::new(Linearizable::new(ReentrantLock)));
            let report = checker.report(&history);
            assert_eq!(report.verdict, expected, "{:?}: {report}", history.id_info());
        }
    }

    /// A call for the brute-force check: its process, whether it acquires the lock, and the events at which
    /// it begins and ends.
    #[derive(Debug, Clone, Copy)]
    struct Step {
        process: usize,
        acquires: bool,
        from: usize,
        to: Option<usize>,
    }

    /// The steps of a history, and the lives of its processes: the first event, and the end of a call of
    /// unknown outcome.
    type Calls = (Vec<Step>, Vec<(usize, Option<usize>)>);

    /// Returns whether a lock allows some order of the steps that are not in `done`, if `clients` has the
    /// client of each process. `held` is the holder, and how often it must release the lock.
    fn explains(steps: &[Step], clients: &[usize], reentrant: bool, done: u32, held: (usize, u32)) -> bool {
        let rest: Vec<usize> = (0..steps.len()).filter(|at| done & (1 << at) == 0).collect();
        let explained = |at: &usize| {
            let step = steps[*at];
            let (holder, depth) = held;
            let client = clients[step.process];
            let after = match step.acquires {
                true if depth == 0 => (client, 1),
                true if reentrant && holder == client => (client, depth + 1),
                false if depth > 0 && holder == client => (client, depth - 1),
                _ => return false,
            };
            let is_late = |other: &usize| steps[*other].to.is_some_and(|to| to < step.from);
            !rest.iter().any(is_late) && explains(steps, clients, reentrant, done | 1 << at, after)
        };
        rest.iter().all(|at| steps[*at].to.is_none()) || rest.iter().any(explained)
    }

    /// Returns whether a lock allows some order of the steps for some clients of the processes. `clients` has
    /// those of the first processes.
    fn some_clients_explain(calls: &Calls, reentrant: bool, clients: &[usize]) -> bool {
        let (steps, lives) = calls;
        let process = clients.len();
        let Some((began, _)) = lives.get(process) else {
            return explains(steps, clients, reentrant, 0, (0, 0));
        };
        let ended = |earlier: &usize| lives[*earlier].1.is_some_and(|ended| ended < *began);
        let is_last = |earlier: &usize| !clients[earlier + 1..].contains(&clients[*earlier]);
        let continued = (0..process).filter(|earlier| ended(earlier) && is_last(earlier));
        continued
            .map(|earlier| clients[earlier])
            .chain([process])
            .any(|client| some_clients_explain(calls, reentrant, &[clients, &[client]].concat()))
    }

    /// A history of two clients that continue as new processes after calls of unknown outcome, and keep their
    /// locks. Some calls succeed although they should fail.
    fn random(rng: &mut Rng, reentrant: bool) -> (History, Calls) {
        let mut history = History::new();
        let mut steps = Vec::<Step>::new();
        let mut lives = Vec::new();
        let mut processes = [None; 2];
        let mut open = [None::<usize>; 2];
        let mut failed = Vec::new();
        let mut holder = 0;
        let mut depth = 0;
        for _ in 0..rng.between(6, 14) {
            let client = rng.below(2) as usize;
            let now = history.len();
            let owns = depth > 0 && holder == client;
            let Some(step) = open[client].take() else {
                let process = *processes[client].get_or_insert(lives.len());
                if process == lives.len() {
                    lives.push((now, None));
                }
                let acquires = !owns || rng.below(4) == 0;
                open[client] = Some(steps.len());
                steps.push(Step { process, acquires, from: now, to: None });
                let key = Key(0);
                let call =
                    if acquires { Call::Acquire { key, lease_ms: None } } else { Call::Release { key } };
                let process = ProcessId(process as u32);
                history.push(Time(0), Event::Invoke { process, node: UNKNOWN_NODE, call }).unwrap();
                continue;
            };
            let Step { process, acquires, .. } = steps[step];
            let possible = if acquires { depth == 0 || owns && reentrant } else { owns };
            let outcome = match rng.below(8) {
                0 | 1 => Outcome::Unknown(UnknownReason::Timeout),
                2 => Outcome::Ok(Reply::Done),
                _ if possible => Outcome::Ok(Reply::Done),
                _ => Outcome::Fail(FailReason::NotHeld),
            };
            if possible && (outcome.is_ok() || outcome.is_unknown() && rng.below(2) == 0) {
                (holder, depth) = (client, if acquires { depth + 1 } else { depth - 1 });
            }
            match outcome {
                Outcome::Ok(_) => steps[step].to = Some(now),
                Outcome::Fail(_) => failed.push(steps[step].from),
                Outcome::Unknown(_) => {
                    lives[process].1 = Some(now);
                    processes[client] = None;
                }
            }
            let process = ProcessId(process as u32);
            history.push(Time(0), Event::Complete { process, outcome }).unwrap();
        }
        steps.retain(|step| !failed.contains(&step.from));
        (history, (steps, lives))
    }

    #[test]
    fn the_verdict_agrees_with_brute_force_over_all_clients() {
        let mut counts = [0; 4];
        for seed in 0..cases(3_000) {
            let reentrant = seed % 2 == 0;
            let (history, calls) = random(&mut Rng::new(seed), reentrant);
            let (steps, lives) = &calls;
            // Without a known outcome there is nothing to check.
            if steps.iter().all(|step| step.to.is_none()) {
                continue;
            }
            let alone = explains(steps, &(0..lives.len()).collect::<Vec<_>>(), reentrant, 0, (0, 0));
            let explained = alone || some_clients_explain(&calls, reentrant, &[]);
            let found = verdict(&history, reentrant);
            let place = match found {
                Verdict::Valid if alone => 0,
                Verdict::Unknown if explained && !alone => 1,
                Verdict::Invalid if !explained => 2,
                // Rarely, the checker is not sure of a violation.
                Verdict::Unknown if !explained => 3,
                _ => {
                    panic!("seed {seed}: {found}, alone {alone}, explained {explained}: {}", shown(&history))
                }
            };
            counts[place] += 1;
        }
        let some = cases(3_000) / 50;
        assert!(counts[..3].iter().all(|count| *count > some) && counts[3] < some, "{counts:?}");
    }
}
