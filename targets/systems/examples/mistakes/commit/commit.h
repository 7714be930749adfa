// A sharded store with two-phase commit and strict two-phase locking. ../README.md describes the mistakes.
#pragma once
#include "../runtime/net.h"

#define MAX_OPERATIONS 64

typedef enum {
    NONE,
    DECISION_BEFORE_SYNC,
    DECISION_FORGOTTEN,
    VOTE_BEFORE_SYNC,
    PREPARED_TIMES_OUT,
    LOCKS_NOT_RESTORED,
    MISSING_VOTE_IS_YES,
} Mistake;

typedef struct {
    bool is_write;
    bool reads_list;    // Whether the client also expects a list, which is always empty.
    int64_t key, value; // The value of a read is NIL until its participant has filled it in.
} Operation;

typedef struct {
    int64_t id; // No two transactions have the same id, even across restarts.
    int coordinator, count;
    Operation operations[MAX_OPERATIONS];
} Transaction;

// A message between nodes, and also a record in the journal of a participant.
typedef struct {
    enum MessageType { PREPARE, VOTE_YES, VOTE_NO, COMMIT, ABORT, QUERY } type;
    int from;
    Transaction transaction; // Only PREPARE and VOTE_YES have more than the id.
} Message;
_Static_assert(sizeof(Message) <= MAX_MESSAGE, "a message must fit into a frame");

extern Mistake mistake;
extern int vote_timeout_ms, query_ms, prepared_timeout_ms;

// Returns the node that stores a key.
static inline int shard_of(int64_t key) { return (uint64_t)key % node_count + 1; }

// Returns the size of a message without its unused operations.
static inline size_t message_size(const Message *message) {
    return offsetof(Message, transaction.operations) + message->transaction.count * sizeof(Operation);
}

// main.c
void send_transaction(int node, enum MessageType type, const Transaction *transaction);
void send_id(int node, enum MessageType type, int64_t id);

// coordinator.c
void coordinator_open(void);
void begin_transaction(ClientId client, const Transaction *transaction);
void on_vote(const Message *vote);
void on_query(const Message *query);
int64_t coordinator_tick(void); // Handles the expired timers, and returns the next deadline.

// participant.c
void participant_open(void);
void on_prepare(const Message *request);
void on_decision(const Message *decision);
int64_t participant_tick(void); // Handles the expired timers, and returns the next deadline.

// resp.c
void respond_committed(ClientId client, const Transaction *transaction);
void respond_aborted(ClientId client, const Transaction *transaction, const char *reason);
