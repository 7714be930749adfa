//! Makes a copy of manifests that touches nothing outside the namespace of a run.
//!
//! Only the kinds and fields of `rules.rs` pass. Any other kind is left out, and any other field is removed
//! or refused, unless the user allows it by its name.

mod names;
mod rules;
#[cfg(test)]
mod tests;

use super::manifests::Manifests;
use super::objects::{group, list, name, text, title};
use names::Names;
pub use rules::CLASS_ANNOTATION;
use rules::{Rule, Shape, is_among};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Where a Pod, a workload and a CronJob describe their pods.
const POD_SPECS: [&str; 3] = ["/spec/jobTemplate/spec/template/spec", "/spec/template/spec", "/spec"];

/// The cluster into which a copy goes.
#[derive(Default)]
pub struct Destination {
    pub namespace: String,
    /// The groups and the kinds of objects that have no namespace.
    pub of_cluster: BTreeSet<(String, String)>,
    /// Its Services, as `name.namespace`.
    pub services: BTreeSet<String>,
    /// The number of pods that some workloads must have.
    pub replicas: BTreeMap<String, usize>,
}

/// The objects that a run creates, and how they differ from the manifests. Each text is a sentence.
#[derive(Debug, Default)]
pub struct Confined {
    pub objects: Vec<Value>,
    pub changes: Vec<String>,
    pub left_out: Vec<String>,
    pub warnings: Vec<String>,
    /// Why the objects must not be created.
    pub refusals: Vec<String>,
}

impl Confined {
    /// Confines manifests to the namespace of a destination.
    pub fn of(manifests: &Manifests, destination: &Destination) -> Confined {
        let mut confiner = Confiner { allowed: manifests.allowed(), ..Confiner::default() };
        let mut kept = Vec::new();
        for object in manifests.objects() {
            if confiner.keeps(object, destination) {
                kept.push(object);
            }
        }

        let namespaces: BTreeSet<_> =
            kept.iter().map(|object| text(&object["metadata"]["namespace"])).collect();
        let namespaces: Vec<_> = namespaces.into_iter().filter(|namespace| !namespace.is_empty()).collect();
        if namespaces.len() > 1 {
            let all = namespaces.join(", ");
            confiner
                .copy
                .refusals
                .push(format!("they are for several namespaces ({all}), and a run has one"));
        }

        // An alias is a Service of the type ExternalName. It may only lead to a real Service of the copy.
        let old_namespace = namespaces.first().copied();
        let services = of_core_kind(&kept, "Service");
        let real_services = services.iter().copied().filter(|service| !is_alias(service));
        let mut in_texts =
            Names::new(old_namespace, destination, services.iter().copied().map(name).collect());
        let mut in_aliases = Names::new(old_namespace, destination, real_services.map(name).collect());
        let accounts: Vec<&str> = of_core_kind(&kept, "ServiceAccount").into_iter().map(name).collect();

        for mut object in kept.iter().copied().cloned() {
            confiner.title = title(&object);
            confiner.filter(&mut object);
            confiner.follow_alias(&mut object, &mut in_aliases);
            confiner.set_replicas(&mut object, &destination.replicas);
            move_to(&mut object, &destination.namespace, &accounts);
            in_texts.redirect(&mut object);
            confiner.copy.objects.push(object);
        }

        in_texts.changes.append(&mut in_aliases.changes);
        confiner.finish(in_texts)
    }

    /// Returns the claims, also those that workloads and pods would create, each with the title of its
    /// object.
    pub fn claims(&self) -> impl Iterator<Item = (String, &Value)> {
        self.objects.iter().filter(|object| is_known(object)).flat_map(|object| {
            let itself = if object["kind"] == "PersistentVolumeClaim" { Some(object) } else { None };
            let volumes = pod_spec(object).into_iter().flat_map(|spec| list(&spec["volumes"]));
            let of_pods = volumes.filter_map(|volume| volume.pointer("/ephemeral/volumeClaimTemplate"));
            list(&object["spec"]["volumeClaimTemplates"])
                .chain(itself)
                .chain(of_pods)
                .map(|claim| (title(object), claim))
        })
    }

    /// Gives this PriorityClass to all pods, except those whose own the user has allowed.
    pub fn set_priority_class(&mut self, class: &str) {
        for object in &mut self.objects {
            let spec = place_of_pods(object).and_then(|place| object.pointer_mut(place));
            if let Some(spec) = spec.filter(|spec| rules::is_blank(&spec["priorityClassName"])) {
                // The cluster refuses a number that differs from that of the class.
                if let Some(fields) = spec.as_object_mut() {
                    fields.remove("priority");
                }
                spec["priorityClassName"] = class.into();
            }
        }
    }

    /// Returns whether the pods are sure to need no more than the Pod Security Standard `baseline`, as far as
    /// only rules have let their fields pass.
    pub fn meets_baseline(&self) -> bool {
        self.objects.iter().filter_map(pod_spec).all(|spec| {
            let mut containers = list(&spec["containers"]).chain(list(&spec["initContainers"]));
            rules::is_blank(&spec["securityContext"]["sysctls"])
                && containers.all(|container| {
                    rules::adds_only(
                        &container["securityContext"]["capabilities"],
                        &[rules::USUAL_CAPABILITIES],
                    )
                })
        })
    }
}

