//! The syntax of the steps for the life of a cluster: changes of members, and the demand for a whole cluster.

use super::expectation::Strength;
use super::line::{Results, parse_line};
use super::nodes::parse_nodes;
use super::{Each, Line, Scenario, Step};
use cluster::Manner;
use history::CallKind;

/// The name of the nodes in a round of `repeat for each quorum:`.
pub const QUORUM: &str = "quorum";

/// What `cluster must be whole` stands for. Each step comes with what its failure means. A member whose log
/// is stuck is invisible while the others have a majority, so each becomes part of a bare one.
const BEFORE_QUORUMS: [(&str, &str); 3] = [
    ("repair", ""),
    ("all must eventually be ready", "a member does not become ready"),
    ("all must eventually be current", "a member does not catch up without a new write"),
];
const WITH_EACH_QUORUM: [(&str, &str); 3] = [
    ("connect quorum", ""),
    ("leader of quorum: write z must eventually be ok", "a majority cannot write on its own ({quorum})"),
    ("quorum: read x", ""),
];
const AFTER_QUORUMS: [(&str, &str); 2] =
    [("repair", ""), ("leader: write z must eventually be ok", "the connected cluster cannot write")];

/// How the failures of `join … must complete` and `remove … must complete` begin.
pub const JOIN_NEVER_COMPLETES: &str = "the join never completes";
pub const REMOVAL_NEVER_COMPLETES: &str = "the removal never completes";

/// Returns what the failure of a step of the life cycle means, from the text that describes it.
pub fn meaning_of_failure(what: &str) -> Option<&'static str> {
    let parts = BEFORE_QUORUMS.iter().chain(&WITH_EACH_QUORUM).chain(&AFTER_QUORUMS);
    let meanings = parts.map(|(_, meaning)| meaning.trim_end_matches(" ({quorum})"));
    meanings
        .chain([JOIN_NEVER_COMPLETES, REMOVAL_NEVER_COMPLETES])
        .find(|meaning| !meaning.is_empty() && what.starts_with(meaning))
}

/// Returns steps with calls to sets in place of their calls to registers.
pub fn with_sets(steps: &str) -> String {
    steps.replace(": write ", ": add ").replace(": read ", ": elements ")
}

/// Returns the steps of a line that demands a whole cluster; `None` if it is another line. They call sets if
/// the `earlier` steps do.
pub fn parse_whole(number: usize, text: &str, earlier: &Scenario) -> Option<Result<Vec<Line>, String>> {
    let strength = match text.split_whitespace().collect::<Vec<_>>()[..] {
        ["cluster", "must", "be", "whole"] => Strength::Required,
        ["cluster", "->", "whole"] | ["cluster", "->", "be", "whole"] => Strength::Premise,
        _ => return None,
    };
    let has_sets = earlier.call_kinds().contains(&CallKind::Add);
    let parts = |parts: &[(&str, &'static str)]| -> Result<Vec<Line>, String> {
        let mut lines = Vec::new();
        for (part, meaning) in parts {
            let part =
                if strength == Strength::Premise { part.replace("must", "->") } else { (*part).to_owned() };
            let part = if has_sets { with_sets(&part) } else { part };
            let parsed = parse_line(number, &part, &Results::new())?.into_iter();
            lines.extend(parsed.map(|line| Line { text: text.to_owned(), meaning, ..line }));
        }
        Ok(lines)
    };
    let marker = |step| Ok(vec![Line::new(number, text.to_owned(), step)]);
    let all = [
        parts(&BEFORE_QUORUMS),
        marker(Step::BeginRound(Each::Quorum)),
        parts(&WITH_EACH_QUORUM),
        marker(Step::EndRound),
        parts(&AFTER_QUORUMS),
    ];
    Some(all.into_iter().collect::<Result<Vec<_>, _>>().map(|parts| parts.concat()))
}

/// Parses the text after `join` or `remove`.
pub fn parse_change(joins: bool, text: &str) -> Result<Vec<Step>, String> {
    let (text, must_complete) =
        text.strip_suffix(" must complete").map_or((text, false), |rest| (rest, true));
    let (words, manner) = if joins {
        (" as learner", Manner::JoinsAsLearner)
    } else {
        (" but leave it running", Manner::RunsOn)
    };
    let unusual = text.strip_suffix(words);
    let nodes = parse_nodes(unusual.unwrap_or(text)).map_err(|_| {
        let verb = if joins { "join" } else { "remove" };
        format!("write it as in `{verb} n`, `{verb} n{words}` or `{verb} n must complete`")
    })?;

    let manner = unusual.map(|_| Step::Manner(nodes.clone(), manner));
    Ok(manner.into_iter().chain([Step::Members { joins, nodes, must_complete }]).collect())
}
