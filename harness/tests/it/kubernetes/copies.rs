//! What a run creates for manifests, with a script in place of `kubectl`.

use crate::project::Project;
use crate::test_program::{Finish, ProgramResult, install_script};
use serde_json::{Value, json};
use std::fs;

/// Takes manifests in JSON, answers from the files named after kinds, and records what is created. It lists
/// no pods, which ends a run.
const KUBECTL: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
while case $1 in --*) ;; *) false;; esac; do shift; done
case $1 in
config) echo '{"contexts": [{"name": "main"}], "users": [{"user": {"exec": {}}}]}';;
version) [ ! -e logged-out ] || echo 'Enter the code AB-12.' >&2;;
patch) cat;;
api-resources) echo 'namespaces ns v1 false Namespace';;
create) tee -a created;;
get) if [ "$2" = services ]; then echo orders.data; else cat "./$2"; fi;;
esac
"#;

/// A project with the directory `k8s`, and a cluster.
struct Manifests(Project);

impl Manifests {
    /// `pod` and `claims` are part of its StatefulSet, and the cluster has a free volume and a class of low
    /// priority.
    fn new(mut pod: Value, claims: &Value) -> Manifests {
        let project = Manifests(Project::with(&[]));
        install_script(KUBECTL, &project.0.path("kubectl"));
        fs::create_dir(project.0.path("k8s")).expect("the directory is ours");

        pod["containers"] = json!([{"name": "db", "image": "db:1"}]);
        let spec = json!({"replicas": 2, "template": {"spec": pod}, "volumeClaimTemplates": claims});
        project.write("k8s/db.json", &json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec}));
        project.write("k8s/route.json", &json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "TLSRoute", "metadata": {"name": "db"}}));
        project.write(
            "storageclasses",
            &json!({"items": [{"metadata": {"name": "kept"}, "reclaimPolicy": "Retain"}]}),
        );
        project.write(
            "persistentvolumes",
            &json!({"items": [{"metadata": {"name": "restored"}, "spec": {"storageClassName": "kept"}}]}),
        );
        project.write("priorityclasses", &json!({"items": [{"value": -10}]}));
        project
    }

    fn write(&self, name: &str, value: &Value) {
        self.0.write(name, &value.to_string());
    }

    /// Tests the directory with further options. Returns the objects that were created, too.
    fn test(&self, options: &str) -> (ProgramResult, Vec<Value>) {
        let home = self.0.0.path();
        self.0.write("created", "");
        let mut command =
            self.0.command(&format!("test k8s --on kubernetes {options} --nemesis pod:delete -- true"));
        command.env("PATH", format!("{}:/usr/bin:/bin", home.display())).env("XDG_STATE_HOME", home);
        let ended = command.result();
        let created = self.0.read("created");
        let lists = serde_json::Deserializer::from_str(&created)
            .into_iter::<Value>()
            .map(|it| it.expect("it is JSON"));
        (ended, lists.flat_map(|list| list["items"].as_array().cloned().unwrap_or(vec![list])).collect())
    }
}

#[test]
fn a_copy_has_no_route_no_privileges_and_a_class_that_never_preempts() {
    let (ended, created) = Manifests::new(json!({"priorityClassName": "critical"}), &json!([])).test("");
    let [own, helpers, class, db] = &created[..] else { panic!("{created:?}\n{}", ended.transcript()) };

    let standard =
        |namespace: &Value| namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"].clone();
    assert_eq!([standard(own), standard(helpers)], ["baseline", "privileged"]);
    assert_eq!(db["metadata"]["namespace"], own["metadata"]["name"]);
    assert_eq!(db["spec"]["template"]["spec"]["priorityClassName"], class["metadata"]["name"]);
    assert_eq!(class["preemptionPolicy"], "Never");
    assert_eq!(class["metadata"]["ownerReferences"][0]["name"], own["metadata"]["name"]);
    assert!(
        ended.err.contains("leaves out TLSRoute db") && ended.err.contains("priorityClassName is removed"),
        "{}",
        ended.err
    );
}

#[test]
fn nothing_is_created_until_each_way_out_is_allowed() {
    let pod = json!({"volumes": [{"csi": {"driver": "smb.csi.k8s.io"}}], "hostAliases": [{"hostnames": ["orders.data"]}]});
    let project = Manifests::new(pod, &json!([{"spec": {"storageClassName": "kept"}}]));
    let (ended, created) = project.test("");
    assert!(ended.code == Some(255) && created.is_empty(), "{}", ended.transcript());
    for cause in
        ["existing volume restored (--allow prepared-volumes)", "(--allow csi)", "(--allow orders.data.svc)"]
    {
        assert!(ended.err.contains(cause), "{cause}: {}", ended.err);
    }

    let (ended, created) =
        project.test("--allow prepared-volumes,csi,orders.data.svc --allow TLSRoute,preemption");
    assert_eq!(
        Vec::from_iter(created.iter().map(|it| &it["kind"])),
        ["Namespace", "Namespace", "StatefulSet", "TLSRoute"]
    );
    assert!(ended.err.contains("has the policy Retain"), "{}", ended.err);

    // What the user may not list may be there.
    fs::remove_file(project.0.path("persistentvolumes")).unwrap();
    let (ended, created) = project.test("--allow csi,orders.data.svc");
    assert!(created.is_empty() && ended.err.contains("cannot list the persistentvolumes"), "{}", ended.err);
}

#[test]
fn a_dry_run_says_what_would_be_created_changed_and_left_out() {
    let project = Manifests::new(json!({"priority": 5}), &json!([]));
    let (ended, created) = project.test("--dry-run");
    let sections: Vec<_> = ended.out.split("\n\n").collect();
    assert!(
        ended.code == Some(0) && created.is_empty() && !project.0.path("store").exists(),
        "{}",
        ended.transcript()
    );
    for (heading, line) in
        [("create", "StatefulSet db"), ("change", "priority is removed"), ("leave out", "TLSRoute db")]
    {
        let has_it =
            |section: &&str| section.starts_with(&format!("It would {heading}:")) && section.contains(line);
        assert!(sections.iter().any(has_it), "{heading}: {}", ended.out);
    }

    let (ended, _) = Manifests::new(json!({"hostIPC": true}), &json!([])).test("--dry-run");
    ended.assert_err(255, &["--allow hostIPC"]);
}

#[test]
fn the_request_of_a_credential_plugin_is_shown_once() {
    let project = Manifests::new(json!({}), &json!([]));
    project.write("logged-out", &Value::Null);
    assert_eq!(project.test("--dry-run").0.err, "Enter the code AB-12.\n");
}
