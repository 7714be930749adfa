//! Recognises secrets by their form: by the name of a value, or by their place in a connection string.

use regex::Regex;
use std::ops::Range;
use std::sync::LazyLock;

/// How the names of secrets end, without separators. `tokens` and `token_ttl` are not among them.
const SECRET_ENDINGS: &[&str] = &[
    "password",
    "passwd",
    "passphrase",
    "requirepass",
    "masterauth",
    "secret",
    "token",
    "credential",
    "credentials",
    "apikey",
    "accesskey",
    "accountkey",
    "secretkey",
    "secretkeybase",
    "privatekey",
    "authkey",
    "licensekey",
    "encryptionkey",
    "signingkey",
];

/// The last words of names that ordinary values have too. Only a value that looks generated is a secret.
const DOUBTFUL_WORDS: [&str; 5] = ["key", "sig", "signature", "auth", "salt"];

/// The length from which a word with a digit looks generated.
const GENERATED: usize = 16;

/// The forms of a login in front of a host. The group is the secret.
static LOGINS: LazyLock<Regex> = LazyLock::new(|| {
    let forms = [
        // `scheme://user:password@host/`, where the user may be empty and the password may have an `@`.
        r#"://[^:/\s]*:([^/\s]+)@"#,
        // `scheme://token@host/`
        r"://([\w.~%-]{20,})@",
        // Go's driver for MySQL: `user:password@tcp(host)/` and `user:password@/database`.
        r#"(?:^|[\s="'])[\w.-]*:([^/\s]\S*)@(?:tcp[46]?\(|unix\(|/)"#,
        // Oracle's driver for JDBC.
        r"jdbc:oracle:\w+:\w+/(\S+)@",
    ];
    ascii_regex(&forms.join("|"))
});

/// A name with what separates it from its value: `password=`, `password = ` or `--password `.
static KEYWORDS: LazyLock<Regex> =
    LazyLock::new(|| ascii_regex(r"([\w.-]+)(?: += *|=)|(?:^|\s)(--[\w.-]+|requirepass|masterauth) +"));

/// Compiles a constant pattern. The library is built without the tables of Unicode, so classes are ASCII.
pub(super) fn ascii_regex(pattern: &str) -> Regex {
    let ascii =
        pattern.replace(r"\w", "[[:word:]]").replace(r"\s", "[[:space:]]").replace(r"\S", "[[:^space:]]");
    Regex::new(&ascii).expect("the pattern is a constant")
}

/// Returns where a value with this name has secrets, in order: all of it if the name is that of a secret, or
/// else the passwords and tokens of the connection strings in it.
pub fn secrets_in(name: &str, value: &str) -> Vec<Range<usize>> {
    let mut places = Vec::new();
    if is_secret(name, value) {
        places.push(0..value.len());
    } else if name.to_ascii_lowercase().ends_with("authorization") && !value.is_empty() {
        // The scheme, such as `Bearer`, stays.
        places.push(value.find(' ').map_or(0, |space| space + 1)..value.len());
    }

    for login in LOGINS.captures_iter(value) {
        places.extend(login.iter().skip(1).flatten().map(|secret| secret.range()));
    }
    for keyword in KEYWORDS.captures_iter(value) {
        let Some(name) = keyword.get(1).or(keyword.get(2)) else { continue };
        let place = value_of_keyword(value, name.range(), keyword.get_match().end());
        let is_option = keyword.get(2).is_some();
        let is_switch = name.as_str().starts_with("--no-") || value[place.clone()].starts_with('-');
        if is_secret(name.as_str(), &value[place.clone()]) && !(is_option && is_switch) {
            places.push(place);
        }
    }

    places.sort_by_key(|place| (place.start, usize::MAX - place.end));
    places.dedup_by(|later, earlier| later.start < earlier.end);
    places.retain(|place| !place.is_empty());
    places
}

/// Returns the place of the value that begins at `start` and belongs to the keyword at `name`, without its
/// quotation marks.
fn value_of_keyword(text: &str, name: Range<usize>, start: usize) -> Range<usize> {
    let rest = &text[start..];
    for (open, close) in [('\'', '\''), ('"', '"'), ('{', '}')] {
        if let Some(inside) = rest.strip_prefix(open)
            && !rest.starts_with("{{")
            && let Some(length) = length_of_quoted(inside, close)
        {
            return start + 1..start + 1 + length;
        }
    }

    // Each kind of connection string has its own separator, and allows the others in a value.
    let before = &text[..name.start];
    let is_of_ado = ["password", "pwd"].contains(&text[name].to_ascii_lowercase().as_str())
        && (before.trim_end().ends_with(';') || before.is_empty() && rest.contains(';'));
    let ends: &[char] = match before.chars().next_back() {
        _ if is_of_ado => &[';', '\n'],
        Some('?' | '&') => &['&', ' ', '\n'],
        Some(';') => &[';', ' ', '\n'],
        Some(',') => &[',', ' ', '\n'],
        _ => &[' ', '\t', '\n'],
    };
    let mut value = rest.split(ends).next().unwrap_or_default();
    // The connection string may itself be quoted, as in a command.
    for quote in ['"', '\''] {
        if before.matches(quote).count() % 2 == 1 {
            value = value.split(quote).next().unwrap_or_default();
        }
    }
    start..start + value.trim_end().len()
}

