//! Writes a shell script that repeats the requests of one experiment, with `curl` or `redis-cli`.
//!
//! A *symbol* such as `${3/user/id}` in a request becomes a `jq` query on the answer to step 3, which the
//! script keeps in `$r3`. All other text is sent exactly as it was recorded.

use super::values::{self, COOKIE, CSRF, ETAG, LOCATION, ONLY};
use super::{Evidence, Sent, Space, Write, replace_symbols};
use std::collections::BTreeMap;
use std::fmt::Write as _;

const CONTENT_TYPE: &str = "Content-Type";

/// The symbols that are variables of the script.
const VARIABLES: [&str; 5] = ["space", "node", "ip", "password", "credentials"];

/// The shell function that prints a header from the file that `curl -D` has written.
const HEADER: &str = r#"header() { sed -n "s/^$1: *//Ip" "$2" | tr -d '\r'; }"#;
/// The shell function that prints the CSRF token in the cookie jar.
const TOKEN: &str = r#"csrf() { printf %b "$(awk 'tolower($6) ~ /[cx]srf/ { token = $7 } END { print token }' cookies | sed 's/%/\\x/g')"; }"#;

/// The command that follows the status 202.
const PAUSE: &str = "sleep 2  # or as long as the work in the background takes";

/// The part of a request that a text belongs to. It decides how the values of symbols are escaped.
#[derive(Clone, Copy)]
enum Part {
    Path,
    Body,
    Other,
}

/// Returns the commands that repeat a space and then make these reads. With `has_fault` they wait for the
/// user to inject a fault before the reads.
pub fn of(evidence: &Evidence, space: &Space, reads: &[&Write], has_fault: bool) -> String {
    let function = function(evidence, space);
    let token_header = token_header(evidence, space);
    let texts = evidence.logins.values().chain(space.writes()).chain(reads.iter().copied());
    let texts = texts.map(|request| &*request.step.text);
    let texts: String = texts.chain(evidence.outline.headers.values().map(String::as_str)).collect();

    let mut lines = vec!["space=a$(od -An -N5 -tx1 /dev/urandom | tr -d ' ')".to_owned()];
    for (is_needed, definition) in [
        (texts.contains("${ip}"), "ip=${node%:*}"),
        (texts.contains(ETAG) || texts.contains(LOCATION), HEADER),
        (texts.contains(&format!("${{{CSRF}}}")) || token_header.is_some(), TOKEN),
    ] {
        if is_needed {
            lines.push(definition.to_owned());
        }
    }
    lines.push(function);

    for write in evidence.logins.values().chain(&space.setup) {
        let id = write.step.id;
        let mut line = command(write, token_header);
        if [ETAG, LOCATION].iter().any(|header| texts.contains(&format!("${{{id}/{header}}}"))) {
            let _ = write!(line, " -D h{id}");
        }
        lines.push(match line {
            line if texts.contains(&format!("${{{id}/")) => format!("r{id}=$({line})"),
            line if write.answer.is_success() => line,
            line => format!("{line}  # refused"),
        });
        if write.answer.is_queued() {
            lines.push(PAUSE.to_owned());
        }
    }
    for (write, label) in space.pair.iter().zip(["A", "B"]) {
        lines.push(format!(
            "{} &  # {label} on {}: status {}",
            command(write, token_header),
            write.node,
            write.answer.status
        ));
    }
    if !space.pair.is_empty() {
        lines.push("wait".to_owned());
    }
    if space.pair.iter().any(|write| write.answer.is_queued()) {
        lines.push(PAUSE.to_owned());
    }
    if has_fault {
        lines.push(
            "read -rp 'Inject the fault that is named below, wait for the server, and press Enter.'"
                .to_owned(),
        );
    }
    lines.extend(reads.iter().map(|read| command(read, token_header)));
    format!(
        "In Bash, these commands repeat the requests, if $node is the HOST:PORT of a server:\n    {}",
        lines.join("\n    ")
    )
}

/// Returns the shell function `call`, which adds what all requests have in common.
fn function(evidence: &Evidence, space: &Space) -> String {
    let reads = space.looks.iter().flat_map(|look| &look.reads);
    if reads.chain(space.writes()).all(|request| Sent::of(&request.step.text).target().is_none()) {
        return r#"call() { redis-cli -u "redis://$node" "$@"; }"#.to_owned();
    }

    let has_cookies = !cookies(evidence, space).is_empty();
    let mut options = if has_cookies { " -b cookies -c cookies" } else { "" }.to_owned();
    let mut kind = "application/json";
    for (name, value) in &evidence.outline.headers {
        if name.eq_ignore_ascii_case(CONTENT_TYPE) {
            kind = value;
        } else {
            options.push_str(&header_option(name, value));
        }
    }
    format!(
        r#"type={}; call() {{ curl -sg{options} -H "{CONTENT_TYPE}: $type" -X "$1" "$node$2" "${{@:3}}"; }}"#,
        quoted(kind, Part::Other)
    )
}

fn cookies<'a>(evidence: &'a Evidence, space: &'a Space) -> BTreeMap<&'a str, &'a str> {
    values::cookies(evidence.logins.values().chain(&space.setup).map(|write| &write.answer))
}

/// Returns the header that repeats the CSRF token of a cookie, unless the common headers have one.
fn token_header(evidence: &Evidence, space: &Space) -> Option<&'static str> {
    if evidence.outline.headers.keys().any(|name| values::is_csrf(name)) {
        return None;
    }
    cookies(evidence, space).into_keys().find(|name| values::is_csrf(name)).map(values::csrf_header)
}

