//! Describes the conditions of a comparison, and what a reader must know to compare its columns.

use super::plan::{CompareOptions, PreparedColumn};
use super::recorded_options::choose_faults;
use super::scenario::{NO_FAULT, RANDOM, Scenario};
use super::workload;
use cluster::Retry;
use history::CallKind;
use runner::report::count::counted;
use runner::spec::command::has_option;
use runner::spec::environment::{Environment, has_simulated_hardware};
use runner::spec::protocol_settings::ProtocolSettings;
use runner::spec::setup;
use runner::store::run_directory::TestFile;
use std::collections::BTreeSet;
use systems::SystemSpec;

const STEADY_NETWORK: &str = "The simulated round trips hardly vary. A real network has spikes, in which a short \
    election timeout deposes a sound leader, so leave a wide margin above the longest round trip.";
const BATCHES: &str = "primary-backup batches the writes that have waited, and primary-backup-async sends each \
    at once. That explains their numbers of messages and syncs.";
/// The notes without which the answer of a comparison would mislead, so that they belong to it.
pub const CAVEATS: [&str; 2] = [STEADY_NETWORK, BATCHES];

/// Returns the nodes, the target, the load, the number of runs and the `common` environment, in words.
pub fn conditions(
    request: &CompareOptions,
    columns: &[PreparedColumn],
    common: Option<&Environment>,
    has_aimed_runs: bool,
) -> String {
    let mut nodes = distinct(columns, |file| file.nodes.to_string()) + " nodes";
    if request.axis.is_none() && columns.windows(2).any(|pair| pair[0].file.nodes != pair[1].file.nodes) {
        let sizes = columns.iter().map(|it| format!("{} has {}", it.column.name, it.file.nodes));
        nodes += &format!(" ({})", sizes.collect::<Vec<_>>().join(", "));
    }
    let target = distinct(columns, |file| match file.target.as_str() {
        "sim" => "the simulator, in virtual time".to_owned(),
        other => other.to_owned(),
    });
    let workload = distinct(columns, |file| file.workload.clone());
    let rate =
        distinct(
            columns,
            |file| if file.rate > 0.0 { file.rate.to_string() } else { "unlimited".to_owned() },
        );
    let runs = counted(request.runs, "run", "runs");
    let aimed = if has_aimed_runs { ", and as many of each scenario that aims at its fault" } else { "" };
    let mut words = format!(
        "{nodes} on {target}; workload {workload} at {rate} operations per second; {runs} for each cell{aimed}."
    );

    // What differs between the columns stands in their headings.
    let mut zones = common.map(Environment::zones_in_words).unwrap_or_default();
    for prepared in columns {
        if let Ok(Some(own)) = Environment::of(&prepared.spec) {
            let own = own.zones_in_words();
            zones.retain(|fact| own.contains(fact));
        }
    }
    if !zones.is_empty() {
        words += &format!(" Zones: {}.", zones.join("; "));
    }
    if columns.iter().any(PreparedColumn::has_simulated_hardware) {
        match common {
            Some(environment) => words += &format!(" Environment: {}.", environment.hardware_in_words()),
            None => words += " Each seed draws the speed of the network and the disks.",
        }
    }
    for prepared in columns.iter().filter(|prepared| !prepared.has_simulated_hardware()) {
        let of_servers = if prepared.has_simulated_servers() {
            " For servers, computing takes no time, and each seed draws the delays of messages and syncs."
        } else {
            " Servers have the processors, disks and network of their hosts."
        };
        if !words.contains(of_servers) {
            words += of_servers;
        }
    }
    words
}

impl PreparedColumn {
    fn has_simulated_hardware(&self) -> bool {
        has_simulated_hardware(&self.spec, &self.column.system)
    }

    fn settings(&self) -> ProtocolSettings {
        ProtocolSettings::of(&self.spec, &self.column.system).unwrap_or_default()
    }

    /// Returns the election timeout in words, as far as it is known.
    fn timeouts(&self) -> String {
        let Ok(SystemSpec::Defined(definition)) = setup::system(&self.spec) else {
            return format!("election timeout {:?}", self.settings().timing.election);
        };
        let mut settings = definition.settings.iter();
        match settings.find(|(name, _)| name.contains("election") || name.contains("tick")) {
            Some((name, value)) => format!("{name}={}", value.to_string().trim_matches('"')),
            None => "its own timeouts".to_owned(),
        }
    }
}

