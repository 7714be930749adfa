use super::*;
use serde_json::json;

fn object(version: &str, kind: &str, name: &str, spec: Value) -> Value {
    let mut object =
        json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "prod"}});
    object["spec"] = spec;
    object
}

fn service(name: &str, spec: Value) -> Value {
    object("v1", "Service", name, spec)
}

/// Returns these fields of a pod in each kind that has pods. A container is added if they have none.
fn with_pods(mut spec: Value) -> [Value; 4] {
    spec.as_object_mut().unwrap().entry("containers").or_insert(json!([{"name": "a"}]));
    let template = json!({"template": {"spec": spec}});
    [
        object("v1", "Pod", "a", spec),
        object("apps/v1", "DaemonSet", "a", template.clone()),
        object("batch/v1", "Job", "a", template.clone()),
        object("batch/v1", "CronJob", "a", json!({"jobTemplate": {"spec": template}})),
    ]
}

fn confined(objects: &[Value], allowed: &str) -> Confined {
    let destination = Destination {
        namespace: "own".to_owned(),
        of_cluster: [("rbac.authorization.k8s.io".to_owned(), "ClusterRole".to_owned())].into(),
        services: ["orders.data".to_owned()].into(),
        replicas: [("web".to_owned(), 3)].into(),
    };
    let allowed: Vec<_> = allowed.split_whitespace().map(str::to_owned).collect();
    Confined::of(&Manifests::of(objects.to_vec()).allowing(&allowed), &destination)
}

#[test]
fn an_ordinary_chart_passes_as_it_is() {
    let term = json!({"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": "zone"});
    let container = json!({
        "name": "db", "image": "db:1", "args": ["--peer=db-0.db", "--api=kubernetes.default.svc"],
        "ports": [{"name": "sql", "containerPort": 1, "hostPort": 0}],
        "readinessProbe": {"httpGet": {"port": "sql"}}, "lifecycle": {"preStop": {"sleep": {"seconds": 1}}},
        "securityContext": {"privileged": false, "seLinuxOptions": {}, "capabilities": {"drop": ["ALL"], "add": ["CHOWN"]},
                            "seccompProfile": {"type": "RuntimeDefault"}},
    });
    let pod = json!({
        "containers": [container], "initContainers": [container], "hostNetwork": false, "priorityClassName": "",
        "resourceClaims": [],
        "securityContext": {"fsGroup": 1, "sysctls": []}, "tolerations": [{"operator": "Exists"}],
        "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": term}]}},
        "volumes": [{"name": "a", "emptyDir": {}}, {"name": "b", "csi": {"driver": "secrets", "readOnly": true}}],
    });
    let claim = json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}});
    let metadata = json!({"labels": {"app": "db"}, "annotations": {"checksum/config": "1", "helm.sh/resource-policy": "keep"}});
    let chart = [
        object(
            "apps/v1",
            "StatefulSet",
            "db",
            json!({"template": {"metadata": metadata, "spec": pod}, "volumeClaimTemplates": [claim]}),
        ),
        service("db", json!({"clusterIP": "None", "ports": [{"port": 1}]})),
        object("policy/v1", "PodDisruptionBudget", "db", json!({"maxUnavailable": 1})),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db", "namespace": "prod"}, "data": {"a": "YQ=="}}),
        json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": "db", "namespace": "prod"},
               "roleRef": {"name": "db"}, "subjects": [{"kind": "ServiceAccount", "name": "default", "namespace": "prod"}]}),
    ];

    let copy = confined(&chart, "");
    assert_eq!(json!(copy.objects).to_string(), json!(chart).to_string().replace("prod", "own"));
    assert_eq!(
        [&copy.changes, &copy.left_out, &copy.warnings, &copy.refusals].map(Vec::len),
        [0; 4],
        "{copy:?}"
    );
    assert!(copy.meets_baseline() && copy.claims().count() == 1);
}

#[test]
fn a_kind_that_is_not_known_is_left_out_by_name_unless_it_is_allowed() {
    for (version, kind) in [
        ("gateway.networking.k8s.io/v1alpha2", "TCPRoute"),
        ("traefik.io/v1alpha1", "IngressRouteTCP"),
        ("networking.k8s.io/v1", "Ingress"),
        ("serving.knative.dev/v1", "Service"),
        ("discovery.k8s.io/v1", "EndpointSlice"),
        ("batch/v1", "CronJob"),
        ("example.com/v1", "Invented"),
    ] {
        let objects = [object(version, kind, "edge", json!({}))];
        let copy = confined(&objects, "Other");
        assert!(copy.objects.is_empty() && copy.refusals.is_empty(), "{kind}");
        assert!(
            copy.left_out[0].starts_with(&format!("{kind} edge: "))
                && copy.left_out[0].ends_with(&format!("(--allow {kind})"))
        );
        assert_eq!(confined(&objects, kind).objects[0]["metadata"]["namespace"], "own");
    }
}

