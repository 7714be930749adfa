//! Records the bytes that programs send and write, and what becomes of them.
//!
//! A recorder only reads the state of the world, so a run has the same history with and without one. It
//! records what programs hand to their kernel, and not packets: TCP sends nothing new while a link is cut,
//! and repeats what is lost.

use super::recording::{Destination, Flow, MAX_RECORDED, RecordedPiece, Recording};
use super::requests::Host;
use crate::disk::FileId;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// What a piece counts towards the limit besides its bytes.
const OVERHEAD: usize = 160;
/// Among how many of the last pieces a datagram is searched when it arrives.
const DATAGRAMS_UNDER_WAY: usize = 2_000;

#[derive(Debug, Default)]
pub struct Recorder {
    recording: Recording,
    /// When new bytes are recorded. Their arrivals and syncs are also noted later.
    period: Range<u64>,
    /// The size of the recording so far.
    size: usize,
    flows: BTreeMap<Flow, FlowState>,
    /// The recorded writes that each file still has.
    files: BTreeMap<FileId, Vec<Written>>,
    /// The pieces of each machine that no sync has covered, each with its file.
    unsynced: BTreeMap<Host, Vec<(FileId, usize)>>,
    /// For each thread in a sync, the number of pieces when that sync began.
    syncs: BTreeMap<i32, usize>,
}

#[derive(Debug, Default)]
struct FlowState {
    /// The offset after the bytes that the recorder has been shown.
    seen: u64,
    /// The pieces that have not arrived, each after the offset of its end.
    under_way: VecDeque<(u64, usize)>,
}

#[derive(Debug)]
struct Written {
    piece: usize,
    offset: u64,
}

/// A write to a file, without its bytes.
pub struct RecordedWrite {
    pub host: Host,
    pub file: FileId,
    pub name: String,
    pub offset: u64,
    /// Whether the write includes a sync, as with `O_DSYNC`.
    pub is_synced: bool,
}

impl Recorder {
    pub fn new(period: Range<u64>) -> Recorder {
        Recorder { period, ..Recorder::default() }
    }

    pub fn finish(self) -> Recording {
        self.recording
    }

    /// Returns whether new bytes are recorded now.
    pub fn is_on(&self, now: u64) -> bool {
        self.period.contains(&now) && self.recording.full_at.is_none()
    }

    /// Adds a piece, and returns its index; `None` if it is not recorded.
    fn add(&mut self, piece: RecordedPiece) -> Option<usize> {
        if !self.is_on(piece.time) || piece.bytes.is_empty() {
            return None;
        }
        self.size += piece.bytes.len() + OVERHEAD;
        if self.size > MAX_RECORDED {
            self.recording.full_at = Some(piece.time);
            return None;
        }
        self.recording.pieces.push(piece);
        Some(self.recording.pieces.len() - 1)
    }

    /// Returns the offset up to which [`Recorder::send`] has got the bytes of a flow.
    pub fn seen(&self, flow: Flow) -> u64 {
        self.flows.get(&flow).map_or(0, |state| state.seen)
    }

    /// Records the next bytes of a flow between two machines.
    pub fn send(&mut self, now: u64, (host, to): (Host, Host), flow: Flow, bytes: Vec<u8>) {
        let length = bytes.len() as u64;
        let destination = Destination::Machine { to, flow: Some(flow), arrives: None };
        let added = self.add(RecordedPiece { time: now, host, bytes, destination });

        let state = self.flows.entry(flow).or_default();
        state.seen += length;
        if let Some(piece) = added {
            state.under_way.push_back((state.seen, piece));
        }
    }

    /// Notes that all bytes of a flow before the offset `received` have arrived.
    pub fn receive(&mut self, now: u64, flow: Flow, received: u64) {
        let Some(FlowState { under_way, .. }) = self.flows.get_mut(&flow) else { return };
        let count = under_way.partition_point(|(end, _)| *end <= received);
        for (_, piece) in under_way.drain(..count) {
            if let Destination::Machine { arrives, .. } = &mut self.recording.pieces[piece].destination {
                *arrives = Some(now);
            }
        }
    }

    pub fn send_datagram(&mut self, now: u64, (host, to): (Host, Host), bytes: &[u8]) {
        let destination = Destination::Machine { to, flow: None, arrives: None };
        self.add(RecordedPiece { time: now, host, bytes: bytes.to_vec(), destination });
    }

