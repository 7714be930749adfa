//! Tests that programs which were written for a release still compile.
//!
//! `api.txt` lists what the releases offered. The build script writes a program that uses each line of the list as strictly as a user
//! may, and this test includes it. The program is only type-checked. If it does not compile, a change has broken the offered API:
//! the error is in a function such as `line_120`, which is named after its line of `api.txt`.

#![cfg(test)]

mod notation;
mod uses;

mod program {
    #![allow(dead_code, deprecated, unreachable_patterns, unused, clippy::all)]

    include!(concat!(env!("OUT_DIR"), "/program.rs"));
}
