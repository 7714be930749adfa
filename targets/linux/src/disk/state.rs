//! The files of a lossy disk with their unsynced changes: makes durable what the rules say, and loses the
//! rest in a power cut.
//!
//! A change passes through up to three stages:
//!
//! 1. While a sync is in progress, the change waits in the `Backlog`, so that this sync does not cover it.
//! 2. It is then unsynced: data is kept in memory (`Inodes`), and a change of names can be undone
//!    (`Journal`).
//! 3. The *rules* (`Durability`) return steps that make it durable in the backing directory.
//!
//! There is no timer. Every request runs in `State::guarded`, which first takes the steps that have become
//! due.

use super::backlog::{Backlog, Barrier, Effect, Entry, Moment};
use super::durability::{DiskModel, Durability, Event, Step, SyncScope};
use super::faults::{DiskCounters, DiskFaults, PowerCut};
use super::inodes::{Inodes, ROOT};
use super::names::{self, DirectoryEntry, Journal, NameDurability};
use super::unsynced::Unsynced;
use history::Rng;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// After how many written bytes the memory for unsynced data is measured again.
const MEASURE_EVERY: u64 = 16 << 20;

/// The probability that the journal is committed just before a power cut with torn writes.
const LAST_COMMIT: f64 = 0.75;

/// Everything that the requests to a lossy disk read and change.
#[derive(Debug)]
pub struct State {
    pub inodes: Inodes,
    pub names: Journal,
    pub rules: Durability,
    pub backlog: Backlog,
    /// The beginning of the current request.
    moment: Moment,
    pub faults: DiskFaults,
    pub counters: DiskCounters,
    /// How many power cuts there were: a sync that began before the last one has no effect.
    pub power_cuts: u64,
    /// Whether a power cut has begun. Nothing becomes durable then, although the node may still run for a
    /// moment.
    pub is_off: bool,
    /// Whether the node reports its calls of sync(2) and syncfs(2).
    pub sees_syncs: bool,
    /// When and why the disk itself has failed first.
    pub failure: Option<(Instant, String)>,
    /// The moment from which the rules count the time.
    pub epoch: Instant,
    /// The time of the rules, if a test or the simulator sets it. With `None`, real time is used.
    pub stopped: Option<Duration>,
    /// How many bytes were written since the memory was measured.
    unmeasured: u64,
}

/// A sync that has begun. It has no effect if it is dropped.
#[derive(Debug)]
pub struct BegunSync {
    scope: SyncScope,
    barrier: Barrier,
    /// The file in the backing directory. While it is open, no other file gets its number.
    pub file: Arc<File>,
}

impl State {
    /// Returns the state of a disk that was just mounted over the directory `root`.
    pub fn new(root: &Path, names: NameDurability) -> io::Result<State> {
        let root = root.canonicalize()?;
        Ok(State {
            inodes: Inodes::new(&root)?,
            names: Journal::new(names, &names::attic_of(&root))?,
            rules: Durability::new(DiskModel::Posix),
            backlog: Backlog::default(),
            moment: Moment::default(),
            faults: DiskFaults::default(),
            counters: DiskCounters::default(),
            power_cuts: 0,
            is_off: false,
            sees_syncs: false,
            failure: None,
            epoch: Instant::now(),
            stopped: None,
            unmeasured: 0,
        })
    }

    fn now(&self) -> Duration {
        self.stopped.unwrap_or_else(|| self.epoch.elapsed())
    }

    /// Reports to the rules what has happened to a file.
    pub fn record(&mut self, number: u64, event: Event) {
        let _cannot_fail = self.submit(number, Effect::Record(event));
    }

    /// Lets the current request have an effect on a file, which the syncs that have begun do not cover.
    pub fn submit(&mut self, number: u64, effect: Effect) -> io::Result<()> {
        let entry = Entry { number, effect, moment: self.moment, changed: SystemTime::now() };
        match self.backlog.hold(entry) {
            Some(entry) => self.apply(entry),
            None => Ok(()),
        }
    }

    fn apply(&mut self, Entry { number, effect, moment, changed }: Entry) -> io::Result<()> {
        match effect {
            Effect::Write { offset, data, is_direct } => {
                self.inodes.change(number, changed, moment.time)?.write(offset, &data);
                if is_direct {
                    self.inodes
                        .write_back(number, |unsynced, file| unsynced.write_through(file, offset, &data))?;
                }
            }
            Effect::Resize(size) => self.inodes.change(number, changed, moment.time)?.resize(size),
            Effect::Allocate(end) => self.inodes.change(number, changed, moment.time)?.allocate(end),
            Effect::Record(event) => self.rules.record(number, event, moment.time),
            Effect::Forget(times) => {
                if self.inodes.forget(number, times) {
                    self.rules.forget(number);
                }
            }
        }
        Ok(())
    }

