//! The real output of test runners. Each suite has a test that always fails, and so is set aside. After the
//! restart of the server, something beside that test fails or is skipped, as the file `after-restart` says.

use crate::project::Project;

/// The server puts the word of `after-restart` into the file `state` when it starts again.
const DEFINITION: &str = r#"name = "server"
    nodes = 1
    [[process]]
    name = "server"
    start = ["sh", "-c", "[ ! -e {{ data }}/started ] || cp after-restart state; touch {{ data }}/started; exec python3 -m http.server --bind {{ ip }} 8000"]
    ports.client = 8000"#;

const UNITTEST: &str = r#"import unittest
STATE = open("state").read()
class Invoices(unittest.TestCase):
    def test_create(self):
        self.fail("not yet")
class Orders(unittest.TestCase):
    def test_create(self):
        """Creates an order."""
        self.assertNotEqual(STATE, "namesake")
    def test_sizes(self):
        for size in (1, 2):
            with self.subTest(size=size):
                self.assertTrue(size == 2 and STATE != "subtest")
    @unittest.skipIf(STATE == "skipped", "the database is down")
    def test_database(self):
        pass
    def test_up(self):
        pass
"#;

const GO: &str = r#"package PACKAGE
import ("os"; "testing")
func state() string { text, _ := os.ReadFile("../state"); return string(text) }
func TestCreate(t *testing.T) {
    t.Run("one", func(t *testing.T) { if "PACKAGE" == "invoices" || state() == "namesake" { t.Fatal("no") } })
    t.Run("two", func(t *testing.T) { if "PACKAGE" == "invoices" && state() == "subtest" { t.Fatal("no") } })
}
func TestDatabase(t *testing.T) { if state() == "skipped" { t.Skip("down") } }
"#;

const CARGO: &str = r#"/// ```
/// assert_ne!(shop::state(), "doc");
/// ```
pub fn state() -> String { std::fs::read_to_string("state").unwrap() }
#[test]
fn create() { panic!("not yet") }
#[test]
#[should_panic]
fn refuses() { assert_eq!(state(), "should-panic") }
"#;

const NODE: &str = r#"const { describe, it } = require("node:test");
const assert = require("assert");
const state = require("fs").readFileSync("state", "utf8");
describe("invoices", () => {
    it("create", () => assert.fail("not yet"));
    it("sibling", () => assert.notEqual(state, "subtest"));
});
describe("orders", () => {
    it("create", () => assert.notEqual(state, "namesake"));
    it("database", { skip: state == "skipped" }, () => {});
});
"#;

fn project() -> Project {
    let project = Project::empty();
    project.write("app.toml", DEFINITION);
    project.write("plan.json", r#"[["200ms", "kill"], ["400ms", "repair:kill"]]"#);
    project
}

/// Runs a suite once for each state, with its exit code, and once for a server that recovers.
#[track_caller]
fn check(project: &Project, runner: &str, states: &[(&str, i32)]) {
    // The suite must use the server, and its other output must not change.
    let request = "curl -so /dev/null http://$TRIBUNAL_HOST_N1:8000/";
    project.write("suite.sh", &format!("{request}; exec {runner}"));
    for (state, code) in [("sound", 0)].iter().chain(states) {
        project.write("state", "sound");
        project.write("after-restart", state);
        let line = "test app.toml --on local --seed 1 --time-limit 1s --plan plan.json --expect recovery -- sh suite.sh";
        let said = project.expect(*code, line).transcript();
        assert!(said.contains("fails without faults, and is set aside"), "{state}: {said}");
    }
}

const ALL: [(&str, i32); 3] = [("namesake", 1), ("subtest", 1), ("skipped", 2)];

#[test]
#[ignore = "soak: each broken suite is given half a minute to recover"]
fn soak_pytest() {
    let project = project();
    project.write("test_shop.py", UNITTEST);
    check(&project, "pytest -q -p no:cacheprovider", &ALL);
}

#[test]
#[ignore = "soak: each broken suite is given half a minute to recover"]
fn soak_unittest() {
    let project = project();
    project.write("test_shop.py", UNITTEST);
    check(&project, "python3 -B -m unittest", &ALL);
}

#[test]
#[ignore = "soak: each broken suite is given half a minute to recover"]
fn soak_go() {
    let project = project();
    project.write("go.mod", "module shop\n");
    project.shell("mkdir invoices orders");
    for package in ["invoices", "orders"] {
        project.write(&format!("{package}/shop_test.go"), &GO.replace("PACKAGE", package));
    }
    let go = "env GOTELEMETRY=off GOTOOLCHAIN=local CGO_ENABLED=0 go test -count=1";
    check(&project, &format!("{go} -json ./..."), &ALL);
}

#[test]
#[ignore = "soak: each broken suite is given half a minute to recover"]
fn soak_cargo() {
    let project = project();
    project.shell("mkdir src tests");
    project.write("Cargo.toml", "[package]\nname = 'shop'\nedition = '2021'\n[workspace]\n");
    project.write("src/lib.rs", CARGO);
    project.write("tests/orders.rs", r#"#[test] fn create() { assert_ne!(shop::state(), "namesake") }"#);
    let cargo = "env -u CARGO_TARGET_DIR cargo test --offline --no-fail-fast";
    check(&project, cargo, &[("namesake", 1), ("doc", 1), ("should-panic", 1)]);
}

#[test]
#[ignore = "soak: each broken suite is given half a minute to recover"]
fn soak_node() {
    let project = project();
    project.write("shop.test.js", NODE);
    check(&project, "node --test --test-reporter=tap", &ALL);
    check(&project, "node --test --test-reporter=spec", &ALL);
}
