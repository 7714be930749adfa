use super::actions::Action;
use super::coverage::{self, Coverage};
use super::*;
use cluster::Roles;
use linux::virtual_time::{Catalogued, Survey, Visit};
use nemesis::{Registry, Strike};

/// The first run that reaches the place `rename:rare`. Every fifth one does.
const RARE_SEED: u64 = 1;

fn promise(faults: &str, nodes: u16) -> Promise {
    let faults = faults.split(',').flat_map(|fault| Registry::of_any_definition().parse(fault).unwrap());
    Promise::new(faults.map(|it| it.intent).collect(), Roles::default(), nodes, 10_000, true)
}

fn parsed(text: &str) -> Strike {
    Strike::parse(text, &Registry::default()).unwrap()
}

/// A program of which each run reaches all functions but one, and as many in a library. `build` is the digest
/// of the first.
struct Program {
    functions: u32,
    build: u32,
}

impl Program {
    fn run(&self, aim: &Aim) -> Explored {
        let mut survey = Survey::default();
        let function = |digest| Catalogued { module: "db".to_owned(), digest };
        survey.add_function("db", "<unused>", function(0));
        for number in 0..self.functions {
            survey.add_function(
                "db",
                &format!("own{number}"),
                function(if number == 0 { self.build } else { 0 }),
            );
            for (name, is_own) in [("own", true), ("library", false)] {
                survey
                    .places
                    .insert(format!("function:{name}{number}"), Visit { is_own, first: Some((5, 1)) });
            }
        }
        if aim.seed % 5 == RARE_SEED {
            survey.places.insert("rename:rare".to_owned(), Visit { is_own: true, first: Some((7_000, 1)) });
        }

        let hits =
            aim.strikes.iter().filter(|it| *it != NONE && survey.places.contains_key(parsed(it).at.place));
        Explored { hits: hits.cloned().collect(), survey, ..Explored::default() }
    }

    fn search(&self, corpus: &[Record], runs: u64) -> Vec<Record> {
        let mut guide = Guide::new(Ledger::of(corpus));
        let seeds = (guide.ledger.last_seed + 1..).take(runs as usize);
        let run = |seed| {
            let aim = guide.aim("db", seed, Some(promise("kill", 1)));
            guide.learn("db", "db", &aim, Some(self.run(&aim)), 1.0)
        };
        seeds.flat_map(run).collect()
    }
}

fn pairs(records: &[Record]) -> Vec<&(String, Action)> {
    records
        .iter()
        .flat_map(|it| if let Record::Tried { pairs, .. } = it { &pairs[..] } else { &[] })
        .collect()
}

#[test]
fn a_second_search_repeats_hardly_a_pair_and_begins_with_what_has_changed() {
    let first = Program { functions: 600, build: 1 }.search(&[], 8);
    let second = Program { functions: 600, build: 1 }.search(&first, 8);
    let both = [pairs(&first), pairs(&second)].concat();
    // Only a class whose pairs were all tried begins another round.
    let (of_functions, rare): (Vec<&(String, Action)>, Vec<_>) =
        both.iter().copied().partition(|(place, _)| place.starts_with("function"));
    assert!(pairs(&second).len() > 50 && BTreeSet::from_iter(&of_functions).len() == of_functions.len());
    assert!(rare.len() <= 16, "more than one in each run: {rare:?}");
    assert!(both.iter().all(|(place, _)| !place.contains("library")));

    let third = Program { functions: 600, build: 2 }.search(&[first, second].concat(), 5);
    assert_eq!(pairs(&third)[0].0, "function:own0");
}

#[test]
fn each_pair_gets_its_turn_also_at_a_rare_place() {
    let records = Program { functions: 5, build: 1 }.search(&[], 120);
    let count = |part| {
        pairs(&records).into_iter().filter(|(place, _)| place.contains(part)).collect::<BTreeSet<_>>().len()
    };
    assert_eq!(["own", "rare", "library"].map(count), [15, 4, 15]);

    let coverage = Coverage::of(&Ledger::of(&records), "db");
    assert!(coverage.text().contains("1 of 6 functions in db, such as <unused>"), "{}", coverage.text());
    assert!(coverage::page(&[coverage]).contains("<code>&lt;unused&gt;</code>"));
}

