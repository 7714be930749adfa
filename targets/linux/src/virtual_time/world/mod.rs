//! Machines in one virtual time, with a network between them. Each runs one sandbox at a time.
//!
//! The first machine is the controller. Its program starts those of the others, and injects their faults, by
//! [`Request`]s.
//!
//! [`World::advance`] is a discrete-event loop. It moves the time to the earliest event, which is either an
//! event of the network or the deadline of a machine. It then delivers the packets, or runs that machine
//! until all its threads wait. Only one machine runs at a time. `now` is the *true* time, in nanoseconds
//! since the world began; the clocks of each machine are derived from it.

mod clocks;
mod first_start;
mod log_times;
mod rehearsal;

use super::calls::{Machine, Shared};
use super::containers;
use super::place_data::{AssertionTimes, Survey};
use super::places::{self, Places};
use super::profile::Profile;
use super::recorder::Recorder;
use super::recording::Recording;
use super::schedule::order::Delays;
use super::setups::cache::Cache;
use super::setups::record::Record;
use super::storage::OutsideFiles;
use super::trace::counter_mode::FaultingCounter;
use super::trace::instructions::SEARCHED;
use super::trace::launch::Interior;
use super::trace::node_view::Installation;
use super::trace::tracee::Tracee;
use super::trace::tracer::allow_all_descriptors;
use super::{NEVER, Sandbox, Supervisor};
use crate::disk::outside::OutsideFile;
use crate::virtual_time::layout::{Layout, PROGRAM, RUN};
use crate::virtual_time::requests::{Answer, CONTROLLER, Host, Request, address_of};
use crate::virtual_time::{Output, Program, RESOLUTION, State};
use crate::world_mark::VARIABLE;
use clocks::MachineClocks;
use history::Rng;
use log_times::LogTimes;
use rehearsal::PendingSetup;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::ops::Range;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The longest time before a program begins. Otherwise the timers of all nodes would expire together.
const LONGEST_START: u64 = 5_000_000;
/// How long a machine stands still at a crash point. The controller injects its fault in this time.
const HOLD: u64 = 20_000_000;
/// How many machines run in one call of [`World::advance`], at most.
const STEPS: usize = 256;
/// The real time after which it returns sooner, so that its caller can keep a deadline although programs
/// spin. That does not affect what happens in the world.
const MOMENT: Duration = Duration::from_millis(100);

/// A test in virtual time. All its processes are killed when this is dropped.
#[derive(Debug)]
pub struct World {
    hosts: BTreeMap<Host, HostState>,
    /// The machine with whose program the world ends: the controller, or the only node of a rehearsal.
    main: Host,
    pending_setup: Option<PendingSetup>,
    installations: BTreeMap<Host, RefCell<Installation>>,
    shared: Rc<RefCell<Shared>>,
    layout: Layout,
    now: u64,
    rng: Rng,
    /// How many programs were started so far, on all machines.
    starts: u32,
    /// Until when threads of nodes are delayed harshly.
    harsh_until: u64,
    /// The thread of the controller that waits for hits at places.
    awaiting_hits: Option<Tracee>,
    /// The thread of the controller that waits until the nodes stop at a step.
    awaiting_step: Option<Tracee>,
    inexact: Option<String>,
    /// The differences from Linux that programs have met, each with their machines.
    differences: BTreeMap<String, BTreeSet<String>>,
    log_times: LogTimes,
    supervisor: Supervisor,
}

/// A machine, which outlasts the programs on it.
#[derive(Debug, Default)]
struct HostState {
    name: String,
    sandbox: Option<Sandbox>,
    log: Option<File>,
    /// When the sandbox runs next unless something arrives, and when it may run at the earliest.
    due: u64,
    earliest: u64,
    is_paused: bool,
    is_off: bool,
    clocks: MachineClocks,
    /// How often it has lost its power.
    boots: u64,
    /// Whether the current program is the first one on this machine.
    is_first_program: bool,
    /// The setup for which that first program waits.
    setup: Option<Record>,
    /// The request that has started its program, and the number of that start in the world.
    start: Option<(Request, u32)>,
    /// How its last program has ended, and the thread of the controller that waits for that.
    exit: Option<i32>,
    waiter: Option<Tracee>,
}

impl HostState {
    fn next_run(&self) -> u64 {
        if self.sandbox.is_none() || self.is_paused || self.is_off {
            NEVER
        } else {
            self.due.max(self.earliest)
        }
    }
}

