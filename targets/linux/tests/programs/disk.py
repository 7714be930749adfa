"""Changes files at random on the disk of a world, and cuts its power. Prints what differs from what must be there."""

import ctypes
import json
import mmap
import os
import random
import sys
from pathlib import Path

C = ctypes.CDLL(None)
DISK = Path("/tmp/tribunal/run/data")
REQUEST = 184


def request(**what):
    text, answer = json.dumps(what).encode(), ctypes.create_string_buffer(1 << 20)
    C.syscall(REQUEST, text, ctypes.c_long(len(text)), answer, ctypes.c_long(len(answer)))
    return json.loads(answer.value)["Ok"]


def contents(path):
    if path.is_symlink():
        return os.readlink(path)
    return {entry.name: contents(entry) for entry in path.iterdir()} if path.is_dir() else path.read_bytes()


def write(path, flags, how):
    file = os.open(path, os.O_RDWR | os.O_CREAT | flags)
    try:
        how(file)
    finally:
        os.close(file)


def through_memory(file):
    os.ftruncate(file, 9_000)
    with mmap.mmap(file, 0) as memory:
        memory[random.randrange(9_000)] = random.randrange(256)


def change():
    one, other = (os.path.join(*random.choices("abc", k=random.randint(1, 2))) for _ in range(2))
    data, offset = random.randbytes(random.randrange(6_000)), random.randrange(9_000)
    random.choice(
        [
            lambda: write(one, 0, lambda file: os.pwrite(file, data, offset)),
            lambda: write(one, os.O_APPEND, lambda file: os.writev(file, [data, b"end"])),
            lambda: write(one, os.O_TRUNC, lambda file: os.write(file, data)),
            lambda: write(one, 0, lambda file: os.posix_fallocate(file, offset, 99)),
            lambda: write(one, 0, lambda file: os.sendfile(file, os.open(sys.argv[0], os.O_RDONLY), 0, offset)),
            lambda: write(one, 0, through_memory),
            lambda: os.truncate(one, offset),
            lambda: os.mkdir(one),
            lambda: os.rmdir(one),
            lambda: os.unlink(one),
            lambda: os.rename(one, other),
            lambda: os.link(one, other),
            lambda: os.symlink("/nonexistent/target", one),
        ]
    )()


def changes(count):
    for _ in range(count):
        try:
            change()
        except OSError:
            pass


def mount(model):
    DISK.mkdir()
    request(Mount=[0, str(DISK)])
    request(SetDiskModel=[0, model])
    os.chdir(DISK)


if __name__ == "__main__":
    mount("posix")
    losses = 0
    for _ in range(int(sys.argv[1])):
        changes(20)
        os.sync()
        synced = contents(DISK)
        changes(random.choice([0, 5, 20]))
        losses += contents(DISK) != synced
        request(CutPower=[0, None])
        if contents(DISK) != synced:
            print("the files are not those that were synced")
    print("had something to lose" if losses else "had nothing to lose")
