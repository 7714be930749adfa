//! Text in pictures, pages and other documents of XML or HTML.

/// Escapes text for XML and HTML, also for attributes in quotation marks. Control characters, which XML
/// forbids even escaped, are replaced by U+FFFD.
pub fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            '\n' | '\t' => safe.push(letter),
            '\u{fffe}' | '\u{ffff}' => safe.push('\u{fffd}'),
            _ if letter.is_control() => safe.push('\u{fffd}'),
            _ => safe.push(letter),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_is_escaped_and_what_xml_forbids_is_replaced() {
        assert_eq!(escaped("<a b=\"&\">\n\t"), "&lt;a b=&quot;&amp;&quot;&gt;\n\t");
        assert_eq!(escaped("\0\u{1b}\u{ffff}é"), "\u{fffd}\u{fffd}\u{fffd}é");
    }
}