impl World {
    /// Starts the controller, which does nothing before [`World::advance`]. All random choices come from
    /// `rng`.
    ///
    /// # Errors
    /// If this machine does not allow it: why.
    pub fn start(mut layout: Layout, command: Vec<OsString>, rng: Rng) -> Result<World, String> {
        allow_all_descriptors();
        if layout.watch.is_some() {
            places::install_hooks(&mut layout)
                .map_err(|error| format!("cannot write the hook for Python: {error}"))?;
        }
        let mut world = World::new(layout, CONTROLLER, Supervisor::new()?, rng)?;
        if let Some(cache) = world.cache() {
            SEARCHED.lock().extend(cache.patches());
        }
        world.shared.borrow_mut().places = Places::new(world.layout.watch.clone());
        world.start_program(CONTROLLER, "controller".to_owned(), None, command, Vec::new())?;
        world.shared.borrow_mut().network.add_containers(&world.layout.containers);
        if let Some(failures) = world.layout.requests.clone() {
            let network = &mut world.shared.borrow_mut().network;
            network.witness = Some(Default::default());
            network.failures = failures;
        }
        world.shared.borrow_mut().first_start.calls_left =
            world.layout.watch.as_ref().map_or(0, |watch| watch.kill_at_first_start);
        world.start_bystanders()?;
        Ok(world)
    }

    /// Opens the file that this world shares with the others of its command, if there is one.
    fn cache(&self) -> Option<Cache> {
        Cache::open(self.layout.setups.as_deref()?).ok()
    }

    /// Starts the containers that the controller does not know.
    fn start_bystanders(&mut self) -> Result<(), String> {
        for (host, container) in self.layout.containers.machines.clone() {
            if !container.is_bystander {
                continue;
            }
            let directory = self.layout.run.join(&container.directory);
            let log = std::fs::create_dir_all(&directory)
                .and_then(|()| File::options().append(true).create(true).open(directory.join("output.log")));
            let log = log.map_err(|error| format!("cannot create the log of {}: {error}", container.name))?;

            if container.is_job {
                File::create(directory.join(containers::JOB)).map_err(|error| error.to_string())?;
            }
            let command = [PROGRAM, "supervise", ""].map(OsString::from).to_vec();
            self.start_program(host, container.name, Some(&directory), command, Vec::new())?;
            self.wake(host).log = Some(log);
        }
        Ok(())
    }

    fn new(layout: Layout, main: Host, supervisor: Supervisor, rng: Rng) -> Result<World, String> {
        Ok(World {
            hosts: BTreeMap::new(),
            main,
            pending_setup: None,
            installations: BTreeMap::new(),
            shared: Shared::new(layout.control_port, &rng)?,
            layout,
            now: 0,
            rng,
            starts: 0,
            harsh_until: 0,
            awaiting_hits: None,
            awaiting_step: None,
            inexact: None,
            differences: BTreeMap::new(),
            log_times: LogTimes::default(),
            supervisor,
        })
    }

    /// Records the bytes that machines send and write in a period of the true time. Call this before the
    /// first [`World::advance`].
    pub fn record(&mut self, period: Range<u64>) {
        self.shared.borrow_mut().network.recorder = Some(Recorder::new(period));
    }

    /// Ends the recording, if there is one, and returns it.
    pub fn take_recording(&mut self) -> Option<Recording> {
        self.shared.borrow_mut().network.recorder.take().map(Recorder::finish)
    }

