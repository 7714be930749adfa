//! The format of netlink messages: headers, fixed parts, attributes. No system calls here.
//!
//! A message has a header, a fixed struct that depends on its type, and then attributes. An attribute has a
//! length (2 bytes, which counts these 4 bytes too), a type (2 bytes) and a value, which may be a list of
//! further attributes. Messages and attributes are aligned to 4 bytes. See netlink(7).

use std::net::IpAddr;

/// The flags of a request that the kernel acknowledges.
pub const ACKNOWLEDGE: u16 = (libc::NLM_F_REQUEST | libc::NLM_F_ACK) as u16;
/// The flags of such a request that creates an object.
pub const CREATE: u16 = ACKNOWLEDGE | libc::NLM_F_CREATE as u16;
/// Like [`CREATE`], but the request fails if the object exists.
pub const CREATE_NEW: u16 = CREATE | libc::NLM_F_EXCL as u16;
/// The flags of a request for a list.
pub const DUMP: u16 = (libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16;

/// The length in bytes of the header of a netlink message (`struct nlmsghdr`): length, type, flags, sequence
/// number and port.
pub const HEADER: usize = 16;
/// The flag of an attribute that contains attributes (`NLA_F_NESTED`).
const NESTED: u16 = 0x8000;

/// A netlink request to the kernel, to which attributes can be added until it is sent.
#[derive(Debug, Clone)]
pub struct Message {
    bytes: Vec<u8>,
    /// What it requests, in words for error messages.
    pub operation: String,
}

impl Message {
    /// Returns a request of the type `kind` with these flags (`NLM_F_…`) and the fixed part that the type
    /// requires, but without attributes. `operation` describes it in error messages.
    pub fn new(kind: u16, flags: u16, fixed: &[u8], operation: impl Into<String>) -> Message {
        let mut bytes = vec![0; HEADER];
        bytes[4..6].copy_from_slice(&kind.to_ne_bytes());
        bytes[6..8].copy_from_slice(&flags.to_ne_bytes());
        bytes.extend_from_slice(fixed);
        Message { bytes, operation: operation.into() }
    }

    /// Adds an attribute: its type, and its value as bytes.
    pub fn put(&mut self, attribute: u16, value: &[u8]) -> &mut Message {
        self.align();
        self.bytes.extend_from_slice(&length(4 + value.len()).to_ne_bytes());
        self.bytes.extend_from_slice(&attribute.to_ne_bytes());
        self.bytes.extend_from_slice(value);
        self
    }

    /// Adds an attribute of this type whose value is a string. It is terminated by a zero.
    pub fn text(&mut self, attribute: u16, text: &str) -> &mut Message {
        self.put(attribute, &[text.as_bytes(), &[0]].concat())
    }

    /// Adds an attribute of this type whose value is a number, in the byte order of this machine, as
    /// rtnetlink expects it.
    pub fn native(&mut self, attribute: u16, number: u32) -> &mut Message {
        self.put(attribute, &number.to_ne_bytes())
    }

    /// Adds an attribute of this type whose value is a number, in big-endian byte order, as nfnetlink expects
    /// it.
    pub fn big_endian(&mut self, attribute: u16, number: u32) -> &mut Message {
        self.put(attribute, &number.to_be_bytes())
    }

    /// Adds an attribute of this type that contains other attributes: those that `inside` adds.
    pub fn nest(&mut self, attribute: u16, inside: impl FnOnce(&mut Message)) -> &mut Message {
        self.align();
        let begin = self.bytes.len();
        self.bytes.extend_from_slice(&[0, 0]);
        self.bytes.extend_from_slice(&(attribute | NESTED).to_ne_bytes());
        inside(self);
        let length = length(self.bytes.len() - begin);
        self.bytes[begin..begin + 2].copy_from_slice(&length.to_ne_bytes());
        self
    }

    /// Adds these bytes as they are. They are the fixed part with which some nested attributes begin, or
    /// attributes that are encoded already.
    pub fn fixed(&mut self, bytes: &[u8]) -> &mut Message {
        self.bytes.extend_from_slice(bytes);
        self
    }

    /// Returns the fixed part and the attributes so far, without the header, to be copied into another
    /// request.
    pub fn body(&mut self) -> &[u8] {
        self.align();
        &self.bytes[HEADER..]
    }

    /// Returns whether the kernel will acknowledge this request, so that its sender should wait for the
    /// answer.
    pub fn is_acknowledged(&self) -> bool {
        u16::from_ne_bytes([self.bytes[6], self.bytes[7]]) & libc::NLM_F_ACK as u16 != 0
    }

    /// Returns the bytes of the complete request, with this sequence number.
    pub fn finish(mut self, number: u32) -> Vec<u8> {
        self.align();
        let length = u32::try_from(self.bytes.len()).expect("a request is far below 4 GiB");
        self.bytes[..4].copy_from_slice(&length.to_ne_bytes());
        self.bytes[8..12].copy_from_slice(&number.to_ne_bytes());
        self.bytes
    }

    fn align(&mut self) {
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
    }
}

/// Returns the length field of an attribute, which has two bytes. Callers split long lists into several
/// requests.
fn length(bytes: usize) -> u16 {
    u16::try_from(bytes).expect("lists are split before they reach 64 KiB")
}

/// Returns an address as the value of an attribute.
pub fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// A netlink message from the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer<'a> {
    /// The message type (`nlmsg_type`).
    pub kind: u16,
    /// The message flags (`nlmsg_flags`).
    pub flags: u16,
    /// The sequence number of the request that it answers; 0 if the kernel sent it without a request.
    pub number: u32,
    /// The data after the header.
    pub body: &'a [u8],
}

