//! Answers [`Request::SetUp`](crate::virtual_time::requests::Request::SetUp), from the cache or by a
//! rehearsal in a second world.
//!
//! A *rehearsal* runs the `setup` command of a node alone, with a fixed seed (see `setups/mod.rs`). Its
//! *record* lists the files that the setup has read and made. The requesting world stands still until a
//! record is found or made. The node is then told to wait for as long as the setup took, asks again, and gets
//! the files. The answer [`Answer::NotSetUp`] tells the node to run the setup itself.

use super::World;
use crate::disk::id_of;
use crate::virtual_time::Output;
use crate::virtual_time::abandonment::is_abandoned;
use crate::virtual_time::layout::{Layout, RUN};
use crate::virtual_time::requests::{Answer, Host, Setup};
use crate::virtual_time::setups::archive::{Archive, below};
use crate::virtual_time::setups::cache::Cache;
use crate::virtual_time::setups::footprint::Footprint;
use crate::virtual_time::setups::record::{Input, Made, Record, hash};
use crate::virtual_time::trace::tracee::Tracee;
use history::Rng;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

/// A setup that takes longer in virtual time is probably waiting for something.
const LONGEST: Duration = Duration::from_secs(60);
/// The most output that is kept, in bytes.
const MOST_OUTPUT: usize = 1 << 20;
/// How often the cache is searched while another run rehearses the same setup.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A request that has no answer yet. Its world stands still meanwhile.
#[derive(Debug)]
pub struct PendingSetup {
    host: Host,
    thread: Tracee,
    setup: Setup,
    waited: Duration,
    key: u64,
    cache: Option<Cache>,
    rehearsal: Option<Box<Rehearsal>>,
}

#[derive(Debug)]
struct Rehearsal {
    world: World,
    /// What the directory of the node had before.
    given: Archive,
    output: Output,
    begun: SystemTime,
}

fn root_of(process: Tracee) -> PathBuf {
    format!("/proc/{}/root", process.0).into()
}

/// Returns whether the machine with this root has something at a path.
fn exists(root: &Path, path: &Path) -> bool {
    below(root, path).symlink_metadata().is_ok()
}

impl World {
    /// Accepts the request of a thread. Returns the answer, unless that comes from [`World::continue_setup`].
    pub(super) fn begin_setup(
        &mut self,
        host: Host,
        thread: Tracee,
        setup: Setup,
        waited: Duration,
    ) -> Option<Answer> {
        // A rehearsal begins on a new machine with the true time.
        let state = &self.hosts[&host];
        if !state.is_first_program || !state.clocks.show_true_time(self.now) {
            return Some(Answer::NotSetUp);
        }

        let Layout { project, shared, epoch, .. } = &self.layout;
        let key = hash((host, &setup, project, shared, epoch));
        let cache = self.cache();
        self.pending_setup = Some(PendingSetup { host, thread, setup, waited, key, cache, rehearsal: None });
        None
    }

    /// Works on a request for a moment.
    pub(super) fn continue_setup(&mut self, mut pending: PendingSetup) {
        let host = pending.host;
        let thread = pending.thread;
        let answer = match self.find_record(&mut pending) {
            Ok(None) => {
                self.pending_setup = Some(pending);
                return;
            }
            Ok(Some(record)) => self.apply(&pending, record),
            Err(error) => Err(error),
        };
        drop(pending);
        self.answer(host, thread, &answer.map_err(|error| error.to_string()));
    }

    /// Returns the record of a setup; `None` if finding or making it needs more time.
    fn find_record(&mut self, pending: &mut PendingSetup) -> io::Result<Option<Record>> {
        let root = root_of(pending.thread);
        if let Some(rehearsal) = &mut pending.rehearsal {
            let record = rehearsal.advance(&pending.setup, &root);
            // An abandoned rehearsal says nothing about its setup.
            if let Some(record) = &record
                && !is_abandoned()
                && let Some(cache) = pending.cache.take()
            {
                let _rehearsed_again = cache.add(pending.key, record);
            }
            return Ok(record);
        }

        if pending.cache.as_ref().is_some_and(|cache| cache.must_wait_for(pending.key)) {
            thread::sleep(POLL_INTERVAL);
            return Ok(None);
        }

        // The node asks again after its wait. Another node may have changed the setup's inputs meanwhile.
        let last = self.hosts.get_mut(&pending.host).and_then(|state| state.setup.take());
        if let Some(last) = last {
            return Ok(Some(if last.holds_in(&root) { last } else { Record { result: None, ..last } }));
        }
        let known = pending.cache.as_ref().and_then(|cache| cache.find(pending.key, &root));
        if known.is_none() {
            pending.rehearsal = Some(Box::new(self.rehearse(pending, &root)?));
        }
        Ok(known)
    }

