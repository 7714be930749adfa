//! Messages, and the names of their senders and receivers.

use crate::services::SERVICES;
use history::wording::shortened;
use history::{MessageKind, NodeId};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use std::rc::Rc;

/// The number of characters of a line that an error quotes.
const QUOTED: usize = 200;

/// The sender or receiver of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    Node(NodeId),
    Client(u32),
    /// One of [`SERVICES`].
    Service(&'static str),
}

#[derive(Debug, Clone)]
pub struct Message {
    pub from: Address,
    pub to: Address,
    /// The `src` that its receiver sees. A node that forwards a request may keep the client's name there.
    pub source: Rc<str>,
    /// The JSON of the body, as its sender wrote it.
    pub body: Rc<str>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'l> {
    src: String,
    dest: String,
    #[serde(borrow)]
    body: &'l RawValue,
    #[serde(default, rename = "id")]
    _id: serde::de::IgnoredAny,
}

/// A rule of the protocol that a node has broken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Breach {
    /// The name of the anomaly.
    pub name: &'static str,
    /// What is wrong with the line.
    pub why: String,
    /// The rule, in words that follow "the rule that".
    pub rule: String,
}

impl Breach {
    /// A line that is JSON, but no message.
    fn malformed_message(why: String) -> Breach {
        let rule = "a message is an object with `src`, `dest` and the object `body`, and no other member";
        Breach { name: "malformed message", why, rule: rule.to_owned() }
    }

    /// A line that could not be parsed as a message, with this error.
    fn unparsed(line: &[u8], error: &serde_json::Error) -> Breach {
        if serde_json::from_slice::<serde::de::IgnoredAny>(line).is_ok() {
            return Breach::malformed_message(error.to_string().replace(" at line 1 column", " at column"));
        }
        Breach {
            name: "output that is no JSON",
            why: "it is no JSON".to_owned(),
            rule: "each line of standard output is one message, and logs go to standard error".to_owned(),
        }
    }

    fn unknown_address(name: &str, nodes: &[String]) -> Breach {
        let rule = format!(
            "`src` and `dest` name a client, a node ({}) or a service ({})",
            nodes.join(", "),
            SERVICES.join(", ")
        );
        Breach { name: "unknown address", why: format!("there is no {name:?}"), rule }
    }
}

/// Returns the beginning of a line, for an error.
pub fn quote(line: &str) -> String {
    shortened(line.trim_end(), QUOTED)
}

impl Address {
    fn parse(name: &str, nodes: &[String]) -> Option<Address> {
        if let Some(index) = nodes.iter().position(|node| node == name) {
            return Some(Address::Node(NodeId(index as u16 + 1)));
        }
        if let Some(service) = SERVICES.into_iter().find(|service| *service == name) {
            return Some(Address::Service(service));
        }
        let client = name.strip_prefix('c')?.parse().ok()?;
        Some(Address::Client(client))
    }

    pub fn name(self, nodes: &[String]) -> String {
        match self {
            Address::Node(node) => nodes[usize::from(node.0 - 1)].clone(),
            Address::Client(number) => format!("c{number}"),
            Address::Service(name) => name.to_owned(),
        }
    }
}

impl Message {
    /// Creates a message of a client or a service.
    pub fn new(from: Address, to: Address, body: &Value) -> Message {
        Message { from, to, source: from.name(&[]).into(), body: body.to_string().into() }
    }

    /// Reads a line that a node has written. `nodes` are the names of all nodes.
    pub fn parse(line: &[u8], from: NodeId, nodes: &[String]) -> Result<Message, Breach> {
        let Envelope { src, dest, body, .. } =
            serde_json::from_slice(line).map_err(|error| Breach::unparsed(line, &error))?;
        if !body.get().starts_with('{') || !line.trim_ascii_start().starts_with(b"{") {
            return Err(Breach::malformed_message("it or its body is no object".to_owned()));
        }
        if Address::parse(&src, nodes).is_none() {
            return Err(Breach::unknown_address(&src, nodes));
        }
        let to = Address::parse(&dest, nodes).ok_or_else(|| Breach::unknown_address(&dest, nodes))?;
        Ok(Message { from: Address::Node(from), to, source: src.into(), body: body.get().into() })
    }

