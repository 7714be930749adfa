//! Decides linearizability of a lock by the times at which it was certainly held, in O(n log n).
//!
//! A process that acquired the lock holds it at least from the return of that call to the invocation of the
//! release, and possibly no longer. So an order exists exactly if these times do not overlap.
//!
//! If the lock can be lost because of a lease, fencing tokens give the order in which it was acquired.

use crate::objects::lock::Action;
use crate::objects::stages::{Staged, check_order};
use crate::{Item, NEVER, Violation};
use history::ProcessId;
use rustc_hash::FxHashMap;

/// A time in which a process certainly held the lock.
#[derive(Debug, Clone, Copy)]
struct Hold {
    /// The invocation of the call that acquired it.
    acquire: u32,
    /// The return of that call.
    from: u32,
    /// The invocation of the release, or [`NEVER`].
    to: u32,
    token: Option<u64>,
    /// The largest token that the holder received during that time.
    highest: Option<u64>,
    /// The number of releases still to come.
    depth: u32,
}

/// Returns whether a client made a call before its last one had returned: because that has an unknown
/// outcome, or because several processes act as one client. Only a search can decide then, since the order of
/// the client's calls is unknown.
pub(crate) fn any_overlaps(items: &[Item<Action>]) -> bool {
    let mut last: FxHashMap<ProcessId, u32> = FxHashMap::default();
    items.iter().any(|item| {
        let (Action::Acquire { by, .. } | Action::Release { by }) = item.action;
        last.insert(by, item.returned).is_some_and(|returned| returned > item.invoked)
    })
}

/// Whether this is an acquisition of unknown outcome. If the client makes no further calls, it need not have
/// taken effect.
pub(crate) fn is_unknown_acquisition(item: &Item<Action>) -> bool {
    item.returned == NEVER && matches!(item.action, Action::Acquire { .. })
}

/// Decides whether the history of a lock without leases is linearizable. If the lock is `reentrant`, its
/// holder may acquire it again, and holds it until it has released it as often.
pub(crate) fn check(items: &[Item<Action>], reentrant: bool) -> Result<(), Violation> {
    let mut holding: FxHashMap<ProcessId, Hold> = FxHashMap::default();
    let mut holds = Vec::new();
    for item in items.iter().filter(|item| !is_unknown_acquisition(item)) {
        let (Action::Acquire { by, .. } | Action::Release { by }) = item.action;
        match (item.action, holding.get_mut(&by)) {
            (Action::Acquire { token, .. }, None) => {
                let hold = Hold {
                    acquire: item.invoked,
                    from: item.returned,
                    to: NEVER,
                    token,
                    highest: token,
                    depth: 1,
                };
                holding.insert(by, hold);
            }
            (Action::Acquire { token, .. }, Some(hold)) if reentrant => {
                hold.depth += 1;
                if token.is_some() && token < hold.highest {
                    return Err(falling(hold.acquire, item.invoked));
                }
                hold.highest = hold.highest.max(token);
            }
            (Action::Acquire { .. }, Some(hold)) => {
                return Err(Violation::new("acquired twice")
                    .op(item.invoked)
                    .with_text(" succeeded, although the same process held the lock since ")
                    .op(hold.acquire)
                    .with_text(" and had not released it. ")
                    .with_text("If the lock is reentrant, use --expect reentrant."));
            }
            (Action::Release { .. }, Some(hold)) if hold.depth > 1 => hold.depth -= 1,
            (Action::Release { .. }, Some(hold)) => {
                holds.push(Hold { to: item.invoked, ..*hold });
                holding.remove(&by);
            }
            // A release without a hold is impossible; if its outcome is unknown, it need not have taken
            // effect.
            (Action::Release { .. }, None) if item.returned == NEVER => {}
            (Action::Release { .. }, None) => return Err(not_held(item.invoked)),
        }
    }
    // Consecutive holds must not overlap, and their fencing tokens must ascend.
    holds.extend(holding.into_values());
    holds.sort_unstable_by_key(|hold| hold.from);
    for pair in holds.windows(2) {
        disjoint(&pair[0], &pair[1], reentrant)?;
    }
    let mut last: Option<&Hold> = None;
    for hold in holds.iter().filter(|hold| hold.token.is_some()) {
        if let Some(last) = last.filter(|last| last.highest >= hold.token) {
            return Err(falling(last.acquire, hold.acquire));
        }
        last = Some(hold);
    }
    Ok(())
}

/// Checks that the hold `one` ended before `other` began.
fn disjoint(one: &Hold, other: &Hold, reentrant: bool) -> Result<(), Violation> {
    if one.to < other.from {
        return Ok(());
    }
    let violation = Violation::new("two holders")
        .op(one.acquire)
        .with_text(" had succeeded by ")
        .at(one.from)
        .with_text(", and the lock ");
    let violation = match one.to {
        NEVER if reentrant => violation.with_text("was not released as often as it was acquired"),
        NEVER => violation.with_text("was never released"),
        to => violation
            .with_text("was held at least until ")
            .at(to)
            .with_text(", when ")
            .brief(to)
            .with_text(" was invoked"),
    };
    let violation = violation
        .with_text(". Yet ")
        .op(other.acquire)
        .with_text(" succeeded, too, by ")
        .at(other.from)
        .with_text(": then two processes held it.");
    Err(match (one.highest, other.token) {
        (Some(first), Some(second)) if second <= first => violation.with_text(format!(
            " Its fencing token does not ascend either: it is {second} after {first}, so the first holder is not fenced off."
        )),
        _ => violation,
    })
}

