//! Drivers and built-in definitions agree with their servers: behind a pooler, with unusual settings, and at
//! a failover right after the start.

use crate::project::Project;

/// PostgreSQL behind a PgBouncer that resets the session after each transaction.
const POOLED: &str = r#"
name = "pooled"
nodes = 1
client = { driver = "postgres", port = "pool" }
guarantees = { append = "serializable", register = "linearizable" }

[[process]]
use = "postgres"

[[process]]
name = "pgbouncer"
user = "postgres"
start = ["/usr/sbin/pgbouncer", "{{ dir }}/pool.ini"]
ports = { pool = 6432 }
files."pool.ini" = """
[databases]
postgres = host={{ ip }} port={{ port.client }} user=postgres
[pgbouncer]
listen_addr = {{ ip }}
listen_port = {{ port.pool }}
unix_socket_dir =
auth_type = any
pool_mode = transaction
server_reset_query_always = 1
"""
"#;

#[test]
#[ignore = "soak: takes minutes, and needs root, PostgreSQL, PgBouncer, ptrace and namespaces"]
fn soak_each_transaction_has_its_isolation_level_behind_pgbouncer() {
    let project = Project::open_to_all();
    project.write("pooled.toml", POOLED);
    let test =
        "test pooled.toml --on sim --seed 1 --nemesis none --rate 0 --concurrency 10 --time-limit 300ms";

    project.expect(0, &format!("{test} --workload append"));
    project.expect(1, &format!("{test} --workload append --client-option isolation=read-committed"));

    // At any other level, a single statement reads no row.
    let read = "read = \"SELECT value FROM objects WHERE key = :key \
                AND current_setting('transaction_isolation') = 'serializable'\"";
    project.write("pooled.toml", &POOLED.replace("port = \"pool\"", &format!("port = \"pool\", {read}")));
    project.expect(0, &format!("{test} --workload register"));
}

#[test]
#[ignore = "soak: needs root, PostgreSQL, ptrace and namespaces, and takes long"]
fn soak_a_response_of_postgres_with_a_billion_bytes_is_refused() {
    let project = Project::open_to_all();
    let read = "SELECT repeat('1', 100000) FROM generate_series(1, 10000) WHERE :key IS NOT NULL";
    let definition = format!(
        "name = 'huge'\nnodes = 1\nclient = {{ driver = 'postgres', read = \"{read}\" }}\n\
         guarantees = {{ register = 'linearizable' }}\n[[process]]\nuse = 'postgres'"
    );
    project.write("huge.toml", &definition);
    project.write("read.scenario", "n1: write x 1 -> ok\nn1: read x -> ok");

    let ended = project.expect(2, "test huge.toml --on sim --seed 1 --scenario read.scenario");

    assert!(ended.err.contains("more than 64 MiB"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs Redis, ptrace and namespaces"]
fn a_change_on_a_writable_replica_of_redis_is_ok() {
    let project = Project::open_to_all();
    let shipped = include_str!("../../../targets/systems/src/definitions/redis.toml");
    project
        .write("writable.toml", &shipped.replace("appendonly yes", "appendonly yes\nreplica-read-only no"));
    let options = "--on sim --seed 1 --workload set --nemesis none --rate 50 --time-limit 2s";

    project.expect(0, &format!("test redis {options}"));
    project.run(&format!("test writable.toml {options}")).assert_out(1, &["lost element"]);
}

#[test]
#[ignore = "soak: needs MariaDB"]
fn soak_single_statements_are_committed_if_mariadb_has_autocommit_off() {
    let project = Project::open_to_all();
    let definition = r#"
        name = "manual-commit"
        nodes = 1
        cluster.start_seconds = 120
        client.driver = "mysql"
        guarantees.set = "all"
        [[process]]
        name = "mariadb"
        user = "mysql"
        setup = ["mariadb-install-db", "--no-defaults", "--datadir={{ data }}/db", "--skip-test-db"]
        start = ["mariadbd", "--no-defaults", "--datadir={{ data }}/db", "--socket={{ data }}/socket",
            "--bind-address={{ ip }}", "--skip-grant-tables", "--autocommit=0"]
        ports = { client = 3306 }"#;
    project.write("mariadb.toml", definition);

    project.expect(0, "test mariadb.toml --on netns --nemesis none --rate 50 --time-limit 4s --timeout 30s");
}

/// Kills the first leader of a built-in system as soon as the cluster is ready, and expects another one.
fn check_early_failover(system: &str, seed: u32) {
    let project = Project::open_to_all();
    project.write(
        "early.scenario",
        "# An early failover\nold = leader\nkill:old\nnew = leader except old, within 8s\nnew: write x -> ok\n",
    );
    let line = format!("test {system} --on sim --nodes 3 --seed {seed} --scenario early.scenario");

    // Redis may lose the write when the old master returns, so only the scenario must hold.
    let output = project.command(&line).output().expect("the program starts");

    let summary = String::from_utf8_lossy(&output.stdout);
    let is_valid = |line: &str| line.split_whitespace().take(3).eq(["checker:", "scenario", "valid"]);
    assert!(summary.lines().any(is_valid), "{line}: {output:?}");
}

#[test]
#[ignore = "real: needs Redis with Sentinel, ptrace and namespaces"]
fn redis_can_fail_over_as_soon_as_it_is_ready() {
    for seed in 1..=tiers::scaled(2, 10) {
        check_early_failover("redis", seed);
    }
}

#[test]
#[ignore = "soak: needs etcd, Consul and ZooKeeper"]
fn soak_other_systems_can_fail_over_as_soon_as_they_are_ready() {
    for system in ["etcd", "consul", "zookeeper"] {
        check_early_failover(system, 1);
    }
}
