//! Keeps the line breaks of a template, except after lines that have only tags such as `{% endif %}`.
//!
//! Jinja drops either the line break after every such tag, or none. Dropping all would join two lines of a
//! script or a configuration file. Dropping none would leave an empty line, which ends a shell command that
//! continues after `\`. So templates are rendered with `trim_blocks`, and this module turns `%}` into `+%}`
//! wherever the line break must stay.

use regex::Regex;
use std::sync::LazyLock;

/// Matches raw text with its two tags, a tag, or a comment.
static TAG: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?s)(?<raw>\{%[-+]? *raw *[-+]?%\}.*?\{%[-+]? *endraw *[-+]?%\})|\{%.*?%\}|\{#.*?#\}")
        .expect("the pattern is valid")
});

/// Returns the template with `+` in each tag that ends a line with other text, by which Jinja keeps the line
/// break.
pub(crate) fn kept(template: &str) -> String {
    let mut marked = String::new();
    let mut copied = 0;
    let mut line_has_text = false;
    for found in TAG.captures_iter(template) {
        let tag = found.get_match();
        let before = &template[copied..tag.start()];
        let on_line = before.rsplit('\n').next().unwrap_or_default();
        // The lengths differ if a new line has begun since the previous tag, which resets the flag.
        line_has_text &= on_line.len() == before.len();
        line_has_text |=
            !on_line.trim().is_empty() || found.name("raw").is_some_and(|raw| !raw.as_str().contains('\n'));

        let (inside, end) = tag.as_str().split_at(tag.len() - 2);
        let needs_mark =
            line_has_text && template[tag.end()..].starts_with('\n') && !inside.ends_with(['-', '+']);
        marked.extend([before, inside, if needs_mark { "+" } else { "" }, end]);
        copied = tag.end();
    }
    marked + &template[copied..]
}
