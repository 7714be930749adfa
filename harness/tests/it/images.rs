//! Compose files in the simulator.

use crate::project::Project;
use crate::test_program::{Finish, install, latest_digest, wait_until};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/images");
const TICKETS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/applications/tickets");
const OF_STORE: &str = "/usr/bin/redis-{server,cli}";
const OF_SHOP: &str = "/usr/bin/{python3,redis-server} /usr/sbin/{gosu,nginx} /sbin/ldconfig /etc/ld.so.cache /usr/lib/{python3.*,postgresql} \
                       /usr/share/{postgresql,zoneinfo/UTC} /usr/lib/python3/dist-packages/{grpc,psycopg,six.py,typing_extensions.py}";
const OF_GUNICORN: &str = "/usr/bin/{python3,gunicorn,redis-server} /usr/lib/python3.* \
                           /usr/lib/python3/dist-packages/{gunicorn*,pkg_resources}";
const STORE: &str = r#"name = "store"
    compose = "view.yaml"
    roles.store = 1
    client = { driver = "redis", role = "store", port = 6379 }
    guarantees = { set = "all", faults = ["kill", "crash:lost"] }
    check = [{ name = "assertions", assertions = true }]"#;
const IN_IMAGE: &str = r#"name = "store"
    nodes = 1
    cluster.simulate_image = true
    client.driver = "redis"
    guarantees = { set = "all", faults = ["kill", "crash"] }
    [[process]]
    name = "redis"
    user = "service"
    setup = ["cat", "bound/file"]
    start = ["redis-server", "--protected-mode", "no", "--dir", "{{ data }}", "--appendonly", "yes", "--appendfsync", "always"]
    ports.client = 6379"#;

/// A project with an image of its own, which is removed on drop.
struct Services(Project);

impl Services {
    fn with_image_of(paths: &str) -> Services {
        let services = Services(Project::votes(STORE));
        services.shell(&format!(
            "cp '{FILES}'/* . && mkdir bound && echo mine >bound/file && echo IMAGE=test-image-$$ >.env && . ./.env && ./import.sh $IMAGE {paths}"
        ));
        services
    }

    fn shell(&self, line: &str) -> String {
        self.0.shell(line)
    }

    /// Runs a valid test with images of the engine, and again as a user who has only an archive. The
    /// histories must be equal.
    fn twice(&self, line: &str) {
        let project = &self.0;
        let ordinary = 1;
        project.expect(0, line);
        if !project.path("tribunal").exists() {
            install(Path::new(env!("CARGO_BIN_EXE_tribunal")), &project.path("tribunal"));
            self.shell(". ./.env; docker save $(docker images --format '{{.Repository}}' | grep -Ex \"$IMAGE(-view)?\") >images.tar; chmod 777 .; chown -R 1:1 bound");
        }

        let mut second = Command::new(project.path("tribunal"));
        second.args(line.split(' ')).current_dir(project.path("")).uid(ordinary).gid(ordinary);
        second.env("HOME", project.path("")).env_remove("XDG_CACHE_HOME").env("TRIBUNAL_STORE", "other");
        second.env("TRIBUNAL_IMAGE_ARCHIVES", "images.tar").result().assert_code(0);
        assert_eq!(latest_digest(&project.path("store")), latest_digest(&project.path("other")), "{line}");
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        self.shell(". ./.env; docker compose -p $IMAGE down --volumes --timeout 0 || true; docker rmi $IMAGE-view $IMAGE || true");
    }
}

#[test]
#[ignore = "real: needs root, Docker, Compose and Redis"]
fn simulated_containers_see_what_those_of_an_engine_see() {
    let services @ Services(project) = &Services::with_image_of(OF_STORE);
    let test =
        "test --compose view.yaml --on sim --time-limit 300ms --nemesis none -- redis-cli -p 16379 ping";
    let warnings = project.expect(0, test).err;
    assert!(warnings.contains("store has exited, and its restart policy has started it again"), "{warnings}");
    assert_eq!(project.reports()["assertions"]["summary"], "0 of 1 assertions failed");
    assert_eq!(project.read("bound/file"), "mine\n");
    assert!(!project.path("store/latest/nodes/volumes").exists(), "a valid run keeps no data");

    let real = services.shell(". ./.env; docker compose -f view.yaml -p $IMAGE run --rm -T view");
    // The bound file is a secret of the project too. Only its text becomes stars.
    let real = real.replace("mine", "****");
    let simulated = project.read("store/latest/nodes/service-view-1/output.log");
    assert!(
        real.contains("uid=999") && real.ends_with("end\n") && simulated.contains(&real),
        "{real}{simulated}"
    );

    services.shell("sed -i 's/sleep 1;/exit 7;/' view.yaml");
    project
        .run(test)
        .assert_err(255, &["on prepare, which gets no faults, the container has ended with exit status: 7"]);
    services.shell("sed -i 's/user: service/network_mode: host/' view.yaml");
    assert!(project.expect(254, test).err.contains("does not support `network_mode` of store"));
}

