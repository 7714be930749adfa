//! The words in a list of faults that say how faults follow each other.

use crate::FaultSpec;

/// How the faults of a plan follow each other. By default they come in a random order, at times that do not
/// depend on the system.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlanStyle {
    /// Whether some faults of different kinds begin at the same instant:
    /// [`NemesisSpec::together`](crate::NemesisSpec::together).
    pub together: bool,
    /// Whether a fault is repeated a few times before another follows.
    pub streaks: bool,
    /// Whether faults do not overlap, and the run waits for the system to recover from each.
    pub paced: bool,
    /// Whether faults of all kinds begin and end together, round after round. It takes the place of
    /// `together` and `streaks`.
    pub rounds: bool,
    /// Whether faults come one at a time, and the system is free of them for about two thirds of the time.
    #[doc(hidden)]
    pub sparse: bool,
    /// The faults that are injected once, shortly before the end of the main phase, after all others are
    /// repaired.
    pub last: Vec<FaultSpec>,
}

/// What follows a fault of [`PlanStyle::last`].
const AT_END: &str = "@end";

impl PlanStyle {
    /// Splits a list for `--nemesis` into its style without [`PlanStyle::last`], the list of other faults,
    /// and the list of the last faults.
    pub fn split(list: &str) -> (PlanStyle, String, String) {
        let mut style = PlanStyle::default();
        let mut others = Vec::new();
        let mut last = Vec::new();
        for item in list.split(',').map(str::trim) {
            match (style.words().into_iter().find(|(word, _)| *word == item), item.strip_suffix(AT_END)) {
                (Some((_, is_set)), _) => *is_set = true,
                (None, Some(fault)) => last.push(fault),
                (None, None) => others.push(item),
            }
        }
        (style, others.join(","), last.join(","))
    }

    /// Returns the items of a list for `--nemesis` that request this style.
    pub fn items(&self) -> Vec<String> {
        let mut items: Vec<String> = self.last.iter().map(|fault| format!("{fault}{AT_END}")).collect();
        for (word, is_set) in self.clone().words() {
            if *is_set {
                items.push(word.to_owned());
            }
        }
        items
    }

    fn words(&mut self) -> [(&'static str, &mut bool); 5] {
        let PlanStyle { together, streaks, paced, rounds, sparse, .. } = self;
        [
            ("together", together),
            ("streaks", streaks),
            ("paced", paced),
            ("rounds", rounds),
            ("sparse", sparse),
        ]
    }
}
