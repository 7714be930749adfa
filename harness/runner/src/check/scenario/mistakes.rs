//! Decides which comment `Likely mistake:` of a scenario a run bears out.
//!
//! Many bugs can break one scenario. So a comment above a step counts only if that step or an equal one below
//! has gone wrong, and in the way that its kind suggests: a write must be lost for good, whereas a read must
//! be wrong although nothing is lost. A comment above all steps counts for any wrong result, but not for an
//! exit or a stall.

use super::Course;
use crate::spec::scenario::WrittenLine;
use checkers::Anomaly;
use history::{Call, History, Key, Op, Outcome, Reply};

/// Returns the likely mistake that explains the first anomaly of a run.
pub fn borne_out<'c>(course: &'c Course, anomaly: &Anomaly, history: &History) -> Option<&'c str> {
    let ops: Vec<Op<'_>> = anomaly.events.iter().filter_map(|event| history.invoked_by(*event)).collect();
    let mut wrong_lines: Vec<usize> = course.violated.iter().map(|remark| remark.line).collect();
    for op in ops.iter().filter(|op| has_gone_wrong(op, history)) {
        wrong_lines.extend(course.line_of_call(op.invoked));
    }

    let wrong: Vec<&WrittenLine> =
        course.lines.iter().filter(|line| wrong_lines.contains(&line.number)).collect();
    let of_step = wrong.into_iter().find_map(|wrong| {
        let equal = course.lines.iter().filter(|line| line.number <= wrong.number && line.text == wrong.text);
        equal.rev().find_map(|line| line.likely_mistake.as_deref())
    });
    let has_wrong_result = !ops.is_empty() || !course.violated.is_empty();
    if has_wrong_result { of_step.or(course.likely_mistake.as_deref()) } else { of_step }
}

/// Returns whether an operation of an anomaly is its victim, and not just a witness.
fn has_gone_wrong(op: &Op<'_>, history: &History) -> bool {
    match op.call {
        Call::Write { key, .. } => is_lost(op, *key, history),
        Call::Read { key } => {
            let has_loss = writes(*key, history).any(|write| is_lost(&write, *key, history));
            !has_loss && last_read(*key, history).is_some_and(|last| last.outcome != op.outcome)
        }
        _ => true,
    }
}

/// Returns whether a write was acknowledged, and the last read of its key has an older value or none.
fn is_lost(write: &Op<'_>, key: Key, history: &History) -> bool {
    let Some(read) = last_read(key, history).filter(|read| Some(read.invoked) > write.completed) else {
        return false;
    };
    let mut since = writes(key, history).filter(|other| other.invoked >= write.invoked);
    let is_read = |other: Op<'_>| matches!(other.call, Call::Write { value, .. } if *read.outcome == Outcome::Ok(Reply::Read(Some(*value))));
    write.outcome.is_ok() && !since.any(is_read)
}

fn writes(key: Key, history: &History) -> impl Iterator<Item = Op<'_>> {
    history.ops().filter(move |op| matches!(op.call, Call::Write { key: written, .. } if *written == key))
}

fn last_read(key: Key, history: &History) -> Option<Op<'_>> {
    history.ops().filter(|op| *op.call == Call::Read { key } && op.outcome.is_ok()).last()
}
