//! The values of options that consist of two numbers.

use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;
use std::time::Duration;

/// The minimum and maximum number of operations in a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnLength(pub u32, pub u32);

impl Display for TxnLength {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// The moment at which a run continues with another seed, and this seed. Written as `12300ms:5`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    /// The time of the test.
    pub at: Duration,
    /// The seed of everything that is chosen later.
    pub seed: u64,
}

impl FromStr for Branch {
    type Err = String;

    fn from_str(text: &str) -> Result<Branch, String> {
        let (at, seed) = text.split_once(':').ok_or("expected TIME:SEED, such as 12.3s:5")?;
        let seed = seed.parse().map_err(|error| format!("the seed {seed:?}: {error}"))?;
        Ok(Branch { at: nemesis::duration(at)?, seed })
    }
}

impl Display for Branch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}ns:{}", self.at.as_nanos(), self.seed)
    }
}

/// Reads a percentage such as `2.5%`, and returns it in thousandths, of which it may have `most`.
pub fn share(text: &str, most: u16) -> Result<u16, String> {
    let text = text.trim();
    // Another number without `%` could be meant as a fraction or as a percentage.
    let number = if text == "0" { Some(text) } else { text.strip_suffix('%') };
    let permille = number.and_then(|number| number.trim().parse::<f64>().ok()).map(|percent| 10.0 * percent);
    match permille {
        Some(permille)
            if (0.0..=f64::from(most)).contains(&permille) && (permille - permille.round()).abs() < 1e-6 =>
        {
            Ok(permille.round() as u16)
        }
        _ => Err(format!("use a percentage such as 10% or 2.5%, up to {}%, not {text:?}", most / 10)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_branch_is_written_as_it_is_read() {
        let branch: Branch = "12.3s:5".parse().unwrap();
        assert_eq!(branch, Branch { at: Duration::from_millis(12_300), seed: 5 });
        assert_eq!(branch.to_string().parse(), Ok(branch));
        for wrong in ["12s", "x:5", "12s:x"] {
            assert!(wrong.parse::<Branch>().is_err(), "{wrong}");
        }
    }
}