    /// Applies what the backlog has of the requests before the one with this number.
    fn release(&mut self, before: u64) -> io::Result<()> {
        while let Some(entry) = self.backlog.release(before) {
            self.apply(entry).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Applies the whole backlog, so that the inodes have all unsynced changes.
    pub fn release_all(&mut self) -> io::Result<()> {
        self.release(u64::MAX)
    }

    /// Makes durable what has become old enough. Doing so before every request and power cut has the effect
    /// of a timer.
    fn catch_up(&mut self) -> io::Result<()> {
        let time = self.now();
        self.moment = Moment { request: self.moment.request + 1, names: self.names.made(), time };
        self.names.now = time;
        let first_held = self.backlog.first_held(time);
        self.release(first_held)?;

        if self.is_off {
            return Ok(());
        }
        let steps = self.rules.due(time);
        self.take(steps)
    }

    /// Makes durable what a sync does, apart from the backlog.
    fn sync(&mut self, scope: SyncScope) -> io::Result<()> {
        let steps = self.rules.sync(scope);
        self.take(steps)
    }

    /// Begins a sync, which covers the requests before the current one.
    pub fn begin_sync(&mut self, scope: SyncScope) -> io::Result<BegunSync> {
        let file = self.inodes.open(scope.file().unwrap_or(ROOT))?;
        Ok(BegunSync { scope, barrier: self.backlog.raise(self.moment.request), file })
    }

    /// Makes durable what a sync covers, which may need more than it names. After a power cut it does
    /// nothing.
    pub fn finish_sync(&mut self, BegunSync { scope, barrier, file }: BegunSync) -> io::Result<()> {
        let Some(request) = self.backlog.position(&barrier) else { return Ok(()) };
        self.release(request)?;

        let Ok(inode) = self.inodes.get(scope.file().unwrap_or(ROOT)) else {
            // The file was deleted meanwhile, and its data is gone. So a power cut must not bring its name
            // back.
            let steps = self.rules.commit().into_iter().chain([Step::Names]).collect();
            return self.take(steps);
        };
        if let SyncScope::Data(number) = scope
            && inode.unsynced.as_ref().is_some_and(|unsynced| unsynced.allocates(&file))
        {
            return self.sync(SyncScope::File(number));
        }
        self.sync(scope)
    }

    /// Returns the length of a file, as programs see it.
    pub fn size(&mut self, number: u64) -> io::Result<u64> {
        Ok(self.backlog.size(number, self.inodes.size(number)?))
    }

    /// Executes all steps, even after an error, and returns the first error. That error has no `errno`, which
    /// marks it as a failure of the disk itself.
    fn take(&mut self, steps: Vec<Step>) -> io::Result<()> {
        let mut result = Ok(());
        for step in steps {
            let names = self.names.unsynced_among(self.backlog.released_names());
            result = result.and(match step {
                Step::Data(number) => self.inodes.write_back(number, Unsynced::write_back),
                Step::Length(number) => self.inodes.write_back(number, Unsynced::commit_length),
                Step::Names => self.names.commit(names),
                Step::NamesOf(number) => self.names.sync(number, names),
            });
        }
        result.map_err(io::Error::other)
    }

    /// Makes everything durable, also what an earlier attempt has left.
    pub fn write_back(&mut self) -> io::Result<()> {
        let released = self.release_all();
        self.rules.sync(SyncScope::Everything);
        let files = self.unsynced().map(|(number, _)| Step::Data(number)).collect();
        released.and(self.take(files)).and(self.names.close())
    }

    /// Adds a write to the unsynced changes of a file, and keeps the memory for those of all files within its
    /// limit. If it `is_direct`, it is durable as far as it overwrites durable data.
    pub fn write(
        &mut self,
        number: u64,
        offset: u64,
        data: Vec<u8>,
        event: Event,
        is_direct: bool,
    ) -> io::Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        self.unmeasured += data.len() as u64;
        self.submit(number, Effect::Write { offset, data, is_direct })?;
        self.record(number, event);

        if self.unmeasured < MEASURE_EVERY || self.is_off {
            return Ok(());
        }
        self.unmeasured = 0;
        let bytes: u64 = self.unsynced().map(|(_, unsynced)| unsynced.bytes()).sum();
        if bytes > self.rules.dirty_limit() { self.sync(SyncScope::Everything) } else { Ok(()) }
    }

    /// Returns the unsynced changes of all files that have a name, with their numbers, apart from the
    /// backlog.
    pub fn unsynced(&self) -> impl Iterator<Item = (u64, &Unsynced)> {
        let named = self.inodes.iter().filter(|(_, inode)| inode.path().is_some());
        named.filter_map(|(number, inode)| Some((number, inode.unsynced.as_ref()?)))
    }

    /// Loses the unsynced changes, or, with `rng`, a random part of them. Returns what was lost, and the
    /// directory entries that have changed.
    pub fn cut_power(&mut self, mut rng: Option<Rng>) -> io::Result<(PowerCut, Vec<DirectoryEntry>)> {
        self.release_all()?;
        self.backlog = Backlog::default();

        let model = self.rules.model();
        let mut cut =
            PowerCut { model, sees_syncs: std::mem::take(&mut self.sees_syncs), ..PowerCut::default() };
        self.power_cuts += 1;
        self.is_off = false;

        // With torn writes on ext4, the journal may have been committed just before the power cut.
        let commits = model == DiskModel::Ext4 && rng.as_mut().is_some_and(|rng| rng.coin(LAST_COMMIT));
        if commits {
            let steps = self.rules.commit();
            cut.has_kept_metadata = !steps.is_empty();
            self.take(steps)?;
        }
        self.rules = Durability::new(model);

        // In the order of their paths, because the same seed must tear the same files, whichever numbers they
        // have.
        let mut numbers: Vec<u64> = self.unsynced().map(|(number, _)| number).collect();
        numbers.sort_by_cached_key(|number| self.inodes.get(*number).ok()?.path().map(Path::to_owned));

        // Discard or tear the unsynced data of each file, and count what is lost.
        let mut files = Vec::new();
        for number in numbers {
            let file = self.inodes.open(number)?;
            let inode = self.inodes.get(number)?;
            let Some(unsynced) = inode.unsynced.take() else { continue };
            let kept = match (&mut rng, model) {
                (None, _) => 0,
                (Some(rng), DiskModel::Ext4) => unsynced.tear_in_order(&file, commits, rng)?,
                (Some(rng), DiskModel::Posix) => unsynced.tear(&file, rng)?,
            };
            let lost = unsynced.bytes() - kept;
            if lost > 0 || file.metadata()?.len() != unsynced.size {
                let path = inode.path().unwrap_or(Path::new("")).display().to_string();
                cut.record_age(&path, self.moment.time.saturating_sub(inode.changed_at));
                files.push((lost, path));
            }
            cut.losses.bytes += lost;
            cut.losses.kept += kept;
        }
        cut.losses.files = files.len() as u64;
        // The file that has lost most comes first.
        files.sort_by(|(lost, path), (other_lost, other_path)| (other_lost, path).cmp(&(lost, other_path)));
        cut.files = files.into_iter().map(|(_, path)| path).collect();

        // With torn writes under POSIX, a random prefix of the changes of names survives. All changes of
        // names that are still unsynced are then undone.
        if let (Some(rng), DiskModel::Posix) = (&mut rng, model) {
            let kept = rng.below(self.names.len() as u64 + 1) as usize;
            cut.has_kept_metadata = kept > 0;
            self.names.commit(kept)?;
        }
        cut.losses.names = self.names.len() as u64;
        let (changed, times): (Vec<DirectoryEntry>, Vec<Duration>) = self.names.undo()?.into_iter().unzip();
        self.inodes.forget_names(&changed);
        for (entry, time) in changed.iter().zip(times) {
            let path = entry.relative.display().to_string();
            cut.record_age(&path, self.moment.time.saturating_sub(time));
            cut.names.push(path);
        }
        cut.names.sort();
        cut.names.dedup();
        cut.forget_young_ages();
        Ok((cut, changed))
    }

    /// Checks whether the faults permit a write, or one that needs more space.
    pub fn writable(&mut self, grows: bool) -> io::Result<()> {
        match self.faults.error_of_write(grows) {
            Some(error) => Err(self.inject(error)),
            None => Ok(()),
        }
    }

    /// Returns the error with this number, and counts it as the effect of a fault.
    pub fn inject(&mut self, error: i32) -> io::Error {
        self.counters.errors += 1;
        io::Error::from_raw_os_error(error)
    }

    /// Calls `action`. An error of it that neither a fault nor the request explains is recorded as a failure
    /// of the disk itself, and returned without an error number.
    pub fn guarded<T>(&mut self, action: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let injected = self.counters.errors;
        self.catch_up().and_then(|()| action(self)).map_err(|error| {
            use libc::{EDQUOT, EIO, EMFILE, ENFILE, ENOMEM, ENOSPC, EROFS};
            let is_disk_failure = matches!(
                error.raw_os_error(),
                None | Some(EMFILE | ENFILE | ENOMEM | ENOSPC | EDQUOT | EIO | EROFS)
            );
            if !is_disk_failure || self.counters.errors != injected {
                return error;
            }
            self.failure.get_or_insert_with(|| (Instant::now(), error.to_string()));
            io::Error::other(error)
        })
    }
}
