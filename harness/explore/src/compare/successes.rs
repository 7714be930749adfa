//! Finds the first success after each fault of a run, without a pass over all operations for each fault.

/// The operations of a run, by the times at which they began.
pub struct Successes<T> {
    beginnings: Vec<T>,
    /// For each operation, the earliest success of that operation or of one that began later.
    earliest: Vec<T>,
}

impl<T: Copy + PartialOrd> Successes<T> {
    /// Takes the beginning and the success of each operation, in the order of the beginnings.
    pub fn new(operations: impl Iterator<Item = (T, T)>) -> Successes<T> {
        let (beginnings, mut earliest): (Vec<T>, Vec<T>) = operations.unzip();
        for later in (1..earliest.len()).rev() {
            if earliest[later] < earliest[later - 1] {
                earliest[later - 1] = earliest[later];
            }
        }
        Successes { beginnings, earliest }
    }

    /// Returns the earliest success among the operations that began at this time or later.
    pub fn first_begun_from(&self, time: T) -> Option<T> {
        self.earliest.get(self.beginnings.partition_point(|beginning| *beginning < time)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_that_began_later_can_succeed_first() {
        let successes = Successes::new([(1, 2), (3, 9), (4, 5), (7, 8)].into_iter());
        let found = [1, 2, 5, 8].map(|time| successes.first_begun_from(time));
        assert_eq!(found, [Some(2), Some(5), Some(8), None]);
    }
}
