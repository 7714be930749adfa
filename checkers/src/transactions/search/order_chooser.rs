//! Proposes orders of versions, and learns from those that fail.
//!
//! If an order leaves a forbidden cycle, at least one of the choices on it is wrong, which is a clause for a
//! SAT solver. The solver proposes other choices, until no cycle is left or the clauses contradict each
//! other. Only choices that lay on a cycle become variables; all others stay as they were guessed.
//!
//! A *group* contains the versions of one object, and a [`Choice`] says that one of them comes before
//! another. The order of a pair is *known* if the history shows it, *derived* if the module `saturate` proved
//! it, and *certain* in both cases. The *guessed* order sorts the versions by their presumed times.

use super::polygraph::{Choice, VersionGroup};
use super::saturate::ForbiddenCycle;
use crate::Budget;
use crate::transactions::graph::kind;
use batsat::{BasicSolver, Lit, SolverInterface, Var, lbool};
use rustc_hash::{FxHashMap, FxHashSet};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Two versions of a group with a certain order, by their positions in the group.
#[derive(Clone, Copy)]
struct CertainPair {
    earlier: u32,
    later: u32,
    /// Whether the order is known without a derivation.
    is_known: bool,
}

/// Two versions of a group in their guessed order, by their positions in the group.
struct ChosenPair {
    first: u32,
    second: u32,
    /// True means the opposite order.
    variable: Var,
}

/// Which versions of a group must come before which.
struct Precedence {
    /// For each version, the versions that must come after it, each with whether that order is known.
    after: Vec<Vec<(u32, bool)>>,
    /// For each version, the number of versions that must still come before it.
    waits: Vec<u32>,
}

impl Precedence {
    fn add(&mut self, earlier: u32, later: u32, is_known: bool) {
        self.after[earlier as usize].push((later, is_known));
        self.waits[later as usize] += 1;
    }
}

/// Returns the key that sorts the versions of a group into the guessed order.
fn guess(group: &VersionGroup, place: u32) -> (u64, u32) {
    (group.versions[place as usize].guessed_time, place)
}

/// The state of the search for an order of the versions in each group.
pub(crate) struct OrderChooser<'g> {
    groups: &'g [VersionGroup],
    /// For each group, the pairs with a known or derived order.
    certain: Vec<Vec<CertainPair>>,
    /// The choices that were derived.
    derived: FxHashSet<Choice>,
    /// The variable of each choice on some cycle, in its guessed order. True means the opposite order.
    variables: FxHashMap<Choice, Var>,
    /// The pairs of `variables`, by the index of their group.
    chosen: FxHashMap<u32, Vec<ChosenPair>>,
    solver: BasicSolver,
    /// Cycles of versions of one object that the search excluded, as cycles of their writers.
    pub version_cycles: Vec<ForbiddenCycle>,
}

/// How a search ended.
pub(crate) enum Searched<A> {
    /// An order was accepted, with this answer.
    Found(A),
    /// Every order was ruled out.
    Contradiction,
    /// The time was used up, or an order was rejected without a reason.
    LimitReached,
}