/// Returns the netlink messages in these received bytes, up to the first that is malformed.
pub fn answers(mut bytes: &[u8]) -> impl Iterator<Item = Answer<'_>> {
    std::iter::from_fn(move || {
        let header = bytes.first_chunk::<HEADER>()?;
        let length = u32::from_ne_bytes(*header.first_chunk()?) as usize;
        let kind = u16::from_ne_bytes(*header[4..].first_chunk()?);
        let flags = u16::from_ne_bytes(*header[6..].first_chunk()?);
        let number = u32::from_ne_bytes(*header[8..].first_chunk()?);
        let body = bytes.get(HEADER..length)?;
        let answer = Answer { kind, flags, number, body };
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(answer)
    })
}

/// Returns the type and value of each netlink attribute in these bytes, up to the first that is malformed.
pub fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let [a, b, c, d] = *bytes.first_chunk::<4>()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = bytes.get(4..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        // The two highest bits of the type are flags (`NLA_F_NESTED` and `NLA_F_NET_BYTEORDER`).
        Some((u16::from_ne_bytes([c, d]) & 0x3fff, value))
    })
}

/// Returns the value of the first netlink attribute of the type `wanted` in these bytes; `None` if there is
/// none.
pub fn attribute(bytes: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(bytes).find(|(attribute, _)| *attribute == wanted).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_back() {
        let mut message = Message::new(7, libc::NLM_F_ACK as u16, &[1, 2, 3, 4], "a test");
        message.text(1, "eth0").nest(2, |message| {
            message.native(3, 9).nest(4, |message| {
                message.big_endian(5, 1);
            });
        });
        assert!(message.is_acknowledged());
        let bytes = message.finish(77);
        assert_eq!(bytes.len() % 4, 0);
        let all: Vec<Answer<'_>> = answers(&bytes).collect();
        assert_eq!((all.len(), all[0].kind, all[0].number), (1, 7, 77));
        let (fixed, rest) = all[0].body.split_at(4);
        assert_eq!(fixed, [1, 2, 3, 4]);
        assert_eq!(attribute(rest, 1), Some(&b"eth0\0"[..]));
        let nest = attribute(rest, 2).unwrap();
        assert_eq!(attribute(nest, 3), Some(&9u32.to_ne_bytes()[..]));
        assert_eq!(attribute(attribute(nest, 4).unwrap(), 5), Some(&[0, 0, 0, 1][..]));
        assert_eq!(attribute(rest, 9), None);
    }

    #[test]
    fn malformed_bytes_end_the_answer_without_a_panic() {
        let good = Message::new(1, 0, &[], "a test").finish(1);
        for cut in 0..good.len() {
            assert_eq!(answers(&good[..cut]).count(), 0);
        }
        assert_eq!(
            answers(&[good.clone(), vec![0; 64]].concat()).count(),
            1,
            "a length of zero is no message"
        );
        assert_eq!(attributes(&[0; 64]).count(), 0);
        assert_eq!(attributes(&[255; 64]).count(), 0);
        assert_eq!(
            attributes(&[5, 0, 1, 0, 9]).collect::<Vec<_>>(),
            [(1, &[9][..])],
            "the last needs no padding"
        );
    }
}
