//! Parses sizes in bytes on the command line.

/// The accepted units, each with its number of bytes. Single letters are binary, as in most tools.
const UNITS: [(&str, u64); 17] = [
    ("", 1),
    ("b", 1),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("k", 1 << 10),
    ("m", 1 << 20),
    ("g", 1 << 30),
    ("t", 1 << 40),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
    ("ki", 1 << 10),
    ("mi", 1 << 20),
    ("gi", 1 << 30),
];

/// Parses a positive size such as `2GiB`, `512 MB`, `1.5g` or `1000000`. Returns whole bytes, rounded down.
///
/// # Errors
/// If the text is no size, or the size is too large for this machine.
pub fn parse(text: &str) -> Result<usize, String> {
    let trimmed = text.trim();
    let unit_start = trimmed.find(char::is_alphabetic).unwrap_or(trimmed.len());
    let (number, unit) = trimmed.split_at(unit_start);
    let Some(unit) = bytes_of_unit(unit) else { return Err(not_a_size(text)) };

    let number = number.trim_end();
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if !is_digits(whole) || !is_digits(fraction) {
        return Err(not_a_size(text));
    }
    let fraction: f64 = format!("0.{fraction}").parse().map_err(|_| not_a_size(text))?;

    match total_bytes(whole, fraction, unit) {
        Some(0) => Err(not_a_size(text)),
        Some(bytes) => Ok(bytes),
        None => Err(format!("{text:?} is more than this machine can address")),
    }
}

fn bytes_of_unit(unit: &str) -> Option<u64> {
    let (_, bytes) = UNITS.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
    Some(bytes)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Multiplies a number, given as its whole part and its fraction, by a unit. Returns `None` on overflow.
fn total_bytes(whole: &str, fraction: f64, unit: u64) -> Option<usize> {
    let of_whole = whole.parse::<u64>().ok()?.checked_mul(unit)?;
    let of_fraction = (fraction * unit as f64) as u64;
    usize::try_from(of_whole.checked_add(of_fraction)?).ok()
}

fn not_a_size(text: &str) -> String {
    format!("{text:?} is not a number of bytes such as 512MiB, 2GB or 1000000")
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
            ("1TB", 1_000_000_000_000),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
        for text in
            ["", "much", "0", "0.0GB", "-1", "4GX", "4.GB", ".5GB", "1e9", "4GB x", "1,5GB", "GB", "1.2.3g"]
        {
            assert!(parse(text).is_err_and(|why| why.contains("such as 512MiB, 2GB")), "{text}");
        }
        assert!(parse("99999999TB").is_err_and(|why| why.contains("address")));
    }
}
