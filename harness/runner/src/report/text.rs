//! The configuration and the result of a run or a check, as text.

use crate::check::analyze::{Analysis, AnomalyEvent};
use crate::check::check_file::CheckedFile;
use crate::check::fault_results::{FaultAttempt, FaultCounts, FaultResult, counts_by_label};
use crate::check::promises;
use crate::check::scenario::{self, Names, split_likely_mistake};
use crate::report::anomaly_plots::Plot;
use crate::report::cause_in_words::CauseInWords;
use crate::report::count::counted;
use crate::report::course::Sources;
use crate::report::failed_suite::{self, Failure};
use crate::report::panics::Panics;
use crate::report::{fault_words, results};
use crate::spec::command;
use crate::spec::rules::OF_COMMAND;
use crate::store::needed_faults::NeededFaults;
use crate::store::observations::Observations;
use crate::store::run_directory::TestFile;
use checkers::{Anomaly, Report, Verdict, own_model};
use formats::Format;
use history::{EventNumber, History};
use std::fmt::Write as _;
use std::io::{IsTerminal, stdout};
use std::path::Path;

/// The number of anomalies that are printed in full; verdict.json has all of them.
const SHOWN_ANOMALIES: usize = 3;
/// The number of events that are printed for one anomaly.
const SHOWN_EVENTS: usize = 24;
/// The number of injections and repairs that are printed for a failed suite.
const SHOWN_FAULTS_OF_SUITE: usize = 4;
/// The number of characters that are printed of one event; histories have the rest.
const SHOWN_CHARACTERS: usize = 400;
/// The same for one measure, which verdict.json has in full.
const LONGEST_MEASURE: usize = 1_500;
/// The line width of explanations.
const WIDTH: usize = 100;

/// Returns the configuration of a run before it starts. `auto_reason` is why `--on auto` chose local
/// processes instead of network namespaces; `None` if it did not. `path` is the run directory.
pub fn banner(file: &TestFile, auto_reason: Option<&str>, path: &Path) -> String {
    let bug = file.bug.as_ref().map(|bug| format!(" with the bug {bug}")).unwrap_or_default();
    let better = if file.workload.starts_with(workloads::maelstrom::PREFIX) { "sim" } else { "netns" };
    let auto_reason = auto_reason.map(|why| format!(" (not on {better}: {why})")).unwrap_or_default();
    let place = file.place.as_ref().map(|place| format!(", in {place}")).unwrap_or_default();
    let interval = file.nemesis_interval_ms;
    let swarm = match file.nemesis_list.as_str() {
        _ if !file.swarm => String::new(),
        "none" => "swarm: this seed injects no faults\n".to_owned(),
        list => format!("swarm: this seed injects {list}, about every {interval} ms\n"),
    };
    let names =
        node_names(&file.application.nodes).map(|names| format!("nodes: {names}\n")).unwrap_or_default();
    let clients = match file.spec() {
        Some(spec) if spec.scenario.is_some() && file.workload == workloads::own::NONE => String::new(),
        _ => format!(", {}, workload {}", counted(file.concurrency, "client", "clients"), file.workload),
    };

    format!(
        "{}{bug} on {}{place}{auto_reason}: {}{clients}, seed {}\n{names}{swarm}run directory: {}\n",
        file.system,
        file.target,
        counted(file.nodes, "node", "nodes"),
        file.seed,
        path.display()
    )
}

/// Returns the names of the nodes with their numbers, which plans, folders and evidence have; `None` if they
/// have no roles.
pub fn node_names(nodes: &[String]) -> Option<String> {
    let mut names = Vec::new();
    for (name, id) in nodes.iter().zip(1_u16..) {
        names.push(if *name == format!("n{id}") { name.clone() } else { format!("{name} (n{id})") });
    }
    if names.is_empty() { None } else { Some(names.join(", ")) }
}

