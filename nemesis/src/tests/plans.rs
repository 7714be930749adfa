use super::*;

fn read(text: &str) -> Result<Plan, String> {
    Plan::read(text, &Registry::default(), 3, Rng::new(0))
}

#[test]
fn a_plan_can_be_written_by_hand() {
    let plan = read(
        r#"[
            ["1.5s", {"partition": {"grudge": {"1": [2, 3], "3": [1]}}}],
            [2500000000, "new_leader", {"kill": "subject"}],
            ["1m", {"repair": "kill"}]
        ]"#,
    );
    let expected = Plan(vec![
        step(Time::from_millis(1500), "partition:drop=n2+n3/n1:drop=n1/n3"),
        step(Time::from_millis(2500), "kill:subject@new-leader"),
        Step::repair(Time::from_secs(60), FaultKind::Kill),
    ]);
    assert_eq!(plan.as_ref(), Ok(&expected));
    assert_eq!(read(&expected.to_json()), plan);
}

#[test]
fn small_numbers_are_seconds_and_large_ones_nanoseconds() {
    let time_of = |at: &str| read(&format!("[[{at}, {{\"kill\": \"one\"}}]]")).map(|plan| plan.0[0].at);
    for (at, time) in [
        ("0", Time::ZERO),
        ("3", Time::from_secs(3)),
        ("0.25", Time::from_millis(250)),
        ("999999", Time::from_secs(999_999)),
        ("1000000", Time::from_millis(1)),
        ("2500000000", Time::from_millis(2_500)),
        ("2.5e9", Time::from_millis(2_500)),
        ("\"7ns\"", Time(7)),
    ] {
        assert_eq!(time_of(at), Ok(time), "{at}");
    }
    for nanoseconds in [0, 1, 7, 999_999, 1_000_000, 1_000_001] {
        let plan = Plan(vec![step(Time(nanoseconds), "kill:one")]);
        assert_eq!(read(&plan.to_json()), Ok(plan), "as it was saved");
    }
}

#[test]
fn errors_name_the_step_and_its_line() {
    for (step, why) in [
        (r#"["soon", {"kill": "one"}]"#, "\"soon\" is not a duration"),
        (r#"[-5, {"kill": "one"}]"#, "-5 is not a time"),
        (r#"[5, {"kil": "one"}]"#, "unknown variant `kil`, expected one of `partition`, `kill`"),
        (r#"[5, {"kill": "leaders"}]"#, "unknown variant `leaders`, expected one of `one`"),
        (r#"[5, {"kill": "one", "pause": "one"}]"#, "expected map with a single key"),
        (r#"[5]"#, "[time, fault], not 1"),
        (r#"{"at": 5}"#, "a step must be a list"),
        (r#"[5, "eclipse", {"kill": "one"}]"#, "unknown event \"eclipse\""),
        (r#"[5, {"kill": "subject"}]"#, "needs an event to wait for"),
        (r#"[5, {"kill": {"these": [4]}}]"#, "n4 is not in a cluster of 3 nodes"),
        (r#"[5, {"kill": {"these": []}}]"#, "the list of nodes is empty"),
        (r#"[5, {"partition": {"grudge": {"1": [7]}}}]"#, "n7 is not in a cluster of 3 nodes"),
        (r#"[5, {"partition": {"grudge": {}}}]"#, "cuts no link"),
        (r#"[5, {"packets": {"of": "all", "trouble": {}}}]"#, "the packet fault has no effect"),
        (r#"[5, {"packets": {"of": "all", "trouble": {"los": 3}}}]"#, "unknown field `los`"),
        (r#"[5, {"packets": {"of": "all", "trouble": {"loss": 1001}}}]"#, "0 to 1000 thousandths"),
        (r#"[5, {"clock": {"of": "one", "jump_ms": 0, "rate_ppm": 1000000}}]"#, "does not change"),
        (r#"[5, {"clock": {"of": "one", "jump_ms": 1}}]"#, "missing field `rate_ppm`"),
        (r#"[5, {"clock": {"of": "one", "jump_ms": 1, "rate_ppm": 0}}]"#, "rate_ppm is 0"),
        (
            r#"[5, {"restart": {"of": "one", "times": 0, "down_ms": 1, "up_ms": 1}}]"#,
            "times must be 1 to 10000, not 0",
        ),
        (
            r#"[5, {"strobe": {"of": "one", "jump_ms": 0, "every_ms": 5, "times": 5}}]"#,
            "jump_ms must not be 0",
        ),
        (r#"[5, "started", {"repair": "kill"}]"#, "a repair cannot wait for an event"),
    ] {
        let text = format!("[\n  [1, {{\"repair\": \"kill\"}}],\n  {step}\n]");
        let error = read(&text).unwrap_err();
        assert!(error.starts_with("step 2 (line 3): ") && error.contains(why), "{step}: {error}");
    }
    let order = "[[2, {\"kill\": \"one\"}], [1, {\"repair\": \"kill\"}]]";
    assert!(read(order).unwrap_err().contains("earlier than the step before it"));
    assert!(read("[[1, {\"kill\": \"one\"}").unwrap_err().contains("line 1 column"));
    assert!(read("{}").unwrap_err().contains("expected a sequence"));
}

#[test]
fn a_plan_may_have_comments_names_in_any_case_and_whole_floats() {
    let typed = r#"// lose a few packets
        [ /* the first — and only —
             step */
          ["1S", "New-Leader", {"Packets": {"of": "Minority-Third", "trouble": {"loss": 50.0, "delay-ms": 1e2}}}],
          # the name of a file stays as it is
          [2.0, {"damage": {"of": {"these": [2.0,]}, "damage": {"flip-bit": {"file": "Log-A//1#"}}}}],
        ]"#;
    let exact = r#"[
          ["1s", "new_leader", {"packets": {"of": "minority_third", "trouble": {"loss": 50, "delay_ms": 100}}}],
          [2, {"damage": {"of": {"these": [2]}, "damage": {"flip_bit": {"file": "Log-A//1#"}}}}]]"#;
    let plan = read(typed).unwrap();
    assert!(plan == read(exact).unwrap() && format!("{plan:?}").contains("Log-A//1#"));
    let error = read(&typed.replace("50.0", "50.5")).unwrap_err();
    assert!(error.starts_with("step 1 (line 4): ") && error.contains("50.5"), "{error}");
}
