//! The backup: follows the primary of its epoch.

use super::message::{LogEntry, Message, Record};
use super::{Output, PrimaryBackup, RoleState};
use crate::{Bug, Effect};
use crate::{Protocol, Store};
use history::{NodeId, Time};

impl<const SYNC: bool> PrimaryBackup<SYNC> {
    /// Handles a message. A message with a later epoch than this node's makes the node a backup in that
    /// epoch. A message with an earlier one is ignored, and its sender is informed if that is a primary.
    pub(super) fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        let leads = matches!(message, Message::Heartbeat { .. } | Message::Copy { .. });
        if leads && (from == self.me || from != self.primary_of(message.epoch())) {
            return;
        }
        if message.epoch() > self.log.epoch {
            self.enter_epoch(now, message.epoch(), out);
        }
        let mut epoch = self.log.epoch;
        if message.epoch() < epoch {
            // Planted bug old-primary-accepted: messages of an earlier epoch's primary are accepted.
            if self.has(Bug::OldPrimaryAccepted) && leads && matches!(self.role, RoleState::Backup { .. }) {
                epoch = message.epoch();
            } else {
                if leads {
                    out.push(Effect::Send { to: from, message: Message::Stale { epoch } });
                }
                return;
            }
        }
        match message {
            Message::Heartbeat { end, stable, .. } => {
                self.restart_timeout(now);
                if self.log.is_aligned() && self.log.end() >= end {
                    self.advance_stable(stable, out);
                    out.push(Effect::Send { to: from, message: Message::Ack { epoch, end: self.log.end() } });
                } else {
                    out.push(Effect::Send { to: from, message: self.fetch_request(epoch) });
                }
            }
            Message::Copy { after, entries, stable, .. } => {
                self.restart_timeout(now);
                let fits = self.receive_copy(after, entries, stable, out);
                let message = if fits {
                    Message::Ack { epoch, end: self.log.end() }
                } else {
                    self.fetch_request(epoch)
                };
                out.push(Effect::Send { to: from, message });
            }
            Message::Ack { end, .. } => self.receive_ack(now, from, end, out),
            Message::Fetch { after, .. } => self.receive_fetch(now, from, after, out),
            Message::Stale { .. } => {}
        }
    }

    /// Returns the request for the missing part of the log. The logs of two epochs are equal only in their
    /// stable part; everything after that must come from the primary.
    fn fetch_request(&self, epoch: u64) -> Message {
        let after = if self.log.is_aligned() { self.log.end() } else { self.log.stable };
        Message::Fetch { epoch, after }
    }

    /// Takes the primary's log after the index `after`, up to its end; returns whether it fits.
    ///
    /// The first copy in an epoch is taken in one piece and persisted as one record: a log that had lost its
    /// own end and received only a part of the new one would lack entries that were acknowledged long ago.
    fn receive_copy(
        &mut self,
        after: u64,
        mut entries: Vec<LogEntry>,
        stable: u64,
        out: &mut Output,
    ) -> bool {
        let end = self.log.end();
        if !self.log.is_aligned() {
            if after > self.log.stable {
                return false;
            }
            let epoch = self.log.epoch;
            self.persist(Record::Align { epoch, keep: after, entries, stable }, out);
            if self.applied > after {
                // Only entries that were not stable can be replaced, and only an asynchronous primary has
                // applied such entries.
                if self.at_boot.1 > after {
                    self.at_boot = (Store::default(), 0);
                }
                (self.store, self.applied) = self.at_boot.clone();
            }
        } else if after > end {
            return false;
        } else {
            let known = usize::try_from(end - after).unwrap_or(usize::MAX).min(entries.len());
            entries.drain(..known);
            if !entries.is_empty() {
                self.persist(Record::Append { entries, stable }, out);
            }
        }
        self.advance_stable(stable, out);
        true
    }

    /// Records how much of the log is stable, and applies it.
    fn advance_stable(&mut self, stable: u64, out: &mut Output) {
        self.log.raise_stable(stable);
        self.apply_up_to(self.log.stable, out);
    }

    /// Enters a later epoch as a backup.
    fn enter_epoch(&mut self, now: Time, epoch: u64, out: &mut Output) {
        self.write_epoch(Record::Follow { epoch }, out);
        // Planted bug truncates-to-stable: it removes the entries that it does not know to be on all nodes,
        // before it has received the new primary's log.
        if self.has(Bug::TruncatesToStable) {
            let stable = self.log.stable;
            self.persist(Record::Align { epoch, keep: stable, entries: Vec::new(), stable }, out);
        }
        let leader = self.primary_of(epoch);
        let deposed = matches!(self.role, RoleState::Primary(_))
            || matches!(self.role, RoleState::Backup { deposed: true });
        if let RoleState::Primary(primary) = std::mem::replace(&mut self.role, RoleState::Backup { deposed })
        {
            primary.step_down(leader, out);
        }
        self.restart_timeout(now);
    }

    /// Persists a new epoch.
    pub(super) fn write_epoch(&mut self, record: Record, out: &mut Output) {
        // Planted bug backup-forgets-epoch: the epoch is not persisted.
        if self.has(Bug::BackupForgetsEpoch) {
            self.log.apply(record);
        } else {
            self.persist(record, out);
        }
    }

    /// Restarts the timeout after a message from the primary.
    pub(super) fn restart_timeout(&mut self, now: Time) {
        let election = self.options.timing.election;
        self.deadline = now + self.rng.span(election, 2 * election);
    }

    /// Returns the time of the next heartbeat, or of the takeover if no message arrives before.
    pub(super) fn due(&self) -> Time {
        match &self.role {
            RoleState::Primary(primary) => primary.next_heartbeat,
            RoleState::Backup { .. } => self.deadline,
        }
    }

    /// Sends a heartbeat or takes over, if that is due.
    pub(super) fn wake(&mut self, now: Time, out: &mut Output) {
        let due = self.alarm().is_some_and(|due| now >= due);
        match &self.role {
            RoleState::Primary(_) if due => self.send_heartbeat(now, out),
            // A node that shuts down does not take over. Without a new timeout, it would be woken again at
            // once, for ever.
            RoleState::Backup { .. } if due && self.stopping => self.restart_timeout(now),
            RoleState::Backup { .. } if due => self.take_over(now, out),
            _ => {}
        }
    }
}