/// Returns the result of a run of `tribunal test`, whose run directory is `path`.
pub fn summary(
    analysis: &Analysis,
    history: &History,
    observations: &Observations,
    file: &TestFile,
    path: &Path,
) -> String {
    let sources = Sources { analysis, history, observations, run: Some(path) };
    let mut page = Names::of(path, file).apply(|| {
        let panics = Panics::of(sources).text();
        result_of_run(analysis, file, &panics) + &cause(sources).unwrap_or_default()
    });
    if !file.reproduce.is_empty() {
        let _ = writeln!(page, "reproduce:  tribunal {}", command::quote_for_shell(&file.reproduce));
    }
    if !matches!(file.target.as_str(), "sim" | "vm") {
        let _ = writeln!(
            page,
            "            (repeats operations and faults; the timing of real processes differs)"
        );
    }
    let drawn = path.join(results::PAGE);
    if drawn.exists() {
        let _ = writeln!(page, "report:     {}", drawn.display());
    }
    let sequence = path.join(super::sequence::TEXT_FILE);
    if sequence.exists() {
        let _ = writeln!(page, "sequence:   {}", sequence.display());
    }
    let _ = writeln!(page, "stored in:  {}", path.display());

    // Suggest the next command: shrink the run, or replay it if it has fixed operations already.
    if analysis.verdict == Verdict::Invalid
        && let Some(spec) = file.spec()
    {
        let is_shrunk =
            spec.operations.is_some() || NeededFaults::read(path).is_some_and(|needed| needed.is_shrunk);
        let next = if !is_shrunk {
            "shrink"
        } else if spec.on.properties().replays_exactly {
            "replay --cause"
        } else {
            "replay --times 10"
        };
        // A sequence diagram explains a shrunk run better than the moment that `--cause` would find.
        let is_explained = next.ends_with("--cause") && sequence.exists();
        if !is_explained && !path.join(crate::store::cause::FILE).exists() {
            let _ = writeln!(
                page,
                "next:       tribunal {next} {}",
                command::quote_for_shell(&[path.display().to_string()])
            );
        }
    }
    page
}

/// Returns the result of checking the run in `path` for something else than its test did. `words` are the
/// arguments of that check: the command and the page of the test would show another verdict.
pub fn summary_of_other_check(analysis: &Analysis, file: &TestFile, path: &Path, words: &[String]) -> String {
    let result = result_of_run(analysis, file, "");
    let command = command::quote_for_shell(words);
    format!("{result}reproduce:  tribunal {command}\nstored in:  {}\n", path.display())
}

/// Returns the lines that tell what has preceded the first anomaly. A failed suite already has its faults.
fn cause(sources: Sources<'_>) -> Option<String> {
    let anomaly = sources.analysis.first_anomaly().filter(|anomaly| Failure::of(anomaly).is_none())?;
    let CauseInWords { label, sentence, certainty } =
        CauseInWords::of(anomaly, &sources.course_without_logs(anomaly), sources)?;

    let label = format!("{:12}", format!("{label}:"));
    let indent = " ".repeat(label.len());
    let options = textwrap::Options::new(WIDTH).initial_indent(&label).subsequent_indent(&indent);
    let options = options.word_splitter(textwrap::WordSplitter::NoHyphenation).break_words(false);
    Some(format!("{}\n{indent}{certainty}\n", textwrap::fill(&sentence, options)))
}

/// Returns the result of a run up to its verdict. `panics` is the text about the panics in its logs.
fn result_of_run(analysis: &Analysis, file: &TestFile, panics: &str) -> String {
    let has_fixed_operations = file.spec().is_some_and(|spec| spec.operations.is_some());
    let suffix = faults_of_verdict(analysis);
    let mut page = summary_text(analysis, panics, &suffix, has_fixed_operations);
    page.extend(extension(analysis, file));
    page
}

