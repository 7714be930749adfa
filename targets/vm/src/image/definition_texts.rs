//! The names of programs and files in the texts of a definition.
//!
//! These names show which programs and files a virtual machine needs. The texts are templates, so [`fill_in`]
//! first replaces the variables that are the same on all nodes, and puts a zero byte in place of the others.
//! [`words`] then splits the text and cuts each word at its first zero byte: `kv /srv/{{ name }}/a` gives
//! `kv` and `/srv/`.

use crate::image::shell_scripts::shell_script;
use std::collections::BTreeSet;
use std::path::PathBuf;
use systems::Definition;

/// Returns the commands of a definition, and those in the shell scripts of its directory that they name: each
/// script counts as the command `sh` with its text.
pub fn commands(definition: &Definition) -> Vec<Vec<String>> {
    let mut commands = definition.commands();
    let mut scripts = BTreeSet::new();
    // The list grows while it is scanned, because a script may name further scripts.
    let mut next = 0;
    while let Some(command) = commands.get(next) {
        for (path, text) in named_scripts(command, definition) {
            if scripts.insert(path) {
                commands.push(vec!["sh".to_owned(), text]);
            }
        }
        next += 1;
    }
    commands
}

/// Returns the shell scripts in the directory of a definition that a command names, with their texts.
fn named_scripts(command: &[String], definition: &Definition) -> Vec<(PathBuf, String)> {
    let Some(home) = &definition.home else { return Vec::new() };
    let texts: Vec<String> = command.iter().map(|text| fill_in(text, definition)).collect();
    let paths = texts.iter().flat_map(|text| words(text)).map(|word| home.join(word));
    let paths = paths.filter(|path| path.starts_with(home));
    paths.filter_map(|path| shell_script(&path).map(|text| (path, text))).collect()
}

/// Returns a template with the directory of the definition and its settings in place of their variables.
/// Other variables have another value on each node: in their place is a zero byte, with which [`words`]
/// leaves out the rest of a path.
pub fn fill_in(template: &str, definition: &Definition) -> String {
    // A name, or a command of a script, may begin or end at such a tag.
    let text = replace_tags(template, "{%", "%}", |_| Some("\n".to_owned()));
    replace_tags(&text, "{{", "}}", |variable| value_of(variable, definition))
}

/// Returns the value of a variable, if it is the same on all nodes.
fn value_of(variable: &str, definition: &Definition) -> Option<String> {
    if variable == "home" {
        return Some(definition.home.as_ref()?.display().to_string());
    }
    let setting = definition.settings.get(variable.strip_prefix("settings.")?)?;
    Some(setting.as_str().map_or_else(|| setting.to_string(), str::to_owned))
}

/// Returns a text with the values of its tags, such as `{{ home }}`, in their place, and a zero byte for
/// those without a value.
fn replace_tags(text: &str, begin: &str, end: &str, value: impl Fn(&str) -> Option<String>) -> String {
    let mut parts = text.split(begin);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |all, part| {
        // A tag that is never closed stays as it is: the text may be a script, not a template.
        let Some((tag, rest)) = part.split_once(end) else { return all + begin + part };
        // Hyphens remove the white space around a tag.
        let tag = tag.trim_matches(|c: char| c == '-' || c.is_whitespace());
        all + &value(tag).unwrap_or_else(|| "\0".to_owned()) + rest
    })
}

fn is_separator(character: char) -> bool {
    !(character.is_alphanumeric() || "_-+./\0".contains(character))
}

/// Returns the parts of a text that may be names of programs or files. The first one is the whole text, if it
/// has one line.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    // The whole text may be one name that contains separators, such as spaces.
    let whole = Some(text).filter(|text| text.contains(is_separator) && !text.contains(['\0', '\n']));
    let known = text.split(is_separator).filter_map(|word| word.split('\0').next());
    whole.into_iter().chain(known.filter(|word| !word.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_of_a_path_after_a_variable_is_no_path() {
        let definition = systems::shipped_definitions().next().unwrap();
        let text =
            fill_in("kv /srv/{{ name }}/a {{ data }}/etc/kv{% if n > 1 %}--join{% endif %}", &definition);
        assert_eq!(words(&text).collect::<Vec<_>>(), ["kv", "/srv/", "--join"]);
    }
}
