// The HTTP interface. Requests have no body, and a client sends one request at a time.
//
//   GET /kv/KEY    PUT /kv/KEY/VALUE    PUT /kv/KEY/VALUE/EXPECTED    GET /leader    GET /term    GET /ready
//
// The statuses 409 and 503 mean that the call had no effect. After 504, its outcome is unknown.
#include <stdio.h>
#include <string.h>

#include "raft.h"

void respond(ClientId client, int status, const char *body) {
    char text[256];
    const char *reason = status == 200 ? "OK" : "Error";
    snprintf(text, sizeof text, "HTTP/1.1 %d %s\r\nContent-Length: %zu\r\n\r\n%s", status, reason, strlen(body), body);
    net_reply(client, text);
}

// Parses the parts of a path that follow "/kv/". Returns their number, or 0 if the path is invalid.
static int parse_path(char *path, int64_t numbers[3]) {
    if (strncmp(path, "/kv/", 4)) return 0;
    int count = 0;
    for (char *part = strtok(path + 4, "/"); part; part = strtok(NULL, "/"), count++) {
        if (count == 2 && !strcmp(part, "null")) numbers[count] = NIL;
        else if (count == 3 || !parse_number(part, &numbers[count])) return 0;
    }
    return count;
}

// Reports the term, and whether this node leads in it.
static void respond_term(ClientId client) {
    char body[64];
    snprintf(body, sizeof body, "{\"leader\": %s, \"term\": %ld}", raft.role == LEADER ? "true" : "false", raft.term);
    respond(client, 200, body);
}

int on_client_input(ClientId client, const char *input) {
    const char *end = strstr(input, "\r\n\r\n");
    if (!end) return 0;
    char method[8], path[128];
    if (sscanf(input, "%7s %127s", method, path) != 2) return -1;

    int64_t numbers[3] = {0};
    int count = parse_path(path, numbers);
    bool is_get = !strcmp(method, "GET"), is_put = !strcmp(method, "PUT");
    Entry update = {.kind = count == 3 ? CAS : WRITE, .key = numbers[0], .value = numbers[1], .expected = numbers[2]};
    if (is_get && count == 1) submit_read(client, numbers[0]);
    else if (is_put && count >= 2) submit_update(client, update);
    else if (is_get && !strcmp(path, "/leader")) respond(client, 200, raft.role == LEADER ? "true" : "false");
    else if (is_get && !strcmp(path, "/term")) respond_term(client);
    else if (is_get && !strcmp(path, "/ready")) respond(client, 200, "true");
    else respond(client, 400, "unknown request");
    return end + 4 - input;
}
