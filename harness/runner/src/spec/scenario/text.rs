//! Finds the separators of a line that are not within quotation marks or brackets.

/// Follows the quotation marks of a text, letter by letter.
#[derive(Debug, Default)]
pub struct Quotes {
    /// The mark that has begun the present quotation.
    pub open: Option<char>,
    is_escaped: bool,
}

impl Quotes {
    /// Takes the next letter. Returns whether it is neither quoted, nor escaped, nor one of the marks.
    pub fn take(&mut self, letter: char) -> bool {
        match (self.open, letter) {
            _ if self.is_escaped => self.is_escaped = false,
            (None | Some('"'), '\\') => self.is_escaped = true,
            (None, '"' | '\'') => self.open = Some(letter),
            (Some(mark), _) if mark == letter => self.open = None,
            (Some(_), _) => {}
            (None, _) => return true,
        }
        false
    }
}

/// Returns the offsets of the letters that are outside quotation marks and brackets, and whether all of
/// these were closed.
fn outside(text: &str) -> (Vec<usize>, bool) {
    let mut offsets = Vec::new();
    let mut quotes = Quotes::default();
    let mut depth = 0_usize;
    for (offset, letter) in text.char_indices() {
        match letter {
            _ if !quotes.take(letter) => {}
            '{' | '[' => depth += 1,
            '}' | ']' => depth = depth.saturating_sub(1),
            _ if depth == 0 => offsets.push(offset),
            _ => {}
        }
    }
    (offsets, depth == 0 && quotes.open.is_none())
}

/// Checks that each quotation mark and bracket is closed.
pub fn check_closed(text: &str) -> Result<(), String> {
    if outside(text).1 { Ok(()) } else { Err("a quotation mark or a bracket is not closed".to_owned()) }
}

/// Returns each offset of a separator.
pub fn offsets_of(text: &str, separator: &str) -> Vec<usize> {
    let (mut offsets, _) = outside(text);
    offsets.retain(|offset| text[*offset..].starts_with(separator));
    offsets
}

/// Returns each offset of a word that has white space, or an end of the text, on both sides.
pub fn offsets_of_word(text: &str, word: &str) -> Vec<usize> {
    let mut offsets = offsets_of(text, word);
    offsets.retain(|offset| {
        let neighbours = [text[..*offset].chars().next_back(), text[offset + word.len()..].chars().next()];
        neighbours.into_iter().flatten().all(char::is_whitespace)
    });
    offsets
}

/// Returns the texts before and after a separator at this offset, without the white space around them.
pub fn around<'t>(text: &'t str, offset: usize, separator: &str) -> (&'t str, &'t str) {
    (text[..offset].trim(), text[offset + separator.len()..].trim())
}

/// Splits a text at the first place where it has this word.
pub fn split_at_word<'t>(text: &'t str, word: &str) -> Option<(&'t str, &'t str)> {
    Some(around(text, *offsets_of_word(text, word).first()?, word))
}

/// Returns the first word of a text, and the rest.
pub fn first_word(text: &str) -> (&str, &str) {
    let (first, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (first, rest.trim())
}

/// Returns whether a text can be a name.
pub fn is_word(text: &str) -> bool {
    text.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
}

/// Returns the content of a text in quotation marks. Double ones have the escapes of JSON, and single ones
/// have none.
pub fn unquoted(text: &str) -> Option<String> {
    match text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(content) if !content.contains('\'') => Some(content.to_owned()),
        _ => serde_json::from_str(text).ok(),
    }
}
