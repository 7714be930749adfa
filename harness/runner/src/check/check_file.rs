//! Checks a history in any supported format while reading it, without keeping all of it in memory.
//!
//! The events are streamed into the checkers, so the model (such as `register`) must be known first. Unless
//! the user has named it, it is guessed from the first operations. If the rest of the file shows that other
//! models apply, the file is read again with these.
//!
//! This file checks one way of reading the file. The module `readings` chooses among several.

use crate::check::analyze::{Analysis, AnomalyEvent};
use crate::check::events::Events;
use crate::check::original_names;
use crate::check::promises;
use crate::check::read_history::{Cores, Timed, Unread, open, scan_until, truncation_note};
use crate::check::statistics::Statistics;
use crate::check::tally::Tally;
use crate::store::history_file::HistoryFile;
use checkers::catalog::{self, ExtraInput, Guess};
use checkers::{Anomaly, Budget, Checker, CheckerSet, Invariants, Report, UnexpectedExits, Verdict};
use cluster::HarnessError;
use formats::{Format, Interpreted, Mapping, Naming, Options, Reader, Scanned, VersionCheck};
use history::jsonl::ReadError;
use history::{Event, History, Sequence, TimedEvent};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

/// How to read and check a history file: its format, the model to check it against, and the limits.
#[derive(Debug, Clone)]
pub struct CheckRequest {
    /// The format of the file; `None` to detect it.
    pub format: Option<Format>,
    /// The model to check the history against, such as `register`; `None` to guess it from the operations.
    pub model: Option<String>,
    /// The consistency model to check; `None` for the strongest of the model.
    pub expect: Option<String>,
    /// Facts that some formats do not record: the initial value of registers, and what nil means.
    pub options: Options,
    /// What the user says about the fields and functions of the file.
    pub mapping: Mapping,
    /// What some models need besides the history: transaction records or logs of nodes.
    pub extra_input: ExtraInput,
    /// The time limit for checking.
    pub time: Duration,
    /// The memory limit for checking, in bytes.
    pub bytes: usize,
}

/// The result of checking a history file, with what the user should know about how it was read.
pub struct CheckedFile {
    /// The verdict and the reports of the checkers.
    pub analysis: Analysis,
    /// How the history was read; `None` if logs of nodes were checked instead.
    pub reader: Option<Reader>,
    /// The models that the history was checked against, such as `register`.
    pub models: Vec<String>,
    /// Whether the models were guessed.
    pub guessed: bool,
    /// The number of entries of the file that were skipped, because they belong to the nemesis and not to a
    /// client.
    pub skipped: u64,
    /// The original names of events, keys, values and processes in the file, to be printed instead of
    /// numbers.
    pub naming: Arc<Naming>,
    /// Ambiguities in the file and how they were resolved.
    pub warnings: Vec<String>,
    /// The original names of the keys and values in the anomalies, by the numbers that stand for them.
    pub original_names: BTreeMap<String, String>,
}

impl CheckedFile {
    /// Returns the name of the history's format; `None` if logs of nodes were checked instead.
    pub fn format(&self) -> Option<&'static str> {
        self.reader.as_ref().map(|reader| if reader.is_table { "csv" } else { reader.format.name() })
    }
}

/// The number of events that are read to guess the model.
const GUESS_EVENTS: usize = 2_000;

/// The number of events between two reports of progress.
const PROGRESS_INTERVAL: usize = 1 << 14;

/// The result of one way to read a file.
pub enum Attempt {
    /// The file was checked; the second field says what was guessed to read it.
    Checked(Box<CheckedFile>, Box<Interpreted>),
    /// The file was not checked, because it must be read with a mapping.
    NeedsMapping,
}

