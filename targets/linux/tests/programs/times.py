"""Small programs with clocks, sleeps and timers. Each must print the same on the kernel and in a world."""

import ctypes
import os
import select
import signal
import struct
import sys
import threading
import time
from signal import SIGALRM, SIGUSR1
from time import CLOCK_BOOTTIME, CLOCK_MONOTONIC, CLOCK_REALTIME

import raw
from raw import (
    INVALID_TIME,
    UNMAPPED,
    block,
    call,
    room,
    seconds,
    sigevent,
    take_signal,
    timespec,
    timeval,
)
from runner import (
    attempt,
    events,
    exit_code,
    forked,
    interrupted,
    lasts,
    later,
    main,
    program,
    settle,
)

ABSOLUTE = 1
CLOCKS = [CLOCK_REALTIME, CLOCK_MONOTONIC, CLOCK_BOOTTIME]
NO_CLOCK = 99


def is_now(moment):
    return abs(moment - time.time()) < 100


def setting(name, *arguments, unit=10**9):
    """Returns the interval and the remaining time that a call reports in its last argument, in hundreds of seconds."""
    value = room(32)
    return call(name, *arguments, value) or [round(seconds(value, offset, unit) / 100) for offset in (0, 16)]


def posix_timer(event, clock=CLOCK_MONOTONIC):
    timer = room(4)
    return call("timer_create", clock, event, timer) or struct.unpack("i", timer)[0]


def timer_file(first, interval=0, flags=0):
    timer = call("timerfd_create", CLOCK_MONOTONIC, flags)
    call("timerfd_settime", timer, 0, timespec(interval, first))
    return timer


def expiries(timer):
    return attempt(lambda: struct.unpack("Q", os.read(timer, 8))[0])


@program
def all_calls_report_the_same_time_of_day():
    value = room(16)
    print(call("gettimeofday", value, room(8)), is_now(seconds(value, unit=10**6)), call("gettimeofday"))
    print(is_now(call("time")), call("time", value) == struct.unpack_from("q", value)[0])
    coarse = 5
    for clock in [CLOCK_REALTIME, coarse, time.CLOCK_TAI]:
        print(call("clock_gettime", clock, value), is_now(seconds(value)), is_now(time.clock_gettime(clock)))


@program
def the_calls_of_ntp_report_the_time_of_day():
    for arguments in [("adjtimex",), ("clock_adjtime", CLOCK_REALTIME)]:
        # With no mode set, these calls only read.
        state = room(208)
        print(call(*arguments, state) in range(6), is_now(struct.unpack_from("q", state, 72)[0]))
    print(call("adjtimex", UNMAPPED), [call("clock_adjtime", it, room(208)) for it in [CLOCK_MONOTONIC, NO_CLOCK]])


@program
def clocks_refuse_invalid_arguments():
    print(call("clock_gettime", NO_CLOCK, room(16)), attempt(time.clock_gettime, NO_CLOCK))
    print(call("clock_gettime", CLOCK_MONOTONIC, UNMAPPED), call("gettimeofday", UNMAPPED), call("time", UNMAPPED))
    print(call("settimeofday", INVALID_TIME), [call("clock_settime", it, INVALID_TIME) for it in [*CLOCKS, NO_CLOCK]])


@program
def clocks_have_a_resolution():
    for clock in range(8):
        value = room(16)
        print(call("clock_getres", clock, value), 0 < seconds(value) <= 0.01, time.clock_getres(clock) == seconds(value))
    print(call("clock_getres", CLOCK_MONOTONIC), call("clock_getres", NO_CLOCK, room(16)))


@program
def the_uptime_is_the_same_everywhere():
    info = room(112)
    print(call("sysinfo", info), abs(struct.unpack_from("q", info)[0] - time.clock_gettime(CLOCK_BOOTTIME)) < 100)
    with open("/proc/uptime") as file:
        print(abs(float(file.read().split()[0]) - time.clock_gettime(CLOCK_BOOTTIME)) < 100)


@program
def ticks_pass_during_a_sleep():
    before = call("times")
    settle()
    print(5 <= call("times", room(32)) - before < 10_000)


@program
def a_sleep_uses_no_processor_time():
    def used():
        value, usage = room(16), room(144)
        call("clock_gettime", time.CLOCK_PROCESS_CPUTIME_ID, value)
        call("getrusage", 0, usage)
        of_thread = time.clock_gettime(time.pthread_getcpuclockid(threading.get_ident()))
        return [seconds(value), seconds(usage, unit=10**6), time.process_time(), time.thread_time(), of_thread, os.times().user]

    before = used()
    time.sleep(0.4)
    print([0 <= now - then < 0.3 for then, now in zip(before, used(), strict=True)], call("getrusage", 7, room(144)))


