//! Proposes orders of versions, and learns from those that fail.
//!
//! If an order leaves a forbidden cycle, at least one of the choices on it is wrong, which is a clause for a
//! SAT solver. The solver proposes other choices, until no cycle is left or the clauses contradict each
//! other. Only choices that lay on a cycle become variables; all others stay as they were guessed.

use super::polygraph::{Choice, VersionGroup};
use super::saturate::ForbiddenCycle;
use crate::Budget;
use crate::transactions::graph::kind;
use batsat::{BasicSolver, Lit, SolverInterface, Var, lbool};
use rustc_hash::{FxHashMap, FxHashSet};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The state of the search for an order of the versions in each group.
pub(crate) struct OrderChooser<'g> {
    groups: &'g [VersionGroup],
    /// For each group, the pairs with a known or derived order, and whether it is known without a derivation.
    certain: Vec<Vec<(u32, u32, bool)>>,
    /// The choices that were derived.
    derived: FxHashSet<Choice>,
    /// The variable of each choice on some cycle: the group and two positions in the guessed order. True
    /// means the opposite order.
    variables: FxHashMap<Choice, Var>,
    /// The same, by group.
    chosen: FxHashMap<u32, Vec<(u32, u32, Var)>>,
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
        let known = |(one, other): &(u32, u32)| (*one, *other, true);
        OrderChooser {
            groups,
            certain: groups.iter().map(|group| group.certain.iter().map(known).collect()).collect(),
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
        for (group, one, other) in choices {
            self.certain[group as usize].push((one, other, false));
            self.derived.insert((group, one, other));
        }
        for certain in &mut self.certain {
            certain.sort_unstable_by_key(|(one, other, known)| (*one, *other, !known));
            certain.dedup_by_key(|(one, other, _)| (*one, *other));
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
                        for choices in conflicts.iter() {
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

    /// Adds the clause that at least one of these choices is wrong. Each is a group and two positions, the
    /// first of which comes first. Derived choices are left out, because they cannot be wrong.
    fn forbid(&mut self, choices: &[Choice]) {
        let mut clause: Vec<Lit> = Vec::new();
        for (group, one, other) in choices.iter().filter(|choice| !self.derived.contains(choice)) {
            let versions = &self.groups[*group as usize].versions;
            let guess = |place: u32| (versions[place as usize].guessed_time, place);
            let as_guessed = guess(*one) < guess(*other);
            let (first, second) = if as_guessed { (*one, *other) } else { (*other, *one) };
            let solver = &mut self.solver;
            let chosen = &mut self.chosen;
            let variable = *self.variables.entry((*group, first, second)).or_insert_with(|| {
                let variable = solver.new_var_default();
                chosen.entry(*group).or_default().push((first, second, variable));
                variable
            });
            clause.push(Lit::new(variable, as_guessed));
        }
        self.solver.add_clause_reuse(&mut clause);
    }

    /// Orders the versions of a group by the known and chosen pairs, otherwise as guessed.
    ///
    /// # Errors
    /// A cycle, if the known and chosen pairs form one.
    fn arrange(&self, number: u32) -> Result<Vec<u32>, ForbiddenCycle> {
        let group = &self.groups[number as usize];
        let count = group.versions.len();
        let mut after: Vec<Vec<(u32, bool)>> = vec![Vec::new(); count];
        let mut waits = vec![0u32; count];
        let mut link = |one: u32, other: u32, certain: bool| {
            after[one as usize].push((other, certain));
            waits[other as usize] += 1;
        };
        for (one, other, known) in self.certain[number as usize].iter() {
            link(*one, *other, *known);
        }
        for (one, other, variable) in self.chosen.get(&number).into_iter().flatten() {
            match self.solver.value_var(*variable) {
                value if value == lbool::TRUE => link(*other, *one, false),
                value if value == lbool::FALSE => link(*one, *other, false),
                _ => {}
            }
        }
        let guess = |place: u32| Reverse((group.versions[place as usize].guessed_time, place));
        let free = (0..count as u32).filter(|place| waits[*place as usize] == 0);
        let mut ready: BinaryHeap<_> = free.map(guess).collect();
        let mut order = Vec::with_capacity(count);
        while let Some(Reverse((_, place))) = ready.pop() {
            order.push(place);
            for (next, _) in &after[place as usize] {
                waits[*next as usize] -= 1;
                if waits[*next as usize] == 0 {
                    ready.push(guess(*next));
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
    let waiting = |place: usize| waits[place] > 0;
    let mut before = vec![None; after.len()];
    for place in (0..after.len()).filter(|place| waiting(*place)) {
        for (next, certain) in after[place].iter().filter(|(next, _)| waiting(*next as usize)) {
            before[*next as usize] = Some((place as u32, *certain));
        }
    }
    let mut at = (0..after.len()).find(|place| waiting(*place)).unwrap_or(0) as u32;
    let back = |at: u32| before[at as usize].unwrap_or((at, true));
    // After this many steps back, any waiting version has led to a cycle.
    for _ in 0..after.len() {
        at = back(at).0;
    }
    let begin = at;
    let mut cycle = Vec::new();
    let mut choices = Vec::new();
    loop {
        let (previous, certain) = back(at);
        cycle.push((group.versions[previous as usize].writer, kind::WW));
        if !certain {
            choices.push((number, previous, at));
        }
        at = previous;
        if at == begin {
            cycle.reverse();
            return ForbiddenCycle { cycle, choices };
        }
    }
}
