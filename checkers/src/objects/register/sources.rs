//! A necessary condition for registers with repeated values, in O(n): every value read was written before.
//! Violations of it are the easiest to explain.

use super::unique::{RegisterViolation, Zone};
use super::value_map::ValueMap;
use crate::objects::register::Action;
use crate::{Item, NEVER};
use history::Value;

/// The operations that wrote or read one value.
#[derive(Clone, Copy)]
pub(crate) struct Source {
    /// The number of operations that wrote the value.
    pub writers: u32,
    /// The earliest invocation of an operation that wrote the value.
    begun: u32,
    /// The time from the first return of an operation that wrote or read the value to the last invocation of
    /// one. If the value was written once, the register held it in between.
    pub zone: Zone,
}

/// The operations that wrote or read each value of a register.
pub(crate) struct Sources {
    /// The initial value.
    start: Option<Value>,
    /// The operations on the initial value, which counts as written once before the history began.
    initial: Source,
    /// The operations on each other value.
    others: ValueMap<Source>,
}

/// Collects the operations on each value. Fails with the first operation that returned a value which no write
/// had begun to write.
pub(crate) fn check(initial: Option<Value>, items: &[Item<Action>]) -> Result<Sources, RegisterViolation> {
    let mut sources = Sources::of(initial, items);
    for item in items.iter().filter(|item| item.returned != NEVER) {
        let Some(saw) = item.action.saw() else { continue };
        let source = sources.find(saw).ok_or(RegisterViolation::Unwritten { seen_by: item.invoked })?;
        if item.returned < source.begun {
            return Err(RegisterViolation::Disordered { later: item.returned, earlier: source.begun });
        }
        source.zone.first = source.zone.first.min(item.returned);
        source.zone.last = source.zone.last.max(item.invoked);
    }
    Ok(sources)
}

impl Sources {
    fn of(start: Option<Value>, items: &[Item<Action>]) -> Sources {
        let nothing = Zone { first: NEVER, last: 0, root: None };
        let mut initial = Source { writers: 1, begun: 0, zone: Zone { first: 0, ..nothing } };
        let blank = Source { writers: 0, begun: NEVER, zone: nothing };
        let written_values = items.iter().filter_map(|item| item.action.written_value());
        let mut others = ValueMap::new(written_values, items.len(), blank);
        for item in items {
            let Some(written) = item.action.written_value() else { continue };
            if Some(written) == start {
                initial.writers += 1;
                continue;
            }
            let source = others.known(written);
            if source.writers == 0 {
                source.begun = item.invoked;
                source.zone = Zone { first: item.returned, last: item.invoked, root: Some(item.invoked) };
            }
            source.writers += 1;
        }
        Sources { start, initial, others }
    }

    /// Returns the operations on the value `saw`, or `None` if it was never written.
    fn find(&mut self, saw: Option<Value>) -> Option<&mut Source> {
        let source = if saw == self.start { &mut self.initial } else { self.others.find(saw?)? };
        if source.writers > 0 { Some(source) } else { None }
    }

    /// Returns each value with the operations that wrote or read it. The first value is the initial one,
    /// which is `None` if the register had no value at first. Entries with zero `writers` are to be ignored.
    pub fn all(&self) -> impl Iterator<Item = (Option<Value>, Source)> {
        let others = self.others.all().map(|(value, source)| (Some(value), source));
        std::iter::once((self.start, self.initial)).chain(others)
    }
}
