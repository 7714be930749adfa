// Terms and elections.
#include <stdlib.h>

#include "raft.h"

static unsigned votes; // One bit for each node that has voted for this candidate.

void reset_election_timer(void) {
    raft.deadline = now_ms() + election_min_ms + random() % (election_max_ms - election_min_ms + 1);
}

void become_follower(int64_t term) {
    if (raft.role == LEADER) {
        log_line("stepping down in term %ld", term);
        reset_election_timer();
    }
    raft.role = FOLLOWER;
    if (term == raft.term) return;
    store_term_and_vote(term, 0);
    storage_sync();
}

static void count_vote(int node) {
    votes |= 1u << node;
    if (is_majority(__builtin_popcount(votes))) become_leader();
}

void start_election(void) {
    raft.role = CANDIDATE;
    store_term_and_vote(raft.term + 1, self);
    storage_sync();
    reset_election_timer();
    Message request = {.type = VOTE_REQUEST, .index = raft.last_index, .index_term = entry_at(raft.last_index).term};
    for (int node = 1; node <= node_count; node++)
        if (node != self) send_message(node, &request);
    votes = 0;
    count_vote(self);
}

// Returns whether the log of a candidate is at least as up to date as the log of this node.
static bool is_up_to_date(const Message *request) {
    int64_t last_term = entry_at(raft.last_index).term;
    // Mistake: any candidate can get the vote.
    if (mistake == VOTE_IGNORES_LOG) return true;
    // Mistake: the longer log wins, and the term only breaks a tie.
    if (mistake == VOTE_LENGTH_FIRST && request->index != raft.last_index) return request->index > raft.last_index;
    if (request->index_term != last_term) return request->index_term > last_term;
    return request->index >= raft.last_index;
}

void on_vote_request(const Message *request) {
    bool is_granted = (!raft.voted_for || raft.voted_for == request->from) && is_up_to_date(request);
    if (is_granted) {
        store_term_and_vote(raft.term, request->from);
        storage_sync();
        reset_election_timer();
    }
    send_message(request->from, &(Message){.type = VOTE_REPLY, .is_accepted = is_granted});
}

void on_vote_reply(const Message *reply) {
    // Mistake: a late vote from an earlier election counts in this one.
    if (reply->term != raft.term && mistake != OLD_VOTES_COUNTED) return;
    if (raft.role == CANDIDATE && reply->is_accepted) count_vote(reply->from);
}
