//! `--on kubernetes`: pods as nodes, on a real kubelet.

use super::cluster::Cluster;
use crate::project::Project;
use crate::test_program::{Finish, ProgramResult, history_so_far, wait_at_most};
use history::Rng;
use linux::process::{Process, children};
use nix::sys::signal::Signal;
use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::thread::{self, sleep};
use std::time::Duration;

/// Runs in a pod of web.yaml. It succeeds if the server at each address answers quickly, and with the true
/// time.
const PROBE: &str = "
import email.utils, http.client, sys, time
for address in sys.argv[1:]:
    connection = http.client.HTTPConnection(address, 8080, timeout=1)
    connection.request('GET', '/')
    assert abs(email.utils.parsedate_to_datetime(connection.getresponse().headers['Date']).timestamp() - time.time()) < 2
";

/// Faults that last until the run is killed.
const LASTING: [&str; 6] = [
    "pause:all",
    "partition:halves",
    "packets:hold:all",
    "clock:jump=1h:all",
    "pressure:freeze:all",
    "pod:scale",
];

impl Cluster {
    /// Starts a cluster of two machines, whose project has the examples, and `mended.yaml`, the twin of
    /// `web.yaml`.
    fn with_examples() -> Cluster {
        let cluster = Cluster::of_machines(2);
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../targets/systems/examples/pods");
        for name in ["etcd.yaml", "redis.yaml", "web.yaml", "suite.py"] {
            fs::copy(examples.join(name), cluster.path("project").join(name)).expect("the example exists");
        }
        cluster.variant("mended.yaml", "value: \"no\"", "value: \"yes\"");
        cluster
    }

    /// Writes `web.yaml` with one change under another name.
    fn variant(&self, name: &str, old: &str, new: &str) {
        let web = fs::read_to_string(self.path("project/web.yaml")).expect("it was copied");
        assert!(web.contains(old), "{old}");
        fs::write(self.path("project").join(name), web.replacen(old, new, 1)).expect("it can be written");
    }

    /// Deploys the mended web server as a user would.
    fn deploy(&self, namespace: &str) {
        self.kubectl(&format!("create namespace {namespace}"));
        self.kubectl(&format!("create --namespace={namespace} --filename=project/mended.yaml"));
        self.kubectl(&format!("rollout status --namespace={namespace} deployment/web"));
    }

    /// Returns whether the web server in a namespace is as it was deployed, and without any fault.
    fn is_sound(&self, namespace: &str) -> bool {
        let get = |what: &str| self.kubectl(&format!("get --namespace={namespace} {what}"));
        let addresses = get("pods --output=jsonpath={.items[*].status.podIP}");
        let mut probe = Command::new(self.path("bin/kubectl"));
        probe.args([
            "exec",
            "--request-timeout=5s",
            "--namespace",
            namespace,
            "deployment/web",
            "--",
            "python3",
            "-c",
            PROBE,
        ]);

        addresses.split(' ').count() == 2
            && get("deployment/web --output=jsonpath={.spec.replicas}{.metadata.labels}") == "2"
            && get("pods --selector=tribunal --output=name").is_empty()
            && probe.args(addresses.split(' ')).output().is_ok_and(|output| output.status.success())
    }

