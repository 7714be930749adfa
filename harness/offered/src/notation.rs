//! Takes the lines of `api.txt` apart. A script writes them in one regular form, so counting brackets is
//! enough.

/// A line of the list, without its indentation.
#[derive(Clone, Copy)]
pub struct Line<'a> {
    pub number: usize,
    pub text: &'a str,
}

/// Returns the first line of each item, with the lines of its members.
pub fn items(list: &str) -> Vec<(Line<'_>, Vec<Line<'_>>)> {
    let mut items: Vec<(Line, Vec<Line>)> = Vec::new();
    for (number, text) in (1..).zip(list.lines()) {
        match text.strip_prefix("  ") {
            Some(text) => items.last_mut().expect("a member has an item").1.push(Line { number, text }),
            None if text.is_empty() || text.starts_with('#') => {}
            None => items.push((Line { number, text }, Vec::new())),
        }
    }
    items
}

/// Splits at the first `separator` outside of brackets. Without one, the second part is empty.
pub fn cut<'a>(text: &'a str, separator: &str) -> (&'a str, &'a str) {
    let mut depth = 0;
    for (at, letter) in text.char_indices() {
        if depth == 0 && text[at..].starts_with(separator) {
            return (&text[..at], &text[at + separator.len()..]);
        }

        let is_arrow = text[..at].ends_with(['-', '=']);
        match letter {
            '(' | '[' | '{' | '<' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            '>' if !is_arrow => depth -= 1,
            _ => {}
        }
    }
    (text, "")
}

/// Splits at the commas outside of brackets.
pub fn parts(mut text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let (part, rest) = cut(text, ", ");
        parts.push(part);
        text = rest;
    }
    parts
}

/// Splits `Name<'a, T: Clone>` into the name and the parameters.
pub fn generic(text: &str) -> (&str, Vec<&str>) {
    let (name, parameters) = cut(text, "<");
    (name, parts(parameters.strip_suffix('>').unwrap_or_default()))
}

/// Returns the names of parameters, without their bounds.
pub fn names<'a>(parameters: &[&'a str]) -> Vec<&'a str> {
    parameters.iter().map(|parameter| cut(parameter.trim_start_matches("const "), ": ").0).collect()
}

/// Splits a text into words and single other letters. A lifetime is one word.
fn tokens(text: &str) -> impl Iterator<Item = &str> {
    let is_in_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"_'".contains(byte);
    let chunks = text.as_bytes().chunk_by(move |left, right| is_in_word(left) && is_in_word(right));
    chunks.map(|chunk| str::from_utf8(chunk).expect("the list is ASCII"))
}

/// Replaces a whole word.
pub fn replace(text: &str, word: &str, replacement: &str) -> String {
    tokens(text).map(|token| if token == word { replacement } else { token }).collect()
}

/// Returns whether a text mentions a type that has no offered path.
pub fn has_unnamed_type(text: &str) -> bool {
    tokens(text).any(|token| token == "_")
}

/// Gives the name `'this` to the elided lifetimes of a type. Those of a function type belong to that
/// function, and stay.
pub fn name_lifetimes(text: &str) -> String {
    let function = ["fn(", "Fn(", "FnMut(", "FnOnce("].iter().filter_map(|start| text.find(start)).min();
    let (own, rest) = text.split_at(function.unwrap_or(text.len()));
    replace(own, "'_", "'this").replace('&', "&'this ").replace("&'this '", "&'") + rest
}

/// A line such as `const fn get<T>(&self, T) -> u8 where u8: From<T>`.
pub struct Signature<'a> {
    pub qualifiers: &'a str,
    pub name: &'a str,
    pub parameters: Vec<&'a str>,
    pub inputs: Vec<&'a str>,
    pub output: &'a str,
    pub predicates: &'a str,
}

impl<'a> Signature<'a> {
    /// Returns `None` if the line is not a function.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (qualifiers, text) = text.split_once("fn ")?;
        let (text, predicates) = cut(text, " where ");
        let (text, output) = cut(text, " -> ");
        let (name, inputs) = cut(text, "(");
        let (name, parameters) = generic(name);

        let inputs = parts(inputs.strip_suffix(')')?);
        let output = if output.is_empty() { "()" } else { output };
        Some(Self { qualifiers, name, parameters, inputs, output, predicates })
    }
}

/// Returns whether an input of a function is `self` in one of its forms.
pub fn is_receiver(input: &str) -> bool {
    tokens(input).any(|token| token == "self")
}
