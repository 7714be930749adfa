//! Reads a Compose file, and rewrites it for a run.
//!
//! Compose itself parses the file: the *model* is the JSON that `docker compose config` prints. A run starts
//! a rewritten copy of the model. In the copy, containers of nodes, networks and volumes are named after the
//! run, so that they do not collide with those of the user. Each replica that is a node becomes a service of
//! its own with a fixed IP address, which it keeps when it is restarted.

use super::json::{fields, fields_mut, items, remove, text};
use super::{isolation, sources};
use crate::platforms::docker::engine::Engine;
use crate::run_id::LABEL;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The contents of a Compose file, with its variables, includes and relative paths resolved.
#[derive(Debug, Clone)]
pub struct ComposeFile {
    /// The output of `docker compose config --format json`.
    pub(super) model: Value,
    /// The files from which Compose has merged it.
    pub(super) files: Vec<PathBuf>,
    /// The command of the engine.
    pub(super) command: String,
    /// Warnings for the user about how the files were read.
    pub(super) notes: Vec<String>,
}

/// A service of a Compose file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComposeService {
    /// Its name.
    pub name: String,
    /// The number of its containers.
    pub replicas: u64,
    /// Whether another service waits until it has ended, as for a migration.
    pub is_job: bool,
    /// The ports in the container that the file publishes or exposes.
    pub ports: Vec<u16>,
}

/// A network of the file, which the run creates itself.
pub(super) struct Network {
    /// Its name in the file.
    pub key: String,
    /// The range of its addresses, if the file sets one.
    pub subnet: Option<String>,
    /// Further arguments of `network create`.
    pub options: Vec<String>,
}

/// The last result of [`ComposeFile::read_recent`].
struct RecentFile {
    /// The engine's command, with the paths and the contents of the files.
    key: String,
    read_at: Instant,
    file: ComposeFile,
}

/// How long [`ComposeFile::read_recent`] returns the same result.
const RECENT: Duration = Duration::from_secs(3);

/// The keys of a network that a run applies, or replaces by its own.
const NETWORK_KEYS: [&str; 7] =
    ["name", "driver", "driver_opts", "internal", "ipam", "enable_ipv6", "attachable"];

impl ComposeFile {
    /// Lets Compose read files, of which later ones override earlier ones, and those that `docker compose up`
    /// would apply to them. `command` is that of the engine, such as `docker`.
    ///
    /// # Errors
    /// If Compose is missing, or refuses a file.
    pub fn read(command: &str, files: &[PathBuf]) -> Result<ComposeFile, String> {
        let engine = Engine::new(command);
        for file in files {
            let name = if files.len() > 1 { format!("{}: ", file.display()) } else { String::new() };
            std::fs::metadata(file).map_err(|why| format!("{name}{why}"))?;
        }
        let (files, note) = sources::complete(&engine, files);

        let (config, warnings) = config(&engine, &files, &[], &["--format", "json"]).map_err(|why| {
            match engine.run(&["compose", "version"]) {
                Ok(_) => why,
                Err(_) => format!("`{command} compose` does not work; install Docker with its plugin Compose, version 2 or later"),
            }
        })?;
        let model = serde_json::from_str(&config)
            .map_err(|why| format!("cannot read the output of Compose: {why}"))?;
        Ok(ComposeFile {
            model,
            files,
            command: command.to_owned(),
            notes: note.into_iter().chain(warnings.lines().filter_map(warning)).collect(),
        })
    }

    /// Like [`ComposeFile::read`], but reuses the last result for a few seconds if the files are
    /// unchanged. A test reads its Compose file many times, and each start of Compose takes a tenth of a
    /// second.
    ///
    /// # Errors
    /// Those of [`ComposeFile::read`].
    pub fn read_recent(command: &str, files: &[PathBuf]) -> Result<ComposeFile, String> {
        static LAST: Mutex<Option<RecentFile>> = Mutex::new(None);
        let contents: Vec<_> = files
            .iter()
            .map(|file| (std::path::absolute(file).ok(), std::fs::read_to_string(file).ok()))
            .collect();
        let key = format!("{command} {contents:?}");

        let mut last = LAST.lock();
        if let Some(recent) = &*last
            && recent.key == key
            && recent.read_at.elapsed() < RECENT
        {
            return Ok(recent.file.clone());
        }

        let file = ComposeFile::read(command, files)?;
        *last = Some(RecentFile { key, read_at: Instant::now(), file: file.clone() });
        Ok(file)
    }

