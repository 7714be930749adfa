//! `tribunal show` and `tribunal init`: definitions of systems as starting points for others.
//!
//! A *definition* is the TOML file that describes how to start a system and connect to it. `show` prints one.
//! `init` writes an example, or a first definition for a project, Kubernetes manifests or running pods.
//! Existing files are never overwritten.

use crate::cli::args::{InitArgs, ShowArgs};
use crate::cli::exit::{Exit, Failure};
use crate::cli::project::Project;
use crate::cli::terminal;
use cluster::HarnessError;
use history::suggest;
use runner::spec::command::quote_for_shell;
use runner::spec::secrets::Secrets;
use runner::spec::{KubernetesOptions, Target, TestSpec, compose, manifests};
use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use systems::{SHIPPED_DEFINITIONS, SystemSpec};

/// The example that `tribunal init` writes: a working service, its definition and its client.
const EXAMPLE: [(&str, &str); 3] = [
    ("kv.toml", include_str!("../../../targets/systems/examples/kv/kv.toml")),
    ("kv.py", include_str!("../../../targets/systems/examples/kv/kv.py")),
    ("client.py", include_str!("../../../targets/systems/examples/kv/client.py")),
];

/// The second example: an application with roles, custom operations and custom rules.
const SHOP: [(&str, &str); 2] = [
    ("shop.toml", include_str!("../../../targets/systems/examples/shop/shop.toml")),
    ("shop.py", include_str!("../../../targets/systems/examples/shop/shop.py")),
];

/// The third example: three nodes that speak Maelstrom's protocol.
const NODES: [(&str, &str); 4] = [
    ("echo.py", include_str!("../../../targets/maelstrom/nodes/echo.py")),
    ("broadcast.go", include_str!("../../../targets/maelstrom/nodes/broadcast.go")),
    ("raft.rs", include_str!("../../../targets/maelstrom/nodes/raft.rs")),
    ("Cargo.toml", include_str!("../../../targets/maelstrom/nodes/manifest.toml")),
];

/// The name of the definition that is written for a Compose file or for pods.
pub(super) const COMPOSED: &str = "tribunal.toml";

/// The port that a written definition suggests if no service has one.
pub(super) const PLACEHOLDER_PORT: u16 = 8080;

/// Prints the definition of a system, or the one in a file. Returns `Exit::Usage` if there is none, otherwise
/// `Exit::Valid`.
pub fn show(args: &ShowArgs) -> Result<Exit, Failure> {
    let name = &args.system;
    if let Some(scenario) = runner::spec::scenario::variations::find(name) {
        return Ok(terminal::print_result(&scenario.text));
    }
    let names: Vec<&str> = SHIPPED_DEFINITIONS.iter().map(|(name, _)| *name).collect();
    let why = match compose::find(name, &Target::Auto) {
        Ok(ref system @ SystemSpec::Defined(ref definition)) => {
            if systems::names_file(name) {
                let secrets = Secrets::of(&TestSpec::new(name), system);
                terminal::print(&secrets.hidden_in_definition(&definition.source));
            } else {
                terminal::print(&definition.source);
            }
            return Ok(Exit::Valid);
        }
        Ok(SystemSpec::Protocol(_)) => {
            "it is a protocol of the reference node, which has no definition".to_owned()
        }
        Err(error) if systems::names_file(name) => return Err(Failure::usage(error)),
        Err(_) => format!("there is no such system{}", suggest::hint(name, names.iter().copied())),
    };
    let error = HarnessError::new(format!("show the definition of {name}"), why);
    Err(Failure::usage(error.advise(format!("Available: {}", names.join(", ")))))
}

/// Runs `tribunal init` for the source that its options name, or for the project in its directory. Without
/// either, it writes an example.
pub fn init(args: &InitArgs) -> Result<Exit, Failure> {
    let directory = args.directory.as_deref().unwrap_or(Path::new("."));
    let written = if let Some(compose) = args.compose.clone() {
        Project { compose, document: args.openapi.clone() }.init(directory)
    } else if args.namespace.is_some() || !args.manifests.is_empty() {
        init_for_pods(args, directory)
    } else if let Some(file) = &args.openapi {
        super::api::init(directory, file)
    } else if let Some(name) = &args.example {
        init_example(name, directory)
    } else if let Some(project) = Project::in_folder(directory) {
        project.init(directory)
    } else if args.directory.is_some() {
        init_example("kv", directory)
    } else {
        let error = HarnessError::new("write a definition", "this directory has no Compose file");
        Err(error
            .advise("Name one with --compose, or write an example into a new directory: tribunal init DIR"))
    };
    written.map_err(Failure::usage)?;
    Ok(Exit::Valid)
}

