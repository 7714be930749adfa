// Log replication, on the leader and on followers.
#include "raft.h"

// Sends the next entries, or a heartbeat if there are none. The leader does not wait for the reply before it sends more.
static void send_append(int node) {
    Progress *progress = &raft.progress[node];
    Message request = {
        .type = APPEND_REQUEST,
        .index = progress->next - 1,
        .index_term = entry_at(progress->next - 1).term,
        .commit = raft.commit,
        .round = raft.round,
        .sent_at = mistake == LEASE_WITHOUT_MARGIN ? wall_ms() : now_ms(),
    };
    while (request.count < batch && progress->next <= raft.last_index)
        request.entries[request.count++] = entry_at(progress->next++);
    send_message(node, &request);
}

void broadcast_appends(void) {
    raft.round++;
    for (int node = 1; node <= node_count; node++)
        if (node != self) send_append(node);
    raft.deadline = now_ms() + heartbeat_ms;
}

static void advance_commit(void) {
    for (int64_t index = raft.last_index; index > raft.commit; index--) {
        // Mistake: a majority commits an entry of any term, although a later leader can replace it (Figure 8 of the Raft paper).
        if (entry_at(index).term != raft.term && mistake != OLD_TERMS_COMMITTED) return;
        int copies = 0;
        for (int node = 1; node <= node_count; node++) copies += node == self || raft.progress[node].match >= index;
        if (is_majority(copies)) raft.commit = index;
    }
}

void propose(Entry entry) {
    entry.term = raft.term;
    store_entry(raft.last_index + 1, entry);
    storage_sync();
    broadcast_appends();
    advance_commit();
}

void become_leader(void) {
    log_line("leader in term %ld with %ld entries", raft.term, raft.last_index);
    raft.role = LEADER;
    for (int node = 1; node <= node_count; node++) raft.progress[node] = (Progress){.next = raft.last_index + 1};
    // The no-op commits the entries of earlier terms. A leader that commits them by counting seems not to need it.
    if (mistake == OLD_TERMS_COMMITTED) broadcast_appends();
    else propose((Entry){.kind = NO_OP});
}

void on_append_reply(const Message *reply) {
    if (raft.role != LEADER || reply->term != raft.term) return;
    Progress *progress = &raft.progress[reply->from];
    // A rejection also shows that the node was still in this term.
    progress->round = MAX(progress->round, reply->round);
    progress->sent_at = MAX(progress->sent_at, reply->sent_at);

    if (reply->is_accepted) {
        // Mistake: the follower is assumed to have the whole log, which may have grown since the request.
        int64_t match = mistake == MATCH_FROM_OWN_LOG ? raft.last_index : MIN(reply->index, raft.last_index);
        progress->match = MAX(progress->match, match);
        progress->next = MAX(progress->next, match + 1);
        advance_commit();
    } else {
        progress->next = MAX(1, MIN(reply->index, raft.last_index + 1));
    }
    if (!reply->is_accepted || progress->next <= raft.last_index) send_append(reply->from);
}

static bool has_previous_entry(const Message *request) {
    if (request->index > raft.last_index) return false;
    // Mistake: any entry at that index will do.
    return mistake == PREVIOUS_TERM_UNCHECKED || entry_at(request->index).term == request->index_term;
}

// Returns the index at which the leader should continue after a rejection. It skips the whole conflicting term.
static int64_t retry_index(int64_t index) {
    if (index > raft.last_index) return raft.last_index + 1;
    while (index > 1 && entry_at(index - 1).term == entry_at(index).term) index--;
    return index;
}

static void store_new_entries(const Message *request) {
    for (int i = 0; i < request->count; i++) {
        int64_t index = request->index + 1 + i;
        // A late request must not remove the entries that follow its own.
        if (entry_at(index).term == request->entries[i].term) continue;
        // Mistake: a conflicting entry is overwritten, and the entries after it stay.
        if (index <= raft.last_index && mistake != CONFLICTS_NOT_TRUNCATED) truncate_log(index - 1);
        store_entry(index, request->entries[i]);
    }
}

void on_append_request(const Message *request) {
    become_follower(request->term);
    raft.leader_seen_at = now_ms();
    reset_election_timer();

    Message reply = {.type = APPEND_REPLY, .round = request->round, .sent_at = request->sent_at};
    reply.is_accepted = has_previous_entry(request);
    if (reply.is_accepted) {
        store_new_entries(request);
        reply.index = request->index + request->count;
        // Mistake: the limit is the end of the log, where entries of a deposed leader may remain.
        int64_t limit = mistake == COMMIT_PAST_NEW_ENTRIES ? raft.last_index : reply.index;
        raft.commit = MAX(raft.commit, MIN(request->commit, limit));
    } else {
        reply.index = retry_index(request->index);
    }

    if (mistake == ACK_BEFORE_SYNC) {
        // Mistake: the leader counts a copy that a power cut can still remove.
        send_message(request->from, &reply);
        storage_sync();
    } else {
        storage_sync();
        send_message(request->from, &reply);
    }
}
