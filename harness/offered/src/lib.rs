//! Tests that programs which were written for a release still compile.
//!
//! `api.txt` lists what the releases offered. The build script writes a program that uses each line of the
//! list as strictly as a user may, and this test includes it. The program is only type-checked. If it does
//! not compile, a change has broken the offered API: the error is in a function such as `line_120`, which is
//! named after its line of `api.txt`.

#![cfg(test)]

mod notation;
mod uses;

mod program {
    #![allow(dead_code, deprecated, opaque_hidden_inferred_bound, unreachable_patterns, unused, clippy::all)]

    include!(concat!(env!("OUT_DIR"), "/program.rs"));
}

#[test]
fn each_line_of_the_list_is_used() {
    let list = include_str!("../api.txt");
    let listed = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).count();
    assert!(listed > 4_000, "only {listed} lines were found");
    assert_eq!(uses::program(list).lines().count(), listed);
}

#[test]
fn exhaustive_types_are_matched_without_a_wildcard() {
    let program =
        uses::program("enum a::E\n  exhaustive\n  variant B(u8)\nstruct a::S\n  exhaustive\n  field c: u8");
    assert!(program.contains("match it { | a::E::B { .. }  => {} }"), "{program}");
    assert!(program.contains("match it { a::S { c: _ } => {} }"), "{program}");
}
