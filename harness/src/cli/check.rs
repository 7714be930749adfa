//! `tribunal check`: checks recorded runs and histories.
//!
//! Each argument is checked in one of three ways:
//!
//! * `check_run` uses the checkers of a workload, which `--workload` or the run's `test.json` names. If this
//!   is the check that the test itself made, the results in the run directory are updated.
//! * `check_history` checks a history against a model, which `--model` names or which is guessed.
//! * `check_logs` checks the logs of nodes, and needs no history.
//!
//! The result is printed as text or JSON. `--explain` also writes an explanation, a page and plots.

use crate::cli::args::CheckArgs;
use crate::cli::exit::{Exit, Failure};
use crate::cli::terminal::escape;
use crate::cli::terminal::progress::ReadProgress;
use crate::cli::{memory_watch, terminal};
use checkers::catalog::{self, ExtraInput, RequiredInput};
use checkers::{Budget, Verdict};
use cluster::HarnessError;
use formats::{Mapping, Naming, Options};
use history::{EventNumber, History};
use parking_lot::Mutex;
use runner::check::analyze::{self, Analysis, CheckSpec};
use runner::check::check_file::{self, CheckRequest, CheckedFile};
use runner::check::read_history::{Unread, read_run, read_with, truncation_note};
use runner::check::{extra_input, fault_results, pipes, readings, rules};
use runner::recorded::checks_again;
use runner::report::anomaly_plots;
use runner::report::page::ReportPage;
use runner::report::{results, text};
use runner::store::files;
use runner::store::history_file::HistoryFile;
use runner::store::observations::Observations;
use runner::store::portable::Portable;
use runner::store::run_directory::{CHECKS_FILE, RunDirectory, TestFile};
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Checks the run directories and files in `args`, one after the other. Returns the worst of their exit
/// codes.
pub fn check(args: &CheckArgs) -> Result<Exit, Failure> {
    terminal::start_logging();
    let mapping = args.mapping.read().map_err(Failure::usage)?;
    refuse_without_effect(args).map_err(Failure::usage)?;

    let progress = Arc::new(Mutex::new(Progress { worst: Exit::Valid, files_done: 0 }));
    end_before_memory_runs_out(args, Arc::clone(&progress));

    let mut worst = Exit::Valid;
    for (path, files_done) in args.files.iter().zip(1..) {
        let exit = check_one(args, &mapping, path)
            .unwrap_or_else(|Failure { error, exit }| fail(args, path, &error, exit));
        worst = worst.max(exit);
        *progress.lock() = Progress { worst, files_done };
    }
    Ok(worst)
}

/// How far the command has come.
struct Progress {
    /// The worst exit code so far.
    worst: Exit,
    /// The number of files that have an exit code.
    files_done: usize,
}

/// Prints why a file has no verdict, and returns `exit` or a worse code.
fn fail(args: &CheckArgs, path: &Path, error: &HarnessError, exit: Exit) -> Exit {
    let printed = if args.json {
        terminal::print_result(&format!("{}\n", json!({"file": path, "error": error.to_string()})))
    } else {
        Exit::Valid
    };
    terminal::fail(error, exit).max(printed)
}

/// Makes the verdict of all remaining files unknown if the cgroup runs out of memory.
fn end_before_memory_runs_out(args: &CheckArgs, progress: Arc<Mutex<Progress>>) {
    let args = args.clone();
    memory_watch::start(move |why| {
        // The lock is kept, so that no further file is begun.
        let progress = progress.lock();
        let mut exit = progress.worst;
        for path in args.files.iter().skip(progress.files_done) {
            let error = HarnessError::new(format!("check {}", path.display()), &why);
            exit = exit.max(fail(&args, path, &error, Exit::Unknown));
        }
        std::process::exit(exit.code().into());
    });
}

fn memory_budget(args: &CheckArgs) -> usize {
    args.memory_budget.unwrap_or_else(analyze::memory_limit_of_machine)
}

