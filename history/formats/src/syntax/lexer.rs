//! Parses EDN and JSON record by record, without building trees.
//!
//! One lexer reads both: it treats JSON as EDN in which colons are white space and strings are also keywords.
//! The nodes of many records are stored on one [`Tape`], so that reading allocates memory for new names only.
//!
//! A form is any EDN or JSON value. The tape stores the nodes of a form in a flat array, in the order of the
//! text. The node of a collection holds the position after its last item, so that it can be skipped in one
//! step:
//!
//! ```text
//! [1 [2] 3]   0: Items { next: 5 }   1: Int(1)   2: Items { next: 4 }   3: Int(2)   4: Int(3)
//! ```

use super::encoding::NOT_UTF8;
use std::borrow::Cow;

/// The maximum nesting depth of a form.
const MAX_DEPTH: usize = 128;

/// The syntax of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Edn,
    Json,
}

/// An atom, or the start of a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Node {
    Nil,
    Bool(bool),
    Int(i64),
    /// A keyword, a symbol, a character, or a number that is not an integer: its range in the text of the
    /// record.
    Word {
        start: u32,
        end: u32,
    },
    /// A string without its quotes: its range in the text of the record, and whether it has escape sequences.
    Text {
        start: u32,
        end: u32,
        escaped: bool,
    },
    /// A map: its keys and values in turn are the nodes up to position `next`.
    Map {
        next: u32,
    },
    /// A vector, a list or a set: its items are the nodes up to position `next`. The items of a set have no
    /// order.
    Items {
        next: u32,
        set: bool,
    },
}

/// The value of a field for [`Tape::add_field`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Field<'f> {
    Integer(i64),
    /// A string that needs no escapes, without its quotes.
    Name(&'f str),
    /// The text of any form.
    Form(&'f str),
}

/// A text with the nodes of its records. All methods concern the selected record.
#[derive(Debug, Default)]
pub(crate) struct Tape {
    text: Vec<u8>,
    nodes: Vec<Node>,
    record: Place,
}

/// The place of a record on a tape.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Place {
    /// The range of the record in the text. The ranges of words and strings count from its start.
    pub start: usize,
    pub end: usize,
    /// The position of its first node.
    root: usize,
}

impl Tape {
    /// Returns a tape without nodes.
    pub fn new(text: Vec<u8>) -> Tape {
        Tape { text, ..Tape::default() }
    }

    /// Parses the form that begins at `start` of the text and adds its nodes. `whole` says whether the file
    /// ends with the text.
    ///
    /// # Errors
    /// If the form is invalid or incomplete. Also returns the place in the text at which parsing ended.
    pub fn parse(&mut self, start: usize, syntax: Syntax, whole: bool) -> Result<Place, (LexError, usize)> {
        let root = self.nodes.len();
        let mut lexer = Lexer::new(&self.text[start..], syntax, whole, &mut self.nodes);
        let parsed = lexer.form(0);
        let end = start + lexer.at;
        match parsed {
            Ok(()) => Ok(Place { start, end, root }),
            Err(error) => {
                self.nodes.truncate(root);
                Err((error, end))
            }
        }
    }

    /// Selects a record.
    pub fn select(&mut self, place: Place) {
        self.record = place;
    }

    /// Returns the whole text.
    pub fn all_text(&self) -> &[u8] {
        &self.text
    }

    /// Inserts a text before the whole text. The places of the records move by its length.
    pub fn insert_before(&mut self, text: &[u8]) {
        self.text.splice(0..0, text.iter().copied());
    }

    /// Appends a text to the whole text, without parsing it.
    pub fn append(&mut self, text: &[u8]) {
        self.text.extend_from_slice(text);
    }

    /// Returns the position of the record itself.
    pub fn root(&self) -> usize {
        self.record.root
    }

    /// Returns a part of the record's text.
    fn slice(&self, start: u32, end: u32) -> &[u8] {
        &self.text[self.record.start + start as usize..self.record.start + end as usize]
    }

