//! Intents with a variant for each fault.
//!
//! A flap is a cut without links that has the numbers in its shape. Faults of the user and newer faults are
//! packed into [`Intent::Damage`], as [`history::own_fault`] describes.

use crate::faults::{self, clock, damage, packets, partition, processes, resources};
use crate::parameters::{Links, Setting};
use crate::plan::Action;
use crate::{ResolveContext, Selector};
use history::internal::{self, OpenFault};
use history::{
    DiskFault, Fault, FaultKind, FileCorruption, Link, LinkFault, NodeId, Pressure, Rng, Unsynced,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The name of the variant `partition:flap`, and the shape of its cuts.
pub const FLAP: &str = "flap";

/// Faults to inject one after the other, such as the kills and restarts of a crash loop. Each has its delay
/// after the first one, ascending.
pub type Series = Vec<(Duration, Fault)>;

/// A fault to inject or to repair, as a plan describes it. Most intents do not name the affected nodes, but
/// say how to choose them when the fault is due.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Intent {
    /// Partition the network into this shape.
    Partition(Shape),
    /// Kill these nodes.
    Kill(Selector),
    /// Kill these nodes and restart them, once or several times (a crash loop).
    Restart {
        /// The nodes to kill.
        of: Selector,
        /// How many times they are killed.
        times: u32,
        /// How long they are down each time, in milliseconds.
        down_ms: u32,
        /// How long they run between two kills, in milliseconds.
        up_ms: u32,
    },
    /// Shut down these nodes gracefully (SIGTERM).
    Terminate(Selector),
    /// Cut the power of these nodes. Either all unsynced data is lost, or an arbitrary part of it survives,
    /// at random.
    Crash(Selector),
    /// Cut the power of these nodes, with this effect on unsynced data.
    PowerCut {
        /// The nodes that lose power.
        of: Selector,
        /// What happens to unsynced data.
        unsynced: Unsynced,
    },
    /// Freeze these nodes.
    Pause(Selector),
    /// Delay, lose or change messages on every link from and to these nodes.
    Packets {
        /// The nodes with impaired links.
        of: Selector,
        /// What happens to the messages on these links.
        #[serde(alias = "packets")]
        trouble: LinkFault,
    },
    /// Change the clocks of these nodes: they jump, run fast or slow, or both.
    Clock {
        /// The nodes with changed clocks.
        of: Selector,
        /// How far the clocks jump ahead, in milliseconds; negative to jump back.
        jump_ms: i64,
        /// The rate of the clocks from then on, in parts per million; 1,000,000 is correct.
        rate_ppm: u32,
    },
    /// Make the wall clocks of these nodes jump ahead and back repeatedly.
    Strobe {
        /// The nodes with changed clocks.
        of: Selector,
        /// The size of the jump, in milliseconds.
        jump_ms: i64,
        /// How long clocks stay ahead, and then back, in milliseconds.
        every_ms: u32,
        /// How many times the clocks jump ahead.
        times: u32,
    },
    /// Inject a disk fault at these nodes.
    Disk {
        /// The nodes with disk faults.
        of: Selector,
        /// Which disk operations fail or are slow.
        #[serde(alias = "disk")]
        illness: DiskFault,
    },
    /// Limit the CPU time or the memory of these nodes, or freeze them.
    Pressure {
        /// The nodes to limit.
        of: Selector,
        /// The resource and its limit.
        pressure: Pressure,
    },
    /// Corrupt the data files of these nodes.
    Damage {
        /// The nodes with corrupted files.
        of: Selector,
        /// How the files are changed.
        damage: FileCorruption,
    },
    /// Add a node to the cluster, remove one, or replace one.
    Members(Turnover),
    /// Inject exactly this fault, as an earlier run recorded it.
    Fault(Fault),
    /// Repair every fault of this kind. After a kill or crash, start every node that is down.
    Repair(FaultKind),
}

/// A planned change of the cluster's membership. If a selector chooses several nodes to leave, only the first
/// one does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Turnover {
    /// A spare node, which is no member yet, joins.
    Grow,
    /// One of these nodes leaves and is then stopped.
    Shrink(Selector),
    /// A spare node joins, and one of these nodes leaves and is then stopped.
    Replace(Selector),
}

