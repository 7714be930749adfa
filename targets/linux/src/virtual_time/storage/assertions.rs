//! Keeps a copy of each file of assertions as programs write it, with the virtual time of each line.
//!
//! The file itself is not enough. Some libraries empty it at each start, and a program may delete it. Its
//! lines also have no time, and the clock of a node may be wrong.

use crate::disk::{Dentry, FileId, id_of};
use crate::virtual_time::place_data::{ASSERTIONS_FOLDER, AssertionTimes};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;

/// From this size in bytes on, a copy takes only lines that may be failures. At four times this size it takes
/// no more.
const ROOM: usize = 8 << 20;

#[derive(Debug)]
struct Copy {
    folder: FileId,
    name: std::ffi::OsString,
    lines: Vec<u8>,
    /// The time of each line, by its offset.
    times: BTreeMap<u64, u64>,
    /// The incomplete line of each process, and its time.
    open: BTreeMap<i32, (Vec<u8>, u64)>,
}

impl Copy {
    fn add(&mut self, line: &[u8], time: u64) {
        if !line.is_empty()
            && (self.lines.len() < ROOM || self.lines.len() < 4 * ROOM && may_be_failure(line))
        {
            self.times.insert(self.lines.len() as u64, time);
            self.lines.extend([line, b"\n"].concat());
        }
    }
}

fn may_be_failure(line: &[u8]) -> bool {
    line.windows(5).any(|word| word == b"false")
}

fn is_in_assertions_folder(dentry: &Dentry) -> bool {
    let Some(link) = dentry.path.parent() else { return false };
    link.read_link().is_ok_and(|folder| folder.ends_with(ASSERTIONS_FOLDER))
}

#[derive(Debug, Default)]
pub struct Assertions {
    copies: Vec<Copy>,
    /// The index in `copies` of each file with assertions.
    indexes: BTreeMap<FileId, usize>,
    /// When the main phase began.
    pub origin: Option<u64>,
}

impl Assertions {
    pub fn note_file(&mut self, file: FileId, dentry: &Dentry) {
        if dentry.name.as_encoded_bytes().ends_with(b".jsonl") && is_in_assertions_folder(dentry) {
            self.indexes.insert(file, self.copies.len());
            self.copies.push(Copy {
                folder: dentry.directory,
                name: dentry.name.clone(),
                lines: Vec::new(),
                times: BTreeMap::new(),
                open: BTreeMap::new(),
            });
        } else {
            // The new file has the number of one that was deleted.
            self.indexes.remove(&file);
        }
    }

    pub fn has(&self, file: FileId) -> bool {
        self.indexes.contains_key(&file)
    }

    pub fn note_write(&mut self, file: FileId, process: i32, bytes: &[u8], now: u64) {
        let Some(copy) = self.indexes.get(&file).map(|index| &mut self.copies[*index]) else { return };
        let (mut text, _) = copy.open.remove(&process).unwrap_or_default();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            text.extend(part);
            if part.ends_with(b"\n") || text.len() > ROOM {
                copy.add(std::mem::take(&mut text).trim_ascii_end(), now);
            }
        }
        copy.open.insert(process, (text, now));
    }

    /// Writes each copy that differs from its file beside that file, as `NAME.as-written-N.jsonl`. Returns
    /// the times of all lines since the main phase began, negative for earlier lines; nothing if it never
    /// began. Containers have other paths for the folders, so these are found by their ids.
    pub fn save(&mut self, run: &Path) -> std::io::Result<AssertionTimes> {
        let nodes = fs::read_dir(run.join("nodes")).into_iter().flatten().flatten();
        let folders = nodes.map(|node| Path::new("nodes").join(node.file_name()).join(ASSERTIONS_FOLDER));
        let folders: BTreeMap<_, _> = folders
            .filter_map(|folder| Some((id_of(&run.join(&folder).symlink_metadata().ok()?), folder)))
            .collect();

        let mut all = AssertionTimes::new();
        for (number, mut copy) in std::mem::take(&mut self.copies).into_iter().enumerate() {
            for (line, time) in std::mem::take(&mut copy.open).into_values() {
                copy.add(&line, time);
            }
            if copy.lines.is_empty() {
                continue;
            }
            let Some(folder) = folders.get(&copy.folder) else { continue };
            let mut file = folder.join(&copy.name);
            let original = run.join(&file);
            let has_length = original
                .symlink_metadata()
                .is_ok_and(|found| found.is_file() && found.len() == copy.lines.len() as u64);
            if !has_length || fs::read(&original)? != copy.lines {
                file.set_extension(format!("as-written-{number}.jsonl"));
                std::io::Write::write_all(&mut File::create_new(run.join(&file))?, &copy.lines)?;
            }

            if let Some(origin) = self.origin {
                all.insert(
                    file,
                    copy.times
                        .into_iter()
                        .map(|(offset, time)| (offset, time.wrapping_sub(origin).cast_signed()))
                        .collect(),
                );
            }
        }
        self.indexes.clear();
        Ok(all)
    }
}