/// Returns the size, guarantee, timeouts, lease and quorums of each column, where the columns differ.
pub fn differences(columns: &[PreparedColumn]) -> Vec<String> {
    let properties: [fn(&PreparedColumn) -> String; 5] = [
        |prepared| {
            if prepared.column.name.contains("nodes=") {
                String::new()
            } else {
                counted(prepared.file.nodes, "node", "nodes")
            }
        },
        |prepared| prepared.file.expect.clone().unwrap_or_default(),
        // A variant has its timeout in its name.
        |prepared| {
            if prepared.column.name.contains("election_timeout=") {
                String::new()
            } else {
                prepared.timeouts()
            }
        },
        |prepared| match prepared.settings().variant {
            variant if variant.lease_reads => {
                format!("assumes a drift of {} %", f64::from(variant.lease_drift) / 10.0)
            }
            _ => String::new(),
        },
        |prepared| match prepared.settings().variant.quorums(prepared.file.nodes.into()) {
            Some((election, write)) => format!("quorums: {election} to elect, {write} to write"),
            None => String::new(),
        },
    ];

    let mut differences = vec![Vec::new(); columns.len()];
    for property in properties {
        let values: Vec<String> = columns.iter().map(property).collect();
        if values.windows(2).all(|pair| pair[0] == pair[1]) {
            continue;
        }
        for (of_column, value) in differences.iter_mut().zip(values) {
            if !value.is_empty() {
                of_column.push(value);
            }
        }
    }
    differences.into_iter().map(|of_column| of_column.join(", ")).collect()
}

/// Returns the different values that the columns have, such as `3 or 5`.
fn distinct(columns: &[PreparedColumn], value: fn(&TestFile) -> String) -> String {
    let mut values = Vec::new();
    for value in columns.iter().map(|prepared| value(&prepared.file)) {
        if !values.contains(&value) {
            values.push(value);
        }
    }
    values.join(" or ")
}

/// Returns which clients retry less than those of a system that recognises a repeated operation.
fn notes_on_retries(columns: &[PreparedColumn]) -> BTreeSet<String> {
    let mut notes = BTreeSet::new();
    for PreparedColumn { column, spec, file } in columns {
        let name = &column.argument;
        match setup::retry(spec, &column.system, file.expect.as_deref()) {
            Retry::Never | Retry::All => continue,
            Retry::Refusals => notes.insert(format!(
                "The clients of {name} retry only refusals, because it could apply any other operation twice."
            )),
            Retry::RefusalsAtNode => notes.insert(format!(
                "The clients of {name} retry only at their own node, because its guarantee may not hold for a \
                 client that moves. So those of a node that is down or cut off fail."
            )),
        };
    }
    notes
}

/// Returns where a result comes from Tribunal's model or implementation, and not from the protocol.
fn notes_on_models(columns: &[PreparedColumn], scenarios: &[Scenario]) -> Vec<String> {
    let has_row = |name: &str| scenarios.iter().any(|scenario| scenario.name == name);
    let has_system = |names: &[&str]| columns.iter().any(|prepared| names.contains(&&*prepared.file.system));
    let has_several_rates = columns.windows(2).any(|pair| pair[0].file.rate != pair[1].file.rate);
    let places_leader = columns.iter().any(|PreparedColumn { spec, file, .. }| {
        let has_no_single_leader = protocols::is_leaderless(&file.system) || file.system == "sharded";
        let layout = Environment::of(spec).ok().flatten().and_then(|stated| stated.layout);
        has_no_single_leader && layout.is_some_and(|layout| layout.leader.is_some())
    });

    let has_several_timeouts = columns.windows(2).any(|pair| pair[0].timeouts() != pair[1].timeouts());
    let has_leases = columns.iter().any(|prepared| prepared.settings().variant.lease_reads);
    let notes = [
        (
            has_leases,
            "A lease is the election timeout less the assumed drift. It guarantees nothing if the leader's clock is \
             slower than that, although a short run may show no stale read.",
        ),
        (
            has_system(&["sharded"]),
            "sharded is 2PC across three Raft groups, each with a replica on every node.",
        ),
        (has_system(&["primary-backup"]) && has_system(&["primary-backup-async"]), BATCHES),
        (has_several_timeouts && columns.iter().all(PreparedColumn::has_simulated_hardware), STEADY_NETWORK),
        (
            has_several_rates && columns.iter().any(PreparedColumn::has_simulated_hardware),
            "Each simulated node has one CPU, and a message costs the same whatever its size. The model leaves out \
             bandwidth, the work of applying an operation, and processes that share a machine. \
             A node holds back all messages during a sync, which adds some syncs to the latency under load.",
        ),
        (
            has_row("slow-disk") && columns.iter().any(|prepared| prepared.column.is_protocol()),
            "The built-in nodes hold back all messages during a sync. A leader that commits without its own disk \
             would suffer less in slow-disk.",
        ),
        (
            has_row("follower-crash") && has_system(&["two-phase", "three-phase", "paxos-commit"]),
            "In a commit protocol, follower-crash kills a mere participant, and leader-crash a coordinator that waits \
             for votes.",
        ),
        (
            has_row("chained") && has_system(&["zab", "zab-sync", "viewstamped"]),
            "In chained, these implementations of Zab and Viewstamped Replication keep their leader, unlike those \
             in the table of Omni-Paxos.",
        ),
        (
            places_leader,
            "A protocol without a single leader has only one of its leaders in the leader's zone.",
        ),
    ];
    notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect()
}

