//! The parameters of faults, such as the size of a clock jump.
//!
//! A [`Parameter`] describes a parameter: its name, unit and limits. A [`Setting`] is its value in one fault.
//! Numbers are always stored as ranges: the user may give a range such as `3..8`, and drawing the fault
//! narrows it to a single number.

use crate::NamedEnd;
use history::{Link, MessageKind, Rng};
use std::collections::{BTreeMap, BTreeSet};

/// The description of a parameter of a kind of fault.
#[derive(Debug, Clone, Copy)]
pub struct Parameter {
    /// What precedes `=` in the notation.
    pub name: &'static str,
    /// What it means, for help and the manual.
    pub help: &'static str,
    /// What its values are, and how they are written.
    pub unit: Unit,
    /// The numbers that a user may give.
    pub allowed: NumberRange,
    /// The variants that have it. An empty name stands for the kind without a variant.
    pub variants: &'static [&'static str],
}

/// What the values of a parameter are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// A whole number.
    Count,
    /// A duration, written as `200ms`. It may be negative.
    Milliseconds,
    /// Thousandths, written as `20%`.
    Permille,
    /// A factor in parts per million, written as `0.8`.
    Rate,
    /// An amount of memory, written as `512KiB`.
    Kibibytes,
    /// `true` as 1, or `false` as 0.
    Flag,
    /// A kind of messages.
    Message,
    /// The path of a file.
    File,
    /// Any other text.
    Text,
    /// Directed links, written as `SENDERS/RECEIVERS`.
    Links,
}

/// A range of numbers, from which a random one is drawn for each fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NumberRange {
    /// The lowest number.
    pub low: i64,
    /// The highest number, at least `low`.
    pub high: i64,
}

/// Directed links, each as its sending and its receiving end.
pub type Links = BTreeSet<(NamedEnd, NamedEnd)>;

/// The value of a parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Setting {
    /// One number, or a range to draw from.
    Numbers(NumberRange),
    /// A kind of messages.
    Message(MessageKind),
    /// The path of a file, or another text.
    Text(String),
    /// Directed links.
    Links(Links),
}

/// The parameters that are set for one fault, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parameters(BTreeMap<&'static str, Setting>);

impl Parameter {
    /// Describes a parameter that may be 0 to [`u32::MAX`] if it is a number.
    pub const fn new(name: &'static str, unit: Unit, help: &'static str) -> Parameter {
        Parameter { name, help, unit, allowed: NumberRange::new(0, u32::MAX as i64), variants: &[] }
    }

    /// Limits its numbers.
    #[must_use]
    pub const fn within(self, low: i64, high: i64) -> Parameter {
        Parameter { allowed: NumberRange::new(low, high), ..self }
    }

    /// Sets the variants that have it.
    #[must_use]
    pub const fn of(self, variants: &'static [&'static str]) -> Parameter {
        Parameter { variants, ..self }
    }

    /// Returns the variant that has it, unless there are several.
    pub(crate) fn only_variant(&self) -> Option<&'static str> {
        if let [variant] = self.variants { Some(variant) } else { None }
    }
}

impl NumberRange {
    pub(crate) const fn new(low: i64, high: i64) -> NumberRange {
        NumberRange { low, high }
    }

    pub(crate) fn draw(self, rng: &mut Rng) -> i64 {
        let width = self.high.abs_diff(self.low).saturating_add(1);
        self.low.saturating_add_unsigned(rng.below(width.max(1)))
    }
}

impl From<i64> for Setting {
    fn from(number: i64) -> Setting {
        Setting::Numbers(NumberRange::new(number, number))
    }
}

impl Parameters {
    /// Returns whether no parameter is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns each parameter that is set, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &Setting)> {
        self.0.iter().map(|(name, setting)| (*name, setting))
    }

    /// Sets a parameter, and returns its earlier value.
    pub fn set(&mut self, parameter: &Parameter, setting: impl Into<Setting>) -> Option<Setting> {
        self.0.insert(parameter.name, setting.into())
    }

    /// Returns the value of a parameter, if it is set.
    pub fn get(&self, parameter: &Parameter) -> Option<&Setting> {
        self.0.get(parameter.name)
    }

    /// Returns the numbers that are given for a parameter.
    pub fn range(&self, parameter: &Parameter) -> Option<NumberRange> {
        if let Setting::Numbers(range) = self.get(parameter)? { Some(*range) } else { None }
    }

    /// Returns a number that has been drawn; zero if the fault does not have it, or if it does not fit into
    /// `N`.
    pub fn number<N: TryFrom<i64> + Default>(&self, parameter: &Parameter) -> N {
        self.given(parameter).unwrap_or_default()
    }

    /// Returns a number that has been drawn, if the fault has it and it fits into `N`.
    pub fn given<N: TryFrom<i64>>(&self, parameter: &Parameter) -> Option<N> {
        N::try_from(self.range(parameter)?.low).ok()
    }

    /// Returns the value of a flag, if it is set.
    pub fn flag(&self, parameter: &Parameter) -> Option<bool> {
        self.range(parameter).map(|range| range.low > 0)
    }

    /// Returns the kind of messages to which the fault is limited, if any.
    pub fn message(&self) -> Option<MessageKind> {
        self.0
            .values()
            .find_map(|setting| if let Setting::Message(kind) = setting { Some(*kind) } else { None })
    }

    /// Returns the text of a parameter, if it is set.
    pub fn text(&self, parameter: &Parameter) -> Option<&str> {
        if let Setting::Text(text) = self.get(parameter)? { Some(text) } else { None }
    }

    /// Returns the links that the fault names, if any.
    pub fn links(&self) -> Option<&Links> {
        self.0
            .values()
            .find_map(|setting| if let Setting::Links(links) = setting { Some(links) } else { None })
    }

    /// Returns the links that the fault names, without those that depend on the leader.
    pub(crate) fn fixed_links(&self) -> Option<Vec<Link>> {
        let named = self.links()?.iter();
        Some(named.filter_map(|(from, to)| Some(Link { from: from.end()?, to: to.end()? })).collect())
    }

    /// Replaces each range by one of its numbers. Single numbers use no randomness.
    #[must_use]
    pub fn drawn(mut self, rng: &mut Rng) -> Parameters {
        for setting in self.0.values_mut() {
            if let Setting::Numbers(range) = *setting
                && range.low < range.high
            {
                *setting = range.draw(rng).into();
            }
        }
        self
    }
}
