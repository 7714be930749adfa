//! Runs the workload against accounts in memory, which know by brute force whether a pair has ended in a
//! serial state.

mod conventions;
mod last_writes;

use super::*;
use crate::{Context, GeneratorStep};
use checkers::own_model::Request;
use checkers::{Budget, Checker, Report, Verdict};
use history::{Event, History, NodeId, Outcome, ProcessId, Reply, Time};
use serde_json::json;
use std::collections::BTreeSet;

struct Bank {
    bug: &'static str,
    balances: BTreeMap<String, i64>,
    /// The spaces whose pair has a balance, or two successes, that no serial order gives.
    wrong: BTreeSet<String>,
    rng: Rng,
}

/// Returns the balance after a request; `None` if it is refused.
fn after(request: &Request, balance: i64) -> Option<i64> {
    match request.sent.line.rsplit('/').next() {
        Some("deposit") => Some(balance + 3),
        Some("double") => Some(2 * balance),
        Some("withdraw") => (balance >= 2).then_some(balance - 2),
        _ => Some(balance),
    }
}

impl Bank {
    fn answer(&mut self, requests: &[(Request, NodeId)]) -> Vec<Json> {
        let space = requests[0].0.space.clone();
        let first = self.balances.get(&space).copied().unwrap_or(0);
        let mut answers = Vec::new();
        let mut balance = first;
        let is_stale = self.bug == "race" && self.rng.coin(0.3);
        for (request, node) in requests {
            let result =
                after(request, if is_stale { first } else { balance }).filter(|_| self.bug != "closed");
            balance = result.unwrap_or(balance - i64::from(self.bug == "fee"));
            let shown = if self.bug == "blind" || self.bug == "replica" && node.0 == 2 { 0 } else { balance };
            let shard = space.bytes().map(u64::from).sum::<u64>() % 3;
            let body =
                json!({"balance": shown, "shard": shard, "trace": self.rng.bits(), "node": node.to_string()});
            answers
                .push(json!({"status": if result.is_some() { 200 } else { 409 }, "body": body.to_string()}));
        }

        let orders: [&[usize]; 5] = [&[0, 1], &[1, 0], &[0], &[1], &[]];
        let is_allowed =
            |order: &&&[usize]| (0..2).all(|it| order.contains(&it) || answers[it]["status"] != 200);
        let serial = |order: &&[usize]| {
            order.iter().fold(first, |it, place| after(&requests[*place].0, it).unwrap_or(it))
        };
        let accepts_both = |order: &&[usize]| {
            order.iter().try_fold(first, |it, place| after(&requests[*place].0, it)).is_some()
        };
        let is_used_twice = answers.iter().all(|it| it["status"] == 200)
            && requests.len() == 2
            && !orders[..2].iter().any(accepts_both);
        if is_used_twice
            || requests.len() == 2 && !orders.iter().filter(is_allowed).map(serial).any(|it| it == balance)
        {
            self.wrong.insert(space.clone());
        }
        self.balances.insert(space, balance);
        answers
    }
}

/// Returns the report, the spaces that it accuses, and those that are wrong.
fn run(bug: &'static str, seed: u64) -> (Report, [BTreeSet<String>; 2]) {
    let writes = ["deposit", "double", "withdraw"].map(|it| format!("POST /{{{{ space }}}}/{it}"));
    let options = json!({"writes": writes, "reads": ["GET /{{ space }}"]});
    let mut bank = Bank { bug, balances: BTreeMap::new(), wrong: BTreeSet::new(), rng: Rng::new(seed) };
    let (report, history) = serve(options, Duration::from_secs(2), seed, |requests, _| bank.answer(requests));

    let accused = report
        .anomalies
        .iter()
        .map(|it| Request::of(history.invoked_by(it.events[0]).unwrap().call).unwrap().space);
    let spaces = [accused.collect(), bank.wrong];
    (report, spaces)
}

/// Runs a workload. `answer` gets the requests that arrive together, and the time.
fn serve(
    options: Json,
    time_limit: Duration,
    seed: u64,
    answer: impl FnMut(&[(Request, NodeId)], Time) -> Vec<Json>,
) -> (Report, History) {
    serve_under(Conditions { time_limit, ..Conditions::default() }, options, seed, answer)
}