/// Writes an example of a system, with its definition and its client, into a directory.
fn init_example(name: &str, directory: &Path) -> Result<(), HarnessError> {
    let (example, needs) = match name {
        "shop" => (&SHOP[..], "; they need PostgreSQL, Redis with Sentinel, and HAProxy"),
        "maelstrom" => (&NODES[..], "; they need Python, Go and Rust"),
        _ => (&EXAMPLE[..], ""),
    };
    write(directory, example)?;

    let files: Vec<&str> = example.iter().map(|(file, _)| *file).collect();
    let definition = directory.join(files[0]).display().to_string();
    let mut command = quote_for_shell(&["tribunal".to_owned(), "test".to_owned(), definition]);
    let mut program = name;
    if name == "maelstrom" {
        command += " --workload echo";
        program = "echo";
    }

    let files = files.join(", ");
    let directory = directory.display();
    terminal::print(&format!(
        "wrote {files} to {directory}{needs}\n\nTest this example, then replace {program}.py by your service:\n\n  {command}\n"
    ));
    Ok(())
}

/// Writes the definition for Kubernetes manifests, or for the pods of a namespace, into a directory.
fn init_for_pods(args: &InitArgs, directory: &Path) -> Result<(), HarnessError> {
    let mut test_options = vec!["--on", "kubernetes"];
    if let Some(context) = &args.kube_context {
        test_options.extend(["--kube-context", context]);
    }
    if let Some(namespace) = &args.namespace {
        test_options.extend(["--namespace", namespace]);
    }

    let options = KubernetesOptions {
        context: args.kube_context.clone(),
        selector: args.selector.clone(),
        ..Default::default()
    };
    let outline = match &args.namespace {
        Some(namespace) => manifests::Outline::of_namespace(&options, namespace)?,
        None => manifests::Outline::of_files(&args.manifests)?,
    };

    let (role, port) = match outline.workloads.iter().find(|workload| !workload.ports.is_empty()) {
        Some(workload) => (&workload.name, workload.ports[0]),
        None => (&outline.workloads[0].name, PLACEHOLDER_PORT),
    };
    let comments = include_str!("../../../targets/systems/examples/manifests.txt");
    let comments = comments.replace("ROLE", role).replace("PORT", &port.to_string());

    let text = outline.text(directory.canonicalize().ok().as_deref()) + &comments;
    write_and_announce(directory, &text, &test_options)
}

/// Writes the `text` of a definition, and prints how to test it with these options.
fn write_and_announce(directory: &Path, text: &str, options: &[&str]) -> Result<(), HarnessError> {
    write(directory, &[(COMPOSED, text)])?;

    let mut words = vec![directory.join(COMPOSED).display().to_string()];
    words.extend(options.iter().map(|word| (*word).to_owned()));
    let path = quote_for_shell(&words[..1]);
    let words = quote_for_shell(&words);
    terminal::print(&format!(
        "wrote {path}; its comments show what you can add\n\nRun your test suite under faults:\n\n  tribunal test {words} -- pytest\n"
    ));
    Ok(())
}

/// Writes new files, each given by its name and its text, into a directory. Scripts become executable.
pub(super) fn write(directory: &Path, files: &[(&str, &str)]) -> Result<(), HarnessError> {
    for (name, text) in files {
        let path = directory.join(name);
        let folder = path.parent().unwrap_or(directory);
        fs::create_dir_all(folder)
            .map_err(|error| HarnessError::new(format!("create {}", folder.display()), error))?;
        let mode = if text.starts_with("#!") { 0o777 } else { 0o666 };
        let created = fs::File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&path)
            .and_then(|mut file| file.write_all(text.as_bytes()));
        created.map_err(|error| {
            let error = HarnessError::new(format!("write {}", path.display()), error);
            error.advise("Choose a new directory: tribunal init DIR")
        })?;
    }
    Ok(())
}
