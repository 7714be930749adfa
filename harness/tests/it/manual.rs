//! The manual in `docs` is complete, and the sources name only pages that exist.

use regex::Regex;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Returns the top directory of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the harness is in the workspace")
}

/// Returns the text files below a folder, with their contents.
pub fn texts(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder exists").flatten() {
        let path = entry.path();
        if !path.is_dir() {
            found.extend(fs::read_to_string(&path).map(|text| (path, text)));
        } else if !["target", "store"].iter().any(|name| path.ends_with(name)) {
            found.extend(texts(&path));
        }
    }
    found
}

#[test]
fn the_sources_name_only_pages_that_exist() {
    let page = Regex::new(r"docs/[A-Za-z/-]+\.(md|yaml)").expect("it is valid");
    let mut named = 0;
    for folder in ["checkers", "harness", "history", "nemesis", "scripts", "targets", "workloads"] {
        for (path, text) in texts(&root().join(folder)) {
            for name in page.find_iter(&text).map(|found| found.as_str()) {
                assert!(root().join(name).exists(), "{} names {name}, which does not exist", path.display());
                named += 1;
            }
        }
    }
    assert!(named > 30, "only {named} names were found: the test looks at the wrong place");
}

#[test]
fn every_page_is_in_the_table_of_contents() {
    let docs = root().join("docs");
    let contents = include_str!("../../../docs/SUMMARY.md");
    for (path, _) in texts(&docs) {
        let name = path.strip_prefix(&docs).expect("it is below").to_string_lossy();
        let is_page = name.ends_with(".md") && name != "SUMMARY.md";
        assert!(!is_page || contents.contains(&format!("]({name})")), "docs/SUMMARY.md lacks {name}");
    }
}

/// Returns the share of the bytes of a PNG file's pixels that differ from the most frequent one.
fn share_of_ink(png: &[u8]) -> f64 {
    let mut compressed = Vec::new();
    // After the signature, each chunk has its length, its type, its data and a checksum.
    let mut rest = &png[8..];
    while let Some((length, chunk)) = rest.split_first_chunk() {
        let length = u32::from_be_bytes(*length) as usize;
        if chunk.starts_with(b"IDAT") {
            compressed.extend_from_slice(&chunk[4..4 + length]);
        }
        rest = &chunk[4 + length + 4..];
    }

    let mut pixels = Vec::new();
    flate2::read::ZlibDecoder::new(&compressed[..]).read_to_end(&mut pixels).expect("it is a PNG file");
    let mut counts = [0_usize; 256];
    for byte in &pixels {
        counts[usize::from(*byte)] += 1;
    }
    let background = counts.into_iter().max().unwrap_or(0);
    1.0 - background as f64 / pixels.len() as f64
}

#[test]
fn no_picture_is_blank() {
    let pictures: Vec<_> = fs::read_dir(root().join("docs/images")).unwrap().flatten().collect();
    assert!(!pictures.is_empty());
    for picture in pictures {
        let share = share_of_ink(&fs::read(picture.path()).unwrap());
        assert!(share > 0.01, "{} has only {share} of ink; run `just pictures`", picture.path().display());
    }
}