/// Returns what follows the verdict of a run, such as ` under kill, pause`. An anomaly needs no such limits.
fn faults_of_verdict(analysis: &Analysis) -> String {
    let tolerated = super::promises::tolerated_faults(analysis);
    if analysis.verdict == Verdict::Invalid {
        String::new()
    } else if !tolerated.is_empty() {
        format!(" under {}", tolerated.join(", "))
    } else if analysis.faults.iter().any(|attempt| attempt.result == FaultResult::Installed) {
        " without a tested fault".to_owned()
    } else {
        " without faults".to_owned()
    }
}

/// Returns a line that explains why a run took longer than its time limit, if it did.
fn extension(analysis: &Analysis, file: &TestFile) -> Option<String> {
    // The steps of a scenario have their own limits.
    if file.spec().is_some_and(|spec| spec.scenario.is_some()) {
        return None;
    }
    let took = analysis.numbers.main_seconds;
    let limit = file.time_limit_ms as f64 / 1e3;
    // No round of an extension is shorter than a second, whereas any real run ends a moment after its limit.
    (took >= limit + 1.0).then(|| format!(
        "extended:   from {limit} s to {took:.1} s, to wait for the system or to test what was still missing\n"
    ))
}

/// Returns a line with the name of a file and its verdict.
pub fn headline(name: &str, analysis: &Analysis) -> String {
    format!("{name}: {}\n", colored(analysis.verdict))
}

/// Returns the result of `tribunal check --workload` for a history without a `test.json`.
pub fn analysis(analysis: &Analysis) -> String {
    summary_text(analysis, "", "", false)
}

/// Returns the result of checking the file `name` against models: one line, then the explanation of each
/// anomaly.
pub fn checked_file(name: &str, checked: &CheckedFile) -> String {
    let analysis = &checked.analysis;
    let guessed = if checked.guessed { ", guessed from its operations" } else { "" };
    let verdict = colored(analysis.verdict);
    let mut page = format!(
        "{name}: {verdict} — {} ({}{guessed}), {} events\n",
        checked.models.join(" and "),
        checked.format().unwrap_or("node logs"),
        with_separators(analysis.events as u64),
    );
    let is_tribunal_format = checked.format() == Some(Format::Jsonl.name());
    for report in
        analysis.reports.iter().filter(|report| !is_tribunal_format || report.verdict != Verdict::Valid)
    {
        push_wrapped(&mut page, &format!("{}: {}", report.checker, report.summary));
    }
    for remark in checked.warnings.iter().chain(&analysis.torn) {
        push_wrapped(&mut page, remark);
    }
    if analysis.verdict == Verdict::Invalid {
        page.push('\n');
    }
    for report in &analysis.reports {
        push_anomalies(&mut page, report, analysis, SHOWN_ANOMALIES, &[]);
    }
    page
}

/// Returns the full explanation of a check's result, with every anomaly.
pub fn explanation(analysis: &Analysis, drawn: &[Plot]) -> String {
    let mut page = format!("{}\n\n", analysis.verdict);
    for report in &analysis.reports {
        push_wrapped(&mut page, &format!("{}: {}: {}", report.checker, report.verdict, report.summary));
        for (name, value) in &report.measures {
            push_wrapped(&mut page, &format!("  {name}: {value}"));
        }
    }
    page.push('\n');
    for (index, report) in analysis.reports.iter().enumerate() {
        let plots: Vec<&Plot> = drawn.iter().filter(|plot| plot.report == index).collect();
        push_anomalies(&mut page, report, analysis, usize::MAX, &plots);
    }
    page
}

/// Returns the name of the checker of a report, as a summary shows it.
pub(super) fn checker_name(report: &Report) -> String {
    report.checker.replace(OF_COMMAND, "the command")
}

