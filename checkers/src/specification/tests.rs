use super::*;
use crate::Verdict;
use history::Rng;

/// A call with its output, for the brute-force checker.
#[derive(Debug, Clone, Copy)]
struct Call {
    input: Input,
    /// The output and the end, unless the outcome is unknown.
    result: Option<(Output, u64)>,
    start: u64,
}

type Output = Option<u8>;

/// Returns every state that is possible after a call, with the output that belongs to it.
type Steps = dyn Fn(&[u8], Input) -> Vec<(Vec<u8>, Output)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Input {
    Put(u8),
    Take,
    Look,
}

/// Tries every order of the calls, and every state that `step` allows after each. Shares no code with the
/// checker.
fn explains(calls: &[Call], done: u32, state: &[u8], step: &Steps) -> bool {
    let left = || (0..calls.len()).filter(|at| done >> at & 1 == 0);
    if left().all(|at| calls[at].result.is_none()) {
        return true;
    }
    left().any(|at| {
        let waits = left().any(|other| calls[other].result.is_some_and(|(_, end)| end < calls[at].start));
        !waits
            && step(state, calls[at].input).iter().any(|(after, output)| {
                calls[at].result.is_none_or(|(seen, _)| seen == *output)
                    && explains(calls, done | 1 << at, after, step)
            })
    })
}

fn stack(state: &mut Vec<u8>, input: &Input) -> Output {
    match input {
        Input::Put(value) => {
            state.push(*value);
            None
        }
        Input::Take => state.pop(),
        Input::Look => state.last().copied(),
    }
}

fn stack_steps(state: &[u8], input: Input) -> Vec<(Vec<u8>, Output)> {
    match (input, state) {
        (Input::Put(value), _) => vec![([state, &[value]].concat(), None)],
        (Input::Take, [rest @ .., last]) => vec![(rest.to_vec(), Some(*last))],
        (Input::Take, []) => vec![(Vec::new(), None)],
        (Input::Look, _) => vec![(state.to_vec(), state.last().copied())],
    }
}

/// A bag that returns any of its elements, and may have lost what was put into it.
fn bag(state: &[u8], input: &Input, output: Option<&Output>) -> Vec<Vec<u8>> {
    match (input, output) {
        (Input::Put(value), _) => {
            let mut more = state.to_vec();
            more.push(*value);
            more.sort_unstable();
            vec![state.to_vec(), more]
        }
        (Input::Look, output) => {
            let seen = |value: &u8| output.is_none_or(|output| *output == Some(*value));
            let nothing = state.is_empty() && output.is_none_or(Option::is_none);
            (nothing || state.iter().any(seen)).then(|| state.to_vec()).into_iter().collect()
        }
        (Input::Take, Some(None)) => state.is_empty().then(Vec::new).into_iter().collect(),
        (Input::Take, output) => {
            let mut after = Vec::new();
            for (at, value) in state.iter().enumerate() {
                if output.is_none_or(|output| *output == Some(*value)) {
                    let mut less = state.to_vec();
                    less.remove(at);
                    after.push(less);
                }
            }
            if state.is_empty() && output.is_none() {
                after.push(Vec::new());
            }
            after
        }
    }
}

fn bag_steps(state: &[u8], input: Input) -> Vec<(Vec<u8>, Output)> {
    match input {
        Input::Put(value) => vec![(state.to_vec(), None), ([state, &[value]].concat(), None)],
        Input::Take | Input::Look if state.is_empty() => vec![(Vec::new(), None)],
        Input::Look => state.iter().map(|value| (state.to_vec(), Some(*value))).collect(),
        Input::Take => {
            let without = |at: usize| [&state[..at], &state[at + 1..]].concat();
            (0..state.len()).map(|at| (without(at), Some(state[at]))).collect()
        }
    }
}

/// Returns up to seven calls with random times, some equal, and random outputs.
fn random_calls(rng: &mut Rng) -> Vec<Call> {
    let count = 2 + rng.below(6);
    let call = |number: u64| {
        let input = [Input::Put(rng.below(2) as u8), Input::Take, Input::Look][rng.below(3) as usize];
        let value = if rng.coin(0.8) { Some(rng.below(2) as u8) } else { None };
        let output = if let Input::Put(_) = input { None } else { value };
        let start = 2 * number + rng.below(4);
        let result = if number == 0 || rng.coin(0.85) { Some((output, start + rng.below(6))) } else { None };
        Call { input, result, start }
    };
    (0..count).map(call).collect()
}

fn log(calls: &[Call]) -> OperationLog<Input, Output> {
    let log = OperationLog::new();
    for Call { input, result, start } in calls {
        match result {
            Some((output, end)) => log.add(*input, *output, (*start, *end)),
            None => log.add_unknown(*input, *start),
        }
    }
    log
}

