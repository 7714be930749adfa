//! The checks of a definition accuse a system only of what it had the work and the time to do.

use super::early_ends::cut_off;
use crate::project::Project;
use crate::test_program::json_file;

const TEST: &str = "test jobs.toml --on sim --seed 1 --rate 10 --time-limit 4s --concurrency 1";

fn jobs() -> Project {
    Project::with(&[("jobs.toml", include_str!("jobs.toml")), ("jobs.py", include_str!("jobs.py"))])
}

#[test]
#[ignore = "real: needs Python and namespaces"]
fn the_worker_of_a_slow_suite_is_accused_only_if_it_is_stuck() {
    let project = jobs();
    for (bug, code, verdict) in [("none", 0, "valid"), ("gives-up", 1, "invalid")] {
        let suite = "python3 -S jobs.py suite 8";
        project.expect(
            code,
            &format!("{TEST} --workload none --nemesis kill:broker --set bug={bug} -- {suite}"),
        );
        assert_eq!(project.reports()["the worker takes jobs"]["verdict"], verdict);
    }
}

#[test]
#[ignore = "soak: shrinks a run of Python programs for three minutes"]
fn soak_the_operations_of_a_run_repeat_its_stuck_worker() {
    let project = jobs();
    project.expect(1, &format!("{TEST} --workload jobs --nemesis kill:broker --set bug=gives-up"));

    project.run("shrink store/latest --time-budget 3m").assert_out(1, &["left after"]);
    project.expect(1, "replay store/latest");
    assert_eq!(project.reports()["the worker takes jobs"]["verdict"], "invalid");
}

#[test]
#[ignore = "real: needs Python and namespaces"]
fn a_check_of_a_history_that_was_cut_off_counts_unless_it_may_need_the_end() {
    let project = jobs();
    for (workload, whole, cut) in [("audited", 0, 2), ("limited", 1, 1)] {
        project.expect(whole, &format!("{TEST} --workload {workload} --nemesis none"));
        let events = json_file(&project.path("store/latest/verdict.json"))["events"].as_u64().unwrap();
        cut_off(&project.path("store/latest"), events as usize / 2);
        project.expect(cut, "check store/latest");
    }
}