/// Reads the history in `source` with `reader` and checks it. Calls `progress` regularly with the number of
/// events read so far. If `insist` is set, the file is checked even if it needs a mapping.
///
/// # Errors
/// If it cannot be read or is malformed, or the requested model does not exist or cannot check it.
pub fn check(
    source: &HistoryFile,
    request: &CheckRequest,
    reader: &Reader,
    insist: bool,
    progress: &mut dyn FnMut(usize),
) -> Result<Attempt, Unread> {
    // The checkers must exist before the first event is passed on, but the model is known only from the
    // operations. Therefore the beginning of a stream is read twice.
    let mut events = Events::of(source, reader, request.time)?;
    let mut guess = match (&request.model, &events.kept) {
        (Some(_), _) => Guess::default(),
        (None, None) => first_guess(source, reader, request)?,
        (None, Some(kept)) => {
            let mut guess = Guess::default();
            for (_, entry) in kept {
                guess.observe(&entry.event);
            }
            guess
        }
    };
    loop {
        let (attempt, whole) = read(&mut events, request, &guess, insist, progress)?;
        let Some(mut attempt) = attempt else {
            // Later operations in the file show that other models apply than the first ones suggested.
            guess = whole;
            continue;
        };

        if let Attempt::Checked(checked, read) = &mut attempt {
            if request.model.is_some()
                && let Some(warning) = unchecked(&checked.models, &whole.models())
            {
                checked.warnings.push(warning);
            }
            add_limits(checked, &whole, request);
            add_versions(checked, read.versions.take(), request);
        }
        return Ok(attempt);
    }
}

impl CheckedFile {
    /// Whether the history was checked against this model, under any of its names.
    pub fn has_model(&self, name: &str) -> bool {
        self.models.iter().any(|model| catalog::lookup(model).is_ok_and(|model| model.name == name))
    }

    /// Makes the verdict unknown, for this reason. The anomalies are still shown.
    pub fn withhold(&mut self, why: String) {
        for report in &mut self.analysis.reports {
            report.verdict = Verdict::Unknown;
        }
        self.analysis.set_promises(promises::of_reports(&self.analysis.reports));
        self.warnings.push(why);
    }
}

/// Adds warnings about properties of the operations that the chosen models do not check. `whole` is the guess
/// from the whole file.
fn add_limits(checked: &mut CheckedFile, whole: &Guess, request: &CheckRequest) {
    if whole.has_leases() && checked.has_model("lock") && !checked.has_model("leases") {
        let why = "not checked: that each lease lasts as long as requested; --model leases checks that";
        checked.warnings.push(why.to_owned());
    }

    if checked.guessed && request.expect.is_none() && checked.analysis.verdict == Verdict::Valid {
        let stricter = checked.models.iter().filter_map(|model| Guess::stricter_than(model));
        checked.warnings.extend(stricter.map(|what| format!("not checked: {what}")));
    }

    let is_valid_bank = checked.has_model("bank") && checked.analysis.verdict == Verdict::Valid;
    if is_valid_bank && whole.has_unexplained_balances() && request.expect.as_deref() != Some("total") {
        let why = "reads return different maps, but nothing was transferred, so this may be no bank: record the changes, \
                   too, or add --expect total to check only the sum";
        if checked.guessed { checked.withhold(why.to_owned()) } else { checked.warnings.push(why.to_owned()) }
    }
}

/// Adds the report on the versions of registers, if the file has some and linearizability is expected.
fn add_versions(checked: &mut CheckedFile, versions: Option<VersionCheck>, request: &CheckRequest) {
    let Some(VersionCheck { operations, violations, doubt, .. }) = versions else { return };
    let is_linearizable = matches!(request.expect.as_deref(), None | Some("linearizable" | "all"));
    if !checked.has_model("register") || !is_linearizable {
        checked.warnings.push("not checked: versions, which only --model register checks".to_owned());
        return;
    }
    // If the values already show anomalies, the versions would only repeat them with less detail.
    if checked.analysis.verdict == Verdict::Invalid {
        return;
    }

    let (verdict, summary) = match violations.first() {
        None => (
            Verdict::Valid,
            format!("{operations} operations, none with a lower version than an earlier one"),
        ),
        Some((name, _)) => {
            let verdict = if doubt.is_some() { Verdict::Unknown } else { Verdict::Invalid };
            (verdict, format!("the versions of {operations} operations show a {name}"))
        }
    };
    let mut anomalies = Vec::new();
    for (name, story) in violations {
        anomalies.push(Anomaly {
            name: name.to_owned(),
            key: None,
            story,
            events: Vec::new(),
            circles: Vec::new(),
        });
    }

    if let Some(doubt) = doubt {
        checked.warnings.push(doubt);
    }
    checked.analysis.reports.push(Report {
        checker: "versions".to_owned(),
        verdict,
        summary,
        anomalies,
        measures: Vec::new(),
    });
    checked.analysis.set_promises(promises::of_reports(&checked.analysis.reports));
}

