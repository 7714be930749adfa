//! Rewrites host names in manifests that are copied into the namespace of a run. A name such as `db.prod.svc`
//! would still lead to the deployed system, which the copy's pods would then join or change.
//!
//! All strings that may hold an address are searched, including the base64 data of Secrets. If a name refers
//! to a Service that the manifests define (an *own* Service), its namespace is replaced by that of the run.
//! Names of other Services are collected as *foreign*, and not changed. A variable or key whose name contains
//! `NAMESPACE` and whose value is the old namespace gets the new one.

use super::Destination;
use super::rules::is_among;
use crate::platforms::kubernetes::objects::text;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use std::collections::BTreeSet;

/// The fields that never hold an address. Some of them must match a key elsewhere, so they must not change.
const NO_ADDRESS: &str = "name image labels matchLabels matchExpressions selector key path subPath mountPath";
/// The label by which selectors name a namespace.
const NAME_LABEL: &str = "kubernetes.io/metadata.name";
/// The Services that all pods use.
const OF_EVERY_POD: &str = "kubernetes.default kube-dns.kube-system coredns.kube-system";

/// Changes names, and collects what it has found.
pub struct Names<'n> {
    /// The namespace that the manifests name, if any.
    pub old: Option<&'n str>,
    /// The namespace of the run.
    pub new: &'n str,
    /// The Services of the manifests.
    pub own: Vec<&'n str>,
    /// The Services of the cluster, as `name.namespace`.
    pub deployed: &'n BTreeSet<String>,
    /// A sentence for each change.
    pub changes: BTreeSet<String>,
    /// The Services outside the manifests that are named, as `name.namespace.svc`, and whether each exists.
    pub foreign: BTreeSet<(String, bool)>,
}

