// The registers, and the calls of clients that wait for a commit or for a quorum.
#include <stdio.h>

#include "raft.h"

enum { MAX_CALLS = 1024, CALL_TIMEOUT_MS = 10000 };

typedef struct {
    enum { DONE, UPDATE, NEW_READ, UNCONFIRMED_READ } state;
    ClientId client;
    int64_t term, deadline;
    int64_t index;             // The entry of an update.
    int64_t key, value, round; // The register of a read, its value, and the round that confirms this value.
} Call;

static Table registers;
static int64_t applied;
static Call calls[MAX_CALLS];
static int call_count;

static void finish(Call *call, int status, const char *body) {
    respond(call->client, status, body);
    call->state = DONE;
}

// Adds a call to the waiting ones, or refuses it. Returns whether it was added.
static bool admit(Call call) {
    if (raft.role != LEADER || call_count == MAX_CALLS) {
        finish(&call, 503, raft.role != LEADER ? "not the leader" : "too many calls");
        return false;
    }
    call.term = raft.term;
    call.deadline = now_ms() + CALL_TIMEOUT_MS;
    calls[call_count++] = call;
    return true;
}

void submit_update(ClientId client, Entry entry) {
    if (!admit((Call){.state = UPDATE, .client = client, .index = raft.last_index + 1})) return;
    propose(entry);
    serve_calls();
}

void submit_read(ClientId client, int64_t key) {
    if (!admit((Call){.state = NEW_READ, .client = client, .key = key})) return;
    // With this mistake, a term does not begin with a no-op. The first read needs one.
    if (mistake == OLD_TERMS_COMMITTED && entry_at(raft.last_index).term != raft.term) propose((Entry){.kind = NO_OP});
    serve_calls();
}

// An update keeps waiting after a change of leader, because the next leader may commit its entry.
static void apply_next_entry(void) {
    Entry entry = entry_at(++applied);
    bool is_mismatch = entry.kind == CAS && table_get(&registers, entry.key) != entry.expected;
    if (entry.kind != NO_OP && !is_mismatch) table_put(&registers, entry.key, entry.value);

    for (Call *call = calls; call < calls + call_count; call++) {
        if (call->state != UPDATE || call->index != applied) continue;
        // Mistake: the client gets the result of whichever entry was committed at its index.
        if (call->term != entry.term && mistake != REPLY_BY_INDEX) finish(call, 503, "replaced by another entry");
        else if (is_mismatch) finish(call, 409, "another value");
        else finish(call, 200, "true");
    }
}

// Returns whether the lease is still valid that a follower has granted in reply to a request of this time.
static bool is_lease_valid(int64_t sent_at) {
    // Mistake: the lease lasts a whole election timeout, so on a slow clock it outlasts the timers of the followers.
    if (mistake == LEASE_WITHOUT_MARGIN) return wall_ms() < sent_at + election_min_ms;
    // The margin allows for a clock that is a fifth too slow. A follower that has never replied has granted nothing.
    return sent_at > 0 && now_ms() < sent_at + election_min_ms * 4 / 5;
}

// Returns whether no other leader can have committed anything when the read took its value.
static bool is_confirmed(const Call *read) {
    // Mistake: a deposed leader serves reads until it receives a newer term.
    if (mistake == READ_WITHOUT_QUORUM) return true;
    int confirmations = 1, leases = 1;
    for (int node = 1; node <= node_count; node++) {
        const Progress *progress = &raft.progress[node];
        if (node == self) continue;
        confirmations += progress->round >= read->round;
        leases += has_lease && is_lease_valid(progress->sent_at);
    }
    return is_majority(confirmations) || is_majority(leases);
}

// A read first takes its value. It returns that value once a majority has acknowledged a later round.
static void advance_read(Call *read) {
    if (raft.role != LEADER || read->term != raft.term) {
        finish(read, 503, "no longer the leader");
        return;
    }
    if (read->state == NEW_READ) {
        // Mistake: a new leader reads although its commit index may be behind the previous leader's.
        if (entry_at(raft.commit).term != raft.term && mistake != READ_BEFORE_COMMIT) return;
        read->state = UNCONFIRMED_READ;
        read->value = table_get(&registers, read->key);
        read->round = raft.round + 1;
        if (!is_confirmed(read)) broadcast_appends();
    }
    if (!is_confirmed(read)) return;
    char body[32] = "null";
    if (read->value != NIL) snprintf(body, sizeof body, "%ld", read->value);
    finish(read, 200, body);
}

// Applies the committed entries, and responds to the calls that can end.
void serve_calls(void) {
    // Some mistakes truncate committed entries. The server has no assertion for that, so that only clients can reveal it.
    while (applied < MIN(raft.commit, raft.last_index)) apply_next_entry();
    int kept = 0;
    for (Call *call = calls; call < calls + call_count; call++) {
        if (call->state == NEW_READ || call->state == UNCONFIRMED_READ) advance_read(call);
        if (call->state != DONE && now_ms() >= call->deadline) finish(call, 504, "timeout");
        if (call->state != DONE) calls[kept++] = *call;
    }
    call_count = kept;
}