/// Applies the rules to one object after the other.
#[derive(Default)]
struct Confiner<'c> {
    allowed: &'c [String],
    /// The kind and the name of the present object.
    title: String,
    /// Whether the present object is a Service that may be reached from outside the cluster.
    is_exposed: bool,
    /// For each sentence of the report, the titles of the objects that it is about. Helm charts repeat the
    /// same setting in many objects.
    changed: BTreeMap<String, BTreeSet<String>>,
    refused: BTreeMap<String, BTreeSet<String>>,
    left_out: BTreeMap<String, BTreeSet<String>>,
    removed_annotations: BTreeSet<String>,
    copy: Confined,
}

impl Confiner<'_> {
    fn allows(&self, what: &str) -> bool {
        self.allowed.iter().any(|allowed| allowed == what)
    }

    fn change(&mut self, sentence: String) {
        self.changed.entry(sentence).or_default().insert(self.title.clone());
    }

    fn refuse(&mut self, field: &str, effect: &str) {
        if !self.allows(field) {
            let sentence = format!("{field} {effect} (--allow {field})");
            self.refused.entry(sentence).or_default().insert(self.title.clone());
        }
    }

    /// Returns whether an object is part of the copy, and notes why if it is not.
    fn keeps(&mut self, object: &Value, destination: &Destination) -> bool {
        let group = group(object);
        let kind = text(&object["kind"]);
        let why = match (group, kind) {
            _ if is_other_hook(object) => "a hook of Helm that is not for the installation".to_owned(),
            ("", "Namespace") => "the run has a namespace of its own".to_owned(),
            ("scheduling.k8s.io", "PriorityClass") => {
                "it would be installed for the whole cluster".to_owned()
            }
            _ if destination.of_cluster.contains(&(group.to_owned(), kind.to_owned())) => {
                self.copy
                    .refusals
                    .push(format!("{} would be installed for the whole cluster", title(object)));
                return false;
            }
            _ if is_created(object, self.allowed) => return true,
            ("batch", "CronJob") => {
                "its jobs, such as backups, would run at any time (--allow CronJob)".to_owned()
            }
            _ => format!("its kind is not known to stay inside a namespace (--allow {kind})"),
        };
        self.left_out.entry(why).or_default().insert(title(object));
        false
    }

    /// Applies the rules to the fields of an object. Of a kind that only the user knows, all but the metadata
    /// passes.
    fn filter(&mut self, object: &mut Value) {
        let shape = rules::shape(group(object), text(&object["kind"]));

        let exposure = text(&object["spec"]["type"]).to_owned();
        self.is_exposed = self.allows(&exposure);
        if shape.is_some() && !self.is_exposed && is_among(&exposure, "NodePort LoadBalancer") {
            self.change(format!("the type {exposure} becomes ClusterIP (--allow {exposure})"));
            object["spec"]["type"] = "ClusterIP".into();
        }

        let Some(fields) = object.as_object_mut() else { return };
        fields.retain(|field, value| {
            let of_kind = match shape {
                Some(shape) => shape.rule(field),
                None => Some(Rule::Pass),
            };
            self.stays(field, value, rules::COMMON.rule(field).or(of_kind))
        });
    }

    fn within(&mut self, value: &mut Value, shape: &Shape) {
        match value {
            Value::Array(parts) => {
                for part in parts {
                    self.within(part, shape);
                }
            }
            Value::Object(fields) => {
                fields.retain(|field, value| self.stays(field, value, shape.rule(field)))
            }
            // The cluster refuses a value of another type.
            _ => {}
        }
    }

    /// Applies a rule to a field, and returns whether the field stays.
    fn stays(&mut self, field: &str, value: &mut Value, rule: Option<Rule>) -> bool {
        match rule {
            _ if value.is_null() => return false,
            Some(Rule::Reset) => return false,
            Some(Rule::OfExposure) => return self.is_exposed,
            Some(Rule::Within(shape)) => self.within(value, shape),
            Some(Rule::Annotations) => {
                if let Some(annotations) = value.as_object_mut() {
                    self.annotations(annotations);
                }
            }
            Some(Rule::Remove(accepts, effect)) if !accepts(value) && !self.allows(field) => {
                self.change(format!("{field} is removed, because it {effect} (--allow {field})"));
                return false;
            }
            Some(Rule::Refuse(accepts, effect)) if !accepts(value) => self.refuse(field, effect),
            Some(Rule::Pass | Rule::Remove(..) | Rule::Refuse(..)) => {}
            None if value.as_array().is_some_and(Vec::is_empty) => {}
            None => self.refuse(field, "is not known to stay inside a namespace"),
        }
        true
    }

    fn annotations(&mut self, annotations: &mut Map<String, Value>) {
        // This annotation repeats the whole deployed object.
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
        annotations.retain(|key, _| {
            let domain = key.split('/').next().unwrap_or_default();
            let stays = rules::is_harmless_annotation(key) || self.allows(key) || self.allows(domain);
            if !stays {
                self.removed_annotations.insert(key.clone());
            }
            stays
        });
    }

    /// Lets a Service of the type ExternalName pass only if it stands for another Service of the copy.
    fn follow_alias(&mut self, object: &mut Value, names: &mut Names<'_>) {
        if !is_alias(object) {
            return;
        }
        let target = text(&object["spec"]["externalName"]).to_owned();
        let redirected = names.in_text(&target);
        if redirected == target {
            self.refuse("externalName", &format!("leads out of the copy, to {target}"));
        } else {
            object["spec"]["externalName"] = redirected.into();
        }
    }

    fn set_replicas(&mut self, object: &mut Value, replicas: &BTreeMap<String, usize>) {
        let written = object["spec"]["replicas"].as_u64().unwrap_or(1);
        let Some(&count) = replicas.get(name(object)) else { return };
        if !is_workload(object) || count as u64 == written {
            return;
        }

        if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) {
            spec.insert("replicas".to_owned(), count.into());
            self.change(format!("it gets the {count} replicas of its role in place of {written}"));
        }
    }

    fn finish(mut self, names: Names<'_>) -> Confined {
        for (service, exists) in names.foreign {
            if self.allows(&service) {
                continue;
            }
            if exists {
                self.copy.refusals.push(format!(
                    "they name {service}, which is deployed outside the copy and could get its writes (--allow {service})"
                ));
            } else {
                self.copy.warnings.push(format!(
                    "the manifests name {service}, which is a Service neither of them nor of the cluster"
                ));
            }
        }

        self.copy.changes.extend(sentences(self.changed));
        if !self.removed_annotations.is_empty() {
            let annotations = with_commas(self.removed_annotations);
            self.copy.changes.push(format!(
                "annotations for other controllers are removed: {annotations} (--allow with a key or its domain)"
            ));
        }
        self.copy.changes.extend(names.changes);
        self.copy.left_out.extend(sentences(self.left_out));
        self.copy.refusals.extend(sentences(self.refused));
        self.copy
    }
}

