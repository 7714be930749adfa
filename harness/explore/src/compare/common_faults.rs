//! The faults of a comparison for which the user chose none.

use history::FaultKind;
use std::iter;

/// The kinds of faults that a comparison draws from. They need no lossy disks, which would slow the systems
/// down.
const COMPARED: [FaultKind; 4] =
    [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause, FaultKind::Packets];

/// The default faults that all compared systems tolerate. Systems that document guarantees only without
/// faults do not count: otherwise nothing would be broken for any system, and the most fragile one would be
/// the fastest.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CommonFaults {
    /// The faults as a list for `--nemesis`.
    pub nemesis: String,
    /// The kinds of which only some faults are injected, each with the systems that limit it.
    pub limited: Vec<String>,
    /// The kinds of which no fault is injected, each with the systems that prevent it.
    pub left_out: Vec<String>,
    /// The systems that get these faults although they do not claim to tolerate any.
    pub exposed: Vec<String>,
}

impl CommonFaults {
    /// Finds the common faults. `defaults` has the name of each system, and the faults that `tribunal test`
    /// injects into it by default, as a list for `--nemesis`.
    pub fn of(defaults: &[(String, String)]) -> CommonFaults {
        let (exposed, tolerant): (Vec<_>, Vec<_>) =
            defaults.iter().partition(|(_, list)| COMPARED.iter().all(|kind| items(list, *kind).is_empty()));
        let mut common = Vec::new();
        let mut limited = Vec::new();
        let mut left_out = Vec::new();

        for kind in COMPARED {
            let whole = kind.name();
            let systems: Vec<(&str, Vec<&str>)> =
                tolerant.iter().map(|(system, list)| (system.as_str(), items(list, kind))).collect();

            // An item such as `kill:one` is common if each system lists it, or lists its whole kind.
            let before = common.len();
            for item in iter::once(&whole).chain(systems.iter().flat_map(|(_, items)| items)) {
                let is_common =
                    systems.iter().all(|(_, items)| items.contains(&whole) || items.contains(item));
                if is_common && !common.contains(item) {
                    common.push(*item);
                }
            }
            let is_injected = common.len() > before;

            let limits = systems.iter().filter(|(_, items)| !items.contains(&whole));
            let limits: Vec<String> = limits
                .map(|(system, items)| {
                    if items.is_empty() {
                        (*system).to_owned()
                    } else {
                        format!("{system}: only {}", items.join(", "))
                    }
                })
                .collect();
            if !limits.is_empty() {
                let kinds = if is_injected { &mut limited } else { &mut left_out };
                kinds.push(format!("{whole} ({})", limits.join("; ")));
            }
        }

        let nemesis = if common.is_empty() { "none".to_owned() } else { common.join(",") };
        CommonFaults {
            nemesis,
            limited,
            left_out,
            exposed: exposed.into_iter().map(|(system, _)| system.clone()).collect(),
        }
    }

    /// Describes which faults were chosen for which systems, if that needs to be explained.
    pub fn notes(&self) -> String {
        let mut notes = String::new();
        if !self.exposed.is_empty() && self.nemesis != "none" {
            let systems = self.exposed.join(", ");
            notes += &format!(
                "Without documented tolerance of faults, but exposed to the same ones: {systems}.\n"
            );
        }

        if !self.limited.is_empty() {
            let faults = self.limited.join(", ");
            notes += &format!("Default faults that are limited for all systems: {faults}.\n");
        }

        if !self.left_out.is_empty() {
            let faults = self.left_out.join(", ");
            notes += &format!(
                "Default faults that are left out, because a system does not tolerate them or its target cannot inject them: \
                 {faults}. Choose others with `-- --nemesis LIST`.\n"
            );
        }
        notes
    }
}

/// Returns the items of a list for `--nemesis` that are of this kind, such as `kill:one`. Those that wait for
/// an event are left out, because they would come at other times in each system.
fn items(list: &str, kind: FaultKind) -> Vec<&str> {
    list.split(',')
        .filter(|item| item.split(':').next() == Some(kind.name()) && !item.contains('@'))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_common_if_every_tolerant_system_gets_it_or_all_of_its_kind() {
        let common = |lists: &[&str]| {
            let systems = lists.iter().zip(["a", "b"]);
            let defaults: Vec<_> =
                systems.map(|(list, name)| (name.to_owned(), (*list).to_owned())).collect();
            let CommonFaults { nemesis, limited, left_out, exposed } = CommonFaults::of(&defaults);
            (nemesis, [limited, left_out].concat().join(", "), exposed.join(", "))
        };
        let all = "partition,kill,pause,packets";
        for (lists, nemesis, restricted, exposed) in [
            ([all, all], all, "", ""),
            ([all, "none"], all, "", "b"),
            (["partition,kill,kill@acknowledged,crash,pause,packets", "crash"], all, "", "b"),
            (["none", "none"], all, "", "a, b"),
            (
                [all, "partition,kill:one,pause,packets"],
                "partition,kill:one,pause,packets",
                "kill (b: only kill:one)",
                "",
            ),
            (["partition", "pause"], "none", "partition (b), kill (a; b), pause (a), packets (a; b)", ""),
            (
                ["partition,kill:one,kill:loop,pause,packets", "partition,kill:one,pause,packets"],
                "partition,kill:one,pause,packets",
                "kill (a: only kill:one, kill:loop; b: only kill:one)",
                "",
            ),
        ] {
            let expected = (nemesis.to_owned(), restricted.to_owned(), exposed.to_owned());
            assert_eq!(common(&lists), expected);
        }
    }

    #[test]
    fn only_a_kind_of_which_nothing_is_injected_is_called_left_out() {
        let notes = |lists: [&str; 2]| {
            let named = |(name, list): (&str, &str)| (name.to_owned(), list.to_owned());
            CommonFaults::of(&["a", "b"].into_iter().zip(lists).map(named).collect::<Vec<_>>()).notes()
        };

        let limited = notes(["partition,kill,pause,packets", "partition,kill:one,pause,packets"]);
        assert_eq!(limited, "Default faults that are limited for all systems: kill (b: only kill:one).\n");

        let disjoint = notes(["partition,kill:loop,pause,packets", "partition,kill:one,pause,packets"]);
        assert!(
            disjoint.starts_with("Default faults that are left out") && disjoint.lines().count() == 1,
            "{disjoint}"
        );
    }
}
