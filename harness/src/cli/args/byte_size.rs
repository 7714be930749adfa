//! Parses sizes in bytes on the command line.

use bytesize::ByteSize;

/// Parses a positive size such as `2GiB`, `512 MB`, `1.5g` or `1000000`. Returns whole bytes, rounded down.
///
/// # Errors
/// If the text is no size, or the size is too large for this machine.
pub fn parse(text: &str) -> Result<usize, String> {
    // A single letter is a binary unit, as for Docker and Java. The library would take it for a decimal one.
    let mut size = text.trim().to_ascii_lowercase();
    if size.ends_with(['k', 'm', 'g', 't']) {
        size += "ib";
    }

    match size.parse() {
        Ok(ByteSize(0)) | Err(_) => {
            Err(format!("{text:?} is not a number of bytes such as 512MiB, 2GB or 1000000"))
        }
        Ok(ByteSize(bytes)) if bytes < usize::MAX as u64 => Ok(bytes as usize),
        Ok(_) => Err(format!("{text:?} is more than this machine can address")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimal_and_binary_units_are_distinguished() {
        for (text, bytes) in [
            ("1000000", 1_000_000),
            ("7b", 7),
            ("4GB", 4_000_000_000),
            ("4 gb", 4_000_000_000),
            ("300kB", 300_000),
            ("2GiB", 2 << 30),
            ("2G", 2 << 30),
            ("2Gi", 2 << 30),
            ("512m", 512 << 20),
            ("1.5g", 3 << 29),
            ("0.25kB", 250),
            (".5GB", 500_000_000),
            ("1TB", 1_000_000_000_000),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
        for text in ["", "much", "0", "0.0GB", "-1", "4GX", "1e9", "4GB x", "1,5GB", "GB", "1.2.3g"] {
            assert!(parse(text).is_err_and(|why| why.contains("such as 512MiB, 2GB")), "{text}");
        }
        assert!(parse("99999999TB").is_err_and(|why| why.contains("address")));
    }
}
