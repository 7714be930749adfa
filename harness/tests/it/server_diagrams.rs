//! Sequence diagrams of servers in the simulator.

use crate::project::Project;
use crate::test_program::{Finish, data_of_page, json_file};
use serde_json::Value;

const FORGETFUL: &str = r#"
name = "forgetful"
nodes = 2

[[process]]
name = "store"
start = ["python3", "forgetful.py", "{{ ip }}", "{% for node in nodes if node.id != id %}{{ node.ip }}{% endfor %}"]
ports = { client = 8000 }

[client]
driver = "http"
read = { request = "GET /{{ key }}" }
write = { request = "PUT /{{ key }}/{{ value }}" }

# Nodes inherit PEER_PASSWORD.
[guarantees]
atomic = "linearizable"
"#;

/// Returns the rows of the latest diagram that are of this kind.
fn rows(project: &Project, kind: &str) -> Vec<Value> {
    let diagram = json_file(&project.path("store/latest/sequence.json"));
    diagram["rows"].as_array().into_iter().flatten().filter(|row| row["kind"] == kind).cloned().collect()
}

fn has_value(row: &Value) -> bool {
    row["text"].as_str().is_some_and(|text| text.starts_with("value "))
}

#[test]
#[ignore = "real: needs ptrace, namespaces and a C compiler"]
fn a_binary_value_is_followed_to_the_nodes_that_sync_it_and_a_valid_run_has_no_diagram() {
    let project = Project::raft_in_c();
    let line = "test raft.toml --on sim --seed 2 --concurrency 12 --rate 60 --keys 1 --time-limit 4s --nemesis-interval 1s \
                --nemesis partition:isolate:leader:lasting=2s";

    project.expect(1, &format!("{line} --set mistake=read-without-quorum"));
    let diagram = project.read("store/latest/sequence.txt");
    assert!(rows(&project, "synced").iter().any(has_value), "{diagram}");
    assert!(rows(&project, "message").iter().any(has_value), "{diagram}");
    assert!(diagram.contains("leader") && diagram.contains("on its own"), "{diagram}");
    assert_eq!(project.shell("ls -d store/*/2*/ | grep -vc latest").trim(), "1", "the repetition is removed");

    project.expect(0, line);
    assert!(!project.path("store/latest/sequence.json").exists());
}

#[test]
#[ignore = "real: needs Python and namespaces"]
fn the_bytes_of_a_server_have_no_secret_and_stay_text_in_the_page() {
    let project = Project::empty();
    project.write("app.toml", FORGETFUL);
    project.write("forgetful.py", include_str!("server_diagrams/forgetful.py"));
    let mut command =
        project.command("test app.toml --on sim --seed 1 --rate 30 --keys 1 --time-limit 1s --nemesis none");
    command.env("PEER_PASSWORD", "open-sesame").result().assert_code(1);

    let diagram = project.read("store/latest/sequence.txt");
    assert!(diagram.contains("<script>*********** "), "{diagram}");
    project.shell("! grep -r sesame store/");

    let data = data_of_page(&project.read("store/latest/report.html"));
    let (_, picture) = data.split_once(r#"aria-label=\"sequence diagram"#).expect("the page has the diagram");
    let (svg, _) = picture.split_once("</figure>").expect("the picture ends");
    assert!(svg.contains("&lt;script&gt;***********") && !svg.contains("<script"), "{svg}");
}
