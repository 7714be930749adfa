//! Nodes in virtual time.
//!
//! Each node is a machine with its own clock, and its process runs in a sandbox. Only one sandbox runs at a
//! time: `advance` picks the machine that is due first, sets the time, and runs the process until it waits or
//! exits. Input and signals make a machine due at once.

use super::{Activity, Processes};
use crate::EPOCH_NS;
use history::{NodeId, Rng, Time};
use linux::virtual_time::{Clocks, Disks, Output, Program, RESOLUTION, Sandbox, State, Supervisor};
use sim::{Clock, TRUE_RATE};
use std::collections::BTreeSet;
use std::time::Duration;

/// What the monotonic clocks show at the beginning.
const UPTIME: Time = Time::from_secs(1_000);
/// The longest time before a process begins. Otherwise the timers of all nodes would expire together.
const LONGEST_START: Duration = Duration::from_millis(5);

pub struct SimulatedProcesses {
    now: Time,
    machines: Vec<Machine>,
    /// The disks of the nodes, if they can lose data.
    disks: Option<Disks>,
    rng: Rng,
    /// The first reason why a replay of this run may differ, with the node that it concerns.
    inexact: Option<(Option<NodeId>, String)>,
    differences: BTreeSet<String>,
    supervisor: Supervisor,
}

struct Machine {
    sandbox: Option<Sandbox>,
    /// How often a process was started on it.
    starts: u32,
    /// When the sandbox may first run.
    earliest: Time,
    /// When the sandbox runs next, unless it gets input.
    due: Time,
    is_paused: bool,
    clock: Clock,
    /// What the time of day is ahead of the true one because of jumps, in nanoseconds.
    jumped: i64,
}

impl Machine {
    fn new() -> Machine {
        Machine {
            sandbox: None,
            starts: 0,
            earliest: Time::ZERO,
            due: Time::NEVER,
            is_paused: false,
            clock: Clock::new(UPTIME, TRUE_RATE),
            jumped: 0,
        }
    }

    fn can_run(&self) -> bool {
        self.sandbox.is_some() && !self.is_paused
    }
}

/// Rounds a time up to the resolution of virtual time.
fn on_grid(time: Time) -> Time {
    Time(time.0.checked_next_multiple_of(RESOLUTION).unwrap_or(u64::MAX))
}

impl SimulatedProcesses {
    pub fn new(nodes: u16, disks: Option<Disks>, rng: Rng) -> Result<SimulatedProcesses, String> {
        Ok(SimulatedProcesses {
            now: Time::ZERO,
            machines: (0..nodes).map(|_| Machine::new()).collect(),
            disks,
            rng,
            inexact: None,
            differences: BTreeSet::new(),
            supervisor: Supervisor::new()?,
        })
    }

    /// Returns the machine of a node, and makes it due now, so that its process notices what the caller
    /// changes.
    fn wake(&mut self, node: NodeId) -> &mut Machine {
        let machine = &mut self.machines[usize::from(node.0 - 1)];
        machine.due = machine.due.min(on_grid(self.now).max(machine.earliest));
        machine
    }

    fn with_sandbox(&mut self, node: NodeId, act: impl FnOnce(&mut Sandbox)) {
        if let Some(sandbox) = &mut self.wake(node).sandbox {
            act(sandbox);
        }
    }
}

impl Processes for SimulatedProcesses {
    fn now(&self) -> Time {
        self.now
    }

    fn start(&mut self, node: NodeId, program: &Program) -> Result<(), String> {
        let machine = &mut self.machines[usize::from(node.0 - 1)];
        let mut rng = self.rng.split(&format!("{} {}", node.0, machine.starts));
        // Programs make ids from their process id, so it differs between nodes and changes with a restart.
        let pid = 300 * u32::from(node.0) + 7 * machine.starts % 200;
        let program = Program { pid, ..program.clone() };
        machine.sandbox = Some(match &self.disks {
            Some(disks) => disks.spawn(&mut self.supervisor, node.0, &program, &rng)?,
            None => self.supervisor.spawn(&program, &rng)?,
        });
        machine.earliest = on_grid(self.now + rng.span(Duration::ZERO, LONGEST_START));
        machine.due = machine.earliest;
        machine.starts += 1;
        machine.is_paused = false;
        if self.inexact.is_none()
            && let Some(why) = self.supervisor.inexact()
        {
            self.inexact = Some((None, why));
        }
        Ok(())
    }

