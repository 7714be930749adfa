//! Defines the rows of `tribunal bench checkers`: their histories and goals.
//!
//! Each row is a [`Benchmark`]: a source of histories, a checker, the expected verdict and the performance
//! goals. Most histories are generated with a fixed seed from a *shape*, which gives parameters such as the
//! number of operations, clients and keys. [`all`] lists the rows in the order of the table.

use checkers::Verdict;
use checkers::synthetic::registers::NEVER_ROTATE;
use checkers::synthetic::transactions::{Database, Objects};
use checkers::synthetic::{Listener, objects, registers, transactions};
use formats::Format;
use history::{Call, Event, Key, Time, TimedEvent};

/// One benchmark of a checker: a row in the table of `tribunal bench checkers`.
pub struct Benchmark {
    /// The name of the benchmark, which `--filter` selects.
    pub name: &'static str,
    /// The history, or the recorded histories, to check.
    pub source: HistorySource,
    /// The format of the file to which a generated history is written.
    pub format: Format,
    /// The checker to measure.
    pub checker: CheckerChoice,
    /// The expected verdict, if known.
    pub verdict: Option<Verdict>,
    /// The performance goal.
    pub goal: Goal,
    /// The duration class, which decides when the row is measured.
    pub size: Size,
}

/// Where the history of a benchmark comes from.
#[derive(Clone, Copy)]
pub enum HistorySource {
    /// Generated operations on registers. Optionally, these two values are written one after the other, and
    /// then a stale read returns the first.
    Registers(registers::Shape, Option<[i64; 2]>),
    /// Generated operations on one object, such as a queue.
    Objects(objects::Shape),
    /// Generated operations on this number of objects, one object after the other, each with its own key.
    Several(objects::Shape, u64),
    /// Generated transactions.
    Transactions(transactions::Shape),
    /// All histories in this folder of the corpus.
    Corpus(&'static str),
}

/// What a benchmark does with its history: which checker it runs, if any.
#[derive(Clone, Copy)]
pub enum CheckerChoice {
    /// Check it against this model of `tribunal check --model` and this consistency model; `None` for the
    /// strongest. The command `tribunal check` is measured, too.
    Model(&'static str, Option<&'static str>),
    /// Check it against this model, but only in memory.
    InMemory(&'static str),
    /// Only read it.
    ReadOnly,
}

/// The performance goals of a benchmark; `None` where there is no goal.
#[derive(Clone, Copy, Default)]
pub struct Goal {
    /// The maximum time for checking in memory, in seconds.
    pub seconds: Option<f64>,
    /// The maximum memory for checking, without the history, in MiB.
    pub mib: Option<u64>,
    /// The minimum rate of reading from disk, in events per second.
    pub rate: Option<f64>,
}

/// How long a benchmark takes, which decides whether it is run by default.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Size {
    /// About a second: always measured.
    Quick,
    /// Longer: not measured with `--quick`.
    Usual,
    /// Minutes, and gigabytes of memory: measured only with `--large`.
    Large,
}

impl Benchmark {
    /// Generates the history and calls `listener` with each event. Does nothing for recorded histories.
    pub fn generate<'l>(&self, listener: &'l mut Listener<'l>) {
        match self.source {
            HistorySource::Registers(shape, stale) => registers::generate(shape, stale, 1, listener),
            HistorySource::Objects(shape) => objects::generate(shape, 1, listener),
            HistorySource::Several(shape, keys) => several_objects(shape, keys, listener),
            HistorySource::Transactions(shape) => transactions::generate(shape, 1, listener),
            HistorySource::Corpus(_) => {}
        }
    }

    fn new(name: &'static str, source: HistorySource, checker: CheckerChoice, verdict: Verdict) -> Benchmark {
        Benchmark {
            name,
            source,
            format: Format::Jsonl,
            checker,
            verdict: Some(verdict),
            goal: Goal::default(),
            size: Size::Quick,
        }
    }

    /// Sets the goal for the checking time.
    fn within(self, seconds: f64) -> Benchmark {
        Benchmark { goal: Goal { seconds: Some(seconds), ..self.goal }, ..self }
    }

    /// Sets the goal for the peak memory.
    fn mib(self, mib: u64) -> Benchmark {
        Benchmark { goal: Goal { mib: Some(mib), ..self.goal }, ..self }
    }

    fn size(self, size: Size) -> Benchmark {
        Benchmark { size, ..self }
    }

    /// Only reads the history in this format; the goal is a million events per second.
    fn only_read(self, format: Format) -> Benchmark {
        let goal = Goal { rate: Some(1e6), ..Goal::default() };
        Benchmark { format, checker: CheckerChoice::ReadOnly, verdict: None, goal, ..self }
    }
}

