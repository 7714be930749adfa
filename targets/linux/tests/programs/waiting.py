"""Small programs that wait for descriptors, locks, futexes and queues. Each must print the same on the kernel and in a world."""

import contextlib
import errno
import fcntl
import mmap
import os
import select
import signal
import socket
import struct
import termios
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from ctypes import c_char

from raw import (
    INVALID_TIME,
    UNMAPPED,
    C,
    block,
    call,
    packed,
    room,
    seconds,
    sigevent,
    take_signal,
    text,
    timespec,
    timeval,
    vector,
)
from runner import (
    attempt,
    exit_code,
    forked,
    interrupted,
    lasts,
    later,
    main,
    program,
    settle,
    wait_until,
)

LARGE = bytes(range(251)) * 3_000
WAIT, WAKE, REQUEUE, CMP_REQUEUE, WAKE_OP, LOCK_PI, UNLOCK_PI, TRYLOCK_PI, WAIT_BITSET, WAKE_BITSET = 0, 1, *range(3, 11)
PRIVATE, REALTIME = 128, 256
IPC_RMID, GETVAL, SETVAL, IPC_NOWAIT, SEM_UNDO = 0, 12, 16, 0o4000, 0x1000


def background(function, *arguments):
    return ThreadPoolExecutor().submit(function, *arguments)


def read_all(reader):
    return b"".join(iter(lambda: os.read(reader, 50_000), b""))


def unix_pair(kind=socket.SOCK_STREAM):
    return [end.detach() for end in socket.socketpair(type=kind)]


def full_pipe():
    reader, writer = os.pipe()
    os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
    return reader, writer


def polls(reader, timeout):
    """Returns each call that waits for so many seconds until a descriptor is readable."""
    epoll, milliseconds = call("epoll_create1"), round(timeout * 1_000)
    call("epoll_ctl", epoll, 1, reader, packed("=IQ", select.EPOLLIN, 0))
    return [
        ("poll", packed("ihh", reader, select.POLLIN, 0), 1, milliseconds),
        ("ppoll", packed("ihh", reader, select.POLLIN, 0), 1, timespec(timeout)),
        ("select", reader + 1, packed("Q", 1 << reader), None, None, timeval(timeout)),
        ("pselect6", reader + 1, packed("Q", 1 << reader), None, None, timespec(timeout)),
        ("epoll_wait", epoll, room(12), 1, milliseconds),
        ("epoll_pwait", epoll, room(12), 1, milliseconds),
        ("epoll_pwait2", epoll, room(12), 1, timespec(timeout)),
    ]


@program
def polls_end_with_their_time():
    print([lasts(0.02, call, *poll) for poll in polls(os.pipe()[0], 0.02)], [call(*poll) for poll in polls(os.pipe()[0], 0)])


@program
def polls_end_with_input():
    reader, writer = os.pipe()
    for poll in polls(reader, 500):
        threading.Timer(0.02, os.write, (writer, b"x")).start()
        print(poll[0], call(*poll), os.read(reader, 9))


@program
def polls_never_restart():
    print([interrupted(call, *poll, restart=restart) for restart in [False, True] for poll in polls(os.pipe()[0], 500)])


@program
def polls_report_the_rest_of_their_time():
    reader, writer = os.pipe()
    for poll in polls(reader, 0.02)[1:4]:
        print(poll[0], call(*poll), seconds(poll[-1]))
    for poll in polls(reader, 500)[1:4]:
        threading.Timer(0.02, os.write, (writer, b"x")).start()
        print(call(*poll), 400 < seconds(poll[-1]) <= 500, os.read(reader, 1))


