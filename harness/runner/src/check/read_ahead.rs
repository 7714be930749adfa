//! Parses a history in background threads while the calling thread handles the events. The events cross a
//! bounded channel in batches, which limits both the memory and the cost of synchronisation.

use formats::{Format, Interpreted, Reader};
use history::TimedEvent;
use history::jsonl::ReadError;
use std::io::BufRead;
use std::panic::resume_unwind;
use std::sync::mpsc::{SyncSender, sync_channel};

/// The approximate size of a batch, in bytes of memory: a few hundred events, or a single large one.
const BATCH: usize = 1 << 15;

/// The capacity of the channel, in batches.
const WAITING: usize = 4;

/// Events with their line numbers.
type Batch = Vec<(usize, TimedEvent)>;

/// Reads a history in other threads, so that parsing goes on while `visit` handles earlier events in this
/// one. `visit` receives each event with its line number. Returns what the file contains besides events, such
/// as the original names of keys and values.
///
/// # Errors
/// If the history cannot be read or is malformed; or the error of `visit`, which ends reading.
pub fn scan(
    reader: &Reader,
    source: impl BufRead + Send,
    mut visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Interpreted, ReadError> {
    if reader.format == Format::Jsonl {
        // Its parsers do all the work.
        return reader.scan_parallel(source, visit);
    }
    std::thread::scope(|scope| {
        let (sender, batches) = sync_channel(WAITING);
        let thread = scope.spawn(move || read(reader, source, &sender));
        let mut visited = Ok(());
        for (line, entry) in batches.iter().flatten() {
            visited = visit(line, entry);
            if visited.is_err() {
                break;
            }
        }
        // After an error this makes the reader stop.
        drop(batches);
        let scanned = thread.join().unwrap_or_else(|panic| resume_unwind(panic));
        visited.and(scanned)
    })
}

fn read(
    reader: &Reader,
    source: impl BufRead + Send,
    sender: &SyncSender<Batch>,
) -> Result<Interpreted, ReadError> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    let scanned = reader.scan_parallel(source, |line, entry| {
        bytes += checkers::weight(&entry.event);
        batch.push((line, entry));
        if bytes < BATCH {
            return Ok(());
        }
        let next = Vec::with_capacity(batch.len());
        bytes = 0;
        let full = std::mem::replace(&mut batch, next);
        sender.send(full).map_err(|_| ReadError::Garbled { line, why: "the receiver has stopped".to_owned() })
    });
    // The events before an error are delivered before the error.
    let _ = sender.send(batch);
    scanned
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns this number of operations in EDN, with one event per line.
    fn edn(calls: usize) -> String {
        let call = |at: usize| {
            let op = format!(":process {} :f :txn :value [[:w 1 {}]]", at % 7, at / 7);
            format!("{{:type :invoke {op}}}\n{{:type :ok {op}}}\n")
        };
        (0..calls).map(call).collect()
    }

    /// Reads at most `most` events with and without the second thread. Returns their number and how reading
    /// ended.
    fn both(edn: &str, most: usize) -> (usize, String) {
        let mut plain = Vec::new();
        let mut ahead = Vec::new();
        let visit = |seen: &mut Vec<_>, line, entry| {
            seen.push((line, entry));
            match seen.len() < most {
                true => Ok(()),
                false => Err(ReadError::Garbled { line, why: "enough".to_owned() }),
            }
        };
        let reader = Reader::new(Format::Edn, formats::Options::default());
        let ends = [
            reader.scan(edn.as_bytes(), |line, entry| visit(&mut plain, line, entry)),
            scan(&reader, edn.as_bytes(), |line, entry| visit(&mut ahead, line, entry)),
        ];
        let [one, other] =
            ends.map(|end| end.map_or_else(|error| error.to_string(), |_| "the end".to_owned()));
        assert_eq!(one, other);
        assert!(plain == ahead, "{} and {} events", plain.len(), ahead.len());
        (plain.len(), one)
    }

    #[test]
    fn reading_ahead_gives_the_same_events() {
        for calls in [1, 100, 200, 400, 800, 5_000] {
            assert_eq!(both(&edn(calls), usize::MAX), (2 * calls, "the end".to_owned()));
        }
    }

    #[test]
    fn reading_ends_at_an_error_of_the_reader_or_the_visitor() {
        let (seen, end) = both(&(edn(1_000) + "garbage"), usize::MAX);
        assert!(seen == 2_000 && end.contains("line 2001"), "{seen} events, then {end}");
        let (seen, end) = both(&edn(5_000), 700);
        assert!(seen == 700 && end.contains("enough"), "{seen} events, then {end}");
    }
}
