//! Creates the cluster of a program that speaks Maelstrom's protocol.

use super::assembly::Assembly;
use crate::spec::{programs, setup};
use crate::store::portable;
use cluster::{Cluster, HarnessError};
use history::{MessageKind, ProcessId, Rng};
use maelstrom::{Config, Programs};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use systems::internal::Description;
use workloads::{Context, GeneratorStep, Settings};

/// The number of operations of the run that learns the kinds of messages, and the time between them.
const TRIAL_OPERATIONS: u32 = 40;
const TRIAL_PAUSE: Duration = Duration::from_millis(250);

/// Returns the cluster of a test, with its files in `home` unless that is empty.
///
/// # Errors
/// If the program is missing, or a setting is invalid.
pub fn cluster(
    assembly: &Assembly,
    definition: &Description,
    home: &Path,
) -> Result<Box<dyn Cluster>, HarnessError> {
    let (spec, process) = (&assembly.test.spec, &definition.processes[0]);
    let failed = |why: String| HarnessError::new(format!("run {}", definition.name), why);
    let variables = definition.imaginary_variables().swap_remove(0);
    let mut command = variables.render_all(&process.start).map_err(failed)?;
    let directory = definition.client.options.get("directory").and_then(|it| it.as_str()).map(PathBuf::from);
    let homes: Vec<PathBuf> = definition.home.clone().into_iter().chain(directory).collect();
    locate(&mut command, &homes).map_err(failed)?;
    let imports = |home: &PathBuf| {
        Vec::from_iter(portable::scripts(&definition.source, home).into_keys().map(|name| home.join(name)))
    };
    let environment = process.env.iter().map(|(name, value)| Ok((name.clone(), variables.render(value)?)));
    let mut config = Config {
        command,
        files: homes.iter().filter(|home| *home == Path::new("/tmp")).flat_map(imports).collect(),
        environment: environment.collect::<Result<_, _>>().map_err(failed)?,
        names: assembly.application.nodes.clone(),
        workload: assembly.workload.name.trim_start_matches(workloads::maelstrom::PREFIX).to_owned(),
        options: programs::options(definition)?,
        home: Some(home.to_owned()).filter(|home| !home.as_os_str().is_empty()),
        is_simulated: spec.on.is_sim(),
        messages: programs::named_messages(&spec.faults),
        rng: Rng::new(assembly.seed).split("cluster"),
    };
    if spec.swarm && spec.on.is_sim() {
        config.messages.extend(usual_messages(&config, assembly));
    }
    Ok(Box::new(Programs::new(config)))
}

/// Makes the program of a command absolute, and the arguments that name files in one of the `homes`: a node works in its data directory.
fn locate(command: &mut [String], homes: &[PathBuf]) -> Result<(), String> {
    let path = Vec::from_iter(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    for (place, word) in command.iter_mut().enumerate() {
        let directories = if place == 0 && !word.contains('/') { &path } else { homes };
        let mut files = directories.iter().map(|directory| directory.join(word.trim_start_matches("./")));
        match files.find(|file| file.is_file()).and_then(|file| std::path::absolute(file).ok()) {
            Some(file) => *word = file.display().to_string(),
            None if place == 0 => {
                let directory =
                    homes.last().filter(|_| word.contains('/')).map(|home| home.display().to_string());
                return Err(format!("there is no {word} in {}", directory.as_deref().unwrap_or("PATH")));
            }
            None => {}
        }
    }
    Ok(())
}

/// Returns the kinds of messages that the nodes exchange in a short run that is the same for all seeds, so that `--swarm` can aim at them.
fn usual_messages(config: &Config, assembly: &Assembly) -> Vec<MessageKind> {
    static KNOWN: Mutex<BTreeMap<String, Vec<MessageKind>>> = Mutex::new(BTreeMap::new());
    let names = config.options.names(3).unwrap_or_else(|_| config.names.clone());
    let config = Config { names, home: None, messages: Vec::new(), rng: Rng::new(0), ..config.clone() };
    let trial = || {
        let settings = Settings {
            rate: None,
            keys: None,
            txn_length: None,
            ..setup::settings(&assembly.test.spec, &assembly.system)
        };
        let mut calls =
            programs::workload(&assembly.test.spec).ok()?.workload(&settings, None, Rng::new(0)).ok()?.main;
        let mut cluster = Programs::new(config.clone());
        cluster.record_messages();
        cluster.start().ok()?;
        let nodes = cluster.nodes();
        for (process, node) in (0..TRIAL_OPERATIONS).map(ProcessId).zip(nodes.iter().cycle()) {
            let context = Context { now: cluster.now(), free: &[process], workers: 1, nodes: &nodes };
            if let GeneratorStep::Call { call, .. } = calls.next(&context) {
                cluster.invoke(process, *node, call, TRIAL_PAUSE).ok()?;
            }
            while cluster.next(context.now + TRIAL_PAUSE).ok()?.is_some() {}
        }
        Some(Vec::from_iter(BTreeSet::from_iter(
            cluster.take_messages().into_iter().map(|message| message.kind),
        )))
    };
    let key = format!(
        "{:?}",
        (&config.command, &config.environment, &config.workload, &config.names, &config.options)
    );
    KNOWN
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .entry(key)
        .or_insert_with(|| trial().unwrap_or_default())
        .clone()
}
