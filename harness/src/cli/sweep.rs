//! `tribunal sweep`, `search` and `merge`: run many tests, and print their anomalies in groups.
//!
//! A sweep runs the tests of a plan and records their results in its directory, from which it can be resumed.
//! A search is a sweep with a time budget and a corpus: the records of earlier searches, which guide its
//! faults. `merge` combines the results of shards that ran on different machines.
//!
//! A finding is a group of runs with the same anomaly. Known findings are those that the user has accepted in
//! a file.

use super::args::of_runs::AUTO_SEEDS;
use super::args::{CorpusArgs, MergeArgs, SweepArgs};
use super::exit::{Exit, Failure};
use super::search::{self, Corpus};
use super::sweep_plan;
use super::terminal::sweep_progress::SweepProgress;
use super::terminal::{self, github, signals};
use super::{junit, recorded};
use cluster::HarnessError;
use explore::search::{Ledger, Record};
use explore::sweep::findings::Triage;
use explore::sweep::findings::known::{self, Known};
use explore::sweep::kubernetes::{JobOptions, Submission};
use explore::sweep::merge::Merged;
use explore::sweep::plan::SweepPlan;
use explore::sweep::promises::Evidence;
use explore::sweep::report::Report;
use explore::sweep::results::{self, TestLine};
use explore::sweep::{Guidance, Limits, Outcome, Sweep, detection, directory};
use explore::{Conclusion, deadline};
use runner::check::promises::Promises;
use runner::recorded::run::RecordedRun;
use runner::report::count::counted;
use runner::report::{markup, results::PAGE};
use runner::spec::{TestSpec, command};
use runner::store::files;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// The name of the JUnit file in the directory of a sweep.
const JUNIT: &str = "findings.xml";

fn job_options(args: &SweepArgs) -> JobOptions {
    JobOptions {
        image: args.kubernetes.clone(),
        context: args.kube_context.clone(),
        parts: args.parts,
        threads: args.jobs,
        patch: args.pod.clone(),
        dry_run: args.dry_run,
        resume: args.resume.clone(),
        store: args.store.clone(),
    }
}

fn limits(args: &SweepArgs, is_search: bool) -> Limits {
    // A search of given seeds must not depend on the speed of the machine.
    let is_endless = is_search && args.seeds == AUTO_SEEDS;
    let time_budget = args.time_budget.or(is_endless.then_some(search::TIME_BUDGET));
    Limits { jobs: args.jobs, time_budget, fail_fast: args.fail_fast, shrinks: !args.no_shrink }
}

/// Returns the plan of a new sweep or of one that is continued, and the records of the corpus if it is a
/// search or has one.
fn plan_of(
    args: &SweepArgs,
    is_search: bool,
    corpus: &Corpus,
) -> Result<(SweepPlan, Option<Vec<Record>>), HarnessError> {
    let Some(sweep) = &args.resume else {
        let mut records = None;
        let last_seed = || Ok(Ledger::of(&*records.insert(corpus.read()?)).last_seed);
        let plan = sweep_plan::new_plan(args, is_search, last_seed)?;
        return Ok((plan, records));
    };

    let plan = sweep_plan::resumed_plan(sweep, args.trust)?;
    if plan.search.is_some() != is_search {
        let command = if plan.search.is_some() { "search" } else { "sweep" };
        return Err(HarnessError::new(
            format!("continue {}", sweep.display()),
            format!("it is a {command}; use `tribunal {command} --resume`"),
        ));
    }
    if plan.name_in_corpus().is_none() {
        return Ok((plan, None));
    }
    // The search may have been killed before it wrote its records.
    corpus.add(sweep)?;
    Ok((plan, Some(corpus.read()?)))
}

/// Refuses the options that the tests would ignore, as they do if a file or an earlier sweep describes them.
fn refuse_ignored_test_options(args: &SweepArgs) -> Result<(), HarnessError> {
    let uses_cluster =
        args.kubernetes.is_some() || command::value_of(&args.options, "--on") == Some("kubernetes");
    if args.kube_context.is_some() && !uses_cluster {
        return Err(HarnessError::new(
            "use --kube-context",
            "it requires --on kubernetes or --kubernetes IMAGE",
        ));
    }

    let given = match args.options.first().and_then(|word| word.split('=').next()) {
        None => return Ok(()),
        Some("--") => "a command after --",
        Some(flag) => flag,
    };
    if args.resume.is_some() {
        let why = "the tests keep the options with which they began; leave it out, or start anew";
        return Err(HarnessError::new(format!("use {given} with --resume"), why));
    }
    if let Some(file) = &args.suite {
        let why = "that file describes the tests; add it to their `options` there";
        return Err(HarnessError::new(format!("use {given} with {}", file.display()), why));
    }
    Ok(())
}

