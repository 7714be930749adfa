"""Shows which times of which files each call moves. Each program must print the same on the kernel and in a world."""

import os
import socket
import stat
import struct
import time
from pathlib import Path

from raw import (
    AT_EMPTY_PATH,
    AT_FDCWD,
    call,
    packed,
    room,
    text,
    timespec,
    timeval,
    vector,
)
from runner import IS_SIMULATED, main, program

AT_SYMLINK_NOFOLLOW, AT_SYMLINK_FOLLOW = 0x100, 0x400
UTIME_NOW, UTIME_OMIT = 2**30 - 1, 2**30 - 2
KEEP_SIZE, PUNCH_HOLE = 1, 2
NOREPLACE, EXCHANGE = 1, 2
# Longer than a tick of the clock from which the kernel takes the times of files.
TICK = 0.025
# How far that clock may lag on a busy machine.
LAG = 0.001 if IS_SIMULATED else 10
# The places of the times in the result of statx: access, birth, change and modification.
PLACES = {"a": 64, "b": 80, "c": 96, "m": 112}

WATCHED = {}


def watch(*names):
    """Follows these files from now on, also if they lose their names."""
    for name in names:
        WATCHED[name] = os.open(name, os.O_PATH | os.O_NOFOLLOW)


def new_file(name="file", flags=os.O_RDWR):
    Path(name).write_bytes(b"contents")
    watch(name)
    return os.open(name, flags)


def new_link():
    file = new_file()
    os.symlink("file", "link")
    watch("link", ".")
    return file


def times_of(descriptor):
    result = room(256)
    call("statx", descriptor, b"", AT_EMPTY_PATH, 0xFFF, result)
    pairs = {letter: struct.unpack_from("qI", result, place) for letter, place in PLACES.items()}
    times = {letter: seconds * 10**9 + nanoseconds for letter, (seconds, nanoseconds) in pairs.items()}
    plain = os.fstat(descriptor)
    assert (times["a"], times["c"], times["m"]) == (plain.st_atime_ns, plain.st_ctime_ns, plain.st_mtime_ns)
    # The kernel reads a link whenever it follows one, which the simulator does not record.
    if stat.S_ISLNK(plain.st_mode):
        del times["a"]
    return times


def moved_by(function, *arguments):
    """Calls a function. Returns its result, and the letters of the times that have moved, for each file."""
    before = {name: times_of(descriptor) for name, descriptor in WATCHED.items()}
    time.sleep(TICK)
    begin = time.time_ns()
    result = function(*arguments)
    end = time.time_ns()
    # A time must be that of the call, not that of the next look at the file.
    time.sleep(2 * TICK)

    moved = {}
    for name, descriptor in WATCHED.items():
        for letter, moment in times_of(descriptor).items():
            # Other programs on the machine may list a temporary directory at any time.
            is_foreign = (name, letter) == (".", "a") and function is not os.listdir
            if moment != before[name][letter] and not is_foreign:
                is_of_call = begin - LAG * 1e9 <= moment <= end + 1_000_000
                moved[name] = moved.get(name, "") + (letter if is_of_call else f"{letter}={moment // 10**9} ")
    return result, moved


def show(name, *arguments):
    result, moved = moved_by(call, name, *arguments)
    print(name, result if isinstance(result, str) else "ok", moved)


@program
def a_new_mode():
    file = new_link()
    show("chmod", b"file", 0o600)
    show("chmod", b"link", 0o600)
    show("fchmod", file, 0o644)
    show("fchmodat", AT_FDCWD, b"link", 0o640)
    show("fchmodat", WATCHED["."], b".", 0o700)
    show("chmod", f"/proc/self/fd/{file}".encode(), 0o600)


@program
def a_new_mode_with_flags():
    new_link()
    show("fchmodat2", AT_FDCWD, b"link", 0o600)
    show("fchmodat2", AT_FDCWD, b"link", 0o600, AT_SYMLINK_NOFOLLOW)
    show("fchmodat2", WATCHED["file"], b"", 0o600, AT_EMPTY_PATH)


