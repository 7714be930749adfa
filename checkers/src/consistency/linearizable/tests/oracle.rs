//! The brute-force checker: tries every order of every choice of the operations of unknown outcome. It shares
//! no code with the checker that it tests.

/// One operation on a register.
#[derive(Debug, Clone, Copy)]
pub struct OracleOp {
    /// The value that it read, if it read one; zero stands for none.
    pub saw: Option<i64>,
    /// The value that it wrote, if it wrote one.
    pub left: Option<i64>,
    /// The event at which it began.
    pub from: usize,
    /// The event at which it ended, if it certainly took effect.
    pub to: Option<usize>,
}

/// Returns whether some order explains all operations that certainly took effect, with or without the others.
pub fn explains(operations: &[OracleOp], held: i64) -> bool {
    extends(operations, &mut vec![false; operations.len()], held)
}

fn extends(operations: &[OracleOp], done: &mut [bool], held: i64) -> bool {
    let left_over = |done: &[bool]| (0..operations.len()).filter(|i| !done[*i]).collect::<Vec<_>>();
    let rest = left_over(done);
    if rest.iter().all(|i| operations[*i].to.is_none()) {
        return true;
    }
    for i in &rest {
        let must_wait = rest.iter().any(|j| operations[*j].to.is_some_and(|to| to < operations[*i].from));
        if must_wait || operations[*i].saw.is_some_and(|saw| saw != held) {
            continue;
        }
        done[*i] = true;
        if extends(operations, done, operations[*i].left.unwrap_or(held)) {
            return true;
        }
        done[*i] = false;
    }
    false
}

#[test]
fn brute_force_finds_a_stale_read() {
    let write = OracleOp { saw: None, left: Some(1), from: 0, to: Some(1) };
    let read = |from, saw| OracleOp { saw: Some(saw), left: None, from, to: Some(from + 1) };
    assert!(explains(&[write, read(2, 1)], 0));
    assert!(!explains(&[write, read(2, 0)], 0));
    assert!(explains(&[OracleOp { to: None, ..write }, read(2, 0), read(4, 1)], 0));
    assert!(!explains(&[OracleOp { to: None, ..write }, read(2, 1), read(4, 0)], 0));
}
