//! Tests of parsing and checking definitions.

use super::*;
use crate::shipped::SHIPPED_DEFINITIONS;
use crate::variables::{NodeVariables, Variables};
use std::path::Path;

/// Parses a definition with this section `[members]` and this argument of the process.
fn parse(members: &str, argument: &str) -> Result<Definition, String> {
    let text = format!(
        "name = \"kv\"\n[[process]]\nname = \"kv\"\nstart = [\"kv\", \"{argument}\"]\nports = {{ client = 7000 }}\n\
             [members]\n{members}\n[client]\ncommand = [\"c\"]\n[guarantees]\nregister = \"linearizable\""
    );
    Definition::parse(&text, None)
}

fn shipped(name: &str) -> Definition {
    let (_, text) = SHIPPED_DEFINITIONS.iter().find(|(shipped, _)| *shipped == name).unwrap();
    Definition::parse(text, None).unwrap()
}

/// Fills in a text of a definition for the first of this many nodes.
fn render(definition: &Definition, count: u16, text: &str) -> String {
    let node = |id| NodeVariables { port: definition.ports(), ..NodeVariables::at(id, [10, 0, 0, 1]) };
    let nodes = (1..=count).map(node).collect();
    let variables = Variables { settings: definition.settings.clone(), ..Variables::of_first(nodes) };
    variables.render(text).unwrap()
}

#[test]
fn redis_guarantees_nothing_under_faults_that_cause_a_failover() {
    assert_eq!(shipped("redis").guarantees.faults, Vec::<String>::new());
}

#[test]
fn zookeeper_does_not_limit_the_clients() {
    // By default, it refuses more than 60 connections from one address.
    assert!(shipped("zookeeper").processes[0].files["zoo.cfg"].contains("\nmaxClientCnxns=0\n"));
}

#[test]
fn a_single_node_of_nats_or_zookeeper_does_not_wait_for_others() {
    let nats = shipped("nats");
    let zookeeper = shipped("zookeeper");
    let leader = zookeeper.cluster.leader.as_ref().and_then(|probe| probe.contains.as_ref()).unwrap();
    for (count, has_cluster, mode) in [(1, false, "Mode: standalone"), (3, true, "Mode: leader")] {
        let configuration = render(&nats, count, &nats.processes[0].files["nats.conf"]);
        assert_eq!(configuration.contains("cluster {"), has_cluster, "{configuration}");
        assert_eq!(render(&zookeeper, count, leader), mode);
    }
}

#[test]
fn processes_have_names_and_files_of_their_own() {
    let parse = |second: &str, text: &str| {
        let process = |name: &str, port: &str, text: &str| {
            format!(
                "[[process]]\nname = \"{name}\"\nstart = [\"kv\"]\nports = {{ {port} = 1 }}\n\
                     files = {{ \"kv.conf\" = \"{text}\" }}\n"
            )
        };
        let processes = process("kv", "client", "a") + &process(second, "peer", text);
        let rest = "[client]\ncommand = [\"c\"]\n[guarantees]\nregister = \"linearizable\"";
        Definition::parse(&format!("name = \"kv\"\n{processes}{rest}"), None)
    };
    assert!(parse("proxy", "a").is_ok(), "they may share a file");
    assert!(parse("kv", "a").unwrap_err().contains("two processes have the name \"kv\""));
    assert!(parse("proxy", "b").unwrap_err().contains("\"kv.conf\" would replace the file"));
}

#[test]
fn the_files_of_the_supervisor_cannot_be_replaced() {
    let parse = |file: &str| {
        let process =
            format!("[[process]]\nname = 'kv'\nstart = ['kv']\nports.client = 1\nfiles.'{file}' = 'a'");
        Definition::parse(
            &format!("name = 'kv'\n{process}\n[client]\ncommand = ['c']\n[guarantees]\nset = true"),
            None,
        )
    };

    assert!(parse("joins.conf").is_ok());
    for file in ["joins", "./joins", "ready"] {
        assert!(parse(file).unwrap_err().contains("Tribunal writes the file"), "{file}");
    }
}

