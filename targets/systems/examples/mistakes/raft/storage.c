// The persistent state. Each change is a record in a journal, which a restart replays.
#include "../runtime/journal.h"
#include "raft.h"

typedef struct {
    enum { TERM_AND_VOTE, ENTRY, TRUNCATION } type;
    int voted_for;
    int64_t term, index;
    Entry entry;
} Record;

static Journal journal;
static Entry *entries; // The first entry has the index 1.
static int64_t capacity;

Entry entry_at(int64_t index) { return index >= 1 && index <= raft.last_index ? entries[index] : (Entry){0}; }

static void apply_record(const void *bytes) {
    const Record *record = bytes;
    switch (record->type) {
    case TERM_AND_VOTE:
        raft.term = record->term;
        raft.voted_for = record->voted_for;
        break;
    case ENTRY:
        if (record->index >= capacity) entries = resize(entries, (capacity = 2 * record->index) * sizeof *entries);
        entries[record->index] = record->entry;
        raft.last_index = MAX(raft.last_index, record->index);
        break;
    case TRUNCATION: raft.last_index = record->index; break;
    }
}

static void store(Record record) {
    apply_record(&record);
    journal_append(&journal, &record, sizeof record);
}

void storage_open(void) {
    journal = journal_open("raft.log", &(Record){0}, sizeof(Record), apply_record);
    // Mistake: the term of the last entry is taken for the current term.
    if (mistake == TERM_NOT_PERSISTED) raft.term = entry_at(raft.last_index).term;
}

void storage_sync(void) { journal_sync(&journal); }

void store_term_and_vote(int64_t term, int voted_for) {
    Record record = {.type = TERM_AND_VOTE, .term = term, .voted_for = voted_for};
    apply_record(&record);
    // Mistakes: one of the two fields is only kept in memory.
    if (mistake == VOTE_NOT_PERSISTED) record.voted_for = 0;
    if (mistake == TERM_NOT_PERSISTED) record.term = 0;
    journal_append(&journal, &record, sizeof record);
}

void store_entry(int64_t index, Entry entry) { store((Record){.type = ENTRY, .index = index, .entry = entry}); }

void truncate_log(int64_t last_index) { store((Record){.type = TRUNCATION, .index = last_index}); }
