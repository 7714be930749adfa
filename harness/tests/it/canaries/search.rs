//! Finds canaries in bytes, also in compressed and encoded ones.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64::prelude::BASE64_STANDARD;
use flate2::read::{GzDecoder, GzEncoder};
use memchr::memmem;
use ruzstd::decoding::StreamingDecoder;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use std::collections::BTreeSet;
use std::io::Read;

/// The end of each canary, and the length of a whole one.
const ENDING: &str = "kq";
const LENGTH: usize = 10;

const GZIP: [u8; 3] = [0x1f, 0x8b, 0x08];
const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The number of encodings that may lie on top of each other.
const LAYERS: u32 = 4;

/// Decodes Base64 that was cut anywhere.
const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));

/// Returns the canary of a source. It has only letters and digits, which escapes of URLs, JSON and XML keep.
pub fn canary_of(source: &str) -> String {
    let mut checksum = flate2::Crc::new();
    checksum.update(source.as_bytes());
    format!("{:08x}{ENDING}", checksum.sum())
}

/// Returns all words in the bytes that have the form of a canary.
pub fn canaries_in(bytes: &[u8]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    collect(bytes, LAYERS, &mut found);
    found
}

fn collect(bytes: &[u8], layers: u32, found: &mut BTreeSet<String>) {
    for place in memmem::find_iter(bytes, ENDING) {
        let end = place + ENDING.len();
        found.insert(String::from_utf8_lossy(&bytes[end.saturating_sub(LENGTH)..end]).into_owned());
    }
    if layers > 0 {
        for inner in decoded_parts(bytes) {
            collect(&inner, layers - 1, found);
        }
    }
}

/// Decodes each part of the bytes that may be gzip, zstd or Base64. The parts may begin anywhere, as the
/// members of a tar archive do.
fn decoded_parts(bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut parts = Vec::new();
    for start in memmem::find_iter(bytes, &GZIP) {
        parts.push(readable_part(GzDecoder::new(&bytes[start..])));
    }
    for start in memmem::find_iter(bytes, &ZSTD) {
        parts.extend(StreamingDecoder::new(&bytes[start..]).map(readable_part));
    }

    let words = bytes.split(|byte| !byte.is_ascii_alphanumeric() && !b"+/".contains(byte));
    for word in words.filter(|word| word.len() > LENGTH * 4 / 3) {
        for start in 0..4 {
            // A single character at the end is no whole byte.
            let end = word.len() - usize::from((word.len() - start) % 4 == 1);
            parts.extend(BASE64.decode(&word[start..end]));
        }
    }
    parts
}

/// Returns all that can be read before the end or an error.
fn readable_part(mut reader: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _damaged = reader.read_to_end(&mut bytes);
    bytes
}

#[test]
fn a_canary_is_found_in_each_encoding_and_a_masked_one_is_not() {
    let canary = canary_of("source");
    for (secret, is_found) in [(canary.as_str(), true), ("**********", false)] {
        let text = format!("{} \"{secret}&ö\"", "login ".repeat(50));
        let gzip = readable_part(GzEncoder::new(text.as_bytes(), flate2::Compression::best()));
        let zstd = compress_to_vec(&gzip[..], CompressionLevel::Fastest);

        let mut archive = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(zstd.len() as u64);
        archive.append_data(&mut header, "log.gz.zst", &zstd[..]).unwrap();

        for encoded in [
            form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().into_bytes(),
            serde_json::to_vec(&text).unwrap(),
            format!("Basic{}", BASE64_STANDARD.encode(format!("ann:{secret}"))).into_bytes(),
            format!("<script>\"{}\"</script>", BASE64_STANDARD.encode(&gzip)).into_bytes(),
            archive.into_inner().unwrap(),
        ] {
            assert_eq!(canaries_in(&encoded).contains(&canary), is_found, "{encoded:?}");
        }
    }
}
