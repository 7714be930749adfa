//! The table of system calls, and its page in the manual.

use crate::virtual_time::table::{Policy, ROWS, Row};
use std::collections::BTreeSet;

const PAGE: &str = "../../docs/reference/system-calls.md";
/// What follows this heading is generated.
const HEADING: &str = "## The table\n";

fn meaning(row: &Row) -> String {
    match row.policy {
        _ if row.needs_users => {
            "**Handled** in containers, whose users are simulated. Elsewhere the kernel executes it."
                .to_owned()
        }
        Policy::Handled(_) => "**Handled**".to_owned(),
        Policy::Kernel(why) => format!("**Kernel.** {why}"),
        Policy::Absent => "**Absent**".to_owned(),
        Policy::Undecided => "**Undecided**".to_owned(),
    }
}

#[test]
fn the_generated_page_of_system_calls_is_current() {
    let rows: BTreeSet<_> =
        ROWS.iter().filter(|row| !row.name.is_empty()).map(|row| (meaning(row), row.name)).collect();
    let page = std::fs::read_to_string(PAGE).unwrap();

    let mut expected =
        format!("{}{HEADING}\n| What happens | Calls |\n|---|---|\n", page.split(HEADING).next().unwrap());
    for group in Vec::from_iter(rows).chunk_by(|one, other| one.0 == other.0) {
        let names: Vec<_> = group.iter().map(|(_, name)| format!("`{name}`")).collect();
        expected += &format!("| {} | {} |\n", group[0].0, names.join(" "));
    }

    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return std::fs::write(PAGE, expected).unwrap();
    }
    assert!(page == expected, "run `just renew-outputs`");
}

#[test]
fn each_row_has_the_number_that_the_headers_of_linux_give_it() {
    let macros = std::process::Command::new("cc")
        .args(["-dM", "-E", "-include", "sys/syscall.h", "-"])
        .output()
        .unwrap();
    let macros = String::from_utf8(macros.stdout).unwrap();
    let calls: Vec<_> =
        macros.lines().filter_map(|line| line.strip_prefix("#define __NR_")?.split_once(' ')).collect();

    // The headers may be newer than the table.
    let known = calls
        .iter()
        .filter_map(|(name, number)| Some((*name, ROWS.get(number.parse::<usize>().ok()?)?.name)));
    let known = Vec::from_iter(known.filter(|(_, row)| !row.is_empty()));
    assert!(known.len() > 330 && known.iter().all(|(name, row)| name == row), "{known:?}");
}