#[test]
fn a_field_that_reaches_outside_is_refused_by_name_in_each_kind_unless_it_is_allowed() {
    let volume = |source: &str, fields: Value| json!({"volumes": [{"name": "a", source: fields}]});
    let claim = |spec: Value| volume("ephemeral", json!({"volumeClaimTemplate": {"spec": spec}}));
    let rights = |fields: Value| json!({"initContainers": [{"securityContext": fields}]});
    for (field, spec) in [
        ("csi", volume("csi", json!({"driver": "smb.csi.k8s.io"}))),
        ("nfs", volume("nfs", json!({"server": "files", "readOnly": false}))),
        ("hostPath", volume("hostPath", json!({"path": "/srv"}))),
        ("flexVolume", volume("flexVolume", json!({"driver": "cifs"}))),
        ("volumeName", claim(json!({"volumeName": "orders"}))),
        ("selector", claim(json!({"selector": {}}))),
        ("namespace", claim(json!({"dataSourceRef": {"name": "orders", "namespace": "data"}}))),
        ("privileged", rights(json!({"privileged": true}))),
        ("capabilities", rights(json!({"capabilities": {"add": ["CHOWN", "SYS_TIME"]}}))),
        ("hostPID", json!({"hostPID": true})),
        ("invented", json!({"invented": false})),
    ] {
        let objects = with_pods(spec);
        let refusals = confined(&objects, "CronJob").refusals;
        assert!(
            refusals[0].starts_with(&format!("CronJob a, DaemonSet a, Job a, Pod a: {field} ")),
            "{refusals:?}"
        );
        assert!(confined(&objects, &format!("CronJob {field}")).refusals.is_empty(), "{field}");
    }
}

#[test]
fn a_field_that_the_system_can_do_without_is_removed_by_name_unless_it_is_allowed() {
    let term = json!({"topologyKey": "zone", "namespaceSelector": {}});
    for (field, spec) in [
        ("priorityClassName", json!({"priorityClassName": "critical"})),
        ("priority", json!({"priority": 1000})),
        ("schedulerName", json!({"schedulerName": "volcano"})),
        ("hostPort", json!({"containers": [{"ports": [{"containerPort": 1, "hostPort": 1}]}]})),
        (
            "namespaceSelector",
            json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}),
        ),
    ] {
        let objects = with_pods(spec);
        let count = |copy: &Confined| json!(copy.objects).to_string().matches(field).count();
        let copy = confined(&objects, "CronJob");
        assert!(count(&copy) == 0 && copy.refusals.is_empty() && copy.changes[0].contains(field), "{copy:?}");
        assert_eq!(count(&confined(&objects, &format!("CronJob {field}"))), 4);
    }
}

#[test]
fn all_pods_get_the_class_of_the_run_and_only_usual_rights_meet_the_baseline() {
    let mut copy = confined(&with_pods(json!({"priorityClassName": "critical"})), "CronJob");
    copy.set_priority_class("polite");
    assert!(copy.objects.iter().all(|object| pod_spec(object).unwrap()["priorityClassName"] == "polite"));

    let locking = json!({"containers": [{"securityContext": {"capabilities": {"add": ["IPC_LOCK"]}}}]});
    let copy = confined(&with_pods(locking), "");
    assert!(copy.refusals.is_empty() && !copy.meets_baseline());
}

#[test]
fn an_exported_service_keeps_nothing_that_leads_to_it_from_outside() {
    let ranges = ["192.0.2.0/24"];
    let mut exported = service(
        "web",
        json!({
            "type": "LoadBalancer", "clusterIP": "10.0.0.1", "externalIPs": ["192.0.2.1"], "loadBalancerSourceRanges": ranges,
            "ports": [{"port": 1, "nodePort": 2}],
        }),
    );
    exported["status"] = json!({});
    exported["metadata"] = json!({"name": "web", "uid": "1", "finalizers": ["a"], "annotations": {"tailscale.com/expose": "true"}});

    let copy = confined(std::slice::from_ref(&exported), "");
    let mut expected = service("web", json!({"type": "ClusterIP", "ports": [{"port": 1}]}));
    expected["metadata"] = json!({"name": "web", "namespace": "own", "annotations": {}});
    assert_eq!((&copy.objects[0], copy.changes.len()), (&expected, 6), "{copy:?}");

    let allowed = &confined(&[exported], "LoadBalancer tailscale.com").objects[0];
    assert_eq!(
        allowed["spec"],
        json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ranges, "ports": [{"port": 1}]})
    );
    assert_eq!(allowed["metadata"]["annotations"]["tailscale.com/expose"], "true");
}

