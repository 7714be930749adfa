#define _GNU_SOURCE
#include "net.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    MAX_CONNECTIONS = 900,
    MAX_BUFFER = 1 << 20,
    RECONNECT_MS = 20,         // The shortest time between two attempts to connect to a node.
    CONNECT_TIMEOUT_MS = 500,  // A new attempt is faster than the kernel's retransmission of a SYN.
    DELIVERY_TIMEOUT_MS = 3000 // Without a limit, TCP's backoff would keep a link down long after a partition.
};

// Bytes that are followed by a NUL.
typedef struct {
    char *bytes;
    size_t size;
} Buffer;

// A node sends on the connections that it has opened, and receives on the connections that it has accepted.
typedef enum { UNUSED, CLIENT, FROM_PEER, TO_PEER } Kind;

typedef struct {
    Kind kind;
    int fd;
    ClientId id;
    bool is_connecting;
    int64_t opened_at;
    Buffer input, output;
} Connection;

int self, node_count;
static struct in_addr addresses[MAX_NODES + 1];
static int peer_port, client_listener, peer_listener;
// The slots 1 to `node_count` are for the connections to the nodes with these numbers.
static Connection connections[MAX_CONNECTIONS];
static int slot_count;
static Buffer loopback;

static void push(Buffer *buffer, const void *bytes, size_t size) {
    buffer->bytes = resize(buffer->bytes, buffer->size + size + 1);
    memcpy(buffer->bytes + buffer->size, bytes, size);
    buffer->bytes[buffer->size += size] = 0;
}

static void consume(Buffer *buffer, size_t size) {
    buffer->size -= size;
    memmove(buffer->bytes, buffer->bytes + size, buffer->size + 1);
}

static void set_option(int fd, int level, int name, int value) { setsockopt(fd, level, name, &value, sizeof value); }

// Keeps the memory of the buffers, because a handler may still be reading the input.
static void disconnect(Connection *connection) {
    if (connection->kind != UNUSED) close(connection->fd);
    connection->kind = UNUSED;
}

static void occupy(Connection *connection, Kind kind, int fd) {
    static ClientId last_id;
    free(connection->input.bytes);
    free(connection->output.bytes);
    *connection = (Connection){.kind = kind, .fd = fd, .id = ++last_id, .opened_at = now_ms()};
    set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
}

// Returns a socket with the address of this node. With the port 0, the kernel chooses the port.
static int bound_socket(int port) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = addresses[self]};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (port) set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    if (fd < 0 || bind(fd, (void *)&address, sizeof address)) fatal("cannot bind to port %d: %m", port);
    return fd;
}

void net_init(void) {
    for (char *word = strtok(option("nodes"), ","); word; word = strtok(NULL, ","))
        if (node_count == MAX_NODES || !inet_aton(word, &addresses[++node_count]))
            fatal("invalid nodes: give at most %d IPv4 addresses, separated by commas", MAX_NODES);
    self = option_number("id", node_count);
    slot_count = node_count + 1;
    peer_port = option_number("peer_port", 65535);
    peer_listener = bound_socket(peer_port);
    client_listener = bound_socket(option_number("client_port", 65535));
    if (listen(peer_listener, 128) || listen(client_listener, 128)) fatal("cannot listen: %m");
}

static void flush(Connection *connection) {
    if (connection->is_connecting || !connection->output.size) return;
    ssize_t sent = send(connection->fd, connection->output.bytes, connection->output.size, MSG_NOSIGNAL);
    if (sent > 0) consume(&connection->output, sent);
    else if (errno != EAGAIN && errno != EINTR) disconnect(connection);
}

// Starts to connect to a node if that is needed. Returns whether the connection can take a message.
static bool ensure_connection(int node) {
    Connection *connection = &connections[node];
    if (connection->is_connecting && now_ms() - connection->opened_at > CONNECT_TIMEOUT_MS) disconnect(connection);
    if (connection->output.size > MAX_BUFFER) disconnect(connection);
    if (connection->kind != UNUSED) return true;
    if (connection->id && now_ms() - connection->opened_at < RECONNECT_MS) return false;

    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(peer_port), .sin_addr = addresses[node]};
    occupy(connection, TO_PEER, bound_socket(0));
    connection->is_connecting = true;
    set_option(connection->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, DELIVERY_TIMEOUT_MS);
    if (connect(connection->fd, (void *)&address, sizeof address) && errno != EINPROGRESS) disconnect(connection);
    return connection->kind != UNUSED;
}

