//! A world in virtual time as the enclosure of a test.
//!
//! A *world* is the set of simulated machines in which the nodes and a second Tribunal process, the
//! *controller*, run. [`Plan`] has what the backend knows about the system. Loading a test into it decides
//! which files, containers and environment variables the world gets. The loaded world is then advanced until
//! its controller exits, and its output and warnings are passed on to the user.

use super::{compose, databases, environment, paths, setups};
use crate::backends::Target;
use crate::backends::interface::{Enclosure, Guest, Interior, Task};
use crate::backends::nodes::program;
use cluster::{Abilities, HarnessError};
use history::Rng;
use linux::disk::outside;
use linux::virtual_time::containers::Containers;
use linux::virtual_time::{Layout, Output, PROGRAM, PROJECT, RUN, Recording, Survey, World};
use live::{SimulatedPlatform, SimulatedProject};
use std::cell::Cell;
use std::ffi::OsString;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use vm::{Notice, OnInterrupt};

/// The file of a run that says when assertions were written.
pub const ASSERTION_TIMES: &str = "assertion-times.json";
/// How often the progress is shown.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// The real time in which an interrupted test must end. Programs that spin can make a virtual second take
/// minutes.
const TIME_TO_STOP: Duration = Duration::from_secs(30);
/// The advice if a program does what the simulator cannot follow.
const OTHER_TARGETS: &str = "This is a limit of the simulator, not a fault of the system. Use --on netns, or --on vm for runs that repeat exactly.";

/// A world that is yet to be started.
pub struct Plan {
    /// The run directory.
    pub run: PathBuf,
    /// The directory of the definition, if that is a file.
    pub home: Option<PathBuf>,
    /// The definition with its scripts.
    pub text: String,
    /// The other directories that nodes share with this machine.
    pub shared: Vec<PathBuf>,
    pub services: Option<Services>,
    pub image: Option<Image>,
    /// Whether no fault needs disks that can lose data.
    pub has_plain_disks: bool,
    pub abilities: Abilities,
}

/// The services of a Compose file.
pub struct Services {
    pub project: SimulatedProject,
    /// The text of the definition that stands for the file.
    pub definition: String,
}

/// The image in which the processes of a definition run.
pub struct Image {
    pub name: String,
    /// The number of nodes, including spares.
    pub nodes: u16,
}

impl Plan {
    /// Lets the databases among the services begin with initialised volumes.
    fn initialise_databases(&self, containers: &mut Containers) -> Result<(), HarnessError> {
        let Some(Services { project, .. }) = &self.services else { return Ok(()) };
        let names: Vec<_> = containers.machines.values().map(|container| container.name.clone()).collect();
        for container in containers.machines.values_mut() {
            // Replicas of a database would all get the same identity.
            let has_replicas = names.iter().filter(|name| **name == container.name).count() > 1;
            if !has_replicas && databases::is_database(container) {
                databases::initialise(project, container)
                    .map_err(|why| HarnessError::new(format!("initialise {}", container.name), why))?;
            }
        }
        Ok(())
    }

    /// Returns the containers, and reports what nodes get. Nodes without containers inherit the `variables`.
    fn load_nodes(
        &self,
        variables: &str,
        notify: &mut dyn FnMut(Notice<'_>),
    ) -> Result<Containers, HarnessError> {
        let Some(Services { project, .. }) = &self.services else {
            notify(Notice::Output(&format!("environment: nodes inherit only {variables}")));
            let Some(Image { name, nodes }) = &self.image else { return Ok(Containers::default()) };
            let home = self.home.as_ref().and_then(|home| home.canonicalize().ok());
            return compose::of_image(name, home.as_deref(), *nodes);
        };

        notify(Notice::Progress("preparing the images"));
        let (containers, notes) = compose::load(project, self.has_plain_disks)?;
        for line in compose::purposes(&containers) {
            notify(Notice::Output(&line));
        }
        for note in &notes {
            notify(Notice::Warning(note));
        }
        Ok(containers)
    }
}

impl Enclosure for Plan {
    fn abilities(&self) -> Abilities {
        self.abilities.clone()
    }

    fn interior(&self) -> Interior {
        Interior { on: Target::SimulatedServers, store: RUN.into(), inputs: RUN.into() }
    }

