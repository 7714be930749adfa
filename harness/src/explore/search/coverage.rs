//! What the searches of a system have reached and tried, and what they never have: for the terminal and for a
//! page.

use super::Ledger;
use crate::report::count::counted;
use crate::report::markup;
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
    /// For each kind of places, how many were reached, and at how many a fault has struck.
    kinds: Vec<(String, usize, usize)>,
    /// Those first that are much used, but only in part.
    modules: Vec<Module>,
    pairs: usize,
    tries: u32,
}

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
        let mut places: BTreeMap<&str, bool> = BTreeMap::new();
        for (name, place) in ledger.scopes.values().filter(|it| it.system == system).flat_map(|it| &it.places)
        {
            let pairs = place.tries.iter().filter(|tries| **tries > 0).count();
            (coverage.pairs, coverage.tries) =
                (coverage.pairs + pairs, coverage.tries + place.tries.iter().sum::<u32>());
            *places.entry(name).or_default() |= pairs > 0;
        }

        let kinds: Vec<_> = places
            .iter()
            .map(|(name, is_struck)| (name.split(':').next().unwrap_or_default(), *is_struck))
            .collect();
        let counted =
            |all: &[(&str, bool)]| (all[0].0.to_owned(), all.len(), all.iter().filter(|it| it.1).count());
        coverage.kinds = kinds.chunk_by(|one, other| one.0 == other.0).map(counted).collect();

        let mut modules: BTreeMap<&str, Module> = BTreeMap::new();
        for (name, function) in
            ledger.systems.get(system).into_iter().flat_map(|it| it.files.values().flatten())
        {
            let module = modules.entry(&function.module).or_default();
            let is_reached = places.contains_key(&*format!("function:{name}"));
            (module.all, module.reached) = (module.all + 1, module.reached + usize::from(is_reached));
            if !is_reached {
                module.never.push(name.clone());
            }
        }
        coverage.modules =
            modules.into_iter().map(|(name, it)| Module { name: name.to_owned(), ..it }).collect();
        coverage
            .modules
            .sort_by_key(|module| Reverse((module.never.len().min(module.reached), module.never.len())));
        coverage
    }

    pub fn text(&self) -> String {
        let Coverage { system, kinds, modules, pairs, tries } = self;
        if kinds.is_empty() {
            return format!("\nno place in {system} was reached, so no run had strikes\n");
        }
        let kinds: Vec<_> = kinds
            .iter()
            .map(|(kind, reached, struck)| format!("{struck} of {reached} {kind} places"))
            .collect();
        let mut text = format!("\nplaces in {system} that this search and earlier ones have reached:\n");
        let _ = writeln!(text, "  struck:     {}", kinds.join(", "));
        let pairs = counted(*pairs, "pair", "pairs");
        let tries = counted(*tries, "aimed strike", "aimed strikes");
        let _ = writeln!(text, "  tried:      {pairs} of a place and an action, in {tries}");

        let (reached, all) = modules.iter().fold((0, 0), |sum, it| (sum.0 + it.reached, sum.1 + it.all));
        if all > 0 {
            let _ = writeln!(
                text,
                "  reached:    {reached} of its own {all} functions; one that is inlined looks unreached"
            );
        }
        for Module { name, all, never, .. } in
            modules.iter().filter(|it| !it.never.is_empty()).take(SHOWN_MODULES)
        {
            let some = never.iter().step_by(never.len().div_ceil(SHOWN_FUNCTIONS));
            let some =
                Vec::from_iter(some.map(|it| it.strip_prefix(&format!("{name}.")).unwrap_or(it))).join(", ");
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
        BTreeMap::from([("systems", systems)]),
    )
}