/// Runs or continues a sweep. Returns the exit code for its promises.
pub fn sweep(args: &SweepArgs, search: Option<&CorpusArgs>) -> Result<Exit, Failure> {
    let ended = prepare_and_run(args, search);
    ended.inspect_err(|failure| junit::publish_error(&args.store, junit::SWEEP, failure))
}

fn prepare_and_run(args: &SweepArgs, search: Option<&CorpusArgs>) -> Result<Exit, Failure> {
    let begun = Instant::now();
    terminal::start_logging();
    let args = &SweepArgs { options: sweep_plan::given_options(args), ..args.clone() };
    let corpus = Corpus::at(search.and_then(|search| search.corpus.as_deref()), &args.store);

    // All is read and checked before the sweep gets its directory.
    refuse_ignored_test_options(args).map_err(Failure::usage)?;
    let (plan, records) = plan_of(args, search.is_some(), &corpus).map_err(Failure::usage)?;
    let specs = sweep_plan::specs(plan.combinations());
    let submission = Submission::of(&job_options(args), &specs).map_err(Failure::usage)?;
    let known = Known::read(args.known.file.as_deref()).map_err(Failure::usage)?;

    if let Some(submission) = &submission {
        for remark in submission.remarks() {
            terminal::warn(remark);
        }
        if args.dry_run {
            return Ok(terminal::print_result(&submission.describe()));
        }
        submission.check_rights().map_err(Failure::harness)?;
    }

    let directory = match &args.resume {
        Some(directory) => Ok(directory.clone()),
        None => directory::create(&args.store, &plan),
    };
    let mut sweep =
        directory.and_then(|directory| sweep_plan::open(directory, &plan)).map_err(Failure::usage)?;

    let tuning = search.and_then(|search| search.tuning.clone()).unwrap_or_default();
    sweep.guidance = records.map(|records| Guidance::new(records, tuning));
    sweep.known = known;
    run(&sweep, &plan, submission.as_ref(), args, &corpus, begun).map_err(Failure::harness)
}

/// Runs the tests that are left, here or in the pods of `submission`, then shrinks anomalies and prints all
/// results. The time budget counts from `begun`.
fn run(
    sweep: &Sweep,
    plan: &SweepPlan,
    submission: Option<&Submission>,
    args: &SweepArgs,
    corpus: &Corpus,
    begun: Instant,
) -> Result<Exit, HarnessError> {
    let is_search = plan.search.is_some();
    let limits = limits(args, is_search);
    let budget = limits.time_budget.or(plan.time_budget);
    let stop = signals::stop_flag()?;
    let directory = sweep.directory.display();
    let places: String = sweep.places().iter().map(|place| format!(" in {place}")).collect();
    let size = match budget {
        Some(time) if is_search => format!("a search of {} s", time.as_secs()),
        Some(time) if plan.is_endless() => format!("a sweep of {} s", time.as_secs()),
        _ => counted(sweep.tests_left(), "test", "tests"),
    };
    terminal::print(&format!("{size}{places}, results in {directory}\n"));

    let progress = SweepProgress::new();
    let limits =
        Limits { time_budget: budget.map(|budget| budget.saturating_sub(begun.elapsed())), ..limits };
    let Outcome { results, left, failure, is_interrupted } = match submission {
        Some(submission) => submission.run(sweep, limits, &stop, &progress)?,
        None => sweep.run(limits, &stop, &progress)?,
    };

    // Triage the results: retry the stored runs of known findings, and shrink the anomalies.
    let mut triage = Triage { known: sweep.known.clone(), ..Triage::default() };
    let mut unfinished = 0;
    triage.has_stopped = sweep.stops_at_anomalies(limits);
    triage.is_biased = triage.has_stopped || is_search;
    let is_late = || budget.is_some_and(|budget| begun.elapsed() >= budget);
    deadline::until(&stop, is_late, |halt| {
        sweep.retry(&results, &mut triage, recorded::read_run, halt, &progress);
        triage.compare_frequencies(&results);
        if limits.shrinks && failure.is_none() {
            unfinished = sweep.shrink(&results, &mut triage, open_untrusted, halt, &progress);
        }
    });
    triage.recognise(&results);
    let missing = match &failure {
        Some(_) => Some("an error has ended the sweep".to_owned()),
        None if is_interrupted => {
            Some(format!("a signal has ended the sweep; continue with --resume {directory}"))
        }
        None => None,
    };
    let promises = Evidence::new(plan, &results, &triage.known).promises(missing);
    let exit = exit_code(&promises, &results);

    // Print and store the results, and warn of the work that is left for `--resume`.
    let has_searched = is_search || results.iter().any(|line| !line.learned.is_empty());
    let corpus = has_searched.then_some(corpus);
    let unsaved =
        publish(&results, promises, &mut triage, corpus, std::slice::from_ref(&sweep.directory)).err();
    if let Err(why) = triage.write(&sweep.directory) {
        terminal::warn(&format!("cannot store the findings in {directory}: {why}"));
    }
    let exit = exit.max(publish_junit(&sweep.directory));
    let failure = failure.or(unsaved);
    let left = if plan.is_endless() { 0 } else { left };
    let missing = match (left, unfinished) {
        (0, 0) => None,
        (0, anomalies) => {
            Some(counted(anomalies, "anomaly was", "anomalies were") + " not shrunk to the end")
        }
        (tests, _) => Some(counted(tests, "test was", "tests were") + " not run"),
    };
    if let Some(missing) = missing {
        terminal::warn(&format!("{missing}; continue with --resume {directory}"));
    }

    // An anomaly counts even if a later test could not be run.
    match failure {
        Some(failure) => Ok(exit.max(terminal::fail(&failure, Exit::Harness))),
        None => Ok(exit),
    }
}