    fn load(
        &self,
        task: Task<'_>,
        notify: &mut dyn FnMut(Notice<'_>),
        _: &AtomicBool,
    ) -> Result<Box<dyn Guest>, HarnessError> {
        let run = real_path(&self.run)?;
        let project = self.home.as_deref().map(real_path).transpose()?;
        let system = match &project {
            Some(_) if self.services.is_some() => format!("{PROJECT}/compose.yaml"),
            Some(project) => {
                path_inside(real_path(Path::new(task.system))?, Some(project)).display().to_string()
            }
            None => task.system.to_owned(),
        };
        // Only a command of the user depends on where it was typed.
        let typed_in = if task.has_command { Some(real_path(Path::new("."))?) } else { None };

        // Choose the environment variables of the nodes and of the controller, and prepare the containers.
        let all = maelstrom::inherited_environment();
        let mut of_nodes = environment::inherited(&all, &self.text);
        maelstrom::record_environment(&run, &of_nodes)
            .map_err(|error| HarnessError::new("record the environment", error))?;
        let names: Vec<_> = of_nodes.keys().map(|name| name.to_string_lossy()).collect();
        let mut containers = self.load_nodes(&names.join(" "), notify)?;
        if task.follows_first_run {
            self.initialise_databases(&mut containers)?;
        }
        notify(Notice::Output(&format!("processors: {} on each node", task.processors)));
        let search_path = of_nodes.get(&OsString::from("PATH")).cloned().unwrap_or_default();

        let mut of_controller = if task.has_command { all } else { of_nodes.clone() };
        of_controller.extend(std::env::vars_os().filter(|(name, _)| environment::has_password(name)));
        // Otherwise Tribunal's allocator reads the clock, which takes virtual time, at moments that depend
        // even on the length of the plan. On the nodes, only Tribunal's own supervisor keeps this variable.
        for environment in [&mut of_controller, &mut of_nodes] {
            environment.insert(systems::supervisor::PURGE_DELAY.into(), "-1".into());
        }
        if let Some(services) = &self.services {
            of_controller.insert(compose::DEFINITION.into(), services.definition.clone().into());
        }

        let mut visible: Vec<PathBuf> = std::env::split_paths(&search_path).collect();
        visible.extend([&project, &typed_in].into_iter().flatten().cloned());
        visible.extend_from_slice(&self.shared);
        visible.extend(paths::named_in(&self.text));

        // Other users of this machine can read the arguments of simulated programs too.
        let mut arguments = (task.arguments)(system);
        let test = arguments.pop().unwrap_or_default();
        let mut controller_environment = environment::completed(of_controller);
        controller_environment.push((cluster::TASK_VARIABLE.into(), test.into()));

        let layout = Layout {
            run,
            program: program::find()?,
            visible,
            shared: self.shared.clone(),
            directory: typed_in.map(|path| path_inside(path, project.as_deref())),
            project,
            controller_environment,
            environment: environment::completed(of_nodes),
            epoch: maelstrom::EPOCH_NS as u64,
            control_port: SimulatedPlatform::CONTROL_PORT,
            processors: task.processors,
            watch: task.watch,
            requests: task.requests,
            containers,
            has_plain_disks: self.has_plain_disks,
            setups: match setups::inherited() {
                None if task.is_one_of_many => setups::of_this_process(),
                inherited => inherited,
            },
        };
        let command = [PROGRAM.to_owned()].into_iter().chain(arguments).map(OsString::from).collect();
        Ok(Box::new(Loaded {
            layout,
            command,
            seed: task.seed,
            survey: Cell::default(),
            recorded_period: None,
            recording: Cell::default(),
            system_calls: Cell::default(),
        }))
    }
}

fn real_path(path: &Path) -> Result<PathBuf, HarnessError> {
    path.canonicalize().map_err(|error| HarnessError::new(format!("find {}", path.display()), error))
}

/// Returns the path under which the world has a file. Only the directory of the `project` is elsewhere.
fn path_inside(path: PathBuf, project: Option<&Path>) -> PathBuf {
    match project.and_then(|project| path.strip_prefix(project).ok()) {
        Some(relative) => Path::new(PROJECT).join(relative),
        None => path,
    }
}

fn failed(why: String) -> HarnessError {
    HarnessError::new("run the test in the simulator", why)
}

/// Returns the error of a world that cannot go on. The simulator is to blame, unless the disk is full.
fn cannot_follow(why: String) -> HarnessError {
    let error = failed(why);
    if error.advice.is_some() { error } else { error.advise(OTHER_TARGETS) }
}

/// A world with its test.
struct Loaded {
    layout: Layout,
    command: Vec<OsString>,
    seed: u64,
    survey: Cell<Survey>,
    recorded_period: Option<Range<u64>>,
    recording: Cell<Option<Recording>>,
    system_calls: Cell<u64>,
}

impl Guest for Loaded {
    fn take_survey(&self) -> Survey {
        self.survey.take()
    }

    fn system_calls(&self) -> u64 {
        self.system_calls.get()
    }

