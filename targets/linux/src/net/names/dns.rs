//! Reads the question of a DNS message, and writes responses to it (RFC 1035, section 4.1).

use super::NameFault;
use std::net::Ipv4Addr;

/// The length of the header: an id, flags, and four counts of two bytes each.
const HEADER: usize = 12;
/// The type and the class of a question for IPv4 addresses.
const ADDRESS: [u8; 4] = [0, 1, 0, 1];
/// The longest label. Greater lengths are pointers, which a first question cannot have.
const LONGEST_LABEL: usize = 63;

const NO_ERROR: u8 = 0;
const SERVER_FAILURE: u8 = 2;
const NAME_ERROR: u8 = 3;

fn readable(byte: &u8) -> char {
    if byte.is_ascii_graphic() { char::from(*byte) } else { '?' }
}

/// The first question of a query, or of the response to one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query<'m> {
    /// The name in question. Characters that no host name has are replaced.
    pub name: String,
    /// The header and the question.
    bytes: &'m [u8],
}

impl<'m> Query<'m> {
    /// Returns `None` if the message has no whole question.
    pub fn parse(message: &'m [u8]) -> Option<Query<'m>> {
        let questions = message.get(4..6)?;
        if questions == [0, 0] {
            return None;
        }

        // A name is a sequence of labels, each after a byte with its length. A length of zero ends it.
        let mut labels = Vec::new();
        let mut at = HEADER;
        while let length @ 1..=LONGEST_LABEL = usize::from(*message.get(at)?) {
            labels.push(message.get(at + 1..=at + length)?.iter().map(readable).collect::<String>());
            at += 1 + length;
        }

        if message[at] != 0 {
            return None;
        }
        let bytes = message.get(..=at + ADDRESS.len())?;
        Some(Query { name: labels.join("."), bytes })
    }

    /// Returns the response under a fault. `addresses` are those that the name has.
    pub fn response(&self, fault: NameFault, addresses: &[Ipv4Addr]) -> Vec<u8> {
        let code = match fault {
            NameFault::Fail => SERVER_FAILURE,
            NameFault::Delay(_) if !addresses.is_empty() => NO_ERROR,
            NameFault::Delay(_) | NameFault::Unknown => NAME_ERROR,
        };
        let answers = if code == NO_ERROR && self.bytes.ends_with(&ADDRESS) { addresses } else { &[] };

        // The flags are QR (a response), RD as in the query, RA (recursion available) and the response code.
        // The last two bytes are the number of questions.
        let flags = [0x80 | self.bytes[2] & 1, 0x80 | code, 0, 1];
        let counts = [(answers.len() as u16).to_be_bytes(), [0, 0], [0, 0]].concat();
        let mut response = [&self.bytes[..2], &flags, &counts, &self.bytes[HEADER..]].concat();

        for address in answers {
            // A record has a pointer to the name in the question (0xc0 and its offset), the type and class, a
            // TTL of zero, the data length 4, and the address.
            response.extend(
                [&[0xc0, HEADER as u8][..], &ADDRESS, &[0, 0, 0, 0, 0, 4], &address.octets()].concat(),
            );
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;
    use std::time::Duration;

    const QUERY: &[u8] =
        b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x01\x02db\x03lan\x00\x00\x01\x00\x01options";

    #[test]
    fn a_response_repeats_the_question_and_has_the_code_of_its_fault() {
        let query = Query::parse(QUERY).unwrap();
        let known = [Ipv4Addr::new(10, 0, 0, 7)];
        assert_eq!(query.name, "db.lan");
        assert_eq!(
            query.response(NameFault::Fail, &known),
            [b"\x12\x34\x81\x82\0\x01\0\0\0\0\0\0", &QUERY[12..24]].concat()
        );
        assert_eq!(query.response(NameFault::Unknown, &known)[3], 0x83);

        let late = query.response(NameFault::Delay(Duration::ZERO), &known);
        assert!(late[3] == 0x80 && late[7] == 1 && late.ends_with(&[0, 4, 10, 0, 0, 7]));
    }

    #[test]
    fn a_damaged_message_is_refused_or_gets_a_response_with_its_question() {
        assert!((0..24).all(|length| Query::parse(&QUERY[..length]).is_none()));

        let mut rng = Rng::new(1);
        for _ in 0..2_000 {
            let mut message = QUERY.to_vec();
            message[rng.below(QUERY.len() as u64) as usize] = rng.bits() as u8;
            if let Some(query) = Query::parse(&message) {
                assert_eq!(Query::parse(&query.response(NameFault::Fail, &[])).unwrap().name, query.name);
            }
        }
    }
}
