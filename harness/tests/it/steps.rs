//! The verdict of `tribunal steps`, and its files. `requests.rs` tests which requests it finds.

use crate::project::Project;

#[test]
#[ignore = "soak: seven runs"]
fn soak_a_service_that_stays_stuck_does_not_pass() {
    let project = Project::with(&[
        ("store.py", include_str!("saboteurs/stalls/store.py")),
        ("server.py", include_str!("saboteurs/stalls/server.py")),
        ("forwarder.py", include_str!("steps/forwarder.py")),
        ("forwarder.toml", include_str!("steps/forwarder.toml")),
        ("write.sh", "curl -sf --max-time 30 -X PUT http://$TRIBUNAL_HOST_FRONT:8000/numbers/x/3"),
    ]);
    let steps = "steps forwarder.toml --on sim --nemesis request:status --";

    // The first attempt comes before the stall begins, and its retry after that.
    for (design, code, verdict) in
        [("writes hang", 1, "INVALID"), ("writes fail", 1, "INVALID"), ("plain", 0, "VALID")]
    {
        project.write("design", design);
        project.expect(code, &format!("{steps} sh write.sh"));
        assert_eq!(project.read("store/steps.xml").contains("<failure "), code == 1, "{design}");
        assert!(project.read("store/steps.html").contains(&format!("<p>{verdict}: ")), "{design}");
    }

    // An error replaces the results of the pass.
    project.expect(255, &format!("{steps} false"));
    assert!(project.read("store/steps.xml").contains("<error "));
}
