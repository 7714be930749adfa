//! The client programs of one node that no client uses at the moment.
//!
//! A client ends with its first unknown outcome, but its program may take seconds to start. So programs
//! belong to the node, and the next client takes one over.
//!
//! While a node does not answer, each timeout asks for a further program. Starting them all would overload
//! the machine, which causes more timeouts. So once a node has a program for every client of the run, further
//! ones start one by one, with pauses.

use super::process::{Program, State};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::{Future, pending};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

/// A start that takes no longer than this is followed by no pause. Unsent operations find no bugs.
const CHEAP_START: Duration = Duration::from_millis(100);
/// The pause after a start is this many times the time by which the start exceeded `CHEAP_START`.
const PAUSE_FACTOR: u32 = 3;
/// The longest such pause. A start that takes long has probably waited for its node.
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// The client programs of one node that are starting, idle, or busy with an operation that has timed out.
#[derive(Default)]
pub struct Pool {
    programs: Mutex<Programs>,
    changed: Notify,
    /// Counts the programs of the node by its reference count. Each program holds a clone, also while it
    /// starts and while a client uses it.
    census: Arc<()>,
}

#[derive(Default)]
struct Programs {
    idle: Vec<Program>,
    /// The number of programs that are starting.
    starting: usize,
    /// The tasks that wait for late responses, the oldest first.
    late: VecDeque<AbortHandle>,
    /// The number of clients that wait for a program.
    waiting: usize,
    /// The number of clients that the node is meant to have.
    clients: usize,
    /// The end of the pause after the last start.
    paused_until: Option<Instant>,
    /// Why the last start has failed, until a client has reported it.
    error: Option<io::Error>,
    /// Whether the run has ended.
    is_closed: bool,
}

/// Changes the pool when it is dropped, also with a future that is cancelled.
struct OnDrop {
    pool: Arc<Pool>,
    change: fn(&mut Programs),
}

impl Drop for OnDrop {
    fn drop(&mut self) {
        (self.change)(&mut self.pool.programs.lock());
        self.pool.changed.notify_waiters();
    }
}

impl Pool {
    /// Creates an empty pool. Its programs end with the current runtime.
    pub fn open() -> Arc<Pool> {
        let pool = Arc::<Pool>::default();
        let close = OnDrop {
            pool: Arc::clone(&pool),
            change: |programs| {
                programs.is_closed = true;
                programs.idle.clear();
            },
        };
        tokio::spawn(async move {
            // This task never finishes. The runtime drops it at shutdown, which closes the pool.
            let _close = close;
            pending::<()>().await;
        });
        pool
    }

    /// Returns whether the runtime of the pool has ended.
    pub fn is_closed(&self) -> bool {
        self.programs.lock().is_closed
    }

    /// Returns what a new program of the node must hold as long as it exists, so that it is counted.
    pub fn enrol(&self) -> Arc<()> {
        Arc::clone(&self.census)
    }

    /// Starts a program in the background, which goes on if no client waits for it any more.
    fn start(self: &Arc<Self>, start: impl Future<Output = io::Result<Program>> + Send + 'static) {
        let pool = Arc::clone(self);
        tokio::spawn(async move {
            let begin = Instant::now();
            let started = start.await;
            let mut programs = pool.programs.lock();
            programs.starting -= 1;
            let pause = begin.elapsed().saturating_sub(CHEAP_START) * PAUSE_FACTOR;
            programs.paused_until = Some(Instant::now() + pause.min(MAX_PAUSE));
            match started {
                Ok(program) => programs.idle.push(program),
                Err(error) if programs.waiting > 0 => programs.error = Some(error),
                Err(_) => programs.error = None,
            }
            pool.changed.notify_waiters();
        });
    }

    /// Begins to start programs until there is one for each of this many clients.
    pub fn fill<F>(self: &Arc<Self>, clients: usize, start: impl Fn() -> F)
    where
        F: Future<Output = io::Result<Program>> + Send + 'static,
    {
        let mut programs = self.programs.lock();
        let missing = clients.saturating_sub(programs.idle.len() + programs.starting);
        programs.clients = clients;
        programs.starting += missing;
        drop(programs);
        for _ in 0..missing {
            self.start(start());
        }
    }

    /// Waits until no program is starting.
    pub async fn wait_for_starts(&self) {
        loop {
            let changed = self.changed.notified();
            if self.programs.lock().starting == 0 {
                return;
            }
            changed.await;
        }
    }

    /// Takes the first program that is or becomes idle. Starts one unless enough are starting. `all_clients`
    /// is the number of clients of the run.
    ///
    /// # Errors
    /// If a program does not start.
    pub async fn take<F>(self: &Arc<Self>, all_clients: usize, start: impl Fn() -> F) -> io::Result<Program>
    where
        F: Future<Output = io::Result<Program>> + Send + 'static,
    {
        self.programs.lock().waiting += 1;
        let _waiting = OnDrop { pool: Arc::clone(self), change: |programs| programs.waiting -= 1 };
        loop {
            let changed = self.changed.notified();
            let (is_needed, pause) = {
                let mut programs = self.programs.lock();
                if let Some(program) = programs.idle.pop() {
                    programs.error = None;
                    return Ok(program);
                }
                if let Some(error) = programs.error.take() {
                    return Err(error);
                }

                // The pool itself holds one reference, so this is true once the node has a program for every
                // client of the run. From then on, only one program starts at a time, and none during a
                // pause.
                let has_enough = Arc::strong_count(&self.census) > all_clients;
                let pause = programs.paused_until.filter(|end| has_enough && *end > Instant::now());
                let max_starts = if has_enough { usize::from(pause.is_none()) } else { programs.waiting };
                let is_needed = programs.starting < max_starts;
                if is_needed {
                    programs.starting += 1;
                }
                (is_needed, pause)
            };
            if is_needed {
                self.start(start());
            }

            match pause {
                Some(end) => {
                    let _changed_or_over = timeout_at(end, changed).await;
                }
                None => changed.await,
            }
        }
    }

    /// Takes back the program of a client that has ended. A busy program becomes idle when its late response
    /// arrives. If more programs are busy than the node has clients, the oldest is killed.
    pub fn put(self: &Arc<Self>, mut program: Program) {
        match (program.state_for_others(), Handle::try_current()) {
            (State::Idle, _) => {
                let mut programs = self.programs.lock();
                if !programs.is_closed {
                    programs.idle.push(program);
                }
                self.changed.notify_waiters();
            }
            (State::Busy, Ok(runtime)) => {
                let pool = Arc::clone(self);
                let late = runtime.spawn(async move {
                    // The history already has the outcome.
                    let _late = program.response().await;
                    pool.put(program);
                });
                let mut programs = self.programs.lock();
                programs.late.retain(|task| !task.is_finished());
                programs.late.push_back(late.abort_handle());
                if programs.late.len() > programs.clients.max(1)
                    && let Some(oldest) = programs.late.pop_front()
                {
                    oldest.abort();
                }
            }
            _ => {}
        }
    }
}
