"""A front that charges at a ledger, and a worker that polls it: bank.py ROLE BUG IP LEDGER."""

import collections
import http.client
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

role, bug, own, ledger = sys.argv[1:]
timeout = 10 if bug == "patient" else 1
charges = collections.Counter()


def log(*words):
    # One write, so that the lines of threads do not mix.
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def call(method, path, connection=None):
    """Returns whether a request to the ledger has succeeded, and logs what has become of it."""
    connection, begin = connection or http.client.HTTPConnection(ledger, 7000, timeout=timeout), time.monotonic()
    try:
        connection.request(method, path)
        response = connection.getresponse()
        response.read()
        outcome = "late" if response.status == 200 and time.monotonic() - begin > 0.3 else response.status
    except (OSError, http.client.HTTPException) as error:
        outcome = type(error).__name__
    log(role, method, path, outcome)
    return outcome in (200, "late")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def answer(self, status, text=""):
        self.wfile.write(f"HTTP/1.1 {status} X\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())

    def do_GET(self):
        twice = "".join(f"id={name.split('/')[-1]}\n" for name, count in charges.items() if count > 1)
        self.answer(200, twice if self.path == "/twice" else "." * 500)

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if role == "ledger":
            log("charged", self.path)
            charges[self.path] = charges[self.path] + 1 if bug == "charges-again" else 1
            return self.answer(200, "." * 500)
        steps = [("GET", "/limit"), ("POST", "/charges" + self.path)]
        self.answer(200 if all(call(*step) or call(*step) for step in steps) else 500)


class Server(ThreadingHTTPServer):
    def handle_error(self, *_):
        # The default prints in pieces, and a line of another thread can land between them.
        log("a handler ended with", repr(sys.exc_info()[1]))


if role == "worker":
    connection = http.client.HTTPConnection(ledger, 7000, timeout=timeout)
    while bug != "no-work":
        if not call("GET", "/jobs", connection):
            connection.close()
            time.sleep(1000 if bug == "gives-up" else 0)
        time.sleep(0.1)
    time.sleep(1000)
Server((own, 7000), Handler).serve_forever()