    /// Isolates the services from what belongs to the user. Warns about what they can still change, and about
    /// every difference from `docker compose up`. A process prints each warning only once.
    ///
    /// # Errors
    /// If a run would change things that are not its own.
    pub fn isolated(mut self, command: &str) -> Result<ComposeFile, String> {
        static ANNOUNCED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
        let isolated = isolation::isolate(&mut self.model)?;
        let notes = [isolated, self.notes.clone(), self.unapplied_keys()].concat();

        let mut announced = ANNOUNCED.lock();
        for note in notes.into_iter().chain(self.inactive_profiles(&Engine::new(command))) {
            if announced.insert(note.clone()) {
                tracing::warn!("{note}");
            }
        }
        Ok(self)
    }

    /// Describes the keys that have another effect than with `docker compose up`.
    fn unapplied_keys(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for (name, service) in fields(&self.model["services"]) {
            if ["post_start", "pre_stop"].iter().any(|hook| !service[hook].is_null()) {
                notes.push(format!(
                    "faults stop and start {name} without its hooks `pre_stop` and `post_start`"
                ));
            }
            let has_limit = text(&service["restart"]).starts_with("on-failure:")
                || fields(&service["deploy"]["restart_policy"]).any(|(key, _)| key != "condition");
            if has_limit {
                notes.push(format!(
                    "if {name} gets faults, its restart policy has no delay and no limit of attempts"
                ));
            }
        }

        for (name, network) in fields(&self.model["networks"]) {
            let ipam = &network["ipam"];
            let mut keys: Vec<&str> = fields(network)
                .map(|(key, _)| key.as_str())
                .filter(|key| !NETWORK_KEYS.contains(key))
                .collect();
            if ipam["driver"].as_str().is_some_and(|driver| driver != "default") {
                keys.push("ipam.driver");
            }
            if ipam["config"][0].get("aux_addresses").is_some() {
                keys.push("aux_addresses");
            }
            if ipam["config"].get(1).is_some() {
                keys.push("further subnets");
            }
            if !keys.is_empty() {
                notes.push(format!("the network {name} is created without {}", keys.join(", ")));
            }
        }
        notes
    }

    /// Names the profiles whose services do not run.
    pub(super) fn inactive_profiles(&self, engine: &Engine) -> Option<String> {
        // Each start of Compose costs a tenth of a second.
        if !self.files.iter().any(|file| may_have_profiles(file)) {
            return None;
        }

        let (all, _) = config(engine, &self.files, &[], &["--profiles"]).ok()?;
        let active = fields(&self.model["services"]).flat_map(|(_, service)| items(&service["profiles"]));
        let active: Vec<String> = active.map(text).collect();

        let inactive: Vec<&str> =
            all.lines().filter(|name| !active.iter().any(|profile| profile == name)).collect();
        let names = inactive.join(",");
        if inactive.is_empty() {
            return None;
        }
        Some(format!("the services of inactive profiles do not run; COMPOSE_PROFILES={names} starts them"))
    }

