use super::*;
use crate::{
    Call, FailReason, Key, Mop, MopResult, Op, Outcome, ProcessId, Reply, Rng, UnknownReason, Value,
};

fn shown(text: &str) -> String {
    written(&parse(text).unwrap())
}

fn written(history: &History) -> String {
    history.ops().map(|op| show(&op)).collect::<Vec<_>>().join("; ")
}

#[test]
fn parse_reverses_show() {
    let full =
        "p0:w k0 1[0,1]; p1:r k3 nil[2,3]; p2:cas k0 (1,-2)[4,?]; p3:cas k0 (nil,9)[5,6]!7; p4:w k1 3[7,8]!";
    assert_eq!(shown(full), full);
}

#[test]
fn short_forms_are_parsed() {
    for (short, full) in [
        ("A:w1[0,?]; B:cas(0,2)[1,5] # tail", "p0:w k0 1[0,?]; p1:cas k0 (0,2)[1,2]"),
        ("C:ry0[2,3]", "p2:r k1 0[0,1]"),
        ("(empty)", ""),
        ("A:w1; B:r1", "p0:w k0 1[0,1]; p1:r k0 1[2,3]"),
        ("A:enq1[0,1]; B:deq∅[2,3]; B:deq?[4,?]", "p0:enq k0 1[0,1]; p1:deq k0 ∅[2,3]; p1:deq k0 ?[4,?]"),
        ("A:acq[0,1]; A:rel[2,3]; B:acq@7[4,5]", "p0:acq k0[0,1]; p0:rel k0[2,3]; p1:acq k0@7[4,5]"),
        ("A:acqx for 500@7; B:acq k3 for 20[2,3]!", "p0:acq k0 for 500@7[0,1]; p1:acq k3 for 20[2,3]!"),
        ("A:inc[0,1]; B:r1[2,3]; C:add5[4,?]", "p0:inc k0 1[0,1]; p1:count k0 1[2,3]; p2:inc k0 5[4,?]"),
        ("A:add5[0,3]; C:r5[2,5]", "p0:inc k0 5[0,2]; p2:count k0 5[1,3]"),
        ("A:add1[0,1]; B:r{}[2,3]; B:r{2,1}[4,5]", "p0:add k0 1[0,1]; p1:r k0 {}[2,3]; p1:r k0 {2,1}[4,5]"),
        ("A:addx1[0,1]; B:ry1[2,3]", "p0:add k0 1[0,1]; p1:r k1 1[2,3]"),
        ("p0:[ax1 rx1,2 ry][0,4]", "p0:[ak0=1 rk0[1,2] rk1[]][0,1]"),
        ("T1: ax1 rx [0,?]; T2: rx1 [1,2]!", "p101:[ak0=1 rk0?][0,?]; p102:[rk0?][1,2]!"),
        ("T1@A: ax1 [0,1]; T2@A: rx1 [2,3]", "p0:[ak0=1][0,1]; p0:[rk0[1]][2,3]"),
        ("T2: rx9 [0,1]", "p102:[rk0[9]][0,1]"),
        ("T1: wx1 wy1; T2: rx1 ry0", "p101:[wk0=1 wk1=1][0,1]; p102:[rk0=1 rk1=0][2,3]"),
        ("A:[wx1 ry2 az3 rz3]; B:[rxnil]", "p0:[wk0=1 rk1=2 ak2=3 rk2[3]][0,1]; p1:[rk0=nil][2,3]"),
        ("A:[sx1@4 sy2 poll{x@4:1}]", "p0:[sk0=1@4 sk1=2 poll{k0@4:1}][0,1]"),
        ("A:movexy5; B:balances{x:-5,y:5}", "p0:move k0 k1 5[0,1]; p1:balances{k0:-5,k1:5}[2,3]"),
        ("A:idx7; B:leader nil; B:leader n3@2", "p0:id k0 7[0,1]; p1:leader nil[2,3]; p1:leader n3@2[4,5]"),
        ("A:watchx@7{8:1,9:2}; B:assign[x,k9]", "p0:watch k0@7{8:1,9:2}[0,1]; p1:assign [k0,k9][2,3]"),
    ] {
        assert_eq!(shown(short), full, "{short}");
        assert_eq!(shown(full), full);
    }
}

