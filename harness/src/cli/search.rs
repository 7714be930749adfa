//! What `tribunal search` adds to a sweep: its defaults, its corpus, and the coverage report.
//!
//! A *sweep* runs many tests. A *search* is a sweep that records which *places* its runs have reached: points
//! in a node's execution, such as a function or a sync. The *corpus* is the directory that keeps these
//! records for later searches.

use super::terminal;
use cluster::HarnessError;
use explore::search::coverage::{self, Coverage};
use explore::search::{Ledger, Record, corpus};
use explore::sweep::directory;
use explore::sweep::report::lines_for_systems;
use explore::sweep::results::{self, TestLine};
use runner::store::files;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The default of `--time-budget`, unless `--seeds` is given.
pub const TIME_BUDGET: Duration = Duration::from_secs(10 * 60);

/// The directory of a corpus.
pub struct Corpus {
    directory: PathBuf,
}

/// What the searches of a corpus have reached, as text.
pub struct Reached {
    /// A few lines for the terminal.
    pub summary: String,
    /// The text for the report.
    pub details: String,
}

impl Corpus {
    /// Returns the corpus in the `given` directory, or else the one in the store.
    pub fn at(given: Option<&Path>, store: &Path) -> Corpus {
        let directory = match given {
            Some(directory) => directory.to_owned(),
            None => store.join(corpus::DIRECTORY),
        };
        Corpus { directory }
    }

    /// Returns the records of the corpus, and warns of damaged files.
    pub fn read(&self) -> Result<Vec<Record>, HarnessError> {
        corpus::read(&self.directory, terminal::warn)
    }

    /// Adds what the search in this directory has learned so far.
    pub fn add(&self, search: &Path) -> Result<(), HarnessError> {
        let plan = directory::read_plan(search)?;
        let Some(name) = plan.name_in_corpus() else { return Ok(()) };
        let results = results::read(search)?;
        let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        let learned: Vec<_> = results.iter().flat_map(|line| &line.learned).collect();
        corpus::write(&self.directory, &name, &learned)
    }

    /// Adds these searches to the corpus, and writes a coverage page for the systems in `results` into the
    /// directory of the first search.
    pub fn conclude(&self, searches: &[PathBuf], results: &[TestLine]) -> Result<Reached, HarnessError> {
        for search in searches {
            self.add(search)?;
        }
        let ledger = Ledger::of(&corpus::read(&self.directory, |_| {})?);
        // The runs of classic scenarios record no places.
        let guided = results.iter().filter(|line| line.classic.is_none());
        let systems: BTreeSet<_> = guided.map(|line| &line.subject.system).collect();
        let mut systems: Vec<_> = systems.into_iter().map(|system| Coverage::of(&ledger, system)).collect();
        // A system without places comes first, so that the summary names it.
        systems.sort_by_key(Coverage::has_places);
        let summaries: Vec<String> = systems.iter().map(Coverage::summary).collect();
        let text: String = systems.iter().map(Coverage::text).collect();

        let page = searches[0].join(coverage::PAGE);
        let first = &searches[0];
        files::keeping_earlier(first, &[coverage::PAGE], || {
            files::replace(first, coverage::PAGE, coverage::page(&systems))
        })
        .flatten()
        .map_err(|error| HarnessError::new(format!("write {}", page.display()), error))?;
        let place = format!("places:     {}\n", page.display());
        Ok(Reached {
            summary: lines_for_systems("searched:", &summaries) + &place,
            details: format!("{text}\n{place}corpus:     {}\n", self.directory.display()),
        })
    }
}