impl<'n> Names<'n> {
    /// Prepares the move of the Services `own` from the namespace `old` to a destination.
    pub fn new(old: Option<&'n str>, destination: &'n Destination, own: Vec<&'n str>) -> Names<'n> {
        Names {
            old,
            new: &destination.namespace,
            own,
            deployed: &destination.services,
            changes: BTreeSet::new(),
            foreign: BTreeSet::new(),
        }
    }

    /// Changes the names in an object.
    pub fn redirect(&mut self, object: &mut Value) {
        let encoded = if object["kind"] == "Secret" { "data" } else { "binaryData" };
        for (key, value) in object.as_object_mut().into_iter().flatten() {
            if key == encoded
                && let Some(entries) = value.as_object_mut()
            {
                for (key, value) in entries {
                    self.in_encoded(key, value);
                }
            } else {
                self.in_field(key, value, true);
            }
        }
    }

    /// Changes the names in a value that is encoded in base64, if it is text.
    fn in_encoded(&mut self, key: &str, value: &mut Value) {
        let bytes = BASE64_STANDARD.decode(text(value).replace(['\r', '\n'], "")).ok();
        let Some(plain) = bytes.and_then(|bytes| String::from_utf8(bytes).ok()) else { return };

        let mut changed = Value::from(&*plain);
        self.in_entry(key, &mut changed);
        if changed != plain {
            *value = BASE64_STANDARD.encode(text(&changed)).into();
        }
    }

    /// Changes the names in an entry of a ConfigMap or Secret. The user chooses these keys, so even `name` or
    /// `path` may hold an address.
    fn in_entry(&mut self, key: &str, value: &mut Value) {
        self.in_field(if is_among(key, NO_ADDRESS) { "" } else { key }, value, true);
    }

    /// Changes the names in a field and below it. `may_be_address` is false below a field of [`NO_ADDRESS`].
    fn in_field(&mut self, key: &str, value: &mut Value, may_be_address: bool) {
        let may_be_address = may_be_address && !is_among(key, NO_ADDRESS);

        // An environment variable, as in `{name: POD_NAMESPACE, value: prod}`.
        if names_namespace(text(&value["name"])) && value["value"] == self.old.unwrap_or("default") {
            self.note_namespace(&format!("the variable {}", text(&value["name"])));
            value["value"] = self.new.into();
        }

        match value {
            Value::Array(parts) => {
                for part in parts {
                    self.in_field(key, part, may_be_address);
                }
            }
            Value::Object(entries) if is_among(key, "data stringData") => {
                for (key, value) in entries {
                    self.in_entry(key, value);
                }
            }
            Value::Object(parts) => {
                for (key, part) in parts {
                    self.in_field(key, part, may_be_address);
                }
            }
            Value::String(whole)
                if Some(&**whole) == self.old
                    && (key == NAME_LABEL || may_be_address && names_namespace(key)) =>
            {
                self.note_namespace(&format!("the key {key}"));
                self.new.clone_into(whole);
            }
            // `Confiner` decides about an alias, which must not become its own target.
            Value::String(whole) if may_be_address && key != "externalName" => *whole = self.in_text(whole),
            _ => {}
        }
    }

    fn note_namespace(&mut self, what: &str) {
        let old = self.old.unwrap_or("default");
        self.changes.insert(format!("{what} gets the namespace of the run in place of {old}"));
    }

    /// Returns a text in which the names of the copy's own Services have the namespace of the run.
    pub fn in_text(&mut self, whole: &str) -> String {
        let mut changed = String::new();
        let mut rest = whole;

        while let Some(start) = rest.find(is_of_name) {
            changed += &rest[..start];
            let end = rest[start..].find(|c| !is_of_name(c)).map_or(rest.len(), |length| start + length);
            let name = self.in_name(&rest[start..end], &changed, &rest[end..]);
            changed += &name;
            rest = &rest[end..];
        }
        changed + rest
    }

    /// Returns a dotted name, with the namespace of the run if it names an own Service. `before` and `after`
    /// are the texts around it, which help to decide whether it is a host name.
    fn in_name(&mut self, name: &str, before: &str, after: &str) -> String {
        // The name has the form `[POD.]SERVICE.NAMESPACE[.svc...]`. `at` is the index of the namespace: the
        // label before `svc`, or else the last one.
        let mut labels: Vec<_> = name.split('.').collect();
        let svc = (1..labels.len()).find(|at| labels[*at].eq_ignore_ascii_case("svc"));
        let at = svc.unwrap_or(labels.len()) - 1;

        // Scripts put names together, as in `$POD.db`, `${NAME}-headless.prod.svc` and `%s.prod.svc`.
        let begins_computed = before.ends_with(['$', '%', '_']) || name.starts_with('-');
        let Some(namespace) = literal_label(&labels, at, begins_computed) else { return name.to_owned() };
        let service = at.checked_sub(1).and_then(|at| literal_label(&labels, at, begins_computed));
        let short = format!("{}.{namespace}", service.as_deref().unwrap_or("*"));
        let exists = match service {
            Some(_) => self.deployed.contains(&short),
            None => self.deployed.iter().any(|deployed| deployed.ends_with(&short[1..])),
        };

        // Manifests without a namespace may have been rendered for any.
        let is_own = match &service {
            Some(service) => self.own.contains(&&**service) && self.old.is_none_or(|old| old == namespace),
            None => self.old.unwrap_or("default") == namespace,
        };
        // Without `.svc`, `db.prod` may as well be a file or a property. It counts if the cluster has that
        // Service, or if it is an own Service in the namespace that the manifests name and is used like a
        // host.
        let has_port =
            after.strip_prefix(':').is_some_and(|port| port.starts_with(|c: char| c.is_ascii_digit()));
        let is_host = has_port
            || before.ends_with("//")
            || before.ends_with('@')
            || before.is_empty() && after.is_empty();
        let is_service =
            svc.is_some() || service.is_some() && (exists || is_own && is_host && self.old.is_some());

        if is_service && !is_among(&short, OF_EVERY_POD) {
            if is_own {
                self.changes
                    .insert(format!("the name {short}.svc is changed to that of the run's own Service"));
                labels[at] = self.new;
            } else if exists || service.is_some() {
                self.foreign.insert((format!("{short}.svc"), exists));
            }
        }
        labels.join(".")
    }
}

/// Returns whether the name of a key or a variable suggests that its value is a namespace.
fn names_namespace(key: &str) -> bool {
    key.to_ascii_uppercase().contains("NAMESPACE")
}

/// Returns whether a character can be part of a host name.
fn is_of_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '-' || character == '.'
}