    /// Returns the node at this position.
    pub fn node(&self, at: usize) -> Node {
        self.nodes[at]
    }

    /// Returns the position after the form at `at`.
    pub fn after(&self, at: usize) -> usize {
        match self.nodes[at] {
            Node::Map { next } | Node::Items { next, .. } => next as usize,
            _ => at + 1,
        }
    }

    /// Returns the positions of the forms inside a collection; none for an atom.
    pub fn inside(&self, at: usize) -> impl Iterator<Item = usize> + '_ {
        let end = self.after(at);
        let mut next = at + 1;
        std::iter::from_fn(move || {
            let form = next;
            if form >= end {
                return None;
            }
            next = self.after(form);
            Some(form)
        })
    }

    /// Returns the positions of each key and its value in the map at `at`.
    pub fn pairs(&self, at: usize) -> impl Iterator<Item = (usize, usize)> + '_ {
        let mut forms = self.inside(at);
        std::iter::from_fn(move || Some((forms.next()?, forms.next()?)))
    }

    /// Returns the position of the value of the first field with this name in the map at `at`.
    pub fn field(&self, at: usize, name: &[u8]) -> Option<usize> {
        self.pairs(at).find(|(key, _)| self.word(*key) == Some(name)).map(|(_, value)| value)
    }

    /// Returns a position again, unless its form is nil. So a missing field and nil can be treated alike.
    pub fn non_nil(&self, at: Option<usize>) -> Option<usize> {
        at.filter(|at| self.nodes[*at] != Node::Nil)
    }

    /// Returns the positions of the two items of the vector, list or set at `at`; `None` if it is no pair.
    pub fn pair(&self, at: usize) -> Option<(usize, usize)> {
        let Node::Items { .. } = self.nodes[at] else { return None };
        let mut items = self.inside(at);
        let pair = (items.next()?, items.next()?);
        if items.next().is_none() { Some(pair) } else { None }
    }

    /// Returns the text of the word at `at` without its colon, or of the string at `at` without unescaping
    /// it. Returns `None` for any other form.
    pub fn word(&self, at: usize) -> Option<&[u8]> {
        match self.nodes[at] {
            Node::Word { start, end } => {
                let word = self.slice(start, end);
                Some(word.strip_prefix(b":").unwrap_or(word))
            }
            Node::Text { start, end, .. } => Some(self.slice(start, end)),
            _ => None,
        }
    }

    /// Returns the text of the word or string at `at`, with escape sequences replaced. The text of any other
    /// form is only for error messages.
    ///
    /// # Errors
    /// If the text is not UTF-8, or has an invalid escape sequence.
    pub fn text(&self, at: usize) -> Result<Cow<'_, str>, String> {
        let bytes = match self.nodes[at] {
            Node::Word { start, end } | Node::Text { start, end, .. } => self.slice(start, end),
            other => return Ok(Cow::Owned(format!("{other:?}"))),
        };
        let text = str::from_utf8(bytes).map_err(|_| NOT_UTF8.to_owned())?;
        match self.nodes[at] {
            Node::Text { escaped: true, .. } => unescape(text).map(Cow::Owned),
            _ => Ok(Cow::Borrowed(text)),
        }
    }

    /// Parses a text that consists of one form, which replaces the content of the tape.
    ///
    /// # Errors
    /// If the form is invalid or incomplete, or other data follows it.
    pub fn parse_form(&mut self, text: &[u8], syntax: Syntax) -> Result<(), String> {
        self.parse_form_of(&[text], syntax)
    }

    /// Parses a form like [`Tape::parse_form`], from a text that consists of these parts.
    pub fn parse_form_of(&mut self, parts: &[&[u8]], syntax: Syntax) -> Result<(), String> {
        self.nodes.clear();
        self.text.clear();
        self.text.reserve(parts.iter().map(|part| part.len()).sum());
        for part in parts {
            self.text.extend_from_slice(part);
        }
        self.nodes.reserve(self.text.len() / 4);
        self.record = Place { start: 0, end: self.text.len(), root: 0 };
        Lexer::new(&self.text, syntax, true, &mut self.nodes).only_form(0)
    }

    /// Replaces the content of the tape by a map without fields. Adding them is much quicker than writing and
    /// parsing a record. The [`bytes`](Tape::bytes) of such a map are no form.
    pub fn begin_map(&mut self) {
        self.text.clear();
        self.nodes.clear();
        self.nodes.push(Node::Map { next: 1 });
        self.record = Place::default();
    }

    /// Appends a string, which needs no escapes, to the text.
    fn add_string(&mut self, text: &str) -> Node {
        let start = self.text.len();
        self.text.extend_from_slice(text.as_bytes());
        Node::Text { start: start as u32, end: (start + text.len()) as u32, escaped: false }
    }

    /// Adds a field to the map of [`Tape::begin_map`].
    ///
    /// # Errors
    /// If its value is not exactly one form.
    pub fn add_field(&mut self, name: &str, value: Field<'_>, syntax: Syntax) -> Result<(), String> {
        let name = self.add_string(name);
        self.nodes.push(name);

        match value {
            Field::Integer(number) => self.nodes.push(Node::Int(number)),
            Field::Name(name) => {
                let name = self.add_string(name);
                self.nodes.push(name);
            }
            Field::Form(text) => {
                let start = self.text.len();
                self.text.extend_from_slice(text.as_bytes());
                // The lexer has a shortcut for integers that a delimiter follows.
                self.text.push(b' ');
                Lexer { at: start, ..Lexer::new(&self.text, syntax, true, &mut self.nodes) }.only_form(1)?;
            }
        }

        self.nodes[0] = Node::Map { next: self.nodes.len() as u32 };
        Ok(())
    }

    /// Returns the positions of all forms, at every depth.
    pub fn places(&self) -> std::ops::Range<usize> {
        0..self.nodes.len()
    }

    /// Appends the form at `at` to `into`, in a notation that parses to the same form in the syntax of its
    /// file. `atom` may replace the text of a word or a string; it gets the text, and whether it is a string.
    pub fn write(&self, at: usize, into: &mut Vec<u8>, atom: &impl Fn(&[u8], bool) -> Option<Vec<u8>>) {
        let (open, close) = match self.node(at) {
            Node::Nil => return into.extend(b"nil"),
            Node::Bool(truth) => return into.extend(truth.to_string().bytes()),
            Node::Int(number) => return into.extend(number.to_string().bytes()),
            Node::Word { start, end } => {
                let word = self.slice(start, end);
                return match atom(word, false) {
                    Some(replacement) => into.extend(replacement),
                    // The word of `##Inf` lacks the first character.
                    None if word.starts_with(b"#") => into.extend([b"#", word].concat()),
                    None => into.extend_from_slice(word),
                };
            }
            Node::Text { start, end, .. } => {
                let text = self.slice(start, end);
                return into.extend(atom(text, true).unwrap_or_else(|| [b"\"", text, b"\""].concat()));
            }
            Node::Map { .. } => ("{", b'}'),
            Node::Items { set: true, .. } => ("#{", b'}'),
            Node::Items { .. } => ("[", b']'),
        };
        into.extend(open.bytes());
        for part in self.inside(at) {
            if part > at + 1 {
                into.push(b' ');
            }
            self.write(part, into, atom);
        }
        into.push(close);
    }

    /// Returns the bytes of the record.
    pub fn bytes(&self) -> &[u8] {
        &self.text[self.record.start..self.record.end]
    }
}

