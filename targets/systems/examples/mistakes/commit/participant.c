// The participant: the registers of one shard, and the prepared transactions that lock them.
//
// A transaction takes all its locks when it prepares, and keeps them until its decision arrives. Reads take shared locks.
// A conflict leads to a no vote at once, so there are no deadlocks.
#include "../runtime/journal.h"
#include "commit.h"

typedef struct {
    Transaction transaction;
    bool holds_locks;
    int64_t prepared_at, query_at;
} Prepared;

static Journal journal;
static Table registers;
static Prepared *prepared;
static int prepared_count;

static bool is_local(const Operation *operation) { return shard_of(operation->key) == self; }

static Prepared *find_prepared(int64_t id) {
    for (int i = 0; i < prepared_count; i++)
        if (prepared[i].transaction.id == id) return &prepared[i];
    return NULL;
}

static void add_prepared(const Transaction *transaction, bool holds_locks, int64_t query_at) {
    prepared = resize(prepared, (prepared_count + 1) * sizeof *prepared);
    prepared[prepared_count++] = (Prepared){*transaction, holds_locks, now_ms(), query_at};
}

// Applies the writes of a transaction if it has committed, and releases its locks.
static void finish(const Message *decision) {
    Prepared *entry = find_prepared(decision->transaction.id);
    if (!entry) return;
    for (int i = 0; decision->type == COMMIT && i < entry->transaction.count; i++) {
        const Operation *operation = &entry->transaction.operations[i];
        if (operation->is_write && is_local(operation)) table_put(&registers, operation->key, operation->value);
    }
    *entry = prepared[--prepared_count];
}

static void replay(const void *bytes) {
    const Message *record = bytes;
    // Mistake: recovery restores a prepared transaction, but not its locks.
    if (record->type == PREPARE) add_prepared(&record->transaction, mistake != LOCKS_NOT_RESTORED, now_ms());
    else finish(record);
}

void participant_open(void) {
    journal = journal_open("participant.log", &(Message){0}, sizeof(Message), replay);
    log_line("recovered %zu registers and %d prepared transactions", registers.count, prepared_count);
}

static bool is_locked(const Operation *wanted) {
    for (int i = 0; i < prepared_count; i++) {
        for (int j = 0; prepared[i].holds_locks && j < prepared[i].transaction.count; j++) {
            const Operation *held = &prepared[i].transaction.operations[j];
            if (held->key == wanted->key && (held->is_write || wanted->is_write)) return true;
        }
    }
    return false;
}

// Returns the result of the read at a position. A transaction sees its own earlier writes.
static int64_t read_register(const Transaction *transaction, int position) {
    const Operation *operations = transaction->operations;
    for (int i = position - 1; i >= 0; i--)
        if (operations[i].is_write && operations[i].key == operations[position].key) return operations[i].value;
    return table_get(&registers, operations[position].key);
}

void on_prepare(const Message *request) {
    Transaction transaction = request->transaction;
    for (int i = 0; i < transaction.count; i++) {
        Operation *operation = &transaction.operations[i];
        if (!is_local(operation)) continue;
        if (is_locked(operation)) {
            send_id(request->from, VOTE_NO, transaction.id);
            return;
        }
        if (!operation->is_write) operation->value = read_register(&transaction, i);
    }
    // A participant that only reads logs the transaction too, because its shared locks must survive a restart.
    add_prepared(&transaction, true, now_ms() + query_ms);
    journal_append(&journal, request, message_size(request));
    // Mistake: the sync comes last, so a power cut can undo a yes vote that has been sent.
    if (mistake != VOTE_BEFORE_SYNC) journal_sync(&journal);
    send_transaction(request->from, VOTE_YES, &transaction);
    journal_sync(&journal);
}

void on_decision(const Message *decision) {
    if (!find_prepared(decision->transaction.id)) return;
    journal_append(&journal, decision, message_size(decision));
    journal_sync(&journal);
    finish(decision);
}

int64_t participant_tick(void) {
    int64_t deadline = NEVER;
    // The loop runs backwards, because a decision moves the last entry into the gap.
    for (int i = prepared_count - 1; i >= 0; i--) {
        Prepared *entry = &prepared[i];
        // Mistake: the participant aborts to free its locks, although the coordinator may have committed.
        if (mistake == PREPARED_TIMES_OUT && now_ms() >= entry->prepared_at + prepared_timeout_ms) {
            on_decision(&(Message){.type = ABORT, .from = self, .transaction.id = entry->transaction.id});
            continue;
        }
        if (now_ms() >= entry->query_at) {
            send_id(entry->transaction.coordinator, QUERY, entry->transaction.id);
            entry->query_at = now_ms() + query_ms;
        }
        deadline = MIN(deadline, entry->query_at);
    }
    return deadline;
}
