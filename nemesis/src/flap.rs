//! Partitions in which each directed link goes down and up by itself.
//!
//! A partition of a fixed shape leaves one leader, which repairs all logs before the next fault. Flapping links give several
//! leaders in a row while logs still conflict.
//!
//! The public types cannot get variants. So `partition:flap` is a [`FaultSpec`] of a partition with `every_ms`, and its intent is
//! a cut without links that has the numbers in its shape.

use crate::{FaultSpec, Intent, NumberRange, Series};
use history::{Fault, FaultKind, Link, NodeId, Rng};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The name of the variant, and the shape of its cuts.
pub const FLAP: &str = "flap";

/// The time between two changes of the links in milliseconds, unless the user sets it: around a usual election timeout.
pub(crate) const USUAL_EVERY_MS: NumberRange = NumberRange { low: 100, high: 1000 };

/// The shares of links that are cut at a time, in thousandths.
const SHARES: [u16; 3] = [200, 350, 500];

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
    /// Returns the series, if this intent lets links flap.
    pub(crate) fn as_flap(&self) -> Option<Flap> {
        let Intent::Fault(Fault::Cut { shape, .. }) = self else { return None };
        let (every_ms, times) = shape.strip_prefix(FLAP)?.trim_start().split_once(' ')?;
        Some(Flap { every_ms: every_ms.parse().ok()?, times: times.parse().ok()? })
    }
}

impl FaultSpec {
    /// Returns whether this is `partition:flap`.
    pub fn flaps(&self) -> bool {
        self.kind == FaultKind::Partition && self.parameters.every_ms.is_some()
    }
}

impl Flap {
    /// Returns the cuts among these nodes, with a repair before each but the first. The last one stays.
    ///
    /// # Errors
    /// If there are no links.
    pub(crate) fn series(self, nodes: &[NodeId], rng: &mut Rng) -> Result<Series, String> {
        let all = nodes.iter().flat_map(|from| nodes.iter().map(|to| Link { from: *from, to: *to }));
        let share = rng.pick(&SHARES).copied().unwrap_or_default();
        let mut links: Vec<(Link, bool)> =
            all.filter(|link| link.from != link.to).map(|link| (link, rng.permille(share))).collect();
        let (mut series, every) = (Series::new(), Duration::from_millis(self.every_ms.into()));
        for number in 0..self.times {
            let any = rng.pick(&links).ok_or("a single node has no links")?.0;
            let mut cut: Vec<Link> =
                links.iter().filter(|(_, is_cut)| *is_cut).map(|(link, _)| *link).collect();
            cut.extend(cut.is_empty().then_some(any));
            let mut at = every * number;
            if number > 0 {
                at += rng.span(Duration::ZERO, every);
                at -= every / 2;
                series.push((at, Fault::Repair { kind: FaultKind::Partition }));
            }
            series.push((at, Fault::Cut { shape: FLAP.to_owned(), links: cut }));
            for (_, is_cut) in &mut links {
                *is_cut = if rng.coin(0.5) { rng.permille(share) } else { *is_cut };
            }
        }
        Ok(series)
    }
}
