// TCP connections to clients and between nodes, in one thread.
//
// A message between nodes arrives at most once. It can be lost, and after a reconnect it can overtake an earlier one.
#pragma once
#include "base.h"

#define MAX_MESSAGE 4096

// Identifies the connection of a client. An id is never reused.
typedef int64_t ClientId;

// The number of this node, from 1, and the number of nodes.
extern int self, node_count;

// Reads the options `id`, `nodes`, `client_port` and `peer_port`, and listens on both ports.
void net_init(void);
// Waits for input until the deadline at most, and passes the input to the two handlers below.
void net_poll(int64_t deadline);
// Sends a message without blocking. A message to this node itself arrives in a later `net_poll`.
void net_send(int node, const void *message, size_t size);
// Sends text to a client, unless its connection has been closed.
void net_reply(ClientId client, const char *text);

// Handles a message from a node. The server defines this function.
void on_message(const void *message);
// Handles the first request in `input`. The server defines this function.
// Returns the length of the request, 0 if it is incomplete, or -1 to close the connection.
int on_client_input(ClientId client, const char *input);
