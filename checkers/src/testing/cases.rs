//! The number of random histories that a test checks.
//!
//! `TRIBUNAL_CASES=1000000 cargo test --release -p tribunal-checkers --lib` runs every randomised test with a
//! million histories, which takes some twenty minutes on two cores.

/// Returns the number set in the environment; else `soak` in the soak tier, and a twentieth of it in the
/// default tier.
pub(crate) fn cases(soak: u64) -> u64 {
    let chosen = std::env::var("TRIBUNAL_CASES").ok().and_then(|cases| cases.parse().ok());
    chosen.unwrap_or(tiers::scaled(soak.div_ceil(20), soak))
}
