"""Small programs that send signals and wait for them. Each must print the same on the kernel and in a world."""

import fcntl
import mmap
import os
import select
import signal
import socket
import struct
import threading
import time
from signal import (
    SIGCHLD,
    SIGCONT,
    SIGIO,
    SIGKILL,
    SIGRTMIN,
    SIGSTOP,
    SIGTERM,
    SIGUSR1,
    SIGUSR2,
)

from raw import INVALID_TIME, block, call, mask, packed, room, take_signal, timespec
from runner import (
    attempt,
    exit_code,
    forked,
    interrupted,
    lasts,
    later,
    main,
    pair,
    program,
    settle,
    wait_until,
)

SI_QUEUE = -1
# Above the largest `pid_max`.
NO_PROCESS = 5_000_000


def queued(number, value):
    return packed("iii4xiiq96x", number, 0, SI_QUEUE, os.getpid(), os.getuid(), value)


def senders(process, number):
    """Returns each call that sends a signal to a process or to its first thread."""
    return [
        ("kill", process, number),
        ("tkill", process, number),
        ("tgkill", process, process, number),
        ("rt_sigqueueinfo", process, number, queued(number, 7)),
        ("rt_tgsigqueueinfo", process, process, number, queued(number, 8)),
        ("pidfd_send_signal", os.pidfd_open(process), number),
    ]


def handled(number):
    """Returns a list that grows with each of these signals."""
    seen = []
    signal.signal(number, lambda *_: seen.append(int(number)))
    return seen


def suspend():
    return call("rt_sigsuspend", mask(), 8)


def read_signals(file):
    return attempt(lambda: list(struct.iter_unpack("I4xi32xi80x", os.read(file, 1_024))))


@program
def each_call_that_sends_a_signal_ends_a_wait_for_it():
    block(SIGUSR1)
    for sender in senders(os.getpid(), SIGUSR1):
        threading.Timer(0.02, call, sender).start()
        number, code, value = take_signal(SIGUSR1)
        print(sender[0], number, code == SI_QUEUE, value)


@program
def each_call_that_sends_a_signal_ends_a_sleeping_process():
    for number in [SIGTERM, SIGKILL]:
        for place in range(6):
            child = forked(time.sleep, 100)
            time.sleep(0.01)
            print(call(*senders(child, number)[place]), exit_code(child))


@program
def a_signal_to_the_own_process_is_handled_before_the_call_returns():
    seen = handled(SIGUSR1)
    print([(call(*sender), len(seen)) for sender in senders(os.getpid(), SIGUSR1)])


@program
def signals_that_cannot_be_sent():
    print([call(*sender) for sender in senders(os.getpid(), 99)], [call(*sender) for sender in senders(os.getpid(), 0)])
    print(call("kill", NO_PROCESS), call("tkill", NO_PROCESS), call("tgkill", os.getpid(), NO_PROCESS))
    print(call("pidfd_send_signal", 1), call("pidfd_send_signal", 999))


@program
def the_directory_of_a_process_takes_signals():
    seen = handled(SIGUSR1)
    print(call("pidfd_send_signal", os.open(f"/proc/{os.getpid()}", os.O_DIRECTORY), SIGUSR1), seen)


@program
def a_signal_reaches_a_whole_group():
    for number in [SIGTERM, SIGKILL]:
        children = [forked(time.sleep, 100) for _ in range(3)]
        for child in children:
            os.setpgid(child, children[0])
        os.killpg(children[0], number)
        print([exit_code(child) for child in children])


@program
def a_signal_goes_to_the_thread_that_does_not_block_it():
    handled(SIGUSR1)
    block(SIGUSR1)
    thread = threading.Thread(target=lambda: print(suspend()))
    thread.start()
    settle()
    os.kill(os.getpid(), SIGUSR1)
    thread.join()


@program
def only_real_time_signals_are_queued():
    block(SIGUSR1, SIGRTMIN)
    for value, number in enumerate([SIGRTMIN, SIGUSR1] * 2):
        call("rt_sigqueueinfo", os.getpid(), number, queued(number, value))
    print([take_signal(SIGUSR1, SIGRTMIN, timeout=0) for _ in range(4)])


@program
def a_wait_for_a_signal_ends_without_it():
    print(lasts(0.02, lambda: take_signal(SIGUSR1, timeout=0.02)))
    print([interrupted(take_signal, SIGUSR1, restart=restart) for restart in [False, True]])
    print(call("rt_sigtimedwait", mask(SIGUSR1), None, INVALID_TIME, 8), call("rt_sigtimedwait", mask(SIGUSR1), None, None, 4))


@program
def pause_and_suspend_never_restart():
    print([(interrupted(call, "pause", restart=it), interrupted(suspend, restart=it)) for it in [False, True]])
    print(call("rt_sigsuspend", mask(), 4))


@program
def a_call_with_a_mask_lets_a_signal_in_and_blocks_it_again():
    seen, poll = handled(SIGUSR1), select.epoll()
    block(SIGUSR1)
    for waiting in [
        ("rt_sigsuspend", mask(), 8),
        ("ppoll", None, 0, None, mask(), 8),
        ("pselect6", 0, None, None, None, None, packed("PN", mask(), 8)),
        ("epoll_pwait", poll.fileno(), room(12), 1, -1, mask(), 8),
        ("epoll_pwait2", poll.fileno(), room(12), 1, None, mask(), 8),
    ]:
        os.kill(os.getpid(), SIGUSR1)
        print(waiting[0], call(*waiting), len(seen))
        threading.Timer(0.02, os.kill, (os.getpid(), SIGUSR1)).start()
        print(call(*waiting), len(seen), signal.pthread_sigmask(signal.SIG_BLOCK, []) == {SIGUSR1})


