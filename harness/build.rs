//! Passes the level of optimisation to the program, whose benchmarks report it.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=TRIBUNAL_OPT_LEVEL={}", std::env::var("OPT_LEVEL").unwrap_or_default());
}
