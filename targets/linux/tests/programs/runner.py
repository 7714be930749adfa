"""Runs all programs of a file, each in a process and a directory of its own, and prints their outputs."""

import errno
import os
import select
import socket
import sys
import threading
import time
import traceback

PROGRAMS = {}


def program(function):
    PROGRAMS[function.__name__] = function
    return function


def attempt(function, *arguments):
    """Returns the result of a call, or the name of its error."""
    try:
        return function(*arguments)
    except OSError as error:
        return errno.errorcode.get(error.errno, type(error).__name__)


def settle():
    time.sleep(0.1)


def later(function, *arguments):
    thread = threading.Timer(0.1, function, arguments)
    thread.start()
    return thread


def events(descriptor):
    """Returns what `poll` reports."""
    names = ["POLLIN", "POLLOUT", "POLLERR", "POLLHUP", "POLLRDHUP"]
    poll = select.poll()
    poll.register(descriptor, select.POLLIN | select.POLLOUT | select.POLLRDHUP)
    bits = sum(bits for _, bits in poll.poll(0))
    return [name for name in names if bits & getattr(select, name)]


def listener(address="127.0.0.1", backlog=16):
    return socket.create_server((address, 0), backlog=backlog)


def pair():
    with listener() as server:
        return socket.create_connection(server.getsockname()), server.accept()[0]


def start(name):
    os.mkdir(name)
    if child := os.fork():
        return child
    os.dup2(os.open(f"{name}.out", os.O_WRONLY | os.O_CREAT), 1)
    os.chdir(name)
    try:
        PROGRAMS[name]()
    except BaseException:
        traceback.print_exc(file=sys.stdout)
        raise
    finally:
        os._exit(0)


def main():
    for name in PROGRAMS:
        status = os.waitpid(start(name), 0)[1]
        with open(f"{name}.out") as output:
            print(f"## {name}\n{output.read()}{f'status {status}' if status else ''}")
