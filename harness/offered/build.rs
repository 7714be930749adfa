//! Translates `api.txt` into the Rust that `src/lib.rs` includes.

#[path = "src/notation.rs"]
mod notation;
#[path = "src/uses.rs"]
mod uses;

use std::path::PathBuf;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=api.txt");
    let directory = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets it"));
    fs::write(directory.join("program.rs"), uses::program(&fs::read_to_string("api.txt")?))
}
