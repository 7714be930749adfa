//! Turns the options of a sweep into its plan, and the combinations of a plan into tests.

use super::args::of_runs::AUTO_SEEDS;
use super::args::{SweepArgs, TestArgs, typed};
use super::consent::User;
use cluster::HarnessError;
use explore::sweep::plan::{Combination, Searched, Specs, Suite, SweepPlan, default_seeds};
use explore::sweep::{Sweep, directory, shard};
use formats::read_text;
use history::{Access, CallTrigger};
use protocols::Bug;
use protocols::catalog::PROTOCOLS;
use runner::recorded::trust;
use runner::spec::command::{has_option, value_of, without_option};
use runner::spec::rules::Rules;
use runner::spec::{Target, TestSpec, compose, passwords, preset, programs};
use std::collections::BTreeSet;
use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;
use systems::SystemSpec;

const SWARM: &str = "--swarm";

/// The value of `--bug` that stands for every planted bug.
const ALL_BUGS: &str = "all";

/// Creates the plan of a new sweep or search. `last_seed` reads the last seed in the corpus, and is called
/// only if the plan is a search or has one.
///
/// # Errors
/// If the suite cannot be read, a value is invalid, there is no such system, or `tribunal test` refuses an
/// option.
pub fn new_plan(
    args: &SweepArgs,
    is_search: bool,
    last_seed: impl FnOnce() -> Result<u64, HarnessError>,
) -> Result<SweepPlan, HarnessError> {
    let suite = match &args.suite {
        Some(path) => read_suite(path)?,
        None => Suite { seeds: args.seeds.clone(), tests: combinations(args, is_search)? },
    };
    let shard = match &args.shard {
        Some(text) => shard::parse(text, |name| env::var(name).ok())
            .map_err(|why| HarnessError::new("use --shard", why))?,
        None => (0, 1),
    };
    let mut plan = SweepPlan { shard, max_anomalies: args.max_anomalies, ..SweepPlan::new(suite) };
    if is_search {
        make_search(&mut plan, args.time_budget.unwrap_or(super::search::TIME_BUDGET), last_seed()?)?;
    } else if plan.suite.seeds == AUTO_SEEDS {
        plan.time_budget = args.time_budget;
        plan.suite.seeds = args.time_budget.map_or_else(default_seeds, |time| seeds_for(&plan, time, 0));
        if can_be_searched(&plan) {
            let first_seed = last_seed()?.max(*plan.seeds()?.end()) + 1;
            plan.searched = Some(Searched { name: name_in_corpus(&plan), first_seed });
        }
    }

    // A mistake is reported before the sweep has a directory.
    plan.seeds()?;
    for system in plan.suite.tests.iter().flat_map(|combination| &combination.systems) {
        compose::find(system, &Target::Auto)?;
    }
    for combination in &plan.suite.tests {
        check_options(combination)?;
    }

    let mut announced = BTreeSet::new();
    let tests = specs(plan.combinations());
    for spec in tests.values().flatten() {
        if announced.insert(spec.system.clone()) {
            compose::announce(spec)?;
        }
    }

    // A system promises the same, whichever presets the sweep has chosen for it.
    let requested = if args.suite.is_some() {
        tests.clone()
    } else {
        specs(with_apis(as_given(args, is_search)?, is_search).iter().flat_map(Combination::tests))
    };
    plan.list_guarantees(&requested, &tests);
    if !is_search {
        add_scenarios(&mut plan, args)?;
    }
    Ok(plan)
}

/// Reads the plan of a sweep to continue it. Unless the sweep was created in this directory, the user must
/// consent to the programs that it names. `trusted` is `--trust`.
pub fn resumed_plan(sweep: &Path, trusted: bool) -> Result<SweepPlan, HarnessError> {
    let plan = directory::read_plan(sweep)?;
    if directory::was_created_here(sweep) {
        return Ok(plan);
    }
    directory::refuse_foreign_links(sweep)?;

    let combinations: BTreeSet<Vec<String>> = plan.combinations().chain(plan.added_combinations()).collect();
    let tests = combinations.iter().map(|words| spec(&passwords::replace(words)));
    let tests = tests.collect::<Result<Vec<_>, _>>()?;
    trust::confirm(&format!("continue the sweep in {}", sweep.display()), &tests, sweep, &User { trusted })?;
    Ok(plan)
}