@program
def polls_refuse_invalid_arguments():
    epoll, entries = call("epoll_create1"), packed("ihhihh", 60, select.POLLIN, 0, -1, select.POLLIN, 7)
    print(call("poll", entries, 2, -1), struct.unpack("6xh6xh", entries), call("poll", UNMAPPED, 1, -1))
    print(call("select", 61, packed("Q", 1 << 60)), call("select", -1), call("select", 0, None, None, None, timeval(-1)))
    print(call("ppoll", None, 0, INVALID_TIME), call("pselect6", 0, None, None, None, INVALID_TIME))
    print([call("epoll_wait", file, room(12), count, -1) for file, count in [(epoll, 0), (os.pipe()[0], 1), (999, 1)]])
    print(call("epoll_pwait2", epoll, room(12), 1, INVALID_TIME))


@program
def the_end_of_a_pipe_is_no_exception():
    reader, writer = os.pipe()
    later(os.close, writer)
    print([len(it) for it in select.select([reader], [], [reader])], lasts(0.02, select.select, [], [], [reader], 0.02))


@program
def a_descriptor_that_is_added_ends_a_wait_of_epoll():
    inner, outer, counter = select.epoll(), select.epoll(), os.eventfd(1)
    outer.register(inner, select.EPOLLIN)
    later(inner.register, counter, select.EPOLLIN | select.EPOLLONESHOT)
    print(len(outer.poll()), len(inner.poll()), inner.poll(0.01))
    later(inner.modify, counter, select.EPOLLIN)
    print(len(inner.poll()))


@program
def a_polling_thread_lets_a_sleep_end():
    reader, word = os.pipe2(os.O_NONBLOCK)[0], room(4)
    child = forked(time.sleep, 100)
    others = [
        ("read", reader, word, 1),
        ("ioctl", reader, termios.FIONREAD, word),
        ("sched_yield",),
        ("stat", b"none", room(144)),
    ]
    for poll in [*polls(reader, 0), *others, ("wait4", child, None, os.WNOHANG), ("kill", child, 0), ("futex", word, WAIT, 1)]:
        sleep = background(time.sleep, 0.005)
        while not sleep.done():
            call(*poll)
        print(poll[0])
    os.kill(child, signal.SIGKILL)


@program
def a_blocking_write_delivers_everything():
    for make in [os.pipe, unix_pair]:
        for write in [lambda to: os.write(to, LARGE), lambda to: os.writev(to, [LARGE[:70_001], b"", LARGE[70_001:]])]:
            reader, writer = make()
            received = background(read_all, reader)
            print(write(writer), os.close(writer), received.result() == LARGE)


@program
def an_interrupted_write_returns_what_it_has_written():
    for restart in [False, True]:
        print(
            [
                0 < interrupted(call, "write", make()[1], LARGE * 9, 9 * len(LARGE), restart=restart) < 9 * len(LARGE)
                for make in [os.pipe, unix_pair]
            ]
        )


@program
def reads_and_writes_of_a_pipe_restart():
    reader, writer = full_pipe()
    print(interrupted(call, "write", writer, b"x", 1))
    later(os.read, reader, 1 << 20)
    print(interrupted(call, "write", writer, b"x", 1, restart=True), os.read(reader, 9))
    for read in [
        ("read", reader, room(9), 9),
        ("readv", reader, vector(room(1), room(8)), 2),
        ("preadv2", reader, vector(room(9)), 1, -1),
    ]:
        print(interrupted(call, *read))
        later(os.write, writer, b"abc")
        print(interrupted(call, *read, restart=True))


@program
def calls_on_a_pipe_that_do_not_wait():
    reader, writer = os.pipe()
    print(call("read", reader, room(1), 0), call("write", full_pipe()[1], b"", 0), call("pread64", reader, room(1), 1))
    print(call("read", writer, room(1), 1), call("write", reader, b"x", 1))
    os.set_blocking(writer, False)
    print(os.write(writer, LARGE) == fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ), attempt(os.write, writer, b"x"))


@program
def a_short_write_fits_into_the_last_page_of_a_pipe():
    _reader, writer = os.pipe()
    os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ) - 4_096))
    print([os.write(writer, bytes(1_000)) for _ in range(4)])


