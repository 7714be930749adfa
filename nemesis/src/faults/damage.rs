//! Corruption of the files of a node while it is down.

use crate::Selector;
use crate::description::{Draw, Effect, FaultType, Need, Variant};
use crate::intent::Intent;
use crate::parameters::{Parameter, Unit};
use history::{Fault, FaultKind, FileCorruption, NodeId, Rng};

pub const DAMAGE: FaultType = FaultType {
    needs: &[Need::Majority],
    variants: &[
        Variant::new("flip-bit", "one bit of a data file is flipped"),
        Variant::new("rot", "one bit before the end of a log is flipped, in a minority of the nodes"),
        Variant::new("truncate", "the end of the latest data file is cut off").with(&SHARE),
        Variant::new("rollback", "the data is replaced by an older copy").with(&AFTER),
    ],
    parameters: &[SHARE, AFTER, FILE],
    // A swarm (a random subset of the faults) rarely keeps damage, because damage excludes most other faults
    // from a run.
    swarm_share: 0.1,
    draw,
    ..FaultType::new(
        FaultKind::Damage,
        Effect::Data,
        record,
        "files of stopped nodes are corrupted: a bit flipped, an end cut off, old data restored; not in `all`, \
         because no protocol survives all of it (some survive damage:rot)",
    )
};

pub const SHARE: Parameter = Parameter::new("share", Unit::Permille, "how much of the file is cut off")
    .within(0, 1000)
    .of(&["truncate"]);
pub const AFTER: Parameter =
    Parameter::new("after", Unit::Milliseconds, "the time from the copy to the kill").of(&["rollback"]);
pub const FILE: Parameter = Parameter::new("file", Unit::File, "the file, relative to the data directory")
    .of(&["flip-bit", "rot", "truncate"]);

/// Draws damage to one node, unless the user has chosen others. Rot is injected only if it is requested by
/// name.
fn draw(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    let variant = match draw.given.variant_name() {
        "" => ["flip-bit", "truncate", "rollback"][rng.below(3) as usize],
        given => given,
    };

    let of = if draw.is_open { Selector::One } else { draw.of.clone() };
    let intent = Intent { parameters: draw.given.parameters.clone(), ..draw.intent(variant).of(of) };
    match variant {
        // By default, 1% to 32% of the file is cut off.
        "truncate" => intent.with(&SHARE, draw.given(&SHARE, rng).unwrap_or_else(|| 10 << rng.below(6))),
        // By default, the copy is taken 250, 500 or 1000 ms before the kill.
        "rollback" => intent.with(&AFTER, draw.given(&AFTER, rng).unwrap_or_else(|| 250 << rng.below(3))),
        _ => intent,
    }
}

fn record(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    let file = intent.parameters.text(&FILE).map(str::to_owned);
    let damage = match intent.variant_name() {
        "rot" => FileCorruption::Rot { file },
        "truncate" => FileCorruption::Truncate { file, permille: intent.parameters.number(&SHARE) },
        "rollback" => FileCorruption::Rollback { after_ms: intent.parameters.number(&AFTER) },
        _ => FileCorruption::FlipBit { file },
    };
    Fault::Damage { nodes, damage }
}
