//! The services of a Compose file as machines of the simulator.
//!
//! No container runs here. Each container that Compose would create is described as a [`Container`] for the
//! simulator: its unpacked image, command (`process.rs`), mounts (`mounts.rs`), hosts file and dependencies.
//! `keys.rs` checks that the simulator supports the keys of the file.
//!
//! The containers of the services that have a role in the test are the nodes. All others are *bystanders*.
//! *Notes* tell the user where the simulation differs from `docker compose up`.

mod keys;
mod mounts;
mod process;

use super::file::ComposeFile;
use super::json::{fields, items, remove, text};
use super::purposes::Purpose;
use crate::platforms::docker::unpacked::{ENGINE_TIMEOUT, Image};
use crate::platforms::docker::{Engine, pull_if_missing};
use cluster::Roles;
use linux::virtual_time::containers::{Condition, Container, Containers, Mount, REPLICA, TEST_TEMPLATES};
use linux::virtual_time::{PROJECT, RUN, address_of};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::path::Path;

/// The directory of the container that `docker compose run` makes for a suite.
pub const SUITE_DIRECTORY: &str = "nodes/service-suite";

/// How many containers a project may have.
const MAX_CONTAINERS: usize = 199;

/// A Compose file of which the simulator supports each key.
#[derive(Debug)]
pub struct SimulatedProject {
    file: ComposeFile,
    /// The file with its texts as programs get them.
    model: Value,
    /// The nodes, and then the bystanders. The fields that depend on images are only filled in by `load`.
    containers: Vec<Container>,
    notes: BTreeSet<String>,
}

impl SimulatedProject {
    /// Returns its Compose files.
    pub fn files(&self) -> &[std::path::PathBuf] {
        &self.file.files
    }

    /// Gives each container a machine. Those of the roles are the nodes.
    ///
    /// # Errors
    /// With each key that prevents it.
    pub fn new(file: ComposeFile, roles: &Roles) -> Result<SimulatedProject, String> {
        // Compose prints a file that it could read again, so it doubles each dollar sign.
        let model = serde_json::from_str(&file.model.to_string().replace("$$", "$"))
            .map_err(|error| error.to_string())?;
        let notes = keys::check(&model)?.into_iter().chain(file.notes.clone()).collect();
        let names: Vec<_> = roles.iter().map(|(role, _)| role.to_owned()).collect();
        file.check(names.iter())?;

        let services = file.services();
        let nodes = roles
            .iter()
            .flat_map(|(role, nodes)| nodes.iter().map(move |node| (role, format!("n{}", node.0))));
        let bystanders =
            services.iter().filter(|service| !names.contains(&service.name)).flat_map(|service| {
                (1..=service.replicas)
                    .map(|number| (&*service.name, format!("service-{}-{number}", service.name)))
            });

        let mut containers = Vec::new();
        for ((name, directory), host) in nodes.chain(bystanders).zip(1..).take(MAX_CONTAINERS + 1) {
            let networks = fields(&file.model["services"][name]["networks"]);
            let service = services.iter().find(|service| service.name == name);
            containers.push(Container {
                host,
                name: name.to_owned(),
                directory: format!("nodes/{directory}").into(),
                is_bystander: names.iter().all(|role| role != name),
                addresses: networks
                    .filter_map(|(_, network)| network["ipv4_address"].as_str()?.parse().ok())
                    .collect(),
                ports: service.iter().flat_map(|service| service.ports.clone()).collect(),
                ..Container::default()
            });
        }
        if containers.len() > MAX_CONTAINERS {
            return Err(format!("it has more than {MAX_CONTAINERS} containers; lower `replicas`"));
        }
        Ok(SimulatedProject { file, model, containers, notes })
    }

    /// Lets a suite run in the first container of a service, or in a new one.
    #[must_use]
    pub fn with_suite(mut self, service: &str, has_own_container: bool) -> SimulatedProject {
        if has_own_container {
            self.containers.push(Container {
                host: self.containers.len() as u16 + 1,
                name: service.to_owned(),
                directory: SUITE_DIRECTORY.into(),
                is_bystander: true,
                is_idle: true,
                runs_suite: true,
                ..Container::default()
            });
        } else if let Some(first) = self.containers.iter_mut().find(|container| container.name == service) {
            first.runs_suite = true;
        }
        self
    }

    /// Returns what the service of a loaded container is for.
    pub fn purpose(&self, container: &Container) -> Purpose {
        self.file
            .purpose(&container.name, container.has(TEST_TEMPLATES) && container.ports_of_image.is_empty())
    }

    /// Returns the services that the user builds, or into which they mount directories that are not just for
    /// a database to read.
    pub fn own_services(&self) -> Vec<String> {
        let all = fields(&self.model["services"]);
        let built_images: Vec<String> = all
            .clone()
            .filter(|(_, service)| service["build"].is_object())
            .map(|(name, _)| self.name_of_image(name))
            .collect();
        let custom = all.filter(|(name, service)| {
            built_images.contains(&self.name_of_image(name)) || items(&service["volumes"]).any(may_have_code)
        });
        custom.map(|(name, _)| name.clone()).collect()
    }