#[test]
#[ignore = "real: needs root, Docker, Compose and Redis"]
fn volumes_of_simulated_containers_keep_only_synced_data_and_runs_repeat_for_any_user() {
    let services = Services::with_image_of(OF_STORE);
    let test = "test app.toml --on sim --seed 1 --rate 20 --time-limit 4s --nemesis-interval 1s --nemesis crash:lost,kill:terminate,sparse";
    services.twice(test);

    services.shell("printf 'SYNC=no\\nHOLDS=false\\n' >>.env; chown -R 0:0 bound");
    let found = services.0.expect(1, test).out;
    assert!(found.contains("lost element") && found.contains("has failed on view-1"), "{found}");
}

#[test]
#[ignore = "real: needs root, Docker, Compose and Redis"]
fn containers_run_the_test_commands_of_antithesis_and_their_layers_lose_power() {
    let services @ Services(project) = &Services::with_image_of(OF_STORE);
    services.shell("mkdir template; for it in first {parallel,serial,singleton}_driver anytime eventually finally; do ln commands.sh template/${it}_a; done");
    let test = |seed| {
        format!(
            "test --compose counter.yaml --on sim --seed {seed} --time-limit 10s --nemesis crash:lost,sparse --nemesis-interval 2s"
        )
    };
    for seed in 1..=4 {
        assert!(project.expect(0, &test(seed)).out.contains("never held: \"the count is negative\""));
    }
    assert_eq!(services.shell("sort -u store/*/2*/nodes/*/commands/*.start").lines().count(), 7);

    services.shell("echo SYNC=no >>.env");
    assert!(project.expect(1, &test(1)).out.contains("has failed on client-1 at "));
    assert!(project.expect(1, "replay store/latest").out.contains("event for event"));
    services.shell("sed -i '/^assert()/i exit 3' template/{finally,eventually}_a; echo SYNC=always >>.env");
    assert!(project.expect(1, &test(1)).out.contains("ended with exit status 3"));

    // The processes of a definition run in an image too.
    project
        .write("app.toml", &format!("image = '{}'\n{IN_IMAGE}", services.shell(". ./.env; printf $IMAGE")));
    project.expect(0, "test app.toml --on sim --seed 1 --rate 20 --time-limit 3s --nemesis-interval 1s --nemesis crash:lost,kill:terminate,sparse");
}

#[test]
#[ignore = "soak: needs root, Docker, Compose and Redis, and takes long"]
fn soak_the_habits_of_teams_work_in_simulated_containers_as_with_an_engine() {
    let services @ Services(project) =
        &Services::with_image_of(&format!("{OF_STORE} /usr/share/zoneinfo/UTC"));
    services.shell("echo WORD=sesame >>.env");
    let test =
        "test --compose habits.yaml --services app,hooked --on sim --seed 1 --time-limit 2s --nemesis none";
    project.expect(0, &format!("{test} -- sleep 2"));
    let simulated = services.shell("cat store/latest/nodes/*/*.log | grep -o 'saw .*' | sort -u");

    let compose = ". ./.env; docker compose -f habits.yaml -p $IMAGE";
    services.shell(&format!("{compose} up -d app hooked"));
    // Tribunal masks the secret in the logs that it stores.
    let real =
        || services.shell(&format!("{compose} logs | grep -o 'saw .*' | sed 's/sesame/******/' | sort -u"));
    wait_until("the services have printed all", || real().lines().count() == 4);
    assert_eq!(simulated, real());
}

#[test]
#[ignore = "soak: needs root, Docker, Compose and Redis, and takes long"]
fn soak_one_of_the_containers_is_the_workload_or_runs_the_suite() {
    let services @ Services(project) = &Services::with_image_of(OF_STORE);
    let test = "test --compose workload.yaml --seed 1 --time-limit 2s";
    let sound =
        project.expect(0, &format!("{test} --on sim --nemesis kill --nemesis-interval 1s")).transcript();
    assert!(sound.lines().any(|it| it.contains("client") && it.contains("workload")), "{sound}");
    assert!(sound.lines().any(|it| it.starts_with("nodes:") && !it.contains("registry")), "{sound}");

    for (target, suite) in [("sim", "exec -T store"), ("sim", "run --rm workload"), ("docker", "exec store")]
    {
        let options = format!("--services store --on {target} --nemesis none");
        project.expect(0, &format!("{test} {options} -- docker compose {suite} redis-cli -h store ping"));
    }
    project.run(&format!("{test} --on sim -- docker compose down")).assert_err(254, &["`exec` or `run`"]);

    services.shell("echo HOLDS=false >>.env");
    assert!(project.expect(1, &format!("{test} --on sim --nemesis none")).out.contains("it adds up"));
}