/// Like [`serve`]. If there are last writes, the main phase ends with a restart after them.
fn serve_under(
    conditions: Conditions,
    options: Json,
    seed: u64,
    mut answer: impl FnMut(&[(Request, NodeId)], Time) -> Vec<Json>,
) -> (Report, History) {
    let time_limit = conditions.time_limit;
    let mut awaits_restart = conditions.last_writes.is_some();
    let api: ApiWorkload = serde_json::from_value(options).unwrap();
    let settle = Duration::from_millis(100);
    let mut workload = api.workload("api", Conditions { settle, ..conditions }, Rng::new(seed)).unwrap();
    let mut rng = Rng::new(seed);

    let mut history = History::new();
    let mut now = Time::ZERO;
    let processes = [ProcessId(0), ProcessId(1)];
    let mut is_done = false;
    while !is_done {
        let mut events = Vec::new();
        let mut open = Vec::new();
        now = now + Duration::from_millis(1);
        let is_main = now < Time::ZERO + time_limit || awaits_restart;
        let generator = if is_main { &mut workload.main } else { &mut workload.finale };
        for free in [&processes[..], &processes[1..]] {
            let step = generator.next(&Context { now, free, workers: 2, nodes: &NodeId::all(2), homes: &[] });
            is_done = step == GeneratorStep::Done;
            let GeneratorStep::Call { process, call, node: Some(node) } = step else { break };
            open.push((process, (Request::of(&call).unwrap_or_default(), node)));
            events.push(Event::Invoke { process, node, call });
        }

        rng.shuffle(&mut open);
        let (callers, requests): (Vec<_>, Vec<_>) = open.into_iter().unzip();
        let answers = if requests.is_empty() { Vec::new() } else { answer(&requests, now) };
        events.extend(
            callers
                .into_iter()
                .zip(answers)
                .map(|(process, it)| Event::Complete { process, outcome: Outcome::Ok(Reply::own(&it)) }),
        );
        if events.iter().any(last_writes::is_announcement) {
            events.extend(last_writes::restart());
            awaits_restart = false;
        }
        for (event, place) in events.into_iter().zip(0..) {
            workload.main.observe(&event);
            history.push(Time(now.0 + place), event).unwrap();
        }
    }

    (OwnModel.check(&history, &Budget::new(time_limit, usize::MAX)), history)
}

#[test]
fn only_pairs_without_a_serial_order_are_accused() {
    for seed in 1..=3 {
        let (sound, _) = run("none", seed);
        assert_eq!(sound.verdict, Verdict::Valid, "{sound}");
        assert!(
            sound.measures.iter().any(|it| it.1 == "GET /{space}: .node .shard .trace"),
            "{:?}",
            sound.measures
        );

        let (racing, [accused, wrong]) = run("race", seed);
        assert!(accused.len() > 1 && accused.is_subset(&wrong), "{racing}");
        assert!(racing.measures.iter().any(|it| it.1.contains("; 0 undecided")), "{:?}", racing.measures);
    }
}

#[test]
fn other_bugs_are_named_and_a_run_that_sees_nothing_is_unknown() {
    for (bug, expected) in [
        ("fee", "invalid: 1 × half-applied POST /{space}/withdraw in GET /{space} .balance"),
        ("replica", "invalid: 1 × replicas differ in GET /{space} .balance"),
        ("blind", "unknown: only 0 of 3 writes"),
        ("closed", "unknown: no read has succeeded"),
    ] {
        let reports = || (1..=3).map(|seed| run(bug, seed).0.to_string());
        assert!(reports().any(|it| it.starts_with(expected)), "{bug}: {:?}", Vec::from_iter(reports()));
    }
}

#[test]
fn a_run_that_ends_before_a_difference_is_confirmed_is_unknown() {
    let writes = ["deposit", "double", "withdraw"].map(|name| format!("POST /{{{{ space }}}}/{name}"));
    let options = json!({"writes": writes, "reads": ["GET /{{ space }}"]});
    let time_limit = Duration::from_secs(3);
    let mut pairs = 0;
    let mut bank = Bank { bug: "none", balances: BTreeMap::new(), wrong: BTreeSet::new(), rng: Rng::new(1) };
    let mut first_race = None;
    let (report, history) = serve(options, time_limit, 1, |requests, now| {
        pairs += usize::from(requests.len() == 2);
        if pairs > 25 {
            bank.bug = "race";
        }
        let answers = bank.answer(requests);
        if !bank.wrong.is_empty() {
            first_race.get_or_insert(now);
        }
        answers
    });
    assert_eq!(report.verdict, Verdict::Invalid, "{report}");

    // The difference is seen at once, but its confirmation waits until the space has settled.
    let first_race = first_race.unwrap();
    for (end, verdict) in
        [(first_race, Verdict::Valid), (first_race + Duration::from_millis(50), Verdict::Unknown)]
    {
        let mut beginning = History::new();
        for entry in history.entries().iter().filter(|entry| entry.time < end) {
            beginning.push(entry.time, entry.event.clone()).unwrap();
        }
        let report = OwnModel.check(&beginning, &Budget::new(time_limit, usize::MAX));
        assert_eq!(report.verdict, verdict, "{report}");
    }
}