/// Compares verdicts with those of all orders. At least `least` histories must be valid, and as many invalid.
fn agrees(specification: &Specification<Vec<u8>, Input, Output>, step: &Steps, least: usize) {
    let mut rng = Rng::new(15);
    let mut invalid = 0;
    for _ in 0..3_000 {
        let calls = random_calls(&mut rng);
        let report = specification.report(&log(&calls));
        let expected = if explains(&calls, 0, &[], step) { Verdict::Valid } else { Verdict::Invalid };
        assert_eq!(report.verdict, expected, "{calls:?}\n{report}");
        invalid += usize::from(expected == Verdict::Invalid);
    }
    assert!((least..3_000 - least).contains(&invalid), "{invalid} histories are invalid");
}

#[test]
fn verdicts_agree_with_all_orders_for_a_deterministic_object() {
    agrees(&Specification::new(Vec::new(), stack), &stack_steps, 500);
    let stack = Specification::new(Vec::new(), stack).reads(|input| *input == Input::Look);
    agrees(&stack, &stack_steps, 500);
}

#[test]
fn verdicts_agree_with_all_orders_for_a_nondeterministic_object() {
    let bag = Specification::nondeterministic(Vec::new(), |state: &Vec<u8>, input, output| {
        bag(state, input, output)
    });
    agrees(&bag, &bag_steps, 500);
}

#[test]
fn an_explanation_names_the_calls_and_the_state() {
    let log = OperationLog::new();
    log.add(Input::Put(1), None, (0, 10));
    log.add(Input::Put(2), None, (20, 30));
    log.add(Input::Take, Some(1), (40, 50));
    log.add(Input::Take, Some(2), (60, 70));
    let report = Specification::new(Vec::new(), stack).report(&log);
    assert_eq!(
        report.to_string(),
        "invalid: not linearizable\nnot linearizable: Everything before 50 can be explained. Then Take returned Some(1), \
         and no order of the calls explains it any more. These 3 alone rule it out, whichever of the others took \
         effect, given that the state was initially []: Put(1) returned None [0, 10]; Put(2) returned None [20, 30]; \
         Take returned Some(1) [40, 50]. For example, the state could be [1, 2] after the calls before, but then Take \
         cannot return Some(1)."
    );
    assert_eq!(report.anomalies[0].events, [0, 1, 2]);
}

#[test]
fn a_call_that_was_not_ended_may_have_taken_effect() {
    let stack = Specification::new(Vec::new(), stack);
    let log = OperationLog::new();
    drop(log.start(Input::Put(1)));
    assert_eq!(stack.report(&log).verdict, Verdict::Unknown, "nothing is known to have returned");
    log.start(Input::Take).end(None);
    log.start(Input::Take).end(Some(1));
    assert_eq!(stack.report(&log).verdict, Verdict::Valid);
    log.start(Input::Take).end(Some(1));
    assert_eq!(stack.report(&log).verdict, Verdict::Invalid, "it took effect twice");
}

#[test]
fn a_read_that_changes_the_state_is_refused() {
    let log = OperationLog::new();
    log.add(Input::Put(1), None, (0, 10));
    log.add(Input::Take, Some(1), (20, 30));
    log.add(Input::Take, Some(1), (40, 50));
    let stack = Specification::new(Vec::new(), stack).reads(|input| *input != Input::Put(1));
    let report = stack.report(&log);
    assert_eq!(report.to_string(), "unknown: Take is declared to be a read, but it changes the state");
}

#[test]
fn a_call_that_ends_before_it_starts_is_refused() {
    let log = OperationLog::new();
    log.add(Input::Take, None, (20, 10));
    let report = Specification::new(Vec::new(), stack).report(&log);
    assert_eq!(report.to_string(), "unknown: a call ends before it starts: Take returned None [20, 10]");
}

#[test]
fn a_small_budget_gives_an_unknown_verdict() {
    let log = OperationLog::new();
    for value in 0..100 {
        log.add(Input::Put(value), None, (0, 10));
    }
    let budget = Budget::default().at_most(std::time::Duration::from_secs(60), 1000);
    assert_eq!(Specification::new(Vec::new(), stack).check(&log, &budget).verdict, Verdict::Unknown);
}

/// A search would store all states, which take far more than the budget.
#[test]
fn an_order_of_calls_on_a_large_object_needs_little_memory() {
    let log = OperationLog::new();
    for at in 0..2_000 {
        log.add(at, at, (2 * at as u64, 2 * at as u64 + 3));
    }
    let table = Specification::new(vec![0_u64; 10_000], |table: &mut Vec<u64>, at: &usize| {
        table[*at] += 1;
        *at
    });
    let budget = Budget::new(std::time::Duration::from_secs(60), 8 << 20);
    let report = table.check(&log, &budget);
    assert_eq!(report.verdict, Verdict::Valid, "{report}");
}
