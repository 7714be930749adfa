//! Rules for the whole repository that neither the compiler nor clippy enforces.

mod imports;

use crate::manual::root;
use crate::test_program::Finish;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

/// The allowed dependencies between crates, as in `docs/internals/architecture.md`. Every crate must be
/// listed.
const DEPENDENCIES: &[(&str, &[&str])] = &[
    ("tribunal-history", &[]),
    (FORMATS, &["tribunal-history"]),
    // Only its tests and benchmarks read files.
    ("tribunal-checkers", &["tribunal-history", FORMATS]),
    ("tribunal-cluster", &["tribunal-history"]),
    ("tribunal-protocols", &["tribunal-history"]),
    ("tribunal-workloads", &["tribunal-history", "tribunal-checkers"]),
    ("tribunal-nemesis", &["tribunal-history", "tribunal-cluster", LINUX]),
    ("tribunal-sim", &["tribunal-history", "tribunal-cluster", "tribunal-protocols"]),
    (
        "tribunal-systems",
        &["tribunal-history", "tribunal-cluster", "tribunal-protocols", "tribunal-node", FORMATS, LINUX],
    ),
    ("tribunal-live", &["tribunal-history", "tribunal-cluster", "tribunal-agent", FORMATS, LINUX]),
    ("tribunal-agent", &["tribunal-history", LINUX]),
    ("tribunal-node", &["tribunal-history", "tribunal-protocols"]),
    ("tribunal-vm", &["tribunal-history", "tribunal-cluster", "tribunal-live", "tribunal-systems", LINUX]),
    (
        "tribunal-maelstrom",
        &["tribunal-history", "tribunal-cluster", "tribunal-sim", "tribunal-agent", LINUX],
    ),
    ("tribunal-requests", &["tribunal-history"]),
    (LINUX, &["tribunal-history", "tribunal-requests"]),
    (CRYPTO, &[]),
    (TIERS, &[]),
    (RUNNER, &[]),
    (EXPLORE, &[]),
    (HARNESS, &[]),
];

/// The three crates of the harness connect all others, so they may depend on each. Among themselves, even
/// their tests use only the crates below.
const RUNNER: &str = "tribunal-runner";
const EXPLORE: &str = "tribunal-explore";
const HARNESS: &str = "tribunal";

/// The readers of files, for which the crates that need none must not wait.
const FORMATS: &str = "tribunal-formats";

/// The tiers of the tests, which the tests of every crate may use.
const TIERS: &str = "tribunal-tiers";

/// Replaces OpenSSL under libssh2, which requires this name.
const CRYPTO: &str = "openssl-sys";

/// The crate with the kernel interfaces: the only place for `unsafe`.
const LINUX: &str = "tribunal-linux";
const LINUX_FOLDER: &str = "targets/linux";

/// Crates with results that depend only on their arguments. Their own `clippy.toml` forbids clocks, threads
/// and random hashing.
const DETERMINISTIC: &[&str] =
    &["tribunal-protocols", "tribunal-sim", "tribunal-workloads", "tribunal-nemesis"];

#[test]
fn crates_have_only_allowed_dependencies() {
    let metadata = metadata();
    let dependencies: Vec<(String, String)> = metadata.packages.iter().flat_map(dependencies_of).collect();
    let found_violations: Vec<String> =
        dependencies.iter().filter_map(|(from, to)| forbidden(from, to)).chain(unlisted(&metadata)).collect();
    assert!(
        dependencies.len() >= 20,
        "only {} dependencies were found: the test looks at the wrong thing",
        dependencies.len()
    );
    assert!(found_violations.is_empty(), "{}", found_violations.join("\n"));
}