/// Returns the counts, a line for each checker, the first anomalies, the text about `panics`, the promises,
/// and the verdict with `after_verdict`.
fn summary_text(
    analysis: &Analysis,
    panics: &str,
    after_verdict: &str,
    has_fixed_operations: bool,
) -> String {
    let tally = &analysis.tally;
    let mut page = String::new();
    let counts = [(tally.ok, "ok"), (tally.fail, "fail"), (tally.uncertain(), "unknown")];
    let counts: Vec<String> =
        counts.iter().map(|(count, name)| format!("{} {name}", with_separators(*count))).collect();
    if tally.calls == 0 && analysis.reports.iter().any(|report| report.checker.contains(OF_COMMAND)) {
        page.push_str("\noperations: none of Tribunal's own, because the command is the load\n");
    } else if tally.calls == 0 && analysis.reports.iter().any(|report| report.checker == scenario::NAME) {
        page.push('\n');
    } else {
        let _ = writeln!(page, "\noperations: {} ({})", with_separators(tally.calls), counts.join(", "));
    }
    fault_summary(&mut page, analysis);
    let _ = writeln!(
        page,
        "history:    {} events, digest {}",
        with_separators(analysis.events as u64),
        analysis.digest
    );
    if let Some(torn) = &analysis.torn {
        let _ = writeln!(page, "            {torn}");
    }
    // The promises show what the report on the faults has found.
    let mut of_checkers: Vec<&Report> =
        analysis.reports.iter().filter(|report| report.checker != promises::NAME).collect();
    // A shrunk run is short on purpose.
    if has_fixed_operations && analysis.verdict == Verdict::Invalid {
        of_checkers.retain(|report| !asks_for_longer_run(report));
    }
    let width = of_checkers.iter().map(|report| checker_name(report).len()).max().unwrap_or(0);
    for report in &of_checkers {
        let verdict = report.verdict.to_string();
        let summary = split_likely_mistake(report).map_or(&*report.summary, |(result, _)| result);
        let summary = fault_words::of_summary(summary);
        let _ = writeln!(page, "checker:    {:width$}  {verdict:7}  {summary}", checker_name(report));
    }
    // The remarks of the checker `own_model` limit what the verdict means.
    for report in of_checkers.iter().filter(|report| report.checker == own_model::NAME) {
        push_measures(&mut page, report, &own_model::REMARKS);
    }
    let are_panics_brief = panics.starts_with(super::panics::LABEL);
    if are_panics_brief {
        page.push_str(panics);
    }

    page.push('\n');
    for report in &analysis.reports {
        match report.anomalies.first().and_then(Failure::of) {
            Some(failure) => push_failed_suite(&mut page, &failure, &report.anomalies, analysis),
            None => push_anomalies(&mut page, report, analysis, SHOWN_ANOMALIES, &[]),
        }
    }
    if !are_panics_brief {
        page.push_str(panics);
    }
    if let Some(mistake) = scenario::likely_mistake(&analysis.reports) {
        let _ = writeln!(page, "Likely mistake: {mistake}.\n");
    }
    // The failures of a suite are all that its author looks for, and they should fit on one screen.
    if analysis.first_anomaly().and_then(Failure::of).is_none() {
        let _ = writeln!(page, "{}", super::promises::of_run(analysis));
    }
    let _ = writeln!(page, "{}{after_verdict}\n", colored(analysis.verdict));
    page
}

fn asks_for_longer_run(report: &Report) -> bool {
    report.verdict == Verdict::Unknown && report.summary.contains("raise --time-limit")
}

