//! Faults as histories and plans have them. A digest hashes these bytes, so they never change.
//!
//! * A fault of a [basic](FaultKind::BASIC) kind has a key of its own, as in `{"kill": {"nodes": [1]}}`.
//! * A custom fault is `{"own": {"name": "compact", "nodes": [1]}}`.
//! * Any other fault is `{"named": {"name": "dns", "nodes": [1], "variant": "late", "parameters": {…}}}`.
//!
//! In the last two forms, `"repair": true` marks the repair of the whole kind. Among the parameters, it marks
//! the repair of this one fault.

use crate::{
    DiskFault, Fault, FaultKind, FileCorruption, Link, LinkFault, NodeId, Pressure, StrikeHit, Unsynced,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Error, Map, Value as Json};

const CUSTOM: &str = "own";
const OF_SERVICE: &str = "named";
const REPAIR: &str = "repair";
/// The parameters that are written as 1 or 0.
const FLAGS: [&str; 2] = ["writes", "executed"];

/// The faults that have a key of their own.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Fault", rename_all = "snake_case")]
enum Basic {
    #[serde(alias = "partition")]
    Cut {
        shape: String,
        links: Vec<Link>,
    },
    Kill {
        nodes: Vec<NodeId>,
    },
    Terminate {
        nodes: Vec<NodeId>,
    },
    Crash {
        nodes: Vec<NodeId>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unsynced: Option<Unsynced>,
    },
    Start {
        nodes: Vec<NodeId>,
    },
    Pause {
        nodes: Vec<NodeId>,
    },
    Resume {
        nodes: Vec<NodeId>,
    },
    #[serde(alias = "packets")]
    Impair {
        links: Vec<Link>,
        #[serde(alias = "packets")]
        trouble: LinkFault,
    },
    #[serde(alias = "clock")]
    Skew {
        nodes: Vec<NodeId>,
        jump_ms: i64,
        rate_ppm: u32,
    },
    #[serde(alias = "disk")]
    Sicken {
        nodes: Vec<NodeId>,
        #[serde(alias = "disk")]
        illness: DiskFault,
    },
    #[serde(alias = "pressure")]
    Press {
        nodes: Vec<NodeId>,
        pressure: Pressure,
    },
    Damage {
        nodes: Vec<NodeId>,
        damage: FileCorruption,
    },
    Members {
        join: Vec<NodeId>,
        leave: Vec<NodeId>,
    },
    Repair {
        kind: FaultKind,
    },
    #[serde(skip)]
    Connection {},
    #[serde(skip)]
    Request {},
    #[serde(skip)]
    Dns {},
    #[serde(skip)]
    Thread {},
    #[serde(skip)]
    Hold {},
    #[serde(skip)]
    Pod {},
    #[serde(skip)]
    Custom {},
    #[serde(skip)]
    RepairOne {},
}

/// What follows the keys `own` and `named`.
#[derive(Serialize, Deserialize)]
struct Named {
    name: String,
    #[serde(default)]
    nodes: Vec<NodeId>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    repair: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    variant: Option<String>,
    /// `None` for a custom fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    parameters: Option<Map<String, Json>>,
}

impl Serialize for Fault {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        let kind = self.kind();
        if kind.is_basic() {
            return Basic::serialize(self, output);
        }

        let (variant, parameters) = match self {
            Fault::RepairOne { .. } if kind.is_custom() => {
                return Err(serde::ser::Error::custom("a custom fault is repaired on all its nodes at once"));
            }
            Fault::RepairOne { fault } => {
                let (variant, mut parameters) = fault.settings();
                parameters.insert(REPAIR.to_owned(), true.into());
                (variant, parameters)
            }
            fault => fault.settings(),
        };
        let named = Named {
            name: kind.name().to_owned(),
            nodes: self.nodes().to_vec(),
            repair: matches!(self, Fault::Repair { .. }),
            variant,
            parameters: (!kind.is_custom()).then_some(parameters),
        };
        let key = if kind.is_custom() { CUSTOM } else { OF_SERVICE };
        output.serialize_newtype_variant("Fault", 0, key, &named)
    }
}

impl<'de> Deserialize<'de> for Fault {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Fault, D::Error> {
        read(&Json::deserialize(input)?).map_err(serde::de::Error::custom)
    }
}

fn read(written: &Json) -> Result<Fault, Error> {
    let has_one_key = written.as_object().is_some_and(|object| object.len() == 1);
    match (written.get(CUSTOM), written.get(OF_SERVICE)) {
        (Some(custom), _) if has_one_key => {
            let Named { name, nodes, repair, .. } = Named::deserialize(custom)?;
            let fault = Fault::custom(&name, nodes);
            Ok(if repair { fault.repair() } else { fault })
        }
        (_, Some(named)) if has_one_key => of_service(Named::deserialize(named)?),
        _ => Basic::deserialize(written),
    }
}

fn refused(why: String) -> Error {
    serde::de::Error::custom(why)
}

