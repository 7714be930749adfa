//! The pages of the manual about protocols, workloads and planted bugs match the code.

use crate::detected_bugs::{DETECTED_BUGS, DetectedBug};
use crate::golden::compare;
use protocols::Bug;
use protocols::catalog::{PROTOCOLS, ProtocolInfo};
use std::fmt::Write;
use workloads::{SINGLE_LEVEL, WORKLOADS, WorkloadInfo};

const HEAD: &str = "# Protocols of the reference node

The reference node implements these protocols, and `tribunal test NAME` tests one of them. The table says what each protocol guarantees,
and under which faults. [Workloads](workloads.md) check these guarantees, and [planted bugs](bugs.md) violate them. `just renew-outputs`
generates this page from the code.

| Protocol | Documented guarantee | Under these faults | Description |
|---|---|---|---|
";

const MATRIX: &str = "# Workloads

A workload decides which operations the clients send, and how their history is checked. Select one with `--workload`, as in
`tribunal test raft --on sim --workload append`. To send other operations, see [Custom operations](checks.md#operations).

The table shows which consistency model a workload checks on each [protocol](protocols.md). By default, that is the strongest model that
the protocol documents, and `--expect MODEL` selects another one. A *yes* means that the workload has only one [model](models.md). A dash
means that the protocol does not support the operations of the workload. `just renew-outputs` generates this page from the code.

";

const BUGS: &str = "# Planted bugs

`--bug NAME` enables one of these in the reference node. `tribunal list bugs` also prints the source of each: the report of a real
bug, or the rule of a paper that it breaks. This page is generated from the code: `just renew-outputs`.
";

const DETECTED: &str = "
## What each workload finds

The table names one [planted bug](bugs.md) that each workload finds. If the last column lists no other workload, a test verifies that
the other workloads of the protocol miss this bug, and that the invariant checks of the simulator miss it too.

| Workload | Bug | Protocol | Also found by |
|---|---|---|---|
";

fn row(protocol: &ProtocolInfo) -> String {
    let ProtocolInfo { name, about, guarantees: claims, tolerates: survives, .. } = protocol;
    let or_none = |list: &[&str]| if list.is_empty() { "none".to_owned() } else { list.join(", ") };
    format!("| `{name}` | {} | {} | {about} |\n", or_none(claims), or_none(survives))
}

/// Returns what the table says about a workload on a protocol.
fn cell(workload: &WorkloadInfo, protocol: &ProtocolInfo) -> String {
    if !workload.calls.iter().all(|call| protocol.serves.contains(call)) {
        return "–".to_owned();
    }
    match workload.strongest_level(protocol.guarantees) {
        Some(SINGLE_LEVEL) => "yes".to_owned(),
        Some(level) => level.to_owned(),
        None => "only with `--expect`".to_owned(),
    }
}

/// Returns the table of workloads × protocols. Protocols with equal columns share one.
fn matrix() -> String {
    let mut columns: Vec<(Vec<&str>, Vec<String>)> = Vec::new();
    for protocol in PROTOCOLS {
        let cells: Vec<String> = WORKLOADS.iter().map(|workload| cell(workload, protocol)).collect();
        match columns.iter_mut().find(|(_, known)| *known == cells) {
            Some((names, _)) => names.push(protocol.name),
            None => columns.push((vec![protocol.name], cells)),
        }
    }
    let heads: String = columns.iter().map(|(names, _)| format!(" {} |", names.join("<br>"))).collect();
    let mut table = format!("| Workload | Operations |{heads}\n|---|---|{}\n", "---|".repeat(columns.len()));
    for (at, workload) in WORKLOADS.iter().enumerate() {
        let cells: String = columns.iter().map(|(_, cells)| format!(" {} |", cells[at])).collect();
        let _ = writeln!(table, "| `{}` | {} |{cells}", workload.name, workload.about);
    }
    table
}

/// Returns the bugs of each protocol, and then those that several protocols share.
fn bugs() -> String {
    let mut page = String::new();
    for protocol in PROTOCOLS {
        let own: Vec<&Bug> = Bug::ALL.iter().filter(|bug| bug.protocols() == [protocol.name]).collect();
        if !own.is_empty() {
            let _ = write!(page, "\n## Bugs of {}\n\n| Bug | Effect |\n|---|---|\n", protocol.name);
        }
        for bug in own {
            let _ = writeln!(page, "| `{bug}` | {} |", bug.about());
        }
    }
    page.push_str("\n## Bugs of several protocols\n\n| Bug | Protocols | Effect |\n|---|---|---|\n");
    for bug in Bug::ALL.iter().filter(|bug| bug.protocols().len() > 1) {
        let _ = writeln!(page, "| `{bug}` | {} | {} |", bug.protocols().join(", "), bug.about());
    }
    page
}

fn detected(line: &DetectedBug) -> String {
    let others = match line.others {
        None => "–".to_owned(),
        Some((others, why)) => {
            let others: Vec<String> = others.iter().map(|other| format!("`{other}`")).collect();
            format!("{}: {why}", others.join(", "))
        }
    };
    format!("| `{}` | `{}` | `{}` | {others} |\n", line.workload, line.bug, line.bug.protocols()[0])
}

#[test]
fn generated_pages_match_the_code() {
    let protocols: String = PROTOCOLS.iter().map(row).collect();
    let detected: String = DETECTED_BUGS.iter().map(detected).collect();
    compare("../../docs/reference/protocols.md", &format!("{HEAD}{protocols}"));
    compare("../../docs/reference/workloads.md", &format!("{MATRIX}{}{DETECTED}{detected}", matrix()));
    compare("../../docs/reference/bugs.md", &format!("{BUGS}{}", bugs()));
}