/// Adds the first of the failures of a suite with its last faults, and the names of the other failures.
fn push_failed_suite(page: &mut String, first: &Failure<'_>, anomalies: &[Anomaly], analysis: &Analysis) {
    let _ = writeln!(page, "{}\n", anomalies[0].name);
    push_wrapped(page, first.heading);
    for line in &first.traceback {
        let _ = writeln!(page, "{line}");
    }
    let unreadable = linux::net::Reception::Unreadable.to_string();
    if first.requests.iter().any(|line| !line.contains(&unreadable)) {
        let _ = writeln!(page, "  Its last requests:\n{}", first.requests.join("\n"));
    }
    for line in &first.logs {
        let _ = writeln!(page, "  {line}");
    }

    let events = events_of(&anomalies[0], analysis);
    let (earlier, last) = events.split_at(events.len().saturating_sub(SHOWN_FAULTS_OF_SUITE));
    let faults: Vec<String> =
        last.iter().map(|event| format!("{} {}", event.at, fault_words::of_event(&event.event))).collect();
    if !faults.is_empty() {
        let label = if earlier.is_empty() { "Faults" } else { "Last faults" };
        let _ = writeln!(page, "  {label}: {}", faults.join("; "));
    }
    if let Some(line) = failed_suite::others(&anomalies[1..]) {
        let _ = writeln!(page, "  {line}");
    }
    page.push('\n');
}

/// Adds a line for each measure of a report that has one of these names.
fn push_measures(page: &mut String, report: &Report, names: &[&str]) {
    for (name, value) in report.measures.iter().filter(|(name, _)| names.contains(&name.as_str())) {
        let _ = writeln!(
            page,
            "{:12}{}",
            format!("{name}:"),
            history::wording::shortened(value, LONGEST_MEASURE)
        );
    }
}

/// Lists the counts that are not zero, such as `2 installed, 1 skipped`.
fn counts_text(counts: FaultCounts) -> String {
    let named = [(counts.installed, "installed"), (counts.skipped, "skipped"), (counts.doubtful, "doubtful")];
    let named = named.iter().filter(|(count, _)| *count > 0);
    let parts: Vec<String> = named.map(|(count, what)| format!("{count} {what}")).collect();
    parts.join(", ")
}

/// Adds the number of injected faults of each kind, and the doubtful ones with their evidence.
fn fault_summary(page: &mut String, analysis: &Analysis) {
    let mut kinds = Vec::new();
    for (kind, counts) in counts_by_label(&analysis.faults) {
        kinds.push(format!("{kind} {}", counts_text(counts)));
    }
    let kinds = if kinds.is_empty() { "none".to_owned() } else { kinds.join("; ") };
    let _ = writeln!(page, "faults:     {kinds}");

    let doubtful: Vec<&FaultAttempt> =
        analysis.faults.iter().filter(|attempt| attempt.result == FaultResult::Doubtful).collect();
    for FaultAttempt { at, fault, evidence, .. } in doubtful.iter().take(SHOWN_ANOMALIES) {
        let _ = writeln!(page, "doubtful:   {at} {}: {evidence}", fault_words::of_fault(fault));
    }
    if doubtful.len() > SHOWN_ANOMALIES {
        let more = counted(doubtful.len() - SHOWN_ANOMALIES, "more doubtful fault", "more doubtful faults");
        let _ = writeln!(page, "            … and {more} in verdict.json");
    }
}

/// Adds the explanations of the first anomalies of a report, at most `limit`.
fn push_anomalies(page: &mut String, report: &Report, analysis: &Analysis, limit: usize, plots: &[&Plot]) {
    for (number, anomaly) in report.anomalies.iter().enumerate().take(limit) {
        let key = anomaly.key.map(|key| format!(" on {key}")).unwrap_or_default();
        let _ = writeln!(page, "{}{key}\n", anomaly.name);
        for line in anomaly.rule().into_iter().chain(anomaly.story.lines()) {
            if line.starts_with("    ") {
                // A traceback keeps its shape.
                let _ = writeln!(page, "{line}");
            } else {
                push_wrapped(page, line);
            }
        }
        if let Some(plot) = plots.iter().find(|plot| plot.anomaly == number) {
            let _ = writeln!(page, "  Plot: {}", plot.file);
        }
        let _ = writeln!(page);
        // The explanations of this checker already have all requests.
        if report.checker != own_model::NAME {
            push_events(page, anomaly, analysis);
        }
    }

    if report.anomalies.len() <= limit {
        return;
    }
    let others = &report.anomalies[limit..];
    if report.checker == own_model::NAME {
        for anomaly in others {
            let _ = writeln!(page, "{}", anomaly.name);
        }
    }
    // Only a run has a digest, and a verdict.json.
    let rest = if analysis.digest.is_empty() {
        "add `--explain DIR` to see all"
    } else {
        "see verdict.json, or `tribunal check RUN --explain DIR`"
    };
    let more = counted(others.len(), "more anomaly", "more anomalies");
    let _ = writeln!(page, "… and {more} of {:?}; {rest}\n", checker_name(report));
}

