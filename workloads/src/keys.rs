//! Selects the keys of calls.
//!
//! Keys are replaced after a while and never changed again. The cost of checking a key grows with its
//! operations, and often steeply with those of unknown outcome, since each may take effect at any later time.
//! Fresh keys limit both, regardless of the length of the run. Some reads return to replaced keys.

use history::{Key, Rng};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// The distribution of calls over the keys in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyDistribution {
    /// All keys are equally likely.
    #[default]
    Uniform,
    /// The second key is half as likely as the first, the third a third as likely (Zipf with exponent 1).
    Zipf,
    /// Each key is half as likely as the one before it.
    Exponential,
}

impl KeyDistribution {
    /// Every distribution, in display order.
    pub const ALL: [KeyDistribution; 3] =
        [KeyDistribution::Uniform, KeyDistribution::Zipf, KeyDistribution::Exponential];

    /// Returns the name of this distribution on the command line.
    pub fn name(self) -> &'static str {
        match self {
            KeyDistribution::Uniform => "uniform",
            KeyDistribution::Zipf => "zipf",
            KeyDistribution::Exponential => "exponential",
        }
    }

    /// Returns a random rank in `0..count`.
    fn draw(self, count: usize, rng: &mut Rng) -> usize {
        if self == KeyDistribution::Uniform {
            return rng.below(count as u64) as usize;
        }
        let mut left = rng.fraction() * (0..count).map(|rank| self.weight(rank)).sum::<f64>();
        for rank in 0..count {
            left -= self.weight(rank);
            if left < 0.0 {
                return rank;
            }
        }
        count - 1
    }

    /// Returns how likely the key with this rank is, relative to the first.
    fn weight(self, rank: usize) -> f64 {
        match self {
            KeyDistribution::Uniform => 1.0,
            KeyDistribution::Zipf => 1.0 / (rank as f64 + 1.0),
            KeyDistribution::Exponential => 0.5f64.powi(rank.min(1000) as i32),
        }
    }
}

impl fmt::Display for KeyDistribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for KeyDistribution {
    type Err = String;
    fn from_str(text: &str) -> Result<KeyDistribution, String> {
        KeyDistribution::ALL.into_iter().find(|distribution| distribution.name() == text).ok_or_else(|| {
            let names = KeyDistribution::ALL.map(KeyDistribution::name).join(", ");
            format!("unknown distribution of keys {text:?}: use one of {names}")
        })
    }
}

/// The way in which a workload uses keys: how many at a time, how often each, and when they are replaced by
/// new ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyUse {
    /// The number of keys in use at a time; `None` for one key per three workers.
    pub count: Option<u32>,
    /// The distribution of calls over these keys.
    pub distribution: KeyDistribution,
    /// The number of calls on a key after which a new key replaces it.
    pub calls: u32,
    /// The number of calls of unknown outcome on a key after which a new key replaces it.
    pub unknowns: u32,
}

/// The default number of workers per key: more of them give more contention on fewer keys.
const WORKERS_PER_KEY: u32 = 3;

/// Keys with more calls than this are meant to last, because the system may have no others.
const MOST_CALLS_OF_PASSING_KEYS: u32 = 1000;

impl KeyUse {
    /// The default of most workloads: equally likely keys, each replaced after 128 calls or 15 unknown
    /// outcomes.
    pub const DEFAULT: KeyUse =
        KeyUse { count: None, distribution: KeyDistribution::Uniform, calls: 128, unknowns: 15 };
}

/// The keys in use, the most likely first.
#[derive(Debug)]
pub(crate) struct Keys {
    plan: KeyUse,
    active: Vec<Active>,
    /// The number of the next new key.
    next: u64,
}

#[derive(Debug)]
struct Active {
    key: Key,
    calls: u32,
    unknowns: u32,
}

impl Keys {
    pub(crate) fn new(plan: KeyUse) -> Keys {
        Keys { plan, active: Vec::new(), next: 0 }
    }

    fn fresh(&mut self) -> Active {
        let key = Key(self.next);
        self.next += 1;
        Active { key, calls: 0, unknowns: 0 }
    }

