//! Tracks the *calm period* of a cluster: the time since the last fault, repair, or change of leadership. In
//! the simulator, a status request costs as much as several operations. So the longer a cluster is calm, the
//! longer the pauses between these requests become.

use cluster::Attention;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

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

    /// Waits for the usual time between two requests of a status, or less if it is watched closely.
    pub async fn await_interval(&self, usual: Duration) {
        let mut watched_since = self.watched_since.subscribe();
        let interval = match *watched_since.borrow() {
            Some((since, looseness)) => {
                ((since.elapsed() / REQUESTS_PER_WATCH).max(CLOSE_INTERVAL) * looseness).min(usual)
            }
            None => usual,
        };
        let watch_begins =
            async { while watched_since.changed().await.is_ok() && watched_since.borrow().is_none() {} };
        let _watched_or_over = timeout(interval, watch_begins).await;
    }

    /// Waits for a third of the time by which the calm period exceeds [`UNREST`], but at most for
    /// [`LONGEST_PAUSE`]. Returns early if the calm period ends.
    pub async fn pause(&self) {
        if self.watched_since.borrow().is_some() {
            return;
        }
        let mut began = self.began.subscribe();
        let pause = began.borrow().elapsed().saturating_sub(UNREST) / 3;
        let _ended_or_over = timeout(pause.min(LONGEST_PAUSE), began.changed()).await;
    }
}
