//! Secrets reach no stored file and no output, and checks see what the service has sent.

use crate::project::Project;
use crate::test_program::{Finish, ProgramResult, command_lines, terminate, wait_until};
use std::fs;
use std::process::{Command, Stdio};

/// A service that repeats its requests, in its responses, its log and its data.
const SERVICE: &str = r#"
import json, os, sys, urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
print("environment:", os.environ.get("VAULT_TOKEN"), flush=True)
class Echo(BaseHTTPRequestHandler):
    def do_POST(self):
        query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.path).query))
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        answer = json.dumps({"url": query["text"], "body": body["text"], "key": query["key"], "login": self.headers["Authorization"]})
        with open(sys.argv[2] + "/requests", "a") as data: data.write(answer)
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(answer), answer.encode()))
ThreadingHTTPServer((sys.argv[1], 7000), Echo).serve_forever()
"#;

/// Prints each operation that did not get back its text and the password, or all if its argument is `all`.
const CHECK: &str = r#"
import json, sys
for op in map(json.loads, open(sys.argv[1])):
    if op["type"] == "ok":
        text, result = op["value"]["text"], op["result"]
        if sys.argv[2] == "all" or [result["url"], result["body"], result["key"][::-1]] != [text, text, "ö&emases"]: print(result)
"#;

const DEFINITION: &str = r#"
name = "echo"
nodes = 1
settings = { admin_password = "", api_token = "", database = "", report = "wrong", start = "true" }
cluster = { start_seconds = 120 }

[[process]]
name = "echo"
start = ["sh", "-c", "echo {{ settings.database }}; {{ settings.start }} && exec python3 service.py {{ ip }} {{ data }}"]
ports = { client = 7000 }
files."echo.conf" = "token = {{ settings.api_token }}"

[client]
driver = "http"
user = "ann"
say = { request = "POST /?text={{ text }}&key={{ password }}", body = '{"text": "{{ text }}"}' }

[workloads.echo.operations]
say = { text = ["a+b@example.org", "50% & more", '6" nail', "ü#?"] }

[[check]]
name = "the service repeats the request"
command = ["python3", "check.py", "{{ history }}", "{{ settings.report }}"]
"#;

/// The parts of the secrets that no encoding changes, and the middle of `ann:sesame&ö` in base64.
const SECRETS: [&str; 6] = ["sesame", "OnNlc2FtZS", "mellon", "xyzzy", "swordfish", "rosebud"];

/// A project with the service, whose commands have secrets.
struct Echo(Project);

impl Echo {
    fn new() -> Echo {
        Echo(Project::with(&[("service.py", SERVICE), ("check.py", CHECK), ("echo.toml", DEFINITION)]))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.0.command(line);
        command.env("TRIBUNAL_STORE", "store").env("VAULT_TOKEN", "swordfish").env_remove("CI");
        command
    }

    fn test(&self, more: &str) -> Command {
        self.command(&format!(
            "test ./echo.toml --on local --nemesis none --rate 20 --timeout 30s --concurrency 2 --keep-data \
             --client-option password=sesame&ö --set api_token=mellon --set database=pg://ann:xyzzy@db {more}"
        ))
    }

    /// Runs a command, and asserts its exit code and that it has left no secret.
    fn expect(&self, code: i32, command: &mut Command) -> ProgramResult {
        let ended = command.result();
        ended.assert_code(code);
        assert!(!SECRETS.iter().any(|secret| ended.transcript().contains(secret)), "{}", ended.transcript());
        assert_eq!(self.files_with_secrets(), Vec::<String>::new());
        ended
    }

    fn files_with_secrets(&self) -> Vec<String> {
        let mut grep = Command::new("grep");
        grep.arg("-rlF").args(SECRETS.iter().flat_map(|secret| ["-e", secret])).arg(self.0.path("store"));
        let found = grep.output().expect("there is grep").stdout;
        String::from_utf8_lossy(&found).lines().map(str::to_owned).collect()
    }
}

