//! Each definition that the manual shows for a real system, whole or in part, runs against that system.

use crate::drivers::create_certificates;
use crate::manual::{root, texts};
use crate::project::Project;
use crate::ssh_hosts::SshHosts;
use crate::test_program::{Finish, install_script};
use regex::Regex;
use std::collections::BTreeSet;
use std::fs;

/// Real systems and their programs, besides those with a built-in definition.
const OTHER_SYSTEMS: &str =
    "psql|pgbouncer|patroni|mysql|mariadb|valkey|sentinel|kafka|haproxy|nginx|gitea|chroma|ovsdb";

/// Returns the only code block of a page that contains `words`.
fn block(page: &str, words: &str) -> String {
    let text = fs::read_to_string(root().join(page)).expect("the page exists");
    let blocks = text.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    let found: Vec<&str> = blocks.map(|(_, body)| body).filter(|body| body.contains(words)).collect();
    assert_eq!(found.len(), 1, "{page} must have one block with {words:?}");
    found[0].to_owned()
}

/// Returns the blocks of TOML that name a real system, or that follow a heading or paragraph which does.
fn blocks_of_real_systems(page: &str) -> Vec<&str> {
    let built_in: Vec<&str> = systems::SHIPPED_DEFINITIONS.iter().map(|(name, _)| *name).collect();
    let names =
        Regex::new(&format!(r"(?i-u)\b({}|{OTHER_SYSTEMS})", built_in.join("|"))).expect("it is valid");

    let parts: Vec<&str> = page.split("```").collect();
    let mut found = Vec::new();
    for pair in parts.as_chunks::<2>().0 {
        let heading = pair[0].lines().rfind(|line| line.starts_with('#')).unwrap_or_default();
        let paragraph = pair[0].trim_end().rsplit("\n\n").next().unwrap_or_default();
        let (language, body) = pair[1].split_once('\n').expect("a block has lines");
        if language.starts_with("toml") && [heading, paragraph, body].iter().any(|text| names.is_match(text))
        {
            found.push(body);
        }
    }
    found
}

#[test]
fn a_block_is_for_a_real_system_if_it_or_its_introduction_names_one() {
    let page = "For etcd:\n\n```toml\na = 1\n```\nRedis too.\n\nOthers:\n\n```toml\nb = 2\n```\n\
                ```toml c.toml\nc = 'psql'\n```\n```sh\npsql\n```\n## NATS\n\nAs in:\n\n```toml\nd = 4\n```\n";
    assert_eq!(blocks_of_real_systems(page), ["a = 1\n", "c = 'psql'\n", "d = 4\n"]);
}

