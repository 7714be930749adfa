//! No command prints, stores or packs a secret, whatever its source.
//!
//! Each source of secrets gets a *canary*: a word that occurs nowhere else. The server repeats all canaries
//! in its log, its data and its responses. A *cell* is a pair of a source and a command, and it leaks if the
//! canary is in anything that the command has printed or written.

mod project;
mod search;

use crate::system_targets::PythonImage;
use crate::test_program::{history_so_far, terminate, wait_until};
use project::{Project, with_canaries};
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

/// Settings with secrets: the name, and the text before the secret, of the secret, and after it.
const SETTINGS: [[&str; 4]; 14] = [
    ["db_password", "", "<set>&ö", ""],
    ["url", "postgres://app:", "<url>", "@db/shop"],
    ["url_without_user", "redis://:", "<url_without_user>", "@db:6379"],
    ["url_with_escapes", "amqp://app:", "<url_with_escapes>%2F", "@db/"],
    ["url_with_hosts", "mongodb://app:", "<url_with_hosts>", "@a:27017,b:27017/shop?replicaSet=rs"],
    ["url_with_key", "https://db/v1?api_key=", "<url_with_key>", "&page=1"],
    ["jdbc", "jdbc:postgresql://db/shop?user=app&password=", "<jdbc>", "&ssl=true"],
    ["jdbc_sql_server", "jdbc:sqlserver://db:1433;user=app;password=", "<jdbc_sql_server>", ";encrypt=true"],
    ["jdbc_oracle", "jdbc:oracle:thin:app/", "<jdbc_oracle>", "@db:1521/shop"],
    ["libpq", "host=db password=", "<libpq>", " dbname=shop"],
    ["libpq_quoted", "host=db password = '", "<libpq_quoted>", "' dbname=shop"],
    ["ado_net", "Server=db;User Id=app;Password=", "<ado_net>", ";Encrypt=True"],
    ["odbc", "Driver={PostgreSQL};UID=app;PWD={", "<odbc>", "};"],
    ["go_mysql", "app:", "<go_mysql>", "@tcp(db:3306)/shop"],
];

const SUITE: &str = "/usr/bin/python3 -S suite.py";
const SECRETS_OF_SUITE: &str = "--api-token=<command> postgres://app:<command_url>@db/shop";

const LOST_WRITE: &str = "n1: write x -> ok\ncrash:lost:n1\nstart n1\nn1: read x\n";

/// The options of a short run whose history has responses with canaries.
const LOAD: &str = "--workload atomic --time-limit 2s --rate 20";

/// Returns a project with canaries in its definition, and in the files that this names.
fn kv() -> Project {
    let mut project = Project::with(&["kv.toml", "server.py", "suite.py"]);
    project.plant(
        ".env",
        "# The logins\nDB_PASSWORD=<dotenv>\nexport API_TOKEN=\"<dotenv_export>\" # of the shop\n\
         QUEUE=amqp://app:<dotenv_url>@queue\n",
    );
    project.plant("app.conf", "port = 7000\nreplica_password = <named_file>\n");
    project.write("lost.scenario", LOST_WRITE);
    project
}

/// Returns the options with the canaries that a server gets at its start.
fn settings() -> String {
    SETTINGS
        .map(|[name, before, secret, after]| format!("--set \"{name}={before}{secret}{after}\""))
        .join(" ")
}

/// Returns all options with canaries.
fn options() -> String {
    format!("{} --client-option password=<client_option>", settings())
}

/// Returns a command with the variables that supply the secrets of [`options`].
fn with_variables(project: &Project, line: &str) -> Command {
    let mut command = project.command(line);
    command.env("TRIBUNAL_CLIENT_PASSWORD", search::canary_of("client_option"));
    for [name, _, secret, _] in SETTINGS {
        command.env(
            format!("TRIBUNAL_SET_{}", name.to_uppercase()),
            with_canaries(secret, &mut BTreeSet::new()),
        );
    }
    command
}

/// Checks the latest run again, which must give the verdict with this exit code.
fn check_again(project: &mut Project, code: i32) {
    project.run("check", code, &mut project.command("check store/latest --explain explained"));
    project.run("check --json", code, &mut with_variables(project, "check store/latest --json"));
}