@program
def a_loop_uses_processor_time():
    for clock in [time.process_time, time.thread_time]:
        end = clock() + 0.002
        while clock() < end:
            pass
        print(clock.__name__)


@program
def timers_of_processor_time_run_only_in_a_loop():
    for timer, number in [(signal.ITIMER_VIRTUAL, signal.SIGVTALRM), (signal.ITIMER_PROF, signal.SIGPROF)]:
        fired = []
        signal.signal(number, lambda number, _, fired=fired: fired.append(number))
        signal.setitimer(timer, 0.15)
        time.sleep(0.2)
        print(fired, signal.setitimer(timer, 0.005)[0] > 0)
        while not fired:
            time.monotonic()
        print(fired, signal.getitimer(timer))


@program
def sleeps_last_their_time():
    print(lasts(0.02, call, "nanosleep", timespec(0.02)), call("nanosleep", timespec(0)))
    for clock in CLOCKS:
        print(lasts(0.02, call, "clock_nanosleep", clock, 0, timespec(0.02)))
        end = time.clock_gettime(clock) + 0.02
        print(call("clock_nanosleep", clock, ABSOLUTE, timespec(end + 0.001)), time.clock_gettime(clock) >= end)
        print(call("clock_nanosleep", clock, ABSOLUTE, timespec(1)))


@program
def sleeps_refuse_invalid_arguments():
    for value in [INVALID_TIME, timespec(-1), UNMAPPED]:
        print(call("nanosleep", value), call("clock_nanosleep", CLOCK_MONOTONIC, 0, value))
    print(call("clock_nanosleep", NO_CLOCK, 0, timespec(0.01)))


@program
def an_interrupted_sleep_reports_the_rest_and_never_restarts():
    for arguments in [("nanosleep",), ("clock_nanosleep", CLOCK_MONOTONIC, 0)]:
        for restart in [False, True]:
            left = room(16)
            print(interrupted(call, *arguments, timespec(500), left, restart=restart), 400 < seconds(left) < 501)
    left = timespec(7)
    print(interrupted(call, "clock_nanosleep", CLOCK_REALTIME, ABSOLUTE, timespec(2**62), left), seconds(left))


@program
def an_alarm_and_the_real_timer_are_one():
    print(call("alarm", 500), setting("getitimer", 0, unit=10**6))
    print(setting("setitimer", 0, timeval(200, 300), unit=10**6), setting("getitimer", 0, unit=10**6))
    print(round(call("alarm", 0) / 100), setting("getitimer", 0), call("alarm", 0))
    print(call("setitimer", 9, timeval(0, 1)), call("setitimer", 0, INVALID_TIME * 2), setting("getitimer", 9))


@program
def the_real_timer_repeats():
    block(SIGALRM)
    call("setitimer", 0, timeval(0.01, 0.01))
    print([take_signal(SIGALRM) for _ in range(3)])


@program
def a_child_inherits_no_timer_and_exec_keeps_only_the_alarm():
    timer = posix_timer(sigevent(SIGUSR1))
    call("alarm", 500)
    exit_code(forked(lambda: print(call("alarm", 0), setting("timer_gettime", timer))))
    script = f"from raw import *; print(call('alarm') > 400, call('timer_gettime', {timer}, room(32)))"
    os.chdir(sys.path[0])
    os.execv(sys.executable, [sys.executable, "-SBc", script])


@program
def a_posix_timer_reports_what_is_left():
    for clock in CLOCKS:
        timer = posix_timer(sigevent(0, notify=raw.SIGEV_NONE), clock)
        print(setting("timer_settime", timer, 0, timespec(200, 500)), setting("timer_gettime", timer))
        end = time.clock_gettime(clock) + 300
        print(setting("timer_settime", timer, ABSOLUTE, timespec(0, end)), setting("timer_gettime", timer))
        print(call("timer_delete", timer), setting("timer_gettime", timer), call("timer_delete", timer))


@program
def posix_timers_refuse_invalid_arguments():
    print(posix_timer(None, NO_CLOCK), posix_timer(sigevent(99)), posix_timer(sigevent(SIGUSR1, notify=9)))
    print(call("timer_settime", posix_timer(None), 0, INVALID_TIME * 2))
    print(call("timer_settime", 77, 0, timespec(0, 1)), call("timer_getoverrun", 77))


