//! Draws the parameters that a fault specification leaves open.

use crate::flap::Flap;
use crate::{FaultParameters, FaultSpec, FaultVariant, Intent, NumberRange, Selector, Shape, Turnover};
use history::{
    AwaitedEvent, DiskFault, FaultKind, FileCorruption, LinkFault, MessageKind, Pressure, Rng, Unsynced,
};
use std::time::Duration;

/// The smallest number of partitions in a series of flapping links.
const MIN_FLAPS: i64 = 6;

/// Draws an intent that matches `spec`, for a fault of the duration `lasting`. If `sure` is set, open parameters are
/// chosen so that the fault takes effect in any cluster of at least two nodes, whatever other faults are active: it
/// needs no leader (there may be none) and no minority (two nodes have none), and it affects some links but not all.
/// The first intent of each specification in a plan is sure, so that every requested fault is tried at least once.
pub(crate) fn draw(spec: &FaultSpec, sure: bool, lasting: Duration, rng: &mut Rng) -> Intent {
    let chosen = spec.of.clone().or_else(|| spec.when.map(|_| Selector::Subject));
    // A fault that waits for an event is injected once, unless a series was requested.
    let (open, once) = (chosen.is_none(), sure || spec.when.is_some());
    let selector = chosen.unwrap_or_else(|| if sure { Selector::One } else { draw_selector(rng) });
    match spec.kind {
        FaultKind::Partition if spec.flaps() => {
            let every_ms = count(spec.parameters.every_ms, 0, 0, rng);
            let fitting = rounds(lasting, every_ms, 10_000).max(MIN_FLAPS);
            Flap { every_ms, times: count(spec.parameters.times, fitting, fitting, rng) }.into()
        }
        FaultKind::Partition => Intent::Partition(draw_shape(spec, selector, sure && open, open, rng)),
        FaultKind::Kill => draw_kill(spec, selector, once, lasting, rng),
        FaultKind::Crash => power_cut(spec.variant, selector),
        FaultKind::Pause => Intent::Pause(selector),
        FaultKind::Packets => {
            let of = if sure && open { Selector::All } else { selector };
            let fixed = spec.parameters.trouble;
            let drawn = |rng| draw_link_fault(spec.variant, spec.parameters.only, rng);
            Intent::Packets { of, trouble: fixed.unwrap_or_else(|| drawn(rng)) }
        }
        FaultKind::Clock => draw_clock(spec, selector, once, lasting, rng),
        FaultKind::Disk => Intent::Disk { of: selector, illness: draw_disk_fault(spec, sure, rng) },
        FaultKind::Members => Intent::Members(draw_turnover(spec.variant, sure, selector, rng)),
        FaultKind::Pressure => {
            Intent::Pressure { of: selector, pressure: draw_pressure(spec.variant, sure, rng) }
        }
        FaultKind::Damage => {
            let of = if open { Selector::One } else { selector };
            let own = spec.own_name().map(|name| FileCorruption::own(&name));
            Intent::Damage { of, damage: own.unwrap_or_else(|| draw_corruption(spec.variant, rng)) }
        }
    }
}

impl FaultSpec {
    /// Draws one intent that takes effect in any cluster, for a fault that is injected at once and lasts until it is repaired.
    pub fn intent(&self, rng: &mut Rng) -> Intent {
        draw(self, true, Duration::from_secs(5), rng)
    }
}

/// Returns an intent that triggers the event for which `spec` waits, if a fault of the same kind can: there is no new
/// leader unless something happens to the old one.
pub(crate) fn trigger(spec: &FaultSpec) -> Option<Intent> {
    let leaders = Selector::Primaries;
    match (spec.when?, spec.kind) {
        (AwaitedEvent::NewLeader, FaultKind::Partition) => Some(Intent::Partition(Shape::Isolate(leaders))),
        (AwaitedEvent::NewLeader, FaultKind::Kill) if spec.variant == Some(FaultVariant::Terminate) => {
            Some(Intent::Terminate(leaders))
        }
        (AwaitedEvent::NewLeader, FaultKind::Kill) => Some(Intent::Kill(leaders)),
        (AwaitedEvent::NewLeader, FaultKind::Crash) => Some(power_cut(spec.variant, leaders)),
        (AwaitedEvent::NewLeader, FaultKind::Pause) => Some(Intent::Pause(leaders)),
        (AwaitedEvent::Started, FaultKind::Kill) => {
            Some(Intent::Restart { of: Selector::One, times: 1, down_ms: 100, up_ms: 100 })
        }
        _ => None,
    }
}

