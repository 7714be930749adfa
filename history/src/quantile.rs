//! The one definition of quantiles, for latencies and other measurements.

/// Returns the first of the `sorted` values that is at least as large as this share of them: 0.5 gives the
/// median, and 1 the largest. `None` if there are none.
pub fn quantile<T: Copy>(sorted: &[T], share: f64) -> Option<T> {
    // In whole thousandths, because the float 0.07 * 100.0 is slightly more than 7, and would round up to 8.
    let rank = (sorted.len() * (share * 1000.0).round() as usize).div_ceil(1000);
    sorted.get(rank.max(1) - 1).copied()
}
