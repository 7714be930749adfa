//! Steps of plans whose faults are JSON objects: `["3s", "new_leader", {"partition": {"isolate":
//! "subject"}}]`. Of these objects, only `{"fault": …}` is still written.

use super::{Grudge, check_grudge, check_link_fault, impairment, links_of, normalized};
use crate::Selector;
use crate::faults::{clock, damage, partition, processes, resources};
use crate::intent::Intent;
use crate::parameters::Setting;
use crate::plan::Action;
use history::{DiskFault, Fault, FaultKind, FileCorruption, LinkFault, Pressure, Trigger, Unsynced};
use serde::Deserialize;
use serde_json::Value;

/// The largest number of repetitions in a series.
const MAX_REPETITIONS: u32 = 10_000;

/// The fault or the repair of a step.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Object {
    Partition(Shape),
    Kill(Selector),
    Restart {
        of: Selector,
        times: u32,
        down_ms: u32,
        up_ms: u32,
    },
    Terminate(Selector),
    Crash(Selector),
    PowerCut {
        of: Selector,
        unsynced: Unsynced,
    },
    Pause(Selector),
    Packets {
        of: Selector,
        #[serde(alias = "packets")]
        trouble: LinkFault,
    },
    Clock {
        of: Selector,
        jump_ms: i64,
        rate_ppm: u32,
    },
    Strobe {
        of: Selector,
        jump_ms: i64,
        every_ms: u32,
        times: u32,
    },
    Disk {
        of: Selector,
        #[serde(alias = "disk")]
        illness: DiskFault,
    },
    Pressure {
        of: Selector,
        pressure: Pressure,
    },
    Damage {
        of: Selector,
        damage: FileCorruption,
    },
    Members(Turnover),
    Fault(Fault),
    Repair(FaultKind),
    Own {
        name: String,
        of: Selector,
    },
    RepairOwn(String),
    Flap {
        every_ms: u32,
        times: u32,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Shape {
    Halves,
    Isolate(Selector),
    Apart(Selector),
    Bridge,
    MajoritiesRing,
    Mute(Selector),
    Deaf(Selector),
    Grudge(Grudge),
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Turnover {
    Grow,
    Shrink(Selector),
    Replace(Selector),
}

/// Reads the event for which a step waits.
pub fn awaited_event(value: Value) -> Result<Trigger, String> {
    let value = normalized(value);
    Trigger::deserialize(&value).map_err(|_| {
        format!("unknown event {value}; known: \"new_leader\", \"started\", \"acknowledged\", {{\"received\": \"MESSAGE\"}}")
    })
}

impl Object {
    pub fn read(value: Value) -> Result<Object, String> {
        Object::deserialize(normalized(value)).map_err(|error| error.to_string())
    }

    /// Checks the numbers of the fault. The error names them as the object does.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Object::Partition(Shape::Grudge(grudge)) => check_grudge(grudge),
            Object::Restart { times, .. } => check_times("times", *times),
            Object::Packets { trouble, .. } => check_link_fault(trouble),
            Object::Clock { jump_ms: 0, rate_ppm: 1_000_000, .. } => {
                Err("the clock does not change: set jump_ms, or a rate_ppm other than 1000000".to_owned())
            }
            Object::Clock { rate_ppm: 0, .. } => {
                Err("rate_ppm is 0, but a clock cannot stand still".to_owned())
            }
            Object::Strobe { jump_ms: 0, .. } => Err("jump_ms must not be 0".to_owned()),
            Object::Strobe { every_ms, times, .. } | Object::Flap { every_ms, times } => {
                check_times("times", *times)?;
                check_times("every_ms", *every_ms)
            }
            _ => Ok(()),
        }
    }

    pub fn into_action(self) -> Action {
        let intent = match self {
            Object::Fault(fault) => return Action::Exact(fault),
            Object::Repair(kind) => return Action::Exact(Fault::Repair { kind }),
            Object::RepairOwn(name) => return Action::Exact(Fault::Repair { kind: custom(&name) }),
            Object::Own { name, of } => Intent::new(custom(&name)).of(of),
            Object::Partition(shape) => shape.into_intent(),
            Object::Flap { every_ms, times } => Intent::new(FaultKind::Partition)
                .variant("flap")
                .with(&partition::EVERY, i64::from(every_ms))
                .with(&partition::TIMES, i64::from(times)),
            Object::Kill(of) => Intent::new(FaultKind::Kill).of(of),
            Object::Terminate(of) => Intent::new(FaultKind::Kill).variant("terminate").of(of),
            Object::Restart { of, times, down_ms, up_ms } => Intent::new(FaultKind::Kill)
                .variant(if times == 1 { "restart" } else { "loop" })
                .with(&processes::TIMES, i64::from(times))
                .with(&processes::DOWN, i64::from(down_ms))
                .with(&processes::UP, i64::from(up_ms))
                .of(of),
            Object::Crash(of) => Intent::new(FaultKind::Crash).of(of),
            Object::PowerCut { of, unsynced } => {
                Intent::new(FaultKind::Crash).variant(&unsynced.to_string()).of(of)
            }
            Object::Pause(of) => Intent::new(FaultKind::Pause).of(of),
            Object::Packets { of, trouble } => impairment(trouble).of(of),
            Object::Clock { of, jump_ms, rate_ppm } => skew(jump_ms, rate_ppm.into()).of(of),
            Object::Strobe { of, jump_ms, every_ms, times } => Intent::new(FaultKind::Clock)
                .variant("strobe")
                .with(&clock::BY, jump_ms)
                .with(&clock::EVERY, i64::from(every_ms))
                .with(&clock::TIMES, i64::from(times))
                .of(of),
            Object::Disk { of, illness } => disk_fault(illness).of(of),
            Object::Pressure { of, pressure } => limit(pressure).of(of),
            Object::Damage { of, damage } => corruption(&damage).of(of),
            Object::Members(Turnover::Grow) => Intent::new(FaultKind::Members).variant("grow"),
            Object::Members(Turnover::Shrink(of)) => Intent::new(FaultKind::Members).variant("shrink").of(of),
            Object::Members(Turnover::Replace(of)) => {
                Intent::new(FaultKind::Members).variant("replace").of(of)
            }
        };
        Action::Inject(intent)
    }
}

