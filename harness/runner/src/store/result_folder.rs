//! The folders in which comparisons, regression tests and `steps` keep their results.
//!
//! Each such command has a folder of its own, such as `store/compare-20260314T092653.589`. The store itself
//! has copies of the latest results, such as `store/compare.html`. They are no links, because a browser would
//! resolve the addresses in a page from the place of the link.

use super::run_directory::{RunDirectory, create_numbered, format_start, is_start};
use super::{files, in_use, runs};
use cluster::HarnessError;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The results of a comparison.
pub const COMPARISON: Kind =
    Kind { name: "compare", files: &["compare.json", "compare.html", "compare.csv", "compare.xml"] };
/// The results of regression tests.
pub const REGRESSIONS: Kind = Kind { name: "regressions", files: &["regressions.xml", "regressions.html"] };
/// The results of `tribunal steps`.
pub const STEPS: Kind = Kind { name: "steps", files: &["steps.xml", "steps.html"] };

/// The file in each run that a comparison has kept, with the name of the comparison's folder.
const MARK: &str = "kept-for-comparison";
/// The file in the store that a command locks while it changes the copies.
const LOCK: &str = ".latest.lock";

/// What one kind of command stores.
#[derive(Debug, Clone, Copy)]
pub struct Kind {
    /// The beginning of the names of its folders.
    name: &'static str,
    /// The names of its files. The first one identifies the results.
    pub files: &'static [&'static str],
}

/// The folder with the results of one command.
#[derive(Debug)]
pub struct ResultFolder {
    /// The path of the folder, directly below its store.
    pub path: PathBuf,
    kind: Kind,
}