impl NumberRange {
    fn draw(self, rng: &mut Rng) -> i64 {
        let width = self.high.abs_diff(self.low).saturating_add(1);
        self.low.saturating_add_unsigned(rng.below(width.max(1)))
    }
}

/// Returns a number from the fixed range, or else from `low` to `high`.
fn number(fixed: Option<NumberRange>, low: i64, high: i64, rng: &mut Rng) -> i64 {
    fixed.unwrap_or(NumberRange { low, high }).draw(rng)
}

fn count(fixed: Option<NumberRange>, low: i64, high: i64, rng: &mut Rng) -> u32 {
    u32::try_from(number(fixed, low, high, rng)).unwrap_or(u32::MAX)
}

/// Returns a quarter of `span` in milliseconds, within bounds, so that two rounds of two such parts fit into it.
fn quarter(span: Duration, low: i64, high: i64) -> i64 {
    i64::try_from(span.as_millis() / 4).unwrap_or(high).clamp(low, high)
}

/// Returns how many rounds of `round_ms` fit into `span`; at least two, since one round is no series.
fn rounds(span: Duration, round_ms: u32, most: i64) -> i64 {
    i64::try_from(span.as_millis() / u128::from(round_ms.max(1))).unwrap_or(most).clamp(2, most)
}

fn draw_selector(rng: &mut Rng) -> Selector {
    match rng.below(10) {
        0..=1 => Selector::One,
        2..=5 => Selector::Primaries,
        6..=7 => Selector::Minority,
        8 => Selector::Majority,
        _ => Selector::All,
    }
}

/// Draws the shape of a partition. `open` means that the specification chose no nodes.
fn draw_shape(spec: &FaultSpec, selector: Selector, sure: bool, open: bool, rng: &mut Rng) -> Shape {
    // Isolating all nodes together, or making all of them deaf, would cut no link: use a minority instead.
    let some = match selector {
        Selector::All | Selector::Majority if open => Selector::MinorityThird,
        selector => selector,
    };
    match spec.variant {
        Some(FaultVariant::Halves) => Shape::Halves,
        Some(FaultVariant::Bridge) => Shape::Bridge,
        Some(FaultVariant::Ring) => Shape::MajoritiesRing,
        Some(FaultVariant::Isolate) => Shape::Isolate(some),
        Some(FaultVariant::Apart) => Shape::Apart(some),
        Some(FaultVariant::OneWay) if rng.coin(0.5) => Shape::Mute(some),
        Some(FaultVariant::OneWay | FaultVariant::Deaf) => Shape::Deaf(some),
        Some(FaultVariant::Mute) => Shape::Mute(some),
        Some(FaultVariant::Grudge) => Shape::Grudge(spec.parameters.grudge.clone().unwrap_or_default()),
        _ if !open => Shape::Isolate(some),
        _ if sure => Shape::Halves,
        _ => match rng.below(12) {
            0..=1 => Shape::Halves,
            2 => Shape::Isolate(Selector::Minority),
            3..=4 => Shape::Isolate(Selector::Primaries),
            5 => Shape::Isolate(Selector::MinorityThird),
            6 => Shape::Apart(Selector::Minority),
            7 => Shape::Bridge,
            8..=9 => Shape::MajoritiesRing,
            10 => Shape::Mute(Selector::Primaries),
            _ => Shape::Deaf(Selector::Primaries),
        },
    }
}

