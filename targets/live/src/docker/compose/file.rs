//! A Compose file as Compose resolves it, and its changes for a run: names of the run, fixed addresses, one service for each node.

use crate::docker::engine::Engine;
use crate::run_id::LABEL;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;

/// The contents of a Compose file, with its variables, includes and relative paths resolved.
#[derive(Debug, Clone)]
pub struct ComposeFile(Value);

/// A service of a Compose file.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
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

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> + Clone {
    value.as_object().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl ComposeFile {
    /// Lets Compose read a file. `command` is that of the engine, such as `docker`.
    ///
    /// # Errors
    /// If Compose is missing, or refuses the file.
    pub fn read(command: &str, file: &Path) -> Result<ComposeFile, String> {
        let engine = Engine::new(command);
        std::fs::metadata(file).map_err(|why| why.to_string())?;
        let config =
            engine.run(&["compose", "--file", &file.display().to_string(), "config", "--format", "json"]);
        let config = config.map_err(|why| match engine.run(&["compose", "version"]) {
            Ok(_) => why,
            Err(_) => format!("`{command} compose` does not work; install Docker with its plugin Compose, version 2 or later"),
        })?;
        serde_json::from_str(&config)
            .map(ComposeFile)
            .map_err(|why| format!("cannot read the output of Compose: {why}"))
    }

    /// Returns the services, by name.
    pub fn services(&self) -> Vec<ComposeService> {
        let all = fields(&self.0["services"]);
        let service = |(name, service): (&String, &Value)| {
            let waits = |(_, other): (_, &Value)| {
                other["depends_on"][name]["condition"] == "service_completed_successfully"
            };
            let list = |key: &str| service[key].as_array().into_iter().flatten();
            let ports = list("ports")
                .filter(|port| port["protocol"] != "udp")
                .map(|port| &port["target"])
                .chain(list("expose"));
            ComposeService {
                name: name.clone(),
                replicas: service["deploy"]["replicas"].as_u64().or(service["scale"].as_u64()).unwrap_or(1),
                is_job: all.clone().any(waits),
                ports: ports.filter_map(|port| text(port).trim_end_matches("/tcp").parse().ok()).collect(),
            }
        };
        all.clone().map(service).collect()
    }

    /// Refuses what would let a run change things that are not its own, and `nodes` that are no suitable services.
    pub(super) fn check<'n>(&self, nodes: impl Iterator<Item = &'n String>) -> Result<(), String> {
        for kind in ["volumes", "networks"] {
            if let Some((name, _)) = fields(&self.0[kind]).find(|(_, it)| it["external"] == true) {
                return Err(format!(
                    "{name} in `{kind}` is external, and a run uses only its own: remove `external`"
                ));
            }
        }
        for name in nodes {
            let service = &self.0["services"][name];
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
        let network = |(key, network): (&String, &Value)| {
            if network["enable_ipv6"] == true
                || network["driver"].as_str().is_some_and(|driver| driver != "bridge")
            {
                return Err(format!(
                    "the network {key} is no bridge with only IPv4: remove `driver` and `enable_ipv6`"
                ));
            }
            let range = &network["ipam"]["config"][0];
            let given = [("gateway", "--gateway"), ("ip_range", "--ip-range")].into_iter();
            let mut options: Vec<String> =
                given.filter_map(|(key, flag)| Some(format!("{flag}={}", range[key].as_str()?))).collect();
            options.extend(
                fields(&network["driver_opts"]).map(|(name, value)| format!("--opt={name}={}", text(value))),
            );
            options.extend((network["internal"] == true).then(|| "--internal".to_owned()));
            Ok(Network { key: key.clone(), subnet: range["subnet"].as_str().map(str::to_owned), options })
        };
        fields(&self.0["networks"]).map(network).collect()
    }

    /// Returns the file for the run with this name. `nodes` has the names of the containers of each service that are nodes, and
    /// `subnets` the range of addresses of each network.
    pub(super) fn for_run(
        &self,
        run: &str,
        nodes: &BTreeMap<String, Vec<String>>,
        subnets: &BTreeMap<String, String>,
    ) -> Result<Value, String> {
        let mut file = self.0.clone();
        let taken = fields(&self.0["services"]).flat_map(|(_, service)| fields(&service["networks"]));
        let mut taken: Vec<String> = taken.map(|(_, network)| text(&network["ipv4_address"])).collect();
        let mut services = Map::new();
        for (name, service) in fields(&self.0["services"]) {
            let mut service = as_own(name, service.clone(), run, nodes);
            let Some(containers) = nodes.get(name) else {
                services.insert(name.clone(), service);
                continue;
            };
            remove(&mut service, "scale");
            service.get_mut("deploy").into_iter().for_each(|deploy| remove(deploy, "replicas"));
            for (container, key) in containers.iter().zip(replicas(name, nodes)) {
                let mut replica = service.clone();
                replica["container_name"] = json!(container);
                for (network, endpoint) in replica["networks"].as_object_mut().into_iter().flatten() {
                    if endpoint["ipv4_address"].is_null() {
                        let free = subnets.get(network).and_then(|subnet| free_address(subnet, &taken));
                        taken.push(
                            free.ok_or_else(|| format!("the network {network} has no free IPv4 address"))?,
                        );
                        endpoint["ipv4_address"] = json!(taken.last());
                    }
                }
                services.insert(key, replica);
            }
        }
        file["name"] = json!(run);
        file["services"] = services.into();
        for (key, network) in file.get_mut("networks").and_then(Value::as_object_mut).into_iter().flatten() {
            *network = json!({"name": format!("{run}-{key}"), "external": true});
        }
        for (key, volume) in file.get_mut("volumes").and_then(Value::as_object_mut).into_iter().flatten() {
            volume["name"] = json!(format!("{run}-{key}"));
            volume["labels"][LABEL] = json!(run);
        }
        Ok(file)
    }
}

fn remove(object: &mut Value, key: &str) {
    object.as_object_mut().map(|fields| fields.remove(key));
}

/// Returns the names of the services that take the place of one: its own, and one for each further node.
fn replicas(name: &str, nodes: &BTreeMap<String, Vec<String>>) -> Vec<String> {
    let further = (2..=nodes.get(name).map_or(1, Vec::len)).map(|number| format!("{name}-replica-{number}"));
    [name.to_owned()].into_iter().chain(further).collect()
}

/// Labels a service and its image as part of the run. Others still reach it by its old names.
fn as_own(name: &str, mut service: Value, run: &str, nodes: &BTreeMap<String, Vec<String>>) -> Value {
    service["labels"][LABEL] = json!(run);
    // An image with a name of its own belongs to the user.
    if service["build"].is_object() && service["image"].is_null() {
        service["build"]["labels"][LABEL] = json!(run);
    }
    let names = [Some(name), service["container_name"].as_str()].into_iter().flatten().map(Value::from);
    let names: Vec<Value> = names.collect();
    for (_, endpoint) in service.get_mut("networks").and_then(Value::as_object_mut).into_iter().flatten() {
        endpoint["aliases"] =
            [endpoint["aliases"].as_array().map_or(&[][..], Vec::as_slice), &names].concat().into();
    }
    if let Some(awaited) = service.get_mut("depends_on") {
        let each = fields(awaited)
            .flat_map(|(name, how)| replicas(name, nodes).into_iter().map(|name| (name, how.clone())));
        *awaited = Value::Object(each.collect());
    }
    ["container_name", "profiles"].into_iter().for_each(|key| remove(&mut service, key));
    service
}

/// Returns the highest address of a subnet such as `10.78.4.0/24` that is not taken. The engine itself begins with the lowest.
fn free_address(subnet: &str, taken: &[String]) -> Option<String> {
    let (first, bits) = subnet.split_once('/')?;
    let (first, size) =
        (first.parse::<Ipv4Addr>().ok()?.to_bits(), u32::MAX.checked_shr(bits.parse().ok()?)?);
    // The last but one is a common gateway.
    let mut addresses =
        (2..size.saturating_sub(1)).rev().map(|host| Ipv4Addr::from_bits(first | host).to_string());
    addresses.find(|address| !taken.contains(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> ComposeFile {
        ComposeFile(json!({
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
        }))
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
    fn what_belongs_to_others_is_refused() {
        let check = |file: &ComposeFile, node: &str| file.check([node.to_owned()].iter());
        assert_eq!(check(&file(), "db"), Ok(()));
        assert!(check(&file(), "bd").unwrap_err().contains("its services: app, db, front, migrate"));
        let mut file = file();
        file.0["services"]["db"]["network_mode"] = json!("host");
        assert!(check(&file, "db").unwrap_err().contains("network_mode"));
        file.0["volumes"]["data"]["external"] = json!(true);
        assert!(check(&file, "app").unwrap_err().contains("data in `volumes` is external"));
    }
}