fn of_service(Named { name, nodes, repair, variant, parameters }: Named) -> Result<Fault, Error> {
    let kind = FaultKind::deserialize(Json::from(name))?;
    if repair {
        return Ok(Fault::Repair { kind });
    }
    let mut parameters = parameters.unwrap_or_default();
    let is_repair = parameters.remove(REPAIR).is_some();

    // Each part of the fault takes its own fields from these.
    let mut fields = parameters.clone();
    for flag in FLAGS {
        if let Some(value) = fields.get_mut(flag) {
            *value = (*value == 1).into();
        }
    }
    if let Some(variant) = variant {
        fields.insert("variant".to_owned(), variant.into());
    }
    let fields = &Json::Object(fields);

    let fault = match kind {
        FaultKind::Connection => {
            Fault::Connection { nodes, variant: part(fields)?, connections: part(fields)? }
        }
        FaultKind::Request => Fault::Request {
            nodes,
            variant: part(fields)?,
            connections: part(fields)?,
            requests: part(fields)?,
        },
        FaultKind::Dns => Fault::Dns { nodes, variant: part(fields)? },
        FaultKind::Pod => Fault::Pod { nodes, variant: part(fields)? },
        FaultKind::Thread => Fault::Thread { nodes },
        FaultKind::Hold if parameters.is_empty() => Fault::Hold { nodes, hit: None },
        FaultKind::Hold => Fault::Hold { nodes, hit: Some(StrikeHit::deserialize(fields)?) },
        FaultKind::Partition
        | FaultKind::Kill
        | FaultKind::Crash
        | FaultKind::Pause
        | FaultKind::Packets
        | FaultKind::Clock
        | FaultKind::Disk
        | FaultKind::Pressure
        | FaultKind::Damage
        | FaultKind::Members
        | FaultKind::Custom(_) => {
            return Err(refused(format!("a fault of the kind {kind} has a key of its own, not `named`")));
        }
    };

    // Serde has skipped unknown parameters. Refuse each one that would not be written back as it was read.
    let (_, kept) = fault.settings();
    if let Some((name, value)) = parameters.iter().find(|(name, value)| kept.get(*name) != Some(*value)) {
        return Err(refused(format!("this fault of the kind {kind} cannot have \"{name}\": {value}")));
    }
    Ok(if is_repair { Fault::RepairOne { fault: Box::new(fault) } } else { fault })
}

fn part<'j, T: Deserialize<'j>>(fields: &'j Json) -> Result<T, Error> {
    T::deserialize(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Fault, String> {
        serde_json::from_str(text).map_err(|error| error.to_string())
    }

    #[test]
    fn each_form_is_written_as_it_was_read() {
        for (written, shown) in [
            (r#"{"own":{"name":"compact","nodes":[2]}}"#, "compact n2"),
            (r#"{"own":{"name":"compact","nodes":[],"repair":true}}"#, "repair compact"),
            (r#"{"repair":{"kind":"damage"}}"#, "repair damage"),
            (r#"{"damage":{"nodes":[2],"damage":{"flip_bit":{}}}}"#, "damage n2: a bit flipped"),
            (
                r#"{"named":{"name":"connection","nodes":[],"repair":true,"parameters":{}}}"#,
                "repair connection",
            ),
            (
                r#"{"named":{"name":"connection","nodes":[1],"variant":"half-open","parameters":{"links":[{"from":65535,"to":1}],"port":80}}}"#,
                "connection:half-open n1: links clients→n1, port 80",
            ),
            (
                r#"{"named":{"name":"request","nodes":[1],"variant":"lose","parameters":{"nth":2,"repair":true}}}"#,
                "repair request:lose n1: nth 2",
            ),
            (
                r#"{"named":{"name":"request","nodes":[2,1],"variant":"status","parameters":{"body":"no","code":500,"executed":1,"seed":7,"share":205,"writes":0}}}"#,
                "request:status n2 n1: body no, code 500, executed 1, seed 7, share 20.5 %, writes 0",
            ),
            (
                r#"{"named":{"name":"dns","nodes":[1],"variant":"late","parameters":{"delay":20}}}"#,
                "dns:late n1: delay 20 ms",
            ),
            (r#"{"named":{"name":"pod","nodes":[1],"variant":"evict","parameters":{}}}"#, "pod:evict n1"),
            (r#"{"named":{"name":"thread","nodes":[1],"parameters":{}}}"#, "thread n1"),
            (r#"{"named":{"name":"hold","nodes":[],"parameters":{}}}"#, "hold "),
            (
                r#"{"named":{"name":"hold","nodes":[1],"parameters":{"at":"sync:a","strike":"0ms:kill@sync:a"}}}"#,
                "hold n1: at sync:a",
            ),
        ] {
            let fault = parse(written).unwrap();
            assert_eq!(serde_json::to_string(&fault).unwrap(), written);
            assert_eq!(fault.to_string(), shown);
            assert_eq!(fault.is_repair(), shown.starts_with("repair"), "{shown}");
        }
    }

    #[test]
    fn a_custom_fault_is_no_built_in_fault_of_the_same_name() {
        for name in ["connection", "damage"] {
            let repair = Fault::custom(name, vec![NodeId(1)]).repair();
            assert_eq!(parse(&serde_json::to_string(&repair).unwrap()).unwrap(), repair);
            assert_ne!(Some(repair.kind()), FaultKind::named(name));
        }
    }

    #[test]
    fn nothing_unknown_is_dropped() {
        for (fields, why) in [
            (r#""name":"comet""#, "unknown kind of fault \"comet\""),
            (r#""name":"kill""#, "has a key of its own"),
            (r#""name":"pod","variant":"evikt""#, "unknown variant `evikt`"),
            (r#""name":"connection","variant":"stal""#, "unknown variant `stal`"),
            (r#""name":"request","variant":"loose""#, "unknown variant `loose`"),
            (r#""name":"dns","variant":"fail","parameters":{"delay":1}"#, "cannot have \"delay\": 1"),
            (r#""name":"request","variant":"lose","parameters":{"writes":2}"#, "cannot have \"writes\": 2"),
        ] {
            let error = parse(&format!(r#"{{"named":{{"nodes":[1],{fields}}}}}"#)).unwrap_err();
            assert!(error.contains(why), "{fields}: {error}");
        }
    }
}
