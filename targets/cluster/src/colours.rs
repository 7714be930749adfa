//! Makes the output of programs plain text.

/// Returns the output of a program without the escape sequences by which terminals show colours and links.
pub fn without_colours(output: &str) -> String {
    // Line by line, so that a sequence without an end does not take the following lines with it.
    output.split_inclusive('\n').flat_map(anstream::adapter::strip_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_text_of_a_coloured_log_stays() {
        for (output, text) in [
            ("\x1b[31mERROR\x1b[0m \x1b[38;5;208mé\x1b[m\n", "ERROR é\n"),
            ("\x1b[1mbold\x1b(B\x1b[m\tcell\r\n", "bold\tcell\r\n"),
            ("\x1b]8;;file:///a.rs\x1b\\a.rs\x1b]8;;\x1b\\:3", "a.rs:3"),
            ("\x1b]0;no end\nnext [31m", "next [31m"),
        ] {
            assert_eq!(without_colours(output), text, "{output:?}");
        }
    }
}
