//! Makes the output of programs plain text.

/// Returns the output of a program without the escape sequences by which terminals show colours and links.
pub fn without_colours(output: &str) -> String {
    // Line by line, so that a sequence without an end does not take the following lines with it.
    output.split_inclusive('\n').flat_map(anstream::adapter::strip_str).collect()
}