/// Parsing takes most of the time, so this test applies all rules that need a syntax tree.
#[test]
fn sources_are_tidy() {
    let mut found = Vec::new();
    let mut imports = imports::Imports::default();
    let sources = sources();
    assert!(sources.contains(&root().join("harness/src/main.rs")), "the test looks at the wrong place");
    for path in sources {
        let name = path.strip_prefix(root()).expect("it is in the workspace");
        let file =
            syn::parse_file(&read(&path)).unwrap_or_else(|error| panic!("{}: {error}", name.display()));
        found.extend(violations_in(name, &file));
        imports.add(name, &file);
    }
    found.extend(imports.violations());
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn every_crate_uses_the_lints_of_the_workspace() {
    let root = read(&root().join("Cargo.toml"));
    let lints = root.lines().skip_while(|line| !line.starts_with("[workspace.lints"));
    let lints = lints.take_while(|line| !line.starts_with("[profile")).filter(|line| !line.starts_with('#'));
    let required: Vec<&str> =
        lints.filter(|line| !line.contains("lints") && !line.contains("unsafe_code")).collect();
    assert!(required.len() >= 8, "the lints of the workspace were not found: {required:?}");
    for package in metadata().packages {
        let manifest = read(&package.manifest_path);
        let uses = match package.name == LINUX {
            true => required.iter().all(|line| manifest.contains(line)),
            false => manifest.contains("[lints]\nworkspace = true"),
        };
        assert!(uses, "{} has lints of its own", package.name);
    }
}

#[test]
fn deterministic_crates_forbid_nondeterministic_functions() {
    let metadata = metadata();
    let general = read(&root().join("clippy.toml"));
    for name in DETERMINISTIC {
        let package = metadata.packages.iter().find(|package| package.name == *name);
        let folder =
            package.expect("it is in the workspace").manifest_path.parent().expect("it has a folder");
        let own = read(&folder.join("clippy.toml"));
        let needed =
            general.lines().chain(["std::collections::HashMap", "std::time::Instant", "std::thread::spawn"]);
        for line in needed {
            assert!(
                own.contains(line),
                "the clippy.toml of {name} lacks {line:?}; clippy reads only the nearest one"
            );
        }
    }
}

#[test]
fn the_readme_and_ci_have_the_same_test_command() {
    let readme = read(&root().join("README.md"));
    let ci = read(&root().join(".ci/run"));
    let tests =
        readme.split("Run Tribunal's own tests:").nth(1).expect("the README says how to run the tests");
    let command = tests.lines().find(|line| line.starts_with("cargo ")).expect("by one command");
    assert!(
        ci.lines().any(|line| line.trim() == format!("step {command}")),
        ".ci/run does not run {command:?}"
    );
}

/// Otherwise a build in another directory could not repeat a run in a virtual machine, which contains the
/// program.
#[test]
fn the_program_does_not_contain_the_directory_of_its_sources() {
    let mut found = sources();
    found.retain(|path| {
        let path = path.strip_prefix(root()).expect("it is in the workspace");
        let has_part = |name| path.iter().any(|part| part == name);
        let source = read(&root().join(path));
        let code = source.split("#[cfg(test)]").next().unwrap_or_default();
        has_part("src") && !has_part("tests") && code.contains("CARGO_MANIFEST_DIR")
    });
    assert_eq!(found, Vec::<PathBuf>::new());
}

/// Otherwise `cargo test --workspace` would compile again what `cargo run` has built, and all that depends on
/// it.
#[test]
fn tests_use_the_libraries_of_the_program_with_the_same_features() {
    let libraries = |of: &str| -> BTreeSet<String> {
        let tree = cargo(&format!("tree {of} --edges no-proc-macro --prefix none --format {{p}}:{{f}}"));
        tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    };
    let program = libraries("--edges normal");
    let tests = libraries("--workspace --edges normal,dev");
    let different: Vec<&String> = program.difference(&tests).collect();
    assert!(
        program.len() > 100 && different.is_empty(),
        "add their features in harness/Cargo.toml: {different:#?}"
    );
}

#[test]
fn the_library_needs_neither_clap_nor_ssh() {
    let tree = cargo("tree --package tribunal --no-default-features --edges normal --prefix none");
    let has = |name: &str| tree.lines().any(|line| line.split(' ').next() == Some(name));
    assert_eq!(
        ["tokio", "clap", "ssh2", "openssl-sys", "mimalloc"].map(has),
        [true, false, false, false, false]
    );
}

#[test]
fn a_test_that_is_ignored_must_name_its_tier() {
    for (reason, name, is_right) in [
        (" = \"real: needs root\"", "it_works", true),
        (" = \"soak: searches\"", "soak_it_works", true),
        (" = \"soak: searches\"", "it_works", false),
        (" = \"real: needs root\"", "soak_it_works", false),
        (" = \"flaky\"", "it_works", false),
        ("", "it_works", false),
    ] {
        let source = format!("#[test] #[ignore{reason}] fn {name}() {{}}");
        assert_eq!(violations(Path::new("a.rs"), &source).is_empty(), is_right, "{source}");
    }
    assert_eq!(violations(Path::new("a.rs"), "#[test] fn soak_it_works() {}").len(), 1);
}

#[test]
fn every_dependency_is_documented() {
    let text = read(&root().join("Cargo.toml"));
    let lines = text.split("# Third-party").nth(1).unwrap().lines().take_while(|it| !it.starts_with('['));
    let explained = lines.clone().zip(lines.skip(1)).filter(|(above, _)| above.starts_with('#'));
    let listed: BTreeSet<_> = explained.filter_map(|(_, line)| Some(line.split_once(" = ")?.0)).collect();
    let metadata = metadata();
    let packages = &metadata.packages;
    let all = packages.iter().flat_map(|package| &package.dependencies);
    let used: BTreeSet<&str> =
        all.filter(|used| used.path.is_none()).map(|used| used.name.as_str()).collect();
    assert_eq!(listed, used, "Cargo.toml must list exactly the used crates, each below its reason");
}

#[test]
fn a_forbidden_dependency_is_found() {
    assert_eq!(forbidden("tribunal-sim", "tribunal-cluster"), None);
    assert_eq!(forbidden("tribunal", "tribunal-live"), None);
    for (from, to) in [
        ("tribunal-history", "tribunal-checkers"),
        ("tribunal-sim", "tribunal-nemesis"),
        ("tribunal-node", "tribunal-cluster"),
        ("tribunal-live", "tribunal"),
        (RUNNER, EXPLORE),
        (EXPLORE, HARNESS),
    ] {
        let fault = forbidden(from, to).expect("it is forbidden");
        assert!(fault.contains(from) && fault.contains(to), "{fault}");
    }
    assert!(forbidden("tribunal-upstart", "tribunal-history").expect("unknown").contains("is missing"));
}

#[test]
fn unsafe_code_is_found() {
    let only = |path: &str, source: &str| match violations(Path::new(path), source).as_slice() {
        [fault] => fault.clone(),
        other => panic!("{path}: {other:?}"),
    };
    assert!(only("a.rs", "fn f() {\n unsafe { g() }\n}").starts_with("a.rs:2: unsafe"));
    assert!(only("a.rs", "unsafe fn f() {}").starts_with("a.rs:1: unsafe"));
    assert!(only("a.rs", "unsafe impl Send for S {}").starts_with("a.rs:1: unsafe"));
    assert!(only("a.rs", "unsafe extern \"C\" {}").starts_with("a.rs:1: unsafe"));
    assert_eq!(violations(Path::new("targets/linux/src/a.rs"), "unsafe fn f() {}"), Vec::<String>::new());
}

/// The parts of the output of `cargo metadata` that are used here.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    kind: Option<String>,
    path: Option<PathBuf>,
}

