//! Lists of faults, with the words that say how they follow each other: `partition,kill:all@end,paced`.

use super::{FaultError, Registry};
use crate::description::Need;
use crate::request::Request;
use crate::schedule::{Order, Schedule, normalized};
use history::typed;

/// The suffix of a fault that is injected once, at the end ([`Schedule::last`]).
pub const AT_END: &str = "@end";

const ALL: &str = "all";
const NONE: &str = "none";

/// Some faults, or all that a system tolerates and its target supports.
#[derive(Debug, Clone, PartialEq)]
pub enum Selection {
    /// The word `all`.
    All,
    /// These requests.
    These(Vec<Request>),
}

/// A list of faults as the user has written it.
#[derive(Debug, Clone, PartialEq)]
pub struct FaultList {
    /// The faults that come again and again.
    pub faults: Selection,
    /// The faults that come once, at the end.
    pub last: Selection,
    /// How they follow each other.
    pub order: Order,
}

impl Selection {
    /// Returns the listed requests, or the argument `all` for [`Selection::All`].
    pub fn or_all<'s>(&'s self, all: &'s [Request]) -> &'s [Request] {
        if let Selection::These(requests) = self { requests } else { all }
    }

    /// Returns whether one of the faults may require `need` of the cluster. `all` may require anything.
    pub fn needs(&self, need: Need) -> bool {
        match self {
            Selection::All => true,
            Selection::These(requests) => {
                requests.iter().any(|request| request.intent.description.needs.contains(&need))
            }
        }
    }
}

impl Registry {
    /// Parses faults that are separated by commas, or `all`, or `none`. Repeated faults count once.
    ///
    /// # Errors
    /// If a fault is invalid.
    pub fn parse_selection(&self, list: &str) -> Result<Selection, FaultError> {
        self.selection(&list.split(',').collect::<Vec<_>>())
    }

    fn selection(&self, items: &[&str]) -> Result<Selection, FaultError> {
        let all_or_none = items.iter().map(|item| typed::name(item)).find(|word| word == ALL || word == NONE);
        match all_or_none {
            Some(word) if items.len() > 1 => {
                Err(invalid(format!("{word:?} cannot be combined with other faults")))
            }
            Some(word) if word == ALL => Ok(Selection::All),
            Some(_) => Ok(Selection::These(Vec::new())),
            None => {
                let requests = items.iter().map(|item| self.parse(item)).collect::<Result<Vec<_>, _>>()?;
                super::places::check_together(&requests.concat()).map_err(invalid)?;
                Ok(Selection::These(normalized(requests.concat())))
            }
        }
    }

    /// Parses a list as `--nemesis` has it.
    ///
    /// # Errors
    /// If a fault is invalid, or words for their order contradict each other.
    pub fn parse_list(&self, list: &str) -> Result<FaultList, FaultError> {
        // Sort the items into words for the order, faults with `@end`, and repeated faults.
        let mut order = Order::default();
        let mut others = Vec::new();
        let mut last = Vec::new();
        for item in list.split(',').map(str::trim) {
            match (Order::WORDS.iter().find(|word| word.name == typed::name(item)), item.strip_suffix(AT_END))
            {
                (Some(word), _) => *(word.field)(&mut order) = true,
                (None, Some(fault)) => last.push(fault),
                (None, None) => others.push(item),
            }
        }

        if others.is_empty()
            && last.is_empty()
            && let Some(word) = order.words().first()
        {
            return Err(invalid(format!(
                "{word} only orders faults; name some, as in all,{word} or kill,partition,{word}"
            )));
        }
        order.check().map_err(invalid)?;

        let last = self.selection(&last)?;
        if let Some(waiting) = last.or_all(&[]).iter().find(|request| request.when.is_some()) {
            let fault = self.print(waiting);
            return Err(invalid(format!(
                "{fault} waits for an event, so it cannot come {AT_END} too; remove one of the two"
            )));
        }

        let faults = self.selection(&others)?;
        let in_rounds = if order.rounds { faults.or_all(&[]) } else { &[] };
        if let Some(timed) = in_rounds.iter().chain(last.or_all(&[])).find(|request| request.has_own_timing())
        {
            let fault = self.print(timed);
            return Err(invalid(format!(
                "{fault}: weight and lasting have no effect with rounds or {AT_END}; remove them"
            )));
        }
        Ok(FaultList { faults, last, order })
    }

    /// Writes the faults and the order of a schedule as [`Registry::parse_list`] reads them.
    pub fn print_list(&self, schedule: &Schedule) -> String {
        let mut items: Vec<String> = schedule.faults.iter().map(|request| self.print(request)).collect();
        items.extend(schedule.last.iter().map(|request| self.print(request) + AT_END));
        if items.is_empty() {
            return NONE.to_owned();
        }

        items.extend(schedule.order.words().into_iter().map(str::to_owned));
        items.join(",")
    }
}

fn invalid(why: impl Into<String>) -> FaultError {
    FaultError::Invalid(why.into())
}
