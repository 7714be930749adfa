// The part of the Redis protocol that Tribunal's driver `redis` uses for registers.
//
// The driver sends a whole transaction at once: MULTI, ROLE, the operations, and EXEC. A write is a SET.
// A read is a GET, which may be followed by an LRANGE in case the key is a list. This store has no lists.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "commit.h"

enum { MAX_WORDS = 4, MAX_WORD = 64, INCOMPLETE = 0, INVALID = -1, PARSED = 1 };

typedef struct {
    int count;
    char words[MAX_WORDS][MAX_WORD];
} Command;

// Copies the next line, and advances the input.
static int parse_line(const char **input, char line[MAX_WORD]) {
    const char *end = strstr(*input, "\r\n");
    if (!end) return INCOMPLETE;
    if (end - *input >= MAX_WORD) return INVALID;
    snprintf(line, MAX_WORD, "%.*s", (int)(end - *input), *input);
    *input = end + 2;
    return PARSED;
}

// Parses an array of bulk strings. No valid word contains a line break, so the lengths are not needed.
static int parse_command(const char **input, Command *command) {
    char line[MAX_WORD];
    int status = parse_line(input, line);
    if (status != PARSED) return status;
    command->count = line[0] == '*' ? atoi(line + 1) : 0;
    if (command->count < 1 || command->count > MAX_WORDS) return INVALID;
    for (int i = 0; i < command->count && status == PARSED; i++)
        if ((status = parse_line(input, line)) == PARSED) status = parse_line(input, command->words[i]);
    return status;
}

static bool is_command(const Command *command, const char *name, int count) {
    return command->count == count && !strcmp(command->words[0], name);
}

// Adds a command to a transaction. Returns false if the command is not supported.
static bool add_command(Transaction *transaction, const Command *command) {
    if (is_command(command, "LRANGE", 4) && transaction->count) {
        Operation *previous = &transaction->operations[transaction->count - 1];
        if (previous->is_write || previous->reads_list) return false;
        previous->reads_list = true;
        return true;
    }
    Operation operation = {.is_write = is_command(command, "SET", 3), .value = NIL};
    if (!operation.is_write && !is_command(command, "GET", 2)) return false;
    if (strncmp(command->words[1], "register:", 9) || !parse_number(command->words[1] + 9, &operation.key)) return false;
    if (operation.is_write && !parse_number(command->words[2], &operation.value)) return false;
    if (transaction->count == MAX_OPERATIONS) return false;
    transaction->operations[transaction->count++] = operation;
    return true;
}

int on_client_input(ClientId client, const char *input) {
    if (!strncmp(input, "PING\r\n", 6)) {
        net_reply(client, "+PONG\r\n");
        return 6;
    }
    Transaction transaction = {0};
    const char *rest = input;
    for (int position = 0;; position++) {
        Command command;
        int status = parse_command(&rest, &command);
        if (status != PARSED) return status;
        if (position >= 2 && is_command(&command, "EXEC", 1)) break;
        if (position < 2 ? is_command(&command, position ? "ROLE" : "MULTI", 1) : add_command(&transaction, &command)) continue;
        net_reply(client, "-ERR unsupported command, or too many operations\r\n");
        return INVALID;
    }
    begin_transaction(client, &transaction);
    return rest - input;
}

// Writes the replies that precede the reply to EXEC. Returns the number of queued commands.
static int print_queued(FILE *out, const Transaction *transaction) {
    int count = 1;
    for (int i = 0; i < transaction->count; i++) count += 1 + transaction->operations[i].reads_list;
    fputs("+OK\r\n", out);
    for (int i = 0; i < count; i++) fputs("+QUEUED\r\n", out);
    return count;
}

static void print_result(FILE *out, const Operation *operation) {
    if (operation->is_write) fputs("+OK\r\n", out);
    else if (operation->value == NIL) fputs("$-1\r\n", out);
    else fprintf(out, "$%d\r\n%ld\r\n", snprintf(NULL, 0, "%ld", operation->value), operation->value);
    if (operation->reads_list) fputs("*0\r\n", out);
}

static void respond(ClientId client, const Transaction *transaction, const char *abort_reason) {
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    if (!out) fatal("cannot allocate a response: %m");
    int count = print_queued(out, transaction);
    if (abort_reason) {
        // TRYAGAIN means that no command was executed.
        fprintf(out, "-TRYAGAIN %s\r\n", abort_reason);
    } else {
        fprintf(out, "*%d\r\n*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n", count);
        for (int i = 0; i < transaction->count; i++) print_result(out, &transaction->operations[i]);
    }
    fclose(out);
    net_reply(client, text);
    free(text);
}

void respond_committed(ClientId client, const Transaction *transaction) { respond(client, transaction, NULL); }

void respond_aborted(ClientId client, const Transaction *transaction, const char *reason) { respond(client, transaction, reason); }