/// Searches what the commands show that read the whole store.
fn look_at_store(project: &mut Project) {
    project.run("runs", 0, &mut project.command("runs"));
    project.run("runs --json", 0, &mut project.command("runs --json"));
    let pages = project.pages();
    assert!(pages.len() > 1, "no run is linked");
    project.search("serve", &pages);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn single_runs_and_their_errors_leak_no_canary() {
    let mut project = kv();
    let test = format!("test kv.toml {} --seed 1 --keep-data", options());

    project.test("valid test", 0, &format!("{test} --on sim {LOAD} --nemesis none"));
    check_again(&mut project, 0);
    project.test(
        "failed start",
        255,
        &format!("test kv.toml {} --on sim {LOAD} --nemesis none --set mode=broken", settings()),
    );

    for (name, mistake) in [("unknown setting", "--set mood=calm"), ("unknown option", "--sead 1")] {
        let mut refused = project.new_test(&format!("{test} --on sim {mistake}"), "");
        project.run(name, 254, &mut refused);
    }
    let mut logged = project.new_test(&format!("{test} --on sim {LOAD} --nemesis none"), "");
    project.start_servers("test with RUST_LOG", 0, logged.env("RUST_LOG", "debug"));

    let mut doctor = project.new_test("doctor kv.toml --on sim", "");
    project.run("doctor", 0, &mut doctor);
    project.run("show", 0, &mut project.command("show kv.toml"));

    // Only real nodes inherit the environment.
    project.export("VAULT_TOKEN", "<environment>");
    project.test(
        "local test --json",
        0,
        &format!("{test} --on local {LOAD} --nemesis none --timeout 30s --json"),
    );
    check_again(&mut project, 0);
    look_at_store(&mut project);
    project.assert_no_leak();
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_a_bug_is_shrunk_and_replayed_without_a_canary() {
    let mut project = kv();
    let test = format!("kv.toml {} --on sim --seed 1 --workload atomic", options());
    project.test("invalid test", 1, &format!("test {test} --scenario lost.scenario"));
    check_again(&mut project, 1);
    project.run("replay without variables", 255, &mut project.command("replay store/latest"));
    project.start_servers("replay", 1, &mut with_variables(&project, "replay store/latest"));
    let branch = "replay store/latest --until 1ms --branches 1";
    project.start_servers("replay --until", 1, &mut with_variables(&project, branch));
    project.start_servers("shrink", 1, &mut with_variables(&project, "shrink store/latest"));

    for name in ["bug.tribunal", "bug.scenario"] {
        let text = fs::read_to_string(project.path("store/latest").join(name)).expect("shrink writes it");
        project.write(&format!("bugs/{name}"), &text);
    }
    project.run("replay without trust", 254, &mut with_variables(&project, "replay bugs/bug.tribunal"));
    project.start_servers("replay of bugs", 1, &mut with_variables(&project, "replay bugs --trust"));

    let scenario = format!("test {test}\n{LOST_WRITE}");
    project.write("own.scenario", &with_canaries(&scenario, &mut BTreeSet::new()));
    let mut replay = project.new_test("replay own.scenario --trust", &scenario);
    project.start_servers("line `test` of a scenario", 1, &mut replay);
    check_again(&mut project, 1);
    look_at_store(&mut project);
    project.assert_no_leak();
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn commands_with_many_runs_leak_no_canary() {
    let mut project = kv();
    let test = format!("kv.toml {} --on sim --jobs 1", options());

    let sweep = format!("sweep {test} --seeds 1 --workload atomic --scenario lost.scenario --shard 1/1");
    project.test("sweep", 1, &sweep);
    let mut stored = fs::read_dir(project.path("store")).unwrap().flatten().map(|entry| entry.path());
    let sweep = stored.find(|path| path.join("new-findings.toml").exists()).expect("the sweep has a finding");
    project.run("merge", 1, &mut project.command(&format!("merge {}", sweep.display())));
    project.run(
        "sweep --resume",
        1,
        &mut with_variables(&project, &format!("sweep --resume {}", sweep.display())),
    );

    project.test(
        "sweep with errors",
        255,
        &format!("sweep kv.toml {} --on sim --seeds 1 {LOAD} --set mode=broken", settings()),
    );
    project.test("search", 1, &format!("search {test} --seeds 1-2 {LOAD} --no-shrink"));

    project.write("calm.scenario", "load\nwait 2s\n");
    let variants = "kv.toml:db_password=<variant> kv.toml:url=postgres://app:<variant_url>@db/shop";
    let options = "--workload atomic --on sim --runs 1 --jobs 1 --rate 20 --scenarios calm.scenario";
    project.test("compare", 0, &format!("compare {variants} {options}"));
    look_at_store(&mut project);
    project.assert_no_leak();
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_suites_and_logins_leak_no_canary() {
    let mut project = kv();
    let suite = format!("-- {SUITE} TRIBUNAL_HOST_N1 {SECRETS_OF_SUITE}");
    project.test(
        "test with a suite",
        0,
        &format!("test kv.toml --on sim --nodes 2 --nemesis none --time-limit 2s {suite}"),
    );
    project.test("steps", 1, &format!("steps kv.toml --on sim --nodes 2 --nemesis request:lose {suite}"));

    let api = "test kv.toml --on sim --seed 1 --workload api --nemesis none --time-limit 2s --keep-data";
    for (name, code, mode) in [("valid login", 0, "sound"), ("invalid login", 1, "panicking")] {
        let mut test = project.new_test(&format!("{api} --set mode={mode}"), "<login_token> <login_cookie>");
        project.start_servers(name, code, &mut test);
        check_again(&mut project, code);
    }
    project.start_servers("replay of a login", 1, &mut project.command("replay store/latest"));
    look_at_store(&mut project);
    project.assert_no_leak();
}

#[test]
#[ignore = "real: needs Python"]
fn a_cluster_that_is_up_leaks_no_canary() {
    let mut project = kv();
    project.export("VAULT_TOKEN", "<environment>");
    let mut up = project.new_test(
        &format!("up kv.toml {} --on local --workload atomic --rate 20 --time-limit 3m", options()),
        "",
    );
    let up = up.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts");
    wait_until("the server has refused a write", || {
        history_so_far(&project.path("store")).contains("status 500")
    });

    let mut outputs = project.pages();
    project.search("serve during a run", &outputs);
    let fault = project.command("fault pause:n1 -- true").output().expect("the program starts");
    terminate(&up);
    let ended = up.wait_with_output().expect("it is our child");
    assert!(fault.status.success(), "{fault:?}");

    outputs = project.new_files();
    outputs.insert("output of fault".to_owned(), [fault.stdout, fault.stderr].concat());
    outputs.insert("output of up".to_owned(), [ended.stdout, ended.stderr].concat());
    project.search("up and fault", &outputs);
    project.expect_arrival("up", &outputs);
    project.assert_no_leak();
}

#[test]
#[ignore = "soak: needs root, Docker, Compose and Python, and takes long"]
fn soak_containers_of_a_compose_file_leak_no_canary() {
    let image = PythonImage::make();
    let mut project = Project::with(&["compose.yaml", "server.py", "suite.py"]);
    project.plant(".env", &format!("IMAGE={}\nRELAY=<compose_dotenv>\n", image.0));
    project.plant("config/app.env", "MODE=test\nQUEUE_PASSWORD=<compose_env_file>\n");
    project.plant("config/login.txt", "<compose_secret_file>\n");
    project.export("SIGNATURE", "<compose_secret_variable>");
    let suite = format!("-- {SUITE} TRIBUNAL_HOST_APP ping");

    for target in ["docker", "sim"] {
        let test =
            format!("test --compose compose.yaml --on {target} --nemesis none --time-limit 2s {suite}");
        project.test(&format!("test --on {target}"), 0, &test);
        check_again(&mut project, 0);
    }
    let faults = "--on sim --seed 1 --nemesis kill:app --nemesis-interval 1s --time-limit 5s";
    project.test("invalid test", 1, &format!("test --compose compose.yaml {faults} {suite}"));
    project.start_servers("shrink", 1, &mut project.command("shrink store/latest"));

    let mut other = with_portable_file_of(&project);
    other.write("suite.py", &fs::read_to_string(project.path("suite.py")).unwrap());
    other.export("SIGNATURE", "<compose_secret_variable>");
    let variables = requested_variables(
        &mut other,
        &[
            ("DB_PASSWORD", "compose_environment"),
            ("DATABASE_URL", "compose_url"),
            ("SMTP_PASSWORD", "compose_default"),
            ("ROOT_PASSWORD", "compose_list"),
            ("API_TOKEN", "compose_dotenv"),
            ("QUEUE_PASSWORD", "compose_env_file"),
            ("OF_FILE", "compose_secret_file"),
        ],
    );
    let mut replay = other.command("replay bug.tribunal --trust");
    other.start_servers("replay elsewhere", 1, replay.envs(variables));

    project.test(
        "steps",
        1,
        &format!("steps --compose compose.yaml --on sim --nemesis request:lose {suite}"),
    );
    project.run("init", 0, &mut project.command("init --compose compose.yaml"));
    project.run("doctor", 0, &mut project.command("doctor tribunal.toml --on docker"));
    look_at_store(&mut project);
    project.assert_no_leak();
    other.assert_no_leak();
}

/// Returns a project that has nothing but the portable file of the latest run of another.
fn with_portable_file_of(author: &Project) -> Project {
    let mut project = Project::knowing(author);
    let file = fs::read_to_string(author.path("store/latest/bug.tribunal")).expect("shrink writes it");
    project.write("bug.tribunal", &file);
    project
}

/// Returns the variables that a replay of `bug.tribunal` asks for, each with the canary that it stands for.
/// `sources` has the ends of their names, with the sources of these canaries.
fn requested_variables(project: &mut Project, sources: &[(&str, &str)]) -> Vec<(String, String)> {
    let refused =
        project.run("replay without variables", 254, &mut project.command("replay bug.tribunal --trust"));
    let words: Vec<&str> = refused.err.split([' ', ',']).collect();
    let mut variables = Vec::new();
    for (ending, source) in sources {
        let name = words.iter().find(|word| word.ends_with(ending));
        let name = name.unwrap_or_else(|| panic!("{ending} is not named: {}", refused.err));
        variables.push(((*name).to_owned(), search::canary_of(source)));
    }
    variables
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_a_portable_file_shows_its_bug_elsewhere_once_it_has_its_secrets() {
    let mut author = kv();
    author.plant("token", "<private_file>\n");
    fs::set_permissions(author.path("token"), Permissions::from_mode(0o600)).unwrap();
    author.test("test", 1, "test kv.toml --on sim --seed 1 --workload atomic --scenario lost.scenario");
    author.start_servers("shrink", 1, &mut author.command("shrink store/latest"));

    let mut project = with_portable_file_of(&author);
    let variables = requested_variables(
        &mut project,
        &[
            ("TRIBUNAL_SET_ADMIN_PASSWORD", "default_password"),
            ("TRIBUNAL_SET_CACHE_URL", "default_url"),
            ("DB_PASSWORD", "dotenv"),
            ("API_TOKEN", "dotenv_export"),
            ("QUEUE", "dotenv_url"),
            ("REPLICA_PASSWORD", "named_file"),
            ("TRIBUNAL_FILE_TOKEN", "private_file"),
        ],
    );
    let mut untrusted = project.command("replay bug.tribunal");
    project.run("replay without trust", 254, untrusted.envs(variables.clone()));

    // Each further command uses the copies that the one before it has stored.
    for line in [
        "replay bug.tribunal",
        "replay store/latest",
        "shrink store/latest",
        "replay store/latest/bug.tribunal",
    ] {
        let mut command = project.command(&format!("{line} --trust"));
        let ended = project.start_servers(line, 1, command.envs(variables.clone()));
        assert!(ended.out.contains("stale read"), "{}", ended.transcript());
    }

    let mut test = project.command("test store/latest/system.toml --on sim --workload atomic");
    let refused = project.run("test of a copy", 255, test.envs(variables));
    assert!(refused.err.contains("the copy of .env beside it lacks its secrets"), "{}", refused.err);
    author.assert_no_leak();
    project.assert_no_leak();
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Python, and takes long"]
fn soak_a_sweep_shrinks_a_finding_and_tries_it_again_with_the_secrets_of_its_options() {
    let mut project = kv();
    let sweep = format!("sweep kv.toml {} --on sim --seeds 1 {LOAD}", options());
    let found = project.test("sweep", 1, &format!("{sweep} --nemesis crash:lost --nemesis-interval 500ms"));
    let entries = found.out.split_whitespace().find(|word| word.ends_with("new-findings.toml"));
    let entries = fs::read_to_string(project.path(entries.expect("the sweep names the file"))).unwrap();
    let entries = entries.replace("reason = \"\"", "reason = \"no sync\"");
    let (entry, example) = entries.split_once("# run = ").expect("the finding was shrunk");
    let file = example.split('"').nth(3).expect("the comment names the portable file");
    project.write("known-findings.toml", &format!("{entry}run = {file:?}\n"));

    let mut calm = project.new_test(&format!("{sweep} --nemesis none"), "");
    let ended = project.run("sweep with a known finding", 0, &mut calm);
    assert!(ended.out.contains("still there"), "{}", ended.transcript());
    project.assert_no_leak();
}
