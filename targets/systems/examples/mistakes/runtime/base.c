#include "base.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static char **options;

static int64_t read_clock(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

int64_t now_ms(void) { return read_clock(CLOCK_MONOTONIC); }

int64_t wall_ms(void) { return read_clock(CLOCK_REALTIME); }

static void print_line(const char *format, va_list arguments) {
    char line[1024];
    vsnprintf(line, sizeof line, format, arguments);
    fprintf(stderr, "%s\n", line);
}

void log_line(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    print_line(format, arguments);
    va_end(arguments);
}

void fatal(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    print_line(format, arguments);
    va_end(arguments);
    exit(1);
}

void *resize(void *memory, size_t size) {
    if (!(memory = realloc(memory, size))) fatal("cannot allocate %zu bytes", size);
    return memory;
}

bool parse_number(const char *text, int64_t *number) {
    char *end;
    errno = 0;
    *number = strtoll(text, &end, 10);
    return !errno && end != text && !*end && *number != NIL;
}

void options_init(int count, char **arguments) { options = arguments + MIN(count, 1); }

char *option(const char *name) {
    size_t length = strlen(name);
    for (char **word = options; *word; word++)
        if (!strncmp(*word, name, length) && (*word)[length] == '=') return *word + length + 1;
    fatal("an option is missing: add %s=VALUE", name);
}

int option_number(const char *name, int max) {
    int64_t number;
    if (!parse_number(option(name), &number) || number < 1 || number > max)
        fatal("invalid %s \"%s\": give a number from 1 to %d", name, option(name), max);
    return number;
}

int option_choice(const char *name, const char *const *choices, int count) {
    for (int i = 0; i < count; i++)
        if (!strcmp(option(name), choices[i])) return i;
    log_line("unknown %s \"%s\": give one of these", name, option(name));
    for (int i = 0; i < count; i++) log_line("  %s", choices[i]);
    exit(1);
}

// Returns the slot that has the key, or the free slot where the key belongs.
static struct Slot *find_slot(const Table *table, int64_t key) {
    size_t i = ((uint64_t)key * 0x9e3779b97f4a7c15u >> 32) % table->capacity;
    while (table->slots[i].is_used && table->slots[i].key != key) i = (i + 1) % table->capacity;
    return &table->slots[i];
}

int64_t table_get(const Table *table, int64_t key) {
    struct Slot *slot = table->count ? find_slot(table, key) : NULL;
    return slot && slot->is_used ? slot->value : NIL;
}

static void grow(Table *table) {
    Table old = *table;
    table->capacity = MAX(64, 2 * old.capacity);
    size_t size = table->capacity * sizeof *table->slots;
    table->slots = memset(resize(NULL, size), 0, size);
    for (size_t i = 0; i < old.capacity; i++)
        if (old.slots[i].is_used) *find_slot(table, old.slots[i].key) = old.slots[i];
    free(old.slots);
}

void table_put(Table *table, int64_t key, int64_t value) {
    if (2 * table->count >= table->capacity) grow(table);
    struct Slot *slot = find_slot(table, key);
    table->count += !slot->is_used;
    *slot = (struct Slot){key, value, true};
}
