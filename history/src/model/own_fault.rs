//! Faults that a user defines, by their names.
//!
//! [`Fault`] cannot get another variant, for the reason that [`super::own`] gives. So the name is packed into the file name of a
//! [`FileCorruption`], after a zero byte, which no file name contains. The kind of such a fault is
//! [`FaultKind::Damage`](crate::FaultKind::Damage): it is never chosen for the user, and is not planned during a kill or a pause. Files
//! have it as text: `{"own": {"name": …, "nodes": […]}}`.

use crate::{Fault, FileCorruption, NodeId};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Borrow;

const INJECT: &str = "\0+";
const REPAIR: &str = "\0-";

/// A fault that a user has defined, or its repair, as [`Fault::as_own`] returns it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OwnFault<'f> {
    /// Its name in the definition, such as `compact`.
    pub name: &'f str,
    /// The affected nodes; none for a repair, which applies to all that were affected.
    pub nodes: &'f [NodeId],
    /// Whether this is the repair.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub repair: bool,
}

impl FileCorruption {
    /// Returns what carries the name of a fault of the user, in an intent whose nodes are not chosen yet.
    pub fn own(name: &str) -> FileCorruption {
        FileCorruption::FlipBit { file: Some(format!("{INJECT}{name}")) }
    }

    /// Returns the name that [`FileCorruption::own`] was given; `None` for a real corruption.
    pub fn own_name(&self) -> Option<&str> {
        self.after(INJECT)
    }

    fn after(&self, tag: &str) -> Option<&str> {
        if let FileCorruption::FlipBit { file: Some(file) } = self { file.strip_prefix(tag) } else { None }
    }
}

impl Fault {
    /// Creates a fault that the user has defined.
    pub fn own(name: &str, nodes: Vec<NodeId>) -> Fault {
        Fault::Damage { nodes, damage: FileCorruption::own(name) }
    }

    /// Creates the repair of a fault that the user has defined.
    pub fn own_repair(name: &str) -> Fault {
        Fault::Damage { nodes: Vec::new(), damage: packed_repair(name) }
    }

    /// Returns what [`Fault::own`] or [`Fault::own_repair`] has created; `None` for other faults.
    pub fn as_own(&self) -> Option<OwnFault<'_>> {
        let Fault::Damage { nodes, damage } = self else { return None };
        let repaired = damage.after(REPAIR);
        Some(OwnFault { name: repaired.or(damage.own_name())?, nodes, repair: repaired.is_some() })
    }

    /// Returns the repair of all faults like this one.
    #[must_use]
    pub fn repair(&self) -> Fault {
        self.as_own().map_or(Fault::Repair { kind: self.kind() }, |own| Fault::own_repair(own.name))
    }

    /// Returns the word for this fault in `--nemesis`: that of its kind, or the name that the user has given it.
    pub fn label(&self) -> &str {
        self.as_own().map_or(self.kind().name(), |own| own.name)
    }
}

fn packed_repair(name: &str) -> FileCorruption {
    FileCorruption::FlipBit { file: Some(format!("{REPAIR}{name}")) }
}

/// Serialises a fault as files have it, for `#[serde(serialize_with)]`.
///
/// # Errors
/// Those of the serialiser.
pub fn write_fault<S: Serializer>(fault: &impl Borrow<Fault>, output: S) -> Result<S::Ok, S::Error> {
    match fault.borrow().as_own().filter(|_| output.is_human_readable()) {
        Some(own) => output.serialize_newtype_variant("Fault", 0, "own", &own),
        None => fault.borrow().serialize(output),
    }
}

/// Reads the fields of [`Fault::Damage`], or a fault of the user.
pub(super) fn read<'de, D: Deserializer<'de>>(input: D) -> Result<(Vec<NodeId>, FileCorruption), D::Error> {
    #[derive(Deserialize)]
    struct Fields {
        nodes: Option<Vec<NodeId>>,
        damage: Option<FileCorruption>,
        name: Option<String>,
        #[serde(default)]
        repair: bool,
    }
    if !input.is_human_readable() {
        return Deserialize::deserialize(input);
    }
    match Fields::deserialize(input)? {
        Fields { nodes: Some(nodes), damage: Some(damage), .. } => Ok((nodes, damage)),
        Fields { name: Some(name), repair: true, .. } => Ok((Vec::new(), packed_repair(&name))),
        Fields { nodes: Some(nodes), name: Some(name), .. } => Ok((nodes, FileCorruption::own(&name))),
        _ => Err(D::Error::custom(
            "`damage` needs the fields `nodes` and `damage`, and `own` `nodes` and `name`",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, Time, TimedEvent, jsonl};

    #[test]
    fn files_and_explanations_have_the_name() {
        let compact = Fault::own("compact", vec![NodeId(2)]);
        let damage = Fault::Damage { nodes: vec![NodeId(2)], damage: FileCorruption::FlipBit { file: None } };
        for (fault, shown, written) in [
            (compact.clone(), "compact n2", r#"{"own":{"name":"compact","nodes":[2]}}"#),
            (compact.repair(), "repair compact", r#"{"own":{"name":"compact","nodes":[],"repair":true}}"#),
            (damage.repair(), "repair damage", r#"{"repair":{"kind":"damage"}}"#),
            (damage, "damage n2: a bit flipped", r#"{"damage":{"nodes":[2],"damage":{"flip_bit":{}}}}"#),
        ] {
            assert_eq!((&*fault.to_string(), fault.is_repair()), (shown, shown.starts_with("repair")));
            let entry = TimedEvent { time: Time(1), event: Event::Inject(Box::new(fault)) };
            let line = serde_json::to_string(&entry).unwrap();
            assert!(line.contains(written), "{line}");
            assert_eq!(jsonl::entry(line.as_bytes()).unwrap(), entry);
        }
    }
}
