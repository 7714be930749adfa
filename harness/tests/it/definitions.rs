//! `doctor`, `test` and `show` read a definition in the same way.

use crate::systems::Example;
use crate::test_program::run;
use std::fs;
use std::net::TcpListener;

const GUARANTEE: &str = "register = \"linearizable\"";

#[test]
fn doctor_and_test_refuse_the_same_mistakes_before_anything_starts() {
    let command = "command = [\"python3\", \"client.py\", \"http://{{ ip }}:{{ port.client }}\"]";
    for (old, new, expected) in [
        (GUARANTEE, "register = \"yes\"", "cannot be checked against \"yes\": use one of linearizable"),
        (GUARANTEE, "register = \"linearizable\"\nsett = \"all\"", "there is no such workload"),
        (GUARANTEE, "register = \"linearizable\"\nlin-kv = \"sequential\"", "register is there twice"),
        ("\"pause\"]", "\"paws\"]", "`faults` in [guarantees]"),
        ("\"pause\"]", "\"pause:primaries\"]", "do not report which of them is the leader"),
        (command, "driver = \"nats\"", "which the workload register needs"),
        (command, "driver = \"redis\"\ntls = true", "only the drivers http and etcd support TLS"),
        ("[[process]]\nname = \"kv\"", "[[process]]\nname = \"bin/kv\"", "without /"),
    ] {
        let example = Example::new();
        example.change(old, new);
        let path = example.path("kv/kv.toml").display().to_string();
        let [doctor, test] =
            ["doctor", "test"].map(|name| run(&[name, &path, "--on", "local"], &example.store()));
        assert_eq!((doctor.code, test.code), (Some(2), Some(254)), "{new}: {}", doctor.transcript());
        assert!(test.err.contains(expected) && doctor.err.contains(expected), "{new}: {}", test.transcript());
        assert_eq!(doctor.out, "", "{new}");
    }
}

#[test]
fn guarantees_are_read_as_people_type_them() {
    let example = Example::new();
    example
        .change(GUARANTEE, "LIN_KV = \"Linearizable\"\nSet = \"yes\"\nbank = true\nlist-append = \"PL-3\"");
    example.change("\"python3\", \"kv.py\",", "\"false\",");
    let path = example.path("kv/kv.toml").display().to_string();
    for (args, expected) in [(&[][..], "workload register"), (&["--workload", "append"], "workload append")] {
        let ended =
            run(&[&["test", &path, "--on", "local", "--nemesis", "none"], args].concat(), &example.store());
        ended.assert_transcript(255, &[expected]);
    }
}

#[test]
fn show_prints_a_definition_from_a_file_or_says_what_is_wrong_with_it() {
    let example = Example::new();
    let path = example.path("kv/kv.toml").display().to_string();
    assert_eq!(run(&["show", &path], &example.store()).out, fs::read_to_string(&path).unwrap());
    assert!(run(&["show", "ETCD"], &example.store()).out.starts_with("name = \"etcd\""));
    example.change("nodes = 3", "node = 3");
    run(&["show", &path], &example.store()).assert_err(254, &["unknown field `node`"]);
}

#[test]
#[ignore = "real: needs the static program"]
fn the_doctor_fails_if_a_host_does_not_answer() {
    let example = Example::new();
    let closed = TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr()).unwrap();
    fs::write(example.path("hosts"), format!("{closed}\n")).unwrap();
    let hosts = example.path("hosts").display().to_string();
    let ended = run(&["doctor", "--on", "ssh", "--hosts", &hosts, "--ssh-config", "none"], &example.store());
    ended.assert_out(2, &[" all        no "]);
    assert_eq!(ended.out.matches(" no  ").count(), 1, "the reason is given once: {}", ended.out);
}