/// Returns the failure for a history that could not be read. A file that exceeds a limit of time or memory
/// may be fine, so its verdict is unknown.
fn unread(Unread { why, kind }: Unread<HarnessError>) -> Failure {
    let exit = match kind {
        ErrorKind::TimedOut | ErrorKind::FileTooLarge => Exit::Unknown,
        _ => Exit::Usage,
    };
    Failure { error: why, exit }
}

/// Refuses options that the chosen model does not use.
fn refuse_without_effect(args: &CheckArgs) -> Result<(), HarnessError> {
    let needs = args.model.as_deref().map_or(RequiredInput::History, needs);
    if args.pattern.is_some() && needs != RequiredInput::Logs {
        return Err(HarnessError::new("use --pattern", "it requires --model log-pattern"));
    }
    if args.records.is_some() && needs != RequiredInput::Records {
        return Err(HarnessError::new("use --records", "it requires --model atomicity"));
    }
    Ok(())
}

/// Checks one file or run directory: with the checkers of a workload if the options or its test.json name
/// one, and otherwise against a model.
fn check_one(args: &CheckArgs, mapping: &Mapping, path: &Path) -> Result<Exit, Failure> {
    if args.model.as_deref().is_some_and(|model| needs(model) == RequiredInput::Logs) {
        return check_logs(args, mapping, path);
    }
    refuse_portable(path).map_err(Failure::usage)?;

    let source = pipes::find(path, args.format, args.time_budget).map_err(unread)?;
    // `--format` means a plain history, even if there is a test.json beside it.
    let test = if args.format.is_none() { source.read_test_file().map_err(Failure::usage)? } else { None };
    match (&args.model, &args.workload, &args.expect, &test) {
        (None, Some(workload), expect, _) => {
            let recorded = test.as_ref().map_or_else(CheckSpec::for_plain_history, CheckSpec::of);
            let owes_nonblocking = recorded.owes_nonblocking || expect.is_some();
            let spec = CheckSpec {
                workload: workload.clone(),
                expect: expect.clone(),
                owes_nonblocking,
                ..recorded
            };
            check_run(args, mapping, &source, test.as_ref(), &spec)
        }
        (None, None, None, Some(test)) => check_run(args, mapping, &source, Some(test), &CheckSpec::of(test)),
        // `--expect` names a level of the run's workload, or else of the model guessed from the operations.
        (None, None, Some(level), Some(test)) => {
            let spec =
                CheckSpec { expect: Some(level.clone()), owes_nonblocking: true, ..CheckSpec::of(test) };
            match spec.workload() {
                Ok(_) => check_run(args, mapping, &source, Some(test), &spec),
                Err(error) => check_history(args, mapping, &source).map_err(|_| Failure::usage(error)),
            }
        }
        _ => check_history(args, mapping, &source),
    }
}

/// Refuses the portable file of a run, which the readers of histories would take for records with unknown
/// fields.
fn refuse_portable(path: &Path) -> Result<(), HarnessError> {
    // Only this extension is opened here, because a history can be large, or a pipe.
    let may_be_portable = path.extension().is_some_and(|extension| extension == "tribunal") && path.is_file();
    if may_be_portable && Portable::read(path)?.is_some() {
        let why = "it is a packed run and no history; `tribunal replay` repeats and checks it";
        return Err(HarnessError::new(format!("check {}", path.display()), why));
    }
    Ok(())
}

/// Returns what the checker of a model reads. An unknown model is reported later, by its lookup.
fn needs(model: &str) -> RequiredInput {
    catalog::lookup(model).map_or(RequiredInput::History, |entry| entry.needs)
}

