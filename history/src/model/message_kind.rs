//! The kinds of messages of a protocol.
//!
//! A kind is a short name in an array of fixed size, padded with zero bytes, so that it is `Copy`. The kind
//! of a message comes from its `Debug` output: `RequestVote { term: 3 }` has the kind `request-vote`.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use std::fmt::{self, Debug, Write};
use std::str::FromStr;

/// The kind of a message between nodes, as its protocol names it, such as `append` or `request-vote`. Link
/// faults can be limited to one kind ([`LinkFault::only`](crate::LinkFault::only)), but only in the
/// simulator: elsewhere a message is only bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageKind([u8; MessageKind::LONGEST]);

impl MessageKind {
    /// The maximum length of the name of a kind, in bytes.
    pub const LONGEST: usize = 24;

    /// Returns the kind of a message: the name of its enum variant, in lower case with hyphens, truncated to
    /// [`MessageKind::LONGEST`].
    pub fn of(message: &impl Debug) -> MessageKind {
        let mut name = Name { letters: [0; Self::LONGEST], length: 0 };
        // Writing stops with an error at the end of the name; that is expected.
        let _ended = write!(name, "{message:?}");
        MessageKind(name.letters)
    }
}

/// Names that version 0.1 had for messages, as saved plans contain them, with the current ones.
const RENAMED: [(&str, &str); 5] = [
    ("canvass", "pre-vote"),
    ("support", "pre-vote-reply"),
    ("farewell", "stopping"),
    ("forgot", "also-recovering"),
    ("born", "started"),
];

/// A writer that keeps the first word, in lower case with hyphens.
struct Name {
    letters: [u8; MessageKind::LONGEST],
    length: usize,
}

impl Name {
    fn push(&mut self, letter: u8) -> fmt::Result {
        *self.letters.get_mut(self.length).ok_or(fmt::Error)? = letter;
        self.length += 1;
        Ok(())
    }
}

impl Write for Name {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for letter in text.bytes() {
            if !letter.is_ascii_alphanumeric() {
                return Err(fmt::Error);
            }
            if letter.is_ascii_uppercase() && self.length > 0 {
                self.push(b'-')?;
            }
            self.push(letter.to_ascii_lowercase())?;
        }
        Ok(())
    }
}

impl FromStr for MessageKind {
    type Err = String;

    fn from_str(text: &str) -> Result<MessageKind, String> {
        let has_valid_letters = text
            .bytes()
            .all(|letter| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == b'-');
        if text.is_empty() || text.len() > Self::LONGEST || !has_valid_letters {
            return Err(format!(
                "{text:?} is not a kind of message: use up to {} lower-case letters, digits and hyphens, such as \"append\"",
                Self::LONGEST
            ));
        }
        let text = RENAMED.iter().find(|(old, _)| *old == text).map_or(text, |(_, new)| new);
        let mut letters = [0; Self::LONGEST];
        letters[..text.len()].copy_from_slice(text.as_bytes());
        Ok(MessageKind(letters))
    }
}

impl fmt::Display for MessageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for letter in self.0.iter().take_while(|letter| **letter != 0) {
            f.write_char(char::from(*letter))?;
        }
        Ok(())
    }
}

impl Debug for MessageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl Serialize for MessageKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for MessageKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<MessageKind, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    #[expect(dead_code, reason = "only the variant's name is read")]
    enum Message {
        RequestVote { term: u64 },
        Ack(u64),
        Stop,
        AMuchLongerNameThanAnybodyNeeds,
    }

    #[test]
    fn a_kind_is_the_name_of_the_variant() {
        for (message, kind) in [
            (Message::RequestVote { term: 3 }, "request-vote"),
            (Message::Ack(1), "ack"),
            (Message::Stop, "stop"),
            (Message::AMuchLongerNameThanAnybodyNeeds, "a-much-longer-name-than-"),
        ] {
            assert_eq!(MessageKind::of(&message).to_string(), kind);
            assert_eq!(kind.parse(), Ok(MessageKind::of(&message)));
            let json = serde_json::to_string(&MessageKind::of(&message)).unwrap();
            assert_eq!(json, format!("{kind:?}"));
            assert_eq!(serde_json::from_str::<MessageKind>(&json).unwrap(), MessageKind::of(&message));
        }
    }

    #[test]
    fn names_of_version_0_1_mean_the_same() {
        for (old, new) in RENAMED {
            assert_eq!(old.parse::<MessageKind>().unwrap().to_string(), new);
        }
    }

    #[test]
    fn invalid_kinds_are_rejected() {
        for text in ["", "Append", "append entries", "a-name-that-is-much-too-long"] {
            assert!(text.parse::<MessageKind>().unwrap_err().contains("lower-case letters"), "{text}");
        }
    }
}
