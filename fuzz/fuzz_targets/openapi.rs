//! Reads random text as an OpenAPI document.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| {
    let _ = workloads::api::Summary::of(text);
    // Each file that the document refers to has the same text.
    if let Ok(whole) = workloads::api::bundled(text.to_owned(), &|_| Ok(text.to_owned())) {
        let _ = workloads::api::Summary::of(&whole);
    }
    let _ = workloads::api::Summary::of(&format!("swagger: 2\npaths:\n /a:\n  put:\n   parameters:\n   - in: body\n     schema: {text}"));
});