/// Returns the option of `curl` for a header. The driver encodes `Basic USER:PASSWORD`, as `-u` does.
fn header_option(name: &str, value: &str) -> String {
    match value.strip_prefix("Basic ") {
        Some(user) if name.eq_ignore_ascii_case("authorization") && user.contains(':') => {
            format!(" -u {}", quoted(user, Part::Other))
        }
        _ => format!(" -H {}", quoted(&format!("{name}: {value}"), Part::Other)),
    }
}

/// Returns the line of the script that sends a request with the shell function `call`.
fn command(write: &Write, token_header: Option<&str>) -> String {
    let mut sent = Sent::of(&write.step.text);
    if let Some(name) = token_header
        && !sent.headers.keys().any(|name| values::is_csrf(name))
    {
        sent.headers.insert(name.to_owned(), format!("${{{CSRF}}}"));
    }

    let part = if sent.target().is_some() { Part::Path } else { Part::Other };
    let words: Vec<String> = sent.line.split(' ').map(|word| quoted(word, part)).collect();
    let mut line = format!("call {}", words.join(" "));
    for (name, value) in sent.headers {
        line = if name.eq_ignore_ascii_case(CONTENT_TYPE) {
            format!("type={} {line}", quoted(&value, Part::Other))
        } else {
            line + &header_option(&name, &value)
        };
    }
    if !sent.body.is_empty() {
        let _ = write!(line, " --data-raw {}", quoted(&sent.body, Part::Body));
    }
    line
}

/// Returns a text as one word of a shell, in which only its symbols are expanded.
fn quoted(text: &str, part: Part) -> String {
    if !text.is_empty() && is_plain(text, "-+_./") {
        return text.to_owned();
    }

    let without_symbols = replace_symbols(text, |name| expansion(name, part).map(|_| String::new()));
    if without_symbols.is_some_and(|rest| is_plain(&rest, " -+_.,:;/?&=%@{}")) {
        return format!("\"{}\"", replace_symbols(text, |name| expansion(name, part)).unwrap_or_default());
    }

    // Single quotes expand nothing, so they are closed around each symbol.
    let escaped = text.replace('\'', r"'\''").replace('\n', r"'$'\n''").replace('\r', r"'$'\r''");
    let expanded = replace_symbols(&escaped, |name| match expansion(name, part) {
        Some(expansion) => Some(format!("'\"{expansion}\"'")),
        None => Some(format!("${{{name}}}")),
    });
    format!("'{}'", expanded.unwrap_or_default())
}

/// Returns whether a text has only ASCII letters, digits and the `allowed` characters.
fn is_plain(text: &str, allowed: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || allowed.contains(character))
}

/// Returns the shell expression for a symbol: a variable, or a field in the answer to an earlier step.
fn expansion(symbol: &str, part: Part) -> Option<String> {
    let Some((step, pointer)) = symbol.split_once('/') else {
        return match symbol {
            CSRF => Some("$(csrf)".to_owned()),
            _ if VARIABLES.contains(&symbol) => Some(format!("${{{symbol}}}")),
            _ => None,
        };
    };
    if step.parse::<u32>().is_err() || !is_plain(pointer, "_-/@") {
        return None;
    }

    if let Some(name) = pointer.strip_prefix(COOKIE) {
        return Some(format!("$(awk '$6 == \"{name}\" {{ print $7 }}' cookies)"));
    }
    let escape = match part {
        Part::Path => "|@uri",
        Part::Body => "|tostring|@json|.[1:-1]",
        Part::Other => "",
    };
    Some(match pointer {
        ETAG => format!("$(header etag h{step})"),
        LOCATION => format!("$(basename \"$(header location h{step} | sed 's/[?#].*//')\")"),
        _ => {
            let filters: Vec<String> = pointer.split('/').map(jq_filter).collect();
            let space = if pointer.contains(ONLY) { " --arg s \"$space\"" } else { "" };
            format!("$(jq -r{space} '{}{escape}' <<<\"$r{step}\")", filters.join("|"))
        }
    })
}

/// Returns the jq filter that selects one segment of a JSON pointer.
fn jq_filter(segment: &str) -> String {
    match segment.parse::<usize>() {
        Ok(index) => format!(".[{index}]"),
        Err(_) if segment == ONLY => "(select(length==1)//map(select(tostring|contains($s))))[0]".to_owned(),
        Err(_) if segment.contains(['-', '@']) => format!(".\"{segment}\""),
        Err(_) => format!(".{segment}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_expands_only_the_symbols_of_a_text() {
        let parts = [
            "${space}",
            "$(id)",
            "`id`",
            "'",
            "\"",
            "\\",
            "\n",
            " ",
            "${a;id}",
            "${HOME}",
            "${1/';id'}",
            "*",
            "!",
            "a",
            "&",
        ];
        let mut rng = history::Rng::new(1);
        let texts = [(); 300].map(|()| [(); 4].map(|()| *rng.pick(&parts).unwrap()).concat());

        let script =
            format!("space=S; printf %s/ {}", texts.each_ref().map(|it| quoted(it, Part::Body)).join(" "));
        let printed = std::process::Command::new("bash").args(["-c", &script]).output().unwrap().stdout;
        assert_eq!(String::from_utf8(printed).unwrap(), texts.join("/").replace("${space}", "S") + "/");
    }
}
