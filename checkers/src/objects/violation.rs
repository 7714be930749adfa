//! Violations found by fast algorithms, before they are turned into text.

use crate::objects::register::RegisterViolation;
use history::Value;

/// The reason why the history of an object is not allowed, as found by a fast algorithm of an
/// [`Object`](crate::Object). It refers to operations by the indexes of their events; the checker that has
/// the history turns it into an explanation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation(pub(crate) ViolationKind);

/// The content of a [`Violation`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ViolationKind {
    /// A violation of a register with unique values.
    Register(RegisterViolation),
    /// The operation with the event `seen_by` returned a value that no other operation can have written.
    Phantom { seen_by: u32, value: Value },
    /// Any other violation, as text.
    Described { name: &'static str, parts: Vec<ExplanationPart> },
}

/// A part of an explanation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ExplanationPart {
    /// Literal text.
    Text(String),
    /// The operation of this event, with its times.
    Op(u32),
    /// The operation of this event, without its times.
    Brief(u32),
    /// An event with its time.
    At(u32),
}

impl Violation {
    /// Creates a violation with the usual name of such an anomaly, such as `stale read`, and an empty
    /// explanation.
    pub fn new(name: &'static str) -> Violation {
        Violation(ViolationKind::Described { name, parts: Vec::new() })
    }

    /// Creates the violation that an operation returned `value`, which was never written, or only by
    /// operations that certainly failed. `seen_by` is the index of an event of that operation.
    pub fn phantom(seen_by: u32, value: Value) -> Violation {
        Violation(ViolationKind::Phantom { seen_by, value })
    }

    /// Appends literal text to the explanation.
    #[must_use]
    pub fn with_text(self, words: impl Into<String>) -> Violation {
        self.part(ExplanationPart::Text(words.into()))
    }

    /// Appends a description of an operation to the explanation, with its events and times. `event` is the
    /// index of its invocation or return.
    #[must_use]
    pub fn op(self, event: u32) -> Violation {
        self.part(ExplanationPart::Op(event))
    }

    /// Appends a description of an operation to the explanation, without its events and times. `event` is the
    /// index of its invocation or return.
    #[must_use]
    pub fn brief(self, event: u32) -> Violation {
        self.part(ExplanationPart::Brief(event))
    }

    /// Appends the number and the time of the event at this index to the explanation.
    #[must_use]
    pub fn at(self, event: u32) -> Violation {
        self.part(ExplanationPart::At(event))
    }

    /// Appends descriptions of several operations to the explanation, like [`Violation::op`], separated by
    /// semicolons.
    #[must_use]
    pub fn ops(mut self, events: &[u32]) -> Violation {
        for (place, event) in events.iter().enumerate() {
            if place > 0 {
                self = self.with_text("; ");
            }
            self = self.op(*event);
        }
        self
    }

    fn part(mut self, part: ExplanationPart) -> Violation {
        if let ViolationKind::Described { parts, .. } = &mut self.0 {
            parts.push(part);
        }
        self
    }
}

impl From<RegisterViolation> for Violation {
    fn from(violation: RegisterViolation) -> Violation {
        Violation(ViolationKind::Register(violation))
    }
}
