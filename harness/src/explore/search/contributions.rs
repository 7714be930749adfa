//! What each strategy has contributed to a search.

use super::record::{Record, Tally};
use std::collections::BTreeMap;

/// Returns the table of a search. `runs` has the records of each run, with the places of the strikes that its
/// smallest runs still need.
pub fn table<'r>(runs: impl Iterator<Item = (&'r [Record], Vec<&'r str>)>) -> String {
    let mut sums = BTreeMap::<&str, [usize; 4]>::new();
    for (records, deciding) in runs {
        for record in records {
            let Record::Tried { strategies, new_places, .. } = record else { continue };
            let named = |place: &&str| strategies.values().any(|it| it.hits.iter().any(|hit| hit == place));
            for (name, Tally { strikes, hits }) in strategies {
                // The strike of a pattern is recorded with the place that it has met.
                let is_its = |place: &&&str| {
                    hits.iter().any(|hit| {
                        hit == **place || !named(place) && history::wildcards::matches_pattern(hit, place)
                    })
                };
                let news = if hits.is_empty() { 0 } else { *new_places };
                let sum = sums.entry(name).or_default();
                for (sum, more) in
                    sum.iter_mut().zip([*strikes, hits.len(), news, deciding.iter().filter(is_its).count()])
                {
                    *sum += more;
                }
            }
        }
    }

    let rows = sums.iter().map(|(name, [strikes, hits, news, deciding])| {
        format!("  {name:15}{strikes:>8}{hits:>7}{news:>12}{deciding:>10}\n")
    });
    if sums.is_empty() {
        String::new()
    } else {
        format!("\nstrategy          strikes   hits  new places  deciding\n{}", String::from_iter(rows))
    }
}
