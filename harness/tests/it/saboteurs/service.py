"""A store of numbers that breaks for ever at its first setback, as the file `sabotage` beside it says.

A setback is a restart. With a ledger behind it, a failed request to that ledger is one too.

    service.py IP DATA [LEDGER]
"""

import http.client
import json
import os
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ADDRESS, DATA, *LEDGER = sys.argv[1:]
SABOTAGE, *WHEN = Path(__file__).with_name("sabotage").read_text().split()
STATUSES = {"500": 500, "503": 503, "401": 401, "404": 404, "redirect": 302, "empty": 200}


class Store:
    def __init__(self):
        path = Path(DATA) / "log"
        was_restarted = path.exists()
        self.log = path.open("a")
        self.numbers = dict(map(json.loads, path.read_text().splitlines()))
        self.lock = threading.Lock()
        self.sabotage = None
        if not was_restarted:
            self.store("first", 7)
        if was_restarted or WHEN == ["at-once"]:
            self.break_down()

    def break_down(self):
        if self.sabotage:
            return
        self.sabotage = SABOTAGE
        if SABOTAGE == "forgets":
            self.numbers.clear()
        if SABOTAGE == "miscounts":
            self.numbers = {key: number + 1_000_000 for key, number in self.numbers.items()}

    def put(self, key, number):
        while LEDGER and not self.ledger_accepts(key):
            self.break_down()
        if self.sabotage != "freezes":
            self.store(key, number)

    def store(self, key, number):
        self.numbers[key] = number
        print(json.dumps([key, number]), file=self.log, flush=True)
        os.fsync(self.log.fileno())

    def ledger_accepts(self, key):
        connection = http.client.HTTPConnection(LEDGER[0], 8000, timeout=1)
        try:
            connection.request("PUT", f"/ledger/{key}")
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()

    def answer(self, method, path):
        """Returns the status and the body."""
        kind, key, *number = path.split("/")[1:]
        if kind == "ledger":
            return 200, "true"
        if self.sabotage in STATUSES:
            return STATUSES[self.sabotage], ""
        if method == "GET":
            return (200, json.dumps({"number": self.numbers[key]})) if key in self.numbers else (404, "")
        if self.sabotage == "read-only":
            return 500, ""
        earlier = self.numbers.get(key, 0) if method == "POST" else 0
        self.put(key, earlier + int(number[0]))
        return 200, "true"


STORE = Store()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def serve(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if STORE.sabotage == "hangs":
            time.sleep(1_000_000)
        if STORE.sabotage == "refuses":
            self.close_connection = True
            return
        with STORE.lock:
            status, body = STORE.answer(self.command, self.path)
        location = "Location: /sign-in/page\r\n" if status == 302 else ""
        self.wfile.write(f"HTTP/1.1 {status} -\r\n{location}Content-Length: {len(body)}\r\n\r\n{body}".encode())

    do_GET = do_PUT = do_POST = serve


ThreadingHTTPServer((ADDRESS, 8000), Handler).serve_forever()