/// Returns a warning if the history also has operations that the chosen model does not cover.
fn unchecked(models: &[String], present: &[&str]) -> Option<String> {
    let chosen = models.iter().filter_map(|model| catalog::lookup(model).ok()).map(|entry| entry.name);
    let chosen: Vec<&str> = chosen.filter(|name| present.contains(name)).collect();
    let others: Vec<&str> = present.iter().copied().filter(|name| !chosen.contains(name)).collect();
    if !chosen.is_empty() && !others.is_empty() {
        let others = others.join(", ");
        Some(format!("not checked, because --model excludes them: operations of the models {others}"))
    } else {
        None
    }
}

/// Reads a file once and checks it against the models in `guess`. Also returns a guess from the whole file.
/// If that names other models, the file is not checked and must be read again.
fn read(
    events: &mut Events<'_>,
    request: &CheckRequest,
    guess: &Guess,
    insist: bool,
    progress: &mut dyn FnMut(usize),
) -> Result<(Option<Attempt>, Guess), Unread> {
    let reader = events.reader;
    let format = events.reader.format;
    let Models { names: models, checkers: of_models } = checkers(format, request, guess)?;
    let mut checkers: Vec<&dyn Checker> = of_models.iter().map(AsRef::as_ref).collect();
    if format == Format::Jsonl {
        checkers.extend([&Invariants as &dyn Checker, &UnexpectedExits]);
    }
    let mut checker_set = CheckerSet::new(&checkers, request.bytes);
    checker_set.reserve(events.estimated_count()?);

    // Stream the events into the checkers, and meanwhile guess the models from the whole file.
    let mut sequence = Sequence::default();
    let mut whole = Guess::default();
    let mut read = events.scan(request.time, |line, entry| {
        let index = sequence.len();
        let admitted = sequence.admit(entry.time, &entry.event);
        admitted.map_err(|source| ReadError::Malformed { line, source })?;
        if index.is_multiple_of(PROGRESS_INTERVAL) {
            progress(index);
        }
        if matches!(&entry.event, Event::Invoke { call, .. } if call.is_own()) {
            let why = "no model knows the operations of a definition; check the whole run directory, without --model";
            return Err(ReadError::Garbled { line, why: why.to_owned() });
        }
        whole.observe(&entry.event);
        checker_set.observe(index, entry);
        Ok(())
    })?;
    progress(sequence.len());
    if read.needs_mapping && !insist {
        return Ok((Some(Attempt::NeedsMapping), whole));
    }
    if request.model.is_none() && models != guessed_models(&whole, request) {
        return Ok((None, whole));
    }

    // Finish the checkers, and collect the events that their anomalies refer to. If the checkers have not
    // kept the history, these events are picked from the file again.
    let torn = truncation_note(&read.scanned, format);
    let Scanned { names, labels, skipped, warnings, .. } = std::mem::take(&mut read.scanned);
    checker_set.set_id_info(names.id_info());
    let naming = Arc::new(Naming { names, events: labels });
    let mut shown =
        NamedEvents { naming: &naming, anomaly_events: Vec::new(), original_names: BTreeMap::new() };
    let reports = naming.scope(|| {
        let (mut reports, history) = checker_set.finish(&Budget::new(request.time, request.bytes));
        // Only the simulator checks invariants; for other histories the absence of violations means nothing.
        reports.retain(|report| report.checker != Invariants.name() || report.verdict == Verdict::Invalid);
        let anomalies = reports.iter().flat_map(|report| &report.anomalies);
        let named: BTreeSet<usize> = anomalies.flat_map(|anomaly| anomaly.events.clone()).collect();
        match &history {
            Some(history) => {
                let entries = named.iter().filter_map(|at| Some((*at, history.entries().get(*at)?)));
                for (at, entry) in entries {
                    shown.add(at, entry);
                }
            }
            None => events.pick(&named, |at, entry| shown.add(at, entry))?,
        }
        // Freeing a large history takes long, so a thread does it if one can be started.
        drop(std::thread::Builder::new().spawn(move || drop(history)));
        Ok::<_, String>(reports)
    })?;

    let NamedEvents { anomaly_events, original_names, .. } = shown;
    let analysis = Analysis { torn, anomaly_events, ..Analysis::of(reports, sequence.len()) };
    let reader = Some(reader.clone());
    let guessed = request.model.is_none();
    let checked =
        CheckedFile { analysis, reader, models, guessed, skipped, naming, warnings, original_names };
    Ok((Some(Attempt::Checked(Box::new(checked), Box::new(read))), whole))
}

/// Collects the events that anomalies refer to.
struct NamedEvents<'l> {
    naming: &'l Naming,
    anomaly_events: Vec<AnomalyEvent>,
    original_names: BTreeMap<String, String>,
}

