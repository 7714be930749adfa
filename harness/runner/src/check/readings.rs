//! Chooses how to read a history file, and keeps guesses about it from deciding the verdict.
//!
//! A file is first streamed with the meaning that it has in Jepsen. If that fails or leaves doubts, it is
//! read as a whole with a guessed mapping. If another reading is possible and gives another verdict, the
//! verdict is unknown.
//!
//! A *mapping* (`--map`) says what the fields and words of a file mean, and a *reading* is the history that
//! results from one mapping. A *suspicion* is an alternative mapping that the reader proposes. To *withhold*
//! a verdict is to replace it by unknown, with a message that says which option settles the question.

use crate::check::check_file::{self, Attempt, CheckRequest, CheckedFile};
use crate::check::read_history::{Unread, check_options, open};
use crate::store::history_file::HistoryFile;
use checkers::{Isolation, Verdict, catalog};
use cluster::HarnessError;
use formats::{Interpreted, Reader, Suspicion};
use std::io::ErrorKind;

/// Words in the names of anomalies that a write before the beginning of an excerpt can explain.
const UNWRITTEN: [&str; 6] = ["phantom", "garbage", "unexpected", "future", "out of bounds", "never"];

/// Returns the reader that a request describes for a file.
///
/// # Errors
/// If the file cannot be opened, the model is unknown, or an option does not apply to the format.
pub fn reader(source: &HistoryFile, request: &CheckRequest) -> Result<Reader, String> {
    let opened = open(source, request.format)?;
    check_options(opened.format, &request.options)?;
    let mut reader = Reader::new(opened.format, request.options);
    if !request.mapping.is_empty() && !reader.has_records() {
        return Err(format!("--map applies only to edn, json, csv and log, not to {}", opened.format));
    }
    reader.is_table = opened.is_table;
    if opened.is_table || !request.mapping.is_empty() {
        reader.mapping = Some(request.mapping.clone());
    }
    if let Some(model) = &request.model {
        reader.model = Some(catalog::lookup(model)?.name.to_owned());
    }
    reader.max_bytes = request.bytes / 2;
    Ok(reader)
}

/// Reads the history in `source` and checks it. Calls `progress` regularly with the number of events read so
/// far.
///
/// # Errors
/// If it cannot be read or is malformed, or the requested model does not exist or cannot check it.
pub fn check(
    source: &HistoryFile,
    request: &CheckRequest,
    progress: &mut dyn FnMut(usize),
) -> Result<CheckedFile, Unread<HarnessError>> {
    let checked = reader(source, request)
        .map_err(Unread::from)
        .and_then(|reader| Readings { source, request, progress }.check(reader));
    let mut checked = checked.map_err(|why| why.doing(format!("check {}", source.name)))?;
    checked.analysis.require_whole_file();
    Ok(checked)
}

/// Checks one file in each of the ways in which it can be read.
struct Readings<'r> {
    source: &'r HistoryFile,
    request: &'r CheckRequest,
    progress: &'r mut dyn FnMut(usize),
}

