"""Small programs with files, timers and signals. Each must print the same on the kernel and in a world."""

import ctypes
import fcntl
import mmap
import os
import select
import signal
import sqlite3
import struct
import subprocess
import time
from pathlib import Path

from runner import attempt, events, later, main, program, settle

C = ctypes.CDLL(None, use_errno=True)


def signal_file(number, flags=0):
    signal.pthread_sigmask(signal.SIG_BLOCK, [number])
    return C.signalfd(-1, struct.pack("Q", 1 << number - 1).ljust(128, b"\0"), flags)


@program
def a_file_has_the_time_of_its_last_write():
    path = Path("file")
    path.write_text("one")
    first = path.stat().st_mtime
    settle()
    print(abs(first - time.time()) < 5, path.stat().st_mtime == first)
    path.write_text("two")
    print(path.stat().st_mtime > first, os.fstat(os.open(path, os.O_RDONLY)).st_mtime == path.stat().st_mtime)


@program
def a_directory_has_the_time_of_its_last_change():
    os.mkdir("folder")
    times = [os.stat("folder").st_mtime]
    for change in [Path("folder/a").touch, lambda: os.rename("folder/a", "folder/b"), Path("folder/b").unlink]:
        settle()
        change()
        times.append(os.stat("folder").st_mtime)
    print(times == sorted(set(times)))


@program
def a_time_that_is_set_stays():
    Path("file").touch()
    os.utime("file", (1_000, 2_000))
    print(os.stat("file").st_atime, os.stat("file").st_mtime)


@program
def touching_a_file_makes_it_newer():
    for name in ["first", "second", "first"]:
        Path(name).touch()
        settle()
    print(os.stat("first").st_mtime > os.stat("second").st_mtime)


@program
def another_program_sees_the_same_time():
    Path("file").write_text("x")
    print(int(subprocess.check_output(["stat", "-c", "%Y", "file"])) == int(os.stat("file").st_mtime))


@program
def a_large_directory_is_listed_whole():
    names = {f"a-rather-long-name-of-a-file-{number}" for number in range(1_500)}
    for name in names:
        os.mknod(name)
    listed = os.listdir()
    print(len(listed), set(listed) == names)


@program
def changes_of_names_fail_as_usual():
    os.makedirs("full/inner")
    Path("file").touch()
    print(attempt(os.mkdir, "file"), attempt(os.rmdir, "full"), attempt(os.unlink, "full"), attempt(os.unlink, "none"))
    print(attempt(os.rename, "file", "full"), attempt(os.link, "none", "new"), attempt(open, "file", "x"))


@program
def writes_go_where_they_should():
    plain, appending = os.open("file", os.O_RDWR | os.O_CREAT), os.open("file", os.O_WRONLY | os.O_APPEND)
    print(os.write(plain, b"abcdef"), os.pwrite(plain, b"X", 8), os.pwritev(plain, [b"Y", b"Z"], 1))
    print(os.write(appending, b"!"), os.lseek(plain, 0, os.SEEK_CUR), os.pread(plain, 99, 0))


@program
def files_are_resized():
    file = os.open("file", os.O_RDWR | os.O_CREAT)
    for resize in [lambda: os.posix_fallocate(file, 0, 9_000), lambda: os.ftruncate(file, 5), lambda: os.truncate("file", 7)]:
        resize()
        print(os.fstat(file).st_size)


@program
def only_files_can_be_synced():
    file, folder = os.open("file", os.O_WRONLY | os.O_CREAT | os.O_SYNC), os.open(".", os.O_RDONLY)
    print(os.write(file, b"x"), [attempt(os.fsync, it) for it in [file, folder, os.pipe()[0], 999]])


@program
def a_mapping_and_its_file_agree():
    Path("file").write_bytes(bytes(8_192))
    with open("file", "r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        memory[5_000:5_002] = b"hi"
        memory.flush()
        os.pwrite(file.fileno(), b"ho", 10)
        print(os.pread(file.fileno(), 2, 5_000), memory[10:12])


@program
def a_named_pipe_is_opened_from_both_ends():
    os.mkfifo("pipe")
    later(Path("pipe").write_text, "through")
    print(Path("pipe").read_text())


@program
def a_lock_is_held_until_its_process_ends():
    with open("lock", "w") as file:
        holder = subprocess.Popen(["flock", "lock", "sh", "-c", "echo; sleep 0.2"], stdout=subprocess.PIPE)
        holder.stdout.readline()
        print(attempt(fcntl.flock, file, fcntl.LOCK_EX | fcntl.LOCK_NB), fcntl.flock(file, fcntl.LOCK_EX))


@program
def a_database_with_a_log():
    first, second = sqlite3.connect("db", isolation_level=None), sqlite3.connect("db")
    first.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES (1), (2)")
    print(second.execute("SELECT sum(a) FROM t").fetchall(), sorted(os.listdir()))


@program
def a_signal_is_read_from_a_descriptor():
    file = signal_file(signal.SIGUSR1, os.O_NONBLOCK)
    print(attempt(os.read, file, 128))
    os.kill(os.getpid(), signal.SIGUSR1)
    select.select([file], [], [])
    number, _, code, sender = struct.unpack_from("IiiI", os.read(file, 128))
    print(number, code, sender == os.getpid(), "POLLIN" in events(file))


@program
def the_end_of_a_child_wakes_epoll_by_a_signal():
    file, poll = signal_file(signal.SIGCHLD), select.epoll()
    poll.register(file, select.EPOLLIN)
    child = subprocess.Popen(["sh", "-c", "sleep 0.1; exit 7"])
    print(len(poll.poll(5)), struct.unpack_from("i", os.read(file, 128), 40), child.wait())


@program
def a_blocking_read_waits_for_a_signal():
    file = signal_file(signal.SIGALRM)
    signal.setitimer(signal.ITIMER_REAL, 0.1)
    print(os.read(file, 128)[0])


@program
def a_timer_descriptor_counts():
    timer = C.timerfd_create(time.CLOCK_MONOTONIC, 0)
    C.timerfd_settime(timer, 0, struct.pack("4l", 10, 0, 0, 100_000_000), None)
    print(events(timer)[:-1], struct.unpack("Q", os.read(timer, 8)))


@program
def timers_expire_in_their_order():
    order = []
    signal.signal(signal.SIGALRM, lambda *_: order.append("alarm"))
    signal.setitimer(signal.ITIMER_REAL, 0.5)
    later(order.append, "thread")
    begin = time.monotonic()
    time.sleep(1)
    print(order, time.monotonic() - begin >= 1)


@program
def a_process_finds_its_children():
    child = subprocess.Popen(["sleep", "9"])
    name, _, parent = Path(f"/proc/{child.pid}/stat").read_text().split()[1:4]
    print(name, int(parent) == os.getpid())
    child.kill()


main()