/// Returns the length of the EDN form at the beginning of a text; `None` if the form is incomplete.
pub(crate) fn first_form(text: &[u8]) -> Result<Option<usize>, String> {
    let mut nodes = Vec::new();
    let mut lexer = Lexer::new(text, Syntax::Edn, true, &mut nodes);
    match lexer.form(0) {
        Ok(()) => Ok(Some(lexer.at)),
        Err(LexError::Incomplete) => Ok(None),
        Err(LexError::Invalid(why)) => Err(why),
    }
}

fn unescape(text: &str) -> Result<String, String> {
    let mut plain = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            plain.push(c);
            continue;
        }
        match chars.next() {
            Some('n') => plain.push('\n'),
            Some('t') => plain.push('\t'),
            Some('r') => plain.push('\r'),
            Some('b') => plain.push('\u{8}'),
            Some('f') => plain.push('\u{c}'),
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                let unit = u16::from_str_radix(&digits, 16)
                    .map_err(|_| format!("\\u{digits} is not a character"))?;
                let next = chars.as_str().strip_prefix("\\u").and_then(|rest| rest.get(..4));
                let next = next.and_then(|digits| u16::from_str_radix(digits, 16).ok());
                match char::decode_utf16([unit].into_iter().chain(next)).next() {
                    Some(Ok(c)) => {
                        plain.push(c);
                        if c.len_utf16() == 2 {
                            chars = chars.as_str()["\\u0000".len()..].chars();
                        }
                    }
                    // An unpaired surrogate stays escaped: names must be distinct, not pretty.
                    _ => plain.push_str(&format!("\\u{digits}")),
                }
            }
            Some(other) => plain.push(other),
            None => return Err("a string ends in a backslash".to_owned()),
        }
    }
    Ok(plain)
}