/// Returns the length of a text up to the character that closes it. libpq escapes that character with a
/// backslash, and ODBC doubles it.
pub(super) fn length_of_quoted(inside: &str, close: char) -> Option<usize> {
    let mut letters = inside.char_indices();
    while let Some((at, letter)) = letters.next() {
        if letter == '\\' || (letter == close && inside[at + 1..].starts_with(close)) {
            letters.next();
        } else if letter == close {
            return Some(at);
        }
    }
    None
}

/// Returns whether all of a value with this name is a secret.
pub fn is_secret(name: &str, value: &str) -> bool {
    // `fencing_token=true` and `private_key=/etc/key.pem` are settings, which a repeated run needs.
    let is_switch = ["", "true", "false", "yes", "no", "on", "off", "none"].contains(&value);
    let is_count = value.len() < 4 && value.bytes().all(|letter| letter.is_ascii_digit());
    let is_path = ["/", "./", "../"].iter().any(|start| value.starts_with(start))
        && !value.contains(|letter: char| letter.is_ascii_uppercase() || "+=".contains(letter));
    if is_switch || is_count || is_path {
        return false;
    }

    let looks_generated = value.len() >= GENERATED
        && value.contains(|letter: char| letter.is_ascii_digit())
        && !value.contains([' ', ':']);
    // A hidden secret must be recognised again.
    let is_hidden = value == crate::backends::interface::secret::HIDDEN;
    names_secret(name)
        || (DOUBTFUL_WORDS.contains(&last_word(name).as_str()) && (looks_generated || is_hidden))
}

/// Returns whether a name is that of a secret, whatever its value is.
pub fn names_secret(name: &str) -> bool {
    let joined = name.to_ascii_lowercase().replace(['-', '.', '_'], "");
    ["pass", "pwd", "pw"].contains(&last_word(name).as_str())
        || SECRET_ENDINGS.iter().any(|ending| joined.ends_with(ending))
}

/// Returns the last word of a name such as `db_user` or `--db-user`, in lower case.
pub(super) fn last_word(name: &str) -> String {
    name.rsplit(['-', '.', '_']).next().unwrap_or_default().to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn the_secrets_of_connection_strings_are_found_whole() {
        for marked in [
            "postgres://ann:<a:b@c>@db:5432/x@y",
            "redis://:<p%40ss>@cache/0 amqp://bob:<other>@mq",
            "https://<ghp_0123456789abcdefghij>@example.org/a.git",
            "jdbc:postgresql://db/shop?user=app&password=<a;b,c>&ssl=true",
            "mongodb://ann:<one>@db/?tlsCertificateKeyFilePassword=<two>",
            "https://api/v1?api_key=<abcd>&access_token=<efgh>&key=<AIza0123456789abcdef>",
            "host=db password=<a&b;c> user=app",
            r"host=db password = '<a b\'c>' user=app",
            "Server=db;User Id=app;Password=<a b&c>;Encrypt=true",
            "Password=<a b>;Server=db",
            "Driver={PostgreSQL};Uid=app;Pwd={<a;b}}c>};",
            "Server=db; Password=\"<a;b>\"",
            "jdbc:sqlserver://db:1433;user=sa;password=<abcd>",
            "cache:6379,password=<abcd>,ssl=true",
            "app:<p@ss/w:rd>@tcp(db:3306)/shop?parseTime=true",
            "app:<abcd>@/shop",
            "jdbc:oracle:thin:scott/<tiger>@db:1521/orcl",
            "cd a; PGPASSWORD=<abcd> psql 'host=db password=<efgh>' -c x",
            "redis-server --requirepass <abcd> --port 1",
            "http://db:80/a@b?key=counter&tokens=9000&fencing_token=true",
            "t --no-token a --token -v --bypass b ssh://git@example.org",
        ] {
            let text = marked.replace(['<', '>'], "");
            let mut found = text.clone();
            for place in secrets_in("db", &text).into_iter().rev() {
                found.insert(place.end, '>');
                found.insert(place.start, '<');
            }
            assert_eq!(found, marked);
        }
    }

    #[test]
    fn any_text_gives_places_in_order() {
        let pieces = [
            "password", "=", "://", ":", "@", "tcp(", "/", ";", "?", "&", "'", "\"", "{", "}", "\\", " ",
            "é", "--",
        ];
        let mut rng = Rng::new(1);
        for _ in 0..tiers::scaled(2_000, 500_000) {
            let text: String = (0..rng.below(12)).map(|_| *rng.pick(&pieces).unwrap()).collect();
            let places = secrets_in("db", &text);
            assert!(places.windows(2).all(|pair| pair[0].end <= pair[1].start), "{text}");
            assert!(places.into_iter().all(|place| text.get(place).is_some()), "{text}");
        }
    }
}
