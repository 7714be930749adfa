//! Cuts a stream into messages whose header has their length, and into lines.

use super::{FULL_SEGMENT, Switch};
use std::hash::{DefaultHasher, Hasher};

/// How a protocol delimits its messages.
#[derive(Debug, Clone, Copy)]
pub(super) struct Framing {
    /// The length of the header.
    pub header: usize,
    /// Returns the length of what follows a header; `None` if it is no header.
    pub length: fn(&[u8]) -> Option<usize>,
}

/// A message, or the part of it that has arrived.
#[derive(Debug, Default, Clone)]
pub(super) struct Frame {
    pub header: Vec<u8>,
    /// The beginning of what follows the header.
    pub body: Vec<u8>,
    /// The length of all that follows the header.
    pub length: usize,
    /// How many bytes of the body have not arrived yet.
    missing: usize,
    hasher: DefaultHasher,
}

impl Framing {
    /// Returns whether a segment consists of messages. The last one of a full segment may go on in the next.
    pub fn fits(self, segment: &[u8]) -> bool {
        let mut rest = segment;
        while let Some((header, later)) = rest.split_at_checked(self.header) {
            let Some(length) = (self.length)(header) else { return false };
            let Some(later) = later.get(length..) else { break };
            rest = later;
        }
        rest.is_empty() || segment.len() >= FULL_SEGMENT
    }
}

impl Frame {
    /// Takes bytes from `data`, and returns the message if they complete it. It keeps `kept` bytes of the
    /// body.
    pub fn read(&mut self, data: &mut &[u8], framing: Framing, kept: usize) -> Result<Option<Frame>, Switch> {
        if self.header.len() < framing.header {
            self.header.extend_from_slice(take(data, framing.header - self.header.len()));
            if self.header.len() < framing.header {
                return Ok(None);
            }
            self.length = (framing.length)(&self.header).ok_or(Switch::Lost)?;
            self.missing = self.length;
        }

        let part = take(data, self.missing);
        self.missing -= part.len();
        self.hasher.write(part);
        let room = kept.saturating_sub(self.body.len());
        self.body.extend_from_slice(&part[..part.len().min(room)]);
        if self.missing > 0 {
            return Ok(None);
        }
        Ok(Some(std::mem::take(self)))
    }

    /// Returns a digest of the whole body.
    pub fn digest(&self) -> u64 {
        self.hasher.finish()
    }
}

/// Removes `count` bytes from the front of `data` and returns them, or all bytes if there are fewer.
pub(super) fn take<'d>(data: &mut &'d [u8], count: usize) -> &'d [u8] {
    data.split_off(..count.min(data.len())).unwrap_or_default()
}

/// Removes a text with one byte for its length from the front of `data`.
pub(super) fn take_short<'d>(data: &mut &'d [u8]) -> Option<&'d [u8]> {
    let length = *data.split_off_first()?;
    data.split_off(..usize::from(length))
}

/// The part of a line that has arrived.
#[derive(Debug, Default, Clone)]
pub(super) struct Line(Vec<u8>);

impl Line {
    const LONGEST: usize = 64 << 10;

    /// Takes bytes from `data`, and returns the line without its end if they complete it.
    pub fn read(&mut self, data: &mut &[u8]) -> Result<Option<String>, Switch> {
        let end = data.iter().position(|byte| *byte == b'\n');
        self.0.extend_from_slice(take(data, end.map_or(usize::MAX, |end| end + 1)));
        if self.0.len() > Line::LONGEST {
            return Err(Switch::Lost);
        }
        if end.is_none() {
            return Ok(None);
        }
        let line = std::mem::take(&mut self.0);
        Ok(Some(String::from_utf8_lossy(line.trim_ascii_end()).into_owned()))
    }
}