/// Opens the sweep with this plan in its directory.
pub fn open(directory: PathBuf, plan: &SweepPlan) -> Result<Sweep, HarnessError> {
    Sweep::open(directory, plan, specs(plan.combinations()), specs(plan.added_combinations()))
}

/// Parses combinations, without reading their files.
pub fn specs(combinations: impl IntoIterator<Item = Vec<String>>) -> Specs {
    combinations.into_iter().map(|words| (words.clone(), spec(&words))).collect()
}

fn spec(words: &[String]) -> Result<TestSpec, HarnessError> {
    TestArgs::outline_of(words).map_err(refused)
}

fn refused(why: String) -> HarnessError {
    HarnessError::new("use the options of the tests", why)
}

/// Turns a plan into that of a search of the length `time`, and gives the search a unique name. Automatic
/// seeds begin after `last_seed`, the last one in the corpus, and are meant to outlast the time.
fn make_search(plan: &mut SweepPlan, time: Duration, last_seed: u64) -> Result<(), HarnessError> {
    let specs: Vec<_> = specs(plan.combinations()).into_values().flatten().collect();
    if let Some(spec) = specs.iter().find(|spec| spec.on.name() != "sim") {
        let error = HarnessError::new(
            format!("search on the target {}", spec.on.name()),
            "only the simulator has places",
        );
        return Err(error.advise("Use --on sim, or `tribunal sweep`."));
    }
    if specs.iter().any(|spec| !spec.strikes.is_empty()) {
        return Err(HarnessError::new("use --strike for the tests", "the search chooses their strikes"));
    }

    if plan.suite.seeds == AUTO_SEEDS {
        plan.suite.seeds = seeds_for(plan, time, last_seed);
    }
    plan.search = Some(name_in_corpus(plan));
    Ok(())
}

/// Returns more seeds after `last_seed` than a plan can run in this time.
fn seeds_for(plan: &SweepPlan, time: Duration, last_seed: u64) -> String {
    // These rates are upper bounds for any machine. A longer list of seeds would only fill the memory.
    const PROTOCOL_TESTS_PER_SECOND: u64 = 500;
    const SERVER_TESTS_PER_SECOND: u64 = 20;
    const MOST_TESTS: u64 = 1_000_000;

    let mut systems = plan.suite.tests.iter().flat_map(|combination| &combination.systems);
    let has_protocol = systems.any(|system| programs::is_simulated(system));
    let rate = if has_protocol { PROTOCOL_TESTS_PER_SECOND } else { SERVER_TESTS_PER_SECOND };
    let tests = time.as_secs().max(1).saturating_mul(rate).saturating_mul(plan.shard.1).min(MOST_TESTS);
    let count = tests.div_ceil(plan.combinations().count().max(1) as u64);
    format!("{}-{}", last_seed + 1, last_seed + count)
}

/// Returns a unique name for the search of a plan.
fn name_in_corpus(plan: &SweepPlan) -> String {
    format!("{}-{}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%6f"), plan.shard.0 + 1)
}

/// Returns whether all tests of a plan are simulated, and leave their faults to the seeds.
fn can_be_searched(plan: &SweepPlan) -> bool {
    specs(plan.combinations()).values().all(|spec| {
        spec.as_ref().is_ok_and(|spec| {
            spec.on.name() == "sim" && spec.swarm && spec.bug.is_none() && spec.strikes.is_empty()
        })
    })
}

/// Reads a file of combinations. Names and numbers get the form that they have on a command line.
fn read_suite(path: &Path) -> Result<Suite, HarnessError> {
    let suite = read_text(path).and_then(|text| {
        toml::from_str::<Suite>(&text.replace("\r\n", "\n")).map_err(|error| error.to_string())
    });
    let mut suite = suite
        .map_err(|why| HarnessError::new(format!("read the combinations in {}", path.display()), why))?;

    for combination in &mut suite.tests {
        combination.systems = typed::of_test(&combination.systems);
        for bug in &mut combination.bugs {
            *bug = history::typed::name(bug);
        }
        combination.options = typed::of_test(&combination.options);
    }
    Ok(suite)
}

