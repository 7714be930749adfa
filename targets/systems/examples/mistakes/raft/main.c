// The options and the event loop.
#include <stdlib.h>
#include <sys/random.h>

#include "raft.h"

Raft raft;
Mistake mistake;
int election_min_ms, election_max_ms, heartbeat_ms, batch;
bool has_lease;

static const char *const mistake_names[] = {
    [NONE] = "none",
    [VOTE_NOT_PERSISTED] = "vote-not-persisted",
    [TERM_NOT_PERSISTED] = "term-not-persisted",
    [VOTE_IGNORES_LOG] = "vote-ignores-log",
    [VOTE_LENGTH_FIRST] = "vote-length-first",
    [OLD_VOTES_COUNTED] = "old-votes-counted",
    [OLD_TERMS_COMMITTED] = "old-terms-committed",
    [PREVIOUS_TERM_UNCHECKED] = "previous-term-unchecked",
    [CONFLICTS_NOT_TRUNCATED] = "conflicts-not-truncated",
    [COMMIT_PAST_NEW_ENTRIES] = "commit-past-new-entries",
    [MATCH_FROM_OWN_LOG] = "match-from-own-log",
    [REPLY_BY_INDEX] = "reply-by-index",
    [READ_WITHOUT_QUORUM] = "read-without-quorum",
    [READ_BEFORE_COMMIT] = "read-before-commit",
    [LEASE_WITHOUT_MARGIN] = "lease-without-margin",
    [ACK_BEFORE_SYNC] = "ack-before-sync",
};

void send_message(int node, Message *message) {
    message->from = self;
    message->term = raft.term;
    net_send(node, message, offsetof(Message, entries) + message->count * sizeof(Entry));
}

void on_message(const void *bytes) {
    const Message *message = bytes;
    if (message->from < 1 || message->from > node_count || message->count < 0 || message->count > MAX_BATCH) return;

    // Leases need this rule: no node votes while a lease that it has granted may still be valid.
    bool has_granted_lease = has_lease && now_ms() <= raft.leader_seen_at + election_min_ms;
    if (message->type == VOTE_REQUEST && has_granted_lease) return;

    if (message->term > raft.term) become_follower(message->term);
    if (message->term < raft.term && (message->type == VOTE_REQUEST || message->type == APPEND_REQUEST)) {
        send_message(message->from, &(Message){.type = NEWER_TERM});
        return;
    }
    switch (message->type) {
    case VOTE_REQUEST: on_vote_request(message); break;
    case VOTE_REPLY: on_vote_reply(message); break;
    case APPEND_REQUEST: on_append_request(message); break;
    case APPEND_REPLY: on_append_reply(message); break;
    case NEWER_TERM: break;
    }
    serve_calls();
}

int main(int count, char **arguments) {
    options_init(count, arguments);
    mistake = option_choice("mistake", mistake_names, COUNT(mistake_names));
    election_max_ms = option_number("election_max_ms", 600000);
    election_min_ms = option_number("election_min_ms", election_max_ms);
    heartbeat_ms = option_number("heartbeat_ms", 600000);
    batch = option_number("batch", MAX_BATCH);
    has_lease = option_choice("lease_reads", (const char *[]){"off", "on"}, 2) || mistake == LEASE_WITHOUT_MARGIN;
    unsigned seed;
    if (getrandom(&seed, sizeof seed, 0) < 0) fatal("cannot get a random seed: %m");
    srandom(seed);

    storage_open();
    net_init();
    log_line("started in term %ld with %ld entries", raft.term, raft.last_index);
    raft.leader_seen_at = now_ms();
    reset_election_timer();
    for (;;) {
        net_poll(raft.deadline);
        if (now_ms() < raft.deadline) continue;
        if (raft.role == LEADER) broadcast_appends();
        else start_election();
        serve_calls();
    }
}
