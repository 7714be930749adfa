//! Keeps some services of a Compose file, as `docker compose up api db` does.

use super::file::{ComposeFile, config};
use super::json::{fields, fields_mut, remove};
use crate::platforms::docker::Engine;
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl ComposeFile {
    /// Keeps only the services in `given` and their dependencies. Services of inactive profiles can be named
    /// too. An empty list keeps all services. `NAME=0` keeps a service without starting it.
    ///
    /// # Errors
    /// If there is no such service.
    pub fn selected(mut self, given: &[String]) -> Result<ComposeFile, String> {
        if given.is_empty() {
            return Ok(self);
        }
        let mut pending: Vec<_> =
            given.iter().map(|name| name.trim().trim_end_matches("=0").to_owned()).collect();
        // An unknown name may belong to an inactive profile, so the file is read again with all profiles.
        if pending.iter().any(|name| self.model["services"][name].is_null()) {
            let (all, _) =
                config(&Engine::new(&self.command), &self.files, &["--profile=*"], &["--format", "json"])?;
            self.model = serde_json::from_str(&all).map_err(|why| why.to_string())?;
        }

        // Collect the named services and their transitive dependencies.
        let mut kept = BTreeSet::new();
        while let Some(name) = pending.pop() {
            let Some(service) = self.model["services"].get(&name) else {
                let known: Vec<&str> =
                    fields(&self.model["services"]).map(|(name, _)| name.as_str()).collect();
                return Err(format!("it has no service {name:?}; its services: {}", known.join(", ")));
            };
            if !kept.insert(name) {
                continue;
            }
            for (dependency, _) in fields(&service["depends_on"]) {
                if self.model["services"].get(dependency).is_some() {
                    pending.push(dependency.clone());
                }
            }
        }
        retain(&mut self.model, "services", |name| kept.contains(name));

        for (name, service) in fields_mut(&mut self.model, "services") {
            if given.iter().any(|word| word.trim().strip_suffix("=0") == Some(name.as_str())) {
                remove(service, "deploy");
                service["scale"] = json!(0);
            }
        }

        // An external network of a service that is left out must not stop the run.
        let used = self.model["services"].to_string();
        for kind in ["networks", "volumes", "secrets", "configs"] {
            retain(&mut self.model, kind, |name| used.contains(&json!(name).to_string()));
        }
        Ok(self)
    }
}

fn retain(file: &mut Value, kind: &str, is_kept: impl Fn(&str) -> bool) {
    if let Some(objects) = file.get_mut(kind).and_then(Value::as_object_mut) {
        objects.retain(|name, _| is_kept(name));
    }
}
