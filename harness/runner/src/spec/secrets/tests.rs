use super::*;
use crate::backends::ssh;
use crate::spec::{Target, setup};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::fs;

const DEFINITION: &str = r#"
name = "ledger"
nodes = 1
settings = { db_password = "of \"default\"", pin_password = 73619402, url = "pg://ann:of-url-1@db", empty_token = "" }

[[process]]
name = "ledger"
start = ["serve", "--api-token", "of-start-2", "--password", "{{ settings.db_password }}", "conf/prod.env"]
setup = ["app.py", "app.conf", "db_password.txt", '{"password": "of-body-7"}']
ports = { client = 7000 }
env = { APP_SECRET = "of-env-3", ADMIN_PASSWORD = "ledger", DB_PASS = "$OTHER" }

[client]
driver = "redis"
password = "of-client-4"

[guarantees]
register = "linearizable"
"#;

const COMPOSE: &str = r#"
include: [more/compose.yaml]
services:
  warehouse:
    image: postgres
    command: redis-server --requirepass of-command-1
    env_file: [a.env, {path: b.env, required: false}]
    environment:
      POSTGRES_PASSWORD: of-map-2
      POSTGRES_USER: stockist
      USER_PASSWORD: stockist
      OWN_PASSWORD: warehouse
      ROOT_PASSWORD: ${UNSET_IN_ANY_TEST:-of-default-3}
      APP_TOKEN: ${PLAIN}
  web:
    environment: ["DATABASE_URL=postgres://app:of%2Dlist%2D4@db/shop", "MODE=production-5"]
secrets:
  key: {file: key.txt}
  other: {environment: ANOTHER}
"#;

/// Returns a directory with these files.
fn project(files: &[(&str, &str)]) -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    home
}

fn secrets_of(definition: &std::path::Path) -> Secrets {
    let spec = TestSpec::new(definition.to_str().unwrap());
    Secrets::of(&spec, &systems::find(&spec.system).unwrap())
}

#[test]
fn a_secret_is_masked_however_it_is_encoded_or_cut() {
    let secrets = Secrets::of_passwords(&["tiger \"ä\"&lily"]);
    for text in [
        "<tiger \"ä\"&lily>",
        r#"<tiger \"ä\"&lily>"#,
        r#"<tiger \"\u00e4\"&lily>"#,
        r#"<tiger \"ä\"\u0026lily>"#,
        r#"<tiger \\\"ä\\\"&lily>"#,
        "<tiger &quot;ä&quot;&amp;lily>",
        "<tiger%20%22%C3%A4%22%26lily>",
        "<tiger+%22%C3%A4%22%26lily>",
    ] {
        assert_eq!(secrets.masked(text), format!("<{}>", "*".repeat(text.len() - 2)), "{text}");
    }
    assert_eq!(secrets.masked("got tiger \"… and tiger \"x"), "got *******… and tiger \"x");

    for user in ["a", "an", "ann"] {
        let masked = secrets.masked(&BASE64_STANDARD.encode(format!("{user}:tiger \"ä\"&lily")));
        assert!(masked.matches('*').count() >= 19, "{masked}");
    }
}

#[test]
fn the_process_knows_the_secrets_of_all_its_tests() {
    for given in ["first-door-key", "second-door-key"] {
        remember(&Secrets::of_passwords(&[given]));
    }
    assert_eq!(known().masked("-p first-door-key, second-door-key"), "-p **************, ***************");
}