impl Shape {
    fn into_intent(self) -> Intent {
        let partition = Intent::new(FaultKind::Partition);
        match self {
            Shape::Halves => partition.variant("halves"),
            Shape::Bridge => partition.variant("bridge"),
            Shape::MajoritiesRing => partition.variant("ring"),
            Shape::Isolate(of) => partition.variant("isolate").of(of),
            Shape::Apart(of) => partition.variant("apart").of(of),
            Shape::Mute(of) => partition.variant("mute").of(of),
            Shape::Deaf(of) => partition.variant("deaf").of(of),
            Shape::Grudge(grudge) => {
                partition.variant("grudge").with(&partition::DROP, Setting::Links(links_of(&grudge)))
            }
        }
    }
}

/// Returns the kind of a custom fault, in whose name [`normalized`] has replaced the hyphens.
fn custom(name: &str) -> FaultKind {
    FaultKind::custom(&name.replace('_', "-"))
}

fn skew(jump_ms: i64, rate_ppm: i64) -> Intent {
    let intent = Intent::new(FaultKind::Clock);
    match (jump_ms, rate_ppm) {
        (_, clock::CORRECT_RATE) => intent.variant("jump").with(&clock::BY, jump_ms),
        (0, _) => intent.variant("drift").with(&clock::RATE, rate_ppm),
        _ => intent.variant("skew").with(&clock::BY, jump_ms).with(&clock::RATE, rate_ppm),
    }
}

fn disk_fault(fault: DiskFault) -> Intent {
    let intent = Intent::new(FaultKind::Disk);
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

fn limit(pressure: Pressure) -> Intent {
    let intent = Intent::new(FaultKind::Pressure);
    match pressure {
        Pressure::Cpu { permille } => intent.variant("cpu").with(&resources::LIMIT, i64::from(permille)),
        Pressure::Memory { spare_kib } => {
            intent.variant("memory").with(&resources::SPARE, i64::from(spare_kib))
        }
        Pressure::Freeze => intent.variant("freeze"),
    }
}

fn corruption(damage: &FileCorruption) -> Intent {
    let intent = Intent::new(FaultKind::Damage);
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

fn check_times(name: &str, number: u32) -> Result<(), String> {
    let in_range = (1..=MAX_REPETITIONS).contains(&number);
    if in_range { Ok(()) } else { Err(format!("{name} must be 1 to {MAX_REPETITIONS}, not {number}")) }
}
