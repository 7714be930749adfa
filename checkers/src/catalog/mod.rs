//! The catalogue of models: every checker that needs only a recorded history, by the name that
//! `tribunal check --model` accepts.
//!
//! To add a checker, add an entry to [`MODELS`]. Names that other tools use for the same models are in
//! `catalog/aliases.rs`.
//!
//! A *level* is one of the guarantees that a model can be checked for, by the name that `--expect` accepts:
//! an isolation level, or `exactly-once` for a queue. Models without a choice have the single level `all`.

mod aliases;
mod filtered_checker;
mod guess;

use crate::objects::eventual::{EventualCounter, EventualSet};
use crate::objects::lock::mutex::Mutex;
use crate::objects::lock::reentrant::{FencingTokens, ReentrantLock};
use crate::objects::queue::unordered::UnorderedQueue;
use crate::objects::{counter, list::List, lock::Lock, queue, register::fenced::Guarded, set, text::Text};
use crate::transactions::atomicity::Record;
use crate::transactions::isolation::{ambiguous_name_advice, known_names};
use crate::transactions::rules::bank::BankTotal;
use crate::{
    Ascent, Atomicity, Bank, Checker, ConditionalInsert, Earlier, Election, Errors, FinalSet, InsertOrder,
    Isolation, Leases, Linearizable, ListAppend, Log, LogPattern, LongFork, Monotonic, RwRegister,
    Sequential, Sessions, SetFull, Staleness, Stats, TornCommit, TotalQueue, UniqueIds, Watch,
};
use aliases::{ALIASES, Alias};
pub(crate) use guess::CallFilter;
pub use guess::Guess;
use history::NodeId;
use history::wording::joined;
use history::{suggest, typed};

/// A model that a history can be checked against, such as `register` or `fifo-queue`, with its checkers.
#[derive(Clone, Copy)]
pub struct ModelInfo {
    /// The name that `tribunal check --model` accepts: `register`.
    pub name: &'static str,
    /// The objects or the property that the model checks, in a few words.
    pub about: &'static str,
    /// Whether the model applies to histories without real-time order, in which only the order of each
    /// session is known.
    pub timeless: bool,
    /// What the checker reads: the history, or what the nodes logged.
    pub needs: RequiredInput,
    levels: fn() -> Vec<&'static str>,
    /// The level to expect if none is given. If this is `None`, it is the first of the levels.
    default: Option<&'static str>,
    /// Whether the checker decides linearizability.
    linearizable: bool,
    checker: MakeChecker,
}

/// What the checker of a model reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequiredInput {
    /// Only the history.
    History,
    /// The history, and what the nodes logged about transactions, such as votes and decisions.
    Records,
    /// Only the log files of the nodes. The history is ignored.
    Logs,
}

/// Input that some checkers need besides the history: what the nodes logged, and what to search for in it.
#[derive(Debug, Clone, Default)]
pub struct ExtraInput {
    /// What the nodes logged about transactions, such as votes and decisions. For the model `atomicity`.
    pub records: Vec<Record>,
    /// The text of each node's log, or `None` if it could not be read. For the model `log-pattern`.
    pub logs: Vec<(NodeId, Option<String>)>,
    /// The regular expression that no line of these logs may match; [`PATTERN`] if none is given.
    pub pattern: Option<String>,
    /// Whether the format of the history cannot record faults. For the model `atomicity`.
    pub lacks_faults: bool,
}

/// The default regular expression of the model `log-pattern`. It matches messages that programs print on
/// unintended failures, such as panics and failed assertions.
pub const PATTERN: &str =
    r"panicked at|\bpanic:|DATA RACE|[Aa]ssertion .*failed|\bFATAL\b|Segmentation fault";

type BoxedChecker = Box<dyn Checker>;

/// Constructs a checker for a level.
#[derive(Clone, Copy)]
enum MakeChecker {
    /// A function that gets only the name of the level.
    Plain(fn(&str) -> BoxedChecker),
    /// A function that gets the name of the level, and input that does not come from the history. Returns an
    /// error if that input is invalid.
    ExtraInput(fn(&str, ExtraInput) -> Result<BoxedChecker, String>),
}