/// Checks the options of the tests of a combination, so that a mistake is reported before the sweep begins.
fn check_options(combination: &Combination) -> Result<(), HarnessError> {
    for (flag, advice) in [
        ("--seed", "Choose the seeds with --seeds, or in the file of --combinations."),
        ("--store", "Use the option --store of `tribunal sweep`."),
    ] {
        if has_option(&combination.options, flag) {
            let why = "the sweep sets it for each of them";
            return Err(HarnessError::new(format!("use {flag} for the tests"), why).advise(advice));
        }
    }

    if let Some(test) = combination.tests().first() {
        TestArgs::parse(test).map_err(refused)?;
    }
    Ok(())
}

/// Returns the options of the tests: those after `--`, and those that the sweep passes on.
pub fn given_options(args: &SweepArgs) -> Vec<String> {
    let expect = args.expect.iter().map(|level| format!("--expect={level}"));
    let services = args.services.iter().map(|name| format!("--services={name}"));
    let mut given: Vec<_> = expect.chain(services).collect();
    // Without a Job, only the tests can use a cluster.
    if let (Some(context), None) = (&args.kube_context, &args.kubernetes) {
        given.push(format!("--kube-context={context}"));
    }
    given.extend(args.options.clone());
    // The normal form joins the user's --nemesis with the crash points.
    if args.crash_points { typed::of_test(&with_crash_points(&given)) } else { given }
}

/// Returns these options of tests with those of `--crash-points`. The given ones take precedence, and their
/// faults are added.
fn with_crash_points(given: &[String]) -> Vec<String> {
    let faults = Access::ALL.map(|access| format!("crash@{}", CallTrigger { access, nth: None })).join(",")
        + ",sparse";
    let usual = [("--on", "sim"), ("--nemesis-interval", "2s"), ("--time-limit", "20s"), ("--rate", "50")];

    let added =
        usual.into_iter().filter(|(flag, _)| !has_option(given, flag)).chain([("--nemesis", &*faults)]);
    added.flat_map(|(flag, value)| [flag.to_owned(), value.to_owned()]).chain(given.iter().cloned()).collect()
}

/// Returns the options of all tests: the given ones, and `--swarm` unless they say which faults or operations
/// to run.
fn options(args: &SweepArgs, is_search: bool) -> Result<Vec<String>, HarnessError> {
    let given = &args.options;
    if args.no_swarm && has_option(given, SWARM) {
        return Err(HarnessError::new(
            "use --no-swarm",
            "the options of the tests have --swarm; remove one of them",
        ));
    }

    let mut options = Vec::new();
    if is_search && !has_option(given, "--on") {
        options.extend(["--on".to_owned(), "sim".to_owned()]);
    }
    let choices =
        [SWARM, "--nemesis", "--nemesis-file", "--nemesis-interval", "--plan", "--operations", "--scenario"];
    if !args.no_swarm && !choices.iter().any(|flag| has_option(given, flag)) {
        options.push(SWARM.to_owned());
    }
    options.extend(given.iter().cloned());
    Ok(options)
}

/// Adds the classic scenarios of the systems to a plan, if the options leave open what the runs do.
fn add_scenarios(plan: &mut SweepPlan, args: &SweepArgs) -> Result<(), HarnessError> {
    let has_choice = args.suite.is_some()
        || args.no_swarm
        || has_option(&args.options, SWARM)
        || !args.workload.is_empty()
        || !args.bug.is_empty();
    if has_choice {
        return Ok(());
    }
    let mut options = options(args, false)?;
    options.retain(|option| option != SWARM);
    let plain =
        Combination { systems: args.systems.clone(), workloads: Vec::new(), bugs: Vec::new(), options };
    for test in plain.tests() {
        if let Ok(spec) = spec(&test) {
            plan.add_scenarios(test, &spec);
        }
    }
    Ok(())
}

/// Returns the systems, workloads and bugs of the command line as one combination.
fn as_given(args: &SweepArgs, is_search: bool) -> Result<Combination, HarnessError> {
    Ok(Combination {
        systems: args.systems.clone(),
        workloads: args.workload.clone(),
        bugs: args.bug.clone(),
        options: options(args, is_search)?,
    })
}