/// The reason why a form was not parsed.
pub(crate) enum LexError {
    /// The text ends inside the form.
    Incomplete,
    /// The form is invalid.
    Invalid(String),
}

struct Lexer<'t, 'n> {
    text: &'t [u8],
    at: usize,
    syntax: Syntax,
    classes: &'static [Class; 256],
    /// Whether the text is complete, so that no more bytes follow it.
    whole: bool,
    nodes: &'n mut Vec<Node>,
}

/// The role of a byte in a word.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    /// The byte is part of the word.
    Part,
    /// The byte ends the word and does not belong to it.
    Delimiter,
    /// The byte is not allowed in a word.
    Control,
}

/// The classes of all bytes, as lookup tables.
static EDN: [Class; 256] = classes(false);
static JSON: [Class; 256] = classes(true);

/// Returns the class of every byte; `colon` says whether a colon ends a word.
const fn classes(colon: bool) -> [Class; 256] {
    let mut classes = [Class::Part; 256];
    let mut byte = 0;
    while byte < 256 {
        let b = byte as u8;
        if b.is_ascii_whitespace()
            || matches!(b, b',' | b'(' | b')' | b'[' | b']' | b'{' | b'}' | b'"' | b';')
            || (colon && b == b':')
        {
            classes[byte] = Class::Delimiter;
        } else if b.is_ascii_control() {
            classes[byte] = Class::Control;
        }
        byte += 1;
    }
    classes
}

/// The number of decimal digits that always fit into 64 bits.
const DIGITS: usize = 18;

impl<'t, 'n> Lexer<'t, 'n> {
    fn new(text: &'t [u8], syntax: Syntax, whole: bool, nodes: &'n mut Vec<Node>) -> Lexer<'t, 'n> {
        let classes = if syntax == Syntax::Json { &JSON } else { &EDN };
        Lexer { text, at: 0, syntax, classes, whole, nodes }
    }

    fn class(&self, byte: u8) -> Class {
        self.classes[byte as usize]
    }

    /// Skips white space and comments, and returns the next byte without consuming it.
    fn blank(&mut self) -> Option<u8> {
        while let Some(byte) = self.text.get(self.at) {
            match byte {
                b' ' | b'\n' | b',' | b'\t' | b'\r' | 0x0c => self.at += 1,
                b':' if self.syntax == Syntax::Json => self.at += 1,
                b';' if self.syntax == Syntax::Edn => {
                    let rest = &self.text[self.at..];
                    self.at += rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
                }
                byte => return Some(*byte),
            }
        }
        None
    }

