//! Decodes random bytes as a small text file. Decoding the resulting UTF-8 again must not change it.
#![no_main]

use formats::decode_text;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(text) = decode_text(bytes)
        && !text.starts_with(['\u{feff}', '\0'])
        && !text.ends_with('\u{1a}')
        && !text.as_bytes().iter().take(8).any(|byte| *byte == 0)
    {
        assert_eq!(decode_text(text.as_bytes()).as_ref(), Ok(&text));
    }
});