#[test]
fn a_password_that_other_things_spell_too_is_masked_only_where_it_is_one() {
    for (password, marked) in [
        ("1", r#"{"n1":1,"password":1,"token=1":[1]} password=<1> pg://a:<1>@db password=12"#),
        ("postgres", r#"postgres://postgres:<postgres>@postgres {"db_password": "<postgres>"}"#),
        ("test", "tribunal test a --password <test> test.json"),
        ("true", r#"{"password":true}"#),
        ("leader", "kill:leader@2s"),
        ("12345678", r#"{"time":12345678,"at":[12345678, 0.12345678],"pin":"<12345678>"} 912345678"#),
        ("healing", r#"{"healing":true,"is_healing":"{\"healing\":1}","said":"<healing>"}"#),
        ("Xy3z", r"aXy3zb <Xy3z> \n<Xy3z>"),
    ] {
        let expected = marked.replace(&format!("<{password}>"), &"*".repeat(password.len()));
        assert_eq!(Secrets::of_passwords(&[password]).masked(&marked.replace(['<', '>'], "")), expected);
    }
}

#[test]
fn pseudonyms_keep_secrets_apart_and_can_be_reversed() {
    let pseudonyms = |secrets: &Secrets, text: &str| -> Vec<String> {
        let found = secrets.find_named(text.as_bytes());
        found.iter().map(|found| String::from_utf8(found.pseudonym().unwrap()).unwrap()).collect()
    };
    let secrets = Secrets::of_passwords(&["left-key", "else-key", "left-key-2"]);
    let text = "left-key else-key left-key left-key-2";
    let masked = pseudonyms(&secrets, text);

    assert!(masked[0] == masked[2] && masked[0] != masked[1] && masked[0].starts_with("*****"), "{masked:?}");
    assert_eq!(secrets.without_pseudonyms(&masked.join(" ")), text);
    assert_eq!(pseudonyms(&Secrets::of_passwords(&["any-text"]), "any-text"), masked[..1]);
}

#[test]
fn a_definition_and_its_env_files_give_their_secrets() {
    let dotenv = "\u{feff}export A_TOKEN=of-export-5 # a note\r\nB_PASSWORD = 'of # quotes'\nHOME=castle\n\
                  PRIVATE_KEY=\"-----BEGIN KEY-----\nof-a-key-with-lines\n-----END KEY-----\"\nC_PASSWORD=postgres";
    let home = project(&[
        ("a.toml", DEFINITION),
        (".env", dotenv),
        ("conf/prod.env", "PW=of-named-6"),
        ("app.conf", "port = 1\nreplica_password = of-conf-8\nmasterauth of-redis-9\ntoken: ${OF_SHELL}"),
        ("app.py", "token = next_token\nAPI_KEY = 'of-code-10'\nconnect(\"pg://a:of-code-11@db\")"),
        ("db_password.txt", "of-whole-12\n"),
    ]);
    let secrets = secrets_of(&home.path().join("a.toml"));

    let masked = secrets.masked(
        "of \"default\" 73619402 of-url-1 of-start-2 of-env-3 of-client-4 of-export-5 of # quotes \
         of-a-key-with-lines of-named-6 of-body-7 of-conf-8 of-redis-9 of-code-10 of-code-11 of-whole-12",
    );
    assert_eq!(masked.replace(['*', ' '], ""), "", "{masked}");
    let public = "next_token ${OF_SHELL} ledger $OTHER castle password=postgres {{ settings.db_password }} -----BEGIN KEY-----";
    assert_eq!(secrets.masked(public), public);
}

#[test]
fn the_copy_of_a_definition_names_the_variables_for_its_secrets() {
    let home = project(&[("a.toml", DEFINITION)]);
    let copy = home.path().join("system.toml");
    let hidden = secrets_of(&home.path().join("a.toml")).hidden_in_definition(DEFINITION);
    assert!(!hidden.contains("of-") && hidden.contains("\"…TRIBUNAL_SET_DB_PASSWORD:escaped…\""), "{hidden}");
    fs::write(&copy, hidden).unwrap();

    let error = setup::system(&TestSpec::new(copy.to_str().unwrap())).err().unwrap().to_string();
    for name in ["CLIENT_PASSWORD", "SECRET_APP_SECRET", "SECRET_START", "SET_PIN_PASSWORD", "SET_URL"] {
        assert!(error.contains(&format!("TRIBUNAL_{name}")), "{error}");
    }
}

#[test]
fn compose_files_give_their_secrets() {
    let home = project(&[
        ("a.toml", "name = 'shop'\ncompose = 'compose.yaml'\nroles = { web = 1 }"),
        ("compose.yaml", COMPOSE),
        (".env", "PLAIN=of-variable-6\nANOTHER=of-secret-7"),
        ("a.env", "API_KEY=of-file-8"),
        ("b.env", "DSN=app:of-dsn-9@tcp(db)/shop"),
        ("key.txt", "of-key-10\n"),
        ("more/compose.yaml", "include: [../compose.yaml]\nservices: {b: {env_file: c.env}}"),
        ("more/c.env", "JWT_SECRET=of-included-11"),
    ]);
    let secrets = secrets_of(&home.path().join("a.toml"));

    let masked = secrets.masked(
        "of-command-1 of-map-2 of-default-3 of-list-4 of%2Dlist%2D4 of-variable-6 of-secret-7 of-file-8 \
         of-dsn-9 of-key-10 of-included-11",
    );
    assert_eq!(masked.replace(['*', ' '], ""), "", "{masked}");
    assert_eq!(secrets.masked("stockist warehouse production-5"), "stockist warehouse production-5");
    assert_eq!(secrets.hidden("psql -W of-map-2"), "psql -W …POSTGRES_PASSWORD…");
}

#[test]
fn kubernetes_manifests_give_their_secrets() {
    let encoded = BASE64_STANDARD.encode("of-data-1\n");
    let manifests = format!(
        "kind: Secret\ndata: {{pepper: {encoded}}}\n\
         stringData: {{username: stockist, dsn: 'pg://app:of-url-2@db'}}\n---\n\
         kind: ConfigMap\ndata: {{API_TOKEN: of-map-3, MODE: production-5}}\n---\n\
         kind: Pod\nspec:\n  containers:\n  - env: [{{name: DB_PASSWORD, value: of-variable-4}}]\n"
    );
    let definition = "name = 'shop'\nmanifests = 'deploy'\nroles = { web = 1 }";
    let home = project(&[("a.toml", definition), ("deploy/all.yaml", &manifests)]);
    let secrets = secrets_of(&home.path().join("a.toml"));

    let masked = secrets.masked("of-data-1 of-url-2 of-map-3 of-variable-4");
    assert_eq!(masked.replace(['*', ' '], ""), "", "{masked}");
    assert_eq!(secrets.masked("stockist production-5"), "stockist production-5");
    assert_eq!(secrets.hidden(&encoded), "…TRIBUNAL_SECRET_PEPPER…");

    assert!(manifest_has_secret("env: [{name: DB_PASSWORD, value: of-patch-6}]"));
    assert!(!manifest_has_secret("env: [{name: DB_PASSWORD, valueFrom: {secretKeyRef: {name: a, key: b}}}]"));
}

#[test]
fn the_password_of_hosts_is_a_secret() {
    let mut spec = TestSpec::new("raft");
    let password = Some(ssh::Secret::new("of-host-1"));
    spec.on = Target::Ssh(ssh::HostOptions { password, ..ssh::HostOptions::default() });
    let secrets = Secrets::of(&spec, &systems::find("raft").unwrap());
    assert_eq!(secrets.hidden("of-host-1"), "…TRIBUNAL_SSH_PASSWORD…");
    assert!(!format!("{spec:?} {}", serde_json::json!(spec)).contains("of-host-1"));
}
