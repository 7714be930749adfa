//! Finds the messages that prepare, commit and roll back a transaction.
//!
//! With XA, a participant gets the values and then the id of its branch on one connection. Any later
//! statement with that id concerns the transaction, even if a recovery sends it much later on another
//! connection. In other protocols, only the words of the messages during the transaction can tell.

use super::text;
use super::traffic::{Piece, Traffic};
use crate::report::course::Sources;
use crate::report::sequence::subject::Served;
use crate::store::node_logs::{self, LogLine};
use history::Time;
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

/// A verb of a commit protocol, and the id in quotes that may follow it.
static DECISION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i-u)\b(prepare|commit|rollback|abort)\b(?: (?:transaction|prepared))?(?: ('[ -&(-~]+'|0x[0-9a-f,x]+))?")
        .expect("the pattern is constant")
});

/// How long after a rollback the log of its sender may explain it.
const DELAY_OF_LOG: Duration = Duration::from_millis(100);

/// Returns the first line about a rollback that a node has logged after sending one. It may tell why.
pub fn reason(piece: &Piece, sources: Sources<'_>) -> Option<LogLine> {
    static ROLLBACK: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?i-u)roll(?:ed|ing)? ?back|abort").expect("the pattern is constant"));
    if !ROLLBACK.is_match(&text::beginning(&piece.bytes)) {
        return None;
    }
    let period = piece.time..=piece.time + DELAY_OF_LOG;
    let lines = node_logs::read(sources.run?, sources.observations.epoch_ns?, &period);
    lines.into_iter().find(|line| line.node.to_string() == piece.node && ROLLBACK.is_match(&line.text))
}

/// Returns the indexes of these messages until the time `end`, without retries. `carriers` are the pieces
/// with the values of the transaction.
pub fn of(served: &Served<'_>, carriers: &[usize], traffic: &Traffic, end: Time) -> Vec<usize> {
    let connection_of = |piece: &Piece| Some(piece.message()?.flow?.connection);
    let mut unprepared: BTreeSet<u64> =
        carriers.iter().filter_map(|index| connection_of(&traffic.pieces[*index])).collect();
    let mut ids = BTreeSet::new();
    let mut seen = BTreeSet::new();
    let mut chosen = Vec::new();

    for (index, piece) in traffic.between(*served.period.start(), end) {
        if piece.is_of_clients() {
            continue;
        }
        let Some(message) = piece.message() else { continue };
        let text = text::beginning(&piece.bytes);
        let Some(found) = DECISION.captures(&text) else { continue };
        let verb = found[1].to_lowercase();
        let id = found.get(2).map(|id| id.as_str().to_owned());

        let is_own = match &id {
            Some(id) => {
                if verb == "prepare" && connection_of(piece).is_some_and(|own| unprepared.remove(&own)) {
                    ids.insert(id.clone());
                }
                ids.contains(id)
            }
            None => ids.is_empty() && !carriers.is_empty() && served.period.contains(&piece.time),
        };
        if is_own && seen.insert((&piece.node, &message.to, verb, id, message.arrives.is_some())) {
            chosen.push(index);
        }
    }
    chosen
}