impl Readings<'_> {
    /// Checks the most plausible reading, and then tests whether the verdict depends on a guess.
    fn check(&mut self, reader: Reader) -> Result<CheckedFile, Unread> {
        let (mut checked, read) = self.first(reader)?;
        let Some(reader) = checked.reader.clone() else { return Ok(checked) };

        // Maelstrom's counters need only be eventually consistent, so an invalid one is checked again for
        // that.
        let is_guessed = self.request.model.is_none() && self.request.expect.is_none();
        let mut request = self.request.clone();
        if is_guessed
            && read.has_final_reads
            && checked.models == ["counter"]
            && checked.analysis.verdict == Verdict::Invalid
        {
            request.expect = Some("eventual".to_owned());
            (checked, _) = self.with(&request, &reader)?;
            let why = "guessed: --expect eventual, because reads are marked as final, as in Maelstrom; with --expect all, \
                       which also checks the other reads, the history is invalid";
            checked.warnings.push(why.to_owned());
        }

        // If one entry of the mapping has an alternative, both must give the same verdict.
        let verdict = checked.analysis.verdict;
        if let Some(other) = &read.other
            && (other.is_as_likely || verdict == Verdict::Invalid)
        {
            let chosen = &other.chosen;
            let entry = other.entry;
            let mut reader = reader.clone();
            reader.mapping.get_or_insert_default().add(entry)?;
            let second = self.verdict_with(&request, &reader).unwrap_or(verdict);
            if second != verdict && verdict != Verdict::Unknown {
                let both = format!("{verdict} with --map {chosen}, but {second} with --map {entry}");
                checked.withhold(format!("the history is {both}: choose one"));
            }
        }

        // A valid verdict must survive the likely mappings, and an invalid one all suspected mappings.
        if checked.analysis.verdict == Verdict::Valid
            && let Some(why) = self.overturn(&read.suspicions, &request, reader.clone())
        {
            checked.withhold(why);
        }
        if checked.analysis.verdict == Verdict::Invalid
            && read.has_only_completions
            && let Some(why) = self.needs_order_of_file(&request, &reader)
        {
            checked.withhold(why);
        }
        if checked.analysis.verdict == Verdict::Invalid {
            let doubt = doubt(&checked, &read);
            if let Some(why) = self.confirm(&read.suspicions, &request, reader.clone()).or(doubt) {
                checked.withhold(why);
            } else if let Some(cautious) = read.suspicions.iter().find(|suspicion| suspicion.is_cautious) {
                let mut reader = reader;
                reader.mapping = Some(cautious.mapping.clone());
                if let Ok((certain, _)) = self.with(&request, &reader) {
                    checked = certain;
                }
            }
        }
        Ok(checked)
    }

    /// Checks a valid history with each likely mapping. Returns a message about the first mapping that shows
    /// an anomaly.
    fn overturn(
        &mut self,
        suspicions: &[Suspicion],
        request: &CheckRequest,
        mut reader: Reader,
    ) -> Option<String> {
        for Suspicion { mapping, denial, option, .. } in
            suspicions.iter().filter(|suspicion| suspicion.is_likely)
        {
            reader.mapping = Some(mapping.clone());
            if self.verdict_with(request, &reader) == Some(Verdict::Invalid) {
                return Some(format!(
                    "the history is valid with {denial}, but invalid with {option}: choose one"
                ));
            }
        }
        None
    }

    /// Handles a file that has only completions and no invocations. Returns a message if the history is
    /// invalid only because of the order between different processes. That order may mean nothing, because
    /// the file may be the logs of the processes, one after the other.
    fn needs_order_of_file(&mut self, request: &CheckRequest, reader: &Reader) -> Option<String> {
        let level: Isolation = match &request.expect {
            Some(level) => level.parse().ok()?,
            None => Isolation::StrictSerializable,
        };
        let weaker = level.name().strip_prefix("strict-").or(level.name().strip_prefix("strong-"))?;
        if weaker.starts_with("session-") || request.mapping.keeps_order_of_file() {
            return None;
        }

        let level = format!("strong-session-{weaker}");
        let request = CheckRequest { expect: Some(level.clone()), ..request.clone() };
        if self.verdict_with(&request, reader)? == Verdict::Invalid {
            return None;
        }
        Some(format!(
            "the anomalies depend on the order between processes: add --map order=file if the file has the completions \
                 in the order of time, or else --expect {level}"
        ))
    }

    /// Checks an invalid history with each suspected mapping. Returns a message about the simplest mappings
    /// that leave no anomaly; `None` if the history is invalid with all of them.
    fn confirm(
        &mut self,
        suspicions: &[Suspicion],
        request: &CheckRequest,
        mut reader: Reader,
    ) -> Option<String> {
        let mut denial = None;
        let mut readings = Vec::new();
        for suspicion in suspicions {
            if denial.is_some() && suspicion.is_compound {
                continue;
            }
            reader.mapping = Some(suspicion.mapping.clone());
            let verdict = self.verdict_with(request, &reader).unwrap_or(Verdict::Invalid);
            if verdict != Verdict::Invalid {
                denial.get_or_insert(&suspicion.denial);
                readings.push(format!("{verdict} with {}", suspicion.option));
            }
        }
        Some(format!("the history is invalid with {}, but {}: choose one", denial?, readings.join(", and ")))
    }

    /// Checks the file as a stream if that leaves no doubts, or else with a mapping.
    fn first(&mut self, reader: Reader) -> Result<(CheckedFile, Interpreted), Unread> {
        if reader.mapping.is_some() || !reader.has_records() {
            return self.with(self.request, &reader);
        }
        let error = match check_file::check(self.source, self.request, &reader, false, self.progress) {
            Ok(Attempt::Checked(checked, read)) => return Ok(self.with_all_fields(*checked, *read, reader)),
            Ok(Attempt::NeedsMapping) => None,
            Err(why) if why.kind == ErrorKind::TimedOut => return Err(why),
            Err(why) => Some(why),
        };

        let mut whole = reader.clone();
        whole.mapping = Some(self.request.mapping.clone());
        match (self.with(self.request, &whole), error) {
            (Err(why), Some(error)) if why.kind == ErrorKind::OutOfMemory => Err(error),
            (Err(why), None) if why.kind == ErrorKind::OutOfMemory => {
                let (mut checked, read) = self.with(self.request, &reader)?;
                checked.withhold(
                    "to settle this, the file must fit into memory: raise --memory-budget".to_owned(),
                );
                Ok((checked, read))
            }
            (result, _) => result,
        }
    }

    /// Scans an invalid history again with a mapping, if streaming has skipped fields, or a read has returned
    /// a value that was never written. Only that scan finds the guesses and suspicions that may explain the
    /// anomalies.
    fn with_all_fields(
        &self,
        mut checked: CheckedFile,
        mut read: Interpreted,
        mut reader: Reader,
    ) -> (CheckedFile, Interpreted) {
        if (read.has_unread_fields || has_anomaly_with(&checked, &["phantom", "unexpected"]))
            && checked.analysis.verdict == Verdict::Invalid
        {
            reader.mapping = Some(self.request.mapping.clone());
            let opened = open(self.source, Some(reader.format)).ok();
            let whole = opened.and_then(|opened| reader.scan(opened.source, |_, _| Ok(())).ok());
            let whole = whole.unwrap_or_default();
            read.guesses = if read.has_unread_fields { whole.guesses } else { Vec::new() };
            read.suspicions = whole.suspicions;
            checked.warnings.extend(read.guesses.clone());
        }
        (checked, read)
    }

    /// Returns the verdict of one reading; `None` if the file cannot be read in that way.
    fn verdict_with(&mut self, request: &CheckRequest, reader: &Reader) -> Option<Verdict> {
        let (checked, _) = self.with(request, reader).ok()?;
        Some(checked.analysis.verdict)
    }

    /// Checks the file with this reader, even if it may need a mapping.
    fn with(
        &mut self,
        request: &CheckRequest,
        reader: &Reader,
    ) -> Result<(CheckedFile, Interpreted), Unread> {
        match check_file::check(self.source, request, reader, true, self.progress)? {
            Attempt::Checked(checked, read) => Ok((*checked, *read)),
            Attempt::NeedsMapping => Err("the file needs --map".to_owned().into()),
        }
    }
}

