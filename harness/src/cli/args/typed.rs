//! Rewrites a command line as people type it into the one that clap and the sweeps understand: names in any
//! case, numbers such as `50.0` ([`history::typed`]), and Jepsen's habits. What an option accepts follows
//! from its definition.

use super::test_options;
use clap::{Arg, Command};
use history::typed;
use std::any::TypeId;
use std::ffi::{OsStr, OsString};

/// The options whose values are names or lists of names, besides those that list their possible values.
const NAMES: [&str; 6] = ["bug", "concurrency", "expect", "format", "key_dist", "verdict"];
/// The options that can be repeated, with the separator by which their values are joined.
const LISTS: [(&str, &str); 2] = [("nemesis", ","), ("compose", ":")];
/// The parameters of faults whose values are free text.
const TEXT_PARAMETERS: [&str; 5] = ["path", "headers", "body", "command", "file"];

/// Returns the command line, which begins with the program's name, in normal form. What is not understood
/// stays as it is, for clap to refuse.
pub fn normalized(words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut words: Vec<OsString> = words.into_iter().collect();
    let program = super::command();
    let Some(command) = words.get(1).and_then(|name| rewritten_command(&program, name)) else { return words };

    // The line is `tribunal COMMAND ARGUMENTS [-- TRAILING]`.
    let trailing = match words.iter().position(|word| word == "--") {
        Some(at) => words.split_off(at),
        None => Vec::new(),
    };
    let arguments = words.split_off(2);

    match program.find_subcommand("test") {
        Some(test) if test_options::are_taken_by(command) => {
            words.extend(with_test_options(command, test, arguments, trailing));
        }
        _ => {
            let mut normal = options(command, arguments);
            // Without another system, the Compose file is the system.
            if command.get_name() == "test" && !normal.has_positional {
                make_compose_file_positional(&mut normal.words);
            }
            words.extend(normal.words);
            words.extend(trailing);
        }
    }
    words
}

/// Returns the command whose options apply to the words after `name`; `None` if these words stay as they are.
fn rewritten_command<'p>(program: &'p Command, name: &OsStr) -> Option<&'p Command> {
    let name = if name == "up" || name == "steps" { OsStr::new("test") } else { name };
    let command = program.find_subcommand(name)?;
    if command.is_hide_set() || ["fault", "maelstrom"].contains(&command.get_name()) {
        return None;
    }
    Some(command)
}

/// Returns the words of a command that takes the options of `test` in normal form, which is
/// `OWN_ARGUMENTS [-- TEST_OPTIONS [-- SUITE]]`. `trailing` has the typed words from the first `--` on.
fn with_test_options(
    command: &Command,
    test: &Command,
    arguments: Vec<OsString>,
    trailing: Vec<OsString>,
) -> Vec<OsString> {
    // For a sweep or a search, a Compose file is one of the systems.
    let mut command = command.clone();
    if command.get_name() != "compare" {
        command = command.arg(Arg::new("compose").long("compose"));
    }

    let mut own = Vec::new();
    let mut of_test = Vec::new();
    let mut arguments = arguments.into_iter().peekable();
    while let Some(word) = arguments.next() {
        let (flag, attached) = flag_and_value(word.to_str().unwrap_or_default());
        let Some(arg) = test_options::passed_on(&command, test, flag) else {
            own.push(word);
            continue;
        };
        let needs_value =
            attached.is_none() && arg.get_action().takes_values() && !arg.is_require_equals_set();
        of_test.push(word);
        if needs_value {
            of_test.extend(arguments.next_if(|next| !starts_with(next, "--")));
        }
    }

    // The suite follows the first `--`, unless options of the test do. Then it follows a second one.
    let mut trailing: Vec<OsString> = trailing.into_iter().skip(1).collect();
    if trailing.first().is_some_and(|word| !starts_with(word, "-")) {
        trailing.insert(0, "--".into());
    }
    let suite = trailing.split_off(trailing.iter().position(|word| word == "--").unwrap_or(trailing.len()));
    of_test.extend(trailing);

    let mut words = options(&command, own).words;
    make_compose_file_positional(&mut words);
    if !of_test.is_empty() || !suite.is_empty() {
        words.push("--".into());
    }
    [words, options(test, of_test).words, suite].concat()
}

fn starts_with(word: &OsStr, prefix: &str) -> bool {
    word.as_encoded_bytes().starts_with(prefix.as_bytes())
}

