//! Planted bugs: deliberate mistakes that can be switched on (`--bug`) to show that the harness finds them.
//! Each is one small branch in a protocol core, marked by a comment that begins with `Planted bug` and the
//! name of the bug.

use std::fmt;
use std::str::FromStr;

/// The description of one bug.
struct Profile {
    protocols: &'static [&'static str],
    name: &'static str,
    about: &'static str,
    cite: &'static str,
}

/// Turns the table below into the enum [`Bug`]. Each section begins with the protocols that have its bugs.
/// Each bug has its name on the command line, its effect in one line, and a source: an issue of real software
/// that had the bug, or the rule in the protocol's paper that it violates.
macro_rules! bugs {
    ($($protocols:expr => { $($bug:ident $name:literal $about:literal $cite:literal,)+ })+) => {
        /// A planted bug: a deliberate mistake in the implementation of a protocol, which `--bug` switches
        /// on.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Bug {
            $($(
                #[doc = concat!("A deliberate bug, planted by `--bug ", $name, "`: ", $about, ".")]
                $bug,
            )+)+
        }

        impl Bug {
            /// All planted bugs, each once. Those of the same protocols are adjacent.
            pub const ALL: &[Bug] = &[$($(Bug::$bug,)+)+];

            fn profile(self) -> Profile {
                match self {
                    $($(Bug::$bug => Profile {
                        protocols: &$protocols,
                        name: $name,
                        about: $about,
                        cite: $cite,
                    },)+)+
                }
            }
        }
    };
}

