//! Objects such as registers, queues and locks, in one module for each kind: the sequential model, fast exact
//! algorithms, and checkers for that kind alone.
//!
//! A model defines what an object does that serves one operation at a time ([`Model`](crate::Model)).
//! [`Linearizable`] and [`Sequential`] check histories against any model. The fast algorithms decide special
//! cases without a search, in O(n log n) whatever the concurrency; `tests` compares each with brute force.
//!
//! To check another kind of object, implement [`Model`](crate::Model) and [`Object`](crate::Object), which
//! has an example.
//!
//! [`Linearizable`]: crate::Linearizable
//! [`Sequential`]: crate::Sequential

pub mod counter;
pub(crate) mod election;
pub(crate) mod eventual;
pub mod list;
pub mod lock;
pub(crate) mod log;
pub mod many;
pub(crate) mod model;
pub(crate) mod object;
pub(crate) mod prune;
pub mod queue;
pub mod register;
pub mod set;
pub mod stages;
mod sweep;
#[cfg(test)]
mod tests;
pub mod text;
pub(crate) mod unique_ids;
pub(crate) mod violation;
pub(crate) mod watch;
