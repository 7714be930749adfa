// With -DLIBRARY a library, and else a program that calls it while all signals are blocked, and then needs its handler of SIGTRAP.
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#ifdef LIBRARY
int twice(int number) { return 2 * number; }
#else
int twice(int number);
static volatile int traps;
static void count(int signal) { traps += signal == SIGTRAP; }

int main(void) {
    sigset_t all, before, during;
    sigfillset(&all);
    signal(SIGTRAP, count);
    for (int round = 1;; round++, usleep(50000)) {
        sigprocmask(SIG_SETMASK, &all, &before);
        int result = twice(round);
        sigprocmask(SIG_SETMASK, &before, &during);
        __asm__("int3");
        if (result != 2 * traps || !sigismember(&during, SIGTRAP)) abort();
        fprintf(stderr, "round %d is over {next: %s}\n", round, round % 2 ? "even" : "odd");
        fprintf(stderr, "{\"antithesis_assert\":{\"hit\":true,\"message\":\"it goes on\"}}\n");
    }
}
#endif
