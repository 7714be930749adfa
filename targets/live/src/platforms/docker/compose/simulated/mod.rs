//! The services of a Compose file as machines of the simulator.

mod keys;
mod mounts;
mod process;

use super::file::ComposeFile;
use super::json::{fields, items, remove, text};
use crate::platforms::docker::unpacked::{ENGINE_TIMEOUT, Image};
use crate::platforms::docker::{Engine, pull_if_missing};
use cluster::Roles;
use linux::virtual_time::containers::{Condition, Container, Containers, Mount};
use linux::virtual_time::internal::{PROJECT, RUN, address_of};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::path::Path;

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
    /// Gives each container a machine. Those of the roles are the nodes.
    ///
    /// # Errors
    /// With each key that prevents it.
    pub fn new(file: ComposeFile, roles: &Roles) -> Result<SimulatedProject, String> {
        // Compose prints a file that it could read again, so it doubles each dollar sign.
        let model =
            serde_json::from_str(&file.model.to_string().replace("$$", "$")).map_err(|it| it.to_string())?;
        let notes = keys::check(&model)?.into_iter().chain(file.notes.clone()).collect();
        let names = Vec::from_iter(roles.iter().map(|(role, _)| role.to_owned()));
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
            ports: services.iter().filter(|it| it.name == name).flat_map(|it| it.ports.clone()).collect(),
            ..Container::default()
        };

        let containers = Vec::from_iter(nodes.chain(others).zip(1..).take(MAX_CONTAINERS + 1).map(container));
        if containers.len() > MAX_CONTAINERS {
            return Err(format!("it has more than {MAX_CONTAINERS} containers; lower `replicas`"));
        }
        Ok(SimulatedProject { file, model, containers, notes })
    }

    /// Unpacks the images that the cache lacks. Returns the containers, and what differs from `docker compose up`.
    ///
    /// # Errors
    /// If an image is missing or damaged, or a service has no command.
    pub fn load(&self, engine_command: &str) -> Result<(Containers, BTreeSet<String>), String> {
        let (engine, mut notes) = (Engine::new(engine_command), self.notes.clone());
        notes.extend(self.file.inactive_profiles(&engine));
        let (mut all, mut images) = (Containers::default(), BTreeMap::new());

        for mut container in self.containers.clone() {
            let (service, name) = (self.service(&container), self.name_of_image(&container.name));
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

            for port in items(&service["ports"]).filter(|port| port["protocol"] != "udp") {
                let number = |key| text(&port[key]).split('-').next()?.parse().ok();
                if let Some((published, own)) = number("published").zip(number("target")) {
                    all.published.entry(published).or_insert((container.host, own));
                }
            }
            all.machines.insert(container.host, container);
        }
        Ok((all, notes))
    }

    /// Returns so many machines on which the processes of a definition in the directory `home` run in an image.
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
                ["tags", "cache_to"].into_iter().for_each(|key| drop(remove(&mut build, key)));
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

        for other in &self.containers {
            let of_other = self.service(other);
            let shared =
                fields(&of_other["networks"]).filter(|(name, _)| service["networks"].get(name).is_some());
            let aliases = shared.clone().flat_map(|(_, network)| items(&network["aliases"]));
            let written = [&of_other["hostname"], &of_other["container_name"]]
                .into_iter()
                .chain(aliases)
                .filter_map(Value::as_str);
            let linked = items(&service["links"])
                .filter_map(|it| it.as_str()?.strip_prefix(&other.name)?.strip_prefix(':'));

            let number =
                self.containers.iter().filter(|it| it.name == other.name && it.host <= other.host).count();
            let (name, project) = (&other.name, text(&self.model["name"]));
            let further = Vec::from_iter(written.chain(linked)).join(" ");
            if shared.count() > 0 {
                lines.push(format!(
                    "{} {name} {further} {project}-{name}-{number} n{}",
                    address_of(other.host),
                    other.host
                ));
            }

            let condition = service["depends_on"].get(name).map(|how| match how["condition"].as_str() {
                Some("service_healthy") => Condition::Healthy,
                Some("service_completed_successfully") => Condition::Completed,
                _ => Condition::Started,
            });
            container.dependencies.extend(condition.map(|it| (name.clone(), other.directory.clone(), it)));
        }
        container.hosts = lines.join("\n") + "\n";
    }
}