@program
def each_way_to_close_a_pipe_ends_a_wait_at_its_other_end():
    for close in [
        os.close,
        lambda it: call("dup2", 1, it),
        lambda it: call("dup3", 1, it),
        lambda it: call("close_range", it, it),
    ]:
        reader, writer = os.pipe()
        threading.Timer(0.02, close, [writer]).start()
        print(os.read(reader, 1))
        reader, writer = full_pipe()
        threading.Timer(0.02, close, [reader]).start()
        print(attempt(os.write, writer, b"x"))


@program
def splice_and_its_kin_wait_for_input():
    file = os.open("file", os.O_RDWR | os.O_CREAT)
    for name, *rest in [
        ("splice", None, file, None, 99),
        ("splice", None, os.pipe()[1], None, 99),
        ("tee", os.pipe()[1], 99),
        ("vmsplice", vector(room(9)), 1),
    ]:
        reader, writer = os.pipe()
        print(name, call(name, reader, *rest, os.SPLICE_F_NONBLOCK), interrupted(call, name, reader, *rest))
        later(os.write, writer, b"abc")
        print(call(name, reader, *rest))
    print(os.pread(file, 9, 0), call("splice", file, None, file, None, 1))


@program
def splice_and_its_kin_wait_for_room():
    file, source, memory = os.open("file", os.O_RDWR | os.O_CREAT), full_pipe()[0], vector(text(b"xyz"))
    os.write(file, b"abc")
    for move in [
        lambda to: call("splice", file, packed("q", 0), to, None, 3),
        lambda to: call("sendfile", to, file, packed("q", 1), 3),
        lambda to: call("tee", source, to, 3),
        lambda to: call("vmsplice", to, memory, 1),
    ]:
        reader, writer = full_pipe()
        later(os.read, reader, 1 << 20)
        print(move(writer), os.read(reader, 9))


@program
def a_counter_waits_in_both_directions():
    counter = os.eventfd(0)
    later(os.eventfd_write, counter, 3)
    print(os.eventfd_read(counter), os.eventfd_write(counter, 2**64 - 2))
    later(os.eventfd_read, counter)
    print(os.eventfd_write(counter, 5), os.eventfd_read(counter))


@program
def a_write_to_a_terminal_ends_a_wait_at_its_other_end():
    for _ in range(50):
        (reader, writer), poll = os.openpty(), select.epoll()
        poll.register(reader, select.EPOLLIN)
        print(os.write(writer, b"x"), len(poll.poll()), os.read(reader, 9))


@program
def a_change_of_a_directory_ends_a_wait_for_it():
    watch, created = C.inotify_init(), 0x100
    C.inotify_add_watch(watch, b".", created)
    later(os.mkdir, "new")
    print(os.read(watch, 99)[16:].rstrip(b"\0"))


@program
def unix_sockets_wait_for_everything_and_for_room():
    a, b = socket.socketpair()
    later(a.sendall, LARGE)
    print(b.recv(len(LARGE), socket.MSG_WAITALL) == LARGE)
    b.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, timeval(0.05))
    print(lasts(0.03, attempt, b.recv, 1))

    reader, writer = unix_pair(socket.SOCK_DGRAM)
    received = background(lambda: (settle(), sum(len(os.read(reader, 99_999)) for _ in range(20))))
    print(sum(os.write(writer, bytes(50_000)) for _ in range(20)), received.result())


@program
def a_unix_socket_waits_for_room_in_the_backlog():
    server, *clients = (socket.socket(socket.AF_UNIX) for _ in range(3))
    server.bind("path")
    server.listen(0)
    later(server.accept)
    print([client.connect("path") for client in clients])


def byte_lock(kind=fcntl.F_WRLCK, start=0):
    return packed("hhqqi4x", kind, 0, start, 1, 0)


def lock_file():
    return os.open("lock", os.O_RDWR | os.O_CREAT)