#[test]
#[ignore = "real: needs root, Docker, Compose and Redis"]
fn containers_of_databases_are_initialised_once_and_again_for_a_new_script() {
    let services @ Services(project) = &Services::with_image_of(OF_STORE);
    project.write(
        "db.yaml",
        "services: {db: {image: $IMAGE, ports: ['6379:6379'], volumes: [/data, './bound:/docker-entrypoint-initdb.d'], command: [sh, -c, \
         'echo found: $$(cat /data/made); cat /docker-entrypoint-initdb.d/file >/data/made; exec redis-server --protected-mode no']}}",
    );
    let test = |options: &str| {
        let usual = "--on sim --seed 1 --time-limit 500ms --nemesis none";
        project.expect(0, &format!("test --compose db.yaml {usual}{options} -- redis-cli ping"));
        (
            services.shell("grep -o 'found:.*' store/latest/nodes/n1/node.log"),
            latest_digest(&project.path("store")),
        )
    };
    assert_eq!(test("").0, "found:\n");
    let later = test(" --suite-baseline 1;");
    assert_eq!((&*later.0, &test(" --suite-baseline 1;")), ("found: mine\n", &later));
    project.write("bound/file", "new");
    assert_eq!(test(" --suite-baseline 1;").0, "found: new\n");
}

#[test]
#[ignore = "soak: runs five services many times"]
fn soak_five_simulated_containers_repeat_exactly_and_a_search_finds_their_bugs() {
    let services @ Services(project) = &Services::with_image_of(OF_SHOP);
    services.shell("openssl req -x509 -newkey ed25519 -nodes -subj /CN=pay -keyout pay.pem -out pay.pem; chmod 644 pay.pem");
    project.write(
        "app.toml",
        "name = 'shop'\ncompose = 'shop.yaml'\nroles = { api = 1, db = 1, front = 1, pay = 1, queue = 1 }\n\
         check = [{ name = 'purchases', suite = ['/usr/bin/python3', 'purchases.py'] }]",
    );
    let faults = "--nemesis-interval 2s --nemesis kill,crash,partition,request,pause,sparse";
    for seed in 1..=tiers::scaled(3, 10) {
        services.twice(&format!("test app.toml --on sim --seed {seed} --time-limit 15s {faults}"));
    }

    // PostgreSQL has two lock files. For `postmaster.pid`, a hint follows the error, and is the last line.
    project.write(
        "known-findings.toml",
        "[[finding]]\nreason = 'PostgreSQL never starts again if it is killed between creating and writing a lock file'\n\
         system = 'shop.yaml'\nneeds = ['restart']\nsymptoms = ['deaths: unexpected exit: * lock file * is empty', \
         'deaths: unexpected exit: * the lock file is the remnant of a previous server startup crash*']",
    );
    for (bug, symptom) in [
        ("grpc", "charges=[3-9]"),
        ("https", "charges=[3-9]"),
        ("job", "jobs=0"),
        ("cache", "paid=0"),
        ("race", "receipts=equal"),
    ] {
        services.shell(&format!("echo BUG={bug} >>.env"));
        let ended = project.expect(1, &format!("search --compose shop.yaml --store {bug} --time-budget 30m --fail-fast --no-shrink -- /usr/bin/python3 purchases.py"));
        let runs = services.shell(&format!("grep -rl --include verdict.json {symptom} {bug} || true"));
        assert!(!runs.is_empty(), "the search for {bug} has found something else: {}", ended.transcript());
    }

    // One hold causes the race, among the hundreds of its run.
    let run = services.shell("dirname $(grep -rl --include verdict.json receipts=equal race | head -n 1)");
    let shrunk = project.expect(1, &format!("shrink {} --time-budget 15m", run.trim())).out;
    assert!(shrunk.contains("0 operations, 1 fault,"), "{shrunk}");
    assert!(project.expect(1, "replay store/latest/bug.tribunal --trust").out.contains("event for event"));
}

#[test]
#[ignore = "soak: sweeps for a quarter of an hour"]
fn soak_init_and_one_sweep_find_a_race_a_double_charge_and_a_leak_in_a_pool() {
    let services @ Services(project) = &Services::with_image_of("/usr/bin/python3 /usr/lib/python3.*");
    services.shell(&format!("rm *.py *.yaml *.toml Dockerfile; cp '{TICKETS}'/* ."));
    let printed = project.expect(0, "init").out;
    let sweep = printed.lines().find_map(|line| line.strip_prefix("  tribunal ")).expect("it has a command");
    project.expect(0, sweep);

    services.shell("echo BUGS=race,charge,pool >>.env");
    let found = project.expect(1, &sweep.replace("5m", "10m")).out;
    for symptom in
        ["race of POST /events/{event_id}/bookings", "AssertionError at test_shop.py", "after the repair"]
    {
        assert!(found.contains(symptom), "{symptom}: {found}");
    }
}

