//! Systems with a definition in containers and on SSH hosts.

use crate::containers::{docker, static_program};
use crate::ssh_hosts::{SshHosts, check_valid};
use crate::systems::{Example, assert_update_lost};
use crate::test_program::{ProgramResult, run};
use crate::vm::kernel;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// An image with Python and nothing else, made of this machine's files, and removed on drop.
pub struct PythonImage(pub String);

impl PythonImage {
    /// Makes the image.
    pub fn make() -> PythonImage {
        let name = format!("tribunal-test-python-{}", std::process::id());
        let script = r#"
            files=$(ldd /usr/bin/python3 | grep -o '/[^ ]*'; ls -d /usr/lib/python3.*)
            tar -ch --exclude=test --exclude=dist-packages --exclude=__pycache__ /usr/bin/python3 $files 2>/dev/null |
                docker import - "$0""#;
        let made = Command::new("sh").args(["-c", script, &name]).output().expect("there is a shell");
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        PythonImage(name)
    }
}

impl Drop for PythonImage {
    fn drop(&mut self) {
        let _gone = Command::new("docker").args(["rmi", &self.0]).output();
    }
}

fn test(example: &Example, args: &[&str]) -> ProgramResult {
    let definition = example.path("kv/kv.toml").display().to_string();
    let common = ["test", &definition, "--time-limit", "12s", "--nemesis-interval", "1500ms", "--seed", "4"];
    run(&[&common, args].concat(), &example.store())
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_the_example_runs_in_containers_of_its_image() {
    static_program();
    let image = PythonImage::make();
    let example = Example::new();
    test(&example, &["--on", "docker"]).assert_err(254, &["names no image"]);
    let kinds = "partition,kill,pause,packets,clock,crash:lost";
    let ended = test(&example, &["--on", "docker", "--image", &image.0, "--nemesis", kinds]);
    check_valid(&ended, &example.store(), &["cut", "kill", "pause", "impair", "skew", "crash"]);
    example.change("nodes = 3", &format!("nodes = 3\nimage = {:?}", image.0));
    example.lose_updates();
    let ended = test(&example, &["--on", "docker", "--nemesis", "none"]);
    assert_update_lost(&ended);
}

#[test]
#[ignore = "soak: runs Python in a virtual machine"]
fn soak_the_example_runs_in_a_virtual_machine_with_the_files_of_its_image() {
    static_program();
    let kernel = kernel();
    let image = PythonImage::make();
    let example = Example::new();
    let definition = example.path("kv/kv.toml").display().to_string();
    let args = ["test", &definition, "--on", "vm", "--kernel", &kernel, "--image", &image.0, "--seed", "4"];
    // Python is slow in an emulated processor.
    let slow = ["--time-limit", "5s", "--rate", "20", "--timeout", "3s", "--nemesis", "none"];
    let ended = run(&[&args[..], &slow].concat(), &example.store());
    check_valid(&ended, &example.store(), &[]);
    assert!(ended.out.contains(&format!("--image {}", image.0)), "{}", ended.transcript());
}

/// Three containers in which a user runs the example with Docker Compose, removed on drop.
struct ComposeContainers {
    project: String,
    file: PathBuf,
}

impl ComposeContainers {
    fn start(image: &str, example: &Example) -> ComposeContainers {
        let project = format!("their-kv-{}", std::process::id());
        let file = example.path("compose.yaml");
        let third = std::process::id() % 250;
        let service = |node: u32| {
            let ip = format!("10.84.{third}.{}", 10 + node);
            let leader = if node == 1 { String::new() } else { format!("http://10.84.{third}.11:7000") };
            let command = ["python3", "/kv/kv.py", "--data", "/data", "--listen", &format!("{ip}:7000")];
            let command = [&command[..], &["--leader", &leader]].concat();
            format!(
                "  n{node}:\n    image: {image}\n    command: {command:?}\n    volumes: [\"./kv:/kv:ro\", \"/data\"]\n    \
                 networks: {{ between: {{ ipv4_address: {ip} }} }}\n"
            )
        };
        let services: String = (1..=3).map(service).collect();
        let network = format!("{{ between: {{ ipam: {{ config: [{{ subnet: 10.84.{third}.0/24 }}] }} }} }}");
        let text = format!("version: \"2.4\"\nservices:\n{services}networks: {network}\n");
        fs::write(&file, text).expect("it can be written");
        let containers = ComposeContainers { project, file };
        containers.compose(&["up", "--detach"]);
        containers
    }

    fn compose(&self, args: &[&str]) {
        let mut command = Command::new("docker-compose");
        let output =
            command.args(["--project-name", &self.project, "--file"]).arg(&self.file).args(args).output();
        let output = output.expect("there is docker-compose");
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Returns the containers in the order of their services.
    fn names(&self) -> Vec<String> {
        let name = |node| {
            let label = |key: &str, value: &str| format!("label=com.docker.compose.{key}={value}");
            let project = label("project", &self.project);
            let service = label("service", &format!("n{node}"));
            let filters = ["--filter", &project, "--filter", &service];
            docker(&[&["ps", "--all", "--format", "{{.Names}}"], &filters[..]].concat())
        };
        (1..=3).map(name).collect()
    }
}

impl Drop for ComposeContainers {
    fn drop(&mut self) {
        let mut command = Command::new("docker-compose");
        command.args(["--project-name", &self.project, "--file"]).arg(&self.file);
        let _gone = command.args(["down", "--volumes", "--timeout", "1"]).output();
    }
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_running_containers_of_docker_compose_are_tested_with_a_definition() {
    static_program();
    let image = PythonImage::make();
    let example = Example::new();
    let containers = ComposeContainers::start(&image.0, &example);
    let names = containers.names();
    let refused = test(&example, &["--on", "docker", "--containers", &names.join(","), "--nemesis", "clock"]);
    refused.assert_err(254, &["clocks"]);

    let file = containers.file.display().to_string();
    let on = ["--on", "docker", "--compose", &file];
    let ended = test(&example, &[&on[..], &["--nemesis", "partition,kill,pause"]].concat());
    check_valid(&ended, &example.store(), &["cut", "kill", "pause"]);
    // The command that repeats the run names the containers, in this order.
    assert!(ended.out.contains(&format!("--containers {}", names.join(","))), "{}", ended.transcript());
    for name in &names {
        assert_eq!(docker(&["inspect", "--format", "{{.State.Running}}", name]), "true", "{name}");
    }

    containers.compose(&["stop", "--timeout", "1", "n2"]);
    let refused = test(&example, &[&on[..], &["--nemesis", "none"]].concat());
    let project = &containers.project;
    let remedy = format!("not running: {}; `docker compose -p {project} -f {file} up -d` starts", names[1]);
    refused.assert_err(254, &[&remedy]);
    let other = example.path("kv/kv.toml").display().to_string();
    let refused = test(&example, &["--on", "docker", "--compose", &other, "--nemesis", "none"]);
    assert!(refused.err.contains("there are no containers of this file"), "{}", refused.transcript());
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_the_example_runs_on_ssh_hosts() {
    // The hosts have the files of this machine, except those in /tmp.
    let example = Example::within(Path::new("/var/tmp"));
    let hosts = SshHosts::up(&example.path(""));
    let args = hosts.args();
    let faults = ["--on", "ssh", "--nodes", "3", "--nemesis", "partition,kill,pause,clock"];
    let ended = test(&example, &[&faults[..], &args].concat());
    check_valid(&ended, &example.store(), &["cut", "kill", "pause", "skew"]);
}

/// The example as a service of systemd.
const UNIT_DEFINITION: &str = r#"
name = "kv"
nodes = 3

[settings]
unit = "kv.service"

[[process]]
name = "kv"
unit = "{{ settings.unit }}"
ports = { client = 7000 }

[client]
command = ["python3", "client.py", "http://{{ ip }}:{{ port.client }}"]

[guarantees]
register = "linearizable"
faults = ["partition", "kill", "pause", "clock"]
"#;

/// Writes the units, and the script that starts the service on each host.
fn write_units(example: &Example) -> PathBuf {
    let units = example.path("units");
    let kv = example.path("kv").display().to_string();
    fs::create_dir_all(units.join("basic.target.wants")).expect("it can be created");
    let write = |path: PathBuf, text: &str| fs::write(path, text).expect("it can be written");
    write(
        example.path("kv/serve.sh"),
        &format!(
            "node=$(hostname | tr -d m)\n[ $node = 1 ] || leader=http://10.56.0.1:7000\nmkdir -p /var/lib/kv\necho serving\n\
             exec python3 {kv}/kv.py --listen 10.56.0.$node:7000 --data /var/lib/kv --leader \"$leader\"\n"
        ),
    );
    let service = format!("[Service]\nExecStart=/bin/sh {kv}/serve.sh\n");
    write(units.join("kv.service"), &service);
    write(units.join("restarted.service"), &format!("{service}Restart=always\n"));
    write(units.join("running.service"), "[Service]\nExecStart=/bin/sleep 1000\n");
    write(units.join("triggered.service"), "[Service]\nExecStart=/bin/sleep 1000\n");
    write(units.join("triggered.socket"), "[Socket]\nListenStream=/run/triggered\n");
    for wanted in ["running.service", "triggered.socket"] {
        let link = units.join("basic.target.wants").join(wanted);
        symlink(Path::new("..").join(wanted), link).expect("it can be created");
    }
    write(example.path("kv/kv.toml"), UNIT_DEFINITION);
    units
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_services_of_systemd_are_tested_on_ssh_hosts() {
    let example = Example::within(Path::new("/var/tmp"));
    let hosts = SshHosts::with_units(&example.path(""), &write_units(&example));
    let args = hosts.args();
    let ssh = [&["--on", "ssh", "--nodes", "3"][..], &args].concat();
    let ended = test(&example, &[&ssh[..], &["--nemesis", "partition,kill,pause,clock"]].concat());
    check_valid(&ended, &example.store(), &["cut", "kill", "pause", "skew"]);
    let logs = (1..=3).map(|node| example.store().join(format!("latest/nodes/n{node}/node.log")));
    let logs: String = logs.map(|log| fs::read_to_string(log).expect("each node has a log")).collect();
    let starts = logs.lines().filter(|line| *line == "serving").count();
    assert!(starts > 3, "a killed service is started again: {starts} starts\n{logs}");

    for (more, code, why) in [
        (["--set", "unit=restarted.service"], 255, "Restart=always"),
        (["--set", "unit=running.service"], 255, "stop it first"),
        (["--set", "unit=other.service"], 255, "no unit other.service"),
        (["--set", "unit=triggered.service"], 255, "triggered.socket would start triggered.service again"),
        (["--nemesis", "crash"], 254, "systemd manages the data"),
    ] {
        test(&example, &[&ssh[..], &more].concat()).assert_err(code, &[why]);
    }
    test(&example, &["--on", "local"]).assert_err(254, &["--on ssh"]);
}
