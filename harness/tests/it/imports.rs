//! No folders of a crate import each other in a cycle, and no module imports one above it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use syn::UseTree;
use syn::visit::{self, Visit};

/// The names of a module, from the root of its crate.
type Module = Vec<String>;

/// Modules that only certain others may import: the folder of the crate, the module, and those others. The
/// root of a crate may import everything.
const IMPORTED_ONLY_BY: &[(&str, &str, &[&str])] = &[
    // The warden removes the containers of a killed run.
    ("targets/live", "platforms", &["warden"]),
    ("targets/live", "faults", &["live_cluster", "lost_hosts"]),
    ("targets/live", "cluster_state", &["faults", "live_cluster", "worker"]),
    // Old names refer to everything, including the catalog.
    ("checkers", "deprecated", &[]),
];

/// Collects the paths in a module that begin with `crate` or `super`. Tests do not count.
struct Paths {
    module: Module,
    found: Vec<Module>,
}

impl Paths {
    fn add(&mut self, names: &[String]) {
        let up = names.iter().take_while(|name| *name == "super").count();
        if names.first().is_some_and(|first| first == "crate") {
            self.found.push(names[1..].to_vec());
        } else if up > 0 {
            self.found.push([&self.module[..self.module.len().saturating_sub(up)], &names[up..]].concat());
        }
    }

    fn add_tree(&mut self, before: &[String], tree: &UseTree) {
        let with = |name: &syn::Ident| [before, &[name.to_string()]].concat();
        match tree {
            UseTree::Path(path) => self.add_tree(&with(&path.ident), &path.tree),
            UseTree::Name(last) => self.add(&with(&last.ident)),
            UseTree::Rename(last) => self.add(&with(&last.ident)),
            UseTree::Glob(_) => self.add(before),
            UseTree::Group(group) => {
                for item in group.items.iter() {
                    self.add_tree(before, item);
                }
            }
        }
    }
}

impl<'a> Visit<'a> for Paths {
    fn visit_item_use(&mut self, item: &'a syn::ItemUse) {
        self.add_tree(&[], &item.tree);
    }

    fn visit_path(&mut self, path: &'a syn::Path) {
        self.add(&path.segments.iter().map(|segment| segment.ident.to_string()).collect::<Vec<_>>());
        visit::visit_path(self, path);
    }

    fn visit_item_mod(&mut self, item: &'a syn::ItemMod) {
        if item.ident != "tests" {
            self.module.push(item.ident.to_string());
            visit::visit_item_mod(self, item);
            self.module.pop();
        }
    }
}

/// Returns the paths in its own crate that a module with this text imports.
fn imports_of(module: &Module, text: &str) -> Vec<Module> {
    let mut paths = Paths { module: module.clone(), found: Vec::new() };
    paths.visit_file(&syn::parse_file(text).expect("it is Rust"));
    paths.found
}

/// Returns the folders that import themselves through other folders beside them. `sources` has the text of
/// each module.
fn in_cycles(sources: &BTreeMap<Module, String>) -> BTreeSet<String> {
    let is_folder =
        |module: &[String]| sources.keys().any(|it| it.len() > module.len() && it.starts_with(module));
    let mut imports: BTreeSet<(Module, Module)> = BTreeSet::new();
    for (module, text) in sources {
        for path in imports_of(module, text) {
            let shared = module.iter().zip(&path).take_while(|(own, other)| own == other).count();
            let sides = module.get(..=shared).zip(path.get(..=shared));
            let folders = sides.filter(|(from, to)| is_folder(from) && is_folder(to));
            imports.extend(folders.map(|(from, to)| (from.to_vec(), to.to_vec())));
        }
    }
    loop {
        let before = imports.clone();
        let goes_on = |(from, to): &(Module, Module)| {
            before.iter().any(|(other, _)| other == to) && before.iter().any(|(_, other)| other == from)
        };
        imports.retain(goes_on);
        if imports.len() == before.len() {
            return imports
                .iter()
                .map(|(from, to)| format!("{} > {}", from.join("/"), to.join("/")))
                .collect();
        }
    }
}

fn read_modules(path: &Path, module: &[String], sources: &mut BTreeMap<Module, String>) {
    for entry in fs::read_dir(path).expect("the folder is readable").flatten().map(|entry| entry.path()) {
        let name = entry.file_stem().expect("it has a name").to_string_lossy().into_owned();
        let inner =
            if ["lib", "mod"].contains(&&*name) { module.to_vec() } else { [module, &[name]].concat() };
        if inner.last().is_some_and(|name| name == "tests") {
            continue;
        }
        if entry.is_dir() {
            read_modules(&entry, &inner, sources);
        } else if entry.extension().is_some_and(|extension| extension == "rs") {
            sources.insert(inner, fs::read_to_string(&entry).expect("it is text"));
        }
    }
}

#[test]
fn no_folders_of_a_crate_import_each_other() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let targets = fs::read_dir(root.join("targets")).expect("it exists").flatten().map(|entry| entry.path());
    let others = ["history", "checkers", "workloads", "nemesis", "harness"].map(|name| root.join(name));
    let mut cycles = Vec::new();
    for folder in targets.chain(others).map(|folder| folder.join("src")).filter(|folder| folder.is_dir()) {
        let mut sources = BTreeMap::new();
        read_modules(&folder, &[], &mut sources);
        assert!(!sources.is_empty(), "{}", folder.display());
        cycles.extend(in_cycles(&sources));
    }
    assert_eq!(cycles, Vec::<String>::new());
}

#[test]
fn upper_modules_are_imported_only_by_those_that_are_listed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for (folder, upper, allowed) in IMPORTED_ONLY_BY {
        let mut sources = BTreeMap::new();
        read_modules(&root.join(folder).join("src"), &[], &mut sources);

        let is_upper = |path: &Module| path.first().is_some_and(|name| name == upper);
        let importers: BTreeSet<&str> = sources
            .iter()
            .filter(|(module, text)| !is_upper(module) && imports_of(module, text).iter().any(is_upper))
            .filter_map(|(module, _)| module.first().map(String::as_str))
            .collect();
        assert_eq!(
            importers,
            allowed.iter().copied().collect(),
            "the modules that import {upper} in {folder}"
        );
    }
}

#[test]
fn a_cycle_is_found_however_its_imports_are_written() {
    for (last, is_cycle) in [
        ("use crate::{c, a::x::T};", true),
        ("fn f() { super::super::a::g() }", true),
        ("use crate::b::y;", true),
        ("mod tests { use crate::a::x; }", false),
        ("use crate::loose::T;", false),
    ] {
        let files =
            [("a/x", "use crate::b::y::U;"), ("b/y", "use crate::c::*;"), ("c/z", last), ("loose", "")];
        let sources =
            files.map(|(path, text)| (path.split('/').map(str::to_owned).collect(), text.to_owned()));
        assert_eq!(!in_cycles(&BTreeMap::from(sources)).is_empty(), is_cycle, "{last}");
    }
}
