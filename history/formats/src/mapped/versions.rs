//! Checks the versions that the operations on registers returned, for which a history has no place.
//!
//! If a register is linearizable, no operation returns a lower version than one that ended before it began,
//! and each version has one value. That holds for versions of a key and for revisions of a whole store.
//! Versions show a stale read that values hide, because the same value was written again.

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Kind, Role};
use super::super::{Mapping, VersionCheck};
use super::meaning::Entry;
use super::sheet::word;
use super::timeline::{Operation, Timeline};
use super::values::Values;
use super::{Notes, keys};
use rustc_hash::{FxHashMap, FxHashSet};

/// The number of violations that are described.
const MAX_VIOLATIONS: usize = 100;

fn number(cell: &str) -> Option<u64> {
    word(cell).trim_end_matches(".0").parse().ok()
}

/// Whether a column can have the versions of registers: numbers in completions, which are not all the same.
pub(super) fn fits(column: usize, entries: &[Entry<'_>]) -> bool {
    let are_of_registers = entries.iter().all(|entry| {
        vocabulary::is_of_register(entry.function)
            || entry.function.is_empty()
            || entry.function == "txn" && entry.kind != Kind::Invoke
    });
    let successes = entries.iter().filter(|entry| matches!(entry.kind, Kind::Ok | Kind::Return));
    let versions: Option<FxHashSet<u64>> =
        successes.filter_map(|entry| entry.row.cell(column)).map(number).collect();
    // A read that names a version requests an old one.
    let is_requested = entries.iter().any(|entry| entry.is_read_call_with(column));
    are_of_registers
        && entries.iter().any(|entry| vocabulary::is_of_register(entry.function))
        && !is_requested
        && versions.is_some_and(|versions| versions.len() > 1)
}

/// An operation that returned a version.
struct Versioned<'e> {
    /// The number of its register.
    register: usize,
    version: u64,
    value: String,
    is_read: bool,
    client: Option<&'e str>,
    line: usize,
}

impl Versioned<'_> {
    fn describe(&self) -> String {
        let Versioned { version, value, line, .. } = self;
        let (what, verb) = if self.is_read { ("read", "returned") } else { ("write", "stored") };
        format!("{what} on line {line} {verb} {} as version {version}", quoted(value))
    }
}

/// Two operations whose versions cannot both be right.
struct Violation {
    register: usize,
    name: &'static str,
    explanation: String,
}

/// Checks the versions of a file, if it has some.
pub(super) fn check(
    values: &Values<'_>,
    timeline: &Timeline<'_>,
    mapping: &Mapping,
    notes: &mut Notes,
) -> Option<VersionCheck> {
    let fields = values.fields;
    let name = quoted(fields.path(Role::Version)?);
    let mut registers = FxHashMap::default();
    let mut deleted = FxHashSet::default();
    let mut all = FxHashMap::default();
    for (at, operation) in timeline.operations.iter().enumerate() {
        let next = registers.len();
        let register =
            *registers.entry((keys::key(values, operation), values.named_object(operation))).or_insert(next);
        if operation.first.function == "delete" {
            deleted.insert(register);
        }
        if let Some(one) = versioned(values, operation, register) {
            all.insert(at, one);
        }
    }
    // Programs without null write 0 for a missing version.
    if !all.values().any(|one| one.version == 0 && !one.is_read) {
        all.retain(|_, one| one.version > 0);
    }

    // Check all operations, and then the writes alone. If the writes agree with each other, the field behaves
    // like the version of a register.
    let found = violations(timeline, &all, |_| true);
    let writes_agree = violations(timeline, &all, |one| !one.is_read).is_empty();
    let mut of_clients = FxHashMap::default();
    // A number that never changes within a client is more likely the version of the client's program.
    let is_of_program = !writes_agree
        && all.values().all(|one| *of_clients.entry(one.client).or_insert(one.version) == one.version)
        && of_clients.len() < all.len();
    let [given, ignore] = ["version", "ignore"].map(|role| option(&[format!("{role}={name}")]));
    let is_given = mapping.fields.contains_key(&Role::Version);
    if is_of_program && !is_given {
        notes.warnings.push(format!("not checked: the field {name:?}, which never changes within a client; if it is the version of a register, add {given}"));
        return None;
    }

    // If the field was only guessed, violations are certain only if writes have versions that agree with each
    // other, and only in registers that are never deleted: a deletion may begin the count anew. If there is
    // no such violation, those that were found are reported with a doubt.
    let is_proven = writes_agree
        && all.values().any(|one| !one.is_read)
        && found.iter().any(|violation| !deleted.contains(&violation.register));
    let doubt = (!is_given && !is_proven && !found.is_empty()).then(|| {
        format!(
            "if the field {name:?} is a version that rises with each write, add {given}, or else {ignore}"
        )
    });
    let found = found
        .into_iter()
        .filter(|violation| is_given || !is_proven || !deleted.contains(&violation.register));
    let violations =
        found.take(MAX_VIOLATIONS).map(|violation| (violation.name, violation.explanation)).collect();
    Some(VersionCheck { operations: all.len(), violations, doubt })
}

fn versioned<'e>(values: &Values<'_>, operation: &Operation<'e>, register: usize) -> Option<Versioned<'e>> {
    let done = operation.done?;
    let function = operation.first.function;
    let version = number(values.fields.cell(done.row, Role::Version)?)?;
    let is_read = vocabulary::has_result(function);
    let value = match function {
        _ if values.kind(operation) != Kind::Ok => None,
        "read" | "get" => Some(values.bare(&values.as_written(values.result(operation)?)?)),
        "write" | "put" | "cas" => values.written_value(operation).map(|value| word(&value).to_owned()),
        _ => None,
    };
    let value = value.filter(|value| !value.is_empty() && value != "nil")?.trim_end_matches(".0").to_owned();
    Some(Versioned { register, version, value, is_read, client: operation.first.client, line: done.row.line })
}

/// Returns the violations among the operations that `counts` selects.
fn violations(
    timeline: &Timeline<'_>,
    all: &FxHashMap<usize, Versioned<'_>>,
    counts: impl Fn(&Versioned<'_>) -> bool,
) -> Vec<Violation> {
    // `newest` holds, for each register, the completed operation with the highest version so far. `first`
    // holds the first operation with each version of a register. Each invocation is compared with both.
    let mut newest: FxHashMap<usize, &Versioned<'_>> = FxHashMap::default();
    let mut first: FxHashMap<(usize, u64), &Versioned<'_>> = FxHashMap::default();
    let mut found = Vec::new();
    for step in &timeline.steps {
        let Some(one) = all.get(&step.operation).filter(|one| counts(one)) else { continue };
        if !step.is_call {
            let newest = newest.entry(one.register).or_insert(one);
            if one.version > newest.version {
                *newest = one;
            }
            continue;
        }

        let same = *first.entry((one.register, one.version)).or_insert(one);
        if let Some(newer) = newest.get(&one.register).filter(|newest| newest.version > one.version) {
            let name = if one.is_read { "stale read" } else { "falling version" };
            let explanation =
                format!("The {}. But before it began, the {}.", one.describe(), newer.describe());
            found.push(Violation { register: one.register, name, explanation });
        } else if same.value != one.value {
            let explanation = format!("The {}, but the {}.", same.describe(), one.describe());
            found.push(Violation { register: one.register, name: "version with two values", explanation });
        }
    }
    found
}
