//! Names and numbers as people type them. All options and input files use these rules.

/// Returns the normal form of a name: lower case, without the colon of a keyword, with `-` between the words.
pub fn name(text: &str) -> String {
    let text = text.trim();
    let text = text.strip_prefix(':').unwrap_or(text);
    text.chars().map(|c| if c == '_' || c.is_whitespace() { '-' } else { c.to_ascii_lowercase() }).collect()
}

/// Parses a whole number, also as `50.0`, `1_000` or `1e3`. Returns `None` for anything else, and for `1.000`
/// and `1,000`, which mean one in some countries and a thousand in others.
pub fn whole_number(text: &str) -> Option<i128> {
    let text = text.trim();
    if text.starts_with('_') || text.ends_with('_') {
        return None;
    }
    let text = text.replace('_', "");
    if text.contains(['e', 'E']) {
        return text.parse().ok().and_then(whole_float).map(i128::from);
    }
    let (digits, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let is_whole = fraction.len() != 3 && fraction.bytes().all(|digit| digit == b'0');
    if is_whole { digits.parse().ok() } else { None }
}

/// Returns the whole number that a floating-point number stands for; `None` if it has a fraction, or is so
/// large that it may have been rounded.
pub fn whole_float(number: f64) -> Option<i64> {
    const EXACT_BELOW: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;
    if number.fract() == 0.0 && number.abs() < EXACT_BELOW { Some(number as i64) } else { None }
}

/// Writes a text as one word for a POSIX shell, in quotation marks if it needs them.
pub fn shell_word(text: &str) -> String {
    let is_plain = !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "-_=+./,:@%".contains(c));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_name_are_equal() {
        for text in ["cas-register", ":cas-register", " CAS_Register ", ":Cas Register"] {
            assert_eq!(name(text), "cas-register");
        }
    }

    #[test]
    fn whole_numbers_may_be_written_in_several_ways() {
        for text in ["1000", " +1000 ", "1000.0", "1000.", "1000.00", "1_000", "1e3", "1.0E+3"] {
            assert_eq!(whole_number(text), Some(1000), "{text}");
        }
        assert_eq!(whole_number("-5.0"), Some(-5));
        assert_eq!(whole_number("18446744073709551615.0"), Some(u64::MAX.into()));
    }

    #[test]
    fn nothing_is_rounded_or_guessed() {
        for text in
            ["", ".", "1.5", "1.000", "1,000", "1e-1", "1e30", "9007199254740993e0", "nan", "_1", "0x10"]
        {
            assert_eq!(whole_number(text), None, "{text}");
        }
    }
}
