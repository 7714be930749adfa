"""Small programs with files, timers and signals. Each must print the same on the kernel and in a world."""

import fcntl
import mmap
import os
import select
import signal
import sqlite3
import stat
import struct
import subprocess
import time
from pathlib import Path

from raw import (
    AT_EMPTY_PATH,
    AT_FDCWD,
    INVALID_TIME,
    C,
    address,
    call,
    mask,
    packed,
    room,
    seconds,
    text,
    timespec,
    timeval,
    vector,
)
from runner import attempt, events, interrupted, lasts, later, main, program, settle

UTIME_NOW, UTIME_OMIT = 2**30 - 1, 2**30 - 2
AIO_READ, AIO_WRITE, AIO_SYNC, AIO_DATA_SYNC, AIO_READV, AIO_WRITEV = 0, 1, 2, 3, 7, 8


def new_file(name="file", contents=b""):
    Path(name).write_bytes(contents)
    return os.open(name, os.O_RDWR)


def age(moment):
    return "now" if abs(moment - time.time()) < 100 else moment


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


@program
def all_calls_report_the_same_status():
    file, found = new_file(contents=b"abc"), set()
    os.link("file", "second")
    os.symlink("file", "link")
    for name, before, after in [
        ("stat", [b"link"], []),
        ("lstat", [b"second"], []),
        ("fstat", [file], []),
        ("newfstatat", [AT_FDCWD, b"file"], []),
        ("newfstatat", [file, b""], [AT_EMPTY_PATH]),
    ]:
        status = room(144)
        print(call(name, *before, status, *after))
        found.add((*struct.unpack_from("QQQ24xq", status), seconds(status, 88), seconds(status, 104)))

    status = room(256)
    print(call("statx", AT_FDCWD, b"file", 0, 0x7FF, status), call("stat", b"none", room(144)), call("fstat", 999, room(144)))
    links, inode, size, *device = struct.unpack_from("16xI12xQQ88xII", status)
    found.add((os.makedev(*device), inode, links, size, seconds(status, 112), seconds(status, 96)))
    print(len(found), links, size, age(seconds(status, 96)), os.lstat("link").st_ino != inode)


@program
def both_calls_report_the_same_file_system():
    by_path, by_descriptor = room(120), room(120)
    print(call("statfs", b".", by_path), call("fstatfs", new_file(), by_descriptor), by_path[:24] == by_descriptor[:24])
    blocks, free, available, longest_name = struct.unpack_from("16x3q24xq", by_path)
    print(blocks >= free >= available > 0, longest_name, call("statfs", b"none", by_path), call("fstatfs", 999, by_path))


@program
def each_call_sets_the_times_of_a_file():
    file = new_file()
    for *setter, times in [
        ("utime", b"file", packed("2q", 1, 2)),
        ("utimes", b"file", timeval(3.5, 4.5)),
        ("futimesat", AT_FDCWD, b"file", timeval(5.5, 6.5)),
        ("utimensat", AT_FDCWD, b"file", timespec(7.25, 4_000_000_000)),
        ("utimensat", file, None, timespec(9.25, 10.25)),
    ]:
        for value in [None, times]:
            print(setter[0], call(*setter, value), age(os.stat(file).st_atime), age(os.stat(file).st_mtime))
    print(call("utimensat", file, None, packed("4q", 0, UTIME_OMIT, 0, UTIME_NOW)), [age(it) for it in os.stat(file)[7:]])
    print(call("utimensat", file, None, INVALID_TIME * 2), call("utimes", b"file", INVALID_TIME * 2), call("utime", b"none"))


def entries(name, folder):
    """Returns the names and inode numbers in a directory, which it reads in small pieces."""
    found, piece = [], room(200)
    while length := call(name, folder, piece, len(piece)):
        rest = piece[:length]
        while rest:
            inode, size = struct.unpack_from("Q8xH", rest)
            found.append((rest[18 + (name == "getdents64") :].split(b"\0")[0], inode))
            rest = rest[size:]
    return found