bugs! {
    ["raft"] => {
        VoteNotPersisted "vote-not-persisted"
            "a node votes without writing the vote to disk, so it may vote twice in a term around a restart"
            "wenweihu86/raft-java #57; Raft, figure 2: votedFor is on stable storage before the answer",
        TermNotPersisted "term-not-persisted"
            "a node never writes its term to disk, so a restarted cluster reuses old terms"
            "NodeDB-Lab/nodedb #161; Raft, figure 2: currentTerm is on stable storage before the answer",
        DoubleVote "double-vote"
            "a node grants its vote to every candidate, even twice in one term"
            "microsoft/CCF #8094; Raft §5.2: each server votes for at most one candidate in a given term",
        VoteIgnoresLog "vote-ignores-log"
            "a node votes for candidates with logs that lack entries of its own log"
            "Raft §5.4.1: the voter denies its vote if its own log is more up-to-date",
        LogNotPersisted "log-not-persisted"
            "a follower acknowledges entries and never writes them to disk"
            "Raft, figure 2: log[] is on stable storage before the answer",
        AckBeforePersist "ack-before-persist"
            "a follower acknowledges entries before they are durable"
            "Jepsen: NATS 2.12.1 (2025); Raft, figure 2: log[] is on stable storage before the answer",
        NoLogMatchingCheck "no-log-matching-check"
            "a follower appends entries without comparing the term of the preceding entry"
            "Raft §5.3: the follower refuses new entries if it does not find the one before them",
        NoTruncation "no-truncation"
            "a follower keeps its own entries where they conflict with the leader's"
            "Raft §5.3 and figure 7: conflicting entries are overwritten with the leader's",
        CommitBeyondMatch "commit-beyond-match"
            "a follower applies the leader's commit index to entries that were never compared with the leader's log"
            "Raft, figure 2: commitIndex = min(leaderCommit, index of last new entry)",
        CommitOldTerm "commit-old-term"
            "a leader commits entries of earlier terms by counting replicas, and replicates those of its own term only a second later"
            "Raft §5.4.2 and figure 8",
        CommitRestoredWrongly "commit-restored-wrongly"
            "a restarted node treats its whole log as committed and applies it"
            "Raft, figure 2: commitIndex is volatile and begins at 0",
        AcknowledgedBeforeCommit "acknowledged-before-commit"
            "a leader replies to a write as soon as it has appended the entry to its own log"
            "MongoDB with write concern 1; Raft §5.3: the result is returned once the entry is applied",
        StaleLocalReads "stale-local-reads"
            "every node serves reads from its local state"
            "ZooKeeper by design; Raft §8: reads must not return stale data",
        ReadsWithoutQuorum "reads-without-quorum"
            "a leader serves reads without confirming its leadership, and never checks that it still reaches a quorum"
            "Jepsen: etcd and Consul (2014); Raft §8: heartbeats with a majority come before the answer",
        ReadsBeforeFirstCommit "reads-before-first-commit"
            "a new leader serves reads before it has committed an entry of its own term"
            "etcd #7331; Raft §8: a leader must have the latest information on which entries are committed",
        LateStepDown "late-step-down"
            "a leader never checks its quorum, and when it sees a higher term it adopts the term and stays leader"
            "Raft §5.1: if a leader discovers that its term is out of date, it reverts to follower",
        LeaseReads "lease-reads"
            "a leader serves reads under a lease timed by its own clock: correct while clock drift is bounded, wrong otherwise"
            "thesis 6.4.1: the lease approach assumes a bound on clock drift across servers",
        NoSync "no-sync"
            "a node writes its log but never calls fsync: correct when the process is killed, wrong when the machine loses power"
            "etcd --unsafe-no-fsync; Raft, figure 2: updated on stable storage before responding",
        LearnersCount "learners-count"
            "votes and acknowledgements of learners count towards the majority of voters"
            "hashicorp/raft #308 (the lease counted non-voters); thesis 4.2.1: a new server is not counted for voting or commitment",
        ChangeBeforeOwnCommit "change-before-own-commit"
            "a new leader changes the membership before it has committed an entry of its own term"
            "atomix/copycat #23; Ongaro to raft-dev, 10 July 2015: bug in single-server membership changes",
        TwoChangesAtOnce "two-changes-at-once"
            "a leader starts a membership change while the previous one is uncommitted"
            "hashicorp/raft #84; thesis 4.1: only begin another change once the last one has committed",
        MembersWhenCommitted "members-when-committed"
            "a node uses the latest committed configuration, not the latest one in its log"
            "etcd #5004 asks about it; thesis 4.1: a server always uses the latest configuration in its log",
        MembersNotRolledBack "members-not-rolled-back"
            "a node keeps using a configuration after its entry was truncated from the log, until it restarts"
            "camunda/camunda #57393, canonical/raft #250; thesis 4.1: fall back to the previous configuration in its log",
        RemovedLeaderCounts "removed-leader-counts"
            "a leader that was removed from the cluster still counts itself and stays leader"
            "canonical/raft #235; thesis 4.2.2: a leader that removes itself does not count itself in majorities",
        SnapshotMissesLast "snapshot-misses-last"
            "a snapshot lacks the effect of the last entry that it claims to include"
            "etcd #8091 (raftexample), ArcadeData/arcadedb #5408; Raft §7: the last included index is the last applied",
        SnapshotNotPersisted "snapshot-not-persisted"
            "a follower acknowledges a snapshot from the leader without writing it to disk"
            "Raft, figure 13: save the snapshot file, then answer; thesis 5.1",
        SnapshotSetsBack "snapshot-sets-back"
            "a follower installs a snapshot that is older than its state and loses everything after it"
            "eBay/NuRaft #407 (ClickHouse Keeper, found by Jepsen), databendlabs/openraft #560",
        SnapshotKeepsConflicts "snapshot-keeps-conflicts"
            "a follower that installs a snapshot keeps the tail of a log that conflicts with it"
            "hashicorp/raft #704; Raft, figure 13: discard the entire log",
        SnapshotForgetsMembers "snapshot-forgets-members"
            "a follower that installs a snapshot keeps its previous configuration instead of the snapshot's"
            "databendlabs/openraft #1808, async-raft #133; Raft, figure 13: load the snapshot's configuration",
        HandOverNeverEnds "hand-over-never-ends"
            "a leader that is deposed during a hand-over refuses all writes when it leads again (shows in the scenario hand-over)"
            "Raft thesis 3.10: a transfer that does not complete must be aborted",
        HandOverWithoutTimeout "hand-over-without-timeout"
            "a leader refuses writes until its successor has taken over, even if that is down (shows in the scenario hand-over-to-dead)"
            "Raft thesis 3.10: a transfer that does not complete within an election timeout is aborted",
        SnapshotForgetsTerm "snapshot-forgets-term"
            "a node that compacts its log stores the term of its snapshot, and no vote (shows in the scenario term-and-snapshot)"
            "RedisLabs/redisraft 46a6ad0; Raft, figure 2: currentTerm and votedFor are on stable storage",
        SnapshotEdgeMissed "snapshot-edge-missed"
            "a leader sends nothing to a follower that lacks only the last entry of the snapshot (shows in the scenario snapshot-edge)"
            "Raft §7: a leader sends its snapshot if it has discarded the next entry that a follower needs",
        LongConflictStays "long-conflict-stays"
            "a leader gives up on a follower with more than 50 conflicting entries (shows in the scenario long-conflict)"
            "Raft §5.3: the leader steps back until the logs match",
        PreVoteIgnoresLeader "pre-vote-ignores-leader"
            "a node grants pre-votes although it hears a leader (shows in the scenario stable-leader)"
            "openvswitch/ovs c34c21bb0; thesis 9.6: a voter must not have heard a leader within the election timeout",
        RetryAppliedTwice "retry-applied-twice"
            "a call that the client retried after a timeout is applied twice (shows with --retry)"
            "Raft §8: if the leader crashes after committing and before responding, the client will retry; thesis 6.3",
        SnapshotForgetsSessions "snapshot-forgets-sessions"
            "a snapshot lacks the result of each client's last call, so a retry is applied again (shows with --retry)"
            "atomix/atomix #1101 (sessions of other services are lost in a snapshot); thesis 6.3: sessions are part of the state",
        SnapshotForgetsTokens "snapshot-forgets-tokens"
            "a snapshot lacks the last fencing token of each lock, so tokens are issued twice"
            "Kleppmann, How to do distributed locking (2016): the token increases every time that a client acquires the lock",
        LockWithoutFencing "lock-without-fencing"
            "a register accepts writes of a lock holder without comparing the fencing token"
            "Kleppmann, How to do distributed locking (2016): the storage rejects a write with an older token; Jepsen: etcd 3.4.3 (2020), where two clients hold a lock at once",
        UnlockedByAnybody "unlocked-by-anybody"
            "a client that releases a lock after its lease has expired releases it for the new holder"
            "delta-io/delta-rs #440, nexspence #223; Redis documentation, distributed locks: a client releases a lock only if it still holds it",
        LeaseByOwnClock "lease-by-own-clock"
            "every node decides by its own clock, when it applies an entry, whether a lease has expired"
            "hashicorp/nomad #13725, databendlabs/databend #7325: the time is in the log entry, or replicas differ",
        LeaseByAnyClock "lease-by-any-clock"
            "leases are measured with the clocks of successive leaders as if these clocks agreed"
            "etcd #2508 (TTLs expire prematurely around elections), #13294: the remaining time is stored, not a deadline",
        SnapshotForgetsIds "snapshot-forgets-ids"
            "a snapshot lacks the last number of each id generator, so ids are issued twice"
            "apache/iggy #3753 (ids begin at 1 again after recovery); thesis 5.1: a snapshot is the whole state",
        SnapshotForgetsRevision "snapshot-forgets-revision"
            "a snapshot lacks the current revision, so later changes get smaller revisions"
            "etcd #13766 (revisions of members differ after crashes); thesis 5.1: a snapshot is the whole state",
        SnapshotForgetsChanges "snapshot-forgets-changes"
            "a snapshot lacks the change history of each register, so watchers miss changes without an error"
            "etcd #8411 and #9281 (a member that installs a snapshot does not send the events to its watchers)",
        SnapshotForgetsAccounts "snapshot-forgets-accounts"
            "a snapshot holds the current balances of half of the accounts and old balances of the other half"
            "a fuzzy snapshot without the log that it needs: Hunt and others, ZooKeeper (2010), §4.3",
        ClaimsBeforeElected "claims-before-elected"
            "a candidate reports itself as leader"
            "Raft §5.2: a candidate wins an election if it receives votes from a majority",
        CasComparesOld "cas-compares-old"
            "a compare-and-set also succeeds if the expected value is the one before the last write"
            "deventlab/d-engine #371 (found with Jepsen: compared with what was there before its batch); Herlihy, Wait-free Synchronization (1991)",
        UnchangedEndsTransaction "unchanged-ends-transaction"
            "a transaction ignores all writes after one that leaves its register unchanged"
            "ocaml-multicore/kcas #23 (a shortcut for registers that are left as they were let transactions go wrong)",
        OwnAppendsUnseen "own-appends-unseen"
            "a transaction does not read its own appends"
            "ydb-platform/ydb #17679 (found with Jepsen); Adya, Weak Consistency (1999), §4.2: a transaction reads its own last version",
        FirstWriteStays "first-write-stays"
            "if a transaction writes a register twice, the first write wins"
            "ipfs/go-ds-flatfs #150, facebook/rocksdb #2969 (a key that is twice in a batch)",
        FirstPageOnly "first-page-only"
            "a read of a set returns only the first 256 elements"
            "8thpark/geode #35 (S3 lists 1000 keys, and there may be more): the next page is never requested",
        GrowthHides "growth-hides"
            "a read of a set misses an element just after the set has grown to a power of two"
            "redis #4906, valkey #1217 (a scan misses elements while the table is rehashed)",
        ListByCall "list-by-call"
            "a read of a list returns its values in the order in which clients made the calls, not in the order of the appends"
            "scylladb #6846 and #7611 (lists are ordered by the clock of the coordinating node)",
        CounterStopsAtZero "counter-stops-at-zero"
            "a counter that would become negative stays at zero"
            "memcached's decr by design; zendesk/prop #26, top-think/framework #238",
        Overdraws "overdraws"
            "a transfer withdraws more money than the account holds"
            "Flexcoin (2014), robbed by withdrawals that overdrew an account: Warszawski and Bailis, ACIDRain (2017)",
        IdsWrap "ids-wrap"
            "an id generator starts again after 256 ids"
            "aevitas/flakeid #23, dustinrouillard/snowflake-id #3 (a sequence that is used up begins again)",
        TokenGoesWithLock "token-goes-with-lock"
            "the fencing token is stored in the lock, and starts again after the lock is released"
            "etcd's API: a deletion resets the version of a key (its locks go by revisions); Kleppmann, How to do distributed locking (2016)",
        SpilledFirst "spilled-first"
            "a queue dequeues the elements that did not fit into memory before those that did"
            "rsyslog #5407 (what was spilled to disk comes out of order), samtools/htsjdk #376",
        StampsOfSignedBytes "stamps-of-signed-bytes"
            "the last byte of a row's timestamp is treated as a signed number"
            "scylladb #7717 (found with Jepsen: bytes of time stamps compared as signed, so they do not ascend)",
        VotesCountedTwice "votes-counted-twice"
            "a candidate counts a vote again if it arrives again, without comparing the voters"
            "xnnyygn/xraft #27, ktoso/akka-raft #45; Raft §5.2: a candidate needs votes from a majority of the servers",
        CompactedLogHasNoTerm "compacted-log-has-no-term"
            "a node whose whole log is replaced by a snapshot compares its last term as zero, and votes for candidates that lack committed entries"
            "eBay/NuRaft #668, RedisLabs/raft #14; Raft §5.4.1 and §7: the last included term takes the place of the last entry's",
        LateAppendTruncates "late-append-truncates"
            "a follower that receives an append removes all entries after it, although they do not conflict"
            "willemt/raft #37, hashicorp/raft #113; Raft, figure 2: delete an entry only if it conflicts with a new one",
        AckClaimsWholeLog "ack-claims-whole-log"
            "a follower acknowledges its whole log with each append, even entries that the leader does not have"
            "apache/ratis #1519 (RATIS-2605); Raft, figure 2: matchIndex is the highest entry known to be replicated",
        TruncationNotPersisted "truncation-not-persisted"
            "a follower does not write to disk that it removed conflicting entries, so they return when it restarts"
            "etcd #22442; Raft, figure 2: log[] is on stable storage before the answer",
        NoOpNotPersisted "no-op-not-persisted"
            "a new leader does not write the first entry of its term to disk, so after a restart it lacks all entries of that term"
            "databendlabs/openraft #1125 (the first entry of a new leader is not flushed); Raft, figure 2: log[] is on stable storage",
        DeposedReportsFailure "deposed-reports-failure"
            "a deposed leader reports its unfinished writes as failed, although its successor may commit them"
            "vesoft-inc/nebula #3880: the caller believed that an append had failed, and it took effect later",
        LateReplyConfirmsRead "late-reply-confirms-read"
            "a leader takes replies to earlier heartbeats as the confirmation that a read waits for"
            "antflydb/antfly #599 (delayed replies confirm a later read); thesis 6.4: the heartbeats start after the read has arrived",
        TransactionsReadAlone "transactions-read-alone"
            "a leader serves transactions that only read without confirming its leadership"
            "hashicorp/consul #54 (a deposed leader answers reads), bpoweski/consul-clojure #7: transactions without writes take the same path",
        EvenMajorityTooSmall "even-majority-too-small"
            "half of the voters count as a majority if their number is even"
            "andrewjstone/rafter #16, apache/geode #7126; Raft §5.2: any two majorities overlap",
        RemovedFollowerCounts "removed-follower-counts"
            "a leader continues to count a follower that it has removed from the cluster"
            "eBay/NuRaft #92; thesis 4.1: a server uses the latest configuration in its log",
        RetryCacheFull "retry-cache-full"
            "only the last calls of four clients are stored, so the retries of others are applied again (shows with --retry)"
            "apache/ratis #915 (RATIS-1873: a request that is retried after its cache entry has expired is committed again); thesis 6.3",
        RetriedDequeueEmpty "retried-dequeue-empty"
            "a dequeue that the client retried returns no element, although the first attempt removed one (shows with --retry)"
            "haskell-distributed/distributed-process #213 (a dequeue that times out may drop its message); thesis 6.3: a retry gets the first response",
        TransferToSelf "transfer-to-self"
            "a transfer from an account to itself increases its balance"
            "uniqys/UniqysKit #16, evmts/guillotine #732, namada-net/namada #1617",
        LeaseFromWholeSecond "lease-from-whole-second"
            "a lease begins at the last whole second, so it expires up to a second early"
            "richlander/nightshift #189 (deadlines are stored in whole seconds)",
        WatchSkipsDropped "watch-skips-dropped"
            "a watch from a revision that is no longer stored misses changes without an error"
            "cilium/cilium #3011 (a watch that is restarted after etcd's compaction would lose the updates in between)",
    }
    ["abd"] => {
        ReadWithoutWriteBack "read-without-write-back"
            "a node returns the newest value that it found without writing it back to a majority"
            "Lamport, On Interprocess Communication (1986): that is regular, not atomic; Attiya, Bar-Noy and Dolev (1995): a reader announces what it is about to return",
        TagNotPersisted "tag-not-persisted"
            "a node acknowledges a version and writes it to disk only with its next record"
            "Cassandra with commitlog_sync: periodic; Guerraoui and Levy, Robust Emulations of Shared Memory in a Crash-Recovery Model (2004)",
        OwnCounter "own-counter"
            "a writer skips the query phase and increments the tag that it stores itself"
            "Lynch and Shvartsman (1997): many writers query before they propagate; Jepsen: Cassandra (2013), where the clients' clocks decide which write is the last",
        HalfAnswers "half-answers"
            "half of the nodes, rounded down, count as a majority"
            "Gifford, Weighted Voting for Replicated Data (1979): r + w must be greater than the number of votes",
        TiesNotBroken "ties-not-broken"
            "of two writes with the same number a node keeps the one that arrives first, without comparing the writers"
            "Lynch and Shvartsman (1997): tags are pairs of a number and a writer, compared in this order",
        AnyAnswerCounts "any-answer-counts"
            "an acknowledgement counts for the oldest waiting call, whichever call it belongs to"
            "Attiya, Bar-Noy and Dolev (1995), procedure communicate: a reply belongs to its request",
        ReadRepairOverwrites "read-repair-overwrites"
            "the version that a read writes back replaces newer versions"
            "weaviate #12361 (a repair destroys newer objects, depending on which reply arrives first); Lynch and Shvartsman (1997): a node keeps the version with the larger tag",
        TimeoutReportedAsFailure "timeout-reported-as-failure"
            "a write that no majority has confirmed in time is reported as failed, although some nodes store it"
            "atomix #837 (a message whose sender got a timeout is delivered later)",
    }
    ["primary-backup"] => {
        AckBeforeBackups "ack-before-backups"
            "a primary replies to a write as soon as it has stored it itself"
            "Redis with Sentinel (Jepsen, 2013); Alsberg and Day (1976): the client is answered when another host has the change as well",
        ServesBeforeEveryoneJoined "serves-before-everyone-joined"
            "a new primary treats everything that it stores as committed before all nodes have joined its epoch"
            "Lin and others, PacificA (2008): a new primary first commits what is on its prepared list, at all replicas",
        OldPrimaryAccepted "old-primary-accepted"
            "a backup accepts updates from the primary of an earlier epoch"
            "Lin and others, PacificA (2008): a request that names an older configuration is rejected; Kafka KIP-101: leader epochs",
        BackupForgetsEpoch "backup-forgets-epoch"
            "a node never writes its epoch to disk, so after a restart it joins old epochs and may lead the same epoch twice"
            "Liskov and Cowling, Viewstamped Replication Revisited (2012), section 4.3: a replica that forgets its view must recover before it takes part",
        DeposedPrimaryReads "deposed-primary-reads"
            "a deposed primary continues to serve reads"
            "Budhiraja and others (1993), Pb1 and Pb3: there is one primary, and a server that is not the primary serves no requests",
        TruncatesToStable "truncates-to-stable"
            "a backup in a new epoch removes all entries that it does not know to be on every node, before it has received the new primary's log"
            "Kafka KIP-101, scenario 1 (KAFKA-1211): a follower truncates its log to the high watermark and is then elected",
        SilentBackupLeftOut "silent-backup-left-out"
            "a primary that has received nothing from a backup for some time acknowledges writes without it"
            "elastic/elasticsearch #14252, #7572: writes are acknowledged without a replica that can still be promoted",
    }
    ["gossip"] => {
        MergeAdds "merge-adds"
            "a merge adds the counts of both states instead of taking the maximum"
            "Shapiro and others, RR-7506 (2011), specification 6: the merge takes the maximum of each entry, for a state may come twice",
        MergeOverwrites "merge-overwrites"
            "a merge replaces the local state with the received one"
            "Shapiro and others, Conflict-free Replicated Data Types (2011): a state is replaced by the least upper bound of both",
        SlotNotDurable "slot-not-durable"
            "a node acknowledges an increment without writing it to disk, and after a restart continues from an older count"
            "Shapiro and others, RR-7506 (2011), specification 6: a replica's own entry only grows",
        DotsReused "dots-reused"
            "a node keeps the number of its last addition only in memory, and after a restart reuses numbers"
            "Bieniusa and others, An Optimized Conflict-free Replicated Set (2012): every addition has a new identifier",
        RemoveByValue "remove-by-value"
            "a removal deletes the value for good, not only the additions that it has observed"
            "Shapiro and others, RR-7506 (2011), section 3.3.2: in a 2P-Set what was removed cannot be added again; 3.3.5: in an OR-Set it can",
        AckCoversLaterChanges "ack-covers-later-changes"
            "an acknowledgement counts for all changes until it arrives, so those made since the push are not sent to that node"
            "scylladb #2894 (CASSANDRA-6125: nodes register a version as seen while an earlier one is still missing)",
        RemovalNeedsAddition "removal-needs-addition"
            "a node ignores a received set in which no addition is new, and so misses removals"
            "basho/riak_dt #78 (removed elements stay after a merge unless the clock has advanced)",
    }
    ["multipaxos", "paxos"] => {
        PromiseForgotten "promise-forgotten"
            "an acceptor promises a ballot without writing the promise to disk"
            "Paxos Made Simple §2.2: an acceptor must remember the highest-numbered prepare request to which it has responded, even if it fails and then restarts",
        AcceptForgotten "accept-forgotten"
            "an acceptor accepts a value without writing it to disk"
            "Paxos Made Simple §2.2: an acceptor must remember the highest-numbered proposal that it has ever accepted, even if it fails and then restarts",
        BallotReused "ballot-reused"
            "a proposer does not write its ballot to disk, so it may use the same ballot again after a restart"
            "Paxos Made Simple §2.5: each proposer remembers in stable storage the highest-numbered proposal it has tried to issue",
        AcceptBelowPromise "accept-below-promise"
            "an acceptor accepts proposals with a ballot lower than the one that it has promised"
            "Paxos Made Simple §2.2, P1a: an acceptor can accept a proposal numbered n iff it has not responded to a prepare request having a number greater than n",
        FirstValueFound "first-value-found"
            "a proposer adopts the first accepted value that it receives, not the one with the highest ballot"
            "Paxos Made Simple §2.2, P2c: v is the value of the highest-numbered proposal among those accepted by the acceptors in S",
        OwnValueFirst "own-value-first"
            "a proposer proposes its own value, or the one that it accepted itself, and ignores those in the promises"
            "Paxos Made Simple §2.2, P2c: v is the value of the highest-numbered proposal among those accepted by the acceptors in S",
        HalfIsEnough "half-is-enough"
            "half of the nodes, rounded down, count as a majority"
            "Paxos Made Simple §2.2: any two majorities have at least one acceptor in common; two halves need not",
    }
    ["multipaxos"] => {
        AcksOfAnyBallot "acks-of-any-ballot"
            "a new leader counts acceptances under earlier ballots towards a majority for its own"
            "Paxos Made Moderately Complex §2.2: a commander waits for a majority of acceptors to accept under its own ballot; the same mistake is Raft's figure 8",
        LearnsAnyBallot "learns-any-ballot"
            "a follower that learns that a slot is chosen takes the value it has accepted there, whatever its ballot, for the chosen one"
            "Paxos Made Simple §2.3: a learner must find out that a proposal has been accepted by a majority, and a ballot is a part of it",
        GapFilledAlone "gap-filled-alone"
            "a new leader fills gaps with no-ops at once, without having a majority accept them"
            "Paxos Made Simple §3: the leader fills the gap by proposing a special no-op command, and executes it once it is chosen",
        AnsweredEarly "answered-early"
            "a leader replies to a write as soon as it has proposed it"
            "Paxos Made Simple §3: the server executes a command when it has been chosen and those before it have been executed",
        ReadsAlone "reads-alone"
            "a leader serves reads without confirming its leadership, and never checks that it still reaches a quorum"
            "Paxos Made Live §5.2: other replicas might have elected another master and modified the data structure without notifying the old one",
        PromiseOmitsChosen "promise-omits-chosen"
            "a promise reports the commands that the node has accepted, but not those that it knows to be chosen, so a leader that lags proposes others in their slots"
            "scylladb #6154 (conflicting transactions are committed after the Paxos state of earlier ones was pruned); PMS §2.2",
        ReadsBeforeBarrier "reads-before-barrier"
            "a new leader serves reads before it has applied the commands that earlier leaders may have chosen"
            "hashicorp/consul #2644 (stale reads until the new leader has passed its barrier)",
    }
    ["paxos"] => {
        ReadNotCompleted "read-not-completed"
            "a read returns a value that some node has accepted, without having a majority accept it"
            "scylladb #6299 (CASSANDRA-12126): two reads with no write in between return different results",
    }
    ["two-phase"] => {
        DecisionNotLogged "decision-not-logged"
            "a coordinator sends its commit decision without writing it to disk first"
            "Mohan, Lindsay and Obermarck 1986 (R*): the coordinator forces the commit record before it sends COMMIT",
        PresumesCommit "presumes-commit"
            "a coordinator answers \"committed\" for transactions that it has no record of, and writes no record when one begins"
            "Mohan, Lindsay and Obermarck 1986 (R*), presumed commit: the collecting record is forced first",
        SilenceIsYes "silence-is-yes"
            "a coordinator counts participants that do not vote in time as yes votes"
            "Bernstein, Hadzilacos and Goodman 1987, §7.3, AC3: commit only if all processes voted Yes",
        OwnVoteLate "own-vote-late"
            "a coordinator that receives all other votes before its own is on disk counts its own as no, and aborts"
            "Bernstein, Hadzilacos and Goodman 1987, §7.3, AC4: if nothing fails and all processes vote Yes, the decision is to commit",
        AbortsAfterYes "aborts-after-yes"
            "a participant that voted yes aborts by itself after a timeout"
            "Bernstein, Hadzilacos and Goodman 1987, §7.4: in its uncertainty period a process may not decide",
        CommitForgottenEarly "commit-forgotten-early"
            "a coordinator forgets a commit after the first acknowledgement, and then answers inquiries with an abort"
            "yugabyte-db #267 (a missing transaction record would be treated as aborted); Mohan, Lindsay and Obermarck 1986 (R*): the coordinator forgets a commit once all have acknowledged it",
    }
    ["two-phase", "paxos-commit"] => {
        RefusalForgotten "refusal-forgotten"
            "a participant that has not voted answers an inquiry with an abort, and votes yes afterwards"
            "tikv #1649, #7364: a rollback that arrives before the prewrite must be recorded",
    }
    ["two-phase", "three-phase", "paxos-commit"] => {
        PrepareNotPersisted "prepare-not-persisted"
            "a participant votes yes without writing its vote to disk, so a restart loses it"
            "Gray 1978, Notes on Data Base Operating Systems: a participant logs its agreement before it sends it",
        CommitAppliedTwice "commit-applied-twice"
            "a participant that receives the commit decision twice applies the transaction twice"
            "Bernstein, Hadzilacos and Goodman 1987, chapter 6: what recovery redoes must be idempotent",
        ReadsIgnoreLocks "reads-ignore-locks"
            "a node serves reads of keys locked by a prepared transaction, with their old values"
            "Bernstein, Hadzilacos and Goodman 1987, §3: strict two-phase locking",
        LocksNotRecovered "locks-not-recovered"
            "a participant that restarts recovers its prepared transactions without their locks"
            "Mohan, Lindsay and Obermarck 1986 (R*): locks of prepared transactions are reacquired at restart",
        ReadLocksReleasedEarly "read-locks-released-early"
            "a participant that only reads releases its locks as soon as it has voted"
            "MaterializeInc/materialize #13336 (a lock is released before the writes that depend on its reads); Bernstein, Hadzilacos and Goodman 1987, §3: strict two-phase locking",
        AbsentKeysUnlocked "absent-keys-unlocked"
            "a transaction does not lock keys that it reads and that have no value yet"
            "scalar-labs/scalardb #65 (write skew if the records that are read do not exist)",
    }
    ["three-phase"] => {
        SkipsPreCommit "skips-pre-commit"
            "a coordinator commits as soon as all have voted yes, without the pre-commit phase"
            "Skeen 1981, Nonblocking Commit Protocols: no process commits while another operational one is uncertain",
        RecoveredTakesPart "recovered-takes-part"
            "a participant that was down takes part in the termination protocol with its state from before the crash"
            "Bernstein, Hadzilacos and Goodman 1987, §7.5: only operational processes take part in termination",
        RecoversAlone "recovers-alone"
            "a participant that crashed while uncertain aborts by itself when it restarts"
            "Skeen and Stonebraker 1983: no protocol allows independent recovery of every participant",
    }
    ["paxos-commit"] => {
        AcceptorForgets "acceptor-forgets"
            "an acceptor acknowledges a vote without writing it to disk"
            "Gray and Lamport 2006, §4: an acceptor keeps what it accepted in stable storage",
        AbortsUnread "aborts-unread"
            "a new leader proposes to abort in a higher ballot without reading what was accepted before"
            "Gray and Lamport 2006, §4: the leader of a higher ballot proposes what phase 1 finds; Lamport 2001, Paxos Made Simple, §2.2",
        MinorityDecides "minority-decides"
            "a leader decides with one acceptor fewer than a majority"
            "Gray and Lamport 2006, §4.1: any two majorities of 2F+1 acceptors have one in common",
    }
    ["zab", "zab-sync"] => {
        AcceptedEpochNotPersisted "accepted-epoch-not-persisted"
            "a node never writes its accepted epoch to disk, so after a restart it accepts the same epoch from another leader"
            "DSN 2011: followers store the accepted epoch in stable storage",
        CurrentEpochNotPersisted "current-epoch-not-persisted"
            "a node writes the history of a new epoch to disk, but not the epoch as its current one"
            "Medeiros 2012: f.a is persistent, and determines which node may lead",
        ElectedByEpoch "elected-by-epoch"
            "candidates are compared by epoch only, not by zxid, and a leader does not check whether a follower has a longer history"
            "Medeiros 2012: the leader has the highest current epoch, and of those the highest zxid",
        HistoryNotCut "history-not-cut"
            "a follower keeps transactions that its new leader does not have"
            "ZOOKEEPER-1154: data inconsistency when the node with the highest zxid is not present at the election",
        EpochBeforeHistory "epoch-before-history"
            "a follower writes the new epoch to disk and acknowledges it before it writes the history"
            "ZOOKEEPER-4643 and ZOOKEEPER-4646: committed transactions lost when a follower crashes in between",
        BroadcastBeforeSynchronisation "broadcast-before-synchronisation"
            "a leader commits its history and broadcasts transactions as soon as a quorum has accepted its epoch"
            "Medeiros 2012: the leader commits once a quorum has acknowledged the history",
        GapsAccepted "gaps-accepted"
            "a follower accepts transactions out of order, leaving gaps in its log"
            "ZOOKEEPER-4925: data loss due to propagation of a discontinuous log; DSN 2011: local primary order",
        OldProposalsKept "old-proposals-kept"
            "a follower keeps the transactions that arrived too early from its last leader, and accepts them after those of the next one"
            "apache/zookeeper #2032 (ZOOKEEPER-4712: a follower that leaves its leader still logs what was queued)",
        CounterRunsIntoEpoch "counter-runs-into-epoch"
            "the counter of a zxid ends at 255, and the next transaction takes a number of the next epoch"
            "apache/zookeeper #2208 (ZOOKEEPER-4883, ZOOKEEPER-1277: the counter has 32 bits)",
    }
    // These do no harm with `zab-sync`, which syncs with the leader before each read.
    ["zab"] => {
        ServedBeforeUpToDate "served-before-up-to-date"
            "a node serves reads during leader election and synchronisation, from the state that it has"
            "Medeiros 2012: a follower is ready to serve once the history is committed",
        AnsweredBeforeApplied "answered-before-applied"
            "a follower replies to a write when the leader has committed it, before it has delivered the write itself"
            "ZooKeeper's consistency guarantees: a single system image; a client sees its own writes",
    }
    ["zab-sync"] => {
        SyncNotSent "sync-not-sent"
            "a node serves reads at once, without a sync"
            "ZooKeeper's programmer's guide: clients that need the latest value call sync before they read",
        SyncWithoutQuorum "sync-without-quorum"
            "the leader answers a sync by itself, without a quorum, and never checks whether it still leads"
            "ZOOKEEPER-1675 and ZOOKEEPER-2136: sync is not a quorum operation",
    }
    ["sharded"] => {
        ReadsPastLocks "reads-past-locks"
            "reads ignore locks, so a committed transaction becomes visible on one shard before the other"
            "Bailis et al., Scalable Atomic Visibility with RAMP Transactions (2014): fractured reads",
        VotesUnprepared "votes-unprepared"
            "the leader of a participant group votes yes before its group has replicated the prepare record, so its successor may lack it"
            "Gray and Lamport, Consensus on Transaction Commit (2006): a resource manager enters its prepared state before it reports it",
        LocksOnlyWrites "locks-only-writes"
            "a transaction locks the keys that it writes, but not those that it reads"
            "GrafeoDB/grafeo #400 (write skew under serializability); Berenson and others, A Critique of ANSI SQL Isolation Levels (1995): A5B",
        DecisionForgotten "decision-forgotten"
            "a coordinator sends its decision without replicating it in its group's log, so its successor decides again"
            "Gray, Notes on Data Base Operating Systems (1978): the coordinator logs the commit before it sends it",
        AbortsAlone "aborts-alone"
            "a participant that has prepared aborts by itself after half a second without a message"
            "Bernstein, Hadzilacos and Goodman, chapter 7: a participant that has voted yes must not decide by itself",
        NoDecisionMeansAbort "no-decision-means-abort"
            "a new leader of the coordinating group that finds no decision answers with an abort, before it has applied its whole log"
            "yugabyte-db #267 (a transaction without a record would be treated as aborted, although it has committed)",
        UndecidedReportedAborted "undecided-reported-aborted"
            "a coordinator that is deposed while a commit is being replicated reports the transaction as aborted"
            "pingcap/tidb #20857, #21355: a transaction with an undetermined result is treated as failed",
        AnsweredByIndex "answered-by-index"
            "a deposed leader acknowledges a write as soon as any entry with the same index is committed"
            "apache/kafka #22444 (KAFKA-20634): writes that were truncated are completed when the high watermark passes them",
        LatePrepareAccepted "late-prepare-accepted"
            "a group prepares a transaction again if the request arrives once more after its end, and then applies the changes again"
            "tikv #1649: a prewrite after the end of its transaction must fail",
    }
    ["raft", "multipaxos", "abd", "zab", "zab-sync"] => {
        RotTakenForTorn "rot-taken-for-torn"
            "a node that finds a corrupt record in the middle of its log treats it as a torn write at the end, and truncates the log there (shows with --nemesis damage:rot)"
            "Alagappan and others, Protocol-Aware Recovery for Consensus-Based Storage (FAST 2018): truncating a log at a corrupt entry may lose committed data",
    }
    ["viewstamped"] => {
        RecoveringTakesPart "recovering-takes-part"
            "a replica that has lost its state takes part without running the recovery protocol"
            "VR Revisited §4.3: while its status is recovering a replica does not participate",
        RecoveryWithoutPrimary "recovery-without-primary"
            "a replica recovers from any replica in the latest view it learns of, which may lack operations that it had acknowledged"
            "VR Revisited §4.3: including one from the primary of the latest view it learns of",
        ViewForgotten "view-forgotten"
            "a recovered replica restores its log but not its view number"
            "VR Revisited §4.3: it updates its state with the view of the primary's response",
        LongestLogWins "longest-log-wins"
            "a new primary takes the longest log, whatever the view in which it was last normal"
            "VR Revisited §4.2: the log of the message with the largest v'; only among those the longest",
        ViewChangeWithF "view-change-with-f"
            "a new primary starts its view after f DoViewChange messages instead of f+1, its own included"
            "VR Revisited §4.2: when the new primary receives f+1 DoViewChange messages, including itself",
        OldOperationsKept "old-operations-kept"
            "a replica that joins a view keeps its own operations where the new log has others"
            "tigerbeetle #100 (the new operation is ignored, because one with this number exists), apache/iggy #3824",
        StateTransferKeepsTail "state-transfer-keeps-tail"
            "a replica that learns of a later view keeps its uncommitted operations and requests only what follows them"
            "VR Revisited §5.2: it removes all entries after its commit-number, since they may have been reordered; Vanlightly, VR Revisited, part 3 (2022)",
    }
}

