//! Finds out which models apply to a history, from its calls.
//!
//! `Guess` counts the kinds of calls and micro-operations, and maps them to models: `enqueue` means a queue,
//! a transaction with appends means `list-append`, and so on. A history may need several models. Then each
//! checker gets only the calls of its model, which a `CallFilter` selects.

use crate::Checker;
use crate::catalog::filtered_checker::FilteredChecker;
use history::{Call, CallKind, Event, Key, Mop, MopResult, Outcome, Reply};
use std::collections::BTreeMap;

/// Guesses from the calls of a history which models of the catalogue apply to it. Pass every event of the
/// history to [`Guess::observe`] first.
#[derive(Debug, Default, Clone)]
pub struct Guess {
    /// The number of calls of each kind.
    calls: BTreeMap<CallKind, usize>,
    /// The number of appends in transactions.
    appends: usize,
    /// The number of writes in transactions.
    writes: usize,
    /// The number of sends and polls in transactions.
    logs: usize,
    /// Transactions without a send or a poll.
    txns: usize,
    /// Transactions that both append and write.
    mixed: usize,
    /// Whether a read returned several elements at once.
    several: bool,
    /// Whether a transaction read a single value, as only registers have.
    single: bool,
    /// Whether a lock was requested with a lease.
    has_leases: bool,
    /// The first balances that were read, sorted by account.
    first_balances: Option<Vec<(Key, Option<i64>)>>,
    /// Whether other balances were read, too.
    have_balances_changed: bool,
}

/// The micro-operations of a transaction, counted by kind.
#[derive(Debug, Clone, Copy, Default)]
struct MopCounts {
    appends: usize,
    writes: usize,
    logs: usize,
}

impl MopCounts {
    fn of(mops: &[Mop]) -> MopCounts {
        let mut parts = MopCounts::default();
        for mop in mops {
            match mop {
                Mop::Append { .. } => parts.appends += 1,
                Mop::Write { .. } => parts.writes += 1,
                Mop::Send { .. } | Mop::Poll => parts.logs += 1,
                Mop::Read { .. } => {}
            }
        }
        parts
    }
}

impl Guess {
    /// Processes the next event of the history. The calls show which models apply. Only for `insert-order`
    /// and `text`, which have the same calls, it also matters whether a read returned several elements.
    pub fn observe(&mut self, event: &Event) {
        if let Event::Complete { outcome: Outcome::Ok(Reply::List(values)), .. } = event {
            self.several |= values.len() > 1;
        }
        if self.appends + self.writes == 0
            && let Event::Complete { outcome: Outcome::Ok(Reply::Txn(results)), .. } = event
        {
            self.single |= results.iter().any(|result| matches!(result, MopResult::Value(_)));
        }
        if let Event::Complete { outcome: Outcome::Ok(Reply::Balances(balances)), .. } = event
            && !self.have_balances_changed
        {
            let mut balances = balances.clone();
            balances.sort_unstable();
            self.have_balances_changed =
                *self.first_balances.get_or_insert_with(|| balances.clone()) != balances;
        }
        let Event::Invoke { call, .. } = event else { return };
        self.has_leases |= matches!(call, Call::Acquire { lease_ms: Some(_), .. });
        *self.calls.entry(call.kind()).or_default() += 1;
        let Call::Txn { mops } = call else { return };
        let parts = MopCounts::of(mops);
        self.appends += parts.appends;
        self.writes += parts.writes;
        self.logs += parts.logs;
        if parts.logs == 0 {
            self.txns += 1;
        }
        if parts.appends > 0 && parts.writes > 0 {
            self.mixed += 1;
        }
    }

    /// Returns whether locks have leases. The model `lock` lets a lease end at any time; `leases` checks that
    /// it lasts.
    pub fn has_leases(&self) -> bool {
        self.has_leases
    }

    /// Returns whether reads returned different balances although nothing was transferred, so that the
    /// history is not, or not all, that of a bank.
    pub fn has_unexplained_balances(&self) -> bool {
        self.have_balances_changed && !self.calls.contains_key(&CallKind::Transfer)
    }