/// Copies the JUnit file of a sweep into the store that has the sweep. Returns `Exit::Harness` if that fails.
fn publish_junit(sweep: &Path) -> Exit {
    // The user may have moved the sweep to a folder that is no store.
    let is_in_store = sweep.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"sweep-"));
    match sweep.parent() {
        Some(store) if is_in_store => junit::publish(store, junit::SWEEP, &sweep.join(JUNIT)),
        _ => Exit::Valid,
    }
}

/// Returns the exit code for the promises of a sweep, or that for an error of the harness in one of its runs.
fn exit_code(promises: &Promises, results: &[TestLine]) -> Exit {
    let exit = Exit::from(promises.verdict());
    if results.iter().any(TestLine::is_error) { exit.max(Exit::Harness) } else { exit }
}

/// Opens a run of a sweep. `--trust` covers the plan, but not the runs that came with it.
fn open_untrusted(run: &Path) -> Result<RecordedRun, HarnessError> {
    recorded::open_run(run, false)
}

/// Prints the results of all shards of a sweep together: the parts of its tests that ran on different
/// machines (`--shard`). Returns the exit code for the promises of the whole sweep.
pub fn merge(args: &MergeArgs) -> Result<Exit, Failure> {
    terminal::start_logging();
    let known = Known::read(args.known.file.as_deref()).map_err(Failure::usage)?;
    let merged = Merged::of(&args.sweeps, &known).map_err(Failure::usage)?;

    if merged.has_conflicts {
        terminal::warn(
            "some tests have different results in these directories, and the worst one counts; leave out those of \
             earlier sweeps",
        );
    }
    let mut triage = Triage { known, ..Triage::read(&args.sweeps) };
    triage.withdraw_gone();
    triage.compare_frequencies(&merged.results);
    triage.recognise(&merged.results);
    let missing = merged.missing_results();
    let promises = Evidence::new(&merged.plan, &merged.results, &triage.known).promises(missing.clone());
    let exit = exit_code(&promises, &merged.results);

    let is_search = merged.plan.search.is_some();
    let corpus = is_search.then(|| Corpus::at(args.search.corpus.as_deref(), &TestSpec::new("").store));
    if let Err(error) = publish(&merged.results, promises, &mut triage, corpus.as_ref(), &args.sweeps) {
        return Err(Failure { error, exit: exit.max(Exit::Harness) });
    }
    if !is_search && args.search.corpus.is_some() {
        terminal::warn("--corpus has no effect: these are parts of a sweep, not of a search");
    }
    if let Some(missing) = missing {
        terminal::warn(&missing);
    }
    Ok(exit.max(publish_junit(&args.sweeps[0])))
}

