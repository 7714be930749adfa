//! The bytes that the machines of a world have sent and written, for the sequence diagram of an anomaly.
//!
//! Times are in nanoseconds since the world began. `recorder.rs` fills a [`Recording`].

use super::requests::Host;

/// The size in bytes at which a recording stops growing.
pub const MAX_RECORDED: usize = 256 << 20;

/// What the programs of a world have sent to other machines and written to files in a period.
#[derive(Debug, Clone, Default)]
pub struct Recording {
    /// The pieces, the oldest first.
    pub pieces: Vec<RecordedPiece>,
    /// When the recording has reached [`MAX_RECORDED`], if it has.
    pub full_at: Option<u64>,
}

/// Bytes that a program has sent or written at once.
#[derive(Debug, Clone)]
pub struct RecordedPiece {
    /// When the program has handed them to its kernel.
    pub time: u64,
    /// The machine of the program. All clients count as the controller.
    pub host: Host,
    /// The bytes.
    pub bytes: Vec<u8>,
    /// Where they went.
    pub destination: Destination,
}

/// Where recorded bytes went.
#[derive(Debug, Clone)]
pub enum Destination {
    /// Another machine.
    Machine {
        /// The receiver.
        to: Host,
        /// `None` for a datagram.
        flow: Option<Flow>,
        /// When the last byte has reached the socket of the receiver, if it ever has.
        arrives: Option<u64>,
    },
    /// A file.
    File {
        /// Its name without the directory, at the time of the write.
        name: String,
        /// When a sync that began after the write has succeeded, if one has before a power cut.
        synced: Option<u64>,
        /// When the file was deleted, replaced, or truncated before these bytes.
        removed: Option<u64>,
    },
}

/// One direction of a TCP connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    /// The number of the connection in its world.
    pub connection: u64,
    /// Whether the sender is the end that has called `connect`.
    pub is_of_caller: bool,
}