    /// Parses a form that must be all the rest of the text.
    fn only_form(&mut self, depth: usize) -> Result<(), String> {
        match self.form(depth) {
            Ok(()) if self.blank().is_none() => Ok(()),
            Ok(()) => Err("unexpected data after the value".to_owned()),
            Err(LexError::Invalid(why)) => Err(why),
            Err(LexError::Incomplete) => Err("the value is incomplete".to_owned()),
        }
    }

    fn form(&mut self, depth: usize) -> Result<(), LexError> {
        let first = self.blank().ok_or(LexError::Incomplete)?;
        self.form_of(first, depth)
    }

    /// Parses the form that starts with this byte.
    fn form_of(&mut self, first: u8, depth: usize) -> Result<(), LexError> {
        if depth > MAX_DEPTH {
            return Err(LexError::Invalid(format!("the record is nested more than {MAX_DEPTH} levels deep")));
        }
        match first {
            b'{' => self.collection(b'}', true, depth),
            b'[' => self.collection(b']', false, depth),
            b'(' => self.collection(b')', false, depth),
            b'"' => self.string(),
            b'#' if self.syntax == Syntax::Edn => self.dispatch(depth),
            b'\\' if self.syntax == Syntax::Edn => self.character(),
            // Clojure's metadata, as in `^:private form`, is dropped.
            b'^' if self.syntax == Syntax::Edn => {
                self.at += 1;
                self.discard(depth)?;
                self.form(depth + 1)
            }
            byte @ (b'}' | b']' | b')') => Err(LexError::Invalid(format!("unexpected '{}'", byte as char))),
            _ => self.token(),
        }
    }

    fn collection(&mut self, close: u8, map: bool, depth: usize) -> Result<(), LexError> {
        // The collection's node is a placeholder until the position after its last item is known.
        let place = self.nodes.len();
        self.nodes.push(Node::Nil);
        self.at += 1;
        let mut forms = 0;
        loop {
            match self.blank().ok_or(LexError::Incomplete)? {
                byte if byte == close => break,
                b'0'..=b'9' => forms += self.numbers(depth)?,
                b'#' if self.text.get(self.at + 1) == Some(&b'_') => {
                    self.at += 2;
                    self.discard(depth)?;
                }
                first => {
                    self.form_of(first, depth + 1)?;
                    forms += 1;
                }
            }
        }
        self.at += 1;
        let next = self.nodes.len() as u32;
        if map && forms % 2 == 1 {
            return Err(LexError::Invalid("a map has a key without a value".to_owned()));
        }
        let set = close == b'}';
        self.nodes[place] = if map { Node::Map { next } } else { Node::Items { next, set } };
        Ok(())
    }

    /// Parses a form and drops it.
    fn discard(&mut self, depth: usize) -> Result<(), LexError> {
        let kept = self.nodes.len();
        self.form(depth + 1)?;
        self.nodes.truncate(kept);
        Ok(())
    }

    /// Parses `#{set}`, `#_ discarded`, `#"pattern"`, `##Inf` and `#tag form`. Tags are ignored.
    fn dispatch(&mut self, depth: usize) -> Result<(), LexError> {
        self.at += 1;
        match *self.text.get(self.at).ok_or(LexError::Incomplete)? {
            b'{' => self.collection(b'}', false, depth),
            b'"' => self.string(),
            b'#' => self.token(),
            b'_' => {
                self.at += 1;
                self.discard(depth)?;
                self.form(depth + 1)
            }
            _ => {
                let rest = &self.text[self.at..];
                self.at += rest
                    .iter()
                    .position(|byte| self.class(*byte) == Class::Delimiter)
                    .ok_or(LexError::Incomplete)?;
                self.form(depth + 1)
            }
        }
    }

    fn character(&mut self) -> Result<(), LexError> {
        let start = self.at;
        // The character itself may be a delimiter, and more letters may follow: `\newline`.
        self.check_byte(start + 1)?;
        self.at += 2;
        self.word(start)
    }

