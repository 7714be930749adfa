//! Planted bugs of locks, leases and retries.

use super::{ClockReading, Store};
use crate::Bug;
use history::{Call, CallId, Outcome, Time};

impl Store {
    /// Executes a call like [`Store::apply`], but wrongly if a bug of locks, leases or retries is planted.
    /// `own` is the reading of this node's clock.
    pub fn apply_with_bug(
        &mut self,
        bug: Option<Bug>,
        own: Time,
        (call_id, call): (CallId, &Call),
        at: Option<ClockReading>,
    ) -> Outcome {
        match (bug, call) {
            // Planted bug retry-applied-twice: a retry is executed again.
            (Some(Bug::RetryAppliedTwice), _) => {
                self.advance_clock(at);
                self.execute(call_id, call)
            }
            // Planted bug lock-without-fencing: the fencing token is ignored.
            (Some(Bug::LockWithoutFencing), &Call::Guarded { key, value, .. }) => {
                self.apply(call_id, &Call::Write { key, value }, at)
            }
            // Planted bug unlocked-by-anybody: any client can release the lock.
            (Some(Bug::UnlockedByAnybody), Call::Release { key }) => {
                if let Some(lock) = self.locks.get_mut(key) {
                    lock.pass_to(call_id.process);
                }
                self.apply(call_id, call, at)
            }
            // Planted bug lease-by-own-clock: leases expire by the clock of each replica, not by the log.
            (Some(Bug::LeaseByOwnClock), _) => {
                self.apply(call_id, call, at.map(|_| ClockReading { term: 0, time: own }))
            }
            // Planted bug lease-by-any-clock: readings of different leaders are compared.
            (Some(Bug::LeaseByAnyClock), _) => {
                self.apply(call_id, call, at.map(|at| ClockReading { term: 0, ..at }))
            }
            _ => self.apply(call_id, call, at),
        }
    }
}
