//! `tribunal check`: checks recorded runs and histories.

use crate::check::analyze::{self, Analysis, CheckSpec};
use crate::check::check_file::{self, CheckRequest, CheckedFile};
use crate::check::extra_input;
use crate::check::fault_results;
use crate::check::read_history::{Unread, read_with, truncation_note};
use crate::check::{readings, rules};
use crate::cli::args::CheckArgs;
use crate::cli::args::mapping::MappingArgs;
use crate::cli::exit::Exit;
use crate::cli::terminal;
use crate::cli::terminal::progress::ReadProgress;
use crate::recorded::checks_again;
use crate::report::anomaly_plots;
use crate::report::page::ReportPage;
use crate::report::{results, text};
use crate::store::history_file::HistoryFile;
use crate::store::portable::Portable;
use crate::store::run_directory::{RunDirectory, TestFile};
use checkers::catalog::{self, ExtraInput, RequiredInput};
use checkers::{Budget, Verdict};
use cluster::HarnessError;
use history::formats::{Mapping, Options};
use history::{EventNumber, History, Naming};
use serde_json::{Value, json};
use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Checks the run directories and files in `args`, one after the other. Returns the worst of their exit codes.
pub fn check(args: &CheckArgs, mapping: &MappingArgs, trusted: bool) -> Exit {
    terminal::start_logging();
    let args = &match mapping.read() {
        Ok(mapping) => Arguments { args, mapping, trusted },
        Err(error) => return terminal::fail(&error, Exit::Usage),
    };
    warn_without_effect(args);
    let mut worst = Exit::Valid;
    for path in &args.files {
        let exit = check_one(args, path).unwrap_or_else(|(error, exit)| {
            if args.json {
                let line = json!({"file": path, "error": error.to_string()});
                worst = worst.combine(terminal::print_result(&format!("{line}\n")));
            }
            terminal::fail(&error, exit)
        });
        worst = worst.combine(exit);
    }
    worst
}

/// The command line of `check`, with the mapping that its options describe.
struct Arguments<'a> {
    args: &'a CheckArgs,
    mapping: Mapping,
    /// Whether `--trust` was given.
    trusted: bool,
}

impl Deref for Arguments<'_> {
    type Target = CheckArgs;
    fn deref(&self) -> &CheckArgs {
        self.args
    }
}

/// The exit code of one file, or an error with its exit code.
type CheckResult = Result<Exit, (HarnessError, Exit)>;

fn usage(error: HarnessError) -> (HarnessError, Exit) {
    (error, Exit::Usage)
}

/// A file that was not read in time may be fine, so its verdict is unknown.
fn unread(Unread { why, kind }: Unread<HarnessError>) -> (HarnessError, Exit) {
    (why, if kind == std::io::ErrorKind::TimedOut { Exit::Unknown } else { Exit::Usage })
}

/// Warns of options that the chosen model does not use. They are no errors, because version 0.1 accepted and ignored them.
fn warn_without_effect(args: &Arguments<'_>) {
    let needs = args.model.as_deref().map_or(RequiredInput::History, needs);
    for (is_ignored, flag, model) in [
        (args.pattern.is_some() && needs != RequiredInput::Logs, "--pattern", "log-pattern"),
        (args.records.is_some() && needs != RequiredInput::Records, "--records", "atomicity"),
    ] {
        if is_ignored {
            terminal::warn(&format!("{flag} has no effect: it requires --model {model}"));
        }
    }
}

fn check_one(args: &Arguments<'_>, path: &Path) -> CheckResult {
    if args.model.as_deref().is_some_and(|model| needs(model) == RequiredInput::Logs) {
        return check_logs(args, path);
    }
    refuse_portable(path).map_err(usage)?;

    let source = HistoryFile::find(path).map_err(usage)?;
    // `--format` means a plain history, even if there is a test.json beside it.
    let test = if args.format.is_none() { source.read_test_file().map_err(usage)? } else { None };
    match (&args.model, &args.workload, &args.expect, &test) {
        (None, Some(workload), expect, _) => {
            let of = test.as_ref().map_or_else(CheckSpec::for_plain_history, CheckSpec::of);
            let spec = CheckSpec { workload: workload.clone(), expect: expect.clone(), ..of };
            check_run(args, &source, test.as_ref(), &spec)
        }
        (None, None, None, Some(test)) => check_run(args, &source, Some(test), &CheckSpec::of(test)),
        // `--expect` names a level of the run's workload, or else of the model guessed from the operations.
        (None, None, Some(level), Some(test)) => {
            let spec = CheckSpec { expect: Some(level.clone()), ..CheckSpec::of(test) };
            match spec.workload() {
                Ok(_) => check_run(args, &source, Some(test), &spec),
                Err(error) => check_history(args, &source).map_err(|_| usage(error)),
            }
        }
        _ => check_history(args, &source),
    }
}

