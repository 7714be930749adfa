//! The order in which pairs of a place and an action get their turns.
//!
//! The pairs are grouped into classes, by the kind of place, by how often runs reach it, and by the role of
//! the node. For each strike, a class is drawn at random by weight. Within that class, a pair that was tried
//! least is taken. A class has completed a *round* when each of its pairs was tried once more.
//!
//! With one queue for all pairs, a few renames would wait behind thousands of functions, and the functions
//! that each request passes would wait behind those that hardly any run reaches.

use super::actions::Action;
use super::ledger::Place;
use super::place_kind::PlaceKind;
use history::Rng;
use std::collections::BTreeMap;

/// A place is rare if no more than this share of the runs reaches it.
const RARE: f64 = 0.35;

/// A place, and an action to try there.
#[derive(Clone, Copy)]
pub struct Pair<'l> {
    pub name: &'l str,
    pub place: &'l Place,
    pub action: Action,
    /// The share of the runs that reach the place.
    pub chance: f64,
    /// Whether its code is new or changed.
    pub is_changed: bool,
    /// The role of a node that has reached the place.
    pub role: Option<&'l str>,
}

/// What the pairs of one class have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class<'l> {
    /// Whether its pairs were never tried since their code has changed.
    is_urgent: bool,
    /// Whether the places are in the program itself, and not in a library.
    is_own: bool,
    pub sort: Sort,
    pub frequency: Frequency,
    role: Option<&'l str>,
}

/// The kind of a place: a function or line, a write, sync or rename, or a message or output.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sort {
    Code,
    Disk,
    Other,
}

/// How often runs reach a place.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Frequency {
    /// A run has reached the place early and without faults, so it probably recurs all the time.
    Steady,
    /// The place is not steady, but more than the share `RARE` of the runs reaches it.
    Common,
    Rare,
}

/// The order of the pairs within a class.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// How often the pair was tried.
    tries: u32,
    /// Breaks ties: the tries of all actions but plain holds at the place, plus one for a less promising
    /// action.
    others: u32,
}

/// The pairs of a class.
type Ranks<'l> = BTreeMap<Rank, Vec<Pair<'l>>>;

/// Returns the number of rounds that a class has completed, which is the lowest number of tries of its pairs.
fn rounds(ranks: &Ranks<'_>) -> u32 {
    ranks.keys().next().map_or(0, |rank| rank.tries)
}

#[derive(Clone, Default)]
pub struct Queue<'l>(BTreeMap<Class<'l>, Ranks<'l>>);

impl Class<'_> {
    /// Returns the relative share of the strikes that the class gets.
    ///
    /// Steady code weighs most, because threads race in the functions that each request passes. Disk calls
    /// weigh more because a disk keeps the effects of a fault. Libraries weigh least: they have more code
    /// than the program, and more users who have tested it.
    fn weight(self) -> f64 {
        match (self.sort, self.frequency) {
            _ if !self.is_own => 0.1,
            (Sort::Code | Sort::Disk, Frequency::Steady) => 8.0,
            (Sort::Disk, _) => 3.0,
            (Sort::Other, Frequency::Rare) => 2.0,
            _ => 1.0,
        }
    }
}

impl<'l> Queue<'l> {
    pub fn add(&mut self, pair: Pair<'l>) {
        let Pair { name, place, action, chance, is_changed, role } = pair;
        let sort = match PlaceKind::of(name) {
            PlaceKind::Function | PlaceKind::Line => Sort::Code,
            PlaceKind::Write | PlaceKind::Sync | PlaceKind::Rename => Sort::Disk,
            PlaceKind::Message | PlaceKind::Output => Sort::Other,
        };
        let frequency = if place.is_steady {
            Frequency::Steady
        } else if chance > RARE {
            Frequency::Common
        } else {
            Frequency::Rare
        };

        // A power cut shows most of what a kill does, and a plain hold is often followed by some stop anyway.
        // But the moments after a rare event come only once.
        let tries = place.tries[action as usize];
        let delay = match action {
            Action::StopDuringHold | Action::PowerCut | Action::Hold => 0,
            Action::StopAfterHold if sort != Sort::Code && frequency == Frequency::Rare => 0,
            _ => 1,
        };
        let others = place.tries.iter().sum::<u32>() - place.tries[Action::Hold as usize] + delay;

        let class =
            Class { is_urgent: is_changed && tries == 0, is_own: place.is_own, sort, frequency, role };
        self.0.entry(class).or_default().entry(Rank { tries, others }).or_default().push(pair);
    }

    /// Returns the number of pairs in the program's own code.
    pub fn own_pairs(&self) -> usize {
        self.0
            .iter()
            .filter(|(class, _)| class.is_own)
            .flat_map(|(_, ranks)| ranks.values())
            .map(Vec::len)
            .sum()
    }

    /// Takes a pair of one of the classes that `is_wanted` accepts.
    pub fn next(&mut self, is_wanted: impl Fn(&Class<'l>) -> bool, rng: &mut Rng) -> Option<Pair<'l>> {
        self.take(self.draw_class(is_wanted, rng)?, rng)
    }

    /// Draws the class of the next strike. A class that has completed more rounds than others gets a lower
    /// share.
    pub fn draw_class(&self, is_wanted: impl Fn(&Class<'l>) -> bool, rng: &mut Rng) -> Option<Class<'l>> {
        let has_urgent = self.0.keys().any(|class| class.is_urgent);
        let has_untried = self
            .0
            .iter()
            .any(|(class, ranks)| class.is_own && class.frequency == Frequency::Steady && rounds(ranks) == 0);

        // Hardly any run reaches some rare places, so these must not set the pace.
        let usual = self.0.iter().filter(|(class, _)| class.is_own && class.frequency != Frequency::Rare);
        let least = usual.map(|(_, ranks)| rounds(ranks)).min().unwrap_or(0);

        let mut sum = 0.0;
        let mut drawn = None;
        for (class, ranks) in &self.0 {
            // Changed code comes before everything else. Libraries wait until each steady pair in own code
            // was tried.
            let is_open = if has_urgent { class.is_urgent } else { class.is_own || !has_untried };
            if !is_open || !is_wanted(class) {
                continue;
            }
            // The share of a class grows with the logarithm of its size, and falls with the square of its
            // lead in rounds over the slowest class.
            let size = f64::from((ranks.values().map(Vec::len).sum::<usize>() + 1).ilog2());
            let lead = (f64::from(rounds(ranks)) + 1.0) / (f64::from(least) + 1.0);

            // Weighted reservoir sampling.
            let share = class.weight() * size / lead.max(1.0).powi(2);
            sum += share;
            if rng.coin(share / sum) {
                drawn = Some(*class);
            }
        }
        drawn
    }

    /// Takes one of the pairs of a class that were tried least.
    pub fn take(&mut self, class: Class<'l>, rng: &mut Rng) -> Option<Pair<'l>> {
        let ranks = self.0.get_mut(&class)?;
        let pairs = ranks.values_mut().next()?;
        let pair = pairs.swap_remove(rng.below(pairs.len() as u64) as usize);

        ranks.retain(|_, pairs| !pairs.is_empty());
        self.0.retain(|_, ranks| !ranks.is_empty());
        Some(pair)
    }
}