#[test]
fn the_documented_examples_are_parsed() {
    let page = include_str!("../../../docs/guides/check.md");
    let examples = page.split("```text compact\n").nth(1).unwrap().split("```").next().unwrap();
    let history = parse(examples).unwrap();
    let again = parse(&written(&history)).unwrap();
    let parts = |history: &History| {
        let part = |op: Op<'_>| (op.process, op.call.clone(), op.outcome.clone(), op.invoked, op.completed);
        history.ops().map(part).collect::<Vec<_>>()
    };
    assert_eq!(parts(&again), parts(&history));
}

#[test]
fn errors_name_the_mistake() {
    for (text, why) in [
        ("A:w1[0,1", "must end with ']'"),
        ("A:q1[0,1]", "unknown call"),
        ("A:w1[3,2]", "a larger index than the invocation"),
        ("A:w1[0,1]; B:w2[1,2]", "another event has the same index"),
        ("A:w1[0,2]; A:w2[1,3]", "while its call"),
        ("1:w1[0,2]", "must begin with a process"),
        ("A:w1[0,2] w2", "unexpected text after the operation"),
        ("A:w1[-1,2]", "must not be negative"),
        ("A:[qx1][0,1]", "unknown micro-operation"),
        ("A:[ax1[0,1]", "must end with ']'"),
        ("A:hasx1[0,1]", "yes, no or ?"),
        ("A:w99999999999999999999", "too large"),
        ("p4294967296:w1", "process number is too large"),
        ("T4294967295: wx1", "process number is too large"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(error.contains(why), "{text}: {error}");
    }
}

/// Returns any call with a matching reply. Each kind of object has keys of its own.
fn any_call(rng: &mut Rng) -> (Call, Reply) {
    let kind = rng.below(22);
    let key = Key(kind + 32 * rng.below(3));
    let value = Value(rng.below(9) as i64 - 4);
    let token = rng.below(9);
    let optional = if token > 2 { Some(value) } else { None };
    let few = |rng: &mut Rng| (0..rng.below(4)).map(|n| Value(n as i64 * 7 - 7)).collect::<Vec<_>>();
    match kind {
        0 => (Call::Write { key, value }, Reply::Done),
        1 => (Call::Cas { key, expected: optional, new: value }, Reply::Done),
        2 => (Call::Add { key, value }, Reply::Done),
        3 => (Call::Remove { key, value }, Reply::Done),
        4 => (Call::Contains { key, value }, Reply::Is(token > 4)),
        5 => (Call::Elements { key }, Reply::List(few(rng))),
        6 => (Call::Append { key, value }, Reply::Done),
        7 => (Call::Increment { key, by: value.0 }, Reply::Done),
        8 => (Call::Count { key }, Reply::Count(value.0)),
        9 => (Call::Enqueue { key, value }, Reply::Done),
        10 => (Call::Dequeue { key }, Reply::Read(optional)),
        11 => (Call::Drain { key }, Reply::List(few(rng))),
        12 => {
            let lease_ms = if rng.below(2) == 0 { Some(rng.below(900)) } else { None };
            (Call::Acquire { key, lease_ms }, Reply::Held(optional.map(|_| token)))
        }
        13 => (Call::Release { key }, Reply::Done),
        14 => (Call::Guarded { key, value, token }, Reply::Done),
        15 => (Call::NextId { key }, Reply::Read(Some(value))),
        16 => (Call::Transfer { from: key, to: Key(token), amount: value.0 }, Reply::Done),
        17 => (
            Call::Balances,
            Reply::Balances(few(rng).into_iter().map(|v| (key, (v.0 % 3 != 0).then_some(v.0))).collect()),
        ),
        18 if optional.is_none() && token.is_multiple_of(2) => (Call::Leader, Reply::Term(token)),
        18 => (Call::Leader, Reply::Leader(optional.map(|_| (NodeId(3), token)))),
        19 => {
            let changes = few(rng).into_iter().map(|value| (token, value)).collect();
            (Call::Watch { key, after: token }, Reply::Changes(changes))
        }
        20 => (Call::Assign { keys: vec![key; token as usize], shared: token > 4 }, Reply::Done),
        _ => {
            let parts = (0..rng.below(5)).map(|_| any_mop(rng));
            let (mops, results) = parts.unzip();
            (Call::Txn { mops }, Reply::Txn(results))
        }
    }
}

fn any_mop(rng: &mut Rng) -> (Mop, MopResult) {
    let key = Key(rng.below(4));
    let value = Value(rng.below(9) as i64 - 4);
    let values = vec![value; rng.below(3) as usize];
    match rng.below(6) {
        0 => (Mop::Read { key }, MopResult::Value(values.first().copied())),
        1 => (Mop::Read { key }, MopResult::List(values)),
        2 => (Mop::Write { key, value }, MopResult::Done),
        3 => (Mop::Append { key, value }, MopResult::Done),
        4 => (Mop::Send { key, value }, MopResult::Offset(values.first().map(|_| 5))),
        _ => (Mop::Poll, MopResult::Messages(values.into_iter().map(|value| (key, 3, value)).collect())),
    }
}

fn any_history(seed: u64) -> History {
    let mut rng = Rng::new(seed);
    let mut history = History::new();
    let mut open: Vec<(u32, Call, Reply)> = Vec::new();
    for at in 0..40 {
        let event = if !open.is_empty() && rng.below(2) == 0 {
            let (process, call, reply) = open.swap_remove(rng.below(open.len() as u64) as usize);
            let refusal = match call {
                Call::Txn { .. } => FailReason::Aborted,
                Call::Acquire { .. } | Call::Release { .. } => FailReason::NotHeld,
                Call::Cas { .. } => FailReason::Mismatch { found: Some(Value(3)) },
                _ => FailReason::Unreachable,
            };
            let outcome = match rng.below(4) {
                0 => continue,
                1 => Outcome::Fail(refusal),
                _ => Outcome::Ok(reply),
            };
            Event::Complete { process: ProcessId(process), outcome }
        } else {
            let (call, reply) = any_call(&mut rng);
            open.push((at, call.clone(), reply));
            Event::Invoke { process: ProcessId(at), node: NodeId(1), call }
        };
        history.push(Time(history.len() as u64), event).unwrap();
    }
    history
}

#[test]
fn parse_reverses_show_for_every_call() {
    for seed in 0..2_000 {
        let history = any_history(seed);
        let text = written(&history);
        let again = parse(&text).unwrap_or_else(|error| panic!("seed {seed}: {error}: {text}"));
        assert_eq!(again.ops().len(), history.ops().len());
        for (op, read) in history.ops().zip(again.ops()) {
            assert_eq!((op.process, op.call, op.invoked), (read.process, read.call, read.invoked), "{text}");
            let unfinished = &Outcome::Unknown(UnknownReason::Unfinished);
            assert!(op.outcome == read.outcome || op.outcome == unfinished, "seed {seed}: {text}");
        }
    }
}

#[test]
fn the_parser_never_panics() {
    let whole: Vec<char> = "p0:[ak0=1 rk0[1,2] poll{k0@4:1}][0,?]!7;A:r{}∅?;T1@Bnil-".chars().collect();
    let seeds = tiers::scaled(2_000, 20_000);
    let mut accepted = 0;
    for seed in 0..seeds {
        let mut rng = Rng::new(seed);
        let mut text: Vec<char> = written(&any_history(seed % 50)).chars().take(60).collect();
        for _ in 0..=rng.below(6) {
            let at = rng.below(text.len() as u64) as usize;
            text[at] = whole[rng.below(whole.len() as u64) as usize];
        }
        accepted += u32::from(parse(&text.into_iter().collect::<String>()).is_ok());
    }
    assert!(
        (1..seeds / 2).contains(&u64::from(accepted)),
        "most damage is an error, but {accepted} texts were accepted"
    );
}
