//! Follows connections from their beginning, before any fault is active. A later fault then knows the
//! prepared statements, the header compression tables and the handshakes of the open connections.

use super::conversation::{Conversation, Found};
use super::stream::Stream;
use super::tamperer::{Segment, SegmentKind};
use std::collections::BTreeMap;
use std::net::SocketAddrV4;

/// What is known of one connection.
#[derive(Debug, Clone)]
pub(super) struct Followed {
    of_caller: Stream,
    pub of_server: Stream,
    pub conversation: Conversation,
}

/// What a segment has added.
pub(super) struct News {
    /// The sequence number of the first new byte.
    pub position: u32,
    /// The number of new bytes.
    pub length: usize,
    pub found: Vec<Found>,
    /// Whether all that was known before is void.
    pub is_restarted: bool,
}

impl Followed {
    /// `is_joined` is true if the connection has carried data before, so that requests may have been missed.
    pub fn new(is_joined: bool) -> Followed {
        Followed {
            of_caller: Stream::default(),
            of_server: Stream::default(),
            conversation: Conversation::new(is_joined),
        }
    }

    pub fn read(&mut self, segment: Segment<'_>) -> News {
        let Followed { of_caller, of_server, conversation } = self;
        let (sending, other) =
            if segment.is_for_server { (of_caller, of_server) } else { (of_server, of_caller) };
        let (position, data) = sending.take(segment.position, segment.data);

        // If the other direction has a gap, this data may respond to bytes that were never seen. Requests and
        // replies can then no longer be matched, so the conversation starts again.
        let is_restarted = other.has_gap() && !data.is_empty() && !conversation.is_multiplexed();
        if is_restarted {
            *other = Stream::default();
            *conversation = Conversation::new(true);
        }
        let found =
            if data.is_empty() { Vec::new() } else { conversation.read(&data, segment.is_for_server) };
        News { position, length: data.len(), found, is_restarted }
    }
}

/// The open connections that cannot be read without their earlier bytes, by their callers and servers.
#[derive(Debug, Default)]
pub struct Witness(pub(super) BTreeMap<(SocketAddrV4, SocketAddrV4), Followed>);

impl Witness {
    /// Follows a segment that no fault examines.
    pub fn observe(&mut self, segment: Segment<'_>) {
        let ends = (segment.caller, segment.server);
        if segment.kind == SegmentKind::Connect && segment.is_for_server {
            self.0.insert(ends, Followed::new(false));
        }
        let Some(followed) = self.0.get_mut(&ends) else { return };
        followed.read(segment);
        if matches!(segment.kind, SegmentKind::Reset | SegmentKind::End)
            || !followed.conversation.needs_past()
        {
            self.0.remove(&ends);
        }
    }
}
