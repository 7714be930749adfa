//! The frames between the controller and its helper. A frame is its kind (1 byte), a number (4 bytes), the
//! length of its payload (4 bytes), and the payload. Integers are big-endian.

use parking_lot::Mutex;
use std::io::{self, Read, Write};
use std::sync::Arc;

/// The length of the longest frame. Anything longer is the output of another program.
const LONGEST: u32 = 64 << 20;

/// The kind of a frame. Its number is that of a request, or of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Frame {
    /// A request or its answer, as JSON.
    Message,
    /// Opens a connection to the address in the frame.
    Open,
    Data,
    /// The sender has no more data for this connection.
    End,
    /// The connection has failed.
    Reset,
}

/// The kinds, indexed by their byte in a frame. The order must be that of [`Frame`].
const FRAMES: [Frame; 5] = [Frame::Message, Frame::Open, Frame::Data, Frame::End, Frame::Reset];

/// The sending side, for any number of threads.
#[derive(Clone)]
pub struct Sender(Arc<Mutex<Option<Box<dyn Write + Send>>>>);

impl Sender {
    pub fn new(to: impl Write + Send + 'static) -> Sender {
        Sender(Arc::new(Mutex::new(Some(Box::new(to)))))
    }

    /// Sends a frame. If that fails, the other side has ended, which the receiving side notices.
    pub fn send(&self, frame: Frame, number: u32, bytes: &[u8]) {
        let all =
            [&[frame as u8][..], &number.to_be_bytes(), &(bytes.len() as u32).to_be_bytes(), bytes].concat();
        if let Some(to) = &mut *self.0.lock() {
            let _ended = to.write_all(&all).and_then(|()| to.flush());
        }
    }

    pub fn close(&self) {
        *self.0.lock() = None;
    }
}

/// Waits for the next frame, and returns its kind, its number and its bytes.
pub fn receive(from: &mut impl Read) -> io::Result<(Frame, u32, Vec<u8>)> {
    let mut header = [0; 9];
    from.read_exact(&mut header)?;
    let kind = header[0];
    let number = u32::from_be_bytes([header[1], header[2], header[3], header[4]]);
    let length = u32::from_be_bytes([header[5], header[6], header[7], header[8]]);
    let frame = FRAMES.get(usize::from(kind)).ok_or(io::ErrorKind::InvalidData)?;
    if length > LONGEST {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let mut bytes = vec![0; length as usize];
    from.read_exact(&mut bytes)?;
    Ok((*frame, number, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_arrive_as_they_were_sent_and_other_output_is_refused() {
        let (mut from, to) = io::pipe().unwrap();
        let sender = Sender::new(to);
        for (number, frame) in (0..).zip(FRAMES) {
            sender.send(frame, number, &vec![7; number as usize]);
            assert_eq!(receive(&mut from).unwrap(), (frame, number, vec![7; number as usize]));
        }

        sender.close();
        assert!(receive(&mut from).is_err() && receive(&mut &b"exec format error"[..]).is_err());
    }
}