/// Draws a kill or, if the variant is open and the fault lasts long enough, sometimes a crash loop.
fn draw_kill(spec: &FaultSpec, of: Selector, once: bool, lasting: Duration, rng: &mut Rng) -> Intent {
    let long = lasting >= Duration::from_secs(1);
    let variant = match spec.variant {
        None if !once && long && rng.below(5) == 0 => Some(FaultVariant::Loop),
        variant => variant,
    };
    let FaultParameters { times, down_ms, up_ms, .. } = spec.parameters;
    match variant {
        None => return Intent::Kill(of),
        Some(FaultVariant::Terminate) => return Intent::Terminate(of),
        Some(_) => {}
    }
    let down_ms = count(down_ms, 20, quarter(lasting, 20, 200), rng);
    let up_ms = count(up_ms, 50, quarter(lasting, 50, 500), rng);
    let fitting = rounds(lasting, down_ms.saturating_add(up_ms), 10);
    let (low, high) = if variant == Some(FaultVariant::Restart) { (1, 1) } else { (2, fitting) };
    Intent::Restart { of, times: count(times, low, high, rng), down_ms, up_ms }
}

fn power_cut(variant: Option<FaultVariant>, of: Selector) -> Intent {
    match variant {
        Some(FaultVariant::Lost) => Intent::PowerCut { of, unsynced: Unsynced::Lost },
        Some(FaultVariant::Torn) => Intent::PowerCut { of, unsynced: Unsynced::Torn },
        _ => Intent::Crash(of),
    }
}

/// Draws one link fault, or several at once. The rate of 20 % is the default of Jepsen's packet nemesis. Of one kind of
/// messages, sometimes all are lost.
fn draw_link_fault(variant: Option<FaultVariant>, only: Option<MessageKind>, rng: &mut Rng) -> LinkFault {
    let delay_ms = rng.between(10, 100) as u32;
    let slow = LinkFault { delay_ms, jitter_ms: delay_ms, ..LinkFault::default() };
    let which = match variant {
        Some(FaultVariant::Delay) => 0,
        Some(FaultVariant::Loss) => 1,
        Some(FaultVariant::Duplicate) => 2,
        Some(FaultVariant::Reorder) => 3,
        Some(FaultVariant::Hold) => 4,
        Some(FaultVariant::Narrow) => 6,
        Some(FaultVariant::Corrupt) => 7,
        _ => rng.below(6),
    };
    let drawn = match which {
        0 => slow,
        1 => LinkFault {
            loss: if only.is_some() && rng.coin(0.5) { 1000 } else { 200 },
            ..LinkFault::default()
        },
        2 => LinkFault { duplicate: 200, ..LinkFault::default() },
        3 => LinkFault { reorder: 200, ..slow },
        4 => LinkFault { hold: true, ..LinkFault::default() },
        6 => LinkFault { bytes_per_second: 1_000 << rng.below(5), ..LinkFault::default() },
        7 => LinkFault { corrupt: 200, ..LinkFault::default() },
        _ => LinkFault { loss: 100, duplicate: 100, reorder: 100, corrupt: 100, ..slow },
    };
    LinkFault { only, ..drawn }
}

/// Draws a clock jump of 4 ms to 4 minutes (as Jepsen's `bump`), a rate of 0.8 to 1.25, both, or, if the fault lasts
/// long enough, a strobe. A backward jump is always combined with a rate: a node that reads only its monotonic clock
/// would not notice the jump.
fn draw_clock(spec: &FaultSpec, of: Selector, once: bool, lasting: Duration, rng: &mut Rng) -> Intent {
    let numbers = &spec.parameters;
    let forward = match numbers.jump_ms {
        Some(range) => range.draw(rng),
        None => 1i64 << rng.between(2, 18),
    };
    let either = if numbers.jump_ms.is_some() || rng.coin(0.5) { forward } else { -forward };
    let drawn = if rng.coin(0.5) { rng.between(800_000, 950_000) } else { rng.between(1_050_000, 1_250_000) };
    let rate_ppm = numbers.rate_ppm.map_or(drawn as u32, |range| count(Some(range), 0, 0, rng));
    let long = lasting >= Duration::from_secs(1);
    match spec.variant {
        Some(FaultVariant::Jump) => Intent::Clock { of, jump_ms: forward, rate_ppm: 1_000_000 },
        Some(FaultVariant::Drift) => Intent::Clock { of, jump_ms: 0, rate_ppm },
        Some(FaultVariant::Strobe) => strobe(spec, of, forward, lasting, rng),
        _ => match rng.below(if long && !once { 4 } else { 3 }) {
            0 => Intent::Clock { of, jump_ms: forward, rate_ppm: 1_000_000 },
            1 => Intent::Clock { of, jump_ms: 0, rate_ppm },
            2 => Intent::Clock { of, jump_ms: either, rate_ppm },
            _ => strobe(spec, of, forward, lasting, rng),
        },
    }
}