/// Returns a combination, and those for the APIs of its systems if a test suite takes the place of these.
fn with_apis(given: Combination, is_search: bool) -> Vec<Combination> {
    let options = given.options.split(|word| word == "--").next().unwrap_or_default();
    let has_suite = options.len() < given.options.len();
    let has_workload = !given.workloads.is_empty() || has_option(options, "--workload");
    let mut all = vec![given.clone()];
    if is_search || !has_suite || has_workload || !has_option(options, SWARM) {
        return all;
    }

    let of_suite = ["--expect", "--suite-interval", "--suite-baseline"];
    let options = of_suite.iter().fold(options.to_vec(), |options, flag| without_option(&options, flag));
    for system in &given.systems {
        let rules = systems::find(system).ok().and_then(|system| Rules::of_system(&system).ok());
        let workloads: Vec<String> = rules.unwrap_or_default().apis.into_keys().collect();
        if !workloads.is_empty() {
            all.push(Combination {
                systems: vec![system.clone()],
                workloads,
                bugs: Vec::new(),
                options: options.clone(),
            });
        }
    }
    all
}

/// Returns the combinations that the options request. Without systems, each bug is tested in the first
/// protocol that can have it.
fn combinations(args: &SweepArgs, is_search: bool) -> Result<Vec<Combination>, HarnessError> {
    let given = as_given(args, is_search)?;
    let has_systems = !args.systems.is_empty();
    let has_all_bugs = args.bug.iter().any(|name| name == ALL_BUGS);
    if has_systems && !has_all_bugs {
        let all = with_apis(given, is_search).into_iter();
        return Ok(all.flat_map(|combination| by_scenario(combination, is_search)).collect());
    }

    let bugs: Vec<Bug> = if has_all_bugs {
        Bug::ALL.to_vec()
    } else {
        let parsed = args.bug.iter().map(|name| name.parse()).collect::<Result<_, _>>();
        parsed.map_err(|why: String| HarnessError::new("use --bug", why))?
    };
    let systems: Vec<&str> = if has_systems {
        args.systems.iter().map(String::as_str).collect()
    } else {
        PROTOCOLS.iter().map(|protocol| protocol.name).collect()
    };

    let mut combinations = Vec::new();
    for system in systems {
        let tested = bugs.iter().filter(|bug| {
            if has_systems { bug.protocols().contains(&system) } else { bug.protocols()[0] == system }
        });
        let bugs: Vec<_> = tested.map(|bug| bug.name().to_owned()).collect();
        if !bugs.is_empty() {
            combinations.push(Combination { systems: vec![system.to_owned()], bugs, ..given.clone() });
        }
    }
    if combinations.is_empty() {
        return Err(HarnessError::new("use --bug all", "these systems have no planted bugs"));
    }
    Ok(combinations)
}

/// Gives each `[[scenario]]` in the definitions of the systems a combination of its own. Such a scenario is a
/// named preset of test options, and not one of the classic scenarios. Returns `all` unchanged without
/// `--swarm`, or if the options say what to test: a preset's faults may be too harsh for other nodes or
/// settings than its own.
fn by_scenario(mut all: Combination, is_search: bool) -> Vec<Combination> {
    let choices = [
        "--nodes",
        "--set",
        "--client-option",
        "--workload",
        "-w",
        "--expect",
        "--nemesis",
        "--nemesis-file",
        "--plan",
        "--operations",
        "--manifests",
        "--namespace",
        "--",
    ];
    let flags: Vec<_> = all.options.iter().filter_map(|option| option.split('=').next()).collect();
    let has_choice = choices.iter().any(|choice| flags.contains(choice));
    if !flags.contains(&SWARM) || has_choice || !all.workloads.is_empty() || !all.bugs.is_empty() {
        return vec![all];
    }

    let on = value_of(&all.options, "--on");
    let mut combinations = Vec::new();
    for system in std::mem::take(&mut all.systems) {
        let scenarios = match systems::find(&system) {
            Ok(SystemSpec::Defined(definition)) => preset::for_sweep(&definition, on, is_search),
            _ => Vec::new(),
        };
        for scenario in &scenarios {
            combinations.push(Combination {
                systems: vec![system.clone()],
                options: [&scenario[..], &all.options].concat(),
                ..all.clone()
            });
        }
        if scenarios.is_empty() {
            all.systems.push(system);
        }
    }

    // The systems without scenarios stay together.
    if !all.systems.is_empty() {
        combinations.push(all);
    }
    combinations
}
