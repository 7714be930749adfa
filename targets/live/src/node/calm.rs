//! Tracks the *calm period* of a cluster: the time since the last fault, repair, or change of leadership. In
//! the simulator, a status request costs as much as several operations. So the longer a cluster is calm, the
//! longer the pauses between these requests become.

use cluster::Attention;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// The first part of a calm period, in which there is no extra pause, because leaders change within seconds
/// of a fault.
const UNREST: Duration = Duration::from_secs(3);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

/// The shortest time between two requests of a status while the leaders are watched closely.
pub const CLOSE_INTERVAL: Duration = Duration::from_millis(5);
/// The interval grows to the time watched so far, divided by this. So the number of requests during an
/// election hardly depends on the timeouts of the system.
const REQUESTS_PER_WATCH: u32 = 30;
/// How many times as long both are if the moment of a change does not matter.
const LOOSENESS: u32 = 6;
/// The most intervals that pass without a request while a node sends nothing. A node that begins to lead or
/// catches up tells the others, and during most of an election, none has anything to tell.
const SILENT_INTERVALS: u32 = 16;

#[derive(Clone)]
pub struct Calm {
    began: watch::Sender<Instant>,
    /// Since when the leaders are watched, and how loosely; `None` if they are not.
    watched_since: watch::Sender<Option<(Instant, u32)>>,
}

impl Calm {
    pub fn begin() -> Calm {
        Calm { began: watch::Sender::new(Instant::now()), watched_since: watch::Sender::new(None) }
    }

    /// Ends the current calm period and begins a new one, after a fault, a repair, or a change of a status.
    pub fn end(&self) {
        self.began.send_replace(Instant::now());
    }

    /// Sets how soon a change of a status must be noticed.
    pub fn watch(&self, attention: Attention) {
        self.watched_since.send_replace(match attention {
            Attention::Usual => None,
            Attention::Soon => Some((Instant::now(), LOOSENESS)),
            Attention::AtOnce => Some((Instant::now(), 1)),
        });
        self.end();
    }

    pub fn is_watched(&self) -> bool {
        self.watched_since.borrow().is_some()
    }

    /// Waits for the usual time between two requests of a status, or less if it is watched closely.
    /// `is_silent` tells whether the node is known to have sent nothing since the last request.
    pub async fn await_interval(&self, usual: Duration, is_silent: impl Fn() -> bool) {
        let end = Instant::now() + usual;
        let mut watched_since = self.watched_since.subscribe();
        for _ in 0..SILENT_INTERVALS {
            let interval = match *watched_since.borrow() {
                Some((since, looseness)) => {
                    (since.elapsed() / REQUESTS_PER_WATCH).max(CLOSE_INTERVAL) * looseness
                }
                None => usual,
            };
            let next = end.min(Instant::now() + interval);
            let watch_begins =
                async { while watched_since.changed().await.is_ok() && watched_since.borrow().is_none() {} };
            if timeout_at(next, watch_begins).await.is_ok()
                || next == end
                || self.is_watched() && !is_silent()
            {
                return;
            }
        }
    }

    /// Waits for a third of the time by which the calm period exceeds [`UNREST`], but at most for
    /// [`LONGEST_PAUSE`]. Returns early if the calm period ends.
    pub async fn pause(&self) {
        if self.is_watched() {
            return;
        }
        let mut began = self.began.subscribe();
        let pause = began.borrow().elapsed().saturating_sub(UNREST) / 3;
        let _ended_or_over = timeout(pause.min(LONGEST_PAUSE), began.changed()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn a_watched_node_is_asked_as_soon_as_it_has_sent_something_and_at_last_in_any_case() {
        for (sends_at, expected) in [(1, 1), (3, 3), (u32::MAX, SILENT_INTERVALS)] {
            let calm = Calm::begin();
            calm.watch(Attention::AtOnce);
            let looks = Cell::new(0);
            calm.await_interval(Duration::from_hours(1), || looks.replace(looks.get() + 1) + 1 < sends_at)
                .await;
            assert_eq!(looks.get(), expected);
        }
    }
}
