//! Intents: faults whose nodes are not chosen yet.
//!
//! An intent is *open* where the user has not given the variant, the nodes or a parameter. It is *drawn* once
//! the planner has filled in these parts at random. It is *resolved* when its step is due: then its selector,
//! such as `primaries`, is turned into nodes, and the result is a series of concrete faults.

use crate::description::{Effect, FaultType, Series, Variant};
use crate::faults::describe;
use crate::parameters::{Parameter, Parameters, Setting};
use crate::{NamedEnd, ResolveContext, Selector};
use history::{Fault, FaultKind, NodeId, Rng};
use std::time::Duration;

/// A fault as users write it, such as `kill:loop:primaries:times=3`. In a request, any part but the kind may
/// be open. In a plan all parts are drawn, and only the nodes are left to be chosen when the fault is due.
#[derive(Debug, Clone, PartialEq)]
pub struct Intent {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The description of this kind.
    pub description: &'static FaultType,
    /// The variant of this kind.
    pub variant: Option<&'static Variant>,
    /// How the nodes are chosen.
    pub of: Option<Selector>,
    /// The parameters that are set.
    pub parameters: Parameters,
}

impl Intent {
    /// Creates an intent of a kind, with all other parts open.
    pub fn new(kind: FaultKind) -> Intent {
        Intent {
            kind,
            description: describe(kind),
            variant: None,
            of: None,
            parameters: Parameters::default(),
        }
    }

    /// Returns an intent of the same kind, with all other parts open.
    pub(crate) fn bare(&self) -> Intent {
        Intent::new(self.kind)
    }

    /// Sets the variant; none if the kind has none of this name.
    #[must_use]
    pub fn variant(self, name: &str) -> Intent {
        Intent { variant: self.description.variant(name), ..self }
    }

    /// Sets the nodes, unless the variant leaves no choice.
    #[must_use]
    pub fn of(self, selector: Selector) -> Intent {
        let of = if self.takes_nodes() { Some(selector) } else { None };
        Intent { of, ..self }
    }

    /// Sets a parameter.
    #[must_use]
    pub fn with(mut self, parameter: &Parameter, setting: impl Into<Setting>) -> Intent {
        self.parameters.set(parameter, setting);
        self
    }

    /// Returns the name of the variant; an empty one if there is none.
    pub fn variant_name(&self) -> &'static str {
        self.variant.map_or("", |variant| variant.name)
    }

    /// Returns what the fault acts on.
    pub fn effect(&self) -> Effect {
        self.description.effect
    }

    /// Returns whether the nodes can be chosen.
    pub fn takes_nodes(&self) -> bool {
        self.variant.is_none_or(|variant| variant.takes_nodes)
    }

    /// Returns the nodes and clients that it names.
    pub fn named_ends(&self) -> Vec<NamedEnd> {
        let listed = self.of.as_ref().and_then(Selector::listed).unwrap_or_default();
        let linked = self.parameters.links().into_iter().flatten().flat_map(|(from, to)| [*from, *to]);
        listed.into_iter().chain(linked).collect()
    }

    /// Checks that a cluster of `nodes` nodes has all that it names.
    ///
    /// # Errors
    /// If the cluster lacks one.
    pub fn check_nodes(&self, nodes: u16) -> Result<(), String> {
        for named in self.named_ends() {
            named.check(nodes)?;
        }
        Ok(())
    }

    /// Returns how long a drawn series takes, such as a crash loop; zero for a single fault.
    pub fn span(&self) -> Duration {
        (self.description.span)(self)
    }

    /// Returns the fault of a drawn intent on these nodes.
    pub fn record(&self, nodes: Vec<NodeId>) -> Fault {
        (self.description.record)(self, nodes)
    }

    /// Chooses the nodes of a drawn intent, and returns the faults to inject. All faults of a series hit the
    /// same nodes.
    ///
    /// # Errors
    /// If no nodes can be chosen, with the reason, such as a missing leader. The fault is then recorded as
    /// skipped.
    pub fn resolve(&self, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Series, String> {
        if self.has_relative_nodes() {
            return self.with_absolute_nodes(context)?.resolve(context, rng);
        }
        (self.description.resolve)(self, context, rng)
    }

    /// Returns the nodes that the selector chooses.
    pub(crate) fn nodes(&self, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Vec<NodeId>, String> {
        self.of.as_ref().unwrap_or(&Selector::All).resolve(context, rng)
    }
}