    fn record(&mut self, period: Range<u64>) {
        self.recorded_period = Some(period);
    }

    fn take_recording(&self) -> Option<Recording> {
        self.recording.take()
    }

    fn run(
        &self,
        _: &Path,
        notify: &mut dyn FnMut(Notice<'_>),
        stop: &AtomicBool,
        on_interrupt: OnInterrupt,
    ) -> Result<(), HarnessError> {
        let started =
            World::start(self.layout.clone(), self.command.clone(), Rng::new(self.seed).split("world"));
        let mut world = started.map_err(|why| failed(why).advise("Use --on local."))?;
        if let Some(period) = &self.recorded_period {
            world.record(period.clone());
        }

        // Advance the world until the controller exits. After an interruption, it gets a signal and limited
        // time.
        let begin = Instant::now();
        let mut shown = Instant::now();
        let mut stopped = None;
        let mut output = Output::default();
        let status = loop {
            let status = world.advance(&mut output).map_err(cannot_follow)?;
            if let Some(status) = status {
                break status;
            }
            pass_on_lines(&mut output.errors, notify);

            if stop.load(Ordering::Relaxed) && stopped.is_none() {
                if on_interrupt == OnInterrupt::Discard {
                    return Err(failed("it was interrupted".to_owned()));
                }
                world.signal(vm::STOP_SIGNAL);
                stopped = Some(Instant::now());
            }
            if stopped.is_some_and(|since| since.elapsed() > TIME_TO_STOP) {
                return Err(failed(format!("it was interrupted, and killed after {TIME_TO_STOP:?}")));
            }
            if shown.elapsed() >= PROGRESS_INTERVAL {
                let simulated = world.elapsed().as_secs_f64();
                let real = begin.elapsed().as_secs_f64();
                notify(Notice::Progress(&format!("{simulated:.0} s simulated in {real:.0} s")));
                shown = Instant::now();
            }
        };

        // Keep the places that the run has reached, and report what the simulator has noticed.
        self.system_calls.set(world.system_calls());
        self.recording.set(world.take_recording());
        self.survey.set(Survey { first_start: world.killed_at_first_start(), ..world.survey() });
        for place in world.unknown_functions() {
            notify(Notice::Warning(&format!(
                "{place} matches no function of the nodes; places.html of a search lists their names"
            )));
        }
        notify(Notice::Progress(""));
        if let Some(why) = world.inexact() {
            notify(Notice::Warning(&format!("this run may not repeat exactly: {why}; runs on --on vm do")));
        }
        for difference in world.differences().iter() {
            notify(Notice::Warning(difference));
        }
        report_outside_files(&world, &self.layout.run, notify).map_err(failed)?;
        for warning in compose::restarts(&self.layout.containers, &self.layout.run) {
            notify(Notice::Warning(&warning));
        }
        let times =
            world.save_assertions().map_err(|why| failed(format!("cannot store the assertions: {why}")))?;
        if !times.is_empty() {
            std::fs::write(self.layout.run.join(ASSERTION_TIMES), serde_json::json!(times).to_string())
                .map_err(|why| failed(format!("{ASSERTION_TIMES}: {why}")))?;
        }
        if let Err(why) = world.save_log_times() {
            notify(Notice::Warning(&format!("log lines lack the times of their writes: {why}")));
        }
        if let Some(why) = world.without_layer() {
            notify(Notice::Warning(&format!(
                "some files of this machine are read-only for the nodes, because overlayfs cannot cover them ({why}); \
                 `shared` in [cluster] lets nodes change a directory"
            )));
        }
        let last_lines = String::from_utf8_lossy(&output.errors).trim().to_owned();
        if !status.success() {
            return Err(failed(format!("Tribunal has ended there with {status}\n{last_lines}")));
        }
        for line in last_lines.lines() {
            notify(Notice::Output(line));
        }
        Ok(())
    }
}

/// Warns of the files that nodes have written outside their data directories, and lists them in the run.
fn report_outside_files(world: &World, run: &Path, notify: &mut dyn FnMut(Notice<'_>)) -> Result<(), String> {
    let files = world.outside_files();
    for warning in outside::warnings(&files) {
        notify(Notice::Warning(&warning));
    }
    outside::store(&files, run)
}

/// Passes on the complete lines of what the controller has printed.
fn pass_on_lines(printed: &mut Vec<u8>, notify: &mut dyn FnMut(Notice<'_>)) {
    let complete = printed.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
    let lines: Vec<u8> = printed.drain(..complete).collect();
    for line in String::from_utf8_lossy(&lines).lines() {
        notify(Notice::Output(line));
    }
}
