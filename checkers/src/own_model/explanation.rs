//! Names an anomaly by its operations and its field, and explains it with a shell script.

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

pub fn excerpt(text: &str) -> String {
    let line = text.split_whitespace().take(LONGEST_VALUE).collect::<Vec<_>>().join(" ");
    line.char_indices().nth(LONGEST_VALUE).map_or(line.clone(), |(end, _)| format!("{}…", &line[..end]))
}

fn shown(values: &[String]) -> String {
    if values.is_empty() { "absent".to_owned() } else { excerpt(&values.join(", ")) }
}

pub fn name_of_pair(subject: &Space, Difference { path, .. }: &Difference) -> String {
    let mut operations: Vec<_> = subject.pair.iter().map(|it| &*it.step.operation).collect();
    operations.sort_unstable();
    match (&operations[..], path.trim_end()) {
        ([one], field) if subject.is_interrupted => format!("not all or nothing: {one} in {field}"),
        ([one], field) => format!("half-applied {one} in {field}"),
        ([one, other], field) if one == other => format!("race of {one} with itself in {field}"),
        (both, field) => format!("race of {} in {field}", both.join(" with ")),
    }
}

/// The nearest of the `orders` is the first.
pub fn of_pair(
    evidence: &Evidence,
    name: String,
    (subject, look): (&Space, &Look),
    orders: &[Order<'_>],
) -> Anomaly {
    // Each order is shown with a field that rules it out.
    let mut fields: Vec<&Difference> = Vec::new();
    let is_same = |a: &Difference, b: &Difference| (a.read, &a.path) == (b.read, &b.path);
    for Order { differences, .. } in orders {
        if !differences.iter().any(|it| fields.iter().any(|other| is_same(it, other))) {
            fields.extend(differences.first());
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
            let values =
                differences.iter().find(|it| is_same(it, field)).map_or(&field.values[0], |it| &it.values[1]);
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

pub fn at_rest(evidence: &Evidence, space: &Space, look: &Look, differences: &[Difference]) -> Anomaly {
    let faults: Vec<_> =
        evidence.faults.iter().filter(|it| (space.epoch + 1..=look.epoch).contains(&it.0)).collect();
    let mut kinds: Vec<_> = faults.iter().map(|it| &*it.2).collect();
    kinds.dedup();
    let (name, when) = match look.epoch == space.epoch {
        true => ("replicas differ", String::new()),
        false if kinds.is_empty() => ("changed at rest", ", after an exit".to_owned()),
        false => ("changed at rest", format!(", after {}", kinds.join(", "))),
    };

    let fields: Vec<_> = differences.iter().take(SHOWN_FIELDS).collect();
    let mut story = script(evidence, space, look, &fields);
    for field in &fields {
        let [later, first] = field.values.each_ref().map(|it| shown(it));
        let home = space.looks[0].node;
        let _ = write!(
            story,
            "\n{}\n    on {home}: {first}\n    on {}{when}: {later}",
            heading(look, field),
            look.node
        );
    }
    let events = events(space, look, &fields).into_iter().chain(faults.iter().map(|it| it.1));
    Anomaly::new(&format!("{name} in {}", differences[0].path.trim_end()), None, story, events)
}

fn heading(look: &Look, field: &Difference) -> String {
    let step = &look.reads[field.read].step;
    match field.path[step.operation.len()..].trim() {
        "" => format!("The answer to {}:", Sent::of(&step.text).line),
        place => format!("The field {place} of {}:", Sent::of(&step.text).line),
    }
}

fn events(space: &Space, look: &Look, fields: &[&Difference]) -> Vec<usize> {
    space.writes().chain(fields.iter().map(|it| &look.reads[it.read])).map(|it| it.event).collect()
}

/// Returns the commands that repeat a space, and read these fields.
fn script(evidence: &Evidence, space: &Space, look: &Look, fields: &[&Difference]) -> String {
    let mut reads: Vec<_> = fields.iter().map(|it| &look.reads[it.read]).collect();
    reads.dedup_by_key(|it| it.event);
    let texts = space.writes().chain(reads.iter().copied()).map(|it| &*it.step.text);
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
    if look.reads.iter().all(|it| Sent::of(&it.step.text).target().is_none()) {
        return r#"call() { redis-cli -u "redis://$node" "$@"; }"#.to_owned();
    }

    let has_cookies = evidence.logins.values().chain(&space.setup).any(|it| it.answer.cookie.is_some());
    let mut options = if has_cookies { " -b cookies -c cookies" } else { "" }.to_owned();
    let mut kind = "application/json";
    for (name, value) in &evidence.outline.headers {
        match name.eq_ignore_ascii_case(CONTENT_TYPE) {
            true => kind = value,
            false => options.extend([" -H ", &quoted(&format!("{name}: {value}"))]),
        }
    }
    format!(
        r#"type={}; call() {{ curl -sg{options} -H "{CONTENT_TYPE}: $type" -X "$1" "$node$2" "${{@:3}}"; }}"#,
        quoted(kind)
    )
}

fn command(write: &Write) -> String {
    let sent = Sent::of(&write.step.text);
    let mut line = format!("call {}", Vec::from_iter(sent.line.split(' ').map(quoted)).join(" "));
    for (name, value) in sent.headers {
        line = match name.eq_ignore_ascii_case(CONTENT_TYPE) {
            true => format!("type={} {line}", quoted(&value)),
            false => format!("{line} -H {}", quoted(&format!("{name}: {value}"))),
        };
    }
    if !sent.body.is_empty() {
        let _ = write!(line, " --data-raw {}", quoted(&sent.body));
    }
    line
}

/// Returns a text as one word of a shell, in which only its symbols are expanded.
fn quoted(text: &str) -> String {
    let is_plain =
        |text: &str, more: &str| text.chars().all(|it| it.is_ascii_alphanumeric() || more.contains(it));
    let expansion = |name: &str| match name.split_once('/') {
        None if is_plain(name, "") => Some(format!("${{{name}}}")),
        Some((step, pointer)) if is_plain(step, "") && is_plain(pointer, "_-/") => {
            let part = |it: &str| match it.parse::<usize>() {
                Ok(place) => format!(".[{place}]"),
                Err(_) if it.contains('-') => format!(".\"{it}\""),
                Err(_) => format!(".{it}"),
            };
            Some(format!(
                "$(jq -r '{}' <<<\"$r{step}\")",
                Vec::from_iter(pointer.split('/').map(part)).join("|")
            ))
        }
        _ => None,
    };

    let literal = replace_symbols(text, |name| expansion(name).map(|_| String::new()));
    match literal {
        _ if !text.is_empty() && is_plain(text, "-+_./") => text.to_owned(),
        Some(rest) if is_plain(&rest, " -+_.,:;/?&=%@{}") => {
            format!("\"{}\"", replace_symbols(text, expansion).unwrap_or_default())
        }
        _ => {
            let escaped = text.replace('\'', r"'\''").replace('\n', r"'$'\n''").replace('\r', r"'$'\r''");
            let expanded =
                |name: &str| Some(expansion(name).map_or(format!("${{{name}}}"), |it| format!("'\"{it}\"'")));
            format!("'{}'", replace_symbols(&escaped, expanded).unwrap_or_default())
        }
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
