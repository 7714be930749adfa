// The coordinator, with presumed abort: it logs only commits, and any other finished transaction has aborted.
//
// It sends each PREPARE and each decision once. A participant that misses the decision queries it.
#include "../runtime/journal.h"
#include "commit.h"

enum { MAX_ACTIVE = 256 };

typedef struct {
    enum { STARTED, COMMITTED } type;
    int64_t id;
} Record;

// A transaction that waits for votes.
typedef struct {
    Transaction transaction;
    ClientId client;
    unsigned participants, missing_votes; // One bit for each node.
    int64_t deadline;
} Active;

static Journal journal;
static Table committed; // The ids of all transactions that this node has decided to commit.
static Active active[MAX_ACTIVE];
static int active_count;
static int64_t starts, last_id;

static void replay(const void *bytes) {
    const Record *record = bytes;
    if (record->type == STARTED) starts++;
    // Mistake: recovery skips the decisions, so a query after a restart gets the presumed abort.
    else if (mistake != DECISION_FORGOTTEN) table_put(&committed, record->id, true);
}

void coordinator_open(void) {
    journal = journal_open("coordinator.log", &(Record){0}, sizeof(Record), replay);
    // An id consists of the number of starts, the node and a counter.
    journal_append(&journal, &(Record){.type = STARTED}, sizeof(Record));
    journal_sync(&journal);
    last_id = (++starts << 4 | self) << 36;
    log_line("start %ld, with %zu commit decisions", starts, committed.count);
}

static Active *find_active(int64_t id) {
    for (int i = 0; i < active_count; i++)
        if (active[i].transaction.id == id) return &active[i];
    return NULL;
}

static void send_decision(const Active *entry, enum MessageType decision) {
    for (int node = 1; node <= node_count; node++)
        if (entry->participants & 1u << node) send_id(node, decision, entry->transaction.id);
}

static void decide_commit(Active *entry) {
    journal_append(&journal, &(Record){COMMITTED, entry->transaction.id}, sizeof(Record));
    // Mistake: the sync comes last, so a power cut can undo a decision that has been sent.
    if (mistake != DECISION_BEFORE_SYNC) journal_sync(&journal);
    table_put(&committed, entry->transaction.id, true);
    send_decision(entry, COMMIT);
    respond_committed(entry->client, &entry->transaction);
    journal_sync(&journal);
    *entry = active[--active_count];
}

static void decide_abort(Active *entry, const char *reason) {
    send_decision(entry, ABORT);
    respond_aborted(entry->client, &entry->transaction, reason);
    *entry = active[--active_count];
}

void begin_transaction(ClientId client, const Transaction *transaction) {
    if (active_count == MAX_ACTIVE) {
        respond_aborted(client, transaction, "too many transactions");
        return;
    }
    Active *entry = &active[active_count++];
    *entry = (Active){.transaction = *transaction, .client = client, .deadline = now_ms() + vote_timeout_ms};
    entry->transaction.id = ++last_id;
    entry->transaction.coordinator = self;
    for (int i = 0; i < transaction->count; i++) entry->participants |= 1u << shard_of(transaction->operations[i].key);
    entry->missing_votes = entry->participants;
    for (int node = 1; node <= node_count; node++)
        if (entry->participants & 1u << node) send_transaction(node, PREPARE, &entry->transaction);
    if (!entry->participants) decide_commit(entry);
}

void on_vote(const Message *vote) {
    Active *entry = find_active(vote->transaction.id);
    if (!entry) return;
    if (vote->type == VOTE_NO) {
        decide_abort(entry, "a key is locked");
        return;
    }
    for (int i = 0; i < entry->transaction.count; i++) {
        Operation *operation = &entry->transaction.operations[i];
        if (shard_of(operation->key) == vote->from) operation->value = vote->transaction.operations[i].value;
    }
    entry->missing_votes &= ~(1u << vote->from);
    if (!entry->missing_votes) decide_commit(entry);
}

void on_query(const Message *query) {
    int64_t id = query->transaction.id;
    // An active transaction can still commit, so abort must not be presumed yet.
    if (!find_active(id)) send_id(query->from, table_get(&committed, id) != NIL ? COMMIT : ABORT, id);
}

int64_t coordinator_tick(void) {
    int64_t deadline = NEVER;
    // The loop runs backwards, because a decision moves the last entry into the gap.
    for (int i = active_count - 1; i >= 0; i--) {
        if (now_ms() < active[i].deadline) deadline = MIN(deadline, active[i].deadline);
        // Mistake: the transaction commits because no participant has voted no.
        else if (mistake == MISSING_VOTE_IS_YES) decide_commit(&active[i]);
        else decide_abort(&active[i], "a vote is missing");
    }
    return deadline;
}
