//! Decides whether the last cell of a table without a final newline was cut off.
//!
//! Some programs never write that newline. So a cell is suspected only if it is the beginning of what other
//! rows have.
//!
//! If the cell is certainly cut off, the row is repaired or left out. If that is only possible, the row
//! stays, and the user gets a warning and the mapping entries `last-line=cut` and `last-line=whole` to
//! decide.

use super::super::Mapping;
use super::super::vocabulary::{self, Role};
use super::Notes;
use super::fields::Columns;
use super::sheet::{Sheet, word};
use crate::syntax::times;

/// Examines the last cell of the last row, which is in the column `name`.
pub(super) fn examine(sheet: &mut Sheet, roles: &Columns, name: &str, mapping: &Mapping, notes: &mut Notes) {
    if mapping.is_last_line_cut == Some(false) {
        return;
    }
    let Some((last, others)) = sheet.rows.split_last() else { return };
    let Some(column) = sheet.column(name) else { return };
    let Some(role) = Role::ALL.into_iter().find(|role| roles.of(&[*role]).contains(&column)) else { return };
    let text = last.cell(column).map_or("", word);

    // Look for a comparable cell in another row that begins with the text of the last cell and is longer.
    let values = [Role::Value, Role::Result, Role::From, Role::To];
    let alike = if values.contains(&role) { roles.of(&values) } else { vec![column] };
    let cells = others.iter().rev().flat_map(|row| alike.iter().filter_map(move |column| row.cell(*column)));
    let longer = cells.clone().find(|cell| word(cell).len() > text.len() && word(cell).starts_with(text));
    let is_read = roles.function(last, mapping).is_some_and(vocabulary::has_no_argument);
    // Whether the cell may have been cut off, and whether that is certain.
    let (is_possible, is_certain) = match role {
        Role::Duration => (false, false),
        Role::Start | Role::End | Role::Time => {
            let start = roles.cell(last, Role::Start).and_then(|start| times::parse(word(start)));
            let is_early = role == Role::End && times::parse(text) < start;
            let is_short = cells.clone().next().is_some_and(|previous| word(previous).len() > text.len());
            (is_short, !text.is_empty() && (is_early || times::parse(text).is_none()))
        }
        Role::Type | Role::Function => {
            let is_known = cells.clone().any(|cell| word(cell) == text)
                || vocabulary::kind(text).is_some()
                || vocabulary::function(text).is_some();
            (false, longer.is_some() && !is_known)
        }
        // Most rows have no error, and most changes no result.
        Role::Error => (false, false),
        Role::Result if text.is_empty() && !is_read => (false, false),
        _ => (longer.is_some(), false),
    };

    let line = last.line;
    if is_certain || mapping.is_last_line_cut == Some(true) {
        // A change may have taken effect, so it stays in the history.
        let (repair, how) = match role {
            _ if is_read => (None, "it was left out"),
            Role::End if roles.cell(last, Role::Start).is_some() => {
                (Some("\"\""), "its outcome counts as unknown")
            }
            Role::Type => (Some("\"info\""), "its outcome counts as unknown"),
            _ if longer.is_some() => (longer, "its last cell was completed from another row"),
            _ => (None, "it was left out"),
        };
        notes.warnings.push(format!("line {line} has no newline and counts as cut off, so {how}"));
        match repair.map(str::to_owned) {
            Some(cell) => sheet.set(sheet.rows.len() - 1, name.to_owned(), cell),
            None => {
                sheet.rows.pop();
            }
        }
    } else if is_possible {
        notes.warnings.push(format!("line {line} has no newline, so its last cell may have been cut off"));
        notes.suspect(mapping, &["last-line=cut".to_owned()], &["last-line=whole".to_owned()], false);
    }
}
