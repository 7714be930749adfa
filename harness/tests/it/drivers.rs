//! The drivers with real servers: answers of HTTP services that are no success, passwords, and TLS.

use crate::test_program::{ProgramResult, run};
use std::fs;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// A correct register that reports everything with a status of 2xx. It refuses some writes, and applies
/// others only later.
const REGISTER: &str = r#"
import itertools, json, ssl, sys, threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
values, lock, writes = {}, threading.Lock(), itertools.count()
def store(key, value):
    with lock: values[key] = value
class Register(BaseHTTPRequestHandler):
    def log_message(*_): pass
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with lock: status, answer = self.execute(self.path, request)
        self.wfile.write(b"HTTP/1.0 %d X\r\n\r\n%s" % (status, json.dumps(answer).encode()))
    def execute(self, key, request):
        if self.headers["Authorization"] != "Bearer open sesame": return 401, {}
        if "new" not in request: return 200, {"value": values[key]} if key in values else {"error": "unknown key"}
        if request.get("old", values.get(key)) != values.get(key): return 200, {"rows": 0}
        turn = 0 if "old" in request else next(writes) % 4
        if turn == 1: return 200, {"error": "disk is busy"}
        if turn == 2:
            threading.Timer(0.2, store, (key, request["new"])).start()
            return 202, {"rows": 1}
        values[key] = request["new"]
        return 200, {"rows": 1}
