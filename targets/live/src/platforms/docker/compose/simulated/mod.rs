//! The services of a Compose file as machines of the simulator.

mod keys;
mod mounts;
mod process;

use super::file::ComposeFile;
use super::json::{fields, items, remove, text};
use super::purposes::Purpose;
use crate::platforms::docker::unpacked::{ENGINE_TIMEOUT, Image};
use crate::platforms::docker::{Engine, pull_if_missing};
use cluster::Roles;
use linux::virtual_time::containers::{Condition, Container, Containers, Mount};
use linux::virtual_time::containers::{REPLICA, TEST_TEMPLATES};
use linux::virtual_time::internal::{PROJECT, RUN, address_of};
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
    /// The nodes, and then the others. They lack what depends on images.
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
        let model =
            serde_json::from_str(&file.model.to_string().replace("$$", "$")).map_err(|it| it.to_string())?;
        let notes = keys::check(&model)?.into_iter().chain(file.notes.clone()).collect();
        let names: Vec<_> = roles.iter().map(|(role, _)| role.to_owned()).collect();
        file.check(names.iter())?;

        let services = file.services();
        let nodes =
            roles.iter().flat_map(|(role, nodes)| nodes.iter().map(move |it| (role, format!("n{}", it.0))));
        let others = services.iter().filter(|it| !names.contains(&it.name));
        let others = others
            .flat_map(|it| (1..=it.replicas).map(|at| (&*it.name, format!("service-{}-{at}", it.name))));
        let container = |((name, directory), host): ((&str, String), u16)| Container {
            host,
            name: name.to_owned(),
            directory: format!("nodes/{directory}").into(),
            is_bystander: names.iter().all(|it| it != name),
            addresses: fields(&file.model["services"][name]["networks"])
                .filter_map(|(_, it)| it["ipv4_address"].as_str()?.parse().ok())
                .collect(),
            ports: services.iter().filter(|it| it.name == name).flat_map(|it| it.ports.clone()).collect(),
            ..Container::default()
        };

        let containers: Vec<_> =
            nodes.chain(others).zip(1..).take(MAX_CONTAINERS + 1).map(container).collect();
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
        } else if let Some(first) = self.containers.iter_mut().find(|it| it.name == service) {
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
        let built = Vec::from_iter(
            all.clone().filter(|(_, it)| it["build"].is_object()).map(|(name, _)| self.name_of_image(name)),
        );
        let has_code = |volume: &Value| {
            let is_for_stock = ["/docker-entrypoint", "/etc", "/usr/local/etc", "/var/lib", "/data"]
                .iter()
                .any(|it| text(&volume["target"]).starts_with(it));
            volume["type"] == "bind" && !is_for_stock
        };
        let own = all.filter(|(name, it)| {
            built.contains(&self.name_of_image(name)) || items(&it["volumes"]).any(has_code)
        });
        own.map(|(name, _)| name.clone()).collect()
    }

    /// Unpacks the images that the cache lacks. Returns the containers, and what differs from
    /// `docker compose up`.
    ///
    /// # Errors
    /// If an image is missing or damaged, or a service has no command.
    pub fn load(&self, engine_command: &str) -> Result<(Containers, BTreeSet<String>), String> {
        let engine = Engine::new(engine_command);
        let mut notes = self.notes.clone();
        notes.extend(self.file.inactive_profiles(&engine));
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

            for port in
                items(&service["ports"]).filter(|port| port["protocol"] != "udp" && !container.is_idle)
            {
                let number = |key| text(&port[key]).split('-').next()?.parse().ok();
                if let Some((published, own)) = number("published").zip(number("target")) {
                    all.published.entry(published).or_insert((container.host, own));
                }
            }
            all.machines.insert(container.host, container);
        }
        Ok((all, notes))
    }

    /// Returns so many machines on which the processes of a definition in the directory `home` run in an
    /// image.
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
        let of_engine = || {
            Image::of_engine(&engine, name, || pull_if_missing(&engine, name).map_err(|it| it.to_string()))
        };
        let image = Image::of_archives(name)?.map_or_else(of_engine, Ok)?;

        let mounts = [(RUN, Mount::Volume(".".into(), false))]
            .into_iter()
            .chain(home.map(|_| (PROJECT, Mount::Bind(1))));
        let common = Container {
            environment: process::environment(&image.config),
            sources: [image.files].into_iter().chain(home.map(Path::to_owned)).collect(),
            mounts: mounts.map(|(path, mount)| (path.into(), (mount, false))).collect(),
            working_directory: linux::virtual_time::internal::HOME.into(),
            ..Container::default()
        };
        let machine = |host| {
            (
                host,
                Container {
                    host,
                    name: format!("n{host}"),
                    directory: format!("nodes/n{host}").into(),
                    ..common.clone()
                },
            )
        };
        Ok(Containers { machines: (1..=nodes).map(machine).collect(), ..Containers::default() })
    }

    fn service(&self, container: &Container) -> &Value {
        &self.model["services"][&container.name]
    }

    fn name_of_image(&self, service: &str) -> String {
        self.model["services"][service]
            .get("image")
            .map_or_else(|| format!("{}-{service}", text(&self.model["name"])), text)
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
        let builder =
            services.find(|(other, it)| it["build"].is_object() && self.name_of_image(other) == name);
        notes.extend(builder.map(|_| {
            "images are built only if they are missing; after a change, run `docker compose build`".to_owned()
        }));
        Image::of_engine(engine, name, || match builder {
            Some((_, builder)) => {
                // These would replace other images and caches of the user.
                let mut build = builder["build"].clone();
                for key in ["tags", "cache_to"] {
                    drop(remove(&mut build, key));
                }
                let secrets = self.file.model.get("secrets").cloned().unwrap_or(json!({}));
                let file = json!({"name": self.model["name"], "secrets": secrets, "services": {"image": {"image": name, "build": build}}});
                engine
                    .run_tethered(
                        &["compose", "--file", "-", "build"],
                        Cursor::new(file.to_string()),
                        ENGINE_TIMEOUT,
                    )
                    .map(drop)
            }
            None if service["pull_policy"] == "never" => {
                Err("the engine lacks it, and `pull_policy` is never".to_owned())
            }
            None => pull_if_missing(engine, name).map_err(|error| error.to_string()),
        })
    }

    /// Gives a container the names of those in its networks, and its dependencies.
    fn connect(&self, container: &mut Container) {
        let service = self.service(container);
        let mut lines =
            vec!["127.0.0.1 localhost".to_owned(), "::1 localhost ip6-localhost ip6-loopback".to_owned()];
        lines.extend(items(&service["extra_hosts"]).filter_map(|it| {
            it.as_str()?
                .split_once(['=', ':'])
                .filter(|it| it.1 != "host-gateway")
                .map(|(name, address)| format!("{address} {name}"))
        }));

        if container.is_idle {
            lines.push(format!("{} n{}", address_of(container.host), container.host));
        }
        for other in self.containers.iter().filter(|it| !it.is_idle) {
            let of_other = self.service(other);
            let shared =
                fields(&of_other["networks"]).filter(|(name, _)| service["networks"].get(name).is_some());
            let aliases = shared.clone().flat_map(|(_, network)| items(&network["aliases"]));
            let written = [&of_other["container_name"]].into_iter().chain(aliases).filter_map(Value::as_str);
            let linked = items(&service["links"])
                .filter_map(|it| it.as_str()?.strip_prefix(&other.name)?.strip_prefix(':'));

            let number =
                self.containers.iter().filter(|it| it.name == other.name && it.host <= other.host).count();
            let name = &other.name;
            let project = text(&self.model["name"]);
            let mut names: Vec<_> =
                [&**name].into_iter().chain(written).chain(linked).map(str::to_owned).collect();
            names.push(format!("{project}-{name}-{number}"));
            let networks = shared.clone().map(|(key, _)| text(&self.model["networks"][key]["name"]));
            let qualified: Vec<_> =
                networks.flat_map(|network| names.iter().map(move |it| format!("{it}.{network}"))).collect();

            // The first name is the full name of a machine, which servers announce to their peers.
            let usual = if other.is_bystander { name.clone() } else { format!("n{}", other.host) };
            let own = of_other["hostname"].as_str().unwrap_or(&usual);
            let fixed =
                shared.clone().find_map(|(_, network)| network["ipv4_address"].as_str()?.parse().ok());
            let has_twin =
                self.containers.iter().any(|it| it.name == *name && it.host != other.host && !it.is_idle);
            if shared.count() > 0 {
                let address = fixed.unwrap_or(address_of(other.host));
                let mark = if has_twin { REPLICA } else { "" };
                lines.push(format!(
                    "{address} {own} {} {} n{}{mark}",
                    names.join(" "),
                    qualified.join(" "),
                    other.host
                ));
            }
            let is_required = service["depends_on"][name]["required"] != false;

            let condition = service["depends_on"].get(name).map(|how| match how["condition"].as_str() {
                Some("service_healthy") => Condition::Healthy,
                Some("service_completed_successfully") => Condition::Completed,
                _ => Condition::Started,
            });
            container
                .dependencies
                .extend(condition.map(|it| (name.clone(), other.directory.clone(), it, is_required)));
        }
        container.hosts = lines.join("\n") + "\n";
    }
}
