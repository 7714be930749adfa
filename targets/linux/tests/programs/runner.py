"""Runs the programs of a file, each in a process and a directory of its own, and prints their outputs.

Arguments select programs by their names.
"""

import errno
import os
import select
import signal
import socket
import sys
import threading
import time
import traceback

PROGRAMS = {}
IS_SIMULATED = "TRIBUNAL_SIMULATED" in os.environ
# A program that hangs is killed after so many seconds, so that it does not hide the others. Only real time depends on the load.
PATIENCE = 10 if IS_SIMULATED else 200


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


def forked(function, *arguments):
    """Calls a function in a new process, and returns the id of that."""
    if child := os.fork():
        return child
    try:
        function(*arguments)
    except BaseException:
        traceback.print_exc(file=sys.stdout)
        raise
    finally:
        os._exit(0)


def exit_code(child):
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def wait_until(condition):
    while not condition():
        time.sleep(0.005)


def lasts(seconds, function, *arguments):
    """Returns the result of a call, and whether it has taken at least this time."""
    begin = time.monotonic()
    return function(*arguments), time.monotonic() - begin >= seconds


def interrupted(function, *arguments, restart=False):
    """Returns the result of a call during which signals keep arriving. A single one could come before the call."""
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.siginterrupt(signal.SIGALRM, not restart)
    signal.setitimer(signal.ITIMER_REAL, 0.02, 0.02)
    result = function(*arguments)
    signal.setitimer(signal.ITIMER_REAL, 0)
    return result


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


def run(name):
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    os.dup2(os.open(f"{name}.out", os.O_WRONLY | os.O_CREAT), 1)
    os.mkdir(name)
    os.chdir(name)
    PROGRAMS[name]()


def main():
    for name in [name for name in sys.argv[1:] if name] or PROGRAMS:
        child = forked(run, name)
        signal.signal(signal.SIGALRM, lambda *_, child=child: os.kill(child, signal.SIGKILL))
        signal.alarm(PATIENCE)
        status = os.waitpid(child, 0)[1]
        signal.alarm(0)
        with open(f"{name}.out") as output:
            print(f"## {name}\n{output.read()}{f'status {status}' if status else ''}")
