//! Nodes that are programs which speak Maelstrom's protocol. The harness is their network, in virtual or in
//! real time.
//!
//! This file builds the configuration of `maelstrom::Programs` from the system's definition. Faults that
//! `--swarm` draws can aim at kinds of messages, which a program does not declare. So in virtual time, a
//! short trial run with a fixed seed first records which kinds the nodes exchange. Its result is cached for
//! the life of the process.

use crate::backends::Request;
use cluster::{Cluster, HarnessError};
use history::{MessageKind, ProcessId, Rng};
use maelstrom::{Config, Options, Programs};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use systems::{Definition, SystemSpec};
use workloads::{Context, Generator, GeneratorStep};

/// The number of operations of the run that learns the kinds of messages, and the time between them.
const TRIAL_OPERATIONS: u32 = 40;
const TRIAL_PAUSE: Duration = Duration::from_millis(250);

/// The time in which the programs run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Clock {
    Virtual,
    Real,
}

/// Returns the settings in the definition of a Maelstrom program.
///
/// # Errors
/// If a setting is invalid.
pub fn options(definition: &Definition) -> Result<Options, HarnessError> {
    Options::of(&definition.settings)
        .map_err(|why| HarnessError::new(format!("use the settings of {}", definition.name), why))
}

/// Returns the cluster of a request.
///
/// # Errors
/// If the program is missing, or a setting is invalid.
pub fn cluster(request: &Request<'_>, clock: Clock) -> Result<Box<dyn Cluster>, HarnessError> {
    let doing = format!("run {}", request.system.name());
    let (SystemSpec::Defined(definition), Some(details), Some(workload)) =
        (&request.system, request.details, &request.run.workload)
    else {
        return Err(HarnessError::new(
            doing,
            "a program that speaks Maelstrom's protocol runs only in a test",
        ));
    };

    let process = &definition.processes[0];
    let variables = definition.imaginary_variables().swap_remove(0);
    let homes = homes(definition);
    let mut command = variables.render_all(&process.start).map_err(|why| HarnessError::new(&doing, why))?;
    locate(&mut command, &homes).map_err(|why| HarnessError::new(&doing, why))?;

    let temporary = homes.iter().filter(|home| *home == Path::new("/tmp"));
    let files = temporary.flat_map(|home| details.scripts_in(home)).collect();
    let environment = process.env.iter().map(|(name, value)| Ok((name.clone(), variables.render(value)?)));
    let has_files = !request.home.as_os_str().is_empty();
    let mut config = Config {
        command,
        files,
        environment: environment
            .collect::<Result<_, String>>()
            .map_err(|why| HarnessError::new(&doing, why))?,
        names: request.names.to_vec(),
        workload: workload.trim_start_matches(workloads::maelstrom::PREFIX).to_owned(),
        options: options(definition)?,
        home: if has_files { Some(request.home.clone()) } else { None },
        is_simulated: clock == Clock::Virtual,
        messages: details.named_messages(),
        rng: request.rng.clone(),
    };

    // In real time, the run that learns the kinds of messages would take ten seconds, and its result would
    // vary.
    if clock == Clock::Virtual
        && let Some(calls) = details.sample_operations()
    {
        config.messages.extend(usual_messages(&config, calls));
    }

    let mut cluster = Programs::new(config);
    if request.records_messages {
        cluster.record_messages();
    }
    let model = request.disk_model.unwrap_or(definition.application().disk_model);
    Ok(Box::new(if details.names_fault_of_files() { cluster.with_lossy_disks(model) } else { cluster }))
}

/// Returns the directories in which the files of a command are looked up: that of the definition, and
/// `directory` of its section `[client]`.
fn homes(definition: &Definition) -> Vec<PathBuf> {
    let of_client = definition.client.options.get("directory").and_then(|value| value.as_str());
    definition.home.iter().cloned().chain(of_client.map(PathBuf::from)).collect()
}

/// Makes the path of the program absolute, and also each argument that names a file in one of the `homes`.
/// This is needed because the working directory of a node is its data directory.
fn locate(command: &mut [String], homes: &[PathBuf]) -> Result<(), String> {
    for (index, word) in command.iter_mut().enumerate() {
        let is_program = index == 0;
        let searches_path = is_program && !word.contains('/');
        let file = if searches_path {
            which::which(&word).ok()
        } else {
            homes.iter().map(|home| home.join(word.trim_start_matches("./"))).find(|file| file.is_file())
        };

        if let Some(file) = file.and_then(|file| std::path::absolute(file).ok()) {
            *word = file.display().to_string();
        } else if is_program {
            return Err(match homes.last() {
                Some(home) if !searches_path => format!("there is no {word} in {}", home.display()),
                _ => format!("there is no {word} in PATH"),
            });
        }
    }
    Ok(())
}

/// Returns the kinds of messages that the nodes exchange in a short run that is the same for all seeds, so
/// that `--swarm` can aim at them.
fn usual_messages(config: &Config, calls: Box<dyn Generator>) -> Vec<MessageKind> {
    static KNOWN: Mutex<BTreeMap<String, Vec<MessageKind>>> = Mutex::new(BTreeMap::new());

    let names = config.options.names(3).unwrap_or_else(|_| config.names.clone());
    let config = Config { names, home: None, messages: Vec::new(), rng: Rng::new(0), ..config.clone() };
    let key = format!(
        "{:?}",
        (&config.command, &config.environment, &config.workload, &config.names, &config.options)
    );

    let mut known = KNOWN.lock();
    known.entry(key).or_insert_with(|| observe_messages(config, calls).unwrap_or_default()).clone()
}

/// Executes some operations one after the other. Returns the kinds of messages that they caused; `None` after
/// an error.
fn observe_messages(config: Config, mut calls: Box<dyn Generator>) -> Option<Vec<MessageKind>> {
    let mut cluster = Programs::new(config);
    cluster.record_messages();
    cluster.start().ok()?;

    let nodes = cluster.nodes();
    for (process, node) in (0..TRIAL_OPERATIONS).map(ProcessId).zip(nodes.iter().cycle()) {
        let context = Context { now: cluster.now(), free: &[process], workers: 1, nodes: &nodes, homes: &[] };
        if let GeneratorStep::Call { call, .. } = calls.next(&context) {
            cluster.invoke(process, *node, call, TRIAL_PAUSE).ok()?;
        }
        while cluster.next(context.now + TRIAL_PAUSE).ok()?.is_some() {}
    }

    let kinds: BTreeSet<_> =
        cluster.take_records().messages.into_iter().map(|message| message.kind).collect();
    Some(kinds.into_iter().collect())
}