@program
def a_new_owner():
    file = new_link()
    show("chown", b"link", os.getuid(), os.getgid())
    show("chown", b"file", -1, -1)
    show("lchown", b"link", -1, -1)
    show("fchown", file, os.getuid(), -1)
    show("fchownat", AT_FDCWD, b"link", -1, -1)
    show("fchownat", AT_FDCWD, b"link", -1, -1, AT_SYMLINK_NOFOLLOW)
    show("fchownat", WATCHED["link"], b"", -1, -1, AT_EMPTY_PATH)


@program
def extended_attributes():
    file = new_link()
    for prefix, subject in [("", b"link"), ("l", b"file"), ("l", b"link"), ("f", file)]:
        show(f"{prefix}setxattr", subject, b"user.a", b"x", 1)
        show(f"{prefix}removexattr", subject, b"user.a")
    show("removexattr", b"file", b"user.none")


@program
def attributes_by_the_newest_calls():
    new_link()
    show("setxattrat", AT_FDCWD, b"link", 0, b"user.a", packed("PII", text(b"x"), 1, 0), 16)
    show("removexattrat", AT_FDCWD, b"link", 0, b"user.a")
    show("file_setattr", AT_FDCWD, b"none", room(24), 24)


@program
def changes_that_fail():
    file = new_file(flags=os.O_RDONLY)
    os.mkdir("folder")
    watch(".", "folder")
    show("fchmod", WATCHED["file"], 0o600)
    show("chmod", b"file/below", 0o600)
    show("write", file, b"x", 1)
    show("ftruncate", file, 1)
    show("fallocate", file, 0, 0, 1)
    show("link", b"file", b"folder")
    show("rename", b"file", b"folder")
    show("rmdir", b"file")
    show("mkdir", b"folder")
    show("utimensat", AT_FDCWD, b"file", packed("4q", 0, 2_000_000_000, 0, 0))


@program
def times_that_are_set():
    file = new_link()
    for *setter, times in [
        ("utime", b"file", packed("2q", 1, 2)),
        ("utimes", b"link", timeval(3, 4)),
        ("futimesat", AT_FDCWD, b"file", timeval(5, 6)),
        ("utimensat", file, None, timespec(7, 8)),
    ]:
        show(*setter, times)
        show(*setter, None)


@program
def one_time_is_set():
    new_link()
    for access, modification in [(UTIME_OMIT, UTIME_OMIT), (UTIME_NOW, UTIME_OMIT), (UTIME_OMIT, UTIME_NOW), (0, UTIME_OMIT)]:
        show("utimensat", AT_FDCWD, b"file", packed("4q", 9, access, 9, modification))
    show("utimensat", AT_FDCWD, b"link", timespec(1, 2), AT_SYMLINK_NOFOLLOW)


@program
def a_time_that_was_set_outlasts_changes_of_attributes_but_no_write():
    file = new_file()
    os.utime(file, (1, 2))
    show("fchmod", file, 0o600)
    show("rename", b"file", b"other")
    show("write", file, b"x", 1)


@program
def writes():
    file = new_file()
    watch(".")
    show("write", file, b"x", 1)
    show("pwrite64", file, b"x", 1, 20)
    show("writev", file, vector(text(b"x")), 1)
    show("pwritev", file, vector(text(b"x")), 1, 0)
    show("pwritev2", file, vector(text(b"x")), 1, 0, 0, os.RWF_DSYNC)
    show("fsync", file)


@program
def empty_writes():
    file = new_file()
    source = new_file("source", os.O_RDONLY | os.O_NOATIME)
    os.lseek(source, 0, os.SEEK_END)
    show("write", file, b"", 0)
    show("pwritev2", file, vector(text(b"x")), 0, 0, 0, os.RWF_DSYNC)
    show("copy_file_range", source, None, file, None, 4)


@program
def copies():
    file = new_file()
    source = new_file("source", os.O_RDONLY | os.O_NOATIME)
    reader, writer = os.pipe()
    os.write(writer, b"xy")
    show("copy_file_range", source, None, file, None, 2)
    show("sendfile", file, source, None, 2)
    show("splice", reader, None, file, None, 2)


@program
def new_lengths():
    file = new_link()
    show("truncate", b"link", 3)
    show("ftruncate", file, 9_000)
    show("ftruncate", file, 9_000)