/// Prints the results of a sweep, also as annotations in GitHub Actions. `parts` are the directories of its
/// shards; the report is written into the first one.
///
/// # Errors
/// If the corpus cannot be written.
fn publish(
    results: &[TestLine],
    promises: Promises,
    triage: &mut Triage,
    corpus: Option<&Corpus>,
    parts: &[PathBuf],
) -> Result<(), HarnessError> {
    // An error of the corpus must not keep the results from being printed, so it is returned at the end.
    let coverage = corpus.map(|corpus| corpus.conclude(parts, results)).transpose();
    let runs = results.iter().map(|line| {
        let shrunk = triage.shrunk.iter().filter(|shrunk| shrunk.test == line.test);
        (&line.learned[..], shrunk.filter_map(|shrunk| shrunk.strike.as_deref()).collect())
    });
    triage.places = explore::search::contributions::table(runs);
    let mut searched = "";
    if let Ok(Some(reached)) = &coverage {
        triage.places.push_str(&reached.details);
        searched = &reached.summary;
    }

    let report = Report::new(results, triage, promises);
    let page = report.text() + &detection::table(results);
    // An empty line ends the findings and the table of planted bugs.
    let gap = if page.contains("\n\n") { "\n" } else { "" };
    terminal::print(&format!("{page}{gap}{searched}"));
    match write_files(&report, &triage.places, &parts[0]) {
        Ok(lines) => terminal::print(&lines),
        Err(why) => terminal::warn(&format!("cannot write the report into {}: {why}", parts[0].display())),
    }

    let verdict = format!("\n{}\n", explore::verdict_line(&report.promises));
    terminal::print(&verdict);

    // An added run that passes is only evidence, which the promises count.
    for line in
        results.iter().filter(|line| line.counts() && !(line.is_added && line.verdict == Conclusion::Valid))
    {
        terminal::data(|| {
            serde_json::to_value(TestLine { learned: Vec::new(), ..line.clone() })
                .unwrap_or_else(|error| json!({"error": error.to_string()}))
        });
    }

    let new = report.findings.iter().map(|finding| {
        let title = format!("{}  {}", finding.runs[0].verdict, finding.name());
        (
            title,
            Exit::of(finding.conclusion()),
            format!("Reproduce: {}", results::reproduce_command(&finding.runs)),
        )
    });
    let known = report.known.iter().map(|(entry, state)| {
        let (name, _) = state.words();
        (format!("known, {name}"), Exit::Valid, entry.reason.clone())
    });
    github::publish_groups(new.chain(known), &(page + &verdict + &results::reached(results)));

    coverage?;
    Ok(())
}

/// Returns the address of the page of a run, relative to the directory of a sweep.
fn relative_link(sweep: &Path, run: &Path) -> Option<String> {
    let (levels_up, below) = sweep
        .ancestors()
        .enumerate()
        .find_map(|(levels_up, ancestor)| Some((levels_up, run.strip_prefix(ancestor).ok()?)))?;
    Some(format!("./{}{}/{PAGE}", "../".repeat(levels_up), markup::address(below.to_str()?)))
}

/// Writes the page and the files beside it, and returns the lines that name them.
fn write_files(report: &Report<'_>, places: &str, sweep: &Path) -> std::io::Result<String> {
    const NEW: &str = "new-findings.toml";
    let page = markup::framed("Findings", &report.html(&|run| relative_link(sweep, run), places));
    let entries = report.entries();
    files::keeping_earlier(sweep, &[PAGE, JUNIT, NEW], || {
        files::replace(sweep, PAGE, page)?;
        files::replace(sweep, JUNIT, report.junit())?;
        files::replace(sweep, NEW, &entries)
    })??;

    let next = format!(
        "next:       to accept a finding, copy it from {} to {}\n",
        sweep.join(NEW).display(),
        known::FILE
    );
    Ok(format!("report:     {}\n{}", sweep.join(PAGE).display(), if entries.is_empty() { "" } else { &next }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::{Command, commands, typed};

    fn test_options(line: &str) -> String {
        let words =
            typed::normalized(["tribunal", "sweep"].into_iter().chain(line.split(' ')).map(Into::into));
        let Command::Sweep(args) = commands::parse(words).unwrap() else { unreachable!() };
        sweep_plan::given_options(&args).join(" ")
    }

    #[test]
    fn the_context_of_kubectl_is_that_of_the_job_or_else_that_of_the_tests() {
        assert_eq!(test_options("a --on kubernetes --kube-context b"), "--kube-context=b --on kubernetes");
        assert_eq!(test_options("a --kubernetes image --kube-context b --on sim"), "--on sim");
    }

    #[test]
    fn a_search_of_given_seeds_has_no_time_budget_unless_one_is_given() {
        let seconds = |line: &str| {
            let words = typed::normalized(line.split(' ').map(Into::into));
            let Command::Search { args, .. } = commands::parse(words).unwrap() else { unreachable!() };
            limits(&args, true).time_budget.map(|time| time.as_secs())
        };
        assert_eq!(seconds("tribunal search a"), Some(600));
        assert_eq!(seconds("tribunal search a --seeds 5"), None);
        assert_eq!(seconds("tribunal search a --seeds 5 --time-budget 1m"), Some(60));
    }

    #[test]
    fn given_faults_join_the_crash_points() {
        assert_eq!(
            test_options("a --crash-points --nemesis pause --rate 9"),
            "--on sim --nemesis-interval 2s --time-limit 20s --nemesis \
             crash@before-write,crash@before-sync,crash@before-rename,crash@before-send,sparse,pause --rate 9"
        );
    }
}
