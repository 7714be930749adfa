//! A necessary condition for registers with repeated values, in O(n log n).
//!
//! A value that was written once cannot come back. So from the first return of an operation that wrote or
//! read it, until the last invocation of one that read it, the register held no other value. That time is the
//! *zone* of the value. This finds most violations without a search.

use super::sources::Sources;
use super::unique::{RegisterViolation, Zone};
use crate::objects::register::Action;
use crate::{Item, NEVER};
use history::Value;

/// Checks that nothing else was in the register while it must have held a value that was written only once.
/// Fails with two [`Zone`]s that contradict each other.
pub(crate) fn check(sources: &Sources, items: &[Item<Action>]) -> Result<(), RegisterViolation> {
    let once =
        sources.all().filter(|(_, source)| source.writers == 1 && source.zone.first < source.zone.last);
    let mut zones: Vec<(Zone, Option<Value>)> = once.map(|(value, source)| (source.zone, value)).collect();
    zones.sort_unstable_by_key(|(zone, _)| (zone.first, zone.last));
    for pair in zones.windows(2) {
        let [(one, _), (other, _)] = [pair[0], pair[1]];
        if other.first < one.last {
            return Err(RegisterViolation::Overlap { one, other });
        }
    }

    // Only reads of a zone's value may lie entirely within the zone. A `first` of 0 can be the zone of the
    // initial value, which begins even before an invocation at event 0.
    for item in items.iter().filter(|item| item.returned != NEVER) {
        let before = zones.partition_point(|(zone, _)| zone.first < item.invoked || zone.first == 0);
        let Some(&(outer, value)) = zones[..before].last() else { continue };
        if item.returned < outer.last && item.action != Action::Read(value) {
            let root = item.action.written_value().map(|_| item.invoked);
            let inner = Zone { first: item.returned, last: item.invoked, root };
            return Err(RegisterViolation::Within { inner, outer });
        }
    }
    Ok(())
}
