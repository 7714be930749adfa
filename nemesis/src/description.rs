//! The description of a kind of fault: all that the notation, the planner and the executor know about it.
//!
//! Each kind is a constant `FaultType` in `faults/`. A fault passes through its functions in this order:
//!
//! 1. `check` validates the user's request, such as `partition:isolate`.
//! 2. `draw` fills in at random what the request leaves open. The result is an *intent*, a step of the plan.
//! 3. `resolve` chooses the nodes when the step is due, and returns the concrete faults.
//!
//! A *swarm* is the random subset of the requested faults that a run with `--swarm` gets.

use crate::intent::Intent;
use crate::parameters::{NumberRange, Parameter};
use crate::{ResolveContext, Selector};
use history::{Fault, FaultKind, NodeId, Rng, Trigger};
use std::fmt;
use std::time::Duration;

/// Faults to inject one after the other, such as the kills and restarts of a crash loop. Each has its delay
/// after the first one, ascending.
pub type Series = Vec<(Duration, Fault)>;

/// The description of a kind of fault. Most need only data, and take their functions from [`FaultType::new`].
#[derive(Clone, Copy)]
pub struct FaultType {
    /// The kind. All custom kinds share one description.
    pub kind: FaultKind,
    /// What happens, for help and the manual.
    pub help: &'static str,
    /// What it acts on, which decides with which other faults it may overlap.
    pub effect: Effect,
    /// What a cluster must be prepared with.
    pub needs: &'static [Need],
    /// Its variants; none if all its faults are alike.
    pub variants: &'static [Variant],
    /// The parameters of all its variants, in the order in which they are printed.
    pub parameters: &'static [Parameter],
    /// Whether the word `all` includes it in the guarantees of a system.
    pub is_in_all: bool,
    /// The probability with which a swarm keeps it.
    pub swarm_share: f64,
    /// The critical moments at which a swarm also tries it.
    pub swarm_triggers: &'static [Trigger],

    /// Refuses parameters that contradict each other, or have no effect.
    pub check: fn(&Intent) -> Result<(), String>,
    /// Chooses the variant and the parameters that a request leaves open.
    pub draw: fn(&Draw<'_>, &mut Rng) -> Intent,
    /// Returns the fault of a drawn intent on these nodes. A fault that is skipped has none.
    pub record: fn(&Intent, Vec<NodeId>) -> Fault,
    /// Chooses the nodes of a drawn intent. The error is the reason why the fault is skipped.
    pub resolve: fn(&Intent, &ResolveContext<'_>, &mut Rng) -> Result<Series, String>,
    /// Returns how long the series of a drawn intent takes.
    pub span: fn(&Intent) -> Duration,
    /// Returns a fault of this kind that makes the trigger of a request likely: there is no new leader unless
    /// something happens to the old one.
    pub provoke: fn(&Intent, Trigger) -> Option<Intent>,
}

/// What a kind of fault acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It cuts links.
    Partition,
    /// It disturbs the traffic between nodes, which go on running.
    Network,
    /// It stops processes.
    Processes,
    /// It changes clocks.
    Clocks,
    /// It makes a disk, the processors or the memory of a node scarce or faulty.
    Resources,
    /// It damages stored data, so that a correct node may stay down.
    Data,
    /// It changes the members of the cluster.
    Members,
    /// The user has defined it. It may restart nodes.
    Unknown,
}

/// What a cluster must have for a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// More than one node.
    Peers,
    /// A majority that stays up, if the fault is limited to some nodes: they recover from the others.
    Majority,
    /// Disks that can lose unsynced data and return errors.
    LossyDisks,
    /// Nodes whose clocks can be changed.
    Clocks,
    /// Cgroups, which outlast a run that is killed.
    ControlGroups,
    /// Spare nodes that can join.
    Spares,
}

/// A variant of a kind of fault, such as `ring` in `partition:ring`.
#[derive(Clone, Copy)]
pub struct Variant {
    /// Its name in the notation.
    pub name: &'static str,
    /// What happens, for help and the manual.
    pub help: &'static str,
    /// The parameter that may follow the name of the variant, as in `drift=5`.
    pub main: Option<&'static Parameter>,
    /// Whether its nodes can be chosen. `halves`, for example, always concerns all nodes.
    pub takes_nodes: bool,
    /// Whether it is a series of faults, which needs some time.
    pub is_series: bool,
    /// Whether a swarm may choose it for a request without a variant. It must then take effect wherever its
    /// kind is supported.
    pub is_in_swarms: bool,
}

/// A request for which an intent is to be drawn.
pub struct Draw<'r> {
    /// What the user has given.
    pub given: &'r Intent,
    /// The nodes: as given, or as drawn for any kind of fault.
    pub of: Selector,
    /// Whether the user has left the nodes open.
    pub is_open: bool,
    /// Whether the fault must take effect in any cluster of at least two nodes, whatever other faults are
    /// active. It may then need no leader (there may be none) and no minority (two nodes have none).
    pub is_sure: bool,
    /// Whether the fault may become a series although none was requested.
    pub may_repeat: bool,
    /// How long the fault lasts.
    pub lasting: Duration,
}

