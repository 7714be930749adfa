//! Locks: one client at a time holds a lock, and only the holder may write the register that it protects.
//!
//! A client that acquires a lock writes the register of the same key a few times with its fencing token, and
//! releases the lock. Locks have leases. A client is not used again after an operation of unknown outcome, so
//! its locks become free when their leases expire, and other clients acquire them. Some holders pause for
//! twice the lease, as in a long garbage collection, and then write as before (Kleppmann, *How to do
//! distributed locking*, 2016). The register must reject this write if a later holder has written meanwhile.
//!
//! Without leases, a lock stays held if its holder is gone, and is not used again.

use crate::Edge;
use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::fenced::Fenced;
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use checkers::{Leases, Linearizable};
use history::{Call, CallKind, FailReason, Key, Outcome, ProcessId, Reply, Time};
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "lock",
    about: "locks with leases and fencing tokens, and registers that only their holders write",
    calls: &[CallKind::Acquire, CallKind::Release, CallKind::Guarded, CallKind::Read],
    edges: &[Edge::UnwrittenKey, Edge::ForeignRelease, Edge::RepeatedRelease],
    options: SupportedSettings::KeysAndLease,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| {
        let lease = Some(settings.lease.unwrap_or(LEASE)).filter(|lease| !lease.is_zero());
        let keys = if lease.is_some() { KeyUse::DEFAULT } else { KeyUse { unknowns: 1, ..KeyUse::DEFAULT } };
        main_phase(Holders { lease, ..Holders::default() }, keys, settings, rng)
    },
    finale: |_| read_each(|key| Call::Read { key }),
    checkers: |_| vec![Box::new(Linearizable::new(Fenced::default())), Box::new(Leases)],
};

/// The default lease.
pub(crate) const LEASE: Duration = Duration::from_millis(500);

/// The rate of holders, out of a thousand, that pause until their lease has expired and for as long again.
const PAUSE_PERMILLE: u16 = 200;

/// Generates the calls of the main phase, and tracks which lock each client believes it holds.
#[derive(Default)]
struct Holders {
    /// The lease; `None` for locks that are held until they are released.
    lease: Option<Duration>,
    /// The locks that clients have requested.
    requested: BTreeMap<ProcessId, RequestedLock>,
    /// The locks that clients hold, or held without having noticed their loss.
    held: BTreeMap<ProcessId, HeldLock>,
    /// The lock that each client has released last, if it has made no other call since.
    released: BTreeMap<ProcessId, Key>,
}

struct RequestedLock {
    /// When its lease would expire.
    until: Time,
    /// Until when the holder would pause, if it does.
    paused_until: Option<Time>,
}

struct HeldLock {
    key: Key,
    token: u64,
    until: Time,
    paused_until: Option<Time>,
}

impl Holders {
    /// Returns the free processes that are not paused. If all processes are free and paused, returns all.
    fn ready(&self, inputs: &CallInputs<'_>) -> Vec<ProcessId> {
        let free = inputs.context.free;
        let now = inputs.context.now;
        let all = free.len() == inputs.context.workers as usize;
        let ready: Vec<ProcessId> =
            free.iter().copied().filter(|process| !self.is_paused(*process, now)).collect();
        if ready.is_empty() && all { free.to_vec() } else { ready }
    }

    fn is_paused(&self, process: ProcessId, now: Time) -> bool {
        self.held.get(&process).and_then(|held| held.paused_until).is_some_and(|until| now < until)
    }

    fn acquire(&mut self, process: ProcessId, inputs: &mut CallInputs<'_>) -> Call {
        let until = self.lease.map_or(Time::NEVER, |lease| inputs.context.now + lease);
        let paused_until = match self.lease {
            Some(lease) if inputs.rng.permille(PAUSE_PERMILLE) => Some(until + lease),
            _ => None,
        };
        self.requested.insert(process, RequestedLock { until, paused_until });
        Call::Acquire { key: inputs.key(), lease_ms: self.lease.map(|lease| lease.as_millis() as u64) }
    }
}

impl MainCalls for Holders {
    /// The holder of a lock writes in two of four cases, reads, or releases it. After its lease has expired,
    /// it acquires a new lock in half of the cases, and otherwise continues; after a pause it always writes
    /// first. Other clients acquire a lock, or sometimes try to release one (`edge(N)`: N times in a
    /// thousand).
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let ready = self.ready(inputs);
        let process = *inputs.rng.pick(&ready)?;
        let has_expired = self.held.get(&process).is_some_and(|held| inputs.context.now >= held.until);
        let resumed = self.held.get_mut(&process).and_then(|held| held.paused_until.take()).is_some();
        if has_expired && !resumed && inputs.rng.coin(0.5) {
            self.held.remove(&process);
        }
        let released = self.released.remove(&process);
        let call = match self.held.get(&process) {
            None => match released {
                Some(key) if inputs.edge(150) => Call::Release { key },
                _ if inputs.edge(30) => Call::Release { key: inputs.key() },
                _ => self.acquire(process, inputs),
            },
            Some(&HeldLock { key, token, .. }) => match inputs.rng.below(4) {
                0 if !resumed => Call::Release { key },
                1 if !resumed => Call::Read { key: inputs.key_to_read(key) },
                _ => Call::Guarded { key, value: inputs.value(), token },
            },
        };
        Some((process, call))
    }

    fn completed(&mut self, process: ProcessId, call: &Call, outcome: &Outcome) {
        let requested = self.requested.remove(&process);
        if let (Call::Release { key }, Outcome::Ok(_)) = (call, outcome) {
            self.released.insert(process, *key);
        }
        match (call, outcome) {
            (Call::Acquire { key, .. }, Outcome::Ok(Reply::Held(token))) => {
                let RequestedLock { until, paused_until } =
                    requested.unwrap_or(RequestedLock { until: Time::NEVER, paused_until: None });
                let held = HeldLock { key: *key, token: token.unwrap_or(0), until, paused_until };
                self.held.insert(process, held);
            }
            (Call::Release { .. }, Outcome::Ok(_))
            // Another client holds the lock by now.
            | (Call::Release { .. } | Call::Guarded { .. }, Outcome::Fail(FailReason::NotHeld))
            | (_, Outcome::Unknown(_)) => {
                self.held.remove(&process);
            }
            _ => {}
        }
    }
}
