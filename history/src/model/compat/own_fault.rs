//! Faults that a user defines, and those that Tribunal got after version 0.1.
//!
//! [`Fault`] cannot get another variant, for the reason that [`super::own`] gives. So such a fault is packed
//! into the file name of a [`FileCorruption`], after a zero byte, which no file name contains. Its kind is
//! then [`FaultKind::Damage`], and [`Fault::as_own`] returns its name. Files have it as text:
//! `{"own": {"name": …, "nodes": […]}}` if it is the user's, and otherwise the same with the key `named`.
//!
//! Readers of histories must not see this packing. They use [`Fault::as_damage`], [`Kind::of`] and
//! [`Kind::repaired_by`] instead of the patterns `Fault::Damage` and `Fault::Repair` and the method
//! [`Fault::kind`], and a test of the sources enforces that.

use crate::internal::{self, Kind, OpenFault};
use crate::{Fault, FaultKind, FileCorruption, NodeId};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value as Json};
use std::borrow::Borrow;

/// What precedes the name of a fault, and that of a repair.
const INJECT: &str = "\0+";
const REPAIR: &str = "\0-";
/// What follows the name of a fault that is not the user's, before its [`Details`].
const DETAILS: char = '\0';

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

/// What a fault of Tribunal has besides its name and nodes.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Details {
    #[serde(skip_serializing_if = "Option::is_none")]
    variant: Option<String>,
    /// Files have it even if it is empty. That tells these faults from those of the user.
    parameters: Map<String, Json>,
}

/// The parts of a packed file name.
struct Packed<'f> {
    name: &'f str,
    /// The [`Details`] as JSON; `None` for a fault of the user.
    details: Option<&'f str>,
    is_repair: bool,
}

impl<'f> Packed<'f> {
    fn of(damage: &'f FileCorruption) -> Option<Packed<'f>> {
        let FileCorruption::FlipBit { file: Some(file) } = damage else { return None };
        let repaired = file.strip_prefix(REPAIR);
        let text = repaired.or(file.strip_prefix(INJECT))?;

        let (name, details) = match text.split_once(DETAILS) {
            Some((name, details)) => (name, Some(details)),
            None => (text, None),
        };
        Some(Packed { name, details, is_repair: repaired.is_some() })
    }

    fn in_fault(fault: &'f Fault) -> Option<(Packed<'f>, &'f [NodeId])> {
        let Fault::Damage { nodes, damage } = fault else { return None };
        Some((Packed::of(damage)?, nodes))
    }

    fn kind(&self) -> Kind {
        if self.details.is_some() { Kind::built_in(self.name) } else { Kind::Own(self.name.to_owned()) }
    }

    fn details(&self) -> Details {
        self.details.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }
}

fn pack(tag: &str, name: &str, details: Option<&Details>) -> FileCorruption {
    let details = details.map(|details| format!("{DETAILS}{}", serde_json::json!(details)));
    FileCorruption::FlipBit { file: Some(format!("{tag}{name}{}", details.unwrap_or_default())) }
}

impl Fault {
    /// Returns the fault that this repairs, if it leaves the others of its kind.
    #[doc(hidden)]
    pub fn repaired_alone(&self) -> Option<Fault> {
        // Most faults need not be decoded to see that they are no such repair.
        let (packed, _) = Packed::in_fault(self)?;
        if !packed.details?.contains("repair") {
            return None;
        }
        let internal::Fault::Open(open) = self.clone().into() else { return None };
        Some(internal::Fault::Open(open.repaired()?).into())
    }
}

impl From<internal::Fault> for Fault {
    fn from(fault: internal::Fault) -> Fault {
        match fault {
            internal::Fault::Basic(fault) => fault,
            internal::Fault::Open(OpenFault { kind, variant, nodes, parameters }) => {
                let details = if kind.is_own() { None } else { Some(Details { variant, parameters }) };
                Fault::Damage { nodes, damage: pack(INJECT, kind.name(), details.as_ref()) }
            }
            internal::Fault::Repair(Kind::Basic(kind)) => Fault::Repair { kind },
            internal::Fault::Repair(kind) => {
                let details = if kind.is_own() { None } else { Some(Details::default()) };
                Fault::Damage { nodes: Vec::new(), damage: pack(REPAIR, kind.name(), details.as_ref()) }
            }
        }
    }
}

impl From<Fault> for internal::Fault {
    fn from(fault: Fault) -> internal::Fault {
        match (Packed::in_fault(&fault), &fault) {
            (Some((packed, _)), _) if packed.is_repair => internal::Fault::Repair(packed.kind()),
            (Some((packed, nodes)), _) => {
                let Details { variant, parameters } = packed.details();
                let kind = packed.kind();
                let nodes = nodes.to_vec();
                internal::Fault::Open(OpenFault { kind, variant, nodes, parameters })
            }
            (None, Fault::Repair { kind }) => internal::Fault::Repair(Kind::Basic(*kind)),
            (None, _) => internal::Fault::Basic(fault),
        }
    }
}

impl Kind {
    /// Returns the kind of a recorded fault, or the kind that a recorded repair undoes.
    pub fn of(fault: &Fault) -> Kind {
        match Packed::in_fault(fault) {
            Some((packed, _)) => packed.kind(),
            None => Kind::Basic(fault.kind()),
        }
    }

