//! Runs in virtual machines with programs that no package of the host contains.

use crate::test_program::{Finish, install_script, tribunal};
use crate::vm::kernel;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const DEFINITION: &str = r#"
name = "kv"

[[process]]
name = "kv"
setup = ["sh", "-c", "echo begin >> /dev/stdout"]
start = ["./server.py", "--listen", "{{ ip }}:{{ port.client }}", "--data", "{{ data }}"]
ports = { client = 7000 }

[client]
command = ["./client.py", "http://{{ ip }}:{{ port.client }}"]

[guarantees]
register = "linearizable"
"#;

/// Creates a virtual environment of Python. Returns the directory for its modules; `None` without Python.
fn create_environment(directory: &Path) -> Option<PathBuf> {
    let mut create = Command::new("python3");
    create.args(["-m", "venv", "--without-pip"]).arg(directory);
    create.output().ok().filter(|created| created.status.success())?;
    let versions = fs::read_dir(directory.join("lib")).ok()?.flatten();
    versions.map(|version| version.path().join("site-packages")).find(|modules| modules.is_dir())
}

#[test]
#[ignore = "soak: runs Python in a virtual machine"]
fn soak_a_virtual_environment_of_python_works_in_a_machine() {
    let kernel = kernel();
    let folder = TempDir::new().unwrap();
    let environment = folder.path().join("venv");
    let modules = create_environment(&environment).expect("python3 can create a virtual environment");
    // Only this environment has the service and its client as modules. One script names its interpreter, as
    // those that pip installs, and the other finds it as after `activate`.
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../targets/systems/examples/kv");
    let interpreter = environment.join("bin/python3").display().to_string();
    for (script, interpreter, module, original) in [
        ("server.py", interpreter.as_str(), "kv_server", "kv.py"),
        ("client.py", "/usr/bin/env python3", "kv_client", "client.py"),
    ] {
        fs::copy(examples.join(original), modules.join(module).with_extension("py")).unwrap();
        install_script(&format!("#!{interpreter}\nimport {module}\n"), &folder.path().join(script));
    }
    let definition = folder.path().join("kv.toml");
    fs::write(&definition, DEFINITION).unwrap();
    let args = ["test", definition.to_str().unwrap(), "--on", "vm", "--kernel", &kernel, "--seed", "1"];
    // Python starts slowly there.
    let rest = ["--nodes", "1", "--nemesis", "none", "--time-limit", "2s", "--timeout", "20s"];
    let store = folder.path().join("store");
    let mut test = tribunal(&[&args[..], &rest].concat(), &store);
    let path = format!("{}:{}", environment.join("bin").display(), std::env::var("PATH").unwrap());
    test.env("PATH", path).result().assert_code(0);
}
