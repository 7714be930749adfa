//! Programs in C that use the processor in ways which no system call shows.

use super::sandboxes::{Ending, run_command};

const HEADERS: [&str; 8] =
    ["cpuid", "immintrin", "pthread", "signal", "stdatomic", "stdio", "time", "unistd"];

/// Compiles a program with these options, and runs it with each seed.
fn run<const N: usize>(code: &str, options: &str, seeds: [u64; N]) -> [Ending; N] {
    let data = tempfile::tempdir().unwrap();
    std::fs::write(
        data.path().join("main.c"),
        HEADERS.map(|name| format!("#include <{name}.h>\n")).concat() + code,
    )
    .unwrap();
    let mut compiler = std::process::Command::new("sh");
    compiler.args(["-c", &format!("cc -w -pthread -mrdrnd -mrdseed main.c {options}")]).current_dir(&data);
    assert!(compiler.status().unwrap().success());
    seeds.map(|seed| run_command(seed, &["./a.out"], data.path()))
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn the_random_numbers_of_the_processor_come_from_the_seed() {
    let code = r#"int main(void) {
        unsigned short small; unsigned middle, a, b, c, d; unsigned long long large, unchecked;
        while (!_rdrand16_step(&small) || !_rdseed32_step(&middle) || !_rdrand64_step(&large));
        _rdrand64_step(&unchecked);
        __cpuid(1, a, b, c, d);
        printf("%u %x %x %llx %llx", b >> 24, small, middle, large, unchecked);
    }"#;
    for options in ["-O0", "-O2 -static", "-O2 -shared -fPIC -o libmain.so && cc ./libmain.so"] {
        let [one, again, other] = run(code, options, [1, 1, 2]).map(|ending| ending.text);
        let differing = one.split(' ').zip(other.split(' ')).filter(|(one, other)| one != other).count();
        assert!(
            one == again && one.starts_with("0 ") && differing == 4,
            "{options}: {one}, {again}, {other}"
        );
    }
}

/// Returns a program that waits in this loop for a thread which sleeps, and then prints what depends on where
/// it was stopped.
fn waiting_in(the_loop: &str) -> String {
    r#"static atomic_int flag, lock = 1; static volatile long mark, seen;
    static void *other(void *unused) { usleep(300); seen = mark; flag = 1; lock = 0; return 0; }
    int main(void) {
        pthread_t thread; struct timespec now; sigset_t all;
        sigfillset(&all); sigprocmask(SIG_BLOCK, &all, 0);
        pthread_create(&thread, 0, other, 0);
        LOOP
        clock_gettime(CLOCK_MONOTONIC, &now); sigprocmask(SIG_BLOCK, 0, &all);
        printf("%d %ld %ld", sigismember(&all, SIGTRAP), seen, now.tv_nsec);
    }"#
    .replace("LOOP", the_loop)
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn a_thread_that_spins_on_memory_is_switched_away_at_an_exact_point() {
    for (the_loop, options) in [
        ("while (!flag) _mm_pause();", "-O2"),
        (
            "int set = epoll_create(1); while (!flag) epoll_wait(set, &all, 1, 0);",
            "-O1 -include sys/epoll.h -Wno-incompatible-pointer-types",
        ),
        ("while (atomic_exchange(&lock, 1));", "-O0"),
        ("while (!flag) for (int round = 0; round < 30; round++) mark = round;", "-O1"),
    ] {
        let endings = run(&waiting_in(the_loop), options, [1; 4]);
        assert!(endings[0].text.starts_with("1 ") && endings[0].inexact.is_none(), "{the_loop}: {endings:?}");
        assert!(endings.iter().all(|ending| *ending == endings[0]), "{the_loop}: {endings:?}");
    }
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn a_look_at_a_working_thread_does_not_take_its_pending_trap_for_a_step() {
    let code = r#"int main(void) {
            sigset_t set;
            sigfillset(&set);
            sigprocmask(SIG_BLOCK, &set, 0);
            raise(SIGTRAP);
            for (volatile int round = 0; round < 100000000; round++);
            sigpending(&set);
            printf("%d", sigismember(&set, SIGTRAP));
        }"#;
    assert_eq!(run(code, "-O1", [1])[0].text, "1");
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn a_loop_that_counts_its_rounds_in_memory_is_interrupted_and_reported() {
    let [ending] =
        run(&waiting_in(r#"while (!flag) asm volatile("addq $256, %0" : "+m"(mark));"#), "-O2", [1]);
    assert!(
        ending.text.starts_with("1 ") && ending.inexact.is_some_and(|why| why.contains("\"a.out\" computed"))
    );
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn absent_and_undecided_calls_are_named() {
    let [ending] = run(
        r#"int main(void) { syscall(425, 0, 0); printf("%m"); syscall(250, -1); syscall(999); }"#,
        "",
        [1],
    );
    let named: Vec<_> = ending.differences.iter().map(|text| text.split([',']).next().unwrap()).collect();
    let expected =
        ["999 is not simulated", "io_uring_setup is absent from the simulator", "keyctl is not simulated"];
    assert_eq!(named, expected.map(|text| format!("the system call {text}")));
    assert_eq!(ending.text, "Function not implemented");
}

#[test]
#[ignore = "real: needs ptrace and namespaces"]
fn a_call_that_blocks_in_the_kernel_all_the_same_is_made_again_and_named() {
    // Opening a file waits until another descriptor gives up its lease.
    let code = r#"static int leased;
    static void *other(void *unused) { usleep(3000); close(leased); return 0; }
    int main(void) {
        pthread_t thread;
        signal(SIGIO, SIG_IGN); leased = open("main.c", O_RDONLY); fcntl(leased, F_SETLEASE, F_RDLCK);
        pthread_create(&thread, 0, other, 0);
        printf("%d", open("main.c", O_WRONLY) > 0);
    }"#;
    let [ending] = run(code, "-D_GNU_SOURCE -include fcntl.h", [1]);
    assert!(
        ending.text == "1" && ending.differences.iter().any(|it| it.contains("openat has blocked")),
        "{ending:?}"
    );
}
