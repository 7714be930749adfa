//! Tells a program's own functions from those of its libraries. This only decides what a search tries first.
//!
//! These are heuristics. For Go, a package is the program's own if its path has the same owner as the main
//! module. For Rust, the source paths in panic messages reveal the crates that come from a registry. For C
//! and C++, the name of the file and the prefixes of symbols decide.

use super::{Elf, Origin, names, section};
use crate::virtual_time::layout::PROJECT;
use memchr::memmem;
use std::collections::BTreeSet;
use std::ops::Range;

/// Programs that interpret others. Their functions mean nothing to the author of a script.
const INTERPRETERS: [&str; 13] = [
    "python", "pypy", "java", "node", "ruby", "perl", "php", "beam.smp", "dotnet", "sh", "dash", "bash",
    "busybox",
];
/// The runtimes of C and C++, and a library that verifies its own code.
const RUNTIMES: [&str; 11] = [
    "ld-linux-x",
    "ld-musl-x",
    "libc",
    "libm",
    "libdl",
    "librt",
    "libpthread",
    "libgcc_s",
    "libstdc",
    "libjemalloc",
    "fips",
];
const RUNTIME_OF_GO: [&str; 8] =
    ["runtime", "internal", "sync", "syscall", "reflect", "type", "go", "crypto"];
const STANDARD_CRATES: [&str; 4] = ["std", "core", "alloc", "__rustc"];
/// The mangled prefixes of `std`, `__gnu_cxx`, `boost`, `absl` and `google`.
const LIBRARIES_OF_CPP: [&str; 7] = ["St", "NSt", "NKSt", "N9__gnu_cxx", "N5boost", "N4absl", "N6google"];

pub enum Owners {
    /// All functions of the file have this origin.
    Whole(Origin),
    /// The owner of the program's packages, if it is known.
    Go(Option<String>),
    /// The crates from a registry, if the file has any.
    Native(BTreeSet<String>),
}

/// Returns the part of a package's path that names its owner, such as `github.com/name`.
fn owner(package: &str) -> &str {
    let parts =
        if ["github.com/", "gitlab.com/"].iter().any(|host| package.starts_with(host)) { 2 } else { 1 };
    package.match_indices('/').nth(parts - 1).map_or(package, |(end, _)| &package[..end])
}

/// Returns the beginning of what follows each occurrence of a marker in a section.
fn after<'e>(elf: &Elf<'e>, name: &str, marker: &'static str) -> impl Iterator<Item = &'e str> {
    let bytes = section(elf, name).map_or(&[][..], |(_, place)| &elf.data()[place]);
    let rests = memmem::find_iter(bytes, marker).map(move |at| &bytes[at + marker.len()..]);
    rests.filter_map(|rest| Some(rest[..rest.len().min(200)].utf8_chunks().next()?.valid()))
}

/// Returns whether a list has the name of a file, apart from a version at its end.
fn is_among(names: &[&str], name: &str) -> bool {
    names.contains(&name.trim_end_matches(|letter: char| !letter.is_alphabetic()))
}

fn own_if(is_own: bool) -> Origin {
    if is_own { Origin::Own } else { Origin::Library }
}

impl Owners {
    pub fn of(elf: &Elf<'_>, path: &str, program: &str, is_go: bool, all: &[(Range<u64>, &str)]) -> Owners {
        let [name, of_program] = [path, program].map(names::of_file);
        if is_go {
            let module = after(elf, ".go.buildinfo", "\nmod\t").find_map(|rest| rest.split('\t').next());
            let mut packages = all.iter().map(|(_, symbol)| names::package(symbol));
            // Without a module, the program's package is one that is named like its file.
            let package = module
                .or_else(|| packages.find(|package| package.split('/').skip(1).any(|part| part == name)));
            return Owners::Go(package.map(|package| owner(package).to_owned()));
        }

        let is_in_project = path.starts_with(PROJECT) && !path.contains("/site-packages/");
        if is_among(&RUNTIMES, &name) || is_among(&INTERPRETERS, &of_program) && !is_in_project {
            return Owners::Whole(Origin::Runtime);
        }
        if !is_in_project && !name.contains(of_program.split('-').next().unwrap_or_default()) {
            return Owners::Whole(Origin::Library);
        }

        // The messages of panics have the paths of sources, in which a directory is called NAME-VERSION.
        let directories = after(elf, ".rodata", "/registry/src/").filter_map(|rest| rest.split('/').nth(1));
        let of_std = after(elf, ".rodata", "/rust/deps/").filter_map(|rest| rest.split('/').next());
        Owners::Native(
            directories
                .chain(of_std)
                .filter_map(|directory| Some(directory.rsplit_once('-')?.0.replace('-', "_")))
                .collect(),
        )
    }

    pub fn origin(&self, symbol: &str) -> Origin {
        match self {
            Owners::Whole(origin) => *origin,
            Owners::Go(own) => {
                let package = names::package(symbol);
                let owner = owner(package);
                let is_generated = package.ends_with("pb") || package.contains("/vendor/");
                if package == symbol || RUNTIME_OF_GO.contains(&owner.split(':').next().unwrap_or_default()) {
                    return Origin::Runtime;
                }
                own_if(
                    package == "main"
                        || own.as_ref().map_or(owner.contains('.'), |own| own == owner) && !is_generated,
                )
            }
            Owners::Native(crates) if rustc_demangle::try_demangle(symbol).is_ok() => {
                match names::of_symbol(symbol).split("::").collect::<Vec<_>>()[..] {
                    [first, ..] if STANDARD_CRATES.contains(&first) => Origin::Runtime,
                    // A method of a primitive type or of a parameter has no crate in its name.
                    [first, _, ..] => own_if(!crates.contains(first) && !is_of_any_crate(first)),
                    _ => Origin::Library,
                }
            }
            Owners::Native(_) => match symbol.strip_prefix("_Z") {
                Some(rest) => own_if(!LIBRARIES_OF_CPP.iter().any(|library| rest.starts_with(library))),
                None => own_if(!symbol.starts_with("__") && !symbol.starts_with("je_") && symbol != "_start"),
            },
        }
    }
}

/// Returns whether the first part of a Rust path names a type, and so does not tell the crate.
fn is_of_any_crate(kind: &str) -> bool {
    let is_number =
        kind.strip_prefix(['i', 'u', 'f']).is_some_and(|bits| bits == "size" || bits.parse::<u8>().is_ok());
    is_number || ["str", "char", "bool"].contains(&kind) || kind.contains(char::is_uppercase)
}
