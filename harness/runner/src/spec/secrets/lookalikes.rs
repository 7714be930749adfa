//! Tells a secret from other text that has the same characters.
//!
//! A password such as `postgres` or `1` is also a name, a value or a part of a file format. To overwrite it
//! there would corrupt the file, and would give the password away.

use crate::spec::secret_forms::names_secret;
use std::ops::Range;

/// The minimum length of a secret that is searched everywhere, and of one that has only digits.
pub const SHORTEST: usize = 4;
const SHORTEST_NUMBER: usize = 8;

/// The length below which a secret counts only as a whole word.
const SHORTEST_PART: usize = 6;

/// How many bytes before and after a secret decide whether it is one.
pub const CONTEXT: usize = 64;

/// The passwords of tutorials, and the words that Tribunal's own files have as values.
const COMMON_WORDS: &str = "\
    123456 administrator changeit changeme default development example guest localhost password passwd root \
    secret testing token username cassandra clickhouse cockroach elastic etcd kafka keycloak mariadb \
    minioadmin mongodb mysql nats neo4j oracle postgresql rabbitmq redis valkey zookeeper true false null none \
    tribunal history invalid unknown invoke info failed failure error timeout refused skipped installed \
    doubtful injected repaired complete interrupted violated main final setup login subject twin other \
    settled again long partition bridge ring isolate halves majority minority leader follower primary random \
    kill crash pause terminate restart start stop heal clock disk damage corrupt packet delay loss member \
    pressure request reply clients server process nodes local netns docker compose kubernetes simulated auto \
    register counter queue bank lock append list transactions read write value status linearizable \
    sequential serializable snapshot-isolation read-committed repeatable-read causal eventual strict \
    availability coverage deaths anomaly verdict testsuites testcase report latest store sweep search \
    scenario system workload operations nemesis plan check seed body script style class function color";

/// Returns whether a secret is too common to be searched everywhere. `names` has the names that the test
/// uses for other things.
pub fn is_common(secret: &str, names: &str) -> bool {
    is_public(secret, names) || (is_number(secret) && secret.len() < SHORTEST_NUMBER)
}

/// Returns whether a password is so short or so well known that it protects nothing.
pub fn is_public(secret: &str, names: &str) -> bool {
    secret.len() < SHORTEST || names.contains(secret) || COMMON_WORDS.contains(&secret.to_ascii_lowercase())
}

fn is_number(text: &str) -> bool {
    text.parse::<f64>().is_ok()
}

/// Returns whether the bytes at `place`, which spell a secret, are that secret. A common secret counts only
/// where passwords stand, and a short one or a number only as a whole word. Numbers, literals and lower-case
/// keys of JSON never count, because masking them would break the format.
pub fn is_secret_at(bytes: &[u8], place: Range<usize>, is_common: bool) -> bool {
    let before = &bytes[place.start.saturating_sub(CONTEXT)..place.start];
    let after = &bytes[place.end..bytes.len().min(place.end + CONTEXT)];
    if is_common && !is_in_place_of_password(before, after) {
        return false;
    }

    let found = &bytes[place];
    let is_scalar =
        str::from_utf8(found).is_ok_and(|text| is_number(text) || ["true", "false", "null"].contains(&text));
    if (is_scalar || found.len() < SHORTEST_PART) && !is_whole_word(before, after) {
        return false;
    }
    if is_scalar {
        return !is_scalar_of_json(before, after);
    }
    let is_word = found.iter().all(|byte| byte.is_ascii_lowercase() || *byte == b'_');
    !(is_word && is_in_key_of_json(before, after))
}

fn is_whole_word(before: &[u8], after: &[u8]) -> bool {
    let follows_escape = matches!(before, [.., b'\\', b'n' | b'r' | b't']);
    (follows_escape || !before.last().is_some_and(u8::is_ascii_alphanumeric))
        && !after.first().is_some_and(u8::is_ascii_alphanumeric)
}

/// Returns whether a text stands where passwords do: in `user:TEXT@`, or after `password=`, `"password": ` or
/// `--password `.
fn is_in_place_of_password(before: &[u8], after: &[u8]) -> bool {
    if !before.last().is_some_and(|byte| b"=: \"'".contains(byte))
        || after.first().is_some_and(|byte| is_of_name(*byte))
    {
        return false;
    }
    if before.ends_with(b":") && after.starts_with(b"@") {
        // `kill:leader@2s` is a fault.
        let word = before.rsplit(|byte| b" \"".contains(byte)).next().unwrap_or_default();
        return word.windows(3).any(|three| three == b"://") || after.starts_with(b"@tcp(");
    }

    let separators = before.iter().rev().take_while(|byte| b"=: \"'\\".contains(byte)).count();
    let (rest, separator) = before.split_at(before.len() - separators);
    let name = rest.rsplit(|byte| !is_of_name(*byte)).next().unwrap_or_default();
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    let is_assigned = separator.contains(&b'=') || separator.contains(&b':') || name.starts_with("--");
    // Locks have tokens too, which are small numbers.
    is_assigned && names_secret(&name) && !name.ends_with("token")
}

fn is_of_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)
}

/// Returns whether a number or a word such as `true` stands in JSON without quotation marks.
fn is_scalar_of_json(before: &[u8], after: &[u8]) -> bool {
    let is_in_fraction =
        matches!(before, [.., b'0'..=b'9', b'.']) || matches!(after, [b'.', b'0'..=b'9', ..]);
    let before = before.strip_suffix(b"-").unwrap_or(before).trim_ascii_end();
    let is_element = matches!(before.last(), Some(b'[' | b','))
        && matches!(after.trim_ascii_start().first(), Some(b']' | b','));
    is_in_fraction || is_element || before.ends_with(b"\":")
}

fn is_in_key_of_json(before: &[u8], after: &[u8]) -> bool {
    let opening = before.iter().rev().find(|byte| !is_of_name(**byte));
    let rest = after.iter().skip_while(|byte| is_of_name(**byte) || **byte == b'\\');
    opening == Some(&b'"') && rest.take(2).eq(b"\":")
}