    /// Notes the arrival of the last datagram with these bytes that is still under way.
    pub fn receive_datagram(&mut self, now: u64, hosts: (Host, Host), bytes: &[u8]) {
        for piece in self.recording.pieces.iter_mut().rev().take(DATAGRAMS_UNDER_WAY) {
            if let Destination::Machine { to, flow: None, arrives: arrives @ None } = &mut piece.destination
                && (piece.host, *to) == hosts
                && piece.bytes == bytes
            {
                *arrives = Some(now);
                return;
            }
        }
    }

    pub fn write(&mut self, now: u64, write: RecordedWrite, bytes: Vec<u8>) {
        let RecordedWrite { host, file, name, offset, is_synced } = write;
        let synced = if is_synced { Some(now) } else { None };
        let destination = Destination::File { name, synced, removed: None };
        let Some(piece) = self.add(RecordedPiece { time: now, host, bytes, destination }) else { return };

        self.files.entry(file).or_default().push(Written { piece, offset });
        if !is_synced {
            self.unsynced.entry(host).or_default().push((file, piece));
        }
    }

    pub fn begin_sync(&mut self, thread: i32) {
        self.syncs.insert(thread, self.recording.pieces.len());
    }

    /// Notes that a thread has synced a file, or without one all files of its machine.
    pub fn finish_sync(&mut self, now: u64, host: Host, thread: i32, file: Option<FileId>) {
        let Some(pieces_before) = self.syncs.remove(&thread) else { return };
        let Some(unsynced) = self.unsynced.get_mut(&host) else { return };
        let covered = unsynced.extract_if(.., |(written, piece)| {
            *piece < pieces_before && file.is_none_or(|file| file == *written)
        });
        for (_, piece) in covered {
            if let Destination::File { synced, .. } = &mut self.recording.pieces[piece].destination {
                *synced = Some(now);
            }
        }
    }

    /// Notes a power cut. A later sync does not save what was written before it.
    pub fn cut_power(&mut self, host: Host) {
        self.unsynced.remove(&host);
    }

    /// Notes that a file has lost its bytes from the offset `length` on.
    pub fn truncate(&mut self, now: u64, file: FileId, length: u64) {
        let Some(writes) = self.files.get_mut(&file) else { return };
        let lost: Vec<usize> =
            writes.extract_if(.., |written| written.offset >= length).map(|written| written.piece).collect();
        for piece in &lost {
            if let Destination::File { removed, .. } = &mut self.recording.pieces[*piece].destination {
                *removed = Some(now);
            }
        }
        // A later sync of the file, or of a new file with its inode number, does not save them.
        for unsynced in self.unsynced.values_mut() {
            unsynced.retain(|(_, piece)| lost.binary_search(piece).is_err());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: FileId = FileId { device: 1, inode: 1 };

    fn write(recorder: &mut Recorder, now: u64) {
        let write = RecordedWrite { host: 1, file: FILE, name: "log".into(), offset: now, is_synced: false };
        recorder.write(now, write, vec![1]);
    }

    fn fates(recorder: Recorder) -> Vec<(Option<u64>, Option<u64>)> {
        let pieces = recorder.finish().pieces.into_iter();
        pieces
            .map(|piece| match piece.destination {
                Destination::File { synced, removed, .. } => (synced, removed),
                Destination::Machine { arrives, .. } => (arrives, None),
            })
            .collect()
    }

    #[test]
    fn a_sync_covers_only_what_was_written_before_it_began_and_after_the_last_power_cut() {
        let mut recorder = Recorder::new(0..100);
        write(&mut recorder, 1);
        recorder.cut_power(1);
        write(&mut recorder, 2);
        recorder.begin_sync(7);
        write(&mut recorder, 3);
        recorder.finish_sync(4, 1, 7, Some(FILE));
        recorder.truncate(5, FILE, 3);
        assert_eq!(fates(recorder), [(None, None), (Some(4), None), (None, Some(5))]);
    }

    #[test]
    fn a_piece_arrives_with_its_last_byte_also_after_the_period() {
        let flow = Flow { connection: 1, is_of_caller: true };
        let mut recorder = Recorder::new(2..4);
        for now in 1..=3 {
            recorder.send(now, (1, 2), flow, vec![0; 10]);
        }
        recorder.receive(8, flow, 19);
        recorder.receive(9, flow, 29);
        assert_eq!(fates(recorder), [(Some(9), None), (None, None)]);
    }

    #[test]
    fn a_recording_ends_at_its_limit() {
        let flow = Flow { connection: 1, is_of_caller: true };
        let mut recorder = Recorder::new(0..100);
        for (now, length) in [(1, 10), (2, MAX_RECORDED), (3, 10)] {
            recorder.send(now, (1, 2), flow, vec![0; length]);
        }
        let recording = recorder.finish();
        assert_eq!((recording.pieces.len(), recording.full_at), (1, Some(2)));
    }
}
