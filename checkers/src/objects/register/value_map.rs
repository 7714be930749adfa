//! A map with values of registers as keys.

use history::Value;
use rustc_hash::FxHashMap;

/// The size in bytes up to which a table is used however few values there are: it stays in the cache.
const SMALL_TABLE_BYTES: usize = 1 << 17;
/// A larger table is used only if it has at most about this many slots for each value.
const MAX_SLOTS_PER_VALUE: usize = 4;

/// A map from values to entries. Values are usually consecutive numbers, for which a plain table is several
/// times faster than a hash map.
pub(crate) enum ValueMap<T> {
    /// A table, for values that are close together.
    Dense {
        /// The smallest value.
        low: i64,
        /// The entries of `low` and the values after it.
        table: Vec<T>,
    },
    /// A hash map, for any values.
    Sparse {
        /// The entries that were changed.
        map: FxHashMap<Value, T>,
        /// The initial entry.
        blank: T,
    },
}

impl<T: Copy> ValueMap<T> {
    /// Creates a map for `values`, about `count` of them, with the entry `blank` for each.
    pub fn new(values: impl Iterator<Item = Value>, count: usize, blank: T) -> ValueMap<T> {
        let mut low = i64::MAX;
        let mut high = i64::MIN;
        for Value(value) in values {
            low = low.min(value);
            high = high.max(value);
        }
        let span = high.checked_sub(low).and_then(|span| usize::try_from(span).ok());
        match span
            .filter(|span| *span <= (MAX_SLOTS_PER_VALUE * count).max(SMALL_TABLE_BYTES / size_of::<T>()))
        {
            Some(span) => ValueMap::Dense { low, table: vec![blank; span + 1] },
            None => ValueMap::Sparse { map: FxHashMap::default(), blank },
        }
    }

    /// Returns the entry of a value that was given to [`ValueMap::new`].
    pub fn known(&mut self, value: Value) -> &mut T {
        match self {
            ValueMap::Dense { low, table } => &mut table[(value.0 - *low) as usize],
            ValueMap::Sparse { map, blank } => map.entry(value).or_insert(*blank),
        }
    }

    /// Returns the entry of any value, or `None` if there is none.
    pub fn find(&mut self, value: Value) -> Option<&mut T> {
        match self {
            ValueMap::Dense { low, table } => {
                let at = value.0.checked_sub(*low).and_then(|at| usize::try_from(at).ok())?;
                table.get_mut(at)
            }
            ValueMap::Sparse { map, .. } => map.get_mut(&value),
        }
    }

    /// Returns all entries, each with its value. A table also has entries for values that were never given.
    pub fn all(&self) -> impl Iterator<Item = (Value, T)> {
        let (table, low, map) = match self {
            ValueMap::Dense { low, table } => (&table[..], *low, None),
            ValueMap::Sparse { map, .. } => (&[][..], 0, Some(map)),
        };
        let dense = table.iter().enumerate().map(move |(at, known)| (Value(low + at as i64), *known));
        dense.chain(map.into_iter().flatten().map(|(value, known)| (*value, *known)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the values in a map, and returns whether it is a table.
    fn counts(values: &[i64]) -> bool {
        let mut counts = ValueMap::new(values.iter().map(|value| Value(*value)), values.len(), 0u32);
        for value in values.iter() {
            *counts.known(Value(*value)) += 1;
        }
        let often = |value: i64| values.iter().filter(|other| **other == value).count() as u32;
        for value in
            values.iter().flat_map(|value| [value.saturating_sub(1), *value, value.saturating_add(1)])
        {
            assert_eq!(
                counts.find(Value(value)).copied().unwrap_or(0),
                often(value),
                "{value} of {values:?}"
            );
        }
        for (value, count) in counts.all() {
            assert_eq!(count, often(value.0));
        }
        assert_eq!(counts.all().map(|(_, count)| count).sum::<u32>() as usize, values.len());
        matches!(counts, ValueMap::Dense { .. })
    }

    #[test]
    fn the_map_works_for_any_values() {
        assert!(counts(&[1, 2, 3, 2]) && counts(&[-7]) && counts(&[i64::MAX, i64::MAX - 5]));
        assert!(!counts(&[]) && !counts(&[i64::MIN, 0, i64::MAX, 0]) && !counts(&[0, 1 << 40, 1 << 40]));
    }
}
