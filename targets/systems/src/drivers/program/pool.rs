//! The client programs of one node that no client uses at the moment.
//!
//! A client ends with its first unknown outcome, but its program may take seconds to start. So programs belong to the node, and
//! the next client takes one over.

use super::process::{Program, State};
use std::collections::VecDeque;
use std::future::{Future, pending};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// The client programs of one node that are starting, idle, or busy with an operation that has timed out.
#[derive(Default)]
pub struct Pool {
    programs: Mutex<Programs>,
    changed: Notify,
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
    /// Why the last start has failed, until a client has reported it.
    error: Option<io::Error>,
    /// Whether the run has ended.
    is_closed: bool,
}

/// Changes the pool when it is dropped, also with a future that is cancelled.
struct OnDrop(Arc<Pool>, fn(&mut Programs));

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.1(&mut self.0.lock());
        self.0.changed.notify_waiters();
    }
}

impl Pool {
    /// Creates an empty pool. Its programs end with the current runtime.
    pub fn open() -> Arc<Pool> {
        let pool = Arc::<Pool>::default();
        let close = OnDrop(Arc::clone(&pool), |programs| {
            programs.is_closed = true;
            programs.idle.clear();
        });
        tokio::spawn(async move {
            let _close = close;
            pending::<()>().await;
        });
        pool
    }

    fn lock(&self) -> MutexGuard<'_, Programs> {
        self.programs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the runtime of the pool has ended.
    pub fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Starts a program in the background, which goes on if no client waits for it any more.
    fn start(self: &Arc<Self>, start: impl Future<Output = io::Result<Program>> + Send + 'static) {
        let pool = Arc::clone(self);
        tokio::spawn(async move {
            let started = start.await;
            let mut programs = pool.lock();
            programs.starting -= 1;
            match started {
                Ok(program) => programs.idle.push(program),
                Err(error) => programs.error = Some(error).filter(|_| programs.waiting > 0),
            }
            pool.changed.notify_waiters();
        });
    }

    /// Begins to start programs until there is one for each of this many clients.
    pub fn fill<F>(self: &Arc<Self>, clients: usize, start: impl Fn() -> F)
    where
        F: Future<Output = io::Result<Program>> + Send + 'static,
    {
        let mut programs = self.lock();
        let missing = clients.saturating_sub(programs.idle.len() + programs.starting);
        programs.clients = clients;
        programs.starting += missing;
        drop(programs);
        (0..missing).for_each(|_| self.start(start()));
    }

    /// Waits until no program is starting.
    pub async fn wait_for_starts(&self) {
        loop {
            let changed = self.changed.notified();
            if self.lock().starting == 0 {
                return;
            }
            changed.await;
        }
    }

    /// Takes the first program that is or becomes idle. Starts one unless enough are starting.
    ///
    /// # Errors
    /// If a program does not start.
    pub async fn take<F>(self: &Arc<Self>, start: impl Fn() -> F) -> io::Result<Program>
    where
        F: Future<Output = io::Result<Program>> + Send + 'static,
    {
        self.lock().waiting += 1;
        let _waiting = OnDrop(Arc::clone(self), |programs| programs.waiting -= 1);
        loop {
            let changed = self.changed.notified();
            let is_needed = {
                let mut programs = self.lock();
                if let Some(program) = programs.idle.pop() {
                    programs.error = None;
                    return Ok(program);
                }
                if let Some(error) = programs.error.take() {
                    return Err(error);
                }
                let is_needed = programs.starting < programs.waiting;
                programs.starting += usize::from(is_needed);
                is_needed
            };
            if is_needed {
                self.start(start());
            }
            changed.await;
        }
    }

    /// Takes back the program of a client that has ended. Of those that are still busy, as many are kept as the node has clients.
    pub fn put(self: &Arc<Self>, mut program: Program) {
        match (program.state_for_others(), Handle::try_current()) {
            (State::Idle, _) => {
                let mut programs = self.lock();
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
                let mut programs = self.lock();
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
