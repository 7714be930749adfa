//! Runs many tests at the same time.
//!
//! Tasks begin in their order, and results are returned in that order. So a result depends neither on the
//! number of threads nor on which of them is fastest.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::thread;

/// The threads that run tasks.
#[derive(Debug, Clone, Copy)]
pub enum Workers {
    /// This number of threads. The calling thread is one of them, so one worker starts no thread.
    Threads(usize),
    /// The pool of this process, which has a thread for each CPU. Its threads exist already, which matters
    /// for a shrinker with its thousands of short batches.
    Pool,
}

/// Returns the number of tests to run at the same time: the value of `--jobs`, or by default one for each CPU
/// if the tests cannot disturb each other, and otherwise 1.
pub fn job_count(jobs: Option<u16>, are_isolated: bool) -> usize {
    match jobs {
        Some(jobs) => usize::from(jobs),
        None if are_isolated => thread::available_parallelism().map_or(1, usize::from),
        None => 1,
    }
}

/// Calls `run` for each task, and waits until all have ended.
///
/// A task is taken from the iterator only when a worker is free, so the iterator may depend on the results so
/// far. A worker ends when it gets `None`.
pub fn run_each<T>(workers: Workers, tasks: impl Iterator<Item = T> + Send, run: impl Fn(T) + Sync) {
    let max_tasks = tasks.size_hint().1.unwrap_or(usize::MAX);
    let queue = Mutex::new(tasks);

    match workers {
        Workers::Threads(count) => thread::scope(|scope| {
            for _ in 1..count.min(max_tasks) {
                scope.spawn(|| work(&queue, &run));
            }
            work(&queue, &run);
        }),
        Workers::Pool => rayon::scope(|scope| {
            for _ in 1..rayon::current_num_threads().min(max_tasks) {
                scope.spawn(|_| work(&queue, &run));
            }
            work(&queue, &run);
        }),
    }
}

/// Runs tasks from the queue until it has none.
fn work<T>(queue: &Mutex<impl Iterator<Item = T>>, run: impl Fn(T)) {
    loop {
        // In the condition of a `while let`, the lock would be held while the task runs.
        let Some(task) = queue.lock().next() else { return };
        run(task);
    }
}

/// The results of tasks that end in any order.
struct Results<R, E> {
    /// The results of the first tasks, up to one that is still running or has failed.
    reported: Vec<R>,
    /// The results of later tasks, by their indices.
    waiting: BTreeMap<usize, R>,
    errors: BTreeMap<usize, E>,
}

/// Returns the result of `run` for each task. `report` receives each result as soon as it has received all
/// earlier ones.
///
/// # Errors
/// The error of the first task that fails. No further task begins after an error.
pub fn try_map<T: Sync, R: Send, E: Send>(
    workers: Workers,
    tasks: &[T],
    run: impl Fn(&T) -> Result<R, E> + Sync,
    report: impl Fn(&R) + Sync,
) -> Result<Vec<R>, E> {
    let results =
        Mutex::new(Results { reported: Vec::new(), waiting: BTreeMap::new(), errors: BTreeMap::new() });
    let until_error = tasks.iter().enumerate().take_while(|_| results.lock().errors.is_empty());

    run_each(workers, until_error, |(index, task)| match run(task) {
        Ok(result) => {
            let Results { reported, waiting, .. } = &mut *results.lock();
            waiting.insert(index, result);
            while let Some(next) = waiting.remove(&reported.len()) {
                report(&next);
                reported.push(next);
            }
        }
        Err(error) => {
            results.lock().errors.insert(index, error);
        }
    });

    let Results { reported, mut errors, .. } = results.into_inner();
    match errors.pop_first() {
        Some((_, error)) => Err(error),
        None => Ok(reported),
    }
}

/// Returns the index and the result of the first task for which `run` returns one. No further task begins
/// after a result, but earlier tasks are completed.
pub fn find_first<T: Sync, R: Send>(
    workers: Workers,
    tasks: &[T],
    run: impl Fn(&T) -> Option<R> + Sync,
) -> Option<(usize, R)> {
    let found = Mutex::new(BTreeMap::new());
    let until_found = tasks.iter().enumerate().take_while(|_| found.lock().is_empty());

    run_each(workers, until_found, |(index, task)| {
        if let Some(result) = run(task) {
            found.lock().insert(index, result);
        }
    });
    found.into_inner().pop_first()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    /// Lets task 0 end after task 1 with two workers: it waits for task 2, which begins only then.
    fn delay_first(task: u32, meeting: &Barrier) {
        if task == 0 || task == 2 {
            meeting.wait();
        }
    }

    #[test]
    fn results_keep_the_order_of_their_tasks() {
        let meeting = Barrier::new(2);
        let reported = Mutex::new(Vec::new());
        let results = try_map(
            Workers::Threads(2),
            &[0, 1, 2, 3],
            |task| {
                delay_first(*task, &meeting);
                Ok::<u32, ()>(10 * task)
            },
            |result| reported.lock().push(*result),
        );
        assert_eq!(results, Ok(vec![0, 10, 20, 30]));
        assert_eq!(*reported.lock(), [0, 10, 20, 30]);
    }

    #[test]
    fn the_first_of_several_results_or_errors_counts() {
        let both_run = Barrier::new(2);
        let found = find_first(Workers::Threads(2), &['a', 'b'], |task| {
            both_run.wait();
            Some(*task)
        });
        assert_eq!(found, Some((0, 'a')));

        let failed = try_map(
            Workers::Threads(2),
            &['a', 'b'],
            |task| {
                both_run.wait();
                Err::<(), char>(*task)
            },
            |()| {},
        );
        assert_eq!(failed, Err('a'));
    }

    #[test]
    fn one_worker_uses_the_calling_thread_and_stops_at_a_result() {
        let caller = thread::current().id();
        let found = find_first(Workers::Threads(1), &[0, 1, 2], |task| {
            assert!(thread::current().id() == caller && *task < 2);
            if *task == 1 { Some("found") } else { None }
        });
        assert_eq!(found, Some((1, "found")));
    }

    #[test]
    fn tests_that_disturb_each_other_run_one_at_a_time_by_default() {
        assert_eq!(job_count(None, false), 1);
        assert_eq!(job_count(Some(3), false), 3);
        assert_eq!(job_count(Some(1), true), 1);
    }
}
