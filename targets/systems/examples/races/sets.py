#!/usr/bin/python3
"""Sets with a log, group commits and checkpoints; sets.toml describes it."""

import os
import socket
import struct
import sys
import threading
import time

RECORD = struct.Struct("qqq")
SALT = 0x5EED5EED5EED5EED
BUG = sys.argv[2]


def encode(key: int, value: int) -> bytes:
    return RECORD.pack(key, value, key * 31 + value + SALT)


def seal(batch: list[bytes]) -> bytes:
    return b"".join(batch)


def records_in(path: str) -> list[bytes]:
    if not os.path.exists(path):
        return []
    with open(path, "rb") as file:
        data = file.read()
    return [data[at : at + RECORD.size] for at in range(0, len(data) - RECORD.size + 1, RECORD.size)]


class Store:
    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.journal = os.open("log", os.O_RDWR | os.O_CREAT)
        os.fsync(self.journal)
        os.fsync(os.open(".", os.O_RDONLY))

        # `applied` counts the entries that the records contain.
        header, *self.records = records_in("state") or [bytes(RECORD.size)]
        self.applied = RECORD.unpack(header)[0]
        self.entries = records_in("log")
        self.entries += [bytes(RECORD.size)] * (self.applied - len(self.entries))
        for index in range(self.applied, len(self.entries)):
            self.apply(index)
        self.answered = len(self.entries)

    def add(self, key: int, value: int) -> None:
        slot = len(self.entries)
        record = encode(key, value)
        with self.changed:
            if BUG != "race":
                slot = len(self.entries)
            self.entries[slot : slot + 1] = [record]
            self.changed.notify_all()
            self.changed.wait_for(lambda: self.answered > slot)

    def apply(self, index: int) -> None:
        key, value, check = RECORD.unpack(self.entries[index])
        with self.changed:
            if check == key * 31 + value + SALT:
                self.records.append(self.entries[index])
            self.applied = index + 1

    def commit(self) -> None:
        while True:
            with self.changed:
                self.changed.wait_for(lambda: len(self.entries) > self.answered)
                begin, end = self.answered, len(self.entries)

            batch = seal(self.entries[begin:end])
            if BUG == "group-commit":
                end = len(self.entries)
            os.pwrite(self.journal, batch, begin * RECORD.size)
            os.fdatasync(self.journal)
            for index in range(begin, end):
                if BUG == "checkpoint":
                    self.applied = index + 1
                self.apply(index)
            with self.changed:
                self.answered = end
                self.changed.notify_all()

    def checkpoint(self) -> None:
        while True:
            with self.changed:
                data = RECORD.pack(self.applied, 0, 0) + b"".join(self.records)
            with open("state.new", "xb", buffering=0) as file:
                file.write(data)
                os.fsync(file)
            os.rename("state.new", "state")
            time.sleep(0.3)

    def serve(self, connection: socket.socket) -> None:
        with connection, connection.makefile("rb") as lines:
            for line in lines:
                while lines.readline().strip():
                    pass
                key, value = map(int, line.split()[1].split(b"/")[1:])
                body = "[]"
                if line.startswith(b"POST"):
                    self.add(key, value)
                else:
                    body = str([it[1] for it in RECORD.iter_unpack(b"".join(self.records)) if it[0] == key])
                connection.sendall(f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


os.chdir(sys.argv[1])
if os.path.exists("state.new"):
    os.remove("state.new")
store = Store()
threading.Thread(target=store.commit).start()
threading.Thread(target=store.checkpoint).start()
listener = socket.create_server(("", 8000))
while True:
    threading.Thread(target=store.serve, args=listener.accept()[:1]).start()