    fn write(&mut self, node: NodeId, bytes: &[u8]) {
        self.with_sandbox(node, |sandbox| sandbox.write(bytes));
    }

    fn close_input(&mut self, node: NodeId) {
        self.with_sandbox(node, Sandbox::close_input);
    }

    fn kill(&mut self, node: NodeId) {
        self.wake(node).sandbox = None;
    }

    fn terminate(&mut self, node: NodeId) {
        self.with_sandbox(node, |sandbox| sandbox.signal(libc::SIGTERM));
    }

    fn set_paused(&mut self, node: NodeId, is_paused: bool) -> bool {
        self.wake(node).is_paused = is_paused;
        true
    }

    fn skew(&mut self, node: NodeId, change: Option<(i64, u32)>) {
        let now = self.now;
        let machine = self.wake(node);
        let (jump_ms, rate) = change.unwrap_or((0, TRUE_RATE));
        // As on a real machine, the monotonic clock never goes back.
        machine.clock.skew(now, 0, rate);
        let ahead = (machine.clock.read(now).0 - UPTIME.0).wrapping_sub(now.0) as i64;
        // A repair cancels the jumps, and also what the clock has gained or lost by its wrong rate.
        machine.jumped = if change.is_some() {
            machine.jumped.saturating_add(jump_ms.saturating_mul(1_000_000))
        } else {
            -ahead
        };
    }

    fn reseed(&mut self, rng: &Rng) {
        self.rng = rng.split("processes");
        for sandbox in self.machines.iter_mut().filter_map(|machine| machine.sandbox.as_mut()) {
            sandbox.reseed(&self.rng);
        }
    }

    fn advance(&mut self, until: Time) -> Result<Option<Activity>, (NodeId, String)> {
        loop {
            let running = self.machines.iter_mut().zip(1..).filter(|(machine, _)| machine.can_run());
            let (machine, number) = match running.min_by_key(|(machine, _)| machine.due) {
                Some((machine, number)) if machine.due <= until => (machine, number),
                _ => {
                    self.now = self.now.max(until);
                    return Ok(None);
                }
            };
            self.now = self.now.max(machine.due);
            if let Some(disks) = &self.disks {
                disks.set_time(self.now.0);
            }

            // No two real machines show the same nanosecond, and programs seed their random numbers with it.
            let wall_offset =
                (EPOCH_NS as u64 - UPTIME.0 + 97 * u64::from(number)).saturating_add_signed(machine.jumped);
            let clocks = Clocks { monotonic: machine.clock.read(self.now).0, wall_offset };
            let mut output = Output::default();
            let Some(sandbox) = &mut machine.sandbox else { continue };
            let state = sandbox.run(clocks, &mut output).map_err(|why| (NodeId(number), why))?;
            if self.inexact.is_none()
                && let Some(why) = sandbox.inexact()
            {
                self.inexact = Some((Some(NodeId(number)), why));
            }
            self.differences.append(&mut sandbox.take_differences());

            let exit = match state {
                State::Exited(status) => {
                    machine.sandbox = None;
                    Some(status)
                }
                State::Waiting(deadline) => {
                    let due = if deadline == u64::MAX {
                        Time::NEVER
                    } else {
                        machine.clock.time_of(Time(deadline))
                    };
                    machine.due = on_grid(due.max(Time(self.now.0 + 1)));
                    None
                }
            };
            if exit.is_some() || !output.data.is_empty() || !output.errors.is_empty() {
                return Ok(Some(Activity { node: NodeId(number), output, exit }));
            }
        }
    }

    fn differences(&self) -> Vec<String> {
        self.differences.iter().cloned().collect()
    }

    fn inexact(&self) -> Option<(Option<NodeId>, String)> {
        self.inexact.clone()
    }
}
