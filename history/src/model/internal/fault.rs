//! The internal form of faults, which covers every kind.
//!
//! * A *basic* fault, such as a kill or a partition, is a variant of the public enum [`crate::Fault`].
//! * An *open* fault is plain data: a kind, a variant, nodes and named parameters. The other built-in kinds,
//!   such as `connection`, have this form. So do custom faults, which the user defines and the code calls
//!   *own*.

use crate::{FaultKind, Link, NodeId};
use serde_json::{Map, Value as Json};
use std::fmt;

/// A kind of fault. A repair undoes all faults of one kind.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A built-in kind that the public enum [`FaultKind`] lists.
    Basic(FaultKind),
    /// Any other built-in kind, such as `connection`.
    Named(String),
    /// A fault that the user has defined. Each is a kind of its own.
    Own(String),
}

/// A fault or a repair, with the nodes that it affects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A fault of a [`Kind::Basic`], or the start or resumption of nodes.
    Basic(crate::Fault),
    /// Any other fault.
    Open(OpenFault),
    /// Repairs every fault of this kind.
    Repair(Kind),
}

/// A fault as open data, which histories and reports can hold without knowing what it does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenFault {
    /// Its kind.
    pub kind: Kind,
    /// The variant of this kind, such as `reset`.
    pub variant: Option<String>,
    /// The affected nodes.
    pub nodes: Vec<NodeId>,
    /// Its numbers and texts, by name.
    pub parameters: Map<String, Json>,
}

impl Kind {
    /// Returns Tribunal's kind with this name.
    pub fn built_in(name: &str) -> Kind {
        let basic = FaultKind::ALL.into_iter().find(|kind| kind.name() == name);
        basic.map_or_else(|| Kind::Named(name.to_owned()), Kind::Basic)
    }

    /// Returns the name of this kind on the command line.
    pub fn name(&self) -> &str {
        match self {
            Kind::Basic(kind) => kind.name(),
            Kind::Named(name) | Kind::Own(name) => name,
        }
    }

    /// Returns the basic kind, if this is one.
    pub fn basic(&self) -> Option<FaultKind> {
        if let Kind::Basic(kind) = self { Some(*kind) } else { None }
    }

    /// Returns whether the user has defined this kind.
    pub fn is_own(&self) -> bool {
        matches!(self, Kind::Own(_))
    }
}

impl From<FaultKind> for Kind {
    fn from(kind: FaultKind) -> Kind {
        Kind::Basic(kind)
    }
}

impl PartialEq<FaultKind> for Kind {
    fn eq(&self, other: &FaultKind) -> bool {
        self.basic() == Some(*other)
    }
}

impl Fault {
    /// Returns the kind of this fault, or the kind that this repair undoes.
    pub fn kind(&self) -> Kind {
        match self {
            Fault::Basic(fault) => Kind::Basic(fault.kind()),
            Fault::Open(OpenFault { kind, .. }) | Fault::Repair(kind) => kind.clone(),
        }
    }

    /// Returns the nodes that this fault names, directly or as ends of links.
    pub fn victims(&self) -> Vec<NodeId> {
        match self {
            Fault::Basic(fault) => fault.victims(),
            Fault::Open(fault) => fault.nodes.clone(),
            Fault::Repair(_) => Vec::new(),
        }
    }

    /// Returns whether this undoes faults instead of injecting one.
    pub fn is_repair(&self) -> bool {
        match self {
            Fault::Basic(fault) => fault.is_repair(),
            Fault::Open(fault) => fault.repaired().is_some(),
            Fault::Repair(_) => true,
        }
    }
}

impl OpenFault {
    /// The parameter that turns a fault into its own repair.
    const REPAIR: &str = "repair";

    /// Returns the repair of this single fault. Other faults of the same kind stay active.
    #[must_use]
    pub fn own_repair(mut self) -> OpenFault {
        self.parameters.insert(OpenFault::REPAIR.to_owned(), true.into());
        self
    }

    /// Returns the fault that this repair undoes, if it was made by [`OpenFault::own_repair`].
    pub fn repaired(&self) -> Option<OpenFault> {
        if !self.parameters.contains_key(OpenFault::REPAIR) {
            return None;
        }
        let mut fault = self.clone();
        fault.parameters.retain(|name, _| name != OpenFault::REPAIR);
        Some(fault)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Basic(fault) => fault.fmt(f),
            Fault::Open(fault) => fault.fmt(f),
            Fault::Repair(kind) => write!(f, "repair {kind}"),
        }
    }
}

/// For example `connection:reset n1 n2: side clients`.
impl fmt::Display for OpenFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(fault) = self.repaired() {
            return write!(f, "repair {fault}");
        }
        write!(f, "{}", self.kind)?;
        if let Some(variant) = &self.variant {
            write!(f, ":{variant}")?;
        }

        let nodes: Vec<String> = self.nodes.iter().map(NodeId::to_string).collect();
        write!(f, " {}", nodes.join(" "))?;

        let shown = self.parameters.iter().filter(|(name, _)| *name != super::STRIKE);
        for (index, (name, value)) in shown.enumerate() {
            let separator = if index == 0 { ":" } else { "," };
            write!(f, "{separator} {name} {}", show_parameter(name, value))?;
        }
        Ok(())
    }
}

/// Returns the value of a parameter as people read it.
fn show_parameter(name: &str, value: &Json) -> String {
    if let Ok(links) = serde_json::from_value::<Vec<Link>>(value.clone())
        && !links.is_empty()
    {
        return links.iter().map(Link::to_string).collect::<Vec<_>>().join(" ");
    }
    if let Some(text) = value.as_str() {
        return text.to_owned();
    }
    match (name, value.as_u64()) {
        // The parameters `share` and `delay` have the same unit in all kinds of faults.
        ("share", Some(permille)) => format!("{} %", permille as f64 / 10.0),
        ("delay", Some(milliseconds)) => format!("{milliseconds} ms"),
        _ => value.to_string(),
    }
}
