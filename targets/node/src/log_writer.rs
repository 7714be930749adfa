//! The thread that writes the log: a sync may take long, and the core must not wait for it.

use crate::NodeError;
use crate::wal::{Wal, WalError};
use std::sync::mpsc;
use tokio::sync::mpsc as events;

/// Starts the thread that writes the write-ahead log `wal`. Returns the queue of writes for this thread, and
/// the queue of their results: one for each write, in order. After an error there are no more results.
///
/// # Errors
/// If the thread cannot be started.
pub fn spawn(mut wal: Wal) -> Result<(LogWriter, WriteResults), NodeError> {
    let (log_writer, writes) = mpsc::channel::<LogWrite>();
    let (done, results) = events::unbounded_channel();
    let thread = std::thread::Builder::new().name("disk".to_owned()).spawn(move || {
        for write in writes {
            let result = match write {
                LogWrite::Append(records) => wal.append(&records),
                LogWrite::Rewrite(records) => wal.rewrite(&records),
            };
            let failed = result.is_err();
            if done.send(result).is_err() || failed {
                break;
            }
        }
    });
    thread.map_err(NodeError::system("start the thread that writes the log"))?;
    Ok((log_writer, results))
}

/// A change of the log. All of its records become durable together.
#[derive(Debug)]
pub enum LogWrite {
    /// Append the records to the log.
    Append(Vec<Vec<u8>>),
    /// Replace the log with the records.
    Rewrite(Vec<Vec<u8>>),
}

/// The queue of changes for the thread that writes the log.
pub type LogWriter = mpsc::Sender<LogWrite>;
/// The queue of results from the thread that writes the log: `Ok` when the records of a [`LogWrite`] are
/// durable.
pub type WriteResults = events::UnboundedReceiver<Result<(), WalError>>;