@program
def a_call_with_a_mask_keeps_a_signal_out():
    poll, alarm = select.epoll(), mask(signal.SIGALRM)
    print(interrupted(call, "ppoll", None, 0, timespec(0.05), alarm, 8))
    print(interrupted(call, "pselect6", 0, None, None, None, timespec(0.05), packed("PN", alarm, 8)))
    print(interrupted(call, "epoll_pwait", poll.fileno(), room(12), 1, 50, alarm, 8))


@program
def ignored_and_blocked_signals_interrupt_nothing():
    signal.signal(SIGUSR1, signal.SIG_IGN)
    block(SIGUSR2)
    poll = select.epoll()
    for waiting in [("nanosleep", timespec(0.05)), ("poll", None, 0, 50), ("epoll_wait", poll.fileno(), room(12), 1, 50)]:
        child = forked(lambda: [(time.sleep(0.01), os.kill(os.getppid(), it)) for it in [SIGUSR1, SIGUSR2, signal.SIGWINCH]])
        print(lasts(0.05, call, *waiting), exit_code(child))


@program
def a_stopped_process_does_nothing_until_it_is_continued():
    counts = memoryview(mmap.mmap(-1, 16)).cast("q")

    def count(place):
        while True:
            counts[place] += 1
            time.sleep(0.005)

    child = forked(lambda: (threading.Thread(target=count, args=[1]).start(), count(0)))
    wait_until(lambda: all(counts))
    os.kill(child, SIGSTOP)
    print(os.WSTOPSIG(os.waitpid(child, os.WUNTRACED)[1]))
    before = list(counts)
    settle()
    print(list(counts) == before)

    os.kill(child, SIGCONT)
    print(os.WIFCONTINUED(os.waitpid(child, os.WCONTINUED)[1]))
    wait_until(lambda: counts[0] > before[0] and counts[1] > before[1])
    os.kill(child, SIGKILL)
    print(exit_code(child))


@program
def a_process_stops_itself():
    block(SIGCHLD)
    for number in [SIGCONT, SIGKILL]:
        child = forked(signal.raise_signal, SIGSTOP)
        print(take_signal(SIGCHLD), os.waitid(os.P_PID, child, os.WSTOPPED).si_code)
        os.kill(child, number)
        print(exit_code(child), take_signal(SIGCHLD)[0])


@program
def a_signal_waits_for_a_stopped_process():
    child = forked(time.sleep, 100)
    os.kill(child, SIGSTOP)
    os.waitpid(child, os.WUNTRACED)
    os.kill(child, SIGTERM)
    settle()
    print(os.waitpid(child, os.WNOHANG))
    os.kill(child, SIGCONT)
    print(exit_code(child))


@program
def a_sleep_goes_on_after_a_stop():
    child = forked(lambda: print(lasts(0.2, call, "nanosleep", timespec(0.2))))
    for number in [SIGSTOP, SIGCONT]:
        time.sleep(0.05)
        os.kill(child, number)
    print(exit_code(child))


@program
def input_sends_its_signal():
    seen = handled(SIGIO)
    block(SIGIO)
    for reader, writer in [os.pipe(), *([end.detach() for end in ends] for ends in [socket.socketpair(), pair()])]:
        fcntl.fcntl(reader, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(reader, fcntl.F_SETFL, os.O_ASYNC)
        later(os.write, writer, b"x")
        print(call("ppoll", None, 0, timespec(100), mask(), 8), seen)


@program
def the_end_of_a_parent_sends_its_signal():
    (reader, writer), set_signal = os.pipe(), 1
    block(SIGUSR1)

    def orphan():
        call("prctl", set_signal, SIGUSR1)
        os.kill(os.getppid(), SIGTERM)
        os.write(writer, bytes(take_signal(SIGUSR1)[:1]))

    print(exit_code(forked(lambda: (forked(orphan), signal.pause()))), os.read(reader, 1))


@program
def a_signal_descriptor_returns_several_signals():
    block(SIGUSR1, SIGRTMIN)
    file = call("signalfd", -1, mask(SIGUSR1, SIGRTMIN), 8)
    for value, number in enumerate([SIGRTMIN, SIGRTMIN, SIGUSR1]):
        call("rt_sigqueueinfo", os.getpid(), number, queued(number, value))
    print(attempt(os.read, file, 100), read_signals(file), signal.sigpending())


@program
def a_signal_descriptor_gets_another_mask():
    block(SIGUSR1, SIGUSR2)
    file = call("signalfd4", -1, mask(SIGUSR1), 8, os.O_NONBLOCK)
    os.kill(os.getpid(), SIGUSR2)
    print(read_signals(file), call("signalfd4", file, mask(SIGUSR2), 8) == file, read_signals(file))
    print(call("signalfd4", 1, mask(), 8), call("signalfd4", -1, mask(), 4), call("signalfd4", -1, mask(), 8, 1))


@program
def a_child_reads_its_own_signals_from_an_inherited_descriptor():
    block(SIGUSR1, SIGUSR2)
    file = call("signalfd4", -1, mask(SIGUSR1, SIGUSR2), 8)
    os.kill(os.getpid(), SIGUSR1)
    for wait in [lambda: None, lambda: select.select([file], [], [])]:
        child = forked(lambda wait=wait: (wait(), print(read_signals(file))))
        settle()
        os.kill(child, SIGUSR2)
        exit_code(child)
    print(read_signals(file))


main()
