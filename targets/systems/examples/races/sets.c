// Sets with a log, group commits and checkpoints. Build it with `cc -g -pthread sets.c`; sets.toml describes it.
#include <arpa/inet.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CAPACITY = 1 << 20 };
typedef struct { long key, value, check; } Record;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static Record entries[CAPACITY];
// `applied` counts the entries that the records contain.
static struct { long applied, size; Record records[CAPACITY]; } state;
static long logged, answered;
static int journal;
static const char *bug;

#define HAS(name) (!strcmp(bug, name))
#define LOCKED(statements) (pthread_mutex_lock(&lock), (statements), pthread_mutex_unlock(&lock))
#define CHECK(key, value) ((key) * 31 + (value) + 0x5eed5eed5eed5eed)

static Record encode(long key, long value) { return (Record){key, value, CHECK(key, value)}; }

static void add(long key, long value) {
    long slot;
    LOCKED(slot = logged);
    Record record = encode(key, value);

    pthread_mutex_lock(&lock);
    if (!HAS("race")) slot = logged;
    entries[slot] = record;
    if (logged <= slot) logged = slot + 1;
    pthread_cond_broadcast(&changed);
    while (answered <= slot) pthread_cond_wait(&changed, &lock);
    pthread_mutex_unlock(&lock);
}

static void apply(long index) {
    Record record = entries[index];
    if (record.check == CHECK(record.key, record.value)) LOCKED((state.records[state.size++] = record, state.applied = index + 1));
}

static size_t seal(long from, long to) { return (to - from) * sizeof(Record); }

static void *commit(void *unused) {
    for (;;) {
        pthread_mutex_lock(&lock);
        while (logged == answered) pthread_cond_wait(&changed, &lock);
        long from = answered, to = logged;
        pthread_mutex_unlock(&lock);

        size_t length = seal(from, to);
        if (HAS("group-commit")) LOCKED(to = logged);
        if (pwrite(journal, entries + from, length, from * sizeof(Record)) < 0 || fdatasync(journal)) abort();
        for (long index = from; index < to; index++) {
            if (HAS("checkpoint")) LOCKED(state.applied = index + 1);
            apply(index);
        }
        LOCKED((answered = to, pthread_cond_broadcast(&changed)));
    }
    return unused;
}

static void *checkpoint(void *unused) {
    for (long header[2];; usleep(300000)) {
        LOCKED(memcpy(header, &state, sizeof header));
        int file = open("state.new", O_WRONLY | O_CREAT | O_EXCL, 0600);
        if (write(file, header, sizeof header) < 0 || write(file, state.records, header[1] * sizeof(Record)) < 0) abort();
        if (fsync(file) || close(file) || rename("state.new", "state")) abort();
    }
    return unused;
}

static void *serve(void *connection) {
    FILE *input = fdopen((long)connection, "r");
    char line[256], method[8], *body;
    long key, value, size;
    while (fgets(line, sizeof line, input) && sscanf(line, "%7s /%ld/%ld", method, &key, &value) == 3) {
        while (fgets(line, sizeof line, input) && line[0] != '\r') {}
        if (method[0] == 'P') add(key, value);

        size_t length;
        FILE *list = open_memstream(&body, &length);
        LOCKED(size = method[0] == 'P' ? 0 : state.size);
        for (Record *it = state.records; it < state.records + size; it++)
            if (it->key == key) fprintf(list, "%s%ld", ftell(list) ? "," : "", it->value);
        fclose(list);
        dprintf(fileno(input), "HTTP/1.1 200 OK\r\nContent-Length: %zu\r\n\r\n[%s]", length + 2, body);
        free(body);
    }
    fclose(input);
    return NULL;
}

static void recover(void) {
    unlink("state.new");
    journal = open("log", O_RDWR | O_CREAT, 0600);
    if (fsync(journal) || fsync(open(".", O_RDONLY))) abort();
    logged = read(journal, entries, sizeof entries) / sizeof(Record);
    if (read(open("state", O_RDONLY), &state, sizeof state) > 0 && logged < state.applied) logged = state.applied;
    for (answered = state.applied; answered < logged; answered++) apply(answered);
}

int main(int count, char **arguments) {
    if (count != 3 || chdir(arguments[1])) return 2;
    bug = arguments[2];
    signal(SIGPIPE, SIG_IGN);
    recover();

    pthread_t thread;
    pthread_create(&thread, NULL, commit, NULL);
    pthread_create(&thread, NULL, checkpoint, NULL);
    int listener = socket(AF_INET, SOCK_STREAM, 0), yes = 1;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(8000)};
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    if (bind(listener, (void *)&address, sizeof address) || listen(listener, 64)) return 1;
    for (;;) {
        long connection = accept(listener, NULL, NULL);
        if (connection >= 0 && !pthread_create(&thread, NULL, serve, (void *)connection)) pthread_detach(thread);
    }
}
