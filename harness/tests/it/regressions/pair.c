// A register on two nodes. A node passes each write to the other one, and waits TIMEOUT_MS for its answer.
// Unless FIXED is defined, it then acknowledges the write even without that answer.
#include <arpa/inet.h>
#include <signal.h>
#include <stdio.h>
#include <sys/time.h>
#include <unistd.h>

static struct sockaddr_in address_of(const char *ip) {
    return (struct sockaddr_in){AF_INET, htons(7000), {inet_addr(ip)}};
}

// Returns whether the other node has stored the value.
int forward(const char *ip, int value) {
    int link = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = address_of(ip);
    struct timeval timeout = {TIMEOUT_MS / 1000, TIMEOUT_MS % 1000 * 1000};
    setsockopt(link, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
    setsockopt(link, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);

    char answer[99];
    int is_stored = connect(link, (void *)&address, sizeof address) == 0 && dprintf(link, "COPY /%d", value) > 0
        && read(link, answer, sizeof answer) > 0;
    close(link);
    return is_stored;
}

int main(int count, char **ips) {
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = address_of(ips[1]);
    signal(SIGPIPE, SIG_IGN);
    if (count != 3 || bind(listener, (void *)&address, sizeof address) || listen(listener, 64)) return 1;

    int stored = 0;
    for (;;) {
        int client = accept(listener, 0, 0);
        char request[999] = "";
        int value;
        int status = 200;
        if (read(client, request, sizeof request - 1) > 0 && sscanf(request, "%*s /%d", &value) == 1) {
            int is_copied = *request == 'C' || forward(ips[2], value);
#ifdef FIXED
            if (!is_copied) status = 500;
#endif
            if (status == 200) stored = value;
        } else if (!stored) {
            status = 404;
        }
        dprintf(client, "HTTP/1.0 %d -\r\n\r\n%d\n", status, stored);
        close(client);
    }
}
