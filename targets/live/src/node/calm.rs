//! Tracks the *calm period* of a cluster: the time since the last fault, repair, or change of leadership. In
//! the simulator, a status request costs as much as several operations. So the longer a cluster is calm, the
//! longer the pauses between these requests become.

use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The first part of a calm period, in which there is no extra pause, because leaders change within seconds
/// of a fault.
const UNREST: Duration = Duration::from_secs(3);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

/// How often a status is requested while the leaders are watched closely.
pub const CLOSE_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub struct Calm {
    began: watch::Sender<Instant>,
    is_watched_closely: watch::Sender<bool>,
}

impl Calm {
    pub fn begin() -> Calm {
        Calm { began: watch::Sender::new(Instant::now()), is_watched_closely: watch::Sender::new(false) }
    }

    /// Ends the current calm period and begins a new one, after a fault, a repair, or a change of a status.
    pub fn end(&self) {
        self.began.send_replace(Instant::now());
    }

    /// Begins or ends a time in which a change of a status must be noticed at once.
    pub fn watch_closely(&self, closely: bool) {
        self.is_watched_closely.send_replace(closely);
        self.end();
    }

    /// Waits for the usual time between two requests of a status, or less if it is watched closely.
    pub async fn await_interval(&self, usual: Duration) {
        let mut is_watched_closely = self.is_watched_closely.subscribe();
        let interval = if *is_watched_closely.borrow() { CLOSE_INTERVAL } else { usual };
        let watch_begins =
            async { while is_watched_closely.changed().await.is_ok() && !*is_watched_closely.borrow() {} };
        let _watched_or_over = timeout(interval, watch_begins).await;
    }

    /// Waits for a third of the time by which the calm period exceeds [`UNREST`], but at most for
    /// [`LONGEST_PAUSE`]. Returns early if the calm period ends.
    pub async fn pause(&self) {
        if *self.is_watched_closely.borrow() {
            return;
        }
        let mut began = self.began.subscribe();
        let pause = began.borrow().elapsed().saturating_sub(UNREST) / 3;
        let _ended_or_over = timeout(pause.min(LONGEST_PAUSE), began.changed()).await;
    }
}