/// One acquisition of the lock, with its release if there was one.
#[derive(Debug, Clone, Copy)]
struct Acquisition {
    acquire: Item<Action>,
    by: ProcessId,
    token: u64,
    leased: bool,
    release: Option<Item<Action>>,
}

impl Acquisition {
    /// Returns whether this event invoked the acquisition or its release.
    fn includes(&self, invoked: u32) -> bool {
        self.acquire.invoked == invoked || self.release.is_some_and(|release| release.invoked == invoked)
    }
}

fn staged(item: Item<Action>, stage: u64) -> Staged {
    Staged { invoked: item.invoked, returned: item.returned, stage }
}

/// Decides whether the history of a lock that can be lost without a release is linearizable. Every
/// acquisition must have returned a fencing token: the tokens give the order of the acquisitions, and a
/// release comes before the next acquisition.
pub(crate) fn by_tokens(items: &[Item<Action>]) -> Result<(), Violation> {
    let acquisitions = in_order(items)?;
    let mut stages = Vec::with_capacity(items.len());
    // The k-th acquisition has the stage `2 * k`, and its release `2 * k + 1`.
    for (index, one) in (0..).zip(&acquisitions) {
        stages.push(staged(one.acquire, 2 * index));
        let next = acquisitions.get(index as usize + 1);
        match (one.release, next) {
            (Some(release), _) if release.returned != NEVER => stages.push(staged(release, 2 * index + 1)),
            // Without a lease, the release must have taken effect before the next acquisition.
            (Some(release), Some(_)) if !one.leased => stages.push(staged(release, 2 * index + 1)),
            (None, Some(next)) if !one.leased => return Err(never_released(one, next)),
            _ => {}
        }
    }

    // Of two operations in the wrong order, the one that must come first is either a release that came too
    // late, or an acquisition with a falling token.
    let Err(late) = check_order(&stages) else { return Ok(()) };
    let later = acquisitions.iter().find(|one| one.includes(late.later));
    let later = later.map_or(late.later, |one| one.acquire.invoked);
    match acquisitions.iter().find(|one| one.includes(late.earlier)) {
        Some(one) if one.acquire.invoked != late.earlier => Err(too_late(one, late.earlier, later)),
        _ => Err(falling(later, late.earlier)),
    }
}

/// Returns the acquisitions in the order of their tokens.
fn in_order(items: &[Item<Action>]) -> Result<Vec<Acquisition>, Violation> {
    let mut acquisitions: Vec<Acquisition> = Vec::new();
    // The index of the last acquisition of each process.
    let mut last: FxHashMap<ProcessId, usize> = FxHashMap::default();
    for item in items.iter().filter(|item| !is_unknown_acquisition(item)) {
        match item.action {
            Action::Acquire { by, token, leased } => {
                last.insert(by, acquisitions.len());
                let token = token.unwrap_or(0);
                acquisitions.push(Acquisition { acquire: *item, by, token, leased, release: None });
            }
            Action::Release { by } => {
                let held =
                    last.get(&by).map(|at| &mut acquisitions[*at]).filter(|held| held.release.is_none());
                match held {
                    Some(held) => held.release = Some(*item),
                    None if item.returned == NEVER => {}
                    None => return Err(not_held(item.invoked)),
                }
            }
        }
    }
    acquisitions.sort_by_key(|one| one.token);
    match acquisitions.windows(2).find(|pair| pair[0].token == pair[1].token) {
        Some(pair) => Err(Violation::new("token given twice")
            .ops(&[pair[0].acquire.invoked, pair[1].acquire.invoked])
            .with_text(format!(
                " both received the fencing token {}, which therefore fences off neither of them.",
                pair[0].token
            ))),
        None => Ok(acquisitions),
    }
}

fn not_held(release: u32) -> Violation {
    Violation::new("released by another")
        .op(release)
        .with_text(" succeeded, but its process did not hold the lock. ")
        .with_text("If any process may release it, use --model mutex.")
}

fn never_released(one: &Acquisition, next: &Acquisition) -> Violation {
    let name = if one.by == next.by { "acquired twice" } else { "two holders" };
    Violation::new(name)
        .op(one.acquire.invoked)
        .with_text(" had no lease, and the lock was never released. Yet ")
        .op(next.acquire.invoked)
        .with_text(" succeeded, too, with a larger fencing token.")
}

/// A release after another process had acquired the lock.
fn too_late(one: &Acquisition, release: u32, next: u32) -> Violation {
    let name = if one.leased { "released by another" } else { "two holders" };
    Violation::new(name)
        .op(release)
        .with_text(" succeeded, although its process no longer held the lock: ")
        .op(next)
        .with_text(" had come after ")
        .op(one.acquire.invoked)
        .with_text(if one.leased { ". So the release should have failed." } else { "." })
}

fn falling(one: u32, other: u32) -> Violation {
    Violation::new("falling token")
        .op(other)
        .with_text(" came after ")
        .op(one)
        .with_text(", but its fencing token is not larger: the first holder is not fenced off.")
}