server = ThreadingHTTPServer((sys.argv[1], 7000), Register)
if sys.argv[2] == "true":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("n1.pem", "n1.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"#;

/// Tests one node with this process and this client for a moment. No file or output may contain the password.
fn test(directory: &Path, process: &str, rest: &str, password: &str) -> ProgramResult {
    let path = directory.join("system.toml");
    let store = directory.join("store");
    let definition = format!(
        "name = 'one'\nnodes = 1\nsettings = {{ password = '' }}\ncluster = {{ start_seconds = 120 }}\n\
         [[process]]\nname = 'server'\nports = {{ client = 7000 }}\n{process}\n{rest}"
    );
    fs::write(&path, definition).expect("the directory is ours");
    let path = path.display().to_string();
    let option = format!("password={password}");
    let options = "--on local --nemesis none --time-limit 2s --timeout 30s --concurrency 2".split(' ');
    let mut args = vec!["test", &path, "--set", "password=open sesame"];
    if !password.is_empty() {
        args.extend(["--client-option", &option]);
    }
    let ended = run(&args.into_iter().chain(options).collect::<Vec<_>>(), &store);
    assert!(!ended.transcript().contains("sesame"), "{}", ended.transcript());
    for file in fs::read_dir(store.join("latest")).into_iter().flatten().flatten() {
        let text = fs::read_to_string(file.path()).unwrap_or_default();
        assert!(!text.contains("sesame"), "{file:?} has the password");
    }
    ended
}

/// Returns the history of a run that has found no anomaly. On a busy machine it may have too few operations
/// to be valid.
fn history(ended: &ProgramResult, directory: &Path) -> String {
    assert!(matches!(ended.code, Some(0 | 2)), "{}", ended.transcript());
    fs::read_to_string(directory.join("store/latest/history.jsonl")).expect("there was a run")
}

#[test]
#[ignore = "real: needs python3 and openssl"]
fn a_correct_http_service_that_reports_everything_with_2xx_is_not_invalid() {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("register.py"), REGISTER).unwrap();
    let rest = r#"
        [client]
        driver = "http"
        headers = { Authorization = "Bearer {{ password }}" }
        read = { request = "POST /{{ key }}", body = "{}", result = "/value", missing_if = "json.error == 'unknown key'" }
        write = { request = "POST /{{ key }}", body = '{"new": {{ value }}}' }
        cas = { request = "POST /{{ key }}", body = '{"old": {{ expected }}, "new": {{ value }}}', fail_if = "json.rows == 0" }
        [guarantees]
        register = "linearizable""#;
    create_certificates(directory.path());
    for tls in [false, true] {
        let process = format!("start = ['python3', 'register.py', '{{{{ ip }}}}', '{tls}']");
        let rest = rest.replace("[client]", &format!("[client]\ntls = {tls}"));
        let history = history(&test(directory.path(), &process, &rest, "open sesame"), directory.path());
        assert!(history.contains(r#""ok""#) && !history.contains("status 401"), "{history}");
    }
}

/// Creates an authority, and a certificate for the name `n1` that server and clients use. Both are valid in
/// the simulator's year, too.
pub fn create_certificates(directory: &Path) {
    let script = "
    new='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650'
    openssl req -x509 $new -subj /CN=ca -keyout ca.key -out ca.pem
    openssl req -x509 $new -subj /CN=n1 -keyout n1.key -out n1.pem -CA ca.pem -CAkey ca.key \
        -addext subjectAltName=DNS:n1 -addext basicConstraints=CA:false";
    let made =
        Command::new("sh").args(["-ec", script]).current_dir(directory).output().expect("there is a shell");
    assert!(made.status.success(), "{made:?}");
}

#[test]
#[ignore = "real: needs etcd and openssl"]
fn clients_use_tls_and_verify_what_they_are_asked_to() {
    let directory = TempDir::new().unwrap();
    create_certificates(directory.path());
    let process = "start = ['etcd', '--data-dir={{ data }}', '--listen-peer-urls=http://{{ ip }}:7001', \
        '--listen-client-urls=https://{{ ip }}:7000', '--advertise-client-urls=https://{{ ip }}:7000', \
        '--cert-file={{ home }}/n1.pem', '--key-file={{ home }}/n1.key', '--trusted-ca-file={{ home }}/ca.pem']";
    let own = "certificate = 'n1.pem', key = 'n1.key'";
    for (tls, refusal) in [
        (own.to_owned(), None),
        (format!("{own}, ca = 'ca.pem', server_name = '{{{{ name }}}}'"), None),
        (format!("{own}, ca = 'ca.pem'"), Some("certificate not valid for name")),
        (format!("{own}, ca = 'n1.pem', server_name = 'n1'"), Some("UnknownIssuer")),
        ("certificate = 'n1.pem'".to_owned(), Some("cannot read a key from")),
    ] {
        let rest = format!("[client]\ndriver = 'etcd'\ntls = {{ {tls} }}\n[guarantees]\nset = 'yes'");
        let ended = test(directory.path(), process, &rest, "");
        match refusal {
            Some(why) => {
                assert!(ended.code == Some(255) && ended.err.contains(why), "{tls}: {}", ended.transcript())
            }
            None => assert!(
                history(&ended, directory.path()).contains(r#""ok""#),
                "{tls}: {}",
                ended.transcript()
            ),
        }
    }
}

/// Checks that clients of a server with a password work with it, and that another one ends the run with the
/// reason.
fn check_password(process: &str, client: &str, refusal: &str) {
    let directory =
        tempfile::Builder::new().permissions(std::os::unix::fs::PermissionsExt::from_mode(0o755)).tempdir();
    let directory = directory.expect("there is a temporary directory");
    let rest = format!("[client]\n{client}\n[guarantees]\nset = 'yes'");
    let history = history(&test(directory.path(), process, &rest, "open sesame"), directory.path());
    assert!(history.contains(r#""ok""#) && !history.contains(r#""fail""#), "{history}");
    test(directory.path(), process, &rest, "close sesame").assert_err(255, &[refusal]);
}

#[test]
#[ignore = "real: needs Redis"]
fn clients_of_redis_log_in() {
    let process = "start = ['redis-server', '--bind', '{{ ip }}', '--port', '7000', '--dir', '{{ data }}', \
                   '--requirepass', '{{ settings.password }}']";
    check_password(process, "driver = 'redis'", "the login was refused: WRONGPASS");
}

#[test]
#[ignore = "soak: needs NATS, etcd and MariaDB"]
fn soak_clients_of_other_servers_log_in() {
    let nats = "start = ['nats-server', '-a', '{{ ip }}', '-p', '7000', '-js', '-sd', '{{ data }}'";
    let user = "'--user', 'ann', '--pass'";
    let token = "'--auth'";
    for (option, client) in [(user, "driver = 'nats'\nuser = 'ann'"), (token, "driver = 'nats'")] {
        check_password(
            &format!("{nats}, {option}, '{{{{ settings.password }}}}']"),
            client,
            "Authorization Violation",
        );
    }
    let etcd = r#"
        start = ['etcd', '--data-dir', '{{ data }}', '--listen-peer-urls', 'http://{{ ip }}:7001',
                 '--listen-client-urls', 'http://{{ ip }}:7000', '--advertise-client-urls', 'http://{{ ip }}:7000']
        ready = { command = ['sh', '-c', '''
            post() { curl -sf --noproxy '*' http://{{ ip }}:7000/v3/auth/$1 -d "$2"; }
            post user/add '{"name": "root", "password": "{{ settings.password }}"}'; post role/add '{"name": "root"}'
            post user/grant '{"user": "root", "role": "root"}'; post enable '{}'
            post authenticate '{"name": "root", "password": "{{ settings.password }}"}' '''] }"#;
    check_password(etcd, "driver = 'etcd'", "authentication failed");
    let mariadb = r#"
        user = 'mysql'
        files = { "sql/init" = "CREATE USER ann IDENTIFIED BY '{{ settings.password }}';\nGRANT ALL ON *.* TO ann;\n" }
        setup = ['mariadb-install-db', '--no-defaults', '--datadir={{ data }}/db', '--skip-test-db']
        start = ['mariadbd', '--no-defaults', '--datadir={{ data }}/db', '--socket={{ data }}/socket', '--port=7000',
                 '--bind-address={{ ip }}', '--skip-name-resolve', '--init-file={{ dir }}/sql/init']"#;
    check_password(mariadb, "driver = 'mysql'\nuser = 'ann'", "Access denied for user 'ann'");
}
