//! Runs work on several threads. Each call starts its own threads instead of using a pool: a checker with a
//! time budget must not wait for the work of others.

use history::naming;
use std::panic::resume_unwind;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread::available_parallelism;

/// Returns the number of threads that can run at once on this machine.
pub(crate) fn available_threads() -> usize {
    static ALL: OnceLock<usize> = OnceLock::new();
    *ALL.get_or_init(|| available_parallelism().map_or(1, usize::from))
}

/// Calls `work` once on each of `threads` threads, with the number of the thread (from 0), and returns the
/// results in the order of these numbers.
pub(crate) fn each<T: Send>(threads: usize, work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    let work = &work;
    // Explanations built on these threads use the same names and numbers.
    let naming = naming::current();
    std::thread::scope(|scope| {
        let mut others = Vec::new();
        for number in 1..threads {
            let naming = naming.clone();
            others.push(scope.spawn(move || naming::within(naming, || work(number))));
        }

        let mut results = vec![work(0)];
        for other in others {
            results.push(other.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        results
    })
}

/// The largest number of items that a thread takes from a list at once. From a short list it takes one at a
/// time.
const MAX_BATCH: usize = 16;

/// The number of batches for each thread that the size of a batch aims at.
const BATCHES_PER_THREAD: usize = 64;

/// Calls `work` for each item of a list, on `threads` threads, and returns the results in the order of the
/// list.
pub(crate) fn parallel_map<T: Send, R: Send>(
    threads: usize,
    list: Vec<T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    if threads <= 1 {
        return list.into_iter().map(work).collect();
    }
    let batch = (list.len() / (threads * BATCHES_PER_THREAD)).clamp(1, MAX_BATCH);
    let rest = Mutex::new(list.into_iter().enumerate());
    let by_thread = each(threads, |_| {
        let mut done = Vec::new();
        loop {
            let mut rest = rest.lock().unwrap_or_else(PoisonError::into_inner);
            let mine: Vec<(usize, T)> = rest.by_ref().take(batch).collect();
            drop(rest);
            if mine.is_empty() {
                return done;
            }
            done.extend(mine.into_iter().map(|(index, one)| (index, work(one))));
        }
    });
    let mut done: Vec<(usize, R)> = by_thread.into_iter().flatten().collect();
    done.sort_unstable_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, one)| one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_item_is_processed_once_and_in_order() {
        for threads in [1, 2, 5] {
            for count in [0, 1, 2, 17, 1_000] {
                let double = parallel_map(threads, (0..count).collect(), |number: i32| 2 * number);
                assert_eq!(double, (0..count).map(|number| 2 * number).collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn a_panic_reaches_the_caller() {
        let result =
            std::panic::catch_unwind(|| parallel_map(2, vec![1, 2, 3], |number| assert_ne!(number, 2)));
        assert!(result.is_err());
    }
}