#[test]
fn a_strategy_can_be_left_out_and_the_others_are_recorded_with_their_hits() {
    let used = |tuning: &str| {
        let mut guide = Guide::new(Ledger::of(&[]));
        let program = Program { functions: 30, build: 1 };
        guide.tuning = tuning.parse().unwrap();
        let runs: Vec<_> = (2..30)
            .map(|seed| {
                let aim = guide.aim("db", seed, Some(promise("kill,pause", 1)));
                guide.learn("db", "db", &aim, Some(program.run(&aim)), 1.0)
            })
            .collect();
        let table = contributions::table(runs.iter().map(|records| (&records[..], Vec::new())));
        table.lines().skip(2).filter_map(|line| line.split_whitespace().next()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(used("rare_code=0"), "graceful_stops holds long_holds random_holds stops");
    assert_eq!(
        used("rare_code=0,holds=0,random_holds=0,stop_counts=[1,2]"),
        "graceful_stops long_holds stops"
    );
    assert!("hold=0".parse::<Tuning>().unwrap_err().contains("unknown field"));
}

#[test]
fn a_run_of_custom_faults_has_few_kills_and_no_other_strategy() {
    let mut guide = Guide::new(Ledger::default());
    let program = Program { functions: 30, build: 1 };
    guide.tuning.custom_faults = 1.0;
    let first = guide.aim("db", RARE_SEED, None);
    guide.learn("db", "db", &first, Some(program.run(&first)), 1.0);

    let mut runs = |faults| {
        let all = (2..40).map(|seed| guide.aim("db", seed, Some(promise(faults, 1))));
        Vec::from_iter(all.filter(|aim| aim.chosen.iter().any(|it| it.strategy == "custom_faults")))
    };
    assert!(runs("kill").is_empty() && runs("backup").is_empty());

    let runs = runs("kill,backup");
    let count = |aim: &Aim, part| aim.strikes.iter().filter(|it| it.contains(part)).count();
    assert!(runs.iter().any(|aim| count(aim, "@rename:rare") == 1));
    for aim in &runs {
        assert!(aim.chosen.iter().all(|it| it.strategy == "custom_faults"));
        assert!(count(aim, "backup") > 10 && (1..=2).contains(&count(aim, "kill")), "{:?}", aim.strikes);
    }
}

#[test]
fn stock_services_get_few_strikes() {
    let mut survey = Survey::default();
    survey.places.extend((0..900).map(|number| {
        (format!("function:f{number:0100}"), Visit { is_own: true, first: Some((5, number % 10 + 1)) })
    }));
    let mut guide = Guide::new(Ledger::of(&[]));
    let first = guide.aim("db", 2, None);
    let explored = Explored { hits: Default::default(), survey, ..Explored::default() };
    guide.learn("db", "db", &first, Some(explored), 1.0);
    let mut with_stock = promise("kill", 10);
    with_stock.roles = Roles::new(('a'..='j').map(|name| (name.to_string(), 1)));
    with_stock.stock_roles = ('b'..='j').map(String::from).collect();

    let pairs: Vec<_> = (3..23)
        .flat_map(|seed| guide.aim("db", seed, Some(with_stock.clone())).chosen)
        .filter_map(|it| it.pair)
        .collect();
    let own = pairs.iter().filter(|(place, _)| place.ends_with('0')).count();
    assert!(3 * own > 2 * pairs.len(), "{own} of {}", pairs.len());
}

#[test]
fn what_runs_only_after_an_early_fault_is_not_steady() {
    let is_steady = |first_fault| {
        let mut guide = Guide::new(Ledger::default());
        let aim = guide.aim("db", 1, None);
        let explored = Explored { first_fault, ..Program { functions: 1, build: 1 }.run(&aim) };
        guide.learn("db", "db", &aim, Some(explored), 1.0);
        guide.ledger.scopes["db"].places["function:own0"].is_steady
    };
    assert_eq!([None, Some(6), Some(4)].map(is_steady), [true, true, false]);
}

#[test]
fn no_stop_ends_a_long_hold_a_shutdown_or_an_outage_with_restarts() {
    let mut guide = Guide::new(Ledger::default());
    let program = Program { functions: 30, build: 1 };
    let first = guide.aim("db", 2, None);
    guide.learn("db", "db", &first, Some(program.run(&first)), 1.0);
    let runs: Vec<_> =
        (3..100).map(|seed| guide.aim("db", seed, Some(promise("kill,pause,partition", 3)))).collect();
    let has = |aim: &Aim, strategy, fault| {
        aim.chosen.iter().any(|it| it.strategy == strategy && it.strike.contains(fault))
    };

    assert!(runs.iter().any(|aim| has(aim, "stops", "kill")));
    for (strategy, fault) in [("long_holds", "hold"), ("graceful_stops", "terminate"), ("outages", "kill")] {
        let own: Vec<_> = runs.iter().filter(|aim| has(aim, strategy, fault)).collect();
        assert!(!own.is_empty() && own.iter().all(|aim| !has(aim, "stops", "")), "{strategy}");
    }
}

#[test]
fn strikes_stay_within_the_promise() {
    let promise = promise("crash:lost:n3,partition:isolate:one", 3);
    let mut rng = Rng::new(1);
    let all =
        Action::ALL.repeat(30).into_iter().filter_map(|it| promise.strike("sync:save", it, 0, &mut rng));
    let mut faults = BTreeSet::new();
    for strike in all {
        assert!(strike.at.held.is_none_or(|it| it.as_millis() <= 50), "{strike}");
        faults.insert(Registry::default().print(&strike.fault.intent.into()));
    }
    assert_eq!(Vec::from_iter(faults), ["crash:lost:n3", "hold", "partition:isolate:one"]);
}

#[test]
fn a_corpus_is_read_whole_or_not_at_all() {
    let program = Program { functions: 3, build: 1 };
    let directory = tempfile::tempdir().unwrap();
    let records = program.search(&[], 4);
    corpus::write(directory.path(), "a", &Vec::from_iter(&records)).unwrap();
    let text = runner::store::files::read_text(directory.path(), "a.corpus.jsonl").unwrap();
    let saved_on_windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    std::fs::write(directory.path().join("a.corpus.jsonl"), saved_on_windows).unwrap();
    assert_eq!(corpus::read(directory.path(), |warning| panic!("{warning}")).unwrap(), records);
    assert!((0..text.len() - 1).all(|end| corpus::parse(&text[..end]).is_err()));

    // Damage that leaves valid records must not end a search.
    let mut rng = Rng::new(1);
    let mut readable = 0;
    for _ in 0..tiers::scaled(200, 20_000) {
        let at = rng.below(text.len() as u64) as usize;
        let mut damaged = text.clone();
        damaged.replace_range(at..=at, rng.pick(&["", ",", "@", "x", "18446744073709551615"]).unwrap());
        if let Ok(records) = corpus::parse(&damaged) {
            program.search(&records, 3);
            readable += 1;
        }
    }
    assert!(readable > 20);
}

#[test]
fn a_corpus_of_the_format_1_is_read() {
    let text = r#"{"tribunal_corpus":1,"records":3}
        {"functions":{"system":"db","file":"db","changes":{"save":{"module":"db","digest":7},"old":null}}}
        {"reached":{"system":"db","scope":"db","run":{"seed":1,"strikes":[]},"places":{"function:save":{"is_own":true,"first":[9,1]}}}}
        {"tried":{"scope":"db","seed":2,"pairs":[["function:save","stop-during-hold"]],"missed":"log:full"}}"#;
    let summary = Coverage::of(&Ledger::of(&corpus::parse(text).unwrap()), "db").text();
    assert!(summary.contains("1 of 1 function places") && summary.contains("1 of its own 1"), "{summary}");
}
