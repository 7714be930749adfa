//! Decides whether a PersistentVolumeClaim of the run is sure to get a new volume. Kubernetes prefers any
//! free volume of the claim's StorageClass, even if that class has a provisioner. Such a volume may hold data
//! that is not the run's, so a claim that could bind one is called *in danger*.

use super::confinement::CLASS_ANNOTATION;
use super::kubectl::Kubectl;
use super::objects::{name, text};
use serde_json::Value;

/// What the user allows so that claims may bind volumes that exist already.
pub const ALLOWANCE: &str = "prepared-volumes";

/// Returns whether [`ALLOWANCE`] is among what the user allows.
pub fn are_prepared_allowed(allowed: &[String]) -> bool {
    allowed.iter().any(|what| what == ALLOWANCE)
}

/// Like [`Storage::danger`], for the result of [`Storage::of`]. Without the lists, every claim is in danger.
pub fn danger(storage: &Result<Storage, String>, claim: &Value) -> Option<String> {
    match storage {
        Ok(storage) => storage.danger(claim),
        Err(why) => Some(why.clone()),
    }
}

/// The StorageClasses and the PersistentVolumes of a cluster.
pub struct Storage {
    classes: Vec<Value>,
    volumes: Vec<Value>,
}

impl Storage {
    /// Lists the StorageClasses and the PersistentVolumes.
    ///
    /// # Errors
    /// Why a claim is not sure to get a new volume without these lists.
    pub fn of(kubectl: &Kubectl) -> Result<Storage, String> {
        Ok(Storage {
            classes: items(kubectl, "storageclasses")?,
            volumes: items(kubectl, "persistentvolumes")?,
        })
    }

    /// Returns whether a claim without a class gets one.
    pub fn has_default(&self) -> bool {
        self.classes.iter().any(is_default)
    }

    /// Returns how a claim could get a volume that exists before it, in words that complete "it …"; `None` if
    /// it cannot.
    pub fn danger(&self, claim: &Value) -> Option<String> {
        for class in self.classes_of(claim) {
            if let Some(volume) = self.volumes.iter().find(|volume| is_free_in(volume, class)) {
                return Some(format!("could bind the existing volume {}", name(volume)));
            }
            if self.class(class).is_some_and(|class| class["provisioner"] == "kubernetes.io/no-provisioner") {
                return Some(format!(
                    "can bind only a prepared volume, because the StorageClass {class} has no provisioner"
                ));
            }
        }
        None
    }

    /// Returns a warning if the volume of a claim would stay after the run.
    pub fn retention(&self, claim: &Value) -> Option<String> {
        let class = self
            .classes_of(claim)
            .into_iter()
            .find(|name| self.class(name).is_some_and(|class| class["reclaimPolicy"] == "Retain"))?;
        Some(format!(
            "the StorageClass {class} has the policy Retain, so the volumes of the run stay until you delete them"
        ))
    }

    /// Returns the names of the volumes that stay when a namespace is deleted.
    pub fn retained(&self, namespace: &str) -> Vec<&str> {
        let staying = self.volumes.iter().filter(|volume| {
            let spec = &volume["spec"];
            spec["claimRef"]["namespace"] == namespace && spec["persistentVolumeReclaimPolicy"] == "Retain"
        });
        staying.map(name).collect()
    }

    fn class(&self, wanted: &str) -> Option<&Value> {
        self.classes.iter().find(|class| name(class) == wanted)
    }

    /// Returns the classes that a claim may get. The empty name stands for none.
    fn classes_of<'c>(&'c self, claim: &'c Value) -> Vec<&'c str> {
        match class_name(claim) {
            None if self.has_default() => {
                self.classes.iter().filter(|class| is_default(class)).map(name).collect()
            }
            named => vec![named.unwrap_or_default()],
        }
    }
}

fn items(kubectl: &Kubectl, kind: &str) -> Result<Vec<Value>, String> {
    kubectl.items(kind).map_err(|error| format!("could bind a volume that exists already ({error})"))
}

/// Returns whether a volume has this class, and no claim.
fn is_free_in(volume: &Value, class: &str) -> bool {
    text(&volume["spec"]["claimRef"]["name"]).is_empty() && class_name(volume).unwrap_or_default() == class
}

fn class_name(object: &Value) -> Option<&str> {
    object["metadata"]["annotations"][CLASS_ANNOTATION]
        .as_str()
        .or(object["spec"]["storageClassName"].as_str())
}

fn is_default(class: &Value) -> bool {
    let keys =
        ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];
    keys.iter().any(|key| class["metadata"]["annotations"][key] == "true")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of_class(class: Option<&str>) -> Value {
        json!({"metadata": {"name": "orders"}, "spec": {"storageClassName": class}})
    }

    fn storage(volumes: Vec<Value>) -> Storage {
        let default =
            json!({"name": "fast", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}});
        let classes = vec![
            json!({"metadata": default, "provisioner": "disks.example"}),
            json!({"metadata": {"name": "kept"}, "provisioner": "disks.example", "reclaimPolicy": "Retain"}),
            json!({"metadata": {"name": "local"}, "provisioner": "kubernetes.io/no-provisioner"}),
        ];
        Storage { classes, volumes }
    }

    #[test]
    fn a_claim_is_dangerous_if_a_free_volume_has_its_class() {
        for (of_claim, of_volume, binds) in [
            (None, Some("fast"), true),
            (Some("fast"), Some("fast"), true),
            (Some("manual"), Some("manual"), true),
            (Some(""), None, true),
            (None, None, false),
            (Some("kept"), Some("fast"), false),
        ] {
            let danger = storage(vec![of_class(of_volume)]).danger(&of_class(of_claim));
            assert_eq!(
                danger.as_deref(),
                binds.then_some("could bind the existing volume orders"),
                "{of_claim:?}"
            );
        }

        let annotated = json!({"metadata": {"annotations": {CLASS_ANNOTATION: "manual"}}});
        assert!(storage(vec![of_class(Some("manual"))]).danger(&annotated).is_some());
        assert!(
            Storage { classes: Vec::new(), volumes: vec![of_class(None)] }.danger(&of_class(None)).is_some()
        );
        assert!(storage(Vec::new()).danger(&of_class(Some("local"))).unwrap().contains("no provisioner"));
    }

    #[test]
    fn a_volume_of_another_claim_is_no_danger_and_one_that_stays_is_named() {
        let mut bound = of_class(Some("kept"));
        bound["spec"]["claimRef"] = json!({"namespace": "a", "name": "data"});
        bound["spec"]["persistentVolumeReclaimPolicy"] = "Retain".into();

        let storage = storage(vec![bound]);
        let claim = of_class(Some("kept"));
        assert_eq!(storage.danger(&claim), None);
        assert!(storage.retention(&claim).is_some() && storage.retention(&of_class(None)).is_none());
        assert_eq!([storage.retained("a"), storage.retained("b")], [vec!["orders"], vec![]]);
    }
}