/// The levels of `staleness`: how many newer writes a read may miss. 1-atomic reads return the newest (Golab,
/// Hurwitz and Li, ICDCS 2013).
const LAGS: [(&str, Option<u64>); 6] = [
    ("1-atomic", Some(0)),
    ("2-atomic", Some(1)),
    ("3-atomic", Some(2)),
    ("5-atomic", Some(4)),
    ("10-atomic", Some(9)),
    ("measured", None),
];

/// Names for the default level of models that are linearizable.
const LINEARIZABLE: [&str; 5] = ["linearizable", "linearisable", "linearizability", "atomic", "strict"];

/// Other names for some levels: the model, the other name, and the level.
const SYNONYMS: [(&str, &str, &str); 8] = [
    ("queue", "at-least-once", "all"),
    ("queue", "unordered", "exactly-once"),
    ("lock", "fenced", "all"),
    ("lock", "exclusive", "all"),
    ("bank", "negative-balances", "total"),
    ("counter", "eventually-consistent", "eventual"),
    ("set", "eventually-consistent", "eventual"),
    ("set-full", "eventually-consistent", "eventual"),
];

/// Models that are not checked for linearizability, each with the model that is.
const EXACT: [(&str, &str); 4] =
    [("set", "exact-set"), ("counter", "exact-counter"), ("queue", "fifo-queue"), ("sequential", "register")];

