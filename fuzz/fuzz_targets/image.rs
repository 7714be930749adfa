//! Unpacks random bytes as an image and as a layer.
#![no_main]

use std::fs;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let place = tempfile::tempdir().expect("there is a temporary directory");
    let [file, root] = ["file", "root"].map(|name| place.path().join(name));
    fs::write(&file, bytes).and_then(|()| fs::create_dir(&root)).expect("it has room");

    let _refused = live::unpack_any(&file, &root);
    assert_eq!(fs::read_dir(&place).map(Iterator::count).ok(), Some(2), "it has written outside");
});