/// The shape of a network partition: which nodes can no longer reach which.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Shape {
    /// Two halves of equal size, give or take one, that cannot reach each other.
    Halves,
    /// These nodes, as a group, isolated from the others.
    Isolate(Selector),
    /// Each of these nodes isolated from all others, including one another.
    Apart(Selector),
    /// Two halves, connected by one node.
    Bridge,
    /// Each node receives from a majority, no two from the same one.
    MajoritiesRing,
    /// Messages from these nodes are dropped.
    Mute(Selector),
    /// Messages to these nodes are dropped.
    Deaf(Selector),
    /// Exactly the given links are cut: for each receiving node, the senders whose messages are dropped.
    Grudge(BTreeMap<NodeId, Vec<NodeId>>),
}

/// A series of partitions, each of which differs from the one before in some links.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Flap {
    /// The average time from one partition to the next, in milliseconds.
    pub every_ms: u32,
    /// The number of partitions.
    pub times: u32,
}

impl From<Flap> for Intent {
    fn from(Flap { every_ms, times }: Flap) -> Intent {
        Intent::Fault(Fault::Cut { shape: format!("{FLAP} {every_ms} {times}"), links: Vec::new() })
    }
}

impl Intent {
    /// Returns the kind of fault that this intent injects or repairs.
    pub fn kind(&self) -> FaultKind {
        self.without_victims().kind()
    }

    /// Returns whether this intent repairs faults.
    pub fn is_repair(&self) -> bool {
        Action::from(self).is_repair()
    }

    /// Returns how long the series of this intent takes, such as a crash loop; zero if the intent is a single
    /// fault.
    pub fn span(&self) -> Duration {
        Action::from(self).intent().map_or(Duration::ZERO, crate::intent::Intent::span)
    }

    /// Returns the fault of this intent without any affected node. It is recorded if the fault is skipped.
    pub fn without_victims(&self) -> Fault {
        Action::from(self).without_victims().into()
    }

    /// Returns the name of the fault that this injects or repairs, if the user has defined it.
    pub fn own_name(&self) -> Option<&str> {
        match self {
            Intent::Damage { damage, .. } => damage.own_name(),
            Intent::Fault(fault) => Some(fault.as_own()?.name),
            _ => None,
        }
    }

    /// Returns the series, if this intent lets links flap.
    pub(crate) fn as_flap(&self) -> Option<Flap> {
        let Intent::Fault(Fault::Cut { shape, .. }) = self else { return None };
        let (every_ms, times) = shape.strip_prefix(FLAP)?.trim_start().split_once(' ')?;
        Some(Flap { every_ms: every_ms.parse().ok()?, times: times.parse().ok()? })
    }
}

impl Shape {
    /// Returns the name of this shape in histories and reports, such as `halves`.
    pub fn name(&self) -> &'static str {
        partition::shape(&self.intent())
    }

    /// Returns the links that a partition of this shape cuts in a cluster in this state, ascending. `rng`
    /// chooses the nodes that the shape leaves open.
    ///
    /// # Errors
    /// If the shape cuts no link, with the reason: too few nodes, or its selector matches none.
    pub fn links(&self, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Vec<Link>, String> {
        partition::links(&self.intent(), context, rng)
    }

    fn intent(&self) -> crate::intent::Intent {
        let partition = any(FaultKind::Partition);
        match self {
            Shape::Halves => partition.variant("halves"),
            Shape::Bridge => partition.variant("bridge"),
            Shape::MajoritiesRing => partition.variant("ring"),
            Shape::Isolate(of) => partition.variant("isolate").of(of.clone()),
            Shape::Apart(of) => partition.variant("apart").of(of.clone()),
            Shape::Mute(of) => partition.variant("mute").of(of.clone()),
            Shape::Deaf(of) => partition.variant("deaf").of(of.clone()),
            Shape::Grudge(grudge) => {
                partition.variant("grudge").with(&partition::DROP, Setting::Links(links_of(grudge)))
            }
        }
    }
}

