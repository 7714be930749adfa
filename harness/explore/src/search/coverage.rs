//! Reports the coverage of all searches of a system, for the terminal and as a page.
//!
//! A place is a point in a program at which a fault can be injected. Its name begins with its kind, as in
//! `function:NAME`. A strike is a fault at a place. The report counts the places that were reached and
//! struck, and lists the functions that never ran.

use super::Ledger;
use runner::report::count::counted;
use runner::report::markup;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The name of the page in the directory of a search.
pub const PAGE: &str = "places.html";
const SHOWN_MODULES: usize = 8;
const SHOWN_FUNCTIONS: usize = 3;

#[derive(Debug, Default, Serialize)]
pub struct Coverage {
    system: String,
    kinds: Vec<KindOfPlaces>,
    /// The modules that are much used, but only in part, come first.
    modules: Vec<Module>,
    /// The number of pairs of a place and an action that were tried.
    pairs: usize,
    /// The total number of tries of these pairs.
    tries: u32,
}

/// How many places of a kind were reached, and at how many a fault has struck.
#[derive(Debug, Serialize)]
struct KindOfPlaces {
    name: String,
    reached: usize,
    struck: usize,
}

/// How many functions of a module were reached, how many it has, and the names of those never reached.
#[derive(Debug, Default, Serialize)]
struct Module {
    name: String,
    reached: usize,
    all: usize,
    never: Vec<String>,
}

impl Coverage {
    pub fn of(ledger: &Ledger, system: &str) -> Coverage {
        let mut coverage = Coverage { system: system.to_owned(), ..Coverage::default() };
        let mut is_struck: BTreeMap<&str, bool> = BTreeMap::new();
        let scopes = ledger.scopes.values().filter(|scope| scope.system == system);
        for (name, place) in scopes.flat_map(|scope| &scope.places) {
            let pairs = place.tries.iter().filter(|tries| **tries > 0).count();
            coverage.pairs += pairs;
            coverage.tries += place.tries.iter().sum::<u32>();
            *is_struck.entry(name).or_default() |= pairs > 0;
        }

        // The name of a place begins with its kind, so the places of a kind follow each other.
        let places: Vec<_> = is_struck
            .iter()
            .map(|(name, is_struck)| (name.split(':').next().unwrap_or_default(), *is_struck))
            .collect();
        for of_kind in places.chunk_by(|(one, _), (other, _)| one == other) {
            let (name, _) = of_kind[0];
            let struck = of_kind.iter().filter(|(_, is_struck)| *is_struck).count();
            coverage.kinds.push(KindOfPlaces { name: name.to_owned(), reached: of_kind.len(), struck });
        }

        let mut modules: BTreeMap<&str, Module> = BTreeMap::new();
        if let Some(known) = ledger.systems.get(system) {
            for (name, function) in known.files.values().flatten() {
                let module = modules.entry(&function.module).or_default();
                module.all += 1;
                if is_struck.contains_key(&*format!("function:{name}")) {
                    module.reached += 1;
                } else {
                    module.never.push(name.clone());
                }
            }
        }
        coverage.modules =
            modules.into_iter().map(|(name, module)| Module { name: name.to_owned(), ..module }).collect();
        coverage
            .modules
            .sort_by_key(|module| Reverse((module.never.len().min(module.reached), module.never.len())));
        coverage
    }

    /// Returns whether any run has reached a place. Otherwise the search was only a sweep.
    pub fn has_places(&self) -> bool {
        !self.kinds.is_empty()
    }

    /// Says in one sentence how much of the system has run and was struck.
    pub fn summary(&self) -> String {
        let Coverage { system, kinds, modules, .. } = self;
        if !self.has_places() {
            return format!("no place in {system} was reached, so no run had strikes");
        }
        let struck: usize = kinds.iter().map(|kind| kind.struck).sum();
        let places: usize = kinds.iter().map(|kind| kind.reached).sum();
        let places = counted(places, "place", "places");
        let mut text = format!("in {system}, aimed faults have struck {struck} of {places}");

        let reached: usize = modules.iter().map(|module| module.reached).sum();
        let all: usize = modules.iter().map(|module| module.all).sum();
        if all > 0 {
            let _ = write!(text, ", and {reached} of {} run", counted(all, "function has", "functions have"));
        }
        text
    }

    /// Returns the details for the report of the search.
    pub fn text(&self) -> String {
        let Coverage { system, kinds, modules, pairs, tries } = self;
        if !self.has_places() {
            return format!("\n{}\n", self.summary());
        }
        let kinds: Vec<_> = kinds
            .iter()
            .map(|KindOfPlaces { name, reached, struck }| format!("{struck} of {reached} {name} places"))
            .collect();
        let mut text = format!("\nplaces in {system} that this search and earlier ones have reached:\n");
        let _ = writeln!(text, "  struck:     {}", kinds.join(", "));
        let pairs = counted(*pairs, "pair", "pairs");
        let tries = counted(*tries, "aimed strike", "aimed strikes");
        let _ = writeln!(text, "  tried:      {pairs} of a place and an action, in {tries}");

        let reached: usize = modules.iter().map(|module| module.reached).sum();
        let all: usize = modules.iter().map(|module| module.all).sum();
        if all > 0 {
            let _ = writeln!(
                text,
                "  reached:    {reached} of its own {all} functions; one that is inlined looks unreached"
            );
        }
        for Module { name, all, never, .. } in
            modules.iter().filter(|module| !module.never.is_empty()).take(SHOWN_MODULES)
        {
            let prefix = format!("{name}.");
            let examples = never.iter().step_by(never.len().div_ceil(SHOWN_FUNCTIONS));
            let examples: Vec<_> =
                examples.map(|function| function.strip_prefix(&prefix).unwrap_or(function)).collect();
            let some = examples.join(", ");
            let _ =
                writeln!(text, "  never run:  {} of {all} functions in {name}, such as {some}", never.len());
        }
        text
    }
}

pub fn page(systems: &[Coverage]) -> String {
    markup::page(
        "What the search has reached",
        include_str!("places.html"),
        minijinja::context! { systems => minijinja::value::Serde(systems) },
    )
}
