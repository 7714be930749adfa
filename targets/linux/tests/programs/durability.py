"""Changes and syncs files in unusual ways on the disk of a world, and cuts its power. Prints each case that leaves something wrong."""

import ctypes
import mmap
import os
import struct
import threading
import time
from pathlib import Path

from disk import C, mount, request

IO_SETUP, IO_GETEVENTS, IO_SUBMIT, IOCB_CMD_PWRITE = 206, 208, 209, 1
CASES = []


def leaves(**files):
    """Registers a case, which gets a descriptor of the synced file `a` with the text `old`."""
    return lambda case: CASES.append((case, files))


def sync_directory():
    os.fsync(os.open(".", os.O_RDONLY))


def during_sync(file, action):
    faults = dict.fromkeys(["fail_reads", "fail_writes", "fail_syncs", "full"], False)
    request(Disk=[0, {**faults, "sync_delay": {"secs": 1, "nanos": 0}}])
    os.write(file, b"new")
    thread = threading.Thread(target=os.fsync, args=[file])
    thread.start()
    time.sleep(0.5)
    action()
    thread.join()
    request(Disk=[0, {**faults, "sync_delay": {"secs": 0, "nanos": 0}}])


@leaves(a="new")
def write_during_sync(file):
    during_sync(file, lambda: os.write(file, b" late"))


@leaves(a="new")
def rename_during_sync(file):
    during_sync(file, lambda: os.rename("a", "b"))


@leaves(b="new")
def msync_after_link_and_unlink(file):
    with mmap.mmap(file, 0) as memory:
        os.link("a", "b")
        os.unlink("a")
        sync_directory()
        memory[:] = b"new"
        memory.flush()


@leaves(a="new")
def mapping_that_becomes_writable(file):
    C.mmap.restype = ctypes.c_void_p
    address = ctypes.c_void_p(C.mmap(None, 3, mmap.PROT_READ, mmap.MAP_SHARED, file, 0))
    assert C.mprotect(address, 3, mmap.PROT_READ | mmap.PROT_WRITE) == 0
    ctypes.memmove(address, b"new", 3)
    os.fsync(file)
    ctypes.memmove(address, b"bad", 3)
    C.munmap(address, 3)


@leaves(b="old")
def rename_through_descriptor_path(_):
    here = f"/proc/self/fd/{os.open('.', os.O_RDONLY)}"
    os.rename(f"{here}/a", f"{here}/b")
    sync_directory()
    os.rename(f"{here}/b", f"{here}/c")


@leaves(a="old", link="new", target="new")
def file_made_through_dangling_link(_):
    os.symlink("target", "link")
    file = os.open("link", os.O_CREAT | os.O_WRONLY)
    os.write(file, b"new")
    os.fsync(file)
    os.write(file, b" late")


@leaves(a="old", b="")
def files_made_by_mknod(_):
    os.mknod("b")
    sync_directory()
    Path("b").write_text("late")
    os.mknod("c")


@leaves(a="new")
def asynchronous_writes(file):
    context, event = ctypes.c_ulong(), ctypes.create_string_buffer(32)
    assert C.syscall(IO_SETUP, 1, ctypes.byref(context)) == 0
    for text, flags in [(b"new", os.RWF_DSYNC), (b"bad", 0)]:
        data = ctypes.create_string_buffer(text)
        block = ctypes.create_string_buffer(struct.pack("12xIH2xIQQ24x", flags, IOCB_CMD_PWRITE, file, ctypes.addressof(data), 3))
        assert C.syscall(IO_SUBMIT, context, 1, ctypes.byref(ctypes.pointer(block))) == 1
        assert C.syscall(IO_GETEVENTS, context, 1, 1, event, None) == 1


@leaves(a="new")
def removal_during_sync(file):
    during_sync(file, lambda: os.unlink("a"))


@leaves(a="old")
def name_returns_with_the_time_and_the_number_of_its_file(_):
    for change in [lambda: os.unlink("a"), lambda: os.rename("a", "b"), lambda: (Path("b").touch(), os.rename("b", "a"))]:
        before = os.stat("a")
        time.sleep(0.1)
        change()
        request(CutPower=[0, None])
        after = os.stat("a")
        assert (after.st_mtime_ns, after.st_ino) == (before.st_mtime_ns, before.st_ino), (before, after)


mount("ext4")
for case, expected in CASES:
    for name in os.listdir():
        os.unlink(name)
    Path("a").write_text("old")
    os.sync()

    case(os.open("a", os.O_RDWR))
    request(CutPower=[0, None])
    found = {name: Path(name).read_text() for name in os.listdir()}
    if found != expected:
        print(case.__name__, "leaves", found)
print("done")