    /// Returns a variable of the environment, or of `.env`.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok().or_else(|| {
            let (all, _) = config(&Engine::new(&self.command), &self.files, &[], &["--environment"]).ok()?;
            all.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
        })
    }

    /// Returns the services, by name.
    pub fn services(&self) -> Vec<ComposeService> {
        fields(&self.model["services"]).map(|(name, service)| self.describe_service(name, service)).collect()
    }

    fn describe_service(&self, name: &str, service: &Value) -> ComposeService {
        let is_job = fields(&self.model["services"])
            .any(|(_, other)| other["depends_on"][name]["condition"] == "service_completed_successfully");
        let published =
            items(&service["ports"]).filter(|port| port["protocol"] != "udp").map(|port| &port["target"]);
        let ports = published.chain(items(&service["expose"]));

        ComposeService {
            name: name.to_owned(),
            replicas: service["deploy"]["replicas"].as_u64().or(service["scale"].as_u64()).unwrap_or(1),
            is_job,
            ports: ports.filter_map(|port| text(port).trim_end_matches("/tcp").parse().ok()).collect(),
        }
    }

    /// Checks that each of `nodes` names a service, and that the service has no `network_mode`.
    pub(super) fn check<'n>(&self, nodes: impl Iterator<Item = &'n String>) -> Result<(), String> {
        for name in nodes {
            let service = &self.model["services"][name];
            if service.is_null() {
                let known: Vec<String> = self.services().into_iter().map(|service| service.name).collect();
                return Err(format!(
                    "it has no service {name:?}, which [roles] names; its services: {}",
                    known.join(", ")
                ));
            }
            if !service["network_mode"].is_null() {
                return Err(format!(
                    "{name} has a `network_mode`, so its links cannot be cut: remove that, or leave it out of [roles]"
                ));
            }
        }
        Ok(())
    }

    /// Returns the networks to create.
    pub(super) fn networks(&self) -> Result<Vec<Network>, String> {
        fields(&self.model["networks"]).map(|(key, network)| Network::parse(key, network)).collect()
    }

    /// Returns the rewritten file for the run with this name. `nodes` maps each service that gets faults to
    /// the names of its containers. `subnets` maps each network to its address range.
    pub(super) fn for_run(
        &self,
        run: &str,
        nodes: &BTreeMap<String, Vec<String>>,
        subnets: &BTreeMap<String, String>,
    ) -> Result<Value, String> {
        let mut file = self.model.clone();
        let taken = fields(&self.model["services"]).flat_map(|(_, service)| fields(&service["networks"]));
        let mut taken: Vec<String> = taken.map(|(_, network)| text(&network["ipv4_address"])).collect();
        let mut services = Map::new();
        for (name, service) in fields(&self.model["services"]) {
            let mut service = as_part_of_run(name, service.clone(), run, nodes);
            let Some(containers) = nodes.get(name) else {
                services.insert(name.clone(), service);
                continue;
            };
            remove(&mut service, "scale");
            if let Some(deploy) = service.get_mut("deploy") {
                remove(deploy, "replicas");
            }

            // Each replica becomes a service with a fixed address on each of its networks.
            for (container, key) in containers.iter().zip(replicas(name, nodes)) {
                let mut replica = service.clone();
                replica["container_name"] = json!(container);
                for (network, endpoint) in replica["networks"].as_object_mut().into_iter().flatten() {
                    if endpoint["ipv4_address"].is_null() {
                        let free = subnets.get(network).and_then(|subnet| free_address(subnet, &taken));
                        let address =
                            free.ok_or_else(|| format!("the network {network} has no free IPv4 address"))?;
                        endpoint["ipv4_address"] = json!(address);
                        taken.push(address);
                    }
                }
                services.insert(key, replica);
            }
        }

        rename_rebuilt_images(&mut services, run);
        file["name"] = json!(run);
        file["services"] = services.into();
        // The run creates the networks itself, so they are external to Compose.
        for (key, network) in fields_mut(&mut file, "networks") {
            *network = json!({"name": format!("{run}-{key}"), "external": true});
        }
        for (key, volume) in fields_mut(&mut file, "volumes") {
            volume["name"] = json!(format!("{run}-{key}"));
            volume["labels"][LABEL] = json!(run);
        }
        Ok(file)
    }
}

impl Network {
    /// Reads the network with this name in the file. The error says why a run cannot create it.
    fn parse(key: &str, network: &Value) -> Result<Network, String> {
        let is_bridge = network["driver"].as_str().is_none_or(|driver| driver == "bridge");
        if network["enable_ipv6"] == true || !is_bridge {
            return Err(format!(
                "the network {key} is no bridge with only IPv4: remove `driver` and `enable_ipv6`"
            ));
        }

        let range = &network["ipam"]["config"][0];
        let mut options = Vec::new();
        for (setting, flag) in [("gateway", "--gateway"), ("ip_range", "--ip-range")] {
            if let Some(value) = range[setting].as_str() {
                options.push(format!("{flag}={value}"));
            }
        }
        for (name, value) in fields(&network["driver_opts"]) {
            options.push(format!("--opt={name}={}", text(value)));
        }
        if network["internal"] == true {
            options.push("--internal".to_owned());
        }
        Ok(Network { key: key.to_owned(), subnet: range["subnet"].as_str().map(str::to_owned), options })
    }
}

/// Returns whether a file, or one that it refers to, may have services with profiles.
fn may_have_profiles(file: &Path) -> bool {
    let Ok(contents) = std::fs::read_to_string(file) else { return true };
    ["profiles", "include", "extends"].iter().any(|key| contents.contains(key))
}

