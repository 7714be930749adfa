//! Turns the symbols of C, C++, Rust and Go into function names that users can type in a fault.
//!
//! A name is demangled, and has no parameters, generic arguments or hashes. It also has no characters that
//! the notation of faults reserves. For example, `<Log as Store>::append` becomes `Log::append`.

use cpp_demangle::{DemangleOptions, Symbol};

/// Removes all characters except letters, digits and `_.:-~`.
fn plain(name: &str) -> String {
    name.chars().filter(|letter| letter.is_alphanumeric() || "_.:-~".contains(*letter)).collect()
}

/// Returns whether `part`, the last component of a name, is sure to appear verbatim in the mangled symbol.
/// Destructors, operators and closures, for example, are encoded differently.
pub fn is_literal(part: &str) -> bool {
    !part.starts_with(['~', '_'])
        && !["operator", "closure", "lambda", "shim", "vtable"].iter().any(|prefix| part.starts_with(prefix))
}

/// Names a program or library by its file: `/usr/lib/libssl.so.3` is `libssl`.
pub fn of_file(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or_default();
    plain(name.split(".so").next().unwrap_or_default())
}

/// Returns the path of the package of a symbol of Go.
pub fn package(symbol: &str) -> &str {
    let head = symbol.split(['[', '(']).next().unwrap_or_default();
    let last = head.rfind('/').unwrap_or(0);
    &head[..head[last..].find('.').map_or(head.len(), |dot| last + dot)]
}

/// Names a Go function: `example.org/raft/v3.(*Log).Append` is `raft.Log.Append`.
pub fn of_go(symbol: &str) -> String {
    let path = package(symbol);
    let short = path.rsplit('/').find(|part| !is_version(part)).unwrap_or(path);
    plain(&[short, &without_brackets(&symbol[path.len()..], "[", "]")].concat())
}

/// Returns whether a part of a package's path is a major version, such as `v3`.
fn is_version(part: &str) -> bool {
    part.strip_prefix('v').is_some_and(|digits| digits.parse::<u8>().is_ok())
}

fn demangle_cpp(symbol: &str) -> Option<String> {
    let mangled = symbol.split('.').next()?;
    if !mangled.starts_with("_Z") {
        return None;
    }
    Symbol::new(mangled)
        .ok()?
        .demangle_with_options(&DemangleOptions::new().no_params().no_return_type())
        .ok()
}

/// Names a function of C, C++ or Rust.
pub fn of_symbol(symbol: &str) -> String {
    let of_rust = rustc_demangle::try_demangle(symbol).ok().map(|name| format!("{name:#}"));
    // Compilers add endings such as `.part.0` and `.cold`.
    let Some(name) = of_rust.or_else(|| demangle_cpp(symbol)) else {
        return plain(symbol.split(['.', '@']).next().unwrap_or_default());
    };

    // The method `<Type as Trait>::name` belongs to the type.
    let name = name.replace("->", "").replace("&mut ", "");
    let name = name.strip_prefix('<').map_or(name.clone(), |rest| rest.replacen(" as ", "<", 1));
    let name = plain(&without_brackets(&name, "<([", ">)]"));
    name.split("::").filter(|part| !part.is_empty()).collect::<Vec<_>>().join("::")
}

/// Removes all brackets and the text between them. `opening` and `closing` list the bracket characters.
fn without_brackets(name: &str, opening: &str, closing: &str) -> String {
    let mut depth = 0u32;
    let mut outside = String::new();
    for letter in name.chars() {
        if opening.contains(letter) {
            depth += 1;
        }
        if depth == 0 {
            outside.push(letter);
        }
        if closing.contains(letter) {
            depth = depth.saturating_sub(1);
        }
    }
    outside
}
