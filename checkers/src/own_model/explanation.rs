//! Names an anomaly by its operations and its field, and explains it.
//!
//! The explanation begins with the two requests under test, A and B, and their answers. A script that repeats
//! the experiment follows. It ends with the fields that differ, with the observed value and the value of each
//! serial order or of the earlier read.

use super::fields::Difference;
use super::pairs::Order;
use super::space::Look;
use super::{Evidence, Sent, Space, Write, answers, script};
use crate::Anomaly;
use history::wording::shortened;
use std::fmt::Write as _;

/// How many fields are shown, and how many characters of their values.
const SHOWN_FIELDS: usize = 3;
const LONGEST_VALUE: usize = 160;

/// Returns the beginning of a text, on one line.
pub fn excerpt(text: &str) -> String {
    let line = text.split_whitespace().take(LONGEST_VALUE).collect::<Vec<_>>().join(" ");
    shortened(line, LONGEST_VALUE)
}

fn shown(values: &[String]) -> String {
    if values.is_empty() { "absent".to_owned() } else { excerpt(&values.join(", ")) }
}

/// Names the operations of a pair, as in `PUT /a with itself`.
pub fn operations_of(subject: &Space) -> String {
    let mut operations: Vec<_> = subject.pair.iter().map(|write| &*write.step.operation).collect();
    operations.sort_unstable();
    match operations[..] {
        [one, other] if one == other => format!("{one} with itself"),
        _ => operations.join(" with "),
    }
}

/// Names the anomaly of a subject, which shows in `field`.
pub fn name_of_pair(subject: &Space, field: &str) -> String {
    let kind = match subject.pair.len() {
        1 if subject.is_interrupted => "not all or nothing:",
        1 => "half-applied",
        _ => "race of",
    };
    format!("{kind} {} in {field}", operations_of(subject))
}

/// Explains that both requests of a pair have succeeded, although each of these orders refuses its second.
pub fn of_answers(
    evidence: &Evidence,
    name: &str,
    subject: &Space,
    orders: &[answers::Order<'_>],
) -> Anomaly {
    let look = subject.calm_looks().next_back();
    let reads: Vec<&Write> = look.and_then(|look| look.reads.first()).into_iter().collect();

    let mut story = as_http(subject) + &script::of(evidence, subject, &[], false);
    let mut twins = orders.iter().flat_map(|order| &order.twins);
    story += if twins.any(|twin| twin.pair.iter().all(|write| write.answer.is_success())) {
        "\nEach request was answered as if it came first, but in each serial order the second gets another answer:"
    } else {
        "\nBoth requests have succeeded, but each serial order refuses the second:"
    };
    for order in orders {
        let Some([first, second]) = order.twins.first().map(|twin| &twin.pair[..]) else { continue };
        let label = if order.indexes[0] == 0 { "A, then B" } else { "B, then A" };
        let location = second.answer.headers.get("location").map_or("", String::as_str);
        let refusal = excerpt(&format!("{location} {}", second.answer.body));
        let _ = write!(
            story,
            "\n    {label:12} {}, then {} {refusal}",
            first.answer.status, second.answer.status
        );
    }
    // A repetition of the experiment needs a read.
    Anomaly::new(name, None, story, subject.writes().chain(reads).map(|request| request.event))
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

    let mut story = requests(evidence, subject, look, &fields);
    if let Some(failure) = &subject.failure {
        let _ = write!(story, "\nDuring A, this write to the database has failed:\n    {}", excerpt(failure));
    }
    for field in &fields {
        let _ =
            write!(story, "\n{}\n    {:12} {}", heading(look, field), "observed", shown(&field.values[0]));
        for Order { indexes, differences, .. } in orders {
            let values = match differences.iter().find(|difference| is_same_field(difference, field)) {
                Some(difference) => &difference.values[1],
                None => &field.values[0],
            };
            let label = match indexes[..] {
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
    let mut story = requests(evidence, space, look, &fields);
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

/// Explains that a space lacks, after the last fault, what its acknowledged writes leave without a fault.
pub fn of_last_writes(
    evidence: &Evidence,
    space: &Space,
    look: &Look,
    differences: &[Difference],
) -> Anomaly {
    let fault = super::last_writes::fault(evidence);
    let kind = fault.map_or("fault", |fault| &fault.kind);

    let fields: Vec<_> = differences.iter().take(SHOWN_FIELDS).collect();
    let mut story = requests(evidence, space, look, &fields);
    let _ = write!(story, "\nThe {kind} came right after these writes were acknowledged.");
    for field in &fields {
        let [later, expected] = field.values.each_ref().map(|values| shown(values));
        let heading = heading(look, field);
        let _ = write!(story, "\n{heading}\n    without a fault: {expected}\n    after the {kind}: {later}");
    }
    let events = events(space, look, &fields).into_iter().chain(fault.map(|fault| fault.event));
    Anomaly::new(
        &format!("lost after acknowledgement in {}", differences[0].path.trim_end()),
        None,
        story,
        events,
    )
}

fn heading(look: &Look, field: &Difference) -> String {
    let step = &look.reads[field.read].step;
    match field.path[step.operation.len()..].trim() {
        "" => format!("The answer to {}:", Sent::of(&step.text).line),
        path => format!("The field {path} of {}:", Sent::of(&step.text).line),
    }
}

/// Returns the invocations that an anomaly cites: all writes of the space, and the reads of these fields.
fn events(space: &Space, look: &Look, fields: &[&Difference]) -> Vec<usize> {
    let reads = fields.iter().map(|field| &look.reads[field.read]);
    space.writes().chain(reads).map(|request| request.event).collect()
}

/// Returns the pair of a space, if it has one, and the commands that repeat it and read these fields.
fn requests(evidence: &Evidence, space: &Space, look: &Look, fields: &[&Difference]) -> String {
    let mut reads: Vec<_> = fields.iter().map(|field| &look.reads[field.read]).collect();
    reads.dedup_by_key(|read| read.event);
    as_http(space) + &script::of(evidence, space, &reads, look.epoch != space.epoch)
}

/// Shows each request of a pair with its answer. The headers that all requests have are left out, since they
/// may be credentials.
fn as_http(subject: &Space) -> String {
    let mut text = String::new();
    for (Write { step, sent, node, answer, .. }, label) in subject.pair.iter().zip(["A", "B"]) {
        let Some(sent) = sent else { continue };
        let _ = writeln!(text, "Request {label}, to {node}:\n    > {}", sent.line);
        for name in Sent::of(&step.text).headers.keys() {
            if let Some(value) = sent.headers.get(&name.to_lowercase()) {
                let _ = writeln!(text, "    > {name}: {}", excerpt(value));
            }
        }
        if !sent.body.is_empty() {
            let _ = writeln!(text, "    > {}", excerpt(&sent.body));
        }
        let _ = writeln!(text, "    < HTTP {}", answer.status);
        if !answer.body.is_empty() {
            let _ = writeln!(text, "    < {}", excerpt(&answer.body));
        }
    }
    text
}
