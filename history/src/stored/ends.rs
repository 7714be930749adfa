//! The ends of links as files have them: the number of a node, or a number that stands for the clients.

use crate::{End, NodeId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const CLIENTS: u16 = u16::MAX;

impl Serialize for End {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        output.serialize_u16(self.node().map_or(CLIENTS, |node| node.0))
    }
}

impl<'de> Deserialize<'de> for End {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<End, D::Error> {
        Ok(match u16::deserialize(input)? {
            CLIENTS => End::Clients,
            number => End::Node(NodeId(number)),
        })
    }
}