@program
def the_signal_of_a_posix_timer_has_its_value():
    block(SIGUSR1, SIGALRM)
    to_thread = sigevent(SIGUSR1, 12, raw.SIGEV_THREAD_ID, threading.get_native_id())
    for event in [sigevent(SIGUSR1, 11), to_thread, None]:
        timer = posix_timer(event)
        call("timer_settime", timer, 0, timespec(0, 0.01))
        number, code, value = take_signal(SIGUSR1, SIGALRM)
        print(number, code, value if event else value == timer, call("timer_getoverrun", timer))


@program
def a_posix_timer_counts_the_signals_that_it_could_not_send():
    block(signal.SIGRTMIN)
    timer = posix_timer(sigevent(signal.SIGRTMIN))
    call("timer_settime", timer, 0, timespec(0.01, 0.01))
    settle()
    print(take_signal(signal.SIGRTMIN), call("timer_getoverrun", timer) >= 5)


@program
def a_posix_timer_calls_a_function():
    calls, timer = threading.Semaphore(0), ctypes.c_void_p()
    function = ctypes.CFUNCTYPE(None, ctypes.c_int)(lambda value: value == 5 and calls.release())
    event = sigevent(0, 5, raw.SIGEV_THREAD, ctypes.cast(function, ctypes.c_void_p).value)
    raw.C.timer_create(CLOCK_MONOTONIC, event, ctypes.byref(timer))
    raw.C.timer_settime(timer, 0, timespec(0.02, 0.02), None)
    print([calls.acquire() for _ in range(3)])
    # A return would free the function while the timer still calls it.
    os._exit(0)


@program
def a_timer_descriptor_reports_what_is_left():
    for clock in CLOCKS:
        timer = call("timerfd_create", clock)
        print(setting("timerfd_settime", timer, 0, timespec(200, 500)), setting("timerfd_gettime", timer))
        end = time.clock_gettime(clock) + 300
        print(setting("timerfd_settime", timer, ABSOLUTE, timespec(0, end)), setting("timerfd_gettime", timer))
        print(setting("timerfd_settime", timer, 0, timespec(0, 0)), setting("timerfd_gettime", timer))


@program
def timer_descriptors_refuse_invalid_arguments():
    timer = timer_file(500, flags=os.O_NONBLOCK | os.O_CLOEXEC)
    print(call("timerfd_create", NO_CLOCK), call("timerfd_create", CLOCK_MONOTONIC, 1), os.get_inheritable(timer))
    print([call("timerfd_settime", timer, *it) for it in [(0, INVALID_TIME * 2), (0, timespec(0, -1)), (8, timespec(0, 1))]])
    print([(call("timerfd_settime", it, 0, timespec(0, 1)), setting("timerfd_gettime", it)) for it in [1, 999]])
    print(expiries(timer), attempt(os.read, timer, 4), attempt(os.write, timer, bytes(8)))


@program
def a_timer_descriptor_is_never_writable():
    timer = timer_file(500)
    print(events(timer), select.select([timer], [timer], [timer], 0))


@program
def a_timer_descriptor_counts_until_it_is_set_again():
    timer = timer_file(0.01, 0.01, os.O_NONBLOCK)
    settle()
    print(expiries(timer) >= 9, len(select.select([timer], [], [])[0]))
    call("timerfd_settime", timer, 0, timespec(0, 500))
    print(expiries(timer))


@program
def a_timer_descriptor_counts_from_a_time_in_the_past():
    timer = call("timerfd_create", CLOCK_REALTIME)
    call("timerfd_settime", timer, ABSOLUTE, timespec(1_000, time.time() - 2_500))
    print(expiries(timer), setting("timerfd_gettime", timer))


@program
def a_closed_timer_descriptor_leaves_epoll():
    for close in [
        os.close,
        lambda it: call("dup2", 1, it),
        lambda it: call("dup3", 1, it),
        lambda it: call("close_range", it, it),
    ]:
        poll, timer = select.epoll(), timer_file(0.01, 0.01)
        poll.register(timer, select.EPOLLIN)
        close(timer)
        print(poll.poll(0.04))


@program
def a_copy_of_a_timer_descriptor_is_the_same_timer():
    timer = timer_file(0.05)
    copy = os.dup(timer)
    os.close(timer)
    print(expiries(copy))
    exit_code(forked(call, "timerfd_settime", copy, 0, timespec(300, 0.05)))
    print(expiries(copy), setting("timerfd_gettime", copy))


@program
def a_read_of_a_timer_descriptor_restarts():
    timer = timer_file(0)
    print(interrupted(call, "read", timer, room(8), 8))
    later(call, "timerfd_settime", timer, 0, timespec(0, 0.01))
    print(interrupted(call, "read", timer, room(8), 8, restart=True))


main()