/// Every model, in the order in which error messages and `tribunal list models` show them.
// The closures of a constant, with all their checkers, would be compiled again in each crate that names it.
pub static MODELS: &[ModelInfo] = &[
    linearizable("register", "registers with reads, writes and compare-and-set", |_| {
        Box::new(Linearizable::default())
    }),
    transactional("list-append", "transactions that read and append to lists", |level| {
        Box::new(ListAppend::new(isolation(level)))
    }),
    transactional("rw-register", "transactions that read and write registers", |level| {
        Box::new(RwRegister::new(isolation(level)))
    }),
    linearizable("list", "lists that are appended to and read as a whole", |_| {
        Box::new(Linearizable::new(List))
    }),
    linearizable("text", "texts that are overwritten, appended to and read as a whole", |_| {
        Box::new(Linearizable::new(Text))
    }),
    ModelInfo {
        levels: || vec!["all", "reentrant", "tokens", "mutex"],
        ..linearizable("lock", "locks that one client holds at a time", |level| match level {
            "reentrant" => Box::new(Linearizable::new(ReentrantLock)),
            "tokens" => Box::new(Linearizable::new(FencingTokens)),
            "mutex" => Box::new(Linearizable::new(Mutex)),
            _ => Box::new(Linearizable::new(Lock)),
        })
    },
    timed("leases", "locks that the holder keeps for the whole lease", |_| Box::new(Leases)),
    linearizable("guarded", "registers that reject writes with an old fencing token", |_| {
        Box::new(Linearizable::new(Guarded))
    }),
    linearizable("fifo-queue", "queues: first in, first out", |_| {
        Box::new(Linearizable::new(queue::Queue::FIFO))
    }),
    linearizable("stack", "stacks: last in, first out", |_| Box::new(Linearizable::new(queue::Queue::STACK))),
    linearizable("priority-queue", "priority queues: the largest out first", |_| {
        Box::new(Linearizable::new(queue::Queue::PRIORITY))
    }),
    linearizable("exact-set", "sets with additions and removals, linearizable", |_| {
        Box::new(Linearizable::new(set::Set))
    }),
    linearizable("exact-counter", "counters, linearizable", |_| {
        Box::new(Linearizable::new(counter::Counter::default()))
    }),
    without_real_time(
        "sequential",
        "registers, sequentially consistent",
        |_| Box::new(Sequential::default()),
    ),
    without_real_time("sessions", "registers and lists with the four session guarantees", |_| {
        Box::new(Sessions::default())
    }),
    ModelInfo {
        levels: || LAGS.iter().map(|(name, _)| *name).collect(),
        ..timed("staleness", "registers with reads that miss a limited number of newer writes", |level| {
            let writes = LAGS.iter().find(|(name, _)| *name == level).and_then(|(_, writes)| *writes);
            Box::new(Staleness { writes, time: None })
        })
    },
    ModelInfo {
        levels: || vec!["all", "eventual"],
        ..timed("set", "sets that are read at the end", |level| match level {
            "eventual" => Box::new(EventualSet),
            _ => Box::new(FinalSet),
        })
    },
    ModelInfo {
        levels: || vec!["all", "linearizable", "eventual"],
        ..timed("set-full", "sets that are read throughout the run", |level| match level {
            "eventual" => Box::new(EventualSet),
            _ => Box::new(SetFull { linearizable: level == "linearizable" }),
        })
    },
    ModelInfo {
        levels: || vec!["all", "eventual"],
        ..timed(
            "counter",
            "counters with reads between the certain and the possible sum",
            |level| match level {
                "eventual" => Box::new(EventualCounter),
                _ => Box::new(counter::bounds::CounterResults),
            },
        )
    },
    ModelInfo {
        levels: || vec!["all", "exactly-once"],
        ..timed("queue", "queues that lose no value, in any order", |level| {
            Box::new(TotalQueue { exactly_once: level == "exactly-once" })
        })
    },
    linearizable("unordered-queue", "queues without an order that return no value twice", |_| {
        Box::new(UnorderedQueue)
    }),
    ModelInfo {
        levels: || vec!["all", "ascending", "ascending-per-process"],
        ..timed("unique-ids", "generated ids that are never repeated", |level| {
            let ascent = match level {
                "ascending" => Ascent::RealTime,
                "ascending-per-process" => Ascent::PerProcess,
                _ => Ascent::Any,
            };
            Box::new(UniqueIds { ascent })
        })
    },
    ModelInfo {
        levels: || vec!["all", "total"],
        ..timed("bank", "transfers between accounts with a constant total", |level| match level {
            "total" => Box::new(BankTotal),
            _ => Box::new(Bank::default()),
        })
    },
    timed("log", "partitioned logs with offsets", |_| Box::new(Log)),
    timed("watch", "watchers that receive every change, once and in order", |_| Box::new(Watch)),
    timed("election", "one leader in each term", |_| Box::new(Election)),
    without_real_time("long-fork", "writes that all readers see in one order", |_| Box::new(LongFork)),
    timed("conditional-insert", "conditional inserts: at most one succeeds for each key (G2)", |_| {
        Box::new(ConditionalInsert)
    }),
    ModelInfo {
        levels: || vec!["real-time", "session"],
        ..timed("insert-order", "sets with reads that return no element without the earlier ones", |level| {
            let earlier = if level == "session" { Earlier::Session } else { Earlier::RealTime };
            Box::new(InsertOrder { earlier })
        })
    },
    timed("monotonic", "rows in the order of their timestamps", |_| Box::new(Monotonic)),
    timed("torn-commit", "transactions that are finally visible as a whole or not at all", |_| {
        Box::new(TornCommit)
    }),
    ModelInfo {
        needs: RequiredInput::Records,
        levels: || vec!["atomic", "nonblocking"],
        checker: MakeChecker::ExtraInput(|level, beside| {
            let nonblocking = level == "nonblocking";
            let ExtraInput { records, lacks_faults, .. } = beside;
            Ok(Box::new(Atomicity { records, nonblocking, lacks_faults, may_abort: false }))
        }),
        ..timed("atomicity", "transactions that commit everywhere or nowhere, from --records", placeholder)
    },
    ModelInfo {
        needs: RequiredInput::Logs,
        checker: MakeChecker::ExtraInput(|_, beside| {
            let pattern = beside.pattern.as_deref().unwrap_or(PATTERN);
            Ok(Box::new(LogPattern::new(pattern, beside.logs)?))
        }),
        ..timed("log-pattern", "node logs without a line that matches --pattern", placeholder)
    },
    without_real_time("stats", "operations: each kind succeeded at least once", |_| Box::new(Stats)),
    without_real_time("errors", "operations that failed for an unexpected reason, by reason", |_| {
        Box::new(Errors)
    }),
];

