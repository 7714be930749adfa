// Time, logging, options and a hash table, for both servers.
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define MAX_NODES 15
#define NIL INT64_MIN   // The value of a register that was never written.
#define NEVER INT64_MAX // The deadline of a timer that is off.
#define MIN(a, b) ((a) < (b) ? (a) : (b))
#define MAX(a, b) ((a) > (b) ? (a) : (b))
#define COUNT(array) ((int)(sizeof(array) / sizeof *(array)))

// Returns the monotonic time in milliseconds.
int64_t now_ms(void);
// Returns the time of day in milliseconds. Clock faults change only this clock.
int64_t wall_ms(void);
// Writes a line to the log of the node.
void log_line(const char *format, ...) __attribute__((format(printf, 1, 2)));
// Writes a line to the log, and exits.
_Noreturn void fatal(const char *format, ...) __attribute__((format(printf, 1, 2)));
// Like realloc, but exits if there is no memory.
void *resize(void *memory, size_t size);
// Parses a decimal number. Returns false if the text is anything else.
bool parse_number(const char *text, int64_t *number);

// Stores the command line, whose arguments have the form NAME=VALUE.
void options_init(int count, char **arguments);
// Returns the value of a required option.
char *option(const char *name);
// Returns the value of a required option that is a number from 1 to `max`.
int option_number(const char *name, int max);
// Returns the position of the value of a required option in `choices`.
int option_choice(const char *name, const char *const *choices, int count);

// A map from numbers to numbers. A zeroed table is empty.
typedef struct {
    struct Slot {
        int64_t key, value;
        bool is_used;
    } *slots;
    size_t capacity, count;
} Table;

// Returns the value of a key, or NIL.
int64_t table_get(const Table *table, int64_t key);
void table_put(Table *table, int64_t key, int64_t value);