impl NamedEvents<'_> {
    fn add(&mut self, index: usize, entry: &TimedEvent) {
        original_names::collect(&entry.event, &self.naming.names, &mut self.original_names);
        self.anomaly_events.push(AnomalyEvent::of(index, entry));
    }
}

/// Checks the node logs in `request`, without a history, against a model such as `log-pattern`. `name` is the
/// name of the logs in error messages.
///
/// # Errors
/// If the model has no checker.
pub fn check_logs(name: &str, model: &str, request: &CheckRequest) -> Result<CheckedFile, HarnessError> {
    let checker = checker(model, request.expect.as_deref(), Format::Jsonl, request)
        .map_err(|why| HarnessError::new(format!("check {name}"), why))?;
    let budget = Budget::new(request.time, request.bytes);
    let reports = checkers::check_all(&[&*checker], &History::new(), &budget);
    Ok(CheckedFile {
        analysis: Analysis::of(reports, 0),
        reader: None,
        models: vec![model.to_owned()],
        guessed: false,
        skipped: 0,
        naming: Arc::default(),
        warnings: Vec::new(),
        original_names: BTreeMap::new(),
    })
}

impl Analysis {
    /// Combines the reports on a history without a run directory.
    fn of(reports: Vec<checkers::Report>, events: usize) -> Analysis {
        let promises = promises::of_reports(&reports);
        Analysis {
            verdict: promises.verdict(),
            promises,
            reports,
            events,
            digest: String::new(),
            torn: None,
            numbers: Statistics::default(),
            tally: Tally::default(),
            fault_counts: BTreeMap::new(),
            faults: Vec::new(),
            anomaly_events: Vec::new(),
        }
    }
}

/// Guesses the model from the first events; or from all events if no model that applies to the first ones has
/// the expected level.
fn first_guess(file: &HistoryFile, reader: &Reader, request: &CheckRequest) -> Result<Guess, Unread> {
    let first = guess(file, reader, request, GUESS_EVENTS)?;
    match checkers(reader.format, request, &first) {
        Ok(_) => Ok(first),
        Err(_) => guess(file, reader, request, usize::MAX),
    }
}

/// Guesses the model from the first events, at most `limit`.
fn guess(file: &HistoryFile, reader: &Reader, request: &CheckRequest, limit: usize) -> Result<Guess, Unread> {
    let source = Timed::new(open(file, Some(reader.format))?.source, request.time);
    let mut guess = Guess::default();
    let mut events = 0;
    let scanned = scan_until(reader, source, Cores::One, |_, entry| {
        guess.observe(&entry.event);
        events += 1;
        Ok(if events < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    });
    Ok(scanned.map(|_| guess)?)
}

/// The models that a history is checked against.
struct Models {
    names: Vec<String>,
    checkers: Vec<Box<dyn Checker>>,
}

/// Returns the models of a guess, or `register` if the history contains no calls.
fn guessed_models(guess: &Guess, request: &CheckRequest) -> Vec<&'static str> {
    let mut models = guess.models();
    if guess.has_leases() && request.expect.is_none() {
        models.push("leases");
    }
    if models.is_empty() { vec!["register"] } else { models }
}

/// Returns the chosen model or all guessed ones, with their checkers.
fn checkers(format: Format, request: &CheckRequest, guess: &Guess) -> Result<Models, String> {
    let expect = request.expect.as_deref();
    let models = match &request.model {
        Some(model) => vec![model.as_str()],
        None => guessed_models(guess, request),
    };

    // With several guessed models it is enough if one has the expected level. If none has, the error is that
    // of the first.
    let mut checkers = Vec::new();
    let is_level_known =
        models.len() > 1 && models.iter().any(|model| checker(model, expect, format, request).is_ok());
    for model in &models {
        let made = match checker(model, expect, format, request) {
            Err(_) if is_level_known => checker(model, None, format, request)?,
            made => made?,
        };
        checkers.push(guess.only(model, made));
    }
    Ok(Models { names: models.iter().map(|model| (*model).to_owned()).collect(), checkers })
}

fn checker(
    model: &str,
    expect: Option<&str>,
    format: Format,
    request: &CheckRequest,
) -> Result<Box<dyn Checker>, String> {
    let extra_input = ExtraInput { lacks_faults: format != Format::Jsonl, ..request.extra_input.clone() };
    catalog::lookup(model)?.checker_with(expect, format.has_time(), extra_input)
}