impl Bug {
    /// Returns the bug's name on the command line, such as `double-vote`.
    pub fn name(self) -> &'static str {
        self.profile().name
    }

    /// Returns the names of the protocols that have this bug.
    pub fn protocols(self) -> &'static [&'static str] {
        self.profile().protocols
    }

    /// Returns the bug's effect in one line.
    pub fn about(self) -> &'static str {
        self.profile().about
    }

    /// Returns the source of the bug: an issue of real software that had it, or the rule in the protocol's
    /// paper that it violates.
    pub fn cite(self) -> &'static str {
        self.profile().cite
    }
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(text: &str) -> Result<Bug, String> {
        Bug::ALL.iter().copied().find(|bug| bug.name() == text).ok_or_else(|| {
            let names: Vec<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
            let names = names.join(", ");
            format!("unknown bug {text:?}; the bugs are {names}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_is_parsed_from_its_name() {
        for &bug in Bug::ALL {
            assert!(!bug.about().is_empty() && !bug.cite().is_empty());
            assert_eq!(bug.name().parse(), Ok(bug));
            assert!(bug.protocols().iter().all(|name| crate::catalog::lookup(name).is_some()), "{bug}");
        }
    }

    #[test]
    fn the_error_for_an_unknown_name_lists_the_known_ones() {
        let error = "vote-twice".parse::<Bug>().unwrap_err();
        assert!(error.contains("\"vote-twice\"") && error.contains("double-vote"), "{error}");
    }
}
