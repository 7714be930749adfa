"""An ordinary suite for Redis, which expects that every request succeeds."""

import os
import socket
import time
import unittest
from pathlib import Path


def call(line):
    with socket.create_connection((os.environ["TRIBUNAL_HOST_N1"], 6379)) as server:
        server.sendall(line.encode() + b"\r\n")
        return server.recv(999).decode().split()[-1]


def was_restarted():
    """Only the first call changes a setting, which a restart loses."""
    if call("SETNX configured 1") == ":1":
        call("CONFIG SET timeout 77")
    return call("CONFIG GET timeout") != "77"


class Store(unittest.TestCase):
    def test_ping(self):
        time.sleep(1)
        self.assertEqual(call("PING"), "+PONG")

    def test_setting(self):
        self.assertFalse(was_restarted())

    def test_never(self):
        self.assertEqual(call("PING"), "+PING")

    def test_lock(self):
        self.assertEqual(call("SETNX lock 1"), ":1")
        time.sleep(1)
        call("DEL lock")

    def test_duplicate(self):
        time.sleep(1)
        self.assertFalse(was_restarted(), "duplicate key value violates unique constraint")

    def differs(self, one, other):
        self.assertNotEqual(one, other)

    def test_bugs(self):
        """After a restart, it fails as the file `bug` says. Each bug differs from bug 0 in its line, its exception or how long it lasts."""
        time.sleep(1)
        bug = int(Path("bug").read_text()) if was_restarted() else None
        is_first = bug is not None and call("SETNX seen 1") == ":1"
        errors = {0: AssertionError, 1: KeyError, 2: ValueError, 3: ConnectionResetError, 4: TypeError}
        if bug in errors or bug == 5 and is_first:
            raise errors.get(bug, AssertionError)("it is wrong")
        self.assertNotEqual(bug, 6)
        self.assertNotEqual(bug, 7)
        self.differs(bug, 8)
        self.differs(bug, 9)
        self.assertFalse(bug == 10 and is_first)


unittest.main()