/// Checks a history with the checkers of a workload.
fn check_run(
    args: &CheckArgs,
    mapping: &Mapping,
    source: &HistoryFile,
    test: Option<&TestFile>,
    spec: &CheckSpec,
) -> Result<Exit, Failure> {
    let request = request(args, mapping)?;
    let time = request.time;
    let mut reader = readings::reader(source, &request)
        .map_err(|why| Failure::usage(HarnessError::new(format!("read {}", source.name), why)))?;
    // The report of a workload has no place for guesses.
    if reader.mapping.take().is_some() {
        let error =
            HarnessError::new(format!("check {}", source.name), "--workload reads neither tables nor --map");
        return Err(Failure::usage(error.advise("Use --model instead.")));
    }
    if let Some(run) = &source.run
        && test.is_some()
    {
        run.vet(&[CHECKS_FILE]).map_err(Failure::usage)?;
    }

    let (history, scanned) = read_run(source, &reader, time).map_err(unread)?;
    // The budget is computed again, because the history has taken some of the memory.
    let bytes = memory_budget(args);
    let torn = truncation_note(&scanned, reader.format);
    for warning in &scanned.warnings {
        terminal::warn(warning);
    }
    let naming = Arc::new(Naming { names: scanned.names, events: scanned.labels });
    naming.scope(|| {
        let analysis = match (&source.run, test) {
            (Some(run), Some(test)) => {
                let budget = Budget::new(time, bytes);
                let custom = checks_again::reports(run, test, &history, &budget, args.trust, terminal::warn);
                // The checkers of the workload get the whole time again.
                rules::analyze_with(custom, run, test, spec, &history, &Budget::new(time, bytes))
            }
            _ => analyze::analyze_history(&history, spec, time, bytes),
        };
        let mut analysis = Analysis { torn, ..analysis.map_err(Failure::usage)? };
        if test.is_none() {
            analysis.require_whole_file();
        }
        if let (Some(run), Some(test)) = (&source.run, test)
            && *spec == CheckSpec::of(test)
        {
            keep_verdict(run, test, &analysis, &history);
        }

        let printed = if args.json {
            terminal::print_result(&format!("{}\n", run_line(source, spec, &analysis)))
        } else {
            terminal::print_result(&run_text(args, source, test, &analysis, &history))
        };
        explain(args, source, &analysis, || Ok(Some(history)))?;
        Ok(Exit::from(analysis.verdict).max(printed))
    })
}

/// Returns the result of a run as text, below a headline if there are several files.
fn run_text(
    args: &CheckArgs,
    source: &HistoryFile,
    test: Option<&TestFile>,
    analysis: &Analysis,
    history: &History,
) -> String {
    let headline = if args.files.len() > 1 { text::headline(&source.name, analysis) } else { String::new() };
    let Some(test) = test else { return headline + &text::analysis(analysis) };

    let directory = source.file.parent().unwrap_or(&source.file);
    let summary = match other_check(args, directory, test) {
        Some(words) => text::summary_of_other_check(analysis, test, directory, &words),
        None => text::summary(analysis, history, &Observations::read(directory), test, directory),
    };
    headline + &summary
}

/// Returns the arguments that repeat this check of the run in `directory`; `None` if this check is the same
/// as the one that the test made.
fn other_check(args: &CheckArgs, directory: &Path, test: &TestFile) -> Option<Vec<String>> {
    let is_same = match &args.workload {
        Some(workload) => *workload == test.workload && args.expect == test.expect,
        None => args.model.is_none() && (args.expect.is_none() || args.expect == test.expect),
    };
    if is_same {
        return None;
    }

    // The next run moves the link `latest`, so the command names its target.
    let directory = match directory.read_link() {
        Ok(target) if directory.ends_with("latest") => directory.with_file_name(target),
        _ => directory.to_owned(),
    };
    let path =
        if directory.as_os_str().is_empty() { ".".to_owned() } else { directory.display().to_string() };

    let mut words = vec!["check".to_owned(), path];
    let records = args.records.as_ref().map(|file| file.display().to_string());
    for (flag, value) in [
        ("--workload", &args.workload),
        ("--model", &args.model),
        ("--expect", &args.expect),
        ("--records", &records),
    ] {
        if let Some(value) = value {
            words.extend([flag.to_owned(), value.clone()]);
        }
    }
    if args.trust {
        words.push("--trust".to_owned());
    }
    Some(words)
}

