//! Notes when programs write assertions. Their lines have no time, and the clock of a node may be wrong.

use crate::disk::internal::{FileId, Place, id_of};
use crate::virtual_time::place_data::{ASSERTIONS_FOLDER, AssertionTimes};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;

#[derive(Debug, Default)]
pub struct Assertions {
    /// The time of each write to each such file, by its offset.
    writes: BTreeMap<FileId, BTreeMap<u64, u64>>,
    /// When the main phase began.
    pub origin: Option<u64>,
}

impl Assertions {
    pub fn note_file(&mut self, file: FileId, place: &Place) {
        let is_in_folder = || {
            place
                .path
                .parent()
                .and_then(|it| it.read_link().ok())
                .is_some_and(|it| it.ends_with(ASSERTIONS_FOLDER))
        };
        if place.name.as_encoded_bytes().ends_with(b".jsonl") && is_in_folder() {
            self.writes.insert(file, BTreeMap::new());
        }
    }

    pub fn note_write(&mut self, id: FileId, file: &File, now: u64) {
        if let Some(writes) = self.writes.get_mut(&id) {
            writes.extend(file.metadata().map(|before| (before.len(), now)));
        }
    }

    /// Containers have other paths for these files, so they are found by their ids.
    pub fn times(&self, run: &Path) -> AssertionTimes {
        let entries = |directory| fs::read_dir(directory).into_iter().flatten().flatten();
        let of_file = |file: fs::DirEntry| {
            let (writes, origin) =
                (self.writes.get(&id_of(&file.metadata().ok()?)).filter(|it| !it.is_empty())?, self.origin?);
            let times =
                writes.iter().map(|(offset, time)| (*offset, time.wrapping_sub(origin).cast_signed()));
            Some((file.path().strip_prefix(run).ok()?.to_owned(), times.collect()))
        };
        entries(run.join("nodes"))
            .flat_map(|node| entries(node.path().join(ASSERTIONS_FOLDER)))
            .filter_map(of_file)
            .collect()
    }
}
