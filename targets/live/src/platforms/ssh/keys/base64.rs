//! Base64, the notation of keys, salts and fingerprints in SSH's files and messages.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

/// Fingerprints are written without padding, keys with it.
const ENGINE: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Returns these bytes in base64, padded with `=`.
pub fn encode(bytes: &[u8]) -> String {
    ENGINE.encode(bytes)
}

/// Returns the bytes that a text stands for, or `None` if it is not base64.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    ENGINE.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_is_written_but_may_be_missing() {
        assert_eq!(encode(b"f"), "Zg==");
        assert_eq!(decode("Zg=="), Some(b"f".to_vec()));
        assert_eq!(decode("Zg"), Some(b"f".to_vec()));
        assert!(decode("Z").is_none() && decode("Zm9v!").is_none() && decode("Zm 9v").is_none());
    }
}
