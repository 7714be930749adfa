//! Faults that hit single things until their repair, such as requests. One counts as installed when it has
//! certainly had its effect on one of them, and its repair names all that it has hit.
//!
//! Each such fault has a task that polls for its *hits*, the things that it has affected, and collects them
//! in [`Hits`]. The first certain hit is sent as the result of the fault. The repair drops the sender of a
//! channel, which tells the task to end the fault and to return its hits. A fault without a certain hit gets
//! its result only then: doubtful if it has a doubtful hit, and otherwise skipped.

use super::{Injector, PendingResult};
use history::{Evidence, Fault, FaultKind, Injection, fact};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// How often the hits of a fault are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How many hits of one repair are recorded as data, and how many of them its sentence names.
const MAX_FACTS: usize = 2_000;
const MAX_NAMED: usize = 5;

/// The faults that are in force, by kind.
#[derive(Default)]
pub struct LastingFaults(Mutex<BTreeMap<FaultKind, Vec<Lasting>>>);

struct Lasting {
    fault: Fault,
    /// What must be undone before the next fault begins. It is dropped at the repair.
    _guard: Box<dyn Send>,
    /// The task ends the rest of the fault when this is dropped.
    _alive: watch::Sender<()>,
    task: JoinHandle<Hits>,
}

/// What one fault has hit.
pub struct Hits {
    /// The certain and the doubtful hits.
    all: Vec<Evidence>,
    /// The reasons why things that the fault had selected were left alone.
    spared: Vec<Evidence>,
    /// Takes the result of the fault; `None` once the result was sent.
    result: Option<oneshot::Sender<Injection>>,
    /// Is closed when the fault is repaired.
    ended: watch::Receiver<()>,
}

impl Hits {
    /// Waits a moment, and returns whether the fault is to be repaired.
    pub async fn is_over(&mut self) -> bool {
        timeout(POLL_INTERVAL, self.ended.changed()).await.is_ok()
    }

    /// Records a hit that has had the promised effect.
    pub fn record(&mut self, hit: Evidence) {
        self.report(Injection::Installed(hit.clone()));
        self.all.push(hit);
    }

    /// Records a hit that may have had another effect.
    pub fn record_doubtful(&mut self, hit: Evidence) {
        self.all.push(hit);
    }

    /// Records why something that fits the fault was not hit.
    pub fn record_spared(&mut self, why: Evidence) {
        if self.spared.len() < MAX_NAMED {
            self.spared.push(why);
        }
    }

    /// Reports the result of the fault, unless it has one.
    fn report(&mut self, result: Injection) {
        if let Some(sender) = self.result.take() {
            let _unwanted = sender.send(result);
        }
    }

    /// Reports the result of a fault that was never certain to have had its effect.
    fn conclude(&mut self) {
        self.report(match (self.all.first(), self.spared.first()) {
            (Some(doubtful), _) => Injection::Doubtful(doubtful.to_string()),
            (None, Some(spared)) => Injection::Skipped(spared.to_string()),
            (None, None) => idle(),
        });
    }
}

fn idle() -> Injection {
    Injection::Skipped("nothing that it applies to was sent until its repair".to_owned())
}

/// Lets `follow` record the hits of a fault, and end the fault at its repair. The result is known at the
/// first certain hit, or at that repair, which drops `guard` at once.
pub fn begin<F>(
    injector: &Injector,
    fault: &Fault,
    guard: impl Send + 'static,
    follow: impl FnOnce(Hits) -> F,
) -> PendingResult
where
    F: Future<Output = Hits> + Send + 'static,
{
    let (alive, ended) = watch::channel(());
    let (report, result) = oneshot::channel();
    let task =
        tokio::spawn(follow(Hits { all: Vec::new(), spared: Vec::new(), result: Some(report), ended }));
    injector.lasting.0.lock().entry(fault.kind()).or_default().push(Lasting {
        fault: fault.clone(),
        _guard: Box::new(guard),
        _alive: alive,
        task,
    });

    Box::pin(async move { result.await.unwrap_or_else(|_| idle()) })
}

/// Ends the faults of a kind, and names what they have hit. `what` is the word for these things.
pub fn repair(injector: &Injector, kind: FaultKind, what: &'static str) -> PendingResult {
    end(injector.lasting.0.lock().remove(&kind).unwrap_or_default(), what)
}

/// Ends one fault, and leaves the others of its kind.
pub fn repair_alone(injector: &Injector, fault: &Fault, what: &'static str) -> PendingResult {
    let mut all = injector.lasting.0.lock();
    let of_kind = all.entry(fault.kind()).or_default();
    let mut repaired = Vec::new();
    if let Some(index) = of_kind.iter().rposition(|lasting| lasting.fault == *fault) {
        repaired.push(of_kind.remove(index));
    }
    end(repaired, what)
}

fn end(lasting: Vec<Lasting>, what: &'static str) -> PendingResult {
    // This drops the guards and the senders, which tells the tasks to end their faults.
    let tasks: Vec<_> = lasting.into_iter().map(|lasting| lasting.task).collect();

    Box::pin(async move {
        let mut hits = Vec::new();
        let mut spared = Vec::new();
        for task in tasks {
            let Ok(mut of_fault) = task.await else { continue };
            of_fault.conclude();
            hits.extend(of_fault.all);
            spared.extend(of_fault.spared);
        }

        // Requests that were only listed go last, so that the limits below cut them off before real failures.
        hits.sort_by_cached_key(|hit| hit.facts.iter().any(|fact| serde_json::json!(fact)["listed"] == true));
        let count = hits.len();
        let mut all = fact!("repaired", "{what} that were hit: {count}", count);
        for (index, hit) in hits.into_iter().take(MAX_FACTS).enumerate() {
            if index < MAX_NAMED {
                all = all.and("; ", hit);
            } else {
                all.facts.extend(hit.facts);
            }
        }
        for why in spared {
            all = all.and("; ", why);
        }
        Injection::Installed(all)
    })
}