/// Returns arguments of `tribunal test` in normal form.
pub fn of_test(words: &[String]) -> Vec<String> {
    let line = ["tribunal", "test"].into_iter().chain(words.iter().map(String::as_str)).map(OsString::from);
    normalized(line).iter().skip(2).map(|word| word.to_string_lossy().into_owned()).collect()
}

/// The arguments of a command in normal form.
struct Arguments {
    words: Vec<OsString>,
    has_positional: bool,
}

/// Returns the arguments of a command in normal form.
fn options(command: &Command, words: Vec<OsString>) -> Arguments {
    let mut normal: Vec<OsString> = Vec::new();
    // Where the value of each of the `LISTS` is in `normal`.
    let mut list_positions: [Option<usize>; LISTS.len()] = [None; LISTS.len()];
    let mut has_positional = false;

    let mut words = words.into_iter().peekable();
    while let Some(word) = words.next() {
        let Some((arg, attached)) = word.to_str().and_then(|word| option(command, word)) else {
            if starts_with(&word, "-") {
                normal.push(word);
            } else {
                has_positional = true;
                normal.push(positional(command, word));
            }
            continue;
        };

        let given = match attached {
            Some(text) => Some(OsString::from(text)),
            None if arg.is_require_equals_set() => None,
            None => words.next_if(|next| !starts_with(next, "--")),
        };
        let Some(given) = given else {
            normal.push(word);
            continue;
        };
        let given = value_of_word(arg, given);

        if let Some(sizes) = role_sizes(command, arg, &given) {
            // The size of a role is a setting of the definition.
            for size in sizes.split(',') {
                normal.push(format!("--set={}{}", systems::NODES_OF, size.trim()).into());
            }
            continue;
        }

        // The value of a repeated option joins the first value.
        let list = LISTS.iter().position(|(id, _)| arg.get_id() == *id);
        if let Some(list) = list
            && let Some(at) = list_positions[list]
        {
            let (_, separator) = LISTS[list];
            normal[at].push(separator);
            normal[at].push(given);
            continue;
        }

        let flag = format!("--{}", arg.get_long().unwrap_or_default());
        if attached.is_some() {
            let mut joined = OsString::from(flag + "=");
            joined.push(given);
            normal.push(joined);
        } else {
            normal.extend([flag.into(), given]);
        }
        if let Some(list) = list {
            list_positions[list] = Some(normal.len() - 1);
        }
    }
    Arguments { words: normal, has_positional }
}

/// Returns a positional argument of a command in normal form.
fn positional(command: &Command, word: OsString) -> OsString {
    match command.get_positionals().next() {
        Some(arg) => value_of_word(arg, word),
        None => word,
    }
}

/// Returns the value of `--nodes` if it has the sizes of roles, such as `app=3,db=1`, and the command has
/// `--set`.
fn role_sizes<'w>(command: &Command, arg: &Arg, given: &'w OsStr) -> Option<&'w str> {
    let text = given.to_str()?;
    let has_sizes = arg.get_id() == "nodes" && text.contains('=');
    if has_sizes && command.get_arguments().any(|other| other.get_id() == "set") { Some(text) } else { None }
}

/// Replaces `--compose FILE` or `--compose=FILE` by `FILE`.
fn make_compose_file_positional(words: &mut Vec<OsString>) {
    let Some(at) = words.iter().position(|word| word == "--compose" || starts_with(word, "--compose="))
    else {
        return;
    };
    let option = words.remove(at);
    if let Some(file) = option.to_str().and_then(|option| option.strip_prefix("--compose=")) {
        words.insert(at, file.into());
    }
}

/// Returns the option that a word names, if it takes a value; and that value, if it is part of the word.
fn option<'c, 'w>(command: &'c Command, word: &'w str) -> Option<(&'c Arg, Option<&'w str>)> {
    let (flag, attached) = flag_and_value(word);
    let arg = option_named(command, flag)?;
    if arg.get_action().takes_values() { Some((arg, attached)) } else { None }
}

/// Splits a word such as `--on=sim` into the flag and its value, if the word has one.
fn flag_and_value(word: &str) -> (&str, Option<&str>) {
    match word.split_once('=') {
        Some((flag, value)) => (flag, Some(value)),
        None => (word, None),
    }
}

