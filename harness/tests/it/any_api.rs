//! The workload for any API, on real servers.

use crate::project::Project;

const BOARD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems/examples/board");

fn board() -> Project {
    let project = Project::empty();
    project.shell(&format!("cp '{BOARD}'/* ."));
    project
}

/// Returns the number of pairs that the latest run, which is valid, has decided.
fn concurrent_pairs(project: &Project) -> u32 {
    let summary = project.reports()["own-model"]["summary"].as_str().expect("it has a summary").to_owned();
    let (count, _) = summary.split_once(" concurrent pairs").expect("the summary counts pairs");
    count.parse().expect("the summary begins with the count")
}

#[test]
fn mistakes_in_the_workload_are_refused_before_anything_starts() {
    let project = board();
    let definition = project.read("board.toml");
    for (old, new, expected) in [
        ("include =", "# include =", "needs `include`"),
        ("include =", "inclde =", "line 16"),
        ("/boards/{board}|/tasks", "/notes", "names such as \"GET /boards/{board}\""),
        ("|/tasks", "|(", "no regular expression"),
        ("\"openapi.yaml\"", "\"https://example.com/openapi.yaml\"", "has a URL"),
        ("\"openapi.yaml\"", "\"absent.yaml\"", "cannot read the document absent.yaml"),
        ("POST /boards", "POST http://example.com/boards", "without a host"),
        ("{{ token }}", "{{ token | upper }}", "only a name"),
        ("300ms", "5m", "at most 8s"),
        ("\"http\"", "\"etcd\"", "driver = \"http\" or \"redis\""),
    ] {
        project.write("board.toml", &definition.replace(old, new));
        let said = project.expect(254, "test board.toml --on local").err;
        assert!(said.contains(expected), "{new}: {said}");
    }
}