    fn rehearse(
        &self,
        PendingSetup { host, setup, .. }: &PendingSetup,
        root: &Path,
    ) -> io::Result<Rehearsal> {
        let run = self.layout.run.join("rehearsal");
        let directory = run.join(setup.node_directory.strip_prefix(RUN).map_err(io::Error::other)?);
        let layout = Layout {
            run,
            directory: Some(setup.directory.clone()),
            processors: 1,
            watch: None,
            ..self.layout.clone()
        };

        // The times of files come from a clock that lags by some milliseconds.
        let begun = SystemTime::UNIX_EPOCH
            + Duration::from_nanos(crate::clock::read_host(libc::CLOCK_REALTIME_COARSE) as u64);
        let world = World::new(layout, *host, self.supervisor.sibling(), Rng::new(0).split("setup"))
            .map_err(io::Error::other)?;
        let mut rehearsal = Rehearsal { world, given: Archive::default(), output: Output::default(), begun };
        let Rehearsal { world, given, .. } = &mut rehearsal;
        fs::create_dir_all(&directory)?;
        if let Ok(below) = setup.directory.strip_prefix(&setup.node_directory) {
            fs::create_dir_all(directory.join(below))?;
        }

        let command = ["/usr/bin/env".into()].into_iter().chain(setup.command.clone()).collect();
        let name = self.hosts[host].name.clone();
        world
            .start_program(*host, name, Some(&directory), command, setup.environment.clone())
            .map_err(io::Error::other)?;

        given.add(root, &setup.node_directory)?;
        for entry in &mut given.entries {
            entry.modified = self.time_of_day(Duration::ZERO);
        }
        if let Some(sandbox) = &mut world.wake(*host).sandbox {
            sandbox.close_input();
            sandbox.machine.footprint = Some(Footprint::new(setup.node_directory.clone(), &self.layout));
            given.unpack(&root_of(sandbox.init))?;
        }
        Ok(rehearsal)
    }

    fn time_of_day(&self, elapsed: Duration) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_nanos(self.layout.epoch) + elapsed
    }

    /// Gives a node what its setup has made, once the node has waited for as long as that took.
    fn apply(&mut self, pending: &PendingSetup, record: Record) -> io::Result<Answer> {
        let Some(made) = &record.result else { return Ok(Answer::NotSetUp) };
        let state = self.hosts.entry(pending.host).or_default();
        if pending.waited < made.duration {
            let answer = Answer::SetUpAfter(made.duration);
            state.setup = Some(record);
            return Ok(answer);
        }

        let root = root_of(pending.thread);
        let files = &mut self.shared.borrow_mut().files;
        made.files.unpack(&root)?;
        for entry in &made.files.entries {
            let file = id_of(&below(&root, &entry.path).symlink_metadata()?);
            files.appearances.create(file, (self.layout.epoch + self.now) as i64);
        }
        if let Some(disk) = files.disks.get_mut(&pending.host) {
            disk.adopt_all()?;
        }
        if let Some(log) = &mut state.log {
            log.write_all(&made.output)?;
        }

        if self.inexact.is_none() {
            self.inexact.clone_from(&made.inexact);
        }
        for difference in &made.differences {
            self.differences.entry(difference.clone()).or_default().insert(state.name.clone());
        }
        Ok(Answer::Done)
    }
}

impl Rehearsal {
    /// Lets the setup run for a moment, and returns its record if it is over. `root` is that of the true
    /// node, which is untouched.
    fn advance(&mut self, setup: &Setup, root: &Path) -> Option<Record> {
        let state = self.world.advance(&mut self.output);
        // The limits hold at the end too, because the length of a moment depends on the real time.
        let is_within_limits = self.world.elapsed() < LONGEST && self.output.data.len() < MOST_OUTPUT;
        let has_succeeded = match state {
            Ok(None) if is_within_limits => return None,
            Ok(Some(status)) => status.success() && is_within_limits,
            _ => false,
        };

        let sandbox = self.world.hosts.values_mut().find_map(|state| state.sandbox.as_mut())?;
        let footprint = sandbox.machine.footprint.take().unwrap_or_default();
        let own_root = root_of(sandbox.init);
        let is_over = has_succeeded && sandbox.scheduler.processes.is_empty() && footprint.objects == 0;
        let files =
            if is_over { self.new_files(&footprint, &setup.node_directory, root, &own_root) } else { None };

        Some(Record {
            inputs: footprint
                .named
                .into_iter()
                .map(|(path, was_listed)| Input::of(root, path, was_listed))
                .collect(),
            result: files.map(|files| Made {
                files,
                output: std::mem::take(&mut self.output.data),
                duration: self.world.elapsed(),
                inexact: self.world.inexact(),
                differences: self.world.differences.keys().cloned().collect(),
            }),
        })
    }

    /// Returns the files that turn the root `before` into the root `after`: what is new or changed in `own`,
    /// the directory of the node, and what is new outside it. Returns `None` if the setup has changed an
    /// existing path outside `own`, has removed a given file, or has left files that cannot be archived.
    fn new_files(&self, footprint: &Footprint, own: &Path, before: &Path, after: &Path) -> Option<Archive> {
        let temporary: Vec<_> = footprint.changed.iter().filter(|path| !path.starts_with(own)).collect();
        if temporary.iter().any(|path| exists(before, path))
            || !self.given.entries.iter().all(|entry| entry.is_still_in(after))
        {
            return None;
        }

        let mut files = Archive::default();
        let topmost =
            temporary.into_iter().filter(|path| path.parent().is_some_and(|parent| exists(before, parent)));
        for path in topmost.map(PathBuf::as_path).filter(|path| exists(after, path)).chain([own]) {
            files.add(after, path).ok()?;
        }

        let given: BTreeSet<_> = self.given.entries.iter().map(|entry| &entry.path).collect();
        files.entries.retain(|entry| !given.contains(&entry.path) || footprint.changed.contains(&entry.path));
        // Files written during the rehearsal have real times. They get the virtual time of its end.
        let real = self.begun..=SystemTime::now();
        let end = self.world.time_of_day(self.world.elapsed());
        for entry in files.entries.iter_mut().filter(|entry| real.contains(&entry.modified)) {
            entry.modified = end;
        }
        Some(files)
    }
}

impl Drop for Rehearsal {
    fn drop(&mut self) {
        self.world.hosts.clear();
        let _missing = fs::remove_dir_all(&self.world.layout.run);
    }
}