def holder(take, release=lambda: None):
    """Returns a process that has called `take`. At SIGUSR1 it calls `release`, and it stays until it is killed."""
    reader, writer = os.pipe()
    block(signal.SIGUSR1)
    child = forked(lambda: (take(), os.write(writer, b"x"), take_signal(signal.SIGUSR1), release(), time.sleep(100)))
    os.read(reader, 1)
    return child


def wait_for_lock(name, lock, try_lock, unlock):
    """Waits for a lock that its holder gives up by a call, by closing its file, and by its end."""
    theirs = 50
    for release in [lambda: call(name, theirs, *unlock), lambda: os.closerange(3, 99), lambda: os._exit(0)]:
        child = holder(lambda: call(name, os.dup2(lock_file(), theirs), *lock), release)
        file = lock_file()
        print(call(name, file, *try_lock), interrupted(call, name, file, *lock))
        thread = later(os.kill, child, signal.SIGUSR1)
        print(interrupted(call, name, file, *lock, restart=True))

        thread.join()
        os.close(file)
        os.kill(child, signal.SIGKILL)


@program
def a_wait_for_the_lock_of_a_file():
    wait_for_lock("flock", [fcntl.LOCK_EX], [fcntl.LOCK_SH | fcntl.LOCK_NB], [fcntl.LOCK_UN])


@program
def a_wait_for_the_lock_of_a_range():
    for waiting, trying in [(fcntl.F_SETLKW, fcntl.F_SETLK), (fcntl.F_OFD_SETLKW, fcntl.F_OFD_SETLK)]:
        wait_for_lock("fcntl", [waiting, byte_lock()], [trying, byte_lock()], [trying, byte_lock(fcntl.F_UNLCK)])


@program
def one_of_two_processes_in_a_deadlock_gets_an_error():
    file = lock_file()

    def lock(start):
        return call("fcntl", file, fcntl.F_SETLKW, byte_lock(start=start))

    lock(0)
    child = holder(lambda: lock(1), lambda: os._exit(lock(0) != 0))
    os.kill(child, signal.SIGUSR1)
    has_failed = lock(1) != 0
    os.close(file)
    print(has_failed + exit_code(child))


def shared_memory(file=-1):
    return (c_char * 64).from_buffer(mmap.mmap(file, 64))


def sleepers(word, count, operation=WAIT, bits=0):
    """Returns the future results of threads that are known to wait for a futex, because they were moved there."""
    entry, results = room(4), []
    for _ in range(count):
        results.append(background(call, "futex", entry, operation | PRIVATE, 0, None, None, bits))
        wait_until(lambda: call("futex", entry, CMP_REQUEUE | PRIVATE, 0, 1, word, 0))
    return results


@program
def a_futex_wait_ends_without_a_wake():
    word = room(8)
    print(call("futex", word, WAIT, 1), lasts(0.02, call, "futex", word, WAIT, 0, timespec(0.02)), call("futex", word, WAKE, 1))
    for flag, clock in [(0, time.monotonic), (REALTIME, time.time)]:
        end = clock() + 0.02
        print(call("futex", word, WAIT_BITSET | flag, 0, timespec(end + 0.001), None, -1), clock() >= end)
    print(interrupted(call, "futex", word, WAIT), interrupted(call, "futex", word, WAIT, 0, timespec(500), restart=True))
    later(word.__setitem__, 0, 1)
    print(interrupted(call, "futex", word, WAIT, restart=True))


@program
def futexes_refuse_invalid_arguments():
    word = room(8)
    print(call("futex", word, WAIT, 0, INVALID_TIME), call("futex", UNMAPPED, WAIT), call("futex", word, 99))
    print(
        call("futex", (c_char * 4).from_buffer(word, 1), WAIT),
        call("futex", word, WAIT_BITSET),
        call("futex", word, WAKE_BITSET, 1),
    )