impl FaultType {
    /// Describes a kind whose faults hit some nodes once.
    pub const fn new(
        kind: FaultKind,
        effect: Effect,
        record: fn(&Intent, Vec<NodeId>) -> Fault,
        help: &'static str,
    ) -> FaultType {
        FaultType {
            kind,
            help,
            effect,
            needs: &[],
            variants: &[],
            parameters: &[],
            is_in_all: false,
            swarm_share: 0.5,
            swarm_triggers: &[],
            check: |_| Ok(()),
            draw: draw_any_variant,
            record,
            resolve: resolve_once,
            span: |_| Duration::ZERO,
            provoke: |_, _| None,
        }
    }

    /// Returns the variant with this name.
    pub fn variant(&self, name: &str) -> Option<&'static Variant> {
        self.variants.iter().find(|variant| variant.name == name)
    }

    /// Returns the parameter with this name.
    pub fn parameter(&self, name: &str) -> Option<&'static Parameter> {
        self.parameters.iter().find(|parameter| parameter.name == name)
    }

    /// Returns whether faults of both kinds must not be active at the same time: a killed process cannot be
    /// paused, and restarting killed nodes also restarts crashed ones.
    pub fn conflicts_with(&self, other: &FaultType) -> bool {
        self == other || self.effect.stops_nodes() && other.effect.stops_nodes()
    }
}

impl Effect {
    /// Returns whether such a fault may stop, freeze or restart the processes of nodes.
    pub fn stops_nodes(self) -> bool {
        matches!(self, Effect::Processes | Effect::Data | Effect::Unknown)
    }
}

impl Variant {
    /// Describes a variant that is a single fault on nodes that can be chosen.
    pub const fn new(name: &'static str, help: &'static str) -> Variant {
        Variant { name, help, main: None, takes_nodes: true, is_series: false, is_in_swarms: true }
    }

    /// Sets [`Variant::main`].
    #[must_use]
    pub const fn with(self, main: &'static Parameter) -> Variant {
        Variant { main: Some(main), ..self }
    }

    /// Clears [`Variant::takes_nodes`].
    #[must_use]
    pub const fn without_nodes(self) -> Variant {
        Variant { takes_nodes: false, ..self }
    }

    /// Sets [`Variant::is_series`].
    #[must_use]
    pub const fn series(self) -> Variant {
        Variant { is_series: true, ..self }
    }

    /// Clears [`Variant::is_in_swarms`].
    #[must_use]
    pub const fn not_in_swarms(self) -> Variant {
        Variant { is_in_swarms: false, ..self }
    }
}

impl Draw<'_> {
    /// Returns an intent of this variant, without parameters. An empty name stands for the kind without a
    /// variant.
    pub fn intent(&self, variant: &str) -> Intent {
        self.given.bare().variant(variant).of(self.of.clone())
    }

    /// Draws a number from the given range, or else from `low` to `high`.
    pub fn number(&self, parameter: &Parameter, (low, high): (i64, i64), rng: &mut Rng) -> i64 {
        self.given.parameters.range(parameter).unwrap_or(NumberRange::new(low, high)).draw(rng)
    }

    /// Draws a number from the given range, if there is one.
    pub fn given(&self, parameter: &Parameter, rng: &mut Rng) -> Option<i64> {
        self.given.parameters.range(parameter).map(|range| range.draw(rng))
    }

    /// Returns a quarter of the duration in milliseconds, within bounds, so that two rounds of two such parts
    /// fit into it.
    pub fn quarter(&self, low: i64, high: i64) -> i64 {
        i64::try_from(self.lasting.as_millis() / 4).unwrap_or(high).clamp(low, high)
    }

    /// Returns how many rounds of `round_ms` fit into the duration; at least two, since one round is no
    /// series.
    pub fn rounds(&self, round_ms: i64, most: i64) -> i64 {
        let lasting_ms = i64::try_from(self.lasting.as_millis()).unwrap_or(i64::MAX);
        (lasting_ms / round_ms.max(1)).clamp(2, most)
    }

    /// Returns the name of the given variant. Without one, it chooses among the variants for swarms: the
    /// first for a sure fault, and a random one for another.
    pub(crate) fn usual_variant(&self, rng: &mut Rng) -> &'static str {
        if let Some(given) = self.given.variant {
            return given.name;
        }
        let usual: Vec<_> =
            self.given.description.variants.iter().filter(|variant| variant.is_in_swarms).collect();
        let chosen = if self.is_sure { usual.first() } else { rng.pick(&usual) };
        chosen.map_or("", |variant| variant.name)
    }
}

/// Takes the given variant, or else the first for a sure fault and any for another. Parameters that are not
/// given stay unset.
fn draw_any_variant(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let all = draw.given.description.variants;
    let variant = match draw.given.variant {
        Some(given) => Some(given),
        None if draw.is_sure => all.first(),
        None => rng.pick(all),
    };
    let variant = variant.map_or("", |variant| variant.name);

    Intent { parameters: draw.given.parameters.clone().drawn(rng), ..draw.intent(variant) }
}

/// Returns the one fault of an intent, on the nodes of its selector.
pub(crate) fn resolve_once(
    intent: &Intent,
    context: &ResolveContext<'_>,
    rng: &mut Rng,
) -> Result<Series, String> {
    Ok(vec![(Duration::ZERO, intent.record(intent.nodes(context, rng)?))])
}

// Kinds and names are unique, and the rest would only clutter the output.

impl PartialEq for FaultType {
    fn eq(&self, other: &FaultType) -> bool {
        self.kind == other.kind
    }
}

impl fmt::Debug for FaultType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.name())
    }
}

impl PartialEq for Variant {
    fn eq(&self, other: &Variant) -> bool {
        self.name == other.name
    }
}

impl fmt::Debug for Variant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