/// Chooses the nodes for `intent` and returns the faults to inject: one, unless the intent is a series such
/// as a crash loop. All faults of a series hit the same nodes.
///
/// # Errors
/// If no nodes can be chosen, with the reason (no leader, too few nodes). The fault is then recorded as
/// skipped.
pub fn resolve(intent: &Intent, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Series, String> {
    let series = Action::from(intent).resolve(context, rng)?;
    Ok(series.into_iter().map(|(after, fault)| (after, fault.into())).collect())
}

/// Returns the links of a grudge, which has the senders for each receiver.
pub(super) fn links_of(grudge: &BTreeMap<NodeId, Vec<NodeId>>) -> Links {
    let mut links = Links::new();
    for (&to, senders) in grudge {
        for &from in senders {
            links.insert((from.into(), to.into()));
        }
    }
    links
}

pub(super) fn grudge_of(links: &Links) -> BTreeMap<NodeId, Vec<NodeId>> {
    let mut grudge: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
    for (from, to) in links {
        grudge.entry((*to).into()).or_default().push((*from).into());
    }
    grudge
}

fn any(kind: FaultKind) -> crate::intent::Intent {
    faults::any(kind.into())
}

impl From<&Intent> for Action {
    fn from(old: &Intent) -> Action {
        if let Some(Flap { every_ms, times }) = old.as_flap() {
            let flap = any(FaultKind::Partition).variant(FLAP).with(&partition::EVERY, i64::from(every_ms));
            return Action::Inject(flap.with(&partition::TIMES, i64::from(times)));
        }

        let (intent, of) = match old {
            Intent::Fault(fault) => return Action::Exact(fault.clone().into()),
            Intent::Repair(kind) => return Action::Exact(internal::Fault::Repair((*kind).into())),
            Intent::Partition(shape) => return Action::Inject(shape.intent()),
            Intent::Kill(of) => (any(FaultKind::Kill), of),
            Intent::Terminate(of) => (any(FaultKind::Kill).variant("terminate"), of),
            Intent::Restart { of, times, down_ms, up_ms } => {
                let kill = any(FaultKind::Kill).variant(if *times == 1 { "restart" } else { "loop" });
                let kill = kill
                    .with(&processes::TIMES, i64::from(*times))
                    .with(&processes::DOWN, i64::from(*down_ms));
                (kill.with(&processes::UP, i64::from(*up_ms)), of)
            }
            Intent::Crash(of) => (any(FaultKind::Crash), of),
            Intent::PowerCut { of, unsynced } => (any(FaultKind::Crash).variant(&unsynced.to_string()), of),
            Intent::Pause(of) => (any(FaultKind::Pause), of),
            Intent::Packets { of, trouble } => (
                crate::intent::Intent {
                    parameters: packets::parameters_of(*trouble),
                    ..any(FaultKind::Packets)
                },
                of,
            ),
            Intent::Clock { of, jump_ms, rate_ppm } => (skew(*jump_ms, (*rate_ppm).into()), of),
            Intent::Strobe { of, jump_ms, every_ms, times } => {
                let strobe = any(FaultKind::Clock).variant("strobe").with(&clock::BY, *jump_ms);
                (strobe.with(&clock::EVERY, i64::from(*every_ms)).with(&clock::TIMES, i64::from(*times)), of)
            }
            Intent::Disk { of, illness } => (disk_fault(*illness), of),
            Intent::Pressure { of, pressure } => (limit(*pressure), of),
            Intent::Damage { of, damage } => (corruption(damage), of),
            Intent::Members(Turnover::Grow) => {
                return Action::Inject(any(FaultKind::Members).variant("grow"));
            }
            Intent::Members(Turnover::Shrink(of)) => (any(FaultKind::Members).variant("shrink"), of),
            Intent::Members(Turnover::Replace(of)) => (any(FaultKind::Members).variant("replace"), of),
        };
        Action::Inject(intent.of(of.clone()))
    }
}

fn skew(jump_ms: i64, rate_ppm: i64) -> crate::intent::Intent {
    let intent = any(FaultKind::Clock);
    match (jump_ms, rate_ppm) {
        (_, clock::CORRECT_RATE) => intent.variant("jump").with(&clock::BY, jump_ms),
        (0, _) => intent.variant("drift").with(&clock::RATE, rate_ppm),
        _ => intent.variant("skew").with(&clock::BY, jump_ms).with(&clock::RATE, rate_ppm),
    }
}

fn disk_fault(fault: DiskFault) -> crate::intent::Intent {
    let intent = any(FaultKind::Disk);
    match fault {
        DiskFault::ReadErrors => intent.variant("read-errors"),
        DiskFault::WriteErrors => intent.variant("write-errors"),
        DiskFault::SyncErrors => intent.variant("sync-errors"),
        DiskFault::Full => intent.variant("full"),
        DiskFault::SlowSyncs { delay_ms } => {
            intent.variant("slow").with(&resources::DELAY, i64::from(delay_ms))
        }
    }
}

fn limit(pressure: Pressure) -> crate::intent::Intent {
    let intent = any(FaultKind::Pressure);
    match pressure {
        Pressure::Cpu { permille } => intent.variant("cpu").with(&resources::LIMIT, i64::from(permille)),
        Pressure::Memory { spare_kib } => {
            intent.variant("memory").with(&resources::SPARE, i64::from(spare_kib))
        }
        Pressure::Freeze => intent.variant("freeze"),
    }
}

fn corruption(damage: &FileCorruption) -> crate::intent::Intent {
    if let internal::Fault::Open(open) = (Fault::Damage { nodes: Vec::new(), damage: damage.clone() }).into()
    {
        return unpacked(open);
    }

    let intent = any(FaultKind::Damage);
    let (intent, file) = match damage {
        FileCorruption::FlipBit { file } => (intent.variant("flip-bit"), file),
        FileCorruption::Rot { file } => (intent.variant("rot"), file),
        FileCorruption::Truncate { file, permille } => {
            (intent.variant("truncate").with(&damage::SHARE, i64::from(*permille)), file)
        }
        FileCorruption::Rollback { after_ms } => {
            (intent.variant("rollback").with(&damage::AFTER, i64::from(*after_ms)), &None)
        }
    };
    match file {
        Some(file) => intent.with(&damage::FILE, Setting::Text(file.clone())),
        None => intent,
    }
}

/// Returns the intent that records this fault.
fn unpacked(OpenFault { kind, variant, parameters, .. }: OpenFault) -> crate::intent::Intent {
    let mut intent = faults::any(kind).variant(variant.as_deref().unwrap_or_default());
    for parameter in intent.description.parameters {
        if let Some(recorded) = parameters.get(parameter.name)
            && let Some(setting) = Setting::of_recorded(parameter.unit, recorded)
        {
            intent = intent.with(parameter, setting);
        }
    }
    intent
}

impl From<&Action> for Intent {
    fn from(action: &Action) -> Intent {
        let intent = match action {
            Action::Exact(internal::Fault::Repair(internal::Kind::Basic(kind))) => {
                return Intent::Repair(*kind);
            }
            Action::Exact(fault) => return Intent::Fault(fault.clone().into()),
            Action::Inject(intent) => intent,
        };
        let of = intent.of.clone().unwrap_or(Selector::All);
        let parameters = &intent.parameters;

        // The fault without nodes has most of the parameters already.
        match (intent.record(Vec::new()).into(), intent.variant_name()) {
            (Fault::Cut { .. }, FLAP) => Flap {
                every_ms: parameters.number(&partition::EVERY),
                times: parameters.number(&partition::TIMES),
            }
            .into(),
            (Fault::Cut { .. }, variant) => Intent::Partition(match variant {
                "halves" => Shape::Halves,
                "bridge" => Shape::Bridge,
                "ring" => Shape::MajoritiesRing,
                "isolate" => Shape::Isolate(of),
                "apart" => Shape::Apart(of),
                "mute" => Shape::Mute(of),
                "deaf" => Shape::Deaf(of),
                _ => Shape::Grudge(parameters.links().map(grudge_of).unwrap_or_default()),
            }),
            (Fault::Kill { .. }, "") => Intent::Kill(of),
            (Fault::Kill { .. }, _) => Intent::Restart {
                of,
                times: parameters.number(&processes::TIMES),
                down_ms: parameters.number(&processes::DOWN),
                up_ms: parameters.number(&processes::UP),
            },
            (Fault::Terminate { .. }, _) => Intent::Terminate(of),
            (Fault::Crash { unsynced: None, .. }, _) => Intent::Crash(of),
            (Fault::Crash { unsynced: Some(unsynced), .. }, _) => Intent::PowerCut { of, unsynced },
            (Fault::Pause { .. }, _) => Intent::Pause(of),
            (Fault::Impair { trouble, .. }, _) => Intent::Packets { of, trouble },
            (Fault::Skew { jump_ms, .. }, "strobe") => Intent::Strobe {
                of,
                jump_ms,
                every_ms: parameters.number(&clock::EVERY),
                times: parameters.number(&clock::TIMES),
            },
            (Fault::Skew { jump_ms, rate_ppm, .. }, _) => Intent::Clock { of, jump_ms, rate_ppm },
            (Fault::Sicken { illness, .. }, _) => Intent::Disk { of, illness },
            (Fault::Press { pressure, .. }, _) => Intent::Pressure { of, pressure },
            (Fault::Damage { damage, .. }, _) => Intent::Damage { of, damage },
            (Fault::Members { .. }, "shrink") => Intent::Members(Turnover::Shrink(of)),
            (Fault::Members { .. }, "replace") => Intent::Members(Turnover::Replace(of)),
            (Fault::Members { .. }, _) => Intent::Members(Turnover::Grow),
            (fault @ (Fault::Start { .. } | Fault::Resume { .. } | Fault::Repair { .. }), _) => {
                Intent::Fault(fault)
            }
        }
    }
}
