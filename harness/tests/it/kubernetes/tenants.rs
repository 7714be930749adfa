//! Copies of manifests beside another tenant, on a real cluster. The folder `tenants` has the objects of
//! both.

use super::cluster::Cluster;
use crate::test_program::wait_at_most;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::{self, sleep};
use std::time::Duration;

const ONE_FAULT: &str = "--on kubernetes --nemesis pod:delete:one --nemesis-interval 2s --time-limit 5s";

impl Cluster {
    /// Starts a cluster whose only machine the tenant fills, except for what the helpers of some runs
    /// request.
    fn with_tenant() -> Cluster {
        let cluster = Cluster::start();
        let processors: u32 = cluster
            .kubectl("get node node --output=jsonpath={.status.allocatable.cpu}")
            .parse()
            .expect("it is a number");
        fs::create_dir_all(cluster.path("project/ledger/templates"))
            .and_then(|()| fs::create_dir(cluster.path("files")))
            .expect("they can be created");

        for name in
            "tenant.yaml route.yaml hungry.yaml scratch.yaml reporter.yaml ledger/templates/all.yaml suite.py"
                .split(' ')
        {
            let text = fs::read_to_string(
                Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/kubernetes/tenants").join(name),
            );
            let text =
                text.expect("it exists").replace("FILES", &cluster.path("files").display().to_string());
            let text = text.replace("PROCESSORS", &format!("{}m", processors * 1000 - 200));
            fs::write(cluster.path("project").join(name), text).expect("it can be written");
        }

        cluster.kubectl("create --filename=project/tenant.yaml");
        cluster.kubectl("rollout status --namespace=tenant deployment/shop");
        cluster.kubectl("create --filename=project/route.yaml");
        wait_at_most(120, "the tenant has posted to itself", || {
            cluster.files().values().any(|text| text == "posted\n")
        });
        cluster
    }

    fn files(&self) -> BTreeMap<PathBuf, String> {
        let files = fs::read_dir(self.path("files"))
            .expect("it was created")
            .map(|file| file.expect("it can be read").path());
        files.map(|file| (file.clone(), fs::read_to_string(file).expect("it is text"))).collect()
    }

    fn objects_of_tenant(&self) -> String {
        self.kubectl(
            "get --namespace=tenant --output=json pods,deployments,services,configmaps,secrets,tcproutes",
        ) + &self.kubectl("get --output=json persistentvolume/restored")
            + &self.kubectl("get --output=json priorityclasses,storageclasses")
    }

    /// Writes what the tenant has deployed as `exported.json`, but with pods that need neither its directory
    /// nor the whole machine.
    fn export(&self) {
        let all = self.kubectl("get --namespace=tenant --output=json deployment/shop service/shop configmap/shop secret/shop tcproute/shop");
        let mut all: Value = serde_json::from_str(&all).expect("it is JSON");
        let pod = &mut all["items"][0]["spec"]["template"]["spec"];
        pod["volumes"][1] = json!({"name": "data", "emptyDir": {}});
        pod["containers"][0]["resources"] = json!({});
        all["items"][0]["spec"]["replicas"] = 2.into();
        fs::write(self.path("project/exported.json"), all.to_string()).expect("it can be written");
    }
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_five_charts_leave_each_object_and_file_of_another_tenant_as_it_was() {
    let cluster = Cluster::with_tenant();
    cluster.export();
    let before = (cluster.objects_of_tenant(), cluster.files());

    // The first is a stateless tier with the default faults.
    let charts = [
        (
            "exported.json --on kubernetes --seed 1 --nemesis-interval 3s".to_owned(),
            0,
            ["leaves out TCPRoute shop", "VALID under kill, pause, pod"],
        ),
        (
            format!("ledger {ONE_FAULT}"),
            0,
            ["leaves out CronJob backup", "PersistentVolumes of the run stay"],
        ),
        (format!("hungry.yaml {ONE_FAULT}"), 255, ["Insufficient cpu", "preemptionPolicy=Never"]),
        (
            format!("scratch.yaml {ONE_FAULT}"),
            255,
            ["could bind the existing volume restored", "--allow prepared-volumes"],
        ),
        (format!("reporter.yaml {ONE_FAULT}"), 255, ["--allow hostPath", "--allow shop.tenant.svc"]),
    ];
    let test = |(words, code, texts): (String, i32, [&str; 2])| {
        cluster.expect(&format!("test {words} -- python3 suite.py"), code, &texts);
    };
    thread::scope(|scope| charts.map(|chart| scope.spawn(move || test(chart))).len());

    cluster.await_no_namespace_of_a_run();
    wait_at_most(120, "the classes of the runs are removed", || {
        sleep(Duration::from_millis(500));
        cluster.kubectl("get priorityclasses --selector=tribunal --output=name").is_empty()
    });
    assert_eq!((cluster.objects_of_tenant(), cluster.files()), before);

    // The harm is real, also for a pod without a class.
    let pod = || cluster.kubectl("get --namespace=tenant pods --output=name");
    let harm = |chart: &str, allowed: &str| {
        let state = (pod(), cluster.files());
        let ended = cluster
            .run(&format!("up {chart} --on kubernetes --unprivileged --allow {allowed} -- true"), "harm");
        assert_ne!((pod(), cluster.files()), state, "{}", ended.transcript());
    };
    harm("reporter.yaml", "hostPath,shop.tenant.svc");
    harm("scratch.yaml", "prepared-volumes");
    harm("hungry.yaml", "preemption");
}
