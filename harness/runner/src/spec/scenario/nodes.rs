//! The words for nodes in a scenario.

use super::text::{self, first_word, is_word};
use super::{ALL, Nodes, Pick};

/// Parses words for nodes, which `+` joins.
pub fn parse_nodes(text: &str) -> Result<Nodes, String> {
    let words: Nodes = text.split('+').map(|word| word.trim().to_owned()).collect();
    if words.iter().all(|word| is_word(word)) {
        return Ok(words);
    }
    Err(format!("{:?} are no nodes; join their names with +, as in `old+n3`", text.trim()))
}

/// Some of the nodes `of`, except for the nodes `except`.
pub struct Choice {
    pub pick: Pick,
    pub of: Nodes,
    pub except: Nodes,
}

/// Parses `[leader|one] [[of] NODES] [except NODES]`.
pub fn parse_choice(choice: &str) -> Result<Choice, String> {
    if choice == "spare" {
        return Ok(Choice { pick: Pick::Spare, of: Vec::new(), except: Vec::new() });
    }
    let (chosen, except) = match text::split_at_word(choice, "except") {
        Some((chosen, except)) => (chosen, parse_nodes(except)?),
        None => (choice, Vec::new()),
    };

    let (first, rest) = first_word(chosen);
    let pick = match first {
        "leader" => Pick::Leader,
        "one" => Pick::One,
        _ => Pick::All,
    };
    let of = match rest.strip_prefix("of ") {
        _ if pick == Pick::All => parse_nodes(chosen)?,
        Some(nodes) => parse_nodes(nodes)?,
        None if rest.is_empty() => vec![ALL.to_owned()],
        None => return Err(format!("after `{first}` come `of NODES`, `except NODES`, or both")),
    };
    Ok(Choice { pick, of, except })
}