/// Refuses the portable file of a run, which the readers of histories would take for records with unknown fields.
fn refuse_portable(path: &Path) -> Result<(), HarnessError> {
    // Only this extension is opened here, because a history can be large, or a pipe.
    let may_be_portable = path.extension().is_some_and(|it| it == "tribunal") && path.is_file();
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
    args: &Arguments<'_>,
    source: &HistoryFile,
    test: Option<&TestFile>,
    spec: &CheckSpec,
) -> CheckResult {
    let request = request(args)?;
    let (time, bytes) = (request.time, request.bytes);
    let reader = readings::reader(source, &request);
    let mut reader = reader.map_err(|why| usage(HarnessError::new(format!("read {}", source.name), why)))?;
    // The report of a workload has no place for guesses.
    if reader.mapping.take().is_some() {
        let error =
            HarnessError::new(format!("check {}", source.name), "--workload reads neither tables nor --map");
        return Err(usage(error.advise("Use --model instead.")));
    }
    // A run is always read as a whole, regardless of the memory limit for checking.
    let read = read_with(source, &reader, time, usize::MAX).map_err(unread)?;
    let (history, scanned) = read.unwrap_or_default();
    let torn = truncation_note(&scanned, reader.format);
    scanned.warnings.iter().for_each(|warning| terminal::warn(warning));
    let naming = Arc::new(Naming { names: scanned.names, events: scanned.labels });
    naming.scope(|| {
        let analysis = match source.run.as_ref().zip(test) {
            Some((run, test)) => {
                let own = checks_again::reports(
                    run,
                    test,
                    &history,
                    &Budget::new(time, bytes),
                    args.trusted,
                    terminal::warn,
                );
                rules::analyze_with(own, test, spec, &history, &Budget::new(time, bytes))
            }
            None => analyze::analyze_history(&history, spec, time, bytes),
        };
        let analysis = Analysis { torn, ..analysis.map_err(usage)? };
        if let (Some(run), Some(test)) = (&source.run, test)
            && *spec == CheckSpec::of(test)
        {
            keep_verdict(run, test, &analysis, &history);
        }
        let headline =
            if args.files.len() > 1 { text::headline(&source.name, &analysis) } else { String::new() };
        let printed = match (test, args.json) {
            (_, true) => terminal::print_result(&format!("{}\n", run_line(source, spec, &analysis))),
            (Some(test), false) => {
                let directory = source.file.parent().unwrap_or(&source.file);
                terminal::print_result(&(headline + &text::summary(&analysis, test, directory)))
            }
            (None, false) => terminal::print_result(&(headline + &text::analysis(&analysis))),
        };
        explain(args, source, &analysis, || Ok(Some(history)))?;
        Ok(Exit::from(analysis.verdict).combine(printed))
    })
}

/// Writes the results into the run directory, unless that would replace a decided verdict by `unknown`, for example
/// because of a smaller budget. The page of a run is drawn again only if the verdict is new.
fn keep_verdict(run: &RunDirectory, test: &TestFile, analysis: &Analysis, history: &History) {
    let before = fs::read(run.path.join("verdict.json")).ok();
    let before: Option<Value> = before.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let before = before.map(|before| before["verdict"].clone()).unwrap_or_default();
    let written = if analysis.verdict == Verdict::Unknown && (before == "valid" || before == "invalid") {
        terminal::warn("verdict.json keeps the earlier verdict: this check ended with unknown");
        return;
    } else if before == analysis.verdict.to_string().as_str() && run.path.join(results::PAGE).exists() {
        run.write_json("verdict.json", analysis)
    } else {
        results::write(run, test, analysis, history)
    };
    if let Err(error) = written {
        terminal::warn(&error.to_string());
    }
}

