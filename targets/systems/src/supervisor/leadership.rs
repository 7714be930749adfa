//! Probes whether the node is the leader, and what its numbers are.
//!
//! The probe runs in a background thread, either at a fixed interval or on demand. On demand, a status
//! request starts a probe and waits briefly for it. If the probe takes longer, the previous result is used.

use crate::status::{Probes, Reading};
use crate::variables::Variables;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::mpsc::{self, Sender, SyncSender};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

/// For how long a result on demand is used again. A scenario must notice a new leader within milliseconds.
const RESULT_LIFETIME: Duration = Duration::from_millis(4);
/// The same for a probe that is a command, because each start of a program costs much CPU time.
const COMMAND_RESULT_LIFETIME: Duration = Duration::from_millis(100);
/// How long a request of the status waits for a new result.
const RESULT_TIMEOUT: Duration = Duration::from_millis(50);

/// The latest result of the probe, which runs in its own thread: a node that hangs must still have a status.
pub struct Leadership {
    result: Arc<Mutex<Reading>>,
    /// Starts a probe, unless one is running. The thread drops the received sender when the probe has ended.
    demand: Option<SyncSender<Sender<()>>>,
    /// When the last probe on demand was started.
    demanded: Instant,
    result_lifetime: Duration,
}

impl Leadership {
    /// Probes once now, and then at every `interval`. Without an interval, later probes run on demand.
    pub fn watch(probes: Probes, variables: Variables, interval: Option<Duration>) -> Leadership {
        let result_lifetime =
            if probes.commands().is_empty() { RESULT_LIFETIME } else { COMMAND_RESULT_LIFETIME };
        let result = Arc::new(Mutex::default());
        let (demand, demands) = mpsc::sync_channel(0);
        let latest = Arc::clone(&result);
        let read = probes.reader(variables);
        let check = move || {
            let checked = read();
            *latest.lock() = checked;
        };
        check();

        thread::spawn(move || match interval {
            None => {
                for _done in demands.iter() {
                    check();
                }
            }
            Some(interval) => loop {
                sleep(interval);
                check();
            },
        });
        let demand = if interval.is_none() { Some(demand) } else { None };
        Leadership { result, demand, demanded: Instant::now(), result_lifetime }
    }

    /// Returns the result of the probes.
    pub fn result(&mut self) -> Reading {
        if let Some(demand) = &self.demand
            && self.demanded.elapsed() >= self.result_lifetime
        {
            let (done, end) = mpsc::channel();
            if demand.try_send(done).is_ok() {
                self.demanded = Instant::now();
                let _ended_or_late = end.recv_timeout(RESULT_TIMEOUT);
            }
        }
        self.result.lock().clone()
    }
}
