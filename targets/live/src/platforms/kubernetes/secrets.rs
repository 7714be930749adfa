//! Reads the variables and the Secrets of pods that run already, so that a run can mask them.
//!
//! A pod may repeat a secret in its log, in an answer and in the output of a command. All of these are the
//! evidence of a run, so a run that cannot read a Secret is refused.

use super::kubectl::Kubectl;
use super::objects::{Pod, list, text};
use cluster::HarnessError;
use serde_json::Value;
use std::collections::BTreeSet;

/// The name with which the user allows a run although it cannot read a Secret.
const ALLOWANCE: &str = "unmasked-secrets";

/// What pods are given that may be secret.
#[derive(Default)]
pub struct PodSecrets {
    /// The names and the values in `env` of their containers.
    pub variables: BTreeSet<(String, String)>,
    /// The keys of the Secrets that they refer to, each with its value in base64.
    pub data: BTreeSet<(String, String)>,
}

impl PodSecrets {
    /// Reads those of the pods of these workloads, and no other Secret.
    ///
    /// # Errors
    /// If the pods cannot be listed, or a Secret cannot be read and `allowed` does not permit that.
    pub fn read(
        kubectl: &Kubectl,
        workloads: &[&str],
        allowed: &[String],
    ) -> Result<PodSecrets, HarnessError> {
        let pods = kubectl.items("pods")?;
        let mut found = PodSecrets::default();
        let mut names = BTreeSet::new();
        for pod in pods.iter().filter(|pod| workloads.contains(&Pod::of(pod).owner.name.as_str())) {
            names.extend(names_of_secrets(&pod["spec"]));
            for variable in containers(&pod["spec"]).flat_map(|container| list(&container["env"])) {
                if let Some(value) = variable["value"].as_str() {
                    found.variables.insert((text(&variable["name"]).to_owned(), value.to_owned()));
                }
            }
        }

        for name in &names {
            let doing = format!("read the Secret {name}, which the tested pods use");
            match kubectl.json(&doing, &["get", &format!("secret/{name}")], "") {
                Ok(secret) => {
                    for (key, value) in secret["data"].as_object().into_iter().flatten() {
                        found.data.insert((key.clone(), text(value).to_owned()));
                    }
                }
                // A pod may refer to an optional Secret that does not exist.
                Err(error) if error.why.contains("(NotFound)") => {}
                Err(_) if allowed.iter().any(|what| what == ALLOWANCE) => {
                    tracing::warn!(
                        "the run cannot read the Secret {name}, so its files may contain the values"
                    );
                }
                Err(error) => return Err(error.advise(advice(&names))),
            }
        }
        Ok(found)
    }
}

fn advice(names: &BTreeSet<&str>) -> String {
    let names: Vec<&str> = names.iter().copied().collect();
    format!(
        "The run needs the values to mask them in logs and answers. Get the right `get secrets` for {} \
         (docs/reference/kubernetes.md), or accept that the run may store them with --allow {ALLOWANCE}.",
        names.join(", ")
    )
}

fn containers(spec: &Value) -> impl Iterator<Item = &Value> {
    list(&spec["containers"]).chain(list(&spec["initContainers"])).chain(list(&spec["ephemeralContainers"]))
}

/// Returns the names of the Secrets whose values the containers of a pod get.
fn names_of_secrets(spec: &Value) -> Vec<&str> {
    let mut names = Vec::new();
    for container in containers(spec) {
        names.extend(list(&container["env"]).map(|variable| &variable["valueFrom"]["secretKeyRef"]["name"]));
        names.extend(list(&container["envFrom"]).map(|source| &source["secretRef"]["name"]));
    }
    for volume in list(&spec["volumes"]) {
        names.push(&volume["secret"]["secretName"]);
        names.extend(list(&volume["projected"]["sources"]).map(|source| &source["secret"]["name"]));
    }
    names.into_iter().filter_map(Value::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::fs;

    /// Stands for kubectl. Each Secret has its own name as its value.
    const SCRIPT: &str = r#"case $2 in
        pods) cat pods.json ;;
        secret/absent) echo 'Error from server (NotFound): no such Secret' >&2; exit 1 ;;
        secret/closed) echo 'Error from server (Forbidden): no right' >&2; exit 1 ;;
        *) echo "{\"data\": {\"key\": \"${2#secret/}\"}}" ;;
    esac"#;

    fn read(workload: &str, allowed: &[String]) -> Result<PodSecrets, HarnessError> {
        let source = |name: &str| json!({"secretRef": {"name": name}});
        let volume = |name: &str| json!({"secret": {"secretName": name}});
        let web = json!({
            "containers": [{"env": [
                {"name": "DB_PASSWORD", "value": "of-web"},
                {"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "a", "key": "key"}}},
            ]}],
            "initContainers": [{"envFrom": [source("b"), source("absent")]}],
            "volumes": [volume("c"), {"projected": {"sources": [{"secret": {"name": "d"}}]}}],
            "imagePullSecrets": [{"name": "registry"}],
        });
        let db = json!({
            "containers": [{"env": [{"name": "DB_PASSWORD", "value": "of-db"}]}],
            "volumes": [volume("closed"), volume("open")],
        });
        let pods = json!({"items": [
            {"metadata": {"name": "web"}, "spec": web},
            {"metadata": {"name": "db"}, "spec": db},
        ]});

        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("pods.json"), pods.to_string()).unwrap();
        PodSecrets::read(&Kubectl::scripted(directory.path(), SCRIPT), &[workload], allowed)
    }

    fn values(entries: &BTreeSet<(String, String)>) -> Vec<&str> {
        entries.iter().map(|(_, value)| value.as_str()).collect()
    }

    #[test]
    fn exactly_the_secrets_of_the_tested_pods_are_read() {
        let found = read("web", &[]).unwrap();
        assert_eq!(values(&found.variables), ["of-web"]);
        assert_eq!(values(&found.data), ["a", "b", "c", "d"]);
    }

    #[test]
    fn a_secret_that_cannot_be_read_refuses_the_run_unless_the_user_allows_it() {
        let error = read("db", &[]).err().unwrap();
        assert!(error.doing.contains("Secret closed"), "{error}");
        assert!(error.advice.unwrap().contains("`get secrets` for closed, open"));

        assert_eq!(values(&read("db", &[ALLOWANCE.to_owned()]).unwrap().data), ["open"]);
    }
}