/// A model with a single level that depends on real time.
const fn timed(name: &'static str, about: &'static str, checker: fn(&str) -> BoxedChecker) -> ModelInfo {
    let needs = RequiredInput::History;
    let levels = all as fn() -> _;
    let checker = MakeChecker::Plain(checker);
    ModelInfo { name, about, timeless: false, needs, levels, default: None, linearizable: false, checker }
}

/// A model that is checked for linearizability.
const fn linearizable(
    name: &'static str,
    about: &'static str,
    checker: fn(&str) -> BoxedChecker,
) -> ModelInfo {
    ModelInfo { linearizable: true, ..timed(name, about, checker) }
}

/// A model with a single level that also applies if only the order of sessions is known.
const fn without_real_time(
    name: &'static str,
    about: &'static str,
    checker: fn(&str) -> BoxedChecker,
) -> ModelInfo {
    ModelInfo { timeless: true, ..timed(name, about, checker) }
}

/// A model of transactions with the isolation levels.
const fn transactional(
    name: &'static str,
    about: &'static str,
    checker: fn(&str) -> BoxedChecker,
) -> ModelInfo {
    ModelInfo { levels: isolation_levels, ..without_real_time(name, about, checker) }
}

/// Returns the names of all isolation levels, the strongest first.
fn isolation_levels() -> Vec<&'static str> {
    Isolation::ALL.iter().rev().map(|level| level.name()).collect()
}

/// Returns the levels of a model that has only one.
fn all() -> Vec<&'static str> {
    vec!["all"]
}

/// Fills the `checker` argument of [`timed`] in entries that then override that field. It is never called.
fn placeholder(_: &str) -> BoxedChecker {
    Box::new(Atomicity::default())
}

/// Returns the isolation level of this name, which was validated before.
fn isolation(level: &str) -> Isolation {
    level.parse().unwrap_or(Isolation::StrictSerializable)
}

/// Returns whether an isolation level depends on real time.
fn needs_real_time(level: &str) -> bool {
    level.starts_with("strict-") || (level.starts_with("strong-") && !level.starts_with("strong-session-"))
}

fn find_model(name: &str) -> Option<&'static ModelInfo> {
    MODELS.iter().find(|model| model.name == name)
}

/// Returns the model of this name, or of a name that Knossos, Jepsen, Elle, Maelstrom or Porcupine use for
/// it. Upper and lower case are the same, and the colon of a keyword is ignored. Some of those names also
/// change the default level: `reentrant-mutex` returns the model `lock` with the default level `reentrant`.
///
/// # Errors
/// If there is no such model. The error lists the models or proposes a better name.
pub fn lookup(name: &str) -> Result<&'static ModelInfo, String> {
    let plain = typed::name(name);
    if let Some(model) = find_model(&plain) {
        return Ok(model);
    }
    let found = match aliases::meaning(&plain) {
        Some(Alias::Model(model)) => find_model(model),
        Some(Alias::Level(model, level)) => aliases::with_default_level(model, level),
        Some(Alias::Instead(advice)) => {
            return Err(format!("{name:?} is not a model such as register or list-append: {advice}"));
        }
        None => None,
    };
    found.ok_or_else(|| {
        if let Ok(level) = plain.parse::<Isolation>() {
            return format!(
                "{name:?} is a consistency model, not an object: use --model list-append or rw-register with \
                 --expect {level}"
            );
        }
        let known: Vec<&str> = MODELS.iter().map(|model| model.name).collect();
        let hint = suggest::hint(name, known.iter().copied().chain(ALIASES.iter().map(|(name, _)| *name)));
        format!("unknown model {name:?}{hint}; the models are: {}", known.join(", "))
    })
}

