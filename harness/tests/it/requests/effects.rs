//! A fault of requests is `installed` only if its promised effect has happened, and no other result goes
//! unnoticed.

use super::bank;
use crate::project::Project;
use crate::test_program::{Finish, ProgramResult};
use std::collections::BTreeMap;

const POSTGRES: &str = r#"
user = "postgres"
start = ["sh", "-ec", """
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin | tr ' ' :)
install -m 600 key.pem cert.pem {{ data }}; cd {{ data }}; echo secret > password
initdb -D pg -N -A scram-sha-256 -U postgres --pwfile password
echo 'host all all all scram-sha-256' >> pg/pg_hba.conf
exec postgres -D pg -F -l -h {{ ip }} -k '' -c ssl_cert_file=../cert.pem -c ssl_key_file=../key.pem"""]
stop = "INT"
ports = { client = 5432 }
ready = { command = ["pg_isready", "-h", "{{ ip }}"] }
"#;

const MARIADB: &str = r#"
user = "mysql"
files."init.sql" = """
CREATE DATABASE d;
CREATE TABLE d.t (id int);
GRANT ALL ON d.* TO app IDENTIFIED BY 'secret';
"""
setup = ["mariadb-install-db", "--no-defaults", "--datadir={{ data }}/db", "--skip-test-db", "--innodb-log-file-size=8M"]
start = ["sh", "-ec", """
exec mariadbd --no-defaults --datadir={{ data }}/db --innodb-log-file-size=8M --socket=@tribunal-{{ ip }} --skip-name-resolve \
    --bind-address={{ ip }} --init-file={{ dir }}/init.sql --ssl-cert=$PWD/cert.pem --ssl-key=$PWD/key.pem"""]
ports = { client = 3306 }
"#;

const REDIS: &str = r#"
start = ["redis-server", "--bind", "{{ ip }}", "--requirepass", "secret", "--save", "", "--dir", "{{ data }}"]
ports = { client = 6379 }
"#;

const RABBITMQ: &str = r#"
start = ["/usr/lib/rabbitmq/bin/rabbitmq-server"]
files."rabbitmq.conf" = "loopback_users = none"
ports = { client = 5672 }

[process.env]
HOME = "{{ dir }}"
RABBITMQ_NODENAME = "rabbit@localhost"
RABBITMQ_MNESIA_BASE = "{{ data }}"
RABBITMQ_LOG_BASE = "{{ dir }}"
RABBITMQ_CONFIG_FILE = "{{ dir }}/rabbitmq.conf"
RABBITMQ_ENABLED_PLUGINS_FILE = "{{ dir }}/plugins"
RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS = "+sbwt none +sbwtdcpu none +sbwtdio none"
"#;

const LEDGER: &str = r#"
start = ["python3", "secure_ledger.py", "ledger", "{{ ip }}", ""]
ports = { secure = 7443 }
"#;

const FRONT: &str = r#"
[[process]]
name = "front"
role = "front"
start = ["python3", "secure_ledger.py", "front", "{{ ip }}", "{{ roles.db[0].ip }}"]
ports = { client = 7000 }

[[check]]
name = "nothing is charged twice"
log = "charged again"
"#;

/// Returns a project with a certificate and `db.toml`, in which the role `db` has this process.
fn with_server(roles: &str, process: &str) -> Project {
    let bank = bank();
    let definition = format!(
        "name = \"db\"\nroles = {{ {roles} }}\ncluster.start_seconds = 400\n[[process]]\nname = \"db\"\nrole = \"db\"\n{process}"
    );
    bank.write("db.toml", &definition);
    let words = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=db";
    // The databases do not run as root.
    bank.shell(&format!("openssl {words}; chmod 755 . key.pem"));
    bank
}

/// Runs a script in `tribunal up`, in which `$0` is the program.
fn run_script(bank: &Project, script: &str) -> ProgramResult {
    let mut command = bank.command("up bank.toml --on netns --set worker=no-work -- sh -c");
    command.args([script, env!("CARGO_BIN_EXE_tribunal")]).result()
}