#[test]
fn names_and_numbers_are_read_as_people_type_them() {
    let text = "name = 'kv'\nnodes = 3.0\n[[process]]\nname = 'kv'\nstart = ['kv']\nstop = 'sigint'\n\
                    ports = { client = '7000' }\n[cluster]\nstart_seconds = 6e1\n[client]\ndriver = 'MySQL'\n\
                    isolation = 'READ COMMITTED'\n[guarantees]\nset = true";
    let definition = Definition::parse(text, None).unwrap();
    let numbers = (definition.nodes, definition.ports()["client"], definition.cluster.start_seconds);
    assert_eq!((numbers, definition.processes[0].stop.as_deref()), ((3, 7000, Some(60)), Some("INT")));
    assert!(definition.driver(Path::new("tribunal"), &crate::drivers::RunFacts::default()).is_ok());
    for (old, new, expected) in [
        ("3.0", "3.5", "3.5 is not a whole number"),
        ("3.0", "0", "1 to 99 nodes"),
        ("'7000'", "70000", "70000 is too large"),
        ("name = 'kv'\nstart", "name = 'bin/kv'\nstart", "without /"),
        ("set = true", "set = 1", "a consistency level in quotes"),
    ] {
        let error = Definition::parse(&text.replace(old, new), None).unwrap_err();
        assert!(error.contains(expected), "{new}: {error}");
    }
}

#[test]
fn members_change_by_commands_or_by_a_driver() {
    let commands = "list = [\"l\"]\nremove = [\"r\", \"{{ node.name }}\"]";
    let driver = "driver = \"etcd\"\npeer_url = \"http://{{ node.ip }}:{{ node.port.client }}\"";
    let order = |members: &str| parse(members, "").unwrap().members.unwrap().adds_before_start();
    assert_eq!([order(commands), order(driver)], [false, true]);
    for (members, argument, expected) in [
        ("list = [\"l\"]", "", "needs the commands `list` and `remove`"),
        ("list = [\"\"]\nremove = [\"r\"]", "", "the program in `list` is empty"),
        ("driver = \"etcd\"", "", "needs `peer_url`"),
        (&format!("{driver}\n{commands}"), "", "no commands"),
        ("driver = \"etdc\"", "", "unknown variant `etdc`, expected `etcd`"),
        ("list = [\"{{ node.name }}\"]\nremove = [\"r\"]", "", "{{ node.name }}"),
        (commands, "{{ node.name }}", "{{ node.name }}"),
    ] {
        let error = parse(members, argument).unwrap_err();
        assert!(error.contains(expected), "{members}: {error}");
    }
}

#[test]
fn a_missing_name_or_process_is_named() {
    for (text, expected) in [
        ("[[process]]\nname = 'a'\nstart = ['a']", "there is no `name`"),
        ("name = 'a'", "there is no [[process]]"),
        ("name = 'a'\n[[process]]\nstart = ['a']", "missing field `name`"),
    ] {
        let error = Definition::parse(text, None).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn default_guarantees_differ_from_written_ones() {
    let text = "name = 'a'\n[[process]]\nname = 'a'\nstart = ['a']\n# [guarantees]\n";
    let has_them = |text: &str| Definition::parse(text, None).unwrap().has_guarantees();
    assert_eq!([has_them(text), has_them(&text.replace("# ", ""))], [false, true]);
}

#[test]
fn a_client_of_compose_services_names_a_port_by_its_number() {
    let text = "name = 'a'\ncompose = 'c.yml'\nroles = { web = 1, db = 1 }\nguarantees.set = true\n\
                client = { driver = 'redis', role = 'db', port = 6379 }";
    let description = Definition::parse(text, None).unwrap();
    let ports = |node| Vec::from_iter(description.processes_of(NodeId(node))[0].ports.clone());
    assert_eq!([ports(1), ports(2)], [vec![], vec![(description.client.port.clone(), 6379)]]);
    assert!(
        Definition::parse(&text.replace("6379", "'sql'"), None)
            .unwrap_err()
            .contains("the number of its port")
    );
}

#[test]
fn a_definition_means_the_same_with_the_line_ends_of_windows() {
    for (name, text) in SHIPPED_DEFINITIONS {
        let processes = |text: &str| format!("{:?}", Definition::parse(text, None).unwrap().processes);
        assert_eq!(processes(&text.replace('\n', "\r\n")), processes(text), "{name}");
    }
}