    /// Unpacks the images that the cache lacks. Returns the containers, and what differs from
    /// `docker compose up`.
    ///
    /// # Errors
    /// If an image is missing or damaged, or a service has no command.
    pub fn load(&self, engine_command: &str) -> Result<(Containers, BTreeSet<String>), String> {
        let engine = Engine::new(engine_command);
        let mut notes = self.notes.clone();
        if let Some(note) = self.file.inactive_profiles(&engine) {
            notes.insert(note);
        }
        let mut all = Containers::default();
        let mut images = BTreeMap::new();

        for mut container in self.containers.clone() {
            let service = self.service(&container);
            let name = self.name_of_image(&container.name);
            if !images.contains_key(&name) {
                let image = self.image(&engine, &name, service, &mut notes);
                images.insert(
                    name.clone(),
                    image.map_err(|why| format!("the image {name} of {}: {why}", container.name))?,
                );
            }

            container.sources.push(images[&name].files.clone());
            process::describe(&mut container, service, &images[&name].config)
                .and_then(|()| self.add_mounts(&mut container, &images[&name].config, &mut notes))
                .map_err(|why| format!("{}: {why}", container.name))?;
            self.connect(&mut container);
            let purpose = if container.is_idle { Purpose::Client } else { self.purpose(&container) };
            container.is_client = container.is_bystander && purpose == Purpose::Client;
            container.is_job = container.is_bystander && purpose == Purpose::Job;

            for port in items(&service["ports"]) {
                if port["protocol"] == "udp" || container.is_idle {
                    continue;
                }
                if let (Some(published), Some(target)) =
                    (first_port(&port["published"]), first_port(&port["target"]))
                {
                    all.published.entry(published).or_insert((container.host, target));
                }
            }
            all.machines.insert(container.host, container);
        }
        Ok((all, notes))
    }

    /// Returns `nodes` machines that run the image `name`, for the processes of a definition in the directory
    /// `home`.
    ///
    /// # Errors
    /// If the image is missing or damaged.
    pub fn of_definition(
        engine_command: &str,
        name: &str,
        home: Option<&Path>,
        nodes: u16,
    ) -> Result<Containers, String> {
        let engine = Engine::new(engine_command);
        let image = match Image::of_archives(name)? {
            Some(image) => image,
            None => Image::of_engine(&engine, name, || {
                pull_if_missing(&engine, name).map_err(|error| error.to_string())
            })?,
        };

        let environment = process::environment(&image.config);
        let mut sources = vec![image.files];
        let mut mounts = vec![(RUN, Mount::Volume(".".into(), false))];
        if let Some(home) = home {
            mounts.push((PROJECT, Mount::Bind(sources.len())));
            sources.push(home.to_owned());
        }
        let common = Container {
            environment,
            sources,
            mounts: mounts.into_iter().map(|(path, mount)| (path.into(), (mount, false))).collect(),
            working_directory: linux::virtual_time::HOME.into(),
            ..Container::default()
        };

        let mut all = Containers::default();
        for host in 1..=nodes {
            let machine = Container {
                host,
                name: format!("n{host}"),
                directory: format!("nodes/n{host}").into(),
                ..common.clone()
            };
            all.machines.insert(host, machine);
        }
        Ok(all)
    }

    fn service(&self, container: &Container) -> &Value {
        &self.model["services"][&container.name]
    }

    fn name_of_image(&self, service: &str) -> String {
        match self.model["services"][service].get("image") {
            Some(image) => text(image),
            None => format!("{}-{service}", text(&self.model["name"])),
        }
    }

    fn image(
        &self,
        engine: &Engine,
        name: &str,
        service: &Value,
        notes: &mut BTreeSet<String>,
    ) -> Result<Image, String> {
        if let Some(image) = Image::of_archives(name)? {
            return Ok(image);
        }

        let mut services = fields(&self.file.model["services"]);
        let builder = services
            .find(|(other, service)| service["build"].is_object() && self.name_of_image(other) == name);
        if builder.is_some() {
            notes.insert(
                "images are built only if they are missing; after a change, run `docker compose build`"
                    .to_owned(),
            );
        }
        Image::of_engine(engine, name, || match builder {
            Some((_, builder)) => self.build_image(engine, name, builder["build"].clone()),
            None if service["pull_policy"] == "never" => {
                Err("the engine lacks it, and `pull_policy` is never".to_owned())
            }
            None => pull_if_missing(engine, name).map_err(|error| error.to_string()),
        })
    }

    /// Lets Compose build the image with this name, by the key `build` of a service.
    fn build_image(&self, engine: &Engine, name: &str, mut build: Value) -> Result<(), String> {
        // These would replace other images and caches of the user.
        for key in ["tags", "cache_to"] {
            remove(&mut build, key);
        }

        let secrets = self.file.model.get("secrets").cloned().unwrap_or(json!({}));
        let file = json!({
            "name": self.model["name"],
            "secrets": secrets,
            "services": {"image": {"image": name, "build": build}},
        });
        engine.run_tethered(
            &["compose", "--file", "-", "build"],
            Cursor::new(file.to_string()),
            ENGINE_TIMEOUT,
        )?;
        Ok(())
    }