#[test]
fn a_first_definition_calls_nothing_until_its_endpoints_are_chosen() {
    let project = board();
    assert!(project.expect(0, "init --openapi openapi.yaml").out.contains("7 writes and 3 reads"));
    assert!(project.read("tribunal.toml").contains("# include = \"/tasks\"  # 5 operations"));
    assert!(project.expect(254, "test tribunal.toml --on local").err.contains("needs `include`"));
    assert!(project.expect(254, "init other --openapi board.toml").err.contains("board.toml"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_race_is_found_from_a_document_and_repeats_exactly() {
    let project = board();
    project.shell("sed -i 's,^include.*,include = \"/boards/{board}$|watchers\",' board.toml");
    let found = project.expect(1, "test board.toml --on sim --seed 1 --time-limit 3s --set bug=unwatch").out;
    assert!(
        found.contains(
            "1 × race of DELETE /boards/{board}/watchers/{user} with itself in GET /boards/{board} .watching"
        ),
        "{found}"
    );
    assert!(
        found.contains("observed     -1") && found.contains("GET /boards/{board}: .id .request"),
        "{found}"
    );

    project.expect(1, "check store/latest");
    assert!(project.expect(1, "replay store/latest").out.contains("event for event"));
}

#[test]
#[ignore = "soak: needs ptrace, namespaces and Redis, and takes long"]
fn soak_commands_of_redis_are_compared_across_a_restart() {
    let project = Project::votes(
        r#"name = "store"
        nodes = 1
        settings.log = "yes"
        client.driver = "redis"
        workloads.commands = { include = "^H(SET|INCRBY|GETALL)$|^MIGRATE", settle = "100ms" }
        [[process]]
        name = "redis"
        start = ["redis-server", "--protected-mode", "no", "--dir", "{{ data }}", "--appendonly", "{{ settings.log }}"]
        ports.client = 6379"#,
    );
    let test = "test app.toml --on sim --seed 1 --time-limit 3s";
    assert!(project.expect(0, test).out.contains("left out:   MIGRATE"));
    assert!(project.expect(1, &format!("{test} --set log=no")).out.contains("changed at rest in HGETALL"));
}

#[test]
#[ignore = "soak: makes 10,000 pairs"]
fn soak_a_sound_service_has_no_alarm() {
    let project = board();
    let mut pairs = 0;
    let mut seed = 0;
    assert!(project.expect(0, "doctor board.toml --on sim").out.contains("the same history"));
    // The time of this trial grows with `settle`, and must suffice on a busy machine.
    project.write("patient.toml", &project.read("board.toml").replace("300ms", "4s"));
    assert!(project.expect(0, "doctor patient.toml --on local").out.contains("serial pairs"));
    while pairs < 10_000 {
        seed += 1;
        project.expect(0, &format!("test board.toml --on local --seed {seed}"));
        pairs += concurrent_pairs(&project);
    }
}

#[test]
#[ignore = "soak: runs three whole tests"]
fn soak_doctor_does_not_take_a_race_for_a_mistake_in_the_definition() {
    let project = board();
    project.write("board.toml", &project.read("board.toml").replace("\"none\"", "\"unwatch\""));
    assert!(project.expect(1, "test board.toml --on sim --seed 1 --nemesis none").out.contains("race of"));
    project.expect(0, "doctor board.toml --on sim");
}

#[test]
#[ignore = "soak: runs a test for each bug"]
fn soak_each_planted_bug_is_found() {
    let project = board();
    for (bug, name) in [
        ("unwatch", "race of DELETE /boards/{board}/watchers/{user} with itself"),
        ("duplicate", "race of POST /boards/{board}/tasks with itself"),
        ("overwrite", "race of PATCH /tasks/{task} with itself"),
        ("pin", "race of PUT /tasks/{task}/pin with itself"),
        ("orphan", "race of DELETE /tasks/{task} with POST /tasks/{task}/comments"),
        ("delete", "race of DELETE /tasks/{task} with itself"),
        ("refusal", "half-applied PUT /boards/{board}/watchers/{user}"),
        ("forgetful", "changed at rest in GET /boards/{board} .pinned"),
    ] {
        let found = project
            .expect(1, &format!("test board.toml --on sim --seed 1 --time-limit 40s --set bug={bug}"))
            .out;
        assert!(found.contains(name), "{bug}: {found}");
        assert_eq!(found.contains("Inject the fault"), found.contains("changed at rest"), "{bug}: {found}");
    }
}

fn tickets() -> Project {
    let project = Project::empty();
    project.shell(&format!("cp '{BOARD}'/../tickets/tickets.* ."));
    project
}

#[test]
#[ignore = "soak: needs FastAPI and PostgreSQL, and runs a test for each bug"]
fn soak_default_options_find_each_race_of_an_ordinary_application() {
    let project = tickets();
    for (bug, name) in [
        ("lost-update", "race of PATCH /events/{event_id} with itself"),
        ("double-redemption", "race of POST /coupons/{coupon_id}/redeem with itself in the answers"),
        ("last-seat", "race of POST /events/{event_id}/orders with itself"),
        ("duplicate-row", "race of POST /organisers/{organiser_id}/events with itself"),
        ("orphan", "race of DELETE /events/{event_id} with POST /events/{event_id}/announcements"),
        ("idempotency", "race of POST /events/{event_id}/orders with itself"),
    ] {
        let found = project.expect(1, &format!("test tickets.toml --seed 1 --set bug={bug}")).out;
        assert!(found.contains(name), "{bug}: {found}");
    }
}

#[test]
#[ignore = "soak: needs FastAPI and PostgreSQL, and makes 5,000 pairs"]
fn soak_the_sound_version_of_an_ordinary_application_has_no_alarm() {
    let project = tickets();
    let mut pairs = 0;
    let mut seed = 0;
    while pairs < 5_000 {
        seed += 1;
        project.expect(0, &format!("test tickets.toml --seed {seed}"));
        pairs += concurrent_pairs(&project);
    }
}

#[test]
#[ignore = "soak: shrinks a run"]
fn soak_a_race_has_a_script_and_becomes_a_known_finding_and_a_regression_test() {
    let project = board();
    project.shell(
        "sed -i 's,^include.*,include = \"/boards/{board}$|watchers\",; s/\"none\"/\"unwatch\"/' board.toml",
    );
    let sweep = "sweep board.toml --seeds 1 -- --on sim --time-limit 3s";
    project.expect(1, sweep);
    project.shell("sed -e '/^run =/d' -e 's/^reason.*/reason = \"known\"/' store/sweep-*/new-findings.toml >known-findings.toml");
    project.shell("cp $(find store -name bug.tribunal) .");
    project.expect(0, sweep);

    let found = project.expect(1, "replay bug.tribunal --trust").out;
    let script =
        found.lines().skip_while(|it| !it.contains("space=")).take_while(|it| it.starts_with("    "));
    project.write("race.sh", &format!("node=$TRIBUNAL_HOST_N1:8000\n{}", Vec::from_iter(script).join("\n")));
    project.shell("sed -i s/0.005/2/ board.py");
    project.run("up board.toml --on local -- bash race.sh").assert_transcript(0, &["\"watching\": -1"]);

    project.shell("sed -i 's/window(\"unwatch\")/pass/' board.py");
    assert!(project.expect(0, "replay bug.tribunal --trust").out.contains("fixed: "));
}

#[test]
#[ignore = "soak: makes three runs of an API, which take minutes"]
fn soak_a_request_that_meets_a_database_error_must_be_all_or_nothing() {
    let project = Project::empty();
    project.shell(&format!("cp '{BOARD}'/../ledger/* ."));
    let test = "test ledger.toml --on sim --seed 1 --rate 100 --time-limit 8s";
    assert!(project.expect(0, test).out.contains("requests with a database error"));
    for (bug, failure) in [("split", "CR was lost"), ("retry", "the reply to DECR was lost")] {
        let found = project.expect(1, &format!("{test} --set bug={bug}")).out;
        assert!(
            found.contains("not all or nothing: POST /{space}/transfers") && found.contains(failure),
            "{found}"
        );
    }

    assert!(project.expect(254, "test ledger.toml --on local").err.contains("--on netns"));
    project.shell("sed -i 's/^database.*/database = \"bd\"/' ledger.toml");
    assert!(project.expect(254, test).err.contains("\"bd\""));
}
