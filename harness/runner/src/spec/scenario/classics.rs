//! The classic scenarios: the shortest stories that show well-known mistakes to clients.

use super::Source;

/// The kind of system that a classic scenario is written for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// Registers that are replicated by an elected leader.
    Consensus,
    /// Transactions across nodes, each of which can coordinate them.
    Commit,
    /// Operations in the life of a cluster whose majority elects a leader.
    LifeCycle,
}

impl Family {
    pub fn name(self) -> &'static str {
        match self {
            Family::Consensus => "consensus",
            Family::Commit => "commit",
            Family::LifeCycle => "life cycle",
        }
    }
}

#[derive(Debug)]
pub struct Classic {
    pub name: &'static str,
    pub family: Family,
    pub text: &'static str,
}

/// Lists the files in each folder of `harness/scenarios/`.
macro_rules! classics {
    ($($family:ident in $folder:literal: $($name:literal)*;)*) => {
        &[$($(Classic {
            name: $name,
            family: Family::$family,
            text: include_str!(concat!("../../../../scenarios/", $folder, "/", $name, ".scenario")),
        },)*)*]
    };
}

pub const ALL: &[Classic] = classics! {
    Consensus in "consensus":
        "old-leader-reads" "paused-leader-reads" "slow-clock" "lagging-follower-reads" "new-leader-reads"
        "answers-after-change" "answers-after-return" "minority-commits" "stale-candidate" "longer-log"
        "diverged-logs" "long-catch-up" "figure-8" "vote-and-restart" "term-and-restart" "late-votes"
        "late-replies" "followers-lose-power" "leader-loses-power" "all-restart";
    Commit in "commit":
        "coordinator-crashes" "participant-crashes" "coordinator-crashes-in-sync"
        "participant-crashes-in-sync" "all-nodes-crash" "coordinator-forgets" "coordinator-cut-off"
        "decision-lost" "votes-lost" "prepare-late" "locks-across-restart" "write-skew" "transaction"
        "recovery";
    LifeCycle in "life-cycle":
        "election" "write" "catch-up" "old-leader-returns" "snapshot" "catch-up-by-snapshot"
        "old-leader-gets-snapshot" "join" "promotion" "join-by-snapshot" "snapshot-with-members"
        "remove-follower" "remove-leader" "removed-node-runs-on" "shrink-to-one" "grow-from-one"
        "promotion-from-one" "hand-over" "hand-over-to-lagging" "hand-over-to-dead" "come-back-empty"
        "empty-voter" "snapshot-edge" "term-and-snapshot" "election-with-catch-up"
        "long-conflict" "stable-leader" "majority-writes";
};

pub fn find(name: &str) -> Option<&'static Classic> {
    ALL.iter().find(|classic| classic.name == history::typed::name(name))
}

impl Classic {
    pub fn source(&self) -> Source {
        Source { file: self.name.into(), text: self.text.to_owned() }
    }
}
