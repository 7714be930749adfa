//! Chooses the workload of a comparison, so that each protocol does its job.
//!
//! Atomic commit protocols have work to do only for transactions across nodes. If a column has such a
//! protocol, the workload is `commit`. Otherwise it is the first workload that all systems support.

use super::column::Column;
use protocols::commits_across_nodes;
use runner::spec::command::has_option;
use runner::spec::setup::{documented_level, supports};

/// The workload whose transactions write keys of several nodes.
const COMMIT: &str = "commit";

/// The number of keys for `commit`. By default it uses few keys to provoke bugs, but then conflicts between
/// clients would hide the effect of faults.
const KEYS_OF_COMMIT: &str = "1000";

/// The workload of single-decree Paxos. A node answers further calls on a decided key from its memory, so
/// each key gets only one.
const CONSENSUS: &str = "consensus";

fn option(flag: &str, value: &str) -> [String; 2] {
    [flag.to_owned(), value.to_owned()]
}

/// Returns the options for all columns. If only some columns can run `commit`, the options are added to those
/// columns instead. `given` are the options of the user.
pub fn choose(columns: &mut [Column], given: &[String]) -> Vec<String> {
    if !columns.iter().any(needs_transactions) {
        let common = workloads::WORKLOADS
            .iter()
            .find(|workload| columns.iter().all(|column| supports(&column.system, workload)));
        let Some(workload) = common else { return Vec::new() };
        let mut options = option("--workload", workload.name).to_vec();
        if workload.name == CONSENSUS && !has_option(given, "--ops-per-key") {
            options.extend(option("--ops-per-key", "1"));
        }
        return options;
    }

    let mut options = vec![option("--workload", COMMIT)];
    if !has_option(given, "--keys") {
        options.push(option("--keys", KEYS_OF_COMMIT));
    }
    if columns.iter().all(|column| level_of_commit(column).is_some()) {
        return options.concat();
    }
    for column in columns.iter_mut().filter(|column| level_of_commit(column).is_some()) {
        column.options.extend(options.clone());
    }
    Vec::new()
}

/// Returns whether the nodes of a system send each other nothing of interest for operations on single keys.
pub fn needs_transactions(column: &Column) -> bool {
    column.is_protocol() && commits_across_nodes(column.system.name())
}

/// Returns the level that a system documents for `commit`; `None` if it cannot run that workload. For a
/// protocol, `rw` is tested, because `commit` also lists reads of transaction logs, which not all its levels
/// need.
fn level_of_commit(column: &Column) -> Option<&str> {
    let level = documented_level(&column.system, workloads::lookup(COMMIT).ok()?).ok()?;
    (!column.is_protocol() || supports(&column.system, workloads::lookup("rw").ok()?)).then_some(level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_protocols_get_transactions_and_others_the_first_common_workload() {
        for (systems, common, with_own) in [
            ("raft etcd", "--workload register", 0),
            ("raft abd", "--workload atomic", 0),
            ("multipaxos paxos", "--workload consensus --ops-per-key 1", 0),
            ("abd gossip", "", 0),
            ("raft zab 2pc sharded", "--workload commit --keys 1000", 0),
            ("raft paxos abd 2pc", "", 2),
        ] {
            let mut columns: Vec<_> = systems.split(' ').map(|name| Column::parse(name).unwrap()).collect();
            assert_eq!(choose(&mut columns, &[]).join(" "), common, "{systems}");
            assert_eq!(
                columns.iter().filter(|column| !column.options.is_empty()).count(),
                with_own,
                "{systems}"
            );
        }
    }
}
