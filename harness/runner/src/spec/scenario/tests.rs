use super::*;
use history::{Call, FailReason, Key, NodeId, Outcome, Reply, Rng, UnknownReason, Value};

fn step(line: &str) -> Step {
    Scenario::parse(line).unwrap().lines.remove(0).step
}

fn words(text: &str) -> Nodes {
    text.split_whitespace().map(str::to_owned).collect()
}

fn expectation(line: &str) -> Expectation {
    let Step::Call { expectation, .. } = step(line) else { panic!("{line}") };
    expectation.unwrap()
}

impl Expectation {
    fn is_met_by(&self, outcome: &Outcome) -> Option<bool> {
        self.compare(&Seen::of_outcome(outcome), &mut |_| Ok(1.into())).unwrap().is_met
    }
}

/// Returns the first mistake of a scenario for Raft with three nodes.
fn mistake(text: &str) -> String {
    let raft = crate::spec::setup::system(&crate::spec::TestSpec::new("raft")).unwrap();
    let mistake = Scenario::parse(text).and_then(|scenario| scenario.sample_plan(&raft, 3)).unwrap_err();
    format!("{}: {}", mistake.line, mistake.why)
}

#[test]
fn each_kind_of_step_is_read() {
    let name =
        |pick, of, except| Step::Name { name: "a".to_owned(), pick, of: words(of), except: words(except) };
    assert_eq!(step("a = leader"), name(Pick::Leader, "all", ""));
    assert_eq!(step("a=one of b + n2 except c"), name(Pick::One, "b n2", "c"));
    assert_eq!(step("a = all except b+c"), name(Pick::All, "all", "b c"));
    assert_eq!(step("\tpackets:delay=5ms:a  # why"), Step::Fault("packets:delay=5ms:a".to_owned()));
    assert_eq!(step("repair kill"), step("repair:kill"));
    assert_eq!(step("connect a+b, c"), Step::Connect(vec![words("a b"), words("c")]));
    assert_eq!(
        step("wait 1..2.5 failovers"),
        Step::Wait(Wait::Time { shortest: Length::Failovers(1.0), longest: Length::Failovers(2.5) })
    );
    assert_eq!(
        step(r#"wait log "a # of b, 2 times" of c"#),
        Step::Wait(Wait::Log { nodes: words("c"), text: "a # of b, 2 times".to_owned() })
    );
}

#[test]
fn a_call_can_be_repeated_limited_and_sent_to_the_background() {
    let line = Scenario::parse("a: write y -> ok, 3 times, within 2s &\r\n").unwrap().lines.remove(0);
    assert!(line.in_background);
    assert_eq!(line.limit, Some(Length::Fixed(Duration::from_secs(2))));

    let Step::Call { call, times: 3, .. } = line.step else { panic!() };
    let mut last = 7;
    assert_eq!(
        [call.fill(&mut last), call.fill(&mut last)],
        [8, 9].map(|value| Call::Write { key: Key(1), value: Value(value) })
    );
}

#[test]
fn only_reads_and_writes_of_new_values_can_follow_an_unknown_outcome() {
    for (call, is_repeatable) in [
        ("read x", true),
        ("write x", true),
        ("txn read x; write y", true),
        ("write x 1", false),
        ("txn write x; write y 1", false),
        ("increment x", false),
        ("dequeue x", false),
        ("buy {}", false),
    ] {
        assert_eq!(CallTemplate::parse(call).unwrap().is_repeatable(), is_repeatable, "{call}");
    }
}

#[test]
fn a_call_without_a_result_neither_meets_nor_breaks_an_expected_result() {
    let outcomes = [
        Outcome::Ok(Reply::Read(Some(Value(1)))),
        Outcome::Ok(Reply::Read(None)),
        Outcome::Fail(FailReason::Unreachable),
        Outcome::Unknown(UnknownReason::Timeout),
    ];
    for (line, expected) in [
        ("a: read x must be 1", [Some(true), Some(false), None, None]),
        ("a: read x must not be 1", [Some(false), Some(true), None, None]),
        ("a: read x -> nil", [Some(false), Some(true), None, None]),
        ("a: read x -> not ok", [Some(false), Some(false), Some(true), Some(true)]),
        ("a: read x -> fail", [Some(false), Some(false), Some(true), Some(false)]),
    ] {
        assert_eq!(
            outcomes.each_ref().map(|outcome| expectation(line).is_met_by(outcome)),
            expected,
            "{line}"
        );
    }

    let sold = Outcome::Ok(Reply::own(&serde_json::json!({"seat": 3, "ticket": "A"})));
    assert_eq!(expectation(r#"a: buy {"note": "-> #"} must be {"seat": 3}"#).is_met_by(&sold), Some(true));
    assert_eq!(expectation(r#"a: buy {} must be {"seat": 4}"#).is_met_by(&sold), Some(false));
}

#[test]
fn the_order_of_elements_counts_in_a_list_but_not_in_a_set() {
    let is_met = |write: &str, elements: [i64; 2]| {
        let mut lines =
            Scenario::parse(&format!("a: {write} x\na: elements x must be [2, 1]")).unwrap().lines;
        let Step::Call { expectation, .. } = lines.remove(1).step else { panic!() };
        expectation.unwrap().is_met_by(&Outcome::Ok(Reply::List(elements.map(Value).to_vec()))).unwrap()
    };
    assert!(is_met("add", [1, 2]) && is_met("add", [2, 1]) && !is_met("add", [1, 3]));
    assert!(is_met("append", [2, 1]) && !is_met("append", [1, 2]));
}

#[test]
fn nil_can_be_a_part_of_a_result() {
    assert_eq!(
        expectation("a: txn read x; read y -> [1, nil]"),
        expectation("a: txn read x; read y -> [1,null]")
    );
}

#[test]
fn a_mistake_gets_its_line_and_a_suggestion() {
    for (text, expected) in [
        ("# Title\n\nn1: wirte x 1", r#"3: unknown call "wirte" (did you mean "write"?)"#),
        ("old = leader\nodl: read x", r#"2: no node has the name "odl" (did you mean "old"?)"#),
        (
            "old = leader\npartiton:isolate:old",
            r#"2: unknown kind of fault "partiton" (did you mean "partition"?)"#,
        ),
        ("wiat 2s", r#"1: "wiat 2s" is no step (did you mean "wait"?)"#),
        ("n4: read x", "1: n4 is not in a cluster of 3 nodes"),
        ("n2 = leader", "1: n2 is a node or a role"),
        ("wait 2 failovers", "1: no failover is measured yet"),
        ("wait 2s..1s", "1: a range ascends"),
        ("n1: read x -> okay", r#"1: "okay" is no outcome (did you mean "ok"?)"#),
        ("n1: read x, 0 times", "1: a step can be taken from 1"),
        ("kill:n1\nnodes 3", "2: `nodes` must precede all steps"),
        ("nodes 100\nkill", r#"1: "100" is no number of nodes"#),
        ("nodes 3\nnodes 5\nkill", "2: `nodes` is given twice"),
        ("n1: read x, 3 time", "1: a call can end with `, 3 times`"),
        ("all except n1: read x", "1: give these nodes a name first, as in `other = all except n1`"),
        ("n1: write x 1 must be 1", "1: this call has no result"),
        ("n1: read x must not be [1]", "1: this call cannot return [1]"),
        ("n1: txn read x; read y must be [1]", "1: this call cannot return [1]"),
        ("# Only a title", "1: the file has no step"),
        (&"repair\n".repeat(2_001), "2001: a scenario has at most 2000 steps"),
    ] {
        assert!(mistake(text).starts_with(expected), "{text:.40}: {}", mistake(text));
    }
}

#[test]
fn names_and_failovers_in_faults_are_replaced() {
    let replaced = |fault| {
        with_nodes_and_times(fault, Duration::from_millis(400), |word| match word {
            "old" | "delay" | "kill" => Some(vec![NodeId(2)]),
            "rest" => Some(vec![NodeId(1), NodeId(3)]),
            _ => None,
        })
    };
    assert_eq!(replaced("partition:drop=old/rest"), "partition:drop=n2/n1+n3");
    assert_eq!(replaced("packets:delay=0.25failovers:old"), "packets:delay=100ms:n2");
    assert_eq!(replaced("kill:kill@new-leader"), "kill:n2@new-leader");
}

#[test]
fn groups_may_overlap_and_other_nodes_are_alone() {
    let all = NodeId::all(4);
    let groups = [vec![all[0], all[1]], vec![all[0], all[2]]];
    assert_eq!(
        connection_faults(&groups, &all),
        ["repair:partition", "partition:drop=n1/n4:drop=n2/n3+n4:drop=n3/n2+n4:drop=n4/n1+n2+n3"]
    );
    assert_eq!(connection_faults(std::slice::from_ref(&all), &all), ["repair:partition"]);
}

#[test]
fn a_list_of_scenarios_is_refused_with_a_remedy() {
    let error = Source::read("old-leader-reads,figure-8".as_ref()).unwrap_err().to_string();
    assert!(error.contains("--scenario takes one file or name"), "{error}");
}

#[test]
fn each_classic_scenario_names_its_story_and_its_mistake() {
    for classic in classics::ALL {
        let scenario = classic.source().parse().unwrap();
        let has_mistake = scenario.written.iter().any(|line| line.likely_mistake.is_some());
        assert!(
            scenario.title.is_some()
                && (has_mistake || scenario.likely_mistake.is_some() || classic.has_operation()),
            "{}",
            classic.name
        );
    }
}

/// A scenario with each kind of step that the classic ones lack.
const OF_COMMANDS: &str = r#"stopped n3
old = leader
id = old: $ kvctl grant 5 | head -1 -> matches "lease (\w+)"
n1: PUT /a/{{ id }} {"at": {{ i }}}, header "Key: 1" must have status 201, within 2s
holder = n2: postgres BEGIN &
holder: UPDATE t SET v = '{{ old.ip }}' -> ok, port sql
repeat 3:
    restart n1 with election_ms=500
    leader must not be old, for 1s &
    n1: redis XADD st * f v, 2 times
wipe n2
start load
members must eventually contain n1+n2
log of n1 must not match "panic"
stop holder
"#;

#[test]
fn a_block_is_written_out_and_its_size_is_limited() {
    let scenario = Scenario::parse("repeat 2:\n  n1: read x\n  repeat 3:\n    wait 1s\nrepair").unwrap();
    let numbers: Vec<usize> = scenario.lines.iter().map(|line| line.number).collect();
    assert_eq!(numbers, [2, 4, 4, 4, 2, 4, 4, 4, 5]);

    let huge = "repeat 10000:\n repeat 10000:\n  repeat 10000:\n   repair";
    assert!(mistake(huge).contains("at most 20000 steps"), "{}", mistake(huge));
    assert!(mistake("repeat 2:\nrepair").starts_with("1: "));
}

#[test]
fn options_may_precede_the_expectation() {
    assert_eq!(step("n1: GET /a, port admin must be ok"), step("n1: GET /a must be ok, port admin"));
}

/// Whatever is parsed means the same when its steps are written out again, and every mistake names a line of
/// the text.
#[test]
fn changed_scenarios_are_read_or_refused_at_one_of_their_lines() {
    const PIECES: [&str; 21] = [
        "{{",
        "}}",
        "'",
        "$",
        "\n    ",
        " ",
        ":",
        "=",
        "+",
        "&",
        ",",
        "#",
        "\"",
        "{",
        "->",
        " must be ",
        "..",
        "é",
        "9999999999999999999",
        " failovers",
        "\n",
    ];
    let etcd = crate::spec::setup::system(&crate::spec::TestSpec::new("etcd")).unwrap();
    Scenario::parse(OF_COMMANDS).unwrap();
    let mut accepted = 0;
    for seed in 0..tiers::scaled(1_000, 100_000) {
        let mut rng = Rng::new(seed);
        let original = if seed % 2 == 0 { OF_COMMANDS } else { rng.pick(classics::ALL).unwrap().text };
        let mut letters: Vec<String> = original.chars().map(String::from).collect();
        for _ in 0..=rng.below(3) {
            let index = rng.below(letters.len() as u64) as usize;
            letters[index] = rng.pick(&PIECES).unwrap().to_string();
        }

        let text = letters.concat();
        let lines = 1..=text.lines().count();
        match Scenario::parse(&text) {
            Ok(scenario) => {
                accepted += 1;
                let written: Vec<String> =
                    scenario.written.iter().map(|line| line.indent(&line.text)).collect();
                let again = Scenario::parse(&written.join("\n")).unwrap();
                let steps = |scenario: &Scenario| {
                    scenario.lines.iter().map(|line| line.step.clone()).collect::<Vec<_>>()
                };
                assert_eq!(steps(&again), steps(&scenario), "seed {seed}");
                if let Err(mistake) = scenario.sample_plan(&etcd, 5) {
                    assert!(lines.contains(&mistake.line), "seed {seed}");
                }
            }
            Err(mistake) => assert!(lines.contains(&mistake.line), "seed {seed}"),
        }
    }
    assert!(accepted >= 100, "only {accepted} were read");
}