/// Runs cargo in the workspace, without network, and returns its output.
fn cargo(args: &str) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    let ended = cargo.args(args.split(' ')).arg("--frozen").current_dir(root()).result();
    ended.assert_code(0);
    ended.out
}

fn metadata() -> Metadata {
    serde_json::from_str(&cargo("metadata --format-version 1 --no-deps")).expect("it is JSON")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the dependencies on crates of the workspace, including those for tests. A test that needs more
/// belongs to the harness.
fn dependencies_of(package: &Package) -> Vec<(String, String)> {
    let ours = package
        .dependencies
        .iter()
        .filter(|used| used.path.is_some() && used.kind.as_deref() != Some("build"));
    let ours = ours.filter(|used| used.name != TIERS || used.kind.as_deref() != Some("dev"));
    ours.map(|used| (package.name.clone(), used.name.clone())).collect()
}

fn forbidden(from: &str, to: &str) -> Option<String> {
    match DEPENDENCIES.iter().find(|(name, _)| *name == from) {
        None => Some(format!("{from} is missing in docs/internals/architecture.md and in this test")),
        Some((HARNESS, _)) => None,
        Some((RUNNER | EXPLORE, _)) if ![EXPLORE, HARNESS].contains(&to) => None,
        Some((_, known)) if known.contains(&to) => None,
        Some(_) => Some(format!("{from} may not depend on {to}: see docs/internals/architecture.md")),
    }
}

/// Returns the crates that are not listed; they may have no dependency that would reveal them.
fn unlisted(metadata: &Metadata) -> Vec<String> {
    let packages = &metadata.packages;
    let strange =
        packages.iter().filter(|package| DEPENDENCIES.iter().all(|(name, _)| package.name != *name));
    strange.filter_map(|package| forbidden(&package.name, "")).collect()
}

/// Returns every Rust file of the workspace.
fn sources() -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders: Vec<PathBuf> = metadata()
        .packages
        .iter()
        .map(|package| package.manifest_path.parent().expect("it has a folder").into())
        .collect();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("the folder is readable").flatten() {
            let path = entry.path();
            if path.is_dir() && !path.ends_with("target") {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }
    found.sort();
    found.dedup();
    found
}

fn violations(name: &Path, source: &str) -> Vec<String> {
    violations_in(name, &syn::parse_file(source).expect("it is Rust"))
}

/// Returns the violations in a source file, one per line. `name` is its path in the workspace.
fn violations_in(name: &Path, file: &syn::File) -> Vec<String> {
    let location = name.display().to_string();
    let may_be_unsafe = location.starts_with(LINUX_FOLDER);
    let mut reader = SourceVisitor { location, may_be_unsafe, found_violations: Vec::new() };
    reader.visit_file(file);
    reader.found_violations
}

struct SourceVisitor {
    location: String,
    /// Whether `unsafe` is allowed in this file.
    may_be_unsafe: bool,
    found_violations: Vec<String>,
}

impl SourceVisitor {
    /// The commands of the tiers select tests by their names and by whether they are ignored.
    fn check_tier(&mut self, function: &syn::ItemFn) {
        let name = function.sig.ident.to_string();
        let tier = if name.starts_with("soak_") { "\"soak: " } else { "\"real: " };
        let is_right = match function.attrs.iter().find(|attribute| attribute.path().is_ident("ignore")) {
            Some(ignore) => ignore.span().source_text().is_some_and(|text| text.contains(tier)),
            None => !name.starts_with("soak_"),
        };
        if !is_right {
            self.found_violations.push(format!("{}: {name} needs #[ignore = {tier}…\"]", self.location));
        }
    }

    fn check_unsafe(&mut self, token: Option<&syn::Token![unsafe]>) {
        let line = token.filter(|_| !self.may_be_unsafe).map(|token| token.span().start().line);
        self.found_violations
            .extend(line.map(|line| format!("{}:{line}: unsafe is not allowed here", self.location)));
    }
}

impl<'a> Visit<'a> for SourceVisitor {
    fn visit_item_fn(&mut self, item: &'a syn::ItemFn) {
        self.check_tier(item);
        visit::visit_item_fn(self, item);
    }

    fn visit_signature(&mut self, signature: &'a syn::Signature) {
        if let syn::Safety::Unsafe(token) = &signature.safety {
            self.check_unsafe(Some(token));
        }
        visit::visit_signature(self, signature);
    }

    fn visit_expr_unsafe(&mut self, expression: &'a syn::ExprUnsafe) {
        self.check_unsafe(Some(&expression.unsafe_token));
        visit::visit_expr_unsafe(self, expression);
    }

    fn visit_item_impl(&mut self, item: &'a syn::ItemImpl) {
        self.check_unsafe(item.unsafety.as_ref());
        visit::visit_item_impl(self, item);
    }

    fn visit_item_foreign_mod(&mut self, item: &'a syn::ItemForeignMod) {
        self.check_unsafe(item.unsafety.as_ref());
        visit::visit_item_foreign_mod(self, item);
    }
}