/// Runs `compose config`, and returns its output and its warnings. `compose_options` go before the word
/// `config`, and `options` after it.
pub(super) fn config(
    engine: &Engine,
    files: &[PathBuf],
    compose_options: &[&str],
    options: &[&str],
) -> Result<(String, String), String> {
    let files: Vec<String> = files.iter().map(|file| format!("--file={}", file.display())).collect();
    let files: Vec<&str> = files.iter().map(String::as_str).collect();
    engine.run_with_warnings(&[&["compose"], &files[..], compose_options, &["config"], options].concat())
}

/// Returns the message in a line such as `time="…" level=warning msg="The \"TAG\" variable is not set."`.
fn warning(line: &str) -> Option<String> {
    let message =
        line.split_once(" msg=").and_then(|(_, quoted)| serde_json::from_str::<String>(quoted).ok());
    // Most files have a `version`, which means nothing.
    let is_relevant = !line.trim().is_empty() && !line.contains("is obsolete");
    if !is_relevant {
        return None;
    }
    Some(format!("Compose: {}", message.as_deref().unwrap_or(line)))
}

/// Renames the images that Compose builds even if they exist, so that a build never overwrites an image of
/// the user. The new names begin with the name of the run.
fn rename_rebuilt_images(services: &mut Map<String, Value>, run: &str) {
    let rebuilt =
        services.values().filter(|service| service["build"].is_object() && isolation::renews_image(service));
    let images = rebuilt.filter_map(|service| service["image"].as_str());
    let images: BTreeSet<String> = images.map(str::to_owned).collect();

    for (number, image) in images.iter().enumerate() {
        for service in services.values_mut().filter(|service| service["image"] == **image) {
            let is_built = service["build"].is_object();
            service["image"] = json!(format!("{run}-image-{number}"));
            service["pull_policy"] = json!(if is_built { "build" } else { "never" });
            if is_built {
                service["build"]["labels"][LABEL] = json!(run);
            }
        }
    }
}

/// Returns the names of the services that replace the service `name`: `name`, `name-replica-2` and so on, one
/// for each of its nodes.
fn replicas(name: &str, nodes: &BTreeMap<String, Vec<String>>) -> Vec<String> {
    let further = (2..=nodes.get(name).map_or(1, Vec::len)).map(|number| format!("{name}-replica-{number}"));
    [name.to_owned()].into_iter().chain(further).collect()
}

/// Labels a service and its image as part of the run. Its service name and container name become network
/// aliases, so that other services still reach it.
fn as_part_of_run(name: &str, mut service: Value, run: &str, nodes: &BTreeMap<String, Vec<String>>) -> Value {
    service["labels"][LABEL] = json!(run);
    // An image with a name of its own belongs to the user.
    if service["build"].is_object() && service["image"].is_null() {
        service["build"]["labels"][LABEL] = json!(run);
    }

    let mut old_names = vec![Value::from(name)];
    if let Some(container_name) = service["container_name"].as_str() {
        old_names.push(container_name.into());
    }
    for (_, endpoint) in fields_mut(&mut service, "networks") {
        let mut aliases = endpoint["aliases"].as_array().cloned().unwrap_or_default();
        aliases.extend_from_slice(&old_names);
        endpoint["aliases"] = aliases.into();
    }

    // A dependency on a service becomes a dependency on each of its replicas.
    if let Some(awaited) = service.get_mut("depends_on") {
        let each = fields(awaited)
            .flat_map(|(name, how)| replicas(name, nodes).into_iter().map(|name| (name, how.clone())));
        *awaited = Value::Object(each.collect());
    }
    for key in ["container_name", "profiles"] {
        remove(&mut service, key);
    }
    service
}

