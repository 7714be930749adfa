//! No folders of a crate import each other in a cycle, and no module imports one above it.

use std::collections::{BTreeMap, BTreeSet};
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
    ("targets/live", "faults", &["commands", "live_cluster", "lost_hosts"]),
    ("targets/live", "cluster_state", &["commands", "faults", "live_cluster", "worker"]),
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

/// For each module of a crate, the paths in this crate that it imports.
type Modules = BTreeMap<Module, Vec<Module>>;

/// The modules of each crate, by its folder.
#[derive(Default)]
pub struct Imports(BTreeMap<String, Modules>);

impl Imports {
    /// Adds the file with this path in the workspace, if it is a module of a library or a program.
    pub fn add(&mut self, name: &Path, file: &syn::File) {
        let name = name.with_extension("").display().to_string();
        let Some((folder, inner)) = name.split_once("/src/") else { return };
        let module: Module =
            inner.split('/').filter(|part| !["lib", "mod"].contains(part)).map(str::to_owned).collect();
        if module.iter().any(|part| part == "tests") {
            return;
        }

        let mut paths = Paths { module: module.clone(), found: Vec::new() };
        paths.visit_file(file);
        self.0.entry(folder.to_owned()).or_default().insert(module, paths.found);
    }

    pub fn violations(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (folder, modules) in &self.0 {
            found.extend(
                in_cycles(modules).iter().map(|import| format!("{folder}: {import} is part of a cycle")),
            );
        }
        for (folder, upper, allowed) in IMPORTED_ONLY_BY {
            let importers = importers_of(upper, &self.0[*folder]);
            if importers != allowed.iter().copied().collect() {
                found.push(format!("{folder}: {upper} is imported by {importers:?} instead of {allowed:?}"));
            }
        }
        found
    }
}

/// Returns the other modules at the top of a crate that import the one with this name.
fn importers_of<'m>(upper: &str, modules: &'m Modules) -> BTreeSet<&'m str> {
    let is_upper = |path: &Module| path.first().is_some_and(|name| name == upper);
    modules
        .iter()
        .filter(|(module, imported)| !is_upper(module) && imported.iter().any(is_upper))
        .filter_map(|(module, _)| module.first().map(String::as_str))
        .collect()
}

/// Returns the folders that import themselves through other folders beside them.
fn in_cycles(modules: &Modules) -> BTreeSet<String> {
    let folders: BTreeSet<&[String]> =
        modules.keys().flat_map(|module| (1..module.len()).map(|length| &module[..length])).collect();
    let mut imports: BTreeSet<(Module, Module)> = BTreeSet::new();
    for (module, imported) in modules {
        for path in imported {
            let shared = module.iter().zip(path).take_while(|(own, other)| own == other).count();
            let sides = module.get(..=shared).zip(path.get(..=shared));
            let sides = sides.filter(|(from, to)| folders.contains(from) && folders.contains(to));
            imports.extend(sides.map(|(from, to)| (from.to_vec(), to.to_vec())));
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
        let mut imports = Imports::default();
        for (path, text) in files {
            imports.add(Path::new(&format!("crate/src/{path}.rs")), &syn::parse_file(text).unwrap());
        }
        assert_eq!(!in_cycles(&imports.0["crate"]).is_empty(), is_cycle, "{last}");
    }
}