fn strobe(spec: &FaultSpec, of: Selector, jump_ms: i64, lasting: Duration, rng: &mut Rng) -> Intent {
    let every_ms = count(spec.parameters.every_ms, 50, quarter(lasting, 50, 500), rng);
    let times = count(spec.parameters.times, 2, rounds(lasting, every_ms.saturating_mul(2), 20), rng);
    Intent::Strobe { of, jump_ms, every_ms, times }
}

/// Draws a disk fault: half of them slow syncs, which a node survives; on the others it may stop. A sure one is slow,
/// because a node that has stopped can no longer be paused, and the first pause has to be sure too.
fn draw_disk_fault(spec: &FaultSpec, sure: bool, rng: &mut Rng) -> DiskFault {
    let place = if sure { 3 } else { rng.below(6) };
    let exponent = rng.between(4, 10);
    let fixed = spec.parameters.delay_ms.map(|range| count(Some(range), 0, 0, rng));
    let slow = DiskFault::SlowSyncs { delay_ms: fixed.unwrap_or(1 << exponent) };
    match spec.variant {
        Some(FaultVariant::ReadErrors) => DiskFault::ReadErrors,
        Some(FaultVariant::WriteErrors) => DiskFault::WriteErrors,
        Some(FaultVariant::SyncErrors) => DiskFault::SyncErrors,
        Some(FaultVariant::Full) => DiskFault::Full,
        Some(FaultVariant::Slow) => slow,
        _ => match place {
            0 => DiskFault::WriteErrors,
            1 => DiskFault::SyncErrors,
            2 => DiskFault::Full,
            _ => slow,
        },
    }
}

/// Draws resource pressure, most often a processor limit, as on an overcommitted machine. A sure one is the lowest
/// limit, which affects even an idle node; not every target can limit memory.
fn draw_pressure(variant: Option<FaultVariant>, sure: bool, rng: &mut Rng) -> Pressure {
    let place = match variant {
        Some(FaultVariant::Cpu) => 0,
        Some(FaultVariant::Memory) => 4,
        Some(FaultVariant::Freeze) => 5,
        _ if sure => 0,
        _ => rng.below(6),
    };
    match place {
        0..=3 => Pressure::Cpu { permille: if sure { 5 } else { 5 << rng.below(5) } },
        4 => Pressure::Memory { spare_kib: 128 << rng.below(4) },
        _ => Pressure::Freeze,
    }
}

fn draw_corruption(variant: Option<FaultVariant>, rng: &mut Rng) -> FileCorruption {
    let place = match variant {
        // Rot is injected only if requested by name.
        Some(FaultVariant::Rot) => return FileCorruption::Rot { file: None },
        Some(FaultVariant::FlipBit) => 0,
        Some(FaultVariant::Truncate) => 1,
        Some(FaultVariant::Rollback) => 2,
        _ => rng.below(3),
    };
    match place {
        0 => FileCorruption::FlipBit { file: None },
        1 => FileCorruption::Truncate { file: None, permille: 10 << rng.below(6) },
        _ => FileCorruption::Rollback { after_ms: 250 << rng.below(3) },
    }
}

