//! Numbers the states of an object that a search reaches, and caches the steps between them.
//!
//! A search gets only these numbers and those of the actions. So it is compiled once and not for each model,
//! which would take most of the time of a build.

use super::interned::Interned;
use super::shared_budget::{ReservedMemory, SharedBudget, StopReason};
use crate::Model;

/// The result of [`StateCache::step`] if the action is not possible in the state.
pub(crate) const IMPOSSIBLE_STEP: u32 = u32::MAX;

/// A step that is not in the cache yet.
const UNTRIED: u32 = u32::MAX - 1;

/// The largest number of distinct actions for which steps are cached.
const MAX_CACHED_ACTIONS: usize = 256;

/// About how many bytes it takes to number a state, beside the state itself.
const BYTES_PER_STATE: usize = 64;

/// A model with the distinct actions of the operations on an object. An action is given by its index in their
/// list.
pub(crate) struct NumberedModel<'a> {
    model: Box<dyn StartStates + 'a>,
    observes: Vec<bool>,
    overwrites: Vec<bool>,
    /// The result of [`Model::bounded`].
    pub bounded: bool,
}

impl<'a> NumberedModel<'a> {
    /// Combines a model with these actions.
    pub fn new<M: Model>(model: &'a M, actions: Vec<M::Action>) -> NumberedModel<'a> {
        NumberedModel {
            observes: actions.iter().map(|action| model.observes(action)).collect(),
            overwrites: actions.iter().map(|action| model.overwrites(action)).collect(),
            bounded: model.bounded(),
            model: Box::new(ModelActions { model, actions }),
        }
    }

    /// Returns whether the action never changes the state.
    pub fn observes(&self, action: u32) -> bool {
        self.observes[action as usize]
    }

    /// Returns whether the action leads from every state to the same one.
    pub fn overwrites(&self, action: u32) -> bool {
        self.overwrites[action as usize]
    }
}

/// A model with the list of actions whose indexes [`States::step`] gets.
struct ModelActions<'a, M: Model> {
    model: &'a M,
    actions: Vec<M::Action>,
}

/// Hides the type of a model from the search.
trait StartStates: Sync {
    /// Returns the states that one search has reached, at first only the initial state with the number 0, and
    /// the memory that they take.
    fn start(&self) -> (Box<dyn States + '_>, usize);
}

impl<M: Model> StartStates for ModelActions<'_, M> {
    fn start(&self) -> (Box<dyn States + '_>, usize) {
        let mut states = ModelStates { model: self.model, actions: &self.actions, states: Interned::new() };
        let initial = self.model.initial();
        let (_, bytes) = states.number(initial);
        (Box::new(states), bytes)
    }
}

/// The states of an object that a search has reached, by number.
trait States {
    /// Returns the number of the state to which an action leads, or [`IMPOSSIBLE_STEP`], and the memory that
    /// this state takes, or 0 if it was reached before.
    fn step(&mut self, state: u32, action: u32) -> (u32, usize);
}

struct ModelStates<'a, M: Model> {
    model: &'a M,
    actions: &'a [M::Action],
    states: Interned<M::State>,
}

impl<M: Model> ModelStates<'_, M> {
    /// Returns the number of a state, and the bytes that it takes if it is new, else 0.
    fn number(&mut self, state: M::State) -> (u32, usize) {
        let (number, is_new) = self.states.number(state);
        if !is_new {
            return (number, 0);
        }
        // A state that was just computed may have allocated up to twice what it needs.
        (number, 2 * self.model.weight(&self.states.values[number as usize]) + BYTES_PER_STATE)
    }
}

impl<M: Model> States for ModelStates<'_, M> {
    fn step(&mut self, state: u32, action: u32) -> (u32, usize) {
        match self.model.step(&self.states.values[state as usize], &self.actions[action as usize]) {
            Some(after) => self.number(after),
            None => (IMPOSSIBLE_STEP, 0),
        }
    }
}

/// The states of an object that a search has reached, with a cache of the steps between them. States and
/// actions are given by their numbers.
pub(crate) struct StateCache<'a> {
    model: &'a NumberedModel<'a>,
    states: Box<dyn States + 'a>,
    /// The number of actions, if their steps are cached; otherwise 0.
    cached: usize,
    /// The state after each step, or [`UNTRIED`], at the index `state * cached + action`.
    steps: Vec<u32>,
    /// The number of bytes that the states and their cached steps take.
    bytes: usize,
    /// How many of these bytes already count against the memory limit.
    reserved: ReservedMemory<'a>,
}

impl<'a> StateCache<'a> {
    /// Creates the cache for a model, with only the initial state, which has the number 0. The memory of its
    /// states counts against the limit in `shared`.
    pub fn new(model: &'a NumberedModel<'a>, shared: &'a SharedBudget) -> StateCache<'a> {
        let (states, bytes) = model.model.start();
        let cached = if model.observes.len() <= MAX_CACHED_ACTIONS { model.observes.len() } else { 0 };
        let mut cache = StateCache {
            model,
            states,
            cached,
            steps: Vec::new(),
            bytes: 0,
            reserved: ReservedMemory::new(shared),
        };
        cache.add(bytes);
        cache
    }

    /// Returns whether the action never changes the state.
    pub fn observes(&self, action: u32) -> bool {
        self.model.observes(action)
    }

    /// Returns whether the action is possible in `state`. For an action that overwrites every state, the
    /// result is always false, because such an action does not depend on the state.
    pub fn depends_on_state(&mut self, state: u32, action: u32) -> bool {
        !self.model.overwrites(action) && self.step(state, action) != IMPOSSIBLE_STEP
    }

    /// Returns the number of the state to which the action leads from `state`, or [`IMPOSSIBLE_STEP`] if the
    /// action is not possible there.
    #[inline]
    pub fn step(&mut self, state: u32, action: u32) -> u32 {
        let at = state as usize * self.cached + action as usize;
        if self.cached > 0 && self.steps[at] != UNTRIED {
            return self.steps[at];
        }
        let after = self.compute(state, action);
        if self.cached > 0 {
            self.steps[at] = after;
        }
        after
    }

    fn compute(&mut self, state: u32, action: u32) -> u32 {
        let (after, bytes) = self.states.step(state, action);
        if bytes > 0 {
            self.add(bytes);
        }
        after
    }

    /// Makes room for the steps from a new state, which takes this many bytes.
    fn add(&mut self, bytes: usize) {
        self.bytes += bytes + self.cached * size_of::<u32>();
        self.steps.resize(self.steps.len() + self.cached, UNTRIED);
    }

    /// Calls [`StateCache::reserve`] if the states that are new since its last call take more than a MiB.
    /// Must be called at every step of the search, because some states are large.
    pub fn settle(&mut self) -> Result<(), StopReason> {
        if self.bytes - self.reserved.bytes() > 1 << 20 { self.reserve() } else { Ok(()) }
    }

    /// Counts the memory of the states that are new since the last call against the limit that all searches
    /// share. Fails if that would exceed the limit.
    pub fn reserve(&mut self) -> Result<(), StopReason> {
        self.reserved.grow_to(self.bytes)
    }
}