/// Returns what limits the comparison of these columns.
pub fn notes(request: &CompareOptions, columns: &[PreparedColumn], scenarios: &[Scenario]) -> Vec<String> {
    let mut notes = Vec::new();
    if columns.windows(2).any(|pair| pair[0].file.workload != pair[1].file.workload) {
        let workloads = columns
            .iter()
            .map(|PreparedColumn { column, file, .. }| format!("{} runs {}", column.name, file.workload))
            .collect::<Vec<_>>()
            .join(", ");
        notes.push(format!(
            "No workload suits all systems: {workloads}. The rows of successes, latency, messages, bytes and syncs cannot be compared between \
             workloads. Safety and outages can."
        ));
    }
    for PreparedColumn { column, file, .. } in columns {
        if workload::needs_transactions(column)
            && workloads::lookup(&file.workload)
                .is_ok_and(|workload| !workload.calls.contains(&CallKind::Txn))
        {
            notes.push(format!(
                "The workload {} has no transactions, so {} never runs its commit protocol.",
                file.workload, column.name
            ));
        }
    }
    if columns.iter().any(|PreparedColumn { column, file, .. }| {
        workload::needs_transactions(column) && protocols::is_leaderless(&file.system)
    }) {
        notes.push("2PC, 3PC and Paxos Commit keep each key on one node, without a replica, so its operations fail with that node. The participant with the lowest number coordinates a transaction.".to_owned());
    }
    if columns.iter().any(|prepared| prepared.file.system == "paxos-commit") {
        notes.push("This Paxos Commit sends each vote to all acceptors and bundles none, so it costs more than the published minimum.".to_owned());
    }

    notes.extend(notes_on_models(columns, scenarios));
    let mut unmet = BTreeSet::new();
    for PreparedColumn { column, spec, file, .. } in columns {
        if let Ok(Some(environment)) = Environment::of(spec) {
            unmet.extend(environment.without_effect(spec, &column.system));
            unmet.extend(environment.unused_zones(file.nodes));
            unmet.extend(environment.missed_shares(file.concurrency));
        }
    }
    if columns.iter().any(|prepared| super::aimed::clock_rate_of_server(prepared).is_some()) {
        unmet.retain(|warning| !warning.contains("without drift of"));
        unmet.insert(
            "The drift slows a server only in the aimed scenarios, which decide its safety".to_owned(),
        );
    }
    notes.extend(unmet.into_iter().map(|warning| warning + "."));
    if scenarios.iter().any(|scenario| scenario.name != NO_FAULT) {
        notes.extend(notes_on_retries(columns));
    }

    if scenarios.iter().any(|scenario| scenario.name != RANDOM) {
        if has_option(&request.test_options, "--time-limit") {
            notes.push("--time-limit applies only to the random mix. Each other scenario lasts as long as its steps need.".to_owned());
        }
    } else if request.scenarios.is_empty() && !choose_faults(&request.test_options) {
        notes.push(
            "Add `--scenarios all` to compare the systems in named failures, such as a crash of the leader."
                .to_owned(),
        );
    }
    notes
}
