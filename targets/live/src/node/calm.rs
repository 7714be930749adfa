//! How long nothing has happened to a cluster. In the simulator, a request of a status costs as much as
//! several operations, so a calm cluster gets fewer.

use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// Leaders change within seconds of a fault, so there is no pause during this time.
const UNREST: Duration = Duration::from_secs(3);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

#[derive(Clone)]
pub struct Calm(watch::Sender<Instant>);

impl Calm {
    pub fn begin() -> Calm {
        Calm(watch::Sender::new(Instant::now()))
    }

    /// Records a fault, a repair, or a change of a status.
    pub fn end(&self) {
        self.0.send_replace(Instant::now());
    }

    /// Waits for a part of the time that it has lasted, or until it ends.
    pub async fn pause(&self) {
        let mut begun = self.0.subscribe();
        let pause = begun.borrow().elapsed().saturating_sub(UNREST) / 3;
        let _ended_or_over = timeout(pause.min(LONGEST_PAUSE), begun.changed()).await;
    }
}
