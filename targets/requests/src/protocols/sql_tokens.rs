//! Splits SQL into words, values and punctuation, and drops its comments.
//!
//! A complete SQL parser would add half a minute to each build, and only its rules for quoting are needed.

/// The server whose rules for quotes and comments apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Postgres,
    MySql,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token<'t> {
    /// A keyword, or a name without quotes.
    Word(&'t str),
    /// A name in quotes, without them.
    QuotedName(&'t str),
    Number,
    /// A string. `depends_on_mode` is whether a setting for backslashes or a character set can move its end.
    Text {
        depends_on_mode: bool,
    },
    Symbol(char),
}

pub(super) struct Tokens<'t> {
    pub list: Vec<Token<'t>>,
    /// Whether the text ends outside of quotes and comments.
    pub is_complete: bool,
}

pub(super) fn tokenize(dialect: Dialect, text: &str) -> Tokens<'_> {
    let mut list = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let Some((token, length)) = next_token(dialect, first, rest) else {
            return Tokens { list, is_complete: false };
        };
        list.extend(token);
        rest = rest[length..].trim_start();
    }
    Tokens { list, is_complete: true }
}

/// Returns the token at the start of a text, which a comment lacks, and its length. Returns `None` if it has
/// no end.
fn next_token(dialect: Dialect, first: char, text: &str) -> Option<(Option<Token<'_>>, usize)> {
    let is_postgres = dialect == Dialect::Postgres;
    if begins_line_comment(dialect, text) {
        let line_ends: &[char] = if is_postgres { &['\n', '\r'] } else { &['\n'] };
        return Some((None, text.find(line_ends).unwrap_or(text.len())));
    }
    // MySQL executes the content of `/*!50100 … */`.
    if !is_postgres && let Some(content) = text.strip_prefix("/*!").or_else(|| text.strip_prefix("/*M!")) {
        let code = content.trim_start_matches(|character: char| character.is_ascii_digit());
        return Some((None, text.len() - code.len()));
    }
    if text.starts_with("/*") {
        return Some((None, block_comment_length(text, is_postgres)?));
    }

    let (token, length) = match first {
        '"' if is_postgres => quoted_name(text)?,
        '`' if !is_postgres => quoted_name(text)?,
        '\'' | '"' => {
            let length = quoted_length(text, !is_postgres)?;
            let content = &text[1..length - 1];
            let depends_on_mode =
                content.ends_with('\\') || content.contains("\\'") || content.contains("\\\"");
            (Token::Text { depends_on_mode }, length)
        }
        'e' | 'E' if is_postgres && text[1..].starts_with('\'') => {
            (Token::Text { depends_on_mode: false }, 1 + quoted_length(&text[1..], true)?)
        }
        '$' if is_postgres => dollar_quoted(text)?,
        _ if is_in_word(first) || (first == '@' && !is_postgres) => {
            let after_word = text[first.len_utf8()..].trim_start_matches(is_in_word);
            let length = text.len() - after_word.len();
            let word = &text[..length];
            let is_number = word.bytes().all(|byte| byte.is_ascii_digit());
            (if is_number { Token::Number } else { Token::Word(word) }, length)
        }
        _ => (Token::Symbol(first), first.len_utf8()),
    };
    Some((Some(token), length))
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '$') || !character.is_ascii()
}

fn begins_line_comment(dialect: Dialect, text: &str) -> bool {
    match (dialect, text.strip_prefix("--")) {
        (Dialect::Postgres, after_dashes) => after_dashes.is_some(),
        // In MySQL, `1--1` is a subtraction.
        (Dialect::MySql, Some(after_dashes)) => after_dashes.chars().next().is_none_or(char::is_whitespace),
        (Dialect::MySql, None) => text.starts_with('#'),
    }
}

fn block_comment_length(text: &str, can_nest: bool) -> Option<usize> {
    let mut depth = 1;
    let mut position = 2;
    while depth > 0 {
        match text.as_bytes().get(position..position + 2)? {
            b"*/" => depth -= 1,
            b"/*" if can_nest => depth += 1,
            _ => {
                position += 1;
                continue;
            }
        }
        position += 2;
    }
    Some(position)
}

/// Returns the length of the quoted text at the start, with its quotes. A doubled quote does not end it.
fn quoted_length(text: &str, has_escapes: bool) -> Option<usize> {
    let bytes = text.as_bytes();
    let quote = bytes[0];
    let mut position = 1;
    loop {
        let byte = *bytes.get(position)?;
        let is_doubled_quote = byte == quote && bytes.get(position + 1) == Some(&quote);
        if is_doubled_quote || (has_escapes && byte == b'\\') {
            position += 2;
        } else if byte == quote {
            return Some(position + 1);
        } else {
            position += 1;
        }
    }
}

fn quoted_name(text: &str) -> Option<(Token<'_>, usize)> {
    let length = quoted_length(text, false)?;
    Some((Token::QuotedName(&text[1..length - 1]), length))
}

/// Reads a string such as `$tag$ … $tag$`, or only the `$` of a parameter such as `$1`.
fn dollar_quoted(text: &str) -> Option<(Token<'_>, usize)> {
    let after_tag = text[1..].trim_start_matches(|character| character != '$' && is_in_word(character));
    let is_parameter = text[1..].starts_with(|character: char| character.is_ascii_digit());
    if is_parameter || !after_tag.starts_with('$') {
        return Some((Token::Symbol('$'), 1));
    }
    let content = &after_tag[1..];
    let delimiter = &text[..text.len() - content.len()];
    let length = content.find(delimiter)? + 2 * delimiter.len();
    Some((Token::Text { depends_on_mode: false }, length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn any_text_is_read_without_a_panic() {
        let pieces =
            ["'", "\"", "`", "\\", "$", "a", "E", "1", "é", "--", " ", "\n", "/*", "/*!", "*/", "#", "@"];
        let mut rng = Rng::new(1);
        for _ in 0..tiers::scaled(5_000, 500_000) {
            let text: String = (0..rng.below(10)).map(|_| *rng.pick(&pieces).unwrap()).collect();
            for dialect in [Dialect::Postgres, Dialect::MySql] {
                assert!(tokenize(dialect, &text).list.len() <= text.len(), "{text}");
            }
        }
    }
}
