//! Matches names as they are typed: `:PL-3`, `Strict_Serializable`, `cas-regster`.

pub(crate) use history::typed::name as normalize;
use strsim::osa_distance as distance;

/// Returns the known name that is closest to a misspelt one, as the end of a sentence:
/// ` (did you mean "lock"?)`. Empty if none is close.
pub(crate) fn did_you_mean<'n>(name: &str, known: impl IntoIterator<Item = &'n str>) -> String {
    let name = normalize(name);
    let near = known.into_iter().map(|other| (distance(&name, other), other));
    // One edit for every three letters, so that short names do not match everything.
    let near = near.filter(|(edits, other)| *edits <= other.len().min(name.len()).div_ceil(3).min(3));
    match near.min_by_key(|(edits, _)| *edits) {
        Some((_, nearest)) => format!(" (did you mean {nearest:?}?)"),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_name_are_equal() {
        for name in ["cas-register", ":cas-register", " CAS_Register ", ":Cas Register"] {
            assert_eq!(normalize(name), "cas-register");
        }
    }

    #[test]
    fn edits_are_counted() {
        for (one, other, slips) in [
            ("", "", 0),
            ("", "ab", 2),
            ("lock", "lock", 0),
            ("lokc", "lock", 1),
            ("regster", "register", 1),
            ("kitten", "sitting", 3),
        ] {
            assert_eq!((distance(one, other), distance(other, one)), (slips, slips), "{one} {other}");
        }
    }

    #[test]
    fn only_close_names_are_proposed() {
        let known = ["register", "lock", "set", "set-full"];
        assert_eq!(did_you_mean("regsiter", known), " (did you mean \"register\"?)");
        assert_eq!(did_you_mean(":Set_ful", known), " (did you mean \"set-full\"?)");
        assert_eq!(did_you_mean("frob", known), "");
        assert_eq!(did_you_mean("x", known), "");
    }
}