/// Returns the option of a command that has this flag.
pub(super) fn option_named<'c>(command: &'c Command, flag: &str) -> Option<&'c Arg> {
    command.get_arguments().find(|arg| has_flag(arg, flag))
}

/// Returns whether `flag` is the short name of an option, or its long name or an alias in any spelling.
fn has_flag(arg: &Arg, flag: &str) -> bool {
    let Some(long) = flag.strip_prefix("--") else {
        return arg.get_short().is_some_and(|short| flag == format!("-{short}"));
    };
    let long = typed::name(long);
    arg.get_long() == Some(long.as_str())
        || arg.get_all_aliases().unwrap_or_default().contains(&long.as_str())
}

/// Like [`value`], but a word that is not UTF-8 stays as it is.
fn value_of_word(arg: &Arg, word: OsString) -> OsString {
    match word.to_str() {
        Some(text) => value(arg, text).into(),
        None => word,
    }
}

/// Returns the value of an argument in normal form.
fn value(arg: &Arg, text: &str) -> String {
    match arg.get_id().as_str() {
        "system" | "systems" => system(text),
        "workload" => text.split(',').map(workload).collect::<Vec<_>>().join(","),
        "concurrency" | "seeds" if typed::whole_number(text).is_some() => number(text),
        "nemesis" => text.split(',').map(fault).collect::<Vec<_>>().join(","),
        id if NAMES.contains(&id) || !arg.get_possible_values().is_empty() => names(text),
        _ if takes_number(arg) => number(text),
        _ => text.to_owned(),
    }
}

fn takes_number(arg: &Arg) -> bool {
    let numbers = [
        TypeId::of::<u16>(),
        TypeId::of::<u32>(),
        TypeId::of::<u64>(),
        TypeId::of::<i64>(),
        TypeId::of::<f64>(),
    ];
    numbers.iter().any(|number| arg.get_value_parser().type_id() == *number)
}

/// Returns the name of a known system in normal form. Any other text is a file, and keeps its spelling.
fn system(text: &str) -> String {
    let known = systems::names().find(|name| *name == protocols::name_in_catalog(&typed::name(text)));
    known.unwrap_or(text).to_owned()
}

/// Returns the name of a known workload in normal form. Any other text keeps its spelling.
fn workload(text: &str) -> String {
    // Maelstrom's names are not translated: they mean other workloads if the system speaks its protocol.
    if workloads::maelstrom::lookup(text).is_ok() {
        return typed::name(text);
    }
    match workloads::lookup(text) {
        Ok(workload) => workload.name.to_owned(),
        Err(_) => text.to_owned(),
    }
}

/// Returns a whole number such as `50.0` in normal form. Any other text keeps its spelling.
fn number(text: &str) -> String {
    match typed::whole_number(text) {
        Some(number) => number.to_string(),
        None => text.to_owned(),
    }
}

/// Returns a fault in normal form. Places, paths and the texts of a status keep their spelling.
fn fault(text: &str) -> String {
    let place = place_in_code(text).unwrap_or_default();
    let before_place = &text[..text.len() - place.len()];
    before_place.split_inclusive([':', '@']).map(part_of_fault).collect::<String>() + place
}

/// Returns the name of the place in the code that triggers a fault: `flush` for `kill@function:flush`.
fn place_in_code(fault: &str) -> Option<&str> {
    let (_, trigger) = fault.split_once('@')?;
    let (kind, name) = trigger.split_once(':')?;
    if history::PLACES_IN_CODE.contains(&typed::name(kind).as_str()) { Some(name) } else { None }
}

/// Returns one of the parts of a fault, which `:` and `@` separate, in normal form.
fn part_of_fault(part: &str) -> String {
    if let Some((key, value)) = part.split_once('=') {
        let key = typed::name(key);
        if TEXT_PARAMETERS.contains(&key.as_str()) {
            return format!("{key}={value}");
        }
    }
    names(part)
}