/// Generates the histories of several objects one after the other.
fn several_objects(shape: objects::Shape, keys: u64, listener: &mut Listener<'_>) {
    let mut count = 0;
    for name in 0..keys {
        objects::generate(shape, name, &mut |mut entry: TimedEvent| {
            if let Event::Invoke { call, .. } = &mut entry.event
                && let Call::Write { key, .. } | Call::Append { key, .. } | Call::Elements { key } = call
            {
                *key = Key(name);
            }
            listener(TimedEvent { time: Time(1_000 * count), ..entry });
            count += 1;
        });
    }
}

/// Returns all benchmarks of checkers, in the order of the table.
pub fn all() -> Vec<Benchmark> {
    [
        recorded(),
        registers_with_goals(),
        registers_of_all_sizes(),
        other_objects(),
        list_transactions(),
        register_transactions(),
        read(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

const VALID: Verdict = Verdict::Valid;
const INVALID: Verdict = Verdict::Invalid;

fn recorded() -> Vec<Benchmark> {
    let register = CheckerChoice::Model("register", None);
    let text = CheckerChoice::Model("text", None);
    vec![
        Benchmark::new("corpus: kv, by Porcupine", HistorySource::Corpus("porcupine/kv"), text, VALID)
            .within(0.09),
        Benchmark::new("corpus: etcd, by jepsen", HistorySource::Corpus("porcupine/jepsen"), register, VALID)
            .within(0.09),
    ]
}

/// One register on which every write has a unique value. The other register shapes derive from this one.
const UNIQUE: registers::Shape = registers::Shape {
    ops: 88_000,
    clients: 5,
    keys: 1,
    rotate: NEVER_ROTATE,
    values: None,
    unknown: 0,
    mix: [5, 2, 2],
};
/// One register with only five distinct values.
const FEW: registers::Shape = registers::Shape { values: Some(5), ..UNIQUE };
/// The two values of a planted stale read; see [`HistorySource::Registers`].
const STALE: Option<[i64; 2]> = Some([-1, -2]);

fn register(name: &'static str, shape: registers::Shape, stale: Option<[i64; 2]>) -> Benchmark {
    let verdict = if stale.is_some() { INVALID } else { VALID };
    Benchmark::new(
        name,
        HistorySource::Registers(shape, stale),
        CheckerChoice::Model("register", None),
        verdict,
    )
}

/// The rows with performance goals.
fn registers_with_goals() -> Vec<Benchmark> {
    let keyed = registers::Shape { ops: 918_000, clients: 10, keys: 4_590, ..FEW };
    let unknown = registers::Shape { ops: 862, unknown: 50, ..FEW };
    let tens = registers::Shape { clients: 10, ..UNIQUE };
    let wide = registers::Shape { ops: 100_000, clients: 30, unknown: 10, ..FEW };
    let ten = registers::Shape { ops: 8_700, clients: 10, ..FEW };
    vec![
        register("registers: 918k, 4590 keys, 5 values", keyed, None).within(0.1).mib(150),
        register(
            "registers: 918k, 100 keys, unique",
            registers::Shape { keys: 100, values: None, ..keyed },
            None,
        )
        .within(0.1)
        .mib(150),
        register("register: 88k, 5 clients, 5 values", FEW, None).within(0.05).mib(50),
        register("register: 88k, 5 clients, 5 values, stale read", FEW, STALE).within(0.05).mib(50),
        register("register: 88k, 10 clients, unique", tens, None).within(0.05).mib(50),
        register(
            "register: 88k, 25 clients, unique, stale read",
            registers::Shape { clients: 25, ..UNIQUE },
            STALE,
        )
        .within(0.05)
        .mib(50),
        register("register: 862, 5 values, 5 % unknown, stale read", unknown, STALE).within(0.01),
        register("register: 8.7k, 10 clients, 5 values, stale read", ten, STALE).within(0.3).mib(200),
        Benchmark {
            verdict: None,
            ..register("register: 100k, 30 clients, 5 values, 1 % unknown", wide, None)
        }
        .size(Size::Usual),
    ]
}

/// One register with unique values. `unknown` is the share of operations with an unknown outcome, in
/// thousandths.
fn unique(ops: usize, clients: u32, unknown: u16) -> registers::Shape {
    registers::Shape { ops, clients, unknown, ..UNIQUE }
}

/// Registers with histories of all sizes.
fn registers_of_all_sizes() -> Vec<Benchmark> {
    vec![
        register("register: 10k, 5 clients, unique", unique(10_000, 5, 0), None),
        register("register: 100k, 25 clients, unique, 20 % unknown", unique(100_000, 25, 200), None),
        register("register: 1M, 10 clients, unique, 1 % unknown", unique(1_000_000, 10, 10), None)
            .size(Size::Usual),
        register("register: 1M, 100 clients, unique, 20 % unknown", unique(1_000_000, 100, 200), None)
            .size(Size::Usual),
        register("register: 10M, 10 clients, unique", unique(10_000_000, 10, 0), None).size(Size::Large),
        register("register: 10M, 100 clients, unique, 20 % unknown", unique(10_000_000, 100, 200), None)
            .size(Size::Large),
    ]
}

/// A million operations on one object, which are checked in memory.
fn object(name: &'static str, shape: objects::Shape, model: &'static str) -> Benchmark {
    let source = HistorySource::Objects(objects::Shape { ops: 1_000_000, ..shape });
    Benchmark::new(name, source, CheckerChoice::InMemory(model), VALID).size(Size::Usual)
}

fn other_objects() -> Vec<Benchmark> {
    use objects::{Kind, Shape};
    let text = Shape {
        kind: Kind::Text,
        ops: 9_180,
        clients: 10,
        unknown: 0,
        looks: 500,
        elements: 0,
        drains: false,
    };
    let texts = HistorySource::Several(text, 100);
    vec![
        Benchmark::new("texts: 918k, 100 keys", texts, CheckerChoice::Model("text", None), VALID)
            .within(0.1)
            .mib(150)
            .size(Size::Usual),
        object("queue: 1M", Shape { kind: Kind::Fifo, ..text }, "fifo-queue"),
        object("stack: 1M", Shape { kind: Kind::Stack, ..text }, "stack"),
        object("set: 1M, by element", Shape { kind: Kind::Elements, elements: 200_000, ..text }, "exact-set"),
        object("counter: 1M", Shape { kind: Kind::Counter, ..text }, "exact-counter"),
        object("lock: 1M", Shape { kind: Kind::Lock, looks: 0, ..text }, "lock"),
    ]
}

/// Transactions of a database, checked against a consistency model.
fn txns(
    name: &'static str,
    txns: usize,
    objects: Objects,
    database: Database,
    level: &'static str,
) -> Benchmark {
    let model = if objects == Objects::Lists { "list-append" } else { "rw-register" };
    let verdict = if database == Database::Strict { VALID } else { INVALID };
    let shape = transactions::Shape { txns, objects, database, planted: false };
    Benchmark::new(
        name,
        HistorySource::Transactions(shape),
        CheckerChoice::Model(model, Some(level)),
        verdict,
    )
}

/// Adds a lost update.
fn with_lost_update(row: Benchmark) -> Benchmark {
    let source = match row.source {
        HistorySource::Transactions(shape) => {
            HistorySource::Transactions(transactions::Shape { planted: true, ..shape })
        }
        other => other,
    };
    Benchmark { source, verdict: Some(INVALID), ..row }
}

const STRICT: &str = "strict-serializable";

/// Transactions on lists, checked for strict serializability.
fn lists(name: &'static str, count: usize, database: Database) -> Benchmark {
    txns(name, count, Objects::Lists, database, STRICT)
}

/// Transactions on the registers of a strictly serializable database.
fn rw_registers(name: &'static str, count: usize, level: &'static str) -> Benchmark {
    txns(name, count, Objects::Registers, Database::Strict, level)
}

fn list_transactions() -> Vec<Benchmark> {
    let stale = Database::Stale(3);
    vec![
        lists("lists: 10k", 10_000, Database::Strict),
        lists("lists: 100k", 100_000, Database::Strict).within(0.06),
        lists("lists: 1M", 1_000_000, Database::Strict).within(0.7).mib(400).size(Size::Usual),
        lists("lists: 10M", 10_000_000, Database::Strict).size(Size::Large),
        with_lost_update(lists("lists: 100k, a lost update", 100_000, Database::Strict)),
        lists("lists: 100k, of snapshots", 100_000, Database::Snapshot).within(0.15),
        lists("lists: 10k, one giant component", 10_000, stale).within(0.5),
        lists("lists: 100k, one giant component", 100_000, stale).within(0.5),
    ]
}

fn register_transactions() -> Vec<Benchmark> {
    vec![
        rw_registers("rw-registers: 100k, serializable", 100_000, "serializable").within(0.2),
        with_lost_update(rw_registers("rw-registers: 100k, a lost update", 100_000, "serializable")),
        rw_registers("rw-registers: 10k, strict", 10_000, STRICT).within(0.1),
        rw_registers("rw-registers: 100k, strict", 100_000, STRICT).size(Size::Usual),
        rw_registers("rw-registers: 1M, serializable", 1_000_000, "serializable").size(Size::Usual),
    ]
}

/// The rows that measure only how fast a history file is read.
fn read() -> Vec<Benchmark> {
    let keyed = registers::Shape { ops: 500_000, clients: 10, keys: 100, ..FEW };
    vec![
        register("reading: 1M events of registers, JSONL", keyed, None).only_read(Format::Jsonl),
        register("reading: 1M events of registers, EDN", keyed, None).only_read(Format::Edn),
        lists("reading: 200k events of lists, JSONL", 100_000, Database::Strict).only_read(Format::Jsonl),
        lists("reading: 200k events of lists, EDN", 100_000, Database::Strict).only_read(Format::Edn),
    ]
}
