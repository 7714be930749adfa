//! Compares each call with the greatest result that was returned before it began, in O(n log n).

/// Pairs each of `calls` with the call of the greatest `rank` among those that completed before it was
/// invoked, if there is one. Of equal ranks the first to complete counts. `calls` must be sorted by
/// invocation, and `events` returns the invocation and the completion of a call.
pub(crate) fn with_greatest_before<T, R: Ord>(
    calls: &[T],
    events: impl Fn(&T) -> [usize; 2],
    rank: impl Fn(&T) -> R,
) -> impl Iterator<Item = (&T, &T)> {
    let mut by_completion: Vec<&T> = calls.iter().collect();
    by_completion.sort_unstable_by_key(|call| events(call)[1]);
    let mut ended = by_completion.into_iter().peekable();
    let mut greatest: Option<&T> = None;
    calls.iter().filter_map(move |call| {
        let [invoked, _] = events(call);
        while let Some(earlier) = ended.next_if(|earlier| events(earlier)[1] < invoked) {
            if greatest.is_none_or(|greatest| rank(greatest) < rank(earlier)) {
                greatest = Some(earlier);
            }
        }
        Some((call, greatest?))
    })
}
