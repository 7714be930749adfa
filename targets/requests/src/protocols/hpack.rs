//! Reads the headers of HTTP/2 (RFC 7541), also from the middle of a connection.
//!
//! HPACK replaces headers by indices into a fixed static table, and into a dynamic table of recently sent
//! headers. Dynamic indices count from the newest entry. So an entry that this reader has seen can be found
//! without knowing the older entries, and without tracking evictions. An older entry gets the name `UNSEEN`.

use httlib_huffman::{DecoderSpeed, decode};
use std::collections::VecDeque;

/// A table of 64 KiB has no more entries.
const MAX_ENTRIES: usize = 2_048;
const LONGEST_TEXT: usize = 1_024;
/// The index of the newest dynamic entry. The static table has the indices 1 to 61.
const FIRST_DYNAMIC: usize = 62;

/// The name of an entry from before the first block that was read.
pub const UNSEEN: &str = "?";

/// A name and its value. Those of the static table that are never needed are empty.
pub type Header = (String, String);

/// The table of one direction.
#[derive(Debug, Default, Clone)]
pub struct Table(VecDeque<Header>);

impl Table {
    /// Returns the headers of a block; `None` if it is damaged.
    pub fn read(&mut self, mut block: &[u8]) -> Option<Vec<Header>> {
        let mut headers = Vec::new();
        while let Some(first) = block.first() {
            match first {
                // The high bits select the representation (section 6). This one is an index into the tables.
                0x80.. => headers.push(self.entry(take_number(&mut block, 7)?)),
                // A literal header that is added to the dynamic table.
                0x40.. => {
                    let header = self.literal(&mut block, 6)?;
                    self.0.push_front(header.clone());
                    self.0.truncate(MAX_ENTRIES);
                    headers.push(header);
                }
                // The table gets another size.
                0x20.. => {
                    take_number(&mut block, 5)?;
                }
                // A literal header that is not added to the table.
                _ => headers.push(self.literal(&mut block, 4)?),
            }
        }
        Some(headers)
    }

    /// Reads a literal header. Its name is an index with a prefix of `bits` bits, or a string if that is 0.
    fn literal(&self, block: &mut &[u8], bits: u8) -> Option<Header> {
        let index = take_number(block, bits)?;
        let name = if index == 0 { take_text(block)? } else { self.entry(index).0 };
        Some((name, take_text(block)?))
    }

    /// Returns the header with this index. The static entries are from appendix A of the RFC.
    fn entry(&self, index: usize) -> Header {
        let (name, value) = match index {
            2 | 3 => (":method", ["GET", "POST"][index - 2]),
            4 | 5 => (":path", ["/", "/index.html"][index - 4]),
            8..=14 => (":status", ["200", "204", "206", "304", "400", "404", "500"][index - 8]),
            31 => ("content-type", ""),
            FIRST_DYNAMIC.. => match self.0.get(index - FIRST_DYNAMIC) {
                Some(header) => return header.clone(),
                None => (UNSEEN, ""),
            },
            _ => ("", ""),
        };
        (name.to_owned(), value.to_owned())
    }
}

/// Removes an integer from the front of `block`. It begins in the low `bits` bits of a byte (section 5.1).
fn take_number(block: &mut &[u8], bits: u8) -> Option<usize> {
    let full = (1 << bits) - 1;
    let mut number = usize::from(*block.split_off_first()?) & full;
    if number < full {
        return Some(number);
    }
    // Up to four further bytes have seven bits each. The last one lacks the highest bit.
    for shift in [0, 7, 14, 21] {
        let byte = *block.split_off_first()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Removes a string from the front of `block`. Its first bit says whether it is Huffman-coded (section 5.2).
fn take_text(block: &mut &[u8]) -> Option<String> {
    let is_huffman = *block.first()? >= 0x80;
    let length = take_number(block, 7)?;
    let bytes = block.split_off(..length)?;
    let mut unpacked = Vec::new();
    let bytes = if is_huffman {
        decode(bytes, &mut unpacked, DecoderSpeed::FourBits).ok()?;
        &unpacked[..]
    } else {
        bytes
    };
    Some(String::from_utf8_lossy(&bytes[..bytes.len().min(LONGEST_TEXT)]).into_owned())
}
