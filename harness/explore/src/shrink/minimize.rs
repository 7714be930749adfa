//! Leaves out items of a list as long as a property holds (delta debugging).
//!
//! It tries to remove chunks of half the length of the list, then of a quarter, and so on down to single
//! items.

/// Returns a part of `items` for which `holds` is true and from which no single item can be left out. `holds`
/// must be true for all of them; it is called with parts that get smaller.
pub fn minimize<T: Clone>(items: &[T], mut holds: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut kept = items.to_vec();
    let mut size = kept.len().div_ceil(2);
    while size > 0 && !kept.is_empty() {
        let mut at = 0;
        let mut changed = false;
        while at < kept.len() {
            let end = (at + size).min(kept.len());
            let rest = [&kept[..at], &kept[end..]].concat();
            if holds(&rest) {
                kept = rest;
                changed = true;
            } else {
                at = end;
            }
        }
        // Single items are tried again until none can be left out.
        if size > 1 || !changed {
            size /= 2;
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_can_be_left_out_of_the_result() {
        let items: Vec<u32> = (0..1000).collect();
        let mut calls = 0;
        let kept = minimize(&items, |part| {
            calls += 1;
            [17, 400, 999].iter().all(|needed| part.contains(needed))
        });
        assert_eq!(kept, [17, 400, 999]);
        assert!(calls < 120, "{calls}");
        assert_eq!(minimize(&items, |_| true), Vec::<u32>::new());
        assert_eq!(minimize(&items[..3], |part| part.len() == 3), [0, 1, 2]);
    }

    #[test]
    fn items_that_need_each_other_are_left_out_together_or_kept() {
        // An even number of items must remain.
        let kept = minimize(&[1, 2, 3, 4], |part| part.len() % 2 == 0 && part.contains(&1));
        assert!(kept.len() == 2 && kept.contains(&1), "{kept:?}");
    }
}