    /// Returns where a reply to this message goes.
    pub fn reply_address(&self, nodes: &[String]) -> Address {
        Address::parse(&self.source, nodes).unwrap_or(self.from)
    }

    /// Returns the line that its receiver reads.
    pub fn line(&self, id: u64, nodes: &[String]) -> String {
        format!(
            "{{\"id\":{id},\"src\":\"{}\",\"dest\":\"{}\",\"body\":{}}}\n",
            self.source,
            self.to.name(nodes),
            self.body
        )
    }

    /// Returns the `type` of its body in lower case with hyphens: `request-vote` for `request_vote` and
    /// `RequestVote`.
    pub fn kind(&self) -> MessageKind {
        #[derive(Deserialize)]
        struct Typed {
            r#type: String,
        }
        let written = serde_json::from_str(&self.body).map(|Typed { r#type }| r#type).unwrap_or_default();
        let mut name = String::new();
        let mut follows_lowercase = false;
        for letter in written.chars() {
            if letter.is_ascii_uppercase() && follows_lowercase {
                name.push('-');
            }
            name.push(if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { '-' });
            follows_lowercase = letter.is_ascii_lowercase();
        }
        name.truncate(MessageKind::LONGEST);
        name.parse().unwrap_or_else(|_| MessageKind::of(&format_args!("untyped")))
    }
}

/// Parses a line as output of the node `n1`, for fuzzing. Returns the kind of the message and the line that
/// its receiver reads, or `None` if the line is not a message.
pub fn relay(line: &[u8]) -> Option<(MessageKind, String)> {
    let nodes = ["n1", "n0"].map(str::to_owned);
    Message::parse(line, NodeId(1), &nodes).ok().map(|message| (message.kind(), message.line(0, &nodes)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    const LINE: &str =
        r#"{"src":"n1", "dest":"n0", "body":{"type":"RequestVote","term":12345678901234567890123}}"#;

    fn names() -> [String; 3] {
        ["n1", "n2", "n0"].map(str::to_owned)
    }

    fn parse(line: &[u8]) -> Result<Message, Breach> {
        Message::parse(line, NodeId(1), &names())
    }

    #[test]
    fn a_body_is_passed_on_as_it_was_written() {
        let message = parse(format!("{LINE}\r").as_bytes()).unwrap();
        assert_eq!(
            (message.to, message.kind().to_string()),
            (Address::Node(NodeId(3)), "request-vote".to_owned())
        );
        let expected =
            r#"{"id":7,"src":"n1","dest":"n0","body":{"type":"RequestVote","term":12345678901234567890123}}"#;
        assert_eq!(message.line(7, &names()), format!("{expected}\n"));
    }

    #[test]
    fn each_mistake_has_its_rule() {
        for (line, name) in [
            ("starting up", "output that is no JSON"),
            (&format!("{LINE}{LINE}"), "output that is no JSON"),
            (r#"["n1","n0",{}]"#, "malformed message"),
            (&LINE.replace("\"src\"", "\"type\":1,\"src\""), "malformed message"),
            (r#"{"src":"n1","dest":"n0","body":5}"#, "malformed message"),
            (&LINE.replace("n0", "n3"), "unknown address"),
            (&LINE.replace("n1", ""), "unknown address"),
        ] {
            assert_eq!(parse(line.as_bytes()).unwrap_err().name, name, "{line}");
        }
    }

    #[test]
    fn whatever_is_accepted_is_delivered_as_json() {
        let mut rng = Rng::new(1);
        for _ in 0..20_000 {
            let mut line = LINE.as_bytes().to_vec();
            let at = rng.below(line.len() as u64) as usize;
            line.splice(at..at + rng.below(2) as usize, (0..rng.below(3)).map(|_| rng.bits() as u8));
            if let Ok(message) = parse(&line) {
                assert!(!message.kind().to_string().is_empty());
                serde_json::from_str::<serde::de::IgnoredAny>(&message.line(0, &names())).unwrap();
            }
        }
    }
}