impl<'g> OrderChooser<'g> {
    /// Prepares the search for an order of the versions in each of these groups.
    pub fn new(groups: &'g [VersionGroup]) -> OrderChooser<'g> {
        let certain = groups.iter().map(|group| {
            group
                .certain
                .iter()
                .map(|&(earlier, later)| CertainPair { earlier, later, is_known: true })
                .collect()
        });
        OrderChooser {
            groups,
            certain: certain.collect(),
            derived: FxHashSet::default(),
            variables: FxHashMap::default(),
            chosen: FxHashMap::default(),
            solver: BasicSolver::default(),
            version_cycles: Vec::new(),
        }
    }

    /// Returns the order of each group by its known pairs, otherwise as guessed; `None` if these pairs form a
    /// cycle.
    pub fn first_guess(&self) -> Option<Vec<Vec<u32>>> {
        (0..self.groups.len() as u32).map(|group| self.arrange(group).ok()).collect()
    }

    /// Fixes choices that follow from what is known.
    pub fn add_derived(&mut self, choices: impl Iterator<Item = Choice>) {
        for choice in choices {
            let Choice { group, earlier, later } = choice;
            self.certain[group as usize].push(CertainPair { earlier, later, is_known: false });
            self.derived.insert(choice);
        }
        for certain in &mut self.certain {
            // Of equal pairs, the known one is kept.
            certain.sort_unstable_by_key(|pair| (pair.earlier, pair.later, !pair.is_known));
            certain.dedup_by_key(|pair| (pair.earlier, pair.later));
        }
    }

    /// Returns whether a choice was given to [`OrderChooser::add_derived`].
    pub fn is_derived(&self, choice: Choice) -> bool {
        self.derived.contains(&choice)
    }

    /// Returns the number of pairs of versions for which an order had to be chosen.
    pub fn choices(&self) -> usize {
        self.variables.len()
    }

    /// Tries orders until `evaluate` accepts one. It gets the positions of the versions of each group in
    /// their order. If it rejects them, it returns sets of choices that cannot all be right.
    pub fn search<A>(
        &mut self,
        budget: &Budget,
        mut evaluate: impl FnMut(&[Vec<u32>]) -> Result<A, Vec<Vec<Choice>>>,
    ) -> Searched<A> {
        let mut orders = vec![Vec::new(); self.groups.len()];
        // The stale groups must be ordered again: at first all, later only the groups that have variables.
        let mut stale: Vec<u32> = (0..self.groups.len() as u32).collect();
        while !budget.is_over() {
            let mut contradictory = false;
            for group in stale.drain(..) {
                match self.arrange(group) {
                    Ok(order) => orders[group as usize] = order,
                    Err(cycle) => {
                        contradictory = true;
                        self.forbid(&cycle.choices);
                        self.version_cycles.push(cycle);
                    }
                }
            }

            if !contradictory {
                match evaluate(&orders) {
                    Ok(answer) => return Searched::Found(answer),
                    Err(conflicts) if conflicts.is_empty() => break,
                    Err(conflicts) => {
                        for choices in &conflicts {
                            self.forbid(choices);
                        }
                    }
                }
            }

            if self.solver.solve_limited(&[]) != lbool::TRUE {
                return Searched::Contradiction;
            }
            stale.extend(self.chosen.keys());
            stale.sort_unstable();
        }
        Searched::LimitReached
    }

    /// Adds the clause that at least one of these choices is wrong. Derived choices are left out,
    /// because they cannot be wrong.
    fn forbid(&mut self, choices: &[Choice]) {
        let mut clause: Vec<Lit> = Vec::new();
        for &choice in choices.iter().filter(|choice| !self.derived.contains(choice)) {
            let group = &self.groups[choice.group as usize];
            let as_guessed = guess(group, choice.earlier) < guess(group, choice.later);
            let guessed = if as_guessed { choice } else { choice.opposite() };
            let solver = &mut self.solver;
            let chosen = &mut self.chosen;
            let variable = *self.variables.entry(guessed).or_insert_with(|| {
                let variable = solver.new_var_default();
                let pair = ChosenPair { first: guessed.earlier, second: guessed.later, variable };
                chosen.entry(guessed.group).or_default().push(pair);
                variable
            });
            // The literal is true if the choice is not made. A true variable means the opposite of the guess.
            clause.push(Lit::new(variable, as_guessed));
        }
        self.solver.add_clause_reuse(&mut clause);
    }

    /// Orders the versions of a group by the known and chosen pairs, otherwise as guessed. If these pairs
    /// form a cycle, returns it as the error.
    fn arrange(&self, number: u32) -> Result<Vec<u32>, ForbiddenCycle> {
        let group = &self.groups[number as usize];
        let count = group.versions.len();
        let mut precedence = Precedence { after: vec![Vec::new(); count], waits: vec![0; count] };
        for pair in &self.certain[number as usize] {
            precedence.add(pair.earlier, pair.later, pair.is_known);
        }
        for pair in self.chosen.get(&number).into_iter().flatten() {
            let value = self.solver.value_var(pair.variable);
            if value == lbool::TRUE {
                precedence.add(pair.second, pair.first, false);
            } else if value == lbool::FALSE {
                precedence.add(pair.first, pair.second, false);
            }
        }

        // Sort topologically. Of the versions that can come next, take the one with the earliest guess.
        let Precedence { after, mut waits } = precedence;
        let free = (0..count as u32).filter(|place| waits[*place as usize] == 0);
        let mut ready: BinaryHeap<_> = free.map(|place| Reverse(guess(group, place))).collect();
        let mut order = Vec::with_capacity(count);
        while let Some(Reverse((_, place))) = ready.pop() {
            order.push(place);
            for (next, _) in &after[place as usize] {
                waits[*next as usize] -= 1;
                if waits[*next as usize] == 0 {
                    ready.push(Reverse(guess(group, *next)));
                }
            }
        }
        if order.len() == count { Ok(order) } else { Err(waiting_cycle(number, group, &after, &waits)) }
    }
}

/// Returns some cycle of versions that wait for one another, as a cycle of their writers.
fn waiting_cycle(
    number: u32,
    group: &VersionGroup,
    after: &[Vec<(u32, bool)>],
    waits: &[u32],
) -> ForbiddenCycle {
    // For each waiting version, one for which it waits. All other versions point to themselves.
    let mut before: Vec<(u32, bool)> = (0..after.len() as u32).map(|place| (place, true)).collect();
    for place in (0..after.len()).filter(|place| waits[*place] > 0) {
        for (next, certain) in after[place].iter().filter(|(next, _)| waits[*next as usize] > 0) {
            before[*next as usize] = (place as u32, *certain);
        }
    }

    // After this many steps back, any waiting version has led to a cycle.
    let mut at = waits.iter().position(|count| *count > 0).unwrap_or(0) as u32;
    for _ in 0..after.len() {
        let (previous, _) = before[at as usize];
        at = previous;
    }

    let begin = at;
    let mut cycle = Vec::new();
    let mut choices = Vec::new();
    loop {
        let (previous, certain) = before[at as usize];
        cycle.push((group.versions[previous as usize].writer, kind::WW));
        if !certain {
            choices.push(Choice { group: number, earlier: previous, later: at });
        }
        at = previous;
        if at == begin {
            cycle.reverse();
            return ForbiddenCycle { cycle, choices };
        }
    }
}