    /// Returns the kind of which a recorded repair undoes all faults; `None` for anything else.
    pub fn repaired_by(fault: &Fault) -> Option<Kind> {
        let is_packed_repair = Packed::in_fault(fault).is_some_and(|(packed, _)| packed.is_repair);
        if is_packed_repair || matches!(fault, Fault::Repair { .. }) { Some(Kind::of(fault)) } else { None }
    }

    /// Returns the kind under which released types and files list this one. All that [`FaultKind`] lacks
    /// share that of damage.
    pub fn listed_as(&self) -> FaultKind {
        self.basic().unwrap_or(FaultKind::Damage)
    }
}

impl FileCorruption {
    /// Returns what carries the name of a fault of the user, in an intent whose nodes are not chosen yet.
    pub fn own(name: &str) -> FileCorruption {
        pack(INJECT, name, None)
    }

    /// Returns the name that [`FileCorruption::own`] was given; `None` for a real corruption.
    pub fn own_name(&self) -> Option<&str> {
        Packed::of(self).filter(|packed| !packed.is_repair).map(|packed| packed.name)
    }
}

impl Fault {
    /// Creates a fault that the user has defined.
    pub fn own(name: &str, nodes: Vec<NodeId>) -> Fault {
        Fault::Damage { nodes, damage: FileCorruption::own(name) }
    }

    /// Creates the repair of a fault that the user has defined.
    pub fn own_repair(name: &str) -> Fault {
        internal::Fault::Repair(Kind::Own(name.to_owned())).into()
    }

    /// Returns what [`Fault::own`] or [`Fault::own_repair`] has created, or a fault of Tribunal that has no
    /// variant of its own, such as `connection`. Returns `None` for other faults.
    pub fn as_own(&self) -> Option<OwnFault<'_>> {
        let (packed, nodes) = Packed::in_fault(self)?;
        Some(OwnFault { name: packed.name, nodes, repair: packed.is_repair })
    }

    /// Returns the nodes and the corruption if this fault really damages files; `None` for all others, also
    /// for those that are packed.
    #[doc(hidden)]
    pub fn as_damage(&self) -> Option<(&[NodeId], &FileCorruption)> {
        let Fault::Damage { nodes, damage } = self else { return None };
        if Packed::of(damage).is_none() { Some((nodes, damage)) } else { None }
    }

    /// Returns the repair of all faults like this one.
    #[must_use]
    pub fn repair(&self) -> Fault {
        internal::Fault::Repair(Kind::of(self)).into()
    }

    /// Returns the word for this fault in `--nemesis`: that of its kind, or the name that the user has given
    /// it.
    pub fn label(&self) -> &str {
        self.as_own().map_or(self.kind().name(), |own| own.name)
    }

    /// Returns the fault that is packed into this one, if there is any.
    pub(crate) fn unpacked(&self) -> Option<internal::Fault> {
        Packed::in_fault(self)?;
        Some(self.clone().into())
    }
}