@program
def allocations():
    file = new_file()
    show("fallocate", file, 0, 0, 9_000)
    show("fallocate", file, KEEP_SIZE | PUNCH_HOLE, 0, 4_096)


@program
def opening():
    new_link()
    show("open", b"file", os.O_RDWR | os.O_CREAT, 0o600)
    show("open", b"link", os.O_WRONLY | os.O_TRUNC)
    show("creat", b"file", 0o600)
    show("open", b"new", os.O_RDONLY | os.O_CREAT, 0o600)


@program
def hard_links():
    new_link()
    os.mkdir("folder")
    watch("folder")
    show("link", b"file", b"folder/second")
    show("link", b"link", b"third")
    show("linkat", AT_FDCWD, b"link", AT_FDCWD, b"fourth", AT_SYMLINK_FOLLOW)
    show("unlink", b"folder/second")
    show("unlinkat", AT_FDCWD, b"third")


@program
def renames():
    os.mkdir("folder")
    for name in ["file", "replaced", "other"]:
        new_file(name)
    watch(".", "folder")
    show("rename", b"file", b"replaced")
    show("renameat", AT_FDCWD, b"replaced", WATCHED["folder"], b"moved")
    show("renameat2", AT_FDCWD, b"other", AT_FDCWD, b"folder/moved", EXCHANGE)
    show("renameat2", AT_FDCWD, b"other", AT_FDCWD, b"folder/moved", NOREPLACE)
    show("rename", b"folder", b"renamed")


@program
def a_rename_between_two_names_of_one_file():
    new_file()
    os.link("file", "second")
    watch(".")
    show("rename", b"file", b"second")


@program
def new_names():
    watch(".")
    show("mkdir", b"folder", 0o700)
    show("symlink", b"none", b"link")
    for kind in [stat.S_IFREG, stat.S_IFIFO, stat.S_IFSOCK]:
        show("mknod", f"node-{kind}".encode(), kind | 0o600)
    with socket.socket(socket.AF_UNIX) as server:
        print(moved_by(server.bind, "socket"))
    show("rmdir", b"folder")


@program
def a_new_file_has_the_time_of_its_creation():
    with socket.socket(socket.AF_UNIX) as server:
        for name, create in [
            ("file", Path.touch),
            ("folder", Path.mkdir),
            ("socket", lambda path: server.bind(str(path))),
            ("node", lambda path: os.mknod(path, stat.S_IFSOCK)),
        ]:
            time.sleep(2 * TICK)
            begin = time.time()
            create(Path(name))
            end = time.time()
            time.sleep(2 * TICK)
            found = os.stat(name)
            print(name, [begin - LAG <= moment <= end + 0.001 for moment in [found.st_atime, found.st_mtime, found.st_ctime]])


@program
def a_file_that_has_lost_its_name():
    file = new_file()
    watch(".")
    show("unlink", b"file")
    show("fchmod", file, 0o600)
    show("write", file, b"x", 1)
    show("ftruncate", file, 0)
    show("utimensat", file, None, None)


@program
def a_file_that_begins_without_a_name():
    watch(".")
    file, moved = moved_by(os.open, ".", os.O_TMPFILE | os.O_RDWR)
    print(moved, time.time() - os.fstat(file).st_mtime > TICK)
    WATCHED["nameless"] = file
    show("fchmod", file, 0o600)
    show("write", file, b"x", 1)
    show("linkat", AT_FDCWD, f"/proc/self/fd/{file}".encode(), AT_FDCWD, b"named", AT_SYMLINK_FOLLOW)


@program
def a_named_pipe():
    os.mkfifo("pipe")
    watch("pipe")
    show("write", os.open("pipe", os.O_RDWR), b"x", 1)


@program
def only_the_first_read_after_a_change_counts():
    file = new_file()
    watch(".")
    # The simulator follows `relatime`, which is the default of Linux.
    is_comparable = os.statvfs(".").f_flag & os.ST_RELATIME
    for change in [lambda: os.write(file, b"x"), lambda: None, lambda: os.chmod(file, 0o600)]:
        change()
        moved = moved_by(os.pread, file, 1, 0)[1]
        print(moved if is_comparable else "")
    moved = moved_by(os.listdir)[1]
    print(moved if is_comparable else "")


main()
