//! Names that Knossos, Jepsen, Elle, elle-cli, Maelstrom and Porcupine use for the models of this catalogue.

use super::{ModelInfo, find_model};
use std::sync::OnceLock;

/// The meaning of a name that other tools use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alias {
    /// The alias stands for the model that has this name in the catalogue.
    Model(&'static str),
    /// The alias stands for a model with another default level. The fields are the name of the model and the
    /// level.
    Level(&'static str, &'static str),
    /// The name stands for no model here, or for several. The text says what to use instead.
    Instead(&'static str),
}

use Alias::{Instead, Level, Model};

/// The names that other tools use, each with its meaning. They are in the normal form that
/// [`history::typed::name`] returns.
pub(super) const ALIASES: &[(&str, Alias)] = &[
    // Knossos.
    ("cas-register", Model("register")),
    ("multi-register", Model("rw-register")),
    ("mutex", Level("lock", "mutex")),
    ("reentrant-mutex", Level("lock", "reentrant")),
    ("noop", Model("stats")),
    // Models in Jepsen's tests of Hazelcast.
    ("owner-aware-mutex", Model("lock")),
    ("fenced-mutex", Model("lock")),
    ("reentrant-fenced-mutex", Level("lock", "reentrant")),
    // Jepsen: workloads and checkers.
    ("linearizable-register", Model("register")),
    ("append", Model("list-append")),
    ("wr", Model("rw-register")),
    ("causal-reverse", Model("insert-order")),
    ("comments", Model("insert-order")),
    ("adya", Model("conditional-insert")),
    ("g2", Model("conditional-insert")),
    ("kafka", Model("log")),
    ("total-queue", Model("queue")),
    ("unhandled-exceptions", Model("errors")),
    ("log-file-pattern", Model("log-pattern")),
    // Maelstrom.
    ("lin-kv", Model("register")),
    ("seq-kv", Model("sequential")),
    ("g-set", Model("set-full")),
    ("broadcast", Model("set-full")),
    ("g-counter", Level("counter", "eventual")),
    ("pn-counter", Level("counter", "eventual")),
    ("txn-list-append", Model("list-append")),
    ("txn-rw-register", Model("rw-register")),
    // Names that do not identify a model.
    ("kv", Instead("use register for reads, writes and compare-and-set, or text for puts and appends")),
    ("linearizable", Instead("use the model of the object, such as register, lock, fifo-queue or exact-set")),
    ("txn", Instead("use list-append for reads and appends, or rw-register for reads and writes")),
    ("causal", Instead("use sessions, or rw-register with --expect causal")),
    ("echo", Instead("an echo service has no state to check; stats counts the operations that succeeded")),
    (
        "lww-kv",
        Instead(
            "the last writer wins by the nodes' clocks; use sessions or staleness to measure how old reads are",
        ),
    ),
    ("semaphore", Instead("semaphores are not supported, except with a single permit: use mutex")),
];

/// Returns the meaning of a name in normal form, or `None` if no other tool uses it.
pub(super) fn meaning(plain: &str) -> Option<Alias> {
    ALIASES.iter().find(|(name, _)| *name == plain).map(|(_, meaning)| *meaning)
}

/// Returns the catalogue's entry for `model`, but with `level` as its default level. Returns `None` if no
/// alias stands for this model and level.
pub(super) fn with_default_level(model: &str, level: &str) -> Option<&'static ModelInfo> {
    static ALL: OnceLock<Vec<ModelInfo>> = OnceLock::new();
    let all = ALL.get_or_init(|| {
        let mut all = Vec::new();
        for (_, meaning) in ALIASES {
            if let Level(model, level) = meaning
                && let Some(entry) = find_model(model)
            {
                all.push(ModelInfo { default: Some(level), ..*entry });
            }
        }
        all
    });
    all.iter().find(|entry| entry.name == model && entry.default == Some(level))
}
