//! Delays single threads of the nodes at random moments, so that other threads overtake them.
//!
//! On its own, a thread is rarely interrupted between two instructions that must not be separated. Here each
//! thread is interrupted after a random time of execution, and stands still while the others go on.
//!
//! Each thread of a node has an [`ExecutionTimer`], which counts its CPU time. A loop polls these timers,
//! picks one thread whose timer has expired, and stops it for a random time. After a pause in which all
//! threads run, it restarts the expired timers.

use crate::cluster_state::ClusterState;
use crate::node::Node;
use cluster::HarnessError;
use history::Rng;
use linux::preemption::{ExecutionTimer, hold};
use linux::process::{self, Process};
use linux::scheduling;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

/// The average time that a thread executes between two delays.
const EXECUTION: Duration = Duration::from_micros(20);
/// The shortest delay.
const SHORTEST_DELAY: Duration = Duration::from_micros(100);
/// The longest delay. All orders of magnitude between the two are equally likely.
const LONGEST_DELAY: Duration = Duration::from_millis(50);
/// How often new threads are looked for.
const SEARCH_INTERVAL: Duration = Duration::from_millis(200);

/// Delays threads until its time is over or it is dropped.
#[derive(Debug)]
pub struct ThreadDelays {
    stop: Arc<AtomicBool>,
    /// The source of all later delays, until the thread takes it.
    next_rng: Arc<Mutex<Option<Rng>>>,
    thread: Option<JoinHandle<()>>,
}

impl ThreadDelays {
    /// Begins to delay threads of the nodes, at moments that follow from `rng`. Ends after `time`.
    ///
    /// # Errors
    /// If the kernel does not permit it.
    pub fn start(cluster: &ClusterState, rng: Rng, time: Duration) -> Result<ThreadDelays, HarnessError> {
        ExecutionTimer::new(0).map_err(start_error)?;
        let stop = Arc::new(AtomicBool::new(false));
        let next_rng = Arc::default();
        let delays = DelayLoop {
            starts_other_programs: cluster.system.starts_other_programs(),
            nodes: cluster.nodes.values().cloned().collect(),
            rng,
            next_rng: Arc::clone(&next_rng),
            end: Instant::now() + time,
            stop: Arc::clone(&stop),
            threads: BTreeMap::new(),
            next_search: Instant::now(),
        };
        let thread = thread::Builder::new().name("thread delays".to_owned()).spawn(move || delays.run());
        Ok(ThreadDelays { stop, next_rng, thread: Some(thread.map_err(start_error)?) })
    }

    /// Lets all later delays follow from `rng`.
    pub fn reseed(&self, rng: Rng) {
        *self.next_rng.lock() = Some(rng);
    }
}

fn start_error(error: io::Error) -> HarnessError {
    HarnessError::new("delay threads of the nodes", error)
        .advise("Only root may do so, unless kernel.perf_event_paranoid is 2 or less (sysctl).")
}

impl Drop for ThreadDelays {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // It delays no thread any more, even if it panicked.
            let _panicked = thread.join();
        }
    }
}

struct DelayLoop {
    nodes: Vec<Arc<Node>>,
    /// Whether the nodes run other programs than this one.
    starts_other_programs: bool,
    rng: Rng,
    next_rng: Arc<Mutex<Option<Rng>>>,
    end: Instant,
    stop: Arc<AtomicBool>,
    threads: BTreeMap<u32, TimedThread>,
    next_search: Instant,
}

/// A thread of a node.
struct TimedThread {
    process: Process,
    /// Runs until the thread is delayed.
    timer: ExecutionTimer,
}

impl DelayLoop {
    fn run(mut self) {
        while !self.is_over() {
            // A failed `hold` may leave a thread traced until its tracer ends, so each error ends the tracer.
            let _panicked = thread::scope(|scope| scope.spawn(|| self.delay_until_error()).join());
        }
    }

    fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed) || Instant::now() >= self.end
    }

    fn delay_until_error(&mut self) {
        // Run at the highest priority, or a thread could finish its work before it is stopped. Only root may
        // raise the priority.
        let _refused = scheduling::set_nice(0, scheduling::HIGHEST);
        while !self.is_over() {
            if Instant::now() >= self.next_search {
                self.time_new_threads();
                self.next_search = Instant::now() + SEARCH_INTERVAL;
            }
            if let Some(rng) = self.next_rng.lock().take() {
                self.rng = rng;
            }
            let wait = self.next_search.min(self.end).saturating_duration_since(Instant::now());
            let interrupted = self.wait_for_timers(wait);
            let Some(id) = self.rng.pick(&interrupted).copied() else { continue };
            let (delay, pause) = self.delay_and_pause();
            let held = hold(self.threads[&id].process, id, delay);
            sleep(pause);
            // Timers that have expired in the meantime are stale, since their threads have moved on. Restart
            // them without a delay.
            let late = self.wait_for_timers(Duration::ZERO);
            for id in interrupted.into_iter().chain(late) {
                self.restart_timer(id);
            }
            if held.is_err() {
                return;
            }
        }
    }

    /// Returns how long to delay a thread, and how long to let all of them go on afterwards.
    fn delay_and_pause(&mut self) -> (Duration, Duration) {
        let factor = LONGEST_DELAY.as_secs_f64() / SHORTEST_DELAY.as_secs_f64();
        let delay = SHORTEST_DELAY.mul_f64(factor.powf(self.rng.fraction()));
        (delay, self.rng.span(Duration::ZERO, delay * 2))
    }

    /// Starts the timers of threads that have none.
    fn time_new_threads(&mut self) {
        let mut processes: Vec<Process> = self.nodes.iter().flat_map(processes_of).collect();
        processes.retain(|process| !self.is_harness(*process));
        for process in processes {
            let threads = fs::read_dir(format!("/proc/{}/task", process.pid)).into_iter().flatten().flatten();
            for id in threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok()) {
                let is_known = self.threads.get(&id).is_some_and(|known| known.process == process);
                // It may have ended meanwhile.
                if !is_known && let Ok(timer) = ExecutionTimer::new(id) {
                    self.threads.insert(id, TimedThread { process, timer });
                    self.restart_timer(id);
                }
            }
        }
    }

    /// Returns whether a process only starts and observes the programs of a node.
    fn is_harness(&self, process: Process) -> bool {
        self.starts_other_programs && program_of(&process.pid.to_string()) == program_of("self")
    }

    fn restart_timer(&mut self, id: u32) {
        let time = self.rng.exponential(EXECUTION);
        if self.threads.get(&id).is_some_and(|thread| thread.timer.start(time).is_err()) {
            self.threads.remove(&id);
        }
    }

    /// Waits until a timer ends, and returns the ids of all threads whose timers have ended.
    fn wait_for_timers(&mut self, limit: Duration) -> Vec<u32> {
        let readable = PollFlags::POLLIN;
        let mut timers: Vec<PollFd<'_>> =
            self.threads.values().map(|thread| PollFd::new(thread.timer.as_fd(), readable)).collect();
        let milliseconds = u16::try_from(limit.as_micros().div_ceil(1000)).unwrap_or(u16::MAX);
        if poll(&mut timers, PollTimeout::from(milliseconds)).is_err() {
            return Vec::new();
        }
        let results: Vec<PollFlags> = timers.iter().filter_map(PollFd::revents).collect();
        let results: Vec<(u32, PollFlags)> = self.threads.keys().copied().zip(results).collect();

        let mut interrupted = Vec::new();
        for (id, result) in results {
            if result.contains(readable) {
                interrupted.push(id);
            } else if !result.is_empty() {
                // The thread has exited.
                self.threads.remove(&id);
            }
        }
        interrupted
    }
}

/// Returns the device and the inode of the program of a process, which is given by its directory in `/proc`.
fn program_of(process: &str) -> Option<(u64, u64)> {
    let file = fs::metadata(format!("/proc/{process}/exe")).ok()?;
    Some((file.dev(), file.ino()))
}

/// Returns the process of a node, unless it has been reaped.
fn pid_of(node: &Node) -> Option<Pid> {
    node.state(|state| state.process.as_ref().map(|process| process.pid))
}

/// Returns the processes of a node.
fn processes_of(node: &Arc<Node>) -> Vec<Process> {
    let Some(first) = pid_of(node) else { return Vec::new() };
    let found = process::tree(first.as_raw().cast_unsigned());
    // If it was not reaped until now, its PID was not reused.
    if pid_of(node) == Some(first) { found } else { Vec::new() }
}
