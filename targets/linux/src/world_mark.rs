//! How a process knows that it runs in a world of machines in virtual time.

/// The variable that is set for all programs in a world.
pub const VARIABLE: &str = "TRIBUNAL_SIMULATED";

/// Returns whether this process runs in a world.
pub fn is_inside() -> bool {
    std::env::var_os(VARIABLE).is_some()
}