#[test]
fn each_block_for_a_real_system_has_a_test() {
    let call = Regex::new(r#"block\([ \n]*"([^"]+)",[ \n]*"([^"]+)""#).unwrap();
    let calls = call.captures_iter(include_str!("manual_definitions.rs"));
    let tested: Vec<String> = calls.map(|call| block(&call[1], &call[2])).collect();

    let mut pages = texts(&root().join("docs"));
    pages.push(("README.md".into(), include_str!("../../../README.md").to_owned()));
    for (path, text) in pages.iter().filter(|(path, _)| path.extension().is_some_and(|end| end == "md")) {
        for shown in blocks_of_real_systems(text) {
            assert!(
                tested.iter().any(|block| block == shown),
                "no test in manual_definitions.rs runs this block of {}:\n{shown}",
                path.display()
            );
        }
    }
}

#[test]
#[ignore = "real: needs etcd, ptrace and namespaces"]
fn etcd_reports_one_leader_in_each_term() {
    let project = Project::open_to_all();
    let head = r#"
        name = "terms"
        nodes = 3
        process = [{ use = "etcd" }]
        cluster.leader = { http = "http://{{ ip }}:2379/debug/vars", contains = "StateLeader" }
        guarantees.election = "yes"
        [client]
        driver = "http"
        "#;
    project.write("terms.toml", &(head.to_owned() + &block("docs/reference/clients.md", "[client.leader]")));

    // With long round trips, a new leader is asked before it has applied an entry of its term.
    project.expect(
        0,
        "test terms.toml --on sim --seed 1 --workload election --time-limit 8s --rate 50 \
         --nemesis partition:isolate:primaries --nemesis-interval 2s --environment three-regions",
    );

    let history = project.read("store/latest/history.jsonl");
    let reply = Regex::new(r#""leader":\[[0-9]+,[0-9]+\]"#).unwrap();
    let terms: BTreeSet<&str> = reply.find_iter(&history).map(|found| found.as_str()).collect();
    assert!(terms.len() > 1, "no second leader was reported: {history}");
}

#[test]
#[ignore = "real: needs etcd, ptrace and namespaces"]
fn etcd_is_upgraded_node_by_node() {
    let project = Project::open_to_all();
    project.write("upgrade.toml", &block("docs/guides/own-system.md", "restart_with"));
    project.write("mixed.json", &block("docs/guides/own-system.md", "upgrade:n1"));
    project.shell(r#"mkdir old new; ln -s "$(command -v etcd)" old; ln -s "$(command -v etcd)" new"#);

    let ended =
        project.expect(0, "test upgrade.toml --plan mixed.json --rate 20 --on sim --seed 1 --time-limit 22s");

    assert!(ended.out.contains("upgrade 2 installed"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs etcd, openssl, ptrace and namespaces"]
fn etcd_and_its_clients_verify_each_other() {
    let project = Project::open_to_all();
    create_certificates(&project.path(""));
    project.shell("cp n1.pem client.pem; cp n1.key client.key");
    let head = r#"
        name = "tls"
        nodes = 1
        guarantees.register = "linearizable"
        [[process]]
        name = "etcd"
        start = ["etcd", "--data-dir={{ data }}", "--cert-file=n1.pem", "--key-file=n1.key", "--trusted-ca-file=ca.pem",
            "--listen-client-urls=https://{{ ip }}:2379", "--advertise-client-urls=https://{{ ip }}:2379"]
        ports = { client = 2379 }
        [client]
        driver = "etcd"
        "#;
    project.write("tls.toml", &(head.to_owned() + &block("docs/reference/clients.md", "tls = {")));

    project.expect(0, "test tls.toml --on sim --seed 1 --nemesis none --rate 100 --time-limit 2s");
}

#[test]
#[ignore = "soak: needs etcd, sshd and systemd"]
fn soak_etcd_runs_as_a_service_on_ssh_hosts() {
    let project = Project::open_to_all();
    project.shell("mkdir units");
    project.write(
        "units/etcd.service",
        "[Service]\nType=notify\nExecStart=/usr/bin/etcd --data-dir=/var/lib/one-etcd \
         --listen-client-urls=http://10.56.0.1:2379 --advertise-client-urls=http://10.56.0.1:2379\n",
    );
    let head = "name = 'unit'\nnodes = 1\nclient.driver = 'etcd'\nguarantees.register = 'linearizable'\n";
    project.write("unit.toml", &(head.to_owned() + &block("docs/reference/definitions.md", "etcd.service")));
    let hosts = SshHosts::with_units(&project.path(""), &project.path("units"));

    let options = "--on ssh --nodes 1 --nemesis none --rate 50 --time-limit 4s --timeout 5s";
    project.expect(0, &format!("test unit.toml {options} {}", hosts.args().join(" ")));
}

#[test]
#[ignore = "soak: needs root, PostgreSQL, ptrace and namespaces, and takes long"]
fn soak_postgresql_gets_the_isolation_level_and_the_statements() {
    let project = Project::open_to_all();
    let definition = [
        "name = 'level'\nnodes = 1\nprocess = [{ use = 'postgres' }]\nguarantees.append = 'serializable'\n"
            .to_owned(),
        block("docs/reference/clients.md", "isolation = "),
        block("docs/reference/clients.md", "upsert = "),
    ];
    project.write("level.toml", &definition.concat());
    let test = "test level.toml --on sim --seed 1 --workload append --nemesis none --rate 0 --concurrency 10 \
                --time-limit 300ms";

    project.expect(0, &format!("{test} --expect snapshot-isolation"));
    project.run(&format!("{test} --expect serializable")).assert_out(1, &["G2-item"]);
}

#[test]
#[ignore = "soak: needs root, PostgreSQL, python3, ptrace and namespaces, and takes long"]
fn soak_postgresql_is_migrated_and_checked_as_a_role() {
    let project = Project::open_to_all();
    let definition = [
        "name = 'shop'\nclient = { driver = 'postgres', role = 'db' }\nguarantees.set = 'all'\n".to_owned(),
        block("docs/reference/definitions.md", "[roles]"),
        block("docs/reference/checks.md", "having count(*) > 1"),
        block("docs/reference/checks.md", "replicas = "),
    ];
    project.write("shop.toml", &definition.concat());
    let shop = "#!/bin/sh\nexec python3 -m http.server --bind \"${2%:*}\" \"${2#*:}\"\n";
    install_script(shop, &project.path("shop"));
    let path = format!("{}:{}", project.path("").display(), std::env::var("PATH").unwrap());

    for (second_seat, code, shown) in
        [(8, 0, "same state after the repairs: 2"), (7, 255, "before any fault: seat=7")]
    {
        let table = format!("CREATE TABLE orders (id, seat) AS VALUES (1, 7), (2, {second_seat})");
        install_script(
            &format!("#!/bin/sh\npsql -X -h \"$1\" -U postgres -c '{table}'\n"),
            &project.path("migrate"),
        );

        let line =
            "test shop.toml --on sim --seed 1 --nodes db=2,app=1 --nemesis none --rate 50 --time-limit 2s";
        let ended = project.command(line).env("PATH", &path).result();

        ended.assert_transcript(code, &[shown]);
    }
}
