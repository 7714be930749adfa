//! Names an anomaly by its operations and its field, and explains it with a shell script.
//!
//! The script repeats the requests of one experiment in a new name space, with `curl` or `redis-cli`. The two
//! requests under test are called A and B. Below the script, the explanation lists the fields that differ,
//! with the observed value and the value of each serial order or of the earlier read. A *symbol* such as
//! `${3/user/id}` in a request becomes a `jq` query on the answer to step 3, which the script keeps in `$r3`.

use super::fields::Difference;
use super::pairs::Order;
use super::space::Look;
use super::{Evidence, Sent, Space, Write, replace_symbols};
use crate::Anomaly;
use std::fmt::Write as _;

/// How many fields are shown, and how many characters of their values.
const SHOWN_FIELDS: usize = 3;
const LONGEST_VALUE: usize = 160;

const CONTENT_TYPE: &str = "Content-Type";

/// Returns the beginning of a text, on one line.
pub fn excerpt(text: &str) -> String {
    let line = text.split_whitespace().take(LONGEST_VALUE).collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(LONGEST_VALUE) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

fn shown(values: &[String]) -> String {
    if values.is_empty() { "absent".to_owned() } else { excerpt(&values.join(", ")) }
}

pub fn name_of_pair(subject: &Space, Difference { path, .. }: &Difference) -> String {
    let mut operations: Vec<_> = subject.pair.iter().map(|write| &*write.step.operation).collect();
    operations.sort_unstable();
    match (&operations[..], path.trim_end()) {
        ([one], field) if subject.is_interrupted => format!("not all or nothing: {one} in {field}"),
        ([one], field) => format!("half-applied {one} in {field}"),
        ([one, other], field) if one == other => format!("race of {one} with itself in {field}"),
        (both, field) => format!("race of {} in {field}", both.join(" with ")),
    }
}

/// Returns whether two differences are in the same field of the same read.
fn is_same_field(one: &Difference, other: &Difference) -> bool {
    one.read == other.read && one.path == other.path
}

/// Explains that no serial order explains a subject. The first of the `orders` is the nearest.
pub fn of_pair(
    evidence: &Evidence,
    name: String,
    subject: &Space,
    look: &Look,
    orders: &[Order<'_>],
) -> Anomaly {
    // Each order is shown with a field that rules it out.
    let mut fields: Vec<&Difference> = Vec::new();
    for Order { differences, .. } in orders {
        let is_shown =
            differences.iter().any(|difference| fields.iter().any(|field| is_same_field(difference, field)));
        if !is_shown && let Some(first) = differences.first() {
            fields.push(first);
        }
    }

    let mut story = script(evidence, subject, look, &fields);
    if let Some(failure) = &subject.failure {
        let _ = write!(story, "\nDuring A, this write to the database has failed:\n    {}", excerpt(failure));
    }
    for field in &fields {
        let _ =
            write!(story, "\n{}\n    {:12} {}", heading(look, field), "observed", shown(&field.values[0]));
        for Order { places, differences, .. } in orders {
            let values = match differences.iter().find(|difference| is_same_field(difference, field)) {
                Some(difference) => &difference.values[1],
                None => &field.values[0],
            };
            let label = match places[..] {
                [] => "no request",
                [0] => "only A",
                [_] => "only B",
                [0, ..] => "A, then B",
                _ => "B, then A",
            };
            let _ = write!(story, "\n    {label:12} {}", shown(values));
        }
    }
    Anomaly::new(&name, None, story, events(subject, look, &fields))
}

/// Explains that a later look at a space differs from the first, although nothing was written in between.
pub fn at_rest(evidence: &Evidence, space: &Space, look: &Look, differences: &[Difference]) -> Anomaly {
    let epochs = space.epoch + 1..=look.epoch;
    let faults: Vec<_> = evidence.faults.iter().filter(|fault| epochs.contains(&fault.epoch)).collect();
    let mut kinds: Vec<_> = faults.iter().map(|fault| fault.kind.as_str()).collect();
    kinds.dedup();
    let (name, when) = if look.epoch == space.epoch {
        ("replicas differ", String::new())
    } else if kinds.is_empty() {
        ("changed at rest", ", after an exit".to_owned())
    } else {
        ("changed at rest", format!(", after {}", kinds.join(", ")))
    };

    let fields: Vec<_> = differences.iter().take(SHOWN_FIELDS).collect();
    let mut story = script(evidence, space, look, &fields);
    for field in &fields {
        let [later, first] = field.values.each_ref().map(|values| shown(values));
        let home = space.looks[0].node;
        let _ = write!(
            story,
            "\n{}\n    on {home}: {first}\n    on {}{when}: {later}",
            heading(look, field),
            look.node
        );
    }
    let events = events(space, look, &fields).into_iter().chain(faults.iter().map(|fault| fault.event));
    Anomaly::new(&format!("{name} in {}", differences[0].path.trim_end()), None, story, events)
}

fn heading(look: &Look, field: &Difference) -> String {
    let step = &look.reads[field.read].step;
    match field.path[step.operation.len()..].trim() {
        "" => format!("The answer to {}:", Sent::of(&step.text).line),
        place => format!("The field {place} of {}:", Sent::of(&step.text).line),
    }
}

/// Returns the invocations that an anomaly cites: all writes of the space, and the reads of these fields.
fn events(space: &Space, look: &Look, fields: &[&Difference]) -> Vec<usize> {
    let reads = fields.iter().map(|field| &look.reads[field.read]);
    space.writes().chain(reads).map(|request| request.event).collect()
}

/// Returns the commands that repeat a space, and read these fields.
fn script(evidence: &Evidence, space: &Space, look: &Look, fields: &[&Difference]) -> String {
    let mut reads: Vec<_> = fields.iter().map(|field| &look.reads[field.read]).collect();
    reads.dedup_by_key(|read| read.event);
    let texts = space.writes().chain(reads.iter().copied()).map(|request| &*request.step.text);
    let texts: String = texts.chain(evidence.outline.headers.values().map(String::as_str)).collect();

    let mut lines = vec![
        "space=a$(od -An -N5 -tx1 /dev/urandom | tr -d ' ')".to_owned(),
        function(evidence, space, look),
    ];
    for write in evidence.logins.values().chain(&space.setup) {
        lines.push(match write.step.id {
            id if texts.contains(&format!("${{{id}/")) => format!("r{id}=$({})", command(write)),
            _ if write.answer.is_success() => command(write),
            _ => format!("{}  # refused", command(write)),
        });
    }
    for (write, label) in space.pair.iter().zip(["A", "B"]) {
        lines.push(format!(
            "{} &  # {label} on {}: status {}",
            command(write),
            write.node,
            write.answer.status
        ));
    }
    if !space.pair.is_empty() {
        lines.push("wait".to_owned());
    }
    if look.epoch != space.epoch {
        lines.push(
            "read -rp 'Inject the fault that is named below, wait for the server, and press Enter.'"
                .to_owned(),
        );
    }
    lines.extend(reads.into_iter().map(command));
    format!(
        "In Bash, these commands repeat the requests, if $node is the HOST:PORT of a server:\n    {}",
        lines.join("\n    ")
    )
}

/// Returns the shell function `call`, which adds what all requests have in common.
fn function(evidence: &Evidence, space: &Space, look: &Look) -> String {
    if look.reads.iter().all(|read| Sent::of(&read.step.text).target().is_none()) {
        return r#"call() { redis-cli -u "redis://$node" "$@"; }"#.to_owned();
    }

    let has_cookies = evidence.logins.values().chain(&space.setup).any(|write| write.answer.cookie.is_some());
    let mut options = if has_cookies { " -b cookies -c cookies" } else { "" }.to_owned();
    let mut kind = "application/json";
    for (name, value) in &evidence.outline.headers {
        if name.eq_ignore_ascii_case(CONTENT_TYPE) {
            kind = value;
        } else {
            options.push_str(" -H ");
            options.push_str(&quoted(&format!("{name}: {value}")));
        }
    }
    format!(
        r#"type={}; call() {{ curl -sg{options} -H "{CONTENT_TYPE}: $type" -X "$1" "$node$2" "${{@:3}}"; }}"#,
        quoted(kind)
    )
}

/// Returns the line of the script that sends a request with the shell function `call`.
fn command(write: &Write) -> String {
    let sent = Sent::of(&write.step.text);
    let words: Vec<String> = sent.line.split(' ').map(quoted).collect();
    let mut line = format!("call {}", words.join(" "));
    for (name, value) in sent.headers {
        line = if name.eq_ignore_ascii_case(CONTENT_TYPE) {
            format!("type={} {line}", quoted(&value))
        } else {
            format!("{line} -H {}", quoted(&format!("{name}: {value}")))
        };
    }
    if !sent.body.is_empty() {
        let _ = write!(line, " --data-raw {}", quoted(&sent.body));
    }
    line
}

/// Returns a text as one word of a shell, in which only its symbols are expanded.
fn quoted(text: &str) -> String {
    if !text.is_empty() && is_plain(text, "-+_./") {
        return text.to_owned();
    }

    let without_symbols = replace_symbols(text, |name| expansion(name).map(|_| String::new()));
    if without_symbols.is_some_and(|rest| is_plain(&rest, " -+_.,:;/?&=%@{}")) {
        return format!("\"{}\"", replace_symbols(text, expansion).unwrap_or_default());
    }

    // Single quotes expand nothing, so they are closed around each symbol.
    let escaped = text.replace('\'', r"'\''").replace('\n', r"'$'\n''").replace('\r', r"'$'\r''");
    let expanded = replace_symbols(&escaped, |name| match expansion(name) {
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
fn expansion(symbol: &str) -> Option<String> {
    match symbol.split_once('/') {
        None if is_plain(symbol, "") => Some(format!("${{{symbol}}}")),
        Some((step, pointer)) if is_plain(step, "") && is_plain(pointer, "_-/") => {
            let filters: Vec<String> = pointer.split('/').map(jq_filter).collect();
            Some(format!("$(jq -r '{}' <<<\"$r{step}\")", filters.join("|")))
        }
        _ => None,
    }
}

/// Returns the jq filter that selects one segment of a JSON pointer.
fn jq_filter(segment: &str) -> String {
    match segment.parse::<usize>() {
        Ok(index) => format!(".[{index}]"),
        Err(_) if segment.contains('-') => format!(".\"{segment}\""),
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
            "${1/';id'}",
            "*",
            "!",
            "a",
            "&",
        ];
        let mut rng = history::Rng::new(1);
        let texts = [(); 300].map(|()| [(); 4].map(|()| *rng.pick(&parts).unwrap()).concat());

        let script = format!("space=S; printf %s/ {}", texts.each_ref().map(|it| quoted(it)).join(" "));
        let printed = std::process::Command::new("bash").args(["-c", &script]).output().unwrap().stdout;
        assert_eq!(String::from_utf8(printed).unwrap(), texts.join("/").replace("${space}", "S") + "/");
    }
}
