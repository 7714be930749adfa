// The options and the event loop. Each node is a coordinator and a participant.
#include "commit.h"

Mistake mistake;
int vote_timeout_ms, query_ms, prepared_timeout_ms;

static const char *const mistake_names[] = {
    [NONE] = "none",
    [DECISION_BEFORE_SYNC] = "decision-before-sync",
    [DECISION_FORGOTTEN] = "decision-forgotten",
    [VOTE_BEFORE_SYNC] = "vote-before-sync",
    [PREPARED_TIMES_OUT] = "prepared-times-out",
    [LOCKS_NOT_RESTORED] = "locks-not-restored",
    [MISSING_VOTE_IS_YES] = "missing-vote-is-yes",
};

void send_transaction(int node, enum MessageType type, const Transaction *transaction) {
    Message message = {type, self, *transaction};
    net_send(node, &message, message_size(&message));
}

void send_id(int node, enum MessageType type, int64_t id) { send_transaction(node, type, &(Transaction){.id = id}); }

void on_message(const void *bytes) {
    const Message *message = bytes;
    int count = message->transaction.count;
    if (message->from < 1 || message->from > node_count || count < 0 || count > MAX_OPERATIONS) return;
    switch (message->type) {
    case PREPARE: on_prepare(message); break;
    case VOTE_YES:
    case VOTE_NO: on_vote(message); break;
    case COMMIT:
    case ABORT: on_decision(message); break;
    case QUERY: on_query(message); break;
    }
}

int main(int count, char **arguments) {
    options_init(count, arguments);
    mistake = option_choice("mistake", mistake_names, COUNT(mistake_names));
    vote_timeout_ms = option_number("vote_timeout_ms", 600000);
    query_ms = option_number("query_ms", 600000);
    prepared_timeout_ms = option_number("prepared_timeout_ms", 600000);

    net_init();
    coordinator_open();
    participant_open();
    for (;;) {
        int64_t coordinator_deadline = coordinator_tick(), participant_deadline = participant_tick();
        net_poll(MIN(coordinator_deadline, participant_deadline));
    }
}