    /// Returns a random key in use, and replaces it first if it has reached a limit.
    pub(crate) fn draw(&mut self, workers: u32, rng: &mut Rng) -> Key {
        let rank = self.rank(workers, rng);
        self.take(rank)
    }

    /// Returns a random key that is or was in use, without counting the call. A replaced key is not changed
    /// any more, so only a later read can notice that the system has lost its value since.
    pub(crate) fn draw_earlier(&self, rng: &mut Rng) -> Key {
        Key(rng.below(self.next.max(1)))
    }

    /// Returns a random key that is not in `busy`; `None` if 16 attempts find none.
    pub(crate) fn draw_except(&mut self, busy: &BTreeSet<Key>, workers: u32, rng: &mut Rng) -> Option<Key> {
        let ranks: Vec<_> = (0..16).map(|_| self.rank(workers, rng)).collect();
        let rank = ranks.into_iter().find(|rank| !busy.contains(&self.active[*rank].key))?;
        Some(self.take(rank))
    }

    /// Returns a random index into `active`, which it first fills up to the wanted number of keys.
    fn rank(&mut self, workers: u32, rng: &mut Rng) -> usize {
        let wanted = self.plan.count.unwrap_or(workers.div_ceil(WORKERS_PER_KEY)).max(1) as usize;
        while self.active.len() < wanted {
            let fresh = self.fresh();
            self.active.push(fresh);
        }
        self.plan.distribution.draw(self.active.len(), rng)
    }

    /// Counts a call on the key with this rank, and returns the key. A key at a limit is replaced first.
    fn take(&mut self, rank: usize) -> Key {
        let chosen = &self.active[rank];
        if chosen.calls >= self.plan.calls.max(1) || chosen.unknowns >= self.plan.unknowns.max(1) {
            self.active[rank] = self.fresh();
        }
        self.active[rank].calls += 1;
        self.active[rank].key
    }

    /// Replaces all keys in use before their next calls, unless they are meant to last.
    pub(crate) fn replace_all(&mut self) {
        if self.plan.calls <= MOST_CALLS_OF_PASSING_KEYS {
            self.active.clear();
        }
    }

    /// Counts an unknown outcome of a call on this key.
    pub(crate) fn count_unknown(&mut self, key: Key) {
        if let Some(active) = self.active.iter_mut().find(|active| active.key == key) {
            active.unknowns += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn keys_follow_their_distribution() {
        for (distribution, shares) in [
            (KeyDistribution::Uniform, [250, 250, 250, 250]),
            (KeyDistribution::Zipf, [480, 240, 160, 120]),
            (KeyDistribution::Exponential, [533, 267, 133, 67]),
        ] {
            let mut keys =
                Keys::new(KeyUse { count: Some(4), distribution, calls: u32::MAX, ..KeyUse::DEFAULT });
            let mut rng = Rng::new(1);
            let mut counts = BTreeMap::new();
            for _ in 0..10_000 {
                *counts.entry(keys.draw(1, &mut rng)).or_insert(0) += 1;
            }
            for (key, share) in (0..).map(Key).zip(shares) {
                let seen = counts[&key] / 10;
                assert!((share - 25..share + 25).contains(&seen), "{distribution}: {key} has {seen} ‰");
            }
            assert_eq!(distribution.name().parse(), Ok(distribution));
        }
        assert!("even".parse::<KeyDistribution>().unwrap_err().contains("zipf"));
    }

    #[test]
    fn replaced_keys_are_never_used_again() {
        let mut keys = Keys::new(KeyUse { count: Some(1), calls: 3, unknowns: 1, ..KeyUse::DEFAULT });
        let mut rng = Rng::new(1);
        let mut draw = |unknown: bool| {
            let key = keys.draw(9, &mut rng);
            if unknown {
                keys.count_unknown(key);
            }
            key.0
        };
        let drawn = [draw(false), draw(false), draw(false), draw(true), draw(false), draw(false), draw(true)];
        assert_eq!(drawn, [0, 0, 0, 1, 2, 2, 2]);
    }
}
