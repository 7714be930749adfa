//! Checks that the records of a file are in the order of events.

use super::record::SourceProcess;
use rustc_hash::FxHashMap;

/// Checks the `:index` of each record. It either ascends along the file, or it counts the records of each
/// process and contains no order between processes.
#[derive(Debug, Default)]
pub(crate) struct IndexOrder {
    first: Option<i64>,
    last: i64,
    /// The only process seen so far.
    process: Option<SourceProcess>,
    /// Whether a second process has continued the ascending indexes, so that they count the whole file.
    several: bool,
    /// The last index of each process, once it is known that each process has its own count.
    each: Option<FxHashMap<SourceProcess, i64>>,
}

impl IndexOrder {
    /// The warning for a file in which each process counts its own `:index`.
    pub const PER_PROCESS: &str =
        "each process counts its own :index, so the order of the records is taken as the order of events";

    /// Checks the index of the next record, made by `process`.
    ///
    /// # Errors
    /// If the records are not in the order of events.
    pub fn check(&mut self, index: i64, process: &SourceProcess) -> Result<(), String> {
        if self.each.is_some() {
            return self.count(index, process);
        }
        let Some(first) = self.first else {
            self.first = Some(index);
            self.last = index;
            self.process = Some(process.clone());
            return Ok(());
        };
        let another = !self.several && self.process.as_ref() != Some(process);
        if index > self.last {
            self.several |= another;
            self.last = index;
            return Ok(());
        }
        if another && index == first {
            // The second process starts at the same index as the first one.
            let mut each = FxHashMap::default();
            if let Some(first_process) = self.process.take() {
                each.insert(first_process, self.last);
            }
            each.insert(process.clone(), index);
            self.each = Some(each);
            return Ok(());
        }
        Err(unordered(index))
    }

    /// Checks an index in a file in which each process counts its own records, from the same first index.
    fn count(&mut self, index: i64, process: &SourceProcess) -> Result<(), String> {
        let (Some(each), Some(first)) = (&mut self.each, self.first) else { return Ok(()) };
        let expected = match each.get_mut(process) {
            Some(last) => {
                *last += 1;
                *last
            }
            None => {
                each.insert(process.clone(), first);
                first
            }
        };
        if index == expected { Ok(()) } else { Err(unordered(index)) }
    }

    /// Whether each process counts its own `:index`.
    pub fn is_per_process(&self) -> bool {
        self.each.is_some()
    }
}

fn unordered(index: i64) -> String {
    format!(
        "the :index {index} does not ascend: records must be in the order of events. Sort them by :index, or \
         remove every :index if they are in order"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_ascends_or_counts_per_process() {
        for (records, right, per_process) in [
            ("a0 b1 a2 c9", 4, false),
            ("a1 a2 b1 b2 a3 c1", 6, true),
            ("a1 a2 b1 b3", 3, true),
            ("a0 b1 a2 b1", 3, false),
            ("a4 a5 b0 b1", 2, false),
            ("a1 a1", 1, false),
        ] {
            let mut order = IndexOrder::default();
            let ascends = |record: &&str| {
                order
                    .check(record[1..].parse().unwrap(), &SourceProcess::Name(record[..1].to_owned()))
                    .is_ok()
            };
            assert_eq!(records.split(' ').take_while(ascends).count(), right, "{records}");
            assert_eq!(order.is_per_process(), per_process, "{records}");
        }
    }
}