@program
def a_futex_wakes_and_moves_as_many_as_it_should():
    first, second = room(4), room(4)
    results = sleepers(first, 5)
    print(call("futex", first, WAKE | PRIVATE, 1), call("futex", first, CMP_REQUEUE | PRIVATE, 1, 1, second, 7))
    print(call("futex", first, REQUEUE | PRIVATE, 1, 2, second), [call("futex", it, WAKE | PRIVATE, 9) for it in [first, second]])
    print([it.result() for it in results])


@program
def a_futex_wakes_by_bits():
    word = room(4)
    results = sleepers(word, 1, WAIT_BITSET, 1) + sleepers(word, 2, WAIT_BITSET, 6)
    print(
        [call("futex", word, WAKE_BITSET | PRIVATE, 9, None, None, bits) for bits in [8, 2, 7]], [it.result() for it in results]
    )


@program
def a_futex_operation_changes_a_second_word():
    first, second = room(4), room(4)
    results = sleepers(first, 2) + sleepers(second, 1)
    add_five_and_wake_if_it_was_five = 1 << 28 | 5 << 12 | 5
    for _ in range(2):
        print(call("futex", first, WAKE_OP | PRIVATE, 1, 1, second, add_five_and_wake_if_it_was_five), second.raw)
    print([it.result() for it in results])


@program
def processes_share_a_futex():
    file, anonymous = lock_file(), shared_memory()
    os.ftruncate(file, 64)
    for ours, theirs in [(anonymous, anonymous), (shared_memory(file), shared_memory(file))]:
        child = forked(lambda word: print(call("futex", word, WAIT)), theirs)
        wait_until(lambda word=ours: call("futex", word, WAKE, 1))
        exit_code(child)


@program
def processes_do_not_share_a_futex_in_private_memory():
    word = room(4)
    child = forked(lambda: print(call("futex", word, WAIT, 0, timespec(0.2))))
    settle()
    print(call("futex", word, WAKE, 1), exit_code(child))


@program
def a_futex_with_priority_inheritance_is_handed_over():
    word = room(4)

    def take():
        return call("futex", word, LOCK_PI), struct.unpack("I", word)[0] & 0x3FFF_FFFF == threading.get_native_id()

    print(take(), call("futex", word, LOCK_PI))
    next_owner = background(lambda: (take(), call("futex", word, UNLOCK_PI)))
    for arguments in [(TRYLOCK_PI,), (UNLOCK_PI,), (LOCK_PI, 0, timespec(time.time() + 0.05))]:
        print(background(call, "futex", word, *arguments).result())
    print(call("futex", word, UNLOCK_PI), next_owner.result(), word.raw)


def robust_mutex(inherits_priority):
    mutex, attributes = shared_memory(), room(8)
    C.pthread_mutexattr_setpshared(attributes, 1)
    C.pthread_mutexattr_setrobust(attributes, 1)
    C.pthread_mutexattr_setprotocol(attributes, inherits_priority)
    C.pthread_mutex_init(mutex, attributes)
    return mutex


def inherit(mutex):
    print(errno.errorcode.get(C.pthread_mutex_lock(mutex)), C.pthread_mutex_consistent(mutex), C.pthread_mutex_unlock(mutex))


@program
def a_robust_mutex_outlives_its_process():
    for mutex in map(robust_mutex, [False, True]):
        for end in [lambda: os._exit(0), lambda: os.execv("/bin/sleep", ["sleep", "100"]), None]:
            child = holder(lambda mutex=mutex: C.pthread_mutex_lock(mutex), end)
            thread = later(os.kill, child, signal.SIGUSR1 if end else signal.SIGKILL)
            inherit(mutex)
            thread.join()
            os.kill(child, signal.SIGKILL)


@program
def a_robust_mutex_outlives_its_thread():
    taken = threading.Semaphore(0)
    for mutex in map(robust_mutex, [False, True]):
        threading.Thread(target=lambda mutex=mutex: (C.pthread_mutex_lock(mutex), taken.release(), settle())).start()
        taken.acquire()
        inherit(mutex)