/// Loses so many replies to writes of a client. The script fails if a fault is installed without its effect.
fn lose_replies(client: &str, server: &str, rounds: usize) {
    let bank = with_server("db = 1", server);
    // The clients are Debian's packages, which another Python on `PATH` does not find.
    let line = format!("up db.toml --on netns -- /usr/bin/python3 lost_replies.py {client} {rounds}");
    let ended = bank.expect(0, &line);

    let counts = ended.out.lines().find_map(|line| line.strip_prefix("counts: ")).expect("the script counts");
    println!("{client}: {counts}");
    let counts: BTreeMap<String, usize> = serde_json::from_str(counts).expect("the counts are JSON");
    let with = |word: &str| {
        counts.iter().filter(|(kind, _)| kind.contains(word)).map(|(_, count)| count).sum::<usize>()
    };
    // Only TLS leaves doubts: a quarter of the connections to databases, and the open ones of HTTPS.
    assert!(with("skipped") == 0 && 3 * with("installed") > rounds, "{client}: {counts:?}");
}

#[test]
#[ignore = "real: needs root, Python, PostgreSQL and openssl"]
fn postgres_has_executed_the_statement_whose_reply_is_lost() {
    lose_replies("pgbench", POSTGRES, 4);
}

#[test]
#[ignore = "soak: loses 200 replies for each of seven clients, which it needs with their servers"]
fn soak_each_lost_reply_that_is_installed_was_executed() {
    let clients = [
        ("psycopg", POSTGRES),
        ("asyncpg", POSTGRES),
        ("pgbench", POSTGRES),
        ("pymysql", MARIADB),
        ("redis", REDIS),
        ("pika", RABBITMQ),
        ("requests", LEDGER),
    ];
    // Each mostly waits for its faults.
    std::thread::scope(|scope| {
        for (client, server) in clients {
            scope.spawn(move || lose_replies(client, server, tiers::scaled(24, 200)));
        }
    });
}

#[test]
#[ignore = "real: needs root, Python, curl and openssl"]
fn steps_finds_a_wrong_retry_inside_tls() {
    let bank = with_server("db = 1, front = 1", &format!("{LEDGER}{FRONT}"));
    let mut command = bank.command("steps db.toml --on netns --nemesis request:lose-reply");
    command.args(["--", "sh", "-c", "curl -sf -X POST http://$TRIBUNAL_HOST_FRONT:7000/"]);

    let broken = "data in TLS (2)  lose-reply  INVALID: nothing is charged twice";
    command.result().assert_out(1, &[broken, "2 requests between nodes; 2 runs"]);
}

#[test]
#[ignore = "real: needs Python, openssl and namespaces"]
fn the_simulator_loses_a_response_inside_tls_and_not_a_ticket() {
    let client = "[client]\nrole = \"front\"\ndriver = \"http\"\npay = { request = \"POST /{{ id }}\" }\n\
                  [workloads.payments]\noperations.pay = { id = \"unique\" }\n";
    let bank = with_server("db = 1, front = 1", &format!("{LEDGER}{FRONT}{client}"));
    let line = "test db.toml --on sim --seed 1 --time-limit 4s --rate 3 --concurrency 1 --nemesis-interval 1s --nemesis";

    // The first request of a payment is a GET, and the second is the charge.
    bank.run(&format!("{line} request:lose-reply:front/db:nth=1"))
        .assert_transcript(0, &["VALID under request"]);
    bank.run(&format!("{line} request:lose-reply:front/db:nth=2")).assert_transcript(1, &["charged again"]);
}

#[test]
#[ignore = "real: needs root, Python and curl"]
fn a_fault_by_hand_that_hits_nothing_makes_heal_or_else_up_exit_with_2() {
    let bank = bank();
    let fault = "$0 fault request:lose:path=";
    let hit =
        format!("{fault}/limit; curl -s http://$TRIBUNAL_HOST_LEDGER:7000/limit; $0 fault heal || exit 9");

    let ended = run_script(&bank, &format!("{hit}; {fault}/other; $0 fault heal; test $? = 2"));
    ended.assert_transcript(0, &["skipped: nothing"]);
    let ended = run_script(&bank, &format!("{hit}; {fault}/other"));
    ended.assert_transcript(2, &["1 fault was skipped or doubtful"]);
}

#[test]
#[ignore = "real: needs root, Python and curl"]
fn a_status_reaches_a_caller_that_sends_a_large_body_before_it_reads() {
    let upload = "import http.client, os; c = http.client.HTTPConnection(os.environ['TRIBUNAL_HOST_LEDGER'], 7000, timeout=60); \
                  c.request('POST', '/', b'x' * 8_000_000); print('status', c.getresponse().status)";
    let ended = run_script(&bank(), &format!("$0 fault request:status=429 -- python3 -c \"{upload}\""));
    ended.assert_transcript(0, &["status 429\n"]);
}
