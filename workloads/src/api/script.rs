//! Runs an `async` function as the generators of both phases.
//!
//! The function uses [`Clients`] to put calls into the shared [`State`], and awaits their completion. It
//! needs no runtime and no waker: each step of a generator updates the state, polls the function once, and
//! returns the next call that is due. The main and the final phase poll the same function.

use crate::{Context, Generator, GeneratorStep};
use history::{Call, Event, NodeId, Time};
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll, Waker};
use std::time::Duration;

/// What the function and its generators share.
#[derive(Default)]
pub struct State {
    pub now: Time,
    pub nodes: Vec<NodeId>,
    pub workers: u32,
    /// When the final phase has begun.
    pub finale: Option<Time>,
    /// How long the faults have waited for the system, in all.
    pub delay: Duration,
    /// Whether the function wants the main phase to end.
    pub ends_main: bool,
    /// The events that the function has not taken yet.
    pub events: Vec<Event>,
    due: VecDeque<DueCall>,
    /// The number of calls that have begun but not ended.
    open: usize,
    /// When the function's sleep ends.
    wake: Time,
}

/// A call that the function has scheduled.
struct DueCall {
    time: Time,
    node: NodeId,
    call: Call,
}

/// What the function uses to make calls and to sleep.
pub struct Clients {
    state: Arc<Mutex<State>>,
    /// The time that the rate allows for each call.
    interval: Duration,
    /// When the next call may begin.
    next: Time,
}

/// The running function; `None` after it has returned.
type Script = Option<Pin<Box<dyn Future<Output = ()> + Send>>>;

/// The generator of the main or of the final phase.
struct Phase {
    state: Arc<Mutex<State>>,
    script: Arc<Mutex<Script>>,
    is_final: bool,
}

/// Returns the generators of the main and of the final phase.
pub fn generators<F>(rate: Option<f64>, script: impl FnOnce(Clients) -> F) -> [Box<dyn Generator>; 2]
where
    F: Future<Output = ()> + Send + 'static,
{
    let interval = rate.and_then(|rate| Duration::try_from_secs_f64(1.0 / rate).ok()).unwrap_or_default();
    let state = Arc::<Mutex<State>>::default();
    let script: Script =
        Some(Box::pin(script(Clients { state: Arc::clone(&state), interval, next: Time::ZERO })));
    let script = Arc::new(Mutex::new(script));
    [false, true].map(|is_final| {
        Box::new(Phase { state: Arc::clone(&state), script: Arc::clone(&script), is_final }) as _
    })
}

impl Clients {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Makes calls, each `gap` after the one before, and waits until all have ended.
    pub async fn call(&mut self, calls: Vec<(NodeId, Call)>, gap: Duration) {
        let begin = self.state().now.max(self.next);
        self.next = begin + self.interval * calls.len() as u32;
        for (at, (node, call)) in (0..).zip(calls) {
            self.state().due.push_back(DueCall { time: begin + gap * at, node, call });
        }
        self.until(|state| state.due.is_empty() && state.open == 0).await;
    }

    /// Lets the next call begin at once, whatever the rate.
    pub fn hurry(&mut self) {
        self.next = Time::ZERO;
    }

    /// Lets no call begin before this time has passed.
    pub fn hold(&mut self, time: Duration) {
        let end = self.state().now + time;
        self.next = self.next.max(end);
    }

    pub async fn sleep(&self, time: Duration) {
        let end = self.state().now + time;
        self.state().wake = end;
        self.until(|state| state.now >= end).await;
    }

    async fn until(&self, holds: impl Fn(&State) -> bool) {
        poll_fn(|_| if holds(&self.state()) { Poll::Ready(()) } else { Poll::Pending }).await;
    }
}

impl Generator for Phase {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        let mut state = self.state.lock();
        state.now = context.now;
        state.workers = context.workers;
        state.nodes = context.nodes.to_vec();
        if self.is_final {
            state.finale.get_or_insert(context.now);
        }
        drop(state);

        let mut script = self.script.lock();
        if let Some(future) = script.as_mut()
            && future.as_mut().poll(&mut task::Context::from_waker(Waker::noop())).is_ready()
        {
            *script = None;
        }

        let mut state = self.state.lock();
        if script.is_none() || (state.ends_main && !self.is_final) {
            return GeneratorStep::Done;
        }
        // Prefer the workers with the lowest numbers, whose connections are already open.
        let process = context.free.iter().copied().min_by_key(|process| process.0 % context.workers);
        let (Some(process), Some(next)) = (process, state.due.front()) else {
            return GeneratorStep::Wait(if state.wake > context.now { state.wake } else { Time::NEVER });
        };
        if next.time > context.now {
            return GeneratorStep::Wait(next.time);
        }

        state.open += 1;
        match state.due.pop_front() {
            Some(DueCall { node, call, .. }) => GeneratorStep::Call { process, call, node: Some(node) },
            None => GeneratorStep::Done,
        }
    }

    fn postpone(&mut self, by: Duration) {
        self.state.lock().delay += by;
    }

    /// Both generators observe all events, so only one of them records them.
    fn observe(&mut self, event: &Event) {
        if !self.is_final {
            let mut state = self.state.lock();
            if matches!(event, Event::Complete { .. }) {
                state.open = state.open.saturating_sub(1);
            }
            state.events.push(event.clone());
        }
    }
}