@contextlib.contextmanager
def system_v(create, control):
    identifier = call(*create, 0o600)
    try:
        yield identifier
    finally:
        call(control, identifier, IPC_RMID, IPC_RMID)


def change(amount, flags=0):
    return packed("Hhh", 0, amount, flags), 1


@program
def a_wait_for_a_semaphore_fails():
    with system_v(("semget", 0, 1), "semctl") as semaphore:
        down = (semaphore, *change(-1))
        print(call("semop", semaphore, *change(-1, IPC_NOWAIT)), lasts(0.03, call, "semtimedop", *down, timespec(0.05)))
        print(call("semtimedop", *down, INVALID_TIME), [interrupted(call, "semop", *down, restart=it) for it in [False, True]])
        later(call, "semctl", semaphore, 0, IPC_RMID)
        print(call("semop", *down) in ["EIDRM", "EINVAL"], down[1].raw)


@program
def a_wait_for_a_semaphore_succeeds():
    with system_v(("semget", 0, 1), "semctl") as semaphore:
        later(call, "semop", semaphore, *change(2))
        print(call("semop", semaphore, *change(-1)), call("semctl", semaphore, 0, GETVAL))
        later(call, "semctl", semaphore, 0, SETVAL, 0)
        print(call("semtimedop", semaphore, *change(0), timespec(500)))
        later(os.kill, holder(lambda: call("semop", semaphore, *change(1, SEM_UNDO))), signal.SIGKILL)
        print(call("semop", semaphore, *change(0)))


@program
def a_queue_of_system_v_waits_in_both_directions():
    with system_v(("msgget", 0), "msgctl") as queue:
        message = room(8_008)
        send, receive = ("msgsnd", queue, packed("q8000x", 1), 8_000), ("msgrcv", queue, message, 8_000)
        print(call(*receive, 0, IPC_NOWAIT), interrupted(call, *receive, restart=True))
        later(lambda: (call(*send), call("msgsnd", queue, packed("q2s", 2, b"hi"), 2)))
        print(call(*receive, 2), message[:10])

        while call(*send, IPC_NOWAIT) == 0:
            pass
        print(interrupted(call, *send))
        later(call, *receive)
        print(call(*send))
        later(call, "msgctl", queue, IPC_RMID)
        print(call(*send) in ["EIDRM", "EINVAL"])


def posix_queue(flags=0):
    """Returns a queue without a name, which has room for one message of 16 bytes."""
    name = os.urandom(12).hex().encode()
    queue = call("mq_open", name, os.O_RDWR | os.O_CREAT | os.O_EXCL | flags, 0o600, packed("3q40x", 0, 1, 16))
    call("mq_unlink", name)
    return queue


@program
def a_posix_queue_waits_in_both_directions():
    queue = posix_queue()
    send, receive = ("mq_timedsend", queue, b"hi", 2, 0), ("mq_timedreceive", queue, room(16), 16, None)
    for waiting, release in [(receive, send), (send, receive)]:
        end = time.time() + 0.02
        print(
            call(*waiting, timespec(end + 0.001)), time.time() >= end, call(*waiting, INVALID_TIME), interrupted(call, *waiting)
        )
        later(call, *release)
        print(interrupted(call, *waiting, restart=True), call(*release))
    print(call("mq_timedreceive", queue, room(8), 8), call("mq_timedreceive", posix_queue(os.O_NONBLOCK), room(16), 16))


@program
def a_posix_queue_announces_a_message():
    block(signal.SIGUSR1)
    queue = posix_queue()
    print([call("mq_notify", queue, sigevent(signal.SIGUSR1, 9)) for _ in range(2)])
    later(call, "mq_timedsend", queue, b"hi", 2)
    print(take_signal(signal.SIGUSR1), call("mq_timedreceive", queue, room(16), 16))
    later(call, "mq_timedsend", queue, b"hi", 2)
    print(select.select([queue], [], [])[0] == [queue])


main()
