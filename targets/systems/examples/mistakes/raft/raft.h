// A store of registers on Raft. ../README.md describes the mistakes.
#pragma once
#include "../runtime/net.h"

#define MAX_BATCH 64

typedef enum {
    NONE,
    VOTE_NOT_PERSISTED,
    TERM_NOT_PERSISTED,
    VOTE_IGNORES_LOG,
    VOTE_LENGTH_FIRST,
    OLD_VOTES_COUNTED,
    OLD_TERMS_COMMITTED,
    PREVIOUS_TERM_UNCHECKED,
    CONFLICTS_NOT_TRUNCATED,
    COMMIT_PAST_NEW_ENTRIES,
    MATCH_FROM_OWN_LOG,
    REPLY_BY_INDEX,
    READ_WITHOUT_QUORUM,
    READ_BEFORE_COMMIT,
    LEASE_WITHOUT_MARGIN,
    ACK_BEFORE_SYNC,
} Mistake;

typedef struct {
    int64_t term;
    enum { NO_OP, WRITE, CAS } kind;
    int64_t key, expected, value;
} Entry;

typedef struct {
    // NEWER_TERM is the reply to a request of an earlier term. It carries only the term.
    enum { VOTE_REQUEST, VOTE_REPLY, APPEND_REQUEST, APPEND_REPLY, NEWER_TERM } type;
    int from;
    int64_t term;
    // In a vote request, the last entry of the candidate. In an append request, the entry before the new ones.
    // In an append reply, `index` is the last matching entry, or after a rejection the next entry to send.
    int64_t index, index_term;
    int64_t commit;
    int64_t round, sent_at; // An append reply repeats these two fields of its request.
    bool is_accepted;
    int count;
    Entry entries[MAX_BATCH];
} Message;
_Static_assert(sizeof(Message) <= MAX_MESSAGE, "a message must fit into a frame");

// The state that a leader has for another node.
typedef struct {
    int64_t next, match;
    int64_t round, sent_at; // The latest round and send time that the node has acknowledged in this term.
} Progress;

typedef struct {
    enum { FOLLOWER, CANDIDATE, LEADER } role;
    int64_t term;
    int voted_for; // The node that got the vote in this term, or 0.
    int64_t last_index, commit;
    int64_t deadline;       // The time of the next heartbeat on a leader, and of the next election on other nodes.
    int64_t leader_seen_at; // The time of the last append request, or of the start of this process.
    int64_t round;          // The number of broadcasts. An acknowledged round confirms the reads that preceded it.
    Progress progress[MAX_NODES + 1];
} Raft;

extern Raft raft;
extern Mistake mistake;
extern int election_min_ms, election_max_ms, heartbeat_ms, batch;
extern bool has_lease;

static inline bool is_majority(int count) { return count > node_count / 2; }

// main.c
void send_message(int node, Message *message);

// storage.c: the term, the vote and the log. Changes are durable after `storage_sync`.
void storage_open(void);
void storage_sync(void);
void store_term_and_vote(int64_t term, int voted_for);
void store_entry(int64_t index, Entry entry);
void truncate_log(int64_t last_index);
Entry entry_at(int64_t index); // Returns an entry of the term 0 for an index outside the log.

// election.c
void reset_election_timer(void);
void become_follower(int64_t term);
void start_election(void);
void on_vote_request(const Message *request);
void on_vote_reply(const Message *reply);

// replication.c
void become_leader(void);
void propose(Entry entry);
void broadcast_appends(void);
void on_append_request(const Message *request);
void on_append_reply(const Message *reply);

// registers.c: the state machine, and the calls that wait for it.
void submit_read(ClientId client, int64_t key);
void submit_update(ClientId client, Entry entry);
void serve_calls(void);

// http.c
void respond(ClientId client, int status, const char *body);