impl ModelInfo {
    /// Returns the levels of the model, such as isolation levels: the names that `--expect` accepts. The
    /// first is the default. If the history contains no times (`has_time` is false), levels that need real
    /// time are left out.
    pub fn levels(&self, has_time: bool) -> Vec<&'static str> {
        let mut levels = (self.levels)();
        levels.retain(|level| has_time || !needs_real_time(level));
        if let Some(first) = levels.iter().position(|level| Some(*level) == self.default) {
            levels[..=first].rotate_right(1);
        }
        levels
    }

    /// Returns the level of this name, or of a name that other tools use for it.
    fn level(&self, name: &str, levels: &[&'static str]) -> Result<&'static str, String> {
        let plain = typed::name(name);
        let choice = levels.join(", ");
        // First translate the name to that of a level. `isolated` is true if the model has isolation levels.
        let isolated = levels.iter().any(|level| level.parse::<Isolation>().is_ok());
        let meant = match plain.parse::<Isolation>() {
            Ok(isolation) if isolated => isolation.name(),
            _ if self.linearizable && LINEARIZABLE.contains(&&*plain) => self.default.unwrap_or("all"),
            _ => {
                let synonym = SYNONYMS.iter().find(|(model, word, _)| *model == self.name && *word == plain);
                synonym.map_or(&*plain, |(.., level)| *level)
            }
        };
        if let Some(level) = levels.iter().find(|level| **level == meant) {
            return Ok(level);
        }
        // The model has no such level, so choose the most helpful hint for the error.
        let advice = match EXACT.iter().find(|(model, _)| *model == self.name) {
            _ if isolated => ambiguous_name_advice(&plain).map(str::to_owned),
            Some((_, exact)) if LINEARIZABLE.contains(&&*plain) => {
                Some(format!("the model {exact} checks linearizability"))
            }
            _ => None,
        };
        let hint = match advice {
            // Only levels that need real time are left out of `levels`.
            _ if (self.levels)().contains(&meant) => {
                " (this level needs real time, but the file contains no times)".to_owned()
            }
            Some(advice) => format!(" ({advice})"),
            None if isolated => suggest::hint(name, known_names()),
            None => suggest::hint(name, levels.iter().copied()),
        };
        Err(format!(
            "the model {} cannot check this history for {name:?}{hint}; choose one of its levels with \
             --expect: {choice}",
            self.name
        ))
    }

    /// Returns a checker for one of the [levels](ModelInfo::levels), or for the default level if `level` is
    /// `None`. `has_time` is whether the history contains times.
    ///
    /// # Errors
    /// If the model has no such level (the error lists the levels), or needs times and the history contains
    /// none.
    pub fn checker(&self, level: Option<&str>, has_time: bool) -> Result<Box<dyn Checker>, String> {
        self.checker_with(level, has_time, ExtraInput::default())
    }

    /// Returns a checker like [`ModelInfo::checker`]. `beside` is the input that the models `atomicity` and
    /// `log-pattern` need besides the history; other models ignore it.
    ///
    /// # Errors
    /// Like [`ModelInfo::checker`]; also if `beside.pattern` is not a valid regular expression.
    pub fn checker_with(
        &self,
        level: Option<&str>,
        has_time: bool,
        beside: ExtraInput,
    ) -> Result<Box<dyn Checker>, String> {
        if !has_time && !self.timeless {
            let others = MODELS.iter().filter(|entry| entry.timeless).map(|entry| entry.name);
            return Err(format!(
                "the model {} needs real time, but the history contains no times; choose another with \
                 --model: {}",
                self.name,
                joined(others, ", ")
            ));
        }
        let levels = self.levels(has_time);
        let level = match level {
            Some(level) => self.level(level, &levels)?,
            None => levels[0],
        };
        match &self.checker {
            MakeChecker::Plain(checker) => Ok(checker(level)),
            MakeChecker::ExtraInput(checker) => checker(level, beside),
        }
    }
}

#[cfg(test)]
mod tests;