#[test]
#[ignore = "real: needs python3"]
fn a_service_that_repeats_arguments_and_secrets_is_checked_as_it_answered() {
    let project = Echo::new();
    project.expect(0, &mut project.test("--time-limit 3s"));

    let masked = project.0.read("store/latest/masked.txt");
    for name in ["history.jsonl", "node.log", "echo.conf", "data/requests"] {
        assert!(masked.contains(name), "{name} is not in {masked}");
    }

    // The check would find stars in place of the password.
    let mut again = project.command("check store/latest");
    again.envs([("TRIBUNAL_CLIENT_PASSWORD", "sesame&ö"), ("TRIBUNAL_SET_API_TOKEN", "mellon")]);
    let ended = project.expect(0, again.env("TRIBUNAL_SET_DATABASE", "xyzzy"));
    assert!(ended.err.contains("secrets were masked"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs python3"]
fn an_anomaly_and_a_failed_start_quote_no_secret() {
    let project = Echo::new();
    let ended = project.expect(1, &mut project.test("--time-limit 2s --set report=all"));
    assert!(ended.out.contains("'key': '******"), "{}", ended.transcript());

    let ended = project.expect(255, &mut project.test("--time-limit 2s --set start=false"));
    assert!(ended.err.contains("pg://ann:*****@db"), "{}", ended.transcript());
}

#[test]
#[ignore = "soak: needs python3, and takes long"]
fn soak_a_command_gets_its_secret_again_from_the_environment() {
    let project = Echo::new();
    // It fails only after its two trials, so that the run is recorded.
    let script = "echo \"$1\" >> arguments; echo \"refused: $1\"; [ $(wc -l < arguments) -le 2 ]";
    let arguments = project.0.path("arguments");
    project.0.write("suite.sh", script);
    let first = project.expect(2, &mut project.test("--time-limit 2s -- sh suite.sh --api-key=rosebud"));
    assert!(first.transcript().contains("refused: --api-key=*******"), "{}", first.transcript());
    fs::remove_file(&arguments).expect("the suite has run");

    let mut again = project.command("replay store/latest");
    again.envs([("TRIBUNAL_CLIENT_PASSWORD", "sesame&ö"), ("TRIBUNAL_SET_API_TOKEN", "mellon")]);
    let ended = project.expect(255, again.env("TRIBUNAL_SET_DATABASE", "xyzzy"));
    assert!(ended.err.contains("TRIBUNAL_COMMAND_API_KEY"), "{}", ended.transcript());

    again.env("TRIBUNAL_COMMAND_API_KEY", "rosebud").output().expect("the program starts");
    assert!(fs::read_to_string(arguments).expect("the suite has run").starts_with("--api-key=rosebud\n"));
}

#[test]
fn an_error_in_a_command_line_or_a_definition_quotes_no_secret() {
    let project = Echo::new();
    project.0.write("mistyped.toml", &format!("{DEFINITION}\npassword = 'rosebud' x"));
    for line in ["test echo.toml password=rosebud", "test mistyped.toml", "compare mistyped.toml"] {
        let ended = project.expect(254, &mut project.command(line));
        assert!(ended.err.contains("*******"), "{}", ended.transcript());
    }
}

#[test]
#[ignore = "real: needs python3"]
fn a_common_password_leaves_the_files_of_a_run_readable() {
    for password in ["1", "valid", "echo"] {
        let project = Echo::new();
        project.expect(0, &mut project.test(&format!("--time-limit 1s --set admin_password={password}")));
        project.expect(0, &mut project.command("check store/latest"));
        let verdict = project.0.read("store/latest/verdict.json");
        assert!(!verdict.contains('*'), "{verdict}");
    }
}

#[test]
#[ignore = "real: needs python3"]
fn a_run_without_its_definition_asks_for_the_secrets_in_it() {
    let project = Echo::new();
    project.0.replace("echo.toml", "admin_password = \"\"", "admin_password = 'rosebud'");
    project.expect(0, &mut project.test("--time-limit 1s"));
    fs::remove_file(project.0.path("echo.toml")).expect("the directory is ours");

    let ended = project.expect(255, &mut project.command("replay store/latest"));
    assert!(ended.err.contains("TRIBUNAL_SET_ADMIN_PASSWORD"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs python3"]
fn the_secrets_of_a_killed_run_are_masked() {
    let project = Echo::new();
    let mut test = project.test("--time-limit 10m");
    let mut controller =
        test.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the program starts");
    wait_until("a response is recorded", || {
        project.files_with_secrets().iter().any(|it| it.ends_with("history.jsonl"))
    });

    controller.kill().expect("it is our child");
    controller.wait().expect("it is our child");

    wait_until("the secrets are masked", || project.files_with_secrets().is_empty());
}

/// Returns the command lines of all descendants of a process.
fn command_lines_below(pid: u32) -> Vec<String> {
    let mut below = Vec::new();
    let mut parents = vec![pid];
    while let Some(parent) = parents.pop() {
        for child in linux::process::children(parent) {
            parents.push(child.pid);
            below.push(child.pid);
        }
    }
    command_lines().into_iter().filter(|(pid, _)| below.contains(pid)).map(|(_, line)| line).collect()
}

#[test]
#[ignore = "real: needs ptrace, namespaces and python3"]
fn no_process_that_tribunal_starts_has_a_typed_password_in_its_arguments() {
    let secrets = "--set admin_password=rosebud --client-option password=sesame";
    for (command, options) in [
        ("sweep", "--on local --seeds 1 --nemesis none --time-limit 10m"),
        ("sweep", "--on sim --seeds 1 --nemesis none --time-limit 10m"),
        ("steps", "--on sim --nodes 2 --nemesis request:lose -- sleep 300"),
    ] {
        let project = Echo::new();
        let typed = format!("{command} ./echo.toml {secrets} {options}");
        let mut child = project.command(&typed).stdout(Stdio::null()).spawn().expect("the program starts");
        let mut lines = Vec::new();
        wait_until("a node runs", || {
            lines = command_lines_below(child.id());
            lines.iter().any(|line| line.contains(" supervise "))
        });
        terminate(&child);
        child.wait().expect("it is our child");

        // Between `fork` and `exec`, a child has the arguments of its parent.
        lines.retain(|line| !line.contains(&typed) && SECRETS.iter().any(|secret| line.contains(secret)));
        assert_eq!(lines, Vec::<String>::new(), "{typed}");
    }
}
