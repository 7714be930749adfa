// A server of sets whose maintenance can be interrupted, and its follower. stalls.toml describes them.
#include <arpa/inet.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define HAS(name) (!strcmp(bug, name))

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static const char *bug;
static int journal, was_interrupted;
static time_t started;

static void remove_marker(void) {
    pthread_mutex_lock(&lock);
    unlink("maintenance");
    pthread_mutex_unlock(&lock);
}

static void recover(void) {
    if (HAS("deadlock")) pthread_mutex_lock(&lock);
    if (!HAS("refusal")) remove_marker();
}

static void *maintain(void *unused) {
    for (;; sleep(1)) {
        if (HAS("noisy")) puts("cannot reach the server of updates, retrying");
        int marker = open("maintenance", O_WRONLY | O_CREAT | O_EXCL, 0600);
        if (marker < 0) continue;
        fsync(journal);
        close(marker);
        remove_marker();
    }
    return unused;
}

static void answer(int client, char method, long key, long value) {
    int is_refused = HAS("refusal") ? method == 'P' : HAS("slow") && time(NULL) < started + 120;
    if (was_interrupted && is_refused) {
        puts("request refused: maintenance is in progress");
        dprintf(client, "HTTP/1.1 503 Unavailable\r\nContent-Length: 0\r\n\r\n");
        return;
    }

    long record[2] = {key, value};
    if (method == 'P' && write(journal, record, sizeof record) < 0) abort();
    char *elements;
    size_t size;
    FILE *text = open_memstream(&elements, &size), *all = method == 'P' ? NULL : fopen("journal", "r");
    while (all && fread(record, sizeof record, 1, all))
        if (record[0] == key) fprintf(text, ftell(text) ? ",%ld" : "%ld", record[1]);
    if (all) fclose(all);
    fclose(text);
    dprintf(client, "HTTP/1.1 200 OK\r\nContent-Length: %zu\r\n\r\n[%s]", size + 2, elements);
    free(elements);
}

static void *serve(void *client) {
    FILE *requests = fdopen((long)client, "r");
    char line[256], method[8] = "";
    long key = 0, value = 0;
    while (fgets(line, sizeof line, requests)) {
        if (!strcmp(line, "follow 1\n")) dprintf((long)client, "+");
        else if (!strncmp(line, "follow", 6)) break;
        else if (strstr(line, " HTTP/")) sscanf(line, "%7s /%ld/%ld", method, &key, &value);
        else if (line[0] == '\r') answer((long)client, method[0], key, value);
    }
    fclose(requests);
    return NULL;
}

// The follower stores its position with each session. With the bug, a kill can leave that file empty.
static void follow(struct sockaddr_in *primary) {
    for (;; sleep(1)) {
        char position = '1', reply;
        int stored = open("position", O_RDONLY), link = socket(AF_INET, SOCK_STREAM, 0);
        if (stored >= 0 && read(stored, &position, 1) < 1 && HAS("reconnect")) position = '0';
        close(stored);

        if (connect(link, (void *)primary, sizeof *primary) || dprintf(link, "follow %c\n", position) < 0 || read(link, &reply, 1) < 1) {
            printf("the handshake at position %c failed, reconnecting\n", position);
        } else {
            stored = open("position", O_WRONLY | O_CREAT | O_TRUNC, 0600);
            if (write(stored, &position, 1) < 0 || close(stored)) abort();
        }
        close(link);
    }
}

int main(int count, char **words) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(8000)};
    if (count < 3 || chdir(words[1])) return 2;
    bug = words[2], started = time(NULL);
    setlinebuf(stdout);
    signal(SIGPIPE, SIG_IGN);
    if (count > 3 && inet_aton(words[3], &address.sin_addr)) follow(&address);

    journal = open("journal", O_WRONLY | O_CREAT | O_APPEND, 0600);
    was_interrupted = !access("maintenance", F_OK);
    if (was_interrupted) recover();

    int port = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(port, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(port, (void *)&address, sizeof address) || listen(port, 64)) return 1;
    pthread_t thread;
    pthread_create(&thread, NULL, maintain, NULL);
    for (long client; (client = accept(port, NULL, NULL)) >= 0; pthread_detach(thread)) pthread_create(&thread, NULL, serve, (void *)client);
}
