//! Large values for the built-in workloads. Histories keep their numbers; the system stores a text such as
//! `41 of 5000 bytes;41 of 5000 bytes;…`, every byte of which is checked when it is read.

use crate::typed;
use serde::{Deserialize, Deserializer, de::Error};

/// The allowed sizes in bytes. The smallest size has room for one `41 of 5000 bytes;` with any value.
const SIZES: std::ops::RangeInclusive<u32> = 64..=32 << 20;
/// The value that a damaged text is read as. No workload with large values writes this value.
const DAMAGED: i64 = i64::MIN;

/// The option `value_bytes` of a driver. By default a value is only its digits.
#[derive(Debug, Clone, Copy, Default)]
pub struct ValueSize(usize);

impl<'de> Deserialize<'de> for ValueSize {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<ValueSize, D::Error> {
        let size: u32 = typed::number(input)?;
        if size != 0 && !SIZES.contains(&size) {
            return Err(D::Error::custom(format!(
                "value_bytes must be 0, or {} to {}",
                SIZES.start(),
                SIZES.end()
            )));
        }
        Ok(ValueSize(size as usize))
    }
}

impl ValueSize {
    /// Returns the text that stands for a value.
    pub fn text(self, value: i64) -> String {
        if self.0 == 0 {
            return value.to_string();
        }
        let words = format!("{value} of {} bytes;", self.0);
        let mut text = words.repeat(self.0.div_ceil(words.len()));
        text.truncate(self.0);
        text
    }
}

/// Returns the value of a large text; `None` if it does not begin like one. A text with a wrong length or
/// content gives `i64::MIN`.
pub fn large_value(text: &str) -> Option<i64> {
    let (value, size) = text.split_once(" bytes;")?.0.split_once(" of ")?;
    let value = value.parse().ok()?;
    let size = size.parse().ok()?;
    Some(if text.len() == size && text == ValueSize(size).text(value) { value } else { DAMAGED })
}

/// Returns the value of a text of any size.
pub fn value(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| large_value(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_that_is_cut_off_or_mixed_with_another_has_no_value_that_was_written() {
        for (size, number) in [(0, -7), (64, i64::MAX), (64, -i64::MAX), (5000, 41)] {
            let text = ValueSize(size).text(number);
            assert!(value(&text) == Some(number) && (size == 0 || text.len() == size), "{text}");
        }
        let [old, new] = [41, 42].map(|number| ValueSize(5000).text(number));
        assert_eq!([value(&new[..4096]), value(&[&new[..4096], &old[4096..]].concat())], [Some(DAMAGED); 2]);
        assert_eq!(value("not found"), None);
    }
}