/// Returns a label of a name in lower case; `None` if it is empty, or is the first of a name that
/// `begins_computed`.
fn literal_label(labels: &[&str], index: usize, begins_computed: bool) -> Option<String> {
    if labels[index].is_empty() || (index == 0 && begins_computed) {
        return None;
    }
    Some(labels[index].to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn names<'n>(old: Option<&'n str>, deployed: &'n BTreeSet<String>) -> Names<'n> {
        Names {
            old,
            new: "own",
            own: vec!["db"],
            deployed,
            changes: BTreeSet::new(),
            foreign: BTreeSet::new(),
        }
    }

    #[test]
    fn names_of_own_services_are_changed_and_those_of_others_reported() {
        let deployed = ["orders.data", "kubernetes.default"].map(str::to_owned).into();
        for (old, new, foreign) in [
            (
                "a=http://db-0.db.prod.svc.cluster.local:1,db.prod.svc",
                "a=http://db-0.db.own.svc.cluster.local:1,db.own.svc",
                None,
            ),
            (
                "$POD.${NAME}-peers.prod.svc %s.prod.svc prod.svc.local",
                "$POD.${NAME}-peers.own.svc %s.own.svc own.svc.local",
                None,
            ),
            ("redis://db.prod/0 DB.Prod:1", "redis://db.own/0 DB.own:1", None),
            ("db.$(NS).svc db.$NS.svc db.prod.svcs cat db.prod kubernetes.default.svc my.svc", "", None),
            ("orders.data.example.com orders.database", "", None),
            ("postgres://orders.data.svc.cluster.local/shop", "", Some(("orders.data.svc", true))),
            ("host=orders.data port=1", "", Some(("orders.data.svc", true))),
            ("$(SHARD).data.svc", "", Some(("*.data.svc", true))),
            ("db.staging.svc", "", Some(("db.staging.svc", false))),
            ("my-db.prod.svc", "", Some(("my-db.prod.svc", false))),
        ] {
            let mut names = names(Some("prod"), &deployed);
            assert_eq!(names.in_text(old), if new.is_empty() { old } else { new });
            assert_eq!(names.changes.is_empty(), new.is_empty(), "{old}");
            assert_eq!(
                names.foreign,
                foreign.map(|(name, exists)| (name.to_owned(), exists)).into_iter().collect()
            );
        }
        assert_eq!(names(None, &deployed).in_text("db.any.svc db.conf:1"), "db.own.svc db.conf:1");
    }

    #[test]
    fn encoded_data_and_settings_are_changed_but_no_label() {
        let secret = |host: &str, namespace: &str| {
            json!({
                "kind": "Secret",
                "metadata": {"name": "db.prod", "labels": {"namespace": "prod"}},
                "data": {"name": BASE64_STANDARD.encode(format!("pg://a:b@{host}/c")), "binary": "/w=="},
                "stringData": {"WATCH_NAMESPACE": namespace, "stage": "prod", "path": host},
            })
        };
        let mut object = secret("db.prod.svc", "prod");
        names(Some("prod"), &BTreeSet::new()).redirect(&mut object);
        assert_eq!(object, secret("db.own.svc", "own"));
    }

    #[test]
    fn any_text_is_redirected_without_other_changes() {
        let mut rng = history::Rng::new(1);
        let deployed = BTreeSet::new();
        let parts = ["db", ".", "svc", ".svc", "é", "-", "prod", ".prod", " ", "$", ":1"];
        for _ in 0..5000 {
            let whole: String = (0..rng.below(8)).map(|_| *rng.pick(&parts).unwrap()).collect();
            let mut names = names(Some("prod"), &deployed);
            let changed = names.in_text(&whole);
            assert_eq!((changed.replace("own", "prod"), changed == whole), (whole, names.changes.is_empty()));
        }
    }
}
