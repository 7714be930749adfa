//! `tribunal show` and `tribunal init`: definitions of systems as starting points for others.

use crate::cli::args::{InitArgs, MoreInitArgs, ShowArgs};
use crate::cli::exit::Exit;
use crate::cli::terminal;
use crate::spec::command::quote_for_shell;
use crate::spec::{EngineOptions, KubernetesOptions, Target, compose, manifests, suggest};
use cluster::HarnessError;
use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use systems::SHIPPED_DEFINITIONS;
use systems::internal::SystemSpec;

/// The example that `tribunal init` writes: a working service, its definition and its client.
const EXAMPLE: [(&str, &str); 3] = [
    ("kv.toml", include_str!("../../../targets/systems/examples/kv/kv.toml")),
    ("kv.py", include_str!("../../../targets/systems/examples/kv/kv.py")),
    ("client.py", include_str!("../../../targets/systems/examples/kv/client.py")),
];

/// The second example: an application with roles, operations and rules of its own.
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

/// Prints the definition of a system, or the one in a file. Returns `Exit::Usage` if there is none, otherwise
/// `Exit::Valid`.
pub fn show(args: &ShowArgs) -> Exit {
    let name = &args.system;
    let known = || SHIPPED_DEFINITIONS.iter().map(|(name, _)| *name);
    let why = match compose::find(name, &Target::Auto) {
        Ok(SystemSpec::Defined(definition)) => {
            terminal::print(&definition.source);
            return Exit::Valid;
        }
        Ok(SystemSpec::Protocol(_)) => {
            "it is a protocol of the reference node, which has no definition".to_owned()
        }
        Err(error) if systems::names_file(name) => return terminal::fail(&error, Exit::Usage),
        Err(_) => format!("there is no such system{}", suggest::hint(name, known())),
    };
    let error = HarnessError::new(format!("show the definition of {name}"), why);
    let names: Vec<&str> = known().collect();
    terminal::fail(&error.advise(format!("Available: {}", names.join(", "))), Exit::Usage)
}

/// Writes an example of a system, with its definition and its client, into a directory. Returns `Exit::Usage`
/// if that fails, for example because a file exists already; otherwise `Exit::Valid`.
pub fn init(args: &InitArgs, name: &str) -> Exit {
    let (example, needs) = match name {
        "shop" => (&SHOP[..], "; they need PostgreSQL, Redis with Sentinel, and HAProxy"),
        "maelstrom" => (&NODES[..], "; they need Python, Go and Rust"),
        _ => (&EXAMPLE[..], ""),
    };
    match write(&args.directory, example) {
        Ok(()) => {
            let directory = args.directory.display();
            let definition = args.directory.join(example[0].0).display().to_string();
            let command = quote_for_shell(&["tribunal".to_owned(), "test".to_owned(), definition]);
            let (command, name) =
                if name == "maelstrom" { (command + " --workload echo", "echo") } else { (command, name) };
            let files = example.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
            terminal::print(&format!(
                "wrote {files} to {directory}{needs}\n\nTest this example, then replace {name}.py by your service:\n\n  {command}\n"
            ));
            Exit::Valid
        }
        Err(error) => terminal::fail(&error, Exit::Usage),
    }
}

/// Writes the definition of a Compose file into a directory. Returns `Exit::Usage` if that fails, otherwise
/// `Exit::Valid`.
pub fn init_for_compose(args: &InitArgs, file: &Path) -> Exit {
    let written = compose::Outline::of(file, &EngineOptions::default().command).and_then(|outline| {
        let served =
            outline.services.iter().find_map(|service| Some((&*service.name, *service.ports.first()?)));
        let (role, port) = served.unwrap_or(("SERVICE", 8080));
        let rest = include_str!("../../../targets/systems/examples/compose.txt");
        let rest = rest.replace("SERVICE", role).replace("PORT", &port.to_string());
        write(
            &args.directory,
            &[(COMPOSED, &(outline.text(args.directory.canonicalize().ok().as_deref()) + &rest))],
        )
    });
    announce(written, args, &[])
}

/// The same for manifests of Kubernetes, or for the pods of a namespace.
pub fn init_for_pods(args: &InitArgs, more: &MoreInitArgs) -> Exit {
    let options = KubernetesOptions {
        context: more.kube_context.clone(),
        selector: more.selector.clone(),
        ..Default::default()
    };
    let outline = match &more.namespace {
        Some(namespace) => manifests::Outline::of_namespace(&options, namespace),
        None => manifests::Outline::of_files(&more.manifests),
    };

    let written = outline.and_then(|outline| {
        let served = outline.workloads.iter().find_map(|it| Some((&*it.name, *it.ports.first()?)));
        let (role, port) = served.unwrap_or((&outline.workloads[0].name, 8080));
        let rest = include_str!("../../../targets/systems/examples/manifests.txt");
        let rest = rest.replace("ROLE", role).replace("PORT", &port.to_string());
        write(
            &args.directory,
            &[(COMPOSED, &(outline.text(args.directory.canonicalize().ok().as_deref()) + &rest))],
        )
    });

    let given = [("--kube-context", &more.kube_context), ("--namespace", &more.namespace)];
    let given = given.into_iter().filter_map(|(option, value)| Some([option, value.as_deref()?]));
    announce(written, args, &[["--on", "kubernetes"]].into_iter().chain(given).flatten().collect::<Vec<_>>())
}

/// Prints how to test the definition that was written, with these options.
fn announce(written: Result<(), HarnessError>, args: &InitArgs, options: &[&str]) -> Exit {
    if let Err(error) = written {
        return terminal::fail(&error, Exit::Usage);
    }

    let path = args.directory.join(COMPOSED).display().to_string();
    let words: Vec<_> = [path].into_iter().chain(options.iter().map(|word| (*word).to_owned())).collect();
    let path = quote_for_shell(&words[..1]);
    let words = quote_for_shell(&words);
    terminal::print(&format!(
        "wrote {path}; its comments show what you can add\n\nRun your test suite under faults:\n\n  tribunal test {words} -- pytest\n"
    ));
    Exit::Valid
}

pub(super) fn write(directory: &Path, files: &[(&str, &str)]) -> Result<(), HarnessError> {
    fs::create_dir_all(directory)
        .map_err(|error| HarnessError::new(format!("create {}", directory.display()), error))?;
    for (name, text) in files {
        let path = directory.join(name);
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
