"""A store of numbers on a disk that all nodes share. The file `design` beside it says how it behaves.

A design of the form `WHAT HOW [until-kill]` stalls from the third second on, without any fault:

    WHAT        `writes`, `reads`, `key` (the writes of one key) or `node` (all requests to n2)
    HOW         `hang` or `fail`, also with an s
    until-kill  A restart cures the stall. Otherwise it lasts for ever.

The other designs are sound:

    plain           Each node serves each request.
    warm-up         A node refuses all requests for 40 s after each start.
    slow-restart    The same, but only after a restart.
    followers       Only the leader serves, and a restart moves the leadership.
    slow-election   The same, but a successor begins to serve only after 20 s.
    rate-limit      A node serves 20 requests in each period of 5 s.
"""

import _thread
import fcntl
import os
import time

STALL_BEGINS = 3


class Refused(Exception):
    """The request was not executed. The argument is the status of HTTP."""


class Hangs(Exception):
    """The request never gets an answer."""


class Store:
    def __init__(self, node: str, shared: str) -> None:
        with open(f"{os.path.dirname(__file__)}/design") as file:
            self.design = file.read().split()
        os.makedirs(shared, exist_ok=True)
        self.node = node
        self.shared = shared
        self.started = time.time()
        self.was_restarted = os.path.exists(f"{shared}/started-{node}")
        self.first_start = float(self.first(f"started-{node}", str(self.started)))
        self.period = 0
        self.requests_in_period = 0
        self.is_serving = self.design not in (["followers"], ["slow-election"])
        if not self.is_serving:
            _thread.start_new_thread(self.campaign, ())

    def first(self, name: str, proposal: str) -> str:
        """Returns the first text that was ever proposed for a name."""
        with open(f"{self.shared}/{name}", "a+") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            if file.tell() == 0:
                file.write(proposal)
            file.seek(0)
            return file.read()

    def campaign(self) -> None:
        favourite = "n2" if self.was_restarted else "n1"
        if self.node != favourite:
            time.sleep(1)
        lock = os.open(f"{self.shared}/leader", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
        fcntl.flock(lock, fcntl.LOCK_EX)
        if self.design == ["slow-election"] and os.fstat(lock).st_size > 0:
            time.sleep(20)
        os.write(lock, self.node.encode())
        self.is_serving = True

    def is_stalled(self, key: str, is_write: bool) -> bool:
        if time.time() < self.first_start + STALL_BEGINS:
            return False
        if self.was_restarted and "until-kill" in self.design:
            return False
        match self.design[0]:
            case "writes":
                return is_write
            case "reads":
                return not is_write
            case "key":
                return is_write and key == self.first("locked", key)
            case "node":
                return self.node == "n2"
        return False

    def admit(self, key: str, is_write: bool) -> None:
        if self.is_stalled(key, is_write):
            raise Hangs() if self.design[1] in ("hang", "hangs") else Refused(503)
        warms_up = self.design == ["warm-up"] or (self.design == ["slow-restart"] and self.was_restarted)
        if not self.is_serving or (warms_up and time.time() < self.started + 40):
            raise Refused(503)
        if self.design == ["rate-limit"]:
            period = int(time.time() // 5)
            self.requests_in_period = self.requests_in_period + 1 if period == self.period else 1
            self.period = period
            if self.requests_in_period > 20:
                raise Refused(429)

    def read(self, key: str) -> int | None:
        self.admit(key, is_write=False)
        with open(f"{self.shared}/key-{key}", "a+b", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.seek(0)
            versions = file.read().split()
        return int(versions[-1]) if versions else None

    def update(self, key: str, number: int, adds: bool = False, expected: int | None = None) -> bool:
        """Sets a number or adds to it. Returns false, and changes nothing, if it is not the expected one."""
        self.admit(key, is_write=True)
        with open(f"{self.shared}/key-{key}", "a+b", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.seek(0)
            versions = file.read().split()
            earlier = int(versions[-1]) if versions else 0
            if expected is not None and (not versions or earlier != expected):
                return False
            file.write(b"%d\n" % (earlier + number if adds else number))
        return True