void net_send(int node, const void *message, size_t size) {
    if (node != self && !ensure_connection(node)) return;
    Buffer *output = node == self ? &loopback : &connections[node].output;
    push(output, &(uint32_t){size}, sizeof(uint32_t));
    push(output, message, size);
    if (node != self) flush(&connections[node]);
}

void net_reply(ClientId client, const char *text) {
    for (Connection *connection = connections; connection < connections + slot_count; connection++) {
        if (connection->kind != CLIENT || connection->id != client) continue;
        push(&connection->output, text, strlen(text));
        flush(connection);
    }
}

// Handles the complete messages in a buffer. Returns false if one of them is too long.
static bool deliver(Buffer *input) {
    for (uint32_t size; input->size >= sizeof size;) {
        memcpy(&size, input->bytes, sizeof size);
        if (size > MAX_MESSAGE) return false;
        if (input->size < sizeof size + size) break;
        void *message = memset(resize(NULL, MAX_MESSAGE), 0, MAX_MESSAGE);
        memcpy(message, input->bytes + sizeof size, size);
        consume(input, sizeof size + size);
        on_message(message);
        free(message);
    }
    return true;
}

static void receive(Connection *connection) {
    char bytes[16384];
    ssize_t size = recv(connection->fd, bytes, sizeof bytes, 0);
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (size <= 0 || connection->input.size > MAX_BUFFER) {
        disconnect(connection);
        return;
    }
    push(&connection->input, bytes, size);
    if (connection->kind == FROM_PEER && !deliver(&connection->input)) disconnect(connection);
    while (connection->kind == CLIENT && connection->input.size) {
        int length = on_client_input(connection->id, connection->input.bytes);
        if (length < 0) disconnect(connection);
        if (length <= 0) break;
        consume(&connection->input, length);
    }
}

static void accept_connection(int listener, Kind kind) {
    int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK), slot = node_count + 1;
    if (fd < 0) return;
    while (slot < slot_count && connections[slot].kind != UNUSED) slot++;
    if (slot == MAX_CONNECTIONS) {
        close(fd);
        return;
    }
    slot_count = MAX(slot_count, slot + 1);
    occupy(&connections[slot], kind, fd);
    // Keepalives free the slot if the other end has vanished in a partition or a power cut.
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, 30);
}

void net_poll(int64_t deadline) {
    struct pollfd fds[MAX_CONNECTIONS + 2] = {{peer_listener, POLLIN, 0}, {client_listener, POLLIN, 0}};
    struct { Connection *connection; ClientId id; } polled[MAX_CONNECTIONS + 2];
    int count = 2;
    for (Connection *connection = connections; connection < connections + slot_count; connection++) {
        if (connection->kind == UNUSED) continue;
        bool wants_output = connection->is_connecting || connection->output.size;
        polled[count].connection = connection;
        polled[count].id = connection->id;
        fds[count++] = (struct pollfd){connection->fd, POLLIN | (wants_output ? POLLOUT : 0), 0};
    }
    int64_t wait_ms = loopback.size ? 0 : deadline == NEVER ? -1 : deadline - now_ms();
    if (wait_ms < 0 && deadline != NEVER) wait_ms = 0;
    if (poll(fds, count, wait_ms) < 0 && errno != EINTR) fatal("cannot poll: %m");

    deliver(&loopback);
    for (int i = 2; i < count; i++) {
        Connection *connection = polled[i].connection;
        // A handler may have closed or replaced this connection since the poll.
        if (connection->kind == UNUSED || connection->id != polled[i].id) continue;
        if (fds[i].revents & (POLLIN | POLLERR | POLLHUP)) receive(connection);
        if (connection->kind != UNUSED && fds[i].revents & POLLOUT) {
            connection->is_connecting = false;
            flush(connection);
        }
    }
    if (fds[0].revents) accept_connection(peer_listener, FROM_PEER);
    if (fds[1].revents) accept_connection(client_listener, CLIENT);
}
