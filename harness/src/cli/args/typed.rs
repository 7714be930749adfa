//! Rewrites a command line as people type it into the one that clap and the sweeps understand: names in any
//! case, numbers such as `50.0` ([`history::typed`]), and Jepsen's habits. What an option accepts follows
//! from its definition.

use clap::{Arg, Command};
use history::typed;
use std::any::TypeId;
use std::ffi::OsString;

/// The options whose values are names or lists of names, besides those that list their possible values.
const NAMES: [&str; 6] = ["bug", "concurrency", "expect", "format", "key_dist", "verdict"];
/// The options that can be repeated, with the separator by which their values are joined.
const LISTS: [(&str, &str); 2] = [("nemesis", ","), ("compose", ":")];

/// Returns the command line, which begins with the program's name, in normal form. What is not understood
/// stays as it is, for clap to refuse.
pub fn normalized(words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut words: Vec<OsString> = words.into_iter().collect();
    let program = super::command();
    let command = words.get(1).and_then(|name| {
        program.find_subcommand(if name == "up" || name == "steps" { "test".as_ref() } else { &**name })
    });
    let is_rewritten =
        |command: &&Command| !command.is_hide_set() && !["fault", "maelstrom"].contains(&command.get_name());
    let Some(command) = command.filter(is_rewritten) else { return words };
    let mut last = words.iter().position(|word| word == "--").map_or_else(Vec::new, |at| words.split_off(at));
    let own = words.split_off(2);
    // Sweeps take Compose files as a test does.
    let with_compose = if is_of_many_runs(command) {
        Some(command.clone().arg(Arg::new("compose").long("compose")))
    } else {
        None
    };
    words.extend(options(with_compose.as_ref().unwrap_or(command), own));
    // After `test`, these are the words of a command.
    let has_test_options = command.get_name() != "test" && command.get_arguments().any(Arg::is_last_set);
    words.extend(match program.find_subcommand("test") {
        Some(test) if has_test_options => {
            // The options of tests may be followed by a command, which needs no second `--` if it stands
            // alone.
            let is_command =
                |it: &OsString| !it.as_encoded_bytes().starts_with(b"-") && is_of_many_runs(command);
            if last.get(1).is_some_and(is_command) {
                last.insert(0, "--".into());
            }
            let command =
                last.split_off(last.iter().skip(1).position(|it| it == "--").map_or(last.len(), |at| at + 1));
            [options(test, last), command].concat()
        }
        _ => last,
    });
    words
}

fn is_of_many_runs(command: &Command) -> bool {
    ["sweep", "search"].contains(&command.get_name())
}

/// Returns arguments of `tribunal test` in normal form.
pub fn of_test(words: &[String]) -> Vec<String> {
    let line = ["tribunal", "test"].into_iter().chain(words.iter().map(String::as_str)).map(OsString::from);
    normalized(line).iter().skip(2).map(|word| word.to_string_lossy().into_owned()).collect()
}

fn options(command: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let mut normal: Vec<OsString> = Vec::new();
    // Where the value of each of the `LISTS` is in `normal`.
    let mut lists: [Option<usize>; LISTS.len()] = [None; LISTS.len()];
    let mut words = words.into_iter().peekable();
    let mut has_positional = false;
    while let Some(word) = words.next() {
        let Some((arg, attached)) = word.to_str().and_then(|word| option(command, word)) else {
            let positional =
                command.get_positionals().next().zip(word.to_str().filter(|word| !word.starts_with('-')));
            has_positional |= !word.as_encoded_bytes().starts_with(b"-");
            normal.push(positional.map_or(word.clone(), |(arg, text)| value(arg, text).into()));
            continue;
        };
        let flag = format!("--{}", arg.get_long().unwrap_or_default());
        let is_value =
            |next: &OsString| !next.as_encoded_bytes().starts_with(b"--") && !arg.is_require_equals_set();
        let Some(given) = attached.map(OsString::from).or_else(|| words.next_if(is_value)) else {
            normal.push(word);
            continue;
        };
        let given = given.to_str().map_or(given.clone(), |text| value(arg, text).into());
        let sizes = given.to_str().filter(|text| arg.get_id() == "nodes" && text.contains('='));
        if let Some(sizes) = sizes.filter(|_| command.get_arguments().any(|arg| arg.get_id() == "set")) {
            // The size of a role is a setting of the definition.
            normal.extend(
                sizes.split(',').map(|size| format!("--set={}{}", systems::NODES_OF, size.trim()).into()),
            );
            continue;
        }
        let list = LISTS.iter().position(|(id, _)| arg.get_id() == *id);
        match list.and_then(|list| lists[list].zip(Some(LISTS[list].1))) {
            Some((at, separator)) => {
                [separator.into(), given].iter().for_each(|part: &OsString| normal[at].push(part))
            }
            None if attached.is_some() => {
                normal.push([OsString::from(flag + "="), given].into_iter().collect())
            }
            None => normal.extend([flag.into(), given]),
        }
        if let Some(list) = list {
            lists[list].get_or_insert(normal.len() - 1);
        }
    }
    // Without another system, the Compose file is the system.
    let compose = normal
        .iter()
        .position(|word| word == "--compose" || word.to_string_lossy().starts_with("--compose="));
    let is_system = !has_positional && command.get_name() == "test" || is_of_many_runs(command);
    if let Some(at) = compose.filter(|_| is_system) {
        let file =
            normal.remove(at).to_str().and_then(|word| word.strip_prefix("--compose=")).map(OsString::from);
        normal.splice(at..at, file);
    }
    normal
}