#[test]
fn an_alias_passes_only_for_another_service_of_the_copy() {
    let alias = |name, target| service(name, json!({"type": "ExternalName", "externalName": target}));
    let copy = confined(&[alias("sql", "db.prod.svc.cluster.local"), service("db", json!({}))], "");
    assert!(
        copy.refusals.is_empty() && copy.objects[0]["spec"]["externalName"] == "db.own.svc.cluster.local"
    );

    for target in ["db.prod.svc.cluster.local", "orders.data.svc", "db.example.com"] {
        assert!(confined(&[alias("db", target)], "").refusals[0].contains(target));
        let copy = confined(&[alias("db", target)], "externalName");
        assert!(copy.refusals.is_empty() && copy.objects[0]["spec"]["externalName"] == target);
    }
}

#[test]
fn a_service_outside_the_manifests_is_refused_if_it_exists_and_named_if_not() {
    let using = |url: &str| with_pods(json!({"containers": [{"env": [{"name": "UPSTREAM", "value": url}]}]}));
    assert!(confined(&using("pg://orders.data/shop"), "").refusals[0].ends_with("(--allow orders.data.svc)"));
    assert!(confined(&using("pg://orders.data/shop"), "orders.data.svc").refusals.is_empty());

    let copy = confined(&using("traces.monitoring.svc:4317"), "");
    assert!(copy.refusals.is_empty() && copy.warnings[0].contains("traces.monitoring.svc"));
}

#[test]
fn a_workload_gets_the_replicas_of_its_role_and_variables_the_new_namespace() {
    let spec = |namespace| json!({"spec": {"containers": [{"env": [{"name": "POD_NAMESPACE", "value": namespace}]}]}});
    let copy = confined(&[object("apps/v1", "Deployment", "web", json!({"template": spec("prod")}))], "");
    assert_eq!(
        (&copy.objects[0]["spec"], copy.changes.len()),
        (&json!({"template": spec("own"), "replicas": 3}), 2)
    );
}

#[test]
fn what_does_not_fit_into_one_namespace_is_refused_whatever_is_allowed() {
    let role = object("rbac.authorization.k8s.io/v1", "ClusterRole", "reader", json!({}));
    assert_eq!(
        confined(&[role], "ClusterRole").refusals,
        ["ClusterRole reader would be installed for the whole cluster"]
    );

    let mut other = service("a", json!({}));
    other["metadata"]["namespace"] = "kube-system".into();
    assert!(confined(&[other, service("b", json!({}))], "").refusals[0].contains("kube-system, prod"));
}

#[test]
fn values_of_any_type_in_any_place_cause_no_panic() {
    fn any(rng: &mut history::Rng, depth: u64) -> Value {
        const WORDS: [&str; 12] = [
            "spec",
            "template",
            "metadata",
            "containers",
            "volumes",
            "type",
            "NodePort",
            "ExternalName",
            "annotations",
            "subjects",
            "data",
            "name",
        ];
        let word = |rng: &mut history::Rng| (*rng.pick(&WORDS).unwrap()).to_owned();
        match rng.below(if depth == 0 { 2 } else { 6 }) {
            0 => json!(rng.below(2)),
            1 => json!(word(rng)),
            2 => (0..2).map(|_| any(rng, depth - 1)).collect(),
            _ => Value::Object((0..6).map(|_| (word(rng), any(rng, depth - 1))).collect()),
        }
    }

    let mut rng = history::Rng::new(1);
    for (version, kind) in [("v1", "Service"), ("apps/v1", "Deployment"), ("v1", "Pod")].repeat(200) {
        let mut object = object(version, kind, "web", any(&mut rng, 3));
        if rng.coin(0.2) {
            object["metadata"] = any(&mut rng, 2);
        }
        let mut copy = confined(&[object], "");
        copy.set_priority_class("polite");
        assert_eq!(copy.objects.len(), 1);
    }
}