/// Serialises a fault as files have it, for `#[serde(serialize_with)]`.
///
/// # Errors
/// Those of the serialiser.
pub fn write_fault<S: Serializer>(fault: &impl Borrow<Fault>, output: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Named<'f> {
        #[serde(flatten)]
        common: OwnFault<'f>,
        #[serde(flatten)]
        details: Details,
    }

    let fault = fault.borrow();
    if !output.is_human_readable() {
        return fault.serialize(output);
    }
    let (Some((packed, _)), Some(common)) = (Packed::in_fault(fault), fault.as_own()) else {
        return fault.serialize(output);
    };
    if packed.details.is_some() {
        output.serialize_newtype_variant("Fault", 0, "named", &Named { common, details: packed.details() })
    } else {
        output.serialize_newtype_variant("Fault", 0, "own", &common)
    }
}

/// Reads the fields of [`Fault::Damage`], or a fault that is to be packed into them.
pub(crate) fn read<'de, D: Deserializer<'de>>(input: D) -> Result<(Vec<NodeId>, FileCorruption), D::Error> {
    #[derive(Deserialize)]
    struct Fields {
        nodes: Option<Vec<NodeId>>,
        damage: Option<FileCorruption>,
        name: Option<String>,
        #[serde(default)]
        repair: bool,
        variant: Option<String>,
        parameters: Option<Map<String, Json>>,
    }

    if !input.is_human_readable() {
        return Deserialize::deserialize(input);
    }

    let Fields { nodes, damage, name, repair, variant, parameters } = Fields::deserialize(input)?;
    let is_named = variant.is_some() || parameters.is_some();
    let details =
        if is_named { Some(Details { variant, parameters: parameters.unwrap_or_default() }) } else { None };
    match (nodes, damage, name) {
        (Some(nodes), Some(damage), _) => Ok((nodes, damage)),
        (_, _, Some(name)) if repair => Ok((Vec::new(), pack(REPAIR, &name, details.as_ref()))),
        (Some(nodes), _, Some(name)) => Ok((nodes, pack(INJECT, &name, details.as_ref()))),
        _ => Err(D::Error::custom(
            "`damage` needs the fields `nodes` and `damage`, and `own` and `named` need `nodes` and `name`",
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
        let reset = Fault::from(internal::Fault::Open(OpenFault {
            kind: Kind::built_in("connection"),
            variant: Some("reset".to_owned()),
            nodes: vec![NodeId(1)],
            parameters: Map::from_iter([("times".to_owned(), Json::from(2))]),
        }));
        for (fault, shown, written) in [
            (
                reset.clone(),
                "connection:reset n1: times 2",
                r#"{"named":{"name":"connection","nodes":[1],"variant":"reset","parameters":{"times":2}}}"#,
            ),
            (
                reset.repair(),
                "repair connection",
                r#"{"named":{"name":"connection","nodes":[],"repair":true,"parameters":{}}}"#,
            ),
            (compact.clone(), "compact n2", r#"{"own":{"name":"compact","nodes":[2]}}"#),
            (compact.repair(), "repair compact", r#"{"own":{"name":"compact","nodes":[],"repair":true}}"#),
            (damage.repair(), "repair damage", r#"{"repair":{"kind":"damage"}}"#),
            (damage, "damage n2: a bit flipped", r#"{"damage":{"nodes":[2],"damage":{"flip_bit":{}}}}"#),
        ] {
            assert_eq!((&*fault.to_string(), fault.is_repair()), (shown, shown.starts_with("repair")));
            assert_eq!(fault.as_damage().is_some(), shown.starts_with("damage"), "{shown}");

            let unpacked = internal::Fault::from(fault.clone());
            assert_eq!((unpacked.kind(), unpacked.to_string()), (Kind::of(&fault), shown.to_owned()));
            assert_eq!(Fault::from(unpacked), fault);

            let entry = TimedEvent { time: Time(1), event: Event::Inject(Box::new(fault)) };
            let line = serde_json::to_string(&entry).unwrap();
            assert!(line.contains(written), "{line}");
            assert_eq!(jsonl::entry(line.as_bytes()).unwrap(), entry);
        }
    }

    #[test]
    fn a_fault_of_the_user_is_no_fault_of_tribunal_with_the_same_name() {
        for name in ["connection", "damage"] {
            let own = Kind::Own(name.to_owned());
            let built_in = Kind::built_in(name);
            assert_eq!(Kind::of(&Fault::own(name, vec![NodeId(1)])), own);
            assert_eq!(Kind::repaired_by(&Fault::own_repair(name)), Some(own));
            assert_eq!(Kind::repaired_by(&internal::Fault::Repair(built_in.clone()).into()), Some(built_in));
        }
    }
}
