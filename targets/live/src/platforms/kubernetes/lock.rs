//! Locks the states that the threads of a run share.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a state that stays valid after a panic elsewhere.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