/// Returns a name in normal form, or each name in a list such as `Kill:Primaries, pause@new_leader`.
pub(super) fn names(text: &str) -> String {
    const SEPARATORS: [char; 5] = [',', ':', '@', '+', '='];
    let mut normal = String::new();
    for piece in text.trim_start_matches(':').split_inclusive(SEPARATORS) {
        let name = piece.trim_end_matches(SEPARATORS);
        let separator = &piece[name.len()..];
        normal += &typed::name(name);
        normal += separator;
    }
    normal
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normal(line: &str) -> String {
        let words = normalized(["tribunal"].into_iter().chain(line.split(' ')).map(OsString::from));
        words[1..].iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn names_numbers_and_habits_of_jepsen_are_understood() {
        for (typed, exact) in [
            (
                "test a --nemesis Kill@Function:WAL::save_all,Pause",
                "test a --nemesis kill@function:WAL::save_all,pause",
            ),
            (
                "test Raft --on SIM -w lin-kv --expect :Linearizable",
                "test raft --on sim --workload lin-kv --expect linearizable",
            ),
            (
                "test raft --nemesis Kill:Primaries -q --nemesis=pause@NEW_LEADER",
                "test raft --nemesis kill:primaries,pause@new-leader -q",
            ),
            (
                "test raft --nemesis=kill --nodes 3.0 --nemesis clock",
                "test raft --nemesis=kill,clock --nodes 3",
            ),
            (
                "test --time_limit 5s --node-count=1e1 ETCD --concurrency 2N",
                "test --time-limit 5s --nodes=10 etcd --concurrency 2n",
            ),
            (
                "sweep Zab --seeds 1_000 -w List_Append,wr -- --on Sim",
                "sweep zab --seeds 1000 --workload append,rw -- --on sim",
            ),
            ("check --format EDN A_B.edn --initial -1.0", "check --format edn A_B.edn --initial -1"),
            ("search --compose a.yaml -- pytest -w A", "search a.yaml -- -- pytest -w A"),
            ("sweep --compose a.yaml --compose=b.yaml", "sweep a.yaml:b.yaml"),
            ("test --compose a.yaml -q --compose=b.yaml", "test a.yaml:b.yaml -q"),
            (
                "test a --nemesis Request:Path=/shop.Pay/Get_All:Lose",
                "test a --nemesis request:path=/shop.Pay/Get_All:lose",
            ),
            ("list Systems", "list systems"),
        ] {
            assert_eq!(normal(typed), exact);
        }
    }

    #[test]
    fn the_options_of_a_test_move_behind_the_separator() {
        for (typed, exact) in [
            (
                "sweep --on Sim raft --seeds 3 -q zab --retry",
                "sweep raft --seeds 3 zab -- --on sim -q --retry",
            ),
            ("compare raft -w Register --seed=2 zab", "compare raft zab -- --workload register --seed=2"),
            (
                "search a --faults kill -- pytest --on x -- y",
                "search a -- --nemesis kill -- pytest --on x -- y",
            ),
            ("sweep a --nemesis kill -- --nemesis pause -- t", "sweep a -- --nemesis kill,pause -- t"),
            ("sweep a --nodes app=3 --rate -1", "sweep a -- --set=nodes.app=3 --rate -1"),
            ("sweep --nodes --jobs 2 a", "sweep --jobs 2 a -- --nodes"),
            ("sweep a --check-budget 5m --stop-early b", "sweep a b -- --time-budget 5m --stop-early"),
            ("compare a --compose b.yaml", "compare a -- --compose b.yaml"),
        ] {
            assert_eq!(normal(typed), exact);
            assert_eq!(normal(exact), exact);
        }
    }

    #[test]
    fn a_flag_of_both_commands_stays_on_its_side_of_the_separator() {
        for line in [
            "sweep a --time-budget 1m --fail-fast --store b --bug c,d --expect e --json --dry-run --kube-context f",
            "search a --time-budget 1m -- --time-budget 5s --fail-fast=false --workload set -- t",
            "compare a --store b --json -- --scenario c",
        ] {
            assert_eq!(normal(line), line);
        }
        assert_eq!(normal("compare a --scenario chained"), "compare a -- --scenario chained");
        assert_eq!(normal("sweep a --compose b.yaml --on sim"), "sweep a b.yaml -- --on sim");
    }

    #[test]
    fn files_settings_and_mistakes_stay_as_they_are() {
        for line in [
            "test ./Raft --store Raft --set Mode=A_B --plan My_Plan.json --fail-fast --rate 0.5",
            "test Rafd --nodes 1.000 --keys 2.5 --workload Nothing --seed",
            "check -- Raft --format EDN",
            "node --protocol Raft",
        ] {
            assert_eq!(normal(line), line);
        }
    }
}
