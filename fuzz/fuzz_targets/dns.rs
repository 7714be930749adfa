//! Reads random bytes as a question to a name server, and answers it as each fault would.
#![no_main]

use linux::net::{NameFault, Query};
use std::net::Ipv4Addr;
use std::time::Duration;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some(query) = Query::parse(bytes) else { return };
    for fault in [NameFault::Fail, NameFault::Unknown, NameFault::Delay(Duration::ZERO)] {
        let _ = query.response(fault, &[Ipv4Addr::LOCALHOST]);
    }
});