/// Returns the highest address of a subnet such as `10.78.4.0/24` that is not taken. The engine itself begins
/// with the lowest.
fn free_address(subnet: &str, taken: &[String]) -> Option<String> {
    let (first, bits) = subnet.split_once('/')?;
    let first = first.parse::<Ipv4Addr>().ok()?.to_bits();
    let host_mask = u32::MAX.checked_shr(bits.parse().ok()?)?;
    // Skips the network and broadcast addresses, and their two neighbours, which are common gateways.
    let mut addresses =
        (2..host_mask.saturating_sub(1)).rev().map(|host| Ipv4Addr::from_bits(first | host).to_string());
    addresses.find(|address| !taken.contains(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> ComposeFile {
        let model = json!({
            "name": "shop",
            "services": {
                "app": {"build": {"context": "/shop"}, "deploy": {"replicas": 2}, "expose": ["80"], "networks": {"default": null},
                        "depends_on": {"migrate": {"condition": "service_completed_successfully"}}},
                "db": {"image": "db", "container_name": "pg", "networks": {"default": {"ipv4_address": "10.1.0.253"}}},
                "front": {"image": "f", "ports": [{"target": 8000}], "depends_on": {"app": {}}, "networks": {"default": null}},
                "migrate": {"image": "m", "networks": {"default": null}},
            },
            "networks": {"default": {"name": "shop_default"}},
            "volumes": {"data": {"name": "precious"}},
        });
        ComposeFile { command: "docker".into(), model, files: Vec::new(), notes: Vec::new() }
    }

    #[test]
    fn a_build_overwrites_no_image_of_the_user() {
        let mut file = file();
        file.model["services"]["app"]["image"] = json!("m");
        let images = |file: &ComposeFile| {
            let run = file.for_run("r", &BTreeMap::new(), &BTreeMap::new()).unwrap();
            ["app", "migrate", "db"].map(|name| text(&run["services"][name]["image"]))
        };
        assert_eq!(images(&file), ["m", "m", "db"], "it is built only if it is missing");

        file.model["services"]["app"]["pull_policy"] = json!("build");
        assert_eq!(images(&file), ["r-image-0", "r-image-0", "db"]);
    }

    #[test]
    fn keys_with_another_effect_are_named() {
        let mut file = file();
        assert_eq!(file.unapplied_keys(), [""; 0]);

        file.model["services"]["app"]["pre_stop"] = json!([]);
        file.model["services"]["db"]["restart"] = json!("on-failure:3");
        file.model["networks"]["default"]["enable_ipv4"] = json!(false);
        let notes = file.unapplied_keys().join("\n");
        assert!(
            ["`pre_stop`", "limit of attempts", "enable_ipv4"].iter().all(|it| notes.contains(it)),
            "{notes}"
        );
    }

    #[test]
    fn everything_gets_a_name_of_the_run_and_each_node_an_address() {
        let services = file().services().into_iter().map(|it| (it.replicas, it.is_job, it.ports));
        assert_eq!(
            Vec::from_iter(services),
            [(2, false, vec![80]), (1, false, vec![]), (1, false, vec![8000]), (1, true, vec![])]
        );
        let nodes = [("app", &["r-n1", "r-n2"][..]), ("db", &["r-n3"])];
        let nodes = nodes
            .map(|(name, all)| (name.to_owned(), all.iter().map(|it| (*it).to_owned()).collect()))
            .into();
        let run =
            file().for_run("r", &nodes, &[("default".to_owned(), "10.1.0.0/24".to_owned())].into()).unwrap();
        for (place, expected) in [
            ("/volumes/data", json!({"name": "r-data", "labels": {"tribunal": "r"}})),
            ("/networks/default", json!({"name": "r-default", "external": true})),
            ("/services/app/deploy", json!({})),
            ("/services/app/build/labels/tribunal", json!("r")),
            ("/services/app-replica-2/container_name", json!("r-n2")),
            (
                "/services/app-replica-2/networks/default",
                json!({"aliases": ["app"], "ipv4_address": "10.1.0.251"}),
            ),
            ("/services/db/networks/default", json!({"aliases": ["db", "pg"], "ipv4_address": "10.1.0.253"})),
            ("/services/front/depends_on", json!({"app": {}, "app-replica-2": {}})),
            ("/services/migrate/labels/tribunal", json!("r")),
        ] {
            assert_eq!(run.pointer(place), Some(&expected), "{place}");
        }
    }

    #[test]
    fn a_node_must_be_a_service_with_a_network_of_its_own() {
        let check = |file: &ComposeFile, node: &str| file.check([node.to_owned()].iter());
        assert_eq!(check(&file(), "db"), Ok(()));
        assert!(check(&file(), "bd").unwrap_err().contains("its services: app, db, front, migrate"));
        let mut file = file();
        file.model["services"]["db"]["network_mode"] = json!("host");
        assert!(check(&file, "db").unwrap_err().contains("network_mode"));
    }
}
