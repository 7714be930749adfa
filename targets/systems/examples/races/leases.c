// Sets in a log, to which only the thread with the lease appends. leases.toml describes it.
#include <arpa/inet.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CAPACITY = 1 << 20, TICK_MICROSECONDS = 100000, LEASE_TICKS = 10 };
typedef struct { long key, value; } Entry;

static pthread_mutex_t guard = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t lease_changed = PTHREAD_COND_INITIALIZER;
static Entry entries[CAPACITY];
static atomic_long length, in_progress;
static atomic_bool is_stopping;
static long token, ticks_left;
static int log_file;
static const char *bug;

static Entry prepare(long key, long value) { return (Entry){key, value}; }

static bool append(long key, long value) {
    pthread_mutex_lock(&guard);
    while (ticks_left > 0) pthread_cond_wait(&lease_changed, &guard);
    long own_token = ++token, slot = length;
    bool is_admitted = !is_stopping;
    ticks_left = LEASE_TICKS;
    pthread_mutex_unlock(&guard);

    Entry entry = prepare(key, value);

    pthread_mutex_lock(&guard);
    bool may_write = is_admitted && (token == own_token || !strcmp(bug, "lease"));
    if (may_write) {
        if (log_file >= 0 && pwrite(log_file, &entry, sizeof entry, slot * sizeof entry) < 0) abort();
        entries[slot] = entry;
        if (slot == length) length++;
    }
    if (token == own_token) ticks_left = 0;
    pthread_cond_signal(&lease_changed);
    pthread_mutex_unlock(&guard);
    return may_write;
}

static void list(int socket, long key) {
    char *text;
    size_t size;
    FILE *stream = open_memstream(&text, &size);
    const char *separator = "";
    for (long at = 0; at < length; at++)
        if (entries[at].key == key) {
            fprintf(stream, "%s%ld", separator, entries[at].value);
            separator = ",";
        }
    fclose(stream);
    dprintf(socket, "HTTP/1.1 200 OK\r\nContent-Length: %zu\r\n\r\n[%s]", size + 2, text);
    free(text);
}

// A request has no body, and arrives in one piece.
static void *answer(void *argument) {
    int socket = (long)argument;
    char request[1024] = "";
    for (long key, value; read(socket, request, sizeof request - 1) > 0; in_progress--) {
        in_progress++;
        if (sscanf(request, "POST /%ld/%ld", &key, &value) == 2)
            dprintf(socket, "HTTP/1.1 %s\r\nContent-Length: 0\r\n\r\n", append(key, value) ? "200 OK" : "503 Unavailable");
        else if (sscanf(request, "GET /%ld", &key) == 1)
            list(socket, key);
    }
    close(socket);
    return NULL;
}

// Lets leases expire, and ends the process when the requests that SIGTERM has met are answered.
static void *keep_time(void *signals) {
    while (!is_stopping || in_progress) {
        bool has_signal = sigtimedwait(signals, NULL, &(struct timespec){.tv_nsec = TICK_MICROSECONDS * 1000L}) > 0;
        pthread_mutex_lock(&guard);
        if (has_signal) is_stopping = true;
        if (has_signal && !strcmp(bug, "shutdown")) {
            close(log_file);
            log_file = -1;
        }
        if (--ticks_left <= 0) pthread_cond_signal(&lease_changed);
        pthread_mutex_unlock(&guard);
    }
    _exit(0);
}

int main(int argc, char **argv) {
    if (argc != 3 || chdir(argv[1]) || (log_file = open("log", O_RDWR | O_CREAT, 0600)) < 0) return 2;
    bug = argv[2];
    length = read(log_file, entries, sizeof entries) / sizeof(Entry);

    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    signal(SIGPIPE, SIG_IGN);
    pthread_t thread;
    pthread_create(&thread, NULL, keep_time, &signals);

    int server = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(8000)};
    if (bind(server, (void *)&any, sizeof any) || listen(server, 64)) return 1;
    while (true) {
        long client = accept(server, NULL, NULL);
        if (client >= 0 && !pthread_create(&thread, NULL, answer, (void *)client)) pthread_detach(thread);
    }
}