/// Draws a membership change: join, leave and replace are equally likely.
fn draw_turnover(variant: Option<FaultVariant>, sure: bool, selector: Selector, rng: &mut Rng) -> Turnover {
    let place = match variant {
        Some(FaultVariant::Grow) => 0,
        Some(FaultVariant::Shrink) => 1,
        Some(FaultVariant::Replace) => 2,
        _ if sure => 0,
        _ => rng.below(3),
    };
    match place {
        0 => Turnover::Grow,
        1 => Turnover::Shrink(selector),
        _ => Turnover::Replace(selector),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ResolveContext, resolve};
    use history::{NodeId, Time};
    use std::collections::BTreeSet;

    const LONG: Duration = Duration::from_secs(5);

    fn spec(kind: FaultKind, variant: Option<FaultVariant>) -> FaultSpec {
        FaultSpec { variant, ..FaultSpec::from(kind) }
    }

    #[test]
    fn a_sure_intent_resolves_in_any_cluster() {
        let mut rng = Rng::new(3);
        for size in 2..=7 {
            let view = ResolveContext {
                spares: &[history::NodeId(9)],
                nodes: &NodeId::all(size),
                primaries: &[],
                subject: None,
            };
            for kind in FaultKind::ALL.into_iter().cycle().take(600) {
                let intent = draw(&FaultSpec::from(kind), true, LONG, &mut rng);
                assert_eq!((intent.kind(), intent.span()), (kind, Duration::ZERO));
                resolve(&intent, &view, &mut rng).unwrap();
            }
        }
    }

    #[test]
    fn a_sure_intent_of_every_variant_resolves_in_a_cluster_of_three() {
        let mut rng = Rng::new(3);
        let view = ResolveContext {
            spares: &[history::NodeId(9)],
            nodes: &NodeId::all(3),
            primaries: &[],
            subject: None,
        };
        for kind in FaultKind::ALL {
            for (variant, name, _) in FaultVariant::of(kind).filter(|(variant, _, _)| variant.is_sure()) {
                for _ in 0..50 {
                    let intent = draw(&spec(kind, Some(variant)), true, LONG, &mut rng);
                    assert_eq!(intent.kind(), kind);
                    let resolved = resolve(&intent, &view, &mut rng);
                    assert!(resolved.is_ok(), "{kind}:{name}: {resolved:?}");
                }
            }
        }
    }

    #[test]
    fn every_variant_is_drawn_when_requested() {
        let mut rng = Rng::new(8);
        let mut varieties = |kind, variant| {
            let drawn =
                (0..300).map(|_| format!("{:?}", draw(&spec(kind, Some(variant)), false, LONG, &mut rng)));
            drawn.collect::<BTreeSet<_>>()
        };
        for (kind, variant, words) in [
            (FaultKind::Partition, FaultVariant::OneWay, &["Mute", "Deaf"][..]),
            (FaultKind::Partition, FaultVariant::Apart, &["Apart(Primaries)", "Apart(MinorityThird)"]),
            (FaultKind::Kill, FaultVariant::Loop, &["times: 2,", "times: 9,"]),
            (FaultKind::Kill, FaultVariant::Terminate, &["Terminate(Primaries)", "Terminate(All)"]),
            (FaultKind::Crash, FaultVariant::Lost, &["PowerCut { of: Primaries, unsynced: Lost }"]),
            (FaultKind::Crash, FaultVariant::Torn, &["PowerCut { of: One, unsynced: Torn }"]),
            (FaultKind::Clock, FaultVariant::Strobe, &["Strobe { of: Primaries, jump_ms: 4096,"]),
            (FaultKind::Packets, FaultVariant::Narrow, &["bytes_per_second: 16000"]),
            (FaultKind::Disk, FaultVariant::ReadErrors, &["ReadErrors"]),
        ] {
            let drawn = varieties(kind, variant);
            for word in words {
                assert!(
                    drawn.iter().any(|intent| intent.contains(word)),
                    "{variant}: no {word} in {drawn:?}"
                );
            }
        }
        let restarts = varieties(FaultKind::Kill, FaultVariant::Restart);
        assert!(restarts.iter().all(|restart| restart.contains("times: 1,")), "{restarts:?}");
    }

    #[test]
    fn every_variant_is_drawn_when_open() {
        let mut rng = Rng::new(9);
        let mut varieties = |kind, lasting| {
            let mut drawn = || format!("{:?}", draw(&FaultSpec::from(kind), false, lasting, &mut rng));
            (0..2000).map(|_| drawn()).collect::<BTreeSet<_>>()
        };
        assert_eq!(varieties(FaultKind::Kill, LONG / 10).len(), 5);
        assert!(varieties(FaultKind::Kill, LONG).len() > 100, "loops too");
        assert_eq!(varieties(FaultKind::Partition, LONG).len(), 9);
        let packets = varieties(FaultKind::Packets, LONG);
        let words =
            ["loss: 200", "duplicate: 200", "reorder: 200", "hold: true", "corrupt: 100", "Primaries"];
        for word in words {
            assert!(packets.iter().any(|packet| packet.contains(word)), "{word}");
        }
    }

    #[test]
    fn fixed_parameters_are_kept() {
        let mut rng = Rng::new(2);
        let range = |low, high| Some(NumberRange { low, high });
        let numbers = FaultParameters {
            jump_ms: range(-7, -5),
            rate_ppm: range(999, 999),
            ..FaultParameters::default()
        };
        let clock = FaultSpec { parameters: numbers, ..spec(FaultKind::Clock, None) };
        let numbers = FaultParameters {
            times: range(3, 3),
            down_ms: range(1, 1),
            up_ms: range(2, 2),
            ..FaultParameters::default()
        };
        let kill = FaultSpec {
            parameters: numbers,
            of: Some(Selector::All),
            ..spec(FaultKind::Kill, Some(FaultVariant::Loop))
        };
        for _ in 0..100 {
            match draw(&clock, true, LONG, &mut rng) {
                Intent::Clock { jump_ms, rate_ppm, .. } => {
                    assert!((-7..=-5).contains(&jump_ms) || jump_ms == 0, "{jump_ms}");
                    assert!(rate_ppm == 999 || rate_ppm == 1_000_000, "{rate_ppm}");
                }
                other => panic!("{other:?}"),
            }
            let looped = Intent::Restart { of: Selector::All, times: 3, down_ms: 1, up_ms: 2 };
            assert_eq!(draw(&kill, true, LONG, &mut rng), looped);
        }
    }

    #[test]
    fn half_of_the_disk_faults_are_slow_syncs() {
        let mut rng = Rng::new(5);
        let mut disk_fault = || match draw(&FaultSpec::from(FaultKind::Disk), false, LONG, &mut rng) {
            Intent::Disk { illness, .. } => illness,
            other => panic!("expected a disk fault, not {other:?}"),
        };
        let all: Vec<DiskFault> = (0..1000).map(|_| disk_fault()).collect();
        let failing = all.iter().filter(|fault| fault.is_failure()).count();
        assert!((400..600).contains(&failing), "{failing}");
        for fault in [DiskFault::WriteErrors, DiskFault::SyncErrors, DiskFault::Full] {
            assert!(all.contains(&fault), "{fault}");
        }
    }

    #[test]
    fn every_pressure_and_corruption_is_drawn_and_corruption_hits_one_node() {
        let mut rng = Rng::new(6);
        let mut drawn =
            |kind| (0..500).map(|_| draw(&FaultSpec::from(kind), false, LONG, &mut rng)).collect::<Vec<_>>();
        let text = format!("{:?}", drawn(FaultKind::Pressure));
        for word in ["Cpu { permille: 5 }", "Cpu { permille: 80 }", "Memory", "Freeze"] {
            assert!(text.contains(word), "{word}");
        }
        let corruptions = drawn(FaultKind::Damage);
        let one = |intent: &Intent| matches!(intent, Intent::Damage { of: Selector::One, .. });
        assert!(corruptions.iter().all(one));
        let text = format!("{corruptions:?}");
        for word in ["FlipBit", "Truncate { file: None, permille: 10 }", "Rollback { after_ms: 1000 }"] {
            assert!(text.contains(word), "{word}");
        }
    }

    #[test]
    fn clock_faults_stay_within_bounds_and_change_something() {
        let mut rng = Rng::new(5);
        let mut strobes = 0;
        for _ in 0..1000 {
            match draw(&FaultSpec::from(FaultKind::Clock), false, LONG, &mut rng) {
                Intent::Clock { jump_ms, rate_ppm, .. } => {
                    assert!(jump_ms.unsigned_abs() <= Time::from_secs(263).0 / 1_000_000);
                    assert!((800_000..=1_250_000).contains(&rate_ppm));
                    assert!(jump_ms > 0 || rate_ppm != 1_000_000, "the clock would not change");
                }
                intent @ Intent::Strobe { jump_ms, .. } => {
                    assert!((4..=262_144).contains(&jump_ms) && intent.span() <= LONG, "{intent:?}");
                    strobes += 1;
                }
                other => panic!("expected a clock fault, not {other:?}"),
            }
        }
        assert!((150..350).contains(&strobes), "{strobes}");
    }
}
