//! Checks an object with operations of its own: a mailbox that may lose messages, but never repeats or
//! reorders them.
//!
//! `cargo run --example mailbox`

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::thread;
use tribunal_checkers::{OperationLog, Report, Specification};

#[derive(Debug, PartialEq, Eq, Hash)]
enum Input {
    Send(u32),
    Receive,
}

/// Returns the states that are possible after a call: two after a `Send`, because the message may get lost.
fn step(queue: &VecDeque<u32>, input: &Input, output: Option<&Option<u32>>) -> Vec<VecDeque<u32>> {
    let mut after = queue.clone();
    match input {
        Input::Send(message) => {
            after.push_back(*message);
            vec![queue.clone(), after]
        }
        Input::Receive => {
            let first = after.pop_front();
            if output.is_none_or(|output| *output == first) { vec![after] } else { Vec::new() }
        }
    }
}

/// The object to check. It has space for two messages.
#[derive(Default)]
struct Mailbox {
    /// The messages, and how often one was received.
    state: Mutex<(VecDeque<u32>, u32)>,
    /// A bug: every message is received twice.
    repeats: bool,
}

impl Mailbox {
    fn send(&self, message: u32) {
        let (queue, _) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if queue.len() < 2 {
            queue.push_back(message);
        }
    }

    fn receive(&self) -> Option<u32> {
        let (queue, received) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        *received += 1;
        if self.repeats && *received % 2 == 1 { queue.front().copied() } else { queue.pop_front() }
    }
}

/// Lets three threads use a mailbox, and checks what they observed.
fn check(mailbox: &Mailbox) -> Report {
    let log = OperationLog::new();
    thread::scope(|scope| {
        for thread in 0..3 {
            let log = &log;
            scope.spawn(move || {
                for message in 100 * thread..100 * thread + 50 {
                    let call = log.start(Input::Send(message));
                    mailbox.send(message);
                    call.end(None);
                    log.start(Input::Receive).end(mailbox.receive());
                }
            });
        }
    });
    Specification::nondeterministic(VecDeque::new(), step).report(&log)
}

fn main() {
    println!("{}", check(&Mailbox::default()));
    println!("{}", check(&Mailbox { repeats: true, ..Mailbox::default() }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use tribunal_checkers::Verdict;

    #[test]
    fn a_mailbox_may_lose_messages_but_not_repeat_them() {
        let report = check(&Mailbox::default());
        assert_eq!(report.verdict, Verdict::Valid, "{report}");
        let report = check(&Mailbox { repeats: true, ..Mailbox::default() });
        assert_eq!(report.verdict, Verdict::Invalid, "{report}");
    }
}
