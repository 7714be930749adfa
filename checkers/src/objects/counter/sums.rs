//! Subset sums: the totals that a counter can reach if each of some increments may or may not have counted.
//!
//! The sums are stored as sorted ranges, in units of the greatest common divisor of the amounts. Adding an
//! amount merges the ranges with a copy that is shifted by that amount. If there are too many ranges, they
//! are replaced by one that covers all of them, which then also contains impossible sums.

/// The largest number of ranges to keep. With more, only the least and the greatest sum are kept.
const MAX_RANGES: usize = 1 << 12;

fn greatest_common_divisor(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}

/// The sums of all subsets of some amounts.
#[derive(Clone)]
pub(crate) struct Sums {
    /// A divisor of all amounts. Counted in it, the sums of real workloads soon have no gaps.
    unit: i128,
    /// The first and the last sum of each range, in units and in ascending order.
    ranges: Vec<(i128, i128)>,
    /// Whether the ranges contain only sums that are possible.
    pub is_exact: bool,
}

impl Sums {
    /// Starts with the sum of no amount. Only values from `amounts` may be added later.
    pub fn new(amounts: impl Iterator<Item = i64>) -> Sums {
        let unit = amounts.map(i64::unsigned_abs).fold(0, greatest_common_divisor).max(1);
        Sums { unit: unit.into(), ranges: vec![(0, 0)], is_exact: true }
    }

    /// Adds an amount that may count or not.
    pub fn add(&mut self, amount: i64) {
        let by = i128::from(amount) / self.unit;
        // A single range only widens if its shifted copy touches it, or if gaps are no longer tracked.
        if let [(low, high)] = &mut self.ranges[..]
            && (by.abs() <= *high - *low + 1 || !self.is_exact)
        {
            *low += by.min(0);
            *high += by.max(0);
            return;
        }

        let shifted: Vec<_> = self.ranges.iter().map(|(low, high)| (low + by, high + by)).collect();
        self.ranges.extend(shifted);
        self.ranges.sort();
        self.ranges.dedup_by(|(next_low, next_high), (_, last_high)| {
            let touches = *next_low <= *last_high + 1;
            if touches {
                *last_high = (*last_high).max(*next_high);
            }
            touches
        });

        if self.ranges.len() > MAX_RANGES
            && let [(low, _), .., (_, high)] = self.ranges[..]
        {
            self.ranges = vec![(low, high)];
            self.is_exact = false;
        }
    }

    /// Returns false only if no subset has this sum.
    pub fn has(&self, sum: i128) -> bool {
        let units = sum / self.unit;
        let range = self.ranges.get(self.ranges.partition_point(|(_, high)| *high < units));
        sum % self.unit == 0 && range.is_some_and(|(low, _)| *low <= units)
    }

    /// Returns about how many steps a copy or an addition takes.
    pub fn cost(&self) -> usize {
        self.ranges.len()
    }
}