/// Puts the titles of its objects before each sentence.
fn sentences(titles_by_sentence: BTreeMap<String, BTreeSet<String>>) -> impl Iterator<Item = String> {
    titles_by_sentence.into_iter().map(|(sentence, titles)| format!("{}: {sentence}", with_commas(titles)))
}

fn with_commas(texts: BTreeSet<String>) -> String {
    texts.into_iter().collect::<Vec<_>>().join(", ")
}

/// Returns the objects of a kind in the core API group.
fn of_core_kind<'o>(objects: &[&'o Value], kind: &str) -> Vec<&'o Value> {
    objects.iter().copied().filter(|object| object["apiVersion"] == "v1" && object["kind"] == kind).collect()
}

/// Returns whether a copy has this object, unless it is one for the whole cluster.
pub fn is_created(object: &Value, allowed: &[String]) -> bool {
    let is_allowed = allowed.iter().any(|kind| object["kind"] == **kind);
    !is_other_hook(object) && (is_allowed || is_known(object) && object["kind"] != "CronJob")
}

/// Returns whether an object is a StatefulSet or a Deployment.
pub fn is_workload(object: &Value) -> bool {
    group(object) == "apps" && is_among(text(&object["kind"]), "StatefulSet Deployment")
}

fn is_known(object: &Value) -> bool {
    rules::shape(group(object), text(&object["kind"])).is_some()
}

/// Returns whether an object is a Helm hook that is not for the installation. `helm template` also prints the
/// hooks for tests, upgrades and deletions.
fn is_other_hook(object: &Value) -> bool {
    object["metadata"]["annotations"]["helm.sh/hook"].as_str().is_some_and(|hook| !hook.contains("install"))
}

fn is_alias(object: &Value) -> bool {
    is_known(object) && object["spec"]["type"] == "ExternalName"
}

/// Returns the JSON pointer at which an object of a known kind describes its pods.
fn place_of_pods(object: &Value) -> Option<&'static str> {
    if !is_known(object) {
        return None;
    }
    POD_SPECS
        .into_iter()
        .find(|place| object.pointer(place).is_some_and(|spec| spec["containers"].is_array()))
}

fn pod_spec(object: &Value) -> Option<&Value> {
    object.pointer(place_of_pods(object)?)
}

/// Moves an object into a namespace, and the references of a RoleBinding to these service accounts too.
fn move_to(object: &mut Value, namespace: &str, accounts: &[&str]) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.insert("namespace".to_owned(), namespace.into());
    }

    for subject in object.get_mut("subjects").and_then(Value::as_array_mut).into_iter().flatten() {
        let name = text(&subject["name"]);
        if subject["kind"] == "ServiceAccount" && (name == "default" || accounts.contains(&name)) {
            subject["namespace"] = namespace.into();
        }
    }
}