/// Writes the results into the run directory, unless that would replace a decided verdict by `unknown`, for
/// example because of a smaller budget. The page of a run is drawn again only if the verdict is new.
fn keep_verdict(run: &RunDirectory, test: &TestFile, analysis: &Analysis, history: &History) {
    let before = stored_verdict(run).unwrap_or_default();
    if analysis.verdict == Verdict::Unknown && (before == "valid" || before == "invalid") {
        terminal::warn("verdict.json keeps the earlier verdict: this check ended with unknown");
        return;
    }

    let is_unchanged = before == analysis.verdict.to_string().as_str();
    let written = results::revise(run, || {
        if is_unchanged && files::open(&run.path, results::PAGE).is_ok() {
            run.write_json("verdict.json", analysis)
        } else {
            results::write(run, test, analysis, history)
        }
    });
    if let Err(error) = written {
        terminal::warn(&error.to_string());
    }
}

/// Returns the field `verdict` of a run's verdict.json, if the file can be read.
fn stored_verdict(run: &RunDirectory) -> Option<Value> {
    let bytes = files::read(&run.path, "verdict.json").ok()?;
    let analysis: Value = serde_json::from_slice(&bytes).ok()?;
    Some(analysis["verdict"].clone())
}

/// Checks node logs without a history.
fn check_logs(args: &CheckArgs, mapping: &Mapping, path: &Path) -> Result<Exit, Failure> {
    let request = request(args, mapping)?;
    let logs = extra_input::read_logs(path, request.bytes).map_err(Failure::usage)?;
    let request = CheckRequest { extra_input: ExtraInput { logs, ..request.extra_input }, ..request };
    let model = args.model.as_deref().unwrap_or_default();
    let source = HistoryFile::at(path.to_owned());
    let checked = check_file::check_logs(&source.name, model, &request).map_err(Failure::usage)?;
    finish(args, &source, &checked, || Ok(None))
}

/// Builds the request from the command line.
fn request(args: &CheckArgs, mapping: &Mapping) -> Result<CheckRequest, Failure> {
    let time = args.time_budget;
    let bytes = memory_budget(args);
    let records = match &args.records {
        Some(path) => extra_input::read_records(path, time, bytes).map_err(Failure::usage)?,
        None => Default::default(),
    };
    Ok(CheckRequest {
        format: args.format,
        model: args.model.clone(),
        expect: args.expect.clone(),
        options: Options { initial: args.initial, nil_is_unknown: args.nil_is_unknown },
        mapping: mapping.clone(),
        extra_input: ExtraInput { records, pattern: args.pattern.clone(), ..ExtraInput::default() },
        time,
        bytes,
    })
}

/// Checks a history without a run directory.
fn check_history(args: &CheckArgs, mapping: &Mapping, source: &HistoryFile) -> Result<Exit, Failure> {
    let request = request(args, mapping)?;
    let mut progress = ReadProgress::new(&source.name);
    let checked = readings::check(source, &request, &mut |events| progress.tick(events));
    progress.clear();
    let checked = checked.map_err(unread)?;
    finish(args, source, &checked, || {
        let Some(reader) = &checked.reader else { return Ok(None) };
        let read =
            read_with(source, reader, Duration::MAX, request.bytes / 3 * 2).map_err(|unread| unread.why)?;
        Ok(read.map(|(history, _)| history))
    })
}

/// Prints the result of a file, and writes its explanation if `--explain` is given. `history` is called only
/// for the explanation, because it may read the file again.
fn finish(
    args: &CheckArgs,
    source: &HistoryFile,
    checked: &CheckedFile,
    history: impl FnOnce() -> Result<Option<History>, HarnessError>,
) -> Result<Exit, Failure> {
    checked.naming.scope(|| {
        let printed = if args.json {
            terminal::print_result(&format!("{}\n", line(source, checked)))
        } else {
            terminal::print_result(&text::checked_file(&source.name, checked))
        };
        explain(args, source, &checked.analysis, history)?;
        Ok(Exit::from(checked.analysis.verdict).max(printed))
    })
}

