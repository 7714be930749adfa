//! Finds texts that match the `pattern` of a schema.

use checkers::own_model::SPACE;
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind};

/// The longest pattern that is used, and the longest text that is generated, in bytes.
const MAX_LENGTH: usize = 1_000;
/// The most memory of a compiled pattern.
const MAX_PROGRAM: usize = 1 << 20;

/// Two names of spaces that together have every character of such names.
const SAMPLE_SPACES: [&str; 2] = ["f0123456789", "fabcdeabcde"];
/// The characters that a generated text prefers, in this order.
const PLAIN: &[u8] = b"abAB123456789cdefCDEF0-_.";

pub struct Pattern {
    regex: Regex,
    syntax: Hir,
}

impl Pattern {
    /// Returns `None` if the pattern is too large or not supported. Lookarounds are left out.
    pub fn new(pattern: &str) -> Option<Pattern> {
        if pattern.len() > MAX_LENGTH {
            return None;
        }
        let pattern = without_lookarounds(pattern);
        let regex = RegexBuilder::new(&pattern).unicode(false).size_limit(MAX_PROGRAM).build().ok()?;
        let syntax = ParserBuilder::new().unicode(false).utf8(false).build().parse(&pattern).ok()?;
        Some(Pattern { regex, syntax })
    }

    /// Returns whether a text matches whichever name replaces `${space}`, the namespace of an experiment.
    pub fn allows(&self, text: &str) -> bool {
        SAMPLE_SPACES.iter().all(|space| self.regex.is_match(text.replace(SPACE, space).as_bytes()))
    }

    /// Returns matching texts, the most useful first: those with the name of the space cannot collide with
    /// the texts of other spaces. `min_length` is the least length that the schema allows.
    pub fn texts(&self, min_length: usize) -> Vec<String> {
        let mut texts = Vec::new();
        for with_space in [true, false] {
            for variant in 0..2 {
                let mut writer = Writer { text: Vec::new(), variant, wants_space: with_space, min_length };
                writer.write(&self.syntax);
                texts.extend(String::from_utf8(writer.text).ok().filter(|text| self.allows(text)));
            }
        }
        texts
    }
}

/// Removes groups such as `(?!…)`, which the library does not support.
fn without_lookarounds(pattern: &str) -> String {
    let mut kept = String::new();
    let mut depth = 0;
    let mut is_escaped = false;
    for (at, character) in pattern.char_indices() {
        let begins = ["(?=", "(?!", "(?<=", "(?<!"].iter().any(|start| pattern[at..].starts_with(start));
        match character {
            '(' if !is_escaped && (depth > 0 || begins) => depth += 1,
            ')' if !is_escaped && depth > 0 => depth -= 1,
            _ if depth == 0 => kept.push(character),
            _ => {}
        }
        is_escaped = character == '\\' && !is_escaped;
    }
    kept
}

struct Writer {
    text: Vec<u8>,
    /// Which of the first two choices is taken wherever there are several.
    variant: usize,
    /// Whether the next repetition that allows it becomes the name of the space.
    wants_space: bool,
    min_length: usize,
}

impl Writer {
    fn write(&mut self, syntax: &Hir) {
        match syntax.kind() {
            HirKind::Empty | HirKind::Look(_) => {}
            HirKind::Literal(literal) => self.text.extend(literal.0.iter()),
            HirKind::Class(class) => {
                let mut allowed = PLAIN.iter().copied().chain(b' '..=b'~').filter(|byte| has(class, *byte));
                let first = allowed.next();
                self.text.extend(if self.variant == 0 { first } else { allowed.next().or(first) });
            }
            HirKind::Capture(group) => self.write(&group.sub),
            HirKind::Concat(parts) => {
                for part in parts {
                    self.write(part);
                }
            }
            HirKind::Alternation(choices) => self.write(&choices[self.variant % choices.len()]),
            HirKind::Repetition(repetition) => {
                let most = repetition.max.map_or(MAX_LENGTH, |most| most as usize);
                let mut count = 0;
                if self.wants_space
                    && most > SAMPLE_SPACES[0].len()
                    && let HirKind::Class(class) = repetition.sub.kind()
                    && SAMPLE_SPACES.concat().bytes().all(|byte| has(class, byte))
                {
                    self.wants_space = false;
                    self.text.extend(SPACE.bytes());
                    count = SAMPLE_SPACES[0].len();
                }

                // An optional part is left out, but a run of characters has at least one.
                let least = (repetition.min as usize).max(count + usize::from(most > 1));
                while count < most
                    && (count < least || self.text.len() < self.min_length)
                    && self.text.len() < MAX_LENGTH
                {
                    let before = self.text.len();
                    self.write(&repetition.sub);
                    count += 1;
                    if self.text.len() == before {
                        break;
                    }
                }
            }
        }
    }
}

fn has(class: &Class, byte: u8) -> bool {
    match class {
        Class::Bytes(bytes) => {
            bytes.ranges().iter().any(|range| (range.start()..=range.end()).contains(&byte))
        }
        Class::Unicode(letters) => {
            letters.ranges().iter().any(|range| (range.start()..=range.end()).contains(&char::from(byte)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_text_matches_and_names_its_space_if_it_can() {
        for (pattern, first) in [
            (r"^[A-Z]{3}-\d{2}$", "AAA-11"),
            (r"^SKU-[a-z0-9]+$", "SKU-${space}a"),
            (r"^#(?:[0-9A-F]{3}){1,2}$", "#AAA"),
            (r"^(?!^[-+.]*$)(EUR|USD)$", "EUR"),
        ] {
            let texts = Pattern::new(pattern).unwrap().texts(0);
            assert!(texts[0] == first && texts[1] != first, "{pattern}: {texts:?}");
        }
    }

    #[test]
    fn no_pattern_makes_a_long_text_or_a_panic() {
        let pieces = ["(", ")", "(?=", "[a-z]", "\\", "d", "{999}", "*", "|", "é", "^", "?", "."];
        let mut rng = history::Rng::new(1);
        for _ in 0..500 {
            let pattern: String = (0..rng.below(8)).map(|_| *rng.pick(&pieces).unwrap()).collect();
            let texts = Pattern::new(&pattern).map(|pattern| pattern.texts(5)).unwrap_or_default();
            assert!(texts.iter().all(|text| text.len() < 3 * MAX_LENGTH), "{pattern}");
        }
    }
}
