// An append-only file of records with checksums.
#pragma once
#include "base.h"

typedef struct {
    int fd;
    bool is_dirty; // Whether a record was written since the last sync.
} Journal;

// Opens or creates a journal in the data directory, and passes each intact record to `replay`.
// The record is copied to `buffer`, which has `capacity` bytes. All replayed records are durable afterwards.
Journal journal_open(const char *name, void *buffer, size_t capacity, void (*replay)(const void *record));
// Writes a record, which is not durable before the next sync.
void journal_append(Journal *journal, const void *record, size_t size);
// Makes all records durable.
void journal_sync(Journal *journal);