/// Adds a paragraph, wrapped to `WIDTH`.
fn push_wrapped(page: &mut String, text: &str) {
    let options = textwrap::Options::new(WIDTH - 1).word_splitter(textwrap::WordSplitter::NoHyphenation);
    let lines =
        textwrap::fill(&text.split_whitespace().collect::<Vec<_>>().join(" "), options.break_words(false));
    let _ = writeln!(page, "{}", textwrap::indent(&lines, "  "));
}

fn events_of<'a>(anomaly: &Anomaly, analysis: &'a Analysis) -> Vec<&'a AnomalyEvent> {
    let mut shown = Vec::new();
    for index in &anomaly.events {
        if let Ok(position) = analysis.anomaly_events.binary_search_by_key(index, |event| event.index) {
            shown.push(&analysis.anomaly_events[position]);
        }
    }
    shown
}

fn push_events(page: &mut String, anomaly: &Anomaly, analysis: &Analysis) {
    let shown = events_of(anomaly, analysis);

    // Files without times, or with a mere count for them, have all events at the beginning.
    let beginning = history::Time::ZERO.to_string();
    let has_times = analysis.anomaly_events.iter().any(|event| event.at != beginning);
    for event in shown.iter().take(SHOWN_EVENTS) {
        let text = shortened(fault_words::of_event(&event.event));
        let time = if has_times { format!("{:>9}  ", event.at) } else { String::new() };
        let _ = writeln!(page, "  {:>7}  {time}{text}", EventNumber(event.index).number());
    }
    if shown.len() > SHOWN_EVENTS {
        let _ =
            writeln!(page, "  … and {}", counted(shown.len() - SHOWN_EVENTS, "more event", "more events"));
    }
    if !shown.is_empty() {
        let _ = writeln!(page);
    }
}

/// Returns the beginning of a text that is too long for the terminal, such as all elements of a large set.
fn shortened(text: String) -> String {
    match text.char_indices().nth(SHOWN_CHARACTERS) {
        None => text,
        Some((end, _)) => {
            let more = text[end..].chars().count() as u64;
            format!("{} … and {} more characters", &text[..end], with_separators(more))
        }
    }
}

fn with_separators(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Returns a verdict in capitals, and in colour on a terminal.
fn colored(verdict: Verdict) -> String {
    let text = verdict.to_string().to_uppercase();
    if !stdout().is_terminal() || std::env::var_os("NO_COLOR").is_some_and(|set| !set.is_empty()) {
        return text;
    }
    const RED: u8 = 31;
    const GREEN: u8 = 32;
    const YELLOW: u8 = 33;
    let colour = match verdict {
        Verdict::Valid => GREEN,
        Verdict::Unknown => YELLOW,
        Verdict::Invalid => RED,
    };
    format!("\x1b[1;{colour}m{text}\x1b[0m")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explanations_are_wrapped() {
        let mut page = String::new();
        push_wrapped(&mut page, &"word ".repeat(50));
        assert!(page.lines().count() == 3 && page.lines().all(|line| line.len() <= WIDTH + 2), "{page}");
        assert_eq!(page.split_whitespace().count(), 50);
    }

    #[test]
    fn large_numbers_have_thousands_separators() {
        assert_eq!([0, 999, 1_000, 1_234_567].map(with_separators), ["0", "999", "1,000", "1,234,567"]);
    }
}
