//! Reads the operations of Redis 7 or later from its answers to `COMMAND DOCS` and `COMMAND`.

use super::ApiWorkload;
use super::operation::{Described, Encoding, Field, Operation, Part, Shape};
use serde_json::Value as Json;

/// The commands that are never sent, with the reasons.
const LEFT_OUT: [(&[&str], &str); 2] = [
    (
        &["MIGRATE", "MOVE", "RESTORE", "RESTORE-ASKING"],
        "it needs another server, another database or a dump",
    ),
    (
        &["DUMP", "HSCAN", "SSCAN", "ZSCAN", "SORT_RO", "OBJECT", "HRANDFIELD", "SRANDMEMBER", "ZRANDMEMBER"],
        "its answer is random, or shows the layout in memory",
    ),
];

/// The fields of answers that differ between server processes, and so are never compared.
pub const IGNORED: [&str; 7] =
    ["idle", "inactive", "seen-time", "active-time", "pending[][]", "radix-tree-keys", "radix-tree-nodes"];

/// The columns of a row in the answer to `COMMAND`.
const NAME: usize = 0;
const FLAGS: usize = 2;
const SUBCOMMANDS: usize = 9;

/// Returns the included commands that read or write keys. `docs` is the answer to `COMMAND DOCS`, and `table`
/// the answer to `COMMAND`.
pub fn read(docs: &Json, table: &Json, options: &ApiWorkload) -> Described {
    let rows = list(table).flat_map(|row| list(&row[SUBCOMMANDS]).chain([row]));
    let mut described = Described::default();
    for row in rows {
        // A subcommand has a name such as `xgroup|create`.
        let command = row[NAME].as_str().unwrap_or_default();
        let doc = match command.split_once('|') {
            Some((parent, _)) => &docs[parent]["subcommands"][command],
            None => &docs[command],
        };
        let name = command.replace('|', " ").to_uppercase();
        let group = doc["group"].as_str().unwrap_or_default();

        let has_key = doc["arguments"].to_string().contains(r#""type":"key""#);
        let is_write = has_flag(row, "write");
        let is_of_data = has_key
            && (is_write || has_flag(row, "readonly"))
            && !has_flag(row, "admin")
            && !["scripting", "server"].contains(&group);
        if !is_of_data || !options.includes(&name) {
            continue;
        }

        let first_word = name.split(' ').next().unwrap_or_default();
        if let Some((_, why)) = LEFT_OUT.iter().find(|(names, _)| names.contains(&first_word)) {
            described.skipped.insert(name, (*why).to_owned());
            continue;
        }
        let parts =
            vec![Part::Text(name.clone()), Part::Value(Field::required("", sequence(doc)), Encoding::Words)];
        let operation = Operation { name, parts, group: group.replace("generic", ""), base: None };
        if is_write {
            described.writes.push(operation);
        } else {
            described.reads.push(operation);
        }
    }

    // The order of the server's table is random.
    described.writes.sort_by(|a, b| a.name.cmp(&b.name));
    described.reads.sort_by(|a, b| a.name.cmp(&b.name));
    described
}

fn list(value: &Json) -> impl Iterator<Item = &Json> {
    value.as_array().into_iter().flatten()
}

fn has_flag(row: &Json, wanted: &str) -> bool {
    list(&row[FLAGS]).any(|flag| flag == wanted)
}

/// Returns a choice among words that are separated by spaces.
fn choice(words: &str) -> Shape {
    Shape::Choice(words.split(' ').map(Json::from).collect())
}

/// Returns the arguments of a command or a block, except for `DB`, which names another database.
fn sequence(parent: &Json) -> Shape {
    Shape::Sequence(list(&parent["arguments"]).filter(|doc| doc["token"] != "DB").map(argument).collect())
}

/// Returns the field for one argument, with a few values that suit its type and its name.
fn argument(doc: &Json) -> Field {
    let name = doc["name"].as_str().unwrap_or_default();
    let kind = doc["type"].as_str().unwrap_or_default();
    // Nothing may expire during a run, so times are either already over or far away. The braces around
    // the space in a key are a hash tag, which puts both keys into one slot of a cluster.
    let shape = match kind {
        "block" => sequence(doc),
        "oneof" => Shape::OneOf(
            list(&doc["arguments"]).map(|variant| Shape::Sequence(vec![argument(variant)])).collect(),
        ),
        "pure-token" => Shape::Sequence(Vec::new()),
        "key" => choice("{${space}}a {${space}}b"),
        "unix-time" if name.contains("milli") => choice("1 4000000000000 4100000000000"),
        "unix-time" => choice("1 4000000000 4100000000"),
        "integer" if name.starts_with("num") => choice("1"),
        "integer" if name.contains("seconds") => choice("0 500000000 900000000"),
        "integer" => choice("-1 0 1 2 300"),
        "double" => choice("0 1 0.1 -2.5"),
        _ if name.to_lowercase().ends_with("id") => choice("0 1 2 * $ >"),
        _ if ["min", "max", "start", "end", "stop"].contains(&name) => choice("0 1 - + [a"),
        _ if name == "encoding" => choice("u8 i4"),
        _ if name == "operation" => choice("AND NOT"),
        _ => choice("a b 0 1"),
    };

    // Commands call one thing `group` or `groupname`, and should mostly get the same value for it.
    let value = Field::required(if kind == "key" { kind } else { name.trim_end_matches("name") }, shape);
    let mut words = Vec::new();
    if let Some(token) = doc["token"].as_str() {
        words.push(Field::required("", choice(token)));
    }
    words.push(value);

    let is_required = list(&doc["flags"]).all(|flag| flag != "optional");
    Field { is_required, ..Field::required(name, Shape::Sequence(words)) }
}