    /// Starts `tribunal up` for the pods of a namespace, and injects a fault that lasts.
    fn disturb(&self, namespace: &str, fault: &str) -> Child {
        let up = self
            .command(&format!("up mended.yaml --on kubernetes --namespace {namespace}"), namespace)
            .spawn();
        wait_at_most(120, "the fault is in force", || {
            sleep(Duration::from_millis(300));
            // Without traffic, a fault of the network is doubtful.
            matches!(self.run(&format!("fault {fault}"), namespace).code, Some(0 | 2))
        });
        up.expect("the program starts")
    }
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_reference_nodes_in_pods_get_each_fault_and_a_known_bug_is_found_again() {
    let cluster = Cluster::with_examples();
    for faults in ["partition,kill,pause,packets", "clock,pressure,connection:reset,partition:clients/n1"] {
        let words = format!(
            "test raft --on kubernetes --nodes 3 --seed 1 --time-limit 25s --nemesis-interval 2s --nemesis {faults}"
        );
        let ended = cluster.expect(&words, 0, &["VALID under"]);
        assert!(ended.out.lines().next().unwrap().contains("of context admin"));
    }

    // Faults of requests do not read the protocol of the reference node.
    cluster.expect(
        "test raft --on kubernetes --nodes 3 --seed 1 --time-limit 10s --nemesis-interval 2s --nemesis request:lose-reply",
        2,
        &["the reply to data was lost, but the protocol is unknown", "linearizable  valid"],
    );

    let steps =
        ["delete", "force", "evict", "scale", "rollout"].into_iter().zip(0..).map(|(variant, number)| {
            format!(r#"[{}, "pod:{variant}:n2"], [{}, "repair:pod"]"#, 12 * number + 1, 12 * number + 3)
        });
    fs::write(cluster.path("project/plan.json"), format!("[{}]", Vec::from_iter(steps).join(","))).unwrap();
    cluster.expect(
        "test raft --on kubernetes --nodes 3 --time-limit 55s --plan plan.json",
        0,
        &["pod 5 installed\n"],
    );
    let events = fs::read_to_string(cluster.path("store/latest/nodes/n2/events.log")).unwrap();
    assert!(events.contains("Pod node-1: Killing"), "{events}");

    let bug = "--bug stale-local-reads --nemesis partition:isolate:one --nemesis-interval 2s";
    cluster.expect(
        &format!("test raft --on kubernetes --nodes 3 --seed 1 --time-limit 6s {bug}"),
        1,
        &["stale read"],
    );
    let run = cluster.path("store/latest").canonicalize().unwrap();
    cluster.expect(&format!("replay {} --times 2", run.display()), 1, &["2 runs in a new namespace"]);
    cluster.expect(&format!("shrink {} --time-budget 60s", run.display()), 1, &["left after"]);
    cluster.await_no_namespace_of_a_run();
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_etcd_in_a_stateful_set_is_valid_ten_times_with_deletions_and_a_rollout() {
    let cluster = Cluster::with_examples();
    // A fault is skipped until the last pod is back, which takes more than ten seconds on a busy machine.
    let plan = r#"[[1, "pod:delete:primaries"], [3, "repair:pod"], [26, "pod:force:one"], [27, "repair:pod"],
        [50, "pod:rollout"], [64, "repair:pod"]]"#;
    fs::write(cluster.path("project/plan.json"), plan).unwrap();

    let test = |seed| {
        let words = format!(
            "test etcd --on kubernetes --manifests etcd.yaml --plan plan.json --time-limit 66s --rate 40 --seed {seed}"
        );
        cluster.expect(&words, 0, &["pod 3 installed\n"]);
    };
    thread::scope(|scope| [1..=5, 6..=10].map(|seeds| scope.spawn(|| seeds.for_each(test))).len());
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_redis_in_pods_loses_writes_and_only_a_server_that_drains_survives_a_rollout() {
    let cluster = Cluster::with_examples();
    let redis = "test redis --on kubernetes --manifests redis.yaml --workload set --seed 1 --time-limit 20s --rate 50";
    cluster.expect(
        &format!("{redis} --nemesis partition:isolate:primaries:lasting=8s"),
        1,
        &["lost element"],
    );

    let rollout = "--on kubernetes --nemesis pod:rollout --nemesis-interval 3s --time-limit 25s --seed 1 -- python3 suite.py";
    cluster.expect(&format!("test web.yaml {rollout}"), 1, &["the command  invalid", "inject pod:rollout"]);
    cluster.expect("init --manifests mended.yaml", 0, &["tribunal test ./tribunal.toml --on kubernetes"]);
    cluster.expect(&format!("test tribunal.toml {rollout}"), 0, &["VALID under pod"]);

    let idle = "test mended.yaml --on kubernetes --nemesis pod:delete:one --time-limit 5s --nemesis-interval 2s -- true";
    cluster.expect(idle, 2, &["without an answer of any node"]);

    // The loss of the relay resets all connections, which is not the server's fault.
    let test = cluster.command(&format!("test mended.yaml {rollout}"), "lost").spawn().unwrap();
    wait_at_most(120, "a rollout has begun", || history_so_far(&cluster.path("lost")).contains("rollout"));
    cluster.kubectl(
        "delete pods --all-namespaces --selector=app.kubernetes.io/name=tribunal-clients --wait=false",
    );
    let ended = ProgramResult::of(test.wait_with_output().unwrap());
    assert!(ended.code == Some(255) && !ended.out.contains("INVALID"), "{}", ended.transcript());

    let client = "[client]\nrole = 'web'\nport = 8080\nservice = 'web'\ndriver = 'http'\nget = { request = 'GET /' }\n\
                  [workloads.pages.operations]\nget = {}\n[[check]]\nname = 'a'\nlog = 'Traceback'";
    fs::write(
        cluster.path("project/client.toml"),
        format!("name = 'web'\nmanifests = 'mended.yaml'\nroles.web = 2\n{client}"),
    )
    .unwrap();
    cluster.expect(
        "test client.toml --on kubernetes --nemesis pod:delete:one --time-limit 10s --rate 10",
        0,
        &[", 0 unknown"],
    );
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_a_killed_controller_leaves_no_fault_and_never_touches_another_namespace() {
    let cluster = Cluster::with_examples();
    cluster.deploy("other");
    let bystander = || cluster.kubectl("get --namespace=other pods,deployments,services --output=json");
    let await_soundness =
        |namespace: &str| wait_at_most(60, "no fault is left", || cluster.is_sound(namespace));

    // Each fault shows in the probe, so that its absence means something.
    for (namespace, faults) in [("a", &LASTING[..3]), ("b", &LASTING[3..])] {
        cluster.deploy(namespace);
        for fault in faults {
            let mut up = cluster.disturb(namespace, fault);
            assert!(!cluster.is_sound(namespace), "{fault}");
            up.kill().and_then(|()| up.wait()).unwrap();
            await_soundness(namespace);
        }
    }

    let before = bystander();
    let faults = LASTING.join(",");
    let kill_ten = |namespace: Option<&str>| {
        let mut rng = Rng::new(1).split(namespace.unwrap_or("own"));
        for seed in 0..10 {
            let place = namespace.map(|name| format!(" --namespace {name}")).unwrap_or_default();
            let words = format!(
                "test mended.yaml --on kubernetes{place} --seed {seed} --nemesis {faults} --nemesis-interval 1s -- sleep 0.5"
            );
            let mut test = cluster.command(&words, "killed").spawn().unwrap();
            sleep(Duration::from_millis(rng.below(20_000)));
            assert!(
                test.try_wait().unwrap().is_none(),
                "{}",
                ProgramResult::of(test.wait_with_output().unwrap()).transcript()
            );
            test.kill().and_then(|()| test.wait()).unwrap();
            namespace.map_or_else(|| cluster.await_no_namespace_of_a_run(), await_soundness);
        }
    };
    thread::scope(|scope| {
        [Some("a"), Some("b"), None].map(|namespace| scope.spawn(move || kill_ten(namespace))).len()
    });
    assert!(bystander() == before && cluster.is_sound("other"));
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_helpers_end_their_faults_when_the_controllers_machine_is_lost_and_clean_removes_the_rest() {
    let cluster = Cluster::with_examples();
    cluster.deploy("shop");
    let mut up = cluster.disturb("shop", "pod:scale");
    cluster.expect(&format!("fault pause:all --run {}", cluster.path("shop/latest").display()), 0, &[]);

    // A stopped process sends nothing and closes nothing, like one on a machine without network.
    let controller = Process::of(up.id()).unwrap();
    let others = children(up.id());
    controller.signal(Signal::SIGSTOP as i32).unwrap();
    wait_at_most(60, "the helpers have exited", || {
        sleep(Duration::from_secs(1));
        let phases = cluster.kubectl(
            "get pods --namespace=shop --selector=tribunal --output=jsonpath={.items[*].status.phase}",
        );
        phases.split(' ').all(|phase| phase == "Succeeded")
    });
    let state = cluster
        .kubectl("exec --namespace=shop deployment/web -- python3 -c print(open('/proc/1/status').read())");
    assert!(state.contains("State:") && !state.contains("(stopped)"), "{state}");

    for process in others.iter().chain([&controller]) {
        drop(process.signal(Signal::SIGKILL as i32));
    }
    up.wait().unwrap();
    assert!(!cluster.is_sound("shop"));
    // As on another machine, which has no record of the run.
    fs::remove_dir_all(cluster.path("state-of-user")).unwrap();
    cluster.expect("clean --namespace shop", 0, &["has left in namespace shop of context admin"]);
    wait_at_most(60, "it is scaled up again", || cluster.is_sound("shop"));

    let mut up = cluster.command("up mended.yaml --on kubernetes", "own").spawn().unwrap();
    wait_at_most(120, "the pods are up", || cluster.path("own/latest").exists());
    assert!(
        !cluster.expect("clean --kube-context admin", 0, &[]).out.contains("removed the namespace"),
        "its run goes on"
    );
    for process in children(up.id()).iter() {
        drop(process.signal(Signal::SIGKILL as i32));
    }
    up.kill().and_then(|()| up.wait()).unwrap();
    cluster.expect("clean", 0, &["removed the namespace tribunal-"]);
    cluster.await_no_namespace_of_a_run();
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_pods_that_cannot_run_get_a_cause_and_a_remedy_and_the_roles_of_the_manual_suffice() {
    let cluster = Cluster::with_examples();
    cluster.variant("image.yaml", "python:1", "localhost/missing:1");
    cluster.variant("pending.yaml", "      volumes:", "      nodeSelector: {disk: none}\n      volumes:");
    cluster.variant("global.yaml", "apiVersion: v1\n", "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: a}\n---\napiVersion: v1\n");
    let job = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: migrate}\nspec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, \
               containers: [{name: a, image: 'python:1', command: [python3, -c, 'exit(\"no database\")']}]}}}\n---\napiVersion: v1\n";
    cluster.variant("job.yaml", "apiVersion: v1\n", job);
    let refuse = |(words, code, texts): (&str, i32, [&str; 2])| {
        let ended = cluster.expect(&format!("test --on kubernetes {words}"), code, &texts);
        assert!(!ended.out.contains("VALID") && !ended.out.contains("UNKNOWN"), "{}", ended.out);
    };
    let mistakes = [
        ("raft --kube-context prod", 254, ["cannot locate context prod", "kubectl config get-contexts"]),
        (
            "raft --kube-context user",
            254,
            ["create namespaces", "ClusterRole in docs/reference/kubernetes.md"],
        ),
        ("raft --tribunal-image localhost/missing:1", 255, ["localhost/missing:1", "--tribunal-image"]),
        ("raft --tribunal-image python:1", 255, ["executable file not found", "--tribunal-image"]),
        ("image.yaml -- true", 255, ["localhost/missing:1", "imagePullSecrets"]),
        ("pending.yaml -- true", 255, ["didn't match Pod's node affinity/selector", "stays pending"]),
        ("job.yaml -- true", 255, ["cannot start the pod migrate-", "no database"]),
        (
            "global.yaml -- true",
            255,
            ["ClusterRole a would be installed for the whole cluster", "--namespace"],
        ),
        (
            "web.yaml --namespace nowhere -- true",
            254,
            ["there are none", "Check the context and the namespace"],
        ),
    ];
    thread::scope(|scope| mistakes.map(|mistake| scope.spawn(move || refuse(mistake))).len());
    cluster.await_no_namespace_of_a_run();

    cluster.deploy("shop");
    cluster.kubectl("label namespace shop pod-security.kubernetes.io/enforce=baseline");
    cluster.kubectl("create secret generic shop --namespace=shop --from-literal=LICENCE=canary-of-secret");
    cluster.kubectl("set env --namespace=shop deployment/web --from=secret/shop");
    cluster.kubectl("set env --namespace=shop deployment/web DB_PASSWORD=canary-of-env");
    cluster.kubectl("set resources --namespace=shop deployment/web --limits=memory=1Gi");
    cluster.kubectl("rollout status --namespace=shop deployment/web");
    cluster.kubectl("create quota limits --namespace=shop --hard=limits.memory=16Gi");
    cluster.create_role("reference/kubernetes.md", "Role", "shop");
    cluster.kubectl("create rolebinding tribunal --namespace=shop --role=tribunal --user=user");
    let shop = "--on kubernetes --kube-context user --namespace shop";
    cluster.expect(
        &format!("doctor {shop}"),
        0,
        &["partition  no      it needs a pod with `privileged`", "pod        yes"],
    );
    for variant in ["evict", "scale", "rollout"] {
        let faults = format!("--nemesis pod:{variant}:one --nemesis-interval 2s --time-limit 5s");
        let ended = cluster.expect(
            &format!("test mended.yaml {shop} {faults} -- python3 suite.py"),
            0,
            &["VALID under pod"],
        );
        assert_eq!(ended.err, "");
    }
    wait_at_most(60, "nothing is left", || cluster.is_sound("shop"));

    // The server logs the path of each request.
    let leak = "import os, urllib.request\n\
                urllib.request.urlopen('http://' + os.environ['TRIBUNAL_SERVICE_WEB'] + '/leak/canary-of-secret/canary-of-env')";
    fs::write(cluster.path("project/leak.py"), leak).unwrap();
    let leaking = format!("test mended.yaml {shop} --nemesis none --time-limit 5s -- python3 leak.py");
    let ended = cluster.run(&leaking, "store");
    let log = |node: &str| fs::read_to_string(cluster.path(&format!("store/latest/nodes/{node}/node.log")));
    let logs = log("n1").unwrap() + &log("n2").unwrap();
    assert!(logs.contains("/leak/****") && !logs.contains("canary"), "{logs}\n{}", ended.transcript());

    cluster.create_role("reference/kubernetes.md", "ClusterRole", "default");
    cluster.kubectl("create clusterrolebinding tribunal --clusterrole=tribunal --user=user");
    cluster.expect(
        "test etcd --on kubernetes --kube-context user --manifests etcd.yaml --time-limit 15s --rate 30",
        0,
        &["VALID under"],
    );
}

#[test]
fn pods_of_the_user_are_never_tested_without_an_option_that_names_their_namespace() {
    let project = Project::with(&[("shop.toml", "name = 'shop'\nmanifests = []\nroles.web = 2")]);

    for (words, remedy) in [
        (
            "test shop.toml --on kubernetes -- true",
            "name the namespace in which its pods run with --namespace",
        ),
        ("test etcd --on kubernetes --selector app=etcd", "you must also name their namespace"),
        ("test etcd --on kubernetes --namespace db", "choose its pods with --selector"),
        ("test etcd --on kubernetes --namespace= --selector app=etcd", "small letters"),
        ("test etcd --on kubernetes --namespace db --manifests etcd.yaml", "use one of them"),
        ("test raft --on kubernetes --namespace db", "in a namespace of its own"),
        ("test shop.toml --on local -- true", "add --on kubernetes"),
        ("test etcd --on local --namespace db", "it requires --on kubernetes"),
        ("test raft --on sim --dry-run", "it requires --on kubernetes"),
        ("up raft --on kubernetes --dry-run", "give it to `tribunal test`"),
        ("test raft --on local --nemesis pod", "it needs --on kubernetes"),
        ("test raft --on kubernetes", "kubectl: it is not in PATH"),
    ] {
        project.command(words).env("PATH", project.0.path()).result().assert_err(254, &[remedy]);
    }
}
