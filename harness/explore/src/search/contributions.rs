//! What each strategy has contributed to a search.

use super::record::{Record, Tally};
use history::wildcards::matches_pattern;
use std::collections::BTreeMap;

/// A row of the table.
#[derive(Default)]
struct Contribution {
    strikes: usize,
    hits: usize,
    /// The new places of the runs in which a strike of the strategy has hit.
    new_places: usize,
    /// The strikes that smallest runs still need.
    deciding: usize,
}

/// Returns the table of a search. `runs` has the records of each run, with the places of the strikes that its
/// smallest runs still need.
pub fn table<'r>(runs: impl Iterator<Item = (&'r [Record], Vec<&'r str>)>) -> String {
    let mut contributions = BTreeMap::<&str, Contribution>::new();
    for (records, deciding) in runs {
        for record in records {
            let Record::Tried { strategies, new_places, .. } = record else { continue };
            for (name, tally) in strategies {
                let contribution = contributions.entry(name).or_default();
                contribution.strikes += tally.strikes;
                contribution.hits += tally.hits.len();
                if !tally.hits.is_empty() {
                    contribution.new_places += new_places;
                }
                contribution.deciding +=
                    deciding.iter().filter(|place| has_hit(tally, place, strategies)).count();
            }
        }
    }
    if contributions.is_empty() {
        return String::new();
    }

    let mut text = String::from("\nstrategy          strikes   hits  new places  deciding\n");
    for (name, Contribution { strikes, hits, new_places, deciding }) in contributions {
        text += &format!("  {name:15}{strikes:>8}{hits:>7}{new_places:>12}{deciding:>10}\n");
    }
    text
}

/// Returns whether the strategy with this tally, among `all` strategies of a run, has hit a place.
///
/// A smallest run has the place that a strike has met, but a tally may have only the pattern of the strike. A
/// pattern counts unless some strategy has named the place itself.
fn has_hit(tally: &Tally, place: &str, all: &BTreeMap<String, Tally>) -> bool {
    let is_named = all.values().flat_map(|tally| &tally.hits).any(|hit| hit == place);
    tally.hits.iter().any(|hit| hit == place || (!is_named && matches_pattern(hit, place)))
}