impl ResultFolder {
    /// Creates the folder of this command in `store`.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn create(store: &Path, kind: Kind) -> Result<ResultFolder, HarnessError> {
        let folder = ResultFolder::create_at(store, kind, &jiff::ZonedDateTime::now()).map_err(|error| {
            HarnessError::new(format!("create a directory in {}", store.display()), error)
                .advise("Choose a writable directory with --store DIR.")
        })?;
        in_use::hold(&folder.path);
        Ok(folder)
    }

    fn create_at(store: &Path, kind: Kind, time: &jiff::ZonedDateTime) -> io::Result<ResultFolder> {
        files::create_directory(store, "")?;
        let path = create_numbered(store, &format!("{}-{}", kind.name, format_start(time)))?;
        Ok(ResultFolder { path, kind })
    }

    /// Returns the folder at `path`; `None` if that is something else.
    pub fn at(path: &Path) -> Option<ResultFolder> {
        let (name, start) = path.file_name()?.to_str()?.split_once('-')?;
        let kind = [COMPARISON, REGRESSIONS, STEPS].into_iter().find(|kind| kind.name == name)?;
        let is_folder = is_start(start) && path.symlink_metadata().is_ok_and(|found| found.is_dir());
        if is_folder { Some(ResultFolder { path: path.components().collect(), kind }) } else { None }
    }

    /// Returns the folders in a store, the newest first.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn all(store: &Path) -> Result<Vec<ResultFolder>, HarnessError> {
        let directories = runs::directories(store)?;
        let mut folders: Vec<_> = directories.iter().filter_map(|path| ResultFolder::at(path)).collect();
        folders.sort_by_cached_key(ResultFolder::age);
        Ok(folders)
    }

    /// Returns the store that has this folder.
    pub fn store(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    fn name(&self) -> &[u8] {
        self.path.file_name().unwrap_or_default().as_encoded_bytes()
    }

    /// Returns the time since the results were written.
    pub fn age(&self) -> Duration {
        let metadata = files::metadata(&self.path, self.kind.files[0]).or_else(|_| self.path.metadata());
        let written = metadata.and_then(|metadata| metadata.modified());
        written.ok().and_then(|time| time.elapsed().ok()).unwrap_or_default()
    }

    /// Records that the run in this directory belongs to these results.
    ///
    /// # Errors
    /// If the run directory cannot be written.
    pub fn claim(&self, run: &RunDirectory) -> Result<(), HarnessError> {
        run.write(MARK, self.name())
    }

    /// Returns whether the run in this directory belongs to these results.
    pub fn has_claimed(&self, run: &Path) -> bool {
        let Ok(name) = files::read(run, MARK) else { return false };
        if !name.is_empty() {
            return name == self.name();
        }
        // An empty mark names no results, so the results must name the run.
        let place = run.strip_prefix(self.store()).unwrap_or(run);
        let data = files::read_text(&self.path, self.kind.files[0]).unwrap_or_default();
        data.contains(&format!("\"{}\"", place.display()))
    }

    /// Writes the results, and makes them the latest of the store. `contents` are in the order of
    /// [`Kind::files`], and the addresses in a page are relative to the store.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn publish(&self, contents: &[String]) -> Result<(), HarnessError> {
        for (name, text) in self.kind.files.iter().zip(contents) {
            self.write(name, text.as_bytes()).map_err(|error| unwritable(&self.path.join(name), error))?;
        }

        let store = self.store();
        let _lock = lock_copies(store);
        self.keep_results_without_folder()?;
        for (name, text) in self.kind.files.iter().zip(contents) {
            files::replace(store, name, text).map_err(|error| unwritable(&store.join(name), error))?;
        }
        Ok(())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if name.ends_with(".html") {
            return files::replace(&self.path, name, one_level_down(&String::from_utf8_lossy(bytes)));
        }
        files::replace(&self.path, name, bytes)
    }

    /// Gives the latest results a folder if they lie only in the store itself.
    fn keep_results_without_folder(&self) -> Result<(), HarnessError> {
        let store = self.store();
        let Ok(latest) = files::metadata(store, self.kind.files[0]) else { return Ok(()) };
        let mut others = ResultFolder::all(store)?;
        others.retain(|other| other.kind.name == self.kind.name && other.name() != self.name());
        if !latest.is_file() || others.iter().any(ResultFolder::is_latest) {
            return Ok(());
        }

        let kept = latest.modified().and_then(|written| self.keep_copies(written));
        kept.map_err(|error| {
            let doing = format!("keep the earlier {}", store.join(self.kind.files[0]).display());
            HarnessError::new(doing, error).advise(format!("The new results are in {}.", self.path.display()))
        })
    }

    fn keep_copies(&self, written: SystemTime) -> io::Result<()> {
        let time = jiff::ZonedDateTime::try_from(written).map_err(io::Error::other)?;
        let folder = ResultFolder::create_at(self.store(), self.kind, &time)?;
        for name in self.kind.files {
            match files::read(self.store(), name) {
                Err(error) if error.kind() == ErrorKind::NotFound || files::is_refusal(&error) => {}
                bytes => {
                    folder.write(name, &bytes?)?;
                    files::open(&folder.path, name)?.set_modified(written)?;
                }
            }
        }
        Ok(())
    }

    /// Returns whether the copies in the store are those of these results.
    fn is_latest(&self) -> bool {
        let name = self.kind.files[0];
        match (files::read(&self.path, name), files::read(self.store(), name)) {
            (Ok(own), Ok(copy)) => own == copy,
            _ => false,
        }
    }

    /// Removes the folder if it has no results.
    pub fn remove_if_empty(&self) {
        // Only an empty directory can be removed this way.
        let _has_files = fs::remove_dir(&self.path);
    }

    /// Deletes the results, with their copies if they are the latest. Other files in the folder stay.
    ///
    /// # Errors
    /// If their command is in progress, or a file cannot be deleted.
    pub fn delete(&self) -> Result<(), HarnessError> {
        let doing = format!("delete {}", self.path.display());
        runs::refuse_if_held(&self.path)?;

        let _lock = lock_copies(self.store());
        let mut directories = vec![self.path.as_path()];
        if self.is_latest() {
            directories.push(self.store());
        }
        for directory in directories {
            for name in self.kind.files {
                if let Err(error) = fs::remove_file(directory.join(name))
                    && error.kind() != ErrorKind::NotFound
                {
                    return Err(HarnessError::new(doing, error));
                }
            }
        }
        self.remove_if_empty();
        Ok(())
    }
}

/// Replaces a copy in a store, whose original lies in the directory of a run or a sweep.
///
/// # Errors
/// If it cannot be written.
pub fn publish_copy(store: &Path, name: &str, text: &str) -> Result<(), HarnessError> {
    let _lock = lock_copies(store);
    files::replace(store, name, text).map_err(|error| unwritable(&store.join(name), error))
}

/// Waits until no other command changes the copies in a store. Returns `None` where locks are not available.
fn lock_copies(store: &Path) -> Option<File> {
    files::append(store, LOCK).ok().filter(|file| file.lock().is_ok())
}

/// Returns a page whose links lead to the same runs from a folder of the store.
fn one_level_down(page: &str) -> String {
    page.replace("<a href=\"", "<a href=\"../").replace("<a href=\"../#", "<a href=\"#")
}

fn unwritable(path: &Path, error: io::Error) -> HarnessError {
    HarnessError::new(format!("write {}", path.display()), error)
}