@program
def a_directory_is_listed_in_pieces_and_again():
    for number in range(30):
        os.mknod("x" * number + "y")
    folder, listings = os.open(".", os.O_RDONLY), []
    print(call("getdents64", folder, room(8), 8), call("getdents64", 1, room(99), 99))
    for name in ["getdents64", "getdents", "getdents64"]:
        listings.append(entries(name, folder))
        os.lseek(folder, 0, os.SEEK_SET)
    print(len(set(listings[0])), listings[0] == listings[1] == listings[2])
    print(all(os.stat(name).st_ino == inode for name, inode in listings[0] if name.endswith(b"y")))


@program
def a_directory_is_emptied_while_it_is_listed():
    for number in range(400):
        os.mknod(f"{number:0200}")
    print(len([os.unlink(entry) for entry in os.scandir()]), os.listdir())


@program
def each_call_changes_names_once():
    os.mkdir("in")
    folder, no_replace, remove_directory = os.open("in", os.O_RDONLY), 1, 0x200
    for change in [
        ("mkdir", b"a", 0o700),
        ("mkdirat", folder, b"a", 0o700),
        ("mknod", b"b", stat.S_IFREG | 0o600),
        ("mknodat", folder, b"b", stat.S_IFIFO | 0o600),
        ("link", b"b", b"c"),
        ("linkat", AT_FDCWD, b"b", folder, b"c"),
        ("symlink", b"none", b"d"),
        ("symlinkat", b"none", folder, b"d"),
        ("rename", b"c", b"/proc/self/fd/%d/e" % folder),
        ("renameat", folder, b"c", AT_FDCWD, b"e"),
        ("renameat2", folder, b"d", folder, b"f", no_replace),
        ("unlink", b"b"),
        ("unlinkat", folder, b"b"),
        ("unlinkat", folder, b"a", remove_directory),
        ("rmdir", b"a"),
    ]:
        print(change[0], call(*change), call(*change), sorted(os.listdir()), sorted(os.listdir("in")))


@program
def two_files_exchange_their_names():
    first, _second = new_file("a", b"first"), new_file("b", b"second")
    print([call("renameat2", AT_FDCWD, b"a", AT_FDCWD, b"b", flags) for flags in [1, 2, 3]])
    print(Path("a").read_text(), os.path.samestat(os.stat(first), os.stat("b")))


@program
def each_call_creates_and_empties_a_file_through_a_dangling_link():
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
    os.symlink("target", "link")
    for create in [
        ("creat", b"link", 0o600),
        ("open", b"link", flags, 0o600),
        ("openat", AT_FDCWD, b"link", flags, 0o600),
        ("openat2", AT_FDCWD, b"link", packed("3Q", flags, 0o600, 0), 24),
    ]:
        print(
            [os.write(call(*create), it) for it in [b"long", b"x"]], Path("target").read_text(), age(os.stat("target").st_mtime)
        )
        os.unlink("target")
    no_links, beneath = 4, 8
    print(
        [call("openat2", AT_FDCWD, path, packed("3Q", 0, 0, rule), 24) for path, rule in [(b"link", no_links), (b"..", beneath)]]
    )


@program
def each_call_that_changes_a_file_makes_it_newer():
    file, source, (reader, writer) = new_file(), new_file("source", b"0123456789"), os.pipe()
    os.write(writer, b"pipe")
    for change in [
        ("write", file, b"ab", 2),
        ("writev", file, vector(text(b"c"), text(b"d")), 2),
        ("pwrite64", file, b"e", 1, 6),
        ("pwritev", file, vector(text(b"f")), 1, 0),
        ("pwritev2", file, vector(text(b"g")), 1, -1, 0, os.RWF_DSYNC),
        ("pwritev2", file, vector(text(b"h")), 1, 0, 0, os.RWF_APPEND),
        ("sendfile", file, source, None, 2),
        ("copy_file_range", source, None, file, packed("q", 8), 3),
        ("splice", reader, None, file, packed("q", 1), 9),
        ("fallocate", file, 0, 0, 14),
        ("ftruncate", file, 9),
        ("truncate", b"file", 3),
    ]:
        os.utime(file, (1, 1))
        print(change[0], call(*change), os.pread(file, 99, 0), os.lseek(file, 0, os.SEEK_CUR), age(os.stat(file).st_mtime))


@program
def a_change_that_fails_leaves_the_time():
    os.utime(new_file(), (1, 1))
    file = os.open("file", os.O_RDONLY)
    print(
        call("write", file, b"x", 1), call("ftruncate", file, 1), call("fallocate", file, 0, 0, 1), call("truncate", b"file", -1)
    )
    print(age(os.stat(file).st_mtime))