/// Checks node logs without a history.
fn check_logs(args: &Arguments<'_>, path: &Path) -> CheckResult {
    let request = request(args)?;
    let logs = extra_input::read_logs(path, request.bytes).map_err(usage)?;
    let request = CheckRequest { extra_input: ExtraInput { logs, ..request.extra_input }, ..request };
    let model = args.model.as_deref().unwrap_or_default();
    let source = HistoryFile::at(path.to_owned());
    let checked = check_file::check_logs(&source.name, model, &request).map_err(usage)?;
    finish(args, &source, &checked, || Ok(None))
}

/// Builds the request from the command line.
fn request(args: &Arguments<'_>) -> Result<CheckRequest, (HarnessError, Exit)> {
    let records = args.records.as_deref().map(extra_input::read_records).transpose().map_err(usage)?;
    Ok(CheckRequest {
        format: args.format,
        model: args.model.clone(),
        expect: args.expect.clone(),
        options: Options { initial: args.initial, nil_is_unknown: args.nil_is_unknown },
        mapping: args.mapping.clone(),
        extra_input: ExtraInput {
            records: records.unwrap_or_default(),
            logs: Vec::new(),
            pattern: args.pattern.clone(),
        },
        time: args.time_budget,
        bytes: args.memory_budget.unwrap_or_else(analyze::memory_limit_of_machine),
    })
}

/// Checks a history without a run directory.
fn check_history(args: &Arguments<'_>, source: &HistoryFile) -> CheckResult {
    let request = request(args)?;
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

/// Prints the result of a file, and writes its explanation if requested.
fn finish(
    args: &Arguments<'_>,
    source: &HistoryFile,
    checked: &CheckedFile,
    history: impl FnOnce() -> Result<Option<History>, HarnessError>,
) -> CheckResult {
    checked.naming.scope(|| {
        let printed = match args.json {
            true => terminal::print_result(&format!("{}\n", line(source, checked))),
            false => terminal::print_result(&text::checked_file(&source.name, checked)),
        };
        explain(args, source, &checked.analysis, history)?;
        Ok(Exit::from(checked.analysis.verdict).combine(printed))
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

fn anomaly_events(analysis: &Analysis) -> Value {
    let event = |event: &analyze::AnomalyEvent| json!({"index": EventNumber(event.index).number(), "at": event.at, "event": event.event});
    analysis.anomaly_events.iter().map(event).collect()
}

/// Writes the explanation, a page and a plot of each anomaly to the `--explain` directory.
fn explain(
    args: &Arguments<'_>,
    source: &HistoryFile,
    analysis: &Analysis,
    history: impl FnOnce() -> Result<Option<History>, HarnessError>,
) -> Result<(), (HarnessError, Exit)> {
    let Some(directory) = &args.explain else { return Ok(()) };
    let failed = |error| (error, Exit::Harness);
    let name = source.name.trim_matches(['/', '.']).replace(['/', ' '], "-");
    let history = history().map_err(failed)?;
    let drawn = match &history {
        Some(history) => anomaly_plots::draw(&analysis.reports, history, directory, &format!("{name}-")),
        None => Ok(Vec::new()),
    };
    let text = text::explanation(analysis, &drawn.map_err(failed)?);
    let file: PathBuf = directory.join(format!("{name}.txt"));
    let written = fs::create_dir_all(directory).and_then(|()| fs::write(&file, text));
    written.map_err(|error| failed(HarnessError::new(format!("write {}", file.display()), error)))?;
    match history {
        Some(history) => write_page(source, analysis, &history, &file.with_extension("html")).map_err(failed),
        // The text has everything else.
        None => Ok(()),
    }
}

/// Writes the page of a history.
fn write_page(
    source: &HistoryFile,
    analysis: &Analysis,
    history: &History,
    path: &Path,
) -> Result<(), HarnessError> {
    let page = match (&source.run, source.read_test_file()?) {
        (Some(run), Some(test)) => results::page(run, &test),
        _ => ReportPage { title: source.name.clone(), ..ReportPage::default() },
    };
    let faults = fault_results::fault_attempts(history);
    let text = page.render(&Analysis { faults, ..analysis.clone() }, history);
    text.and_then(|text| fs::write(path, text))
        .map_err(|error| HarnessError::new(format!("write {}", path.display()), error))
}