    fn string(&mut self) -> Result<(), LexError> {
        let start = self.at + 1;
        let mut at = start;
        let mut escaped = false;
        loop {
            let rest = self.text.get(at..).ok_or(LexError::Incomplete)?;
            at += rest.iter().position(|byte| matches!(byte, b'"' | b'\\')).ok_or(LexError::Incomplete)?;
            if self.text[at] == b'"' {
                break;
            }
            escaped = true;
            at += 2;
        }
        self.nodes.push(Node::Text { start: start as u32, end: at as u32, escaped });
        self.at = at + 1;
        Ok(())
    }

    fn token(&mut self) -> Result<(), LexError> {
        if self.digits() {
            return Ok(());
        }
        let start = self.at;
        self.word(start)?;
        if self.text[start] == b':' {
            return Ok(());
        }
        let token = &self.text[start..self.at];
        let node = match token {
            b"nil" | b"null" => Node::Nil,
            b"true" => Node::Bool(true),
            b"false" => Node::Bool(false),
            _ => match integer(token) {
                Some(number) => Node::Int(number),
                None => return Ok(()),
            },
        };
        if let Some(last) = self.nodes.last_mut() {
            *last = node;
        }
        Ok(())
    }

    /// Parses a run of short integers that are separated by single spaces: most forms of a history are in
    /// such lists. Anything else that starts with a digit is parsed as a form of its own. Returns the number
    /// of parsed forms.
    fn numbers(&mut self, depth: usize) -> Result<usize, LexError> {
        let mut forms = 0;
        while self.digits() {
            forms += 1;
            match self.text[self.at..] {
                [b' ', b'0'..=b'9', ..] => self.at += 1,
                _ => return Ok(forms),
            }
        }
        self.form(depth + 1)?;
        Ok(forms + 1)
    }

    /// Parses a short integer, if one follows and the byte after it is in the buffer.
    #[inline]
    fn digits(&mut self) -> bool {
        let begin = self.at + usize::from(self.text.get(self.at) == Some(&b'-'));
        let mut at = begin;
        let mut number = 0u64;
        let end = loop {
            let Some(byte) = self.text.get(at).copied() else { return false };
            let digit = byte.wrapping_sub(b'0');
            if digit > 9 {
                break byte;
            }
            // If this overflows, the number has too many digits and is rejected below.
            number = number.wrapping_mul(10).wrapping_add(u64::from(digit));
            at += 1;
        };
        if at == begin || at - begin > DIGITS || self.class(end) != Class::Delimiter {
            return false;
        }
        let number = number as i64;
        self.nodes.push(Node::Int(if begin > self.at { -number } else { number }));
        self.at = at;
        true
    }

    /// Rejects a byte that is not allowed in a word.
    fn check_byte(&self, at: usize) -> Result<(), LexError> {
        match self.text.get(at).filter(|byte| self.class(**byte) == Class::Control) {
            Some(byte) => Err(LexError::Invalid(format!("unexpected byte {byte:#04x}"))),
            None => Ok(()),
        }
    }

    /// Parses the rest of a word that starts at `start`.
    fn word(&mut self, start: usize) -> Result<(), LexError> {
        let rest = self.text.get(self.at..).ok_or(LexError::Incomplete)?;
        self.at += match rest.iter().position(|byte| self.class(*byte) != Class::Part) {
            Some(length) => length,
            None if self.whole => rest.len(),
            None => return Err(LexError::Incomplete),
        };
        if self.at == start {
            return Err(LexError::Invalid("a value is missing".to_owned()));
        }
        self.check_byte(self.at)?;
        self.nodes.push(Node::Word { start: start as u32, end: self.at as u32 });
        Ok(())
    }
}

/// Parses a 64-bit integer, with an optional `N` after it.
fn integer(token: &[u8]) -> Option<i64> {
    str::from_utf8(token.strip_suffix(b"N").unwrap_or(token)).ok()?.parse().ok()
}