    /// Returns what a guessed model does not check at its default level although the calls allow it, with the
    /// options that do. A stricter model would accuse systems that never promised as much, so it is named
    /// instead of chosen.
    pub fn stricter_than(model: &str) -> Option<&'static str> {
        Some(match model {
            "counter" => "that the counter is linearizable; --model exact-counter checks that",
            "set" => "that the set is linearizable; --model exact-set checks that",
            "set-full" => {
                "that reads are never stale; --expect linearizable and --model exact-set check that"
            }
            "queue" => {
                "the order of the elements, and that none is delivered twice; --model fifo-queue, stack or priority-queue \
                 checks both, and --expect exactly-once the second"
            }
            "unique-ids" => "that the ids ascend; --expect ascending checks that",
            _ => return None,
        })
    }

    fn has_any(&self, kinds: &[CallKind]) -> bool {
        kinds.iter().any(|kind| self.calls.contains_key(kind))
    }

    /// Returns the names of all models that apply, one for each kind of object. If there are several, check
    /// each with a checker from [`Guess::only`]; the history is valid only if all of them report so.
    pub fn models(&self) -> Vec<&'static str> {
        use CallKind::*;
        if self.calls.is_empty() {
            return Vec::new();
        }

        let guarded = self.has_any(&[Guarded]);
        let register = self.has_any(&[Read, Cas]) && !guarded;
        let append = self.has_any(&[Append]);
        let write = self.has_any(&[Write]);
        let watch = self.has_any(&[Watch]);
        let whole_reads = self.calls.get(&Elements).copied().unwrap_or(0);
        let has_set_calls = self.has_any(&[Add, Remove, Contains]);
        // A text is written like a register and read like a list.
        let text = write && !register && !has_set_calls && (append || whole_reads > 0);
        let ordered = text && !append && self.several;
        let set = has_set_calls || (whole_reads > 0 && !append && !text);
        // The other models of sets support neither removals nor queries for one element.
        let is_exact_set = self.has_any(&[Remove, Contains]);
        // Rows are added like the elements of a set, and read with their revisions.
        let rows = self.has_any(&[Add]) && watch && !self.has_any(&[Remove, Contains, Elements, Write, Cas]);
        let (lists, registers) = self.transactions();

        let present = [
            ("log", self.logs > 0 || self.has_any(&[Assign])),
            ("rw-register", registers),
            ("list-append", lists),
            ("bank", self.has_any(&[Balances, Transfer])),
            ("guarded", guarded),
            ("lock", self.has_any(&[Acquire, Release])),
            ("queue", self.has_any(&[Enqueue, Dequeue, Drain])),
            ("counter", self.has_any(&[Increment, Count])),
            ("insert-order", ordered),
            ("text", text && !ordered),
            ("list", append && !text),
            ("exact-set", is_exact_set),
            ("set-full", set && !is_exact_set && whole_reads > 1),
            ("set", set && !is_exact_set && whole_reads <= 1 && !rows),
            ("unique-ids", self.has_any(&[NextId])),
            ("monotonic", rows),
            ("watch", watch && !rows),
            ("election", self.has_any(&[Leader])),
            ("register", register || (write && !text && !guarded && !watch)),
        ];
        let present: Vec<&str> = present.iter().filter(|(_, there)| *there).map(|(name, _)| *name).collect();
        if present.is_empty() { vec!["register"] } else { present }
    }

    /// Returns whether the models `list-append` and `rw-register` apply. If single transactions act on both
    /// lists and registers, only the model of most micro-operations applies; its checker reports the others
    /// as unsupported.
    fn transactions(&self) -> (bool, bool) {
        let lists = self.appends > 0;
        let registers = self.writes > 0;
        match self.txns {
            0 => (false, false),
            _ if !lists && !registers => (!self.single, self.single),
            _ if lists && registers && self.mixed == 0 => (true, true),
            _ => (self.writes <= self.appends, self.writes > self.appends),
        }
    }

    /// Restricts `checker` to the operations of `model`, if several models apply to the history; else returns
    /// the checker unchanged. Events keep their indexes. An operation that belongs to none of the models is
    /// passed to all checkers, so that those that do not support it report that.
    pub fn only(&self, model: &str, checker: Box<dyn Checker>) -> Box<dyn Checker> {
        let models = self.models();
        match models.iter().find(|other| **other == model) {
            Some(model) if models.len() > 1 => {
                let apart = models.contains(&"list-append") && models.contains(&"rw-register");
                let has_set = ["set", "set-full", "exact-set"].iter().any(|set| models.contains(set));
                let unclear = has_set && models.contains(&"list");
                Box::new(FilteredChecker::new(
                    checker,
                    CallFilter { model, apart, unclear, all: models.clone() },
                ))
            }
            _ => checker,
        }
    }
}

/// Selects the calls that the checker of one model gets, in a history to which several models apply.
#[derive(Debug, Clone)]
pub(crate) struct CallFilter {
    model: &'static str,
    /// Whether transactions on lists are separated from those on registers. Read-only transactions are left
    /// out then: a checker may miss anomalies without them, but reports no false ones.
    apart: bool,
    /// Whether reads of a whole object may be of a set or of a list.
    unclear: bool,
    /// All models that apply to the history.
    all: Vec<&'static str>,
}

impl CallFilter {
    /// Returns whether the checker of `self.model` gets this call: because the model supports it, or because
    /// none of the models in `self.all` does. A read that may belong to either of two models is left out.
    pub fn includes(&self, call: &Call) -> bool {
        if !belongs(call, self.model) {
            return !self.all.iter().any(|model| belongs(call, model));
        }
        match call {
            Call::Txn { mops } if self.apart => {
                let parts = MopCounts::of(mops);
                match self.model {
                    "list-append" => parts.appends > 0,
                    "rw-register" => parts.writes > 0,
                    _ => true,
                }
            }
            Call::Elements { .. } => !self.unclear,
            _ => true,
        }
    }

    /// Returns whether this is a read that no checker gets, although it may belong to `self.model`.
    pub fn drops(&self, call: &Call) -> bool {
        call.is_read() && belongs(call, self.model) && !self.includes(call)
    }
}

/// Returns whether a call is one that this model supports.
fn belongs(call: &Call, model: &str) -> bool {
    use CallKind::*;
    let kinds: &[CallKind] = match model {
        "log" | "list-append" | "rw-register" => {
            return match call {
                Call::Txn { mops } => (model == "log") == (MopCounts::of(mops).logs > 0),
                call => model == "log" && call.kind() == Assign,
            };
        }
        "bank" => &[Balances, Transfer],
        "guarded" => &[Guarded, Read, Write, Cas],
        "lock" => &[Acquire, Release],
        "queue" => &[Enqueue, Dequeue, Drain],
        "counter" => &[Increment, Count],
        "text" => &[Append, Write, Elements],
        "insert-order" => &[Write, Elements],
        "list" => &[Append, Elements],
        "set" | "set-full" | "exact-set" => &[Add, Remove, Contains, Elements],
        "unique-ids" => &[NextId],
        "monotonic" => &[Add, Watch],
        "watch" => &[Watch, Write, Cas, Add],
        "election" => &[Leader],
        "register" => &[Read, Write, Cas],
        _ => &[],
    };
    kinds.contains(&call.kind())
}
