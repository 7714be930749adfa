//! The manual has what the registry of faults describes.

use history::FaultKind;
use nemesis::{FaultType, Parameter, Unit, describe};
use std::fmt::Write;

const HEAD: &str = "# Variants and parameters of faults

<!-- This page is generated from the descriptions in nemesis/src/faults. `just renew-outputs` writes it anew. -->

This page lists every kind of fault with the words that may follow it. [Faults](faults.md#the-notation) explains the notation. If a
variant is shown with `=`, that value may follow its name directly, as in `clock:drift=5`.
";

fn value(parameter: &Parameter) -> &'static str {
    match parameter.unit {
        Unit::Count => "NUMBER",
        Unit::Milliseconds => "DURATION",
        Unit::Permille => "PERCENT%",
        Unit::Rate => "FACTOR",
        Unit::Kibibytes => "SIZE",
        Unit::Flag => "true",
        Unit::Message => "MESSAGE",
        Unit::File => "FILE",
        Unit::Text => "TEXT",
        Unit::Links => "SENDERS/RECEIVERS",
    }
}

fn section(kind: &FaultType) -> String {
    let mut text = format!("\n## {}\n\nWhat happens: {}.\n", kind.kind, kind.help);

    if !kind.variants.is_empty() {
        text.push_str("\n| Variant | What happens |\n|---|---|\n");
    }
    for variant in kind.variants {
        let main = variant.main.map(|main| format!("={}", value(main))).unwrap_or_default();
        let _ = writeln!(text, "| `{}{main}` | {} |", variant.name, variant.help);
    }

    if !kind.parameters.is_empty() {
        text.push_str("\n| Parameter | Meaning | Applies to |\n|---|---|---|\n");
    }
    for parameter in kind.parameters {
        let named = |variant: &&str| {
            if variant.is_empty() { "no variant".to_owned() } else { format!("`{variant}`") }
        };
        let variants: Vec<String> = parameter.variants.iter().map(named).collect();
        let _ = writeln!(
            text,
            "| `{}={}` | {} | {} |",
            parameter.name,
            value(parameter),
            parameter.help,
            variants.join(", ")
        );
    }
    text
}

#[test]
fn the_golden_page_has_every_variant_and_parameter() {
    let sections: String = FaultKind::built_in().map(describe).map(section).collect();
    crate::golden::compare("../../docs/reference/fault-variants.md", &format!("{HEAD}{sections}"));
}

#[test]
fn each_table_of_targets_has_a_column_for_every_kind_that_needs_one() {
    let page = include_str!("../../../docs/reference/targets.md");
    let headers: Vec<&str> = page.lines().filter(|line| line.starts_with("| Target | `partition`")).collect();
    assert_eq!(headers.len(), 2);

    // The page says that every target has these.
    for kind in FaultKind::built_in().filter(|kind| !["kill", "pause"].contains(&kind.name())) {
        assert!(
            headers.iter().all(|header| header.contains(&format!("`{}`", kind.name()))),
            "{}",
            kind.name()
        );
    }
}