/// Returns the option that a word names, if it takes a value; and that value, if it is part of the word.
fn option<'c, 'w>(command: &'c Command, word: &'w str) -> Option<(&'c Arg, Option<&'w str>)> {
    let (flag, attached) = word.split_once('=').map_or((word, None), |(flag, value)| (flag, Some(value)));
    let is_named = |arg: &&Arg| match flag.strip_prefix("--") {
        Some(long) => {
            let mut names = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
            names.any(|name| name == typed::name(long))
        }
        None => arg.get_short().is_some_and(|short| flag == format!("-{short}")),
    };
    let arg = command.get_arguments().find(is_named).filter(|arg| arg.get_action().takes_values())?;
    Some((arg, attached))
}

/// Returns the value of an argument in normal form.
fn value(arg: &Arg, text: &str) -> String {
    let integers = [
        TypeId::of::<u16>(),
        TypeId::of::<u32>(),
        TypeId::of::<u64>(),
        TypeId::of::<i64>(),
        TypeId::of::<f64>(),
    ];
    // Maelstrom's names mean workloads of their own if the system speaks its protocol.
    let known = |name: &str| match workloads::maelstrom::lookup(name) {
        Ok(_) => typed::name(name),
        Err(_) => workloads::lookup(name).map_or(name, |workload| workload.name).to_owned(),
    };
    match arg.get_id().as_str() {
        // Anything else is a file.
        "system" | "systems" => systems::names()
            .find(|name| *name == protocols::internal::name_in_catalog(&typed::name(text)))
            .unwrap_or(text)
            .to_owned(),
        "workload" => text.split(',').map(known).collect::<Vec<_>>().join(","),
        "concurrency" | "seeds" if typed::whole_number(text).is_some() => number(text),
        "nemesis" => text.split(',').map(fault).collect::<Vec<_>>().join(","),
        id if NAMES.contains(&id) || !arg.get_possible_values().is_empty() => names(text),
        _ if integers.iter().any(|integer| arg.get_value_parser().type_id() == *integer) => number(text),
        _ => text.to_owned(),
    }
}

fn number(text: &str) -> String {
    typed::whole_number(text).map_or_else(|| text.to_owned(), |number| number.to_string())
}

/// Returns a fault in normal form. Places, paths and the texts of a status keep their spelling.
fn fault(text: &str) -> String {
    let place = text.split_once('@').and_then(|(_, trigger)| trigger.split_once(':'));
    let place = place.filter(|(kind, _)| history::internal::PLACES_IN_CODE.contains(&&*typed::name(kind)));
    let name = place.map_or("", |(_, name)| name);
    let word = |word: &str| match word.split_once('=') {
        Some((key, value))
            if ["path", "headers", "body", "command", "file"].contains(&&*typed::name(key)) =>
        {
            format!("{}={value}", typed::name(key))
        }
        _ => names(word),
    };
    text[..text.len() - name.len()].split_inclusive([':', '@']).map(word).collect::<String>() + name
}

/// Returns a name in normal form, or each name in a list such as `Kill:Primaries, pause@new_leader`.
pub(super) fn names(text: &str) -> String {
    const SEPARATORS: [char; 5] = [',', ':', '@', '+', '='];
    let piece = |piece: &str| {
        let name = piece.trim_end_matches(SEPARATORS);
        typed::name(name) + &piece[name.len()..]
    };
    text.trim_start_matches(':').split_inclusive(SEPARATORS).map(piece).collect()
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
