//! No code outside `history::model` sees how custom operations and newer faults are packed into released
//! types.
//!
//! A pattern `Call::Assign` also matches a custom operation, and a pattern `Reply::Changes` its result. Code
//! uses `Call::view` and `Reply::view` instead.
//!
//! A pattern `Fault::Damage` also matches a reset of connections, a pattern `Fault::Repair` misses its
//! repair, and `Fault::kind` calls both damage. Readers use `Fault::as_damage`, `Kind::repaired_by` and
//! `Kind::of` instead.

use proc_macro2::Span;
use std::path::Path;
use syn::parse::ParseStream;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

/// The folders whose code reads histories. The nemesis and the targets make faults, and unpack them first.
const READERS: [&str; 4] = ["checkers/src", "workloads/src", "harness/src", "history/src/formats"];

/// Those of them in which every fault has the released type. Elsewhere, `fault.kind()` may be the method of
/// the internal one.
const RELEASED_ONLY: [&str; 4] =
    ["checkers/src", "harness/src/check", "harness/src/report", "history/src/formats"];

/// The folder that defines the released types, and packs the newer things into them.
const MODEL: &str = "history/src/model";

/// What the code in a file must not see.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Hidden {
    Calls,
    CallsAndFaults,
    /// Also the method `Fault::kind`.
    CallsFaultsAndKinds,
}

fn is_in(file: &Path, folders: &[&str]) -> bool {
    folders.iter().any(|folder| file.starts_with(folder))
}

/// Returns the violations in the file with this path in the workspace.
pub fn violations_in(name: &Path, file: &syn::File) -> Vec<String> {
    if name.starts_with(MODEL) {
        return Vec::new();
    }
    let hidden = if is_in(name, &RELEASED_ONLY) {
        Hidden::CallsFaultsAndKinds
    } else if is_in(name, &READERS) {
        Hidden::CallsAndFaults
    } else {
        Hidden::Calls
    };
    violations(file, hidden).iter().map(|place| format!("{}:{place}", name.display())).collect()
}

#[test]
fn a_look_at_the_packing_is_found_however_it_is_written() {
    for (code, count) in [
        ("match f { Fault::Start { nodes } | Fault::Damage { nodes, .. } => 1 }", 1),
        ("let history::Fault::Damage { .. } = f else { return };", 1),
        ("if let Some(Damage { .. } | Repair { .. }) = f {}", 2),
        ("matches!(f, Fault::Repair { kind } if kind == k)", 1),
        ("assert!(matches!(span.fault, Fault::Damage { .. }), \"why\")", 1),
        ("span.fault.kind() == fault.kind()", 2),
        ("all.map(Fault::kind)", 1),
        ("matches!(call, Call::Assign { .. })", 1),
        ("if let Outcome::Ok(history::Reply::Changes(all)) = outcome {}", 1),
        ("match call.view() { CallView::Assign { .. } => Call::Assign { keys, shared } }", 0),
        ("if let ReplyView::Changes(all) = reply.view() { Reply::Changes(all) }", 0),
        ("inject(Fault::Repair { kind }); call.kind(); Kind::of(fault)", 0),
        ("matches!(f, Fault::Basic(Damage { .. }) | Fault::Repair(_))", 0),
        ("#[cfg(test)] mod tests { fn f() { fault.kind(); } }", 0),
    ] {
        let file = syn::parse_file(&format!("fn f() {{ {code} }}")).unwrap();
        assert_eq!(violations_in(Path::new("checkers/src/a.rs"), &file).len(), count, "{code}");
    }
}

/// Returns the line and the remedy of each place that sees the packing.
fn violations(file: &syn::File, hidden: Hidden) -> Vec<String> {
    let mut visitor = PackingVisitor { hidden, found: Vec::new() };
    visitor.visit_file(file);
    visitor.found
}

struct PackingVisitor {
    hidden: Hidden,
    found: Vec<String>,
}

impl PackingVisitor {
    fn report(&mut self, place: Span, remedy: &str) {
        self.found.push(format!("{}: this sees how a variant is packed; use {remedy}", place.start().line));
    }
}

fn ends_with(path: &syn::Path, names: &[&str]) -> bool {
    let last = path.segments.iter().rev().map(|segment| segment.ident.to_string()).take(names.len());
    last.eq(names.iter().rev().copied())
}

/// Parses the arguments of `matches!`, and returns its pattern.
fn pattern_of_matches(input: ParseStream<'_>) -> syn::Result<syn::Pat> {
    input.parse::<syn::Expr>()?;
    input.parse::<syn::Token![,]>()?;
    let pattern = syn::Pat::parse_multi_with_leading_vert(input)?;
    input.parse::<proc_macro2::TokenStream>().map(|_| pattern)
}

impl Visit<'_> for PackingVisitor {
    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        if item.ident != "tests" {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_pat_tuple_struct(&mut self, pattern: &syn::PatTupleStruct) {
        if ends_with(&pattern.path, &["Reply", "Changes"]) {
            self.report(pattern.span(), "Reply::view");
        }
        // What the internal type has in this variant is not packed.
        if !ends_with(&pattern.path, &["Fault", "Basic"]) {
            visit::visit_pat_tuple_struct(self, pattern);
        }
    }

    fn visit_pat_struct(&mut self, pattern: &syn::PatStruct) {
        for (variant, remedy) in [("Damage", "Fault::as_damage"), ("Repair", "Kind::repaired_by")] {
            if self.hidden > Hidden::Calls && ends_with(&pattern.path, &[variant]) {
                self.report(pattern.span(), remedy);
            }
        }
        if ends_with(&pattern.path, &["Call", "Assign"]) {
            self.report(pattern.span(), "Call::view");
        }
        visit::visit_pat_struct(self, pattern);
    }

    fn visit_expr_method_call(&mut self, call: &syn::ExprMethodCall) {
        let is_of_fault = || call.receiver.span().source_text().is_some_and(|text| text.ends_with("fault"));
        if self.hidden == Hidden::CallsFaultsAndKinds && call.method == "kind" && is_of_fault() {
            self.report(call.span(), "Kind::of");
        }
        visit::visit_expr_method_call(self, call);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        if self.hidden == Hidden::CallsFaultsAndKinds && ends_with(path, &["Fault", "kind"]) {
            self.report(path.span(), "Kind::of");
        }
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        if ends_with(&call.path, &["matches"]) {
            self.visit_pat(&call.parse_body_with(pattern_of_matches).expect("it compiles"));
        } else if let Ok(arguments) =
            call.parse_body_with(Punctuated::<syn::Expr, syn::Token![,]>::parse_terminated)
        {
            for argument in arguments.iter() {
                self.visit_expr(argument);
            }
        }
    }
}