/// Returns what other than a bug of the system may explain the anomalies of a file.
fn doubt(checked: &CheckedFile, read: &Interpreted) -> Option<String> {
    let is_mixed = checked.guessed
        && checked.reader.as_ref().is_some_and(Reader::has_records)
        && shares_reads(&checked.models);
    let is_explained = read.is_excerpt
        && has_anomaly_with(checked, &UNWRITTEN)
        && !has_anomaly_with(checked, &["stale", "lost element"]);

    let why = if !read.guesses.is_empty() {
        "the anomalies may come from how the file was read: settle that as described above"
    } else if is_mixed {
        "the reads of registers and of other objects look alike: check each kind in a file of its own"
    } else if is_explained {
        "operations before the excerpt may explain the anomalies: check the whole history"
    } else if read.has_only_completions && checked.has_model("log") && has_only(checked, "future read") {
        "the anomalies depend on when calls began: record the invocations, too"
    } else if may_be_clock_fault(checked) {
        "a lease may end early if the nemesis changed clocks: add --model leases if it did not, or else --model lock"
    } else {
        return None;
    };
    Some(why.to_owned())
}

/// Whether several of these models have a function `read` or `get`, which a file can have only for one of
/// them.
fn shares_reads(models: &[String]) -> bool {
    let has_register = models.iter().any(|model| model == "register");
    has_register && models.iter().any(|model| ["counter", "set", "list", "text"].contains(&model.as_str()))
}

/// Whether only the guessed model `leases` is violated, in a file with faults, whose kinds are not read.
fn may_be_clock_fault(checked: &CheckedFile) -> bool {
    let mut invalid = checked.analysis.reports.iter().filter(|report| report.verdict == Verdict::Invalid);
    checked.guessed && checked.skipped > 0 && invalid.all(|report| report.checker == "leases")
}

/// Whether all anomalies have this name.
fn has_only(checked: &CheckedFile, name: &str) -> bool {
    checked.analysis.reports.iter().flat_map(|report| &report.anomalies).all(|anomaly| anomaly.name == name)
}

/// Whether the name of some anomaly has one of these words.
fn has_anomaly_with(checked: &CheckedFile, words: &[&str]) -> bool {
    let mut anomalies = checked.analysis.reports.iter().flat_map(|report| &report.anomalies);
    anomalies.any(|anomaly| words.iter().any(|word| anomaly.name.contains(word)))
}