    /// Returns the virtual time since the beginning.
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.now)
    }

    /// Returns the number of system calls that were simulated so far.
    pub fn system_calls(&self) -> u64 {
        self.shared.borrow().system_calls
    }

    /// Returns why another run with the same seed may differ, if it may.
    pub fn inexact(&self) -> Option<String> {
        self.inexact.clone()
    }

    /// Returns a directory that is read-only for nodes because it cannot have a layer, and the error.
    pub fn without_layer(&self) -> Option<String> {
        self.installations.values().find_map(|installation| installation.borrow().without_layer.clone())
    }

    /// Returns a sentence for each difference from Linux that a program has met.
    pub fn differences(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for (what, machines) in &self.differences {
            let names: Vec<&str> = machines.iter().map(String::as_str).collect();
            sentences.push(format!("on {}, {what}", names.join(", ")));
        }
        sentences
    }

    /// Returns the files outside the data directories that the run must name.
    pub fn outside_files(&self) -> Vec<OutsideFile> {
        let shared = self.shared.borrow();
        shared.files.outside.values().flat_map(|outside| outside.suspects(&self.layout)).collect()
    }

    /// Returns the places of faults whose patterns match no function.
    pub fn unknown_functions(&self) -> Vec<String> {
        self.shared.borrow().places.unknown_functions().into_iter().map(str::to_owned).collect()
    }

    /// Returns the places that the nodes have reached.
    pub fn survey(&self) -> Survey {
        self.shared.borrow().places.survey()
    }

    /// Stores the assertions that their files no longer have, and returns when all were written.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn save_assertions(&self) -> std::io::Result<AssertionTimes> {
        self.shared.borrow_mut().files.assertions.save(&self.layout.run)
    }

    /// Sends a signal to the first process of the controller.
    pub fn signal(&mut self, signal: i32) {
        if let Some(sandbox) = &mut self.wake(CONTROLLER).sandbox {
            sandbox.signal_first(signal);
        }
    }

    /// Runs the machines for a moment, and adds what the controller prints to `output`. Returns its status
    /// once it has ended.
    ///
    /// # Errors
    /// If a program does something that cannot be followed: which one, and what.
    pub fn advance(&mut self, output: &mut Output) -> Result<Option<ExitStatus>, String> {
        let _faulting = FaultingCounter::begin();
        let begun = Instant::now();
        for _ in (0..STEPS).take_while(|_| begun.elapsed() < MOMENT) {
            if let Some(pending) = self.pending_setup.take() {
                self.continue_setup(pending);
                break;
            }

            let (due, host) =
                self.hosts.iter().map(|(host, state)| (state.next_run(), *host)).min().unwrap_or((NEVER, 0));
            let arrival = self.shared.borrow().network.due();
            if arrival.min(due) == NEVER {
                return Err("all programs wait for each other".to_owned());
            }
            self.now = self.now.max(arrival.min(due));
            self.shared.borrow_mut().network.now = self.now;

            if arrival <= due {
                self.shared.borrow_mut().network.deliver();
            } else {
                self.shared.borrow_mut().places.set_time(self.now);
                self.run(host, output).map_err(|why| format!("{}: {why}", self.hosts[&host].name))?;
                self.report_hits();
                self.stop_at_step();
                self.interrupt_first_start(host)?;
            }
            let woken = std::mem::take(&mut self.shared.borrow_mut().network.woken);
            for host in woken {
                self.wake(host);
            }

            if let Some(status) = self.hosts[&self.main].exit {
                let _searched_again = self.cache().map(|cache| cache.add_patches(&SEARCHED.lock()));
                return Ok(Some(ExitStatus::from_raw(status)));
            }
        }
        Ok(None)
    }

    fn report_hits(&mut self) {
        let has_hits = !self.shared.borrow().places.hits.is_empty();
        if has_hits && let Some(waiter) = self.awaiting_hits.take() {
            let hits = std::mem::take(&mut self.shared.borrow_mut().places.hits);
            self.answer(CONTROLLER, waiter, &Ok(Answer::PlaceHits(hits)));
        }
    }

    /// If a node has reached the awaited step, lets all nodes stand still while the controller acts.
    fn stop_at_step(&mut self) {
        if !std::mem::take(&mut self.shared.borrow_mut().is_at_step) {
            return;
        }
        for (_, state) in self.hosts.iter_mut().filter(|(host, _)| **host != CONTROLLER) {
            state.earliest = state.earliest.max(self.now + HOLD);
        }
        if let Some(waiter) = self.awaiting_step.take() {
            self.answer(CONTROLLER, waiter, &Ok(Answer::Done));
        }
    }

    /// Returns the state of a machine, and makes the machine due now, so that its program notices any change.
    fn wake(&mut self, host: Host) -> &mut HostState {
        let state = self.hosts.entry(host).or_default();
        state.due = state.due.min(self.now);
        if let Some(sandbox) = &mut state.sandbox {
            sandbox.needs_poll = true;
        }
        state
    }

    /// Runs the program of a machine until all its threads wait.
    fn run(&mut self, host: Host, of_main: &mut Output) -> Result<(), String> {
        let now = self.now;
        let Some(state) = self.hosts.get_mut(&host) else { return Ok(()) };
        let Some(sandbox) = &mut state.sandbox else { return Ok(()) };
        debug_assert!(!state.is_off && !state.is_paused, "a machine runs that is paused or has no power");
        debug_assert!(now >= state.earliest, "a machine runs before its start, or while it is held");

        let clocks = state.clocks.read(host, self.layout.epoch, now);
        let delays = if now < self.harsh_until { Delays::HARSH } else { Delays::USUAL };
        sandbox.scheduler.order.delays = if host == CONTROLLER { None } else { Some(delays) };

        let mut of_node = Output::default();
        let result = sandbox.run(clocks, if host == self.main { of_main } else { &mut of_node })?;
        if let Some(log) = &mut state.log {
            let appended = self.log_times.append(host, log, &of_node.data, now);
            appended.map_err(|error| format!("cannot write its log: {error}"))?;
        }
        if self.inexact.is_none()
            && let Some(why) = sandbox.inexact()
        {
            self.inexact = Some(format!("on {}, {why}", state.name));
        }
        self.shared.borrow_mut().network.woken.remove(&host);

        for difference in sandbox.take_differences() {
            self.differences.entry(difference).or_default().insert(state.name.clone());
        }

        let machine = &mut sandbox.machine;
        let requests = std::mem::take(&mut machine.requests);
        if std::mem::take(&mut machine.is_held) {
            state.earliest = now + HOLD;
        }
        // Convert the deadline from the monotonic clock of the machine to the true time, or handle its exit.
        match result {
            State::Waiting(NEVER) => state.due = NEVER,
            State::Waiting(deadline) => {
                let wait = state.clocks.true_duration(deadline.saturating_sub(clocks.monotonic), now);
                state.due =
                    now.saturating_add(wait.max(1)).checked_next_multiple_of(RESOLUTION).unwrap_or(NEVER);
            }
            // A rehearsal still needs the files of the machine.
            State::Exited(status) if machine.profile.is_rehearsal => state.exit = Some(status.into_raw()),
            State::Exited(status) if machine.is_bystander && !status.success() => {
                let what = format!("which gets no faults, the container has ended with {status}");
                self.differences.entry(what).or_default().insert(state.name.clone());
                self.end_program(host, status.into_raw());
            }
            State::Exited(status) => self.end_program(host, status.into_raw()),
        }

        // Execute the requests that its threads have made. Some are answered later.
        for (thread, request) in requests {
            let request = serde_json::from_slice(&request).map_err(|error| error.to_string());
            let answer = request.and_then(|request| match request {
                Request::SetUp(setup, waited) => Ok(self.begin_setup(host, thread, setup, waited)),
                request if host == CONTROLLER => self.execute(request, thread),
                _ => Err("only the controller may request this".to_owned()),
            });
            if let Some(answer) = answer.transpose() {
                self.answer(host, thread, &answer);
            }
        }
        Ok(())
    }

    fn answer(&mut self, host: Host, thread: Tracee, answer: &Result<Answer, String>) {
        // A `setup` need not survive a kill.
        if matches!(answer, Ok(Answer::NotSetUp)) {
            self.shared.borrow_mut().first_start.calls_left = 0;
        }
        let answer = serde_json::to_vec(answer).unwrap_or_default();
        if let Some(sandbox) = &mut self.wake(host).sandbox {
            sandbox.answer(thread, &answer);
        }
    }

    /// Starts the program of a machine, and returns its process id.
    fn start_program(
        &mut self,
        host: Host,
        name: String,
        directory: Option<&Path>,
        command: Vec<OsString>,
        variables: Vec<(OsString, OsString)>,
    ) -> Result<i32, String> {
        let mut rng = self.rng.split(&format!("{host} {}", self.starts));
        // Programs make ids from their process id, and the controller tells the programs of a node apart by
        // it. So each start gets another one, within the range that `Program::pid` allows.
        let pid = 100 + self.starts * 150 % 29_000;
        self.starts += 1;

        let environment = self.environment(host, variables)?;
        let container = self.layout.containers.machines.get(&host);
        let data = self.layout.run.clone();
        let visible = self.layout.visible.clone();
        let program = Program { command, environment, data, visible, pid };

        if let Some(disk) = self.shared.borrow_mut().files.disks.get_mut(&host) {
            disk.release_layers().map_err(|error| format!("cannot simulate its disk: {error}"))?;
        }

        let has_disks = !self.shared.borrow().files.disks.is_empty() || host == CONTROLLER;
        let is_rehearsal = self.main != CONTROLLER;
        let is_first_program = !self.installations.contains_key(&host);
        let interior = Interior {
            layout: &self.layout,
            name: &name,
            address: container
                .and_then(|container| container.addresses.first().copied())
                .unwrap_or(address_of(host)),
            node: directory.map(|directory| (directory, &*self.installations.entry(host).or_default())),
            sources: container.map_or(&[], |container| &container.sources),
            joins_output: host != CONTROLLER,
        };
        let processors = if host == CONTROLLER { 1 } else { self.layout.processors.clamp(1, 64) };
        let mut machine = Machine::new(
            host,
            Profile {
                has_disks,
                is_rehearsal,
                processors,
                has_users: container.is_some(),
                ..Profile::MACHINE
            },
            &self.shared,
        );
        let HostState { mut clocks, boots, .. } = *self.hosts.entry(host).or_default();
        machine.boots = boots;
        machine.is_bystander = container.is_some_and(|container| container.is_bystander);
        machine.has_places &= !machine.is_bystander;
        let sandbox = self.supervisor.spawn_inside(&program, Some(&interior), machine, &rng)?;
        self.shared.borrow_mut().network.set_power(host, true);

        let earliest = (self.now + rng.below(LONGEST_START)).next_multiple_of(RESOLUTION);
        clocks.begin_program(earliest);
        *self.wake(host) = HostState {
            name,
            sandbox: Some(sandbox),
            earliest,
            clocks,
            boots,
            is_first_program,
            ..HostState::default()
        };
        Ok(pid as i32)
    }

    /// Returns all variables of a machine's program.
    fn environment(
        &self,
        host: Host,
        own: Vec<(OsString, OsString)>,
    ) -> Result<Vec<(OsString, OsString)>, String> {
        let usual =
            if host == CONTROLLER { &self.layout.controller_environment } else { &self.layout.environment };
        let mut all: BTreeMap<_, _> =
            usual.iter().cloned().chain(own).chain([(VARIABLE.into(), "1".into())]).collect();

        if let Some(container) = self.layout.containers.machines.get(&host) {
            all.insert(
                containers::VARIABLE.into(),
                serde_json::to_string(container).map_err(|error| error.to_string())?.into(),
            );
            // The processes of a definition inherit those of their image.
            if container.command.is_empty() {
                all.extend(container.environment.iter().map(|(name, value)| (name.into(), value.into())));
            }
        }
        Ok(all.into_iter().collect())
    }

    /// Kills what is left of the program of a machine, which has ended with this status of wait(2).
    fn end_program(&mut self, host: Host, status: i32) {
        let state = self.wake(host);
        let Some(sandbox) = state.sandbox.take() else { return };
        sandbox.machine.unmount_layers();
        drop(sandbox);
        state.exit = Some(status);
        state.log = None;

        let waiter = state.waiter.take();
        self.shared.borrow_mut().network.collect();
        if let Some(waiter) = waiter {
            self.answer(CONTROLLER, waiter, &Ok(Answer::Exited(status)));
        }
    }

    /// Executes a request of a thread of the controller. Returns the answer, unless that comes later.
    fn execute(&mut self, request: Request, thread: Tracee) -> Result<Option<Answer>, String> {
        Ok(Some(match request {
            Request::Start { .. } => self.start_node(request)?,
            Request::Wait(host) => {
                let state = self.hosts.entry(host).or_default();
                state.waiter = if state.exit.is_none() { Some(thread) } else { None };
                return Ok(state.exit.map(Answer::Exited));
            }
            Request::AwaitHits => {
                self.awaiting_hits = Some(thread);
                return Ok(None);
            }
            Request::AwaitStep => {
                self.awaiting_step = Some(thread);
                return Ok(None);
            }
            Request::Signal(host, signal) => {
                self.send_signal(host, signal);
                Answer::Done
            }
            Request::IsPaused(host) => {
                let state = self.hosts.get(&host).filter(|state| state.sandbox.is_some());
                Answer::Paused(state.map(|state| state.is_paused))
            }
            Request::SetPower(host, is_on) => {
                self.shared.borrow_mut().network.set_power(host, is_on);
                self.wake(host).is_off = !is_on;
                Answer::Done
            }
            Request::CutPower(host, _) => {
                self.installations.entry(host).or_default().get_mut().cut_power();
                if let Some(state) = self.hosts.get_mut(&host).filter(|state| state.sandbox.is_none()) {
                    state.boots += 1;
                    state.clocks.cut_power();
                }
                self.shared.borrow_mut().execute(request)?
            }
            Request::ChangeClock(host, change) => {
                let now = self.now;
                let (before, after) = self.wake(host).clocks.change(change, now)?;
                Answer::Clocks(before, after)
            }
            Request::Mount(..) | Request::SetDiskModel(..) if self.layout.has_plain_disks => Answer::Done,
            Request::Mount(host, directory) => {
                self.shared.borrow_mut().mount(host, &self.outside(&directory)?)?;
                Answer::Done
            }
            Request::DelayThreads(time) => {
                self.harsh_until = self.now.saturating_add(time.as_nanos() as u64);
                Answer::Done
            }
            Request::PauseThread(host) => {
                if let Some(sandbox) = &mut self.wake(host).sandbox {
                    sandbox.pause_thread();
                }
                Answer::Done
            }
            Request::PausedThread(host) => Answer::Thread(
                self.hosts.get(&host).and_then(|state| state.sandbox.as_ref()?.paused_thread()),
            ),
            Request::Waits(host) => {
                let sandbox = self.hosts.get(&host).and_then(|state| state.sandbox.as_ref());
                Answer::Waits(sandbox.map(Sandbox::waits).unwrap_or_default())
            }
            Request::ResumeThreads => Answer::Count(self.resume_threads()),
            Request::Reseed(seed) => {
                self.reseed(Rng::new(seed));
                Answer::Done
            }
            other => self.shared.borrow_mut().execute(other)?,
        }))
    }

    fn start_node(&mut self, request: Request) -> Result<Answer, String> {
        let Request::Start { host, name, command, environment, log } = request.clone() else {
            return Ok(Answer::Done);
        };
        let path = self.outside(&log)?;
        let number = self.starts;
        let log = File::options().append(true).create(true).open(&path);
        let log = log.map_err(|error| format!("cannot open its log: {error}"))?;

        self.follow_files(host, &name, &path);
        let pid = self.start_program(host, name, path.parent(), command, environment)?;
        let state = self.wake(host);
        state.log = Some(log);
        state.start = Some((request, number));
        Ok(Answer::Started(pid))
    }

    /// Follows what a node that is about to start writes outside its data directory, which is beside `log`.
    fn follow_files(&mut self, host: Host, name: &str, log: &Path) {
        let Some(Ok(directory)) = log.parent().map(|own| own.strip_prefix(&self.layout.run)) else { return };
        let container = self.layout.containers.machines.get(&host);
        let all = &mut self.shared.borrow_mut().files.outside;
        let outside =
            all.entry(host).or_insert_with(|| OutsideFiles::new(name, directory, &self.layout, container));
        outside.begin_program();
    }

    fn send_signal(&mut self, host: Host, signal: i32) {
        match signal {
            libc::SIGKILL => self.end_program(host, libc::SIGKILL),
            libc::SIGSTOP | libc::SIGCONT => self.wake(host).is_paused = signal == libc::SIGSTOP,
            _ => {
                let container = self.layout.containers.machines.get(&host);
                let has_entry_point = container.is_some_and(|container| !container.command.is_empty());
                let Some(sandbox) = &mut self.wake(host).sandbox else { return };
                // An engine signals only the entry point.
                if has_entry_point {
                    sandbox.signal_first(signal);
                } else {
                    sandbox.signal(signal);
                }
            }
        }
    }

    /// Lets all paused threads go on, and returns their number.
    fn resume_threads(&mut self) -> usize {
        let hosts: Vec<_> = self.hosts.keys().copied().collect();
        let mut resumed = 0;
        for host in hosts {
            if let Some(sandbox) = &mut self.wake(host).sandbox
                && sandbox.resume_thread()
            {
                resumed += 1;
            }
        }
        resumed
    }

    /// Returns the path that a file of the run has outside.
    fn outside(&self, inside: &Path) -> Result<PathBuf, String> {
        let relative =
            inside.strip_prefix(RUN).map_err(|_| format!("{} is no file of the run", inside.display()))?;
        Ok(self.layout.run.join(relative))
    }

    fn reseed(&mut self, rng: Rng) {
        for (host, state) in &mut self.hosts {
            if let Some(sandbox) = &mut state.sandbox {
                sandbox.reseed_all(&rng.split(&host.to_string()));
            }
        }
        let shared = &mut *self.shared.borrow_mut();
        shared.network.reseed(rng.split("network"));
        shared.crash_points.rng = rng.split("crash points");
        shared.files.rng = rng.split("disks");
        self.rng = rng;
    }
}