@program
def reads_come_from_where_they_should():
    file, parts = new_file(contents=b"0123456789"), [room(1), room(2)]
    for name, offset in [("readv", 0), ("preadv", 5), ("preadv2", -1), ("preadv2", 8), ("preadv", -1)]:
        print(call(name, file, vector(*parts), 2, offset), [it.raw for it in parts], os.lseek(file, 0, os.SEEK_CUR))


@program
def each_call_syncs():
    for file in [new_file(contents=b"x"), os.pipe()[0], os.open("file", os.O_PATH), 999]:
        print(call("fsync", file), call("fdatasync", file), [call("sync_file_range", file, 0, 0, flags) for flags in [7, 8]])
    print(call("syncfs", new_file()), call("syncfs", 999), call("sync"), interrupted(call, "fsync", new_file()))


@program
def a_mapping_becomes_writable_and_outlives_its_name():
    file, synchronous = new_file(contents=bytes(4_096)), 4
    start = call("mmap", 0, 4_096, mmap.PROT_READ, mmap.MAP_SHARED, file)
    os.link("file", "kept")
    os.unlink("file")
    os.close(file)
    print(call("mprotect", start, 4_096, mmap.PROT_READ | mmap.PROT_WRITE), call("read", new_file("source", b"hi"), start, 2))
    print(
        [
            call("msync", at, 1, flags)
            for at, flags in [(start, synchronous), (start, 1), (start, 5), (start + 1, synchronous), (0, synchronous)]
        ]
    )
    print(Path("kept").read_bytes()[:3])


def aio_context():
    context = room(8)
    return call("io_setup", 8, context) or struct.unpack("q", context)[0]


def aio_request(operation, file, memory=0, length=0, offset=0, counter=0):
    return packed("Q8xHhIPQq8xII", 100 + operation, operation, 0, file, memory, length, offset, counter != 0, counter)


@program
def asynchronous_requests_complete():
    context, file, counter, data, event = aio_context(), new_file(), os.eventfd(0), room(4), room(32)
    for operation, *rest in [
        (AIO_WRITE, text(b"abc"), 3, 1),
        (AIO_WRITEV, vector(text(b"d"), text(b"e")), 2, 4),
        (AIO_SYNC,),
        (AIO_DATA_SYNC,),
        (AIO_READ, data, 4, 0),
        (AIO_READV, vector(data), 1, 3),
    ]:
        request = aio_request(operation, file, *rest, counter=counter)
        print(
            call("io_submit", context, 1, packed("P", request)),
            os.eventfd_read(counter),
            call("io_getevents", context, 1, 1, event),
        )
        tag, origin, result = struct.unpack_from("QPq", event)
        print(tag, origin == address(request), result, data.raw)
    print(call("io_cancel", context, request, event), call("io_destroy", context), call("io_destroy", context))


@program
def a_wait_for_asynchronous_requests():
    context, file = aio_context(), new_file()
    requests = packed("2P", aio_request(AIO_WRITE, file, text(b"x"), 1), aio_request(AIO_SYNC, file))
    for name in ["io_getevents", "io_pgetevents"]:
        wait = (name, context, 2, 4, room(128))
        print(lasts(0.02, call, *wait, timespec(0.02)), interrupted(call, *wait), call(name, context, 0, 4, room(128)))
        later(call, "io_submit", context, 2, requests)
        print(call(*wait))
    print(interrupted(call, *wait, timespec(0.05), packed("PN", mask(signal.SIGALRM), 8)))


@program
def asynchronous_requests_that_are_refused():
    context, good, bad = aio_context(), aio_request(AIO_SYNC, new_file()), aio_request(AIO_SYNC, 999)
    print(call("io_setup", 0, room(8)), call("io_setup", 1, packed("q", 1)), call("io_submit", 0, 1, packed("P", good)))
    print([call("io_submit", context, 2, packed("2P", *it)) for it in [(bad, good), (good, bad), (aio_request(99, 1), good)]])
    print(call("io_getevents", context, 2, 1, room(64)), call("io_getevents", 0, 1, 1, room(32)))


main()
