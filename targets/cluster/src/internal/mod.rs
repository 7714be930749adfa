//! What Tribunal's crates share about clusters. It may change in any version.

mod cache;
mod colours;
mod responses;
mod trace;
mod zones;

pub use crate::redirect::Retry;
pub use cache::cache_folder;
pub use colours::without_colours;
pub use responses::{GRPC_FAILURES, grpc_code, http_headers};
pub use trace::{Activity, Traced, mark_synced};
pub use zones::{Layout, Zone, Zones};

/// Why a compare-and-set has failed, if its driver cannot vouch for the value that it has found.
pub const CAS_MISMATCH: &str = "the register has another value";

/// The lowest [stage](crate::System::start_stage) that begins only after the cluster was
/// [initialised](crate::System::initialize).
pub const AFTER_INIT: usize = 1 << 30;

/// How the reason begins for which a response was refused, if it has exceeded a limit.
pub const TOO_LARGE: &str = "the response is too large";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_of_a_coloured_log_stays() {
        for (output, text) in [
            ("\x1b[31mERROR\x1b[0m \x1b[38;5;208mé\x1b[m\n", "ERROR é\n"),
            ("\x1b[1mbold\x1b(B\x1b[m\tcell\r\n", "bold\tcell\r\n"),
            ("\x1b]8;;file:///a.rs\x1b\\a.rs\x1b]8;;\x1b\\:3", "a.rs:3"),
            ("\x1b]0;no end\nnext [31m", "next [31m"),
        ] {
            assert_eq!(without_colours(output), text, "{output:?}");
        }
    }
}