    /// Gives a container its hosts file, with the containers that share a network with it, and its
    /// dependencies.
    fn connect(&self, container: &mut Container) {
        let service = self.service(container);
        let mut lines =
            vec!["127.0.0.1 localhost".to_owned(), "::1 localhost ip6-localhost ip6-loopback".to_owned()];
        for entry in items(&service["extra_hosts"]).filter_map(Value::as_str) {
            if let Some((name, address)) = entry.split_once(['=', ':'])
                && address != "host-gateway"
            {
                lines.push(format!("{address} {name}"));
            }
        }

        if container.is_idle {
            lines.push(format!("{} n{}", address_of(container.host), container.host));
        }

        for other in self.containers.iter().filter(|other| !other.is_idle) {
            if let Some(line) = self.hosts_line(service, other) {
                lines.push(line);
            }

            let Some(dependency) = service["depends_on"].get(&other.name) else { continue };
            let condition = match dependency["condition"].as_str() {
                Some("service_healthy") => Condition::Healthy,
                Some("service_completed_successfully") => Condition::Completed,
                _ => Condition::Started,
            };
            let is_required = dependency["required"] != false;
            container.dependencies.push((
                other.name.clone(),
                other.directory.clone(),
                condition,
                is_required,
            ));
        }
        container.hosts = lines.join("\n") + "\n";
    }

    /// Returns the line for the container `other` in the hosts file of a service; `None` if they share no
    /// network.
    fn hosts_line(&self, service: &Value, other: &Container) -> Option<String> {
        let name = &other.name;
        let of_other = self.service(other);
        let shared_networks: Vec<_> =
            fields(&of_other["networks"]).filter(|(key, _)| service["networks"].get(key).is_some()).collect();
        if shared_networks.is_empty() {
            return None;
        }

        let aliases = shared_networks.iter().flat_map(|(_, network)| items(&network["aliases"]));
        let written = [&of_other["container_name"]].into_iter().chain(aliases).filter_map(Value::as_str);
        let linked =
            items(&service["links"]).filter_map(|link| link.as_str()?.strip_prefix(name)?.strip_prefix(':'));
        let mut names: Vec<_> =
            [name.as_str()].into_iter().chain(written).chain(linked).map(str::to_owned).collect();

        let replicas: Vec<&Container> =
            self.containers.iter().filter(|replica| replica.name == *name).collect();
        let number = replicas.iter().filter(|replica| replica.host <= other.host).count();
        let project = text(&self.model["name"]);
        names.push(format!("{project}-{name}-{number}"));

        let mut qualified = Vec::new();
        for (key, _) in &shared_networks {
            let network = text(&self.model["networks"][key]["name"]);
            qualified.extend(names.iter().map(|name| format!("{name}.{network}")));
        }

        // The first name is the full name of a machine, which servers announce to their peers.
        let usual = if other.is_bystander { name.clone() } else { format!("n{}", other.host) };
        let host_name = of_other["hostname"].as_str().unwrap_or(&usual);
        let fixed =
            shared_networks.iter().find_map(|(_, network)| network["ipv4_address"].as_str()?.parse().ok());
        let address = fixed.unwrap_or(address_of(other.host));
        let has_twin = self.containers.iter().any(|twin| {
            let shares_name = twin.name == *name || share_an_alias(of_other, self.service(twin));
            twin.host != other.host && !twin.is_idle && shares_name
        });
        let mark = if has_twin { REPLICA } else { "" };
        Some(format!(
            "{address} {host_name} {} {} n{}{mark}",
            names.join(" "),
            qualified.join(" "),
            other.host
        ))
    }
}

/// Returns whether two services have the same alias in one network, so that a lookup of it finds both.
fn share_an_alias(first: &Value, second: &Value) -> bool {
    fields(&first["networks"]).any(|(key, network)| {
        let of_second: Vec<&Value> = items(&second["networks"][key]["aliases"]).collect();
        items(&network["aliases"]).any(|alias| of_second.contains(&alias))
    })
}

/// Returns whether a volume binds a directory that is not just configuration or data for a stock image.
fn may_have_code(volume: &Value) -> bool {
    const FOR_STOCK_IMAGES: [&str; 5] = ["/docker-entrypoint", "/etc", "/usr/local/etc", "/var/lib", "/data"];
    let target = text(&volume["target"]);
    volume["type"] == "bind" && !FOR_STOCK_IMAGES.iter().any(|prefix| target.starts_with(prefix))
}

/// Returns a port, or the first of a range such as `8000-8002`.
fn first_port(ports: &Value) -> Option<u16> {
    text(ports).split('-').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn services_share_an_alias_only_within_one_network() {
        let blue = json!({"networks": {"front": {"aliases": ["blue", "web"]}}});
        assert!(share_an_alias(&blue, &json!({"networks": {"front": {"aliases": ["web"]}}})));
        assert!(!share_an_alias(&blue, &json!({"networks": {"back": {"aliases": ["web"]}, "front": null}})));
    }
}