/// Returns the result of a history as a JSON object.
fn line(source: &HistoryFile, checked: &CheckedFile) -> Value {
    let Analysis { verdict, events, torn, .. } = &checked.analysis;
    json!({
        "file": source.name,
        "verdict": verdict,
        "format": checked.format(),
        "model": checked.models.join("+"),
        "guessed": checked.guessed,
        "events": events,
        "skipped": checked.skipped,
        "warnings": checked.warnings,
        "torn": torn,
        "reports": reports(&checked.analysis),
        "exhibits": anomaly_events(&checked.analysis),
        "names": checked.original_names,
    })
}

/// Returns the result of a run as a JSON object: the fields of every file, and the contents of verdict.json.
fn run_line(source: &HistoryFile, spec: &CheckSpec, analysis: &Analysis) -> Value {
    json!({
        "file": source.name,
        "verdict": analysis.verdict,
        "workload": spec.workload,
        "expect": spec.expect,
        "events": analysis.events,
        "torn": analysis.torn,
        "reports": reports(analysis),
        "exhibits": anomaly_events(analysis),
        "judgement": analysis,
    })
}

/// Returns the reports, with events numbered as in the input file.
fn reports(analysis: &Analysis) -> Value {
    let mut reports = analysis.reports.clone();
    for anomaly in reports.iter_mut().flat_map(|report| &mut report.anomalies) {
        for event in &mut anomaly.events {
            *event = usize::try_from(EventNumber(*event).number()).unwrap_or(*event);
        }
    }
    json!(reports)
}

/// Returns the events that the anomalies refer to, numbered as in the input file.
fn anomaly_events(analysis: &Analysis) -> Value {
    let events = analysis.anomaly_events.iter();
    events
        .map(
            |event| json!({"index": EventNumber(event.index).number(), "at": event.at, "event": event.event}),
        )
        .collect()
}

/// Writes the explanation, a page and a plot of each anomaly to the `--explain` directory.
fn explain(
    args: &CheckArgs,
    source: &HistoryFile,
    analysis: &Analysis,
    history: impl FnOnce() -> Result<Option<History>, HarnessError>,
) -> Result<(), Failure> {
    let Some(directory) = &args.explain else { return Ok(()) };
    let name = source.name.trim_matches(['/', '.']).replace(['/', ' '], "-");
    let history = history().map_err(Failure::harness)?;
    let plots = match &history {
        Some(history) => anomaly_plots::draw(&analysis.reports, history, directory, &format!("{name}-"))
            .map_err(Failure::harness)?,
        None => Vec::new(),
    };

    // Users print this file, also in CI.
    let text = escape::escaped(&text::explanation(analysis, &plots), false);
    write_explanation(directory, &format!("{name}.txt"), Ok(text))?;

    // Without the history, the text has everything else.
    let Some(history) = history else { return Ok(()) };
    let analysis = Analysis { faults: fault_results::fault_attempts(&history), ..analysis.clone() };
    let html = page(args, source).map_err(Failure::harness)?.render(&analysis, &history);
    write_explanation(directory, &format!("{name}.html"), html)
}

/// Writes a file into the `--explain` directory. An error in rendering its `text` counts as one in writing.
fn write_explanation(directory: &Path, file: &str, text: std::io::Result<String>) -> Result<(), Failure> {
    let written = files::create_directory(directory, "").and_then(|_| files::replace(directory, file, text?));
    written.map_err(|error| {
        Failure::harness(HarnessError::new(format!("write {}", directory.join(file).display()), error))
    })
}

/// Returns what the page of a history shows besides its events and its verdict.
fn page(args: &CheckArgs, source: &HistoryFile) -> Result<ReportPage, HarnessError> {
    let (Some(run), Some(test)) = (&source.run, source.read_test_file()?) else {
        return Ok(ReportPage { title: source.name.clone(), ..ReportPage::default() });
    };

    Ok(match other_check(args, &run.path, &test) {
        Some(reproduce) => results::page(run, &TestFile { reproduce, expect: args.expect.clone(), ..test }),
        None => results::page(run, &test),
    })
}
