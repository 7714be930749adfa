//! Reads random bytes as a table or as records, with a guessed mapping; also as the entries of a mapping.
#![no_main]

use formats::{Format, Mapping, Options, Reader, is_table};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = Mapping::default().add(&String::from_utf8_lossy(bytes));
    let mut reader = Reader::new(Format::detect(bytes).unwrap_or(Format::Json), Options::default());
    (reader.is_table, reader.mapping) = (is_table(bytes), Some(Mapping::default()));
    let _ = reader.scan(bytes, |_, _| Ok(()));
});
