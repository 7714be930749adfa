//! Reads the calls on a stream of messages, as in Jepsen's test of NATS: clients publish messages, and
//! consumers fetch them in batches of their own.
//!
//! The stream becomes a set. Publishing adds to it, and one read at the end returns all fetched messages. If
//! the consumers mostly got the same messages, each of them reads the whole stream; then that read lacks a
//! message that one of them skipped, although others got it. If they mostly got different ones, they share
//! the stream like a queue.

use super::RecordConverter;
use super::record::RecordType;
use crate::processes::{GATHERER, UNSKIPPED};
use history::{Call, Key, ProcessId, Reply, Value};
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::{BTreeMap, BTreeSet};

/// What the calls of a file show about a stream. Times are counts of the events that were passed to it.
#[derive(Default)]
pub(crate) struct Stream {
    now: usize,
    /// Every call that published a message, in the order of the invocations.
    published: Vec<Publication>,
    /// The place in `published` of the open call of each process.
    open: FxHashMap<u32, usize>,
    consumers: BTreeMap<u32, Consumer>,
}

/// A call that published a message.
struct Publication {
    message: Value,
    began: usize,
    acked: Option<usize>,
}

/// A process that fetched messages.
#[derive(Default)]
struct Consumer {
    /// The time of its first result.
    began: usize,
    /// The time of its last call of unknown outcome, after which its client may have continued as another
    /// process.
    ended: Option<usize>,
    /// The messages that it got, divided at calls of unknown outcome, which may have taken others.
    stretches: Vec<Vec<Value>>,
}

impl Consumer {
    fn messages(&self) -> FxHashSet<Value> {
        self.stretches.iter().flatten().copied().collect()
    }
}

impl Stream {
    /// Records that a process begins to publish a message.
    pub fn publish(&mut self, process: u32, message: Value) {
        self.now += 1;
        self.open.insert(process, self.published.len());
        self.published.push(Publication { message, began: self.now, acked: None });
    }

    /// Records the end of any call of a process.
    pub fn complete(&mut self, process: u32, kind: RecordType) {
        if self.published.is_empty() {
            return;
        }
        self.now += 1;
        if let Some(place) = self.open.remove(&process)
            && kind == RecordType::Ok
        {
            self.published[place].acked = Some(self.now);
        }
        if kind == RecordType::Info
            && let Some(consumer) = self.consumers.get_mut(&process)
        {
            consumer.ended = Some(self.now);
            consumer.stretches.push(Vec::new());
        }
    }

    /// Records the messages that a call of a consumer returned.
    pub fn fetched(&mut self, process: u32, messages: Vec<Value>) {
        let consumer = self.consumers.entry(process).or_insert_with(|| Consumer {
            began: self.now,
            ended: None,
            stretches: vec![Vec::new()],
        });
        if let Some(stretch) = consumer.stretches.last_mut() {
            stretch.extend(messages);
        }
    }

    /// Returns whether each consumer reads the whole stream. That is so if, apart from the messages of the
    /// busiest consumer, most deliveries repeat another one. `fetched` is the number of different messages.
    fn is_read_by_each(&self, fetched: usize) -> bool {
        let counts: Vec<usize> = self.consumers.values().map(|consumer| consumer.messages().len()).collect();
        let deliveries: usize = counts.iter().sum();
        // `deliveries - fetched` counts the repeated deliveries.
        2 * (deliveries - fetched) > deliveries - counts.into_iter().max().unwrap_or(0)
    }

    /// Returns the acknowledged messages that a consumer never got, although it got one that was published
    /// before and one that was published after, each with the first such consumer.
    fn skipped(&self) -> BTreeMap<Value, u32> {
        // A message that was published twice has no certain place in the stream.
        let mut only: FxHashMap<Value, Option<&Publication>> = FxHashMap::default();
        for one in &self.published {
            only.entry(one.message).and_modify(|only| *only = None).or_insert(Some(one));
        }

        // After a call of unknown outcome, a client may continue as a new process, which does not fetch the
        // client's earlier messages again. For each message, this is the earliest end of a consumer that got
        // it.
        let mut inherited: FxHashMap<Value, usize> = FxHashMap::default();
        for consumer in self.consumers.values() {
            let Some(ended) = consumer.ended else { continue };
            for message in consumer.stretches.iter().flatten() {
                inherited.entry(*message).and_modify(|since| *since = ended.min(*since)).or_insert(ended);
            }
        }

        let mut skipped = BTreeMap::new();
        for (process, consumer) in &self.consumers {
            let got = consumer.messages();
            for stretch in &consumer.stretches {
                // A message must be in this stretch if it was published entirely between `from`, the earliest
                // acknowledgement of a message in the stretch, and `to`, the latest start of such a
                // publication.
                let calls = stretch.iter().filter_map(|message| *only.get(message)?);
                let Some(from) = calls.clone().filter_map(|one| one.acked).min() else { continue };
                let Some(to) = calls.map(|one| one.began).max() else { continue };

                let later = &self.published[self.published.partition_point(|one| one.began < from)..];
                for one in later.iter().take_while(|one| one.began < to) {
                    let is_between = one.acked.is_some_and(|acked| acked < to);
                    if !is_between || got.contains(&one.message) {
                        continue;
                    }
                    let is_inherited =
                        inherited.get(&one.message).is_some_and(|since| *since < consumer.began);
                    if !is_inherited {
                        skipped.entry(one.message).or_insert(*process);
                    }
                }
            }
        }
        skipped
    }
}

impl RecordConverter<'_> {
    /// Adds the read of all fetched messages, if the file has consumers. Returns a warning that names a
    /// skipped message.
    pub(crate) fn add_fetched(&mut self) -> Result<Option<String>, crate::ReadError> {
        let stream = std::mem::take(&mut self.stream);
        if stream.consumers.is_empty() {
            return Ok(None);
        }
        let mut all: BTreeSet<Value> = stream.consumers.values().flat_map(Consumer::messages).collect();
        let mut skipped = if stream.is_read_by_each(all.len()) { stream.skipped() } else { BTreeMap::new() };
        skipped.retain(|message, _| all.remove(message));
        let reader = if skipped.is_empty() { GATHERER } else { UNSKIPPED };
        self.add_operation(
            0,
            reader,
            Call::Elements { key: Key(0) },
            Reply::List(all.into_iter().collect()),
        )?;
        let names = &self.calls.names;
        Ok(skipped.first_key_value().map(|(message, process)| {
            let message = names.value(*message).map_or_else(|| message.to_string(), str::to_owned);
            let process = names.process(ProcessId(*process)).map_or_else(|| process.to_string(), str::to_owned);
            format!(
                "each consumer reads the whole stream, but process {process} skipped {message}, which others fetched; \
                 skipped messages count as lost ({} in all)",
                skipped.len()
            )
        }))
    }
}