#[test]
#[ignore = "soak: needs musl"]
fn soak_containers_with_musl_have_places() {
    let services @ Services(project) = &Services::with_image_of("/lib/ld-musl-x86_64.so.1");
    let races = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems/examples/races");
    services.shell(&format!(
        "musl-gcc -g -pthread '{races}/sets.c' -o sets; printf '%s\\n' 'name = \"sets\"' 'compose = \"sets.yaml\"' roles.sets=1 '[client]' \
         'role = \"sets\"' port=8000 >app.toml; sed -n '/^driver/,$p' '{races}/sets.toml' >>app.toml"
    ));
    project.write(
        "sets.yaml",
        "services: {sets: {image: $IMAGE, command: /sets /data race, volumes: [/data, './sets:/sets']}}",
    );

    let test = "test app.toml --on sim --seed 1 --rate 20 --time-limit 2s --nemesis none --strike";
    project.expect(0, &format!("{test} none"));
    project.run(&format!("{test} 1s:hold:for=400ms@function:encode")).assert_out(1, &["lost element"]);
}

#[test]
#[ignore = "real: needs root, Docker, Compose and Redis"]
fn the_files_of_simulated_containers_keep_their_times_across_a_restart() {
    let services @ Services(project) = &Services::with_image_of(OF_STORE);
    project.write(
        "bound/times.sh",
        "if [ ! -e /file ]; then echo x >/file; sleep 1; chown 5 /file; fi
        stat -c 'times %.3Y %.3Z' /file
        exec redis-server --protected-mode no",
    );
    project.write(
        "times.yaml",
        "services: {db: {image: $IMAGE, ports: ['6379:6379'], volumes: ['./bound:/bound'], command: sh /bound/times.sh}}",
    );
    project.write(
        "plan.json",
        r#"[["1s", "kill:db"], ["3s", "repair:kill"], ["5s", "crash:db"], ["7s", "repair:crash"]]"#,
    );
    project.expect(0, "test --compose times.yaml --on sim --seed 1 --time-limit 9s --plan plan.json --expect recovery -- redis-cli ping");

    let printed = services.shell("grep -o 'times .*' store/latest/nodes/n1/node.log");
    let starts: Vec<&str> = printed.lines().collect();
    assert_eq!(starts, [starts[0]; 3]);
    let times: Vec<f64> = starts[0].split(' ').skip(1).map(|time| time.parse().unwrap()).collect();
    assert_eq!((times[1] - times[0]).round(), 1.0, "{printed}");
}

#[test]
#[ignore = "real: needs root, Docker, Compose and Redis"]
fn power_cuts_of_simulated_containers_count_unless_their_files_are_in_a_shared_volume() {
    let Services(project) = &Services::with_image_of(OF_STORE);
    project.write("plan.json", r#"[["1s", "crash:db"], ["2s", "repair:crash"]]"#);
    for (persists, code) in [("no", 0), ("yes", 2)] {
        let text = format!(
            "volumes: {{both: {{}}}}\nservices:
              db: {{image: $IMAGE, ports: ['6379:6379'], volumes: ['both:/data'],
                command: redis-server --protected-mode no --dir /data --appendonly {persists}}}
              backup: {{image: $IMAGE, volumes: ['both:/data'], command: sleep 999}}"
        );
        project.write("shared.yaml", &text);
        let options = "--on sim --seed 1 --time-limit 4s --plan plan.json --expect recovery";
        let ended =
            project.expect(code, &format!("test --compose shared.yaml {options} -- redis-cli set a b"));
        assert_eq!(ended.out.contains("had nothing to act on"), code == 2, "{}", ended.transcript());
    }
}

#[test]
#[ignore = "soak: needs gunicorn"]
fn soak_simulated_containers_with_gunicorn_stay_broken_as_those_of_an_engine_do() {
    let services @ Services(project) = &Services::with_image_of(OF_GUNICORN);
    project.write("plan.json", r#"[["1s", "kill:db"], ["2s", "repair:kill"]]"#);
    let options = "--compose orders.yaml --seed 1 --time-limit 4s --plan plan.json --expect recovery \
                   -- curl --fail --silent --max-time 5 http://127.0.0.1:18000";

    for target in ["sim", "docker"] {
        let broken = project.expect(1, &format!("test --on {target} {options}")).out;
        assert!(broken.contains("still broken after the repair"), "{broken}");
        services.shell("! grep -r 'WORKER TIMEOUT' store/latest/nodes/");
    }
    services.shell("echo RECONNECTS=yes >>.env");
    for target in ["sim", "docker"] {
        project.expect(0, &format!("test --on {target} {options}"));
    }
}
